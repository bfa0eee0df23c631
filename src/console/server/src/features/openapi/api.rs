//! API handlers for the OpenAPI document.

use crate::auth::Caller;
use crate::features::FEATURES;
use crate::http::json::json_response;
use crate::http::openapi;
use axum::response::Response;

pub(crate) async fn show(_: Caller) -> Response {
    json_response(&openapi::document(FEATURES))
}
