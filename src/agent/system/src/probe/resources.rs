//! The native disk, memory and CPU modules. Their values are whole numbers, and a megabyte is 2^20 bytes.

use std::time::Duration;

use super::ProbeError;
#[cfg(unix)]
use super::linux::{cpu_times, memory, usage};
#[cfg(windows)]
use super::windows::resources::{cpu_times, memory, usage};

/// `module_freedisk`: the megabytes available to unprivileged users.
pub fn free_disk_mb(mount_point: &str) -> Result<u64, ProbeError> {
    Ok(usage(mount_point)?.available_bytes >> 20)
}

/// `module_freepercentdisk`.
pub fn free_disk_percent(mount_point: &str) -> Result<u64, ProbeError> {
    let usage = usage(mount_point)?;
    percent(usage.available_bytes, usage.total_bytes, mount_point)
}

/// `module_occupiedpercentdisk`: the reserve for root counts as occupied.
pub fn occupied_disk_percent(mount_point: &str) -> Result<u64, ProbeError> {
    let usage = usage(mount_point)?;
    percent(usage.total_bytes.saturating_sub(usage.available_bytes), usage.total_bytes, mount_point)
}

/// `module_freememory`: unused megabytes. The cache counts as used on Linux, and as free on Windows.
pub fn free_memory_mb() -> Result<u64, ProbeError> {
    Ok(memory()?.0 >> 20)
}

/// `module_freepercentmemory`.
pub fn free_memory_percent() -> Result<u64, ProbeError> {
    let (free, total) = memory()?;
    percent(free, total, "the memory")
}

/// `module_cpuusage`: the share of user time during the next second, or of all busy time on Windows.
pub fn cpu_percent() -> Result<u64, ProbeError> {
    let earlier = cpu_times()?;
    std::thread::sleep(Duration::from_secs(1));
    let (user, busy) = cpu_times()?
        .percent_since(&earlier)
        .ok_or_else(|| ProbeError::Failed("the CPU counters did not advance".into()))?;
    Ok(if cfg!(windows) { busy } else { user }.round() as u64)
}

fn percent(part: u64, total: u64, what: &str) -> Result<u64, ProbeError> {
    let percent = (u128::from(part) * 100).checked_div(total.into());
    percent
        .map(|percent| percent as u64)
        .ok_or_else(|| ProbeError::Failed(format!("{what} reports a size of 0")))
}

#[cfg(test)]
#[cfg(unix)]
mod tests {
    use super::*;

    #[test]
    fn percentages_are_rounded_down() {
        assert_eq!((percent(249, 1000, "/"), percent(751, 1000, "/")), (Ok(24), Ok(75)));
        assert_eq!(percent(u64::MAX, u64::MAX, "/"), Ok(100));
    }

    #[test]
    fn measures_this_host() {
        assert!(free_disk_percent("/").unwrap() <= 100 && occupied_disk_percent("/").unwrap() <= 100);
        assert!(free_memory_percent().unwrap() <= 100 && cpu_percent().unwrap() <= 100);
        assert!(free_disk_mb("/proc/self").unwrap_err().to_string().contains("nothing is mounted"));
        assert!(free_disk_percent("/proc/").unwrap_err().to_string().contains("size of 0"));
    }
}
