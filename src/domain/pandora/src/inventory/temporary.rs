//! Recognizes the flags that a downtime or safe mode has set. Nothing in Elpis would ever clear them.

use crate::{Item, Row, Source};
use std::collections::HashSet;

/// The members of the running downtimes, each with the downtime's type. Older versions record nothing else.
#[derive(Default)]
pub(super) struct TemporaryFlags<'a> {
    agents: HashSet<(i64, &'a str)>,
    modules: HashSet<(i64, &'a str)>,
    /// The agents that were disabled before their downtime began.
    manually_disabled: HashSet<i64>,
}

impl<'a> TemporaryFlags<'a> {
    pub(super) fn new(source: &'a Source) -> TemporaryFlags<'a> {
        let mut running = source.table("tplanned_downtime").by_id("id");
        running.retain(|_, downtime| downtime.flag("executed"));
        let members = |table: &str| {
            let rows = source.table(table).rows();
            rows.filter_map(|row| {
                Some((row, running.get(&row.int("id_downtime")).copied()?.raw("type_downtime")))
            })
        };
        let mut flags = TemporaryFlags::default();
        for (row, kind) in members("tplanned_downtime_agents") {
            if kind == "disable_agents" && row.flag("manually_disabled") {
                flags.manually_disabled.insert(row.int("id_agent"));
            } else if kind == "disable_agents" || row.flag("all_modules") {
                flags.agents.insert((row.int("id_agent"), kind));
            }
        }
        flags.modules.extend(
            members("tplanned_downtime_modules").map(|(row, kind)| (row.int("id_agent_module"), kind)),
        );
        flags
    }

    /// Returns whether an agent is permanently disabled, and whether it is permanently quiet.
    pub(super) fn of_agent(&self, item: &mut Item, agent: &Row) -> (bool, bool) {
        let id = agent.int("id_agente");
        let disabled = marked(agent, "disabled_by_downtime", self.agents.contains(&(id, "disable_agents")))
            && !self.manually_disabled.contains(&id);
        // The versions that mark their changes mute the modules instead of the agent.
        let muted = !agent.has("disabled_by_downtime") && self.agents.contains(&(id, "quiet"));
        (
            is_permanent(item, agent, "disabled", disabled, DOWNTIME),
            is_permanent(item, agent, "quiet", muted, DOWNTIME),
        )
    }

    /// Like [`Self::of_agent`], for a module.
    pub(super) fn of_module(&self, item: &mut Item, module: &Row, agent: &Row) -> (bool, bool) {
        let id = module.int("id_agente_modulo");
        let is_in = |kind| {
            self.modules.contains(&(id, kind)) || self.agents.contains(&(agent.int("id_agente"), kind))
        };
        let disabled = marked(module, "disabled_by_downtime", is_in("disable_agent_modules"));
        let muted = marked(module, "quiet_by_downtime", is_in("quiet"));
        let in_safe_mode = ![0, id].contains(&agent.int("safe_mode_module")) && agent.flag("critical_count");
        let in_safe_mode = marked(module, "disabled_by_safe_mode", in_safe_mode);
        let cause = if disabled { DOWNTIME } else { "safe mode" };
        (
            is_permanent(item, module, "disabled", disabled || in_safe_mode, cause),
            is_permanent(item, module, "quiet", muted, DOWNTIME),
        )
    }
}

const DOWNTIME: &str = "a downtime";

/// Returns a marker column, or what can be inferred if the source's version lacks it.
fn marked(row: &Row, column: &str, inferred: bool) -> bool {
    if row.has(column) { row.flag(column) } else { inferred }
}

fn is_permanent(item: &mut Item, row: &Row, flag: &str, is_temporary: bool, cause: &str) -> bool {
    if row.flag(flag) && is_temporary {
        item.differs(format!(
            "It is {flag} in Pandora FMS because of {cause}. That is imported separately, instead of as a permanent flag."
        ));
    }
    row.flag(flag) && !is_temporary
}
