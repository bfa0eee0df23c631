//! Distinguishes late reports from current reports of an agent whose clock is wrong
//! (docs/reference/monitoring.md, "Clock skew").

/// Seconds that a report may spend in transit, however short the agent's interval is.
const MIN_TRANSIT_ALLOWANCE_S: u32 = 10;

/// Seconds of skew above which an agent's clock is reported as wrong, even if its timestamps are not corrected.
pub const CLOCK_SKEW_WARNING_S: i64 = 60;

/// The two timestamps of a report, in Unix seconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReportTime {
    /// The time in the report, by the agent's clock.
    pub reported: i64,
    /// The time of receipt, by the server's clock.
    pub received: i64,
}

impl ReportTime {
    /// Returns the seconds by which the agent's clock is behind; negative = ahead.
    fn skew_s(self) -> i64 {
        self.received - self.reported
    }

    /// Returns the skew to show for the agent, or `None` if the report is late and so says nothing about its clock.
    pub fn notable_skew_s(self, timing: ReportTiming) -> Option<i64> {
        let ReportTiming::Current { shift_s } = timing else { return None };
        Some(if self.skew_s().abs() > CLOCK_SKEW_WARNING_S { self.skew_s() } else { shift_s })
    }

    /// Returns whether the agent's clock and the server's clock advanced equally between two reports. The
    /// tolerance is half an interval, but at most half the elapsed time, because buffered reports arrive in a
    /// burst.
    fn has_same_skew(self, other: ReportTime, interval_s: u32) -> bool {
        let elapsed_s = (self.received - other.received).abs();
        (self.skew_s() - other.skew_s()).abs() <= i64::from(interval_s / 2).min(elapsed_s / 2)
    }
}

/// Whether a report is current or late.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReportTiming {
    /// The report describes the present.
    Current {
        /// Seconds to add to the report's timestamps; 0 = the agent's clock is correct.
        shift_s: i64,
    },
    /// The report was written earlier and arrived late.
    Late,
}

/// The timestamps of an agent's previous reports, used to detect clock skew.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ClockSkewTracker {
    /// The most recent report.
    pub last: Option<ReportTime>,
    /// The most recent report that was current.
    pub current: Option<ReportTime>,
}

impl ClockSkewTracker {
    /// Records a report and classifies it as current or late.
    pub fn record(&mut self, report: ReportTime, interval_s: u32) -> ReportTiming {
        let timing = self.classify(report, interval_s);
        self.last = Some(report);
        if timing != ReportTiming::Late {
            self.current = Some(report);
        }
        timing
    }

    fn classify(&self, report: ReportTime, interval_s: u32) -> ReportTiming {
        let shift_s = report.skew_s();
        let tolerance_s = interval_s.max(MIN_TRANSIT_ALLOWANCE_S);
        if shift_s.abs() < i64::from(tolerance_s) {
            // For an agent with a short interval, a report that is older than the last current one may have
            // been buffered.
            let is_overtaken = |newer: ReportTime| {
                report.reported + i64::from(MIN_TRANSIT_ALLOWANCE_S) < newer.reported.min(newer.received)
                    && !report.has_same_skew(newer, interval_s)
            };
            return match self.current.is_some_and(is_overtaken) {
                true => ReportTiming::Late,
                false => ReportTiming::Current { shift_s: 0 },
            };
        }
        // Reports received within the same second reveal nothing about the clock, so such a report is
        // classified like the previous one.
        let is_comparable = |last: &ReportTime| report.received != last.received || self.current == self.last;
        if shift_s < 0
            || self.last.filter(is_comparable).is_some_and(|last| report.has_same_skew(last, tolerance_s))
        {
            return ReportTiming::Current { shift_s };
        }
        ReportTiming::Late
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: i64 = 1_700_000_000;

    /// Classifies reports, given as (reported, received) in seconds after `NOW`, of an agent with a 300 s
    /// interval. Returns each shift, or `None` if the report is late.
    fn shifts(reports: &[(i64, i64)]) -> Vec<Option<i64>> {
        let mut tracker = ClockSkewTracker::default();
        let classify_one = |(reported, received): &(i64, i64)| match tracker
            .record(ReportTime { reported: NOW + reported, received: NOW + received }, 300)
        {
            ReportTiming::Current { shift_s } => Some(shift_s),
            ReportTiming::Late => None,
        };
        reports.iter().map(classify_one).collect()
    }

    #[test]
    fn skew_above_a_minute_is_notable_even_within_the_interval() {
        let skew = |behind_s: i64| {
            let report = ReportTime { reported: NOW - behind_s, received: NOW };
            report.notable_skew_s(ClockSkewTracker::default().record(report, 300))
        };
        assert_eq!([60, 120, -120, 7200].map(skew), [Some(0), Some(120), Some(-120), None]);
    }

    #[test]
    fn clock_set_back_makes_one_report_late() {
        let back =
            [(0, 1), (300, 301), (600 - 7200, 601), (900 - 7200, 901), (1200 - 7200, 1201), (1500, 1501)];
        assert_eq!(shifts(&back), [Some(0), Some(0), None, Some(7201), Some(7201), Some(0)]);
    }

    #[test]
    fn buffered_reports_are_late_in_any_order() {
        let newest_first = [(0, 1), (7200, 7201), (300, 7201), (600, 7202), (6900, 7203), (7500, 7501)];
        assert_eq!(shifts(&newest_first), [Some(0), Some(0), None, None, None, Some(0)]);
        // The agent's clock is slightly ahead, so the last buffered report is less than one interval old.
        assert_eq!(shifts(&[(7205, 7201), (6905, 7201)]), [Some(0), None]);
    }

    #[test]
    fn buffered_reports_are_late_with_two_per_interval() {
        let actual = shifts(&[(0, 1), (7220, 7201), (20, 7201), (300, 7201), (320, 7201), (360, 7202)]);
        assert_eq!(actual, [Some(0), Some(0), None, None, None, None]);
    }

    #[test]
    fn reports_with_equal_timestamps_are_classified_alike() {
        let buffered = [(0, 1), (300, 7201), (300, 7201), (600, 7201), (600, 7201)];
        assert_eq!(shifts(&buffered), [Some(0), None, None, None, None]);
        let wrong_clock = [(0, 7200), (0, 7200), (300, 7500), (300, 7500)];
        assert_eq!(shifts(&wrong_clock), [None, None, Some(7200), Some(7200)]);
    }

    #[test]
    fn corrects_clock_that_is_ahead() {
        // Once corrected, the clock is trusted immediately.
        let actual = shifts(&[(3600, 0), (3900, 300), (600, 600), (900, 900)]);
        assert_eq!(actual, [Some(-3600), Some(-3600), Some(0), Some(0)]);
    }
}
