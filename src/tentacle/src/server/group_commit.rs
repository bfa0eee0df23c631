//! Group commit: files that arrive while the disk is busy are written together, with one disk operation on
//! one thread.

use crate::spool::SpoolError;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::oneshot;

/// Maximum number of files in a group.
const FILES: usize = 256;
const STOPPING: SpoolError = SpoolError::Full("the server is shutting down");

/// Function that writes a group and returns one result per file, in order.
type Work<T, R> = Arc<dyn Fn(&[T]) -> Vec<Result<R, SpoolError>> + Send + Sync>;

/// Files, each with the channel for its result.
type Group<T, R> = Vec<(T, oneshot::Sender<Result<R, SpoolError>>)>;

struct Queue<T, R> {
    waiting: Group<T, R>,
    /// Whether a thread is already writing groups. More threads would make the groups smaller and cost more
    /// than they gain.
    is_busy: bool,
}

pub(super) struct Together<T, R> {
    queue: Arc<Mutex<Queue<T, R>>>,
    work: Work<T, R>,
}

impl<T: Send + 'static, R: Send + 'static> Together<T, R> {
    pub(super) fn new(work: impl Fn(&[T]) -> Vec<Result<R, SpoolError>> + Send + Sync + 'static) -> Self {
        Together {
            queue: Arc::new(Mutex::new(Queue { waiting: Vec::new(), is_busy: false })),
            work: Arc::new(work),
        }
    }

    /// Writes one file. If `is_large` is set, it is written separately, so that it does not delay other
    /// files.
    pub(super) async fn take(&self, file: T, is_large: bool) -> Result<R, SpoolError> {
        let (told, answer) = oneshot::channel();
        if is_large {
            let work = self.work.clone();
            tokio::task::spawn_blocking(move || take_in(&work, vec![(file, told)]));
        } else {
            self.queue([(file, told)]);
        }
        answer.await.unwrap_or(Err(STOPPING))
    }

    /// Writes small files and returns one result per file, in order.
    pub(super) async fn take_all(&self, files: Vec<T>) -> Vec<Result<R, SpoolError>> {
        let (told, answers): (Vec<_>, Vec<_>) = files.iter().map(|_| oneshot::channel()).unzip();
        self.queue(files.into_iter().zip(told));
        let mut outcomes = Vec::with_capacity(answers.len());
        for answer in answers {
            outcomes.push(answer.await.unwrap_or(Err(STOPPING)));
        }
        outcomes
    }

    fn queue(&self, files: impl IntoIterator<Item = (T, oneshot::Sender<Result<R, SpoolError>>)>) {
        let mut queue = lock(&self.queue);
        queue.waiting.extend(files);
        if std::mem::replace(&mut queue.is_busy, true) {
            return;
        }
        drop(queue);
        let (queue, work) = (self.queue.clone(), self.work.clone());
        tokio::task::spawn_blocking(move || {
            while let Some(group) = next(&queue) {
                // The loop must survive a panic and reset `is_busy`, or later files would wait forever.
                let _ = catch_unwind(AssertUnwindSafe(|| take_in(&work, group)));
            }
        });
    }
}

/// Takes the next group from the queue. Returns `None` if the queue is empty, in which case the thread must
/// exit.
fn next<T, R>(queue: &Mutex<Queue<T, R>>) -> Option<Group<T, R>> {
    let mut queue = lock(queue);
    if queue.waiting.is_empty() {
        queue.is_busy = false;
        return None;
    }
    let size = queue.waiting.len().min(FILES);
    Some(queue.waiting.drain(..size).collect())
}

fn take_in<T, R>(work: &Work<T, R>, group: Group<T, R>) {
    let (files, told): (Vec<T>, Vec<_>) = group.into_iter().unzip();
    for (told, outcome) in told.into_iter().zip(work(&files)) {
        // A sender that has disconnected will send the file again, and it is then recognised as a duplicate.
        let _ = told.send(outcome);
    }
}

fn lock<T, R>(queue: &Mutex<Queue<T, R>>) -> MutexGuard<'_, Queue<T, R>> {
    queue.lock().unwrap_or_else(PoisonError::into_inner)
}
