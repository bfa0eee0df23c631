//! User sessions. A session token is 32 random bytes in a cookie. The database stores its SHA-256 hash, so
//! every node can validate it.

use super::providers;
use super::sign_in::{PasswordOrigin, origin};
use crate::app::App;
use crate::http::error::ApiError;
use aws_lc_rs::{constant_time, digest, hmac, rand};
use elpis_access::Access;
use elpis_i18n::Language;
use elpis_store::UserTimeZones;
use elpis_store::sign_in::SessionTimes;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use tokio::time::{Duration, Instant};

/// Minimum time between two writes of a session's last activity, in seconds.
const ACTIVITY_INTERVAL_S: i64 = 30;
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
pub struct SessionUser {
    pub name: String,
    pub token: SessionToken,
    /// What the user has to do before anything else.
    pub required_step: Option<RequiredStep>,
    /// `password`, or the name of the identity provider.
    pub method: String,
    /// Whether an identity provider authenticates the user, who therefore has no password here.
    pub is_external: bool,
    pub times: SessionTimes,
    pub access: Arc<Access>,
    pub zones: UserTimeZones,
    /// The language that the user chose; `None` = the browser's.
    pub language: Option<Language>,
}

/// A step that restricts a session until the user has taken it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequiredStep {
    /// The session is pending: the user is not signed in yet.
    EnterSecondFactor,
    ChangeGeneratedPassword,
    ChangeExpiredPassword,
    /// A role requires a second factor, and the user has none.
    AddSecondFactor,
}

impl SessionUser {
    /// Returns whether most pages are unavailable until the user has taken a required step.
    pub fn is_restricted(&self) -> bool {
        self.required_step.is_some()
    }

    pub fn is_pending(&self) -> bool {
        self.required_step == Some(RequiredStep::EnterSecondFactor)
    }

    pub fn must_change_password(&self) -> bool {
        use RequiredStep::{ChangeExpiredPassword, ChangeGeneratedPassword};
        matches!(self.required_step, Some(ChangeGeneratedPassword | ChangeExpiredPassword))
    }
}

/// A session token, as stored in the browser's cookie.
#[derive(Clone, PartialEq, Eq)]
pub struct SessionToken([u8; 32]);

impl std::fmt::Debug for SessionToken {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Token(..)")
    }
}

impl SessionToken {
    pub fn random() -> Result<SessionToken, ApiError> {
        let mut bytes = [0; 32];
        rand::fill(&mut bytes).map_err(|_| {
            ApiError::internal("the system's random number generator failed; restart this machine")
        })?;
        Ok(SessionToken(bytes))
    }

    pub fn to_hex(&self) -> String {
        hex::encode(self.0)
    }

    pub fn from_hex(text: &str) -> Option<SessionToken> {
        hex::FromHex::from_hex(text).ok().map(SessionToken)
    }

    /// Returns the token's SHA-256 hash, as stored in the database.
    pub fn hash(&self) -> [u8; 32] {
        let mut hash = [0; 32];
        hash.copy_from_slice(digest::digest(&digest::SHA256, &self.0).as_ref());
        hash
    }

    /// Returns the ID under which lists show the session.
    pub fn session_id(&self) -> String {
        hex::encode(&self.hash()[..8])
    }

    /// Returns the CSRF token that forms must submit. Only pages served to this session contain it.
    pub fn csrf_token(&self) -> String {
        let key = hmac::Key::new(hmac::HMAC_SHA256, &self.0);
        hex::encode(hmac::sign(&key, b"elpis form"))
    }

    /// Returns a MAC of `value`, as proof that this session performed the action that `value` identifies.
    pub fn sign(&self, value: u64) -> u64 {
        let key = hmac::Key::new(hmac::HMAC_SHA256, &self.0);
        let tag = hmac::sign(&key, format!("elpis done {value}").as_bytes());
        tag.as_ref().iter().take(8).fold(0, |mac, byte| mac << 8 | u64::from(*byte))
    }

    pub(crate) fn is_valid_csrf(&self, given: &str) -> bool {
        constant_time_eq(self.csrf_token().as_bytes(), given.as_bytes())
    }
}

/// Compares two byte strings in constant time.
pub fn constant_time_eq(a: &[u8], b: &[u8]) -> bool {
    constant_time::verify_slices_are_equal(a, b).is_ok()
}

struct CachedSession {
    user: SessionUser,
    cached_at: Instant,
}

/// A cache of the sessions that this process has read from the database.
#[derive(Default)]
pub struct SessionCache {
    cached: Mutex<HashMap<[u8; 32], CachedSession>>,
}

impl SessionCache {
    fn cached(&self, hash: &[u8; 32], now: i64, max_age: Duration) -> Option<SessionUser> {
        let cached = self.cached.lock();
        let entry = cached.get(hash)?;
        (entry.user.times.expires > now && entry.cached_at.elapsed() < max_age).then(|| entry.user.clone())
    }

