//! Evaluates all rules of a module, and schedules the module's next evaluation.

use super::notification::{event, notifications};
use super::observation::Verdict;
use super::rule_index::RuleIndex;
use super::suppression::Suppressions;
use super::transition::{Inputs, transition};
use super::{AgentAlerts, AlertKey, AlertState, Cause, NoDataRole, Notification, Subject};
use crate::alert::{Aggregate, CascadeNode, Condition, Downtime, PeriodStart, Rule, resolution};
use crate::missing_data::InheritedGaps;
use crate::self_monitoring::is_built_in;
use crate::{Agent, AgentId, Context, Event, GroupId, MissingData, ModuleId, Status, effective_interval};
use jiff::tz::TimeZone;
use std::collections::{BTreeMap, BTreeSet, HashMap};

/// Seconds between evaluations of an open aggregate alert when no samples arrive. Its period keeps moving.
const AGGREGATE_REFRESH_S: i64 = 60;

/// The alerting configuration.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct AlertingConfig {
    /// Incremented on each change.
    pub revision: u64,
    /// All rules, sorted by name.
    pub rules: Vec<Rule>,
    /// All downtimes, including those that have ended.
    pub downtimes: Vec<Downtime>,
    /// Groups whose agents raise no alerts.
    pub muted_groups: Vec<GroupId>,
    /// Minimum seconds between two triggers of the same alert, for each channel that has such a limit.
    pub min_intervals: BTreeMap<u32, u32>,
    /// Whether imported rules wait to be enabled. Until then, imported modules may lack data without an alert.
    pub has_waiting_imports: bool,
    /// The gaps in the data that raise no alert, because they are older than the update that revealed them.
    pub inherited_gaps: InheritedGaps,
}

/// A rule's request for an aggregate of a module's stored samples. The result is passed back as
/// [`Cause::Aggregate`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AggregateRequest {
    /// The module's agent.
    pub agent: AgentId,
    /// The module and the rule.
    pub key: AlertKey,
    /// The aggregate function to compute.
    pub function: Aggregate,
    /// The start of the period.
    pub since: PeriodStart,
    /// Whether a sample caused the request.
    pub has_new_sample: bool,
}

/// The results of evaluations. Everything except the aggregate requests must be stored in one transaction.
#[derive(Debug, Default)]
pub struct Output {
    /// States that have changed.
    pub states: Vec<(AgentId, AlertKey, AlertState)>,
    /// Notifications for the outbox.
    pub notifications: Vec<Notification>,
    /// Events for the event log.
    pub events: Vec<Event>,
    /// Modules whose acknowledgement has ended, each with the time of that acknowledgement.
    pub ended_acknowledgements: Vec<(ModuleId, i64)>,
    /// Aggregates to read once the samples are stored.
    pub aggregate_requests: Vec<AggregateRequest>,
}

impl Output {
    /// Returns whether nothing was produced.
    pub fn is_empty(&self) -> bool {
        let Output { states, notifications, events, ended_acknowledgements, aggregate_requests } = self;
        states.len()
            + notifications.len()
            + events.len()
            + ended_acknowledgements.len()
            + aggregate_requests.len()
            == 0
    }
}

/// The rules, the active suppressions, and the modules that are waiting for a timer or for a suppression to
/// end.
#[derive(Debug, Default)]
pub struct Evaluator {
    alerting: AlertingConfig,
    /// The index of each rule, by its id.
    indexes: HashMap<u32, usize>,
    /// The highest rule id seen so far. A higher id belongs to a rule that has not been loaded yet.
    max_rule_id: u32,
    by_scope: RuleIndex,
    suppressions: Suppressions,
    timers: BTreeSet<(i64, AgentId, ModuleId)>,
    timer_of: HashMap<ModuleId, i64>,
    waiting: BTreeSet<(AgentId, ModuleId)>,
}

/// When a module has to be evaluated again.
#[derive(Default)]
struct Wakeup {
    at: Option<i64>,
    is_waiting: bool,
}

impl Wakeup {
    fn no_later_than(&mut self, at: Option<i64>) {
        self.at = self.at.into_iter().chain(at).min();
    }
}

