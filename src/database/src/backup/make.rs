//! Makes a backup: `mariadb-backup` copies the server's files, a second connection counts the rows of the same moment.

use super::age::{Recipient, Seal};
use super::entry::{DATA, Entry, MANIFEST, Manifest, VERSION, id_of, named};
use super::place::{PART, Place};
use super::sums::{gtid_of, one, stand_still, sums};
use super::{LONG, PIECE, WAITING, lock, remove, within};
use crate::copy::copying;
use crate::folder::{Folder, make_own};
use crate::sql::{REPLICA, Sql, connect, text as column};
use crate::{Error, disk};
use elpis_cluster::database::Room;
use elpis_node_api::durable::{sync_folder_of, write_whole};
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

/// File that is put on another machine to see whether it may be.
const TRIAL: &str = "elpis-trial";
/// One backup at a time goes into a folder.
const LOCK: &str = ".lock";
/// No commit ends between these two lines of `mariadb-backup`.
const STANDS: &str = "Acquired locks for BACKUP STAGE BLOCK_COMMIT";
/// Before this it says what moment its copy is of.
const POSITION: &str = "binlog position: filename ";
/// So often it is begun anew when the counts are not of the copy's moment: the machine was too busy.
const TRIES: u32 = 3;
/// Bytes a second that are copied at most: the disk is the cluster's first.
const RATE: f64 = (30 << 20) as f64;
/// So far ahead it may be: a shorter sleep lasts longer than it should.
const AHEAD: Duration = Duration::from_millis(20);
/// Last lines of a program that failed.
const TAIL: usize = 6;
/// Longest wait for a server to say how it stands.
const ANSWERS: Duration = Duration::from_secs(15);
/// A replica may be so far behind, seconds.
const BEHIND: u64 = 60;

/// Whose backup it is.
#[derive(Clone, Debug)]
pub struct About {
    pub cluster: String,
    pub uuid: String,
    pub node: String,
    pub program: String,
}

/// The folder of a backup that is not whole yet; removed unless it gets its name.
struct Part(Option<PathBuf>);

impl Drop for Part {
    fn drop(&mut self) {
        if let Some(folder) = &self.0 {
            remove(folder);
        }
    }
}

/// Copies the database of the node with this data folder to a place, readable for these recipients.
///
/// # Errors
/// When the node has no copy that is up to date, or the place does not take it. Then no backup is left there.
pub async fn make(node: &Path, to: &Place, about: &About, recipients: &[Recipient]) -> Result<Entry, Error> {
    follows(node).await?;
    let away = match to {
        Place::Folder(folder) => {
            try_out(to).await?;
            return make_in(node, folder, about, recipients, None).await;
        }
        Place::Away(away) => away,
    };
    // What a slow line or a machine that is away holds up must not be the database, whose commits stand still at the end.
    let own = outgoing(node);
    let _lock = lock(&own.with_extension("lock"), "this node is bringing another backup to another machine")?;
    let note = own.with_extension("note");
    let id = away.sweep(&note).await;
    // Of one that was ended between its data and its manifest.
    if !id.is_empty()
        && to.files(Some(&id)).await?.get(&id).is_some_and(|files| !files.contains_key(MANIFEST))
    {
        to.remove(&id).await?;
    }
    let _ = fs::remove_file(&note);
    // After that: what was left there may have filled it.
    try_out(to).await?;
    remove(&own);
    let failed = |e| Error::File(format!("cannot make {}", own.display()), e);
    make_own(&own).map_err(failed)?;
    let _outgoing = Part(Some(own.clone()));
    let made = make_in(node, &own, about, recipients, Some(&own)).await?;
    let folder = own.join(&made.id);
    away.put_file(&format!("{}/{DATA}", made.id), &folder.join(DATA), &note).await?;
    // With its manifest it is a backup.
    let manifest = Place::Folder(own.clone()).read(&made.id, MANIFEST).await?;
    to.write(&made.id, MANIFEST, Some(manifest)).await?;
    let _ = fs::remove_file(&note);
    named(to, &made.id).await
}

