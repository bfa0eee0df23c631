//! Web addresses. A URL is stored as it was entered, because normalizing it would escape `${credential:NAME}`.
//! Errors never quote a URL, which may contain a secret.

use super::Proxy;
use crate::check::definition::{OMITTED_TEXT, invalid, parse_host};
use crate::secret_url::{Parts, replace_possible_secrets, split};
use crate::setting::may_contain_secret;
use url::{Host, Url, form_urlencoded};

/// A valid `http` or `https` URL.
pub(super) struct Address {
    /// The URL with its scheme, and without user and password.
    pub(super) url: String,
    pub(super) is_https: bool,
    /// The host in ASCII; an IPv6 address has no brackets.
    pub(super) host: String,
    pub(super) port: u16,
    /// The user and password that the URL contained, decoded.
    pub(super) login: Option<(String, String)>,
}

impl Address {
    /// Parses a URL. Without a scheme, it is `https`.
    pub(super) fn parse(text: &str) -> Result<Address, String> {
        Address::parse_with_default(text, "https")
    }

    /// Parses a URL that may omit its scheme.
    pub(super) fn parse_with_default(text: &str, default_scheme: &str) -> Result<Address, String> {
        let Parts { scheme, login, host_port, rest } = split(text);
        let scheme = scheme.unwrap_or(default_scheme).to_ascii_lowercase();
        if scheme.contains("${") || host_port.contains("${") {
            return invalid(
                "a URL's scheme, host and port cannot be a credential or variable; write them out",
            );
        }
        if !matches!(scheme.as_str(), "http" | "https") {
            return invalid(
                "only http and https URLs can be requested; for another service, write tcp HOST:PORT",
            );
        }
        let malformed = |why: &str| format!("the URL is not valid ({why}); write https://HOST[:PORT]/PATH");
        let origin =
            Url::parse(&format!("{scheme}://{host_port}")).map_err(|why| malformed(&why.to_string()))?;
        let host = match origin.host() {
            Some(Host::Ipv6(address)) => address.to_string(),
            _ => parse_host(origin.host_str().unwrap_or_default()).map_err(|_| malformed("invalid host"))?,
        };
        let port = origin.port_or_known_default().filter(|port| *port > 0);
        Ok(Address {
            url: format!("{scheme}://{host_port}{rest}"),
            is_https: scheme == "https",
            host,
            port: port.ok_or_else(|| malformed("invalid port number"))?,
            login: login.map(split_login),
        })
    }

    pub(super) fn has_same_origin(&self, other: &Address) -> bool {
        (self.is_https, &self.host, self.port) == (other.is_https, &other.host, other.port)
    }
}

/// Splits `USER:PASSWORD` at the first colon outside a reference to a credential.
fn split_login(login: &str) -> (String, String) {
    let is_outside = |at: &usize| login[..*at].rfind("${") <= login[..*at].rfind('}');
    match login.match_indices(':').map(|(at, _)| at).find(is_outside) {
        Some(at) => (percent_decode(&login[..at]), percent_decode(&login[at + 1..])),
        None => (percent_decode(login), String::new()),
    }
}

/// Decodes the `%XX` escapes in the user name or password of a URL.
pub fn percent_decode(text: &str) -> String {
    // The form decoder gives these three characters a meaning that they do not have here.
    let escaped = text.replace('+', "%2B").replace('&', "%26").replace('=', "%3D");
    form_urlencoded::parse(escaped.as_bytes()).map(|(decoded, _)| decoded).collect()
}

/// Parses `http://HOST:PORT` into a proxy without credentials.
pub(super) fn parse_proxy(text: &str) -> Result<Proxy, String> {
    match Address::parse_with_default(text, "http") {
        Ok(Address { login: Some(_), .. }) => {
            invalid("the proxy's address must not contain credentials; set proxy_user and proxy_password")
        }
        Ok(Address { is_https: false, host, port, .. }) if matches!(split(text).rest, "" | "/") => {
            Ok(Proxy { host, port, user: String::new(), password: String::new() })
        }
        _ => invalid("this is not the address of an HTTP proxy; write http://HOST:PORT"),
    }
}

/// Returns the URL without its fragment, and without the values of query parameters that look like secrets.
/// Configuration files identify checks by names that contain this, so the result must never change.
pub(super) fn without_secrets(url: &str) -> String {
    let url = url.split_once('#').map_or(url, |(url, _)| url);
    replace_possible_secrets(url, |_, _| OMITTED_TEXT)
}

/// Returns whether a text is not a URL, or has a login or a query value that is not a reference to a credential.
pub(super) fn url_may_contain_secret(text: &str) -> bool {
    let query = text.split_once(['?', '#']).map_or("", |(_, query)| query);
    let mut values = query.split('&').map(|pair| pair.split_once('=').map_or(pair, |(_, value)| value));
    text.contains('@') || Address::parse(text).is_err() || values.any(may_contain_secret)
}

/// Returns the URL with the host `new`, or `None` if its host is not `old`.
pub(super) fn replace_host(url: &str, old: &str, new: &str) -> Option<String> {
    Address::parse(url).ok().filter(|address| address.host.eq_ignore_ascii_case(old))?;
    let Parts { host_port, rest, .. } = split(url);
    let prefix = &url[..url.len() - rest.len() - host_port.len()];
    let port = host_port.rfind(':').filter(|_| !host_port.ends_with(']')).map_or("", |at| &host_port[at..]);
    let host = if new.contains(':') { format!("[{new}]") } else { new.to_owned() };
    Some(format!("{prefix}{host}{port}{rest}"))
}
