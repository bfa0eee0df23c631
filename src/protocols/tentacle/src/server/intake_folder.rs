//! Moves reports into the spool from a directory that other programs write to, such as an SSH or FTP server.
//!
//! The writers are less trusted than this process, and may still be writing. A file is deleted only after the spool has
//! it, and only if it has not changed since it was read.

use super::Shared;
use crate::connection::Peer;
use crate::spool::SpoolError;
use nix::fcntl::OFlag;
use std::collections::HashMap;
use std::fs::{self, File, Metadata};
use std::io::{self, ErrorKind, Read as _};
use std::net::Ipv4Addr;
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

const SCAN_INTERVAL: Duration = Duration::from_secs(1);
/// How long a file must stay unchanged before it is taken although it is incomplete, or is reported as a problem.
const SETTLE_TIME: Duration = Duration::from_secs(60);
/// Minimum interval between notices.
const NOTICE_INTERVAL: Duration = Duration::from_secs(3600);
/// Maximum number of reports that one scan considers.
const MAX_FILES: usize = 100_000;
const BATCH_FILES: usize = 128;
const BATCH_BYTES: usize = 8 << 20;

/// Settings of the intake folder.
#[derive(Clone, Debug)]
pub struct IntakeFolder {
    /// The directory.
    pub path: PathBuf,
    /// Returns whether a report has been written to its end.
    pub is_complete: fn(&[u8]) -> bool,
    /// Receives a notice when reports cannot be taken, with the remedy.
    pub notices: Option<mpsc::Sender<String>>,
}

/// Inode, size, and the time of the last change, which a writer cannot set.
type Stamp = (u64, u64, i64, i64);

fn stamp(file: &Metadata) -> Stamp {
    (file.ino(), file.len(), file.ctime(), file.ctime_nsec())
}

/// A file with a report's name.
#[derive(Clone, Debug)]
struct Candidate {
    name: String,
    shard: u16,
    stamp: Stamp,
    owner: u32,
    unchanged_since: Instant,
}

/// Orders reports by the number at the end of their names, which is usually the time.
fn sort_key(name: &str) -> (u128, String) {
    let number = name.rsplit(['.', '_']).nth(1).and_then(|digits| digits.parse().ok());
    (number.unwrap_or(u128::MAX), name.to_owned())
}

/// Reads a file, unless it is gone or has changed.
fn read_report(path: &Path, expected: Stamp, max_bytes: u64) -> io::Result<Option<Vec<u8>>> {
    const NOT_REGULAR: &str = "it is a link or not a regular file; copy the report instead";
    let flags = (OFlag::O_NOFOLLOW | OFlag::O_NONBLOCK).bits();
    let file = match File::options().read(true).custom_flags(flags).open(path) {
        Ok(file) => file,
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        Err(error) if error.raw_os_error() == Some(nix::libc::ELOOP) => {
            return Err(io::Error::other(NOT_REGULAR));
        }
        Err(error) => return Err(io::Error::other(format!("{error}; make the file readable for its group"))),
    };
    let metadata = file.metadata()?;
    // A hard link could expose a file that only this process may read.
    if !metadata.is_file() || metadata.nlink() > 1 {
        return Err(io::Error::other(NOT_REGULAR));
    }
    if metadata.len() > max_bytes {
        return Err(io::Error::other(format!("it is larger than {max_bytes} bytes; send smaller reports")));
    }
    let mut content = Vec::new();
    (&file).take(metadata.len()).read_to_end(&mut content)?;
    Ok((stamp(&file.metadata()?) == expected).then_some(content))
}

/// Deletes a file unless it has changed. The deletion is not synced: the spool discards a report that comes again.
fn remove_unchanged(path: &Path, expected: Stamp) -> io::Result<()> {
    let remove = |file: Metadata| if stamp(&file) == expected { fs::remove_file(path) } else { Ok(()) };
    match fs::symlink_metadata(path).and_then(remove) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        result => result,
    }
}

/// The blocking part of the work.
struct Scanner {
    folder: IntakeFolder,
    shard_of: super::ShardOf,
    max_bytes: u64,
    known: HashMap<String, Candidate>,
    /// The files of the current scan that are still to be read, newest first.
    queue: Vec<Candidate>,
    /// The first problem of the current scan.
    problem: Option<String>,
}

