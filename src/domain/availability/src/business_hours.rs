//! The hours of the week that count.

use crate::Timeline;
use elpis_monitor::alert::{DayKind, SpecialDay, day_at};
use elpis_monitor::time::offset_at;
use jiff::Timestamp;
use jiff::tz::TimeZone;
use std::ops::Range;

const DAY_S: i64 = 86_400;
/// The weekday of 1 January 1970, counting from Monday.
const EPOCH_WEEKDAY: i64 = 3;

/// Weekly hours in local time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BusinessHours {
    /// The days on which the hours begin, from Monday to Sunday.
    pub days: [bool; 7],
    /// Start and end in seconds since midnight. An end that is not after the start is on the next day.
    pub hours: (u32, u32),
}

impl BusinessHours {
    /// All hours of all days.
    pub const ALWAYS: BusinessHours = BusinessHours { days: [true; 7], hours: (0, 0) };

    /// Returns when the local clock shows a time within these hours.
    pub fn timeline(&self, period: &Range<i64>, zone: &TimeZone, holidays: &[SpecialDay]) -> Timeline<bool> {
        if *self == BusinessHours::ALWAYS {
            return Timeline::new(period, true, []);
        }
        let (opens, closes) = (i64::from(self.hours.0), i64::from(self.hours.1));
        let closes = if closes <= opens { closes + DAY_S } else { closes };
        let (mut open, mut start) = (Vec::new(), period.start);
        // Between two clock changes, local time has a constant offset.
        while start < period.end {
            let change = Timestamp::from_second(start).ok().and_then(|at| zone.following(at).next());
            let end = change.map_or(period.end, |change| change.timestamp().as_second().min(period.end));
            let offset = offset_at(zone, start);
            let days = (start + offset).div_euclid(DAY_S) - 1..=(end + offset).div_euclid(DAY_S);
            for day in days.filter(|day| self.includes_day(*day, holidays)) {
                let midnight = day * DAY_S - offset;
                open.push((midnight + opens).max(start)..(midnight + closes).min(end));
            }
            start = end;
        }
        Timeline::union(period, open)
    }

    /// `day` counts local days since 1970.
    fn includes_day(&self, day: i64, holidays: &[SpecialDay]) -> bool {
        let weekday = match day_at(holidays, day * DAY_S) {
            DayKind::Regular => usize::try_from((day + EPOCH_WEEKDAY).rem_euclid(7)).ok(),
            DayKind::AsWeekday(weekday) => Some(weekday),
            DayKind::Holiday => None,
        };
        weekday.is_some_and(|weekday| self.days.get(weekday) == Some(&true))
    }
}
