//! PURE: Recognizes what a user wants to monitor.

use elpis_discovery::Targets;
use elpis_monitor::check::definition::{self, parse_host_port};
use std::net::IpAddr;

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Target {
    Url(String),
    /// A host name or an address, with a port if one was entered.
    Host(String, Option<u16>),
    Network,
    /// A check in the one-line syntax.
    Definition,
}

impl Target {
    pub(super) fn parse(text: &str) -> Result<Target, String> {
        let is_address = |text: &str| text.trim().parse::<IpAddr>().is_ok();
        let is_list = text.split_once(['-', ',']).is_some_and(|(first, _)| is_address(first));
        let has_prefix = text
            .split_once('/')
            .is_some_and(|(first, rest)| is_address(first) && rest.starts_with(|c: char| c.is_ascii_digit()));
        if text.is_empty() {
            Err("enter a URL, a host name, an address or a network".to_owned())
        } else if is_list || has_prefix {
            Targets::parse(text, "").map(|_| Target::Network).map_err(|why| why.to_string())
        } else if text.contains(char::is_whitespace) || text == "push" {
            Ok(Target::Definition)
        } else if text.contains('/') {
            let url = if text.contains("://") { text.to_owned() } else { format!("https://{text}") };
            definition::parse(&url, None, 0).map(|_| Target::Url(url))
        } else {
            parse_host_port(text).map(|(host, port)| Target::Host(host, port))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recognizes_each_kind_of_target() {
        for (text, expected) in [
            ("http://a/b-c,d", Target::Url("http://a/b-c,d".into())),
            ("10.0.0.1/status", Target::Url("https://10.0.0.1/status".into())),
            ("web-1", Target::Host("web-1".into(), None)),
            ("fd00::1", Target::Host("fd00::1".into(), None)),
            ("[fd00::1]:80", Target::Host("fd00::1".into(), Some(80))),
            ("10.0.0.0/24, 10.0.1.0/24", Target::Network),
            ("10.0.0.5-20", Target::Network),
            ("tcp mail:25", Target::Definition),
        ] {
            assert_eq!(Target::parse(text), Ok(expected));
        }
        for text in ["", "10.0.0.0/33", "ftp://a/", "a:0", "<b>"] {
            assert!(Target::parse(text).is_err(), "{text}");
        }
    }
}
