//! Authentication with an API token in `Authorization: Bearer`.
//!
//! Unlike a session, a token is never accepted from the cache while the database is unavailable, so a revocation
//! applies on every node within [`CACHE_TTL`].

use super::Principal;
use super::security_log::{self, SecurityEvent};
use super::sign_in::{SESSION_COOKIE, cookie};
use crate::app::App;
use crate::http::error::ApiError;
use crate::http::serve::Peer;
use crate::http::throttle::Throttle;
use aws_lc_rs::{digest, rand};
use axum::extract::Request;
use axum::http::header::AUTHORIZATION;
use axum::http::{HeaderMap, StatusCode};
use elpis_access::Access;
use elpis_store::Store;
use elpis_store::api_tokens::{ApiToken, ApiTokenUse, USE_INTERVAL_S};
use elpis_tasks::Next;
use parking_lot::Mutex;
use std::collections::{BTreeMap, HashMap};
use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::Notify;

/// The start of every token, by which secret scanners can recognize one.
pub(crate) const TOKEN_PREFIX: &str = "elpis_api_";
/// The interface in the audit log.
const AUTH_METHOD: &str = "api-token";
const SECRET_BYTES: usize = 32;
/// How long a token is trusted for reads without a database lookup.
const CACHE_TTL: Duration = Duration::from_secs(1);
const MAX_CACHED_TOKENS: usize = 1_000;
const MAX_PENDING_USES: usize = 10_000;
/// An address may fail this often at once, and then once per [`FAILURE_INTERVAL`].
const FAILURE_BURST: u32 = 10;
const FAILURE_INTERVAL: Duration = Duration::from_secs(30);
/// Minimum time between two audit records for the failures of one token or address.
const FAILURE_AUDIT_INTERVAL: Duration = Duration::from_secs(3600);
/// Interval between searches for expiring tokens while no token is used.
const EXPIRY_CHECK_INTERVAL: Duration = Duration::from_secs(600);
/// Minimum time between two writes of recorded uses.
const WRITE_INTERVAL: Duration = Duration::from_secs(1);

pub type TokenHash = [u8; 32];

#[derive(Clone)]
struct KnownToken {
    token: Arc<ApiToken>,
    access: Arc<Access>,
    suspended_from: Option<i64>,
    /// When its lookup began, so that a slow lookup does not prolong a revoked token.
    read_at: Instant,
}

/// What this process remembers about tokens and their clients.
pub struct ApiTokens {
    cache: Mutex<HashMap<TokenHash, KnownToken>>,
    failures: Throttle,
    audited_failures: Throttle,
    /// Addresses with too many failures look up unknown tokens one at a time. That bounds their load on the database,
    /// but does not lock out a valid token at the same address.
    slow_lane: tokio::sync::Mutex<()>,
    pending_uses: Mutex<BTreeMap<u32, ApiTokenUse>>,
    has_pending_uses: Notify,
}

impl Default for ApiTokens {
    fn default() -> ApiTokens {
        ApiTokens {
            cache: Mutex::default(),
            failures: Throttle::new(FAILURE_INTERVAL, FAILURE_BURST),
            audited_failures: Throttle::new(FAILURE_AUDIT_INTERVAL, 1),
            slow_lane: tokio::sync::Mutex::default(),
            pending_uses: Mutex::default(),
            has_pending_uses: Notify::new(),
        }
    }
}

impl ApiTokens {
    fn cached(&self, hash: &TokenHash) -> Option<KnownToken> {
        self.cache.lock().get(hash).cloned()
    }

    fn update_cache(&self, hash: TokenHash, found: Option<KnownToken>) {
        let mut cache = self.cache.lock();
        if cache.len() >= MAX_CACHED_TOKENS {
            cache.clear();
        }
        match found {
            Some(found) => cache.insert(hash, found),
            None => cache.remove(&hash),
        };
    }

    /// Makes a revocation apply immediately on this node.
    pub fn evict(&self, id: u32) {
        self.cache.lock().retain(|_, known| known.token.id != id);
    }

