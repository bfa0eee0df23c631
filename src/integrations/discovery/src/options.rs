//! The settings, progress and errors of a scan.

use crate::{Device, KnownAgent, Ports, Targets};
use elpis_monitor::Check;
use elpis_probe::LeaseCheck;
use elpis_templates::Template;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

/// The default of [`ScanOptions::rate`].
pub const DEFAULT_RATE: u32 = 500;
/// The maximum of [`ScanOptions::rate`].
pub const MAX_RATE: u32 = 10_000;

/// Replaces the references to credentials in a check, given the address that will receive them.
pub type CredentialResolver = Arc<dyn Fn(&Check, &str) -> Check + Send + Sync>;

/// SNMP settings to try on each address.
#[derive(Clone, Serialize, Deserialize)]
pub struct SnmpCredential {
    /// The name that results and warnings show.
    pub name: String,
    /// The version, port and community or SNMPv3 settings, with unresolved references to credentials.
    pub check: Check,
    /// The same settings as template variables, for the trial of checks.
    pub variables: BTreeMap<String, String>,
}

impl fmt::Debug for SnmpCredential {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SnmpCredential").field("name", &self.name).finish_non_exhaustive()
    }
}

/// Where the names of addresses are looked up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReverseDns {
    /// Nowhere.
    Off,
    /// At the node's name servers.
    System,
    /// At this name server.
    Server(SocketAddr),
}

/// The settings of a scan.
#[derive(Clone)]
pub struct ScanOptions {
    /// The addresses to scan.
    pub targets: Targets,
    /// The TCP ports to try.
    pub ports: Ports,
    /// The SNMP credentials to try, in order.
    pub snmp: Vec<SnmpCredential>,
    /// Supplies the secrets of credentials.
    pub resolve_credentials: CredentialResolver,
    /// The templates that may be suggested.
    pub templates: Vec<Template>,
    /// Maximum number of probes per second.
    pub rate: u32,
    /// Timeout of each of a probe's two attempts. The other time limits are multiples of it.
    pub timeout: Duration,
    /// Where names are looked up.
    pub reverse_dns: ReverseDns,
    /// Whether the route to each device is traced.
    pub traceroute: bool,
    /// The agents that may be parents.
    pub known_agents: Vec<KnownAgent>,
    /// The results of earlier scans. They stand in for the replies that are lost.
    pub previous_devices: Vec<Device>,
    /// Whether this node may still send.
    pub lease: LeaseCheck,
}

impl ScanOptions {
    /// Returns the default settings, which have no credentials and no templates.
    pub fn new(targets: Targets) -> ScanOptions {
        ScanOptions {
            targets,
            ports: Ports::default(),
            snmp: Vec::new(),
            resolve_credentials: Arc::new(|check, _| check.clone()),
            templates: Vec::new(),
            rate: DEFAULT_RATE,
            timeout: Duration::from_secs(1),
            reverse_dns: ReverseDns::System,
            traceroute: true,
            known_agents: Vec::new(),
            previous_devices: Vec::new(),
            lease: Arc::new(|| true),
        }
    }
}

impl fmt::Debug for ScanOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let addresses = self.targets.addresses().len();
        f.debug_struct("ScanOptions")
            .field("addresses", &addresses)
            .field("rate", &self.rate)
            .finish_non_exhaustive()
    }
}

/// How far a scan has come.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    /// From 0 to 100, across all stages. It never decreases.
    pub percent: u8,
    /// Number of addresses that have been probed.
    pub scanned: u32,
    /// Number of addresses to probe.
    pub total: u32,
    /// Number of addresses that responded or, in the last stage, of devices.
    pub found: u32,
}

/// The reason why a scan has no result.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ScanError {
    /// The lease check failed.
    #[error("the scan stopped because this node's lease expired")]
    LeaseLost,
    /// Nothing responded, and a problem on this node affected every address.
    #[error("{0}")]
    Local(String),
    /// A poller has not delivered a valid result.
    #[error("{0}")]
    Site(String),
}
