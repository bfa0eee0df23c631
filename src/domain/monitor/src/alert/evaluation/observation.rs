//! Evaluates a rule's condition for a module, and estimates how many consecutive samples have met it.

use crate::alert::{AggregateValue, Condition, Sample};
use crate::check::device_outage::Siblings;
use crate::check::http::outage::UrlOutage;
use crate::safe_mode::is_paused;
use crate::site::is_unreachable;
use crate::{Agent, Context, Module, ModuleId, ModuleState, ModuleType, Outcome, Status, effective_interval};

/// The module being evaluated.
#[derive(Clone, Copy, Debug)]
pub struct Subject<'a> {
    /// The module's agent.
    pub agent: &'a Agent,
    /// The module's id. The id in `module` is not used, so that callers can pass settings that many modules
    /// share.
    pub id: ModuleId,
    /// The module's settings.
    pub module: &'a Module,
    /// The module's current state.
    pub state: &'a ModuleState,
    /// The failure of a URL that explains the module's status.
    pub outage: Option<UrlOutage<'a>>,
    /// The agent's modules, of which one may report the same outage of a device.
    pub siblings: Option<&'a (dyn Siblings + Sync)>,
}

/// The reason for an evaluation.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Cause<'a> {
    /// A sample was accepted.
    Sample {
        /// The previous value; `None` for the module's first sample.
        previous: Option<&'a str>,
    },
    /// The status changed because samples are missing.
    NoData,
    /// The status changed because an operator changed a threshold. That needs no confirmation by further samples.
    ThresholdChange,
    /// The aggregate that a rule requested has been read.
    Aggregate {
        /// The rule's id.
        rule: u32,
        /// The result.
        aggregate: AggregateValue,
        /// Whether a sample has arrived since the last aggregate.
        has_new_sample: bool,
    },
    /// A user has dismissed the problem.
    Dismissed {
        /// The reason to give in resolves.
        resolution: &'a str,
    },
    /// Anything else: a timer, a changed rule or setting, the end of a suppression, a failover.
    Recheck,
}

/// The result of testing a condition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Met,
    NotMet,
    /// An asynchronous module has sent no data for so long that its value has expired.
    Expired,
    /// There is no current value to test. The alert is left unchanged.
    Indeterminate,
}

impl<'a> Cause<'a> {
    /// Returns the cause for the outcome of a sample or check result, or `None` if the outcome does not
    /// affect alerts.
    pub fn from_outcome(outcome: &Outcome, previous: Option<&'a str>) -> Option<Cause<'a>> {
        match (&outcome.rejection, outcome.status_change) {
            _ if outcome.duplicate || outcome.late => None,
            (None, _) => Some(Cause::Sample { previous }),
            (Some(_), changed) => changed.map(|_| Cause::NoData),
        }
    }

    /// Returns whether this evaluation counts as a sample for the condition.
    pub(super) fn is_sample_for(&self, rule: u32, condition: &Condition) -> bool {
        match self {
            Cause::Sample { .. } => !condition.is_aggregate(),
            Cause::NoData => condition.tests_status(),
            Cause::Aggregate { rule: requested, has_new_sample, .. } => *requested == rule && *has_new_sample,
            Cause::ThresholdChange | Cause::Dismissed { .. } | Cause::Recheck => false,
        }
    }
}

impl Subject<'_> {
    pub(super) fn interval_s(&self) -> i64 {
        i64::from(effective_interval(self.agent, self.module))
    }

    /// Returns whether the module is unknown because it has no current value, rather than because evaluating
    /// its value failed.
    fn has_no_value(&self) -> bool {
        self.state.status == Status::Unknown
            && (self.state.known_status != Status::Unknown || self.state.missing_data().is_some())
    }

    /// Returns whether the module is unknown because its whole agent has stopped reporting.
    pub(super) fn is_agent_not_reporting(&self, now: i64) -> bool {
        let is_overdue = self.agent.last_contact + 2 * i64::from(self.agent.interval_s) < now;
        let has_own_reason = self.state.missing_data().is_some_and(|one| one.problem_status().is_some());
        is_overdue && self.has_no_value() && self.module.is_reported() && !has_own_reason
    }

