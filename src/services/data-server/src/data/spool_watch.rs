//! Notices new entries in the spool with inotify, so that an idle lane rarely has to search it.

use rustix::fs::inotify::{self, CreateFlags, WatchFlags};
use std::io;
use std::path::{Path, PathBuf};
use tokio::net::unix::pipe::Receiver;

/// The spool's directories that change when an entry is added, and how they change.
const DIRECTORIES: [(&str, WatchFlags); 2] = [
    ("journal", WatchFlags::MODIFY.union(WatchFlags::DELETE)),
    ("work", WatchFlags::MODIFY.union(WatchFlags::ATTRIB)),
];
/// Size of the buffer for events, which must hold one with the longest file name.
const BUFFER_BYTES: usize = 4096;

pub(super) struct SpoolWatch {
    /// It is read like a pipe, whereas creating an `AsyncFd` is unsafe.
    inotify: Receiver,
    root: PathBuf,
}

impl SpoolWatch {
    pub(super) fn new(root: &Path) -> io::Result<SpoolWatch> {
        let inotify = inotify::init(CreateFlags::CLOEXEC | CreateFlags::NONBLOCK)?;
        Ok(SpoolWatch { inotify: Receiver::from_owned_fd_unchecked(inotify)?, root: root.to_owned() })
    }

    /// Watches the current directories, which the Tentacle server may create later. Blocks on disk I/O.
    pub(super) fn renew(&self) -> io::Result<()> {
        for (name, flags) in DIRECTORIES {
            inotify::add_watch(&self.inotify, self.root.join(name), flags)?;
        }
        Ok(())
    }

    /// Waits until the spool has changed since the last call. Cancel safe.
    pub(super) async fn changed(&self) -> io::Result<()> {
        loop {
            self.inotify.readable().await?;
            match self.inotify.try_read(&mut [0; BUFFER_BYTES]) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                read => return read.map(drop),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use elpis_tentacle::spool::{Intake, Limits, Spool};
    use std::time::Duration;
    use tokio::time::timeout;

    #[tokio::test]
    async fn notices_small_and_large_reports() {
        for bytes in [10, 4 << 20] {
            let folder = tempfile::tempdir().unwrap();
            let intake = Intake::open(Spool::open(folder.path(), Limits::default()).unwrap(), 1).unwrap();
            intake.accept("first.data", b"<a/>", 7, 10).unwrap();
            let watch = SpoolWatch::new(folder.path()).unwrap();
            watch.renew().unwrap();
            assert!(timeout(Duration::from_millis(20), watch.changed()).await.is_err());
            intake.accept("second.data", &vec![b' '; bytes], 7, 20).unwrap();
            timeout(Duration::from_secs(10), watch.changed()).await.unwrap().unwrap();
        }
    }
}
