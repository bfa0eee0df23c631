//! Periods in which a module was unknown although it has no events of its own for them. When a whole agent stops
//! reporting, the data server raises one event for the agent instead of one for each module.

use crate::admin::history::PartialResult;
use crate::db::pool::read;
use crate::db::statements::statements;
use crate::monitoring::graphs::module_events::newest;
use crate::{Store, StoreError};
use elpis_monitor::graph::unknown_periods;
use elpis_monitor::{AgentId, Module};

/// Maximum number of an agent's own state events that are read.
const MAX_AGENT_EVENTS: u32 = 10_000;
/// The end of a period that has not ended.
const OPEN_END: i64 = i64::MAX;

statements! {
    AGENT_STATE_EVENTS = "SELECT utimestamp, id_event, event_type FROM tevent WHERE id_agent=? AND id_agent_module=0 \
        AND utimestamp<? AND event_type LIKE 'going\\_%' ORDER BY id_event DESC LIMIT ?";
    CURRENT_STATES = "SELECT s.id_agent_module, CAST(s.status=3 AS SIGNED), CAST(s.last_status_change AS SIGNED), a.`interval` \
        FROM JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$')) v \
        STRAIGHT_JOIN tmodule_state s ON s.id_agent_module=v.id STRAIGHT_JOIN tagent a ON a.id_agent=s.id_agent";
}

/// A module's current status.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CurrentState {
    is_unknown: bool,
    since: i64,
    agent_interval_s: u32,
}

/// The data from which the periods of some modules of one agent are derived.
#[derive(Debug, Default)]
pub(crate) struct AgentOutages {
    /// The periods without reports, in ascending order.
    periods: Vec<(i64, i64)>,
    states: Vec<(u32, CurrentState)>,
}

impl AgentOutages {
    /// `events` has the time and type of the agent's own state events, oldest first.
    pub(crate) fn new(events: &[(i64, String)], states: Vec<(u32, CurrentState)>) -> AgentOutages {
        AgentOutages { periods: unknown_periods(events, &[], (0, OPEN_END)), states }
    }

    fn state(&self, module: &Module) -> Option<CurrentState> {
        self.states.iter().find(|(id, _)| *id == module.id.0).map(|(_, state)| *state)
    }

    pub(crate) fn agent_interval_s(&self, module: &Module) -> Option<u32> {
        self.state(module).map(|state| state.agent_interval_s)
    }

    /// Returns the periods in which `module` was unknown. They may overlap and exceed the requested range.
    pub(crate) fn unknown_periods(&self, module: &Module) -> Vec<(i64, i64)> {
        let state = self.state(module);
        let ongoing =
            state.filter(|state| state.is_unknown && state.since > 0).map(|state| (state.since, OPEN_END));
        if !module.is_reported() || !module.is_synchronous() || module.ignore_unknown {
            return ongoing.into_iter().collect();
        }
        // A module with a longer interval than its agent's becomes unknown later, or not at all.
        let delay_s =
            state.map_or(0, |state| 2 * i64::from(module.interval_s.saturating_sub(state.agent_interval_s)));
        let period = |&(begin, end): &(i64, i64)| match state {
            // The agent's recovery event is missing, for example because the agent was quiet at that time.
            Some(state) if end == OPEN_END && !state.is_unknown => (begin + delay_s, state.since),
            _ => (begin + delay_s, end),
        };
        self.periods.iter().map(period).filter(|(begin, end)| begin < end).chain(ongoing).collect()
    }
}

impl Store {
    /// Reads the outages of `agent` that begin before the end of the range, and the states of its `modules`.
    pub(crate) async fn agent_outages(
        &self,
        agent: AgentId,
        modules: &[&Module],
        (from, to): (i64, i64),
    ) -> PartialResult<AgentOutages> {
        let sort_key = |row: &(i64, u64, String)| (row.0, row.1);
        let binds = [agent.0.into(), to];
        let (rows, history_unavailable) =
            newest(self, (AGENT_STATE_EVENTS, &binds), from, MAX_AGENT_EVENTS, sort_key).await?;
        let events: Vec<_> = rows.into_iter().rev().map(|(at, _, event_type)| (at, event_type)).collect();
        Ok((AgentOutages::new(&events, self.current_states(modules).await?), history_unavailable))
    }

    /// Reads the current status of each module, with the module's ID.
    pub(crate) async fn current_states(
        &self,
        modules: &[&Module],
    ) -> Result<Vec<(u32, CurrentState)>, StoreError> {
        let ids = serde_json::Value::from_iter(modules.iter().map(|module| module.id.0)).to_string();
        let states: Vec<(u32, i64, i64, u32)> = read!(self, "reading module states", |c| {
            Ok(sqlx::query_as(CURRENT_STATES).bind(&ids).fetch_all(&mut *c).await?)
        })?;
        let state = |(id, is_unknown, since, agent_interval_s)| {
            (id, CurrentState { is_unknown: is_unknown != 0, since, agent_interval_s })
        };
        Ok(states.into_iter().map(state).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use elpis_monitor::ModuleType;

    #[test]
    fn outage_applies_only_to_modules_that_it_made_unknown() {
        let module = Module::with_defaults(AgentId(1), "cpu", ModuleType::GENERIC_DATA);
        let outages = |is_unknown, since| AgentOutages {
            periods: vec![(100, 200), (1000, OPEN_END)],
            states: vec![(module.id.0, CurrentState { is_unknown, since, agent_interval_s: 60 })],
        };
        assert_eq!(outages(false, 1500).unknown_periods(&module), [(100, 200), (1000, 1500)]);
        assert_eq!(outages(false, 200).unknown_periods(&module), [(100, 200)]);
        let slow = Module { interval_s: 160, ..module.clone() };
        assert_eq!(outages(false, 1500).unknown_periods(&slow), [(1200, 1500)]);
        let exempt = Module { ignore_unknown: true, ..module.clone() };
        assert_eq!(outages(false, 1500).unknown_periods(&exempt), []);
        assert_eq!(outages(true, 900).unknown_periods(&module).last(), Some(&(900, OPEN_END)));
    }
}
