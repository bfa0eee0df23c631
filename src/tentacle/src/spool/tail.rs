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
pub struct Came {
    /// New entries. Those accepted by the same node are in acceptance order.
    pub entries: Vec<Entry>,
    /// Whether a segment has been deleted. Its pending entries now have their own files; see
    /// [`Spool::relocated`].
    pub has_gone: bool,
}

impl Tail {
    pub(super) fn new(spool: Spool) -> Tail {
        Tail { spool, segments: HashMap::new() }
    }

    /// Returns the entries of `followed` shards that were appended since the last poll, and all pending
    /// entries of `new` shards.
    pub fn look(&mut self, followed: impl Fn(u16) -> bool, new: &HashSet<u16>) -> Result<Came, SpoolError> {
        let root = self.spool.root();
        let names = names(root)?;
        let before = self.segments.len();
        self.segments.retain(|name, _| names.contains(name));
        let mut came = Came { entries: Vec::new(), has_gone: self.segments.len() < before };
        for name in names {
            if !self.segments.contains_key(&name) {
                match Segment::open(root, &name) {
                    Err(error) if error.is_gone() => continue,
                    segment => self.segments.insert(name.clone(), (segment?, 0)),
                };
            }
            let Some((segment, upto)) = self.segments.get_mut(&name) else { continue };
            let (mut at, fates) = match new.is_empty() {
                true => (*upto, HashMap::new()),
                false => (0, segment.fates()?),
            };
            let read = segment.entries(&mut at, |place, entry| {
                let is_wanted = new.contains(&entry.shard) || (place >= *upto && followed(entry.shard));
                if is_wanted && !fates.contains_key(&(entry.shard, entry.id)) {
                    came.entries.push(entry);
                }
            });
            *upto = at.max(*upto);
            match read {
                Err(error @ SpoolError::Damaged { .. }) => {
                    // The Tentacle server will move the remaining entries to their own files.
                    tracing::debug!(%error, "skipping the rest of a corrupt journal segment");
                }
                read => read?,
            }
        }
        Ok(came)
    }
}
