//! Backups of the cluster database. A backup is an encrypted physical copy of one node's database files,
//! stored in its own subdirectory of a local or remote [`Destination`].
//!
//! ```text
//! mariadb-backup ─► gzip ─► age ─► DIR/ID/data.age      row counts and checksums of the same snapshot ─► DIR/ID/manifest.json
//!                                       │                                                                        │ compared
//!                                       └─► scratch server in a temporary directory ─► row counts and checksums ─┘
//! ```
//!
//! Transactions committed after a backup are extracted from the binary logs and stored next to it as segments
//! ([`archive_binlogs`]). A restore replays them.
//!
//! A backup is written under a temporary name that listings ignore, and renamed once it is complete and
//! synced to disk. A backup for a remote destination is first staged on the node's own disk, so that a slow
//! link cannot prolong the database locks. The manifest is uploaded last, and a backup without a manifest is
//! considered incomplete.

mod age;
mod bech32;
mod binlog;
mod binlog_archive;
mod catalog;
mod chain;
mod checksums;
mod create;
mod destination;
#[cfg(test)]
#[path = "../../console/tests/console/support/free_port.rs"]
mod free_port;
#[cfg(test)]
mod minio;
mod pause;
mod remote;
mod replay;
mod restore;
mod retention;
mod s3;
mod sftp;
#[cfg(test)]
mod sshd;
mod verify;

pub use age::{Recipient, Secret};
pub use binlog_archive::{Saved, save};
pub use catalog::{Entry, Manifest, Table, discard, list, named, tidy};
pub use chain::{Chain, Gtid, Piece};
pub use create::{About, clear, follows, make, try_out};
pub use destination::Place;
pub use pause::Paused;
pub use remote::Access;
pub use replay::Until;
pub(crate) use restore::take;
pub use restore::{Present, access, outbound, present, put_down, ready, recipient, restore, time_zone};
pub use verify::verify;

use crate::{Error, disk};
use elpis_cluster::database::Room;
use nix::errno::Errno;
use nix::fcntl::{Flock, FlockArg};
use std::fs::File;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::time::Duration;
use tokio::time::timeout;

/// Time without progress after which a stream is aborted.
const SILENCE: Duration = Duration::from_secs(60);
/// Idle timeout for programs that may wait for a server lock, and for flushing writes to disk.
const LONG: Duration = Duration::from_secs(600);
/// Maximum number of chunks queued between a child process and a file.
const WAITING: usize = 16;
const PIECE: usize = 256 * 1024;

async fn within<T>(what: &str, work: impl Future<Output = T>) -> Result<T, Error> {
    let late = |_| Error::Other(format!("{what} within {} s; giving up", SILENCE.as_secs()));
    timeout(SILENCE, work).await.map_err(late)
}

/// Takes an exclusive lock on a file without blocking. If another process holds the lock, the error starts
/// with `busy_message`.
fn lock(path: &Path, busy: &str) -> Result<Flock<File>, Error> {
    let failed = |e| Error::File(format!("cannot lock {}", path.display()), e);
    let file =
        File::options().create(true).write(true).truncate(false).mode(0o600).open(path).map_err(failed)?;
    Flock::lock(file, FlockArg::LockExclusiveNonblock).map_err(|(_, error)| match error {
        Errno::EWOULDBLOCK => Error::Other(format!("{busy}; wait for it to finish")),
        error => failed(error.into()),
    })
}

/// Fails if free space is critically low on the database disk on which `file` is to be created.
fn has_room(file: &Path) -> Result<(), Error> {
    match file.parent().and_then(disk::measure) {
        Some((free, total)) if Room::Critical.next(free, total) >= Room::Critical => Err(Error::Other(
            format!("the node's disk is almost full ({} MiB free); free up disk space", free >> 20),
        )),
        _ => Ok(()),
    }
}

/// Removes a directory tree. Waits for at most 30 s, because an unavailable network drive may block forever.
fn remove(folder: &Path) {
    let (done, over) = std::sync::mpsc::channel();
    let gone = folder.to_owned();
    std::thread::spawn(move || {
        let _ = std::fs::remove_dir_all(gone);
        let _ = done.send(());
    });
    if over.recv_timeout(Duration::from_secs(30)).is_err() {
        tracing::warn!(folder = %folder.display(), "timed out waiting for the directory to be removed");
    }
}
