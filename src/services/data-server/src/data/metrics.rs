//! Records a check's further values in other modules of its agent, and creates those that are missing: a plugin's
//! performance data, an exporter's series, and the duration and output of a push check's job.
//!
//! The values are committed with the check's result, so its slot also deduplicates them. They are not treated as a report,
//! which would hide that a software agent on the same host has stopped reporting.

mod room;

use super::auto_create::{PendingCreate, PendingCreates};
use super::convert::ReportHeader;
use super::evaluation::Evaluation;
use super::late_samples::track_sample;
use super::limits::{self, modules_allowed};
use super::poison::check_result_key;
use crate::agent_cache::CachedAgent;
use crate::lag::bridge_skipped_runs;
use elpis_monitor::check::metrics::{
    MAX_VALUES, Presence, Series, record_series, record_unmet_series, series_module,
};
use elpis_monitor::check::push;
use elpis_monitor::plugin::output::{CheckDetails, MAX_METRICS, Metric, in_module_unit};
use elpis_monitor::plugin::{METRIC_DESCRIPTION, metric_module_name};
use elpis_monitor::{Module, ModuleId, ModuleType, Reading, normalize_name, process_polled};
use elpis_store::LimitKind;
pub(super) use room::limit_new_modules;
use std::borrow::Cow;
use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet, HashMap};

/// Maximum number of checks whose values wait for their modules. Further checks try again with their next result.
const MAX_PENDING_CHECKS: usize = 1_000;
/// Once this many modules are requested, further checks wait. All must fit into one creation batch.
const MAX_MODULES_PER_BATCH: usize = 250;

/// A value for a further module of a check.
#[derive(Debug)]
pub(super) enum FurtherValue {
    Plugin(Metric),
    Series(Series),
    /// A label and a value.
    Push(&'static str, String),
}

impl FurtherValue {
    /// Returns the values in a check's result.
    pub(super) fn all(details: CheckDetails) -> Vec<FurtherValue> {
        let metrics = details.metrics.into_iter().take(MAX_METRICS).map(FurtherValue::Plugin);
        // As many unmet series may follow those with a value.
        metrics.chain(details.series.into_iter().take(2 * MAX_VALUES).map(FurtherValue::Series)).collect()
    }

    fn label(&self) -> &str {
        match self {
            FurtherValue::Plugin(metric) => &metric.label,
            FurtherValue::Series(series) => &series.name,
            FurtherValue::Push(label, _) => label,
        }
    }

    /// Returns whether the value justifies a new module. Exporters list many series that never have a value.
    fn is_defined(&self) -> bool {
        !matches!(self, FurtherValue::Series(Series { value: Some(value), .. }) if !value.is_finite())
    }

    fn new_module(&self, agent: &CachedAgent, check: &Module) -> Module {
        let mut module = match self {
            FurtherValue::Plugin(metric) => {
                let counter = ModuleType::from_name("generic_data_inc").filter(|_| metric.is_counter);
                let name = metric_module_name(&check.name, &metric.label);
                Module {
                    description: METRIC_DESCRIPTION.to_owned(),
                    unit: metric.unit.clone(),
                    ..Module::with_defaults(check.agent, &name, counter.unwrap_or(ModuleType::GENERIC_DATA))
                }
            }
            FurtherValue::Series(series) => series_module(check, series),
            FurtherValue::Push(label, _) => push::further_module(check, label),
        };
        module.assign_tags(&check.tags().assigned.without_alerts());
        Module { agent: agent.agent.id, interval_s: check.interval_s, ..module }
    }
}

/// The values whose modules do not exist yet, with their slots, by check.
#[derive(Debug, Default)]
pub(super) struct PendingMetrics {
    waiting: BTreeMap<ModuleId, (i64, Vec<FurtherValue>)>,
    /// The entries whose modules are being created.
    requested: Vec<(ModuleId, i64, Vec<FurtherValue>)>,
}

impl Evaluation {
    /// Records the further values of a check's result. `stretched_s` is the time by which an overload delayed the run.
    pub(super) fn record_metrics(
        &mut self,
        check: ModuleId,
        (slot, stretched_s): (i64, u32),
        metrics: Vec<FurtherValue>,
    ) {
        if metrics.is_empty() {
            return;
        }
        let missing =
            self.record_in_existing_modules(check, (slot, stretched_s), metrics).unwrap_or_default();
        if !missing.is_empty() && self.pending_metrics.waiting.len() < MAX_PENDING_CHECKS {
            // A job's earlier call may have had a value that this one lacks.
            let (at, waiting) = self.pending_metrics.waiting.entry(check).or_default();
            waiting.retain(|old| {
                matches!(old, FurtherValue::Push(..)) && missing.iter().all(|new| new.label() != old.label())
            });
            waiting.extend(missing);
            *at = slot;
        }
    }

