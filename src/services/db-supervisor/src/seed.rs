//! Seeding: copies the primary's files to a node whose database is missing or has diverged. `mariadb-backup`
//! runs on the primary, its stream passes through the database proxies of both nodes, and the receiving node
//! unpacks it with `mbstream` and prepares it.

use crate::datadir::{DatabaseDir, proxy_dir, run_as_root_args, run_to_completion, user_name};
use crate::installation::Installation;
use crate::sql::AdminConnection;
use crate::{Config, Error, disk, pages, series};
use elpis_cluster::database::DiskLevel;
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
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// Version of the stream format, sent as the first byte.
const STREAM_VERSION: u8 = 1;
/// Last byte of a complete stream. A stream that ends without it is truncated.
const END_MARKER: u8 = b'W';
/// How long to wait for a proxy that has just been started.
const PROXY_CONNECT_TIMEOUT: Duration = Duration::from_secs(20);
/// How far a transfer may run ahead of the rate limit before sleeping. Shorter sleeps would overshoot.
const MIN_THROTTLE_SLEEP: Duration = Duration::from_millis(20);
const CHUNK_SIZE: usize = 256 * 1024;
/// Disk space in bytes required in addition to the size of the old copy.
const EXTRA_SPACE_BYTES: u64 = 64 << 20;
/// Delay after a failed attempt.
const RETRY_DELAY: Duration = Duration::from_secs(3);

/// Returns the socket on which the proxy requests a copy of this node's files.
pub(crate) fn out_socket(node: &Path, kind: DatabaseKind) -> PathBuf {
    proxy_dir(node, kind).join("copy-out.sock")
}

/// Returns the socket on which the proxy delivers the primary's files.
pub(crate) fn in_socket(node: &Path, kind: DatabaseKind) -> PathBuf {
    proxy_dir(node, kind).join("copy-in.sock")
}

/// Permissions of both sockets: read and write for owner and group.
pub(crate) const SOCKET_MODE: u32 = 0o660;

/// Whether this node is sending a seed, and when the last transfer ended.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct SeedActivity {
    pub(crate) in_progress: bool,
    pub(crate) last_ended: Option<Instant>,
}

