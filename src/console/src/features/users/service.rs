//! API handlers for console users.

use super::{ApiResult, json_response, parse_body};
use crate::access::Caller;
use crate::access::password::given_or_generated;
use crate::access::sessions::role;
use crate::access::sign_in::{PasswordOrigin, hash_password};
use crate::app::App;
use crate::error::ApiError;
use crate::operations::{Field, ParamLocation};
use axum::Json;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::IntoResponse;
use bytes::Bytes;
use elpis_monitor::Role;
use elpis_monitor::setting::FieldType;
use elpis_store::{AddUser, DeleteUser, SetUser, User, UserRow};
use serde::Deserialize;
use serde_json::{Value, json};
use std::sync::Arc;

pub(crate) const ROLES: FieldType = FieldType::Choice(&["reader", "admin"]);

/// Returns the parameters of the `user add` operation.
pub(crate) fn fields() -> Vec<Field> {
    let field = |name, field_type, required, help| Field {
        name,
        help,
        location: ParamLocation::Body,
        field_type,
        required,
    };
    vec![
        field("name", FieldType::Text, true, "User name"),
        field("role", ROLES, false, "reader = read-only viewer (default), admin = full access"),
        field("full_name", FieldType::Text, false, "Display name"),
        field(
            "password",
            FieldType::Secret,
            false,
            "Initial password. If omitted, one is generated and must be changed at the first sign-in",
        ),
    ]
}

pub(crate) async fn list(caller: Caller, State(app): State<Arc<App>>) -> ApiResult {
    let user = |user: &UserRow| {
        json!({
            "name": user.name, "full_name": user.full_name, "role": role(user.is_admin).as_str(),
            "last_sign_in": user.last_connect,
        })
    };
    Ok(json_response(&caller.store(&app)?.users().await?.iter().map(user).collect()))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct AddUserRequest {
    pub(crate) name: String,
    #[serde(default)]
    pub(crate) role: Option<String>,
    #[serde(default)]
    pub(crate) full_name: String,
    #[serde(default)]
    pub(crate) password: Option<String>,
}

fn parse_is_admin(name: &str) -> Result<bool, ApiError> {
    let role = Role::from_name(name);
    let role =
        role.ok_or_else(|| ApiError::bad_request(format!("unknown role {name:?}; use reader or admin")))?;
    Ok(role == Role::Admin)
}

/// Adds a user. Returns the password if it was generated; it is shown only this once.
pub(crate) async fn add_one(
    caller: &Caller,
    app: &App,
    request: AddUserRequest,
) -> Result<Option<String>, ApiError> {
    let is_admin = parse_is_admin(request.role.as_deref().unwrap_or("reader"))?;
    let (password, origin) = given_or_generated(request.password, &request.name)?;
    let user = User {
        name: request.name,
        full_name: request.full_name,
        password: hash_password(app, password.clone(), origin).await?,
        is_admin,
    };
    caller.execute(app, &AddUser(user)).await?;
    Ok(Some(password).filter(|_| origin == PasswordOrigin::Generated))
}

pub(crate) async fn add(caller: Caller, State(app): State<Arc<App>>, body: Bytes) -> ApiResult {
    let request: AddUserRequest = parse_body(&body)?;
    let mut response = json!({ "user": request.name, "role": request.role.as_deref().unwrap_or("reader") });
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
    Ok(Json(json!({ "user": name, "role": role })).into_response())
}

pub(crate) async fn set_role(caller: &Caller, app: &App, name: &str, role: &str) -> Result<(), ApiError> {
    let command = SetUser { name: name.to_owned(), is_admin: parse_is_admin(role)? };
    caller.execute(app, &command).await?;
    // Evict the user's cached sessions so that the new role applies immediately on this node.
    app.sessions.evict_user_except(name, None);
    Ok(())
}

pub(crate) async fn delete(
    caller: Caller,
    State(app): State<Arc<App>>,
    Path(name): Path<String>,
) -> ApiResult {
    delete_one(&caller, &app, &name).await?;
    Ok(Json::<Value>(json!({ "deleted": name })).into_response())
}

pub(crate) async fn delete_one(caller: &Caller, app: &App, name: &str) -> Result<(), ApiError> {
    caller.execute_delete(app, &DeleteUser(name.to_owned())).await?;
    app.sessions.evict_user_except(name, None);
    Ok(())
}