impl Evaluator {
    /// Replaces the configuration. Returns `true` if any module may be affected: the caller must then call
    /// [`Evaluator::rules_for`] again and evaluate all modules. A changed downtime affects only waiting
    /// modules.
    pub fn configure(&mut self, alerting: AlertingConfig, ctx: &Context<'_>, zone: &TimeZone) -> bool {
        let AlertingConfig { rules, muted_groups: muted, min_intervals, inherited_gaps, .. } = &self.alerting;
        let affects_all = (rules, muted, min_intervals, inherited_gaps)
            != (&alerting.rules, &alerting.muted_groups, &alerting.min_intervals, &alerting.inherited_gaps);
        self.indexes = alerting.rules.iter().enumerate().map(|(index, rule)| (rule.id, index)).collect();
        self.max_rule_id = self.indexes.keys().copied().fold(self.max_rule_id, u32::max);
        self.by_scope = RuleIndex::new(&alerting.rules);
        self.alerting = alerting;
        self.suppressions.update(&self.alerting, ctx, zone);
        self.wake_waiting(ctx.now);
        affects_all
    }

    /// Replaces the failed agents and their protected children.
    pub fn set_cascade(&mut self, cascade: HashMap<AgentId, CascadeNode>, now: i64) {
        if self.suppressions.set_cascade(cascade, now) {
            self.wake_waiting(now);
        }
    }

    /// Starts and ends downtimes and the rules' active hours. Call once per second.
    pub fn tick(&mut self, ctx: &Context<'_>, zone: &TimeZone) {
        if self.suppressions.update(&self.alerting, ctx, zone) {
            self.wake_waiting(ctx.now);
        }
    }

    /// Returns whether [`Evaluator::pop_due`] would return a module.
    pub fn has_due(&self, now: i64) -> bool {
        self.timers.first().is_some_and(|(at, ..)| *at <= now)
    }

    /// Removes and returns a module that has to be evaluated now.
    pub fn pop_due(&mut self, now: i64) -> Option<(AgentId, ModuleId)> {
        let (_, agent, module) = self.has_due(now).then(|| self.timers.pop_first())??;
        self.timer_of.remove(&module);
        Some((agent, module))
    }

    /// Returns the indexes of the enabled rules that apply to a module. They are valid until the
    /// configuration changes.
    pub fn rules_for(&self, agent: &Agent, module: &crate::Module) -> Box<[u32]> {
        let applies = |rule: &Rule| !rule.disabled && rule.scope.covers(agent, module.to_ref());
        let candidates = self.by_scope.candidates(agent, module.to_ref()).into_iter();
        candidates.filter(|index| self.alerting.rules.get(*index as usize).is_some_and(applies)).collect()
    }

