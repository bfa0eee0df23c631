//! Turns the capabilities that nodes report into input for shard placement. Pure.

use super::moves::LOADS_MS;
use super::{Known, Leader, Now, UNFIT_MS};
use crate::plan::{Knowledge, Probing};
use crate::state::Command;
use elpis_node_api::{NodeId, Role};
use std::collections::BTreeSet;

impl Leader {
    /// Returns the placement input that describes the nodes. The caller fills in the time and the loads.
    pub(super) fn knowledge(&self, now: &Now<'_>) -> Knowledge {
        let those = |test: &dyn Fn(&Known) -> bool| -> BTreeSet<NodeId> {
            self.nodes.iter().filter(|(_, known)| test(known)).map(|(id, _)| *id).collect()
        };
        let lasts = |since: Option<i64>| since.is_some_and(|since| now.boot_ms - since >= UNFIT_MS);
        let without = |role: Role| {
            now.state.members().map(|(id, _)| id).filter(move |id| !now.state.has_role(*id, role))
        };
        let mut unfit = those(&|known| lasts(known.unfit_since));
        let mut cannot = those(&|known| lasts(known.no_probe_since));
        cannot.extend(without(Role::NetworkServer));
        let mut no_judge = those(&|known| known.duties.no_judge);
        no_judge.extend(without(Role::DataServer));
        let mut can = those(&|known| known.duties.cannot_probe.is_empty());
        can.retain(|id| !cannot.contains(id));
        let loads_known = now.view.elected_at_boot_ms.is_some_and(|at| now.boot_ms - at >= LOADS_MS);
        let probing = Probing { can, cannot, loads_known };
        let all_know = self.all_know_roles(now);
        if !all_know && probing.can.iter().any(|id| now.state.live(*id)) {
            // Only a shard's owner can run its checks in this case, so the owner must be able to run checks.
            unfit.extend(&probing.cannot);
        }
        Knowledge {
            unfit,
            no_judge,
            probing: all_know.then_some(probing),
            idle: those(&|known| lasts(known.idle_since)),
            keepers: those(&|known| known.kept_addresses.is_some_and(|at| now.boot_ms - at < UNFIT_MS)),
            ..Knowledge::default()
        }
    }

    /// Returns whether every member's version can read [`Command::Roles`]: either an earlier entry proves it,
    /// or all members report it now. An offline member may return with its previous version, and so may the
    /// last node of a rollout in progress.
    #[must_use]
    pub fn all_know_roles(&self, now: &Now<'_>) -> bool {
        let goes_on = now.state.rollout.as_ref().is_some_and(|rollout| rollout.ended_ms.is_none());
        let knows = |id: NodeId| self.nodes.get(&id).is_some_and(|known| known.knows_roles);
        now.state.roles.step > 0
            || (!goes_on && now.state.members().all(|(id, node)| node.live() && knows(id)))
    }
}

/// Returns the command that updates the probers for the state after `commands`, if one is needed.
pub(super) fn probers(know: &Knowledge, commands: &[Command], now: &Now<'_>) -> Option<Command> {
    know.probing.as_ref()?;
    let mut next = None;
    for command in commands {
        let state = next.get_or_insert_with(|| now.state.clone());
        // A rejected command rejects the whole batch, which is then planned again.
        state.apply(now.view.applied_index + 1, command).ok()?;
    }
    know.probers(next.as_ref().unwrap_or(now.state)).map(Command::Roles)
}
