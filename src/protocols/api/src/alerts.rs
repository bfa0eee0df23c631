//! Notification channels, alert rules, delivery settings and the notification log.

use crate::common::Changes;
use elpis_monitor::SettingValues;
use elpis_monitor::state::NotificationState;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A notification channel with its settings, except secrets.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Channel {
    /// The channel's settings.
    #[serde(flatten)]
    pub settings: SettingValues,
    /// Channel ID.
    pub id: u32,
    /// Channel name.
    pub name: String,
    /// For an on-call rotation: the channel that is on call.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub on_call: Option<String>,
    /// For an on-call rotation: the end of the current shift, in Unix seconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub on_call_until: Option<i64>,
}

/// An alert rule with its settings.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Rule {
    /// The rule's settings.
    #[serde(flatten)]
    pub settings: SettingValues,
    /// Rule ID.
    pub id: u32,
    /// Rule name.
    pub name: String,
    /// Why the condition is invalid. Such a rule never fires.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// The groups whose channels get other groups' problems from this rule, separated by commas.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub exposed_to: Option<String>,
}

/// A compound alert with its settings.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct CompoundAlert {
    /// The alert's settings.
    #[serde(flatten)]
    pub settings: SettingValues,
    /// Name of the alert and of its module.
    pub name: String,
    /// ID of the module that is critical while the alert is firing.
    pub module: u32,
}

/// The notification delivery settings, except secrets.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct DeliverySettings {
    /// The settings.
    #[serde(flatten)]
    pub settings: SettingValues,
}

/// A command that is uploaded or installed, or that a channel refers to.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct AlertCommand {
    /// Command name.
    pub name: String,
    /// The node whose command directory was read.
    pub node: String,
    /// `ready`, `unusable` or `missing`. A new upload is `pending` until it is approved, and any upload is `distributing`
    /// until this node has it.
    pub status: String,
    /// Why the command cannot be run; empty if it can.
    pub error: String,
    /// Names of the channels that run the command.
    pub channels: Vec<String>,
    /// What runs on this node: `uploaded`, or `installed` by root, which takes precedence; empty if there is neither.
    pub origin: String,
    /// What the uploaded command does.
    pub description: String,
    /// SHA-256 of the uploaded file, in hex; empty if there is none.
    pub sha256: String,
    /// The uploaded file's size in bytes.
    pub size: Option<u32>,
    /// The user who uploaded the file.
    pub uploader: String,
    /// When the file was uploaded, in Unix seconds.
    pub uploaded_at: Option<i64>,
}

/// The result of the initial alert setup.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct AlertSetup {
    /// Names of the channels that the default rules notify.
    #[serde(rename = "ways")]
    pub channels: Vec<String>,
}

/// A request to send a test notification.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct TestChannelRequest {
    /// Channel name; empty = all channels.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub channel: String,
    /// Former name of `channel`, used if that is empty.
    #[serde(skip_serializing_if = "String::is_empty")]
    #[schemars(extend("deprecated" = true))]
    pub way: String,
}

impl TestChannelRequest {
    /// Returns the requested channel, from either field.
    pub fn into_channel(self) -> String {
        if self.channel.is_empty() { self.way } else { self.channel }
    }
}

/// Test notifications that were queued.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct QueuedTest {
    /// Names of the channels that are tested.
    #[serde(rename = "ways")]
    pub channels: Vec<String>,
    /// When they were queued, in Unix milliseconds. Identifies them in the notification log.
    pub queued_ms: i64,
}

/// How to save a rule, a channel or a compound alert.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct SaveOptions {
    /// Fail with status 409 if the name is already in use, instead of changing that object.
    pub create_only: bool,
    /// Show what would change without changing anything.
    pub dry_run: bool,
}

