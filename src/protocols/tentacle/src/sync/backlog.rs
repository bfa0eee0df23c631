//! Decides which files of a listing to fetch, and in which order. Performs no I/O.

use crate::protocol::file_name;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// How long an incomplete report must keep its size before it is taken as it is.
const SETTLE_TIME: Duration = Duration::from_secs(5);
/// How long a file that could not be fetched is left alone.
const RETRY_DELAY: Duration = Duration::from_secs(60);
/// A name that is listed again after this many removals in a row is not being deleted.
const MAX_REMOVALS: u8 = 3;

/// A report on the server.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct RemoteFile {
    /// The name as the server lists it, which may not be UTF-8.
    pub(super) raw_name: Vec<u8>,
    pub(super) name: String,
}

#[derive(Debug)]
enum FileState {
    /// The report had this size, and was not complete.
    Incomplete(usize),
    /// The entry is not a file.
    Ignored,
    /// The file has been removed this many times in a row, each time with this checksum.
    Removed(u8, u32),
    /// The report cannot be fetched or removed, for this reason.
    Stuck(String),
}

/// What is known about the files of the latest listing, and since when.
#[derive(Debug, Default)]
pub(super) struct Backlog(BTreeMap<String, (FileState, Instant)>);

impl Backlog {
    /// Returns the reports to fetch, oldest first, and the number of all listed reports.
    pub(super) fn plan(
        &mut self,
        listing: &[u8],
        timestamp: impl Fn(&str) -> Option<u128>,
        now: Instant,
    ) -> (Vec<RemoteFile>, usize) {
        let (mut previous, mut files, mut waiting) = (std::mem::take(&mut self.0), Vec::new(), 0);
        for raw_name in listing.split(|byte| *byte == b'\n') {
            let Some((time, name)) = file_name(raw_name).and_then(|name| Some((timestamp(&name)?, name)))
            else {
                continue;
            };
            let state = previous.remove(&name);
            let is_deferred = state.as_ref().is_some_and(|(state, since)| {
                matches!(
                    state,
                    FileState::Ignored | FileState::Stuck(_) | FileState::Removed(MAX_REMOVALS.., _)
                ) && now < *since + RETRY_DELAY
            });
            waiting += usize::from(!(is_deferred && matches!(state, Some((FileState::Ignored, _)))));
            self.0.extend(state.map(|state| (name.clone(), state)));
            files.extend((!is_deferred).then(|| (time, RemoteFile { raw_name: raw_name.to_vec(), name })));
        }
        files.sort_unstable_by(|a, b| (a.0, &a.1.name).cmp(&(b.0, &b.1.name)));
        (files.into_iter().map(|(_, file)| file).collect(), waiting)
    }

    /// Records the size of an incomplete report, and returns whether it has had that size for a while.
    pub(super) fn has_stopped_growing(&mut self, file: &RemoteFile, size: usize, now: Instant) -> bool {
        match self.0.get(&file.name) {
            Some((FileState::Incomplete(known), since)) if *known == size => now >= *since + SETTLE_TIME,
            Some((FileState::Removed(..), _)) => true,
            _ => {
                self.0.insert(file.name.clone(), (FileState::Incomplete(size), now));
                false
            }
        }
    }

    pub(super) fn ignore(&mut self, file: &RemoteFile, now: Instant) {
        self.0.insert(file.name.clone(), (FileState::Ignored, now));
    }

    pub(super) fn set_stuck(&mut self, file: &RemoteFile, why: String, now: Instant) {
        self.0.insert(file.name.clone(), (FileState::Stuck(why), now));
    }

    /// Records a removal. Another checksum means that the sender has reused the name.
    pub(super) fn set_removed(&mut self, file: &RemoteFile, checksum: u32, now: Instant) {
        let count = match self.0.get(&file.name) {
            Some((FileState::Removed(count, known), _)) if *known == checksum => count.saturating_add(1),
            _ => 1,
        };
        self.0.insert(file.name.clone(), (FileState::Removed(count, checksum), now));
    }

    pub(super) fn stuck_files(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().filter_map(|(name, (state, _))| match state {
            FileState::Stuck(why) => Some((name.as_str(), why.as_str())),
            FileState::Removed(MAX_REMOVALS.., _) => Some((name.as_str(), "the remote does not delete it")),
            _ => None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn plan(backlog: &mut Backlog, listing: &str, now: Instant) -> (Vec<RemoteFile>, usize) {
        backlog.plan(listing.as_bytes(), |name| name.split('.').nth(1)?.parse().ok(), now)
    }

    #[test]
    fn orders_numerically_and_retries_stuck_files_later() {
        let (mut backlog, now, listing) =
            (Backlog::default(), Instant::now(), ".\n..\nconf\na.10.data\nb.9.data\nc.1.data\n");
        let (files, waiting) = plan(&mut backlog, listing, now);
        assert_eq!(
            (files.iter().map(|file| &*file.name).collect::<Vec<_>>(), waiting),
            (vec!["c.1.data", "b.9.data", "a.10.data"], 3)
        );
        backlog.ignore(&files[0], now);
        backlog.set_stuck(&files[1], "too large".into(), now);
        let (files, waiting) = plan(&mut backlog, listing, now);
        assert_eq!((files.len(), waiting, backlog.stuck_files().count()), (1, 2, 1));
        assert_eq!(plan(&mut backlog, listing, now + RETRY_DELAY).0.len(), 3);
        plan(&mut backlog, "", now);
        assert!(backlog.0.is_empty());
    }

    #[test]
    fn waits_for_a_growing_file_and_gives_up_on_an_undeletable_one() {
        let (mut backlog, now) = (Backlog::default(), Instant::now());
        let file = plan(&mut backlog, "a.1.data", now).0.remove(0);
        let settled = [(5, 0), (6, 1), (6, 2)]
            .map(|(size, step)| backlog.has_stopped_growing(&file, size, now + step * SETTLE_TIME));
        assert_eq!(settled, [false, false, true]);
        for checksum in [1, 2, 3, 4, 4, 4] {
            assert_eq!(plan(&mut backlog, "a.1.data", now).0.len(), 1);
            backlog.set_removed(&file, checksum, now);
        }
        assert!(plan(&mut backlog, "a.1.data", now).0.is_empty());
        assert_eq!(backlog.stuck_files().next(), Some(("a.1.data", "the remote does not delete it")));
    }
}
