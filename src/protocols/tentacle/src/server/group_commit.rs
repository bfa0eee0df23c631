//! Group commit: files that arrive while the disk is busy are written together, with one disk operation on
//! one thread.

use crate::spool::SpoolError;
use parking_lot::Mutex;
use std::sync::Arc;
use tokio::sync::oneshot;

/// Maximum number of files in a group.
const MAX_GROUP_FILES: usize = 256;
const SHUTTING_DOWN: SpoolError = SpoolError::Full("the server is shutting down");

/// Function that writes a group and returns one result per file, in order.
type CommitFn<T, R> = Arc<dyn Fn(&[T]) -> Vec<Result<R, SpoolError>> + Send + Sync>;

/// Files, each with the channel for its result.
type Group<T, R> = Vec<(T, oneshot::Sender<Result<R, SpoolError>>)>;

struct Queue<T, R> {
    pending: Group<T, R>,
    /// Whether a thread is already writing groups. More threads would make the groups smaller and cost more
    /// than they gain.
    is_busy: bool,
}

pub(super) struct GroupCommit<T, R> {
    queue: Arc<Mutex<Queue<T, R>>>,
    commit: CommitFn<T, R>,
}

impl<T: Send + 'static, R: Send + 'static> GroupCommit<T, R> {
    pub(super) fn new(commit: impl Fn(&[T]) -> Vec<Result<R, SpoolError>> + Send + Sync + 'static) -> Self {
        GroupCommit {
            queue: Arc::new(Mutex::new(Queue { pending: Vec::new(), is_busy: false })),
            commit: Arc::new(commit),
        }
    }

    /// Writes one file. If `is_large` is set, it is written separately, so that it does not delay other
    /// files.
    pub(super) async fn submit(&self, file: T, is_large: bool) -> Result<R, SpoolError> {
        let (result_tx, result_rx) = oneshot::channel();
        if is_large {
            let commit = self.commit.clone();
            tokio::task::spawn_blocking(move || commit_group(&commit, vec![(file, result_tx)]));
        } else {
            self.queue([(file, result_tx)]);
        }
        result_rx.await.unwrap_or(Err(SHUTTING_DOWN))
    }

    /// Writes small files and returns one result per file, in order.
    pub(super) async fn submit_all(&self, files: Vec<T>) -> Vec<Result<R, SpoolError>> {
        let (result_tx, receivers): (Vec<_>, Vec<_>) = files.iter().map(|_| oneshot::channel()).unzip();
        self.queue(files.into_iter().zip(result_tx));
        let mut outcomes = Vec::with_capacity(receivers.len());
        for result_rx in receivers {
            outcomes.push(result_rx.await.unwrap_or(Err(SHUTTING_DOWN)));
        }
        outcomes
    }

    fn queue(&self, files: impl IntoIterator<Item = (T, oneshot::Sender<Result<R, SpoolError>>)>) {
        let mut queue = self.queue.lock();
        queue.pending.extend(files);
        if std::mem::replace(&mut queue.is_busy, true) {
            return;
        }
        drop(queue);
        let (queue, commit) = (self.queue.clone(), self.commit.clone());
        tokio::task::spawn_blocking(move || {
            while let Some(group) = next_group(&queue) {
                commit_group(&commit, group);
            }
        });
    }
}

/// Takes the next group from the queue. Returns `None` if the queue is empty, in which case the thread must
/// exit.
fn next_group<T, R>(queue: &Mutex<Queue<T, R>>) -> Option<Group<T, R>> {
    let mut queue = queue.lock();
    if queue.pending.is_empty() {
        queue.is_busy = false;
        return None;
    }
    let size = queue.pending.len().min(MAX_GROUP_FILES);
    Some(queue.pending.drain(..size).collect())
}

fn commit_group<T, R>(commit: &CommitFn<T, R>, group: Group<T, R>) {
    let (files, result_tx): (Vec<T>, Vec<_>) = group.into_iter().unzip();
    for (result_tx, outcome) in result_tx.into_iter().zip(commit(&files)) {
        // A sender that has disconnected will send the file again, and it is then recognised as a duplicate.
        let _ = result_tx.send(outcome);
    }
}
