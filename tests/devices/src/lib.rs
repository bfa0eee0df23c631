//! Real SSH, Telnet, VNC and time series servers for tests, and an SNMP agent that serves recordings of real devices.
//!
//! Each server listens on a free port of 127.0.0.1, is ready when its constructor returns, and stops when it is
//! dropped. Their functions block, and panic on failure. `scripts/setup` installs the programs.
#![forbid(unsafe_code)]
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "only tests use this crate")]

mod chromedriver;
mod daemon;
mod desktop;
mod disk;
mod listener;
mod ports;
mod process;
mod repeater;
mod snmp_agent;
mod sshd;
mod telnetd;
mod time_series;
mod vnc;
mod wait;

pub use chromedriver::Chromedriver;
pub use daemon::Daemon;
pub use desktop::Desktop;
pub use disk::disk_tempdir;
pub use ports::{dev_cluster_ports, free_address};
pub use process::{binaries_dir, free_port, unpacked_tool};
pub use repeater::Repeater;
pub use snmp_agent::{Recording, SnmpAgent};
pub use sshd::Sshd;
pub use telnetd::Telnetd;
pub use time_series::{TimeSeriesServer, lint_metrics};
pub use vnc::{TigerVnc, VNC_PASSWORD, X11vnc};
pub use wait::{block_within, wait_until, wait_within};
