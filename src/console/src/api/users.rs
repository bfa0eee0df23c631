//! API handlers for console users.

use super::{Answer, json_text, read};
use crate::access::Caller;
use crate::access::password::made_or_given;
use crate::access::sessions::role;
use crate::access::sign_in::{Origin, hashed};
use crate::app::App;
use crate::error::Refused;
use crate::operations::{Field, Place};
use axum::Json;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::IntoResponse;
use bytes::Bytes;
use elpis_monitor::Role;
use elpis_monitor::setting::Typed;
use elpis_store::{AddUser, DeleteUser, SetUser, User, UserRow};
use serde::Deserialize;
use serde_json::{Value, json};
use std::sync::Arc;

pub(crate) const ROLES: Typed = Typed::Choice(&["reader", "admin"]);

/// Returns the parameters of the `user add` operation.
pub(crate) fn fields() -> Vec<Field> {
    let field = |name, typed, required, help| Field { name, help, place: Place::Body, typed, required };
    vec![
        field("name", Typed::Text, true, "User name"),
        field("role", ROLES, false, "reader = read-only viewer (default), admin = full access"),
        field("full_name", Typed::Text, false, "Display name"),
        field(
            "password",
            Typed::Secret,
            false,
            "Initial password. If omitted, one is generated and must be changed at the first sign-in",
        ),
    ]
}

pub(crate) async fn list(caller: Caller, State(app): State<Arc<App>>) -> Answer {
    let user = |user: &UserRow| {
        json!({
            "name": user.name, "full_name": user.full_name, "role": role(user.is_admin).word(),
            "last_sign_in": user.last_connect,
        })
    };
    Ok(json_text(&caller.store(&app)?.users().await?.iter().map(user).collect()))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct New {
    pub(crate) name: String,
    #[serde(default)]
    pub(crate) role: Option<String>,
    #[serde(default)]
    pub(crate) full_name: String,
    #[serde(default)]
    pub(crate) password: Option<String>,
}

fn role_in(word: &str) -> Result<bool, Refused> {
    let role = Role::from_word(word);
    let role = role.ok_or_else(|| Refused::bad(format!("unknown role {word:?}; use reader or admin")))?;
    Ok(role == Role::Admin)
}

/// Adds a user. Returns the password if it was generated; it is shown only this once.
pub(crate) async fn add_one(caller: &Caller, app: &App, new: New) -> Result<Option<String>, Refused> {
    let is_admin = role_in(new.role.as_deref().unwrap_or("reader"))?;
    let (password, origin) = made_or_given(new.password, &new.name)?;
    let user = User {
        name: new.name,
        full_name: new.full_name,
        password: hashed(app, password.clone(), origin).await?,
        is_admin,
    };
    caller.order(app, &AddUser(user)).await?;
    Ok(Some(password).filter(|_| origin == Origin::Made))
}

pub(crate) async fn add(caller: Caller, State(app): State<Arc<App>>, body: Bytes) -> Answer {
    let new: New = read(&body)?;
    let mut said = json!({ "user": new.name, "role": new.role.as_deref().unwrap_or("reader") });
    if let Some(made) = add_one(&caller, &app, new).await? {
        said["password"] = made.into();
    }
    Ok((StatusCode::CREATED, Json(said)).into_response())
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Set {
    role: String,
}

pub(crate) async fn set(
    caller: Caller,
    State(app): State<Arc<App>>,
    Path(name): Path<String>,
    body: Bytes,
) -> Answer {
    let Set { role } = read(&body)?;
    set_role(&caller, &app, &name, &role).await?;
    Ok(Json(json!({ "user": name, "role": role })).into_response())
}

pub(crate) async fn set_role(caller: &Caller, app: &App, name: &str, role: &str) -> Result<(), Refused> {
    let order = SetUser { name: name.to_owned(), is_admin: role_in(role)? };
    caller.order(app, &order).await?;
    // Evict the user's cached sessions so that the new role applies immediately on this node.
    app.sessions.forget_all_but(name, None);
    Ok(())
}

pub(crate) async fn delete(caller: Caller, State(app): State<Arc<App>>, Path(name): Path<String>) -> Answer {
    delete_one(&caller, &app, &name).await?;
    Ok(Json::<Value>(json!({ "deleted": name })).into_response())
}

pub(crate) async fn delete_one(caller: &Caller, app: &App, name: &str) -> Result<(), Refused> {
    caller.remove(app, &DeleteUser(name.to_owned())).await?;
    app.sessions.forget_all_but(name, None);
    Ok(())
}
