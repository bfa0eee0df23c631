//! A time-weighted histogram of values in bounded memory. Exact up to [`MAX_VALUES`] samples.

/// Target number of values after shrinking, each representing about the same share of the time.
const TARGET_VALUES: i64 = 8192;
const MAX_VALUES: usize = 4 * TARGET_VALUES as usize;

/// Values, each with its duration in seconds.
#[derive(Debug, Default)]
pub(super) struct Histogram {
    values: Vec<(f64, i64)>,
    seconds: i64,
}

impl Histogram {
    pub(super) fn add(&mut self, value: f64, seconds: i64) {
        if seconds <= 0 {
            return;
        }
        self.seconds += seconds;
        self.values.push((value, seconds));
        if self.values.len() >= MAX_VALUES {
            self.shrink();
        }
    }

    fn sort(&mut self) {
        self.values.sort_unstable_by(|a, b| a.0.total_cmp(&b.0));
    }

    /// Merges neighbouring values whose combined duration is within one share into the higher value.
    fn shrink(&mut self) {
        self.sort();
        let share = self.seconds / TARGET_VALUES;
        self.values.dedup_by(|next, previous| {
            let merges = next.1 + previous.1 <= share || next.0 == previous.0;
            if merges {
                *previous = (next.0, next.1 + previous.1);
            }
            merges
        });
    }

    /// Returns the lowest value that was not exceeded for this share of the time.
    pub(super) fn percentile(mut self, share: f64) -> Option<f64> {
        self.sort();
        let target = self.seconds as f64 * share;
        let mut seconds = 0;
        let found = self.values.iter().find(|(_, duration)| {
            seconds += duration;
            seconds as f64 >= target
        });
        found.or(self.values.last()).map(|(value, _)| *value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentile_is_time_weighted() {
        let percentile_of = |values: &[(f64, i64)], share| {
            let mut histogram = Histogram::default();
            values.iter().for_each(|(value, seconds)| histogram.add(*value, *seconds));
            histogram.percentile(share)
        };
        assert_eq!(percentile_of(&[], 0.95), None);
        assert_eq!(percentile_of(&[(7.0, 0)], 0.95), None);
        assert_eq!(percentile_of(&[(9.0, 5), (1.0, 95)], 0.95), Some(1.0));
        assert_eq!(percentile_of(&[(9.0, 6), (1.0, 94)], 0.95), Some(9.0));
    }

    #[test]
    fn bounds_memory_and_error_for_a_million_values() {
        let mut histogram = Histogram::default();
        let count = 1_000_003i64;
        for n in 0..count {
            // Each number occurs once, in shuffled order.
            histogram.add(((n * 7_919) % count) as f64, 300);
            assert!(histogram.values.len() < MAX_VALUES);
        }
        let found = histogram.percentile(0.95).unwrap() / count as f64;
        assert!((found - 0.95).abs() < 0.002, "{found}");
    }
}
