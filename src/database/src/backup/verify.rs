//! Backup verification. The backup is unpacked into a temporary directory, a scratch server is started on it
//! without networking or authentication, and the row counts and checksums are compared with the manifest.

use super::age::{Open, Secret};
use super::catalog::{DATA, Entry};
use super::checksums::{differ, sums};
use super::{LONG, PIECE, WAITING, lock, remove, within};
use crate::datadir::{Folder, as_user, finished, make_own, modest, program};
use crate::sql::connect;
use crate::{Error, disk, seed};
use elpis_cluster::daemon::process::Process;
use elpis_cluster::database::Room;
use flate2::read::GzDecoder;
use nix::fcntl::Flock;
use sqlx::Executor;
use sqlx::mysql::MySqlConnection;
use std::fs::{self, File};
use std::io::{ErrorKind, Read};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::process::Child;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout};

/// Timeout for `mariadb-backup --prepare`.
const PREPARES: Duration = Duration::from_secs(2 * 3600);
const STARTS: Duration = Duration::from_secs(600);
const LOOK: Duration = Duration::from_millis(100);
/// Disk space in bytes needed in addition to the data, for the redo log and the files that the server creates
/// at startup.
const SPARE: u64 = 256 << 20;
/// Maximum length of a Unix socket path in bytes.
const LONGEST: usize = 107;

/// Server options for applying relay logs without a source (see [`replay`](super::replay)). Account
/// statements are skipped: a server without grant tables rejects them (error 1290), and a restore recreates
/// the accounts anyway. Durability is not needed until the clean shutdown.
const APPLIES: [&str; 5] = [
    "--server-id=1",
    "--replicate-same-server-id",
    "--relay-log-purge=0",
    "--slave-skip-errors=1290",
    "--innodb-flush-log-at-trx-commit=0",
];

/// A restored backup and the temporary server running on it. Both are removed on drop.
pub(super) struct Scratch {
    folder: PathBuf,
    server: Option<Child>,
    _lock: Flock<File>,
}

impl Drop for Scratch {
    fn drop(&mut self) {
        if let Some(server) = &mut self.server {
            let _ = server.start_kill();
        }
        remove(&self.folder);
    }
}

/// Restores the backup alongside the node's database and compares its row counts and checksums with the
/// manifest. Records the result with the backup.
///
/// # Errors
/// If the backup cannot be decrypted, the server does not start on it, or the data differs.
pub async fn verify(entry: &mut Entry, secrets: &[Secret], node: &Path) -> Result<(), Error> {
    match Scratch::of(entry, secrets, node).await {
        Ok(_) => {
            let now = std::time::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs();
            entry.mark(Some(i64::try_from(now).unwrap_or(0))).await
        }
        Err(Bad::Backup(error)) => {
            entry.bad = true;
            entry.mark(None).await?;
            Err(error)
        }
        Err(Bad::Here(error)) => Err(error),
    }
}

/// A restore or verification error, classified by cause.
pub(super) enum Bad {
    /// A problem on this machine, which says nothing about the backup's integrity.
    Here(Error),
    Backup(Error),
}

impl From<Error> for Bad {
    fn from(error: Error) -> Bad {
        Bad::Here(error)
    }
}

impl Bad {
    pub(super) fn error(self) -> Error {
        match self {
            Bad::Here(error) | Bad::Backup(error) => error,
        }
    }
}

impl Entry {
    fn path(&self, name: &str) -> String {
        format!("{}/{}/{name}", self.place.shown().trim_end_matches('/'), self.id)
    }

    /// Classifies an error that occurred while reading one of the backup's files.
    pub(super) fn broken(&self, name: &str, error: std::io::Error) -> Bad {
        let name = self.path(name);
        match error.kind() {
            ErrorKind::PermissionDenied if error.raw_os_error().is_none() => {
                Bad::Here(Error::Other(format!(
                    "no available key can decrypt backup {}, which belongs to another cluster; specify \
                     the recovery key file with --key",
                    self.id
                )))
            }
            // The storage may be temporarily unavailable, which does not invalidate an earlier verification.
            ErrorKind::NetworkDown => Bad::Here(Error::File(format!("cannot read {name}"), error)),
            _ if error.raw_os_error().is_some() => Bad::Here(Error::File(
                format!("cannot read {name} (check that its disk or network drive is mounted)"),
                error,
            )),
            _ => Bad::Backup(Error::File(format!("backup {} is damaged: {name}", self.id), error)),
        }
    }
}

