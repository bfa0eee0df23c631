//! Backup creation. `mariadb-backup` copies the server's files while a second connection computes row counts
//! and checksums from the same snapshot.

use super::age::{Recipient, Seal};
use super::catalog::{DATA, Entry, MANIFEST, Manifest, VERSION, id_of, named};
use super::checksums::{gtid_of, one, stand_still, sums};
use super::destination::{PART, Place};
use super::{LONG, PIECE, WAITING, lock, remove, within};
use crate::datadir::{Folder, make_own};
use crate::seed::copying;
use crate::sql::{REPLICA, Sql, connect, text as column};
use crate::{Error, disk};
use elpis_cluster::database::Room;
use elpis_node_api::atomic_file::{sync_folder_of, write_whole};
use flate2::Compression;
use flate2::write::GzEncoder;
use nix::unistd::{AccessFlags, access};
use sqlx::mysql::MySqlConnection;
use std::fs::{self, File};
use std::io::{BufWriter, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, BufReader};
use tokio::process::{ChildStderr, ChildStdout};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep};

/// File written to a remote destination to test write access.
const TRIAL: &str = "elpis-trial";
/// Lock file that allows only one backup at a time per directory.
const LOCK: &str = ".lock";
/// Log line of `mariadb-backup` after which commits are blocked. They remain blocked until the
/// `POSITION_MARKER` line.
const STANDS: &str = "Acquired locks for BACKUP STAGE BLOCK_COMMIT";
/// Text that precedes the binary log position of the copy in the log of `mariadb-backup`.
const POSITION: &str = "binlog position: filename ";
/// Maximum number of attempts. An attempt is repeated if the machine was too busy to take the checksum
/// snapshot while commits were blocked.
const TRIES: u32 = 3;
/// Maximum copy rate in bytes per second, so that the cluster's own disk I/O has priority.
const RATE: f64 = (30 << 20) as f64;
/// How far the copy may run ahead of the rate limit before sleeping. Shorter sleeps would overshoot.
const AHEAD: Duration = Duration::from_millis(20);
/// Number of trailing log lines to report when `mariadb-backup` fails.
const TAIL: usize = 6;
/// How long to keep retrying a replication status query that times out.
const ANSWERS: Duration = Duration::from_secs(15);
/// Maximum replication lag in seconds for a replica to be backed up.
const BEHIND: u64 = 60;

/// The cluster, node and Elpis version that a backup comes from.
#[derive(Clone, Debug)]
pub struct About {
    pub cluster: String,
    pub uuid: String,
    pub node: String,
    pub program: String,
}

/// Guard for the directory of an incomplete backup. Removes the directory on drop unless the path has been
/// cleared.
struct Part(Option<PathBuf>);

impl Drop for Part {
    fn drop(&mut self) {
        if let Some(folder) = &self.0 {
            remove(folder);
        }
    }
}

/// Backs up the database of the node whose data directory is `node`, encrypting it for `recipients`.
///
/// # Errors
/// If the node has no up-to-date copy of the database, or the destination cannot be written to. No backup is
/// left at the destination in that case.
pub async fn make(node: &Path, to: &Place, about: &About, recipients: &[Recipient]) -> Result<Entry, Error> {
    follows(node).await?;
    let away = match to {
        Place::Folder(folder) => {
            try_out(to).await?;
            return make_in(node, folder, about, recipients, None).await;
        }
        Place::Away(away) => away,
    };
    // Stage the backup locally. Commits are blocked at the end of the copy, and a slow link or an unreachable
    // server must not prolong that.
    let own = outgoing(node);
    let _lock = lock(&own.with_extension("lock"), "this node is already uploading another backup")?;
    let note = own.with_extension("note");
    let id = away.sweep(&note).await;
    // Remove a backup that was interrupted between uploading its data and its manifest.
    if !id.is_empty()
        && to.files(Some(&id)).await?.get(&id).is_some_and(|files| !files.contains_key(MANIFEST))
    {
        to.remove(&id).await?;
    }
    let _ = fs::remove_file(&note);
    // Check only after the cleanup, because the leftovers may have filled the destination.
    try_out(to).await?;
    remove(&own);
    let failed = |e| Error::File(format!("cannot create {}", own.display()), e);
    make_own(&own).map_err(failed)?;
    let _outgoing = Part(Some(own.clone()));
    let made = make_in(node, &own, about, recipients, Some(&own)).await?;
    let folder = own.join(&made.id);
    away.put_file(&format!("{}/{DATA}", made.id), &folder.join(DATA), &note).await?;
    // Uploading the manifest completes the backup.
    let manifest = Place::Folder(own.clone()).read(&made.id, MANIFEST).await?;
    to.write(&made.id, MANIFEST, Some(manifest)).await?;
    let _ = fs::remove_file(&note);
    named(to, &made.id).await
}

