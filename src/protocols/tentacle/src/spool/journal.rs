//! The journal: an append-only log of accepted spool entries, in which concurrent appends share one sync.
//!
//! Entries in the journal need no file of their own. The data server tails the journal, and both servers
//! record the status of each entry in a status log. A **segment** is deleted as soon as none of its entries
//! is needed. Entries that are still pending [`CLOSED_SEGMENT_RETENTION`] after their segment was closed are
//! moved to their own files, so that a few entries do not pin many others.

use super::disk::{create_dir, sync_dir};
use super::entry::Location;
use super::segment::{JOURNAL_DIR, RECORD_HEADER_BYTES, RECORD_MAGIC, Segment};
use super::{Entry, EntryId, SpoolError};
use parking_lot::{Condvar, Mutex, MutexGuard};
use std::fs;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

/// Age and size at which a segment is closed.
const MAX_SEGMENT_AGE: Duration = Duration::from_secs(10);
const MAX_SEGMENT_BYTES: u64 = 64 << 20;
/// How long a closed segment is kept for its pending spool entries. Most database outages end within this
/// time.
pub(super) const CLOSED_SEGMENT_RETENTION: Duration = Duration::from_secs(20);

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
    open: TrackedSegment,
    closed: Vec<TrackedSegment>,
    number: u64,
    /// Number of appends since startup that have been written, and that have been synced.
    written: u64,
    synced: u64,
    /// Whether one of the waiting threads is syncing on behalf of all.
    is_syncing: bool,
    /// Ranges of appends whose sync failed (start exclusive, end inclusive).
    failed_ranges: Vec<(u64, u64)>,
}

/// A segment and its write state. Every handle to one of its spool entries also holds a reference to the
/// segment.
#[derive(Debug)]
pub(super) struct TrackedSegment {
    pub(super) segment: Arc<Segment>,
    bytes: u64,
    /// When the segment was opened or, once closed, when it was closed.
    since: Instant,
    /// Whether a sync has failed. The kernel reports the error only once and then treats the unwritten data
    /// as written.
    has_sync_error: bool,
    /// Whether the segment was truncated after a failed write. The data server may already have read the
    /// removed bytes, so nothing more may be appended.
    is_truncated: bool,
    /// Cloned by each append whose entries have not been indexed yet.
    in_flight: Arc<()>,
}

/// Entries that are on disk. Their segment is not removed until this value is dropped.
#[derive(Debug)]
pub(super) struct Appended {
    pub(super) entries: Vec<Entry>,
    _in_flight: Arc<()>,
}

/// Returns the kernel's boot ID, which changes with every boot, or an empty string if it is unknown.
pub(super) fn boot_id() -> String {
    let id = fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default();
    id.chars().filter(char::is_ascii_alphanumeric).collect()
}

impl TrackedSegment {
    fn open(root: &Path, boot: &str, number: u64) -> Result<TrackedSegment, SpoolError> {
        let segment = Segment::create(root, boot, number)?;
        sync_dir(&root.join(JOURNAL_DIR))?;
        Ok(TrackedSegment {
            segment,
            bytes: 0,
            since: Instant::now(),
            has_sync_error: false,
            is_truncated: false,
            in_flight: Arc::default(),
        })
    }

    fn needs_rotation(&self) -> bool {
        let is_full = self.bytes >= MAX_SEGMENT_BYTES || self.since.elapsed() >= MAX_SEGMENT_AGE;
        self.has_sync_error || self.is_truncated || (self.bytes > 0 && is_full)
    }

    fn is_removable(&self) -> bool {
        let is_old = self.has_sync_error || self.since.elapsed() >= CLOSED_SEGMENT_RETENTION;
        Arc::strong_count(&self.in_flight) == 1 && (is_old || Arc::strong_count(&self.segment) == 1)
    }
}

