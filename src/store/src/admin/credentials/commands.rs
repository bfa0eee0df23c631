//! Commands that add, change and delete credentials.

use super::client_certificate::{is_client_certificate, parse_client_certificate};
use super::private_key::{is_private_key, parse_private_key};
use super::read::{self, not_found};
use super::references::PREFIX;
use super::{AllowedTargets, Credential, MAX_NAME_BYTES, is_valid_name, usage};
use crate::db::command::{CommandScope, SaveMode, denied, name_unavailable, with_default_group};
use crate::db::encryption::codec::Codec;
use crate::db::encryption::columns::CREDENTIAL_SECRET;
use crate::db::entity::Cascade;
use crate::db::error::{DUPLICATE, number};
use crate::db::owner;
use crate::db::quota::Quota;
use crate::db::statements::statements;
use crate::db::transaction::TxAbort;
use crate::{Applied, AuditAction, AuditChange, Command, GroupTargets, Scope, Secret, StoreError};
use async_trait::async_trait;
use elpis_access::Permission::ManageCredentials;
use elpis_i18n::mark;
use elpis_monitor::SettingValues;
use elpis_monitor::format::count_of;
use elpis_monitor::setting::{
    FieldType, Invalid, Setting, SettingChange, apply_changes, check_length, parse_line,
};
use sqlx::mysql::MySqlConnection;

const KIND: &str = "credential";
const QUOTA: Quota = Quota { permission: ManageCredentials, ..Quota::new(5_000, mark("credentials")) };
const MAX_SECRET_CHARS: usize = 1_000;

statements! {
    USAGE = "SELECT id_group, COUNT(*) FROM tcredential GROUP BY id_group";
    INSERT_CREDENTIAL = "INSERT INTO tcredential (name) VALUES (?)";
    /// A secret of NULL keeps the stored one, even if that cannot be decrypted.
    UPDATE_CREDENTIAL = "UPDATE tcredential SET description=?, user_name=?, targets=?, secret=COALESCE(?, secret) WHERE id=?";
    DELETE_CREDENTIAL = "DELETE FROM tcredential WHERE id=?";
}

/// The settings of a credential.
pub static CREDENTIAL_SETTINGS: &[Setting<Credential>] = &[
    Setting {
        name: "description",
        label: "Description",
        help: "What the credential is for",
        field_type: FieldType::Text,
        applies_to: |_| true,
        get: |c| c.description.clone(),
        set: |c, input| parse_line(input, 255).map(|text| c.description = text),
    },
    Setting {
        name: "user",
        label: "User name",
        help: "Optional, and not secret. Checks refer to it as ${credential:NAME:user}",
        field_type: FieldType::Text,
        applies_to: |_| true,
        get: |c| c.user.clone(),
        set: |c, input| parse_line(input, 255).map(|text| c.user = text),
    },
    Setting {
        name: "secret",
        label: "Secret",
        help: "The password, token, SNMP community, SSH private key, or client certificate with its key. It is never shown again",
        field_type: FieldType::Secret,
        applies_to: |_| true,
        get: |c| c.secret.as_ref().map_or("", Secret::expose).to_owned(),
        set: |c, input| parse_secret(input).map(|secret| c.secret = Some(secret)),
    },
    Setting {
        name: "targets",
        label: "Allowed targets",
        help: "Host names (with *), IP addresses and ranges to which it may be sent, separated by commas; * = any. For a site, add @SITE",
        field_type: FieldType::Text,
        applies_to: |_| true,
        get: |c| c.targets.to_string(),
        set: |c, input| AllowedTargets::parse(input).map(|targets| c.targets = targets),
    },
    Setting {
        name: "group",
        label: "Owner group",
        help: "The group whose users may see, use and change it; empty = only users with a role for all groups",
        field_type: FieldType::Text,
        applies_to: |_| true,
        get: |c| c.owner.name.clone(),
        set: |c, input| parse_line(input, 100).map(|name| c.owner.name = name),
    },
];

/// Parses a secret. Spaces at either end are part of it.
fn parse_secret(input: &str) -> Result<Secret, String> {
    match input {
        "" => Err("the secret must not be empty".to_owned()),
        _ if is_client_certificate(input) => parse_client_certificate(input).map(Secret::new),
        _ if is_private_key(input) => parse_private_key(input).map(Secret::new),
        _ if input.contains(char::is_control) => {
            Err("the value must be a single line, unless it is a private key, or a certificate with its key"
                .to_owned())
        }
        _ if input.contains(PREFIX) => Err("a secret cannot refer to another credential".to_owned()),
        _ => check_length(input, MAX_SECRET_CHARS).map(Secret::new),
    }
}

