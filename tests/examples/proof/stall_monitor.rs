//! Detects stalls of the test machine during a measurement, using a thread that tries to wake up every 10 ms.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

const WAKE_INTERVAL: Duration = Duration::from_millis(10);
/// Wake-up delay above which a stall is counted.
const STALL_THRESHOLD: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub(crate) struct StallMonitor {
    stop: Arc<AtomicBool>,
    count: Arc<AtomicU64>,
    longest_ms: Arc<AtomicU64>,
}

impl StallMonitor {
    pub(crate) fn start() -> StallMonitor {
        let monitor =
            StallMonitor { stop: Arc::default(), count: Arc::default(), longest_ms: Arc::default() };
        let (stop, count, longest) =
            (monitor.stop.clone(), monitor.count.clone(), monitor.longest_ms.clone());
        std::thread::spawn(move || {
            while !stop.load(Ordering::Relaxed) {
                let started = Instant::now();
                std::thread::sleep(WAKE_INTERVAL);
                let delay = started.elapsed().saturating_sub(WAKE_INTERVAL);
                longest.fetch_max(u64::try_from(delay.as_millis()).unwrap_or(u64::MAX), Ordering::Relaxed);
                if delay > STALL_THRESHOLD {
                    count.fetch_add(1, Ordering::Relaxed);
                }
            }
        });
        monitor
    }

    /// Returns a summary such as "3 machine stalls over 100 ms, longest 140 ms".
    pub(crate) fn summary(&self) -> String {
        format!(
            "{} machine stalls over {} ms, longest {} ms",
            self.count.load(Ordering::Relaxed),
            STALL_THRESHOLD.as_millis(),
            self.longest_ms.load(Ordering::Relaxed)
        )
    }
}

impl Drop for StallMonitor {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
    }
}
