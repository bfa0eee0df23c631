//! Distinguishes late reports from current reports of an agent whose clock is wrong (docs/monitoring.md, "An
//! agent's clock").

/// Seconds that a report may spend in transit, however short the agent's interval is.
const ON_THE_WAY_S: u32 = 10;

/// The two timestamps of a report, in Unix seconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FileTime {
    /// The time in the report, by the agent's clock.
    pub said: i64,
    /// The time of receipt, by the server's clock.
    pub received: i64,
}

impl FileTime {
    /// Returns the seconds by which the agent's clock is behind; negative = ahead.
    fn behind(self) -> i64 {
        self.received - self.said
    }

    /// Returns whether both clocks advanced equally between two reports. The tolerance is half an interval,
    /// but at most half the elapsed time, because buffered reports arrive in a burst.
    fn moved_as(self, other: FileTime, interval_s: u32) -> bool {
        let passed_s = (self.received - other.received).abs();
        (self.behind() - other.behind()).abs() <= i64::from(interval_s / 2).min(passed_s / 2)
    }
}

/// Whether a report is current or late.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Standing {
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
pub struct Past {
    /// The most recent report.
    pub last: Option<FileTime>,
    /// The most recent report that was current.
    pub current: Option<FileTime>,
}

impl Past {
    /// Records a report and classifies it as current or late.
    pub fn take(&mut self, file: FileTime, interval_s: u32) -> Standing {
        let standing = self.standing(file, interval_s);
        self.last = Some(file);
        if standing != Standing::Late {
            self.current = Some(file);
        }
        standing
    }

    fn standing(&self, file: FileTime, interval_s: u32) -> Standing {
        let shift_s = file.behind();
        let patient_s = interval_s.max(ON_THE_WAY_S);
        if shift_s.abs() < i64::from(patient_s) {
            // For an agent with a short interval, a report that is older than the last current one may have
            // been buffered.
            let overtaken = |newer: FileTime| {
                file.said + i64::from(ON_THE_WAY_S) < newer.said.min(newer.received)
                    && !file.moved_as(newer, interval_s)
            };
            return match self.current.is_some_and(overtaken) {
                true => Standing::Late,
                false => Standing::Current { shift_s: 0 },
            };
        }
        // Reports received within the same second reveal nothing about the clock, so such a report is
        // classified like the previous one.
        let shows_clock = |last: &FileTime| file.received != last.received || self.current == self.last;
        if shift_s < 0 || self.last.filter(shows_clock).is_some_and(|last| file.moved_as(last, patient_s)) {
            return Standing::Current { shift_s };
        }
        Standing::Late
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: i64 = 1_700_000_000;

    /// Classifies reports, given as (reported, received) in seconds after `NOW`, of an agent with a 300 s
    /// interval. Returns each shift, or `None` if the report is late.
    fn standings(files: &[(i64, i64)]) -> Vec<Option<i64>> {
        let mut past = Past::default();
        let take = |(said, received): &(i64, i64)| match past
            .take(FileTime { said: NOW + said, received: NOW + received }, 300)
        {
            Standing::Current { shift_s } => Some(shift_s),
            Standing::Late => None,
        };
        files.iter().map(take).collect()
    }

    #[test]
    fn a_clock_that_went_back_costs_one_file() {
        let back =
            [(0, 1), (300, 301), (600 - 7200, 601), (900 - 7200, 901), (1200 - 7200, 1201), (1500, 1501)];
        assert_eq!(standings(&back), [Some(0), Some(0), None, Some(7201), Some(7201), Some(0)]);
    }

    #[test]
    fn a_buffer_that_is_emptied_is_late_whatever_its_order() {
        let newest_first = [(0, 1), (7200, 7201), (300, 7201), (600, 7202), (6900, 7203), (7500, 7501)];
        assert_eq!(standings(&newest_first), [Some(0), Some(0), None, None, None, Some(0)]);
        // The agent's clock is slightly ahead, so the last buffered report is less than one interval old.
        assert_eq!(standings(&[(7205, 7201), (6905, 7201)]), [Some(0), None]);
    }

    #[test]
    fn a_buffer_of_two_files_an_interval_is_late_too() {
        let standings = standings(&[(0, 1), (7220, 7201), (20, 7201), (300, 7201), (320, 7201), (360, 7202)]);
        assert_eq!(standings, [Some(0), Some(0), None, None, None, None]);
    }

    #[test]
    fn files_of_one_time_that_come_together_are_alike() {
        let buffered = [(0, 1), (300, 7201), (300, 7201), (600, 7201), (600, 7201)];
        assert_eq!(standings(&buffered), [Some(0), None, None, None, None]);
        let wrong_clock = [(0, 7200), (0, 7200), (300, 7500), (300, 7500)];
        assert_eq!(standings(&wrong_clock), [None, None, Some(7200), Some(7200)]);
    }

    #[test]
    fn a_clock_that_is_ahead_is_set_back() {
        // Once corrected, the clock is trusted immediately.
        let standings = standings(&[(3600, 0), (3900, 300), (600, 600), (900, 900)]);
        assert_eq!(standings, [Some(-3600), Some(-3600), Some(0), Some(0)]);
    }
}
