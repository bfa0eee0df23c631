//! Commands that create and update the users of a provider.

use super::{Mapping, Provider, read};
use crate::admin::access::replace_provider_grants;
use crate::db::entity::Cascade;
use crate::db::error::{DUPLICATE, number};
use crate::db::statements::statements;
use crate::db::transaction::TxAbort;
use crate::{Applied, AuditAction, AuditChange, Command, StoreError};
use async_trait::async_trait;
use sqlx::mysql::MySqlConnection;

/// Maximum number of users of one provider, which also bounds a re-check.
const MAX_USERS: i64 = 10_000;
const MAX_TEXT_CHARS: usize = 255;

statements! {
    USER_BY_SUBJECT = "SELECT id_user, fullname FROM tuser WHERE provider=? AND external_id=? AND disabled<>1";
    LOCK_EXTERNAL_USER = "SELECT id_user FROM tuser WHERE id_user=? AND provider=? AND external_id=? AND disabled<>1 \
        FOR UPDATE";
    COUNT_NAMESAKES = "SELECT COUNT(*) FROM tuser WHERE LOWER(id_user)=? AND disabled<>1";
    COUNT_PROVIDER_USERS = "SELECT COUNT(*) FROM tuser WHERE provider=? AND disabled<>1";
    INSERT_EXTERNAL_USER = "INSERT INTO tuser (fullname, provider, external_id, registered, id_user, password, disabled) \
        VALUES (?, ?, ?, ?, ?, '', 2)";
    REUSE_DELETED_USER = "UPDATE tuser SET fullname=?, provider=?, external_id=?, registered=?, password='', is_admin=0, \
        disabled=2, last_connect=0, timezone='' WHERE id_user=? AND disabled=1";
    SET_EXTERNAL_FULL_NAME = "UPDATE tuser SET fullname=? WHERE id_user=?";
    COUNT_USER_GRANTS = "SELECT COUNT(*) FROM tuser_profile WHERE id_user=?";
    DELETE_MANUAL_GRANTS = "DELETE FROM tuser_profile WHERE id_user=? AND from_provider=0";
    END_EXTERNAL_SESSIONS = "DELETE FROM tsession WHERE id_user=?";
}

/// Fails unless the provider is enabled and still has the configuration with which the user was looked up.
async fn ensure_unchanged(c: &mut MySqlConnection, provider: &Provider) -> Result<(), StoreError> {
    match read::lock(c, read::SHARE_PROVIDER, &provider.name).await? {
        Some(stored) if stored.is_enabled && stored == *provider => Ok(()),
        _ => Err(StoreError::Conflict("The sign-in provider has just been changed. Try again.".to_owned())),
    }
}

/// Locks a user. Returns `false` if the user was deleted, or now belongs to somebody else.
async fn lock_user(
    c: &mut MySqlConnection,
    user: &str,
    provider: &Provider,
    subject: &str,
) -> Result<bool, sqlx::Error> {
    let query = sqlx::query(LOCK_EXTERNAL_USER).bind(user).bind(&provider.name).bind(subject);
    Ok(query.fetch_optional(c).await?.is_some())
}

/// Replaces a user's mapped grants, and adds the changes to `change`. A user who has no grant left loses their
/// sessions, API tokens and share links. Returns whether the user has a grant.
async fn apply_mappings(
    c: &mut MySqlConnection,
    mappings: &[Mapping],
    change: &mut AuditChange,
) -> Result<bool, TxAbort> {
    let user = change.name.clone();
    let grants: Vec<_> = mappings.iter().map(|mapping| (mapping.role.clone(), mapping.group)).collect();
    change.changes.extend(replace_provider_grants(c, &user, &grants).await?);
    let count: i64 = sqlx::query_scalar(COUNT_USER_GRANTS).bind(&user).fetch_one(&mut *c).await?;
    if count == 0 {
        sqlx::query(END_EXTERNAL_SESSIONS).bind(&user).execute(&mut *c).await?;
        crate::admin::api_tokens::delete_for_user(c, &user).await?;
        Cascade::UserRevoked(&user).run(c).await?;
    }
    Ok(count > 0)
}

fn only_if_changed<T>(output: T, change: AuditChange) -> Applied<T> {
    Applied {
        output,
        affected: Some(change).filter(|change| !change.changes.is_empty()).into_iter().collect(),
    }
}

/// Creates or updates the user whom a provider has authenticated. A user is identified by provider and subject, so a
/// rename at the provider keeps the account and its name.
#[derive(Clone, Debug)]
pub struct ProvisionUser<'a> {
    /// The provider, as it was read before the authentication.
    pub provider: &'a Provider,
    /// The provider's identifier for the user.
    pub subject: &'a str,
    /// The name for a new user. It is stored in lower case, with `_` for characters that are not allowed.
    pub name: &'a str,
    /// The display name.
    pub full_name: &'a str,
    /// The mappings that match the user's groups.
    pub mappings: Vec<Mapping>,
}

