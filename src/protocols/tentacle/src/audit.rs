//! The audit log: one line of JSON for each transfer and each failed authentication.
//!
//! Connections only append to a bounded queue in memory, which a background task writes several times a second.

use crate::connection::Peer;
use elpis_tasks::{Next, Tasks};
use parking_lot::Mutex;
use serde::Serialize;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::net::IpAddr;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

const FLUSH_INTERVAL: Duration = Duration::from_millis(200);
/// Maximum number of records that wait to be written. Further ones are counted and dropped.
const MAX_QUEUED: usize = 50_000;
/// Size at which the file is rotated.
const MAX_FILE_BYTES: u64 = 64 << 20;
/// Number of rotated files to retain, as `NAME.1` and so on.
const ROTATED_FILES: u32 = 3;

/// Where the audit log is written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AuditDestination {
    /// Standard output.
    Stdout,
    /// A file, which is rotated by size. It is reopened for every write, so other tools may rotate it too.
    File(PathBuf),
}

#[derive(Debug, Serialize)]
struct Record {
    time: jiff::Timestamp,
    peer: IpAddr,
    /// The subject of the client's certificate.
    subject: Option<Arc<str>>,
    /// Whether a trusted authority has issued that certificate.
    verified: bool,
    command: &'static str,
    file: String,
    bytes: u64,
    result: &'static str,
}

#[derive(Debug, Default)]
struct Queue {
    records: Vec<Record>,
    dropped: u64,
}

/// The queue of audit records.
#[derive(Clone, Debug, Default)]
pub(crate) struct AuditLog(Arc<Mutex<Queue>>);

impl AuditLog {
    /// Queues a record. Never waits for the disk.
    pub(crate) fn record(
        &self,
        peer: &Peer,
        command: &'static str,
        file: String,
        bytes: u64,
        result: &'static str,
    ) {
        let Peer { address, subject, is_verified } = peer.clone();
        let time = jiff::Timestamp::now();
        let record =
            Record { time, peer: address, subject, verified: is_verified, command, file, bytes, result };
        let mut queue = self.0.lock();
        match queue.records.len() {
            ..MAX_QUEUED => queue.records.push(record),
            _ => queue.dropped += 1,
        }
    }

    /// Writes the queued records until `stop` is cancelled, and then the remaining ones. The start of a failure is
    /// logged and sent to `failures`. The task then counts as failing until a write succeeds.
    pub(crate) async fn run(
        self,
        destination: AuditDestination,
        failures: Option<mpsc::Sender<String>>,
        tasks: Tasks,
        stop: CancellationToken,
    ) {
        let (mut lost, mut is_running) = (0, true);
        let mut task = tasks.start("write the audit log", FLUSH_INTERVAL).with_max_backoff(FLUSH_INTERVAL);
        let mut result = Ok(Next::Interval);
        while is_running {
            is_running = stop.run_until_cancelled(task.finish_step(result.clone())).await.is_some();
            let Queue { records, dropped } = std::mem::take(&mut *self.0.lock());
            if records.is_empty() {
                continue;
            }
            let (count, destination) = (records.len() as u64, destination.clone());
            let written = tokio::task::spawn_blocking(move || write(&destination, &records)).await;
            let failure = match written.unwrap_or_else(|error| Err(io::Error::other(error))) {
                Ok(()) if dropped == 0 => None,
                Ok(()) => Some((dropped, "the disk is too slow".to_owned())),
                Err(error) => Some((dropped + count, error.to_string())),
            };
            result = failure.as_ref().map_or(Ok(Next::Interval), |(_, why)| Err(why.clone()));
            match failure {
                Some((missing, why)) => {
                    if lost == 0 {
                        let text = format!("the Tentacle audit log is losing records: {why}; check its disk");
                        tracing::error!("{text}");
                        // If the channel is full, the failure is still in the log.
                        let _ = failures.as_ref().map(|failures| failures.try_send(text));
                    }
                    lost += missing;
                }
                None if lost > 0 => {
                    tracing::warn!(lost = std::mem::take(&mut lost), "the audit log works again");
                }
                None => {}
            }
        }
    }
}

fn write(destination: &AuditDestination, records: &[Record]) -> io::Result<()> {
    let mut lines = Vec::with_capacity(records.len() * 192);
    for record in records {
        serde_json::to_writer(&mut lines, record)?;
        lines.push(b'\n');
    }
    match destination {
        AuditDestination::Stdout => io::stdout().write_all(&lines),
        AuditDestination::File(path) => {
            rotate(path, MAX_FILE_BYTES)?;
            open_log(path)?.write_all(&lines)
        }
    }
}

/// Opens a log file for appending, and creates it if necessary.
pub fn open_log(path: &Path) -> io::Result<File> {
    File::options().append(true).create(true).mode(0o600).open(path)
}

fn rotate(path: &Path, max_bytes: u64) -> io::Result<()> {
    if !fs::symlink_metadata(path).is_ok_and(|file| file.is_file() && file.len() >= max_bytes) {
        return Ok(());
    }
    let rotated = |number: u32| path.with_added_extension(number.to_string());
    for number in (1..ROTATED_FILES).rev().filter(|number| rotated(*number).exists()) {
        fs::rename(rotated(number), rotated(number + 1))?;
    }
    fs::rename(path, rotated(1))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retains_the_newest_files() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("audit.log");
        for generation in 0..6 {
            rotate(&path, 1).unwrap();
            fs::write(&path, generation.to_string()).unwrap();
        }
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 4);
        assert_eq!(fs::read_to_string(dir.path().join("audit.log.3")).unwrap(), "2");
    }

    #[tokio::test]
    async fn reports_a_failure_until_a_write_succeeds() {
        let (log, dir) = (AuditLog::default(), tempfile::tempdir().unwrap());
        let (sender, mut failures) = mpsc::channel(1);
        let (publish, mut health) = mpsc::channel(2);
        let tasks = Tasks::new(move |errors| publish.try_send(errors).unwrap());
        let destination = AuditDestination::File(dir.path().join("missing/audit.log"));
        tokio::spawn(log.clone().run(destination, Some(sender), tasks, CancellationToken::new()));
        let record = || log.record(&Peer::plaintext([10, 0, 0, 1].into()), "SEND", "a".into(), 1, "ok");
        record();
        assert!(failures.recv().await.unwrap().contains("losing records: No such file"));
        assert!(health.recv().await.unwrap().starts_with("cannot write the audit log: No such file"));
        fs::create_dir(dir.path().join("missing")).unwrap();
        record();
        assert_eq!(health.recv().await.unwrap(), "");
    }
}
