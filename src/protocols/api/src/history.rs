//! The history database, to which old samples and events are archived.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The settings of the history database and the progress of archiving.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct HistoryStatus {
    /// Whether a history database is configured.
    pub configured: bool,
    /// Whether it runs on the cluster's nodes.
    #[serde(rename = "here")]
    pub managed: bool,
    /// The nodes that run it, the primary first.
    pub nodes: Vec<String>,
    /// Whether archiving is enabled, and the history database still belongs to this cluster.
    #[serde(rename = "moves")]
    pub archiving: bool,
    /// Whether a restore paused archiving.
    pub paused: bool,
    /// Which data is on hold and therefore exempt from retention.
    pub notice: Option<String>,
    /// URL of the history database, without the password.
    pub url: String,
    /// Whether the history database is usable.
    pub reachable: bool,
    /// Why it is not usable or archiving is paused; empty otherwise.
    pub problem: String,
    /// Why numeric samples take more space than necessary, and what to do; empty if they do not.
    pub storage_notice: String,
    /// Server version.
    pub server: String,
    /// Age in days at which numeric samples are archived.
    pub days: u32,
    /// Age in days at which text samples are archived; 0 = never.
    pub text_days: u32,
    /// Age in days at which events are archived; 0 = never.
    pub event_days: u32,
    /// Number of rows in a batch.
    #[serde(rename = "step")]
    pub batch_size: u32,
    /// Delay between batches, in seconds.
    #[serde(rename = "delay")]
    pub delay_s: u32,
    /// How long archived rows also remain in the main database, in hours.
    #[serde(rename = "overlap")]
    pub overlap_h: u32,
    /// When the last pass over the numeric samples ended, in Unix seconds; 0 = never.
    pub last_pass: i64,
    /// Progress of numeric samples.
    #[serde(flatten)]
    pub numbers: ArchiveProgress,
    /// Progress of text samples.
    pub texts: ArchiveProgress,
    /// Progress of events.
    pub events: ArchiveProgress,
    /// The retention periods.
    #[serde(flatten)]
    pub retention: HistoryRetention,
}

impl HistoryStatus {
    /// Returns the number of samples and events that were deleted instead of archived.
    pub fn expired(&self) -> u64 {
        self.numbers.expired + self.texts.expired + self.events.expired
    }
}

/// The progress of archiving one type of data.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ArchiveProgress {
    /// Data older than this Unix time may exist only in the history database; 0 = none.
    pub watermark: i64,
    /// All data older than this Unix time has been copied; 0 = no pass has ended yet.
    pub copied_until: i64,
    /// Number of rows copied.
    pub rows: u64,
    /// Number of archived rows deleted from the main database.
    pub deleted: u64,
    /// Number of rows deleted from the main database because they were already past the history retention.
    pub expired: u64,
}

/// The retention periods of the history database.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct HistoryRetention {
    /// Retention of numeric samples, in days; 0 = forever.
    #[serde(rename = "keep")]
    pub numeric_days: u32,
    /// Retention of text samples, in days; 0 = forever.
    #[serde(rename = "text_keep")]
    pub text_days: u32,
    /// Retention of events, in days; 0 = forever.
    #[serde(rename = "event_keep")]
    pub event_days: u32,
}

/// Confirmations for configurations that would otherwise be rejected. The values are parsed like boolean
/// settings.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct HistoryFlags {
    /// Allow the history database to run on the same host as the main database.
    #[schemars(with = "Option<bool>")]
    pub same_host: Option<String>,
    /// Start fresh: samples in the previous history database are no longer shown.
    #[schemars(with = "Option<bool>")]
    #[serde(rename = "anew", alias = "start_fresh")]
    pub start_fresh: Option<String>,
    /// Take over another cluster's history database; that cluster stops writing to it.
    #[schemars(with = "Option<bool>")]
    pub take_over: Option<String>,
}

/// The options for stopping archiving.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct HistoryOffQuery {
    /// Also remove its URL from the settings; archived samples are no longer shown.
    #[schemars(with = "Option<bool>")]
    pub forget: Option<String>,
}

/// The result of testing a history database.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct HistoryTest {
    /// URL of the tested database, without the password.
    pub url: String,
    /// Whether the account can connect to the server.
    pub reachable: bool,
    /// Server version.
    pub server: String,
    /// The host name that the server reports.
    pub host: String,
    /// Whether it is the host of the main database.
    pub same_host: bool,
    /// Whether the tables already exist.
    pub prepared: bool,
    /// The retention periods.
    #[serde(rename = "keeps")]
    pub retention: HistoryRetention,
    /// Privileges that the account lacks.
    #[serde(rename = "lacks")]
    pub missing_privileges: Vec<String>,
    /// SQL statements that the database administrator must run.
    pub statements: Vec<String>,
    /// Why the database cannot be used; empty if it can.
    pub problem: String,
    /// Why numeric samples take more space than necessary, and what to do; empty if they do not.
    pub storage_notice: String,
}
