//! API handlers for the OpenAPI document.

use crate::features::FEATURES;
use axum::response::Response;
use elpis_console_core::auth::Caller;
use elpis_console_core::http::json::json_response;
use elpis_console_core::http::openapi;

pub(crate) async fn show(_: Caller) -> Response {
    json_response(&openapi::document(&FEATURES))
}
