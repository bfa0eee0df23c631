//! Writes a lane's batches in a background task, one transaction at a time.

use super::bad_files::BadFiles;
use super::crashes::CrashTracker;
use super::lane::BatchAcks;
use super::lookups::query_with_retry;
use super::open_batch::SpoolCompletion;
use crate::batch::SealedBatch;
use crate::context::ServerContext;
use crate::session::run_in_session;
use elpis_store::{Batch, CommitError, Committed, StoreError};
use elpis_tentacle::spool::Spool;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

const MIN_RETRY_DELAY: Duration = Duration::from_millis(20);
const MAX_RETRY_DELAY: Duration = Duration::from_millis(500);

/// The result of writing a batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum WriteOutcome {
    /// The batch is committed, exactly once.
    Committed,
    /// The fence rejected the batch: this session or process has ended, another writer has raised the
    /// fence row, or an external database has a new primary.
    Fenced,
    /// The batch was computed from stale state. Nothing was written, and the state must be reloaded.
    Stale,
    /// The database permanently rejected the content, for this reason. Nothing was written.
    Rejected(String),
}

/// Commits a batch, retrying until its outcome is known. There is no timeout, so the caller must cancel it
/// when the session ends.
async fn commit(server: &ServerContext, operation: &'static str, batch: &Batch) -> WriteOutcome {
    let lease_guard = server.link.lease_guard();
    let mut retry_delay = MIN_RETRY_DELAY;
    loop {
        if server.has_external_primary_changed() || server.has_clock_stepped() {
            return WriteOutcome::Fenced;
        }
        server.health.begin(operation);
        match server.store.commit(batch).await {
            Ok(Committed::Done | Committed::AlreadyDone) => {
                server.health.succeeded(operation);
                return WriteOutcome::Committed;
            }
            Err(CommitError::Fenced) => {
                server.health.succeeded(operation);
                tracing::warn!(writer = %batch.writer.name, session = batch.writer.session, "batch rejected by the fence");
                return WriteOutcome::Fenced;
            }
            Err(CommitError::NoLease) => {
                // This is not a database failure, and the same session may regain its lease.
                server.health.succeeded(operation);
                if lease_guard.lease().session != batch.writer.session {
                    return WriteOutcome::Fenced;
                }
            }
            Err(CommitError::NotCommitted(error)) if error.is_not_found() => {
                server.health.succeeded(operation);
                tracing::info!(writer = %batch.writer.name, %error, "an agent or module was deleted concurrently; reloading state");
                return WriteOutcome::Stale;
            }
            Err(CommitError::NotCommitted(StoreError::PartiallyRecorded)) => {
                server.health.succeeded(operation);
                return WriteOutcome::Stale;
            }
            Err(CommitError::NotCommitted(error)) if error.is_permanent() => {
                server.health.succeeded(operation);
                server.health.count_write_error();
                tracing::error!(writer = %batch.writer.name, reports = batch.reports.len(), %error,
                    "the database rejected the content of a batch");
                return WriteOutcome::Rejected(error.to_string());
            }
            Err(CommitError::Unknown(error) | CommitError::NotCommitted(error)) => {
                server.health.failed_under_load(operation, &error);
            }
        }
        sleep(retry_delay).await;
        retry_delay = (retry_delay * 2).min(MAX_RETRY_DELAY);
    }
}

/// A batch queued for writing.
#[derive(Debug)]
pub(super) struct WriteJob {
    pub(super) sealed: SealedBatch,
    /// Returned to the lane with the outcome.
    pub(super) acks: BatchAcks,
}

/// Starts a lane's writer task, which ends with the session. At most one batch can be queued.
pub(super) fn start(
    server: Arc<ServerContext>,
    (spool, crashes): (Spool, Arc<CrashTracker>),
    operation: &'static str,
    results: mpsc::Sender<(WriteJob, WriteOutcome)>,
    session: CancellationToken,
) -> mpsc::Sender<WriteJob> {
    let (queue, mut jobs) = mpsc::channel::<WriteJob>(1);
    tokio::task::spawn_local(run_in_session(session, async move {
        let mut bad_files = BadFiles::default();
        while let Some(WriteJob { mut sealed, acks }) = jobs.recv().await {
            sealed.protect_history(&server.clock.lock());
            if !sealed.occupied_seconds.is_empty() {
                // All earlier batches are committed, so the query sees every row stored in these seconds.
                let query = async || match server.store.next_ordinals(&sealed.occupied_seconds).await {
                    Err(error) if error.is_damaged_samples() => Ok(Err(error)),
                    result => result.map(Ok),
                };
                let next = query_with_retry(&server, "ordinals", query).await;
                match next {
                    Ok(next) => sealed.shift_ordinals(&next),
                    Err(error) => {
                        server.health.count_write_error();
                        tracing::error!(%error, "cannot add a batch to the stored samples");
                        let outcome = WriteOutcome::Rejected(error.to_string());
                        if results.send((WriteJob { sealed, acks }, outcome)).await.is_err() {
                            return;
                        }
                        continue;
                    }
                }
            }
            // Only a report key makes the batch idempotent. Without one, a retry could store the added event
            // twice.
            if !sealed.batch.reports.is_empty() {
                sealed.batch.events.extend(bad_files.save(&server, &spool, &acks.completions).await);
            }
            let reports = sealed.batch.reports.as_slice().into();
            let outcome = crashes.track_batch(reports, commit(&server, operation, &sealed.batch)).await;
            if outcome == WriteOutcome::Committed {
                complete_spool_entries(&spool, &acks).await;
            }
            if results.send((WriteJob { sealed, acks }, outcome)).await.is_err() {
                return;
            }
        }
    }));
    queue
}

/// Removes the spool entries of a committed batch, and waits for that so that it finishes before the next
/// batch. An entry that remains after an error is later skipped as a duplicate.
async fn complete_spool_entries(spool: &Spool, acks: &BatchAcks) {
    if acks.completions.is_empty() {
        return;
    }
    let (spool, complete_spool_entries) = (spool.clone(), acks.completions.clone());
    let task =
        tokio::task::spawn_blocking(move || SpoolCompletion::apply_all(complete_spool_entries, &spool));
    if task.await.is_err() {
        tracing::error!("panic while removing processed reports from the spool");
    }
}
