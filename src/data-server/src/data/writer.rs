//! Writes a lane's batches beside its loop, one transaction at a time.

use super::ask::asked;
use super::bad_files::BadFiles;
use super::crashes::Crashes;
use super::lane::Ticket;
use super::open::Finish;
use crate::base::Base;
use crate::pack::Sealed;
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

/// What became of a batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Wrote {
    /// It stands, once.
    Done,
    /// The fence refused it: this session or process is over, or somebody wrote a newer row.
    Fenced,
    /// What it was computed from is stale: nothing was written, state has to be read again.
    Stale,
    /// The database refuses the content, for good; nothing was written. With the reason.
    Refused(String),
}

/// Commits a batch, the same one again until its outcome is known. Ends only with an answer; cancel it with the session.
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
                tracing::warn!(writer = %batch.writer.name, session = batch.writer.session, "refused by the fence");
                return Wrote::Fenced;
            }
            Err(CommitError::NoLease) => {
                // Not the database's fault. The same session may get its lease back.
                base.health.ok(part);
                if gate.lease().session != batch.writer.session {
                    return Wrote::Fenced;
                }
            }
            Err(CommitError::NotDone(error)) if error.is_absence() => {
                base.health.ok(part);
                tracing::info!(writer = %batch.writer.name, %error, "deleted meanwhile; state is read again");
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
                    "the database refuses a batch for what is in it");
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

/// A batch on its way.
#[derive(Debug)]
pub(super) struct Job {
    pub(super) sealed: Sealed,
    /// Comes back with the outcome.
    pub(super) ticket: Ticket,
}

/// Starts the writer of a lane; it ends with the session. One batch waits at most.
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
                // All earlier batches stand, so that what is stored in a second is known for sure.
                let ask = async || base.store.next_ordinals(&sealed.again).await;
                let next = asked(&base, "ordinals", ask).await;
                sealed.follow(&next);
            }
            // Without a report, nothing would make an added event count once.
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

/// The samples are committed: their files may go. Waited for, so that what is done is done before the next batch; a fault
/// leaves the file, whose key is known.
async fn finish(spool: &Spool, ticket: &Ticket) {
    if ticket.finish.is_empty() {
        return;
    }
    let (spool, finish) = (spool.clone(), ticket.finish.clone());
    let gone = tokio::task::spawn_blocking(move || Finish::apply_all(finish, &spool));
    if gone.await.is_err() {
        tracing::error!("finishing spooled files ended by a panic");
    }
}
