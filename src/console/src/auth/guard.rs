//! Permission check before each operation. Unauthorized callers get 403, and denied attempts to make a change
//! are audited.

use super::security_log::{self, SecurityEvent};
use super::{Caller, Principal};
use crate::app::App;
use crate::feature::FormActions;
use crate::http::error::ApiError;
use crate::http::operation::Operation;
use crate::http::query::error_response;
use crate::http::request_limits;
use crate::http::router::MAX_FORM_BYTES;
use crate::ui::form::ACTION_FIELD;
use axum::body::{Body, to_bytes};
use axum::extract::{Form, FromRequest};
use axum::extract::{Request, State};
use axum::http::{Method, StatusCode};
use axum::middleware;
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use axum::routing::MethodRouter;
use std::sync::Arc;

#[derive(Clone)]
struct GuardState {
    app: Arc<App>,
    operation: &'static Operation,
    actions: FormActions,
}

/// Wraps a route so that only callers with the operation's permission reach its handler. If the request is
/// a form that submits one of `actions`, that action's operation applies instead.
pub(crate) fn require_permission(
    app: &Arc<App>,
    operation: &'static Operation,
    actions: FormActions,
    route: MethodRouter<Arc<App>>,
) -> MethodRouter<Arc<App>> {
    route.route_layer(middleware::from_fn_with_state(
        GuardState { app: app.clone(), operation, actions },
        authorize,
    ))
}

async fn authorize(State(guard): State<GuardState>, request: Request, next: Next) -> Response {
    let Some(principal) = request.extensions().get::<Principal>().cloned() else {
        return ApiError::new(
            StatusCode::UNAUTHORIZED,
            "authentication required; sign in with POST /sign-in",
        )
        .into_response();
    };
    let uri = request.uri().clone();
    let (operation, mut request) = match select_operation(guard.operation, guard.actions, request).await {
        Ok(selected) => selected,
        Err(error) => return error_response(uri.path(), error),
    };
    let caller = Caller { principal, operation };
    if caller.may(operation) {
        request.extensions_mut().insert(caller);
        return request_limits::run(operation, request, next).await;
    }
    let error = denial(&caller);
    if request.method() != Method::GET {
        audit_denial(&guard.app, &caller, &error.message).await;
    }
    error_response(uri.path(), error)
}

/// Returns the operation that the submitted action selects, and the request with its body restored.
async fn select_operation(
    default: &'static Operation,
    actions: FormActions,
    request: Request,
) -> Result<(&'static Operation, Request), ApiError> {
    if actions.is_empty() {
        return Ok((default, request));
    }
    let (parts, body) = request.into_parts();
    let bytes = to_bytes(body, MAX_FORM_BYTES).await.map_err(|error| {
        ApiError::new(StatusCode::PAYLOAD_TOO_LARGE, format!("cannot read the form: {error}"))
    })?;
    let copy = Request::from_parts(parts.clone(), Body::from(bytes.clone()));
    // The handler reports an invalid form.
    let fields =
        Form::<Vec<(String, String)>>::from_request(copy, &()).await.map(|form| form.0).unwrap_or_default();
    let submitted = fields.iter().rfind(|(name, _)| name == ACTION_FIELD).map(|(_, value)| value.trim());
    let selected = actions.iter().find(|(action, _)| Some(*action) == submitted);
    Ok((selected.map_or(default, |(_, operation)| operation), Request::from_parts(parts, Body::from(bytes))))
}

/// Returns the error for a caller who lacks the operation's permission.
pub(super) fn denial(caller: &Caller) -> ApiError {
    let (name, operation) = (caller.name(), caller.operation.name);
    let advice = match caller.principal.auth_method {
        "command" => "Run the command as root (sudo), without --read-only".to_owned(),
        _ => format!(
            "Ask an administrator to run it, or to grant access with `elpis user set {name} --role admin`"
        ),
    };
    let text = format!("Permission denied for {operation}: {name} has read-only access. {advice}");
    ApiError::new(StatusCode::FORBIDDEN, text)
}

async fn audit_denial(app: &App, caller: &Caller, summary: &str) {
    let (Principal { name: user, auth_method: source, address, .. }, operation) =
        (&caller.principal, caller.operation.name);
    tracing::warn!(%user, operation, "permission denied");
    security_log::record(app, SecurityEvent { user, source, address, operation, is_refused: true, summary })
        .await;
}

#[cfg(test)]
mod tests {
    use super::*;
    use elpis_access::Permission;

    static SET: Operation = Operation::without_api("user set", Permission::ManageUsers);
    static DELETE: Operation = Operation::without_api("user delete", Permission::ManageUsers);
    static ACTIONS: FormActions = &[("delete", &DELETE)];

    fn form(body: &str) -> Request {
        let request = Request::post("/").header("content-type", "application/x-www-form-urlencoded");
        request.body(Body::from(body.to_owned())).unwrap()
    }

    #[tokio::test]
    async fn submitted_action_selects_the_operation() {
        for (body, expected) in [
            ("name=a&order=delete", "user delete"),
            ("order=+d%65lete", "user delete"),
            ("order=delete&order=set", "user set"),
            ("name=delete", "user set"),
            ("", "user set"),
        ] {
            let (operation, request) = select_operation(&SET, ACTIONS, form(body)).await.unwrap();
            assert_eq!(operation.name, expected, "{body}");
            assert_eq!(to_bytes(request.into_body(), MAX_FORM_BYTES).await.unwrap(), body);
        }
        let oversized = select_operation(&SET, ACTIONS, form(&"x".repeat(MAX_FORM_BYTES + 1))).await;
        assert_eq!(oversized.unwrap_err().status, StatusCode::PAYLOAD_TOO_LARGE);
    }
}
