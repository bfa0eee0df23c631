//! API handlers for emergency login.

use super::service::{code_created_at, issue_code, revoke_code};
use crate::app::App;
use crate::auth::Caller;
use crate::http::json::ApiResult;
use axum::Json;
use axum::extract::State;
use axum::response::IntoResponse;
use serde_json::{Value, json};
use std::sync::Arc;

fn status_json(app: &App, created_at: Option<i64>) -> Value {
    json!({ "node": app.link.welcome().name, "made": created_at })
}

pub(crate) async fn show(_: Caller, State(app): State<Arc<App>>) -> ApiResult {
    Ok(Json(status_json(&app, code_created_at(&app).await?)).into_response())
}

/// `POST /api/v1/emergency-login`: creates a code. The response is the only place where the code appears.
pub(crate) async fn create(caller: Caller, State(app): State<Arc<App>>) -> ApiResult {
    let code = issue_code(&caller, &app).await?;
    let mut response = status_json(&app, code_created_at(&app).await?);
    response["code"] = code.into();
    Ok(Json(response).into_response())
}

pub(crate) async fn revoke(caller: Caller, State(app): State<Arc<App>>) -> ApiResult {
    revoke_code(&caller, &app).await?;
    Ok(Json(status_json(&app, None)).into_response())
}
