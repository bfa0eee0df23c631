//! The Tentacle server's side of the spool: accepts files, assigns their order, enforces the limits, and
//! allows one pending entry per name.

use super::disk::sync_all;
use super::entry::{encode, read_header, report_key};
use super::journal::Journal;
use super::recover::{Old, recover, restore};
use super::segment::{Fate, Segment, Whose};
use super::{Entry, EntryId, Header, Quiet, READINESS, Spool, SpoolError, Stored, VERSION, remove};
use std::collections::{BTreeMap, HashMap};
use std::fs;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// Number of sequence numbers reserved on disk at a time, so that this many files share one sync. Unused
/// numbers are skipped after a crash.
const SEQUENCE_BLOCK: u64 = 10_000;

/// Size in bytes from which an entry gets its own file and sync, because the journal would write it twice.
pub(crate) const LARGE: usize = 1 << 20;

/// Maximum number of entries that are synced individually. Above it, the whole file system is synced.
const SINGLE: usize = 200;

/// Interval between attempts to restore a previous process's journal when the disk was full.
const AGAIN: Duration = Duration::from_secs(10);

/// Result of accepting a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Accepted {
    /// A new entry was stored.
    New(Header),
    /// An identical file was already pending.
    Known(Header),
}

impl Accepted {
    /// Returns the header of the stored entry.
    pub fn header(&self) -> &Header {
        match self {
            Accepted::New(header) | Accepted::Known(header) => header,
        }
    }
}

/// A received file to add to the spool.
#[derive(Clone, Copy, Debug)]
pub struct Offer<'a> {
    /// File name.
    pub name: &'a str,
    /// File content.
    pub content: &'a [u8],
    /// Shard that the file belongs to.
    pub shard: u16,
    /// Current cluster time, in Unix milliseconds.
    pub now_ms: i64,
}

/// Writer that accepts files into a spool. There must be only one per spool directory, because it keeps the
/// name index and the sizes in memory.
#[derive(Debug)]
pub struct Intake {
    spool: Spool,
    receiver: u64,
    journal: Journal,
    state: Mutex<State>,
    /// Segments of a previous process that could not be restored for lack of space, and the time of the last
    /// attempt.
    old: Mutex<(Vec<Old>, Instant)>,
}

#[derive(Debug, Default)]
struct State {
    names: HashMap<String, Known>,
    /// Content size and name of every entry, from just before it is written until it is deleted.
    sizes: HashMap<Whose, (u64, String)>,
    /// Entries that exist only in the journal.
    records: BTreeMap<Whose, Record>,
    /// Status updates for entries that are not in `records` yet. The data server can process an entry as soon
    /// as it is written.
    early: HashMap<Whose, Fate>,
    bytes: u64,
    last_ms: i64,
    sequence: u64,
    reserved: u64,
}

#[derive(Debug)]
struct Record {
    entry: Entry,
    since: Instant,
    fate: Option<Fate>,
}

#[derive(Clone, Debug)]
struct Known {
    key: String,
    shard: u16,
    id: EntryId,
}

impl Intake {
    /// Like [`open_at`](Self::open_at), for when cluster time is unknown.
    pub fn open(spool: Spool, receiver: u64) -> Result<Intake, SpoolError> {
        Intake::open_at(spool, receiver, 0)
    }

    /// Takes over the spool: indexes the pending entries, empties `tmp` and clears the previous readiness.
    /// `now_ms` is cluster time, or 0 if unknown.
    pub fn open_at(spool: Spool, receiver: u64, now_ms: i64) -> Result<Intake, SpoolError> {
        let path = spool.root.join("tmp");
        for file in fs::read_dir(&path).map_err(|e| SpoolError::io("list", &path, e))?.flatten() {
            remove(&file.path())?;
        }
        remove(&spool.root.join(READINESS))?;
        // Left over from versions that wrote a readiness file per shard.
        let old = spool.root.join("ready");
        if old.exists() {
            fs::remove_dir_all(&old).map_err(|e| SpoolError::io("remove", &old, e))?;
        }
        let (last, old) = recover(&spool, now_ms)?;
        let journal = Journal::open(&spool.root, last)?;
        let mut state = State::default();
        for shard in spool.shards_of_files()? {
            for entry in spool.files(shard)? {
                match read_header(entry.path()) {
                    Ok((header, bytes)) => state.note(&header, bytes),
                    Err(error) => {
                        tracing::warn!(%error, "cannot index a spool entry; leaving it to the data server")
                    }
                }
                state.last_ms = state.last_ms.max(entry.id.receive_ms);
            }
        }
        let path = spool.root.join("sequence");
        match fs::read_to_string(&path) {
            Ok(text) => state.sequence = text.trim().parse().unwrap_or(u64::from(u32::MAX)),
            Err(e) if e.kind() == std::io::ErrorKind::NotFound => {}
            Err(e) => return Err(SpoolError::io("read", &path, e)),
        }
        state.reserved = state.sequence;
        Ok(Intake {
            spool,
            receiver,
            journal,
            state: Mutex::new(state),
            old: Mutex::new((old, Instant::now())),
        })
    }