/// The result of saving an alert rule.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct SavedRule {
    /// The changes.
    #[serde(flatten)]
    pub changes: Changes,
    /// Number of modules that the rule currently applies to.
    pub matched_modules: usize,
    /// Number of agents that the rule currently applies to.
    pub matched_agents: usize,
    /// Both numbers as a sentence, with a warning about patterns that match nothing.
    pub notice: String,
}

/// The filter of the notification log.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct NotificationQuery {
    /// Filter by state: queued, claimed, handing, sent, failed, held or dropped.
    pub state: Option<String>,
    /// Filter by module ID.
    #[schemars(with = "Option<u32>")]
    pub module: Option<String>,
    /// Only notifications older than the one with this ID.
    pub before: Option<u64>,
    /// Maximum number of notifications; the X-Total-Count header has the total.
    pub limit: Option<u32>,
    /// Number of notifications to skip.
    pub offset: Option<u32>,
}

/// An entry of the notification log.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Notification {
    /// Notification ID.
    pub id: u64,
    /// Channel name; empty if the channel was deleted.
    pub channel: String,
    /// Former name of `channel`.
    #[schemars(extend("deprecated" = true))]
    pub way: String,
    /// Whether the notification is a trigger, a resolve or a test.
    pub kind: String,
    /// The agent's display name.
    pub agent: String,
    /// Module name.
    pub module: String,
    /// Module ID; 0 = none.
    #[serde(rename = "id_module")]
    pub module_id: u32,
    /// The module's status.
    pub status: String,
    /// Delivery state: `queued`, `claimed`, `handing`, `sent`, `failed`, `held` or `dropped`.
    #[schemars(with = "String")]
    pub state: NotificationState,
    /// When the notification was queued, in Unix milliseconds.
    pub queued_ms: i64,
    /// When the receiver accepted it, in Unix milliseconds; 0 = not yet.
    pub sent_ms: i64,
    /// Number of delivery attempts.
    #[serde(rename = "tries")]
    pub attempts: u32,
    /// Whether the notification may have been delivered twice.
    pub possible_repeat: bool,
    /// Delivery result, such as the receiver's response.
    pub result: String,
    /// Number of modules that this entry represents.
    pub modules: u32,
    /// Rule name.
    pub rule: String,
    /// The rule's priority.
    pub priority: String,
    /// Whether it is an email that was sent, but that some of its recipients did not get.
    pub partly_delivered: bool,
}

/// A channel that a rule would notify of a module's problem.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Recipient {
    /// Rule name.
    pub rule: String,
    /// The rule's condition.
    #[serde(rename = "when")]
    pub condition: String,
    /// Channel name.
    pub channel: String,
    /// Former name of `channel`.
    #[schemars(extend("deprecated" = true))]
    pub way: String,
    /// Escalation delay, in seconds.
    pub after_s: u32,
    /// For an on-call rotation: the channel that is on call after that delay, including overrides.
    pub on_call: Option<String>,
}

/// A rule that applies to a module.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ModuleAlert {
    /// Rule name.
    pub rule: String,
    /// The rule's condition.
    #[serde(rename = "when")]
    pub condition: String,
    /// The rule's priority.
    pub priority: String,
    /// The rule's description.
    pub description: String,
    /// The rule's mode for this module: `enabled`, `standby` or `disabled`.
    pub mode: String,
    /// Whether the rule has fired.
    pub fired: bool,
    /// Start of the current problem, in Unix seconds.
    pub since: Option<i64>,
    /// When the rule last fired, in Unix seconds.
    pub last_fired: Option<i64>,
}

/// A request to set a rule's mode for one module.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ModeRequest {
    /// On standby, the rule fires but sends no notifications.
    #[schemars(extend("enum" = ["enabled", "standby", "disabled"]))]
    pub mode: String,
}

/// The result of forcing a rule to fire.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ForcedAlert {
    /// Number of channels that are notified.
    pub channels: usize,
    /// When the notifications were queued, in Unix milliseconds.
    pub queued_ms: i64,
}
