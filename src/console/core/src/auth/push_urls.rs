//! Authorizes the calls of push URLs, and limits their rate. Nothing is cached, so a replaced URL stops working at once.

use super::api_tokens::{generate_with_prefix, hash};
use super::sign_in::network;
use crate::app::App;
use crate::http::error::ApiError;
use crate::http::throttle::Throttle;
use elpis_store::Secret;
use elpis_store::push_urls::PushTarget;
use std::net::IpAddr;
use std::time::{Duration, Instant};
use tokio::sync::{Mutex, Semaphore};

/// The start of the path of every URL.
pub const PATH_PREFIX: &str = "/push/";
/// The start of every token, by which secret scanners can recognize one.
pub(crate) const TOKEN_PREFIX: &str = "elpis_push_";
/// A URL may be called this many times at once on each node, and then once per [`CALL_INTERVAL`].
const CALL_BURST: u32 = 100;
const CALL_INTERVAL: Duration = Duration::from_millis(100);
/// The same for the unknown tokens of a client network, beyond which its calls take the slow lane.
const UNKNOWN_BURST: u32 = 20;
const UNKNOWN_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum number of database connections that calls occupy.
const MAX_LOOKUPS: usize = 2;
const RETRY_DELAY: Duration = Duration::from_millis(250);

struct Limits {
    calls: Throttle,
    unknown: Throttle,
    lookups: Semaphore,
    /// Networks that guess tokens wait here instead of being refused, because valid jobs may share their address.
    slow_lane: Mutex<()>,
}

impl Default for Limits {
    fn default() -> Limits {
        Limits {
            calls: Throttle::new(CALL_INTERVAL, CALL_BURST),
            unknown: Throttle::new(UNKNOWN_INTERVAL, UNKNOWN_BURST),
            lookups: Semaphore::new(MAX_LOOKUPS),
            slow_lane: Mutex::default(),
        }
    }
}

/// Returns a new token and its hash.
pub fn generate() -> Result<(Secret, [u8; 32]), ApiError> {
    generate_with_prefix(TOKEN_PREFIX).map(|(token, hash)| (Secret::new(token), hash))
}

/// Returns the check that a token belongs to. While the database is unavailable, it tries again until `deadline`.
pub async fn authorize(
    app: &App,
    token: &str,
    address: Option<IpAddr>,
    deadline: Instant,
) -> Result<PushTarget, ApiError> {
    let unknown =
        || ApiError::not_found("this push URL is not known; it may have been replaced, or its check deleted");
    if !token.starts_with(TOKEN_PREFIX) {
        return Err(unknown());
    }
    let (limits, hash, now) = (app.state::<Limits>(), hash(token), Instant::now());
    let throttled = |delay| ApiError::too_many_requests("this push URL is called too often", delay);
    limits.calls.acquire(&hex::encode(hash), now).map_err(throttled)?;
    let client = address.map(network).unwrap_or_default();
    let look_up = async || -> Result<Option<PushTarget>, ApiError> {
        let is_guessing = limits.unknown.is_exhausted(&client, now);
        let _lane = if is_guessing { Some(limits.slow_lane.lock().await) } else { None };
        let _permit = limits.lookups.acquire().await;
        Ok(app.db.store()?.push_target(&hash).await?)
    };
    loop {
        let result = tokio::time::timeout_at(deadline.into(), look_up()).await;
        let why = match result {
            Ok(Ok(Some(target))) => return Ok(target),
            Ok(Ok(None)) => {
                // The limit only selects the lane.
                limits.unknown.acquire(&client, now).ok();
                return Err(unknown());
            }
            Ok(Err(error)) => error.message,
            Err(_) => "the database is busy".to_owned(),
        };
        if Instant::now() + RETRY_DELAY >= deadline {
            tracing::warn!(why, "cannot look up a push URL");
            return Err(ApiError::unavailable("the database is unavailable; call again later"));
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
}
