//! Decides which check runs next. Due times come from [`schedule::next_run`] and are stored in a heap, so each
//! is computed once and then stays fixed. Performs no I/O.

use elpis_monitor::{ModuleId, schedule};
use std::cmp::Reverse;
use std::collections::{BinaryHeap, HashMap};

/// A check that is due to run now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DueCheck {
    /// The module to check.
    pub module: ModuleId,
    /// The slot that the run belongs to, in Unix seconds.
    pub slot: i64,
    /// Whether a user requested this run.
    pub forced: bool,
}

#[derive(Clone, Copy, Debug)]
struct Entry {
    interval_s: u32,
    /// The latest slot that was run or recorded.
    last_slot: i64,
    /// Version of the entry's current heap item. Items with any other version are stale.
    version: u32,
    running: bool,
    forced: bool,
}

/// The schedule of all checks of the assigned shards. All times are cluster time.
#[derive(Clone, Debug, Default)]
pub struct Scheduler {
    entries: HashMap<ModuleId, Entry>,
    /// Min-heap of (due time in Unix milliseconds, module, slot, version).
    heap: BinaryHeap<Reverse<(i64, ModuleId, i64, u32)>>,
    last_version: u32,
}

/// Delay in milliseconds before retrying a check that sent nothing because the lease had expired.
const RETRY_DELAY_MS: i64 = 500;

impl Scheduler {
    /// Adds a check or updates its schedule. A running check continues, and its next slot follows the new
    /// interval.
    pub fn set(&mut self, module: ModuleId, interval_s: u32, last_slot: i64, forced: bool, now_ms: i64) {
        if let Some(entry) = self.entries.get_mut(&module) {
            let same_interval = entry.interval_s == interval_s;
            entry.interval_s = interval_s;
            entry.last_slot = entry.last_slot.max(last_slot);
            let newly_forced = forced && !entry.forced;
            entry.forced |= forced;
            if entry.running || (same_interval && !newly_forced) {
                return;
            }
        } else {
            let entry = Entry { interval_s, last_slot, version: 0, running: false, forced };
            self.entries.insert(module, entry);
        }
        self.push(module, now_ms, now_ms);
    }

    /// Removes a check that was deleted or disabled, or whose shard is no longer assigned to this node.
    pub fn remove(&mut self, module: ModuleId) {
        self.entries.remove(&module);
    }

    /// Returns the time at which the next check is due, in Unix milliseconds.
    pub fn next_due_ms(&mut self) -> Option<i64> {
        while let Some(Reverse((at, module, _, version))) = self.heap.peek() {
            if self.entries.get(module).is_some_and(|e| e.version == *version && !e.running) {
                return Some(*at);
            }
            self.heap.pop();
        }
        None
    }

    /// Returns the next check that is due. It counts as running until [`finish`](Self::finish) is called.
    pub fn pop(&mut self, now_ms: i64) -> Option<DueCheck> {
        if self.next_due_ms()? > now_ms {
            return None;
        }
        let Reverse((_, module, slot, _)) = self.heap.pop()?;
        let entry = self.entries.get_mut(&module)?;
        entry.running = true;
        // A delayed check runs for the latest slot, because earlier slots can no longer be measured.
        let newest = schedule::current_slot(module, entry.interval_s, now_ms.div_euclid(1000));
        Some(DueCheck {
            module,
            slot: if entry.forced { slot } else { slot.max(newest) },
            forced: entry.forced,
        })
    }

    /// Marks a check as finished and schedules its next run. `ran` is false if the check was cancelled
    /// without a result.
    pub fn finish(&mut self, due: DueCheck, ran: bool, now_ms: i64) {
        let Some(entry) = self.entries.get_mut(&due.module) else { return };
        if !entry.running {
            return;
        }
        entry.running = false;
        if ran {
            entry.last_slot = entry.last_slot.max(due.slot);
            entry.forced &= !due.forced;
        }
        let earliest = if ran { now_ms } else { now_ms + RETRY_DELAY_MS };
        self.push(due.module, now_ms, earliest);
    }

    /// Returns whether the check is running, in which case a missing result does not mean a lack of data.
    pub fn is_running(&self, module: ModuleId) -> bool {
        self.entries.get(&module).is_some_and(|entry| entry.running)
    }