    /// Evaluates a module. `rules` is the result of [`Evaluator::rules_for`].
    pub fn evaluate(
        &mut self,
        alerts: &mut AgentAlerts,
        (subject, rules): (&Subject<'_>, &[u32]),
        cause: Cause<'_>,
        ctx: &Context<'_>,
        output: &mut Output,
    ) {
        let has_state = alerts.states_of(subject.id).next().is_some();
        let is_acknowledged = alerts.acknowledged.contains_key(&subject.id);
        if ctx.mute || (rules.is_empty() && !has_state && !is_acknowledged) {
            return;
        }
        if has_state {
            // The outbox resolves the alerts of deleted rules.
            let is_deleted =
                |(_, rule): &AlertKey| *rule <= self.max_rule_id && !self.indexes.contains_key(rule);
            let all = (subject.id, 0)..=(subject.id, u32::MAX);
            alerts.states.extract_if(all, |key, _| is_deleted(key)).for_each(drop);
        }
        // If the module has become normal, its alerts resolve first, so that only those that remain fire again.
        if subject.state.status != Status::Normal {
            self.end_acknowledgement(alerts, subject, ctx, output);
        }
        let mut wakeup = Wakeup::default();
        let informed_before = informed_channels(alerts, subject, None).len();
        for index in rules {
            self.evaluate_rule(alerts, (subject, *index as usize, true), cause, ctx, (output, &mut wakeup));
        }
        if has_state {
            // A rule that no longer applies may have an alert to close.
            let indexes = alerts.states_of(subject.id).filter_map(|((_, rule), _)| self.indexes.get(rule));
            let applies = |index: &usize| rules.iter().any(|one| *one as usize == *index);
            for index in indexes.copied().filter(|index| !applies(index)).collect::<Vec<_>>() {
                self.evaluate_rule(alerts, (subject, index, false), cause, ctx, (output, &mut wakeup));
            }
        }
        // A channel whose alert was closed is no longer spared the rule that was evaluated before it.
        let has_closed = informed_channels(alerts, subject, None).len() < informed_before;
        wakeup.no_later_than(has_closed.then_some(ctx.now));
        if is_acknowledged {
            wakeup.no_later_than(self.end_acknowledgement(alerts, subject, ctx, output).then_some(ctx.now));
            wakeup.no_later_than(
                alerts.acknowledged.get(&subject.id).map(|one| one.until).filter(|at| *at > 0),
            );
        }
        if has_state || is_acknowledged || wakeup.at.is_some() || wakeup.is_waiting {
            self.schedule((subject.agent.id, subject.id), &wakeup);
        }
    }

    fn evaluate_rule(
        &self,
        alerts: &mut AgentAlerts,
        (subject, index, applies): (&Subject<'_>, usize, bool),
        cause: Cause<'_>,
        ctx: &Context<'_>,
        (output, wakeup): (&mut Output, &mut Wakeup),
    ) {
        let Some(rule) = self.alerting.rules.get(index) else { return };
        let (key, condition) = ((subject.id, rule.id), &rule.template.condition);
        let before = alerts.states.get(&key);
        let has_outlasted_silence = before.is_some_and(|state| outlasts_silence(state, subject));
        wakeup.no_later_than(has_outlasted_silence.then_some(ctx.now));
        let exclusion = match cause {
            Cause::Dismissed { resolution } => Some(resolution),
            _ => self
                .exclusion(subject, (rule, applies), before)
                .or(has_outlasted_silence.then_some(resolution::AGENT_RETURNED)),
        };
        let was_met = before.is_some_and(|state| match &state.detail {
            Some(detail) => detail.streak > 0,
            None => state.counters.matches > 0,
        });
        let verdict = match exclusion {
            Some(_) => Verdict::Indeterminate,
            None if subject.state.missing_data() == Some(MissingData::Unmet) => Verdict::NotMet,
            None => match subject.test((rule.id, condition), cause, was_met, ctx) {
                Verdict::Met if condition.tests_status() && !was_met && self.is_old_gap(subject) => {
                    Verdict::Indeterminate
                }
                verdict => verdict,
            },
        };
        if let Condition::Complex { of, since, .. } = condition {
            let is_read = matches!(cause, Cause::Aggregate { .. });
            if !is_read && matches!(verdict, Verdict::Met | Verdict::NotMet) {
                let (agent, has_new_sample) = (subject.agent.id, matches!(cause, Cause::Sample { .. }));
                let request = AggregateRequest { agent, key, function: *of, since: *since, has_new_sample };
                output.aggregate_requests.push(request);
            }
            // An alert that lost samples keep open ends once they have left the period.
            let is_open =
                verdict == Verdict::Met || (is_read && was_met && verdict == Verdict::Indeterminate);
            wakeup.no_later_than(is_open.then_some(ctx.now + AGGREGATE_REFRESH_S));
        }
        // Fast path: applies to most modules most of the time.
        if before.is_none() && verdict != Verdict::Met {
            return;
        }

        let before = before.cloned().unwrap_or_default();
        let begins_no_data = !was_met && verdict == Verdict::Met && subject.is_agent_not_reporting(ctx.now);
        let suppression = self.suppressions.find(&self.alerting, index, subject, ctx.now).or_else(|| {
            self.suppressions.find_device_outage(
                (&self.alerting, &self.indexes),
                rule,
                subject,
                alerts,
                ctx.now,
            )
        });
        let informed = informed_channels(alerts, subject, Some(rule.id));
        let inputs = Inputs {
            informed: &informed,
            rule,
            subject,
            cause,
            verdict,
            exclusion,
            suppression: suppression.as_ref(),
            is_acknowledged: alerts.acknowledged.contains_key(&subject.id),
            no_data_role: match begins_no_data {
                true => alerts.no_data_role(rule.id, subject.agent.last_contact),
                false => NoDataRole::None,
            },
            min_intervals: &self.alerting.min_intervals,
        };
        let next = transition(before.clone(), &inputs, ctx);
        output.notifications.extend(notifications(&next, &inputs));
        output.events.extend(event(&next, &inputs, ctx.now));
        wakeup.no_later_than(next.wake_at);
        wakeup.is_waiting |= next.is_waiting;

        let state = AlertState { detail: Some(next.detail), ..next.state };
        if needs_storing(before, &state, rule) {
            output.states.push((subject.agent.id, key, state.clone()));
        }
        if state.is_idle(ctx.now) {
            alerts.states.remove(&key);
        } else {
            alerts.states.insert(key, state);
        }
    }

    /// Returns whether a module's status is due to a gap from before an update, or an import that is not in use yet.
    fn is_old_gap(&self, &Subject { agent, id, module, state, .. }: &Subject<'_>) -> bool {
        let AlertingConfig { inherited_gaps, has_waiting_imports, .. } = &self.alerting;
        let is_unfed = || module.is_reported() && state.missing_data() == Some(MissingData::NoFirstValue);
        inherited_gaps.contains(id, state, effective_interval(agent, module))
            || (*has_waiting_imports && is_unfed())
    }

    /// Ends a module's acknowledgement if it no longer applies. Returns whether it did; alerts that are still open then fire again.
    fn end_acknowledgement(
        &self,
        alerts: &mut AgentAlerts,
        subject: &Subject<'_>,
        ctx: &Context<'_>,
        output: &mut Output,
    ) -> bool {
        let Some(acknowledged) = alerts.acknowledged.get(&subject.id).copied() else { return false };
        let is_counting = |((_, rule), state): (&AlertKey, &AlertState)| {
            state.counters.matches > 0 && self.indexes.contains_key(rule)
        };
        // For a module without thresholds, the problem gets worse when another rule on its value fires.
        let is_later = |((_, rule), state): (&AlertKey, &AlertState)| {
            let rule = self.indexes.get(rule).and_then(|index| self.alerting.rules.get(*index));
            let has_begun =
                state.is_open() && state.detail.as_ref().is_some_and(|one| one.began > acknowledged.at);
            has_begun && rule.is_some_and(|rule| !rule.template.condition.is_per_sample())
        };
        // The module that stands for a silent agent must not hide that behind the acknowledgement of its last value.
        let reports_silence = |(_, state): (&AlertKey, &AlertState)| {
            let detail = state.detail.as_ref().filter(|_| state.is_open());
            detail.is_some_and(|one| {
                one.no_data_role == NoDataRole::Representative && one.began > acknowledged.at
            })
        };
        let is_worse = match acknowledged.status {
            Status::Normal => alerts.states_of(subject.id).any(is_later),
            Status::Warning | Status::Critical => alerts.states_of(subject.id).any(reports_silence),
            Status::Unknown | Status::NotInit => false,
        };
        let has_alert = alerts.states_of(subject.id).any(is_counting);
        if !is_worse && acknowledged.applies(subject.state.status, has_alert, ctx.now) {
            return false;
        }
        alerts.acknowledged.remove(&subject.id);
        alerts.ended.insert(subject.id, acknowledged.at);
        output.ended_acknowledgements.push((subject.id, acknowledged.at));
        for (key, state) in alerts.states_of_mut(subject.id).filter(|(_, state)| state.counters.fired > 0) {
            state.rearm();
            output.states.push((subject.agent.id, *key, state.clone()));
        }
        true
    }

    /// Returns the reason, if any, why a rule raises no alert for a module. The text completes "The alert was
    /// closed because …".
    fn exclusion(
        &self,
        subject: &Subject<'_>,
        (rule, applies): (&Rule, bool),
        state: Option<&AlertState>,
    ) -> Option<&'static str> {
        let Subject { agent, module, .. } = subject;
        let is_unmeasured = subject.state.status == Status::NotInit;
        let reason = subject.state.missing_data().filter(|_| is_unmeasured);
        // An aggregate may still meet its condition, so this is no recovery.
        let is_unmet = subject.state.missing_data() == Some(MissingData::Unmet);
        let reasons = [
            (agent.disabled, "the agent was disabled"),
            (module.disabled, "the module was disabled"),
            (agent.quiet, "the agent was muted"),
            (module.quiet, "the module was muted"),
            (self.alerting.muted_groups.contains(&agent.group), "the agent's group was muted"),
            (reason == Some(MissingData::Removed), resolution::SERIES_REMOVED),
            (
                (is_unmeasured && is_built_in(&agent.name))
                    || (is_unmet && rule.template.condition.is_aggregate())
                    || matches!(reason, Some(MissingData::Retired | MissingData::Dismissed)),
                "the module is no longer measured",
            ),
            (rule.disabled, "the rule was disabled"),
            (!applies, "the rule no longer applies to the module"),
            (state.is_some_and(|state| state.disabled), "the rule was disabled for the module"),
        ];
        reasons.into_iter().find(|(holds, _)| *holds).map(|(_, reason)| reason)
    }

    fn schedule(&mut self, (agent, module): (AgentId, ModuleId), wakeup: &Wakeup) {
        self.set_timer((agent, module), wakeup.at);
        if wakeup.is_waiting {
            self.waiting.insert((agent, module));
        } else {
            self.waiting.remove(&(agent, module));
        }
    }

    fn set_timer(&mut self, (agent, module): (AgentId, ModuleId), at: Option<i64>) {
        let before = match at {
            Some(at) => self.timer_of.insert(module, at),
            None => self.timer_of.remove(&module),
        };
        if before != at {
            if let Some(before) = before {
                self.timers.remove(&(before, agent, module));
            }
            self.timers.extend(at.map(|at| (at, agent, module)));
        }
    }

    fn wake_waiting(&mut self, now: i64) {
        for waiting in std::mem::take(&mut self.waiting) {
            self.set_timer(waiting, Some(now));
        }
    }
}

/// Returns whether an alert is about the silence of an agent that has returned without this module. A module with a longer
/// interval than its agent's may still follow.
fn outlasts_silence(alert: &AlertState, subject: &Subject<'_>) -> bool {
    alert.detail.as_ref().is_some_and(|one| one.no_data_role != NoDataRole::None && one.streak > 0)
        && subject.state.missing_data() == Some(MissingData::NoLongerReported)
        && subject.interval_s() <= i64::from(subject.agent.interval_s)
}

/// If a module is no longer reported, returns the channels that have an unresolved trigger for it from any rule but one.
fn informed_channels(alerts: &AgentAlerts, subject: &Subject<'_>, except: Option<u32>) -> Vec<u32> {
    if subject.state.missing_data() != Some(MissingData::NoLongerReported) {
        return Vec::new();
    }
    let others = alerts.states_of(subject.id).filter(|((_, rule), _)| Some(*rule) != except);
    let recipients = others.flat_map(|(_, state)| &state.detail).flat_map(|detail| &detail.recipients);
    recipients.filter(|one| one.open).map(|one| one.channel).collect()
}

/// Returns whether the change must be stored for another node to continue correctly. A module that stays
/// critical is stored once, not with each sample.
fn needs_storing(mut before: AlertState, after: &AlertState, rule: &Rule) -> bool {
    if before.counters.matches >= rule.required_samples() && after.counters.matches > before.counters.matches
    {
        before.counters.matches = after.counters.matches;
    }
    if before.detail.is_none() && after.detail.as_ref().is_some_and(|detail| *detail == Default::default()) {
        before.detail.clone_from(&after.detail);
    }
    before != *after
}
