//! Where a sign-in comes from: the address, its network and the browser.

use super::cookies::{self, BROWSER_COOKIE};
use crate::auth::sessions::SessionToken;
use crate::http::serve::Peer;
use axum::http::HeaderMap;
use axum::http::header::USER_AGENT;
use std::net::{IpAddr, Ipv6Addr};

/// Markers in a `User-Agent` header with their names. Browsers also claim to be others, so the order matters.
const BROWSERS: [(&str, &str); 5] = [
    ("Edg", "Edge"),
    ("OPR/", "Opera"),
    ("Firefox/", "Firefox"),
    ("Chrome/", "Chrome"),
    ("Safari/", "Safari"),
];
const SYSTEMS: [(&str, &str); 7] = [
    ("Android", "Android"),
    ("iPhone", "iOS"),
    ("iPad", "iPadOS"),
    ("Windows", "Windows"),
    ("CrOS", "ChromeOS"),
    ("Mac OS", "macOS"),
    ("Linux", "Linux"),
];

/// The client that signs in.
#[derive(Debug)]
pub(super) struct Client {
    pub(super) address: String,
    pub(super) network: String,
    /// A description of the browser or program.
    pub(super) browser: String,
    /// Whether it is a browser. Scripts usually discard their cookies, and would fill the list of known browsers.
    pub(super) is_browser: bool,
    /// The token in the browser's cookie.
    pub(super) browser_token: Option<SessionToken>,
}

impl Client {
    pub(super) fn new(peer: &Peer, headers: &HeaderMap) -> Client {
        let user_agent = headers.get(USER_AGENT).and_then(|value| value.to_str().ok()).unwrap_or("");
        Client {
            address: address(peer),
            network: peer.0.map_or_else(|| address(peer), network),
            browser: describe_user_agent(user_agent),
            is_browser: user_agent.starts_with("Mozilla/"),
            browser_token: cookies::token(headers, BROWSER_COOKIE),
        }
    }
}

pub(super) fn address(peer: &Peer) -> String {
    peer.0.map_or_else(|| "local".to_owned(), |ip| ip.to_string())
}

/// Returns the name under which a browser is stored as a source of sign-ins.
pub(super) fn browser_source(token: &SessionToken) -> String {
    format!("known browser {}", token.session_id())
}

/// Returns the network by which failures are counted. An IPv6 client can use any address of its /64.
pub fn network(address: IpAddr) -> String {
    match address.to_canonical() {
        IpAddr::V4(address) => address.to_string(),
        IpAddr::V6(address) => format!("{}/64", Ipv6Addr::from_bits(address.to_bits() >> 64 << 64)),
    }
}

fn describe_user_agent(user_agent: &str) -> String {
    let find = |names: &[(&str, &'static str)]| {
        names.iter().find(|(marker, _)| user_agent.contains(marker)).map(|(_, name)| *name)
    };
    match (find(&BROWSERS), find(&SYSTEMS)) {
        (Some(browser), Some(system)) => format!("{browser} on {system}"),
        (Some(browser), None) => browser.to_owned(),
        (None, _) => user_agent.chars().take_while(char::is_ascii_graphic).take(40).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn groups_ipv6_addresses_by_their_network() {
        for (address, expected) in [
            ("192.0.2.7", "192.0.2.7"),
            ("::ffff:192.0.2.7", "192.0.2.7"),
            ("2001:db8:1:2:a:b:c:d", "2001:db8:1:2::/64"),
            ("2001:db8:1:3::1", "2001:db8:1:3::/64"),
        ] {
            assert_eq!(network(address.parse().unwrap()), expected);
        }
    }

    #[test]
    fn describes_browsers_and_programs() {
        for (user_agent, expected) in [
            ("Mozilla/5.0 (Windows NT 10.0) Chrome/140.0 Safari/537.36 Edg/140.0", "Edge on Windows"),
            ("Mozilla/5.0 (Linux; Android 15) Chrome/140.0 Mobile Safari/537.36", "Chrome on Android"),
            ("Mozilla/5.0 (iPhone; CPU iPhone OS 18_0 like Mac OS X) Safari/604.1", "Safari on iOS"),
            ("curl/8.14.1 extra", "curl/8.14.1"),
            ("", ""),
        ] {
            assert_eq!(describe_user_agent(user_agent), expected);
        }
    }
}
