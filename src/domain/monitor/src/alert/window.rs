//! The active window of an alert rule: weekdays, hours and holidays.

use super::day_at;
use crate::time::offset_at;
use jiff::tz::TimeZone;
use serde::{Deserialize, Serialize};

const DAY_S: u32 = 86_400;

/// The days and hours in which a rule may fire, in local time.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Window {
    /// Active weekdays, Monday to Sunday.
    pub days: [bool; 7],
    /// Start, in seconds since midnight. Equal to `to` = all day; greater than `to` = overnight.
    pub from: u32,
    /// End, in seconds since midnight.
    pub to: u32,
    /// Time ranges for each weekday. If set, they replace `from` and `to`.
    pub schedule: Option<[Vec<TimeRange>; 7]>,
}

impl Default for Window {
    fn default() -> Window {
        Window { days: [true; 7], from: 0, to: 0, schedule: None }
    }
}

/// A time range within a day, including both ends; equal ends = all day.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TimeRange {
    /// Start, in seconds since midnight.
    pub from: u32,
    /// End, in seconds since midnight; 0 = the end of the day.
    pub to: u32,
}

/// A local time of the week.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WeekTime {
    /// The weekday; 0 = Monday.
    pub weekday: usize,
    /// Seconds since midnight.
    pub second: u32,
}

impl WeekTime {
    /// Converts local (wall-clock) Unix seconds to a time of the week.
    pub fn at(seconds: i64) -> WeekTime {
        // The Unix epoch was a Thursday.
        let weekday = (seconds.div_euclid(i64::from(DAY_S)) + 3).rem_euclid(7);
        let second = seconds.rem_euclid(i64::from(DAY_S));
        WeekTime {
            weekday: usize::try_from(weekday).unwrap_or_default(),
            second: u32::try_from(second).unwrap_or_default(),
        }
    }
}

/// How the holiday calendar treats a day.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum DayKind {
    /// The day is not in the calendar.
    #[default]
    Regular,
    /// The day is treated as this weekday; 0 = Monday.
    AsWeekday(usize),
    /// The day is not treated as any weekday, so the window is closed.
    Holiday,
}

/// An entry of the holiday calendar (`talert_special_days`).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SpecialDay {
    /// The group that the entry applies to; 0 = all groups.
    pub group: u32,
    /// Year, month and day; year 1 = every year.
    pub date: (i16, i8, i8),
    /// 1 to 7 = Monday to Sunday, 8 = holiday.
    pub code: u8,
}

/// Returns how the calendar treats a date for the rules of this group. An entry with a year takes precedence
/// over a yearly one.
pub fn classify_date(calendar: &[SpecialDay], (year, month, day): (i16, i8, i8), group: u32) -> DayKind {
    let find_entry = |year: i16| {
        let applies = |entry: &&SpecialDay| entry.group == 0 || entry.group == group;
        calendar.iter().filter(applies).find(|entry| entry.date == (year, month, day))
    };
    match find_entry(year).or_else(|| find_entry(1)).map(|entry| usize::from(entry.code)) {
        None => DayKind::Regular,
        Some(code @ 1..=7) => DayKind::AsWeekday(code - 1),
        Some(_) => DayKind::Holiday,
    }
}

impl Window {
    /// Returns whether `second` is in the part of an overnight window that is after midnight.
    fn began_yesterday(&self, second: u32) -> bool {
        self.schedule.is_none() && self.from > self.to && second < self.to
    }

    /// Returns whether an alert may fire at `local_s` (local Unix seconds). A night belongs to the day on
    /// which it starts, including for holidays.
    pub fn is_open_at(&self, local_s: i64, calendar: &[SpecialDay]) -> bool {
        let at = WeekTime::at(local_s);
        let start_day_s = local_s - i64::from(if self.began_yesterday(at.second) { DAY_S } else { 0 });
        self.is_open(at, day_at(calendar, start_day_s))
    }

