//! State that a restarted node daemon needs about a server that kept running: which node the server
//! replicates from and through which proxy port (MariaDB only knows the port), and whether it still has every
//! transaction that it acknowledged.

use crate::Error;
use crate::datadir::DatabaseDir;
use elpis_cluster::database::SupervisorState;
use elpis_node_api::NodeId;
use std::fs;
use std::path::PathBuf;

/// The replication source and proxy port, stored in the database directory so that they survive a restart of
/// the node daemon.
#[derive(Debug)]
pub(super) struct SavedSource {
    file: PathBuf,
    value: Option<(NodeId, u16)>,
}

impl SavedSource {
    pub(super) fn load(folder: &DatabaseDir) -> SavedSource {
        let file = folder.path("source");
        let read = || {
            let text = fs::read_to_string(&file).ok()?;
            let mut fields = text.split_ascii_whitespace();
            Some((fields.next()?.parse().ok()?, fields.next()?.parse().ok()?))
        };
        let value = read();
        SavedSource { file, value }
    }

    pub(super) fn node(&self) -> Option<NodeId> {
        self.value.map(|value| value.0)
    }

    pub(super) fn port(&self) -> u16 {
        self.value.map_or(0, |value| value.1)
    }

    /// Sets and saves the source. Call this before configuring the server: if the server does not have the
    /// saved source yet, the source is configured again.
    pub(super) fn set(&mut self, value: Option<(NodeId, u16)>) -> Result<(), Error> {
        self.value = value;
        let text = value.map(|(node, port)| format!("{node} {port}\n")).unwrap_or_default();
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

/// The persisted part of the database supervisor's memory, which describes the server rather than the
/// supervisor: the instance, how often replication was started, and whether the server has everything it
/// acknowledged. It is written before the corresponding action is executed, and ignored if the instance no
/// longer exists.
#[derive(Debug)]
pub(super) struct SavedState {
    file: PathBuf,
    last_saved: (u64, u64, bool),
}

impl SavedState {
    pub(super) fn new(folder: &DatabaseDir) -> SavedState {
        let SupervisorState { instance, follow_count: follows, complete: whole, .. } =
            SavedState::load(folder);
        SavedState { file: folder.path("whole"), last_saved: (instance, follows, whole) }
    }

    pub(super) fn load(folder: &DatabaseDir) -> SupervisorState {
        let read = || {
            let text = fs::read_to_string(folder.path("whole")).ok()?;
            let mut fields = text.split_ascii_whitespace();
            // After a reboot, a different process may have the same start time.
            if fields.next()? != boot_id() {
                return None;
            }
            let mut number = || fields.next()?.parse::<u64>().ok();
            let (instance, follows, whole) = (number()?, number()?, number()? == 1);
            Some(SupervisorState {
                instance,
                follow_count: follows,
                complete: whole,
                ..SupervisorState::default()
            })
        };
        read().unwrap_or_default()
    }

    pub(super) fn save(&mut self, memory: &SupervisorState) {
        let current = (memory.instance, memory.follow_count, memory.complete);
        if current == self.last_saved {
            return;
        }
        let text = format!("{} {} {} {}\n", boot_id(), current.0, current.1, u8::from(current.2));
        match fs::write(&self.file, text) {
            Ok(()) => self.last_saved = current,
            // Delete the outdated file so that it is not trusted after a restart.
            Err(error) => {
                let _ = fs::remove_file(&self.file);
                tracing::warn!(%error, file = %self.file.display(), "failed to save the server state");
            }
        }
    }
}
