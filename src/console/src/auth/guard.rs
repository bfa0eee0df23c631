//! Permission check before each operation. Unauthorized callers get 403, and denied attempts to make a change
//! are audited.

use super::{Caller, Principal};
use crate::app::App;
use crate::error::ApiError;
use crate::query::error_response;
use crate::request_limits;
use axum::extract::{Request, State};
use axum::http::{Method, StatusCode};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use axum::routing::MethodRouter;
use elpis_monitor::Permission;
use std::sync::Arc;
use std::time::Duration;

/// How long a denied request waits for its audit log entry to be written.
const AUDIT_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Clone)]
struct GuardState {
    app: Arc<App>,
    operation: &'static str,
    permission: Permission,
}

/// Wraps a route so that only callers with the given permission reach its handler.
pub(crate) fn require_permission(
    app: &Arc<App>,
    operation: &'static str,
    permission: Permission,
    route: MethodRouter<Arc<App>>,
) -> MethodRouter<Arc<App>> {
    route.route_layer(middleware::from_fn_with_state(
        GuardState { app: app.clone(), operation, permission },
        authorize,
    ))
}

async fn authorize(State(guard): State<GuardState>, mut request: Request, next: Next) -> Response {
    let Some(principal) = request.extensions().get::<Principal>().cloned() else {
        return ApiError::new(
            StatusCode::UNAUTHORIZED,
            "authentication required; sign in with POST /sign-in",
        )
        .into_response();
    };
    let caller = Caller { principal, operation: guard.operation, permission: guard.permission };
    if caller.principal.role.has_permission(guard.permission) {
        request.extensions_mut().insert(caller);
        return request_limits::run(guard.operation, request, next).await;
    }
    let (name, operation) = (caller.name(), guard.operation);
    let advice = match caller.principal.auth_method {
        "command" => "Run the command as root (sudo), without --read-only".to_owned(),
        _ => format!(
            "Ask an administrator to run it, or to grant access with `elpis user set {name} --role admin`"
        ),
    };
    let text = format!("Permission denied for {operation}: {name} has read-only access. {advice}");
    if request.method() != Method::GET {
        audit_denial(&guard.app, caller, &text).await;
    }
    error_response(request.uri().path(), ApiError::new(StatusCode::FORBIDDEN, text))
}

/// Audits a denied request without delaying the response for long. If the database is unavailable, only the
/// journal records it.
async fn audit_denial(app: &App, caller: Caller, text: &str) {
    tracing::warn!(user = %caller.name(), operation = caller.operation, "permission denied: the user has read-only access");
    let Ok(audit) = (Caller { permission: Permission::Change, ..caller }).audit_context() else { return };
    let (audit, now) = (&audit, app.now());
    let write =
        app.db.write(|store, writer| async move { store.record_rejection(&writer, audit, text, now).await });
    match tokio::time::timeout(AUDIT_TIMEOUT, write).await {
        Ok(Ok(())) => {}
        Ok(Err(error)) => {
            tracing::warn!(why = %error.message, "cannot write the denied request to the audit log")
        }
        Err(_) => {
            tracing::warn!("cannot write the denied request to the audit log: the database did not respond")
        }
    }
}
