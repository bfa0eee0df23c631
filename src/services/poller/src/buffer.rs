//! The uncommitted results or traps: a log of records in numbered files. When it is full, the oldest file is deleted.
//!
//! A record is its content's length and CRC-32C, four bytes each, and then the content. Each process starts a new file, so a
//! record that a power failure has cut short is the last of its file.

use crate::directory::create_private;
use elpis_source_api::poller::Losses;
use elpis_source_api::{Reading, decode};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::marker::PhantomData;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;

const HEADER_BYTES: u64 = 8;
/// A file has at most this share of the limit, and this size. A restart resends the committed part of one.
const FILES_PER_LIMIT: u64 = 8;
const MAX_FILE_BYTES: u64 = 256 << 10;

/// Items that were buffered together.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Record<T = Reading> {
    /// The [era](crate::clock) of its times.
    pub(crate) era: u32,
    /// When it was buffered, in Unix seconds.
    pub(crate) written_at: i64,
    pub(crate) items: Vec<T>,
}

/// The number of a file, and an offset in it.
pub(crate) type Position = (u64, u64);

#[derive(Debug)]
pub(crate) struct Buffer<T = Reading> {
    directory: PathBuf,
    limit: u64,
    /// The length of each file, by its number.
    files: BTreeMap<u64, u64>,
    /// The last file, and its number.
    current: (u64, Arc<File>),
    /// The files that have been written since they were last synced.
    unsynced: Vec<Arc<File>>,
    /// The earlier file that was read last, and its number.
    opened: Option<(u64, Arc<File>)>,
    /// All before this is committed.
    start: Position,
    pub(crate) losses: Losses,
    /// Whether records have been discarded since the buffer was last empty.
    has_overflowed: bool,
    item: PhantomData<T>,
}

fn file_path(directory: &Path, number: u64) -> PathBuf {
    directory.join(format!("{number:012}"))
}

fn create(directory: &Path, number: u64) -> io::Result<(u64, Arc<File>)> {
    let mut options = File::options();
    let file =
        options.read(true).write(true).create_new(true).mode(0o600).open(file_path(directory, number))?;
    Ok((number, Arc::new(file)))
}

impl<T: DeserializeOwned> Buffer<T> {
    pub(crate) fn open(directory: &Path, limit: u64, losses: Losses) -> io::Result<Buffer<T>> {
        create_private(directory)?;
        let mut files = BTreeMap::new();
        for entry in fs::read_dir(directory)? {
            let entry = entry?;
            let Some(number) = entry.file_name().to_str().and_then(|name| name.parse::<u64>().ok()) else {
                continue;
            };
            match entry.metadata()?.len() {
                0 => fs::remove_file(entry.path())?,
                len => files.extend([(number, len)]),
            }
        }
        let current = create(directory, files.keys().next_back().map_or(1, |last| last + 1))?;
        files.insert(current.0, 0);
        let (directory, unsynced) = (directory.to_owned(), Vec::new());
        Ok(Buffer {
            directory,
            limit,
            files,
            current,
            unsynced,
            opened: None,
            start: (0, 0),
            losses,
            has_overflowed: false,
            item: PhantomData,
        })
    }

    /// Returns the position of the oldest uncommitted record.
    pub(crate) fn start(&self) -> Position {
        self.start
    }

    /// Returns the size of the uncommitted records.
    pub(crate) fn bytes(&self) -> u64 {
        let committed = if self.files.contains_key(&self.start.0) { self.start.1 } else { 0 };
        self.files.values().sum::<u64>().saturating_sub(committed)
    }

    /// Returns whether half of the limit is free, and the disk has had room so far.
    pub(crate) fn has_room_to_spare(&self) -> bool {
        self.bytes() < self.limit / 2 && !self.has_overflowed
    }