    /// Caches a session. `read_at` is when its lookup began, so that a slow lookup does not prolong a revoked session.
    fn insert(&self, user: SessionUser, read_at: Instant) {
        let mut cached = self.cached.lock();
        if cached.len() >= MAX_CACHED_SESSIONS {
            cached.retain(|_, entry| entry.cached_at.elapsed() < STALLED_CACHE_TTL);
        }
        if cached.len() >= MAX_CACHED_SESSIONS {
            cached.clear();
        }
        cached.insert(user.token.hash(), CachedSession { user, cached_at: read_at });
    }

    /// Restarts the idle timeout of a cached session, so that an active user stays signed in during a database outage.
    fn record_activity(&self, hash: &[u8; 32], now: i64) {
        if let Some(entry) = self.cached.lock().get_mut(hash) {
            entry.user.times.record_activity(now);
        }
    }

    /// Evicts all sessions of `user` except the one with the hash `keep`.
    pub fn evict_user_except(&self, user: &str, keep: Option<&[u8; 32]>) {
        let mut cached = self.cached.lock();
        cached.retain(|hash, entry| entry.user.name != user || Some(hash) == keep);
    }

    pub fn evict(&self, hash: &[u8; 32]) {
        self.cached.lock().remove(hash);
    }
}

/// Returns whether a provider's second factor replaces the console's.
pub(super) async fn is_provider_factor_trusted(app: &App, provider: &str) -> Result<bool, ApiError> {
    Ok(Box::pin(providers::find(app, provider)).await?.is_some_and(|provider| provider.trusts_second_factor))
}

/// Returns a session as this process last read it.
pub(super) fn last_known(app: &App, token: &SessionToken) -> Option<SessionUser> {
    app.sessions.cached(&token.hash(), app.now(), OUTAGE_CACHE_TTL)
}

/// Looks a session up in the database, and updates the cache.
pub async fn find_uncached(app: &App, token: SessionToken) -> Result<Option<SessionUser>, ApiError> {
    let (store, read_at) = (app.db.store()?, Instant::now());
    let Some(session) = store.session(&token.hash(), app.now()).await? else {
        app.sessions.evict(&token.hash());
        return Ok(None);
    };
    let roles = store.user_access(&session.user).await?;
    let is_external = session.password.expose().is_empty();
    let required_step = if session.is_pending {
        Some(RequiredStep::EnterSecondFactor)
    } else if origin(session.password.expose()) == PasswordOrigin::Generated {
        Some(RequiredStep::ChangeGeneratedPassword)
    } else if !is_external && store.is_password_expired(&session.user, app.now()).await? {
        Some(RequiredStep::ChangeExpiredPassword)
    } else {
        (roles.requires_second_factor && !session.has_second_factor).then_some(RequiredStep::AddSecondFactor)
    };
    // A sign-in would be refused now, so this session must not add a factor either.
    if required_step == Some(RequiredStep::AddSecondFactor)
        && is_external
        && is_provider_factor_trusted(app, &session.method).await?
    {
        app.sessions.evict(&token.hash());
        return Ok(None);
    }
    let user = SessionUser {
        required_step,
        method: session.method,
        is_external,
        times: session.times,
        access: Arc::new(roles.access),
        zones: store.user_time_zones(&session.user).await?,
        language: Language::find(&store.user_language(&session.user).await?),
        name: session.user,
        token,
    };
    app.sessions.insert(user.clone(), read_at);
    Ok(Some(user))
}

/// Restarts a session's idle timeout. The request does not wait for the database.
pub fn record_activity(app: &App, user: &SessionUser) {
    let (db, hash, now) = (app.db.clone(), user.token.hash(), app.now());
    if now - user.times.last_activity < ACTIVITY_INTERVAL_S {
        return;
    }
    app.sessions.record_activity(&hash, now);
    tokio::spawn(async move {
        let write = db.write(|store, writer| async move { store.record_activity(&writer, &hash, now).await });
        // The outage banner already reports an unavailable database, and a later request tries again.
        if let Err(error) = write.await {
            tracing::debug!(error = %error.message, "cannot record a session's activity");
        }
    });
}

/// Returns the user of a valid session, from the cache if possible.
pub(crate) async fn find(app: &App, token: SessionToken) -> Result<Option<SessionUser>, ApiError> {
    let (hash, now) = (token.hash(), app.now());
    // Bypass the cache if a step is required: the user may have taken it on another node.
    if let Some(user) = app.sessions.cached(&hash, now, CACHE_TTL).filter(|user| !user.is_restricted()) {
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

/// Returns when a session has ended or its user's permissions have changed. During a database outage, the cached session
/// applies for as long as it is valid, because live pages are needed most then.
pub async fn wait_until_changed(app: &App, user: &SessionUser) {
    loop {
        tokio::time::sleep(WATCH_INTERVAL).await;
        let is_same = |current: SessionUser| {
            (&current.access, current.required_step) == (&user.access, user.required_step)
        };
        if !find(app, user.token.clone()).await.is_ok_and(|current| current.is_some_and(is_same)) {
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
