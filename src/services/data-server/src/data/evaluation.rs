//! The stage that holds the state of a lane's agents and modules. The other stages hand it readings, and it adds
//! the resulting samples, events and alerts to the open batch.

use super::alerts::{AggregateResult, Alerts};
use super::environment::Environment;
use super::metrics::PendingMetrics;
use super::resolve::ResolvedReport;
use super::writer::Batches;
use super::{built_in, late_samples};
use crate::agent_cache::{AgentCache, CachedAgent};
use crate::context::InitialAlerting;
use crate::loader::Loader;
use crate::module_copies::ModuleCopies;
use crate::shards::ShardTracker;
use elpis_monitor::alert::{AlertingConfig, Cause};
use elpis_monitor::self_monitoring::Measurement;
use elpis_monitor::{
    Agent, AgentId, Event, EventType, GlobalSettings, GroupId, ModuleId, Severity, Status, process,
};
use elpis_store::{LoadedAgent, ServerKind};
use std::collections::HashMap;
use std::time::Duration;
use tokio::time::Instant;

pub(super) const DAY_S: i64 = 86_400;
/// Maximum time for which timers and rule changes may delay the lane's other work.
const ALERT_TIME_SLICE: Duration = Duration::from_millis(20);

/// Shards that are being released: the sources finish their checks, pending data is committed, and then the
/// release is acknowledged.
#[derive(Debug)]
pub(super) struct Drain {
    pub(super) shards: Vec<u16>,
    pub(super) deadline: Instant,
    /// The number of batches that must be committed before the release, or `None` while sources are still
    /// delivering.
    pub(super) required_batches: Option<u64>,
}

pub(super) struct Evaluation {
    pub(super) env: Environment,
    pub(super) shards: ShardTracker,
    pub(super) drains: Vec<Drain>,
    pub(super) cache: AgentCache,
    pub(super) agent_ids: HashMap<String, AgentId>,
    pub(super) module_copies: ModuleCopies,
    pub(super) pending_metrics: PendingMetrics,
    pub(super) alerts: Alerts,
    pub(super) batches: Batches,
}

impl Evaluation {
    pub(super) fn new(env: Environment, alerting: InitialAlerting, batches: Batches) -> Evaluation {
        Evaluation {
            alerts: Alerts::new(alerting, &env.context(env.now())),
            env,
            shards: ShardTracker::default(),
            drains: Vec::new(),
            cache: AgentCache::default(),
            agent_ids: HashMap::new(),
            module_copies: ModuleCopies::default(),
            pending_metrics: PendingMetrics::default(),
            batches,
        }
    }

    pub(super) fn agent_named(&self, name: &str) -> Option<&CachedAgent> {
        self.cache.get(*self.agent_ids.get(name)?)
    }

    /// Returns whether check results for this shard are still accepted.
    pub(super) fn accepts_results(&self, shard: u16) -> bool {
        let drains = || {
            self.drains.iter().any(|drain| drain.required_batches.is_none() && drain.shards.contains(&shard))
        };
        self.shards.is_active(shard) || drains()
    }

    pub(super) fn cache_agent(&mut self, loaded: LoadedAgent) {
        let (id, (ctx, now_ms)) = (loaded.agent.id, self.env.current_context());
        // The database treats names that differ only in trailing spaces as equal.
        self.agent_ids.insert(loaded.agent.name.trim_end().to_owned(), id);
        self.alerts.load_agent(&mut self.cache, loaded, (&ctx, now_ms), &mut self.batches.open.builder);
        if let Some(agent) = self.cache.get_mut(id) {
            super::clock::rewind_agent(agent, ctx.now, &mut self.batches.open.builder);
        }
    }

