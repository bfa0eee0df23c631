//! The cookies that identify a session and a browser. The `__Host-` prefix requires a secure, host-only cookie for all
//! paths. Cookies ignore ports, so one cookie works for all nodes behind the same host name.

use crate::auth::sessions::SessionToken;
use axum::http::HeaderMap;
use axum::http::header::COOKIE;

pub const SESSION_COOKIE: &str = "__Host-elpis";
/// Identifies a browser in which users have signed in before. It grants nothing but a failure counter of its own.
pub(super) const BROWSER_COOKIE: &str = "__Host-elpis-browser";

/// Returns the value of the cookie `name`.
pub fn cookie<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    let all = headers.get_all(COOKIE).into_iter().filter_map(|header| header.to_str().ok());
    all.flat_map(|header| header.split(';'))
        .filter_map(|pair| pair.trim().split_once('='))
        .find(|(given, _)| *given == name)
        .map(|(_, value)| value)
}

/// Returns the token in the cookie `name`.
pub(super) fn token(headers: &HeaderMap, name: &str) -> Option<SessionToken> {
    cookie(headers, name).and_then(SessionToken::from_hex)
}

/// Returns the value of a `Set-Cookie` header.
pub(super) fn set_cookie(name: &str, value: &str, max_age_s: u32) -> String {
    format!("{name}={value}; Path=/; Secure; HttpOnly; SameSite=Lax; Max-Age={max_age_s}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_a_cookie_by_its_exact_name() {
        let headers = HeaderMap::from_iter([(COOKIE, "a=1; __Host-elpis=xyz;b=2".parse().unwrap())]);
        assert_eq!((cookie(&headers, SESSION_COOKIE), cookie(&headers, BROWSER_COOKIE)), (Some("xyz"), None));
    }
}
