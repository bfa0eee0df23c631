//! Checks the changes to modules and agents that affect a compound alert against the scope of the running command.

use crate::Scope;
use crate::db::command::lookup;
use crate::db::command::scope::{CommandScope, denied};
use crate::db::transaction::TxAbort;
use crate::monitoring::alerts::compounds;
use elpis_monitor::ModuleId;
use sqlx::mysql::MySqlConnection;
use std::collections::{BTreeSet, HashMap, HashSet};

/// For each compound alert whose state shows something about a group outside its agent's group and subgroups: its
/// module, its agent's group, and that other group.
pub(super) type Exposures = BTreeSet<(u32, u32, u32)>;

/// Fails if one of the modules belongs to a compound alert with an element in a group that the caller may not change.
pub(crate) async fn require_modules(c: &mut MySqlConnection, modules: &[ModuleId]) -> Result<(), TxAbort> {
    let scope = CommandScope::current();
    if scope.is_limited() {
        let (all, modules) = (compounds(c).await?, modules.iter().collect::<HashSet<_>>());
        let groups = all.iter().filter(|one| modules.contains(&one.module)).flat_map(|one| &one.groups);
        groups.copied().try_for_each(|group| scope.require_write(group))?;
    }
    Ok(())
}

/// Returns the current exposures; `None` = the caller may change all groups, and so may create any.
pub(crate) async fn exposed_groups(c: &mut MySqlConnection) -> Result<Option<Exposures>, sqlx::Error> {
    if !CommandScope::current().is_limited() {
        return Ok(None);
    }
    let groups: Vec<(u32, u32, String)> = sqlx::query_as(lookup::GROUP_TREE).fetch_all(&mut *c).await?;
    let tree: Vec<(u32, u32)> = groups.into_iter().map(|(id, parent, _)| (id, parent)).collect();
    let (mut exposures, mut subtrees) = (Exposures::new(), HashMap::new());
    for compound in compounds(c).await? {
        let home = compound.agent_group;
        let subtree = subtrees.entry(home).or_insert_with(|| Scope::with_subgroups(&[home].into(), &tree));
        let outside = compound.groups.iter().filter(|group| !subtree.contains(**group));
        exposures.extend(outside.map(|group| (compound.module.0, home, *group)));
    }
    Ok(Some(exposures))
}

/// Fails if a move has added an exposure to those that [`exposed_groups`] returned before it.
pub(crate) async fn require_no_new_exposure(
    c: &mut MySqlConnection,
    before: Option<Exposures>,
) -> Result<(), TxAbort> {
    match (before, exposed_groups(c).await?) {
        (Some(before), Some(after)) if !after.is_subset(&before) => {
            let why = "after this move, a compound alert would show the state of another group's module; move its \
                agents together, or change its condition first";
            Err(denied(why).into())
        }
        _ => Ok(()),
    }
}
