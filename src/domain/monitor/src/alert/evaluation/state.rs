//! The stored state of one rule on one module, and of acknowledgements.

use crate::Status;
use crate::alert::{Counters, Rule};
use crate::clock::rewind;
use serde::{Deserialize, Serialize};

/// The state of one rule on one module (`talert_template_modules`). The default is that of a module that never matched.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AlertState {
    /// Matches and firings within the repeat interval.
    pub counters: Counters,
    /// Identifies the problem from its trigger to its resolve: Unix seconds, unique for this rule and module.
    pub begin: i64,
    /// Firings since `begin`.
    pub firings: u32,
    /// Whether an operator disabled the rule for this module.
    pub disabled: bool,
    /// Whether an operator put the rule on standby for this module: it fires, but sends no notifications.
    pub standby: bool,
    /// Additional state; `None` if an earlier release wrote the row.
    pub detail: Option<AlertDetail>,
}

/// The part of an alert's state that earlier releases do not have. Stored as JSON (`talert_state.detail`):
/// fields may be added but never changed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct AlertDetail {
    /// Consecutive samples that met the condition, up to the number that the rule requires. Unlike the
    /// counters, it also advances outside the rule's active hours and while a parent is down.
    pub streak: u32,
    /// When the condition was first met, in Unix seconds.
    pub began: i64,
    /// Channels that were notified.
    pub recipients: Vec<Recipient>,
    /// Whether an event already records that this firing is suppressed.
    pub suppression_logged: bool,
    /// Whether the alert is one of many with the same cause: an agent that stopped reporting.
    #[serde(rename = "silence")]
    pub no_data_role: NoDataRole,
}

/// A channel that was sent a trigger.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Recipient {
    /// The channel's id.
    pub channel: u32,
    /// When the channel's last trigger was queued, in Unix seconds. Retained after the problem ends, for the
    /// channel's minimum interval.
    pub notified_at: i64,
    /// Whether the channel is still owed a resolve.
    pub open: bool,
    /// Whether the channel's minimum interval delayed a repeat. The repeat is sent when the interval has
    /// passed.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_postponed: bool,
}

/// An alert's role when an agent stops reporting. A rule then fires for each of the agent's modules, but only
/// one of these alerts records events.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum NoDataRole {
    /// The alert concerns only its own module.
    #[default]
    None,
    /// This alert records the events for the whole agent.
    Representative,
    /// Another alert of the agent records the events.
    Member,
}

impl AlertState {
    /// Resets the times that are in the future, until which the alert would neither fire nor repeat.
    pub(super) fn rewind(&mut self, now: i64) {
        rewind(&mut self.counters.last_fired, now);
        rewind(&mut self.counters.since, now);
        let mut is_open = self.counters.matches > 0 || self.counters.fired > 0;
        if let Some(detail) = &mut self.detail {
            rewind(&mut detail.began, now);
            for recipient in &mut detail.recipients {
                rewind(&mut recipient.notified_at, now);
                is_open |= recipient.open;
            }
        }
        // The resolve of an open problem must identify it as its trigger did.
        if !is_open {
            rewind(&mut self.begin, now);
        }
    }

    /// Returns whether the rule has fired and the problem has not ended.
    pub fn is_open(&self) -> bool {
        self.firings > 0 && (self.counters.matches > 0 || self.counters.fired > 0)
    }

    /// Returns whether this state can be dropped without any effect.
    pub fn is_idle(&self, now: i64) -> bool {
        let has_detail = self.detail.as_ref().is_some_and(|one| one.streak > 0 || !one.recipients.is_empty());
        let is_counting = self.counters.matches > 0 || self.counters.fired > 0;
        // `begin` must not be reused for another problem.
        !(has_detail || is_counting || self.disabled || self.standby) && self.begin < now
    }

    /// Makes an open alert fire again, because its acknowledgement has ended.
    pub(super) fn rearm(&mut self) {
        self.counters.fired = 0;
    }

    /// Removes and returns the detail. For a state written by an earlier release, derives it from the
    /// counters and the rule.
    pub(super) fn take_detail(&mut self, rule: &Rule) -> AlertDetail {
        if let Some(detail) = self.detail.take() {
            return detail;
        }
        let Counters { matches, last_fired, .. } = self.counters;
        let recipient =
            |channel| Recipient { channel, notified_at: last_fired, open: true, is_postponed: false };
        let notified =
            rule.channels.iter().filter(|rule_channel| self.is_open() && rule_channel.from <= self.firings);
        AlertDetail {
            streak: matches.min(rule.required_samples()),
            began: self.begin,
            recipients: notified.map(|rule_channel| recipient(rule_channel.channel)).collect(),
            ..AlertDetail::default()
        }
    }
}

/// An operator's acknowledgement of a module's problem (`tproblem`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Acknowledgement {
    /// The module's status when it was acknowledged. Normal if the problem is an alert on the module's value.
    pub status: Status,
    /// Time of the acknowledgement, in Unix seconds.
    pub at: i64,
    /// When the snooze expires, Unix seconds; 0 = never.
    pub until: i64,
}

impl Acknowledgement {
    /// Returns whether the acknowledgement still applies to a module with this status: the problem has
    /// neither ended nor become worse.
    pub fn applies(&self, status: Status, has_alert: bool, now: i64) -> bool {
        let is_same_problem = match (self.status, status) {
            (Status::Normal, status) => status == Status::Normal && has_alert,
            (_, Status::Normal) | (Status::Warning, Status::Critical) => false,
            // The missing data concealed this status.
            (Status::Unknown | Status::NotInit, Status::Warning | Status::Critical) => false,
            _ => true,
        };
        is_same_problem && (self.until == 0 || now < self.until)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_acknowledgement_ends_with_the_problem_or_when_it_gets_worse() {
        use Status::{Critical, Normal, Unknown, Warning};
        for (acknowledged, until, status, has_alert, now, applies) in [
            (Warning, 0, Warning, false, 200, true),
            (Warning, 0, Unknown, false, 200, true),
            (Warning, 0, Critical, true, 200, false),
            (Unknown, 0, Unknown, true, 200, true),
            (Unknown, 0, Warning, false, 200, false),
            (Critical, 0, Warning, false, 200, true),
            (Critical, 0, Normal, true, 200, false),
            (Critical, 150, Critical, true, 149, true),
            (Critical, 150, Critical, true, 150, false),
            (Normal, 0, Normal, true, 200, true),
            (Normal, 0, Normal, false, 200, false),
            (Normal, 0, Critical, true, 200, false),
            (Normal, 0, Unknown, true, 200, false),
        ] {
            let one = Acknowledgement { status: acknowledged, at: 100, until };
            assert_eq!(one.applies(status, has_alert, now), applies, "{one:?} {status:?}");
        }
    }
}
