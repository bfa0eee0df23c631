//! Storm protection: limits the traps that one source may send within a window. Performs no I/O.
//!
//! A source's window starts with its first trap. A storm begins with the first trap above the limit, and ends after a
//! window in which none was dropped.

use elpis_monitor::trap::StormNotice;
use std::collections::HashMap;
use std::net::IpAddr;

/// Maximum number of tracked sources. Further sources have no limit until the windows of others end.
const MAX_SOURCES: usize = 65_536;
/// Time from the start of a storm to its notice, so that the notice shows its intensity.
const NOTICE_DELAY_MS: i64 = 2000;

struct Source {
    window_start_ms: i64,
    accepted: u32,
    storm: Option<Storm>,
}

struct Storm {
    since_ms: i64,
    last_drop_ms: i64,
    dropped: u64,
    is_reported: bool,
}

#[derive(Default)]
pub(crate) struct StormGuard {
    /// 0 = no limit.
    limit: u32,
    window_ms: i64,
    sources: HashMap<IpAddr, Source>,
}

impl StormGuard {
    pub(crate) fn configure(&mut self, limit: u32, window_s: u32) {
        (self.limit, self.window_ms) = (limit, i64::from(window_s) * 1000);
    }

    /// Counts a valid trap, and returns whether it is within the limit.
    pub(crate) fn admit(&mut self, address: IpAddr, now_ms: i64) -> bool {
        if self.limit == 0 || (self.sources.len() >= MAX_SOURCES && !self.sources.contains_key(&address)) {
            return true;
        }
        let new = Source { window_start_ms: now_ms, accepted: 0, storm: None };
        let source = self.sources.entry(address).or_insert(new);
        if !(0..self.window_ms).contains(&(now_ms - source.window_start_ms)) {
            (source.window_start_ms, source.accepted) = (now_ms, 0);
        }
        if source.accepted < self.limit {
            source.accepted += 1;
            return true;
        }
        let new = Storm { since_ms: now_ms, last_drop_ms: now_ms, dropped: 0, is_reported: false };
        let storm = source.storm.get_or_insert(new);
        storm.dropped += 1;
        storm.last_drop_ms = now_ms;
        false
    }

    /// Returns one notice for each new storm, ends old storms, and forgets idle sources.
    pub(crate) fn sweep(&mut self, now_ms: i64) -> Vec<StormNotice> {
        let (mut notices, window_ms) = (Vec::new(), self.window_ms);
        self.sources.retain(|address, source| {
            if let Some(storm) = &mut source.storm
                && !storm.is_reported
                && now_ms - storm.since_ms >= NOTICE_DELAY_MS
            {
                storm.is_reported = true;
                let (dropped, since_ms) = (storm.dropped, storm.since_ms);
                notices.push(StormNotice { source: address.to_string(), dropped, since_ms });
            }
            // The last drop can be at the start of one window, and the next one at the end of the following window.
            source.storm.take_if(|storm| storm.is_reported && now_ms - storm.last_drop_ms >= 2 * window_ms);
            source.storm.is_some() || now_ms - source.window_start_ms < window_ms
        });
        notices
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn guard(limit: u32) -> StormGuard {
        let mut guard = StormGuard::default();
        guard.configure(limit, 10);
        guard
    }

    fn admitted(guard: &mut StormGuard, source: u32, count: usize, now_ms: i64) -> usize {
        (0..count).filter(|_| guard.admit(source.to_be_bytes().into(), now_ms)).count()
    }

    #[test]
    fn a_storm_affects_only_its_source_and_is_reported_once() {
        let mut guard = guard(3);
        assert_eq!((admitted(&mut guard, 1, 10, 0), admitted(&mut guard, 2, 3, 0)), (3, 3));
        assert_eq!(guard.sweep(2000), [StormNotice { source: "0.0.0.1".into(), dropped: 7, since_ms: 0 }]);
        for now_ms in [10_000, 20_000, 30_000] {
            assert_eq!(admitted(&mut guard, 1, 10, now_ms), 3);
            assert_eq!(guard.sweep(now_ms + 9000), []);
        }
        assert!(guard.sweep(50_000).is_empty() && guard.sources.is_empty());
        assert_eq!(admitted(&mut guard, 1, 4, 60_000), 3);
        assert_eq!(guard.sweep(62_000).len(), 1, "a new storm has its own notice");
    }

    #[test]
    fn zero_is_no_limit() {
        assert_eq!(admitted(&mut guard(0), 1, 1000, 0), 1000);
    }

    #[test]
    fn the_table_is_bounded_and_refuses_no_source() {
        let mut guard = guard(1);
        assert!((0..70_000).all(|source| admitted(&mut guard, source, 1, 0) == 1));
        assert_eq!((guard.sources.len(), admitted(&mut guard, 0, 1, 0)), (MAX_SOURCES, 0));
    }
}
