//! The types that the store and the senders of exported samples share (docs/reference/export.md).

use crate::{ModuleId, ModuleType, Value};
use serde::{Deserialize, Serialize};

/// The agent version in reports that are exported by Tentacle. The receiver does not take their delay for a wrong
/// clock, and does not export such agents by Tentacle again, which prevents loops.
pub const EXPORTED_AGENT_VERSION: &str = "Elpis export";

/// How a target receives samples.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Protocol {
    /// Prometheus remote write 1.0.
    #[default]
    Prometheus,
    /// The write API of InfluxDB 1.x.
    Influx1,
    /// The write API of InfluxDB 2.x.
    Influx2,
    /// Agent reports for Elpis or Pandora FMS.
    Tentacle,
}

impl Protocol {
    /// The names by which protocols are entered and stored.
    pub const NAMES: &[&str] = &["prometheus", "influxdb1", "influxdb2", "tentacle"];
    const ALL: [Protocol; 4] =
        [Protocol::Prometheus, Protocol::Influx1, Protocol::Influx2, Protocol::Tentacle];

    /// Returns the protocol's name.
    pub fn name(self) -> &'static str {
        Protocol::NAMES[self as usize]
    }

    /// Returns the protocol with this name, ignoring case.
    pub fn from_name(name: &str) -> Option<Protocol> {
        Protocol::ALL.into_iter().find(|protocol| protocol.name().eq_ignore_ascii_case(name.trim()))
    }
}

/// Where and how a target's samples are sent. An empty text is not set.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Destination {
    /// The protocol.
    pub protocol: Protocol,
    /// A URL, or for Tentacle a comma-separated list of `host:port`.
    pub address: String,
    /// The user for basic authentication.
    pub user: String,
    /// The password, or without a user the token.
    pub secret: String,
    /// InfluxDB's database or bucket.
    pub database: String,
    /// InfluxDB's organization.
    pub organization: String,
    /// The start of agent names, of the metric's name or of the measurement's name.
    pub prefix: String,
    /// An additional HTTP header, as `Name: value`.
    pub header: String,
    /// Whether Tentacle uses TLS even without `ca`.
    pub tls: bool,
    /// The authorities of the target's certificate, as PEM.
    pub ca: String,
    /// The time zone in which a Tentacle target reads timestamps. Without it, timestamps have a UTC offset.
    pub time_zone: String,
    /// Seconds to wait for a response.
    pub timeout_s: u32,
}

impl std::fmt::Debug for Destination {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Destination").field("address", &self.address).finish_non_exhaustive()
    }
}

/// A sample in the export queue. It is stored in a format without field names, so its fields must not change.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Sample {
    /// The module.
    pub module: ModuleId,
    /// The sample's time, in Unix seconds.
    pub time: i64,
    /// The processed value, such as a counter's rate.
    pub value: Value,
}

/// One row of the export queue: samples that were committed together.
#[derive(Clone, Debug, PartialEq)]
pub struct QueueEntry {
    /// The row's ID.
    pub id: u64,
    /// When the row was queued, in Unix seconds.
    pub queued_at: i64,
    /// The samples, in the order in which they were accepted.
    pub samples: Vec<Sample>,
}

/// What a target is sent about a module besides its samples.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Series {
    /// The agent's name.
    pub agent: String,
    /// The agent's alias.
    pub alias: String,
    /// The agent's interval, in seconds.
    pub agent_interval_s: u32,
    /// Whether the agent's reports are exported by another cluster.
    pub is_imported: bool,
    /// The module's name.
    pub module: String,
    /// The module's type.
    pub module_type: ModuleType,
    /// The module's unit.
    pub unit: String,
    /// The module's interval in seconds; 0 = the agent's.
    pub interval_s: u32,
    /// The [labels](crate::tags::ModuleTags::labels) for the tags of the module and its agent.
    pub labels: std::collections::BTreeMap<String, String>,
}

/// What became of the samples of one delivery.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    /// Samples that the target accepted.
    pub sent: u64,
    /// Samples that the target refused permanently.
    pub refused: u64,
    /// Samples that the protocol cannot carry, or whose module was deleted.
    pub skipped: u64,
    /// The reason for the last refusal.
    pub refusal: String,
}
