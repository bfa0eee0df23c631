//! The `Host` header of a request.

use axum::http::HeaderMap;
use axum::http::header::HOST;
use std::net::{Ipv4Addr, Ipv6Addr};

const MAX_NAME_BYTES: usize = 253;
const MAX_LABEL_BYTES: usize = 63;

/// The host that a client asked for, without its port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Host {
    /// A DNS name in lower case.
    Name(String),
    /// An IP address as it is written in a URL.
    Address(String),
}

impl Host {
    /// Returns the request's host, or `None` unless it has exactly one valid `Host` header.
    pub fn of(headers: &HeaderMap) -> Option<Host> {
        let mut values = headers.get_all(HOST).iter();
        let (Some(value), None) = (values.next(), values.next()) else { return None };
        Host::parse(value.to_str().ok()?)
    }

    fn parse(text: &str) -> Option<Host> {
        let host = match text.rsplit_once(':') {
            Some((host, port)) if port.parse::<u16>().is_ok() => host,
            _ => text,
        };
        if let Some(address) = host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
            return address.parse::<Ipv6Addr>().ok().map(|address| Host::Address(format!("[{address}]")));
        }
        if host.parse::<Ipv4Addr>().is_ok() {
            return Some(Host::Address(host.to_owned()));
        }
        let name = host.strip_suffix('.').unwrap_or(host);
        let is_label = |label: &str| {
            (1..=MAX_LABEL_BYTES).contains(&label.len())
                && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
        };
        (name.len() <= MAX_NAME_BYTES && name.split('.').all(is_label))
            .then(|| Host::Name(name.to_ascii_lowercase()))
    }

    pub fn as_str(&self) -> &str {
        match self {
            Host::Name(text) | Host::Address(text) => text,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accepts_only_names_and_addresses() {
        assert_eq!(Host::parse("Elpis.Example.org.:80"), Some(Host::Name("elpis.example.org".into())));
        assert_eq!(Host::parse("10.0.0.1:8080"), Some(Host::Address("10.0.0.1".into())));
        for text in ["[fd00::1]", "[fd00::1]:80"] {
            assert_eq!(Host::parse(text), Some(Host::Address("[fd00::1]".into())));
        }
        for text in
            ["", "a@b", "a/b", "a\\b", "a b", "a..b", "a:b", "a:99999", "fd00::1", "[a]", &"a".repeat(64)]
        {
            assert_eq!(Host::parse(text), None, "{text}");
        }
    }
}
