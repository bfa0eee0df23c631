//! Merges late samples into a module's stored time series, which is read once and cached while late samples
//! keep arriving.

use super::lane::Lane;
use super::resolve::Resolved;
use crate::agent_cache::{HELD_S, Held, LateCurve};
use crate::batch::Pack;
use elpis_monitor::{
    Agent, AgentId, Context, Curve, ModuleId, Outcome, Reading, Silence, Taken, correct, interval_of,
};
use elpis_store::StoredRows;
use std::collections::{HashMap, HashSet};

impl Lane {
    /// Returns the modules whose stored series this report's late samples need but the cache lacks, each with
    /// the required start time. Numeric modules are in the first list and text modules in the second.
    pub(super) fn curves_wanted(&self, resolved: &Resolved) -> [Vec<(ModuleId, i64)>; 2] {
        let mut wanted: [Vec<(ModuleId, i64)>; 2] = Default::default();
        let Some(held) = self.roster.get(resolved.agent) else { return wanted };
        let mut listed = HashSet::new();
        for (module, reading) in &resolved.values {
            let Some(held) = held.position(*module).and_then(|at| held.modules.get(at)) else { continue };
            let is_late = reading.time < Taken::newest(&held.state).time.max(held.state.timestamp);
            let reaches = held.fed.curve.as_ref().is_some_and(|held| held.curve.reaches(reading.time));
            if !is_late || reaches || !held.settings.history_data || self.settings.lifo {
                continue;
            }
            // Load from the start of the data gap: the agent's other buffered samples cannot be older than
            // that.
            let begin = held.fed.silence.as_ref().map_or(reading.time, |silence| silence.before.time);
            // Values are sorted by time, so a module's first value is its oldest.
            if listed.insert(*module) {
                wanted[usize::from(held.settings.is_text())].push((*module, begin.min(reading.time)));
            }
        }
        wanted
    }

    /// Caches the series that were loaded from the database.
    pub(super) fn take_curves(
        &mut self,
        agent: AgentId,
        wanted: Vec<(ModuleId, i64)>,
        stored: &HashMap<ModuleId, StoredRows>,
    ) {
        let now = self.base.link.cluster_now_ms().div_euclid(1000);
        let Some(agent) = self.roster.get_mut(agent) else { return };
        for (module, since) in wanted {
            let Some(at) = agent.position(module) else { continue };
            let (Some(held), Some((rows, whole))) = (agent.modules.get_mut(at), stored.get(&module)) else {
                continue;
            };
            let silence = held.fed.silence.as_deref().copied();
            let curve = Curve::new(&held.state, silence, since, rows.iter().cloned(), *whole);
            held.fed.curve = Some(Box::new(LateCurve { curve, joined: now }));
        }
    }
}

/// Merges a late sample into its module's series. Returns the reason if the sample is rejected.
pub(super) fn join(
    agent: &Agent,
    held: &mut Held,
    reading: &Reading,
    ctx: &Context<'_>,
    pack: &mut Pack,
) -> Option<String> {
    let module = held.module();
    let Some(late) = held.fed.curve.as_mut() else {
        return Some(
            "it is older than the latest value, and the stored history for its time could not be read"
                .to_owned(),
        );
    };
    late.joined = ctx.now;
    let joined = match late.curve.join(&module, &reading.raw, reading.time) {
        Ok(joined) => joined,
        Err(why) => return Some(why),
    };
    pack.reshape(held.id, joined.rows);
    held.state.last_try = joined.last_stored.unwrap_or(held.state.last_try);
    if let Some(number) = joined.newest {
        let outcome = correct(agent, &module, &held.state, number, ctx);
        held.state = pack.add(agent, &module, outcome);
    }
    None
}

/// Records the end of a data gap, which late samples may fill later, and keeps a cached series up to date.
pub(super) fn follow(agent: &Agent, held: &mut Held, outcome: &Outcome, now: i64) {
    let (before, after) = (Taken::newest(&held.state), Taken::newest(&outcome.state));
    let interval_s = i64::from(interval_of(agent, &held.settings));
    if before.time > 0 && after.time - before.time > interval_s * 3 / 2 {
        held.fed.silence = Some(Box::new(Silence { before, after }));
    }
    if let Some(late) = &mut held.fed.curve {
        if late.joined + HELD_S < now {
            held.fed.curve = None;
        } else if after.time > before.time {
            let value = outcome.row.as_ref().map(|(_, value)| value);
            late.curve.follow(&outcome.state, value, held.settings.is_text());
        }
    }
}
