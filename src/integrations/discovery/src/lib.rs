//! Network discovery: scans address ranges, identifies devices and finds their parents.
//!
//! [`scan()`] probes the [`Targets`] and returns one [`Device`] for each machine that responds. [`match_devices`] compares
//! them with earlier results and existing agents. [`scan_in_site`] has a poller scan. Only the modules `scan` and `remote`
//! perform I/O.
//!
//! Invariant: no packet is addressed to anything but the targets, except reverse DNS queries. Addresses that devices
//! report, and the locations of HTTP redirects, are never contacted.
#![forbid(unsafe_code)]
#![warn(missing_docs)]

mod classify;
mod device;
mod host;
mod known;
mod matching;
mod merge;
mod mib;
mod naming;
mod options;
mod ports;
mod remote;
mod scan;
mod targets;
mod topology;
mod unique;

pub use device::{
    Device, DeviceType, ExcludedCheck, KnownAgent, Parent, ParentSource, ParentTarget, ProposedCheck,
    ScanResult, SnmpInfo, SuggestedTemplate,
};
pub use matching::{DeviceMatch, Matches, PreviousResult, match_devices};
pub use naming::sanitize as agent_name;
pub use options::{
    CredentialResolver, DEFAULT_RATE, MAX_RATE, Progress, ReverseDns, ScanError, ScanOptions, SnmpCredential,
};
pub use ports::{MAX_PORTS, Ports};
pub use remote::{scan_in_site, serve_scan};
pub use scan::scan;
pub use targets::{InputError, MAX_ADDRESSES, Targets};