    /// Records the values whose modules were just created, and requests the next modules.
    pub(super) fn process_pending_metrics(&mut self, creates: &mut PendingCreates, is_isolating: bool) {
        if !creates.is_idle() {
            return;
        }
        while self.batches.open.has_room()
            && !is_isolating
            && let Some((check, slot, metrics)) = self.pending_metrics.requested.pop()
        {
            if self
                .record_in_existing_modules(check, (slot, 0), metrics)
                .is_some_and(|missing| !missing.is_empty())
            {
                tracing::warn!(%check, "cannot create the modules for a check's further values");
            }
        }
        while self.pending_metrics.requested.iter().map(|(.., values)| values.len()).sum::<usize>()
            < MAX_MODULES_PER_BATCH
            && let Some((check, (slot, mut metrics))) = self.pending_metrics.waiting.pop_first()
        {
            if let Some(request) = self.create_request_for_metrics(check, slot, &mut metrics) {
                creates.add(request);
                self.pending_metrics.requested.push((check, slot, metrics));
            }
        }
    }

    /// Returns the shards that have values waiting for their modules.
    pub(super) fn shards_with_pending_metrics(&self) -> BTreeSet<u16> {
        let PendingMetrics { waiting, requested } = &self.pending_metrics;
        let checks = waiting.keys().chain(requested.iter().map(|(check, ..)| check));
        checks.filter_map(|check| Some(self.cache.get(self.cache.agent_of(*check)?)?.shard)).collect()
    }

    /// Returns the request for the values' modules. Removes the values that exceed the agent's module limit.
    fn create_request_for_metrics(
        &self,
        check: ModuleId,
        slot: i64,
        metrics: &mut Vec<FurtherValue>,
    ) -> Option<PendingCreate> {
        let agent = self.cache.get(self.cache.agent_of(check)?)?;
        let settings = &agent.modules.get(agent.module_index(check)?)?.settings;
        let header = ReportHeader { name: agent.agent.name.clone(), ..ReportHeader::default() };
        let requested = self.pending_metrics.requested.iter();
        let requested = requested.filter(|(other, ..)| agent.module_index(*other).is_some());
        let count = agent.modules.len() + requested.map(|(.., metrics)| metrics.len()).sum::<usize>();
        let free = modules_allowed(&self.env.settings, &header, count);
        let series = metrics.iter().filter(|value| matches!(value, FurtherValue::Series(_))).count();
        let replaced = room::series_to_replace(agent, settings, series, free);
        let allowed = free.saturating_add(replaced.len());
        if metrics.len() > allowed {
            metrics.truncate(allowed);
            let limit = self.env.settings.max_modules_per_agent;
            self.env.intake.record_hit(limits::hit(LimitKind::Modules, limit, &agent.agent, slot));
        }
        (!metrics.is_empty()).then(|| PendingCreate {
            report: check_result_key(check, slot),
            existing_agent: Some(agent.agent.id),
            header,
            modules: metrics.iter().map(|value| value.new_module(agent, settings)).collect(),
            replaced,
            is_approved: false,
            site: String::new(),
        })
    }

