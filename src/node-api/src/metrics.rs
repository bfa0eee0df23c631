//! Load and health figures of the services. They travel with heartbeats and lease renewals into the cluster status.

use serde::{Deserialize, Serialize};

/// What a service measures about itself. `None` = it does not measure this, or has not done so yet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ServiceMetrics {
    /// Tasks that it runs concurrently at most.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub threads: Option<u32>,
    /// Reports in the spool, or checks that are running or not stored yet.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub queued: Option<u64>,
    /// Age of the oldest report in the spool, or delay of the most overdue check.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lag_ms: Option<u64>,
    /// Database writes that failed since the process started, not counting those during a failover.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub write_errors: Option<u64>,
    /// Free and total bytes of the disk that it writes to.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub disk_bytes: Option<(u64, u64)>,
    /// When its TLS certificate expires, Unix seconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub certificate_expires: Option<i64>,
}

/// A running service as its node daemon sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ServiceHealth {
    /// Seconds since it registered with the node daemon.
    pub uptime_s: i64,
    /// Why it cannot work although it runs; empty if it can.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub error: String,
    pub metrics: ServiceMetrics,
}
