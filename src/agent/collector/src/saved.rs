//! Passes a `module_save` value from one module to those after it.

use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

/// The environment variable that one module sets.
#[derive(Debug)]
pub(crate) struct SavedVariable {
    pub(crate) name: String,
    state: Mutex<State>,
    finished: Condvar,
}

#[derive(Debug, Default)]
struct State {
    value: String,
    started_runs: u64,
    finished_runs: u64,
}

impl SavedVariable {
    pub(crate) fn new(name: String) -> SavedVariable {
        SavedVariable { name, state: Mutex::default(), finished: Condvar::new() }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records that a run was queued. [`Self::finish_run`] must follow.
    pub(crate) fn start_run(&self) {
        self.lock().started_runs += 1;
    }

    /// Ends the run. `None` keeps the previous value.
    pub(crate) fn finish_run(&self, value: Option<String>) {
        let mut state = self.lock();
        state.finished_runs = state.started_runs;
        if let Some(value) = value {
            state.value = value;
        }
        self.finished.notify_all();
    }

    /// Returns the value when the current run ends, or the previous value at the deadline.
    pub(crate) fn wait(&self, deadline: Instant) -> String {
        let state = self.lock();
        let run = state.started_runs;
        let timeout = deadline.saturating_duration_since(Instant::now());
        let waited = self.finished.wait_timeout_while(state, timeout, |state| state.finished_runs < run);
        waited.unwrap_or_else(PoisonError::into_inner).0.value.clone()
    }
}
