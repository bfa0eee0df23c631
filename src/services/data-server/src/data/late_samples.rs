//! Merges late samples into a module's stored time series, which is read once and cached while late samples
//! keep arriving.

use super::lane::Lane;
use super::resolve::ResolvedReport;
use crate::agent_cache::{CachedModule, CachedSeries, SERIES_TTL_S};
use crate::batch::BatchBuilder;
use elpis_availability::recording::{LateSample, extend_late_status};
use elpis_monitor::{
    AcceptedSample, Agent, AgentId, Context, DataGap, ModuleId, Outcome, Reading, RecentSeries, Value,
    effective_interval, reevaluate_counter,
};
use elpis_store::StoredRows;
use std::collections::{HashMap, HashSet};

impl Lane {
    /// Returns the modules whose stored series this report's late samples need but the cache lacks, each with
    /// the required start time. Numeric modules are in the first list and text modules in the second.
    pub(super) fn series_to_load(&self, resolved: &ResolvedReport) -> [Vec<(ModuleId, i64)>; 2] {
        let mut needed: [Vec<(ModuleId, i64)>; 2] = Default::default();
        let Some(cached) = self.cache.get(resolved.agent) else { return needed };
        let mut listed = HashSet::new();
        for (module, reading) in &resolved.values {
            let Some(cached) = cached.module_index(*module).and_then(|index| cached.modules.get(index))
            else {
                continue;
            };
            let is_late =
                reading.time < AcceptedSample::newest(&cached.state).time.max(cached.state.timestamp);
            let is_covered = cached
                .report_state
                .late_series
                .as_ref()
                .is_some_and(|cached| cached.series.covers(reading.time));
            if !is_late || is_covered || !cached.settings.history_data || self.settings.lifo {
                continue;
            }
            // Load from the start of the data gap: the agent's other buffered samples cannot be older than
            // that.
            let start = cached.report_state.gap.as_ref().map_or(reading.time, |gap| gap.before.time);
            // Values are sorted by time, so a module's first value is its oldest.
            if listed.insert(*module) {
                needed[usize::from(cached.settings.is_text())].push((*module, start.min(reading.time)));
            }
        }
        needed
    }

    /// Caches the series that were loaded from the database.
    pub(super) fn cache_series(
        &mut self,
        agent: AgentId,
        needed: Vec<(ModuleId, i64)>,
        stored: &HashMap<ModuleId, StoredRows>,
    ) {
        let now = self.server.link.cluster_now_ms().div_euclid(1000);
        let Some(agent) = self.cache.get_mut(agent) else { return };
        for (module, since) in needed {
            let Some(index) = agent.module_index(module) else { continue };
            let (Some(cached), Some((rows, is_complete))) =
                (agent.modules.get_mut(index), stored.get(&module))
            else {
                continue;
            };
            let gap = cached.report_state.gap.as_deref().copied();
            let series = RecentSeries::new(&cached.state, gap, since, rows.iter().cloned(), *is_complete);
            cached.report_state.late_series =
                Some(Box::new(CachedSeries { series, last_merged: now, last_status: None }));
        }
    }
}

/// Merges a late sample into its module's series. Returns the reason if the sample is rejected.
pub(super) fn merge_late_sample(
    agent: &Agent,
    cached: &mut CachedModule,
    reading: &Reading,
    ctx: &Context<'_>,
    batch: &mut BatchBuilder,
) -> Option<String> {
    let module = cached.to_module();
    let Some(late) = cached.report_state.late_series.as_mut() else {
        return Some(
            "it is older than the latest value, and the stored history for its time could not be read"
                .to_owned(),
        );
    };
    late.last_merged = ctx.now;
    let joined = match late.series.insert_late(&module, &reading.raw, reading.time) {
        Ok(joined) => joined,
        Err(why) => return Some(why),
    };
    let counter_value = joined.rows.iter().find_map(|((time, _), value)| match value {
        Some(Value::Number(number)) if *time == reading.time => Some(*number),
        _ => None,
    });
    let sample = LateSample { reading, counter_value, gap: cached.report_state.gap.as_deref().copied() };
    if let Some(evaluated) = sample.evaluate(agent, &module, &cached.state, ctx) {
        let row = extend_late_status(late.last_status.as_ref(), evaluated);
        let (valid, status) = late.last_status.insert(row);
        batch.status_history.add_late_status(cached.id, valid, *status);
    }
    if module.history_data && matches!(joined.value, Some(Value::Number(_))) {
        batch.sample_counts.count(counter_value.is_some());
    }
    batch.add_late_rows(cached.id, joined.rows);
    batch.add_sample(cached.id, joined.value.map(|value| (reading.time, value)));
    cached.state.last_try = joined.last_stored.unwrap_or(cached.state.last_try);
    if let Some(number) = joined.newest {
        let outcome = reevaluate_counter(agent, &module, &cached.state, number, ctx);
        cached.state = batch.add_outcome(agent, &module, outcome);
    }
    None
}

/// Records the end of a data gap, which late samples may fill later, and keeps a cached series up to date.
pub(super) fn track_sample(agent: &Agent, cached: &mut CachedModule, outcome: &Outcome, now: i64) {
    let (before, after) = (AcceptedSample::newest(&cached.state), AcceptedSample::newest(&outcome.state));
    let interval_s = i64::from(effective_interval(agent, &cached.settings));
    if before.time > 0 && after.time - before.time > interval_s * 3 / 2 {
        cached.report_state.gap = Some(Box::new(DataGap { before, after }));
    }
    if let Some(late) = &mut cached.report_state.late_series {
        if late.last_merged + SERIES_TTL_S < now {
            cached.report_state.late_series = None;
        } else if after.time > before.time {
            let value = outcome.row.as_ref().map(|(_, value)| value);
            late.series.append(&outcome.state, value, cached.settings.is_text());
        }
    }
}
