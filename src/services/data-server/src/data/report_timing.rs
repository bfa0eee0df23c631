//! Decides whether a report is current or late, and whether its sender's clock is wrong. No I/O.

use elpis_monitor::export::EXPORTED_AGENT_VERSION;
use elpis_monitor::{ClockSkewTracker, ReportTime, ReportTiming};

/// Returns a report's timing, and the clock skew to show for its agent if the report reveals it.
///
/// A steady lag of another cluster's export looks like a clock that is behind, so an exported report from the past keeps
/// its times. No lag explains a report from the future, whose samples would make all later ones count as late.
pub(super) fn classify_report(
    tracker: &mut ClockSkewTracker,
    agent_version: &str,
    time: ReportTime,
    interval_s: u32,
) -> (ReportTiming, Option<i64>) {
    if agent_version == EXPORTED_AGENT_VERSION && time.reported <= time.received {
        return (ReportTiming::Late, Some(0));
    }
    let timing = tracker.record(time, interval_s);
    (timing, time.notable_skew_s(timing))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exported_report_keeps_its_times_unless_it_is_from_the_future() {
        let second_report = |version, behind_s: i64| {
            let mut tracker = ClockSkewTracker::default();
            let time = |received: i64| ReportTime { reported: received - behind_s, received };
            classify_report(&mut tracker, version, time(100_000), 300);
            classify_report(&mut tracker, version, time(100_300), 300)
        };
        let shifted = |shift_s| (ReportTiming::Current { shift_s }, Some(shift_s));
        assert_eq!(second_report("7.0", 7_200), shifted(7_200));
        assert_eq!(second_report(EXPORTED_AGENT_VERSION, 7_200), (ReportTiming::Late, Some(0)));
        assert_eq!(second_report(EXPORTED_AGENT_VERSION, -7_200), shifted(-7_200));
    }
}
