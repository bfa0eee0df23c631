//! Records sign-ins, sign-outs, failures and lockouts. Anybody can cause the last two, so their number is limited; the
//! journal has all of them.

use crate::app::App;
use crate::auth::security_log::{self, SecurityEvent};
use crate::http::error::ApiError;
use crate::http::throttle::Throttle;
use axum::http::StatusCode;
use std::time::{Duration, Instant};

/// Stands for a name that belongs to no user. It could be a password that was typed into the wrong field.
pub(super) const UNKNOWN_USER: &str = "(unknown)";
const SIGN_IN: &str = "sign in";
const LOCKOUT: &str = "lockout";
/// The number of entries of each type that are recorded at once.
const BURST: u32 = 100;
/// The interval between further entries.
const INTERVAL: Duration = Duration::from_secs(60);

/// The limits on the entries of this node.
#[derive(Debug)]
pub(crate) struct SignInLog {
    entries: Throttle,
    /// Limits the entries that report an omission.
    omissions: Throttle,
}

impl Default for SignInLog {
    fn default() -> SignInLog {
        let omissions = Throttle::new(Duration::from_secs(3600), 1);
        SignInLog { entries: Throttle::new(INTERVAL, BURST), omissions }
    }
}

async fn record(app: &App, operation: &str, is_refused: bool, user: &str, address: &str, summary: &str) {
    let event = SecurityEvent { user, source: "page", address, operation, is_refused, summary };
    security_log::record(app, event).await;
}

/// Records a refusal unless there have been too many, and returns whether it did.
async fn record_refusal(app: &App, operation: &str, user: &str, address: &str, summary: &str) -> bool {
    let (log, now) = (&app.sign_in_log, Instant::now());
    let is_recorded = log.entries.acquire(operation, now).is_ok();
    if is_recorded {
        record(app, operation, true, user, address, summary).await;
    } else if log.omissions.acquire(operation, now).is_ok() {
        let summary = "too many to record individually; this node's journal has all of them";
        record(app, operation, true, UNKNOWN_USER, "", summary).await;
    }
    is_recorded
}

pub(super) async fn signed_in(app: &App, user: &str, address: &str, method: &str) {
    tracing::info!(%user, %address, method, "signed in");
    record(app, SIGN_IN, false, user, address, &format!("signed in with {method}")).await;
}

pub(super) async fn signed_out(app: &App, user: &str, address: &str) {
    record(app, "sign out", false, user, address, "signed out").await;
}

/// Records a failed attempt. `user` must be an existing user or [`UNKNOWN_USER`].
pub(super) async fn failed(app: &App, user: &str, address: &str, method: &str, error: &ApiError) {
    app.metrics.sign_in_failed();
    tracing::warn!(?user, %address, reason = %error.message, "sign-in failed");
    // A lockout has its own entry, and an unavailable database would only delay the response.
    if error.status != StatusCode::TOO_MANY_REQUESTS && app.health.fault().is_none() {
        record_refusal(app, SIGN_IN, user, address, &format!("{method}: {}", error.message)).await;
    }
}

/// Records the start of a lockout, and raises an event.
pub(super) async fn locked_out(app: &App, user: &str, address: &str, text: &str) {
    tracing::warn!(?user, %address, text, "locked out");
    if record_refusal(app, LOCKOUT, user, address, text).await {
        let now = app.now();
        let write =
            app.db.write(|store, writer| async move { store.raise_lockout_event(&writer, text, now).await });
        if let Err(error) = write.await {
            tracing::warn!(error = %error.message, "cannot raise the event for a lockout");
        }
    }
}
