//! Queue mode: the program that runs the server stores the reports. There are no other files.

use crate::agent_files::UploadChecksums;
use crate::connection::{Peer, Storage};
use crate::files::FileStore;
use crate::protocol::ActionResult;
use tokio::sync::{mpsc, oneshot};

const REPORTS_ONLY: ActionResult = ActionResult::Rejected("only data files are taken");

/// A report whose sender waits until it is stored.
#[derive(Debug)]
pub struct QueuedReport {
    /// The file's name.
    pub name: String,
    /// The file's content.
    pub content: Vec<u8>,
    /// Confirms that it is on disk. If this is dropped, the sender keeps the report.
    pub stored: oneshot::Sender<()>,
}

pub(super) struct QueueStorage<'a> {
    pub(super) reports: &'a mpsc::Sender<QueuedReport>,
    pub(super) checksums: &'a UploadChecksums,
}

impl Storage for QueueStorage<'_> {
    async fn offer(&self, name: String, _: u64) -> ActionResult {
        if super::is_report(&name) { ActionResult::Accepted } else { REPORTS_ONLY }
    }

    async fn store(&self, name: String, content: Vec<u8>, _: &Peer) -> ActionResult {
        if !super::is_report(&name) {
            return REPORTS_ONLY;
        }
        let (stored, confirmation) = oneshot::channel();
        if self.reports.send(QueuedReport { name, content, stored }).await.is_ok()
            && confirmation.await.is_ok()
        {
            ActionResult::Accepted
        } else {
            ActionResult::Rejected("no room on the server")
        }
    }

    fn files(&self) -> Option<&FileStore> {
        None
    }

    fn agent_checksums(&self) -> Option<&UploadChecksums> {
        Some(self.checksums)
    }
}
