//! Decides whether a certificate is for a host, as curl does. OpenSSL's own test differs: its wildcards do not match
//! an underscore, and it ignores an IP address in the common name. Performs no I/O.

use openssl::nid::Nid;
use openssl::x509::X509Ref;
use std::net::IpAddr;

/// Removes the brackets and zone of an IP address, and the final dot of a host name.
pub(super) fn normalize(host: &str) -> &str {
    host.trim_matches(['[', ']']).split('%').next().unwrap_or_default().trim_end_matches('.')
}

/// Fails with the reason unless the certificate names `host`.
pub(super) fn verify(certificate: &X509Ref, host: &str) -> Result<(), String> {
    let alternatives: Vec<_> = certificate.subject_alt_names().into_iter().flatten().collect();
    let (is_named, why) =
        if alternatives.iter().any(|name| name.dnsname().is_some() || name.ipaddress().is_some()) {
            let is_listed = alternatives.iter().any(|name| match host.parse::<IpAddr>() {
                Ok(IpAddr::V4(address)) => name.ipaddress() == Some(&address.octets()[..]),
                Ok(IpAddr::V6(address)) => name.ipaddress() == Some(&address.octets()[..]),
                Err(_) => name.dnsname().is_some_and(|pattern| matches(pattern, host)),
            });
            (is_listed, "; use a name that it lists".to_owned())
        } else {
            let entry = certificate.subject_name().entries_by_nid(Nid::COMMONNAME).last();
            let name = entry.and_then(|entry| entry.data().to_string().ok()).unwrap_or_default();
            let shown = elpis_monitor::format::ellipsize(&name, 100);
            (matches(&name, host), format!(": it has no alternative names, and its common name is {shown:?}"))
        };
    if is_named { Ok(()) } else { Err(format!("the certificate is not valid for the name {host}{why}")) }
}

/// A wildcard stands for the whole first label of a host name, and needs two more labels.
fn matches(pattern: &str, host: &str) -> bool {
    let pattern = pattern.trim_end_matches('.');
    match (pattern.strip_prefix("*."), host.split_once('.')) {
        (Some(domain), Some((_, rest))) => {
            domain.contains('.') && domain.eq_ignore_ascii_case(rest) && host.parse::<IpAddr>().is_err()
        }
        _ => !host.is_empty() && pattern.eq_ignore_ascii_case(host),
    }
}
