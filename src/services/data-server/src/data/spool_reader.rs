//! Reads the spooled reports of a lane's shards in a background task.

use super::crashes::CrashTracker;
use super::incoming::IncomingReport;
use super::scanner::Scanner;
use super::spool_watch::SpoolWatch;
use crate::lag::SpoolPosition;
use elpis_monitor::AgentId;
use elpis_tentacle::spool::{Entry, EntryId, Spool};
use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinHandle;
use tokio::time::Instant;

/// Delay after a read that found no report.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Further delay while the spool is empty and unchanged. The horizon advances only with a read.
const IDLE_DELAY: Duration = Duration::from_millis(500);
/// Delay after a change, in which the Tentacle server flushes the entry, and others may follow.
const CHANGE_DELAY: Duration = Duration::from_millis(20);
/// Minimum interval between updates of the position, which visit every shard.
const POSITION_INTERVAL: Duration = Duration::from_millis(250);

pub(super) struct SpoolReader {
    /// The scanner, or `None` while the background task has it.
    scanner: Option<Scanner>,
    /// Also returns whether the spool is being watched.
    read_task: Option<JoinHandle<(Scanner, Vec<IncomingReport>, bool)>>,
    watch: Option<Arc<SpoolWatch>>,
    /// Whether nothing is pending, and the watch will notice the next entry.
    is_idle: bool,
    /// Finished entries to pass to the scanner before its next read.
    finished: Vec<(u16, EntryId)>,
    /// Deferred entries and their agents, to pass to the scanner before its next read.
    deferred: Vec<(u16, EntryId, AgentId)>,
    /// Unprocessed entries to requeue before the next read.
    requeue: Vec<Entry>,
    next_read: Instant,
    /// Whether the last read left reports in the spool.
    pub(super) has_more: bool,
    pub(super) position: SpoolPosition,
    /// Why a part of the spool is unreadable.
    pub(super) error: Option<String>,
}

/// The error returned when the reading thread has panicked.
pub(super) struct ReaderPanicked;

impl SpoolReader {
    pub(super) fn new(spool: Spool, crashes: Arc<CrashTracker>) -> SpoolReader {
        let watch = SpoolWatch::new(spool.root()).inspect_err(|error| {
            tracing::warn!(%error, "cannot watch the spool; polling it instead");
        });
        let scanner = Scanner::new(spool, crashes);
        SpoolReader {
            position: scanner.position(),
            scanner: Some(scanner),
            read_task: None,
            watch: watch.ok().map(Arc::new),
            is_idle: false,
            finished: Vec::new(),
            deferred: Vec::new(),
            requeue: Vec::new(),
            next_read: Instant::now(),
            has_more: false,
            error: None,
        }
    }

    /// Returns when the next read may start, or `None` while a read is in progress.
    pub(super) fn next_read_at(&self) -> Option<Instant> {
        self.read_task.is_none().then_some(if self.is_idle {
            self.next_read + IDLE_DELAY
        } else {
            self.next_read
        })
    }

    /// Starts reading up to `values` values, if a read is due.
    pub(super) fn start_read(&mut self, values: usize, paused: HashSet<u16>) {
        if self.next_read_at().is_none_or(|due| Instant::now() < due) {
            return;
        }
        let Some(mut scanner) = self.scanner.take() else { return };
        for (shard, id, agent) in self.deferred.drain(..) {
            scanner.mark_deferred(shard, id, agent);
        }
        for (shard, id) in self.finished.drain(..) {
            scanner.mark_finished(shard, id);
        }
        self.requeue.drain(..).for_each(|entry| scanner.requeue(entry));
        let watch = self.watch.clone();
        self.read_task = Some(tokio::task::spawn_blocking(move || {
            // The journal is missing until the Tentacle server starts. The scanner reports any other error.
            let is_watched = watch.is_some_and(|watch| watch.renew().is_ok());
            let parsed = scanner.read_reports(values, &paused);
            (scanner, parsed, is_watched)
        }));
    }

    /// Waits for the read in progress and returns its reports. Without one, it returns no reports once a change makes
    /// the next read due. Cancel safe.
    pub(super) async fn recv(&mut self) -> Result<Vec<IncomingReport>, ReaderPanicked> {
        let Some(task) = &mut self.read_task else {
            self.wait_for_change().await;
            return Ok(Vec::new());
        };
        let read = task.await;
        self.read_task = None;
        let (scanner, parsed, is_watched) = read.map_err(|_| ReaderPanicked)?;
        // Entries that are waiting but currently unreadable must not hold up the open batch.
        self.has_more = !parsed.is_empty() && scanner.has_waiting();
        self.is_idle = is_watched && scanner.is_idle();
        if self.is_idle || self.position.listed_at.elapsed() >= POSITION_INTERVAL {
            (self.position, self.error) = (scanner.position(), scanner.error().cloned());
        }
        self.scanner = Some(scanner);
        self.next_read = Instant::now() + if parsed.is_empty() { POLL_INTERVAL } else { Duration::ZERO };
        Ok(parsed)
    }

    async fn wait_for_change(&mut self) {
        let Some(watch) = self.watch.as_ref().filter(|_| self.is_idle) else {
            return std::future::pending().await;
        };
        if let Err(error) = watch.changed().await {
            tracing::warn!(%error, "cannot watch the spool any longer; polling it instead");
            self.watch = None;
        }
        (self.is_idle, self.next_read) = (false, self.next_read.max(Instant::now() + CHANGE_DELAY));
    }

    /// Records that these entries have been removed from the spool.
    pub(super) fn finished(&mut self, entries: impl IntoIterator<Item = (u16, EntryId)>) {
        self.finished.extend(entries);
    }

    /// Records that an entry has been deferred, and whose report it is.
    pub(super) fn deferred(&mut self, entry: &Entry, agent: AgentId) {
        self.deferred.push((entry.shard, entry.id, agent));
    }

    /// Requeues an unprocessed entry, so that it is read again.
    pub(super) fn requeue(&mut self, entry: Entry) {
        self.requeue.push(entry);
    }

    /// Returns the scanner for a change of its shards, unless a read is in progress.
    pub(super) fn scanner(&mut self) -> Option<&mut Scanner> {
        self.is_idle = false;
        self.scanner.as_mut()
    }
}
