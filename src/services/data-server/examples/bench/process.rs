//! A server running as a child process. On drop it is asked to stop, and is killed if it does not stop in
//! time.

use anyhow::{Context, Result};
use elpis_store::testdb::TestDb;
use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

const STOP_TIMEOUT: Duration = Duration::from_secs(8);

#[derive(Debug)]
pub(crate) struct Process(Child);

impl Process {
    /// Starts an Elpis service.
    pub(crate) fn start(program: &Path, arguments: &[&OsStr]) -> Result<Process> {
        let mut command = Command::new(program);
        command.args(arguments).stdin(Stdio::null());
        if std::env::var_os("ELPIS_LOG").is_none() {
            command.env("ELPIS_LOG", "warn,async_snmp=off,sqlx::query=error");
        }
        Process::spawn(command)
    }

    /// Starts the data server of the node with the given socket and data directory.
    pub(crate) fn data_server(program: &Path, socket: &Path, data: &Path) -> Result<Process> {
        let (socket, data) = (socket.as_os_str(), data.as_os_str());
        Process::start(
            program,
            &["data-server".as_ref(), "--socket".as_ref(), socket, "--data".as_ref(), data],
        )
    }

    pub(crate) fn spawn(mut command: Command) -> Result<Process> {
        let child = command.spawn();
        Ok(Process(child.with_context(|| format!("cannot start {}", command.get_program().display()))?))
    }

    /// Returns the CPU time used so far, in seconds. If the process leads a process group, the whole group is
    /// included.
    pub(crate) fn cpu_s(&self) -> f64 {
        let id = self.0.id();
        let entries = std::fs::read_dir("/proc").into_iter().flatten().flatten();
        let ids = entries.filter_map(|entry| entry.file_name().to_str()?.parse::<u32>().ok());
        let usage = ids.filter_map(CpuUsage::read).filter(|(pid, usage)| *pid == id || usage.group == id);
        usage.map(|(_, usage)| usage.own_s + usage.children_s).sum()
    }

    /// Returns a field of `/proc/PID/status` in MiB.
    pub(crate) fn mib(&self, name: &str) -> f64 {
        memory_mib(self.0.id(), "status", name)
    }

    /// Returns the proportional set size in MiB. Shared pages, such as those of the executable, are divided
    /// among the processes that map them.
    pub(crate) fn pss_mib(&self) -> f64 {
        memory_mib(self.0.id(), "smaps_rollup", "Pss")
    }

    /// Returns the number of bytes written to files so far, excluding socket traffic.
    pub(crate) fn bytes_written(&self) -> u64 {
        let io = std::fs::read_to_string(format!("/proc/{}/io", self.0.id())).unwrap_or_default();
        let line = io.lines().find_map(|line| line.strip_prefix("wchar: "));
        line.and_then(|bytes| bytes.parse().ok()).unwrap_or(0)
    }

    pub(crate) fn has_exited(&mut self) -> bool {
        !matches!(self.0.try_wait(), Ok(None))
    }
}

/// Returns a field of a file in `/proc/PID` in MiB, or 0 if it cannot be read.
pub(crate) fn memory_mib(id: u32, file: &str, name: &str) -> f64 {
    let status = std::fs::read_to_string(format!("/proc/{id}/{file}")).unwrap_or_default();
    let line = status.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
    line.and_then(|l| l.split_whitespace().next()?.parse::<f64>().ok()).unwrap_or(0.0) / 1024.0
}

/// Returns the CPU time of any process in seconds, excluding its children.
pub(crate) fn cpu_s(id: u32) -> f64 {
    CpuUsage::read(id).map_or(0.0, |(_, usage)| usage.own_s)
}

/// Returns the path of the database server's socket.
pub(crate) fn database_socket(db: &TestDb) -> Result<PathBuf> {
    let url = db.endpoint().url;
    Ok(url.split_once("socket=").context("the database has no socket")?.1.into())
}

/// Returns the process ID of the database server.
pub(crate) fn database_pid(db: &TestDb) -> Result<u32> {
    Ok(std::fs::read_to_string(database_socket(db)?.with_file_name("pid"))?.trim().parse()?)
}

struct CpuUsage {
    group: u32,
    own_s: f64,
    /// CPU time of the children that have exited, in seconds.
    children_s: f64,
}

impl CpuUsage {
    fn read(id: u32) -> Option<(u32, CpuUsage)> {
        let stat = std::fs::read_to_string(format!("/proc/{id}/stat")).ok()?;
        let fields: Vec<u64> =
            stat.rsplit_once(')')?.1.split_whitespace().map(|field| field.parse().unwrap_or(0)).collect();
        let seconds = |index: usize| Some((fields.get(index)? + fields.get(index + 1)?) as f64 / 100.0);
        let group = u32::try_from(*fields.get(2)?).ok()?;
        Some((id, CpuUsage { group, own_s: seconds(11)?, children_s: seconds(13)? }))
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if self.has_exited() {
            return;
        }
        // The Zabbix watchdog script stops its server when its stdin is closed.
        drop(self.0.stdin.take());
        let _ = Command::new("kill").arg(self.0.id().to_string()).status();
        let started = Instant::now();
        while !self.has_exited() {
            if started.elapsed() > STOP_TIMEOUT {
                let _ = self.0.kill();
            }
            std::thread::sleep(Duration::from_millis(20));
        }
    }
}
