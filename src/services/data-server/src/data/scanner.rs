//! Finds and reads the spooled reports of the active shards. Performs blocking disk I/O, so it runs on a
//! blocking thread.

use super::admission::Sender;
use super::crashes::{CrashTracker, MAX_CRASHES, Marker};
use super::incoming::{IncomingReport, Rejection, read_file};
use crate::lag::SpoolPosition;
use elpis_agentxml::extract_agent_name;
use elpis_monitor::AgentId;
use elpis_tentacle::spool::{Entry, EntryId, Spool, SpoolError, Stored, Tail};
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

/// Lower and upper bound on the number of files listed ahead per shard.
const MIN_LISTED_PER_SHARD: usize = 64;
const MAX_LISTED_PER_SHARD: usize = 2_000;
/// Number of files listed ahead across all shards, unless that leaves less than the minimum per shard.
const MAX_LISTED_TOTAL: usize = 100_000;
/// Minimum interval between polls of the journal and the shard directories.
const LIST_INTERVAL: Duration = Duration::from_millis(100);
/// Interval at which all shard directories are checked, even if the spool signals no change.
const FULL_LIST_INTERVAL: Duration = Duration::from_secs(20);
/// Maximum number of files per read.
const MAX_FILES_PER_READ: usize = 500;
/// Maximum number of bytes per read.
const MAX_BYTES_PER_READ: usize = 16 << 20;
/// Number of files read from one shard before moving on to the next.
const FILES_PER_SHARD_ROUND: usize = 32;
/// Number of consecutive read errors, one per listing, after which an entry is skipped so that its shard can continue.
const MAX_READ_ERRORS: u32 = 100;
/// Maximum number of skipped entries per shard. A further unreadable entry blocks the shard.
const MAX_SKIPPED_PER_SHARD: usize = 64;
/// Interval at which skipped entries are tried again.
const SKIPPED_RETRY_INTERVAL: Duration = Duration::from_secs(30);

#[derive(Debug, Default)]
struct ShardQueue {
    epoch: u64,
    ready: bool,
    /// Modification time of the shard's directory at the last listing.
    modified: Option<SystemTime>,
    /// Whether to list the directory again even if its modification time is unchanged, because that time is
    /// coarse.
    needs_relist: bool,
    waiting: BTreeMap<EntryId, Entry>,
    /// The first file that has not been listed. No entry from this id on may be returned until it is listed.
    first_unlisted: Option<EntryId>,
    /// Entries that were passed to the lane and are not finished yet, with the agent of those that it has deferred.
    in_flight: BTreeMap<EntryId, Option<AgentId>>,
    /// Entries with a lasting read error, which later entries do not wait for.
    skipped: BTreeMap<EntryId, Entry>,
    /// Number of consecutive read errors of the first waiting entry.
    read_errors: u32,
    last_read_error: Option<String>,
    /// Why the last listing of the directory failed.
    list_error: Option<String>,
    /// The newest entry that has been read.
    last_read: Option<EntryId>,
}

/// Tracks the pending spool entries of one lane's shards.
#[derive(Debug)]
pub(super) struct Scanner {
    spool: Spool,
    crashes: Arc<CrashTracker>,
    journal: Tail,
    /// Why the last poll of the journal failed.
    journal_error: Option<String>,
    queues: BTreeMap<u16, ShardQueue>,
    /// The shards whose queues may be occupied. A lane has thousands, so a poll must not visit the others.
    occupied: BTreeSet<u16>,
    /// The shards that are not ready yet.
    unready: HashSet<u16>,
    /// The shards whose pending journal entries must all be read again.
    reread: HashSet<u16>,
    listed_at: Instant,
    next_list: Instant,
    next_full_list: Instant,
    next_skipped_retry: Instant,
    /// The spool's change timestamp at the last listing.
    changed_at: Option<SystemTime>,
    /// Whether the next listing must check all directories, because one was skipped or the change timestamp
    /// is too coarse to rely on.
    needs_full_list: bool,
    /// Whether some shard is not ready yet or must be listed again.
    is_list_due: bool,
    /// Number of waiting entries across all shards.
    listed: usize,
    /// The shard at which the next read starts.
    next_shard: u16,
}