/// Returns the staging directory for backups to a remote destination.
fn outgoing(node: &Path) -> PathBuf {
    Folder::of(node).path("outgoing")
}

/// Removes staged backups left behind by a killed process. The next backup would not clean them up if it ran
/// on another node.
pub fn clear(node: &Path) {
    for own in [outgoing(node), Folder::of(node).path("log-out")] {
        if own.exists() && lock(&own.with_extension("lock"), "").is_ok() {
            remove(&own);
        }
    }
}

/// Checks that backups can be written to a destination.
///
/// # Errors
/// If the destination is not writable. The message explains how to fix it.
pub async fn try_out(to: &Place) -> Result<(), Error> {
    match to {
        Place::Folder(folder) => {
            access(folder, AccessFlags::W_OK | AccessFlags::X_OK).map_err(|e| refused(folder, e.into()))
        }
        Place::Away(away) => {
            away.put(TRIAL, b"may be removed".to_vec(), 0).await?;
            away.delete(TRIAL).await
        }
    }
}

fn refused(to: &Path, error: std::io::Error) -> Error {
    let text =
        format!("cannot write to {} (mount it, or create it and make this user its owner)", to.display());
    Error::File(text, error)
}

/// Creates a backup in the local directory `to`. If `shared_disk` is set, that directory is on the database
/// disk, and the backup is aborted when free space there becomes critical.
async fn make_in(
    node: &Path,
    to: &Path,
    about: &About,
    recipients: &[Recipient],
    spare: Option<&Path>,
) -> Result<Entry, Error> {
    let folder = Folder::of(node);
    let refused = |e| refused(to, e);
    let _lock = lock(&to.join(LOCK), &format!("another backup is in progress in {}", to.display()))?;
    for left in fs::read_dir(to).map_err(refused)?.flatten() {
        if left.file_name().to_string_lossy().starts_with(PART) {
            tracing::info!(folder = %left.path().display(), "removing an incomplete backup");
            remove(&left.path());
        }
    }
    for _ in 1..TRIES {
        if let Some(entry) = attempt(&folder, to, about, recipients, spare).await? {
            return Ok(entry);
        }
        tracing::warn!("rows were written between the copy and the checksum snapshot; retrying");
    }
    let late = "this machine is too busy to take a consistent checksum snapshot; try again later, or on another \
     node";
    attempt(&folder, to, about, recipients, spare).await?.ok_or_else(|| Error::Other(late.to_owned()))
}

/// Returns true if the node's database is an up-to-date replica, and false if it is the primary.
///
/// # Errors
/// If the node has no copy of the database, or its copy is not up to date.
pub async fn follows(node: &Path) -> Result<bool, Error> {
    let (folder, begin) = (Folder::of(node), Instant::now());
    loop {
        match standing(&folder).await {
            // The query timeout is short because the supervisor needs fast results. A backup can wait for a
            // busy machine.
            Err(Error::Silent(..)) if begin.elapsed() < ANSWERS => {}
            done => return done,
        }
    }
}

