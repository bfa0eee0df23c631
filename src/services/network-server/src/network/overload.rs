//! Decides whether the network server is overloaded, and why. Performs no I/O.

use elpis_node_api::Bottleneck;
use std::time::Duration;
use tokio::time::Instant;

/// How long due checks must wait without a break. Many are due at the start of each second.
const ONSET: Duration = Duration::from_secs(3);
/// How long an overload must be over, so that a load near the capacity is one overload and not many.
const RELEASE: Duration = Duration::from_secs(5);

/// The use of the limits that can keep due checks from starting, each as (used, maximum).
#[derive(Clone, Copy, Debug)]
pub(super) struct Usage {
    /// Results that are not stored yet.
    pub(super) backlog: (usize, usize),
    /// Probes that have been running for a long time.
    pub(super) long_running: (usize, usize),
}

impl Usage {
    fn bottleneck(self) -> Bottleneck {
        let is_high = |(used, max): (usize, usize)| used * 2 >= max;
        match () {
            () if is_high(self.backlog) => Bottleneck::Storage,
            () if is_high(self.long_running) => Bottleneck::Targets,
            () => Bottleneck::Cpu,
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct OverloadDetector {
    waiting_since: Option<Instant>,
    /// The cause of the current overload, and when it was last observed.
    overload: Option<(Bottleneck, Instant)>,
}

impl OverloadDetector {
    /// Records whether due checks were left waiting after as many as possible were started.
    pub(super) fn record_dispatch(&mut self, are_checks_waiting: bool, now: Instant) {
        self.waiting_since = are_checks_waiting.then(|| self.waiting_since.unwrap_or(now));
    }

    /// Returns the cause of the current overload, if there is one. Call it every second.
    pub(super) fn update(&mut self, usage: Usage, now: Instant) -> Option<Bottleneck> {
        if self.waiting_since.is_some_and(|since| now - since >= ONSET) {
            let cause = usage.bottleneck();
            if self.overload.replace((cause, now)).is_none() {
                tracing::warn!(?cause, "more checks are due than can be run; stretching their intervals");
            }
        } else if self.overload.take_if(|(_, observed)| now - *observed >= RELEASE).is_some() {
            tracing::info!("checks run at their intervals again");
        }
        self.overload.map(|(cause, _)| cause)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn overload_needs_waiting_checks_and_names_the_exhausted_limit() {
        let (start, mut detector) = (Instant::now(), OverloadDetector::default());
        for (second, are_checks_waiting, backlog, long_running, expected) in [
            (0, false, 0, 90, None),
            (10, false, 0, 90, None),
            (11, true, 0, 0, None),
            (14, true, 0, 10, Some(Bottleneck::Cpu)),
            (15, true, 0, 100, Some(Bottleneck::Targets)),
            (16, true, 100, 100, Some(Bottleneck::Storage)),
            (20, false, 0, 0, Some(Bottleneck::Storage)),
            (21, false, 0, 0, None),
        ] {
            let now = start + Duration::from_secs(second);
            detector.record_dispatch(are_checks_waiting, now);
            let usage = Usage { backlog: (backlog, 100), long_running: (long_running, 100) };
            assert_eq!(detector.update(usage, now), expected, "at {second} s");
        }
    }
}
