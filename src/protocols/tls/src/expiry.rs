//! When the certificates in a PEM text expire. Times are in Unix seconds.

use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use std::collections::BTreeMap;

/// Returns the expiry of each subject and key, earliest first. A CA with a new key does not replace its predecessor,
/// because it cannot verify the certificates that the old key signed.
fn by_key(pem: &str) -> Result<Vec<i64>, String> {
    let mut latest = BTreeMap::new();
    for der in CertificateDer::pem_slice_iter(pem.as_bytes()) {
        let der = der.map_err(|error| error.to_string())?;
        let (_, certificate) =
            x509_parser::parse_x509_certificate(&der).map_err(|error| error.to_string())?;
        let identity = [certificate.subject().as_raw(), certificate.public_key().raw].concat();
        let expires = latest.entry(identity).or_insert(i64::MIN);
        *expires = certificate.validity().not_after.timestamp().max(*expires);
    }
    let mut times: Vec<i64> = latest.into_values().collect();
    times.sort_unstable();
    Ok(times)
}

/// Returns when a certificate or one of its issuers expires; `None` = the text has no certificate.
///
/// # Errors
/// If a certificate cannot be parsed.
pub fn of_chain(pem: &str) -> Result<Option<i64>, String> {
    Ok(by_key(pem)?.first().copied())
}

/// Returns when the next of several authorities expires. Bundles often retain obsolete ones, so those that expired
/// before `cutoff` count only if there are no others.
///
/// # Errors
/// If a certificate cannot be parsed.
pub fn of_authorities(pem: &str, cutoff: i64) -> Result<Option<i64>, String> {
    let times = by_key(pem)?;
    Ok(times.iter().find(|expires| **expires >= cutoff).or(times.last()).copied())
}

#[cfg(test)]
mod tests {
    use super::*;
    use rcgen::{CertificateParams, DnType, KeyPair, date_time_ymd};

    #[test]
    fn renewed_and_obsolete_certificates_do_not_count() {
        let [old, new] = &[(); 2].map(|()| KeyPair::generate().unwrap());
        let certificate = |(name, key, year): (&str, &KeyPair, i32)| {
            let mut parameters = CertificateParams::default();
            parameters.distinguished_name.push(DnType::CommonName, name);
            parameters.not_after = date_time_ymd(year, 1, 1);
            parameters.self_signed(key).unwrap().pem()
        };
        let year = |year| date_time_ymd(year, 1, 1).unix_timestamp();
        let pem = [("a", new, 2040), ("a", new, 2030), ("b", new, 2020), ("a", old, 2035)]
            .map(certificate)
            .concat();
        assert_eq!(of_chain(&pem), Ok(Some(year(2020))));
        assert_eq!(of_authorities(&pem, year(2025)), Ok(Some(year(2035))));
        assert_eq!(of_authorities(&pem, year(2050)), Ok(Some(year(2040))));
        assert_eq!(of_chain(""), Ok(None));
        assert!(of_chain("-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----").is_err());
    }
}