impl Scanner {
    pub(super) fn new(spool: Spool, crashes: Arc<CrashTracker>) -> Scanner {
        Scanner {
            journal: spool.tail(),
            journal_error: None,
            spool,
            crashes,
            queues: BTreeMap::new(),
            occupied: BTreeSet::new(),
            unready: HashSet::new(),
            reread: HashSet::new(),
            listed_at: Instant::now(),
            next_list: Instant::now(),
            next_full_list: Instant::now(),
            next_skipped_retry: Instant::now(),
            changed_at: None,
            needs_full_list: true,
            is_list_due: true,
            listed: 0,
            next_shard: 0,
        }
    }

    /// Starts scanning a shard in the given epoch, unless it is already being scanned in that epoch.
    pub(super) fn add_shard(&mut self, shard: u16, epoch: u64) {
        if self.queues.get(&shard).is_none_or(|queue| queue.epoch != epoch) {
            self.remove_shard(shard);
            self.queues.insert(shard, ShardQueue { epoch, ..ShardQueue::default() });
            self.unready.insert(shard);
            self.is_list_due = true;
        }
    }

    pub(super) fn remove_shard(&mut self, shard: u16) {
        if let Some(queue) = self.queues.remove(&shard) {
            self.listed -= queue.waiting.len();
        }
        self.unready.remove(&shard);
        self.reread.remove(&shard);
    }

    /// Records that an entry has been removed from the spool.
    pub(super) fn mark_finished(&mut self, shard: u16, id: EntryId) {
        if let Some(queue) = self.queues.get_mut(&shard) {
            queue.in_flight.remove(&id);
        }
    }

    /// Records that an entry waits behind the other reports of its agent, so it holds back no other agent's horizon.
    pub(super) fn mark_deferred(&mut self, shard: u16, id: EntryId, agent: AgentId) {
        if let Some(queue) = self.queues.get_mut(&shard) {
            queue.in_flight.entry(id).and_modify(|deferred| *deferred = Some(agent));
        }
    }

    /// Requeues an unprocessed entry. It is returned again after the next listing, and later entries wait
    /// behind it.
    pub(super) fn requeue(&mut self, entry: Entry) {
        let Some(queue) = self.queues.get_mut(&entry.shard) else { return };
        queue.in_flight.remove(&entry.id);
        queue.first_unlisted = queue.first_unlisted.into_iter().chain([entry.id]).min();
        (queue.needs_relist, self.is_list_due) = (true, true);
        self.occupied.insert(entry.shard);
        self.listed += usize::from(queue.waiting.insert(entry.id, entry).is_none());
    }

    /// Polls for new entries, at most ten times per second, then reads reports up to the limits of `values`
    /// values and [`MAX_FILES_PER_READ`] files. Skips the `paused` shards.
    pub(super) fn read_reports(&mut self, values: usize, paused: &HashSet<u16>) -> Vec<IncomingReport> {
        if Instant::now() >= self.next_list {
            self.listed_at = Instant::now();
            self.list();
            self.retry_skipped();
            self.occupied.retain(|shard| self.queues.get(shard).is_some_and(ShardQueue::is_occupied));
            self.next_list = Instant::now() + LIST_INTERVAL;
        }
        let (mut found, mut values_read, mut bytes) = (Vec::new(), 0, 0);
        if self.listed == 0 {
            return found;
        }
        let rotation = self.queues.range(self.next_shard..).chain(self.queues.range(..self.next_shard));
        let pending = rotation.filter(|(shard, queue)| !queue.waiting.is_empty() && !paused.contains(shard));
        let shards: Vec<u16> = pending.map(|(shard, _)| *shard).collect();
        let crashes = self.crashes.clone();
        let mut marker = crashes.marker();
        loop {
            let before = found.len();
            for &shard in &shards {
                for rotation in 0..FILES_PER_SHARD_ROUND {
                    if values_read >= values
                        || found.len() >= MAX_FILES_PER_READ
                        || bytes >= MAX_BYTES_PER_READ
                    {
                        // Move on to the next shard, so that a shard that fills every read cannot starve the
                        // others.
                        self.next_shard = shard + u16::from(rotation > 0);
                        return found;
                    }
                    let Some(queue) = self.queues.get_mut(&shard) else { break };
                    let next = queue.pop_next();
                    self.is_list_due |= queue.needs_relist;
                    let Some((id, entry)) = next else { break };
                    self.listed -= 1;
                    // The journal was just polled, so it is in the page cache. A file may have to come from the disk.
                    if entry.has_file() {
                        marker.clear();
                    }
                    let parsed = match self.spool.read(&entry) {
                        // The entry was removed concurrently.
                        Err(error) if error.is_not_found() => {
                            queue.read_errors = 0;
                            continue;
                        }
                        Err(error) if is_read_error(&error) => {
                            queue.read_errors = queue.read_errors.saturating_add(1);
                            queue.last_read_error = Some(error.to_string());
                            if queue.read_errors >= MAX_READ_ERRORS
                                && queue.skipped.len() < MAX_SKIPPED_PER_SHARD
                            {
                                tracing::error!(entry = %id, %error, "cannot read a spooled report; skipping it until it is readable");
                                queue.read_errors = 0;
                                queue.skipped.insert(id, entry);
                                continue;
                            }
                            tracing::warn!(entry = %id, %error, "cannot read a spooled report; retrying");
                            self.requeue(entry);
                            break;
                        }
                        stored => {
                            (queue.read_errors, queue.last_read) = (0, queue.last_read.max(Some(id)));
                            queue.in_flight.insert(id, None);
                            self.parse(entry, stored, &mut marker)
                        }
                    };
                    bytes += parsed.bytes;
                    values_read += parsed.value_count();
                    found.push(parsed);
                }
            }
            if found.len() == before {
                return found;
            }
        }
    }

