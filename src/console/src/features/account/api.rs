//! API handlers for the signed-in user's account.

use super::service;
use crate::app::App;
use crate::auth::{Caller, SessionUser};
use crate::http::json::{ApiResult, json_response, parse_body};
use axum::Extension;
use axum::extract::State;
use bytes::Bytes;
use elpis_api::users::{ChangePasswordRequest, ChangedPassword};
use std::sync::Arc;

/// `POST /api/v1/password`: changes the password of the signed-in API client.
pub(crate) async fn change_password(
    caller: Caller,
    State(app): State<Arc<App>>,
    Extension(user): Extension<SessionUser>,
    body: Bytes,
) -> ApiResult {
    let request: ChangePasswordRequest = parse_body(&body)?;
    service::change_password(&app, &caller, &user, request.current.0, request.new.0).await?;
    Ok(json_response(&ChangedPassword { user: user.name }))
}
