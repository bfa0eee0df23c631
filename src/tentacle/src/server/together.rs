//! Files that come while the disk is busy are taken in together: one step on the disk and one thread for all of them.

use crate::spool::SpoolError;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::oneshot;

/// Files of a group.
const FILES: usize = 256;
const STOPPING: SpoolError = SpoolError::Full("the server is stopping");

/// Takes in a group; an outcome for each, in their order.
type Work<T, R> = Arc<dyn Fn(&[T]) -> Vec<Result<R, SpoolError>> + Send + Sync>;

/// Files, and who waits for each.
type Group<T, R> = Vec<(T, oneshot::Sender<Result<R, SpoolError>>)>;

struct Queue<T, R> {
    waiting: Group<T, R>,
    /// A thread takes them in, group after group. With more threads, groups are smaller and cost more than they bring.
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

    /// Takes a file in. `is_large`: others are not to wait for it.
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

    /// Takes small files in; an outcome for each, in their order.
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
                // This thread's place has to come back, or later files wait for ever.
                let _ = catch_unwind(AssertUnwindSafe(|| take_in(&work, group)));
            }
        });
    }
}

/// All that has come; `None` = nobody waits, and this thread is done.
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
        // Whoever has gone meanwhile sends it again; it is known then.
        let _ = told.send(outcome);
    }
}

fn lock<T, R>(queue: &Mutex<Queue<T, R>>) -> MutexGuard<'_, Queue<T, R>> {
    queue.lock().unwrap_or_else(PoisonError::into_inner)
}
