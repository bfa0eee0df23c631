//! Stores the replicas that other nodes send to this node.

use super::group_commit::Together;
use crate::peer::Reply;
use crate::spool::{Header, Intake, LARGE, SpoolError};
use std::sync::Arc;

/// Writer for incoming replicas. One thread writes all small replicas, so a resent replica is always
/// recognised as a duplicate.
pub(super) struct Holder(Together<(Header, Vec<u8>), bool>);

impl Holder {
    pub(super) fn new(intake: Arc<Intake>) -> Holder {
        Holder(Together::new(move |copies: &[(Header, Vec<u8>)]| {
            let copies: Vec<_> =
                copies.iter().map(|(header, content)| (header, content.as_slice())).collect();
            let taken = intake.take_copies(&copies).into_iter().zip(copies);
            taken
                .map(|(is_new, (header, _))| Ok(is_new? || intake.needs(header.shard, header.id())?))
                .collect()
        }))
    }

    pub(super) async fn put(&self, header: Header, content: Vec<u8>) -> Reply {
        let is_large = content.len() >= LARGE;
        reply(self.0.take((header, content), is_large).await)
    }

    /// Stores a batch of replicas. `files` gives each header and the length of its part of `contents`.
    pub(super) async fn put_all(&self, files: Vec<(Header, usize)>, mut contents: &[u8]) -> Reply {
        let copies =
            files.into_iter().map(|(header, bytes)| Some((header, contents.split_off(..bytes)?.to_vec())));
        let Some(copies) = copies.collect() else {
            return Reply::Refused("batch of replicas is shorter than its declared size".to_owned());
        };
        Reply::Each(self.0.take_all(copies).await.into_iter().map(reply).collect())
    }
}

fn reply(waits: Result<bool, SpoolError>) -> Reply {
    waits.map_or_else(|error| Reply::Refused(error.to_string()), Reply::Kept)
}
