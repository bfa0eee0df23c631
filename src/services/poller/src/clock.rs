//! The poller's copy of the cluster time. Performs no I/O.
//!
//! It is an offset to the boot clock, so setting the machine's clock has no effect. Only after a reboot without the cluster
//! is the time guessed from the wall clock. Results carry the number of their **era**, a period with one such basis, so
//! that their times can be corrected once the error is known.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A smaller error needs no correction, in milliseconds.
const TOLERANCE_MS: i64 = 2_000;
/// A wall clock with a larger error has not merely drifted, in milliseconds.
const MAX_DRIFT_MS: i64 = 60_000;
/// Maximum number of eras that are remembered as guessed or corrected.
const MAX_ERAS: usize = 1_000;

/// The machine's clocks at one moment, in milliseconds.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Local {
    pub(crate) boot_ms: i64,
    pub(crate) wall_ms: i64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Clock {
    /// The kernel's ID of the boot to which `boot_offset_ms` applies.
    boot_id: String,
    boot_offset_ms: i64,
    wall_offset_ms: i64,
    /// The cluster time when this was last saved. A guess is never earlier.
    saved_at_ms: i64,
    era: u32,
    is_synchronized: bool,
    /// The eras since the last synchronization that began with a guess.
    guessed: Vec<u32>,
    /// The seconds to add to the times of each era that was wrong; `None` = the error is unknown.
    corrections: BTreeMap<u32, Option<i64>>,
}

impl Clock {
    /// Continues a saved clock in a new process. An empty `boot_id` is unknown.
    pub(crate) fn resume(&mut self, boot_id: &str, local: Local) {
        self.lose_synchronization();
        if boot_id.is_empty() || boot_id != self.boot_id {
            boot_id.clone_into(&mut self.boot_id);
            self.boot_offset_ms = (local.wall_ms + self.wall_offset_ms).max(self.saved_at_ms) - local.boot_ms;
            self.era += 1;
            if self.guessed.len() == MAX_ERAS {
                self.guessed.remove(0);
            }
            self.guessed.push(self.era);
        }
    }

    pub(crate) fn now_ms(&self, boot_ms: i64) -> i64 {
        boot_ms + self.boot_offset_ms
    }

    pub(crate) fn era(&self) -> u32 {
        self.era
    }

    pub(crate) fn is_synchronized(&self) -> bool {
        self.is_synchronized
    }

    /// Returns the seconds to add to the times of an era, or `None` if they are unknown.
    pub(crate) fn correction_s(&self, era: u32) -> Option<i64> {
        self.corrections.get(&era).copied().unwrap_or(Some(0))
    }

    /// Records what the next boot needs for its guess.
    pub(crate) fn prepare_saving(&mut self, local: Local) {
        self.saved_at_ms = self.now_ms(local.boot_ms);
        if self.is_synchronized {
            self.wall_offset_ms = self.saved_at_ms - local.wall_ms;
        }
    }

    pub(crate) fn lose_synchronization(&mut self) {
        if std::mem::take(&mut self.is_synchronized) {
            self.era += 1;
        }
    }

    /// Applies a cluster time that was read between two values of the boot clock. Returns whether the clock has jumped.
    pub(crate) fn synchronize(&mut self, cluster_ms: i64, (sent_ms, received_ms): (i64, i64)) -> bool {
        // The least change that agrees with the response, so that a slow link does not disturb a good offset.
        let offset_ms = self.boot_offset_ms.min(cluster_ms - sent_ms).max(cluster_ms - received_ms);
        let error_ms = offset_ms - std::mem::replace(&mut self.boot_offset_ms, offset_ms);
        let has_jumped = error_ms.abs() > TOLERANCE_MS;
        if !std::mem::replace(&mut self.is_synchronized, true) {
            let guessed = std::mem::take(&mut self.guessed);
            if error_ms.abs() > MAX_DRIFT_MS {
                // The wall clock is unreliable, so the guesses of earlier boots had other errors.
                self.corrections.extend(guessed.into_iter().map(|era| (era, None)));
            }
            if has_jumped {
                self.corrections.insert(self.era, Some(error_ms.div_euclid(1000)));
            }
            while self.corrections.len() > MAX_ERAS {
                self.corrections.pop_first();
            }
            self.era += 1;
        }
        has_jumped
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: i64 = 1_800_000_000_000;
    const HOUR: i64 = 3_600_000;

    /// Returns a clock that was synchronized and saved at `NOW`, on a machine whose wall clock is an hour fast.
    fn saved() -> Clock {
        let (mut clock, local) = (Clock::default(), Local { boot_ms: 5_000, wall_ms: NOW + HOUR });
        clock.resume("first", local);
        assert!(clock.synchronize(NOW, (5_000, 5_000)));
        clock.prepare_saving(local);
        clock
    }

    #[test]
    fn a_restart_ignores_the_wall_clock_and_a_reboot_knows_its_offset() {
        let mut clock = saved();
        clock.resume("first", Local { boot_ms: 65_000, wall_ms: 0 });
        assert_eq!(clock.now_ms(65_000), NOW + 60_000);
        clock.resume("second", Local { boot_ms: 1_000, wall_ms: NOW + 3 * HOUR });
        let era = clock.era();
        assert!(!clock.synchronize(NOW + 2 * HOUR + 500, (1_000, 1_100)));
        assert_eq!((clock.correction_s(era), clock.now_ms(1_100)), (Some(0), NOW + 2 * HOUR + 500));
    }

    #[test]
    fn a_wrong_guess_is_corrected_and_those_of_earlier_boots_are_unknown() {
        let mut clock = saved();
        let mut eras = vec![clock.era()];
        clock.lose_synchronization();
        eras.push(clock.era());
        for boot in ["second", "third"] {
            // The machine has no battery, and starts in 1970.
            clock.resume(boot, Local { boot_ms: 1_000, wall_ms: 1_000 });
            assert_eq!(clock.now_ms(1_000), NOW);
            eras.push(clock.era());
        }
        assert!(clock.synchronize(NOW + HOUR, (1_000, 1_000)));
        eras.push(clock.era());
        let corrections: Vec<_> = eras.into_iter().map(|era| clock.correction_s(era)).collect();
        assert_eq!(corrections, [Some(0), Some(0), None, Some(3_600), Some(0)]);
    }

    #[test]
    fn a_slow_response_changes_nothing() {
        let mut clock = saved();
        assert!(!clock.synchronize(NOW + 100, (5_000, 35_000)));
        assert_eq!(clock.now_ms(5_000), NOW);
    }
}
