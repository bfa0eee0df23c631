//! Parses and normalizes the settings of export targets. Performs no I/O.

use crate::admin::settings::parse::parse_address as parse_host;
use elpis_monitor::export::Protocol;
use elpis_monitor::setting::parse_line;

const MAX_ADDRESS_CHARS: usize = 900;
const MAX_TENTACLE_SERVERS: usize = 9;
const TENTACLE_PORT: u16 = 41_121;

/// Parses a URL, or for Tentacle a list of `HOST[:PORT]`.
pub(super) fn address(protocol: Protocol, input: &str) -> Result<String, String> {
    let text = parse_line(input, MAX_ADDRESS_CHARS)?;
    if protocol == Protocol::Tentacle {
        let server = |input: &str| {
            let (host, port) = parse_host(input)?;
            let host = if host.contains(':') { format!("[{host}]") } else { host };
            Ok(format!("{host}:{}", port.unwrap_or(TENTACLE_PORT)))
        };
        let servers = text.split([',', ' ']).filter(|one| !one.is_empty()).map(server);
        return match servers.collect::<Result<Vec<_>, String>>()? {
            servers if servers.len() > MAX_TENTACLE_SERVERS => {
                Err(format!("enter at most {MAX_TENTACLE_SERVERS} addresses"))
            }
            servers => Ok(servers.join(", ")),
        };
    }
    // The errors do not quote the URL, because it may contain a password.
    let (scheme, rest) = text.split_once("://").unwrap_or_default();
    let host = rest.split('/').next().unwrap_or_default();
    match scheme.to_ascii_lowercase().as_str() {
        "http" | "https" if host.contains('@') || rest.contains(['?', '#']) => {
            Err("the URL must not contain credentials or parameters; enter them as separate settings"
                .to_owned())
        }
        "http" | "https" if parse_host(host).is_ok() && !rest.contains(' ') => Ok(text.clone()),
        _ => Err("enter a URL that starts with http:// or https://, such as http://metrics.example.org:9090"
            .to_owned()),
    }
}

/// Parses a prefix. That of a metric or a measurement must be a valid name by itself.
pub(super) fn prefix(protocol: Protocol, input: &str) -> Result<String, String> {
    let text = parse_line(input, 50)?;
    let is_name = !text.starts_with(|c: char| !c.is_ascii_alphabetic())
        && text.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
    match protocol {
        Protocol::Tentacle => Ok(text),
        _ if is_name => Ok(text.trim_end_matches('_').to_owned()),
        _ => Err("use only the letters a to z, digits and underscores, and start with a letter".to_owned()),
    }
}

/// Parses an additional HTTP header. It is displayed, so it must not carry credentials.
pub(super) fn header(input: &str) -> Result<String, String> {
    let text = parse_line(input, 250)?;
    let (name, value) = text.split_once(':').map_or(("", ""), |(name, value)| (name.trim(), value.trim()));
    let is_token = !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || "-_".contains(c));
    let lower = name.to_ascii_lowercase();
    let is_reserved = ["host", "connection", "transfer-encoding"].contains(&lower.as_str())
        || ["content-", "x-prometheus-remote-write"].iter().any(|start| lower.starts_with(start));
    if text.is_empty() {
        Ok(String::new())
    } else if !is_token || value.is_empty() || !value.is_ascii() {
        Err("write one header in ASCII as Name: value, such as X-Scope-OrgID: shop".to_owned())
    } else if ["authorization", "cookie", "token", "key", "secret"].iter().any(|word| lower.contains(word)) {
        Err("this header is displayed and not encrypted; enter credentials as the password or token"
            .to_owned())
    } else if is_reserved {
        Err(format!("Elpis sets the header {name} itself"))
    } else {
        Ok(format!("{name}: {value}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use Protocol::{Influx1, Prometheus, Tentacle};

    #[test]
    fn normalizes_or_refuses_input() {
        assert_eq!(address(Tentacle, " N1,n2:5  fd00::1").unwrap(), "n1:41121, n2:5, [fd00::1]:41121");
        assert_eq!(address(Prometheus, " HTTPS://[::1]:9/p ").unwrap(), "HTTPS://[::1]:9/p");
        for input in
            ["", "h:9090", "ftp://h", "http://", "http://u:hush@h", "http://h/write?p=hush", "http://h:0"]
        {
            assert!(!address(Influx1, input).unwrap_err().contains("hush"), "{input}");
        }
        assert_eq!(
            [prefix(Prometheus, "site_").unwrap(), prefix(Tentacle, "site 1/").unwrap()],
            ["site", "site 1/"]
        );
        assert!(["1a", "a-b", "_a", "a b"].iter().all(|input| prefix(Influx1, input).is_err()));
        assert_eq!(header("X-Scope-OrgID:a:b").unwrap(), "X-Scope-OrgID: a:b");
        assert!(
            ["a", "a b: c", "a: é", "a: b\r\nc: d", "Authorization: x", "Host: x"]
                .iter()
                .all(|input| header(input).is_err())
        );
    }
}