    /// Returns whether any listed entries have not been read yet.
    pub(super) fn has_waiting(&self) -> bool {
        self.listed > 0
    }

    /// Returns whether nothing but a new entry can give the scanner work.
    pub(super) fn is_idle(&self) -> bool {
        let has_listing = self.is_list_due || self.needs_full_list || self.journal_error.is_some();
        !has_listing && self.occupied.is_empty() && self.unready.is_empty()
    }

    fn occupied_queues(&self) -> impl Iterator<Item = (&u16, &ShardQueue)> {
        self.occupied.iter().filter_map(|shard| self.queues.get_key_value(shard))
    }

    /// Returns why the journal, a directory or a report is unreadable, if one is.
    pub(super) fn error(&self) -> Option<&String> {
        let of_shard = self.occupied_queues().find_map(|(_, queue)| {
            let is_unreadable =
                !queue.skipped.is_empty() || (queue.read_errors > 0 && !queue.waiting.is_empty());
            queue.list_error.as_ref().or(queue.last_read_error.as_ref().filter(|_| is_unreadable))
        });
        self.journal_error.as_ref().or(of_shard)
    }

    /// Returns how far the spool has been processed.
    pub(super) fn position(&self) -> SpoolPosition {
        let (mut oldest_ms, mut deferred_ms) = (HashMap::new(), HashMap::new());
        for (shard, queue) in self.occupied_queues() {
            oldest_ms.extend(queue.oldest_ms().map(|ms| (*shard, ms)));
            for (id, agent) in &queue.in_flight {
                if let Some(agent) = agent {
                    let oldest = deferred_ms.entry(*agent).or_insert(id.receive_ms);
                    *oldest = id.receive_ms.min(*oldest);
                }
            }
        }
        SpoolPosition { listed_at: self.listed_at, oldest_ms, deferred_ms }
    }

    /// Queues the skipped entries whose read error has ended.
    fn retry_skipped(&mut self) {
        if Instant::now() < self.next_skipped_retry {
            return;
        }
        for queue in self.queues.values_mut() {
            for (id, entry) in std::mem::take(&mut queue.skipped) {
                let entry = self.spool.relocated(&entry).unwrap_or(entry);
                if self.spool.read(&entry).is_err_and(|error| is_read_error(&error)) {
                    queue.skipped.insert(id, entry);
                } else {
                    self.listed += usize::from(queue.waiting.insert(id, entry).is_none());
                }
            }
        }
        self.next_skipped_retry = Instant::now() + SKIPPED_RETRY_INTERVAL;
    }