    /// Returns whether an alert may fire at this time. `day` is how the calendar treats the day on which the
    /// window starts.
    pub fn is_open(&self, at: WeekTime, day: DayKind) -> bool {
        let weekday = match day {
            DayKind::Regular if self.began_yesterday(at.second) => (at.weekday + 6) % 7,
            DayKind::Regular => at.weekday,
            DayKind::AsWeekday(weekday) => weekday,
            DayKind::Holiday => return false,
        };
        if let Some(schedule) = &self.schedule {
            return self.days.get(weekday) == Some(&true)
                && schedule
                    .get(weekday)
                    .is_some_and(|slots| slots.iter().any(|slot| slot.contains(at.second)));
        }
        let (from, to, now) = (self.from, self.to, at.second);
        let is_within = match from.cmp(&to) {
            std::cmp::Ordering::Equal => true,
            std::cmp::Ordering::Less => from < now && now < to,
            std::cmp::Ordering::Greater => now > from || now < to,
        };
        is_within && self.days.get(weekday) == Some(&true)
    }
}

/// Returns the seconds from `local_s` (local Unix seconds) until `hours` next begin, or 0 if the time is
/// within them. `hours` is in the syntax of [`Window::set_hours`].
fn local_seconds_until_open(hours: &str, local_s: i64) -> i64 {
    let mut window = Window::default();
    let at = WeekTime::at(local_s);
    if window.set_hours(hours).is_err() || window.is_open(at, DayKind::Regular) {
        return 0;
    }
    (i64::from(window.from) - i64::from(at.second)).rem_euclid(i64::from(DAY_S))
}

/// Returns the seconds from the Unix time `now` until a channel's active hours next begin, or 0 if `now` is
/// within them. A clock change ends the wait early, so that the caller recomputes it with the new offset.
pub fn seconds_until_open(hours: &str, now: i64, zone: &TimeZone) -> i64 {
    let wait_s = local_seconds_until_open(hours, now + offset_at(zone, now));
    let change = jiff::Timestamp::from_second(now).ok().and_then(|now| zone.following(now).next());
    change.map_or(wait_s, |change| wait_s.min(change.timestamp().as_second() - now))
}

impl TimeRange {
    fn contains(self, second: u32) -> bool {
        let to = if self.to == 0 { DAY_S } else { self.to };
        self.from == self.to || (self.from..=to).contains(&second)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_night_belongs_to_the_day_on_which_it_starts() {
        let mut window = Window::default();
        window.set_days("fri").and_then(|()| window.set_hours("22:00-06:00")).unwrap();
        assert_eq!(window.describe(&TimeZone::UTC), "Fri, 22:00 to 06:00 the next day, UTC");
        // Friday, 25 December 2026.
        let open = |holidays: &str| {
            let calendar = crate::alert::parse_calendar(holidays).unwrap();
            [2, 23, 26, 31, 47].map(|hour| window.is_open_at(20_812 * 86_400 + hour * 3600, &calendar))
        };
        assert_eq!(open(""), [false, true, true, false, false]);
        assert_eq!(open("12-26 sunday"), open(""));
        assert_eq!(open("12-25 sunday"), [false; 5]);
    }

    #[test]
    fn hours_start_on_time_after_a_clock_change() {
        let zone = TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").unwrap();
        let at = |time: &str| time.parse::<jiff::Timestamp>().unwrap().as_second();
        let mut now = at("2027-03-27T23:00:00+01:00");
        while let wait_s @ 1.. = seconds_until_open("08:00-22:00", now, &zone) {
            now += wait_s;
        }
        assert_eq!(now, at("2027-03-28T08:00:00+02:00"));
    }

    #[test]
    fn computes_time_until_hours_begin() {
        let at = |hours: &str, clock: i64| local_seconds_until_open(hours, 40 * 86_400 + clock * 3600);
        for (hours, clock, hours_left) in [
            ("", 3, 0),
            ("08:00-22:00", 8, 0),
            ("08:00-22:00", 9, 0),
            ("08:00-22:00", 23, 9),
            ("08:00-22:00", 3, 5),
            ("22:00-06:00", 23, 0),
            ("22:00-06:00", 5, 0),
            ("22:00-06:00", 7, 15),
        ] {
            assert_eq!(at(hours, clock), hours_left * 3600, "{hours} at {clock}");
        }
    }
}