impl Journal {
    /// Opens the journal with a new segment that is numbered after `last`.
    #[expect(
        clippy::disallowed_methods,
        reason = "a new segment must not reuse the name of one that is still being read"
    )]
    pub(super) fn open(root: &Path, last: u64) -> Result<Journal, SpoolError> {
        create_dir(&root.join(JOURNAL_DIR))?;
        let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        let number = u64::try_from(now.as_millis()).unwrap_or(0).max(last + 1);
        let boot = boot_id();
        let open = TrackedSegment::open(root, &boot, number)?;
        let (written, synced, failed_ranges) = (0, 0, Vec::new());
        let state =
            State { open, closed: Vec::new(), number, written, synced, is_syncing: false, failed_ranges };
        Ok(Journal { root: root.to_owned(), boot, state: Mutex::new(state), synced: Condvar::new() })
    }

    /// Appends entries. On success, they are on disk.
    pub(super) fn append(&self, entries: &[(u16, EntryId, Vec<u8>)]) -> Result<Appended, SpoolError> {
        let mut records =
            Vec::with_capacity(entries.iter().map(|(.., bytes)| RECORD_HEADER_BYTES + bytes.len()).sum());
        let mut locations = Vec::with_capacity(entries.len());
        for (.., bytes) in entries {
            let length = u32::try_from(bytes.len()).map_err(|_| SpoolError::Full("a file is too large"))?;
            records.extend_from_slice(RECORD_MAGIC);
            records.extend_from_slice(&length.to_le_bytes());
            locations.push((records.len() as u64, length));
            records.extend_from_slice(bytes);
        }
        let mut state = self.state.lock();
        if state.open.has_sync_error || state.open.is_truncated {
            state = self.rotate(state)?;
        }
        let (segment, start_offset) = (state.open.segment.clone(), state.open.bytes);
        if let Err(error) = segment.file().write_all(&records) {
            // If the truncation also fails, recovery finds a partial record at the next start.
            let _ = segment.file().set_len(start_offset);
            state.open.is_truncated = true;
            return Err(SpoolError::io("write", segment.path(), error));
        }
        state.open.bytes += records.len() as u64;
        state.written += 1;
        let (number, in_flight) = (state.written, state.open.in_flight.clone());
        while state.synced < number {
            if state.is_syncing {
                self.synced.wait(&mut state);
                continue;
            }
            // This sync covers everything that has been written so far.
            state.is_syncing = true;
            let (open, up_to) = (state.open.segment.clone(), state.written);
            drop(state);
            let result = open.file().sync_data();
            state = self.state.lock();
            // After a failed sync, appends made in the meantime may be lost too.
            let up_to = if result.is_ok() { up_to } else { state.written };
            state.finish_sync(up_to, result.is_ok());
            self.synced.notify_all();
        }
        if state.failed_ranges.iter().any(|(from, to)| (from + 1..=*to).contains(&number)) {
            return Err(SpoolError::io(
                "sync",
                segment.path(),
                io::Error::other("the disk reported a write error"),
            ));
        }
        let entry = |((shard, id, _), (offset, length)): (&(u16, EntryId, Vec<u8>), (u64, u32))| Entry {
            id: *id,
            shard: *shard,
            location: Location::Record(segment.clone(), start_offset + offset, length),
        };
        Ok(Appended { entries: entries.iter().zip(locations).map(entry).collect(), _in_flight: in_flight })
    }

    /// Rotates the open segment if it is due, and returns the segments that can be removed, even if there is
    /// no space for a new segment. `force` returns all of them and is for shutdown.
    pub(super) fn take_removable(&self, force: bool) -> (Vec<TrackedSegment>, Result<(), SpoolError>) {
        let state = self.state.lock();
        let closed = match state.open.needs_rotation() || (force && state.open.bytes > 0) {
            true => self.rotate(state),
            false => Ok(state),
        };
        let closed = closed.map(drop);
        let is_indexed = |tracked: &TrackedSegment| Arc::strong_count(&tracked.in_flight) == 1;
        let should_remove =
            |tracked: &mut TrackedSegment| tracked.is_removable() || (force && is_indexed(tracked));
        (self.state.lock().closed.extract_if(.., should_remove).collect(), closed)
    }

    /// Puts back a segment that could not be removed yet.
    pub(super) fn put_back(&self, tracked: TrackedSegment) {
        self.state.lock().closed.push(tracked);
    }

    /// Returns all segments that may hold entries.
    pub(super) fn segments(&self) -> Vec<Arc<Segment>> {
        let state = self.state.lock();
        state.closed.iter().chain([&state.open]).map(|tracked| tracked.segment.clone()).collect()
    }

    /// Closes the open segment and starts a new one. Syncs the old segment first, so that threads waiting for
    /// it do not depend on a file that may be deleted.
    fn rotate<'a>(&'a self, mut state: MutexGuard<'a, State>) -> Result<MutexGuard<'a, State>, SpoolError> {
        while state.is_syncing {
            self.synced.wait(&mut state);
        }
        if state.synced < state.written {
            let (up_to, result) = (state.written, state.open.segment.file().sync_data());
            state.finish_sync(up_to, result.is_ok());
            self.synced.notify_all();
        }
        let next = TrackedSegment::open(&self.root, &self.boot, state.number + 1)?;
        state.number += 1;
        let previous = std::mem::replace(&mut state.open, next);
        state.closed.push(TrackedSegment { since: Instant::now(), ..previous });
        Ok(state)
    }
}

impl State {
    fn finish_sync(&mut self, up_to: u64, succeeded: bool) {
        if !succeeded {
            self.failed_ranges.push((self.synced, up_to));
            self.open.has_sync_error = true;
        }
        (self.synced, self.is_syncing) = (up_to, false);
    }
}
