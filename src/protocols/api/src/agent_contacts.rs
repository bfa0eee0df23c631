//! An agent's contacts per hour.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The period for which to count contacts.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct AgentContactsQuery {
    /// A whole number of hours up to 7d, including the current hour; 24h by default.
    pub period: Option<String>,
}

/// An agent's contacts per hour. Several contacts within a minute count as one.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct AgentContacts {
    /// Whether contacts are being recorded (the setting `agentaccess`).
    pub enabled: bool,
    /// What is counted: `reports`, or `checks` (responses to checks) for an agent that sends no regular reports.
    pub source: String,
    /// The expected seconds between contacts, at least 60; null if the agent has no regular contact.
    pub interval_s: Option<u32>,
    /// The hours, oldest first. The last one is not complete.
    pub hours: Vec<ContactHour>,
}

/// The contacts of one hour.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ContactHour {
    /// Start of the hour, in Unix seconds.
    pub timestamp: i64,
    /// Number of minutes with a contact.
    pub contacts: u32,
    /// Number of contacts that the interval implies for the monitored part of the hour; null if the agent has no regular
    /// contact, was disabled or did not exist yet, or if contacts were not being recorded.
    pub expected: Option<f64>,
    /// Whether there were clearly fewer contacts than expected.
    pub dip: bool,
}
