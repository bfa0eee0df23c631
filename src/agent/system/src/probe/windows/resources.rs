//! The sources of the native disk, memory and CPU modules.

use crate::counters::CpuTimes;
use crate::disk_usage::{self, Usage};
use crate::paths;
use crate::probe::ProbeError;
use crate::win32::system;

pub(crate) fn cpu_times() -> Result<CpuTimes, ProbeError> {
    system::cpu_times().map_err(|error| ProbeError::system("read the CPU counters", &error))
}

/// Returns the available and the total bytes. Available memory includes the cache, as in Task Manager.
pub(crate) fn memory() -> Result<(u64, u64), ProbeError> {
    system::memory().map_err(|error| ProbeError::system("read the memory counters", &error))
}

/// Takes a drive such as `C:`, a folder that a volume is mounted in, or a share.
pub(crate) fn usage(volume: &str) -> Result<Usage, ProbeError> {
    let path = paths::from_config(volume);
    let is_drive = matches!(path.as_os_str().as_encoded_bytes(), [_, b':']);
    let query = || disk_usage::query_all(&[path.display().to_string()]).pop();
    (is_drive || path.is_absolute()).then(query).flatten().unwrap_or_else(|| {
        Err(ProbeError::Failed(format!("{volume} is not a drive; name one with its colon, such as C:")))
    })
}
