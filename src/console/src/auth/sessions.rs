//! User sessions. A session token is 32 random bytes in a cookie. The database stores its SHA-256 hash, so
//! every node can validate it.

use super::sign_in::{PasswordOrigin, origin};
use crate::app::App;
use crate::http::error::ApiError;
use aws_lc_rs::{constant_time, digest, hmac, rand};
use elpis_access::Access;
use elpis_store::UserTimeZones;
use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};
use tokio::time::{Duration, Instant};

/// Lifetime of a session, in seconds.
pub(crate) const LIFETIME_S: i64 = 12 * 3600;
/// How long a cached session is trusted without a database lookup. A sign-out, or a change to the user, on
/// another node takes up to this long to apply here.
const CACHE_TTL: Duration = Duration::from_secs(1);
/// How long a cached session stays valid while lookups hang. It covers the time until an outage is detected.
const STALLED_CACHE_TTL: Duration = Duration::from_secs(10);
/// How often [`wait_until_changed`] checks a session.
const WATCH_INTERVAL: Duration = Duration::from_millis(250);
/// How long a cached session stays valid while the database is unavailable, which is when operators need the
/// cluster page.
const OUTAGE_CACHE_TTL: Duration = Duration::from_secs(3600);
/// How long a lookup waits for the database if it can do without it.
const PROMPT_LOOKUP_TIMEOUT: Duration = Duration::from_secs(1);
/// Maximum number of cached sessions.
const MAX_CACHED_SESSIONS: usize = 1_000;

/// The signed-in user of a session.
#[derive(Clone, Debug)]
pub(crate) struct SessionUser {
    pub(crate) name: String,
    pub(crate) token: SessionToken,
    /// Whether the password was generated. If so, the user can do nothing but change it.
    pub(crate) must_change: bool,
    pub(crate) access: Arc<Access>,
    pub(crate) zones: UserTimeZones,
}

/// A session token, as stored in the browser's cookie.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct SessionToken([u8; 32]);

impl std::fmt::Debug for SessionToken {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Token(..)")
    }
}

impl SessionToken {
    pub(crate) fn random() -> Result<SessionToken, ApiError> {
        let mut bytes = [0; 32];
        rand::fill(&mut bytes).map_err(|_| {
            ApiError::internal("the system's random number generator failed; restart this machine")
        })?;
        Ok(SessionToken(bytes))
    }

    pub(crate) fn to_hex(&self) -> String {
        hex(&self.0)
    }

    pub(crate) fn from_hex(text: &str) -> Option<SessionToken> {
        let mut bytes = [0; 32];
        if text.len() != 64 || !text.is_ascii() {
            return None;
        }
        for (i, byte) in bytes.iter_mut().enumerate() {
            *byte = u8::from_str_radix(text.get(2 * i..2 * i + 2)?, 16).ok()?;
        }
        Some(SessionToken(bytes))
    }

    /// Returns the token's SHA-256 hash, as stored in the database.
    pub(crate) fn hash(&self) -> [u8; 32] {
        let mut hash = [0; 32];
        hash.copy_from_slice(digest::digest(&digest::SHA256, &self.0).as_ref());
        hash
    }

    /// Returns the CSRF token that forms must submit. Only pages served to this session contain it.
    pub(crate) fn csrf_token(&self) -> String {
        let key = hmac::Key::new(hmac::HMAC_SHA256, &self.0);
        hex(hmac::sign(&key, b"elpis form").as_ref())
    }

    /// Returns a MAC of `value`, as proof that this session performed the action that `value` identifies.
    pub(crate) fn sign(&self, value: u64) -> u64 {
        let key = hmac::Key::new(hmac::HMAC_SHA256, &self.0);
        let tag = hmac::sign(&key, format!("elpis done {value}").as_bytes());
        tag.as_ref().iter().take(8).fold(0, |mac, byte| mac << 8 | u64::from(*byte))
    }

    pub(crate) fn is_valid_csrf(&self, given: &str) -> bool {
        constant_time_eq(self.csrf_token().as_bytes(), given.as_bytes())
    }
}

/// Compares two byte strings in constant time.
pub(crate) fn constant_time_eq(a: &[u8], b: &[u8]) -> bool {
    constant_time::verify_slices_are_equal(a, b).is_ok()
}

pub(crate) fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|b| format!("{b:02x}")).collect()
}

struct CachedSession {
    user: SessionUser,
    expires: i64,
    cached_at: Instant,
}

/// A cache of the sessions that this process has read from the database.
#[derive(Default)]
pub(crate) struct SessionCache {
    cached: Mutex<HashMap<[u8; 32], CachedSession>>,
}