    /// Returns the underlying spool.
    pub fn spool(&self) -> &Spool {
        &self.spool
    }

    /// Accepts a file. On success, it is on this node's disk. `now_ms` is cluster time.
    pub fn accept(
        &self,
        name: &str,
        content: &[u8],
        shard: u16,
        now_ms: i64,
    ) -> Result<Accepted, SpoolError> {
        let mut accepted = self.accept_all(&[Offer { name, content, shard, now_ms }]);
        accepted.pop().unwrap_or(Err(SpoolError::Full("no file was offered")))
    }

    /// Accepts several files in the given order, sharing one write and one sync.
    pub fn accept_all(&self, offers: &[Offer<'_>]) -> Vec<Result<Accepted, SpoolError>> {
        let keys: Vec<String> = offers.iter().map(|offer| report_key(offer.name, offer.content)).collect();
        let mut accepted: Vec<_> = {
            let mut state = self.lock();
            offers.iter().zip(keys).map(|(offer, key)| self.begin(&mut state, offer, key)).collect()
        };
        let new: Vec<(usize, Header)> = (0..)
            .zip(&accepted)
            .filter_map(|(at, accepted)| match accepted {
                Ok(Accepted::New(header)) => Some((at, header.clone())),
                _ => None,
            })
            .collect();
        let files: Vec<(&Header, &[u8])> =
            new.iter().map(|(at, header)| (header, offers[*at].content)).collect();
        for ((at, header), put) in new.iter().zip(self.put_all(&files)) {
            if let Err(error) = put {
                self.lock().forget(header.shard, header.id());
                accepted[*at] = Err(error);
            }
        }
        accepted
    }

    /// Checks a file against the index and the limits and, if it is new, assigns its ID.
    fn begin(&self, state: &mut State, offer: &Offer<'_>, key: String) -> Result<Accepted, SpoolError> {
        let Offer { name, content, shard, now_ms } = *offer;
        if let Some(known) = state.names.get(name).cloned() {
            // The data server may have just marked the existing entry as done.
            self.read_notes(state, &self.journal.segments())?;
            let found = state.find(&self.spool, known.shard, known.id);
            match (found, known.key == key) {
                (Some((entry, None)), true) => match entry.read() {
                    Ok(stored) => return Ok(Accepted::Known(stored.header)),
                    Err(error) => {
                        tracing::debug!(%error, "duplicate entry disappeared while it was being read")
                    }
                },
                (Some((_, None)), false) => return Err(SpoolError::Exists(name.to_owned())),
                // The existing entry is processed or not yet written. Its space is released when it is
                // deleted.
                _ => {}
            }
        }
        state.check(&self.spool, content.len())?;
        let id = state.next_id(&self.spool, self.receiver, now_ms)?;
        let header = Header {
            version: VERSION,
            name: name.to_owned(),
            receive_ms: id.receive_ms,
            receiver: id.receiver,
            sequence: id.sequence,
            key,
            shard,
            forwarded: false,
        };
        // Index the entry before writing it, so that two senders of the same name cannot both pass.
        state.note(&header, content.len() as u64);
        Ok(Accepted::New(header))
    }

    /// Stores a replica from another node. Returns `false` if the entry was already stored or committed here.
    pub fn take_copy(&self, header: &Header, content: &[u8]) -> Result<bool, SpoolError> {
        self.take_copies(&[(header, content)]).pop().unwrap_or(Ok(false))
    }

    /// Like [`store_replica`](Self::store_replica), for a batch of replicas.
    pub fn take_copies(&self, copies: &[(&Header, &[u8])]) -> Vec<Result<bool, SpoolError>> {
        if let Err(error) = self.current().map(drop) {
            return copies.iter().map(|_| Err(error.clone())).collect();
        }
        let mut taken: Vec<_> =
            copies.iter().map(|(header, content)| self.is_wanted(header, content)).collect();
        let new: Vec<usize> = (0..copies.len()).filter(|at| matches!(taken[*at], Ok(true))).collect();
        let files: Vec<_> = new.iter().map(|at| copies[*at]).collect();
        for (at, put) in new.into_iter().zip(self.put_all(&files)) {
            if let Err(error) = put {
                self.lock().forget(copies[at].0.shard, copies[at].0.id());
                taken[at] = Err(error);
            }
        }
        taken
    }

    /// Verifies a replica, checks the limits, and indexes it so that it can be written. Returns `false` if
    /// the entry already exists.
    fn is_wanted(&self, header: &Header, content: &[u8]) -> Result<bool, SpoolError> {
        let id = header.id();
        if report_key(&header.name, content) != header.key
            || header.version != VERSION
            || header.shard >= 4096
        {
            let why =
                format!("a replica from another node does not match its header (version {})", header.version);
            return Err(SpoolError::Damaged { path: id.file_name().into(), why });
        }
        let mut state = self.lock();
        if state.find(&self.spool, header.shard, id).is_some() {
            return Ok(false);
        }
        state.check(&self.spool, content.len())?;
        state.note(header, content.len() as u64);
        Ok(true)
    }

    /// Writes entries. When this returns, they are on disk and visible to the data server. All but the large
    /// ones share one sync.
    fn put_all(&self, files: &[(&Header, &[u8])]) -> Vec<Result<(), SpoolError>> {
        let mut put: Vec<Result<(), SpoolError>> = Vec::new();
        let (mut places, mut records) = (Vec::new(), Vec::new());
        for (header, content) in files {
            if content.len() >= LARGE {
                put.push(self.spool.put(header, content).map(drop));
                continue;
            }
            put.push(encode(header, content).map(|bytes| {
                places.push(put.len());
                records.push((header.shard, header.id(), bytes));
            }));
        }
        if records.is_empty() {
            return put;
        }
        match self.journal.append(&records) {
            Ok(appended) => self.lock().hold(&appended.entries),
            Err(error) => places.into_iter().for_each(|at| put[at] = Err(error.clone())),
        }
        put
    }

    /// Returns whether the entry is still needed, that is, neither committed nor deleted.
    pub fn needs(&self, shard: u16, id: EntryId) -> Result<bool, SpoolError> {
        let found = self.current()?.find(&self.spool, shard, id);
        Ok(matches!(found, Some((_, None | Some(Fate::Forwarded)))))
    }

    /// Returns whether the entry is pending here, or is committed but not yet deleted on all nodes.
    pub fn stands(&self, shard: u16, id: EntryId) -> bool {
        self.current().is_ok_and(|state| state.find(&self.spool, shard, id).is_some())
    }

    /// Reads a pending entry. Returns `None` if it is no longer pending here.
    pub fn read(&self, shard: u16, id: EntryId) -> Result<Option<Stored>, SpoolError> {
        let found = self.current()?.find(&self.spool, shard, id);
        let Some((entry, None)) = found else { return Ok(None) };
        match entry.read() {
            Err(error) if error.is_gone() => Ok(None),
            stored => stored.map(Some),
        }
    }

    /// Returns a shard's pending entries in acceptance order.
    pub fn entries(&self, shard: u16) -> Result<Vec<Entry>, SpoolError> {
        let records = self.current()?.waiting(shard);
        self.spool.with_files(shard, records)
    }

    /// Returns the journal entries that have been pending since before `cutoff`, in the shards that
    /// `includes_shard` selects.
    pub fn waiting_since(&self, then: Instant, is_wanted: impl Fn(u16) -> bool) -> Vec<Entry> {
        let state = self.lock();
        let waits = |record: &&Record| record.fate.is_none() && record.since < then;
        let old = state.records.values().filter(waits).map(|record| &record.entry);
        old.filter(|entry| is_wanted(entry.shard)).cloned().collect()
    }

    /// Returns the entries that the data server has committed and that have not been deleted on all nodes
    /// yet.
    pub fn done(&self, quiet: &mut Quiet) -> Result<Vec<Entry>, SpoolError> {
        let state = self.current()?;
        let is_done = |record: &&Record| record.fate == Some(Fate::Done);
        let mut done: Vec<Entry> =
            state.records.values().filter(is_done).map(|record| record.entry.clone()).collect();
        drop(state);
        done.extend(self.spool.new_done(quiet)?);
        Ok(done)
    }

    /// Locks the state and applies the data server's latest status updates.
    fn current(&self) -> Result<MutexGuard<'_, State>, SpoolError> {
        let mut state = self.lock();
        self.read_notes(&mut state, &self.journal.segments())?;
        Ok(state)
    }

