//! An alert rule: which modules it applies to, when it fires, and which channels it notifies.

use super::{AlertFields, Condition, FiringLimits, Scope, Window};
use crate::Severity;
use elpis_i18n::tr_in;
use serde::{Deserialize, Serialize};

/// The default group wait, in seconds.
const DEFAULT_GROUP_WAIT_S: u32 = 30;
/// The priorities of rules, highest first.
pub const PRIORITIES: [(&str, Severity); 5] = [
    ("critical", Severity::Critical),
    ("warning", Severity::Warning),
    ("normal", Severity::Normal),
    ("informational", Severity::Informational),
    ("maintenance", Severity::Maintenance),
];

/// An alert rule (`talert_templates`).
#[derive(Clone, Debug, PartialEq)]
pub struct Rule {
    /// The rule's id; 0 until it is stored.
    pub id: u32,
    /// Whether the rule is disabled. A disabled rule applies to no module.
    pub disabled: bool,
    /// Whether the rule fires without notifying, and records an event instead.
    pub standby: bool,
    /// The rule's purpose, or what to do when it fires.
    pub description: String,
    /// The modules that the rule applies to.
    pub scope: Scope,
    /// The condition, active hours and firing limits.
    pub template: Template,
    /// The channels to notify.
    pub channels: Vec<RuleChannel>,
    /// Whether the channels are also sent a resolve.
    pub notifies_recovery: bool,
    /// Group wait: seconds for which notifications are collected into one; 0 = send each immediately.
    pub group_wait_s: u32,
    /// The first line of a trigger, with macros; empty = the default.
    pub text: String,
    /// The first line of a resolve, with macros; empty = the default.
    pub recovery_text: String,
}

/// The part of a rule that Pandora FMS calls an alert template.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Template {
    /// The rule's unique name.
    pub name: String,
    /// The condition on which the rule fires.
    pub condition: Condition,
    /// The active days and hours.
    pub window: Window,
    /// The limits on how often the rule fires.
    pub limits: FiringLimits,
    /// The severity of the rule's events.
    pub priority: Severity,
    /// The channel to notify of a firing for which the rule has no other channel.
    pub default_action: Option<u32>,
    /// The macros `_field1_` to `_field3_`.
    pub fields: AlertFields,
    /// Whether the rule's events are suppressed.
    pub disable_event: bool,
}

/// A channel of a rule, and when it is notified.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RuleChannel {
    /// The channel's id (`talert_actions`).
    #[serde(rename = "way")]
    pub channel: u32,
    /// Escalation delay: the channel is notified only if the problem is still open and unacknowledged after
    /// this many seconds.
    pub after_s: u32,
    /// The first firing to notify; 0 with `to` = 0 means all firings.
    pub from: u32,
    /// The last firing to notify; less than `from` = no upper limit.
    pub to: u32,
}

impl Default for Rule {
    fn default() -> Rule {
        // A problem ends with its condition even if no resolve is sent, so that the next one is notified again.
        let limits = FiringLimits { resets_on_mismatch: true, recovers: true, ..FiringLimits::default() };
        Rule {
            id: 0,
            disabled: false,
            standby: false,
            description: String::new(),
            scope: Scope::default(),
            template: Template {
                name: String::new(),
                condition: Condition::Critical,
                window: Window::default(),
                limits,
                priority: Severity::Critical,
                default_action: None,
                fields: AlertFields::default(),
                disable_event: false,
            },
            channels: Vec::new(),
            notifies_recovery: true,
            group_wait_s: DEFAULT_GROUP_WAIT_S,
            text: String::new(),
            recovery_text: String::new(),
        }
    }
}

impl Rule {
    /// Returns whether the rule is neither disabled nor on standby.
    pub fn notifies(&self) -> bool {
        !self.disabled && !self.standby
    }

    /// Returns the number of consecutive samples that must meet the condition before the rule fires.
    pub fn required_samples(&self) -> u32 {
        self.template.limits.min_alerts.saturating_add(1)
    }

    /// Returns the name of the rule's priority.
    pub fn priority_name(&self) -> &'static str {
        let named = PRIORITIES.iter().find(|(_, priority)| *priority == self.template.priority);
        named.map_or("critical", |(name, _)| name)
    }

    /// Translates a [`Rule::priority_name`].
    pub fn priority_label(name: &str) -> &str {
        match name {
            "critical" => tr_in("priority", "critical"),
            "warning" => tr_in("priority", "warning"),
            "normal" => tr_in("priority", "normal"),
            "informational" => tr_in("priority", "informational"),
            "maintenance" => tr_in("priority", "maintenance"),
            other => other,
        }
    }

    /// Returns the channels to notify of the nth firing, without duplicates.
    pub(super) fn channels_for(&self, n: u32) -> Vec<RuleChannel> {
        self.select_channels(|rule_channel| {
            rule_channel.from <= n
                && (n <= rule_channel.to || rule_channel.to == 0 || rule_channel.to < rule_channel.from)
        })
    }

    /// Returns the channels of all firings, without duplicates.
    pub(super) fn all_channels(&self) -> Vec<RuleChannel> {
        self.select_channels(|_| true)
    }

    fn select_channels(&self, predicate: impl Fn(&RuleChannel) -> bool) -> Vec<RuleChannel> {
        let mut selected: Vec<RuleChannel> = Vec::new();
        for rule_channel in self.channels.iter().filter(|rule_channel| predicate(rule_channel)) {
            if selected.iter().all(|earlier| earlier.channel != rule_channel.channel) {
                selected.push(*rule_channel);
            }
        }
        if selected.is_empty() {
            selected.extend(
                self.template.default_action.map(|channel| RuleChannel { channel, ..RuleChannel::default() }),
            );
        }
        selected
    }
}
