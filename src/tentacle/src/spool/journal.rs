//! The journal: an append-only log of accepted entries, in which concurrent appends share one sync.
//!
//! Entries in the journal need no file of their own. The data server tails the journal, and both servers
//! record the status of each entry in a status log. A **segment** is deleted as soon as none of its entries
//! is needed. Entries that are still pending [`CLOSED_SEGMENT_RETENTION`] after their segment was closed are
//! moved to their own files, so that a few entries do not pin many others.

use super::disk::{make_folder, sync_folder};
use super::entry::Place;
use super::segment::{FOLDER, HEAD, MARK, Segment};
use super::{Entry, EntryId, SpoolError};
use std::fs;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant, SystemTime};

/// Age and size at which a segment is closed.
const SEGMENT: Duration = Duration::from_secs(10);
const SEGMENT_BYTES: u64 = 64 << 20;
/// How long a closed segment is kept for its pending entries. Most database outages end within this time.
pub(super) const KEPT: Duration = Duration::from_secs(20);

#[derive(Debug)]
pub(super) struct Journal {
    root: PathBuf,
    boot: String,
    state: Mutex<State>,
    /// Notified when a sync has finished or failed.
    synced: Condvar,
}

#[derive(Debug)]
struct State {
    open: Part,
    closed: Vec<Part>,
    number: u64,
    /// Number of appends since startup that have been written, and that have been synced.
    written: u64,
    synced: u64,
    /// Whether one of the waiting threads is syncing on behalf of all.
    is_syncing: bool,
    /// Ranges of appends whose sync failed (start exclusive, end inclusive).
    lost: Vec<(u64, u64)>,
}

/// A segment and its write state. Every handle to one of its entries also holds a reference to the segment.
#[derive(Debug)]
pub(super) struct Part {
    pub(super) segment: Arc<Segment>,
    bytes: u64,
    /// When the segment was opened or, once closed, when it was closed.
    since: Instant,
    /// Whether a sync has failed. The kernel reports the error only once and then treats the unwritten data
    /// as written.
    is_doubtful: bool,
    /// Whether the segment was truncated after a failed write. The data server may already have read the
    /// removed bytes, so nothing more may be appended.
    is_cut: bool,
    /// Cloned by each append whose entries have not been indexed yet.
    coming: Arc<()>,
}

/// Entries that are on disk. Their segment is not removed until this value is dropped.
#[derive(Debug)]
pub(super) struct Appended {
    pub(super) entries: Vec<Entry>,
    _coming: Arc<()>,
}

/// Returns the kernel's boot ID, which changes with every boot, or an empty string if it is unknown.
pub(super) fn this_boot() -> String {
    let id = fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default();
    id.chars().filter(char::is_ascii_alphanumeric).collect()
}

impl Part {
    fn open(root: &Path, boot: &str, number: u64) -> Result<Part, SpoolError> {
        let segment = Segment::make(root, boot, number)?;
        sync_folder(&root.join(FOLDER))?;
        Ok(Part {
            segment,
            bytes: 0,
            since: Instant::now(),
            is_doubtful: false,
            is_cut: false,
            coming: Arc::default(),
        })
    }

    fn is_over(&self) -> bool {
        let is_full = self.bytes >= SEGMENT_BYTES || self.since.elapsed() >= SEGMENT;
        self.is_doubtful || self.is_cut || (self.bytes > 0 && is_full)
    }

    fn is_ripe(&self) -> bool {
        let is_old = self.is_doubtful || self.since.elapsed() >= KEPT;
        Arc::strong_count(&self.coming) == 1 && (is_old || Arc::strong_count(&self.segment) == 1)
    }
}

