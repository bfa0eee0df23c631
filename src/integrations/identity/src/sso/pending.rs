//! Sign-ins that have been started but not completed. Only the browser stores them, in a cookie, so any node can
//! receive the provider's response and anonymous visitors use no storage.
//!
//! The cookie needs no signature: every value that the provider sees is a hash of the whole entry, including its
//! random secret, so a changed entry matches no response.

use aws_lc_rs::digest::{SHA256, digest};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;

/// How long a user may take to sign in at the provider, in seconds.
pub const REQUEST_LIFETIME_S: i64 = 900;
/// Maximum number of pending sign-ins in one browser, such as in several tabs.
const MAX_REQUESTS: usize = 4;
/// Maximum length of the path to open after signing in. It keeps the cookie below the browsers' limit of 4 KiB.
const MAX_NEXT_BYTES: usize = 600;
/// How far the start of a request may be in the future, in seconds, because another node recorded it.
const MAX_NODE_SKEW_S: i64 = 60;
/// This many requests within [`LOOP_WINDOW_S`] seconds are taken for a redirect loop.
const LOOP_REQUESTS: usize = 3;
const LOOP_WINDOW_S: i64 = 30;

/// A sign-in that waits for the provider's response.
#[derive(Clone, PartialEq, Eq)]
pub struct PendingRequest {
    secret: String,
    started: i64,
    next: String,
}

impl std::fmt::Debug for PendingRequest {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("PendingRequest").field("started", &self.started).finish_non_exhaustive()
    }
}

impl PendingRequest {
    /// Creates a request from a random hexadecimal `secret` and the path to open after signing in.
    pub fn new(secret: String, next: &str, now: i64) -> PendingRequest {
        let next = if next.len() <= MAX_NEXT_BYTES { next } else { "/" };
        PendingRequest { secret, started: now, next: next.to_owned() }
    }

    /// Returns the path to open after signing in. It comes from the browser, so it must be validated.
    pub fn next(&self) -> &str {
        &self.next
    }

    /// Returns the time after which no node accepts a response, in Unix seconds.
    pub fn expires(&self) -> i64 {
        self.started + REQUEST_LIFETIME_S + MAX_NODE_SKEW_S
    }

    /// Returns the SAML request ID or OpenID Connect state. An XML ID must not start with a digit or hyphen.
    pub fn id(&self) -> String {
        format!("_{}", self.derive("id"))
    }

    pub(crate) fn nonce(&self) -> String {
        self.derive("nonce")
    }

    pub(crate) fn code_verifier(&self) -> String {
        self.derive("code verifier")
    }

    fn derive(&self, purpose: &str) -> String {
        URL_SAFE_NO_PAD.encode(digest(&SHA256, format!("{purpose}:{}", self.encode()).as_bytes()))
    }

    fn encode(&self) -> String {
        format!("{}.{}.{}", self.started, self.secret, URL_SAFE_NO_PAD.encode(&self.next))
    }

    fn decode(text: &str) -> Option<PendingRequest> {
        let (started, rest) = text.split_once('.')?;
        let (secret, next) = rest.split_once('.')?;
        let next = String::from_utf8(URL_SAFE_NO_PAD.decode(next).ok()?).ok()?;
        let is_valid = (32..=64).contains(&secret.len()) && secret.bytes().all(|b| b.is_ascii_hexdigit());
        let started = started.parse().ok()?;
        is_valid.then(|| PendingRequest::new(secret.to_owned(), &next, started))
    }
}

/// The pending sign-ins of one browser, newest first.
#[derive(Clone, Debug, Default)]
pub struct PendingRequests(Vec<PendingRequest>);

impl PendingRequests {
    /// Parses the cookie's value, without invalid and expired entries.
    pub fn from_cookie(value: &str, now: i64) -> PendingRequests {
        let valid_starts = now - REQUEST_LIFETIME_S..=now + MAX_NODE_SKEW_S;
        let requests = value.split('~').take(MAX_REQUESTS).filter_map(PendingRequest::decode);
        PendingRequests(requests.filter(|request| valid_starts.contains(&request.started)).collect())
    }

    /// Returns the cookie's value.
    pub fn to_cookie(&self) -> String {
        self.0.iter().map(PendingRequest::encode).collect::<Vec<_>>().join("~")
    }

    /// Adds a request, and drops the oldest one if there are too many.
    pub fn add(&mut self, request: PendingRequest) {
        self.0.insert(0, request);
        self.0.truncate(MAX_REQUESTS);
    }

    /// Returns the request with this [ID](PendingRequest::id).
    pub fn find(&self, id: &str) -> Option<&PendingRequest> {
        self.0.iter().find(|request| request.id() == id)
    }

    /// Returns whether requests were started faster than a person would start them.
    pub fn is_looping(&self, now: i64) -> bool {
        self.0.iter().filter(|request| now - request.started < LOOP_WINDOW_S).count() >= LOOP_REQUESTS
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(number: u8, next: &str) -> PendingRequest {
        PendingRequest::new(format!("{number:032x}"), next, 1_000)
    }

    #[test]
    fn cookie_holds_the_newest_requests_until_they_expire() {
        let long_path = "/".repeat(MAX_NEXT_BYTES);
        let mut requests = PendingRequests::default();
        (0..6).for_each(|number| requests.add(request(number, &long_path)));
        let cookie = requests.to_cookie();
        assert!(cookie.len() < 4_000);
        let is_found = |number, now| {
            PendingRequests::from_cookie(&cookie, now).find(&request(number, &long_path).id()).is_some()
        };
        assert!(is_found(5, 1_000) && is_found(2, 1_900));
        assert!(!is_found(1, 1_000) && !is_found(5, 1_901) && !is_found(5, 900));
        assert!(requests.is_looping(1_029) && !requests.is_looping(1_030));
        assert_eq!(request(0, &format!("{long_path}x")).next(), "/");
    }

    #[test]
    fn changed_cookie_matches_no_response() {
        let original = request(1, "/agents");
        let cookie = original.encode();
        for changed in [cookie.replacen("1000", "1010", 1), request(1, "/users").encode(), "..~x".to_owned()]
        {
            assert!(
                PendingRequests::from_cookie(&changed, 1_010).find(&original.id()).is_none(),
                "{changed}"
            );
        }
        assert_eq!(PendingRequests::from_cookie(&cookie, 1_010).find(&original.id()), Some(&original));
        assert_ne!(original.nonce(), original.code_verifier());
    }
}
