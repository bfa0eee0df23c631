//! Records a plugin's performance data in further modules of the check's agent, and creates those that are missing.
//!
//! The values are committed with the check's result, so its slot also deduplicates them. They are not treated as a report,
//! which would hide that a software agent on the same host has stopped reporting.

use super::auto_create::PendingCreate;
use super::convert::ReportHeader;
use super::lane::Lane;
use super::limits::{self, modules_allowed};
use super::poison::check_result_key;
use crate::agent_cache::CachedAgent;
use crate::lag::bridge_skipped_runs;
use elpis_monitor::plugin::output::{MAX_METRICS, Metric, in_module_unit};
use elpis_monitor::plugin::{METRIC_DESCRIPTION, metric_module_name};
use elpis_monitor::{Context, Module, ModuleId, ModuleType, Reading, normalize_name, process_polled};
use elpis_store::LimitKind;
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

/// Maximum number of checks whose values wait for their modules. Further checks try again with their next result.
const MAX_PENDING_CHECKS: usize = 1_000;
/// Maximum number of checks whose modules are created together. Their modules must fit into one creation batch.
const MAX_CHECKS_PER_BATCH: usize = 50;
/// The number of further modules at which a check gets no new ones.
const MAX_MODULES_PER_CHECK: usize = 4 * MAX_METRICS;

/// The values whose modules do not exist yet, with their slots, by check.
#[derive(Debug, Default)]
pub(super) struct PendingMetrics {
    waiting: BTreeMap<ModuleId, (i64, Vec<Metric>)>,
    /// The entries whose modules are being created.
    requested: Vec<(ModuleId, i64, Vec<Metric>)>,
}

fn new_module(agent: &CachedAgent, check: &Module, metric: &Metric) -> Module {
    let counter = ModuleType::from_name("generic_data_inc").filter(|_| metric.is_counter);
    let module_type = counter.unwrap_or(ModuleType::GENERIC_DATA);
    Module {
        description: METRIC_DESCRIPTION.to_owned(),
        unit: metric.unit.clone(),
        interval_s: check.interval_s,
        ..Module::with_defaults(agent.agent.id, &metric_module_name(&check.name, &metric.label), module_type)
    }
}

/// Removes the values that need a new module if the check has too many, and says so in the note. Labels that contain a
/// process ID or a date would otherwise use up the agent's module limit.
pub(super) fn limit_new_modules(
    agent: &CachedAgent,
    check: &Module,
    metrics: &mut Vec<Metric>,
    note: &mut String,
) {
    if metrics.is_empty() || agent.modules.len() <= MAX_MODULES_PER_CHECK {
        return;
    }
    let prefix = metric_module_name(&check.name, "");
    let names = agent.modules.iter().map(|cached| &cached.settings.name);
    let own: HashSet<String> =
        names.filter(|name| name.starts_with(&prefix)).map(|name| normalize_name(name)).collect();
    let count = metrics.len();
    if own.len() >= MAX_MODULES_PER_CHECK {
        metrics
            .retain(|metric| own.contains(&normalize_name(&metric_module_name(&check.name, &metric.label))));
    }
    if metrics.len() < count {
        *note = format!(
            "{note}{}new performance labels are ignored, because the check already has {} modules; make the \
             plugin's labels constant, and delete the outdated modules",
            if note.is_empty() { "" } else { "; " },
            own.len()
        );
    }
}

impl Lane {
    /// Records the performance data of a check's result. `stretched_s` is the time by which an overload delayed the run.
    pub(super) fn record_metrics(
        &mut self,
        check: ModuleId,
        (slot, stretched_s): (i64, u32),
        mut metrics: Vec<Metric>,
    ) {
        metrics.truncate(MAX_METRICS);
        let missing =
            self.record_in_existing_modules(check, (slot, stretched_s), metrics).unwrap_or_default();
        if !missing.is_empty() && self.pending_metrics.waiting.len() < MAX_PENDING_CHECKS {
            self.pending_metrics.waiting.insert(check, (slot, missing));
        }
    }