impl Journal {
    /// Opens the journal with a new segment that is numbered after `last`.
    #[expect(
        clippy::disallowed_methods,
        reason = "a new segment must not reuse the name of one that is still being read"
    )]
    pub(super) fn open(root: &Path, last: u64) -> Result<Journal, SpoolError> {
        make_folder(&root.join(FOLDER))?;
        let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        let number = u64::try_from(now.as_millis()).unwrap_or(0).max(last + 1);
        let boot = this_boot();
        let open = Part::open(root, &boot, number)?;
        let (written, synced, lost) = (0, 0, Vec::new());
        let state = State { open, closed: Vec::new(), number, written, synced, is_syncing: false, lost };
        Ok(Journal { root: root.to_owned(), boot, state: Mutex::new(state), synced: Condvar::new() })
    }

    /// Appends entries. On success, they are on disk.
    pub(super) fn append(&self, entries: &[(u16, EntryId, Vec<u8>)]) -> Result<Appended, SpoolError> {
        let mut records = Vec::with_capacity(entries.iter().map(|(.., bytes)| HEAD + bytes.len()).sum());
        let mut places = Vec::with_capacity(entries.len());
        for (.., bytes) in entries {
            let length = u32::try_from(bytes.len()).map_err(|_| SpoolError::Full("a file is too large"))?;
            records.extend_from_slice(MARK);
            records.extend_from_slice(&length.to_le_bytes());
            places.push((records.len() as u64, length));
            records.extend_from_slice(bytes);
        }
        let mut state = self.lock();
        if state.open.is_doubtful || state.open.is_cut {
            state = self.close(state)?;
        }
        let (segment, begin) = (state.open.segment.clone(), state.open.bytes);
        if let Err(error) = segment.file().write_all(&records) {
            // If the truncation also fails, recovery finds a partial record at the next start.
            let _ = segment.file().set_len(begin);
            state.open.is_cut = true;
            return Err(SpoolError::io("write", segment.path(), error));
        }
        state.open.bytes += records.len() as u64;
        state.written += 1;
        let (number, coming) = (state.written, state.open.coming.clone());
        while state.synced < number {
            if state.is_syncing {
                state = self.synced.wait(state).unwrap_or_else(PoisonError::into_inner);
                continue;
            }
            // This sync covers everything that has been written so far.
            state.is_syncing = true;
            let (open, upto) = (state.open.segment.clone(), state.written);
            drop(state);
            let done = open.file().sync_data();
            state = self.lock();
            // After a failed sync, appends made in the meantime may be lost too.
            let upto = if done.is_ok() { upto } else { state.written };
            state.settle(upto, done.is_ok());
            self.synced.notify_all();
        }
        if state.lost.iter().any(|(from, to)| (from + 1..=*to).contains(&number)) {
            return Err(SpoolError::io(
                "sync",
                segment.path(),
                io::Error::other("the disk reported a write error"),
            ));
        }
        let entry = |((shard, id, _), (at, length)): (&(u16, EntryId, Vec<u8>), (u64, u32))| Entry {
            id: *id,
            shard: *shard,
            place: Place::Record(segment.clone(), begin + at, length),
        };
        Ok(Appended { entries: entries.iter().zip(places).map(entry).collect(), _coming: coming })
    }

    /// Rotates the open segment if it is due, and returns the segments that can be removed, even if there is
    /// no space for a new segment. `force` returns all of them and is for shutdown.
    pub(super) fn ripe(&self, now: bool) -> (Vec<Part>, Result<(), SpoolError>) {
        let state = self.lock();
        let closed = match state.open.is_over() || (now && state.open.bytes > 0) {
            true => self.close(state),
            false => Ok(state),
        };
        let closed = closed.map(drop);
        let is_known = |part: &Part| Arc::strong_count(&part.coming) == 1;
        let is_ripe = |part: &mut Part| part.is_ripe() || (now && is_known(part));
        (self.lock().closed.extract_if(.., is_ripe).collect(), closed)
    }

    /// Puts back a segment that could not be removed yet.
    pub(super) fn back(&self, part: Part) {
        self.lock().closed.push(part);
    }

    /// Returns all segments that may hold entries.
    pub(super) fn segments(&self) -> Vec<Arc<Segment>> {
        let state = self.lock();
        state.closed.iter().chain([&state.open]).map(|part| part.segment.clone()).collect()
    }

    /// Closes the open segment and starts a new one. Syncs the old segment first, so that threads waiting for
    /// it do not depend on a file that may be deleted.
    fn close<'a>(&'a self, mut state: MutexGuard<'a, State>) -> Result<MutexGuard<'a, State>, SpoolError> {
        while state.is_syncing {
            state = self.synced.wait(state).unwrap_or_else(PoisonError::into_inner);
        }
        if state.synced < state.written {
            let (upto, done) = (state.written, state.open.segment.file().sync_data());
            state.settle(upto, done.is_ok());
            self.synced.notify_all();
        }
        let next = Part::open(&self.root, &self.boot, state.number + 1)?;
        state.number += 1;
        let over = std::mem::replace(&mut state.open, next);
        state.closed.push(Part { since: Instant::now(), ..over });
        Ok(state)
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    fn settle(&mut self, upto: u64, is_done: bool) {
        if !is_done {
            self.lost.push((self.synced, upto));
            self.open.is_doubtful = true;
        }
        (self.synced, self.is_syncing) = (upto, false);
    }
}