    fn read_notes(&self, state: &mut State, segments: &[Arc<Segment>]) -> Result<(), SpoolError> {
        for segment in segments {
            for ((shard, id), fate) in segment.news()? {
                if fate == Fate::Deleted {
                    state.forget(shard, id);
                } else if let Some(record) = state.records.get_mut(&(shard, id)) {
                    record.fate = Some(fate);
                } else if state.sizes.contains_key(&(shard, id)) {
                    state.early.insert((shard, id), fate);
                }
            }
        }
        Ok(())
    }

    /// Removes journal segments that are no longer needed; call it periodically. `force` removes all of them
    /// and is for shutdown, because the next process may be a version that cannot read the journal.
    pub fn tidy(&self, now: bool) -> Result<(), SpoolError> {
        let (ripe, mut outcome) = self.journal.ripe(now);
        outcome = outcome.and(self.restore_old(now));
        for part in ripe {
            if let Err(error) = self.clear(&part.segment) {
                self.journal.back(part);
                outcome = Err(error);
            }
        }
        outcome
    }

    fn restore_old(&self, now: bool) -> Result<(), SpoolError> {
        let mut held = self.old.lock().unwrap_or_else(PoisonError::into_inner);
        let (old, tried) = &mut *held;
        if old.is_empty() || (!now && tried.elapsed() < AGAIN) {
            return Ok(());
        }
        let (made, outcome) = restore(&self.spool, old, 0);
        *tried = Instant::now();
        let mut state = self.lock();
        made.iter().for_each(|(header, bytes)| state.note(header, *bytes));
        outcome
    }

