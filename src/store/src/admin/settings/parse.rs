//! Parsers that the settings of several features share.

use elpis_monitor::channel::parse_url;
use elpis_monitor::setting::{check_length, parse_line};
use std::net::IpAddr;

pub(crate) fn normalize_pem(input: &str) -> Result<String, String> {
    check_length(input.replace("\r\n", "\n").trim_start_matches('\u{feff}').trim(), 32_000)
}

/// Parses `HOST`, `HOST:PORT`, an IPv6 address or `[IPv6]:PORT`.
pub(crate) fn parse_address(input: &str) -> Result<(String, Option<u16>), String> {
    let text = parse_line(input, 255)?.to_ascii_lowercase();
    let (host, port) = match text.rsplit_once(':') {
        Some((host, port)) if !text.ends_with(']') && text.parse::<IpAddr>().is_err() => (host, Some(port)),
        _ => (text.as_str(), None),
    };
    let host = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
    let is_name = !host.is_empty() && host.chars().all(|c| c.is_ascii_alphanumeric() || "-._".contains(c));
    match (is_name || host.parse::<IpAddr>().is_ok(), port.map(str::parse).transpose()) {
        (true, Ok(port)) if port != Some(0) => Ok((host.to_owned(), port)),
        _ if text.contains(',') => Err("a remote has one address; add a remote for each".to_owned()),
        _ => Err(format!(
            "{text:?} is not an address; write a host name or an IP address, optionally followed by :PORT"
        )),
    }
}

/// Returns the certificates in PEM text, without anything around them. A file may also contain the private key, which
/// must not end up in a setting that viewers can read.
pub(crate) fn parse_certificates(input: &str) -> Result<String, String> {
    const MARKERS: (&str, &str) = ("-----BEGIN CERTIFICATE-----", "-----END CERTIFICATE-----");
    let text = normalize_pem(input)?;
    let bodies = text.split(MARKERS.0).skip(1).filter_map(|rest| Some(rest.split_once(MARKERS.1)?.0.trim()));
    let certificates: Vec<String> =
        bodies.map(|body| format!("{}\n{body}\n{}", MARKERS.0, MARKERS.1)).collect();
    match certificates.is_empty() && !text.is_empty() {
        true => Err(format!(
            "this is not a certificate; give the content of the PEM file, which starts with {}",
            MARKERS.0
        )),
        false => Ok(certificates.join("\n")),
    }
}

/// Parses an optional URL.
pub(crate) fn parse_optional_url(input: &str) -> Result<String, String> {
    let url = parse_line(input, 500)?;
    if !url.is_empty() {
        parse_url(&url)?;
    }
    Ok(url.trim_end_matches('/').to_owned())
}
