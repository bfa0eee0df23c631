//! Undoes a command that changed settings, provided that they have not been changed again since.

use crate::StoreError;
use crate::db::audit;
use crate::db::command::{
    Applied, AuditChange, Command, CommandScope, GroupTargets, SettingsUpdate, can_undo, is_restorable,
    json_ids,
};
use crate::db::scoped::{BindScope, in_scope};
use crate::db::statements::statements;
use crate::db::transaction::TxAbort;
use async_trait::async_trait;
use elpis_monitor::{AgentId, ModuleId, SettingValues};
use sqlx::mysql::MySqlConnection;

statements! {
    COUNT_VISIBLE = concat!("SELECT (SELECT COUNT(*) FROM JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$')) v \
        STRAIGHT_JOIN tagent_module m ON m.id_agent_module=v.id JOIN tagent a ON a.id_agent=m.id_agent WHERE ",
        in_scope!("a.id_group"), ") + (SELECT COUNT(*) FROM JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$')) w \
        STRAIGHT_JOIN tagent b ON b.id_agent=w.id WHERE ", in_scope!("b.id_group"), ")");
}

/// Restores the settings that a command changed. The command is identified by the ID of its audit log entry.
#[derive(Clone, Copy, Debug)]
pub struct Undo(pub u64);

#[async_trait]
impl Command for Undo {
    /// Whether everything was undone; `false` = the command also changed secrets, which are not restored.
    type Output = bool;
    const DESCRIPTION: &'static str = "undoing a change";

    fn group_targets(&self) -> GroupTargets {
        GroupTargets::CheckedByCommand
    }

    async fn apply(&self, c: &mut MySqlConnection, now: i64) -> Result<Applied<bool>, TxAbort> {
        let (affected, view) =
            (audit::detail(c, self.0, &crate::Scope::All).await?, CommandScope::current().view);
        if view.is_all() {
            return Undo::revert(c, &affected, now).await;
        }
        let not_found = || TxAbort::from(StoreError::NotFound(format!("audit log entry {}", self.0)));
        let ids = |kind: &str| json_ids(affected.iter().filter(|one| one.kind == kind).map(|one| one.id));
        let query = sqlx::query_scalar(COUNT_VISIBLE).bind(ids("module")).bind_scope(&view);
        let visible: i64 = query.bind(ids("agent")).bind_scope(&view).fetch_one(&mut *c).await?;
        if !can_undo(&affected) || usize::try_from(visible) != Ok(affected.len()) {
            return Err(not_found());
        }
        match Undo::revert(c, &affected, now).await {
            // The message would name the former group or parent, which is outside the caller's view.
            Err(TxAbort::Error(StoreError::NotFound(_))) => Err(not_found()),
            result => result,
        }
    }
}

impl Undo {
    async fn revert(
        c: &mut MySqlConnection,
        affected: &[AuditChange],
        now: i64,
    ) -> Result<Applied<bool>, TxAbort> {
        if !can_undo(affected) {
            let text = "this action cannot be undone: only changes to module and agent settings can be undone, \
                and not those to secrets or to URLs that contain one";
            return Err(StoreError::invalid(text).into());
        }
        let mut reverted = crate::monitoring::modules::commands::update_modules(
            c,
            &inverse_updates(affected, "module", ModuleId),
            now,
        )
        .await?;
        reverted.extend(
            crate::monitoring::agents::commands::update_agents(
                c,
                &inverse_updates(affected, "agent", AgentId),
                now,
            )
            .await?,
        );
        let is_complete = affected.iter().flat_map(|one| &one.changes).all(is_restorable);
        Ok(Applied { output: is_complete, affected: reverted })
    }
}

fn inverse_updates<Id>(affected: &[AuditChange], kind: &str, id: fn(u32) -> Id) -> Vec<SettingsUpdate<Id>> {
    let change = |one: &AuditChange| {
        // Secrets are not stored in the audit log, so they cannot be restored.
        let readable = || one.changes.iter().filter(|change| is_restorable(change));
        let values: SettingValues =
            readable().map(|(name, before, _)| (name.clone(), before.clone())).collect();
        let expected: SettingValues =
            readable().map(|(name, _, after)| (name.clone(), after.clone())).collect();
        SettingsUpdate { id: id(one.id), values, expected, clear_overrides: one.overrides.clone() }
    };
    affected.iter().filter(|one| one.kind == kind).map(change).collect()
}
