//! Commands that refer to objects by name, because an earlier step of the same transaction may create them.

use super::Config;
use crate::StoreError;
use crate::config::ApplyConfig;
use crate::db::command::{Applied, AuditAction, AuditChange, Command, SettingsUpdate, lookup};
use crate::db::statements::statements;
use crate::db::transaction::TxAbort;
use crate::monitoring::alerts::compound::commands::PutCompound;
use crate::monitoring::alerts::compounds;
use crate::monitoring::module_alerts::commands::{AlertMode, SetAlertMode};
use async_trait::async_trait;
use elpis_monitor::{ModuleId, SettingValues, normalize_name};
use sqlx::mysql::MySqlConnection;

statements! {
    LOCK_FULL_NAME = "SELECT fullname FROM tuser WHERE id_user=? AND disabled<>1 FOR UPDATE";
    SET_FULL_NAME = "UPDATE tuser SET fullname=? WHERE id_user=?";
}

#[async_trait]
impl Command for Config {
    type Output = ();
    const DESCRIPTION: &'static str = "applying a configuration";

    fn check(&self) -> Result<(), StoreError> {
        ApplyConfig(self).check()
    }

    async fn apply(&self, c: &mut MySqlConnection, now: i64) -> Result<Applied<()>, TxAbort> {
        ApplyConfig(self).apply(c, now).await
    }
}

/// Creates or updates a compound alert and the settings of its module.
#[derive(Clone, Debug)]
pub struct ConfigCompound {
    /// The compound alert.
    pub compound: PutCompound,
    /// The settings of its module.
    pub module_values: SettingValues,
}

#[async_trait]
impl Command for ConfigCompound {
    type Output = ();
    const DESCRIPTION: &'static str = "changing a compound alert";

    fn check(&self) -> Result<(), StoreError> {
        self.compound.check()
    }

    async fn apply(&self, c: &mut MySqlConnection, now: i64) -> Result<Applied<()>, TxAbort> {
        let Applied { output: module, mut affected } = self.compound.apply(c, now).await?;
        if affected.iter().any(|one| one.action == AuditAction::Changed) {
            // Another spelling of the stored condition is not a change.
            let stored = compounds(c).await?.into_iter().find(|one| one.module == module).map(|one| one.when);
            affected.retain(|one| one.changes.iter().any(|(_, before, _)| Some(before) != stored.as_ref()));
        }
        if !self.module_values.is_empty() {
            let update = SettingsUpdate::new(module, self.module_values.clone());
            affected.extend(crate::monitoring::modules::commands::update_modules(c, &[update], now).await?);
        }
        Ok(Applied { output: (), affected })
    }
}

/// The mode of a rule on one module. As a command, it sets that mode.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigAlertMode {
    /// Agent name.
    pub agent: String,
    /// Module name.
    pub module: String,
    /// Rule name.
    pub rule: String,
    /// The mode.
    pub mode: AlertMode,
}

#[async_trait]
impl Command for ConfigAlertMode {
    type Output = ();
    const DESCRIPTION: &'static str = "changing a module's alert";

    async fn apply(&self, c: &mut MySqlConnection, now: i64) -> Result<Applied<()>, TxAbort> {
        let agent = lookup::agent(c, &self.agent).await?;
        let name = normalize_name(&self.module);
        let found = lookup::modules(c, agent).await?.into_iter().find(|(_, one)| normalize_name(one) == name);
        let Some((id, _)) = found else {
            return Err(StoreError::NotFound(format!("module {:?} on {}", self.module, self.agent)).into());
        };
        SetAlertMode { module: ModuleId(id), rule: self.rule.clone(), mode: self.mode }.apply(c, now).await
    }
}

/// Changes a user's display name.
#[derive(Clone, Debug)]
pub struct ConfigFullName {
    /// User name.
    pub user: String,
    /// The new display name.
    pub full_name: String,
}

#[async_trait]
impl Command for ConfigFullName {
    type Output = ();
    const DESCRIPTION: &'static str = "changing a user";

    async fn apply(&self, c: &mut MySqlConnection, _: i64) -> Result<Applied<()>, TxAbort> {
        let before: Option<String> =
            sqlx::query_scalar(LOCK_FULL_NAME).bind(&self.user).fetch_optional(&mut *c).await?;
        let before = before.ok_or_else(|| StoreError::NotFound(format!("user {}", self.user)))?;
        if before == self.full_name {
            return Ok(Applied { output: (), affected: Vec::new() });
        }
        sqlx::query(SET_FULL_NAME).bind(&self.full_name).bind(&self.user).execute(&mut *c).await?;
        let mut change = AuditChange::new(AuditAction::Changed, "user", 0, &self.user);
        change.changes.push(("full_name".to_owned(), before, self.full_name.clone()));
        Ok(Applied::single((), change))
    }
}