/// Adds a credential, or changes an existing one. A new secret or user name, or the removal of an allowed target, ends
/// the remote sessions that use it.
#[derive(Clone, PartialEq, Eq)]
pub struct SaveCredential {
    /// The credential's name.
    pub name: String,
    /// The settings to change.
    pub values: SettingValues,
    /// Whether it must be new.
    pub mode: SaveMode,
}

impl std::fmt::Debug for SaveCredential {
    /// Omits the values, which include the secret.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "SaveCredential({})", self.name)
    }
}

impl SaveCredential {
    /// Creates the command.
    pub fn new(name: &str, values: SettingValues, mode: SaveMode) -> SaveCredential {
        SaveCredential { name: name.trim().to_owned(), values, mode }
    }

    /// Returns the credential as it will be saved, and the settings that change. Each line of an error begins with a
    /// setting's name.
    fn preview(&self, stored: Option<&Credential>) -> Result<(Credential, Vec<SettingChange>), StoreError> {
        let name = &self.name;
        let before = match (stored, self.mode) {
            (Some(_), SaveMode::Add) => return Err(name_conflict(name)),
            (None, SaveMode::Change) => return Err(not_found(name)),
            (Some(stored), _) => stored.clone(),
            (None, _) => Credential { name: name.clone(), ..Credential::default() },
        };
        let mut after = before.clone();
        let changes = apply_changes(CREDENTIAL_SETTINGS, &mut after, &self.values);
        let has_secret = self.values.get("secret").is_some_and(|secret| !secret.is_empty());
        let errors: Invalid = [
            (!is_valid_name(name)).then(|| {
                Invalid::field("name", format!("use 1 to {MAX_NAME_BYTES} letters, digits, dots, hyphens and underscores, starting with a \
                     letter or digit"))
            }),
            changes.as_ref().err().cloned(),
            match stored {
                _ if has_secret => None,
                None => Some(Invalid::field("secret", "enter the password, token, SNMP community or private key")),
                // Otherwise the secret could be read by allowing one's own host.
                Some(_) => (!before.targets.covers(&after.targets))
                    .then(|| Invalid::field("secret", "enter the secret again to allow more targets")),
            },
            (changes.is_ok() && after.targets.is_empty())
                .then(|| Invalid::field("targets", "enter the hosts to which the credential may be sent, or * for any")),
        ]
        .into_iter()
        .flatten()
        .collect();
        match changes {
            Ok(changes) if errors.0.is_empty() => Ok((after, changes)),
            _ => Err(StoreError::Invalid(errors)),
        }
    }
}

fn name_conflict(name: &str) -> StoreError {
    StoreError::taken("name", format!("the credential {name} already exists"))
}

/// Inserts an empty row, because the secret is bound to its ID.
async fn insert(c: &mut MySqlConnection, name: &str) -> Result<u32, TxAbort> {
    QUOTA.require_stored(c, USAGE, 1).await?;
    match sqlx::query(INSERT_CREDENTIAL).bind(name).execute(c).await {
        Err(error) if number(&error) == Some(DUPLICATE) => Err(name_conflict(name).into()),
        inserted => Ok(u32::try_from(inserted?.last_insert_id()).unwrap_or(0)),
    }
}

/// Fails if a check or remote target that the caller may not change uses a credential.
async fn require_no_outside_use(c: &mut MySqlConnection, id: u32) -> Result<(), TxAbort> {
    let scope = CommandScope::current();
    if !scope.is_limited() {
        return Ok(());
    }
    let targets = super::read::remote_target_uses(c, Some(id), &Scope::All).await?;
    if targets != super::read::remote_target_uses(c, Some(id), &scope.write).await? {
        return Err(denied("remote targets outside your groups use this credential").into());
    }
    let all = read::uses(c, Some(id), &Scope::All).await?;
    match all == read::uses(c, Some(id), &scope.write).await? {
        true => Ok(()),
        false => Err(denied("checks outside your groups use this credential").into()),
    }
}

#[async_trait]
impl Command for SaveCredential {
    type Output = ();
    const DESCRIPTION: &'static str = "saving a credential";

    fn group_targets(&self) -> GroupTargets {
        GroupTargets::CheckedByCommand
    }

