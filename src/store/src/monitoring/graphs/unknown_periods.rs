//! The periods in which modules were unknown, according to events. When a whole agent stops reporting, the data server
//! raises one event for the agent instead of one for each module.

use crate::admin::history::PartialResult;
use crate::db::bulk::pad_keys;
use crate::db::pool::read;
use crate::db::statements::statements;
use crate::monitoring::graphs::module_events::newest;
use crate::{Store, StoreError, boxed};
use elpis_monitor::Module;
use elpis_monitor::graph::unknown_periods;
use std::collections::HashMap;

/// Number of placeholders in `id_list!`.
const MAX_IDS: usize = 50;
/// Maximum number of state events that a query reads for each module or agent, on average.
const MAX_EVENTS_PER_ID: u32 = 10_000;
/// Maximum number of state events that a query reads in total.
const MAX_EVENTS: u32 = 50_000;
/// The end of a period that has not ended.
const OPEN_END: i64 = i64::MAX;

macro_rules! id_list {
    () => {
        " IN (?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,\
         ?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?)"
    };
}

statements! {
    MODULE_STATE_EVENTS = concat!("SELECT utimestamp, id_event, event_type, id_agent_module FROM tevent WHERE id_agent_module", id_list!(),
        " AND utimestamp<? AND event_type LIKE 'going\\_%' ORDER BY id_event DESC LIMIT ?");
    AGENT_STATE_EVENTS = concat!("SELECT utimestamp, id_event, event_type, id_agent FROM tevent WHERE id_agent", id_list!(),
        " AND id_agent_module=0 AND utimestamp<? AND event_type LIKE 'going\\_%' ORDER BY id_event DESC LIMIT ?");
    CURRENT_STATES = "SELECT s.id_agent_module, CAST(s.status=3 AS SIGNED), CAST(s.last_status_change AS SIGNED), a.`interval` \
        FROM JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$')) v \
        STRAIGHT_JOIN tmodule_state s ON s.id_agent_module=v.id STRAIGHT_JOIN tagent a ON a.id_agent=s.id_agent";
}

/// A module's current status.
#[derive(Clone, Copy, Debug)]
struct CurrentState {
    is_unknown: bool,
    since: i64,
    agent_interval_s: u32,
}

/// The time and type of state events, oldest first, by module or agent ID.
type StateEvents = HashMap<u32, Vec<(i64, String)>>;

/// Returns the periods in which a module was unknown according to its current state and its agent's `outages`. They
/// may overlap.
fn implied_periods(module: &Module, state: Option<CurrentState>, outages: &[(i64, i64)]) -> Vec<(i64, i64)> {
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
    outages.iter().map(period).filter(|(begin, end)| begin < end).chain(ongoing).collect()
}

/// Adds the end of a period that is over but has no recovery event, such as one that began before an import.
fn with_recovery(events: &[(i64, String)], state: Option<CurrentState>) -> Vec<(i64, String)> {
    let last = events.last().map_or(OPEN_END, |event| event.0);
    let recovered = state.filter(|state| !state.is_unknown && state.since > last);
    events.iter().cloned().chain(recovered.map(|state| (state.since, String::new()))).collect()
}

impl Store {
    /// Returns each module's unknown periods within a range, in ascending order.
    #[boxed]
    pub(crate) async fn recorded_unknown_periods(
        &self,
        modules: &[&Module],
        range: (i64, i64),
    ) -> PartialResult<Vec<Vec<(i64, i64)>>> {
        let (mut periods, mut history_unavailable) = (Vec::new(), false);
        let states = self.current_states(modules).await?;
        for batch in modules.chunks(MAX_IDS) {
            let (ids, agents): (Vec<u32>, Vec<u32>) =
                batch.iter().map(|module| (module.id.0, module.agent.0)).unzip();
            let (of_modules, modules_unavailable) =
                self.latest_state_events(MODULE_STATE_EVENTS, &ids, range).await?;
            let (of_agents, agents_unavailable) =
                self.latest_state_events(AGENT_STATE_EVENTS, &agents, range).await?;
            history_unavailable |= modules_unavailable || agents_unavailable;
            for module in batch {
                let [own, of_agent] = [of_modules.get(&module.id.0), of_agents.get(&module.agent.0)]
                    .map(|events| events.map(Vec::as_slice).unwrap_or_default());
                let outages = unknown_periods(of_agent, &[], (0, OPEN_END));
                let state = states.get(&module.id.0).copied();
                let implied = implied_periods(module, state, &outages);
                periods.push(unknown_periods(&with_recovery(own, state), &implied, range));
            }
        }
        Ok((periods, history_unavailable))
    }

    /// Reads the latest state events before the end of a range. The last one before the archive boundary stays in the
    /// main database, so a range after the boundary does not need the history database for its initial state.
    async fn latest_state_events(
        &self,
        sql: &'static str,
        ids: &[u32],
        (from, to): (i64, i64),
    ) -> PartialResult<StateEvents> {
        let binds: Vec<i64> = pad_keys(ids, MAX_IDS).map(|id| i64::from(*id)).chain([to]).collect();
        let limit = MAX_EVENTS.min(MAX_EVENTS_PER_ID * ids.len() as u32);
        let sort_key = |row: &(i64, u64, String, u32)| (row.0, row.1);
        let (rows, history_unavailable) = newest(self, (sql, &binds), from, limit, sort_key).await?;
        let mut events = StateEvents::new();
        for (at, _, event_type, id) in rows.into_iter().rev() {
            events.entry(id).or_default().push((at, event_type));
        }
        Ok((events, history_unavailable))
    }

    /// Reads the current status of each module, by its ID.
    async fn current_states(&self, modules: &[&Module]) -> Result<HashMap<u32, CurrentState>, StoreError> {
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
    use elpis_monitor::{AgentId, ModuleType};

    #[test]
    fn outage_applies_only_to_modules_that_it_made_unknown() {
        let module = Module::with_defaults(AgentId(1), "cpu", ModuleType::GENERIC_DATA);
        let periods = |module: &Module, is_unknown, since| {
            let state = CurrentState { is_unknown, since, agent_interval_s: 60 };
            implied_periods(module, Some(state), &[(100, 200), (1000, OPEN_END)])
        };
        assert_eq!(periods(&module, false, 1500), [(100, 200), (1000, 1500)]);
        assert_eq!(periods(&module, false, 200), [(100, 200)]);
        let slow = Module { interval_s: 160, ..module.clone() };
        assert_eq!(periods(&slow, false, 1500), [(1200, 1500)]);
        let exempt = Module { ignore_unknown: true, ..module.clone() };
        assert_eq!(periods(&exempt, false, 1500), []);
        assert_eq!(periods(&module, true, 900).last(), Some(&(900, OPEN_END)));
    }
}
