//! Changes to users that the API and the pages share.

use super::REVOKE;
use crate::app::App;
use crate::auth::Caller;
use crate::auth::password::{given_or_generated, policy};
use crate::auth::sign_in::{PasswordOrigin, hash_password};
use crate::http::error::ApiError;
use elpis_access::Preset;
use elpis_api::access::{ChangedGrant, GrantRequest};
use elpis_api::users::{AddUserRequest, SetUserRequest};
use elpis_store::access::{ChangeGrants, GrantChange, ManageUser, NamedGrant};
use elpis_store::{AddUser, ApplySteps, ConfigStep, DeleteUser, SetUserTimeZone};

/// The role name that stands for no access.
pub(super) const NO_ROLE: &str = "none";

/// Returns the grants that a role and a group stand for: one, or none for [`NO_ROLE`].
pub(super) fn grants_of(role: &str, group: Option<String>) -> Result<Vec<NamedGrant>, ApiError> {
    match (role.trim().eq_ignore_ascii_case(NO_ROLE), group) {
        (false, group) => Ok(vec![NamedGrant { role: role.to_owned(), group }]),
        (true, None) => Ok(Vec::new()),
        (true, Some(_)) => Err(ApiError::bad_request("group: the role none takes no group")),
    }
}

/// A role or group that does not exist is an error in the request's body. Only a missing user or grant is a 404.
fn locate_error(error: ApiError) -> ApiError {
    match ["role", "group"]
        .into_iter()
        .find(|field| error.message.starts_with(&format!("there is no {field} ")))
    {
        Some(field) => ApiError::bad_request(format!("{field}: {}", error.message)),
        None => error,
    }
}

/// Adds a user. Returns the password if it was generated; it is shown only this once.
pub(super) async fn add(
    caller: &Caller,
    app: &App,
    request: AddUserRequest,
) -> Result<Option<String>, ApiError> {
    let AddUserRequest { name, role, group, full_name, password } = request;
    let grants = grants_of(role.as_deref().unwrap_or(Preset::Viewer.name()), group)?;
    let (password, origin) =
        given_or_generated(&policy(app).await?, password.map(|password| password.0), &name)?;
    let hash = hash_password(app, password.clone(), origin).await?;
    let command = AddUser { actor: caller.access().clone(), name, full_name, password: hash, grants };
    caller.execute(app, &command).await.map_err(locate_error)?;
    Ok(Some(password).filter(|_| origin == PasswordOrigin::Generated))
}

/// Replaces a user's manual grants, changes the time zone, or both.
pub(super) async fn set(
    caller: &Caller,
    app: &App,
    name: &str,
    request: SetUserRequest,
) -> Result<(), ApiError> {
    let (actor, user) = (caller.access().clone(), name.to_owned());
    let mut steps = Vec::new();
    match (request.role, request.group) {
        (Some(role), group) => {
            let change = GrantChange::Replace(grants_of(&role, group)?);
            steps
                .push(ConfigStep::new("", ChangeGrants { actor: actor.clone(), user: user.clone(), change }));
        }
        (None, Some(_)) => return Err(ApiError::bad_request("group: specify the role to grant in it")),
        (None, None) => {}
    }
    if let Some(timezone) = request.timezone {
        steps.push(ConfigStep::new("", SetUserTimeZone { user: user.clone(), timezone }));
    }
    if steps.is_empty() {
        return Err(ApiError::bad_request("nothing to change; specify role, timezone or both"));
    }
    caller
        .execute(app, &ManageUser { actor, user, command: ApplySteps(&steps) })
        .await
        .map_err(locate_error)?;
    app.sessions.evict_user_except(name, None);
    Ok(())
}

/// Grants a role or, if that is the caller's operation, revokes it.
pub(super) async fn grant_or_revoke(
    caller: &Caller,
    app: &App,
    name: &str,
    request: GrantRequest,
) -> Result<ChangedGrant, ApiError> {
    let is_for_one_group = request.group.is_some();
    let grant = NamedGrant { role: request.role, group: request.group };
    let change =
        if caller.performs(&REVOKE) { GrantChange::Revoke(grant) } else { GrantChange::Grant(grant) };
    let command = ChangeGrants { actor: caller.access().clone(), user: name.to_owned(), change };
    let result = caller.execute(app, &command).await.map_err(locate_error)?;
    app.sessions.evict_user_except(name, None);
    let notice = result.output.first().filter(|_| is_for_one_group).map(|role| {
        format!(
            "{name} still sees all groups, because roles add up and {name} has the role {role} in all groups. To limit \
             {name} to some groups, revoke that role: elpis user revoke {name} --role {role}"
        )
    });
    Ok(ChangedGrant { user: name.to_owned(), changed: !result.affected.is_empty(), notice })
}

pub(super) async fn delete(caller: &Caller, app: &App, name: &str) -> Result<(), ApiError> {
    caller.execute_delete(app, &DeleteUser { actor: caller.access().clone(), name: name.to_owned() }).await?;
    app.sessions.evict_user_except(name, None);
    Ok(())
}
