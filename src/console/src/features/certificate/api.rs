//! API handlers for this node's TLS certificate.

use super::service;
use super::service::{ActiveCertificate, StoredCertificate, install, stored_certificates};
use crate::app::App;
use crate::auth::Caller;
use crate::http::error::ApiError;
use crate::http::json::{ApiResult, parse_body};
use axum::Json;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use serde_json::{Value, json};
use std::sync::Arc;

pub(crate) async fn show(_: Caller, State(app): State<Arc<App>>) -> Response {
    Json(certificate_json(&app)).into_response()
}

fn certificate_json(app: &App) -> Value {
    let active = ActiveCertificate::load(app);
    json!({
        "node": active.node, "sha256": active.info.sha256, "given": active.is_custom, "names": active.info.names,
        "begins": active.info.not_before, "ends": active.info.not_after, "self_signed": active.info.self_signed,
        "problem": active.error, "warning": active.expiry_warning, "pem": app.cert_resolver.pem(),
    })
}

/// `GET /api/v1/certificates`.
pub(crate) async fn list(caller: Caller, State(app): State<Arc<App>>) -> ApiResult {
    let all = stored_certificates(&caller, &app).await?;
    let one = |StoredCertificate { node, info, .. }: &StoredCertificate| json!({ "node": node, "sha256": info.sha256, "names": info.names, "begins": info.not_before, "ends": info.not_after });
    Ok(Json(all.iter().map(one).collect::<Value>()).into_response())
}

/// `POST /api/v1/certificate {"pem": "chain and key"}`.
pub(crate) async fn set(caller: Caller, State(app): State<Arc<App>>, body: Bytes) -> ApiResult {
    // Discard the parser's error message: it may quote the body, which contains a private key.
    let request = parse_body(&body).map_err(|_| {
        ApiError::bad_request("the request body must be {\"pem\": \"…\"} or {\"kept\": \"NODE\"}".to_owned())
    })?;
    install(&caller, &app, request).await?;
    Ok(Json(certificate_json(&app)).into_response())
}

/// `DELETE /api/v1/certificate`: reverts to the node's self-signed certificate.
pub(crate) async fn reset(caller: Caller, State(app): State<Arc<App>>) -> ApiResult {
    service::reset(&caller, &app).await?;
    Ok(Json(certificate_json(&app)).into_response())
}
