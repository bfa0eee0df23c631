//! The kinds and causes of gaps, and their texts.

use super::{Change, Gap, ObjectType};
use crate::MissingData;
use crate::format::group_label;
use crate::stored_text::localize_remark;
use elpis_i18n::{localize, tr};

/// What users filter and count gaps by, in the order of the list. The kinds that can have very many rows come last.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
#[allow(missing_docs)] // see the labels
pub enum GapKind {
    LimitReached,
    RuleMatchesNothing,
    ChannelNeverDelivered,
    ChannelUnused,
    ChangedByUpdate,
    OpenMapping,
    ArgumentInName,
    Muted,
    NoAvailabilityCheck,
    Disabled,
    NoValue,
    SilenceNotNotified,
    NotNotified,
}

impl GapKind {
    /// All kinds, in order.
    pub const ALL: [GapKind; 13] = {
        use GapKind::*;
        [
            LimitReached,
            RuleMatchesNothing,
            ChannelNeverDelivered,
            ChannelUnused,
            ChangedByUpdate,
            OpenMapping,
            ArgumentInName,
            Muted,
            NoAvailabilityCheck,
            Disabled,
            NoValue,
            SilenceNotNotified,
            NotNotified,
        ]
    };

    /// Returns the name by which the kind is entered, stored and transmitted.
    pub fn as_str(self) -> &'static str {
        match self {
            GapKind::LimitReached => "limit_reached",
            GapKind::RuleMatchesNothing => "rule_matches_nothing",
            GapKind::ChannelNeverDelivered => "channel_never_delivered",
            GapKind::ChannelUnused => "channel_unused",
            GapKind::ChangedByUpdate => "changed_by_update",
            GapKind::OpenMapping => "open_mapping",
            GapKind::ArgumentInName => "argument_in_name",
            GapKind::Muted => "muted",
            GapKind::NoAvailabilityCheck => "no_availability_check",
            GapKind::Disabled => "disabled",
            GapKind::NoValue => "no_value",
            GapKind::SilenceNotNotified => "silence_not_notified",
            GapKind::NotNotified => "not_notified",
        }
    }

    /// Returns the kind with this name.
    pub fn from_name(name: &str) -> Option<GapKind> {
        GapKind::ALL.into_iter().find(|one| one.as_str() == name)
    }

    /// Returns the label in the current language.
    pub fn label(self) -> &'static str {
        match self {
            GapKind::LimitReached => tr("Limit reached"),
            GapKind::RuleMatchesNothing => tr("Rule matches nothing"),
            GapKind::ChannelNeverDelivered => tr("Channel never delivered"),
            GapKind::ChannelUnused => tr("Channel unused"),
            GapKind::ChangedByUpdate => tr("Changed by an update"),
            GapKind::OpenMapping => tr("Mapping without a group"),
            GapKind::ArgumentInName => tr("Plugin argument in a name"),
            GapKind::Muted => tr("Muted for long"),
            GapKind::NoAvailabilityCheck => tr("No availability check"),
            GapKind::Disabled => tr("Disabled for long"),
            GapKind::NoValue => tr("Values missing"),
            GapKind::SilenceNotNotified => tr("Silence notifies nobody"),
            GapKind::NotNotified => tr("Critical notifies nobody"),
        }
    }
}

/// Why the rules notify nobody. A later variant is closer to a notification.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Unnotified {
    /// No rule applies.
    NoRule,
    /// The rules are disabled.
    RuleDisabled,
    /// The rules are on standby.
    RuleOnStandby,
    /// The rules are disabled or on standby for this module.
    OffForModule,
    /// The rules have no enabled channel.
    NoChannel,
}

/// What exactly is wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// Reports exceed limits. The number is the one that a setting determines, or else 0. The detail has a line for each.
    Limit(u32),
    /// A rule applies to no module.
    NoMatch,
    /// Entries in a rule's lists match nothing.
    UnmatchedEntries,
    /// A rule's stored condition cannot be parsed.
    InvalidCondition,
    /// A channel has delivered nothing.
    NeverDelivered,
    /// No notification can reach a channel.
    Unused,
    /// An update has given a module's settings another effect.
    Changed(Change),
    /// Customers are separated, but the identity providers in the detail give a role in all groups.
    OpenMapping,
    /// A module's name has an argument of a plugin whose secrets cannot be recognized.
    ArgumentInName,
    /// An object has been muted for long.
    Muted,
    /// An object has been disabled for long.
    Disabled,
    /// Nothing decides whether a host is up.
    NoAvailabilityCheck,
    /// A module lacks data. The gap's detail is its remark.
    Missing(MissingData),
    /// Nobody is notified when an agent's data stops.
    Silence(Unnotified),
    /// Some checks notify of their failure, but not of missing data.
    MissingDataRule,
    /// Nobody is notified when a module is critical.
    Critical(Unnotified),
}

impl Cause {
    /// Returns the kind of gap.
    pub fn kind(self) -> GapKind {
        match self {
            Cause::Limit(_) | Cause::Missing(MissingData::LimitReached) => GapKind::LimitReached,
            Cause::NoMatch | Cause::UnmatchedEntries | Cause::InvalidCondition => GapKind::RuleMatchesNothing,
            Cause::NeverDelivered => GapKind::ChannelNeverDelivered,
            Cause::Unused => GapKind::ChannelUnused,
            Cause::Changed(_) => GapKind::ChangedByUpdate,
            Cause::OpenMapping => GapKind::OpenMapping,
            Cause::ArgumentInName => GapKind::ArgumentInName,
            Cause::Muted => GapKind::Muted,
            Cause::Disabled => GapKind::Disabled,
            Cause::NoAvailabilityCheck => GapKind::NoAvailabilityCheck,
            Cause::Missing(_) => GapKind::NoValue,
            Cause::Silence(_) | Cause::MissingDataRule => GapKind::SilenceNotNotified,
            Cause::Critical(_) => GapKind::NotNotified,
        }
    }

