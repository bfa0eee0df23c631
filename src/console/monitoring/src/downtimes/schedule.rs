//! A downtime's status and occurrences. Performs no I/O.

use elpis_i18n::{tr, tr_in};
use elpis_monitor::alert::Downtime;
use elpis_monitor::time::{Crontab, zone_name};
use jiff::tz::TimeZone;
use std::iter::successors;
use std::ops::Range;

/// The status of a downtime, in display order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Status {
    Active,
    Scheduled,
    Ended,
}

impl Status {
    pub(super) const ALL: [Status; 3] = [Status::Active, Status::Scheduled, Status::Ended];

    pub(super) fn label(self) -> &'static str {
        match self {
            Status::Active => tr_in("downtime", "active"),
            Status::Scheduled => tr_in("downtime", "scheduled"),
            Status::Ended => tr_in("downtime", "ended"),
        }
    }

    pub(super) fn name(self) -> &'static str {
        match self {
            Status::Active => "active",
            Status::Scheduled => "scheduled",
            Status::Ended => "ended",
        }
    }
}

/// Returns up to `count` occurrences that have not ended at `now`, in Unix seconds. `zone` is the cluster's.
pub(super) fn occurrences(downtime: &Downtime, now: i64, zone: &TimeZone, count: usize) -> Vec<Range<i64>> {
    if downtime.cron.is_empty() {
        return (now < downtime.to).then_some(downtime.from..downtime.to).into_iter().collect();
    }
    let Some(crontab) = Crontab::from_stored(&downtime.cron) else { return Vec::new() };
    let earliest = now.max(downtime.from);
    let running = downtime.active_until(earliest, zone).map(|end| end - downtime.length_s);
    let first = running.or_else(|| crontab.next_start(earliest, zone));
    let starts = successors(first, |start| crontab.next_start(start + 1, zone));
    starts.take(count).map(|start| start.max(downtime.from)..start + downtime.length_s).collect()
}

/// Returns the status, with the active or next occurrence. For a downtime that has ended, that is its stored period.
pub(super) fn status(downtime: &Downtime, now: i64, zone: &TimeZone) -> (Status, Range<i64>) {
    match occurrences(downtime, now, zone, 1).pop() {
        Some(period) if period.start <= now => (Status::Active, period),
        Some(period) => (Status::Scheduled, period),
        None => (Status::Ended, downtime.from..downtime.to),
    }
}

/// Describes how a downtime repeats, such as `every Sat at 22:00, Europe/Madrid`; empty if it does not.
pub(super) fn describe_recurrence(downtime: &Downtime, zone: &TimeZone) -> String {
    match Crontab::from_stored(&downtime.cron) {
        _ if downtime.cron.is_empty() => String::new(),
        Some(crontab) => format!("{}, {}", crontab.describe(), zone_name(zone)),
        None => tr!("never: {:?} is not a valid schedule", downtime.cron),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: i64 = 3600;

    #[test]
    fn status_agrees_with_suppression() {
        let daily = Downtime { cron: "0 2 * * *".into(), length_s: 2 * HOUR, ..Downtime::default() };
        let once = Downtime { from: HOUR, to: 3 * HOUR, length_s: 2 * HOUR, ..Downtime::default() };
        let late = Downtime { from: 3 * HOUR, ..daily.clone() };
        for downtime in [&daily, &once, &late] {
            for now in (0..30 * HOUR).step_by(1800) {
                let (status, period) = status(downtime, now, &TimeZone::UTC);
                let until = (status == Status::Active).then_some(period.end);
                assert_eq!(until, downtime.active_until(now, &TimeZone::UTC), "{downtime:?} at {now}");
            }
        }
        assert_eq!(occurrences(&late, 0, &TimeZone::UTC, 2), [3 * HOUR..4 * HOUR, 26 * HOUR..28 * HOUR]);
        assert_eq!(status(&once, 3 * HOUR, &TimeZone::UTC).0, Status::Ended);
    }
}
