//! Determines when a certificate chain expires.

use crate::{ProbeValue, tls};
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::{CertificateError, Error};
use std::time::Duration;
use x509_parser::certificate::X509Certificate;

/// Maximum number of intermediate certificates to consider.
const MAX_INTERMEDIATES: usize = 16;

/// Returns the days until the chain expires. If `verify` is set, a chain that is invalid for another reason
/// than its expiry has the value 0.
pub(super) fn evaluate(
    chain: &[CertificateDer<'_>],
    server_name: &str,
    ca: &str,
    verify: bool,
    now: UnixTime,
) -> Result<ProbeValue, String> {
    let (leaf_der, rest) = chain.split_first().ok_or("the server sent no certificate")?;
    let rest = &rest[..rest.len().min(MAX_INTERMEDIATES)];
    let leaf = parse(leaf_der).ok_or("the server's certificate is malformed")?;
    let intermediates: Vec<_> = rest.iter().filter_map(|der| parse(der)).collect();
    let (verifier, name) = (tls::verifier(ca)?, tls::parse_server_name(server_name)?);
    let verify_at = |time: i64| verifier.verify_server_cert(leaf_der, rest, &name, &[], to_time(time));
    let (now, not_before) = (to_seconds(now), leaf.validity().not_before.timestamp());
    let invalid = |error: &Error| Ok(ProbeValue::down(tls::describe_error(error, server_name)));

    let expiry = match verify_at(now) {
        _ if not_after(&leaf) < now => not_after(&leaf),
        // The verifier ignores the validity period of a certificate that is itself listed in `ca`.
        _ if verify && now < not_before => {
            let (time, not_before) = (to_time(now), to_time(not_before));
            return invalid(&CertificateError::NotValidYetContext { time, not_before }.into());
        }
        // An intermediate certificate is needed if the chain no longer verifies once it has expired.
        Ok(_) => intermediates
            .iter()
            .map(not_after)
            .filter(|end| (now..not_after(&leaf)).contains(end) && verify_at(end + 1).is_err())
            .fold(not_after(&leaf), i64::min),
        Err(Error::InvalidCertificate(CertificateError::ExpiredContext { not_after, .. })) => {
            to_seconds(not_after)
        }
        Err(error) if verify => return invalid(&error),
        Err(_) => unverified_expiry(&leaf, &intermediates),
    };
    let note = if expiry < now {
        let subject = if expiry == not_after(&leaf) { "the" } else { "an intermediate" };
        format!("{subject} certificate expired on {}; renew it", tls::format_date(expiry))
    } else {
        String::new()
    };
    Ok(ProbeValue { value: format_days(expiry - now), note, details: None })
}

/// Returns the earliest expiry of the leaf and its issuers, which are identified by name. As in a verified
/// chain, the root does not count.
fn unverified_expiry(leaf: &X509Certificate<'_>, intermediates: &[X509Certificate<'_>]) -> i64 {
    let (mut issuer, mut expiry) = (leaf.issuer().as_raw(), not_after(leaf));
    for _ in intermediates {
        let issuers = intermediates.iter().filter(|one| one.subject().as_raw() == issuer);
        match issuers.max_by_key(|one| not_after(one)) {
            Some(next) if next.issuer().as_raw() != issuer => {
                (issuer, expiry) = (next.issuer().as_raw(), expiry.min(not_after(next)));
            }
            _ => break,
        }
    }
    expiry
}

/// Formats seconds as days. Rounds down, so that the value is negative as soon as a certificate has expired.
fn format_days(seconds: i64) -> String {
    format!("{:.2}", seconds.div_euclid(86_400 / 100) as f64 / 100.0)
}

fn parse(der: &[u8]) -> Option<X509Certificate<'_>> {
    x509_parser::parse_x509_certificate(der).ok().map(|(_, certificate)| certificate)
}

fn not_after(certificate: &X509Certificate<'_>) -> i64 {
    certificate.validity().not_after.timestamp()
}

fn to_time(seconds: i64) -> UnixTime {
    UnixTime::since_unix_epoch(Duration::from_secs(u64::try_from(seconds).unwrap_or(0)))
}

fn to_seconds(time: UnixTime) -> i64 {
    i64::try_from(time.as_secs()).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    #[test]
    fn days_are_rounded_down() {
        assert_eq!([-1, 0, 129_600].map(super::format_days), ["-0.01", "0.00", "1.50"]);
    }
}