impl Scanner {
    /// Queues the reports that have not changed since the previous scan.
    fn scan(&mut self, now: Instant) -> io::Result<()> {
        let mut previous = std::mem::take(&mut self.known);
        self.queue.clear();
        for entry in fs::read_dir(&self.folder.path)? {
            let entry = entry?;
            let name = entry.file_name().to_string_lossy().into_owned();
            // Transfer programs use hidden names for files in progress.
            let Some(shard) = (self.shard_of)(&name).filter(|_| !name.starts_with('.')) else { continue };
            if entry.file_name().to_str().is_none() || !crate::protocol::is_valid_name(&name) {
                self.problem
                    .get_or_insert(format!("{} is not a valid name; rename the file", name.escape_debug()));
                continue;
            }
            let file = match entry.metadata() {
                Err(error) if error.kind() == ErrorKind::NotFound => continue,
                file => file?,
            };
            let unchanged = previous.remove(&name).filter(|known| known.stamp == stamp(&file));
            self.queue.extend(unchanged.clone());
            let new = || Candidate {
                name: name.clone(),
                shard,
                stamp: stamp(&file),
                owner: file.uid(),
                unchanged_since: now,
            };
            self.known.insert(name.clone(), unchanged.unwrap_or_else(new));
            if self.known.len() >= MAX_FILES {
                break;
            }
        }
        self.queue.sort_by_cached_key(|file| std::cmp::Reverse(sort_key(&file.name)));
        Ok(())
    }

    /// Reads the next reports that are ready.
    fn read_batch(&mut self, now: Instant) -> Vec<(Candidate, Vec<u8>)> {
        let (mut batch, mut bytes) = (Vec::new(), 0);
        while batch.len() < BATCH_FILES
            && bytes < BATCH_BYTES
            && let Some(file) = self.queue.pop()
        {
            let is_settled = now >= file.unchanged_since + SETTLE_TIME;
            match read_report(&self.folder.path.join(&file.name), file.stamp, self.max_bytes) {
                Ok(Some(content)) if is_settled && content.is_empty() => self.remove(&[file]),
                Ok(Some(content)) if is_settled || (self.folder.is_complete)(&content) => {
                    bytes += content.len();
                    batch.push((file, content));
                }
                Err(error) if is_settled => {
                    self.problem.get_or_insert(format!("{}: {error}", file.name));
                }
                // A later scan tries again.
                Ok(_) | Err(_) => {}
            }
        }
        batch
    }

    fn remove(&mut self, files: &[Candidate]) {
        for file in files {
            if let Err(error) = remove_unchanged(&self.folder.path.join(&file.name), file.stamp) {
                let name = &file.name;
                self.problem
                    .get_or_insert(format!("cannot delete {name}: {error}; check the folder's owner"));
            }
        }
    }
}

/// Runs blocking work on the scanner.
async fn blocking<T: Send + 'static>(
    scanner: &Arc<tokio::sync::Mutex<Scanner>>,
    work: impl FnOnce(&mut Scanner) -> T + Send + 'static,
) -> io::Result<T> {
    let mut scanner = scanner.clone().lock_owned().await;
    Ok(tokio::task::spawn_blocking(move || work(&mut scanner)).await?)
}

/// Stores a batch in the spool, and returns the files that may be deleted.
async fn store(shared: &Shared, batch: Vec<(Candidate, Vec<u8>)>) -> io::Result<Vec<Candidate>> {
    let split = |(file, content): (Candidate, Vec<u8>)| ((file.name.clone(), content, file.shard), file);
    let (reports, files): (Vec<_>, Vec<_>) = batch.into_iter().map(split).unzip();
    let results = shared.replicator.accept_in_order(reports, (shared.cluster.now_ms)()).await?;
    let (mut stored, mut failure) = (Vec::new(), None);
    for (file, result) in files.into_iter().zip(results) {
        match result {
            Ok(true) => {
                let subject = Some(format!("UID={}", file.owner).into());
                let peer = Peer { subject, ..Peer::plaintext(Ipv4Addr::LOCALHOST.into()) };
                shared.gateway.audit.record(&peer, "FOLDER", file.name.clone(), file.stamp.1, "ok");
                stored.push(file);
            }
            // No other node has a replica yet, or an earlier report of this name is still in the spool.
            Ok(false) | Err(SpoolError::Exists(_)) => {}
            Err(error) => failure = Some(error),
        }
    }
    match failure.filter(|_| stored.is_empty()) {
        Some(error) => Err(io::Error::other(error)),
        None => Ok(stored),
    }
}

/// Takes all reports that are ready. Returns the first problem with a file.
async fn take_reports(
    shared: &Shared,
    scanner: &Arc<tokio::sync::Mutex<Scanner>>,
) -> io::Result<Option<String>> {
    blocking(scanner, |scanner| scanner.scan(Instant::now())).await??;
    loop {
        let batch = blocking(scanner, |scanner| scanner.read_batch(Instant::now())).await?;
        if batch.is_empty() {
            return Ok(scanner.lock().await.problem.take());
        }
        let stored = store(shared, batch).await?;
        blocking(scanner, move |scanner| scanner.remove(&stored)).await?;
    }
}

