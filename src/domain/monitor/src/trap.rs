//! SNMP traps: the received trap, the receiver's settings, filters that discard traps, and rules that raise and clear
//! alerts (docs/reference/traps.md).

/// Defines a setting: name, label, field type, help text, getter and setter.
macro_rules! setting {
    ($name:literal, $label:literal, $field_type:expr, $help:literal, |$get:ident| $value:expr, |$set:ident, $text:ident| $change:expr) => {
        crate::setting::Setting {
            name: $name,
            label: $label,
            help: $help,
            field_type: $field_type,
            applies_to: |_| true,
            get: |$get| $value,
            set: |$set, $text| {
                $change;
                Ok(())
            },
        }
    };
}

mod alerts;
mod condition;
mod filter;
mod hexadecimal;
mod receiver;
mod relay;
mod rule;
#[cfg(test)]
mod tests;

pub use alerts::{AlertChanges, AlertKey, AlertUpdate, TrapAlert, TrapAlerts, TrapCounters, TrapOrigin};
pub use condition::{OidPattern, SourcePattern, VariableCondition, VariableSelector};
pub use filter::{TRAP_FILTER_SETTINGS, TrapFilter, is_filtered};
pub use receiver::{
    ANY_COMMUNITY, ReceiverStatistics, StormNotice, TRAP_RECEIVER_SETTINGS, TRAP_USER_SETTINGS,
    TrapReceiverSettings, TrapUser, loss_event,
};
pub use relay::{RelayDecision, TrustedRelays};
pub use rule::{TRAP_RULE_SETTINGS, TrapRule, TrapSeverity, is_alert_module_name};

use crate::setting::{Setting, SettingValues};
use elpis_regex::Budget;
use serde::{Deserialize, Serialize};

/// The agent that gets the alerts of sources that belong to no agent.
pub const CATCH_ALL_AGENT: &str = "elpis-traps";
/// The generic type of all traps that are not standard traps.
pub const ENTERPRISE_SPECIFIC: u8 = 6;

/// `snmpTraps`, the parent of the six standard traps.
const STANDARD_TRAPS: &str = "1.3.6.1.6.3.1.1.5";
const SYS_UP_TIME: &str = "1.3.6.1.2.1.1.3.0";
const SNMP_TRAP_OID: &str = "1.3.6.1.6.3.1.1.4.1.0";

/// The protocol version of a trap.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SnmpVersion {
    /// SNMPv1.
    V1,
    /// Community-based SNMPv2.
    #[default]
    V2c,
    /// SNMPv3 with the user-based security model.
    V3,
}

impl SnmpVersion {
    /// Returns `1`, `2c` or `3`.
    pub fn as_str(self) -> &'static str {
        match self {
            SnmpVersion::V1 => "1",
            SnmpVersion::V2c => "2c",
            SnmpVersion::V3 => "3",
        }
    }
}

/// A received trap or inform. OIDs are dotted numbers without a leading dot.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Trap {
    /// 32 hexadecimal digits. A redelivered trap or retransmitted inform has the same key.
    pub key: String,
    /// Receive time in Unix milliseconds.
    pub received_ms: i64,
    /// The IP address of the sender, or of the device for which it has relayed the trap.
    pub source: String,
    /// The protocol version.
    pub version: SnmpVersion,
    /// Whether the sender asked for an acknowledgement.
    pub is_inform: bool,
    /// The trap's OID. That of a version 1 trap is derived as in RFC 3584.
    pub oid: String,
    /// The enterprise OID; version 1 only.
    pub enterprise: String,
    /// The generic type: 0 to 5 for the standard traps, otherwise [`ENTERPRISE_SPECIFIC`].
    pub generic: u8,
    /// The specific type; version 1 only.
    pub specific: i64,
    /// The sender's uptime in hundredths of a second.
    pub uptime: u32,
    /// The variable bindings, without the uptime and the trap's OID.
    pub variables: Vec<TrapVariable>,
}

/// A variable binding of a trap.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TrapVariable {
    /// The variable's OID.
    pub oid: String,
    /// The type as Net-SNMP prints it, such as `INTEGER`, `STRING`, `Hex-STRING`, `OID` or `Counter32`.
    pub value_type: String,
    /// The value as text, without quotes.
    pub value: String,
    /// The bytes in hexadecimal, if the value was decoded from something other than plain UTF-8; otherwise empty.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub bytes: String,
}

/// A datagram that a poller has received. The cluster decodes it, so that no poller needs the communities and passwords.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForwardedDatagram {
    /// Identifies it when it is delivered again, and in a reply.
    pub id: [u8; 16],
    /// The sender.
    pub source: std::net::IpAddr,
    /// Receive time in Unix milliseconds.
    pub received_ms: i64,
    /// The content.
    pub data: Vec<u8>,
}

/// The [ID](ForwardedDatagram::id) of a datagram, and the reply to send to its sender.
pub type DatagramReply = ([u8; 16], Vec<u8>);

/// Translates OIDs and enumerated values, normally with MIB files.
pub trait OidNames {
    /// Returns a name such as `IF-MIB::ifDescr.3`.
    fn name_of(&self, oid: &str) -> Option<String>;
    /// Returns the label of an enumerated value, such as `down`.
    fn enum_label(&self, oid: &str, value: i64) -> Option<&str>;
}

/// Translates nothing.
impl OidNames for () {
    fn name_of(&self, _: &str) -> Option<String> {
        None
    }

