//! Finds and reads the spooled reports of the active shards. Performs blocking disk I/O, so it runs on a
//! blocking thread.

use super::crashes::{Crashes, MAX_CRASHES, QUARANTINE_REASON};
use super::incoming::{Bad, Parsed};
use elpis_agentxml::{Limits, agent_name_in, read};
use elpis_tentacle::spool::{Entry, EntryId, Spool, SpoolError, Stored, Tail};
use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

/// Lower and upper bound on the number of files listed ahead per shard.
const LISTED_MIN: usize = 64;
const LISTED_MAX: usize = 2_000;
/// Number of files listed ahead across all shards, unless that leaves less than the minimum per shard.
const LISTED_ALL: usize = 100_000;
/// Minimum interval between polls of the journal and the shard directories.
const LIST_EVERY: Duration = Duration::from_millis(100);
/// Interval at which all shard directories are checked, even if the spool signals no change.
const LIST_ALL_EVERY: Duration = Duration::from_secs(20);
/// Maximum number of files per read.
const FILES: usize = 500;
/// Maximum number of bytes per read.
const BYTES: usize = 16 << 20;
/// Number of files read from one shard before moving on to the next.
const A_TURN: usize = 32;

#[derive(Debug, Default)]
struct Slot {
    epoch: u64,
    ready: bool,
    /// Modification time of the shard's directory at the last listing.
    changed: Option<SystemTime>,
    /// Whether to list the directory again even if its modification time is unchanged, because that time is
    /// coarse.
    again: bool,
    /// Whether all of the shard's pending journal entries must be read again.
    reread: bool,
    waiting: BTreeMap<EntryId, Entry>,
    /// The first file that has not been listed. No entry from this id on may be returned until it is listed.
    unlisted: Option<EntryId>,
    /// Entries that were passed to the lane and are not finished yet.
    out: BTreeSet<EntryId>,
}

/// Tracks the pending spool entries of one lane's shards.
#[derive(Debug)]
pub(super) struct Scanner {
    spool: Spool,
    crashes: Arc<Crashes>,
    journal: Tail,
    limits: Limits,
    slots: BTreeMap<u16, Slot>,
    next_list: Instant,
    next_full_list: Instant,
    /// The spool's change timestamp at the last listing.
    news: Option<SystemTime>,
    /// Whether the next listing must check all directories, because one was skipped or the change timestamp
    /// is too coarse to rely on.
    unsure: bool,
    /// Whether some shard is not ready yet or must be listed again.
    due: bool,
    /// Number of waiting entries across all shards.
    listed: usize,
    /// The shard at which the next read starts.
    turn: u16,
}

impl Scanner {
    pub(super) fn new(spool: Spool, crashes: Arc<Crashes>) -> Scanner {
        Scanner {
            journal: spool.tail(),
            spool,
            crashes,
            limits: Limits::default(),
            slots: BTreeMap::new(),
            next_list: Instant::now(),
            next_full_list: Instant::now(),
            news: None,
            unsure: true,
            due: true,
            listed: 0,
            turn: 0,
        }
    }

    /// Starts scanning a shard in the given epoch, unless it is already being scanned in that epoch.
    pub(super) fn keep(&mut self, shard: u16, epoch: u64) {
        if self.slots.get(&shard).is_none_or(|slot| slot.epoch != epoch) {
            self.remove(shard);
            self.slots.insert(shard, Slot { epoch, ..Slot::default() });
            self.due = true;
        }
    }

    pub(super) fn remove(&mut self, shard: u16) {
        if let Some(slot) = self.slots.remove(&shard) {
            self.listed -= slot.waiting.len();
        }
    }

    /// Records that an entry has been removed from the spool.
    pub(super) fn finished(&mut self, shard: u16, id: EntryId) {
        if let Some(slot) = self.slots.get_mut(&shard) {
            slot.out.remove(&id);
        }
    }

    /// Requeues an unprocessed entry. It is returned again after the next listing, and later entries wait
    /// behind it.
    pub(super) fn again(&mut self, entry: Entry) {
        let Some(slot) = self.slots.get_mut(&entry.shard) else { return };
        slot.out.remove(&entry.id);
        slot.unlisted = slot.unlisted.into_iter().chain([entry.id]).min();
        (slot.again, self.due) = (true, true);
        self.listed += usize::from(slot.waiting.insert(entry.id, entry).is_none());
    }