    /// Returns when the value of an asynchronous module expires. Its status returns to normal at the same
    /// time.
    pub(super) fn value_expires_at(&self, ctx: &Context<'_>) -> Option<i64> {
        let is_exempt = self.agent.ignore_unknown || self.module.ignore_unknown;
        let expires = self.module.expects_no_value() && ctx.settings.async_recovery && !is_exempt;
        expires
            .then(|| self.state.utimestamp + i64::from(ctx.settings.unknown_interval) * self.interval_s() + 1)
    }

    /// For a module that keeps its status while samples are missing, returns the time from which each
    /// interval counts as a sample.
    pub(super) fn missing_samples_count_from(&self) -> Option<i64> {
        if self.has_no_value() || self.module.module_type == ModuleType::KEEP_ALIVE {
            return Some(self.state.last_status_change);
        }
        // One more interval, so that a sample that is slightly late is not counted twice.
        let keeps_status = self.agent.ignore_unknown || self.module.ignore_unknown;
        (keeps_status && !self.module.module_type.is_async())
            .then(|| self.state.utimestamp + self.interval_s())
    }

    /// Estimates how many consecutive samples met a condition while no rule was counting them.
    pub(super) fn estimate_streak(&self, condition: &Condition) -> u32 {
        let state = self.state;
        let duration_s = match condition {
            _ if condition.tests_status() => state.utimestamp - state.last_status_change,
            // An unchanged value is not stored again.
            _ if self.module.history_data => state.timestamp - state.last_try,
            _ => 0,
        };
        let additional = if duration_s > 0 { (duration_s / self.interval_s()).max(1) } else { 0 };
        u32::try_from(additional + 1).unwrap_or(u32::MAX)
    }

    /// Tests a rule's condition. `was_met` is the last result, for conditions that only a sample can decide.
    pub(super) fn test(
        &self,
        (rule, condition): (u32, &Condition),
        cause: Cause<'_>,
        was_met: bool,
        ctx: &Context<'_>,
    ) -> Verdict {
        let state = self.state;
        // An unknown status is no evidence that a problem has ended.
        let is_unknown = self.has_no_value() || (state.status == Status::Unknown && condition.tests_status());
        let is_untestable = is_unknown && !condition.fires_without_data();
        let is_excused =
            is_paused(state.status, &state.last_error) || is_unreachable(state.status, &state.last_error);
        if state.status == Status::NotInit || is_untestable || is_excused {
            return Verdict::Indeterminate;
        }
        // A failure, as when both nodes miss an unreliable target, does not show that the data is complete again.
        if *condition == Condition::MissingData && state.status == Status::Critical {
            return Verdict::Indeterminate;
        }
        if !condition.tests_status() {
            if state.utimestamp == 0 {
                return Verdict::Indeterminate;
            }
            if self.value_expires_at(ctx).is_some_and(|at| at <= ctx.now) {
                return Verdict::Expired;
            }
        }
        let mut sample = Sample {
            value: &state.data,
            previous: None,
            status: state.status,
            missing_data: state.missing_data(),
            aggregate: None,
        };
        let is_met = match cause {
            Cause::Aggregate { rule: requested, aggregate, .. } if requested == rule => {
                sample.aggregate = aggregate.value;
                let is_met = condition.is_met(&sample);
                if !is_met && condition.depends_on_loss(aggregate) {
                    return Verdict::Indeterminate;
                }
                is_met
            }
            Cause::Sample { previous } if !condition.is_aggregate() => {
                sample.previous = previous;
                condition.is_met(&sample)
            }
            _ if condition.is_aggregate() || condition.is_per_sample() => was_met,
            _ => condition.is_met(&sample),
        };
        if is_met { Verdict::Met } else { Verdict::NotMet }
    }
}
