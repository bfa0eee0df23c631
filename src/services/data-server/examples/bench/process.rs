//! A server running as a child process. On drop it is asked to stop, and is killed if it does not stop in
//! time.

use anyhow::{Context, Result};
use elpis_store::testdb::TestDb;
use std::collections::BTreeMap;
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
        let usage =
            process_ids().filter_map(CpuUsage::read).filter(|(pid, usage)| *pid == id || usage.group == id);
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

/// What some processes used between two snapshots, including their children that have exited.
#[derive(Debug, Default)]
pub(crate) struct Usage {
    /// CPU time by service or program.
    pub(crate) cpu_s: BTreeMap<String, f64>,
    /// Bytes sent to the disk. Unlike [`Process::bytes_written`], this counts whole pages.
    pub(crate) disk_bytes: f64,
    /// Anonymous resident memory at the end.
    pub(crate) private_mib: f64,
    /// Number of processes that have exited, and whose usage is therefore unknown.
    pub(crate) exited: usize,
}

/// The counters of the processes whose arguments name a directory or a path in it, by process ID.
pub(crate) struct Snapshot(BTreeMap<u32, Counters>);

struct Counters {
    name: String,
    cpu_s: f64,
    disk_bytes: f64,
    private_mib: f64,
}

impl Snapshot {
    pub(crate) fn take(dir: &Path) -> Snapshot {
        let mentions = ['/', '\0'].map(|end| format!("{}{end}", dir.display()));
        let read = |id: u32| {
            let line = std::fs::read_to_string(format!("/proc/{id}/cmdline")).ok()?;
            let (program, arguments) =
                line.split_once('\0').filter(|_| mentions.iter().any(|one| line.contains(one)))?;
            let service = arguments.split('\0').next().filter(|first| !first.starts_with('-'));
            let (_, cpu) = CpuUsage::read(id)?;
            let counters = Counters {
                name: service.unwrap_or(program).rsplit('/').next()?.to_owned(),
                cpu_s: cpu.own_s + cpu.children_s,
                disk_bytes: field(id, "io", "write_bytes"),
                private_mib: memory_mib(id, "status", "RssAnon"),
            };
            Some((id, counters))
        };
        Snapshot(process_ids().filter_map(read).collect())
    }

    /// Returns whether a process has written to a disk. Files in memory do not count.
    pub(crate) fn has_written(&self) -> bool {
        self.0.values().any(|counters| counters.disk_bytes > 0.0)
    }

    pub(crate) fn since(self, earlier: &Snapshot) -> Usage {
        let exited = earlier.0.keys().filter(|id| !self.0.contains_key(*id)).count();
        let mut usage = Usage { exited, ..Usage::default() };
        for (id, now) in self.0 {
            let (cpu_s, disk_bytes) =
                earlier.0.get(&id).map_or((0.0, 0.0), |old| (old.cpu_s, old.disk_bytes));
            *usage.cpu_s.entry(now.name).or_default() += now.cpu_s - cpu_s;
            usage.disk_bytes += now.disk_bytes - disk_bytes;
            usage.private_mib += now.private_mib;
        }
        usage
    }
}

fn process_ids() -> impl Iterator<Item = u32> {
    let entries = std::fs::read_dir("/proc").into_iter().flatten().flatten();
    entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok())
}

/// Returns a field of a file in `/proc/PID` in MiB, or 0 if it cannot be read.
pub(crate) fn memory_mib(id: u32, file: &str, name: &str) -> f64 {
    field(id, file, name) / 1024.0
}

/// Returns a field of a file in `/proc/PID`, or 0 if it cannot be read.
fn field(id: u32, file: &str, name: &str) -> f64 {
    let status = std::fs::read_to_string(format!("/proc/{id}/{file}")).unwrap_or_default();
    let line = status.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
    line.and_then(|l| l.split_whitespace().next()?.parse::<f64>().ok()).unwrap_or(0.0)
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