/// What is on its way to another machine.
fn outgoing(node: &Path) -> PathBuf {
    Folder::of(node).path("outgoing")
}

/// Removes what a killed process has left of a backup for another machine: the next one may be made on another node.
pub fn clear(node: &Path) {
    for own in [outgoing(node), Folder::of(node).path("log-out")] {
        if own.exists() && lock(&own.with_extension("lock"), "").is_ok() {
            remove(&own);
        }
    }
}

/// Whether a place takes backups.
///
/// # Errors
/// When it does not, with what to do about it.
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
        format!("{} cannot be written to: mount it, or make it and give it to this user", to.display());
    Error::File(text, error)
}

/// `spare`: the disk of this folder is the database's, too, and must keep room for it.
async fn make_in(
    node: &Path,
    to: &Path,
    about: &About,
    recipients: &[Recipient],
    spare: Option<&Path>,
) -> Result<Entry, Error> {
    let folder = Folder::of(node);
    let refused = |e| refused(to, e);
    let _lock = lock(&to.join(LOCK), &format!("another backup is being made in {}", to.display()))?;
    for left in fs::read_dir(to).map_err(refused)?.flatten() {
        if left.file_name().to_string_lossy().starts_with(PART) {
            tracing::info!(folder = %left.path().display(), "a backup that never became whole is removed");
            remove(&left.path());
        }
    }
    for _ in 1..TRIES {
        if let Some(entry) = attempt(&folder, to, about, recipients, spare).await? {
            return Ok(entry);
        }
        tracing::warn!("rows were written between the copy and the count; once more");
    }
    let late = "this machine is too busy: rows are written before they are counted; try again later, or on another node";
    attempt(&folder, to, about, recipients, spare).await?.ok_or_else(|| Error::Other(late.to_owned()))
}

/// Whether a node's copy of the database follows the primary; false = it is the primary.
///
/// # Errors
/// When its rows are not the cluster's of now.
pub async fn follows(node: &Path) -> Result<bool, Error> {
    let (folder, begin) = (Folder::of(node), Instant::now());
    loop {
        match standing(&folder).await {
            // Its supervisor has to know at once; here a busy machine may take its time.
            Err(Error::Silent(..)) if begin.elapsed() < ANSWERS => {}
            done => return done,
        }
    }
}

async fn standing(folder: &Folder) -> Result<bool, Error> {
    let text = |text: &str| Err(Error::Other(text.to_owned()));
    if !folder.has_copy() {
        return text(
            "this node has no copy of the database; `elpis cluster status` shows which node has one",
        );
    }
    let mut sql = Sql::new(folder.socket());
    let rows = sql.ask("a look at replication", REPLICA).await?;
    let Some(row) = rows.first() else {
        let rows = sql.ask("a look at its settings", "SELECT @@read_only AS closed").await?;
        return match rows.first().is_some_and(|row| column(row, "closed") == "0") {
            true => Ok(false),
            false => text(
                "this node's copy of the database neither leads nor follows at the moment; try again later",
            ),
        };
    };
    let runs = ["Slave_IO_Running", "Slave_SQL_Running"].iter().all(|thread| column(row, thread) == "Yes");
    let behind = column(row, "Seconds_Behind_Master").parse().unwrap_or(u64::MAX);
    if runs && behind <= BEHIND {
        return Ok(true);
    }
    text(
        "this node's copy of the database does not follow the primary at the moment; wait, or run it on another node",
    )
}

/// Unix seconds.
fn now() -> i64 {
    i64::try_from(std::time::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs()).unwrap_or(0)
}

