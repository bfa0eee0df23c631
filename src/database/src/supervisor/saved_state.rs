//! State that a restarted node daemon needs about a server that kept running: which node the server
//! replicates from and through which proxy port (MariaDB only knows the port), and whether it still has every
//! transaction that it acknowledged.

use crate::Error;
use crate::datadir::Folder;
use elpis_cluster::database::Memory;
use elpis_node_api::NodeId;
use std::fs;
use std::path::PathBuf;

/// The replication source and proxy port, stored in the database directory so that they survive a restart of
/// the node daemon.
#[derive(Debug)]
pub(super) struct Source {
    file: PathBuf,
    held: Option<(NodeId, u16)>,
}

impl Source {
    pub(super) fn read(folder: &Folder) -> Source {
        let file = folder.path("source");
        let read = || {
            let text = fs::read_to_string(&file).ok()?;
            let mut words = text.split_ascii_whitespace();
            Some((words.next()?.parse().ok()?, words.next()?.parse().ok()?))
        };
        let held = read();
        Source { file, held }
    }

    pub(super) fn node(&self) -> Option<NodeId> {
        self.held.map(|held| held.0)
    }

    pub(super) fn port(&self) -> u16 {
        self.held.map_or(0, |held| held.1)
    }

    /// Sets and saves the source. Call this before configuring the server: if the server does not have the
    /// saved source yet, the source is configured again.
    pub(super) fn set(&mut self, held: Option<(NodeId, u16)>) -> Result<(), Error> {
        self.held = held;
        let text = held.map(|(node, port)| format!("{node} {port}\n")).unwrap_or_default();
        fs::write(&self.file, text)
            .map_err(|e| Error::File(format!("cannot write {}", self.file.display()), e))
    }
}

/// Returns the kernel's boot ID, which changes on every boot. If it is unavailable, saved state is never
/// trusted.
fn boot_id() -> String {
    let text = fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default();
    text.trim().to_owned()
}

/// The persisted part of the supervisor's memory, which describes the server rather than the supervisor: the
/// instance, how often replication was started, and whether the server has everything it acknowledged. It is
/// written before the corresponding action is executed, and ignored if the instance no longer exists.
#[derive(Debug)]
pub(super) struct Kept {
    file: PathBuf,
    last: (u64, u64, bool),
}

impl Kept {
    pub(super) fn new(folder: &Folder) -> Kept {
        let Memory { instance, follows, whole, .. } = Kept::read(folder);
        Kept { file: folder.path("whole"), last: (instance, follows, whole) }
    }

    pub(super) fn read(folder: &Folder) -> Memory {
        let read = || {
            let text = fs::read_to_string(folder.path("whole")).ok()?;
            let mut words = text.split_ascii_whitespace();
            // After a reboot, a different process may have the same start time.
            if words.next()? != boot_id() {
                return None;
            }
            let mut number = || words.next()?.parse::<u64>().ok();
            let (instance, follows, whole) = (number()?, number()?, number()? == 1);
            Some(Memory { instance, follows, whole, ..Memory::default() })
        };
        read().unwrap_or_default()
    }

    pub(super) fn keep(&mut self, memory: &Memory) {
        let now = (memory.instance, memory.follows, memory.whole);
        if now == self.last {
            return;
        }
        let text = format!("{} {} {} {}\n", boot_id(), now.0, now.1, u8::from(now.2));
        match fs::write(&self.file, text) {
            Ok(()) => self.last = now,
            // Delete the outdated file so that it is not trusted after a restart.
            Err(error) => {
                let _ = fs::remove_file(&self.file);
                tracing::warn!(%error, file = %self.file.display(), "failed to save the server state");
            }
        }
    }
}
