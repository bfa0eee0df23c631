//! Stores traps on disk while the worker cannot commit them: one numbered JSON file for each batch.

use elpis_monitor::trap::Trap;
use std::collections::VecDeque;
use std::fs::{self, DirBuilder, File};
use std::io::{self, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

/// Disk space that even the smallest file occupies.
const BLOCK_BYTES: u64 = 4096;
const TEMPORARY_FILE: &str = "incomplete";

struct Segment {
    number: u64,
    disk_bytes: u64,
    traps: u64,
}

impl Segment {
    fn file_name(&self) -> String {
        format!("{:016}-{}.json", self.number, self.traps)
    }

    fn parse(file_name: &str, length: u64) -> Option<Segment> {
        let (number, traps) = file_name.strip_suffix(".json")?.split_once('-')?;
        let disk_bytes = length.next_multiple_of(BLOCK_BYTES);
        Some(Segment { number: number.parse().ok()?, traps: traps.parse().ok()?, disk_bytes })
    }
}

/// The oldest traps in the spool.
#[derive(Default)]
pub(crate) struct SpooledBatch {
    pub(crate) traps: Vec<Trap>,
    /// Number of traps in files that could not be read.
    pub(crate) unreadable: u64,
    segments: usize,
}

pub(crate) struct Spool {
    directory: PathBuf,
    capacity_bytes: u64,
    segments: VecDeque<Segment>,
    disk_bytes: u64,
    traps: u64,
}

impl Spool {
    /// Opens the spool with the traps that an earlier process left in it.
    pub(crate) fn open(directory: &Path, capacity_bytes: u64) -> io::Result<Spool> {
        DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
        let mut segments = Vec::new();
        for entry in fs::read_dir(directory)? {
            let entry = entry?;
            segments.extend(Segment::parse(&entry.file_name().to_string_lossy(), entry.metadata()?.len()));
        }
        segments.sort_by_key(|segment| segment.number);
        Ok(Spool {
            directory: directory.to_owned(),
            capacity_bytes,
            disk_bytes: segments.iter().map(|segment| segment.disk_bytes).sum(),
            traps: segments.iter().map(|segment| segment.traps).sum(),
            segments: segments.into(),
        })
    }

    pub(crate) fn trap_count(&self) -> u64 {
        self.traps
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.segments.is_empty()
    }

    /// Returns whether the capacity is reached. The last batch may exceed it.
    pub(crate) fn is_full(&self) -> bool {
        self.disk_bytes >= self.capacity_bytes
    }

    /// Writes a batch durably.
    pub(crate) fn append(&mut self, traps: &[Trap]) -> io::Result<()> {
        let content = serde_json::to_vec(traps)?;
        let segment = Segment {
            number: self.segments.back().map_or(0, |last| last.number + 1),
            disk_bytes: (content.len() as u64).next_multiple_of(BLOCK_BYTES),
            traps: traps.len() as u64,
        };
        let temporary = self.directory.join(TEMPORARY_FILE);
        let mut file = File::create(&temporary)?;
        file.write_all(&content)?;
        file.sync_data()?;
        fs::rename(&temporary, self.directory.join(segment.file_name()))?;
        File::open(&self.directory)?.sync_all()?;
        self.disk_bytes += segment.disk_bytes;
        self.traps += segment.traps;
        self.segments.push_back(segment);
        Ok(())
    }

    /// Reads the oldest files, until they add up to `max_bytes`. They stay in the spool.
    pub(crate) fn read_oldest(&self, max_bytes: u64) -> SpooledBatch {
        let (mut batch, mut total) = (SpooledBatch::default(), 0);
        for segment in &self.segments {
            let path = self.directory.join(segment.file_name());
            match fs::read(&path).and_then(|content| Ok(serde_json::from_slice::<Vec<Trap>>(&content)?)) {
                Ok(traps) => batch.traps.extend(traps),
                Err(error) => {
                    tracing::debug!(%error, path = %path.display(), "cannot read a spool file");
                    batch.unreadable += segment.traps;
                }
            }
            batch.segments += 1;
            total += segment.disk_bytes;
            if total >= max_bytes {
                break;
            }
        }
        batch
    }

    /// Deletes the files of a delivered batch. A file that remains is delivered again after a restart, which is
    /// harmless because every trap has a key.
    pub(crate) fn remove(&mut self, batch: &SpooledBatch) {
        for segment in self.segments.drain(..batch.segments) {
            self.disk_bytes -= segment.disk_bytes;
            self.traps -= segment.traps;
            let path = self.directory.join(segment.file_name());
            if let Err(error) = fs::remove_file(&path) {
                tracing::warn!(%error, path = %path.display(), "cannot delete a delivered spool file");
            }
        }
    }
}
