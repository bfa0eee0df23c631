//! Writes a lane's batches in a background task, one transaction at a time.

use super::bad_files::BadFiles;
use super::crashes::Crashes;
use super::lane::Ticket;
use super::lookups::asked;
use super::open_batch::Finish;
use crate::batch::Sealed;
use crate::context::Base;
use crate::session::within;
use elpis_store::{Batch, CommitError, Committed, StoreError};
use elpis_tentacle::spool::Spool;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

const AGAIN_MIN: Duration = Duration::from_millis(20);
const AGAIN_MAX: Duration = Duration::from_millis(500);

/// The result of writing a batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Wrote {
    /// The batch is committed, exactly once.
    Done,
    /// The fence rejected the batch: this session or process has ended, or another writer has raised the
    /// fence row.
    Fenced,
    /// The batch was computed from stale state. Nothing was written, and the state must be reloaded.
    Stale,
    /// The database permanently rejected the content, for this reason. Nothing was written.
    Refused(String),
}

/// Commits a batch, retrying until its outcome is known. There is no timeout, so the caller must cancel it
/// when the session ends.
async fn commit(base: &Base, part: &'static str, batch: &Batch) -> Wrote {
    let gate = base.link.gate();
    let mut again = AGAIN_MIN;
    loop {
        base.health.begin(part);
        match base.store.commit(batch).await {
            Ok(Committed::Done | Committed::AlreadyDone) => {
                base.health.ok(part);
                return Wrote::Done;
            }
            Err(CommitError::Fenced) => {
                base.health.ok(part);
                tracing::warn!(writer = %batch.writer.name, session = batch.writer.session, "batch rejected by the fence");
                return Wrote::Fenced;
            }
            Err(CommitError::NoLease) => {
                // This is not a database failure, and the same session may regain its lease.
                base.health.ok(part);
                if gate.lease().session != batch.writer.session {
                    return Wrote::Fenced;
                }
            }
            Err(CommitError::NotDone(error)) if error.is_absence() => {
                base.health.ok(part);
                tracing::info!(writer = %batch.writer.name, %error, "an agent or module was deleted concurrently; reloading state");
                return Wrote::Stale;
            }
            Err(CommitError::NotDone(StoreError::PartlyKnown)) => {
                base.health.ok(part);
                return Wrote::Stale;
            }
            Err(CommitError::NotDone(error)) if error.is_for_good() => {
                base.health.ok(part);
                base.health.count_write_error();
                tracing::error!(writer = %batch.writer.name, reports = batch.reports.len(), %error,
                    "the database rejected the content of a batch");
                return Wrote::Refused(error.to_string());
            }
            Err(CommitError::Unknown(error) | CommitError::NotDone(error)) => {
                base.health.failed(part, &error);
            }
        }
        sleep(again).await;
        again = (again * 2).min(AGAIN_MAX);
    }
}

/// A batch queued for writing.
#[derive(Debug)]
pub(super) struct Job {
    pub(super) sealed: Sealed,
    /// Returned to the lane with the outcome.
    pub(super) ticket: Ticket,
}

/// Starts a lane's writer task, which ends with the session. At most one batch can be queued.
pub(super) fn start(
    base: Arc<Base>,
    (spool, crashes): (Spool, Arc<Crashes>),
    part: &'static str,
    out: mpsc::Sender<(Job, Wrote)>,
    session: CancellationToken,
) -> mpsc::Sender<Job> {
    let (queue, mut jobs) = mpsc::channel::<Job>(1);
    tokio::task::spawn_local(within(session, async move {
        let mut bad_files = BadFiles::default();
        while let Some(Job { mut sealed, ticket }) = jobs.recv().await {
            if !sealed.again.is_empty() {
                // All earlier batches are committed, so the query sees every row stored in these seconds.
                let ask = async || base.store.next_ordinals(&sealed.again).await;
                let next = asked(&base, "ordinals", ask).await;
                sealed.follow(&next);
            }
            // Only a report key makes the batch idempotent. Without one, a retry could store the added event
            // twice.
            if !sealed.batch.reports.is_empty() {
                sealed.batch.events.extend(bad_files.save(&base, &spool, &ticket.finish).await);
            }
            let reports = sealed.batch.reports.as_slice().into();
            let wrote = crashes.track_batch(reports, commit(&base, part, &sealed.batch)).await;
            if wrote == Wrote::Done {
                finish(&spool, &ticket).await;
            }
            if out.send((Job { sealed, ticket }, wrote)).await.is_err() {
                return;
            }
        }
    }));
    queue
}

/// Removes the spool entries of a committed batch, and waits for that so that it finishes before the next
/// batch. An entry that remains after an error is later skipped as a duplicate.
async fn finish(spool: &Spool, ticket: &Ticket) {
    if ticket.finish.is_empty() {
        return;
    }
    let (spool, finish) = (spool.clone(), ticket.finish.clone());
    let gone = tokio::task::spawn_blocking(move || Finish::apply_all(finish, &spool));
    if gone.await.is_err() {
        tracing::error!("panic while removing processed reports from the spool");
    }
}
