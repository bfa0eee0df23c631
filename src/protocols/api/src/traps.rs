//! SNMP traps, their rules and filters, and the servers that receive them.

use crate::time::TimeInput;
use elpis_monitor::SettingValues;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The filters of the trap list.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct TrapQuery {
    /// Filter by the sender's IP address.
    pub source: Option<String>,
    /// Filter by agent: its name, or an ID such as id:12.
    pub agent: Option<String>,
    /// Only traps with this OID or one below it, by number or name, such as linkDown.
    pub oid: Option<String>,
    /// Only traps whose source, numeric OID or variables contain this text.
    pub search: Option<String>,
    /// Filter by status: acknowledged or unacknowledged.
    pub status: Option<String>,
    /// Start time, as Unix seconds or a time such as 2026-12-26 22:00 or 2h ago.
    #[serde(default, skip_serializing_if = "TimeInput::is_empty")]
    pub from: TimeInput,
    /// End time, in the same format as the start time.
    #[serde(default, skip_serializing_if = "TimeInput::is_empty")]
    pub to: TimeInput,
    /// Only traps older than the one with this ID.
    pub before: Option<u64>,
    /// Maximum number of traps, up to 10,000; 100 by default.
    pub limit: Option<u32>,
    /// Number of traps to skip.
    pub offset: Option<u32>,
}

/// A received trap or inform. OIDs have no leading dot.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Trap {
    /// Trap ID.
    pub id: u64,
    /// When it was received, in Unix seconds.
    pub timestamp: i64,
    /// When it was received, in Unix milliseconds.
    pub received_ms: i64,
    /// The IP address of the sender, or of the device for which it has relayed the trap.
    pub source: String,
    /// The display name of the agent that had this address; empty = none.
    pub agent: String,
    /// That agent's ID; 0 = none.
    pub agent_id: u32,
    /// The node that received it.
    pub node: String,
    /// SNMP version: `1`, `2c` or `3`.
    pub version: String,
    /// Whether it is an inform, whose receipt was confirmed to the sender.
    pub inform: bool,
    /// The trap's OID. That of a version 1 trap is derived as in RFC 3584.
    pub oid: String,
    /// The OID's name, such as `IF-MIB::linkDown`; empty = unknown.
    pub name: String,
    /// The description in the trap's MIB file. Absent in lists.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub description: String,
    /// The enterprise OID; version 1 only.
    pub enterprise: String,
    /// The generic type: 0 to 5 for the standard traps, otherwise 6.
    pub generic: u8,
    /// The specific type; version 1 only.
    pub specific: i64,
    /// The sender's uptime, in hundredths of a second.
    pub uptime: u32,
    /// The variable bindings, without the uptime and the trap's OID.
    pub variables: Vec<TrapVariable>,
    /// The trap rule whose alert it raised; empty = none, or the rule was deleted.
    pub rule: String,
    /// The severity of that alert: `critical` or `warning`; empty = it raised none.
    pub severity: String,
    /// The trap rule whose alert it cleared; empty = none, or the rule was deleted.
    pub cleared_rule: String,
    /// Whether a user has acknowledged it.
    pub acknowledged: bool,
    /// The user who acknowledged it.
    pub acknowledged_by: String,
    /// When it was acknowledged, in Unix seconds; 0 = it is unacknowledged.
    pub acknowledged_at: i64,
}

/// A variable binding of a trap.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct TrapVariable {
    /// The variable's OID.
    pub oid: String,
    /// The OID's name, such as `IF-MIB::ifDescr.3`; empty = unknown.
    pub name: String,
    /// The type, such as `INTEGER`, `STRING`, `Hex-STRING`, `OID` or `Counter32`.
    #[serde(rename = "type")]
    pub value_type: String,
    /// The value as received.
    pub value: String,
    /// The label of an enumerated value, or the name of an OID value; empty = none.
    pub label: String,
}

/// Returns a name without its MIB module, or the OID if there is no name.
fn short_name<'a>(name: &'a str, oid: &'a str) -> &'a str {
    if name.is_empty() { oid } else { name.rsplit_once("::").map_or(name, |(_, short)| short) }
}

impl Trap {
    /// Returns the name without its MIB module, or the OID if it has no name.
    pub fn short_name(&self) -> &str {
        short_name(&self.name, &self.oid)
    }

    /// Formats the variables in one line: `ifIndex.3 = 3, ifOperStatus.3 = down(2)`.
    pub fn format_variables(&self) -> String {
        let format = |one: &TrapVariable| format!("{} = {}", one.short_name(), one.format_value());
        self.variables.iter().map(format).collect::<Vec<_>>().join(", ")
    }
}

impl TrapVariable {
    /// Returns the name without its MIB module, or the OID if it has no name.
    pub fn short_name(&self) -> &str {
        short_name(&self.name, &self.oid)
    }

    /// Formats the value with its label, if it has one: `down(2)`.
    pub fn format_value(&self) -> String {
        if self.label.is_empty() { self.value.clone() } else { format!("{}({})", self.label, self.value) }
    }
}

/// A trap alert that is being cleared.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ClearedTrapAlert {
    /// Problem ID.
    pub id: u32,
    /// The name of the alert's module.
    pub module: String,
}

/// The result of acknowledging, unacknowledging or deleting traps.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ChangedTraps {
    /// The number of traps that changed.
    pub changed: u64,
}

/// Defines the response type of a named object. OpenAPI describes each type's settings separately.
macro_rules! named_object {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
        #[serde(default)]
        pub struct $name {
            /// Unique name.
            pub name: String,
            /// Reasons why it may not work as intended, each with its remedy.
            pub warnings: Vec<String>,
            /// The settings, except secrets.
            #[serde(flatten)]
            pub settings: SettingValues,
        }
    };
}

named_object!(
    /// A rule that raises an alert for matching traps.
    TrapRule
);
named_object!(
    /// A filter that discards matching traps before they are stored.
    TrapFilter
);
named_object!(
    /// An SNMPv3 user whose traps are accepted, without the passwords.
    TrapUser
);

/// The settings of the trap servers, except the communities.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct TrapSettings {
    /// The number of accepted communities; null = any community is accepted.
    pub community_count: Option<usize>,
    /// The engine ID to which devices send SNMPv3 informs, in hexadecimal.
    pub engine_id: String,
    /// The settings.
    #[serde(flatten)]
    pub settings: SettingValues,
}

/// The trap server of a node. Its counters begin at its start, and are only current while it is `up`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct TrapServer {
    /// Node name.
    pub node: String,
    /// `up`, `down`, or `unknown` if it does not report.
    pub state: String,
    /// What is wrong, with the remedy; empty = nothing.
    pub problem: String,
    /// When it last reported, in Unix seconds; 0 = never.
    pub last_contact: i64,
    /// When it started, in Unix seconds; 0 = unknown.
    pub started: i64,
    /// Traps that were accepted.
    pub received: u64,
    /// Accepted traps that a filter discarded.
    pub filtered: u64,
    /// Datagrams with an unknown community or user, or wrong credentials.
    pub rejected: u64,
    /// Datagrams that are not valid traps.
    pub malformed: u64,
    /// Traps that exceeded the storm limit.
    pub storm_dropped: u64,
    /// Traps that were lost because a queue was full.
    pub lost: u64,
    /// Traps that wait on the node's disk for the database.
    pub spooled: u64,
    /// The numbers of rejected and malformed datagrams by reason.
    pub rejections: BTreeMap<String, u64>,
    /// The source and reason of the last rejection; empty = none.
    pub last_rejection: String,
}
