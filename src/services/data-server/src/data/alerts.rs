//! Connects a lane's modules to the alert [`Evaluator`]. Every change of a module's state, settings or rules
//! triggers an evaluation, whose result is written in the same batch as the change. Nothing here performs I/O.

mod aggregates;
mod dismissal;
mod imported;
mod safe_mode;
mod sites;
#[cfg(test)]
mod tests;

pub(crate) use aggregates::{AggregateRequests, AggregateResult};

use crate::agent_cache::{AgentCache, ApplicableRules, CachedAgent, CachedModule};
use crate::batch::BatchBuilder;
use crate::context::InitialAlerting;
use crate::problems;
use crate::unknown_detection::UnknownFindings;
use aggregates::AggregateQueue;
use elpis_availability::recording::changes_for_sample;
use elpis_monitor::alert::{AlertingConfig, CascadeNode, Cause, Evaluator, Output, Subject};
use elpis_monitor::check::device_outage::{Sibling, Siblings};
use elpis_monitor::check::http::outage::{find_outage, is_availability};
use elpis_monitor::missing_data::InheritedGaps;
use elpis_monitor::{AgentId, Context, Module, ModuleId, Outcome, reevaluate_thresholds};
use elpis_store::{AgentUpdate, LoadedAgent, NewNotification, zone};
use std::collections::{BTreeSet, HashMap};
use std::num::NonZeroU64;

/// The context of an evaluation, and the cluster time in Unix milliseconds.
pub(super) type EvalContext<'a> = (&'a Context<'a>, i64);

#[derive(Debug)]
struct CachedSiblings<'a>(&'a [CachedModule]);

impl Siblings for CachedSiblings<'_> {
    fn all(&self) -> Box<dyn Iterator<Item = Sibling<'_>> + '_> {
        Box::new(self.0.iter().map(|one| Sibling { id: one.id, module: &one.settings, state: &one.state }))
    }
}

/// The alerting state of one lane.
#[derive(Debug)]
pub(super) struct Alerts {
    evaluator: Evaluator,
    /// Incremented when the rules change, which invalidates each module's cached list of rules.
    generation: NonZeroU64,
    /// Agents whose modules must all be evaluated.
    changed_agents: BTreeSet<AgentId>,
    /// Agents that must be evaluated after a rule change, which affects every agent. They have the lowest
    /// priority.
    unchecked_agents: Vec<AgentId>,
    /// The agent being evaluated, and the id of its next module.
    cursor: Option<(AgentId, ModuleId)>,
    pub(super) aggregates: AggregateQueue,
    /// Agents whose checks were paused or resumed. Their sources must be notified.
    pub(super) changed_checks: BTreeSet<AgentId>,
    /// See [`AlertingConfig::has_waiting_imports`].
    has_waiting_imports: bool,
    inherited_gaps: InheritedGaps,
    sites: sites::SiteHolds,
    /// Output buffer, reused between evaluations.
    output: Output,
}

impl Alerts {
    pub(super) fn new((alerting, cascade): InitialAlerting, ctx: &Context<'_>) -> Alerts {
        let (mut evaluator, has_waiting_imports) = (Evaluator::default(), alerting.has_waiting_imports);
        let inherited_gaps = alerting.inherited_gaps;
        evaluator.configure(alerting, ctx, &zone(ctx.settings));
        evaluator.set_cascade(cascade, ctx.now);
        Alerts {
            evaluator,
            generation: NonZeroU64::MIN,
            changed_agents: BTreeSet::new(),
            unchecked_agents: Vec::new(),
            cursor: None,
            aggregates: AggregateQueue::default(),
            changed_checks: BTreeSet::new(),
            has_waiting_imports,
            inherited_gaps,
            sites: sites::SiteHolds::default(),
            output: Output::default(),
        }
    }