    /// Polls for new entries, at most ten times per second, then reads reports up to the limits of `values`
    /// values and [`MAX_FILES_PER_READ`] files. Skips the `paused` shards.
    pub(super) fn gather(&mut self, values: usize, paused: &HashSet<u16>) -> Vec<Parsed> {
        if Instant::now() >= self.next_list {
            self.list();
            self.next_list = Instant::now() + LIST_EVERY;
        }
        let (mut found, mut taken, mut bytes) = (Vec::new(), 0, 0);
        if self.listed == 0 {
            return found;
        }
        let in_turn = self.slots.range(self.turn..).chain(self.slots.range(..self.turn));
        let waits = in_turn.filter(|(shard, slot)| !slot.waiting.is_empty() && !paused.contains(shard));
        let shards: Vec<u16> = waits.map(|(shard, _)| *shard).collect();
        loop {
            let before = found.len();
            for &shard in &shards {
                for in_turn in 0..A_TURN {
                    if taken >= values || found.len() >= FILES || bytes >= BYTES {
                        // Move on to the next shard, so that a shard that fills every read cannot starve the
                        // others.
                        self.turn = shard + u16::from(in_turn > 0);
                        return found;
                    }
                    let Some(slot) = self.slots.get_mut(&shard) else { break };
                    let next = slot.next();
                    self.due |= slot.again;
                    let Some((id, entry)) = next else { break };
                    self.listed -= 1;
                    slot.out.insert(id);
                    let parsed = match self.spool.read(&entry) {
                        // The entry was removed concurrently.
                        Err(error) if error.is_gone() => {
                            self.finished(shard, id);
                            continue;
                        }
                        Err(error) if !matches!(error, SpoolError::Damaged { .. }) => {
                            tracing::warn!(entry = %id, %error, "cannot read a spooled report; retrying");
                            self.again(entry);
                            break;
                        }
                        stored => self.parse(entry, stored),
                    };
                    bytes += parsed.bytes;
                    taken += parsed.values();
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

    fn parse(&self, entry: Entry, stored: Result<Stored, SpoolError>) -> Parsed {
        let stored = match stored {
            Ok(stored) => stored,
            Err(error) => return Parsed::damaged(entry, error.to_string()),
        };
        let (key, bytes) = (crash_key(entry.id), stored.content.len());
        let bad = |why, line| Bad { why, line, agent: agent_name_in(&stored.content) };
        if self.crashes.count(&key) >= MAX_CRASHES {
            return Parsed::of_file(
                entry,
                &stored.header,
                Err(bad(QUARANTINE_REASON.to_owned(), None)),
                bytes,
            );
        }
        self.crashes.track(&key, || {
            let report =
                read(&stored.content, &self.limits).map_err(|error| bad(error.to_string(), error.line()));
            Parsed::of_file(entry, &stored.header, report, bytes)
        })
    }

    /// Polls the journal, then the changed directories. With this order, a large file that arrived before a
    /// small journal entry is found before that entry is returned.
    fn list(&mut self) {
        // A shard is ready only once the copies held by other nodes have arrived here.
        if self.slots.values().any(|slot| !slot.ready) {
            let readiness = self.spool.readiness();
            for (shard, slot) in self.slots.iter_mut().filter(|(_, slot)| !slot.ready) {
                slot.ready = readiness.get(shard) == Some(&slot.epoch);
                (slot.again, slot.reread) = (slot.ready, slot.ready);
            }
        }
        self.follow();
        // Read the timestamp before the directories, so that files that arrive in between are found next
        // time.
        let news = self.spool.news();
        let moved = news != self.news;
        let full = moved || self.unsure || Instant::now() >= self.next_full_list;
        (self.news, self.unsure) = (news, moved);
        if full {
            self.next_full_list = Instant::now() + LIST_ALL_EVERY;
        } else if !self.due {
            return;
        }
        self.due = false;
        let most = self.most();
        for (&shard, slot) in self.slots.iter_mut().filter(|(_, slot)| slot.ready) {
            // The rest of a long listing can wait until the entries listed so far have been read.
            if !slot.again && (!full || slot.unlisted.is_some()) {
                continue;
            }
            let time = self.spool.news_of(shard);
            let moved = time != slot.changed;
            if !moved && !slot.again {
                continue;
            }
            slot.again = moved;
            slot.changed = time;
            match self.spool.files(shard) {
                Ok(files) => {
                    let new = files.into_iter().filter(|file| !slot.out.contains(&file.id));
                    let mut new = new.filter(|file| !slot.waiting.contains_key(&file.id)).collect::<Vec<_>>();
                    slot.unlisted = new.get(most).map(|file| file.id);
                    new.truncate(most);
                    slot.again &= slot.unlisted.is_none();
                    self.listed += new.len();
                    slot.waiting.extend(new.into_iter().map(|file| (file.id, file)));
                }
                Err(error) => {
                    slot.again = true;
                    // Block the shard: a file in the directory may be older than the journal's entries.
                    slot.unlisted = Some(EntryId { receive_ms: i64::MIN, receiver: 0, sequence: 0 });
                    tracing::warn!(shard, %error, "cannot list a spool directory; retrying");
                }
            }
            self.due |= slot.again;
        }
    }

    /// Returns the number of files to list ahead per shard.
    fn most(&self) -> usize {
        (LISTED_ALL / self.slots.len().max(1)).clamp(LISTED_MIN, LISTED_MAX)
    }

    fn follow(&mut self) {
        let new: HashSet<u16> =
            self.slots.iter().filter(|(_, slot)| slot.reread).map(|(shard, _)| *shard).collect();
        let is_followed = |shard| self.slots.get(&shard).is_some_and(|slot: &Slot| slot.ready);
        let came = match self.journal.look(is_followed, &new) {
            Ok(came) => came,
            Err(error) => {
                // The journal may have been partly consumed, so read it again for all shards.
                self.slots.values_mut().for_each(|slot| slot.reread = slot.ready);
                return tracing::warn!(%error, "cannot read the spool's journal; retrying");
            }
        };
        if came.has_gone {
            let most = self.most();
            self.listed -=
                self.slots.values_mut().map(|slot| slot.follow_moves(&self.spool, most)).sum::<usize>();
        }
        for entry in came.entries {
            let Some(slot) = self.slots.get_mut(&entry.shard) else { continue };
            if !slot.out.contains(&entry.id) && slot.waiting.insert(entry.id, entry).is_none() {
                self.listed += 1;
            }
        }
        self.slots.values_mut().for_each(|slot| slot.reread = false);
    }
}

/// Returns a key that identifies an entry on every node before its report key is known.
fn crash_key(id: EntryId) -> [u8; 32] {
    let mut key = [0xff; 32];
    key[..8].copy_from_slice(&id.receive_ms.to_be_bytes());
    key[8..16].copy_from_slice(&id.receiver.to_be_bytes());
    key[16..24].copy_from_slice(&id.sequence.to_be_bytes());
    key
}

impl Slot {
    /// Updates the entries that were moved from a deleted journal segment to their own files. Drops those
    /// beyond the listing limit and returns their number.
    fn follow_moves(&mut self, spool: &Spool, most: usize) -> usize {
        for entry in self.waiting.values_mut() {
            if let Some(moved) = spool.moved(entry) {
                *entry = moved;
            }
        }
        let files = self.waiting.values().filter(|entry| entry.has_file());
        let rest: Vec<EntryId> = files.skip(most).map(|entry| entry.id).collect();
        self.unlisted = rest.first().copied().into_iter().chain(self.unlisted).min();
        rest.iter().for_each(|id| drop(self.waiting.remove(id)));
        rest.len()
    }

    fn next(&mut self) -> Option<(EntryId, Entry)> {
        let is_free = |id: &EntryId| self.unlisted.is_none_or(|unlisted| *id < unlisted);
        let is_next = self.waiting.first_key_value().is_some_and(|(id, _)| is_free(id));
        let next = if is_next { self.waiting.pop_first() } else { None };
        // The listed entries are exhausted, so the rest must be listed.
        self.again |= self.unlisted.is_some() && (next.is_none() || self.waiting.is_empty());
        next
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use elpis_tentacle::spool::Intake;

    /// Reads until no more reports arrive, and returns their names in order.
    fn all(scanner: &mut Scanner) -> Vec<String> {
        let (mut names, mut idle) = (Vec::new(), 0);
        while idle < 3 {
            scanner.next_list = Instant::now();
            let found = scanner.gather(10_000, &HashSet::new());
            idle = if found.is_empty() { idle + 1 } else { 0 };
            names.extend(found.into_iter().map(|parsed| parsed.name));
        }
        names
    }

    #[test]
    fn many_files_and_what_the_journal_has_come_in_their_order() {
        let folder = tempfile::tempdir().unwrap();
        let spool = Spool::open(folder.path(), elpis_tentacle::spool::Limits::default()).unwrap();
        let intake = Intake::open(spool.clone(), 1).unwrap();
        spool.set_readiness(&[(7, 1)].into()).unwrap();
        let mut scanner = Scanner::new(spool.clone(), Arc::new(Crashes::open(folder.path()).unwrap()));
        scanner.keep(7, 1);
        let accept = |from: usize, to: usize| -> Vec<String> {
            let names: Vec<String> = (from..to).map(|number| format!("{number}.data")).collect();
            names.iter().for_each(|name| drop(intake.accept(name, b"<a/>", 7, 10).unwrap()));
            names
        };
        // More files than are listed ahead, followed by no new arrivals.
        let long = LISTED_MAX * 2 + 1;
        let mut sent = accept(0, long);
        intake.tidy(true).unwrap();
        assert_eq!(all(&mut scanner), sent);
        // Entries that are first seen in the journal and then moved to files, with newer entries behind them.
        sent = accept(long, 2 * long);
        scanner.next_list = Instant::now();
        let mut found: Vec<String> =
            scanner.gather(10, &HashSet::new()).into_iter().map(|parsed| parsed.name).collect();
        intake.tidy(true).unwrap();
        sent.extend(accept(2 * long, 2 * long + 9));
        found.extend(all(&mut scanner));
        assert_eq!(found, sent);
        assert_eq!(scanner.listed, 0);
    }
}
