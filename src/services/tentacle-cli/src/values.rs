//! Parses option values. Performs no I/O.

use crate::getopt::Options;
use anyhow::{Context as _, Result, bail};
use elpis_tentacle::tls::TlsVersions;
use std::fmt::Display;
use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::str::FromStr;
use std::time::Duration;

pub(crate) const DEFAULT_PORT: u16 = 41121;

/// Parses the value of `flag`, if it has one.
pub(crate) fn number<T>(flag: &str, text: Option<&str>, range: RangeInclusive<T>) -> Result<Option<T>>
where
    T: FromStr + PartialOrd + Display,
{
    let parse = |text: &str| {
        text.parse().ok().filter(|number| range.contains(number)).with_context(|| {
            format!(
                "invalid value for {flag}: {text}; use a whole number from {} to {}",
                range.start(),
                range.end()
            )
        })
    };
    text.map(parse).transpose()
}

/// Returns the time that a peer may be silent: one timeout for the first attempt, and one for each retry.
pub(crate) fn idle_timeout(options: &Options) -> Result<Duration> {
    let timeout: u64 = number("-t (timeout)", options.get("timeout"), 1..=86_400)?.unwrap_or(1);
    let retries: u64 = number("-r (retries)", options.get("retries"), 0..=10_000)?.unwrap_or(3);
    Ok(Duration::from_secs(timeout * (retries + 1)))
}

/// Joins a host and a port, with brackets around an IPv6 address.
pub(crate) fn host_and_port(host: &str, port: u16) -> String {
    let host = host.trim_matches(['[', ']']);
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

/// Parses a size in bytes, or with a binary unit as in `500M` or `4GiB`.
pub(crate) fn size(text: &str) -> Option<u64> {
    let (digits, unit) = text.split_at(text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len()));
    let shift = match unit.trim().to_ascii_lowercase().as_str() {
        "" | "b" => 0,
        "k" | "kb" | "kib" => 10,
        "m" | "mb" | "mib" => 20,
        "g" | "gb" | "gib" => 30,
        "t" | "tb" | "tib" => 40,
        _ => return None,
    };
    digits.parse::<u64>().ok()?.checked_mul(1 << shift).filter(|bytes| *bytes > 0)
}

/// Parses `IP/BITS`, or a single address.
pub(crate) fn network(text: &str) -> Option<(IpAddr, u8)> {
    let (address, bits) = text.split_once('/').map_or((text, None), |(address, bits)| (address, Some(bits)));
    let address: IpAddr = address.parse().ok()?;
    let max_bits = if address.is_ipv4() { 32 } else { 128 };
    let bits = bits.map_or(Some(max_bits), |bits| bits.parse().ok())?;
    (bits <= max_bits).then_some((address, bits))
}

/// Parses TLS versions in the syntax of Perl's `IO::Socket::SSL`, such as `TLSv1_2` or `SSLv23:!TLSv1_3`.
pub(crate) fn tls_versions(text: &str) -> Result<TlsVersions> {
    const TLS_12: u8 = 1;
    const TLS_13: u8 = 2;
    const ADVICE: &str = "use TLSv1_2 or TLSv1_3, or omit the option to allow both";
    let (mut included, mut excluded) = (None, 0);
    for part in text.to_ascii_lowercase().replace(['_', '.'], "").split(':') {
        let versions = match part.trim_start_matches('!') {
            "sslv23" | "sslv2/3" | "tls" => TLS_12 | TLS_13,
            "tlsv12" => TLS_12,
            "tlsv13" => TLS_13,
            "sslv2" | "sslv3" | "tlsv1" | "tlsv11" => 0,
            _ => bail!("invalid value for -z (ssl_version): {text}; {ADVICE}"),
        };
        if part.starts_with('!') {
            excluded |= versions;
        } else {
            *included.get_or_insert(0) |= versions;
        }
    }
    match included.unwrap_or(TLS_12 | TLS_13) & !excluded {
        0 => bail!("-z (ssl_version) {text} allows no supported TLS version; {ADVICE}"),
        TLS_12 => Ok(TlsVersions::Tls12),
        TLS_13 => Ok(TlsVersions::Tls13),
        _ => Ok(TlsVersions::Both),
    }
}