impl ProvisionUser<'_> {
    /// Creates the user, unless the name belongs to a local user or to another external one.
    async fn create(&self, c: &mut MySqlConnection, full_name: &str, now: i64) -> Result<String, TxAbort> {
        let (name, provider) =
            (crate::admin::users::commands::derive_user_name(self.name), &self.provider.name);
        crate::admin::users::commands::validate_user_name(&name)?;
        let name_conflict = || {
            StoreError::Conflict(format!(
                "The user name {name} belongs to another account. Ask your administrator to delete that account."
            ))
        };
        if sqlx::query_scalar::<_, i64>(COUNT_NAMESAKES).bind(&name).fetch_one(&mut *c).await? > 0 {
            return Err(name_conflict().into());
        }
        if sqlx::query_scalar::<_, i64>(COUNT_PROVIDER_USERS).bind(provider).fetch_one(&mut *c).await?
            >= MAX_USERS
        {
            let text = format!(
                "This provider already has {MAX_USERS} users. Ask your administrator to delete some."
            );
            return Err(StoreError::Conflict(text).into());
        }
        let query = |sql: &'static str| {
            sqlx::query(sql).bind(full_name).bind(provider).bind(self.subject).bind(now).bind(&name)
        };
        if query(REUSE_DELETED_USER).execute(&mut *c).await?.rows_affected() == 0 {
            match query(INSERT_EXTERNAL_USER).execute(&mut *c).await {
                Err(error) if number(&error) == Some(DUPLICATE) => return Err(name_conflict().into()),
                result => result?,
            };
        }
        Ok(name)
    }
}

#[async_trait]
impl Command for ProvisionUser<'_> {
    /// The user's name; `None` = the user has no role, and must not sign in.
    type Output = Option<String>;
    const DESCRIPTION: &'static str = "provisioning a user";

    fn check(&self) -> Result<(), StoreError> {
        // The database ignores trailing spaces when it compares subjects.
        match self.subject.chars().count() {
            1..=MAX_TEXT_CHARS if !self.subject.ends_with(' ') => Ok(()),
            _ => Err(StoreError::invalid(
                "The provider sent an empty or unusable user ID. Contact your administrator.",
            )),
        }
    }

    async fn apply(&self, c: &mut MySqlConnection, now: i64) -> Result<Applied<Option<String>>, TxAbort> {
        ensure_unchanged(c, self.provider).await?;
        let full_name: String =
            self.full_name.trim().chars().filter(|c| !c.is_control()).take(MAX_TEXT_CHARS).collect();
        let query = sqlx::query_as(USER_BY_SUBJECT).bind(&self.provider.name).bind(self.subject);
        let existing: Option<(String, String)> = query.fetch_optional(&mut *c).await?;
        let mut change = match existing {
            Some((name, previous)) if lock_user(c, &name, self.provider, self.subject).await? => {
                let mut change = AuditChange::new(AuditAction::Changed, "user", 0, &name);
                if previous != full_name && !full_name.is_empty() {
                    sqlx::query(SET_EXTERNAL_FULL_NAME).bind(&full_name).bind(&name).execute(&mut *c).await?;
                    change.changes.push(("full_name".to_owned(), previous, full_name));
                }
                change
            }
            _ if self.mappings.is_empty() => return Ok(Applied { output: None, affected: Vec::new() }),
            _ => {
                let mut change =
                    AuditChange::new(AuditAction::Added, "user", 0, &self.create(c, &full_name, now).await?);
                change.changes.push(("provider".to_owned(), String::new(), self.provider.name.clone()));
                change
            }
        };
        let has_grant = apply_mappings(c, &self.mappings, &mut change).await?;
        Ok(only_if_changed(has_grant.then(|| change.name.clone()), change))
    }
}

/// Applies the result of a re-check to an existing user.
#[derive(Clone, Debug)]
pub struct UpdateProviderUser<'a> {
    /// The provider, as it was read before the re-check.
    pub provider: &'a Provider,
    /// The user.
    pub user: &'a read::ProviderUser,
    /// The mappings that match the user's groups, or the reason why the user loses all grants, including manual ones.
    pub mappings: Result<Vec<Mapping>, &'static str>,
}

#[async_trait]
impl Command for UpdateProviderUser<'_> {
    type Output = ();
    const DESCRIPTION: &'static str = "updating a directory user";

    async fn apply(&self, c: &mut MySqlConnection, _: i64) -> Result<Applied<()>, TxAbort> {
        ensure_unchanged(c, self.provider).await?;
        let name = &self.user.name;
        let mut change = AuditChange::new(AuditAction::Changed, "user", 0, name);
        if !lock_user(c, name, self.provider, &self.user.subject).await? {
            return Ok(only_if_changed((), change));
        }
        if let Err(reason) = self.mappings {
            let manual = sqlx::query(DELETE_MANUAL_GRANTS).bind(name).execute(&mut *c).await?.rows_affected();
            change.changes.push(("directory".to_owned(), "active".to_owned(), reason.to_owned()));
            change.changes.extend(
                (manual > 0).then(|| ("manual_grants".to_owned(), manual.to_string(), "0".to_owned())),
            );
        }
        apply_mappings(c, self.mappings.as_deref().unwrap_or_default(), &mut change).await?;
        Ok(only_if_changed((), change))
    }
}