    /// Returns the number of checks.
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Returns whether there are no checks.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    fn push(&mut self, module: ModuleId, now_ms: i64, earliest_ms: i64) {
        let Some(entry) = self.entries.get_mut(&module) else { return };
        // Versions are unique across all entries, so the old item of a module that was removed and added
        // again is stale too.
        self.last_version = self.last_version.wrapping_add(1);
        entry.version = self.last_version;
        let (slot, at) = schedule::next_run(module, entry.interval_s, entry.last_slot, entry.forced, now_ms);
        self.heap.push(Reverse((at.max(earliest_ms), module, slot, entry.version)));
        // Stale items are normally dropped when they reach the top. Purge them early if they make up most of
        // the heap.
        if self.heap.len() > 1024 && self.heap.len() > 2 * self.entries.len() {
            let entries = &self.entries;
            self.heap.retain(|Reverse((_, module, _, version))| {
                entries.get(module).is_some_and(|entry| entry.version == *version)
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: i64 = 1_700_000_000_000;

    #[test]
    fn runs_each_slot_once_and_on_time() {
        let mut scheduler = Scheduler::default();
        for id in 1..=50 {
            scheduler.set(ModuleId(id), 10, NOW / 1000, false, NOW);
        }
        let mut runs: HashMap<ModuleId, Vec<i64>> = HashMap::new();
        for now in (NOW..NOW + 60_000).step_by(10) {
            while let Some(due) = scheduler.pop(now) {
                assert!(now - due.slot * 1000 < 20, "late");
                runs.entry(due.module).or_default().push(due.slot);
                scheduler.finish(due, true, now + 5);
            }
        }
        assert_eq!(runs.len(), 50);
        assert!(runs.values().all(|r| r.len() >= 5 && r.windows(2).all(|w| w[1] - w[0] == 10)));
    }

    #[test]
    fn spreads_overdue_checks_and_keeps_their_due_times() {
        let mut scheduler = Scheduler::default();
        for id in 1..=400 {
            scheduler.set(ModuleId(id), 300, NOW / 1000 - 1000, false, NOW);
        }
        let immediate = std::iter::from_fn(|| scheduler.pop(NOW)).count();
        assert!(immediate < 20, "{immediate}");
        for id in 1..=400 {
            scheduler.set(ModuleId(id), 300, NOW / 1000 - 1000, false, NOW + 2_000);
        }
        assert_eq!(std::iter::from_fn(|| scheduler.pop(NOW + 5_000)).count() + immediate, 400);
    }

    #[test]
    fn forced_check_runs_immediately_and_is_rescheduled() {
        let mut scheduler = Scheduler::default();
        let module = ModuleId(3);
        scheduler.set(module, 3_600, NOW / 1000, false, NOW);
        assert_eq!(scheduler.pop(NOW + 1_000), None);
        scheduler.set(module, 3_600, 0, true, NOW + 1_000);
        let due = scheduler.pop(NOW + 1_000).unwrap();
        assert_eq!((due.slot, due.forced), (NOW / 1000 + 1, true));
        assert_eq!(scheduler.pop(NOW + 2_000), None);
        scheduler.finish(due, true, NOW + 2_000);
        assert!(scheduler.next_due_ms().unwrap() > NOW + 2_000);
    }

    #[test]
    fn cancelled_check_is_retried_for_same_slot() {
        let mut scheduler = Scheduler::default();
        let module = ModuleId(3);
        let slot = schedule::next_slot(module, 60, NOW / 1000);
        scheduler.set(module, 60, NOW / 1000, false, NOW);
        let due = scheduler.pop(slot * 1000).unwrap();
        scheduler.finish(due, false, slot * 1000);
        assert_eq!(scheduler.pop(slot * 1000 + 100), None);
        assert_eq!(scheduler.pop(slot * 1000 + RETRY_DELAY_MS).unwrap().slot, slot);
    }

    #[test]
    fn removed_and_changed_checks_do_not_leak_heap_items() {
        let mut scheduler = Scheduler::default();
        for round in 0..5_000 {
            scheduler.set(ModuleId(1), 60 + round % 2, 0, false, NOW);
            scheduler.set(ModuleId(2), 60, 0, false, NOW);
            scheduler.remove(ModuleId(2));
        }
        assert!(scheduler.heap.len() <= 1025, "{}", scheduler.heap.len());
        let due = scheduler.pop(NOW + 10_000).unwrap();
        assert_eq!((due.module, scheduler.pop(NOW + 10_000)), (ModuleId(1), None));
        scheduler.remove(ModuleId(1));
        scheduler.finish(due, true, NOW + 10_000);
        assert!(scheduler.is_empty() && scheduler.next_due_ms().is_none());
    }
}