impl Scratch {
    /// Restores a backup, starts a scratch server on it and checks its data against the manifest.
    pub(super) async fn of(entry: &Entry, secrets: &[Secret], node: &Path) -> Result<Scratch, Bad> {
        same_server(&entry.manifest.server).await?;
        let mut scratch = Scratch::make(node, entry.manifest.copied)?;
        scratch.unpack(entry, secrets).await?;
        let mut prepare = modest("mariadb-backup")?;
        let target = format!("--target-dir={}", scratch.data().display());
        prepare.args(["--no-defaults", "--prepare"]).arg(target).args(as_user());
        let prepared = timeout(PREPARES, finished("mariadb-backup --prepare", &mut prepare)).await;
        prepared
            .map_err(|_| Error::Silent(PREPARES.as_millis(), "preparing the backup"))?
            .map_err(Bad::Backup)?;
        let moment = seed::moment(&scratch.data()).map_err(Bad::Backup)?;
        if moment != entry.manifest.log {
            let text = format!(
                "the backup's data is at binary log position {moment}, but its manifest specifies {}",
                entry.manifest.log
            );
            return Err(Bad::Backup(Error::Other(text)));
        }
        let mut rows = scratch.start().await?;
        let begun = rows.execute("START TRANSACTION").await;
        begun.map_err(|error| Error::Sql("starting a transaction", error))?;
        let found = sums(&mut rows).await.map_err(Bad::Backup)?;
        let differ = differ(&entry.manifest.tables, &found);
        if !differ.is_empty() {
            let text = format!("backup {} failed verification: {}", entry.id, differ.join(", "));
            return Err(Bad::Backup(Error::Other(text)));
        }
        Ok(scratch)
    }

    fn make(node: &Path, copied: u64) -> Result<Scratch, Error> {
        let place = Folder::of(node).path("");
        make_own(&place).map_err(|e| Error::File(format!("cannot create {}", place.display()), e))?;
        let folder = place.join("scratch");
        if folder.join("s").as_os_str().len() > LONGEST {
            return Err(Error::Other(format!("the path {} is too long for a Unix socket", folder.display())));
        }
        let failed = |e| Error::File(format!("cannot use {}", folder.display()), e);
        let lock =
            lock(&place.join("scratch.lock"), "another backup is being verified or restored on this node")?;
        // Stop a scratch server left behind by a killed process.
        let pid = fs::read_to_string(folder.join("pid")).ok().and_then(|pid| pid.trim().parse().ok());
        if let Some(pid) = pid {
            let command = fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
            if String::from_utf8_lossy(&command).contains(&folder.display().to_string())
                && let Some(process) = Process::find(pid)
            {
                process.kill();
            }
        }
        remove(&folder);
        let needed = copied.saturating_add(SPARE);
        let (free, total) = disk::measure(&place).unwrap_or((u64::MAX, 0));
        if Room::Critical.next(free.saturating_sub(needed), total) >= Room::Critical {
            return Err(Error::Other(format!(
                "restoring the backup needs {} MiB on the database disk, which has {} MiB free and \
                 must keep some for the cluster; free up disk space, or run the command on another \
                 node",
                needed >> 20,
                free >> 20
            )));
        }
        for folder in [&folder, &folder.join("data"), &folder.join("tmp"), &folder.join("relay")] {
            make_own(folder).map_err(failed)?;
        }
        Ok(Scratch { folder, server: None, _lock: lock })
    }

    pub(super) fn data(&self) -> PathBuf {
        self.folder.join("data")
    }

    /// Returns the directory for the relay logs to replay.
    pub(super) fn relay(&self) -> PathBuf {
        self.folder.join("relay")
    }

    fn log(&self) -> Result<File, Error> {
        let path = self.folder.join("log");
        let log = File::options().create(true).append(true).mode(0o600).open(&path);
        log.map_err(|e| Error::File(format!("cannot open {}", path.display()), e))
    }

    /// Returns the last lines logged by the child processes.
    fn said(&self) -> String {
        let text = fs::read(self.folder.join("log")).unwrap_or_default();
        let text = String::from_utf8_lossy(&text).into_owned();
        let tail: Vec<&str> = text.trim().lines().rev().take(6).collect();
        tail.into_iter().rev().collect::<Vec<_>>().join(" | ")
    }

