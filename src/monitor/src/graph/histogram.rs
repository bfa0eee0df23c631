//! A time-weighted histogram of values in bounded memory. Exact up to [`MAX_VALUES`] samples.

/// Target number of values after shrinking, each representing about the same share of the time.
const KEPT: i64 = 8192;
const FULL: usize = 4 * KEPT as usize;

/// Values, each with its duration in seconds.
#[derive(Debug, Default)]
pub(super) struct Spread {
    values: Vec<(f64, i64)>,
    seconds: i64,
}

impl Spread {
    pub(super) fn add(&mut self, value: f64, seconds: i64) {
        if seconds <= 0 {
            return;
        }
        self.seconds += seconds;
        self.values.push((value, seconds));
        if self.values.len() >= FULL {
            self.shrink();
        }
    }

    fn sort(&mut self) {
        self.values.sort_unstable_by(|a, b| a.0.total_cmp(&b.0));
    }

    /// Merges neighbouring values whose combined duration is within one share into the higher value.
    fn shrink(&mut self) {
        self.sort();
        let share = self.seconds / KEPT;
        self.values.dedup_by(|next, kept| {
            let joins = next.1 + kept.1 <= share || next.0 == kept.0;
            if joins {
                *kept = (next.0, next.1 + kept.1);
            }
            joins
        });
    }

    /// Returns the lowest value that was not exceeded for this share of the time.
    pub(super) fn percentile(mut self, share: f64) -> Option<f64> {
        self.sort();
        let enough = self.seconds as f64 * share;
        let mut seconds = 0;
        let found = self.values.iter().find(|(_, held)| {
            seconds += held;
            seconds as f64 >= enough
        });
        found.or(self.values.last()).map(|(value, _)| *value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_percentile_is_that_of_time() {
        let of = |values: &[(f64, i64)], share| {
            let mut spread = Spread::default();
            values.iter().for_each(|(value, seconds)| spread.add(*value, *seconds));
            spread.percentile(share)
        };
        assert_eq!(of(&[], 0.95), None);
        assert_eq!(of(&[(7.0, 0)], 0.95), None);
        assert_eq!(of(&[(9.0, 5), (1.0, 95)], 0.95), Some(1.0));
        assert_eq!(of(&[(9.0, 6), (1.0, 94)], 0.95), Some(9.0));
    }

    #[test]
    fn millions_of_values_take_little_room_and_stay_near_the_truth() {
        let mut spread = Spread::default();
        let count = 1_000_003i64;
        for n in 0..count {
            // Each number occurs once, in shuffled order.
            spread.add(((n * 7_919) % count) as f64, 300);
            assert!(spread.values.len() < FULL);
        }
        let found = spread.percentile(0.95).unwrap() / count as f64;
        assert!((found - 0.95).abs() < 0.002, "{found}");
    }
}
