//! One function for each native and built-in module.
//!
//! A value that cannot be determined is an error, never zero. The calls block, file probes even indefinitely
//! on a hung mount, so make them on a worker thread.

mod files;
#[cfg(unix)]
mod linux;
#[cfg(unix)]
mod processes;
mod resources;
#[cfg(unix)]
pub(crate) mod systemd;
mod tcp;
#[cfg(windows)]
pub(crate) mod windows;

use std::io;
use std::path::Path;

pub use files::{file_age, file_count, file_exists, file_size};
#[cfg(unix)]
pub use processes::{process_count, process_cpu_percent, process_memory_mb, process_running};
pub use resources::{
    cpu_percent, free_disk_mb, free_disk_percent, free_memory_mb, free_memory_percent, occupied_disk_percent,
};
#[cfg(unix)]
pub use systemd::systemd_unit_active;
pub use tcp::tcp_port_open;
#[cfg(windows)]
pub use windows::processes::{process_count, process_cpu_percent, process_memory_mb, process_running};
#[cfg(windows)]
pub use windows::{performance::performance_counter, services::service_running, wmi::wmi_values};

/// `module_service`, which is the same as `module_proc` on Unix.
#[cfg(unix)]
pub fn service_running(command_line: &str) -> Result<bool, ProbeError> {
    process_running(command_line)
}

/// `module_systemd`, which has no value on Windows.
#[cfg(windows)]
pub fn systemd_unit_active(_unit: &str, _timeout: std::time::Duration) -> Result<bool, ProbeError> {
    Err(ProbeError::Failed("Windows has no systemd; use module_service instead".into()))
}

/// `module_perfcounter`, which has no value on Unix.
#[cfg(unix)]
pub fn performance_counter(_path: &str, _is_cooked: bool) -> Result<String, ProbeError> {
    Err(ProbeError::Failed("only Windows has performance counters; remove the module".into()))
}

/// `module_wmiquery`, which has no value on Unix.
#[cfg(unix)]
pub fn wmi_values(
    _query: &str,
    _column: &str,
    _timeout: std::time::Duration,
    _max_bytes: usize,
) -> Result<Vec<String>, ProbeError> {
    Err(ProbeError::Failed("only Windows has WMI; remove the module".into()))
}

const PRIVILEGE_ADVICE: &str = if cfg!(windows) {
    r"give the agent's account access; the service runs as NT SERVICE\elpis-agent"
} else {
    "give the agent's user access, or run the agent as root"
};

/// Why a module has no value. Each variant holds the complete message for the user.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ProbeError {
    #[error("{0}")]
    NeedsPrivileges(String),
    #[error("{0}")]
    Failed(String),
}

impl ProbeError {
    pub(crate) fn io(action: &str, path: impl AsRef<Path>, error: &io::Error) -> Self {
        Self::system(&format!("{action} {}", path.as_ref().display()), error)
    }

    pub(crate) fn system(action: &str, error: &io::Error) -> Self {
        let message = format!("cannot {action}: {error}");
        match error.kind() {
            io::ErrorKind::PermissionDenied => Self::NeedsPrivileges(format!(
                "{message}. This module needs more privileges: {PRIVILEGE_ADVICE}"
            )),
            io::ErrorKind::NotFound => Self::Failed(format!("{message}; check the path")),
            _ => Self::Failed(message),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_permission_error_asks_for_privileges() {
        let error = ProbeError::io("read", "/var/log/secure", &io::ErrorKind::PermissionDenied.into());
        assert!(
            matches!(&error, ProbeError::NeedsPrivileges(text) if text.contains("needs more privileges"))
        );
    }
}