async fn standing(folder: &Folder) -> Result<bool, Error> {
    let text = |text: &str| Err(Error::Other(text.to_owned()));
    if !folder.has_copy() {
        return text(
            "this node has no copy of the database; run `elpis cluster status` to see which nodes have \
             one",
        );
    }
    let mut sql = Sql::new(folder.socket());
    let rows = sql.ask("reading the replication status", REPLICA).await?;
    let Some(row) = rows.first() else {
        let rows = sql.ask("reading server variables", "SELECT @@read_only AS closed").await?;
        return match rows.first().is_some_and(|row| column(row, "closed") == "0") {
            true => Ok(false),
            false => {
                text("this node's database is currently neither the primary nor a replica; try again later")
            }
        };
    };
    let runs = ["Slave_IO_Running", "Slave_SQL_Running"].iter().all(|thread| column(row, thread) == "Yes");
    let behind = column(row, "Seconds_Behind_Master").parse().unwrap_or(u64::MAX);
    if runs && behind <= BEHIND {
        return Ok(true);
    }
    text(
        "this node's replica is currently stopped or lagging behind the primary; wait, or run the \
         command on another node",
    )
}

/// Returns the current time in Unix seconds.
fn now() -> i64 {
    i64::try_from(std::time::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs()).unwrap_or(0)
}

/// Makes one attempt at a backup. Returns `None` if the checksum snapshot does not match the copy's binary
/// log position.
async fn attempt(
    folder: &Folder,
    to: &Path,
    about: &About,
    recipients: &[Recipient],
    spare: Option<&Path>,
) -> Result<Option<Entry>, Error> {
    let at = now();
    let id = id_of(at)?;
    let path = to.join(format!("{PART}{id}"));
    let refused = |e| Error::File(format!("cannot write to {}", to.display()), e);
    make_own(&path).map_err(refused)?;
    let mut part = Part(Some(path.clone()));
    let mut rows = connect(folder.socket()).await?;
    let mut child = copying(folder, "tmp/backup-out", Stdio::piped())?;
    let (Some(copy), Some(said)) = (child.stdout.take(), child.stderr.take()) else {
        return Err(Error::Other("cannot capture the output of mariadb-backup".to_owned()));
    };
    let mut told = Told::default();
    let (written, moment) =
        tokio::join!(write(copy, path.join(DATA), recipients, spare), listen(said, &mut rows, &mut told));
    // Report a write error first. In that case `mariadb-backup` only complains about a broken pipe, which is
    // not the cause.
    let copied = written?;
    let log = moment?;
    let status = within("mariadb-backup did not exit", child.wait()).await?;
    if !status.is_ok_and(|status| status.success()) {
        return Err(Error::Other(format!("mariadb-backup failed: {}", told.tail.join(" | "))));
    }
    let log = log.ok_or_else(|| {
        Error::Other(
            "mariadb-backup did not report when it blocked commits; this version of mariadb-backup is \
             not supported"
                .to_owned(),
        )
    })?;
    if told.position.is_some_and(|position| position != log) {
        return Ok(None);
    }
    let gtid = gtid_of(&mut rows, &log).await?;
    let manifest = Manifest {
        version: VERSION,
        at,
        cluster: about.cluster.clone(),
        uuid: about.uuid.clone(),
        node: about.node.clone(),
        program: about.program.clone(),
        schema: one(&mut rows, "SELECT MAX(version) AS value FROM elpis._sqlx_migrations")
            .await?
            .parse()
            .unwrap_or(0),
        server: one(&mut rows, "SELECT VERSION() AS value").await?,
        log,
        gtid,
        moment: told.moment,
        copied,
        tables: sums(&mut rows).await?,
    };
    let body = serde_json::to_vec_pretty(&manifest).map_err(|e| refused(e.into()))?;
    write_whole(&path.join(MANIFEST), &body, 0o600).map_err(refused)?;
    fs::rename(&path, to.join(&id)).map_err(refused)?;
    part.0 = None;
    sync_folder_of(&to.join(&id)).map_err(refused)?;
    named(&Place::Folder(to.to_owned()), &id).await.map(Some)
}

/// Information parsed from the log of `mariadb-backup`.
#[derive(Default)]
struct Told {
    tail: Vec<String>,
    /// Binary log position of the copy. `snapshot_at` is the corresponding time in Unix seconds.
    position: Option<String>,
    moment: i64,
}

