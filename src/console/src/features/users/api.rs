//! API handlers for console users.

use super::service::{AddUserRequest, add_one, delete_one, parse_role, set_role};
use crate::app::App;
use crate::auth::Caller;
use crate::auth::password::{given_or_generated, set_password};
use crate::auth::sessions::role;
use crate::auth::sign_in::PasswordOrigin;
use crate::http::json::{ApiResult, json_response, parse_body};
use axum::Json;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::IntoResponse;
use bytes::Bytes;
use elpis_store::UserRow;
use serde::Deserialize;
use serde_json::{Value, json};
use std::sync::Arc;

pub(crate) async fn list(caller: Caller, State(app): State<Arc<App>>) -> ApiResult {
    let user = |user: &UserRow| {
        json!({
            "name": user.name, "full_name": user.full_name, "role": role(user.is_admin).as_str(),
            "last_sign_in": user.last_connect,
        })
    };
    Ok(json_response(&caller.store(&app)?.users().await?.iter().map(user).collect()))
}

pub(crate) async fn add(caller: Caller, State(app): State<Arc<App>>, body: Bytes) -> ApiResult {
    let request: AddUserRequest = parse_body(&body)?;
    let mut response = json!({ "user": request.name, "role": parse_role(request.role.as_deref().unwrap_or("viewer"))?.as_str() });
    if let Some(generated) = add_one(&caller, &app, request).await? {
        response["password"] = generated.into();
    }
    Ok((StatusCode::CREATED, Json(response)).into_response())
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct SetRoleRequest {
    role: String,
}

pub(crate) async fn set(
    caller: Caller,
    State(app): State<Arc<App>>,
    Path(name): Path<String>,
    body: Bytes,
) -> ApiResult {
    let SetRoleRequest { role } = parse_body(&body)?;
    set_role(&caller, &app, &name, &role).await?;
    Ok(Json(json!({ "user": name, "role": parse_role(&role)?.as_str() })).into_response())
}

pub(crate) async fn delete(
    caller: Caller,
    State(app): State<Arc<App>>,
    Path(name): Path<String>,
) -> ApiResult {
    delete_one(&caller, &app, &name).await?;
    Ok(Json::<Value>(json!({ "deleted": name })).into_response())
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ResetPasswordRequest {
    password: Option<String>,
}

/// `POST /api/v1/users/NAME/password`, on the local socket only: resets a lost password. Generates one if the
/// body has none.
pub(crate) async fn reset_password(
    caller: Caller,
    State(app): State<Arc<App>>,
    Path(name): Path<String>,
    body: Bytes,
) -> ApiResult {
    let request: ResetPasswordRequest = parse_body(&body)?;
    let mut response = json!({ "user": name });
    let (password, origin) = given_or_generated(request.password, &name)?;
    if origin == PasswordOrigin::Generated {
        response["password"] = password.as_str().into();
    }
    set_password(&app, &caller, &name, password, origin, None).await?;
    tracing::warn!(user = %name, "password reset on this machine; all of the user's sessions were ended");
    Ok(Json(response).into_response())
}
