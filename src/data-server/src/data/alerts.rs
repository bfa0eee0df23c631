//! Connects a lane's modules to the alert [`Evaluator`]. Every change of a module's state, settings or rules
//! triggers an evaluation, whose result is written in the same batch as the change. Only the `lane` submodule
//! performs I/O.

mod aggregates;
mod lane;
mod safe_mode;
#[cfg(test)]
mod tests;

pub(crate) use aggregates::{AggregateResult, AggregateWork};

use crate::agent_cache::{Covered, HeldAgent, Roster};
use crate::batch::Pack;
use crate::context::FirstAlerts;
use crate::unknown_detection::Findings;
use aggregates::AggregateQueue;
use elpis_monitor::alert::{Above, Alerting, Cause, Evaluator, Output, Subject};
use elpis_monitor::{AgentId, Context, Module, ModuleId, Outcome, rejudge};
use elpis_store::{AgentSeen, LoadedAgent, Message, zone};
use std::collections::{BTreeSet, HashMap};
use std::num::NonZeroU64;

/// The context of an evaluation, and the cluster time in Unix milliseconds.
pub(super) type Moment<'a> = (&'a Context<'a>, i64);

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
    aggregates: AggregateQueue,
    /// Agents whose checks were paused or resumed. Their sources must be notified.
    changed_checks: BTreeSet<AgentId>,
    /// Output buffer, reused between evaluations.
    output: Output,
}

