//! Finds and reads spooled files of the shards that are held. Blocks on the disk: runs on a blocking thread.

use super::crashes::{Crashes, MAX_CRASHES, QUARANTINE_REASON};
use super::parsed::{Bad, Parsed};
use elpis_agentxml::{Limits, agent_name_in, read};
use elpis_tentacle::spool::{Entry, EntryId, Spool, SpoolError, Stored, Tail};
use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

/// Files of a shard listed ahead: at least, and at most.
const LISTED_MIN: usize = 64;
const LISTED_MAX: usize = 2_000;
/// Of all shards, where that leaves the least for each.
const LISTED_ALL: usize = 100_000;
/// Pause between two looks at the journal and the folders.
const LIST_EVERY: Duration = Duration::from_millis(100);
/// All folders are looked at so often, whatever the spool says.
const LIST_ALL_EVERY: Duration = Duration::from_secs(20);
/// Files of one gathering.
const FILES: usize = 500;
/// Bytes of one gathering.
const BYTES: usize = 16 << 20;
/// Files of one shard before the next shard has its turn.
const A_TURN: usize = 32;

#[derive(Debug, Default)]
struct Slot {
    epoch: u64,
    ready: bool,
    /// Time of the folder at the last listing.
    changed: Option<SystemTime>,
    /// List again although the folder's time stands: its clock is coarse.
    again: bool,
    /// All that waits in the journal is to be found.
    reread: bool,
    waiting: BTreeMap<EntryId, Entry>,
    /// The first file that is not listed: nothing from there on may be given out before it is.
    unlisted: Option<EntryId>,
    /// Given out and not finished.
    out: BTreeSet<EntryId>,
}

/// The shards of one lane, and what waits in them.
#[derive(Debug)]
pub(super) struct Scanner {
    spool: Spool,
    crashes: Arc<Crashes>,
    journal: Tail,
    limits: Limits,
    slots: BTreeMap<u16, Slot>,
    next_list: Instant,
    next_full_list: Instant,
    /// The spool's news at the last listing.
    news: Option<SystemTime>,
    /// Some folder was left out, or the clock of the news is too coarse to be sure.
    unsure: bool,
    /// Some shard is not ready yet, or is to be listed again.
    due: bool,
    /// Entries of all shards that wait.
    listed: usize,
    /// Shard after which the next gathering begins.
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

    /// This shard is worked on in this epoch.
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

    /// These entries left the work folder.
    pub(super) fn finished(&mut self, shard: u16, id: EntryId) {
        if let Some(slot) = self.slots.get_mut(&shard) {
            slot.out.remove(&id);
        }
    }

    /// This entry was not dealt with: it is given out again, after the next listing. Those behind it wait for it.
    pub(super) fn again(&mut self, entry: Entry) {
        let Some(slot) = self.slots.get_mut(&entry.shard) else { return };
        slot.out.remove(&entry.id);
        slot.unlisted = slot.unlisted.into_iter().chain([entry.id]).min();
        (slot.again, self.due) = (true, true);
        self.listed += usize::from(slot.waiting.insert(entry.id, entry).is_none());
    }

    /// Looks for new entries, ten times a second at most, then reads files up to the bounds: `values` values, [`FILES`] files.
    /// Files of `paused` shards stay where they are.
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
                        // A shard whose files fill every gathering must not keep the turn.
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
                        // Somebody else was faster.
                        Err(error) if error.is_gone() => {
                            self.finished(shard, id);
                            continue;
                        }
                        Err(error) if !matches!(error, SpoolError::Damaged { .. }) => {
                            tracing::warn!(entry = %id, %error, "a spooled file cannot be read; trying again");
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

    /// Files are listed that no gathering has taken yet.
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

    /// Looks at the journal, then at folders that changed: a large file that came before a small one is found before it is
    /// given out.
    fn list(&mut self) {
        // What the other nodes had is here before a shard is ready.
        if self.slots.values().any(|slot| !slot.ready) {
            let readiness = self.spool.readiness();
            for (shard, slot) in self.slots.iter_mut().filter(|(_, slot)| !slot.ready) {
                slot.ready = readiness.get(shard) == Some(&slot.epoch);
                (slot.again, slot.reread) = (slot.ready, slot.ready);
            }
        }
        self.follow();
        // Before the folders: what comes meanwhile is seen next time.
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
            // The rest of a long list can wait until what is known of it is given out.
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
                    // A file there may have come before what the journal has.
                    slot.unlisted = Some(EntryId { receive_ms: i64::MIN, receiver: 0, sequence: 0 });
                    tracing::warn!(shard, %error, "a folder of the spool cannot be listed; trying again");
                }
            }
            self.due |= slot.again;
        }
    }

    /// Files of a shard listed ahead.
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
                // Some of it may have been read.
                self.slots.values_mut().for_each(|slot| slot.reread = slot.ready);
                return tracing::warn!(%error, "the spool's journal cannot be read; trying again");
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

/// Identifies an entry on every node before its report key is known.
fn crash_key(id: EntryId) -> [u8; 32] {
    let mut key = [0xff; 32];
    key[..8].copy_from_slice(&id.receive_ms.to_be_bytes());
    key[8..16].copy_from_slice(&id.receiver.to_be_bytes());
    key[16..24].copy_from_slice(&id.sequence.to_be_bytes());
    key
}

impl Slot {
    /// Entries whose segment is gone have files now; says how many of those are too many to be listed ahead.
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
        // What was listed is over: the rest of the list is due.
        self.again |= self.unlisted.is_some() && (next.is_none() || self.waiting.is_empty());
        next
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use elpis_tentacle::spool::Intake;

    /// Looks until nothing more comes; names in their order.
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
        // More than are listed ahead, then nothing for a while.
        let long = LISTED_MAX * 2 + 1;
        let mut sent = accept(0, long);
        intake.tidy(true).unwrap();
        assert_eq!(all(&mut scanner), sent);
        // Seen in the journal, then moved to files, with others behind them.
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