impl SessionCache {
    fn cached(&self, hash: &[u8; 32], now: i64, max_age: Duration) -> Option<SessionUser> {
        let cached = self.cached.lock().unwrap_or_else(PoisonError::into_inner);
        let entry = cached.get(hash)?;
        (entry.expires > now && entry.cached_at.elapsed() < max_age).then(|| entry.user.clone())
    }

    /// Caches a session. `read_at` is when its lookup began, so that a slow lookup does not prolong a revoked session.
    pub(crate) fn insert(&self, user: SessionUser, expires: i64, read_at: Instant) {
        let mut cached = self.cached.lock().unwrap_or_else(PoisonError::into_inner);
        if cached.len() >= MAX_CACHED_SESSIONS {
            cached.retain(|_, entry| entry.cached_at.elapsed() < STALLED_CACHE_TTL);
        }
        if cached.len() >= MAX_CACHED_SESSIONS {
            cached.clear();
        }
        cached.insert(user.token.hash(), CachedSession { user, expires, cached_at: read_at });
    }

    /// Evicts all sessions of `user` except the one with the hash `keep`.
    pub(crate) fn evict_user_except(&self, user: &str, keep: Option<&[u8; 32]>) {
        let mut cached = self.cached.lock().unwrap_or_else(PoisonError::into_inner);
        cached.retain(|hash, entry| entry.user.name != user || Some(hash) == keep);
    }

    pub(crate) fn evict(&self, hash: &[u8; 32]) {
        self.cached.lock().unwrap_or_else(PoisonError::into_inner).remove(hash);
    }
}

/// Looks a session up in the database, and updates the cache.
pub(crate) async fn find_uncached(app: &App, token: SessionToken) -> Result<Option<SessionUser>, ApiError> {
    let (store, read_at) = (app.db.store()?, Instant::now());
    let Some(session) = store.session(&token.hash(), app.now()).await? else {
        app.sessions.evict(&token.hash());
        return Ok(None);
    };
    let user = SessionUser {
        must_change: origin(session.password.expose()) == PasswordOrigin::Generated,
        access: Arc::new(store.user_access(&session.user).await?.access),
        zones: store.user_time_zones(&session.user).await?,
        name: session.user,
        token,
    };
    app.sessions.insert(user.clone(), session.expires, read_at);
    Ok(Some(user))
}

/// Returns the user of a valid session, from the cache if possible.
pub(crate) async fn find(app: &App, token: SessionToken) -> Result<Option<SessionUser>, ApiError> {
    let (hash, now) = (token.hash(), app.now());
    // Bypass the cache if a password change is pending: the user may have changed it on another node.
    if let Some(user) = app.sessions.cached(&hash, now, CACHE_TTL).filter(|user| !user.must_change) {
        return Ok(Some(user));
    }
    let result = match (app.health.check_responsive(), app.sessions.cached(&hash, now, STALLED_CACHE_TTL)) {
        (Err(error), _) => Err(error),
        (Ok(()), None) => find_uncached(app, token).await,
        (Ok(()), recent) => {
            tokio::time::timeout(PROMPT_LOOKUP_TIMEOUT, find_uncached(app, token)).await.unwrap_or(Ok(recent))
        }
    };
    result.or_else(|error| app.sessions.cached(&hash, now, OUTAGE_CACHE_TTL).map(Some).ok_or(error))
}

/// Returns when a session has ended or its user's permissions have changed. A database outage does not count, because live
/// pages are needed most then.
pub(crate) async fn wait_until_changed(app: &App, user: &SessionUser) {
    loop {
        tokio::time::sleep(WATCH_INTERVAL).await;
        let is_same =
            |current: SessionUser| (&current.access, current.must_change) == (&user.access, user.must_change);
        if find(app, user.token.clone()).await.is_ok_and(|current| !current.is_some_and(is_same)) {
            return;
        }
    }
}

/// Like [`find`], but waits only briefly for the database. For notices and error pages, which must be prompt
/// during an outage and can do without a user.
pub(crate) async fn find_promptly(app: &App, token: SessionToken) -> Option<SessionUser> {
    let hash = token.hash();
    match tokio::time::timeout(PROMPT_LOOKUP_TIMEOUT, find(app, token)).await {
        Ok(found) => found.ok().flatten(),
        Err(_) => app.sessions.cached(&hash, app.now(), OUTAGE_CACHE_TTL),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn token_round_trips_through_hex_and_has_unique_csrf_token() {
        let (a, b) = (SessionToken::random().unwrap(), SessionToken::random().unwrap());
        assert_eq!(SessionToken::from_hex(&a.to_hex()), Some(a.clone()));
        assert!(
            a.is_valid_csrf(&a.csrf_token()) && !a.is_valid_csrf(&b.csrf_token()) && !a.is_valid_csrf("")
        );
        for bad in ["", "zz", &"é".repeat(32), &"x".repeat(64)] {
            assert_eq!(SessionToken::from_hex(bad), None);
        }
    }
}
