//! API handlers for the encryption of stored credentials. Changes respond before the values are converted.

use super::service;
use axum::extract::State;
use bytes::Bytes;
use elpis_console_core::app::App;
use elpis_console_core::auth::Caller;
use elpis_console_core::http::error::ApiError;
use elpis_console_core::http::json::{ApiResult, json_response};
use elpis_console_core::ui::format_utc;
use serde::de::DeserializeOwned;
use std::sync::Arc;

pub(super) async fn status(caller: Caller, State(app): State<Arc<App>>) -> ApiResult {
    Ok(json_response(&service::load_status(&caller, &app, |at| format_utc(at, "%Y-%m-%d %H:%M UTC")).await?))
}

pub(super) async fn encrypt(caller: Caller, State(app): State<Arc<App>>) -> ApiResult {
    service::encrypt(&caller, &app).await?;
    status(caller, State(app)).await
}

pub(super) async fn rotate(caller: Caller, State(app): State<Arc<App>>, body: Bytes) -> ApiResult {
    service::rotate(&caller, &app, parse_keys(&body, r#"{} or {"key": "…"}"#)?).await?;
    status(caller, State(app)).await
}

pub(super) async fn decrypt(caller: Caller, State(app): State<Arc<App>>) -> ApiResult {
    service::decrypt(&caller, &app).await?;
    status(caller, State(app)).await
}

pub(super) async fn recover(caller: Caller, State(app): State<Arc<App>>, body: Bytes) -> ApiResult {
    service::recover(&caller, &app, parse_keys(&body, r#"{"backup_key": "…"} or {"key": "…"}"#)?).await?;
    status(caller, State(app)).await
}

pub(super) async fn discard(caller: Caller, State(app): State<Arc<App>>, body: Bytes) -> ApiResult {
    service::discard(&caller, &app, parse_keys(&body, r#"{"confirm": true}"#)?).await?;
    status(caller, State(app)).await
}

/// Parses an optional request body. The parser's error message is discarded, because it may quote a key.
fn parse_keys<T: DeserializeOwned + Default>(body: &Bytes, expected: &str) -> Result<T, ApiError> {
    if body.is_empty() {
        return Ok(T::default());
    }
    serde_json::from_slice(body)
        .map_err(|_| ApiError::bad_request(format!("the request body must be {expected}")))
}
