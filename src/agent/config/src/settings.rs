//! The parsed configuration and its defaults.

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use crate::{Diagnostic, Module, Severity};

pub(crate) const MEGABYTE: u64 = 1024 * 1024;
pub(crate) const TENTACLE_PORT: u16 = 41121;
pub(crate) const HTTPS_PORT: u16 = 443;

/// A parsed configuration. The default is that of an empty file.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Config {
    pub identity: Identity,
    pub delivery: Delivery,
    pub runtime: Runtime,
    /// Valid, enabled modules: those of included files, then those of the main file, then remote ones.
    pub modules: Vec<Module>,
    /// The positions in `modules` of those that the remote configuration defines.
    pub remote_modules: Vec<usize>,
    pub diagnostics: Vec<Diagnostic>,
}

impl Config {
    /// Whether any module or token was dropped because of an error.
    pub fn has_errors(&self) -> bool {
        self.diagnostics.iter().any(|diagnostic| diagnostic.severity == Severity::Error)
    }
}

/// What the report header says about the agent. Values are not XML-escaped.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Identity {
    pub name: Option<String>,
    /// `agent_name_cmd`, used if there is no `name`. The value `__rand__` asks for a random, persistent name.
    pub name_command: Option<String>,
    pub alias: Option<String>,
    /// `agent_alias_cmd`, used if there is no `alias`.
    pub alias_command: Option<String>,
    pub description: Option<String>,
    pub group: Option<String>,
    pub group_id: Option<String>,
    pub group_password: Option<String>,
    pub secondary_groups: Option<String>,
    pub custom_id: Option<String>,
    pub url_address: Option<String>,
    pub parent_agent_name: Option<String>,
    /// The `agent_mode` attribute: 0 no learning, 1 learning, 2 auto-disable.
    pub agent_mode: Option<u8>,
    pub address: Option<Address>,
    pub latitude: Option<String>,
    pub longitude: Option<String>,
    pub altitude: Option<String>,
    pub position_description: Option<String>,
    /// Names and values, ordered by field number.
    pub custom_fields: Vec<(String, String)>,
}

/// Shows only the names, because the identity includes a password.
impl fmt::Debug for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Identity")
            .field("name", &self.name)
            .field("alias", &self.alias)
            .finish_non_exhaustive()
    }
}

/// The value of the `address` token.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Address {
    /// The host's own addresses.
    Auto,
    Literal(String),
}

/// Where reports go.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Delivery {
    pub primary: Server,
    pub secondary: Option<(SecondaryMode, Server)>,
    pub buffer: Buffer,
}

/// When the secondary server receives a report.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SecondaryMode {
    OnError,
    Always,
}

/// How reports are sent to a server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Protocol {
    Tentacle,
    Https,
}

/// A server, or the nodes of one cluster.
#[derive(Clone, PartialEq, Eq)]
pub struct Server {
    /// Host names or addresses (IPv6 without brackets) and ports. Empty only if `server_ip` or `transfer_mode`
    /// had an error: reports must not go to a destination that the file did not ask for.
    pub hosts: Vec<(String, u16)>,
    /// Whether `hosts` is the default, which an enrolled agent replaces with its cluster.
    pub has_default_hosts: bool,
    /// `None` if the file does not say.
    pub protocol: Option<Protocol>,
    /// `None` if the file does not say.
    pub tls: Option<bool>,
    pub password: Option<String>,
    pub ca_file: Option<String>,
    /// Values of `server_pin`, as written.
    pub pins: Vec<String>,
    pub client_cert: Option<String>,
    pub client_key: Option<String>,
    pub timeout: Duration,
    /// With `transfer_mode local`, the directory that reports are written to instead of being sent.
    pub local_dir: Option<String>,
}

impl Default for Server {
    fn default() -> Self {
        Self {
            hosts: vec![("localhost".to_owned(), TENTACLE_PORT)],
            has_default_hosts: true,
            protocol: None,
            tls: None,
            password: None,
            ca_file: None,
            pins: Vec::new(),
            client_cert: None,
            client_key: None,
            timeout: Duration::from_secs(30),
            local_dir: None,
        }
    }
}

/// Omits the password.
impl fmt::Debug for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Server")
            .field("hosts", &self.hosts)
            .field("tls", &self.tls)
            .field("local_dir", &self.local_dir)
            .finish_non_exhaustive()
    }
}

/// The disk buffer for undelivered reports. A limit of 0 means unlimited.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Buffer {
    pub enabled: bool,
    /// The `temporal` token.
    pub directory: Option<String>,
    pub max_bytes: u64,
    pub max_files: usize,
    pub min_free_bytes: u64,
}

impl Default for Buffer {
    fn default() -> Self {
        Self {
            enabled: true,
            directory: None,
            max_bytes: 256 * MEGABYTE,
            max_files: 20_000,
            min_free_bytes: 64 * MEGABYTE,
        }
    }
}

/// How the agent process runs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Runtime {
    /// At least one second.
    pub interval: Duration,
    /// At least one second and at most `interval`.
    pub intensive_interval: Duration,
    pub delayed_startup: Duration,
    pub cron_mode: bool,
    pub standby: bool,
    pub debug: bool,
    pub nice: Option<i32>,
    pub user: Option<String>,
    /// A path, or `syslog`.
    pub log_file: Option<String>,
    pub log_max_bytes: u64,
    pub log_rotations: u32,
    pub default_modules: bool,
    /// What the default modules omit, as names with wildcards.
    pub ignored_mounts: Vec<String>,
    pub ignored_interfaces: Vec<String>,
    pub ignored_services: Vec<String>,
    /// Directory names below `collections/` to add to `PATH`. None contains a path separator or `..`.
    pub collections: Vec<String>,
    /// The directory with the collections that the agent has downloaded. The parser leaves it unset.
    pub downloaded_collections: Option<PathBuf>,
    /// `remote_config`, or `None` if the file does not say. An invalid value counts as off.
    pub remote_config: Option<bool>,
    /// The file with the key that must have signed an update, or `None` if the agent does not update itself.
    pub update_key: Option<String>,
    /// `agent_threads` (at least 1), or `None` if the file does not say.
    pub threads: Option<usize>,
}

impl Default for Runtime {
    fn default() -> Self {
        Self {
            interval: Duration::from_secs(60),
            intensive_interval: Duration::from_secs(60),
            delayed_startup: Duration::ZERO,
            cron_mode: false,
            standby: false,
            debug: false,
            nice: None,
            user: None,
            log_file: None,
            log_max_bytes: 600_000,
            log_rotations: 3,
            default_modules: true,
            ignored_mounts: Vec::new(),
            ignored_interfaces: Vec::new(),
            ignored_services: Vec::new(),
            collections: Vec::new(),
            downloaded_collections: None,
            remote_config: None,
            update_key: None,
            threads: None,
        }
    }
}
