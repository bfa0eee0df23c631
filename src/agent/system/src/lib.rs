//! The software agent's access to the operating system: commands, probes, log files and default metrics.
//!
//! It needs no privileges. On Linux it reads `/proc` and `/sys` directly; on Windows it calls the system's API
//! through the wrappers in `win32`.

#[cfg(any(windows, test))]
pub mod acl;
pub mod checkpoint;
pub mod command;
mod counters;
pub mod defaults;
mod disk_usage;
pub mod encoding;
pub mod event_log;
#[cfg_attr(unix, path = "host/unix.rs")]
#[cfg_attr(windows, path = "host/windows.rs")]
pub mod host;
pub mod log_reader;
pub mod paths;
pub mod probe;
#[cfg(unix)]
mod procfs;
#[cfg(any(windows, test))]
mod service_stop;
pub mod socket;
#[cfg(windows)]
pub mod win32;