    /// Returns whether an update from a version before 0.5.0 has not ended yet.
    pub(super) fn has_older_nodes(&self) -> bool {
        self.inherited_gaps == InheritedGaps::DURING_UPDATE
    }

    /// Applies changed rules, channels or downtimes.
    pub(super) fn configure(&mut self, alerting: AlertingConfig, cache: &AgentCache, ctx: &Context<'_>) {
        let AlertingConfig { revision, rules, downtimes, .. } = &alerting;
        tracing::info!(revision, rules = rules.len(), downtimes = downtimes.len(), "alert rules loaded");
        self.inherited_gaps = alerting.inherited_gaps;
        let was_waiting = std::mem::replace(&mut self.has_waiting_imports, alerting.has_waiting_imports);
        if self.evaluator.configure(alerting, ctx, &zone(ctx.settings))
            || was_waiting != self.has_waiting_imports
        {
            self.generation = self.generation.saturating_add(1);
            self.recheck_all(cache);
        }
    }

    /// Schedules all modules for re-evaluation, after a change that may affect any of them.
    pub(super) fn recheck_all(&mut self, cache: &AgentCache) {
        self.unchecked_agents = cache.agents().map(|cached| cached.agent.id).collect();
    }

    pub(super) fn set_cascade(&mut self, cascade: HashMap<AgentId, CascadeNode>, now: i64) {
        self.evaluator.set_cascade(cascade, now);
    }

    /// Advances the evaluator's clock. Called once per second.
    pub(super) fn tick(&mut self, ctx: &Context<'_>) {
        self.evaluator.tick(ctx, &zone(ctx.settings));
    }

    /// Caches an agent that was read from the database after a takeover or an operator's change, and
    /// schedules its evaluation.
    pub(super) fn load_agent(
        &mut self,
        cache: &mut AgentCache,
        mut loaded: LoadedAgent,
        eval: EvalContext<'_>,
        batch: &mut BatchBuilder,
    ) {
        let (id, ctx) = (loaded.agent.id, eval.0);
        let dismissed = std::mem::take(&mut loaded.alerts.dismissed);
        let changes = cache.upsert(loaded, ctx);
        let Some(agent) = cache.get_mut(id) else { return };
        for request in dismissed {
            self.apply_dismissal(agent, request, eval, batch);
        }
        for before in &changes.changed_thresholds {
            let Some(index) = agent.module_index(before.id) else { continue };
            let Some(cached) = agent.modules.get_mut(index) else { continue };
            let module = cached.to_module();
            if let Some(outcome) = reevaluate_thresholds(&agent.agent, before, &module, &cached.state, ctx) {
                let cause =
                    if outcome.status_change.is_some() { Cause::ThresholdChange } else { Cause::Recheck };
                cached.state = batch.add_outcome(&agent.agent, &module, outcome);
                self.evaluate(agent, index, cause, eval, batch);
            }
        }
        self.apply_safe_mode(agent, ctx.now, batch);
        self.changed_agents.insert(id);
    }

