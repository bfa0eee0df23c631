//! What a collection point offers to its agents if it can tell them from the cluster: they send reports and fetch the
//! files that the cluster has published, but cannot replace those files or read each other's uploads and reports.

use super::is_report;
use crate::agent_files::{FileKind, UPLOAD_EXTENSION, UploadChecksums, check_upload_size, classify, md5_hex};
use crate::connection::{Peer, Storage};
use crate::files::FileStore;
use crate::protocol::ActionResult;
use std::time::Instant;

const CLUSTER_ONLY: ActionResult = ActionResult::Rejected("only the cluster may send this file");

pub(super) struct AgentStorage<'a> {
    pub(super) files: &'a FileStore,
    pub(super) checksums: &'a UploadChecksums,
}

impl Storage for AgentStorage<'_> {
    async fn offer(&self, name: String, size: u64) -> ActionResult {
        match classify(&name) {
            Some((FileKind::Config | FileKind::ConfigChecksum, _)) => check_upload_size(size),
            _ if is_report(&name) => self.files.offer(name, size).await,
            _ => CLUSTER_ONLY,
        }
    }

    async fn store(&self, name: String, content: Vec<u8>, peer: &Peer) -> ActionResult {
        match (classify(&name), check_upload_size(content.len() as u64)) {
            (Some((FileKind::Config, name_hash)), ActionResult::Accepted) => {
                let checksum = md5_hex(&content);
                let result = self.files.store(format!("{name_hash}.{UPLOAD_EXTENSION}"), content, peer).await;
                if matches!(result, ActionResult::Accepted) {
                    self.checksums.remember(name_hash.to_owned(), checksum, Instant::now());
                }
                result
            }
            (Some((FileKind::Config | FileKind::ConfigChecksum, _)), result) => result,
            _ if is_report(&name) => self.files.store(name, content, peer).await,
            _ => CLUSTER_ONLY,
        }
    }

    fn files(&self) -> Option<&FileStore> {
        Some(self.files)
    }

    fn agent_checksums(&self) -> Option<&UploadChecksums> {
        Some(self.checksums)
    }
}
