//! Commands that undo local changes to the modules of a policy.

use super::catalog::{Catalog, increment_revision, lock_revision};
use super::commands::writable_policy;
use super::rules::{forget_deleted_rules, sync_rules};
use super::state::read_managed_module;
use crate::db::command::{CommandScope, GroupTargets, writable_agent};
use crate::db::named_object::invalid;
use crate::db::statements::statements;
use crate::db::transaction::TxAbort;
use crate::monitoring::modules::commands::update_modules;
use crate::{Applied, AuditAction, AuditChange, Command, SettingsUpdate, StoreError};
use async_trait::async_trait;
use elpis_monitor::ModuleId;
use elpis_monitor::setting::compat::released_key;
use sqlx::mysql::MySqlConnection;

statements! {
    FORGET_DELETED = "DELETE FROM tpolicy_item WHERE id_policy=? AND state='deleted' AND (? IS NULL OR id_agent=?) \
        AND (? IS NULL OR LOWER(JSON_VALUE(item, '$.name' /*!80000 RETURNING CHAR */))=?)";
}

/// Gives settings of a module the values of its policy, so that they follow it again.
#[derive(Clone, Debug)]
pub struct ResetOverrides {
    /// The module.
    pub module: ModuleId,
    /// The names of the settings; empty = all.
    pub settings: Vec<String>,
}

#[async_trait]
impl Command for ResetOverrides {
    type Output = ();
    const DESCRIPTION: &'static str = "resetting a module to its policy";

    fn group_targets(&self) -> GroupTargets {
        GroupTargets::CheckedByCommand
    }

    async fn apply(&self, c: &mut MySqlConnection, now: i64) -> Result<Applied<()>, TxAbort> {
        let revision = lock_revision(c).await?;
        let found = read_managed_module(c, self.module, &CommandScope::current().view).await?;
        let (module, item) = found
            .ok_or_else(|| StoreError::NotFound(format!("module {} that a policy manages", self.module)))?;
        let mut values = item.policy_values(&module);
        let names: Vec<&str> = self.settings.iter().map(|name| released_key(name.trim())).collect();
        if let Some(name) = names.iter().find(|name| !values.contains_key(**name)) {
            return Err(invalid(
                "settings",
                &format!("the policy does not manage a setting {name:?} of this module"),
            )
            .into());
        }
        values.retain(|name, _| names.is_empty() || names.contains(&name.as_str()));
        let affected = Box::pin(update_modules(c, &[SettingsUpdate::new(self.module, values)], now)).await?;
        // A plan that is not written yet may still regard these settings as overridden.
        increment_revision(c, revision).await?;
        Ok(Applied { output: (), affected })
    }
}

/// Makes a policy create the checks again that users have deleted. Without a selection, its rules are restored too.
#[derive(Clone, Debug, Default)]
pub struct RestorePolicyItems {
    /// The policy's name.
    pub policy: String,
    /// Only the checks of this agent.
    pub agent: Option<String>,
    /// Only the checks with this name.
    pub item: Option<String>,
}

#[async_trait]
impl Command for RestorePolicyItems {
    /// The number of checks and rules.
    type Output = u64;
    const DESCRIPTION: &'static str = "restoring a policy's checks";

    fn group_targets(&self) -> GroupTargets {
        GroupTargets::CheckedByCommand
    }

    async fn apply(&self, c: &mut MySqlConnection, now: i64) -> Result<Applied<u64>, TxAbort> {
        let catalog = Catalog::lock(c).await?;
        let mut policy = writable_policy(&catalog, &self.policy)?.clone();
        let agent = match &self.agent {
            Some(name) => Some(writable_agent(c, name).await?.0),
            None => None,
        };
        let name = self.item.as_deref().map(elpis_monitor::normalize_name);
        let query =
            sqlx::query(FORGET_DELETED).bind(policy.id).bind(agent).bind(agent).bind(&name).bind(&name);
        let mut count = query.execute(&mut *c).await?.rows_affected();
        let mut rule_changes = Vec::new();
        if agent.is_none() && name.is_none() {
            count += forget_deleted_rules(c, &mut policy).await?;
            rule_changes = sync_rules(c, &catalog, &policy, &catalog.resolve_one(&policy), now).await?;
        }
        if count == 0 {
            return Ok(Applied { output: 0, affected: rule_changes });
        }
        catalog.touch(c, &[policy.id]).await?;
        let changes = vec![("restored".to_owned(), String::new(), count.to_string())];
        let change = AuditChange {
            changes,
            ..AuditChange::new(AuditAction::Changed, "policy", policy.id, &policy.name)
        };
        Ok(Applied { output: count, affected: std::iter::once(change).chain(rule_changes).collect() })
    }
}
