//! Seeding: copies the primary's files to a node whose database is missing or has diverged. `mariadb-backup`
//! runs on the primary, its stream passes through the database proxies of both nodes, and the receiving node
//! unpacks it with `mbstream` and prepares it.

use crate::datadir::{Folder, as_user, finished, gate_folder, modest, user_name};
use crate::{Config, Error, disk};
use elpis_cluster::database::Room;
use elpis_node_api::{DatabaseKind, NodeId};
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{UnixListener, UnixStream};
use tokio::process::Child;
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

/// Time without data after which a transfer is aborted.
const SILENCE: Duration = Duration::from_secs(60);
/// Version of the stream format, sent as the first byte.
const VERSION: u8 = 1;
/// Last byte of a complete stream. A stream that ends without it is truncated.
const WHOLE: u8 = b'W';
/// How long to wait for a proxy that has just been started.
const GATE: Duration = Duration::from_secs(20);
/// How far a transfer may run ahead of the rate limit before sleeping. Shorter sleeps would overshoot.
const AHEAD: Duration = Duration::from_millis(20);
const PIECE: usize = 256 * 1024;
/// Disk space in bytes required in addition to the size of the old copy.
const SPARE: u64 = 64 << 20;
/// Delay after a failed attempt.
const AGAIN: Duration = Duration::from_secs(3);

/// Returns the socket on which the proxy requests a copy of this node's files.
pub(crate) fn out_socket(node: &Path, kind: DatabaseKind) -> PathBuf {
    gate_folder(node, kind).join("copy-out.sock")
}

/// Returns the socket on which the proxy delivers the primary's files.
pub(crate) fn in_socket(node: &Path, kind: DatabaseKind) -> PathBuf {
    gate_folder(node, kind).join("copy-in.sock")
}

/// Permissions of both sockets: read and write for owner and group.
pub(crate) const SHARED: u32 = 0o660;

/// Whether this node is sending a seed, and when the last transfer ended.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Given {
    pub(crate) under_way: bool,
    pub(crate) last: Option<Instant>,
}

/// Sends seeds to other nodes, one at a time.
pub(crate) async fn serve(
    config: Config,
    folder: Folder,
    given: watch::Sender<Given>,
    stop: CancellationToken,
) {
    let path = out_socket(&config.data, folder.kind());
    let _ = fs::remove_file(&path);
    let listener = match UnixListener::bind(&path).and_then(|listener| shared(&path).map(|()| listener)) {
        Ok(listener) => listener,
        Err(error) => {
            tracing::error!(%error, path = %path.display(), "cannot listen for seed requests; this node cannot seed replicas");
            return;
        }
    };
    let place = Semaphore::new(1);
    loop {
        let accepted = tokio::select! {
            () = stop.cancelled() => return,
            accepted = listener.accept() => accepted,
        };
        let Ok((stream, _)) = accepted else {
            sleep(Duration::from_millis(100)).await;
            continue;
        };
        let Ok(_place) = place.acquire().await else { return };
        let begin = Instant::now();
        given.send_modify(|given| given.under_way = true);
        let done = stop.run_until_cancelled(give(&config, &folder, stream)).await;
        given.send_replace(Given { under_way: false, last: Some(Instant::now()) });
        match done {
            Some(Ok(bytes)) => {
                tracing::info!(bytes, seconds = begin.elapsed().as_secs_f32(), "sent a copy of the database");
            }
            Some(Err(error)) => tracing::warn!(%error, "failed to send a copy of the database"),
            None => return,
        }
    }
}

/// Lets the group connect to a socket, so that the directory's permissions control access. Until then the
/// socket is more restrictive.
fn shared(path: &Path) -> std::io::Result<()> {
    fs::set_permissions(path, fs::Permissions::from_mode(SHARED))
}

/// Starts `mariadb-backup`, which streams the node's running database to its standard output. `target` is its
/// working directory, and `stderr` receives its progress log.
pub(crate) fn copying(folder: &Folder, target: &str, errors: Stdio) -> Result<Child, Error> {
    let target = folder.path(target);
    let _ = fs::remove_dir_all(&target);
    modest("mariadb-backup")?
        .args(["--no-defaults", "--backup", "--stream=mbstream"])
        .arg(format!("--target-dir={}", target.display()))
        .arg(format!("--datadir={}", folder.data().display()))
        .arg(format!("--socket={}", folder.socket().display()))
        .arg(format!("--user={}", user_name()?))
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(errors)
        .kill_on_drop(true)
        .spawn()
        .map_err(|e| Error::File("cannot start mariadb-backup".to_owned(), e))
}

