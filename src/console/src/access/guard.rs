//! Permission check before each operation. Unauthorized callers get 403, and denied attempts to make a change
//! are audited.

use super::{Caller, Who};
use crate::app::App;
use crate::error::Refused;
use crate::query::answer;
use crate::request_limits;
use axum::extract::{Request, State};
use axum::http::{Method, StatusCode};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use axum::routing::MethodRouter;
use elpis_monitor::Right;
use std::sync::Arc;
use std::time::Duration;

/// How long a denied request waits for its audit log entry to be written.
const PATIENCE: Duration = Duration::from_secs(3);

#[derive(Clone)]
struct Gate {
    app: Arc<App>,
    operation: &'static str,
    needs: Right,
}

/// Wraps a route so that only callers with the given permission reach its handler.
pub(crate) fn guarded(
    app: &Arc<App>,
    operation: &'static str,
    needs: Right,
    route: MethodRouter<Arc<App>>,
) -> MethodRouter<Arc<App>> {
    route.route_layer(middleware::from_fn_with_state(Gate { app: app.clone(), operation, needs }, pass))
}

async fn pass(State(gate): State<Gate>, mut request: Request, next: Next) -> Response {
    let Some(who) = request.extensions().get::<Who>().cloned() else {
        return Refused::new(StatusCode::UNAUTHORIZED, "authentication required; sign in with POST /sign-in")
            .into_response();
    };
    let caller = Caller { who, operation: gate.operation, needs: gate.needs };
    if caller.who.role.may(gate.needs) {
        request.extensions_mut().insert(caller);
        return request_limits::run(gate.operation, request, next).await;
    }
    let (name, operation) = (caller.name(), gate.operation);
    let way = match caller.who.means {
        "command" => "Run the command as root (sudo), without --read-only".to_owned(),
        _ => format!(
            "Ask an administrator to run it, or to grant access with `elpis user set {name} --role admin`"
        ),
    };
    let text = format!("Permission denied for {operation}: {name} has read-only access. {way}");
    if request.method() != Method::GET {
        record(&gate.app, caller, &text).await;
    }
    answer(request.uri().path(), Refused::new(StatusCode::FORBIDDEN, text))
}

/// Audits a denied request without delaying the response for long. If the database is unavailable, only the
/// journal records it.
async fn record(app: &App, caller: Caller, text: &str) {
    tracing::warn!(user = %caller.name(), operation = caller.operation, "permission denied: the user has read-only access");
    let Ok(by) = (Caller { needs: Right::Change, ..caller }).by() else { return };
    let (by, now) = (&by, app.now());
    let written = app.db.write(|store, writer| async move { store.refuse(&writer, by, text, now).await });
    match tokio::time::timeout(PATIENCE, written).await {
        Ok(Ok(())) => {}
        Ok(Err(refused)) => {
            tracing::warn!(why = %refused.text, "cannot write the denied request to the audit log")
        }
        Err(_) => {
            tracing::warn!("cannot write the denied request to the audit log: the database did not respond")
        }
    }
}
