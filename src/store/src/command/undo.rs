//! Undoes a command that changed settings, provided that they have not been changed again since.

use super::{Applied, AuditAction, AuditChange, Command, SettingsUpdate, agents, modules};
use crate::batch::TxAbort;
use crate::{StoreError, audit};
use elpis_monitor::{AgentId, ModuleId, SettingValues};
use sqlx::mysql::MySqlConnection;

/// Restores the settings that a command changed. The command is identified by the ID of its audit log entry.
#[derive(Clone, Copy, Debug)]
pub struct Undo(pub u64);

impl Command for Undo {
    /// Whether everything was undone; `false` = the command also changed secrets, which are not restored.
    type Output = bool;
    const DESCRIPTION: &'static str = "undoing a change";

    async fn apply(&self, c: &mut MySqlConnection, now: i64) -> Result<Applied<bool>, TxAbort> {
        let affected = audit::detail(c, self.0).await?;
        if !can_undo(&affected) {
            let text =
                "this action cannot be undone: only changes to module and agent settings can be undone";
            return Err(StoreError::Invalid(text.to_owned()).into());
        }
        let mut reverted =
            modules::update_modules(c, &inverse_updates(&affected, "module", ModuleId), now).await?;
        reverted.extend(agents::update_agents(c, &inverse_updates(&affected, "agent", AgentId), now).await?);
        let is_complete =
            affected.iter().flat_map(|one| &one.changes).all(|(_, before, after)| before != after);
        Ok(Applied { output: is_complete, affected: reverted })
    }
}

/// Returns whether a command changed only module and agent settings, and not just secrets.
pub(crate) fn can_undo(affected: &[AuditChange]) -> bool {
    let is_setting = |one: &AuditChange| {
        one.action == AuditAction::Changed
            && matches!(one.kind.as_str(), "module" | "agent")
            && one.changes.iter().any(|(_, before, after)| before != after)
    };
    !affected.is_empty() && affected.iter().all(is_setting)
}

fn inverse_updates<Id>(affected: &[AuditChange], kind: &str, id: fn(u32) -> Id) -> Vec<SettingsUpdate<Id>> {
    let change = |one: &AuditChange| {
        // Secrets are not stored in the audit log, so they cannot be restored.
        let readable = || one.changes.iter().filter(|(_, before, after)| before != after);
        let values: SettingValues =
            readable().map(|(name, before, _)| (name.clone(), before.clone())).collect();
        let expected: SettingValues =
            readable().map(|(name, _, after)| (name.clone(), after.clone())).collect();
        SettingsUpdate { id: id(one.id), values, expected, clear_overrides: one.overrides.clone() }
    };
    affected.iter().filter(|one| one.kind == kind).map(change).collect()
}
