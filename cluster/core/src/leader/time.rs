//! Cluster time: the boot clock plus an offset that follows the voters' wall clocks.
//!
//! Performs no I/O. Slots and receive times use cluster time, and a slot in the future locks its module out
//! until that time. Cluster time is therefore unavailable until a majority of the clocks is known, and a
//! clock that is far off moves it only if a majority agrees with that clock.

use crate::mutants;

/// Clocks within this distance agree. If cluster time is further than this from the median clock, it is
/// stepped instead of slewed.
const CLOCK_TOLERANCE_MS: i64 = 10_000;
/// How long to wait for another clock when a majority of the clocks is known but no majority agrees. After
/// that, the lower median is used.
const DISAGREEMENT_TIMEOUT_MS: i64 = 5_000;

/// The offset of cluster time, once it is known.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ClusterTime {
    /// Cluster time minus boot time.
    offset_ms: Option<i64>,
    disagreement_since: Option<i64>,
}

impl ClusterTime {
    /// Adopts the offset received from the previous leader.
    pub(super) fn set_offset(&mut self, offset_ms: i64) {
        *self = ClusterTime { offset_ms: Some(offset_ms), disagreement_since: None };
    }

    /// Returns cluster time in Unix milliseconds, if it is known.
    pub(super) fn at(&self, boot_ms: i64) -> Option<i64> {
        Some(boot_ms + self.offset_ms?)
    }

    /// Updates the offset from the known wall clocks of the voters, each given as its offset from the boot
    /// clock. Cluster time is slewed towards the median by a tenth of the elapsed time, so slewing never
    /// moves it backwards. It is stepped only if a majority of all voters agrees.
    pub(super) fn update(&mut self, mut clocks: Vec<i64>, voters: usize, boot_ms: i64, elapsed_ms: i64) {
        clocks.sort_unstable();
        let count = clocks.len();
        // Decide nothing until the clocks of a majority of the voters are known.
        if count * 2 <= voters {
            return;
        }
        let (Some(&low), Some(&high)) = (clocks.get((count - 1) / 2), clocks.get(count / 2)) else { return };
        let majority_agrees = |target: i64| {
            clocks.iter().filter(|clock| (**clock - target).abs() <= CLOCK_TOLERANCE_MS).count() * 2 > voters
        };
        let Some(current) = self.offset_ms else {
            let since = *self.disagreement_since.get_or_insert(boot_ms);
            let confirmed = [low, high].into_iter().find(|target| majority_agrees(*target));
            self.offset_ms = confirmed.or((boot_ms - since >= DISAGREEMENT_TIMEOUT_MS).then_some(low));
            return;
        };
        let always_step = mutants::on("few-clocks-jump");
        let target = if (low - current).abs() <= (high - current).abs() && !always_step { low } else { high };
        let difference = target - current;
        if difference.abs() <= CLOCK_TOLERANCE_MS {
            let step = (elapsed_ms / 10).max(1);
            self.offset_ms = Some(current + difference.clamp(-step, step));
        } else if majority_agrees(target) || always_step {
            self.offset_ms = Some(target);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const YEAR: i64 = 31_536_000_000;

    fn offset_after_update(offset: Option<i64>, clocks: &[i64], voters: usize) -> Option<i64> {
        let mut time = ClusterTime { offset_ms: offset, disagreement_since: None };
        time.update(clocks.to_vec(), voters, 0, 50);
        time.offset_ms
    }

    #[test]
    fn wrong_clock_has_no_effect_even_if_reported_first() {
        for off in [YEAR, -YEAR] {
            // A new leader knows its own clock and one other, in either order.
            assert_eq!(offset_after_update(Some(0), &[0, off], 3), Some(0));
            assert_eq!(offset_after_update(Some(0), &[off, 0, 0], 3), Some(0));
            assert_eq!(offset_after_update(Some(0), &[off, off, 0, 0, 0], 5), Some(0));
            // Cluster time is not set yet, and the node with the wrong clock is the leader or reports first.
            assert_eq!(offset_after_update(None, &[off], 3), None);
            assert_eq!(offset_after_update(None, &[off, 0], 3), None);
            assert_eq!(offset_after_update(None, &[off, 0, 0], 3), Some(0));
        }
        assert_eq!(offset_after_update(None, &[7], 1), Some(7));
        assert_eq!(offset_after_update(None, &[7, 9], 2), Some(7));
    }

    #[test]
    fn earlier_of_two_disagreeing_clocks_wins_after_timeout() {
        let mut time = ClusterTime::default();
        time.update(vec![YEAR, 0], 3, 1_000, 50);
        assert_eq!(time.at(1_000), None);
        time.update(vec![YEAR, 0], 3, 1_000 + DISAGREEMENT_TIMEOUT_MS, 50);
        assert_eq!(time.offset_ms, Some(0));
        // The third clock breaks the tie.
        time.update(vec![YEAR, 0, YEAR], 3, 7_000, 50);
        assert_eq!(time.offset_ms, Some(YEAR));
    }

    #[test]
    fn slews_towards_median_and_steps_when_majority_is_far_off() {
        assert_eq!(offset_after_update(Some(0), &[900, 1000, 1100], 3), Some(5));
        assert_eq!(offset_after_update(Some(0), &[-1000, -1000, 0], 3), Some(-5));
        assert_eq!(offset_after_update(Some(0), &[3, 3, 3], 3), Some(3));
        assert_eq!(offset_after_update(Some(0), &[YEAR, YEAR, 0], 3), Some(YEAR));
        // With an even number of clocks, the nearer of the two middle ones is used.
        assert_eq!(offset_after_update(Some(4), &[4, 2000], 3), Some(4));
        // No two clocks agree.
        assert_eq!(offset_after_update(Some(0), &[-YEAR, 20_000, YEAR], 3), Some(0));
    }
}