async fn give(config: &Config, folder: &Folder, mut to: UnixStream) -> Result<u64, Error> {
    let errors = folder.open_log()?;
    let mut child = copying(folder, "tmp/backup", errors.into())?;
    let mut from = child
        .stdout
        .take()
        .ok_or_else(|| Error::Other("cannot capture the output of mariadb-backup".to_owned()))?;
    let broken = |e| Error::File("the database transfer was interrupted".to_owned(), e);
    to.write_all(&[VERSION]).await.map_err(broken)?;
    let (begin, mut bytes, mut piece) = (Instant::now(), 0u64, vec![0; PIECE]);
    loop {
        let count = within(from.read(&mut piece)).await?;
        if count == 0 {
            break;
        }
        within(to.write_all(&piece[..count])).await?;
        bytes += count as u64;
        // Limit the rate, so that the primary's own disk and network I/O has priority.
        let due = Duration::from_secs_f64(bytes as f64 / config.copy_bytes_per_s.max(1) as f64);
        let ahead = due.saturating_sub(begin.elapsed());
        if ahead > AHEAD {
            sleep(ahead).await;
        }
    }
    let status = child.wait().await.map_err(broken)?;
    if !status.success() {
        let log = folder.log();
        return Err(Error::Other(format!("mariadb-backup failed ({status}); see {}", log.display())));
    }
    within(to.write_all(&[WHOLE])).await?;
    within(to.shutdown()).await?;
    Ok(bytes)
}

async fn within<T>(work: impl Future<Output = std::io::Result<T>>) -> Result<T, Error> {
    match timeout(SILENCE, work).await {
        Ok(done) => done.map_err(|e| Error::File("the database transfer was interrupted".to_owned(), e)),
        Err(_) => Err(Error::Other(format!("the database transfer stalled for {} s", SILENCE.as_secs()))),
    }
}

/// A seed transfer to this node that is in progress.
#[derive(Debug)]
pub(crate) struct Copying {
    /// The node whose files are being copied.
    pub(crate) primary: NodeId,
    task: JoinHandle<Result<String, Error>>,
    outcome: Option<Result<String, Error>>,
}

impl Copying {
    /// Starts fetching the primary's files through the proxy.
    pub(crate) fn begin(folder: &Folder, primary: NodeId) -> Copying {
        let folder = folder.clone();
        Copying { primary, task: tokio::spawn(async move { fetch(&folder, primary).await }), outcome: None }
    }

    /// Takes the result, which is available once [`wait_for_seed`] has resolved.
    pub(crate) fn outcome(&mut self) -> Option<Result<String, Error>> {
        self.outcome.take()
    }
}

