//! API handlers for console users.

use super::service::Role;
use super::service::role;
use super::service::{add_one, delete_one, parse_role};
use crate::app::App;
use crate::auth::Caller;
use crate::auth::password::{given_or_generated, set_password};
use crate::auth::sign_in::PasswordOrigin;
use crate::http::error::ApiError;
use crate::http::json::{ApiResult, json_response, parse_body};
use crate::http::paging::page_response;
use crate::http::query::Query;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::IntoResponse;
use bytes::Bytes;
use elpis_api::SecretString;
use elpis_api::common::{Deleted, PageQuery};
use elpis_api::users::{
    AddUserRequest, AddedUser, ResetPassword, ResetPasswordRequest, SetUserRequest, User, UserRole,
};
use elpis_store::{ApplySteps, ConfigStep, SetUser, SetUserTimeZone, UserRow};
use std::sync::Arc;

pub(crate) async fn list(
    caller: Caller,
    State(app): State<Arc<App>>,
    Query(page): Query<PageQuery>,
) -> ApiResult {
    let store = caller.store(&app)?;
    let (users, zones) = tokio::try_join!(store.users(), store.all_user_time_zones())?;
    let user = |user: &UserRow| User {
        timezone: zones
            .get(&user.name)
            .filter(|_| caller.can_change() || caller.name() == user.name)
            .cloned()
            .unwrap_or_default(),
        name: user.name.clone(),
        full_name: user.full_name.clone(),
        role: role(user.is_admin).as_str().to_owned(),
        last_sign_in: user.last_connect,
    };
    Ok(page_response(&users.iter().map(user).collect::<Vec<_>>(), page))
}

pub(crate) async fn add(caller: Caller, State(app): State<Arc<App>>, body: Bytes) -> ApiResult {
    let request: AddUserRequest = parse_body(&body)?;
    let role = parse_role(request.role.as_deref().unwrap_or("viewer"))?.as_str().to_owned();
    let user = request.name.clone();
    let response =
        AddedUser { user, role, password: add_one(&caller, &app, request).await?.map(SecretString) };
    Ok((StatusCode::CREATED, json_response(&response)).into_response())
}

pub(crate) async fn set(
    caller: Caller,
    State(app): State<Arc<App>>,
    Path(name): Path<String>,
    body: Bytes,
) -> ApiResult {
    let request: SetUserRequest = parse_body(&body)?;
    if request == SetUserRequest::default() {
        return Err(ApiError::bad_request("nothing to change; specify role, timezone or both"));
    }
    let mut steps = Vec::new();
    if let Some(role) = &request.role {
        steps.push(ConfigStep::new(
            "",
            SetUser { name: name.clone(), is_admin: parse_role(role)? == Role::Admin },
        ));
    }
    if let Some(timezone) = request.timezone {
        steps.push(ConfigStep::new("", SetUserTimeZone { user: name.clone(), timezone }));
    }
    caller.execute(&app, &ApplySteps(&steps)).await?;
    app.sessions.evict_user_except(&name, None);
    let user =
        caller.store(&app)?.user(&name).await?.ok_or_else(|| ApiError::not_found("the user was deleted"))?;
    Ok(json_response(&UserRole { user: name, role: role(user.is_admin).as_str().to_owned() }))
}

pub(crate) async fn delete(
    caller: Caller,
    State(app): State<Arc<App>>,
    Path(name): Path<String>,
) -> ApiResult {
    delete_one(&caller, &app, &name).await?;
    Ok(json_response(&Deleted { deleted: name }))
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
    let (password, origin) = given_or_generated(request.password.map(|password| password.0), &name)?;
    let generated = (origin == PasswordOrigin::Generated).then(|| SecretString(password.clone()));
    let response = ResetPassword { user: name.clone(), password: generated };
    set_password(&app, &caller, &name, password, origin, None).await?;
    tracing::warn!(user = %name, "password reset on this machine; all of the user's sessions were ended");
    Ok(json_response(&response))
}