    /// Appends an [encoded](elpis_source_api::encode) record. Old ones make room for it if the buffer or the disk is full.
    /// Returns `false` if there is none even then, and counts its `items` as lost.
    pub(crate) fn append(&mut self, content: &[u8], items: usize) -> io::Result<bool> {
        let length = u32::try_from(content.len()).map_err(io::Error::other)?;
        let record = [&length.to_be_bytes(), &crc32c::crc32c(content).to_be_bytes(), content].concat();
        loop {
            match self.write(&record) {
                Err(error) if matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded) => {
                    if self.files.len() == 1 && !self.rewind()? {
                        self.losses.overflow += items as u64;
                        return Ok(false);
                    }
                    if self.files.len() > 1 {
                        self.discard_oldest()?;
                    }
                }
                result => break result?,
            }
        }
        while self.files.len() > 1 && self.bytes() > self.limit {
            self.discard_oldest()?;
        }
        Ok(true)
    }

    /// Frees the space of the only file, if it has records and all are committed. Returns whether it has.
    fn rewind(&mut self) -> io::Result<bool> {
        let number = self.current.0;
        if self.bytes() > 0 || self.files.get(&number).is_none_or(|len| *len == 0) {
            return Ok(false);
        }
        self.current.1.set_len(0)?;
        fs::rename(file_path(&self.directory, number), file_path(&self.directory, number + 1))?;
        (self.current.0, self.files, self.start) =
            (number + 1, BTreeMap::from([(number + 1, 0)]), (number + 1, 0));
        Ok(true)
    }

    fn write(&mut self, record: &[u8]) -> io::Result<()> {
        let max_file_bytes = (self.limit / FILES_PER_LIMIT).min(MAX_FILE_BYTES);
        if self.files.get(&self.current.0).is_some_and(|len| *len > max_file_bytes) {
            self.current = create(&self.directory, self.current.0 + 1)?;
        }
        let (number, file) = &self.current;
        let len = self.files.entry(*number).or_default();
        file.write_all_at(record, *len)?;
        *len += record.len() as u64;
        if !self.unsynced.last().is_some_and(|last| Arc::ptr_eq(last, file)) {
            self.unsynced.push(file.clone());
        }
        Ok(())
    }

    /// Deletes the oldest file, and counts its uncommitted results as lost.
    fn discard_oldest(&mut self) -> io::Result<()> {
        let Some(oldest) = self.files.keys().next().copied() else { return Ok(()) };
        let mut position = self.start;
        while let Some((record, next)) = self.read(position)?.filter(|(_, next)| next.0 == oldest) {
            self.losses.overflow += record.items.len() as u64;
            position = next;
        }
        self.release((oldest + 1, 0))?;
        self.has_overflowed = self.bytes() > 0;
        Ok(())
    }

    /// Returns the first record at or after a position, and the position behind it.
    pub(crate) fn read(&mut self, from: Position) -> io::Result<Option<(Record<T>, Position)>> {
        let mut from = from.max(self.start);
        while let Some((number, len)) = self.files.range(from.0..).next().map(|(number, len)| (*number, *len))
        {
            let offset = if number == from.0 { from.1 } else { 0 };
            if offset < len {
                let file = self.file(number)?;
                if let Some((record, end)) = read_record(&file, offset, len)? {
                    return Ok(Some((record, (number, end))));
                }
                tracing::warn!(file = number, offset, "discarding the damaged end of a buffer file");
                self.losses.damaged_files += 1;
                self.files.insert(number, offset);
            }
            from = (number + 1, 0);
        }
        Ok(None)
    }

    fn file(&mut self, number: u64) -> io::Result<Arc<File>> {
        if let Some((_, file)) =
            std::iter::once(&self.current).chain(&self.opened).find(|(open, _)| *open == number)
        {
            return Ok(file.clone());
        }
        let file = Arc::new(File::open(file_path(&self.directory, number))?);
        self.opened = Some((number, file.clone()));
        Ok(file)
    }

    /// Records that all before a position is committed, and deletes the files that are no longer needed.
    pub(crate) fn release(&mut self, until: Position) -> io::Result<()> {
        self.start = self.start.max(until);
        while let Some(entry) = self.files.first_entry()
            && *entry.key() != self.current.0
            && (*entry.key(), *entry.get()) <= self.start
        {
            fs::remove_file(file_path(&self.directory, entry.remove_entry().0))?;
            // An open file would keep its space.
            self.opened = None;
        }
        if self.bytes() == 0 {
            self.unsynced.clear();
            self.has_overflowed = false;
        }
        Ok(())
    }

    /// Returns the files that must be synced to make the uncommitted records durable.
    pub(crate) fn take_unsynced(&mut self) -> Vec<Arc<File>> {
        std::mem::take(&mut self.unsynced)
    }

    /// Deletes the last file if it is committed, so that the next process does not resend it.
    pub(crate) fn close(self) -> io::Result<()> {
        match self.bytes() {
            0 => fs::remove_file(file_path(&self.directory, self.current.0)),
            _ => self.unsynced.iter().try_for_each(|file| file.sync_data()),
        }
    }
}