    fn note_use(&self, token: &ApiToken, address: &str, now: i64) {
        if token.last_used.is_some_and(|last_used| now - last_used < USE_INTERVAL_S) {
            return;
        }
        let mut pending = self.pending_uses.lock();
        if pending.len() < MAX_PENDING_USES {
            pending.insert(token.id, ApiTokenUse { id: token.id, at: now, address: address.to_owned() });
        }
        self.has_pending_uses.notify_one();
    }
}

/// Returns a new token and its hash.
pub fn generate() -> Result<(String, TokenHash), ApiError> {
    generate_with_prefix(TOKEN_PREFIX)
}

/// Returns a random token that starts with `prefix`, and its hash.
pub(super) fn generate_with_prefix(prefix: &str) -> Result<(String, TokenHash), ApiError> {
    let mut secret = [0; SECRET_BYTES];
    rand::fill(&mut secret).map_err(|_| {
        ApiError::internal("the system's random number generator failed; restart this machine")
    })?;
    let token = format!("{prefix}{}", hex::encode(secret));
    let hash = hash(&token);
    Ok((token, hash))
}

pub(super) fn hash(token: &str) -> TokenHash {
    let mut hash = [0; 32];
    hash.copy_from_slice(digest::digest(&digest::SHA256, token.as_bytes()).as_ref());
    hash
}

/// Returns the credentials of the `Bearer` scheme. Other schemes belong to a proxy in front of the console.
pub(super) fn bearer(headers: &HeaderMap) -> Option<&str> {
    let value = headers.get(AUTHORIZATION)?.to_str().ok()?;
    let (scheme, token) = value.split_once(' ').unwrap_or((value, ""));
    scheme.eq_ignore_ascii_case("bearer").then(|| token.trim())
}

/// Returns the key under which failures are counted. An IPv6 client can choose any address of its /64 network.
fn failure_key(address: Option<IpAddr>) -> String {
    match address {
        Some(IpAddr::V6(address)) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).to_string(),
        other => other.map_or_else(String::new, |address| address.to_string()),
    }
}

/// Authenticates an API request by its token; `None` if it presents none. The reference is mutable because a request's
/// body is not `Sync`.
pub(crate) async fn authenticate(app: &App, request: &mut Request) -> Result<Option<Principal>, ApiError> {
    let Some(presented) = bearer(request.headers()).filter(|_| request.uri().path().starts_with("/api/"))
    else {
        return Ok(None);
    };
    let hash = presented.starts_with(TOKEN_PREFIX).then(|| hash(presented));
    // A proxy in front of the console may pass on a token of its own.
    if hash.is_none() && cookie(request.headers(), SESSION_COOKIE).is_some() {
        return Ok(None);
    }
    let peer = request.extensions().get::<Peer>().and_then(|peer| peer.0);
    let is_read = request.method().is_safe();
    verify(app, hash, peer, is_read).await.map(Some)
}

/// Returns the principal of the token with this hash; `None` stands for a malformed token.
pub(super) async fn verify(
    app: &App,
    hash: Option<TokenHash>,
    peer: Option<IpAddr>,
    is_read: bool,
) -> Result<Principal, ApiError> {
    let (address, key) = (peer.map_or_else(String::new, |ip| ip.to_string()), failure_key(peer));
    let found = match hash {
        Some(hash) => find(app, hash, &key, is_read).await?,
        None => None,
    };
    let Some(KnownToken { token, access, suspended_from, .. }) = found else {
        let reason = "the API token is not valid; it may be mistyped, revoked or from another cluster";
        return Err(reject(app, &key, &address, None, reason).await);
    };
    let (name, token_name) = (token.user.clone(), Some(token.name.clone()));
    let principal = Principal { name, auth_method: AUTH_METHOD, address, access, token: token_name };
    if token.is_expired(app.now()) {
        let reason = format!("the API token {} has expired; create a new one", token.name);
        return Err(reject(app, &key, &principal.address, Some(&principal.label()), &reason).await);
    }
    if suspended_from.is_some_and(|from| from <= app.now()) {
        let reason = format!(
            "the API token {} is suspended, because {} has not signed in recently; sign in to the console to resume it",
            token.name, token.user
        );
        return Err(reject(app, &key, &principal.address, Some(&principal.label()), &reason).await);
    }
    app.api_tokens.note_use(&token, &principal.address, app.now());
    Ok(principal)
}