    /// Applies a sample's outcome to the module's state and evaluates the module's alerts.
    pub(super) fn apply_outcome(
        &mut self,
        agent: &mut CachedAgent,
        (index, module): (usize, &Module),
        mut outcome: Outcome,
        eval: EvalContext<'_>,
        batch: &mut BatchBuilder,
    ) {
        let Some(cached) = agent.modules.get_mut(index) else { return };
        let subject = (module.id, elpis_monitor::effective_interval(&agent.agent, module));
        self.inherited_gaps.end_if_changed(subject, &cached.state, &mut outcome.state, eval.0.now);
        let (cause, has_changed) = (Cause::from_outcome(&outcome, None), outcome.status_change.is_some());
        let before = std::mem::replace(&mut cached.state, batch.add_outcome(&agent.agent, module, outcome));
        let changes = changes_for_sample(&agent.agent, module, (&before, &cached.state), eval.0);
        for (at, status) in &changes {
            batch.status_history.set_status(module.id, *at, *status);
        }
        let (now, changed_at) = (eval.0.now, changes.last().map(|(at, _)| *at));
        match [&before, &cached.state].map(|state| elpis_monitor::alert::is_in_maintenance(module, state)) {
            [was, true] if !was || has_changed || changed_at.is_some() => {
                batch.status_history.set_maintenance(module.id, changed_at.unwrap_or(now), now);
            }
            [true, false] if changed_at.is_none() => {
                batch.status_history.set_status(module.id, now, cached.state.status);
            }
            _ => {}
        }
        agent.last_samples.record(module, &cached.state);
        match cause {
            Some(Cause::Sample { .. }) => {
                let previous = (before.utimestamp > 0).then_some(before.data.as_str());
                self.evaluate(agent, index, Cause::Sample { previous }, eval, batch);
            }
            Some(cause) => self.evaluate(agent, index, cause, eval, batch),
            // The first own failure of a module that was already unknown changes no status.
            None if before.is_imported() => self.evaluate(agent, index, Cause::NoData, eval, batch),
            None => self.track_problem(agent, index, false, eval.0.now, batch),
        }
        if has_changed {
            self.recheck_dependents(agent, index);
        }
        if has_changed && agent.safe_mode_module == Some(module.id) {
            self.apply_safe_mode(agent, eval.0.now, batch);
        }
    }

    /// Evaluates a module whose state has changed without a new sample.
    pub(super) fn on_state_change(
        &mut self,
        agent: &mut CachedAgent,
        index: usize,
        cause: Cause<'_>,
        eval: EvalContext<'_>,
        batch: &mut BatchBuilder,
    ) {
        self.evaluate(agent, index, cause, eval, batch);
        self.recheck_dependents(agent, index);
        if agent.safe_mode_module.is_some()
            && agent.safe_mode_module == agent.modules.get(index).map(|cached| cached.id)
        {
            self.apply_safe_mode(agent, eval.0.now, batch);
        }
    }

    /// Schedules the evaluation of the modules whose suppression may depend on this module's new status.
    fn recheck_dependents(&mut self, agent: &CachedAgent, index: usize) {
        if agent.modules.get(index).is_some_and(|cached| is_availability(cached.settings.module_type)) {
            self.changed_agents.insert(agent.agent.id);
        }
    }

    /// Applies the results of unknown detection.
    pub(super) fn apply_findings(
        &mut self,
        cache: &mut AgentCache,
        findings: UnknownFindings,
        eval: EvalContext<'_>,
        batch: &mut BatchBuilder,
    ) {
        // Disable agents first, so that an auto-disabled agent raises no alert.
        for event in findings.auto_disabled {
            let Some(cached) = cache.get_mut(event.agent) else { continue };
            cached.agent.disabled = true;
            batch.update_agent(AgentUpdate {
                agent: event.agent,
                disabled: Some(true),
                from_check: true,
                ..AgentUpdate::default()
            });
            self.changed_agents.insert(event.agent);
            self.changed_checks.insert(event.agent);
            batch.add_event(event);
        }
        for (agent, module) in findings.changed {
            let Some(agent) = cache.get_mut(agent) else { continue };
            let Some(index) = agent.module_index(module) else { continue };
            self.on_state_change(agent, index, Cause::NoData, eval, batch);
        }
    }

    /// Returns whether [`Alerts::evaluate_next`] has work to do.
    pub(super) fn has_work(&self, now: i64) -> bool {
        let has_agents = !(self.changed_agents.is_empty() && self.unchecked_agents.is_empty());
        has_agents || self.cursor.is_some() || self.evaluator.has_due(now)
    }