    fn enum_label(&self, _: &str, _: i64) -> Option<&str> {
        None
    }
}

impl Trap {
    /// Converts the content of a version 1 trap. The caller sets the key, time, source and uptime.
    pub fn from_v1(enterprise: &str, generic: u8, specific: i64, variables: Vec<TrapVariable>) -> Trap {
        let generic = generic.min(ENTERPRISE_SPECIFIC);
        let oid = match generic {
            ENTERPRISE_SPECIFIC if enterprise.is_empty() => format!("0.{specific}"),
            ENTERPRISE_SPECIFIC => format!("{enterprise}.0.{specific}"),
            standard => format!("{STANDARD_TRAPS}.{}", standard + 1),
        };
        let (version, enterprise) = (SnmpVersion::V1, enterprise.to_owned());
        Trap { version, oid, enterprise, generic, specific, variables, ..Trap::default() }
    }

    /// Converts all variable bindings of a version 2c or 3 trap, or returns `None` if they lack the trap's OID. The
    /// caller sets the key, time, source and `is_inform`.
    pub fn from_bindings(version: SnmpVersion, mut variables: Vec<TrapVariable>) -> Option<Trap> {
        let mut take = |oid: &str| {
            let index = variables.iter().position(|variable| variable.oid == oid)?;
            Some(variables.remove(index).value)
        };
        let oid = take(SNMP_TRAP_OID)?.trim_start_matches('.').to_owned();
        let uptime = take(SYS_UP_TIME).and_then(|ticks| ticks.parse().ok()).unwrap_or(0);
        Some(Trap { version, generic: generic_type(&oid), oid, uptime, variables, ..Trap::default() })
    }

    /// Returns the text that filters search: the source, the OID and each variable, separated by tabs, as in
    /// `10.0.0.5 .1.3.6.1.6.3.1.1.5.3 .1.3.6.1.2.1.2.2.1.1.3 = INTEGER: 3`.
    pub fn line(&self) -> String {
        let mut line = format!("{}\t.{}", self.source, self.oid);
        for TrapVariable { oid, value_type, value, .. } in &self.variables {
            line.extend(["\t.", oid, " = ", value_type, ": ", value]);
        }
        line
    }

    /// Describes the trap in one line: `linkDown from 10.0.0.5: ifIndex.3 = 3, ifOperStatus.3 = down(2)`.
    pub fn describe(&self, names: &dyn OidNames) -> String {
        let name = |oid: &str| {
            names.name_of(oid).map_or_else(|| oid.to_owned(), |name| short_name(&name).to_owned())
        };
        let mut text = format!("{} from {}", name(&self.oid), self.source);
        for (index, variable) in self.variables.iter().enumerate() {
            let separator = if index == 0 { ": " } else { ", " };
            text.extend([separator, &name(&variable.oid), " = ", &variable.display_value(names)]);
        }
        text
    }
}

impl TrapVariable {
    /// Returns a variable without [`bytes`](TrapVariable::bytes).
    pub fn new(
        oid: impl Into<String>,
        value_type: impl Into<String>,
        value: impl Into<String>,
    ) -> TrapVariable {
        TrapVariable {
            oid: oid.into(),
            value_type: value_type.into(),
            value: value.into(),
            bytes: String::new(),
        }
    }

    /// Returns the value, with its label if it is enumerated: `down(2)`.
    pub fn display_value(&self, names: &dyn OidNames) -> String {
        self.label(names).map_or_else(|| self.value.clone(), |label| format!("{label}({})", self.value))
    }

    fn label<'a>(&self, names: &'a dyn OidNames) -> Option<&'a str> {
        names.enum_label(&self.oid, self.value.parse().ok().filter(|_| self.value_type == "INTEGER")?)
    }
}

/// Applies stored settings to an object, and ignores those that it does not know. Each setting gets its own step
/// budget, so that a large number of patterns cannot make them unreadable.
///
/// # Errors
/// If a value is invalid.
pub fn restore<T>(settings: &[Setting<T>], mut object: T, values: &SettingValues) -> Result<T, String> {
    for setting in settings {
        let Some(value) = values.get(setting.name) else { continue };
        let applied = Budget::default().run(|| (setting.set)(&mut object, value));
        applied.map_err(|why| format!("{}: {why}", setting.name))?;
    }
    Ok(object)
}

/// Returns the generic type of a trap's OID.
pub fn generic_type(oid: &str) -> u8 {
    let last = oid.strip_prefix(STANDARD_TRAPS).and_then(|rest| rest.strip_prefix('.')?.parse::<u8>().ok());
    last.filter(|last| (1..=6).contains(last)).map_or(ENTERPRISE_SPECIFIC, |last| last - 1)
}

/// Returns the engine ID with which all nodes of the cluster with this UUID receive SNMPv3 informs.
pub fn engine_id(cluster: &str) -> Vec<u8> {
    /// An enterprise number of zero, and the format "octets" (RFC 3411, `SnmpEngineID`).
    const PREFIX: [u8; 5] = [0x80, 0, 0, 0, 5];
    const MAX_BYTES: usize = 32;
    PREFIX.into_iter().chain(cluster.bytes().filter(|byte| *byte != b'-')).take(MAX_BYTES).collect()
}

/// Removes the MIB module from a name.
fn short_name(name: &str) -> &str {
    name.rsplit_once("::").map_or(name, |(_, short)| short)
}