    /// Decrypts and unpacks the backup into the data directory.
    async fn unpack(&self, entry: &Entry, secrets: &[Secret]) -> Result<(), Bad> {
        let mut child = modest("mbstream")?
            .args(["-x", "-C"])
            .arg(self.data())
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(self.log()?)
            .kill_on_drop(true)
            .spawn()
            .map_err(|e| Error::File("cannot start mbstream".to_owned(), e))?;
        let mut to =
            child.stdin.take().ok_or_else(|| Error::Other("cannot open the input of mbstream".to_owned()))?;
        let (send, mut pieces) = mpsc::channel::<std::io::Result<Vec<u8>>>(WAITING);
        let (data, secrets) = (entry.data(), secrets.to_vec());
        let name = entry.path(DATA);
        // Use a dedicated thread, because the runtime would wait forever for one of its own threads that
        // hangs on a network drive.
        std::thread::spawn(move || {
            let open = || {
                let file = std::io::BufReader::with_capacity(PIECE, data.open()?);
                Ok(GzDecoder::new(Open::new(file, &secrets)?))
            };
            let mut from = match open() {
                Ok(from) => from,
                Err(error) => return drop(send.blocking_send(Err(error))),
            };
            loop {
                let mut piece = vec![0; PIECE];
                let read = from.read(&mut piece).map(|count| {
                    piece.truncate(count);
                    piece
                });
                let last = !matches!(&read, Ok(piece) if !piece.is_empty());
                if send.blocking_send(read).is_err() || last {
                    return;
                }
            }
        });
        loop {
            let silence = entry.place.silence();
            let late = |_| {
                Error::Other(format!("no data received from {name} for {} s; giving up", silence.as_secs()))
            };
            let piece = timeout(silence, pieces.recv()).await.map_err(late)?;
            let piece =
                piece.unwrap_or_else(|| Err(std::io::Error::other("the reader thread exited unexpectedly")));
            let piece = piece.map_err(|error| entry.broken(DATA, error))?;
            if piece.is_empty() {
                break;
            }
            let written = within("mbstream did not accept data", to.write_all(&piece)).await?;
            if let Err(error) = written {
                let text = format!("cannot unpack the backup: {}", self.said());
                return Err(Bad::Here(Error::File(text, error)));
            }
        }
        drop(to);
        let ended = timeout(LONG, child.wait()).await;
        match ended {
            Ok(Ok(status)) if status.success() => Ok(()),
            _ => Err(Bad::Here(Error::Other(format!("cannot unpack the backup: {}", self.said())))),
        }
    }

    /// Starts the scratch server. Authentication is disabled because the accounts belong to the original
    /// cluster. Only the current user can access the socket.
    async fn start(&mut self) -> Result<MySqlConnection, Bad> {
        let named = |name: &str, path: &str| format!("--{name}={}", self.folder.join(path).display());
        let log = self.log()?;
        let child = modest("mariadbd")?
            .arg("--no-defaults")
            .args([
                named("datadir", "data"),
                named("tmpdir", "tmp"),
                named("socket", "s"),
                named("pid-file", "pid"),
                named("relay-log", "relay/relay"),
                named("relay-log-info-file", "relay/relay.info"),
                named("master-info-file", "relay/master.info"),
            ])
            .args(APPLIES)
            .args(["--skip-networking", "--skip-grant-tables", "--skip-log-bin", "--skip-slave-start"])
            // A backup of a replica may contain prepared transactions that were waiting for an earlier
            // commit. They are in no binary log and were never visible.
            .arg("--tc-heuristic-recover=ROLLBACK")
            .args(["--innodb-buffer-pool-size=128M", "--performance-schema=OFF", "--max-connections=10"])
            .args(as_user())
            .env_remove("NOTIFY_SOCKET")
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(log)
            .kill_on_drop(true)
            .spawn()
            .map_err(|e| Error::File("cannot start mariadbd".to_owned(), e))?;
        let server = self.server.insert(child);
        let begin = Instant::now();
        loop {
            if let Ok(conn) = connect(self.folder.join("s")).await {
                return Ok(conn);
            }
            if server.try_wait().is_ok_and(|ended| ended.is_some()) || begin.elapsed() > STARTS {
                let text = format!("MariaDB failed to start on the restored backup: {}", self.said());
                return Err(Bad::Backup(Error::Other(text)));
            }
            sleep(LOOK).await;
        }
    }

    /// Connects to the scratch server.
    pub(super) async fn rows(&self) -> Result<MySqlConnection, Error> {
        connect(self.folder.join("s")).await
    }

    /// Shuts the scratch server down cleanly.
    pub(super) async fn stop(&mut self) -> Result<(), Error> {
        let Some(mut server) = self.server.take() else { return Ok(()) };
        let asked = self.rows().await?.execute("SHUTDOWN").await;
        asked.map_err(|error| Error::Sql("shutting down", error))?;
        let ended = timeout(LONG, server.wait()).await;
        match ended {
            Ok(Ok(status)) if status.success() => Ok(()),
            _ => Err(Error::Other(format!("the restored server did not shut down cleanly: {}", self.said()))),
        }
    }
}

/// Checks that the installed MariaDB is from the same release series as the backup, because data files are
/// not compatible between series.
async fn same_server(held: &str) -> Result<(), Error> {
    let said =
        tokio::process::Command::new(program("mariadbd")?).arg("--version").kill_on_drop(true).output();
    let said = within("mariadbd did not report its version", said).await?;
    let said = said.map_err(|e| Error::File("cannot start mariadbd".to_owned(), e))?;
    let said = String::from_utf8_lossy(&said.stdout).into_owned();
    let here = said.split_once("Ver ").map_or("", |(_, version)| version);
    let series = |version: &str| version.split('.').take(2).map(str::to_owned).collect::<Vec<_>>().join(".");
    if series(here) == series(held) {
        return Ok(());
    }
    Err(Error::Other(format!(
        "the backup is from MariaDB {}, but MariaDB {} is installed; restore it with the version of \
         Elpis that created it, then update",
        series(held),
        series(here)
    )))
}
