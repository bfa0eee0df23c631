//! Merges late samples into a module's stored time series, which is read once and cached while late samples
//! keep arriving.

use super::evaluation::Evaluation;
use super::resolve::ResolvedReport;
use crate::agent_cache::{CachedModule, CachedSeries, SERIES_TTL_S};
use crate::batch::BatchBuilder;
use elpis_availability::recording::{LateSample, extend_late_status};
use elpis_monitor::{
    AcceptedSample, Agent, AgentId, Context, ModuleId, Outcome, Reading, RecentSeries, StoredSeries, Value,
};
use std::collections::{HashMap, HashSet};

/// Returns the modules whose stored series this report's late samples need but the cache lacks, each with
/// the required start time. Numeric modules are in the first list and text modules in the second.
pub(super) fn series_to_load(eval: &Evaluation, resolved: &ResolvedReport) -> [Vec<(ModuleId, i64)>; 2] {
    let mut needed: [Vec<(ModuleId, i64)>; 2] = Default::default();
    let Some(cached) = eval.cache.get(resolved.agent) else { return needed };
    let (mut oldest, mut listed) = (HashMap::new(), HashSet::new());
    for (module, reading) in &resolved.values {
        let Some(cached) = cached.module_index(*module).and_then(|index| cached.modules.get(index)) else {
            continue;
        };
        let is_late = reading.time < AcceptedSample::newest(&cached.state).time.max(cached.state.timestamp);
        let is_covered =
            cached.report_state.late_series.as_ref().is_some_and(|cached| cached.series.covers(reading.time));
        if !is_late || !cached.settings.history_data || eval.env.settings.lifo {
            continue;
        }
        // Values are sorted by time, so a module's first value is its oldest.
        let since = *oldest.entry(*module).or_insert(reading.time);
        if !is_covered && listed.insert(*module) {
            needed[usize::from(cached.settings.is_text())].push((*module, since));
        }
    }
    needed
}

/// Caches the series that were loaded from the database.
pub(super) fn cache_series(
    eval: &mut Evaluation,
    agent: AgentId,
    needed: Vec<(ModuleId, i64)>,
    mut stored: HashMap<ModuleId, StoredSeries>,
) {
    let now = eval.env.now();
    let Some(agent) = eval.cache.get_mut(agent) else { return };
    for (module, since) in needed {
        let Some(index) = agent.module_index(module) else { continue };
        let (Some(cached), Some(mut stored)) = (agent.modules.get_mut(index), stored.remove(&module)) else {
            continue;
        };
        if stored.marks.is_empty() {
            stored.marks = cached.report_state.gaps.last_gap().to_vec();
        }
        let series = RecentSeries::new(&cached.state, since, stored);
        cached.report_state.late_series =
            Some(Box::new(CachedSeries { series, last_merged: now, last_status: None, long_gap_end: 0 }));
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
    let Some(late) = cached.report_state.late_series.as_mut().filter(|late| late.series.covers(reading.time))
    else {
        return store_unmerged(agent, cached, reading, batch).err();
    };
    late.last_merged = ctx.now;
    let joined = match late.series.insert_late(&module, &reading.raw, reading.time) {
        Ok(joined) => joined,
        Err(why) => return Some(why),
    };
    let counter_value = match joined.value {
        Some(Value::Number(number)) => Some(number),
        _ => None,
    };
    let sample = LateSample { reading, counter_value, gap: joined.gap };
    if let Some(evaluated) = sample.evaluate(agent, &module, &cached.state, ctx) {
        let row = extend_late_status(late.last_status.as_ref(), evaluated);
        let (valid, status) = late.last_status.insert(row);
        batch.status_history.add_late_status(cached.id, valid, *status);
    }
    if module.history_data && counter_value.is_some() {
        batch
            .sample_counts
            .count(joined.rows.iter().any(|(at, value)| at.0 == reading.time && value.is_some()));
    }
    if let Some(outcome) = joined.correct_state(agent, &module, &cached.state, ctx) {
        cached.state = batch.add_correction(agent, &module, outcome);
    }
    batch.add_late_rows(cached.id, joined.rows);
    batch.add_marks(cached.id, joined.marks);
    batch.add_sample(cached.id, joined.value.map(|value| (reading.time, value)));
    None
}

/// Stores a late sample whose neighbours have not been read, even if its row may be redundant.
fn store_unmerged(
    agent: &Agent,
    cached: &mut CachedModule,
    reading: &Reading,
    batch: &mut BatchBuilder,
) -> Result<(), String> {
    let module = cached.to_module();
    let value = RecentSeries::default().insert_late(&module, &reading.raw, reading.time)?.value;
    let value = value.ok_or("it is older than the latest reading, and the reading before it is not known")?;
    let sample = Some((reading.time, value));
    let row = sample.clone().filter(|_| module.history_data);
    let is_last_row = row.is_some() && reading.time >= cached.state.last_try;
    let mut state = batch.add_outcome(
        agent,
        &module,
        Outcome { state: cached.state.clone(), sample, row, ..Outcome::default() },
    );
    if is_last_row {
        // The newest sample was unchanged, and now needs a row to end the late value.
        let number = state.data.parse().ok().filter(|_| !module.is_text());
        let row =
            Some((state.timestamp, number.map_or_else(|| Value::Text(state.data.clone()), Value::Number)));
        state.last_try = state.timestamp;
        cached.state = batch.add_outcome(
            agent,
            &module,
            Outcome { state, row, state_row_changed: true, ..Outcome::default() },
        );
    }
    Ok(())
}

/// Marks the samples around a gap, which late samples may fill later, and keeps a cached series up to date.
pub(super) fn track_sample(
    agent: &Agent,
    cached: &mut CachedModule,
    outcome: &Outcome,
    now: i64,
    batch: &mut BatchBuilder,
) {
    let marks = cached.report_state.gaps.track(agent, &cached.settings, &cached.state, outcome);
    if let Some(late) = &mut cached.report_state.late_series {
        let is_newer =
            AcceptedSample::newest(&outcome.state).time > AcceptedSample::newest(&cached.state).time;
        // Only the database knows the ordinal of a further row in the same second.
        if late.last_merged + SERIES_TTL_S < now || (!is_newer && outcome.row.is_some()) {
            cached.report_state.late_series = None;
        } else if is_newer {
            late.series.append(outcome, &marks);
        }
    }
    batch.add_marks(cached.id, marks);
}