    /// Moves a segment's remaining entries to their own files and deletes the segment.
    fn clear(&self, segment: &Arc<Segment>) -> Result<(), SpoolError> {
        let left: Vec<(Entry, Option<Fate>)> = {
            let mut state = self.lock();
            self.read_notes(&mut state, std::slice::from_ref(segment))?;
            let is_left = |record: &&Record| record.entry.segment() == Some(segment);
            state.records.values().filter(is_left).map(|record| (record.entry.clone(), record.fate)).collect()
        };
        let are_few = left.len() <= SINGLE;
        for (entry, fate) in &left {
            let folder = match fate {
                None => "work",
                Some(Fate::Done) => "done",
                Some(Fate::Deleted | Fate::Forwarded) => continue,
            };
            let target = self.spool.file(folder, entry.shard, entry.id);
            self.spool.write_file(target.path(), &entry.bytes()?, are_few)?;
        }
        if !are_few {
            sync_all(&self.spool.root)?;
        }
        let mut state = self.lock();
        left.iter().for_each(|(entry, _)| drop(state.records.remove(&(entry.shard, entry.id))));
        segment.remove()?;
        // From now on, the data server moves the files itself. Apply the status updates that it wrote just
        // before.
        for ((shard, id), fate) in segment.news()? {
            match self.spool.entry(shard, id) {
                entry if fate == Fate::Done => self.spool.done(&entry)?,
                entry => self.spool.delete(&entry)?,
            }
        }
        drop(state);
        if !left.is_empty() {
            self.spool.tell();
        }
        segment.remove_notes()
    }

    /// Deletes an entry and releases its space.
    pub fn delete(&self, entry: &Entry) -> Result<(), SpoolError> {
        self.delete_all(std::slice::from_ref(entry))
    }

    /// Deletes several entries and releases their space.
    pub fn delete_all(&self, entries: &[Entry]) -> Result<(), SpoolError> {
        let mut noted: Vec<(Arc<Segment>, Vec<Whose>)> = Vec::new();
        let mut files = Vec::new();
        let mut state = self.lock();
        for entry in entries {
            let place = (entry.shard, entry.id);
            let record = state.records.get(&place).and_then(|record| record.entry.segment());
            match (record, noted.last_mut()) {
                (Some(segment), Some((last, places))) if last == segment => places.push(place),
                (Some(segment), _) => noted.push((segment.clone(), vec![place])),
                // The entry has since been moved to its own file.
                (None, _) if !entry.has_file() => {
                    files.extend(
                        ["work", "done"].map(|folder| self.spool.file(folder, entry.shard, entry.id)),
                    );
                }
                (None, _) => files.push(entry.clone()),
            }
            state.forget(entry.shard, entry.id);
        }
        drop(state);
        for (segment, places) in noted {
            // The local data server may take over the shard, and can then skip these entries.
            if let Err(error) = segment.note(Fate::Deleted, &places) {
                tracing::debug!(%error, "cannot mark entries as deleted; they may be read again");
            }
        }
        files.iter().try_for_each(|entry| remove(entry.path()))
    }

