//! A server as a process: told to stop when the value goes, killed when it does not.

use anyhow::{Context, Result};
use elpis_store::testdb::TestDb;
use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

const STOP: Duration = Duration::from_secs(8);

#[derive(Debug)]
pub(crate) struct Process(Child);

impl Process {
    /// A server of the product.
    pub(crate) fn start(program: &Path, arguments: &[&OsStr]) -> Result<Process> {
        let mut command = Command::new(program);
        command.args(arguments).stdin(Stdio::null());
        if std::env::var_os("ELPIS_LOG").is_none() {
            command.env("ELPIS_LOG", "warn,async_snmp=off,sqlx::query=error");
        }
        Process::of(command)
    }

    /// The data server of the node with this socket and this data folder.
    pub(crate) fn data_server(program: &Path, socket: &Path, data: &Path) -> Result<Process> {
        let (socket, data) = (socket.as_os_str(), data.as_os_str());
        Process::start(
            program,
            &["data-server".as_ref(), "--socket".as_ref(), socket, "--data".as_ref(), data],
        )
    }

    pub(crate) fn of(mut command: Command) -> Result<Process> {
        let child = command.spawn();
        Ok(Process(child.with_context(|| format!("cannot start {}", command.get_program().display()))?))
    }

    /// Processor time used so far, in seconds: its own and, of one with a group of processes, theirs.
    pub(crate) fn cpu_s(&self) -> f64 {
        let id = self.0.id();
        let all = std::fs::read_dir("/proc").into_iter().flatten().flatten();
        let ids = all.filter_map(|entry| entry.file_name().to_str()?.parse::<u32>().ok());
        let used = ids.filter_map(Used::of).filter(|(one, used)| *one == id || used.group == id);
        used.map(|(_, used)| used.own_s + used.ended_s).sum()
    }

    /// A figure of `/proc/PID/status` in MiB.
    pub(crate) fn mib(&self, name: &str) -> f64 {
        self.figure("status", name)
    }

    /// What it adds to the memory in use, in MiB: a page of several processes, as of the program, counts in parts.
    pub(crate) fn share_mib(&self) -> f64 {
        self.figure("smaps_rollup", "Pss")
    }

    fn figure(&self, file: &str, name: &str) -> f64 {
        let status = std::fs::read_to_string(format!("/proc/{}/{file}", self.0.id())).unwrap_or_default();
        let line = status.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
        line.and_then(|l| l.split_whitespace().next()?.parse::<f64>().ok()).unwrap_or(0.0) / 1024.0
    }

    /// Bytes given to files so far; what goes through sockets does not count.
    pub(crate) fn written(&self) -> u64 {
        let io = std::fs::read_to_string(format!("/proc/{}/io", self.0.id())).unwrap_or_default();
        let line = io.lines().find_map(|line| line.strip_prefix("wchar: "));
        line.and_then(|bytes| bytes.parse().ok()).unwrap_or(0)
    }

    pub(crate) fn has_ended(&mut self) -> bool {
        !matches!(self.0.try_wait(), Ok(None))
    }
}

/// Processor time of any process, in seconds, without those that it started.
pub(crate) fn cpu_s(id: u32) -> f64 {
    Used::of(id).map_or(0.0, |(_, used)| used.own_s)
}

/// Where the database's server listens.
pub(crate) fn database_socket(db: &TestDb) -> Result<PathBuf> {
    let url = db.endpoint().url;
    Ok(url.split_once("socket=").context("the database has no socket")?.1.into())
}

/// Its process.
pub(crate) fn database_id(db: &TestDb) -> Result<u32> {
    Ok(std::fs::read_to_string(database_socket(db)?.with_file_name("pid"))?.trim().parse()?)
}

struct Used {
    group: u32,
    own_s: f64,
    /// Of those that it started and that have ended.
    ended_s: f64,
}

impl Used {
    fn of(id: u32) -> Option<(u32, Used)> {
        let stat = std::fs::read_to_string(format!("/proc/{id}/stat")).ok()?;
        let fields: Vec<u64> =
            stat.rsplit_once(')')?.1.split_whitespace().map(|field| field.parse().unwrap_or(0)).collect();
        let seconds = |at: usize| Some((fields.get(at)? + fields.get(at + 1)?) as f64 / 100.0);
        let group = u32::try_from(*fields.get(2)?).ok()?;
        Some((id, Used { group, own_s: seconds(11)?, ended_s: seconds(13)? }))
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if self.has_ended() {
            return;
        }
        // A keeper waits for that.
        drop(self.0.stdin.take());
        let _ = Command::new("kill").arg(self.0.id().to_string()).status();
        let begin = Instant::now();
        while !self.has_ended() {
            if begin.elapsed() > STOP {
                let _ = self.0.kill();
            }
            std::thread::sleep(Duration::from_millis(20));
        }
    }
}
