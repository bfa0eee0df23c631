//! The storage behind the cluster's Tentacle port: reports go into the spool, uploaded configurations wait for the
//! console, and downloads come from the published files.

use super::{ConfigUpload, Shared};
use crate::agent_files::{FileKind, UploadChecksums, check_upload_size, classify};
use crate::connection::{Peer, Storage};
use crate::files::FileStore;
use crate::protocol::ActionResult;
use crate::spool::SpoolError;

const REPORTS_ONLY: ActionResult = ActionResult::Rejected("only data files are taken");

impl Shared {
    /// Decides whether to receive a file that is not a report.
    fn check_upload(&self, name: &str, size: u64) -> ActionResult {
        match classify(name).filter(|_| self.config.uploads_socket.is_some()) {
            Some((FileKind::Config | FileKind::ConfigChecksum, _)) => check_upload_size(size),
            _ => REPORTS_ONLY,
        }
    }

    fn store_upload(&self, name: &str, content: Vec<u8>, peer: &Peer) -> ActionResult {
        match (self.check_upload(name, content.len() as u64), classify(name)) {
            (ActionResult::Accepted, Some((FileKind::Config, name_hash))) => self.uploads.add(ConfigUpload {
                name_hash: name_hash.to_owned(),
                source: peer.address,
                content,
            }),
            // A checksum is discarded, because it follows from the configuration.
            (result, _) => result,
        }
    }
}

impl Storage for Shared {
    async fn offer(&self, name: String, size: u64) -> ActionResult {
        match (self.shard_of)(&name) {
            // Duplicate reports are detected by content, after the upload.
            Some(_) => ActionResult::Accepted,
            None => self.check_upload(&name, size),
        }
    }

    async fn store(&self, name: String, content: Vec<u8>, peer: &Peer) -> ActionResult {
        let bytes = content.len();
        let Some(shard) = (self.shard_of)(&name) else { return self.store_upload(&name, content, peer) };
        match self.replicator.accept(name.clone(), content, shard, (self.cluster.now_ms)()).await {
            Ok(replicated) => {
                tracing::debug!(name, bytes, shard, second_copy = replicated, "file accepted");
                ActionResult::Accepted
            }
            Err(error) => {
                tracing::warn!(name, bytes, %error, "file rejected");
                match error {
                    SpoolError::Exists(_) => ActionResult::Rejected("file already exists"),
                    SpoolError::Full(_) => ActionResult::Rejected("no room on the server"),
                    _ => ActionResult::Rejected("file could not be written"),
                }
            }
        }
    }

    fn files(&self) -> Option<&FileStore> {
        self.files.as_ref()
    }

    fn agent_checksums(&self) -> Option<&UploadChecksums> {
        Some(&self.uploads.checksums)
    }
}