    /// Returns the number and total content bytes of the entries that are pending or not yet deleted.
    pub fn waiting(&self) -> (u64, u64) {
        let state = self.lock();
        (state.sizes.len() as u64, state.bytes)
    }

    /// Returns the receive time of the oldest entry in the backlog, in Unix milliseconds.
    pub fn oldest_receive_ms(&self) -> Option<i64> {
        self.lock().sizes.keys().map(|(_, id)| id.receive_ms).min()
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    fn note(&mut self, header: &Header, bytes: u64) {
        let known = Known { key: header.key.clone(), shard: header.shard, id: header.id() };
        self.names.insert(header.name.clone(), known);
        let old = self.sizes.insert((header.shard, header.id()), (bytes, header.name.clone()));
        self.bytes = self.bytes + bytes - old.map_or(0, |old| old.0);
    }

    /// Records journal entries that are now on disk.
    fn hold(&mut self, entries: &[Entry]) {
        let since = Instant::now();
        for entry in entries {
            let place = (entry.shard, entry.id);
            // Another node may have requested the entry's deletion in the meantime.
            if self.sizes.contains_key(&place) {
                let fate = self.early.remove(&place);
                self.records.insert(place, Record { entry: entry.clone(), since, fate });
            }
        }
    }

    /// Returns an entry and its status (`None` while it is pending), or `None` if the entry is not in this
    /// spool.
    fn find(&self, spool: &Spool, shard: u16, id: EntryId) -> Option<(Entry, Option<Fate>)> {
        if let Some(record) = self.records.get(&(shard, id)) {
            return Some((record.entry.clone(), record.fate));
        }
        let stands = |folder| Some(spool.file(folder, shard, id)).filter(|entry| entry.path().exists());
        // Only indexed entries can be pending in a file.
        let waits = if self.sizes.contains_key(&(shard, id)) { stands("work") } else { None };
        waits.map(|entry| (entry, None)).or_else(|| Some((stands("done")?, Some(Fate::Done))))
    }

    /// Returns a shard's pending journal entries in acceptance order.
    fn waiting(&self, shard: u16) -> Vec<Entry> {
        let of_shard = self.records.range((shard, EntryId::MIN)..=(shard, EntryId::MAX));
        let waits = of_shard.filter(|(_, record)| record.fate.is_none());
        waits.map(|(_, record)| record.entry.clone()).collect()
    }

    fn forget(&mut self, shard: u16, id: EntryId) {
        self.records.remove(&(shard, id));
        self.early.remove(&(shard, id));
        let Some((bytes, name)) = self.sizes.remove(&(shard, id)) else { return };
        self.bytes -= bytes;
        if self.names.get(&name).is_some_and(|known| known.id == id && known.shard == shard) {
            self.names.remove(&name);
        }
    }

    fn check(&self, spool: &Spool, size: usize) -> Result<(), SpoolError> {
        if self.bytes + size as u64 > spool.limits.bytes {
            return Err(SpoolError::Full("size limit reached"));
        }
        if self.sizes.len() as u64 >= spool.limits.entries {
            return Err(SpoolError::Full("entry limit reached"));
        }
        Ok(())
    }

    fn next_id(&mut self, spool: &Spool, receiver: u64, now_ms: i64) -> Result<EntryId, SpoolError> {
        if self.sequence >= self.reserved {
            let reserved = self.sequence + SEQUENCE_BLOCK;
            spool.write_file(&spool.root.join("sequence"), reserved.to_string().as_bytes(), true)?;
            self.reserved = reserved;
        }
        self.sequence += 1;
        // Acceptance order must be monotonic, even if a new master's clock is behind.
        self.last_ms = self.last_ms.max(now_ms);
        Ok(EntryId { receive_ms: self.last_ms, receiver, sequence: self.sequence })
    }
}