    /// Tells the causes of one kind apart. Stored dismissals depend on it.
    pub(super) fn key(self) -> &'static str {
        match self {
            Cause::UnmatchedEntries => "entries",
            Cause::InvalidCondition => "condition",
            Cause::Missing(reason) => reason.label(),
            Cause::Silence(why) | Cause::Critical(why) => match why {
                Unnotified::NoRule => "no_rule",
                Unnotified::RuleDisabled => "rule_disabled",
                Unnotified::RuleOnStandby => "rule_on_standby",
                Unnotified::OffForModule => "off_for_module",
                Unnotified::NoChannel => "no_channel",
            },
            _ => "",
        }
    }
}

fn muted(object_type: ObjectType, name: &str) -> String {
    match object_type {
        ObjectType::Group => tr!("The alerts of the group {} are turned off", group_label(name)),
        ObjectType::Rule => tr!("The rule {name} is on standby, so it notifies nobody"),
        ObjectType::Downtime => tr!("The downtime “{name}” suppresses notifications for a long time"),
        ObjectType::Agent => tr("The agent is muted, so its problems notify nobody").to_owned(),
        _ => tr("The module is muted, so its problems notify nobody").to_owned(),
    }
}

fn disabled(object_type: ObjectType, name: &str) -> String {
    match object_type {
        ObjectType::Rule => tr!("The rule {name} is disabled"),
        ObjectType::Channel => tr!("The channel {name} is disabled"),
        ObjectType::Agent => tr("The agent is disabled, so it is not monitored").to_owned(),
        _ => tr("The module is disabled, so it is not monitored").to_owned(),
    }
}

fn changed(change: Change) -> &'static str {
    match change {
        Change::RejectWithinPath => tr(
            "Since version 0.4.0, the rejected text is searched only at the JSON path, not in the whole response",
        ),
        Change::ExpectEveryNode => tr(
            "Since version 0.4.0, every value at the JSON path must be the expected text, not only the first",
        ),
        Change::CpuLoadThresholds => {
            tr("Since version 0.4.0, its template sets the thresholds 70 and 91 instead of 90 and 98")
        }
        Change::VanishedSeries => tr(
            "Since version 0.5.0, a problem stays open when its series vanish; if they are expected to end, add “short-lived” to their rule",
        ),
    }
}

fn silence(why: Unnotified) -> &'static str {
    match why {
        Unnotified::NoRule => tr("If the agent's data stops, no rule fires"),
        Unnotified::RuleDisabled => tr("The rules for when the agent's data stops are disabled"),
        Unnotified::RuleOnStandby => tr("The rules for when the agent's data stops are on standby"),
        Unnotified::OffForModule => {
            tr("The rules for when the agent's data stops are disabled or on standby for its modules")
        }
        Unnotified::NoChannel => tr("The rules for when the agent's data stops have no enabled channel"),
    }
}

fn critical(why: Unnotified) -> &'static str {
    match why {
        Unnotified::NoRule => tr("It can turn critical, but no rule fires then"),
        Unnotified::RuleDisabled => tr("It can turn critical, but its rules are disabled"),
        Unnotified::RuleOnStandby => tr("It can turn critical, but its rules are on standby"),
        Unnotified::OffForModule => {
            tr("It can turn critical, but its rules are disabled or on standby for this module")
        }
        Unnotified::NoChannel => tr("It can turn critical, but its rules have no enabled channel"),
    }
}

impl Gap {
    /// Explains the gap in the current language. The text names the object, unless that is an agent or a module.
    pub fn reason(&self) -> String {
        let (name, detail) = (&*self.name, &*self.detail);
        match self.cause {
            Cause::Limit(_) => Vec::from_iter(detail.lines().map(localize)).join("; "),
            Cause::NoMatch => tr!("The rule {name} applies to no module"),
            Cause::UnmatchedEntries => tr!("In the rule {name}, nothing matches {detail}"),
            Cause::InvalidCondition => {
                tr!("The rule {name} never fires, because its condition is invalid: {}", localize(detail))
            }
            Cause::NeverDelivered => {
                tr!("The channel {name} has never delivered a notification; send a test")
            }
            Cause::Unused => tr!("No rule uses the channel {name}"),
            Cause::Changed(change) => changed(change).to_owned(),
            Cause::OpenMapping => {
                tr!("Mappings of {detail} have no group, so their users view all customers; check that they match only your own staff")
            }
            Cause::ArgumentInName => {
                tr("Viewers see the plugin's arguments in this name; if one is a secret, change it, and rename or delete the module").to_owned()
            }
            Cause::Muted => muted(self.object.0, name),
            Cause::Disabled => disabled(self.object.0, name),
            Cause::NoAvailabilityCheck => {
                tr("Nothing shows whether this host is up; add a check such as a ping").to_owned()
            }
            Cause::Missing(_) if MissingData::from_remark(detail).is_some() => localize_remark(detail, self.is_plugin),
            Cause::Missing(_) if detail.is_empty() => tr("It has never had a value").to_owned(),
            Cause::Missing(_) => tr!("It has never had a value: {reason}", reason = localize_remark(detail, self.is_plugin)),
            Cause::Silence(why) => silence(why).to_owned(),
            Cause::MissingDataRule => {
                tr("Checks that lack part of their data notify nobody; add a rule with the condition “missing data”").to_owned()
            }
            Cause::Critical(why) => critical(why).to_owned(),
        }
    }
}