    pub(super) fn evaluate_values(
        &mut self,
        resolved: ResolvedReport,
        received: i64,
        measurements: Option<&[Measurement]>,
        is_from_agent: bool,
    ) {
        let ResolvedReport { agent: id, time, mut values, update, attachments, .. } = resolved;
        let (ctx, now_ms) = self.env.current_context();
        let Some(agent) = self.cache.get_mut(id) else { return };
        let (batch, now) = (&mut self.batches.open.builder, ctx.now);
        if is_from_agent && let Some(event) = agent.record_report(&ctx) {
            batch.add_event(event);
        }
        let observations = measurements.map(|all| built_in::observations(agent, all, time, &mut values));
        let mut rejected = 0;
        if let Some(safe) = agent.safe_mode_module {
            // Evaluate the safe-mode module first, because its status determines whether the others are
            // evaluated.
            values.sort_by_key(|(module, _)| *module != safe);
        }
        for (module, reading) in values {
            let Some(index) = agent.module_index(module) else { continue };
            // A trap rule does not repeat its updates, so safe mode must not drop them.
            if is_from_agent && agent.safe_mode_trigger().is_some_and(|safe| safe != module) {
                continue;
            }
            self.alerts.restore_module(agent, index, now, batch);
            let Some(cached) = agent.modules.get(index) else { continue };
            let module = self.module_copies.get(cached);
            let mut outcome = match observations.as_ref().and_then(|all| all.get(&module.id)) {
                Some((observed, note)) => {
                    observed.apply(note, (&agent.agent, module, &cached.state), reading.time, &ctx)
                }
                None => process(&agent.agent, module, &cached.state, &reading, &ctx),
            };
            if agent.is_covered_by_recovery_event(&cached.state, &outcome, now) {
                outcome.events.clear();
            }
            let Some(cached) = agent.modules.get_mut(index) else { continue };
            let why = if outcome.late {
                late_samples::merge_late_sample(&agent.agent, cached, &reading, &ctx, batch)
            } else {
                outcome.rejection.clone()
            };
            if let Some(why) = why {
                rejected += 1;
                // Raise at most one event per day. The module's page always shows the error.
                if now - cached.report_state.last_rejection_event > DAY_S {
                    cached.report_state.last_rejection_event = now;
                    let text = format!("a value was rejected: {why}");
                    let event = error_event(Some(&agent.agent), Some(module.id), &module.name, &text, now);
                    batch.add_event(event);
                }
            }
            if outcome.late {
                agent.last_samples.record(module, &cached.state);
                // A late reading of a counter can correct the current value.
                if cached.state.data != outcome.state.data {
                    self.alerts.on_state_change(agent, index, Cause::Recheck, (&ctx, now_ms), batch);
                }
                continue;
            }
            if outcome.state.utimestamp == now {
                cached.report_state.lag_s = crate::lag::clamp_lag(now - received);
            }
            late_samples::track_sample(&agent.agent, cached, &outcome, now, batch);
            self.alerts.apply_outcome(agent, (index, module), outcome, (&ctx, now_ms), batch);
        }
        if rejected > 0 {
            self.env.server.link.progress().add_rejected(rejected);
        }
        batch.record_contact(id, ServerKind::Data, None);
        batch.update_agent(update);
        batch.add_reported_texts(attachments.log_lines, attachments.inventory);
        tracing::trace!(agent = %agent.agent.name, time, "report processed");
    }

    pub(super) fn apply_settings(&mut self, settings: GlobalSettings) {
        // These settings determine when the value of an asynchronous module expires.
        let expiry = |settings: &GlobalSettings| (settings.unknown_interval, settings.async_recovery);
        if expiry(&settings) != expiry(&self.env.settings) {
            self.alerts.recheck_all(&self.cache);
        }
        self.env.settings = settings;
    }

    pub(super) fn apply_alerting(&mut self, alerting: AlertingConfig) {
        self.alerts.configure(alerting, &self.cache, &self.env.current_context().0);
    }

    pub(super) fn apply_aggregates(&mut self, results: Vec<AggregateResult>) {
        let (ctx, now_ms) = self.env.current_context();
        let (is_active, batch) = (|shard| self.shards.is_active(shard), &mut self.batches.open.builder);
        self.alerts.apply_aggregates(&mut self.cache, results, is_active, (&ctx, now_ms), batch);
    }

    /// Returns whether [`Evaluation::evaluate_alerts`] would evaluate a module now.
    pub(super) fn has_alerts_to_evaluate(&self, is_isolating: bool) -> bool {
        let now = self.env.now();
        self.batches.open.has_room() && !is_isolating && !self.env.is_stopping() && self.alerts.has_work(now)
    }

    /// Evaluates modules whose timers are due or whose rules or settings have changed, and requests aggregates.
    pub(super) fn evaluate_alerts(&mut self, loader: &Loader, is_isolating: bool) {
        let now_ms = self.env.now_ms();
        if self.has_alerts_to_evaluate(is_isolating) {
            let now = now_ms.div_euclid(1000);
            let ctx = self.env.context(now);
            let (shards, deadline) = (&self.shards, Instant::now() + ALERT_TIME_SLICE);
            while self.alerts.has_work(now) && self.batches.open.has_room() && Instant::now() < deadline {
                let (is_active, batch) = (|shard| shards.is_active(shard), &mut self.batches.open.builder);
                self.alerts.evaluate_next(&mut self.cache, is_active, (&ctx, now_ms), batch);
            }
        }
        let batches = (self.batches.so_far(), self.batches.committed);
        if let Some(requests) = self.alerts.aggregates.next_read(batches, now_ms) {
            loader.load_aggregates(requests, now_ms.div_euclid(1000), elpis_store::zone(&self.env.settings));
        }
        if self.alerts.aggregates.is_waiting_for(self.batches.open_number()) {
            self.batches.open.commit_soon();
        }
    }
}

/// Builds an error event about input that could not be processed. `module` is the module's name and may be
/// empty.
pub(super) fn error_event(
    agent: Option<&Agent>,
    id: Option<ModuleId>,
    module: &str,
    text: &str,
    now: i64,
) -> Event {
    let module = if module.is_empty() { String::new() } else { format!("Module '{module}': ") };
    Event {
        agent: agent.map_or(AgentId(0), |agent| agent.id),
        module: id.unwrap_or(ModuleId(0)),
        group: agent.map_or(GroupId(0), |agent| agent.group),
        event_type: EventType::Error,
        severity: Severity::Maintenance,
        text: format!("{module}{text}"),
        utimestamp: now,
        validated: false,
        validates_earlier: false,
        data: String::new(),
        status: Status::NotInit,
    }
}
