//! System information about this machine, read from the kernel.

use super::archive::Archive;
use anyhow::Result;
use nix::sys::statvfs::statvfs;
use serde_json::{Value, json};
use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};

/// Maximum number of bytes read from each file.
const MAX_FILE_BYTES: u64 = 256 << 10;

/// File names in the bundle, each with the system file that it is copied from.
const FILES: [(&str, &str); 16] = [
    ("kernel.txt", "/proc/version"),
    ("system.txt", "/etc/os-release"),
    ("cpu.txt", "/proc/cpuinfo"),
    ("memory.txt", "/proc/meminfo"),
    ("load.txt", "/proc/loadavg"),
    ("uptime.txt", "/proc/uptime"),
    ("disks.txt", "/proc/diskstats"),
    ("clock-source.txt", "/sys/devices/system/clocksource/clocksource0/current_clocksource"),
    ("clock-sources.txt", "/sys/devices/system/clocksource/clocksource0/available_clocksource"),
    ("pressure-cpu.txt", "/proc/pressure/cpu"),
    ("pressure-io.txt", "/proc/pressure/io"),
    ("pressure-memory.txt", "/proc/pressure/memory"),
    ("limit-cpu.txt", "/sys/fs/cgroup/cpu.max"),
    ("limit-memory.txt", "/sys/fs/cgroup/memory.max"),
    ("tcp.txt", "/proc/net/snmp"),
    ("sockets.txt", "/proc/net/sockstat"),
];

/// Adds the system files, and the disk usage of the system directories and of `dirs`.
pub(super) fn add(archive: &mut Archive, dirs: &[PathBuf]) -> Result<()> {
    for (name, path) in FILES {
        // Kernels and containers differ in which files they have, so missing ones are not reported.
        if let Some(text) = read(Path::new(path)) {
            archive.add_text(&format!("machine/{name}"), &text)?;
        }
    }
    let root = [PathBuf::from("/"), PathBuf::from("/var/lib")];
    let disks: Vec<Value> = root.iter().chain(dirs).filter_map(|dir| disk_usage(dir)).collect();
    archive.add_json("machine/disk-free.json", &Value::Array(disks))
}

fn read(path: &Path) -> Option<String> {
    let mut bytes = Vec::new();
    File::open(path).ok()?.take(MAX_FILE_BYTES).read_to_end(&mut bytes).ok()?;
    Some(String::from_utf8_lossy(&bytes).into_owned())
}

fn disk_usage(dir: &Path) -> Option<Value> {
    let stats = statvfs(dir).ok()?;
    let size = stats.fragment_size();
    Some(json!({
        "folder": dir,
        "bytes": stats.blocks().saturating_mul(size),
        "bytes_free": stats.blocks_available().saturating_mul(size),
        "files": stats.files(),
        "files_free": stats.files_available(),
    }))
}
