//! The cookies of one attempt.

use super::error::Error;
use cookie_store::CookieStore;
use http::header::{HeaderMap, SET_COOKIE};
use url::Url;

const MAX_COOKIES: usize = 200;
/// Browsers ignore longer cookies too.
const MAX_COOKIE_BYTES: usize = 8 * 1024;
/// The store holds text, but a cookie must be returned byte for byte. Bytes outside ASCII are stored as the private-use
/// characters at this offset.
const BYTE_OFFSET: u32 = 0xe000;

#[derive(Default)]
pub(super) struct CookieJar(CookieStore);

impl CookieJar {
    /// Stores the cookies that a response from `url` sets.
    pub(super) fn store(&mut self, url: &Url, headers: &HeaderMap) -> Result<(), Error> {
        for header in headers.get_all(SET_COOKIE).iter().filter(|header| header.len() <= MAX_COOKIE_BYTES) {
            // RFC 6265 requires clients to ignore cookies that are malformed or belong to another domain.
            let is_stored = self.0.parse(&to_text(header.as_bytes()), url).is_ok();
            if is_stored && self.0.iter_any().count() > MAX_COOKIES {
                return Err(Error::target(
                    "response",
                    format!("the server set more than {MAX_COOKIES} cookies"),
                ));
            }
        }
        Ok(())
    }

    /// Returns the `NAME=VALUE` pairs to send to `url`, those with the most specific path first.
    pub(super) fn pairs(&self, url: &Url) -> Vec<Vec<u8>> {
        let mut cookies = self.0.matches(url);
        cookies.sort_by_key(|cookie| (std::cmp::Reverse(cookie.path.len()), cookie.name().to_owned()));
        cookies.iter().map(|cookie| to_bytes(&format!("{}={}", cookie.name(), cookie.value()))).collect()
    }
}

fn to_text(bytes: &[u8]) -> String {
    let code = |byte: &u8| u32::from(*byte) + if byte.is_ascii() { 0 } else { BYTE_OFFSET };
    bytes.iter().map(code).filter_map(char::from_u32).collect()
}

fn to_bytes(text: &str) -> Vec<u8> {
    text.chars().filter_map(|c| u8::try_from(u32::from(c) % BYTE_OFFSET).ok()).collect()
}