/// Sends seeds to other nodes, one at a time.
pub(crate) async fn serve(
    config: Config,
    folder: DatabaseDir,
    activity: watch::Sender<SeedActivity>,
    stop: CancellationToken,
) {
    let path = out_socket(&config.data, folder.kind());
    let _ = fs::remove_file(&path);
    let listener = match UnixListener::bind(&path)
        .and_then(|listener| set_socket_mode(&path).map(|()| listener))
    {
        Ok(listener) => listener,
        Err(error) => {
            tracing::error!(%error, path = %path.display(), "cannot listen for seed requests; this node cannot seed replicas");
            return;
        }
    };
    let semaphore = Semaphore::new(1);
    loop {
        let accepted = tokio::select! {
            () = stop.cancelled() => return,
            accepted = listener.accept() => accepted,
        };
        let Ok((stream, _)) = accepted else {
            sleep(Duration::from_millis(100)).await;
            continue;
        };
        let Ok(_permit) = semaphore.acquire().await else { return };
        let begin = Instant::now();
        activity.send_modify(|activity| activity.in_progress = true);
        let done = stop.run_until_cancelled(send_seed(&config, &folder, stream)).await;
        activity.send_replace(SeedActivity { in_progress: false, last_ended: Some(Instant::now()) });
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
fn set_socket_mode(path: &Path) -> std::io::Result<()> {
    fs::set_permissions(path, fs::Permissions::from_mode(SOCKET_MODE))
}

/// Starts `mariadb-backup`, which streams the node's running database to its standard output. `target` is its
/// working directory, and `stderr` receives its progress log.
pub(crate) async fn spawn_mariadb_backup(
    folder: &DatabaseDir,
    target: &str,
    stderr: Stdio,
) -> Result<Child, Error> {
    let target = folder.path(target);
    let _ = fs::remove_dir_all(&target);
    let mariadb = folder.installation().await?;
    mariadb
        .low_priority_command("mariadb-backup")?
        .args(["--no-defaults", "--backup", "--skip-ssl", "--stream=mbstream"])
        .arg(format!("--target-dir={}", target.display()))
        .arg(format!("--datadir={}", folder.data_dir().display()))
        .arg(format!("--socket={}", folder.socket().display()))
        .arg(format!("--user={}", user_name()?))
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(stderr)
        .kill_on_drop(true)
        .spawn()
        .map_err(|e| Error::File("cannot start mariadb-backup".to_owned(), e))
}

async fn send_seed(config: &Config, folder: &DatabaseDir, mut to: UnixStream) -> Result<u64, Error> {
    // A replica's position is searched from the start of its file, which may have the damage that the copy is to bypass.
    AdminConnection::new(folder.socket())
        .execute("starting a new binary log", "FLUSH LOCAL BINARY LOGS")
        .await?;
    let stderr = folder.open_log()?;
    let mut child = spawn_mariadb_backup(folder, "tmp/backup", stderr.into()).await?;
    let mut from = child
        .stdout
        .take()
        .ok_or_else(|| Error::Other("cannot capture the output of mariadb-backup".to_owned()))?;
    let interrupted = |e| Error::File("the database transfer was interrupted".to_owned(), e);
    to.write_all(&[STREAM_VERSION]).await.map_err(interrupted)?;
    let (begin, mut bytes, mut chunk) = (Instant::now(), 0u64, vec![0; CHUNK_SIZE]);
    loop {
        let count = with_timeout(from.read(&mut chunk)).await?;
        if count == 0 {
            break;
        }
        with_timeout(to.write_all(&chunk[..count])).await?;
        bytes += count as u64;
        // Limit the rate, so that the primary's own disk and network I/O has priority.
        let due = Duration::from_secs_f64(bytes as f64 / config.copy_bytes_per_s.max(1) as f64);
        let ahead = due.saturating_sub(begin.elapsed());
        if ahead > MIN_THROTTLE_SLEEP {
            sleep(ahead).await;
        }
    }
    let status = child.wait().await.map_err(interrupted)?;
    if !status.success() {
        let log = folder.log_file();
        return Err(Error::Other(format!("mariadb-backup failed ({status}); see {}", log.display())));
    }
    with_timeout(to.write_all(&[END_MARKER])).await?;
    with_timeout(to.shutdown()).await?;
    Ok(bytes)
}

async fn with_timeout<T>(work: impl Future<Output = std::io::Result<T>>) -> Result<T, Error> {
    match timeout(IDLE_TIMEOUT, work).await {
        Ok(done) => done.map_err(|e| Error::File("the database transfer was interrupted".to_owned(), e)),
        Err(_) => {
            Err(Error::Other(format!("the database transfer stalled for {} s", IDLE_TIMEOUT.as_secs())))
        }
    }
}

/// A seed transfer to this node that is in progress.
#[derive(Debug)]
pub(crate) struct SeedTransfer {
    /// The node whose files are being copied.
    pub(crate) primary: NodeId,
    task: JoinHandle<Result<String, Error>>,
    outcome: Option<Result<String, Error>>,
}

impl SeedTransfer {
    /// Starts fetching the primary's files through the proxy.
    pub(crate) fn start(folder: &DatabaseDir, primary: NodeId) -> SeedTransfer {
        let folder = folder.clone();
        SeedTransfer {
            primary,
            task: tokio::spawn(async move { fetch(&folder, primary).await }),
            outcome: None,
        }
    }

    /// Takes the result, which is available once [`wait_for_seed`] has resolved.
    pub(crate) fn outcome(&mut self) -> Option<Result<String, Error>> {
        self.outcome.take()
    }
}

impl Drop for SeedTransfer {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Resolves when the current transfer ends. Never resolves if there is none.
pub(crate) async fn wait_for_seed(transfer: &mut Option<SeedTransfer>) {
    let Some(transfer) = transfer else { return std::future::pending().await };
    let done = (&mut transfer.task).await;
    transfer.outcome =
        Some(done.unwrap_or_else(|error| Err(Error::Other(format!("the task was aborted: {error}")))));
}

async fn fetch(folder: &DatabaseDir, primary: NodeId) -> Result<String, Error> {
    let fetched = fetch_once(folder, primary).await;
    if fetched.is_err() {
        // Remove the partial copy, which may be what filled the disk.
        let partial = folder.path("new");
        let removed = run_blocking(move || {
            let gone = !partial.exists() || fs::remove_dir_all(&partial).is_ok();
            if gone { Ok(()) } else { Err(Error::Other(format!("cannot remove {}", partial.display()))) }
        });
        if let Err(error) = removed.await {
            tracing::warn!(%error, "failed to remove a partial copy of the database");
        }
        // Delay the result, because the next attempt starts as soon as this failure is reported.
        sleep(RETRY_DELAY).await;
    }
    fetched
}

async fn fetch_once(folder: &DatabaseDir, primary: NodeId) -> Result<String, Error> {
    folder.create_dirs()?;
    let begin = Instant::now();
    let new = folder.path("new");
    let empty = new.clone();
    let dir = folder.clone();
    run_blocking(move || {
        let _ = fs::remove_dir_all(&empty);
        free_disk_space(&dir)?;
        fs::create_dir(&empty).map_err(|e| Error::File(format!("cannot create {}", empty.display()), e))
    })
    .await?;
    let proxy_socket = folder.seed_in_socket();
    let proxy_error = |e| Error::File("cannot connect to this node's database proxy".to_owned(), e);
    // The proxy may have just been started, or may be waiting for its peer.
    let mut from = loop {
        match UnixStream::connect(&proxy_socket).await {
            Ok(stream) => break stream,
            Err(error) if begin.elapsed() > PROXY_CONNECT_TIMEOUT => return Err(proxy_error(error)),
            Err(_) => sleep(Duration::from_millis(100)).await,
        }
    };
    let mut version = [0];
    let first_byte =
        timeout(IDLE_TIMEOUT, from.read_exact(&mut version)).await.map_err(|_| Error::SeedNotStarted)?;
    first_byte.map_err(|e| Error::File("the database transfer was interrupted".to_owned(), e))?;
    if version != [STREAM_VERSION] {
        return Err(Error::Other(format!(
            "the transfer has format version {}, but this version of Elpis supports only {STREAM_VERSION}",
            version[0]
        )));
    }
    // The series is known only once the copy is unpacked. All series have the same stream format.
    let newest = Installation::newest().await?;
    let mut child = newest
        .low_priority_command("mbstream")?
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
    let (mut bytes, mut chunk, mut buffered) = (0u64, vec![0; CHUNK_SIZE], 0);
    loop {
        let count = with_timeout(from.read(&mut chunk[buffered..])).await?;
        if count == 0 {
            break;
        }
        // The stream's last byte is the end marker and must not reach `mbstream`. Always hold back one byte
        // until more data arrives.
        let end = buffered + count - 1;
        with_timeout(to.write_all(&chunk[..end])).await?;
        (chunk[0], buffered) = (chunk[end], 1);
        bytes += count as u64;
    }
    drop(to);
    let status = child.wait().await.map_err(|e| Error::File("mbstream".to_owned(), e))?;
    if buffered == 0 || chunk[0] != END_MARKER {
        return Err(Error::Other(format!(
            "node {primary} ended the transfer after {bytes} bytes; see that node's log for the reason"
        )));
    }
    if !status.success() {
        return Err(Error::Other(format!("mbstream failed ({status}); see {}", folder.log_file().display())));
    }
    let fetched = begin.elapsed();
    let mariadb = Installation::for_series(series::of_copy(&new)?).await?;
    let mut prepare = mariadb.low_priority_command("mariadb-backup")?;
    prepare
        .args(["--no-defaults", "--prepare"])
        .arg(format!("--target-dir={}", new.display()))
        .args(run_as_root_args());
    run_to_completion("mariadb-backup --prepare", &mut prepare).await?;
    // A prepared copy has no unwritten pages, so every suspect is damaged.
    let mut empty = pages::Suspects::new();
    let damage = pages::find_damage(&new, u64::MAX, &mut empty).await?;
    if let Some(damage) = damage.or_else(|| pages::describe_first(&empty)) {
        return Err(Error::Other(format!("the new copy is damaged ({damage}); check this node's disk")));
    }
    let position = gtid_position(&new)?;
    fs::write(new.join(POSITION_FILE), &position)
        .map_err(|e| Error::File("cannot save the GTID position of the copy".to_owned(), e))?;
    let (dir, ready) = (folder.clone(), new.clone());
    run_blocking(move || dir.replace(&ready)).await?;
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
fn free_disk_space(folder: &DatabaseDir) -> Result<(), Error> {
    let (base, data) = (folder.path(""), folder.data_dir());
    let _ = fs::remove_dir_all(folder.path("old"));
    // Unknown free space must neither delete the old copy nor prevent the new one.
    let measure = || disk::measure(&base).unwrap_or((u64::MAX, 0));
    let old = disk::disk_usage(&data);
    if measure().0 < old.saturating_add(EXTRA_SPACE_BYTES) && data.exists() {
        tracing::warn!(
            mib = old >> 20,
            "not enough disk space for two copies of the database; deleting the unusable copy first"
        );
        fs::remove_dir_all(&data).map_err(|e| Error::File(format!("cannot remove {}", data.display()), e))?;
    }
    let (free, total) = measure();
    if DiskLevel::Critical.next(free, total) < DiskLevel::Critical {
        return disk::test_write(&base);
    }
    Err(Error::Other(format!(
        "not enough disk space for a copy of the database ({} MiB free); it will be fetched once space \
         is available: delete unneeded files, or give the node a larger disk",
        free >> 20
    )))
}

/// Runs `work` on a blocking thread. Deleting a large copy is slow, and leases must be renewed in the
/// meantime.
async fn run_blocking(work: impl FnOnce() -> Result<(), Error> + Send + 'static) -> Result<(), Error> {
    let done = tokio::task::spawn_blocking(work).await;
    done.unwrap_or_else(|error| Err(Error::Other(format!("the task was aborted: {error}"))))
}

/// File that stores the GTID position of a new copy until its server has applied that position.
pub(crate) const POSITION_FILE: &str = "elpis.position";

fn read_binlog_info(copy: &Path) -> Result<String, Error> {
    let old_name = copy.join("xtrabackup_binlog_info");
    let path = if old_name.exists() { old_name } else { copy.join("mariadb_backup_binlog_info") };
    fs::read_to_string(&path).map_err(|e| Error::File(format!("cannot read {}", path.display()), e))
}

/// Returns the binary log position of a copy as `file:offset`.
pub(crate) fn binlog_position(copy: &Path) -> Result<String, Error> {
    Ok(read_binlog_info(copy)?.split_whitespace().take(2).collect::<Vec<_>>().join(":"))
}

/// Returns the GTID position of a copy.
pub(crate) fn gtid_position(copy: &Path) -> Result<String, Error> {
    let text = read_binlog_info(copy)?;
    let gtid = text.split_whitespace().nth(2).unwrap_or_default().to_owned();
    let is_allowed = |c: char| c.is_ascii_digit() || matches!(c, '-' | ',');
    if gtid.is_empty() || !gtid.chars().all(is_allowed) {
        return Err(Error::Other(format!("the copy has no valid GTID position: {:?}", text.trim())));
    }
    Ok(gtid)
}
