//! Undoes a command that changed settings, provided that they have not been changed again since.

use super::{Act, Applied, Change, Command, Touched, agents, modules};
use crate::batch::Stop;
use crate::{StoreError, audit};
use elpis_monitor::{AgentId, ModuleId, Wanted};
use sqlx::mysql::MySqlConnection;

/// Restores the settings that a command changed. The command is identified by the ID of its audit log entry.
#[derive(Clone, Copy, Debug)]
pub struct Undo(pub u64);

impl Command for Undo {
    /// Whether everything was undone; `false` = the command also changed secrets, which are not restored.
    type Done = bool;
    const DOING: &'static str = "undoing a change";

    async fn apply(&self, c: &mut MySqlConnection, now: i64) -> Result<Applied<bool>, Stop> {
        let touched = audit::detail(c, self.0).await?;
        if !can_undo(&touched) {
            let text =
                "this action cannot be undone: only changes to module and agent settings can be undone";
            return Err(StoreError::Invalid(text.to_owned()).into());
        }
        let mut done = modules::set(c, &back(&touched, "module", ModuleId), now).await?;
        done.extend(agents::set(c, &back(&touched, "agent", AgentId), now).await?);
        let whole = touched.iter().flat_map(|one| &one.changes).all(|(_, before, after)| before != after);
        Ok(Applied { done: whole, touched: done })
    }
}

/// Returns whether a command changed only module and agent settings, and not just secrets.
pub(crate) fn can_undo(touched: &[Touched]) -> bool {
    let is_setting = |one: &Touched| {
        one.act == Act::Changed
            && matches!(one.kind.as_str(), "module" | "agent")
            && one.changes.iter().any(|(_, before, after)| before != after)
    };
    !touched.is_empty() && touched.iter().all(is_setting)
}

fn back<Id>(touched: &[Touched], kind: &str, id: fn(u32) -> Id) -> Vec<Change<Id>> {
    let change = |one: &Touched| {
        // Secrets are not stored in the audit log, so they cannot be restored.
        let readable = || one.changes.iter().filter(|(_, before, after)| before != after);
        let wanted: Wanted = readable().map(|(name, before, _)| (name.clone(), before.clone())).collect();
        let stands: Wanted = readable().map(|(name, _, after)| (name.clone(), after.clone())).collect();
        Change { id: id(one.id), wanted, stands, give_back: one.kept.clone() }
    };
    touched.iter().filter(|one| one.kind == kind).map(change).collect()
}
