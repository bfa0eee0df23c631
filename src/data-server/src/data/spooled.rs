//! Files of a lane's shards, read beside its loop.

use super::crashes::Crashes;
use super::parsed::Parsed;
use super::scan::Scanner;
use elpis_tentacle::spool::{Entry, EntryId, Spool};
use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinHandle;
use tokio::time::Instant;

/// Pause between two looks at an empty spool.
const IDLE: Duration = Duration::from_millis(100);

pub(super) struct Spooled {
    /// Away while it reads.
    scanner: Option<Scanner>,
    reading: Option<JoinHandle<(Scanner, Vec<Parsed>)>>,
    /// What the scanner has to be told when it is back.
    finished: Vec<(u16, EntryId)>,
    /// Entries that were not dealt with.
    again: Vec<Entry>,
    next: Instant,
    /// The last reading left files behind.
    pub(super) has_more: bool,
}

/// The thread that reads has ended by a panic.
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

    /// When files may be read again; `None` = they are being read.
    pub(super) fn next_at(&self) -> Option<Instant> {
        self.reading.is_none().then_some(self.next)
    }

    /// Begins to read so many values, if it is time.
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

    /// What was read; never, when nothing is being read. May be cancelled.
    pub(super) async fn back(&mut self) -> Result<Vec<Parsed>, Broken> {
        let Some(reading) = &mut self.reading else { return std::future::pending().await };
        let read = reading.await;
        self.reading = None;
        let (scanner, parsed) = read.map_err(|_| Broken)?;
        // What waits and cannot be read now is not more for this batch.
        self.has_more = !parsed.is_empty() && scanner.has_waiting();
        self.scanner = Some(scanner);
        self.next = Instant::now() + if parsed.is_empty() { IDLE } else { Duration::ZERO };
        Ok(parsed)
    }

    /// These entries left the spool.
    pub(super) fn finished(&mut self, entries: impl Iterator<Item = (u16, EntryId)>) {
        self.finished.extend(entries);
    }

    /// This entry was not dealt with: it is given out again.
    pub(super) fn again(&mut self, entry: Entry) {
        self.again.push(entry);
    }

    /// The scanner, unless it is reading.
    pub(super) fn scanner(&mut self) -> Option<&mut Scanner> {
        self.scanner.as_mut()
    }
}
