//! The rules that prevent privilege escalation: nobody grants more than they hold, or acts on a user who has more.

use super::{Account, Catalog, RoleGrant, load};
use crate::StoreError;
use crate::db::transaction::TxAbort;
use elpis_access::{Access, Permission};
use elpis_monitor::format::ellipsize;
use sqlx::mysql::MySqlConnection;

pub(super) fn no_such_user(name: &str) -> StoreError {
    StoreError::NotFound(format!("user {}", ellipsize(name, 150)))
}

/// Fails unless `grantor` holds everything that the grant allows.
fn ensure_held(catalog: &Catalog, grantor: &Access, grant: &RoleGrant) -> Result<(), StoreError> {
    let Some(missing) = grantor.first_missing(&catalog.access([grant])) else { return Ok(()) };
    let place = if grant.group.is_some() { "that group" } else { "all groups" };
    Err(StoreError::Forbidden(format!(
        "Permission denied: you cannot grant the role {} in {place}, because you lack the permission {} there. Grant \
         less, or ask an administrator",
        grant.role,
        missing.name()
    )))
}

/// Fails unless `actor` manages users wherever the grant applies, and holds everything that it allows.
pub(super) fn ensure_may_grant(
    catalog: &Catalog,
    actor: &Access,
    grant: &RoleGrant,
) -> Result<(), StoreError> {
    let scope = actor.scope(Permission::ManageUsers);
    if !grant.group.map_or(scope.is_all(), |group| scope.contains(group)) {
        return Err(StoreError::Forbidden(format!(
            "Permission denied: granting {} needs the permission manage-users there. Specify a group whose users you \
             manage",
            catalog.named(grant)
        )));
    }
    ensure_held(catalog, actor, grant)
}

/// Locks a user, and fails unless `actor` manages users in all of that user's groups and has at least the same access.
pub(super) async fn lock_manageable(
    c: &mut MySqlConnection,
    actor: &Access,
    user: &str,
) -> Result<(Catalog, Account), TxAbort> {
    let (catalog, account) = load::lock_account(c, user).await?;
    let account = account.filter(|account| account.is_visible_to(actor)).ok_or_else(|| no_such_user(user))?;
    let why = match actor.first_missing(&catalog.access(&account.grants)) {
        _ if !account.is_within(&actor.scope(Permission::ManageUsers)) => {
            "you need the permission manage-users in all of that user's groups".to_owned()
        }
        Some(missing) => format!("that user has the permission {} where you do not", missing.name()),
        None => return Ok((catalog, account)),
    };
    let text =
        format!("Permission denied: you cannot change {}, because {why}. Ask an administrator", account.name);
    Err(StoreError::Forbidden(text).into())
}

/// Returns the users on whom `actor` may act: all of them, or only those among the `candidates`.
pub(crate) async fn manageable_users(
    c: &mut MySqlConnection,
    actor: &Access,
    candidates: Option<&std::collections::HashSet<&str>>,
) -> Result<std::collections::HashSet<String>, sqlx::Error> {
    let load::Directory { catalog, accounts } = load::Directory::read(c, load::ROLES).await?;
    let is_manageable = |account: &Account| {
        candidates.is_none_or(|names| names.contains(account.name.as_str()))
            && catalog.is_manageable(account, actor)
    };
    Ok(accounts.into_iter().filter(is_manageable).map(|account| account.name).collect())
}

/// Locks a user, and fails unless `actor` may act on them. A user whom `actor` cannot see is not found.
pub(crate) async fn check_manageable(
    c: &mut MySqlConnection,
    actor: &Access,
    user: &str,
) -> Result<(), TxAbort> {
    lock_manageable(c, actor, user).await.map(drop)
}
