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
    /// When the current or next step is overdue; `None` = it has been reported.
    deadline: Mutex<Option<Instant>>,
}

impl Watchdog {
    pub(crate) fn start(health: Arc<Health>, purpose: &'static str, limit: Duration) -> Watchdog {
        let shared =
            Arc::new(Shared { health, purpose, limit, deadline: Mutex::new(Some(Instant::now() + limit)) });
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
        let Shared { health, purpose, limit, deadline } = &*self.shared;
        if deadline.lock().replace(Instant::now() + pause + *limit).is_none() {
            health.set(purpose, None);
        }
    }
}

impl Shared {
    /// Reports an overdue step. Returns the time of the next check.
    fn check(&self) -> Instant {
        let (mut deadline, now) = (self.deadline.lock(), Instant::now());
        if deadline.take_if(|deadline| *deadline <= now).is_some() {
            let minutes = self.limit.as_secs().div_ceil(60);
            let why =
                format!("it has not finished within {minutes} min; restart the service if this persists");
            tracing::warn!(task = self.purpose, why, "a background task hangs");
            self.health.set(self.purpose, Some(why));
        }
        deadline.unwrap_or(now + self.limit)
    }
}

impl Drop for Watchdog {
    fn drop(&mut self) {
        self.timer.abort();
        self.reset(Duration::ZERO);
    }
}