impl Drop for Copying {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Resolves when the current transfer ends. Never resolves if there is none.
pub(crate) async fn ended(copying: &mut Option<Copying>) {
    let Some(copying) = copying else { return std::future::pending().await };
    let done = (&mut copying.task).await;
    copying.outcome =
        Some(done.unwrap_or_else(|error| Err(Error::Other(format!("the task was aborted: {error}")))));
}

async fn fetch(folder: &Folder, primary: NodeId) -> Result<String, Error> {
    let fetched = fetch_once(folder, primary).await;
    if fetched.is_err() {
        // Remove the partial copy, which may be what filled the disk.
        let half = folder.path("new");
        let removed = blocking(move || {
            let gone = !half.exists() || fs::remove_dir_all(&half).is_ok();
            if gone { Ok(()) } else { Err(Error::Other(format!("cannot remove {}", half.display()))) }
        });
        if let Err(error) = removed.await {
            tracing::warn!(%error, "failed to remove a partial copy of the database");
        }
        // Delay the result, because the next attempt starts as soon as this failure is reported.
        sleep(AGAIN).await;
    }
    fetched
}

async fn fetch_once(folder: &Folder, primary: NodeId) -> Result<String, Error> {
    folder.make()?;
    let begin = Instant::now();
    let new = folder.path("new");
    let empty = new.clone();
    let there = folder.clone();
    blocking(move || {
        let _ = fs::remove_dir_all(&empty);
        make_room(&there)?;
        fs::create_dir(&empty).map_err(|e| Error::File(format!("cannot create {}", empty.display()), e))
    })
    .await?;
    let gate = folder.copy_in_socket();
    let no_gate = |e| Error::File("cannot connect to this node's database proxy".to_owned(), e);
    // The proxy may have just been started, or may be waiting for its peer.
    let mut from = loop {
        match UnixStream::connect(&gate).await {
            Ok(stream) => break stream,
            Err(error) if begin.elapsed() > GATE => return Err(no_gate(error)),
            Err(_) => sleep(Duration::from_millis(100)).await,
        }
    };
    let mut version = [0];
    within(from.read_exact(&mut version)).await?;
    if version != [VERSION] {
        return Err(Error::Other(format!(
            "the transfer has format version {}, but this version of Elpis supports only {VERSION}",
            version[0]
        )));
    }
    let mut child = modest("mbstream")?
        .args(["-x", "-C"])
        .arg(&new)
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(folder.open_log()?)
        .kill_on_drop(true)
        .spawn()
        .map_err(|e| Error::File("cannot start mbstream".to_owned(), e))?;
    let mut to =
        child.stdin.take().ok_or_else(|| Error::Other("cannot open the input of mbstream".to_owned()))?;
    let (mut bytes, mut piece, mut held) = (0u64, vec![0; PIECE], 0);
    loop {
        let count = within(from.read(&mut piece[held..])).await?;
        if count == 0 {
            break;
        }
        // The stream's last byte is the end marker and must not reach `mbstream`. Always hold back one byte
        // until more data arrives.
        let end = held + count - 1;
        within(to.write_all(&piece[..end])).await?;
        (piece[0], held) = (piece[end], 1);
        bytes += count as u64;
    }
    drop(to);
    let status = child.wait().await.map_err(|e| Error::File("mbstream".to_owned(), e))?;
    if held == 0 || piece[0] != WHOLE {
        return Err(Error::Other(format!(
            "node {primary} ended the transfer after {bytes} bytes; see that node's log for the reason"
        )));
    }
    if !status.success() {
        return Err(Error::Other(format!("mbstream failed ({status}); see {}", folder.log().display())));
    }
    let fetched = begin.elapsed();
    let mut prepare = modest("mariadb-backup")?;
    prepare
        .args(["--no-defaults", "--prepare"])
        .arg(format!("--target-dir={}", new.display()))
        .args(as_user());
    finished("mariadb-backup --prepare", &mut prepare).await?;
    let position = position(&new)?;
    fs::write(new.join(POSITION), &position)
        .map_err(|e| Error::File("cannot save the GTID position of the copy".to_owned(), e))?;
    let (there, ready) = (folder.clone(), new.clone());
    blocking(move || there.replace(&ready)).await?;
    let mib = bytes / (1 << 20);
    Ok(format!(
        "copied {mib} MiB from node {primary} in {:.1} s and prepared the copy in {:.1} s; position \
         {position}",
        fetched.as_secs_f32(),
        (begin.elapsed() - fetched).as_secs_f32()
    ))
}

/// Makes disk space available for a seed. If both copies do not fit, the old one is deleted first. It is
/// unusable, or no rebuild would have been requested. If there is still too little space, this fails before
/// the primary is contacted.
fn make_room(folder: &Folder) -> Result<(), Error> {
    let (place, data) = (folder.path(""), folder.data());
    let _ = fs::remove_dir_all(folder.path("old"));
    let measure = || disk::measure(&place).unwrap_or((u64::MAX, 0));
    let old = disk::size(&data);
    if measure().0 < old.saturating_add(SPARE) && data.exists() {
        tracing::warn!(
            mib = old >> 20,
            "not enough disk space for two copies of the database; deleting the unusable copy first"
        );
        fs::remove_dir_all(&data).map_err(|e| Error::File(format!("cannot remove {}", data.display()), e))?;
    }
    let (free, total) = measure();
    if Room::Critical.next(free, total) < Room::Critical {
        return disk::try_out(&place);
    }
    Err(Error::Other(format!(
        "not enough disk space for a copy of the database ({} MiB free); it will be fetched once space \
         is available: delete unneeded files, or give the node a larger disk",
        free >> 20
    )))
}

/// Runs `work` on a blocking thread. Deleting a large copy is slow, and leases must be renewed in the
/// meantime.
async fn blocking(work: impl FnOnce() -> Result<(), Error> + Send + 'static) -> Result<(), Error> {
    let done = tokio::task::spawn_blocking(work).await;
    done.unwrap_or_else(|error| Err(Error::Other(format!("the task was aborted: {error}"))))
}

/// File that stores the GTID position of a new copy until its server has applied that position.
pub(crate) const POSITION: &str = "elpis.position";

fn info(copy: &Path) -> Result<String, Error> {
    let path = copy.join("xtrabackup_binlog_info");
    fs::read_to_string(&path).map_err(|e| Error::File(format!("cannot read {}", path.display()), e))
}

/// Returns the binary log position of a copy as `file:offset`.
pub(crate) fn moment(copy: &Path) -> Result<String, Error> {
    Ok(info(copy)?.split_whitespace().take(2).collect::<Vec<_>>().join(":"))
}

/// Returns the GTID position of a copy.
pub(crate) fn position(copy: &Path) -> Result<String, Error> {
    let text = info(copy)?;
    let gtid = text.split_whitespace().nth(2).unwrap_or_default().to_owned();
    let plain = |c: char| c.is_ascii_digit() || matches!(c, '-' | ',');
    if gtid.is_empty() || !gtid.chars().all(plain) {
        return Err(Error::Other(format!("the copy has no valid GTID position: {:?}", text.trim())));
    }
    Ok(gtid)
}
