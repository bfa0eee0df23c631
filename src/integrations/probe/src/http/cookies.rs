//! The cookies of one attempt.

use super::error::Error;
use cookie_store::CookieStore;
use hyper::header::{HeaderMap, SET_COOKIE};
use url::Url;

const MAX_COOKIES: usize = 200;
/// Browsers ignore longer cookies too.
const MAX_COOKIE_BYTES: usize = 8 * 1024;

#[derive(Default)]
pub(super) struct CookieJar(CookieStore);

impl CookieJar {
    /// Stores the cookies that a response from `url` sets.
    pub(super) fn store(&mut self, url: &Url, headers: &HeaderMap) -> Result<(), Error> {
        for header in headers.get_all(SET_COOKIE).iter().filter(|header| header.len() <= MAX_COOKIE_BYTES) {
            // RFC 6265 requires clients to ignore cookies that are malformed or belong to another domain.
            let is_stored = self.0.parse(&String::from_utf8_lossy(header.as_bytes()), url).is_ok();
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
    pub(super) fn pairs(&self, url: &Url) -> Vec<String> {
        let mut cookies = self.0.matches(url);
        cookies.sort_by_key(|cookie| (std::cmp::Reverse(cookie.path.len()), cookie.name().to_owned()));
        cookies.iter().map(|cookie| format!("{}={}", cookie.name(), cookie.value())).collect()
    }
}