/// Returns a record and its end, or `None` if it is damaged.
fn read_record<T: DeserializeOwned>(
    file: &File,
    offset: u64,
    file_len: u64,
) -> io::Result<Option<(Record<T>, u64)>> {
    if offset + HEADER_BYTES > file_len {
        return Ok(None);
    }
    let mut header = [[0; 4]; 2];
    file.read_exact_at(header.as_flattened_mut(), offset)?;
    let [length, checksum] = header.map(u32::from_be_bytes);
    let end = offset + HEADER_BYTES + u64::from(length);
    if end > file_len {
        return Ok(None);
    }
    let mut content = vec![0; length as usize];
    file.read_exact_at(&mut content, offset + HEADER_BYTES)?;
    let record = (crc32c::crc32c(&content) == checksum).then(|| decode(&content).ok());
    Ok(record.flatten().map(|record| (record, end)))
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use elpis_monitor::ModuleId;
    use elpis_source_api::{CheckResult, encode};

    pub(crate) fn append(buffer: &mut Buffer, era: u32, slot: i64) {
        let found = Ok("1".to_owned());
        let result =
            CheckResult { module: ModuleId(1), shard: 2, slot, forced: false, found, note: String::new() };
        let record = Record { era, written_at: slot, items: vec![Reading::Check(result)] };
        assert!(buffer.append(&encode(&record).unwrap(), 1).unwrap());
    }

    fn slots(buffer: &mut Buffer) -> Vec<i64> {
        let (mut position, mut slots) = (buffer.start(), Vec::new());
        while let Some((record, next)) = buffer.read(position).unwrap() {
            slots.push(record.written_at);
            position = next;
        }
        slots
    }

    #[test]
    fn records_survive_a_crash_in_order_up_to_the_damage() {
        let directory = tempfile::tempdir().unwrap();
        let open = || Buffer::<Reading>::open(directory.path(), 1 << 20, Losses::default()).unwrap();
        let mut buffer = open();
        (1..=3).for_each(|slot| append(&mut buffer, 0, slot));
        buffer.current.1.set_len(buffer.bytes() - 1).unwrap();
        let mut buffer = open();
        append(&mut buffer, 0, 4);
        assert_eq!([slots(&mut buffer), slots(&mut buffer)], [[1, 2, 4]; 2]);
        assert_eq!(buffer.losses, Losses { damaged_files: 1, ..Losses::default() });
        let end = buffer.read((2, 0)).unwrap().unwrap().1;
        buffer.release(end).unwrap();
        buffer.close().unwrap();
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 0);
    }

    #[test]
    fn a_full_disk_costs_results_but_not_the_poller() {
        let directory = tempfile::tempdir().unwrap();
        let mut buffer = Buffer::open(directory.path(), 1 << 20, Losses::default()).unwrap();
        let file = std::mem::replace(&mut buffer.current.1, Arc::new(File::create("/dev/full").unwrap()));
        assert!(!buffer.append(b"any", 3).unwrap());
        buffer.current.1 = file;
        append(&mut buffer, 0, 1);
        assert!(!buffer.rewind().unwrap(), "the record is uncommitted");
        let end = buffer.read((0, 0)).unwrap().unwrap().1;
        buffer.release(end).unwrap();
        assert!(buffer.rewind().unwrap());
        append(&mut buffer, 0, 2);
        assert_eq!((slots(&mut buffer), buffer.losses.overflow), (vec![2], 3));
    }

    #[test]
    fn a_full_buffer_keeps_the_newest_results_and_counts_the_others() {
        let directory = tempfile::tempdir().unwrap();
        let mut buffer = Buffer::open(directory.path(), 2_000, Losses::default()).unwrap();
        append(&mut buffer, 0, 0);
        let end = buffer.read((0, 0)).unwrap().unwrap().1;
        buffer.release(end).unwrap();
        (1..=1_000).for_each(|slot| append(&mut buffer, 0, slot));
        let kept = slots(&mut buffer);
        assert_eq!(kept, Vec::from_iter(buffer.losses.overflow.cast_signed() + 1..=1_000));
        assert!((1_500..=2_000).contains(&buffer.bytes()), "{}", buffer.bytes());
    }
}
