//! Server-sent events that update the cluster page, at most every half second and only when it has changed.

use super::page;
use crate::app::App;
use crate::auth::{SessionUser, sessions};
use crate::http::error::ApiError;
use crate::ui::layout;
use axum::Extension;
use axum::extract::State;
use axum::response::sse::{Event, KeepAlive, Sse};
use axum::response::{IntoResponse, Response};
use futures_util::{StreamExt, stream};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::OwnedSemaphorePermit;

const TICK_INTERVAL: Duration = Duration::from_millis(500);
/// Number of ticks between session checks, which end the stream of a user who has signed out.
const SESSION_CHECK_TICKS: u32 = 20;

struct StreamState {
    app: Arc<App>,
    user: SessionUser,
    last: String,
    ticks: u32,
    _permit: OwnedSemaphorePermit,
}

pub(crate) async fn cluster_stream(
    State(app): State<Arc<App>>,
    Extension(user): Extension<SessionUser>,
) -> Response {
    let Ok(permit) = app.stream_permits.clone().try_acquire_owned() else {
        return ApiError::unavailable(
            "too many live pages are open on this node; close some, or use another node",
        )
        .into_response();
    };
    let stop = app.stop.clone();
    let state = StreamState { app, user, last: String::new(), ticks: 0, _permit: permit };
    let events = stream::unfold(state, next_event).take_until(stop.cancelled_owned());
    Sse::new(events).keep_alive(KeepAlive::new().interval(Duration::from_secs(10))).into_response()
}

/// Returns the next page fragment that differs from the previous one, or `None` when the session has ended.
async fn next_event(mut state: StreamState) -> Option<(Result<Event, Infallible>, StreamState)> {
    loop {
        if state.ticks > 0 {
            tokio::time::sleep(TICK_INTERVAL).await;
        }
        if state.ticks % SESSION_CHECK_TICKS == SESSION_CHECK_TICKS - 1 {
            let found = sessions::find(&state.app, state.user.token.clone()).await;
            if matches!(found, Ok(None)) {
                return None;
            }
        }
        state.ticks = state.ticks.wrapping_add(1);
        let status = state.app.node.get().await;
        let body = page::body(status.as_deref(), state.app.link.cluster_now_ms(), state.user.role);
        let fragment =
            layout::cluster_badge_template(status.as_deref().ok()).into_string() + &body.into_string();
        if fragment != state.last {
            // A carriage return would end the SSE field.
            let event = Event::default().event("part").data(fragment.replace('\r', " "));
            state.last = fragment;
            return Some((Ok(event), state));
        }
    }
}
