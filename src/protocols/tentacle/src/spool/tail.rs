//! Incremental journal reader for the data server: finds new entries without scanning any shard directory.

use super::segment::{Segment, names};
use super::{Entry, Spool, SpoolError};
use std::collections::{HashMap, HashSet};
use std::sync::Arc;

/// Incremental reader of the journal.
#[derive(Debug)]
pub struct Tail {
    spool: Spool,
    /// Open segments and their read offsets, by segment name.
    segments: HashMap<String, (Arc<Segment>, u64)>,
}

/// Result of [`Tail::poll`].
#[derive(Debug, Default)]
pub struct TailUpdate {
    /// New entries. Those accepted by the same node are in acceptance order.
    pub entries: Vec<Entry>,
    /// Whether a segment has been deleted. Its pending entries now have their own files; see
    /// [`Spool::relocated`].
    pub segment_deleted: bool,
}

impl Tail {
    pub(super) fn new(spool: Spool) -> Tail {
        Tail { spool, segments: HashMap::new() }
    }

    /// Returns the spool entries of `followed` shards that were appended since the last poll, and all pending
    /// entries of `new` shards.
    pub fn poll(
        &mut self,
        followed: impl Fn(u16) -> bool,
        new: &HashSet<u16>,
    ) -> Result<TailUpdate, SpoolError> {
        let root = self.spool.root();
        let names = names(root)?;
        let before = self.segments.len();
        self.segments.retain(|name, _| names.contains(name));
        let mut update = TailUpdate { entries: Vec::new(), segment_deleted: self.segments.len() < before };
        for name in names {
            if !self.segments.contains_key(&name) {
                match Segment::open(root, &name) {
                    Err(error) if error.is_not_found() => continue,
                    segment => self.segments.insert(name.clone(), (segment?, 0)),
                };
            }
            let Some((segment, read_offset)) = self.segments.get_mut(&name) else { continue };
            let (mut offset, statuses) = match new.is_empty() {
                true => (*read_offset, HashMap::new()),
                false => (0, segment.statuses()?),
            };
            let read = segment.entries(&mut offset, |record_offset, entry| {
                let is_selected =
                    new.contains(&entry.shard) || (record_offset >= *read_offset && followed(entry.shard));
                if is_selected && !statuses.contains_key(&(entry.shard, entry.id)) {
                    update.entries.push(entry);
                }
            });
            *read_offset = offset.max(*read_offset);
            match read {
                Err(error @ SpoolError::Corrupt { .. }) => {
                    // The Tentacle server will move the remaining entries to their own files.
                    tracing::debug!(%error, "skipping the rest of a corrupt journal segment");
                }
                read => read?,
            }
        }
        Ok(update)
    }
}