    /// Returns the values that have no module, or `None` if this lane no longer evaluates the check.
    fn record_in_existing_modules(
        &mut self,
        check: ModuleId,
        (slot, stretched_s): (i64, u32),
        metrics: Vec<FurtherValue>,
    ) -> Option<Vec<FurtherValue>> {
        let id = self.cache.agent_of(check)?;
        if !self.accepts_results(self.cache.get(id)?.shard) {
            return None;
        }
        let agent = self.cache.get_mut(id)?;
        let check = agent.modules.get(agent.module_index(check)?)?.settings.clone();
        let labels = metrics.iter().map(FurtherValue::label);
        let indexes = find_modules(&agent.modules, |cached| &cached.settings.name, &check.name, labels);
        let (ctx, now_ms) = self.env.current_context();
        let mut missing = Vec::new();
        for (metric, index) in metrics.into_iter().zip(indexes) {
            let Some(index) = index else {
                missing.extend(Some(metric).filter(FurtherValue::is_defined));
                continue;
            };
            let cached = agent.modules.get_mut(index)?;
            // A job may call several times in a second, and through nodes that deliver out of order.
            let is_recorded = slot <= cached.state.timestamp && !check.is_push();
            if cached.settings.disabled || !cached.settings.is_reported() || is_recorded {
                continue;
            }
            if let FurtherValue::Series(series) = &metric {
                cached.report_state.is_short_lived = series.traits.is_short_lived;
            }
            // The next value is due when the check runs again.
            let mut module = Cow::Borrowed(self.module_copies.get(cached));
            if module.interval_s != check.interval_s || !module.cron.bytes().eq(check.cron.bytes()) {
                let copy = module.to_mut();
                (copy.interval_s, copy.cron) = (check.interval_s, check.cron.clone());
            }
            let module = &*module;
            let process = |raw| {
                let reading = Reading { time: slot.max(cached.state.timestamp), raw, given_status: None };
                process_polled(&agent.agent, module, &cached.state, &reading, &ctx)
            };
            let (confirmed, outcome) = match metric {
                FurtherValue::Plugin(metric) => process(in_module_unit(module, metric.value, &metric.unit)),
                FurtherValue::Push(_, raw) => process(raw),
                FurtherValue::Series(Series { value: Some(value), traits, .. }) => {
                    let has_open_alert = agent.alerts.open_since(cached.id).is_some();
                    let presence = Presence {
                        value,
                        members: traits.members,
                        has_lazy_members: traits.has_lazy_members,
                        has_open_alert,
                    };
                    let subject = (&agent.agent, module, &cached.state);
                    let outcome = match traits.is_unmet {
                        true => record_unmet_series(presence, subject, slot, &ctx),
                        false => Some(record_series(presence, subject, slot, &ctx)),
                    };
                    let Some(outcome) = outcome else {
                        cached.state.utimestamp = ctx.now;
                        continue;
                    };
                    (None, outcome)
                }
                // A rate needs another scrape. Its series still exists, so it must not time out.
                FurtherValue::Series(_) => {
                    cached.state.utimestamp = ctx.now;
                    continue;
                }
            };
            if !outcome.late {
                let unknown_interval = self.env.settings.unknown_interval;
                bridge_skipped_runs(&mut cached.state, check.interval_s, stretched_s, unknown_interval);
                let batch = &mut self.batches.open.builder;
                for outcome in confirmed.into_iter().chain([outcome]) {
                    // Only a poller's results can arrive late, and then fill a gap.
                    if let Some(cached) = agent.modules.get_mut(index).filter(|_| !agent.site.is_empty()) {
                        track_sample(&agent.agent, cached, &outcome, ctx.now, batch);
                    }
                    self.alerts.apply_outcome(agent, (index, module), outcome, (&ctx, now_ms), batch);
                }
                batch.record_derived_samples(id);
            }
        }
        Some(missing)
    }
}

/// Returns the further values of a late result, for the modules that have had a value since.
pub(super) fn late_readings(
    agent: &CachedAgent,
    check: &Module,
    details: &CheckDetails,
    slot: i64,
) -> Vec<(ModuleId, Reading)> {
    let values = FurtherValue::all(details.clone());
    let labels = values.iter().map(FurtherValue::label);
    let indexes = find_modules(&agent.modules, |cached| &cached.settings.name, &check.name, labels);
    let reading = |(value, index): (FurtherValue, Option<usize>)| {
        let cached = agent.modules.get(index?)?;
        let raw = match value {
            FurtherValue::Plugin(metric) => in_module_unit(&cached.settings, metric.value, &metric.unit),
            FurtherValue::Series(Series { value: Some(value), traits, .. })
                if value.is_finite() && !traits.is_unmet =>
            {
                value.to_string()
            }
            FurtherValue::Series(_) | FurtherValue::Push(..) => return None,
        };
        let is_late =
            !cached.settings.disabled && cached.settings.is_reported() && slot < cached.state.timestamp;
        is_late.then_some((cached.id, Reading { time: slot, raw, given_status: None }))
    };
    values.into_iter().zip(indexes).filter_map(reading).collect()
}

/// Returns the index of each label's module. Names ignore case, but nearly all match exactly, and most in the order in which
/// their modules were created. Both are far cheaper to find.
fn find_modules<'a, M>(
    modules: &'a [M],
    name_of: impl Fn(&'a M) -> &'a str,
    check: &str,
    labels: impl Iterator<Item = &'a str>,
) -> Vec<Option<usize>> {
    let prefix = metric_module_name(check, "");
    let (names, label_of) =
        (|| modules.iter().map(&name_of), |module: &'a M| name_of(module).strip_prefix(&prefix));
    let exact = LazyCell::new(|| {
        let labels = modules.iter().zip(0..).filter_map(|(module, index)| Some((label_of(module)?, index)));
        labels.collect::<foldhash::HashMap<_, usize>>()
    });
    let normalized = LazyCell::new(|| names().map(normalize_name).zip(0..).collect::<HashMap<_, usize>>());
    let find_normalized = |label| normalized.get(&normalize_name(&metric_module_name(check, label))).copied();
    let mut next = modules.iter().position(|module| label_of(module).is_some()).unwrap_or(0);
    let find = |label| {
        let index = match modules.get(next).and_then(label_of) == Some(label) {
            true => next,
            false => exact.get(label).copied().or_else(|| find_normalized(label))?,
        };
        next = index + 1;
        Some(index)
    };
    labels.map(find).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_label_finds_its_module_in_any_case() {
        let names = ["Web", "Web: time", "WEB: Size", "Mail: queue"];
        let found = find_modules(&names, |name| name, "Web", ["time", "size", "TIME", "queue"].into_iter());
        assert_eq!(found, [Some(1), Some(2), Some(1), None]);
    }
}