/// Reads the log of `mariadb-backup` to the end. Starts a consistent snapshot on `conn` while commits are
/// blocked, and returns the snapshot's binary log position.
async fn listen(
    said: ChildStderr,
    rows: &mut MySqlConnection,
    told: &mut Told,
) -> Result<Option<String>, Error> {
    let mut lines = BufReader::new(said).split(b'\n');
    let mut moment = None;
    while let Ok(Some(line)) = lines.next_segment().await {
        let line = String::from_utf8_lossy(&line).into_owned();
        if line.contains(STANDS) {
            moment = Some(within("MariaDB did not respond", stand_still(rows)).await??);
            told.moment = now();
        }
        if let Some((_, position)) = line.split_once(POSITION) {
            let mut quoted = position.split('\'').skip(1).step_by(2);
            told.position = quoted.next().zip(quoted.next()).map(|(file, at)| format!("{file}:{at}"));
        }
        if told.tail.len() == TAIL {
            told.tail.remove(0);
        }
        told.tail.push(line.chars().take(300).collect());
    }
    Ok(moment)
}

/// Compresses and encrypts the stream into a file and syncs the file to disk. Returns the uncompressed size
/// in bytes.
async fn write(
    mut from: ChildStdout,
    path: PathBuf,
    recipients: &[Recipient],
    spare: Option<&Path>,
) -> Result<u64, Error> {
    let (to, mut pieces) = mpsc::channel::<Vec<u8>>(WAITING);
    let (done, over) = oneshot::channel();
    let (name, recipients) = (path.display().to_string(), recipients.to_vec());
    // Use a dedicated thread, because the runtime would wait forever for one of its own threads that hangs on
    // a network drive.
    std::thread::spawn(move || {
        let mut work = || -> std::io::Result<()> {
            let file = File::options().create_new(true).write(true).mode(0o600).open(&path)?;
            let seal = Seal::new(BufWriter::with_capacity(PIECE, file), &recipients)?;
            let mut packed = GzEncoder::new(seal, Compression::fast());
            while let Some(piece) = pieces.blocking_recv() {
                // An empty chunk marks the end. If the channel closes without one, the copy was interrupted.
                if piece.is_empty() {
                    let mut file = packed.finish()?.finish()?;
                    file.flush()?;
                    return file.get_ref().sync_all();
                }
                packed.write_all(&piece)?;
            }
            Err(std::io::Error::other("the backup stream was interrupted"))
        };
        let _ = done.send(work());
    });
    let (begin, mut bytes) = (Instant::now(), 0);
    loop {
        let mut piece = vec![0; PIECE];
        let read = tokio::time::timeout(LONG, from.read(&mut piece)).await;
        let read = read.map_err(|_| {
            Error::Other(format!("mariadb-backup produced no output for {} s; giving up", LONG.as_secs()))
        })?;
        let count = read.map_err(|e| Error::File("the backup stream was interrupted".to_owned(), e))?;
        piece.truncate(count);
        bytes += count as u64;
        if let Some((free, total)) = spare.and_then(disk::measure)
            && Room::Critical.next(free, total) >= Room::Critical
        {
            let text = "not enough disk space on this node to stage the backup before uploading it; free up disk \
             space, or run the command on another node";
            return Err(Error::Other(text.to_owned()));
        }
        let ahead = Duration::from_secs_f64(bytes as f64 / RATE).saturating_sub(begin.elapsed());
        if ahead > AHEAD {
            sleep(ahead).await;
        }
        let sent = within(&format!("{name} did not accept data"), to.send(piece)).await?;
        if count == 0 || sent.is_err() {
            break;
        }
    }
    let ended = tokio::time::timeout(LONG, over).await;
    let ended = ended.map_err(|_| Error::Other(format!("timed out flushing {name} to disk")))?;
    let ended = ended.unwrap_or_else(|_| Err(std::io::Error::other("the writer thread exited unexpectedly")));
    ended.map(|()| bytes).map_err(|e| {
        Error::File(
            format!("cannot write the backup to {name} (free up space, or choose another destination)"),
            e,
        )
    })
}