impl Alerts {
    pub(super) fn new((alerting, cascade): FirstAlerts, ctx: &Context<'_>) -> Alerts {
        let mut evaluator = Evaluator::default();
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
            output: Output::default(),
        }
    }

    pub(super) fn revision(&self) -> u64 {
        self.evaluator.revision()
    }

    /// Applies changed rules, channels or downtimes.
    pub(super) fn configure(&mut self, alerting: Alerting, roster: &Roster, ctx: &Context<'_>) {
        let Alerting { revision, rules, downtimes, .. } = &alerting;
        tracing::info!(revision, rules = rules.len(), downtimes = downtimes.len(), "alert rules loaded");
        if self.evaluator.configure(alerting, ctx, &zone(ctx.settings)) {
            self.generation = self.generation.saturating_add(1);
            self.recheck_all(roster);
        }
    }

    /// Schedules all modules for re-evaluation, after a change that may affect any of them.
    pub(super) fn recheck_all(&mut self, roster: &Roster) {
        self.unchecked_agents = roster.agents().map(|held| held.agent.id).collect();
    }

    pub(super) fn set_cascade(&mut self, cascade: HashMap<AgentId, Above>, now: i64) {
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
        roster: &mut Roster,
        loaded: LoadedAgent,
        moment: Moment<'_>,
        pack: &mut Pack,
    ) {
        let (id, ctx) = (loaded.agent.id, moment.0);
        let renewed = roster.put(loaded, ctx);
        let Some(agent) = roster.get_mut(id) else { return };
        for before in &renewed.limits {
            let Some(at) = agent.position(before.id) else { continue };
            let Some(held) = agent.modules.get_mut(at) else { continue };
            let module = held.module();
            if let Some(outcome) = rejudge(&agent.agent, before, &module, &held.state, ctx) {
                let cause = if outcome.changed.is_some() { Cause::ThresholdChange } else { Cause::Recheck };
                held.state = pack.add(&agent.agent, &module, outcome);
                self.evaluate(agent, at, cause, moment, pack);
            }
        }
        self.apply_safe_mode(agent, ctx.now, pack);
        self.changed_agents.insert(id);
    }

    /// Applies a sample's outcome to the module's state and evaluates the module's alerts.
    pub(super) fn settle(
        &mut self,
        agent: &mut HeldAgent,
        (at, module): (usize, &Module),
        outcome: Outcome,
        moment: Moment<'_>,
        pack: &mut Pack,
    ) {
        let Some(held) = agent.modules.get_mut(at) else { return };
        let (cause, has_changed) = (Cause::of_sample(&outcome, None), outcome.changed.is_some());
        let before = std::mem::replace(&mut held.state, pack.add(&agent.agent, module, outcome));
        agent.seen.record(module, &held.state);
        match cause {
            Some(Cause::Sample { .. }) => {
                let previous = (before.utimestamp > 0).then_some(before.data.as_str());
                self.evaluate(agent, at, Cause::Sample { previous }, moment, pack);
            }
            Some(cause) => self.evaluate(agent, at, cause, moment, pack),
            None => {}
        }
        if has_changed && agent.safe == Some(module.id) {
            self.apply_safe_mode(agent, moment.0.now, pack);
        }
    }

    /// Evaluates a module whose state has changed without a new sample.
    pub(super) fn state_changed(
        &mut self,
        agent: &mut HeldAgent,
        at: usize,
        cause: Cause<'_>,
        moment: Moment<'_>,
        pack: &mut Pack,
    ) {
        self.evaluate(agent, at, cause, moment, pack);
        if agent.safe.is_some() && agent.safe == agent.modules.get(at).map(|held| held.id) {
            self.apply_safe_mode(agent, moment.0.now, pack);
        }
    }

    /// Applies the results of unknown detection.
    pub(super) fn take_findings(
        &mut self,
        roster: &mut Roster,
        findings: Findings,
        moment: Moment<'_>,
        pack: &mut Pack,
    ) {
        // Disable agents first, so that an auto-disabled agent raises no alert.
        for event in findings.auto_disabled {
            let Some(held) = roster.get_mut(event.agent) else { continue };
            held.agent.disabled = true;
            pack.learn(AgentSeen {
                agent: event.agent,
                disabled: Some(true),
                of_check: true,
                ..AgentSeen::default()
            });
            self.changed_agents.insert(event.agent);
            self.changed_checks.insert(event.agent);
            pack.event(event);
        }
        for (agent, module) in findings.changed {
            let Some(agent) = roster.get_mut(agent) else { continue };
            let Some(at) = agent.position(module) else { continue };
            self.state_changed(agent, at, Cause::Silence, moment, pack);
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
        roster: &mut Roster,
        is_held: impl Fn(u16) -> bool,
        moment: Moment<'_>,
        pack: &mut Pack,
    ) {
        let due = self.evaluator.pop_due(moment.0.now);
        let next = due.or_else(|| self.cursor.take()).or_else(|| {
            let agent = self.changed_agents.pop_first().or_else(|| self.unchecked_agents.pop())?;
            Some((agent, ModuleId(0)))
        });
        let Some((id, module)) = next else { return };
        let Some(agent) = roster.get_mut(id).filter(|agent| is_held(agent.shard)) else { return };
        let at = agent.modules.partition_point(|held| held.id < module);
        if due.is_none() {
            self.cursor = agent.modules.get(at + 1).map(|held| (id, held.id));
        } else if agent.modules.get(at).is_none_or(|held| held.id != module) {
            return;
        }
        self.evaluate(agent, at, Cause::Recheck, moment, pack);
    }

    fn evaluate(
        &mut self,
        agent: &mut HeldAgent,
        at: usize,
        cause: Cause<'_>,
        (ctx, now_ms): Moment<'_>,
        pack: &mut Pack,
    ) {
        let HeldAgent { agent, modules, alerts, .. } = agent;
        let Some(held) = modules.get_mut(at) else { return };
        if held.covered.generation != Some(self.generation) {
            let rules = self.evaluator.rules_for(agent, &held.settings.name);
            held.covered = Covered { generation: Some(self.generation), rules };
        }
        let subject = Subject { agent, id: held.id, module: &held.settings, state: &held.state };
        self.evaluator.evaluate(alerts, (&subject, &held.covered.rules), cause, ctx, &mut self.output);
        if self.output.is_empty() {
            return;
        }
        let Output { states, notifications, events, ended_acknowledgements, aggregate_requests } =
            &mut self.output;
        pack.alerts.watches.extend(states.drain(..).map(|(agent, key, state)| (key, (agent, state))));
        pack.alerts.messages.extend(notifications.drain(..).map(|one| Message::of(one, now_ms)));
        pack.alerts.over.extend(ended_acknowledgements.drain(..));
        events.drain(..).for_each(|event| pack.event(event));
        aggregate_requests.drain(..).for_each(|request| self.aggregates.push(request));
    }
}
