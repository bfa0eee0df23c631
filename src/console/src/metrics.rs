//! The console's metrics, in the Prometheus text format.

use std::fmt::Write;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Upper bounds of the latency histogram's buckets, in milliseconds.
const BUCKETS_MS: [u64; 8] = [5, 10, 25, 50, 100, 250, 1000, 5000];

/// Request counts by status class, and request latency.
#[derive(Debug, Default)]
pub(crate) struct Metrics {
    classes: [AtomicU64; 6],
    buckets: [AtomicU64; BUCKETS_MS.len()],
    sum_us: AtomicU64,
    count: AtomicU64,
    sign_in_failed: AtomicU64,
}

impl Metrics {
    pub(crate) fn record_response(&self, status: u16, elapsed: Duration) {
        let class = usize::from(status / 100).min(self.classes.len() - 1);
        self.classes[class].fetch_add(1, Ordering::Relaxed);
        let ms = u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX);
        for (bucket, upper_bound) in self.buckets.iter().zip(BUCKETS_MS) {
            if ms < upper_bound {
                bucket.fetch_add(1, Ordering::Relaxed);
            }
        }
        self.sum_us.fetch_add(u64::try_from(elapsed.as_micros()).unwrap_or(0), Ordering::Relaxed);
        self.count.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn sign_in_failed(&self) {
        self.sign_in_failed.fetch_add(1, Ordering::Relaxed);
    }

    /// Renders the metrics, including the given process gauges.
    pub(crate) fn render(&self, writable: bool, live_streams: usize, certificate_expiry: i64) -> String {
        let get = |n: &AtomicU64| n.load(Ordering::Relaxed);
        let mut text = String::from("# TYPE elpis_console_requests_total counter\n");
        for (class, n) in self.classes.iter().enumerate().skip(1) {
            let _ = writeln!(text, "elpis_console_requests_total{{class=\"{class}xx\"}} {}", get(n));
        }
        text.push_str("# TYPE elpis_console_request_seconds histogram\n");
        for (n, upper_bound) in self.buckets.iter().zip(BUCKETS_MS) {
            let upper_bound = Duration::from_millis(upper_bound).as_secs_f64();
            let _ = writeln!(text, "elpis_console_request_seconds_bucket{{le=\"{upper_bound}\"}} {}", get(n));
        }
        let count = get(&self.count);
        let sum = Duration::from_micros(get(&self.sum_us)).as_secs_f64();
        let _ = writeln!(text, "elpis_console_request_seconds_bucket{{le=\"+Inf\"}} {count}");
        let _ = writeln!(text, "elpis_console_request_seconds_sum {sum}");
        let _ = writeln!(text, "elpis_console_request_seconds_count {count}");
        let _ = writeln!(text, "# TYPE elpis_console_sign_in_failures_total counter");
        let _ = writeln!(text, "elpis_console_sign_in_failures_total {}", get(&self.sign_in_failed));
        let _ = writeln!(text, "# TYPE elpis_console_writable gauge");
        let _ = writeln!(text, "elpis_console_writable {}", u8::from(writable));
        let _ = writeln!(text, "# TYPE elpis_console_live_streams gauge");
        let _ = writeln!(text, "elpis_console_live_streams {live_streams}");
        let _ = writeln!(text, "# TYPE elpis_console_certificate_ends_seconds gauge");
        let _ = writeln!(text, "elpis_console_certificate_ends_seconds {certificate_expiry}");
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn buckets_are_cumulative() {
        let metrics = Metrics::default();
        metrics.record_response(200, Duration::from_millis(7));
        metrics.record_response(503, Duration::from_millis(70));
        let text = metrics.render(true, 0, 0);
        for line in [
            "requests_total{class=\"2xx\"} 1",
            "requests_total{class=\"5xx\"} 1",
            "bucket{le=\"0.005\"} 0",
            "bucket{le=\"0.01\"} 1",
            "bucket{le=\"0.1\"} 2",
            "seconds_count 2",
        ] {
            assert!(text.contains(line), "{line} in\n{text}");
        }
    }
}