    /// Runs one evaluation that is not triggered by a sample: a module whose timer is due, or the next module
    /// of a changed agent. Agents of inactive shards are left to their next owner.
    pub(super) fn evaluate_next(
        &mut self,
        cache: &mut AgentCache,
        is_active: impl Fn(u16) -> bool,
        eval: EvalContext<'_>,
        batch: &mut BatchBuilder,
    ) {
        let due = self.evaluator.pop_due(eval.0.now);
        let next = due.or_else(|| self.cursor.take()).or_else(|| {
            let agent = self.changed_agents.pop_first().or_else(|| self.unchecked_agents.pop())?;
            Some((agent, ModuleId(0)))
        });
        let Some((id, module)) = next else { return };
        let Some(agent) = cache.get_mut(id).filter(|agent| is_active(agent.shard)) else { return };
        let index = agent.modules.partition_point(|cached| cached.id < module);
        if due.is_none() {
            self.cursor = agent.modules.get(index + 1).map(|cached| (id, cached.id));
        } else if agent.modules.get(index).is_none_or(|cached| cached.id != module) {
            return;
        }
        self.evaluate(agent, index, Cause::Recheck, eval, batch);
    }

    fn evaluate(
        &mut self,
        agent: &mut CachedAgent,
        index: usize,
        cause: Cause<'_>,
        eval: EvalContext<'_>,
        batch: &mut BatchBuilder,
    ) {
        if agent.modules.get(index).is_some_and(|cached| cached.state.is_imported()) {
            return self.evaluate_imported(agent, index, eval, batch);
        }
        let is_sample = matches!(cause, Cause::Sample { .. });
        self.evaluate_rules(agent, index, cause, eval, batch);
        self.track_problem(agent, index, is_sample, eval.0.now, batch);
    }

    fn track_problem(
        &mut self,
        agent: &mut CachedAgent,
        index: usize,
        is_sample: bool,
        now: i64,
        batch: &mut BatchBuilder,
    ) {
        if problems::end_silence(agent, now, &mut batch.problems) {
            // A module that stays unknown is now a problem of its own.
            self.changed_agents.insert(agent.agent.id);
        }
        problems::track(agent, index, is_sample, now, &mut batch.problems);
    }

    fn evaluate_rules(
        &mut self,
        agent: &mut CachedAgent,
        index: usize,
        cause: Cause<'_>,
        (ctx, now_ms): EvalContext<'_>,
        batch: &mut BatchBuilder,
    ) {
        if self.sites.defer(agent, index, cause, ctx.now) {
            return;
        }
        let CachedAgent { agent, modules, alerts, .. } = agent;
        let Some(cached) = modules.get_mut(index) else { return };
        if cached.applicable_rules.generation != Some(self.generation) {
            let rules = self.evaluator.rules_for(agent, &cached.settings);
            cached.applicable_rules = ApplicableRules { generation: Some(self.generation), rules };
        }
        let Some(cached) = modules.get(index) else { return };
        let siblings = modules.iter().map(|sibling| (&*sibling.settings, &sibling.state));
        let outage = find_outage(agent, (&*cached.settings, &cached.state), siblings, ctx.now);
        let siblings = CachedSiblings(modules);
        let subject = Subject {
            agent,
            id: cached.id,
            module: &cached.settings,
            state: &cached.state,
            outage,
            siblings: Some(&siblings),
        };
        self.evaluator.evaluate(
            alerts,
            (&subject, &cached.applicable_rules.rules),
            cause,
            ctx,
            &mut self.output,
        );
        if self.output.is_empty() {
            return;
        }
        let Output { states, notifications, events, ended_acknowledgements, aggregate_requests } =
            &mut self.output;
        batch.alerts.states.extend(states.drain(..).map(|(agent, key, state)| (key, (agent, state))));
        batch.alerts.notifications.extend(
            notifications
                .drain(..)
                .map(|notification| NewNotification::from_notification(notification, now_ms)),
        );
        batch.alerts.ended_acks.extend(ended_acknowledgements.drain(..));
        events.drain(..).for_each(|event| batch.add_event(event));
        aggregate_requests.drain(..).for_each(|request| self.aggregates.push(request));
    }
}