/// Watches the folder until `stop` is cancelled. The number of consecutive failed scans is published as the service's
/// `write_errors`. A health error would be wrong, because it moves the node's shards away.
pub(super) async fn watch(folder: IntakeFolder, shared: Arc<Shared>, stop: CancellationToken) {
    let scanner = Arc::new(tokio::sync::Mutex::new(Scanner {
        folder: folder.clone(),
        shard_of: shared.shard_of.clone(),
        max_bytes: shared.config.session_limits.max_file_size,
        known: HashMap::new(),
        queue: Vec::new(),
        problem: None,
    }));
    let (mut noticed_at, mut failed_scans) = (None::<Instant>, 0);
    while let Some(result) = stop.run_until_cancelled(take_reports(&shared, &scanner)).await {
        let problem = result.unwrap_or_else(|error| Some(error.to_string()));
        failed_scans = if problem.is_some() { failed_scans + 1 } else { 0 };
        shared.config.progress.update_metrics(|metrics| metrics.write_errors = Some(failed_scans));
        if let Some(problem) = problem
            && noticed_at.is_none_or(|at| at.elapsed() >= NOTICE_INTERVAL)
        {
            let text = format!("reports stay in the intake folder {}: {problem}", folder.path.display());
            tracing::warn!("{text}");
            if let Some(Err(error)) = folder.notices.as_ref().map(|notices| notices.try_send(text)) {
                tracing::debug!(%error, "cannot report a problem with the intake folder");
            }
            noticed_at = Some(Instant::now());
        }
        stop.run_until_cancelled(tokio::time::sleep(SCAN_INTERVAL)).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn scanner(path: &Path) -> Scanner {
        Scanner {
            folder: IntakeFolder {
                path: path.to_owned(),
                is_complete: |text| text.ends_with(b">"),
                notices: None,
            },
            shard_of: Arc::new(|name| name.ends_with(".data").then_some(5)),
            max_bytes: 10,
            known: HashMap::new(),
            queue: Vec::new(),
            problem: None,
        }
    }

    fn ready(scanner: &mut Scanner, now: Instant) -> Vec<String> {
        scanner.scan(now).unwrap();
        scanner.read_batch(now).into_iter().map(|(file, _)| file.name).collect()
    }

    #[test]
    fn takes_complete_reports_in_order_and_incomplete_ones_late() {
        let (dir, now) = (tempfile::tempdir().unwrap(), Instant::now());
        let files = [
            ("a.10.data", "<>"),
            ("b.9.data", "<>"),
            ("c.1.data", "<"),
            ("d.1.data", ""),
            (".e.1.data", "<>"),
            ("f.tmp", "<>"),
        ];
        files.iter().for_each(|(name, content)| fs::write(dir.path().join(name), content).unwrap());
        let mut scanner = scanner(dir.path());
        assert_eq!(ready(&mut scanner, now), [""; 0]);
        assert_eq!(ready(&mut scanner, now), ["b.9.data", "a.10.data"]);
        assert_eq!(ready(&mut scanner, now + SETTLE_TIME), ["c.1.data", "b.9.data", "a.10.data"]);
        assert!(!dir.path().join("d.1.data").exists() && scanner.problem.is_none());
    }

    #[test]
    fn keeps_a_file_that_has_changed_since_it_was_read() {
        let (dir, now) = (tempfile::tempdir().unwrap(), Instant::now());
        let (path, mut scanner) = (dir.path().join("a.1.data"), scanner(dir.path()));
        fs::write(&path, "<>").unwrap();
        scanner.scan(now).unwrap();
        let files: Vec<_> = scanner.known.values().cloned().collect();
        fs::write(&path, "<><>").unwrap();
        scanner.remove(&files);
        assert!(path.exists());
    }

    #[test]
    fn reports_links_directories_and_large_files_without_reading_them() {
        type Create = fn(&Path, &Path) -> io::Result<()>;
        let cases: [(Create, &str); 4] = [
            (|other, path| std::os::unix::fs::symlink(other, path), "a link"),
            (|other, path| fs::hard_link(other, path), "a link"),
            (|_, path| fs::create_dir(path), "not a regular file"),
            (|_, path| fs::write(path, "<0123456789>"), "larger than 10 bytes"),
        ];
        for (create, expected) in cases {
            let (dir, now) = (tempfile::tempdir().unwrap(), Instant::now());
            fs::write(dir.path().join("other"), "<>").unwrap();
            create(&dir.path().join("other"), &dir.path().join("a.1.data")).unwrap();
            let mut scanner = scanner(dir.path());
            scanner.scan(now).unwrap();
            assert_eq!(ready(&mut scanner, now + SETTLE_TIME), [""; 0]);
            assert!(scanner.problem.is_some_and(|problem| problem.contains(expected)), "{expected}");
        }
    }
}
