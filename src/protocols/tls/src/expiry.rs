//! When the certificates in a PEM text expire. Times are in Unix seconds.

use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use std::collections::BTreeMap;

/// Returns the expiry of each subject, earliest first. A renewed certificate replaces its predecessor.
fn by_subject(pem: &str) -> Result<Vec<i64>, String> {
    let mut latest = BTreeMap::new();
    for der in CertificateDer::pem_slice_iter(pem.as_bytes()) {
        let der = der.map_err(|error| error.to_string())?;
        let (_, certificate) =
            x509_parser::parse_x509_certificate(&der).map_err(|error| error.to_string())?;
        let expires = latest.entry(certificate.subject().as_raw().to_vec()).or_insert(i64::MIN);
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
    Ok(by_subject(pem)?.first().copied())
}

/// Returns when the next of several authorities expires. Bundles often retain obsolete ones, so those that expired
/// before `cutoff` count only if there are no others.
///
/// # Errors
/// If a certificate cannot be parsed.
pub fn of_authorities(pem: &str, cutoff: i64) -> Result<Option<i64>, String> {
    let times = by_subject(pem)?;
    Ok(times.iter().find(|expires| **expires >= cutoff).or(times.last()).copied())
}

#[cfg(test)]
mod tests {
    use super::*;
    use rcgen::{CertificateParams, DnType, KeyPair, date_time_ymd};

    #[test]
    fn renewed_and_obsolete_certificates_do_not_count() {
        let certificate = |(name, year): (&str, i32)| {
            let mut parameters = CertificateParams::default();
            parameters.distinguished_name.push(DnType::CommonName, name);
            parameters.not_after = date_time_ymd(year, 1, 1);
            parameters.self_signed(&KeyPair::generate().unwrap()).unwrap().pem()
        };
        let year = |year| date_time_ymd(year, 1, 1).unix_timestamp();
        let pem = [("a", 2040), ("a", 2030), ("b", 2020), ("c", 2035)].map(certificate).concat();
        assert_eq!(of_chain(&pem), Ok(Some(year(2020))));
        assert_eq!(of_authorities(&pem, year(2025)), Ok(Some(year(2035))));
        assert_eq!(of_authorities(&pem, year(2050)), Ok(Some(year(2040))));
        assert_eq!(of_chain(""), Ok(None));
        assert!(of_chain("-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----").is_err());
    }
}
