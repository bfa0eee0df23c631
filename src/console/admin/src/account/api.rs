//! API handlers for the signed-in user's account.

use super::service;
use axum::Extension;
use axum::extract::State;
use bytes::Bytes;
use elpis_api::users::{AccountLanguage, AccountTimeZone, ChangePasswordRequest, ChangedPassword};
use elpis_console_core::app::App;
use elpis_console_core::auth::{Caller, SessionUser};
use elpis_console_core::http::json::{ApiResult, json_response, parse_body};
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

/// `PUT /api/v1/account/timezone`.
pub(crate) async fn set_time_zone(caller: Caller, State(app): State<Arc<App>>, body: Bytes) -> ApiResult {
    let request: AccountTimeZone = parse_body(&body)?;
    let timezone = service::set_time_zone(&app, &caller, request.timezone).await?;
    Ok(json_response(&AccountTimeZone { timezone }))
}

/// `PUT /api/v1/account/language`.
pub(crate) async fn set_language(caller: Caller, State(app): State<Arc<App>>, body: Bytes) -> ApiResult {
    let request: AccountLanguage = parse_body(&body)?;
    let language = service::set_language(&app, &caller, request.language).await?;
    Ok(json_response(&AccountLanguage { language }))
}
