//! Stores the replicas that other nodes send to this node.

use super::group_commit::GroupCommit;
use crate::peer::Reply;
use crate::spool::{Header, Intake, LARGE_FILE_BYTES, SpoolError};
use std::sync::Arc;

/// Writer for incoming replicas. One thread writes all small replicas, so a resent replica is always
/// recognised as a duplicate.
pub(super) struct ReplicaStore(GroupCommit<(Header, Vec<u8>), bool>);

impl ReplicaStore {
    pub(super) fn new(intake: Arc<Intake>) -> ReplicaStore {
        ReplicaStore(GroupCommit::new(move |replicas: &[(Header, Vec<u8>)]| {
            let replicas: Vec<_> =
                replicas.iter().map(|(header, content)| (header, content.as_slice())).collect();
            let results = intake.store_replicas(&replicas).into_iter().zip(replicas);
            results
                .map(|(is_new, (header, _))| Ok(is_new? || intake.is_needed(header.shard, header.id())?))
                .collect()
        }))
    }

    pub(super) async fn put(&self, header: Header, content: Vec<u8>) -> Reply {
        let is_large = content.len() >= LARGE_FILE_BYTES;
        reply(self.0.submit((header, content), is_large).await)
    }

    /// Stores a batch of replicas. `files` gives each header and the length of its part of `contents`.
    pub(super) async fn put_all(&self, files: Vec<(Header, usize)>, mut contents: &[u8]) -> Reply {
        let replicas =
            files.into_iter().map(|(header, bytes)| Some((header, contents.split_off(..bytes)?.to_vec())));
        let Some(replicas) = replicas.collect() else {
            return Reply::Refused("batch of replicas is shorter than its declared size".to_owned());
        };
        Reply::Batch(self.0.submit_all(replicas).await.into_iter().map(reply).collect())
    }
}

fn reply(is_pending: Result<bool, SpoolError>) -> Reply {
    is_pending.map_or_else(|error| Reply::Refused(error.to_string()), Reply::Stored)
}