/// `None` = the counts are of another moment.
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
    let refused = |e| Error::File(format!("{} cannot be written to", to.display()), e);
    make_own(&path).map_err(refused)?;
    let mut part = Part(Some(path.clone()));
    let mut rows = connect(folder.socket()).await?;
    let mut child = copying(folder, "tmp/backup-out", Stdio::piped())?;
    let (Some(copy), Some(said)) = (child.stdout.take(), child.stderr.take()) else {
        return Err(Error::Other("mariadb-backup has no output".to_owned()));
    };
    let mut told = Told::default();
    let (written, moment) =
        tokio::join!(write(copy, path.join(DATA), recipients, spare), listen(said, &mut rows, &mut told));
    // A program whose output nobody takes says that its output broke: that is not why.
    let copied = written?;
    let log = moment?;
    let status = within("mariadb-backup did not end", child.wait()).await?;
    if !status.is_ok_and(|status| status.success()) {
        return Err(Error::Other(format!("mariadb-backup failed: {}", told.tail.join(" | "))));
    }
    let log = log.ok_or_else(|| {
        Error::Other(
            "mariadb-backup did not say when commits stand still: its version is not known here".to_owned(),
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

/// What `mariadb-backup` said.
#[derive(Default)]
struct Told {
    tail: Vec<String>,
    /// The copy's moment, and the same in Unix seconds.
    position: Option<String>,
    moment: i64,
}

/// Listens to it to its end. While no commit can end, `rows` gets its view of them; the answer is the view's moment.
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
            moment = Some(within("MariaDB did not answer", stand_still(rows)).await??);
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

/// Compresses and seals what comes into a file, and has it on the disk when it returns. The answer is what came, in bytes.
async fn write(
    mut from: ChildStdout,
    path: PathBuf,
    recipients: &[Recipient],
    spare: Option<&Path>,
) -> Result<u64, Error> {
    let (to, mut pieces) = mpsc::channel::<Vec<u8>>(WAITING);
    let (done, over) = oneshot::channel();
    let (name, recipients) = (path.display().to_string(), recipients.to_vec());
    // Not one of the runtime's threads: it would wait for a network drive that never answers again.
    std::thread::spawn(move || {
        let mut work = || -> std::io::Result<()> {
            let file = File::options().create_new(true).write(true).mode(0o600).open(&path)?;
            let seal = Seal::new(BufWriter::with_capacity(PIECE, file), &recipients)?;
            let mut packed = GzEncoder::new(seal, Compression::fast());
            while let Some(piece) = pieces.blocking_recv() {
                // An empty one is the end; without it the copy broke off.
                if piece.is_empty() {
                    let mut file = packed.finish()?.finish()?;
                    file.flush()?;
                    return file.get_ref().sync_all();
                }
                packed.write_all(&piece)?;
            }
            Err(std::io::Error::other("the copy broke off"))
        };
        let _ = done.send(work());
    });
    let (begin, mut bytes) = (Instant::now(), 0);
    loop {
        let mut piece = vec![0; PIECE];
        let read = tokio::time::timeout(LONG, from.read(&mut piece)).await;
        let read = read.map_err(|_| {
            Error::Other(format!("mariadb-backup gave nothing for {} s: it was given up", LONG.as_secs()))
        })?;
        let count = read.map_err(|e| Error::File("the copy broke off".to_owned(), e))?;
        piece.truncate(count);
        bytes += count as u64;
        if let Some((free, total)) = spare.and_then(disk::measure)
            && Room::Critical.next(free, total) >= Room::Critical
        {
            let text = "a backup for another machine is made on this node's disk first, and that has no room left: make room, or \
                        run it on another node";
            return Err(Error::Other(text.to_owned()));
        }
        let ahead = Duration::from_secs_f64(bytes as f64 / RATE).saturating_sub(begin.elapsed());
        if ahead > AHEAD {
            sleep(ahead).await;
        }
        let sent = within(&format!("{name} took nothing"), to.send(piece)).await?;
        if count == 0 || sent.is_err() {
            break;
        }
    }
    let ended = tokio::time::timeout(LONG, over).await;
    let ended = ended.map_err(|_| Error::Other(format!("the disk of {name} does not finish writing")))?;
    let ended = ended.unwrap_or_else(|_| Err(std::io::Error::other("the writing thread ended")));
    ended.map(|()| bytes).map_err(|e| {
        Error::File(
            format!("the backup cannot be written to {name}: make room there, or choose another folder"),
            e,
        )
    })
}