    fn parse(
        &self,
        entry: Entry,
        stored: Result<Stored, SpoolError>,
        marker: &mut Marker<'_>,
    ) -> IncomingReport {
        let Stored { header, content: file } = match stored {
            Ok(stored) => stored,
            Err(error) => return IncomingReport::damaged(entry, error.to_string()),
        };
        let key = crash_key(entry.id);
        if self.crashes.count(&key) >= MAX_CRASHES {
            let rejection = Rejection::quarantined(extract_agent_name(&file));
            return IncomingReport::from_spool(entry, &header, (Sender::Anonymous, Err(rejection)), file);
        }
        marker.track(&key, || IncomingReport::from_spool(entry, &header, read_file(&file), file))
    }

    /// Polls the journal, then the changed directories. With this order, a large file that arrived before a
    /// small journal entry is found before that entry is returned.
    fn list(&mut self) {
        // A shard is ready only once the copies held by other nodes have arrived here.
        if !self.unready.is_empty() {
            let readiness = self.spool.readiness();
            for (shard, queue) in self.queues.iter_mut().filter(|(_, queue)| !queue.ready) {
                if readiness.get(shard) == Some(&queue.epoch) {
                    (queue.ready, queue.needs_relist) = (true, true);
                    self.unready.remove(shard);
                    self.reread.insert(*shard);
                }
            }
        }
        self.poll_journal();
        // Read the timestamp before the directories, so that files that arrive in between are found next
        // time.
        let changed_at = self.spool.work_modified();
        let has_changed = changed_at != self.changed_at;
        let full = has_changed || self.needs_full_list || Instant::now() >= self.next_full_list;
        (self.changed_at, self.needs_full_list) = (changed_at, has_changed);
        if full {
            self.next_full_list = Instant::now() + FULL_LIST_INTERVAL;
        } else if !self.is_list_due {
            return;
        }
        self.is_list_due = false;
        let limit = self.list_limit();
        for (&shard, queue) in self.queues.iter_mut().filter(|(_, queue)| queue.ready) {
            // The rest of a long listing can wait until the entries listed so far have been read.
            if !queue.needs_relist && (!full || queue.first_unlisted.is_some()) {
                continue;
            }
            let time = self.spool.shard_modified(shard);
            let has_changed = time != queue.modified;
            if !has_changed && !queue.needs_relist {
                continue;
            }
            queue.needs_relist = has_changed;
            queue.modified = time;
            self.occupied.insert(shard);
            let files = self.spool.files(shard);
            queue.list_error = files.as_ref().err().map(ToString::to_string);
            match files {
                Ok(files) => {
                    let new = files.into_iter().filter(|file| !queue.is_taken(file.id));
                    let mut new =
                        new.filter(|file| !queue.waiting.contains_key(&file.id)).collect::<Vec<_>>();
                    queue.first_unlisted = new.get(limit).map(|file| file.id);
                    new.truncate(limit);
                    queue.needs_relist &= queue.first_unlisted.is_none();
                    self.listed += new.len();
                    queue.waiting.extend(new.into_iter().map(|file| (file.id, file)));
                }
                Err(error) => {
                    queue.needs_relist = true;
                    // Block the shard: a file in the directory may be older than the journal's entries.
                    queue.first_unlisted = Some(EntryId { receive_ms: i64::MIN, receiver: 0, sequence: 0 });
                    tracing::warn!(shard, %error, "cannot list a spool directory; retrying");
                }
            }
            self.is_list_due |= queue.needs_relist;
        }
    }

    /// Returns the number of files to list ahead per shard.
    fn list_limit(&self) -> usize {
        (MAX_LISTED_TOTAL / self.queues.len().max(1)).clamp(MIN_LISTED_PER_SHARD, MAX_LISTED_PER_SHARD)
    }

    fn poll_journal(&mut self) {
        let is_followed = |shard| self.queues.get(&shard).is_some_and(|queue: &ShardQueue| queue.ready);
        let polled = self.journal.poll(is_followed, &self.reread);
        self.journal_error = polled.as_ref().err().map(ToString::to_string);
        let polled = match polled {
            Ok(polled) => polled,
            Err(error) => {
                // The journal may have been partly consumed, so read it again for all shards.
                self.reread =
                    self.queues.iter().filter(|(_, queue)| queue.ready).map(|(shard, _)| *shard).collect();
                return tracing::warn!(%error, "cannot read the spool's journal; retrying");
            }
        };
        if polled.segment_deleted {
            let limit = self.list_limit();
            self.listed -= self
                .queues
                .values_mut()
                .map(|queue| queue.update_moved_entries(&self.spool, limit))
                .sum::<usize>();
        }
        for entry in polled.entries {
            let Some(queue) = self.queues.get_mut(&entry.shard) else { continue };
            self.occupied.insert(entry.shard);
            if !queue.is_taken(entry.id) && queue.waiting.insert(entry.id, entry).is_none() {
                self.listed += 1;
            }
        }
        self.reread.clear();
    }
}

