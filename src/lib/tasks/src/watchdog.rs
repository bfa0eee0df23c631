//! Reports a step that does not finish. The step is not cancelled, because that may be unsafe.

use crate::health::Health;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep_until};

/// Its timer wakes about once per limit, however often the task runs.
#[derive(Debug)]
pub(crate) struct Watchdog {
    shared: Arc<Shared>,
    timer: JoinHandle<()>,
}

#[derive(Debug)]
struct Shared {
    health: Arc<Health>,
    purpose: &'static str,
    limit: Duration,
    state: Mutex<State>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// The task waits for work, which may never come.
    Idle,
    /// The current or next step is overdue at this time.
    Deadline(Instant),
    /// The current step has been reported as hung.
    Reported,
}

impl Watchdog {
    pub(crate) fn start(health: Arc<Health>, purpose: &'static str, limit: Duration) -> Watchdog {
        let state = Mutex::new(State::Deadline(Instant::now() + limit));
        let shared = Arc::new(Shared { health, purpose, limit, state });
        let watched = Arc::clone(&shared);
        let timer = tokio::spawn(async move {
            loop {
                sleep_until(watched.check()).await;
            }
        });
        Watchdog { shared, timer }
    }

    /// Records that a step has finished, and that the next one starts within `pause`.
    pub(crate) fn reset(&self, pause: Duration) {
        self.shared.set_state(State::Deadline(Instant::now() + pause + self.shared.limit));
    }

    /// Reports nothing until the guard is dropped.
    pub(crate) fn suspend(&self) -> SuspendGuard<'_> {
        self.shared.set_state(State::Idle);
        SuspendGuard(self)
    }
}

#[must_use]
pub(crate) struct SuspendGuard<'a>(&'a Watchdog);

impl Drop for SuspendGuard<'_> {
    fn drop(&mut self) {
        self.0.reset(Duration::ZERO);
    }
}

impl Shared {
    fn set_state(&self, state: State) {
        if std::mem::replace(&mut *self.state.lock(), state) == State::Reported {
            self.health.set(self.purpose, None);
        }
    }

    /// Reports an overdue step. Returns the time of the next check.
    fn check(&self) -> Instant {
        let (mut state, now) = (self.state.lock(), Instant::now());
        if let State::Deadline(deadline) = *state {
            if deadline > now {
                return deadline;
            }
            *state = State::Reported;
            let minutes = self.limit.as_secs().div_ceil(60);
            let why =
                format!("it has not finished within {minutes} min; restart the service if this persists");
            tracing::warn!(task = self.purpose, why, "a background task hangs");
            self.health.set(self.purpose, Some(why));
        }
        now + self.limit
    }
}

impl Drop for Watchdog {
    fn drop(&mut self) {
        self.timer.abort();
        self.shared.set_state(State::Idle);
    }
}
