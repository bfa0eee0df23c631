//! Reads the spooled reports of a lane's shards in a background task.

use super::crashes::Crashes;
use super::incoming::Parsed;
use super::scanner::Scanner;
use elpis_tentacle::spool::{Entry, EntryId, Spool};
use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinHandle;
use tokio::time::Instant;

/// Polling interval while the spool is empty.
const IDLE: Duration = Duration::from_millis(100);

pub(super) struct Spooled {
    /// The scanner, or `None` while the background task has it.
    scanner: Option<Scanner>,
    reading: Option<JoinHandle<(Scanner, Vec<Parsed>)>>,
    /// Finished entries to pass to the scanner before its next read.
    finished: Vec<(u16, EntryId)>,
    /// Unprocessed entries to requeue before the next read.
    again: Vec<Entry>,
    next: Instant,
    /// Whether the last read left reports in the spool.
    pub(super) has_more: bool,
}

/// The error returned when the reading thread has panicked.
pub(super) struct Broken;

impl Spooled {
    pub(super) fn new(spool: Spool, crashes: Arc<Crashes>) -> Spooled {
        let scanner = Some(Scanner::new(spool, crashes));
        Spooled {
            scanner,
            reading: None,
            finished: Vec::new(),
            again: Vec::new(),
            next: Instant::now(),
            has_more: false,
        }
    }

    /// Returns when the next read may start, or `None` while a read is in progress.
    pub(super) fn next_at(&self) -> Option<Instant> {
        self.reading.is_none().then_some(self.next)
    }

    /// Starts reading up to `values` values, if a read is due.
    pub(super) fn read(&mut self, values: usize, paused: HashSet<u16>) {
        if Instant::now() < self.next {
            return;
        }
        let Some(mut scanner) = self.scanner.take() else { return };
        for (shard, id) in self.finished.drain(..) {
            scanner.finished(shard, id);
        }
        self.again.drain(..).for_each(|entry| scanner.again(entry));
        self.reading = Some(tokio::task::spawn_blocking(move || {
            let parsed = scanner.gather(values, &paused);
            (scanner, parsed)
        }));
    }

    /// Waits for the read in progress and returns its reports. Never completes if no read is in progress.
    /// Cancel safe.
    pub(super) async fn back(&mut self) -> Result<Vec<Parsed>, Broken> {
        let Some(reading) = &mut self.reading else { return std::future::pending().await };
        let read = reading.await;
        self.reading = None;
        let (scanner, parsed) = read.map_err(|_| Broken)?;
        // Entries that are waiting but currently unreadable must not hold up the open batch.
        self.has_more = !parsed.is_empty() && scanner.has_waiting();
        self.scanner = Some(scanner);
        self.next = Instant::now() + if parsed.is_empty() { IDLE } else { Duration::ZERO };
        Ok(parsed)
    }

    /// Records that these entries have been removed from the spool.
    pub(super) fn finished(&mut self, entries: impl Iterator<Item = (u16, EntryId)>) {
        self.finished.extend(entries);
    }

    /// Requeues an unprocessed entry, so that it is read again.
    pub(super) fn again(&mut self, entry: Entry) {
        self.again.push(entry);
    }

    /// Returns the scanner, unless a read is in progress.
    pub(super) fn scanner(&mut self) -> Option<&mut Scanner> {
        self.scanner.as_mut()
    }
}