    async fn apply(&self, c: &mut MySqlConnection, _: i64) -> Result<Applied<()>, TxAbort> {
        let stored = read::lock(c, &self.name).await?;
        let (name, mut request) = (&self.name, self.clone());
        let hidden = || if self.mode == SaveMode::Change { not_found(name) } else { name_unavailable(name) };
        match &stored {
            Some(stored) => CommandScope::current().require(stored.owner.id, hidden)?,
            None if self.mode == SaveMode::Change => {}
            None => request.values = with_default_group(c, &self.values, "group").await?,
        }
        let (mut credential, changes) = request.preview(stored.as_ref()).map_err(|error| match error {
            // A configuration file has several credentials.
            StoreError::Invalid(why) if self.mode == SaveMode::AddOrChange => {
                StoreError::invalid_in(&format!("credential {}", self.name), why)
            }
            other => other,
        })?;
        if changes.is_empty() {
            return Ok(Applied { output: (), affected: Vec::new() });
        }
        if let Some(stored) = &stored {
            require_no_outside_use(c, stored.id).await?;
            let kind = |one: &Credential| (one.is_private_key(), one.is_client_certificate());
            let breaks_checks = match stored.is_decryptable() {
                true => kind(stored) != kind(&credential),
                false => credential.is_private_key() && !credential.is_client_certificate(),
            };
            if breaks_checks && !read::uses(c, Some(stored.id), &Scope::All).await?.is_empty() {
                let text = match stored.is_client_certificate() {
                    true => {
                        "checks use this credential as a client certificate; enter a certificate and its key"
                    }
                    false => {
                        "checks use this credential, and cannot use a private key; add another credential"
                    }
                };
                return Err(StoreError::field("secret", text).into());
            }
        } else {
            credential.id = insert(c, &credential.name).await?;
        }
        let is_secret_changed = changes.iter().any(|change| change.name == "secret");
        let secret = match credential.secret.as_ref().filter(|_| is_secret_changed) {
            Some(secret) => {
                let row = credential.id.to_string();
                Some(Codec::default().encrypt(c, &CREDENTIAL_SECRET, &row, secret.expose()).await?)
            }
            None => None,
        };
        let query = sqlx::query(UPDATE_CREDENTIAL).bind(&credential.description).bind(&credential.user);
        query.bind(credential.targets.to_string()).bind(secret).bind(credential.id).execute(&mut *c).await?;
        if changes.iter().any(|change| change.name == "group") {
            owner::set(c, owner::SET_CREDENTIAL_OWNER, credential.id, &credential.owner.name).await?;
        }
        let is_withdrawn = stored.as_ref().is_some_and(|before| {
            is_secret_changed || before.user != credential.user || !credential.targets.covers(&before.targets)
        });
        if is_withdrawn {
            Cascade::CredentialWithdrawn(credential.id).run(c).await?;
        }
        usage::announce_change(c, credential.id).await?;
        let action = if stored.is_none() { AuditAction::Added } else { AuditAction::Changed };
        Ok(Applied::single(
            (),
            AuditChange::new(action, KIND, credential.id, &credential.name).with_changes(changes),
        ))
    }
}

/// Returns the error for deleting a credential that `count` objects use, the first of which have these names.
pub(crate) fn in_use(credential: &str, count: u64, noun: &str, names: &[String]) -> TxAbort {
    let more = if count > names.len() as u64 { ", …" } else { "" };
    StoreError::Conflict(format!(
        "the credential {credential} was not deleted, because it is in use; first change or delete {}: {}{more}",
        count_of(count, noun),
        names.join(", ")
    ))
    .into()
}

/// Deletes the credential with this name, unless a check or remote target uses it.
#[derive(Clone, Debug)]
pub struct DeleteCredential(pub String);

#[async_trait]
impl Command for DeleteCredential {
    type Output = ();
    const DESCRIPTION: &'static str = "deleting a credential";

    fn group_targets(&self) -> GroupTargets {
        GroupTargets::CheckedByCommand
    }

    async fn apply(&self, c: &mut MySqlConnection, _: i64) -> Result<Applied<()>, TxAbort> {
        // A command that saves a check holds a shared lock on its credentials, so no use is missed.
        let stored = read::lock(c, &self.0).await?;
        let stored = stored.ok_or_else(|| not_found(&self.0))?;
        CommandScope::current().require(stored.owner.id, || not_found(&self.0))?;
        require_no_outside_use(c, stored.id).await?;
        let values = crate::db::audit::values::of(CREDENTIAL_SETTINGS, &stored);
        let Credential { id, name, .. } = stored;
        if let Some((count, checks)) = read::uses(c, Some(id), &Scope::All).await?.remove(&id) {
            let names: Vec<String> =
                checks.iter().map(|one| format!("{} on {}", one.name, one.agent)).collect();
            return Err(in_use(&name, count, "check", &names));
        }
        if let Some((count, targets)) =
            super::read::remote_target_uses(c, Some(id), &Scope::All).await?.remove(&id)
        {
            let names: Vec<String> =
                targets.iter().map(|one| format!("{} on {}", one.protocol.label(), one.alias)).collect();
            return Err(in_use(&name, count, "remote target", &names));
        }
        Cascade::CredentialDeleted(&name).run(c).await?;
        sqlx::query(DELETE_CREDENTIAL).bind(id).execute(&mut *c).await?;
        Ok(Applied::single((), AuditChange::new(AuditAction::Deleted, KIND, id, &name).with_values(values)))
    }
}
