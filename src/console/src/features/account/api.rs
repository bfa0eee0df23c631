//! API handlers for the signed-in user's account.

use super::service;
use crate::app::App;
use crate::auth::{Caller, SessionUser};
use crate::http::json::{ApiResult, parse_body};
use axum::extract::State;
use axum::response::IntoResponse;
use axum::{Extension, Json};
use bytes::Bytes;
use serde::Deserialize;
use serde_json::json;
use std::sync::Arc;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ChangePasswordRequest {
    current: String,
    new: String,
}

/// `POST /api/v1/password`: changes the password of the signed-in API client.
pub(crate) async fn change_password(
    caller: Caller,
    State(app): State<Arc<App>>,
    Extension(user): Extension<SessionUser>,
    body: Bytes,
) -> ApiResult {
    let request: ChangePasswordRequest = parse_body(&body)?;
    service::change_password(&app, &caller, &user, request.current, request.new).await?;
    Ok(Json(json!({ "changed": user.name })).into_response())
}
