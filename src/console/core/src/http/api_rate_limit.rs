//! The limit on the API requests of each user and each token on the TLS port.

use super::error::ApiError;
use super::throttle::Throttle;
use crate::app::App;
use crate::auth::Principal;
use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// A client may send the requests of this many seconds at once.
const BURST_SECONDS: u32 = 20;

/// Returns the throttle for a number of requests per second; `None` for 0, which is unlimited.
pub(crate) fn throttle(per_second: u32) -> Option<Throttle> {
    let interval = Duration::from_secs(1).checked_div(per_second)?;
    Some(Throttle::new(interval, per_second.saturating_mul(BURST_SECONDS)))
}

/// Middleware that applies the limit. It must run after authentication.
pub(crate) async fn enforce(State(app): State<Arc<App>>, request: Request, next: Next) -> Response {
    if let Some(principal) = request.extensions().get::<Principal>()
        && request.uri().path().starts_with("/api/")
        && let Err(error) = acquire(&app, principal)
    {
        return error.into_response();
    }
    next.run(request).await
}

/// Counts a request, and fails if it exceeds the limit.
pub(crate) fn acquire(app: &App, principal: &Principal) -> Result<(), ApiError> {
    let (Some(throttle), client) = (&app.api_throttle, principal.label()) else { return Ok(()) };
    let result = throttle.acquire(&client, Instant::now());
    result.map_err(|delay| {
        ApiError::too_many_requests(&format!("{client} is sending too many API requests"), delay)
    })
}