async fn find(
    app: &App,
    hash: TokenHash,
    failure_key: &str,
    is_read: bool,
) -> Result<Option<KnownToken>, ApiError> {
    let tokens = &app.api_tokens;
    let _turn = match tokens.cached(&hash) {
        Some(known) if is_read && known.read_at.elapsed() < CACHE_TTL => return Ok(Some(known)),
        None if tokens.failures.is_exhausted(failure_key, Instant::now()) => {
            Some(tokens.slow_lane.lock().await)
        }
        _ => None,
    };
    app.health.check_responsive()?;
    let read_at = Instant::now();
    let found = app.db.store()?.api_token(&hash).await?;
    let found = found.map(|found| KnownToken {
        token: Arc::new(found.token),
        access: Arc::new(found.access),
        suspended_from: found.suspended_from,
        read_at,
    });
    tokens.update_cache(hash, found.clone());
    Ok(found)
}

/// Counts and audits a failure, and returns its error. `user` names the owner and the token, if that is known. Repeated
/// failures share one record, so that a forgotten script cannot flood the audit log.
async fn reject(app: &App, failure_key: &str, address: &str, user: Option<&str>, reason: &str) -> ApiError {
    app.metrics.sign_in_failed();
    let (tokens, now) = (&app.api_tokens, Instant::now());
    let limit = tokens.failures.acquire(failure_key, now);
    if tokens.audited_failures.acquire(user.unwrap_or(failure_key), now).is_ok() {
        let event = SecurityEvent {
            user: user.unwrap_or("(unknown)"),
            source: AUTH_METHOD,
            address,
            operation: "token use",
            is_refused: true,
            summary: &format!("{reason} (repetitions within an hour are not recorded)"),
        };
        security_log::record(app, event).await;
    }
    match limit {
        Ok(()) => ApiError::new(StatusCode::UNAUTHORIZED, reason),
        Err(delay) => ApiError::too_many_requests(
            &format!("too many failed attempts from this address: {reason}"),
            delay,
        ),
    }
}

/// Stores when tokens were last used, and warns of those that expire soon. Requests do not wait for it.
pub(crate) async fn track_usage(app: &App) {
    let mut task = app.tasks.start("record the use of API tokens", WRITE_INTERVAL);
    loop {
        let used_or_due = async {
            tokio::select! {
                () = app.api_tokens.has_pending_uses.notified() => {}
                () = tokio::time::sleep(EXPIRY_CHECK_INTERVAL) => {}
            }
        };
        task.idle_until(used_or_due).await;
        // Uses stay pending until this node can write.
        while !app.db.can_write() {
            task.wait(Next::Interval).await;
        }
        let pending = std::mem::take(&mut *app.api_tokens.pending_uses.lock());
        let (uses, now) = (&Vec::from_iter(pending.into_values()), app.now());
        let write =
            |store: Store, writer| async move { store.record_api_token_uses(&writer, uses, now).await };
        while let Err(error) = app.db.write(write).await {
            task.finish_step(Err(error)).await;
        }
        task.wait(Next::Interval).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failures_of_an_ipv6_network_count_together() {
        let key = |address: &str| failure_key(address.parse().ok());
        assert_eq!(key("fd00:1:2:3::4"), key("fd00:1:2:3:a::b"));
        assert_ne!(key("fd00:1:2:3::4"), key("fd00:1:2:4::4"));
        assert_ne!(key("10.0.0.1"), key("10.0.0.2"));
    }
}