    /// Records the values whose modules were just created, and requests the next modules.
    pub(super) fn process_pending_metrics(&mut self) {
        if !self.pending_creates.is_idle() {
            return;
        }
        while self.open_batch.has_room()
            && !self.is_isolating()
            && let Some((check, slot, metrics)) = self.pending_metrics.requested.pop()
        {
            if self
                .record_in_existing_modules(check, (slot, 0), metrics)
                .is_some_and(|missing| !missing.is_empty())
            {
                tracing::warn!(%check, "cannot create the modules for a plugin's performance data");
            }
        }
        while self.pending_metrics.requested.len() < MAX_CHECKS_PER_BATCH
            && let Some((check, (slot, mut metrics))) = self.pending_metrics.waiting.pop_first()
        {
            if let Some(request) = self.create_request_for_metrics(check, slot, &mut metrics) {
                self.pending_creates.add(request);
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
        metrics: &mut Vec<Metric>,
    ) -> Option<PendingCreate> {
        let agent = self.cache.get(self.cache.agent_of(check)?)?;
        let settings = &agent.modules.get(agent.module_index(check)?)?.settings;
        let header = ReportHeader { name: agent.agent.name.clone(), ..ReportHeader::default() };
        let requested = self.pending_metrics.requested.iter();
        let requested = requested.filter(|(other, ..)| agent.module_index(*other).is_some());
        let count = agent.modules.len() + requested.map(|(.., metrics)| metrics.len()).sum::<usize>();
        let allowed = modules_allowed(&self.settings, &header, count);
        if metrics.len() > allowed {
            metrics.truncate(allowed);
            let limit = self.settings.max_modules_per_agent;
            self.intake.record_hit(limits::hit(LimitKind::Modules, limit, &agent.agent, slot));
        }
        (!metrics.is_empty()).then(|| PendingCreate {
            report: check_result_key(check, slot),
            existing_agent: Some(agent.agent.id),
            header,
            modules: metrics.iter().map(|metric| new_module(agent, settings, metric)).collect(),
            is_approved: false,
        })
    }

    /// Returns the values that have no module, or `None` if this lane no longer evaluates the check.
    fn record_in_existing_modules(
        &mut self,
        check: ModuleId,
        (slot, stretched_s): (i64, u32),
        metrics: Vec<Metric>,
    ) -> Option<Vec<Metric>> {
        let id = self.cache.agent_of(check)?;
        if !self.accepts_results(self.cache.get(id)?.shard) {
            return None;
        }
        let agent = self.cache.get_mut(id)?;
        let check = agent.modules.get(agent.module_index(check)?)?.settings.clone();
        let names = agent.modules.iter().map(|cached| normalize_name(&cached.settings.name));
        let indexes: HashMap<String, usize> = names.zip(0..).collect();
        let now_ms = self.server.link.cluster_now_ms();
        let now = now_ms.div_euclid(1000);
        let ctx = Context { now, local_offset_s: self.offset_s, mute: false, settings: &self.settings };
        let mut missing = Vec::new();
        for metric in metrics {
            let Some(&index) = indexes.get(&normalize_name(&metric_module_name(&check.name, &metric.label)))
            else {
                missing.push(metric);
                continue;
            };
            let cached = agent.modules.get_mut(index)?;
            if cached.settings.disabled || !cached.settings.is_reported() || slot <= cached.state.timestamp {
                continue;
            }
            // The next value is due when the check runs again.
            let module =
                Module { interval_s: check.interval_s, cron: check.cron.clone(), ..cached.to_module() };
            let raw = in_module_unit(&module, metric.value, &metric.unit);
            let reading = Reading { time: slot, raw, given_status: None };
            let (confirmed, outcome) = process_polled(&agent.agent, &module, &cached.state, &reading, &ctx);
            if !outcome.late {
                bridge_skipped_runs(
                    &mut cached.state,
                    check.interval_s,
                    stretched_s,
                    self.settings.unknown_interval,
                );
                let batch = &mut self.open_batch.builder;
                for outcome in confirmed.into_iter().chain([outcome]) {
                    self.alerts.apply_outcome(agent, (index, &module), outcome, (&ctx, now_ms), batch);
                }
                batch.record_derived_samples(id);
            }
        }
        Some(missing)
    }
}
