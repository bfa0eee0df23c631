//! Decides how long a task pauses. Performs no I/O.

use std::time::Duration;

/// Longest time without a look at the configuration. This repairs what no revision announces, such as a deleted file
/// or a row that was edited by hand.
pub(crate) const RESYNC_INTERVAL: Duration = Duration::from_secs(60);

/// When a task wants to run again after a successful step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Next {
    /// After the task's interval.
    Interval,
    /// After this time.
    After(Duration),
    /// When the configuration changes, and after a minute at the latest.
    OnChange,
}

impl Next {
    /// Polls only while the task's feature is in use.
    pub fn interval_if(is_in_use: bool) -> Next {
        if is_in_use { Next::Interval } else { Next::OnChange }
    }
}

/// A pause that ends after `max`, or after `min` if the configuration has changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Pause {
    pub(crate) min: Duration,
    pub(crate) max: Duration,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Pace {
    interval: Duration,
    pub(crate) max_backoff: Duration,
}

impl Pace {
    /// The back-off is short, because a task counts as failing until it has been retried.
    pub(crate) fn new(interval: Duration) -> Pace {
        Pace { interval, max_backoff: (interval * 4).min(Duration::from_secs(10)) }
    }

    pub(crate) fn after_success(self, next: Next) -> Pause {
        match next {
            Next::Interval => self.up_to(self.interval),
            Next::After(delay) => Pause { min: delay, max: delay },
            Next::OnChange => self.up_to(RESYNC_INTERVAL),
        }
    }

    pub(crate) fn after_failures(self, count: u32) -> Pause {
        let factor = 2_u32.saturating_pow(count.saturating_sub(1));
        self.up_to(self.interval.saturating_mul(factor).min(self.max_backoff))
    }

    fn up_to(self, max: Duration) -> Pause {
        Pause { min: self.interval, max: max.max(self.interval) }
    }
}
