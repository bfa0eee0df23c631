//! A bounded pool of threads that exist only while there is work.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::{fmt, io, thread};

pub(crate) const MAX_THREADS: usize = 128;
/// Enough for name resolution and for compiling a regular expression.
const STACK_BYTES: usize = 512 << 10;

pub(crate) type Job = Box<dyn FnOnce() + Send>;

/// Starts jobs in order. The caller bounds the queue, by queuing each module at most once.
#[derive(Default)]
pub(crate) struct Pool(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    queue: VecDeque<Job>,
    threads: usize,
    has_progressed: bool,
}

fn lock(state: &Mutex<State>) -> MutexGuard<'_, State> {
    state.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Pool {
    pub(crate) fn push(&self, jobs: impl Iterator<Item = Job>) {
        lock(&self.0).queue.extend(jobs);
    }

    /// Adds up to `count` threads, but no more than there are queued jobs.
    pub(crate) fn add_threads(&self, count: usize) -> io::Result<()> {
        let mut state = lock(&self.0);
        for _ in 0..count.min(state.queue.len()).min(MAX_THREADS - state.threads) {
            let shared = Arc::clone(&self.0);
            thread::Builder::new()
                .name("module".into())
                .stack_size(STACK_BYTES)
                .spawn(move || work(&shared))?;
            state.threads += 1;
        }
        Ok(())
    }

    /// Doubles the threads if no job has started since the last call, because slow jobs occupy them all.
    pub(crate) fn grow_if_stalled(&self) -> io::Result<()> {
        let mut state = lock(&self.0);
        let count = if std::mem::take(&mut state.has_progressed) { 0 } else { state.threads.max(1) };
        drop(state);
        self.add_threads(count)
    }
}

fn work(shared: &Mutex<State>) {
    loop {
        let mut state = lock(shared);
        let Some(job) = state.queue.pop_front() else {
            state.threads -= 1;
            return;
        };
        state.has_progressed = true;
        drop(state);
        job();
    }
}

/// Discards the jobs that have not started.
impl Drop for Pool {
    fn drop(&mut self) {
        lock(&self.0).queue.clear();
    }
}

impl fmt::Debug for Pool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Pool").finish_non_exhaustive()
    }
}