/// Returns whether an error leaves the entry's content unknown, so that it must be read again.
fn is_read_error(error: &SpoolError) -> bool {
    !error.is_not_found() && !matches!(error, SpoolError::Corrupt { .. })
}

/// Returns a key that identifies an entry on every node before its report key is known.
fn crash_key(id: EntryId) -> [u8; 32] {
    let mut key = [0xff; 32];
    key[..8].copy_from_slice(&id.receive_ms.to_be_bytes());
    key[8..16].copy_from_slice(&id.receiver.to_be_bytes());
    key[16..24].copy_from_slice(&id.sequence.to_be_bytes());
    key
}

impl ShardQueue {
    /// Returns whether it has an unfinished entry or an error.
    fn is_occupied(&self) -> bool {
        let has_entries = !(self.waiting.is_empty() && self.in_flight.is_empty() && self.skipped.is_empty());
        has_entries || self.first_unlisted.is_some() || self.list_error.is_some()
    }

    /// Returns whether an entry is in flight or skipped, so that it must not be listed again.
    fn is_taken(&self, id: EntryId) -> bool {
        self.in_flight.contains_key(&id) || self.skipped.contains_key(&id)
    }

    /// Returns the receive time of the oldest entry that holds back the horizon of the whole shard.
    fn oldest_ms(&self) -> Option<i64> {
        let in_flight = self.in_flight.iter().find(|(_, deferred)| deferred.is_none()).map(|(id, _)| id);
        let waiting = self.waiting.keys().next();
        // If the entries after a skipped one are unread too, the whole spool may be unreadable.
        let mut skipped = self.skipped.keys().filter(|id| Some(**id) > self.last_read);
        let first_skipped = skipped.next();
        let unreadable = first_skipped.filter(|_| waiting.is_some() || skipped.next().is_some());
        let first = [in_flight, waiting, unreadable, self.first_unlisted.as_ref()];
        // The placeholder for a directory that cannot be listed has no time.
        first.into_iter().flatten().map(|id| id.receive_ms).filter(|ms| *ms != i64::MIN).min()
    }

    /// Updates the entries that were moved from a deleted journal segment to their own files. Drops those
    /// beyond the listing limit and returns their number.
    fn update_moved_entries(&mut self, spool: &Spool, limit: usize) -> usize {
        for entry in self.waiting.values_mut() {
            if let Some(moved) = spool.relocated(entry) {
                *entry = moved;
            }
        }
        let files = self.waiting.values().filter(|entry| entry.has_file());
        let rest: Vec<EntryId> = files.skip(limit).map(|entry| entry.id).collect();
        self.first_unlisted = rest.first().copied().into_iter().chain(self.first_unlisted).min();
        rest.iter().for_each(|id| drop(self.waiting.remove(id)));
        rest.len()
    }

