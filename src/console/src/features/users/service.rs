//! Logic for console users that the API and the pages share.

use crate::app::App;
use crate::auth::Caller;
use crate::auth::password::given_or_generated;
use crate::auth::sign_in::{PasswordOrigin, hash_password};
use crate::http::error::ApiError;
use elpis_api::users::AddUserRequest;
use elpis_store::{AddUser, DeleteUser, SetUser, User};

/// Parses a role name. `viewer` is a synonym of `reader`, the name that JSON responses use.
pub(crate) fn parse_role(name: &str) -> Result<Role, ApiError> {
    let role = if name.trim() == "viewer" { Some(Role::Viewer) } else { Role::from_name(name) };
    role.ok_or_else(|| ApiError::bad_request(format!("unknown role {name:?}; use viewer or admin")))
}

/// Adds a user. Returns the password if it was generated; it is shown only this once.
pub(crate) async fn add_one(
    caller: &Caller,
    app: &App,
    request: AddUserRequest,
) -> Result<Option<String>, ApiError> {
    let is_admin = parse_role(request.role.as_deref().unwrap_or("viewer"))? == Role::Admin;
    let (password, origin) = given_or_generated(request.password.map(|password| password.0), &request.name)?;
    let user = User {
        name: request.name,
        full_name: request.full_name,
        password: hash_password(app, password.clone(), origin).await?,
        is_admin,
    };
    caller.execute(app, &AddUser(user)).await?;
    Ok(Some(password).filter(|_| origin == PasswordOrigin::Generated))
}

pub(crate) async fn set_role(caller: &Caller, app: &App, name: &str, role: &str) -> Result<(), ApiError> {
    let command = SetUser { name: name.to_owned(), is_admin: parse_role(role)? == Role::Admin };
    caller.execute(app, &command).await?;
    // Evict the user's cached sessions so that the new role applies immediately on this node.
    app.sessions.evict_user_except(name, None);
    Ok(())
}

pub(crate) async fn delete_one(caller: &Caller, app: &App, name: &str) -> Result<(), ApiError> {
    caller.execute_delete(app, &DeleteUser(name.to_owned())).await?;
    app.sessions.evict_user_except(name, None);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn viewer_is_a_synonym_of_reader() {
        assert_eq!(
            ["viewer", "reader", "admin"].map(|name| parse_role(name).unwrap().as_str()),
            ["reader", "reader", "admin"]
        );
        assert!(parse_role("root").is_err());
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    Viewer,
    Admin,
}

impl Role {
    pub(crate) fn as_str(self) -> &'static str {
        if self == Role::Admin { "admin" } else { "reader" }
    }

    fn from_name(name: &str) -> Option<Role> {
        [Role::Viewer, Role::Admin].into_iter().find(|role| role.as_str() == name.trim())
    }
}

pub(crate) fn role(is_admin: bool) -> Role {
    if is_admin { Role::Admin } else { Role::Viewer }
}
