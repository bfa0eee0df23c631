//! The console's metrics, in the Prometheus text format.

use elpis_node_api::Exposition;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Upper bounds of the latency histogram's buckets, in milliseconds.
const BUCKETS_MS: [u64; 8] = [5, 10, 25, 50, 100, 250, 1000, 5000];

/// Request counts by status class, and request latency.
#[derive(Debug, Default)]
pub struct Metrics {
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

    /// Adds the request metrics to `metrics`.
    pub(crate) fn add_to(&self, metrics: &mut Exposition) {
        let get = |n: &AtomicU64| n.load(Ordering::Relaxed);
        let requests = metrics.counter("requests_total", "Requests by the class of their status code.");
        for (class, n) in self.classes.iter().enumerate().skip(1) {
            requests.add(&[("class", &format!("{class}xx"))], get(n));
        }
        let latency = metrics.histogram("request_seconds", "Time until the response was ready.");
        for (n, upper_bound) in self.buckets.iter().zip(BUCKETS_MS) {
            let upper_bound = Duration::from_millis(upper_bound).as_secs_f64();
            latency.add_series("_bucket", &[("le", &upper_bound.to_string())], get(n));
        }
        let count = get(&self.count);
        latency.add_series("_bucket", &[("le", "+Inf")], count);
        latency.add_series("_sum", &[], Duration::from_micros(get(&self.sum_us)).as_secs_f64());
        latency.add_series("_count", &[], count);
        metrics.counter("sign_in_failures_total", "Failed sign-in attempts.").set(get(&self.sign_in_failed));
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
        let mut exposition = Exposition::new("");
        metrics.add_to(&mut exposition);
        let text = exposition.to_string();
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