    fn pop_next(&mut self) -> Option<(EntryId, Entry)> {
        let is_free = |id: &EntryId| self.first_unlisted.is_none_or(|unlisted| *id < unlisted);
        let is_next = self.waiting.first_key_value().is_some_and(|(id, _)| is_free(id));
        let next = if is_next { self.waiting.pop_first() } else { None };
        // The listed entries are exhausted, so the rest must be listed.
        self.needs_relist |= self.first_unlisted.is_some() && (next.is_none() || self.waiting.is_empty());
        next
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use elpis_tentacle::spool::Intake;

    /// Reads until no more reports arrive, and returns their names in order.
    fn read_all(scanner: &mut Scanner) -> Vec<String> {
        let (mut names, mut idle) = (Vec::new(), 0);
        while idle < 3 {
            scanner.next_list = Instant::now();
            let found = scanner.read_reports(10_000, &HashSet::new());
            idle = if found.is_empty() { idle + 1 } else { 0 };
            names.extend(found.into_iter().map(|parsed| parsed.name));
        }
        names
    }

    #[test]
    fn unreadable_and_deferred_reports_do_not_hold_back_their_shard() {
        let folder = tempfile::tempdir().unwrap();
        let spool = Spool::open(folder.path(), elpis_tentacle::spool::Limits::default()).unwrap();
        let intake = Intake::open(spool.clone(), 1).unwrap();
        spool.set_readiness(&[(7, 1)].into()).unwrap();
        let mut scanner = Scanner::new(spool.clone(), Arc::new(CrashTracker::open(folder.path()).unwrap()));
        scanner.add_shard(7, 1);
        let accept = |name: &str, receive_ms: i64| drop(intake.accept(name, b"<a/>", 7, receive_ms).unwrap());
        accept("a.data", 10);
        accept("b.data", 20);
        intake.clean_up(true).unwrap();
        // A directory in place of the file causes a read error, even for root.
        let unreadable = spool.files(7).unwrap();
        let saved = tempfile::tempdir().unwrap();
        let saved_path = |entry: &Entry| saved.path().join(entry.id.receive_ms.to_string());
        for entry in &unreadable {
            std::fs::rename(entry.path(), saved_path(entry)).unwrap();
            std::fs::create_dir(entry.path()).unwrap();
        }
        for _ in 0..MAX_READ_ERRORS {
            assert!(read_all(&mut scanner).is_empty());
            assert_eq!(scanner.position().oldest_ms, [(7, 10)].into(), "the whole spool may be unreadable");
        }
        accept("c.data", 30);
        assert_eq!(read_all(&mut scanner), ["c.data"]);
        assert_eq!(scanner.position().oldest_ms, [(7, 30)].into());
        let id = scanner.queues[&7].last_read.unwrap();
        scanner.mark_deferred(7, id, AgentId(1));
        let position = scanner.position();
        assert_eq!((position.horizon(7, AgentId(1), 9000), position.lag_ms(100)), (0, 70));
        assert!(position.oldest_ms.is_empty() && position.horizon(7, AgentId(2), 9000) > 0);
        for entry in &unreadable {
            std::fs::remove_dir(entry.path()).unwrap();
            std::fs::rename(saved_path(entry), entry.path()).unwrap();
        }
        scanner.next_skipped_retry = Instant::now();
        assert_eq!(read_all(&mut scanner), ["a.data", "b.data"]);
        assert_eq!(scanner.listed, 0);
    }

    #[test]
    fn reads_files_and_journal_entries_in_order() {
        let folder = tempfile::tempdir().unwrap();
        let spool = Spool::open(folder.path(), elpis_tentacle::spool::Limits::default()).unwrap();
        let intake = Intake::open(spool.clone(), 1).unwrap();
        spool.set_readiness(&[(7, 1)].into()).unwrap();
        let mut scanner = Scanner::new(spool.clone(), Arc::new(CrashTracker::open(folder.path()).unwrap()));
        scanner.add_shard(7, 1);
        let accept = |from: usize, to: usize| -> Vec<String> {
            let names: Vec<String> = (from..to).map(|number| format!("{number}.data")).collect();
            names.iter().for_each(|name| drop(intake.accept(name, b"<a/>", 7, 10).unwrap()));
            names
        };
        // More files than are listed ahead, followed by no new arrivals.
        let long = MAX_LISTED_PER_SHARD * 2 + 1;
        let mut sent = accept(0, long);
        intake.clean_up(true).unwrap();
        assert_eq!(read_all(&mut scanner), sent);
        assert_eq!(scanner.position().oldest_ms, [(7, 10)].into(), "the reports are read, but not committed");
        // Entries that are first seen in the journal and then moved to files, with newer entries behind them.
        sent = accept(long, 2 * long);
        scanner.next_list = Instant::now();
        let mut found: Vec<String> =
            scanner.read_reports(10, &HashSet::new()).into_iter().map(|parsed| parsed.name).collect();
        intake.clean_up(true).unwrap();
        sent.extend(accept(2 * long, 2 * long + 9));
        found.extend(read_all(&mut scanner));
        assert_eq!(found, sent);
        assert_eq!(scanner.listed, 0);
    }
}
