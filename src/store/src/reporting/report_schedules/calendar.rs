//! When a scheduled report is due, and which period it covers. Performs no I/O.
//!
//! Periods are calendar days, weeks (Monday to Sunday) or months, and are identified by dates. A change of the clocks, the
//! time of day or the time zone therefore neither repeats nor omits one.

use elpis_i18n::{date_format, tr, weekday_name};
use elpis_monitor::time::format_time_of_day;
use jiff::civil::{Date, Time};
use jiff::tz::TimeZone;
use jiff::{Span, Timestamp, ToSpan};
use std::fmt;

/// Maximum number of missed periods that are listed after an outage.
const MAX_MISSED: usize = 60;

/// The days of the week, as stored and exported.
pub const WEEKDAYS: [&str; 7] =
    ["Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday", "Sunday"];

/// The length of a period.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Frequency {
    /// A day.
    Daily,
    /// Monday to Sunday.
    Weekly,
    /// A calendar month.
    Monthly,
}

impl Frequency {
    /// Returns the name by which the frequency is entered and stored.
    pub fn name(self) -> &'static str {
        match self {
            Frequency::Daily => "daily",
            Frequency::Weekly => "weekly",
            Frequency::Monthly => "monthly",
        }
    }

    /// Parses a name, ignoring case.
    ///
    /// # Errors
    /// If there is no such frequency.
    pub fn parse(text: &str) -> Result<Frequency, String> {
        let mut all = [Frequency::Daily, Frequency::Weekly, Frequency::Monthly].into_iter();
        all.find(|one| one.name().eq_ignore_ascii_case(text.trim()))
            .ok_or_else(|| "enter daily, weekly or monthly".to_owned())
    }

    fn length(self) -> Span {
        match self {
            Frequency::Daily => 1.day(),
            Frequency::Weekly => 1.week(),
            Frequency::Monthly => 1.month(),
        }
    }
}

/// The times at which a report is sent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Recurrence {
    /// The length of a period.
    pub frequency: Frequency,
    /// The day of the following period on which a report is sent, from 1. A shorter month uses its last day.
    pub day: i8,
    /// The local time, in seconds since midnight.
    pub time_of_day: u32,
    /// The IANA name of the time zone.
    pub timezone: String,
}

/// One period of a [`Recurrence`]. Times are Unix seconds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Period {
    /// Identifies the period within its schedule.
    pub(crate) key: String,
    pub(crate) start: i64,
    pub(crate) end: i64,
    /// The day after the period.
    pub(crate) end_date: Date,
    /// When the report is sent.
    pub(crate) due: i64,
}

impl Recurrence {
    /// Returns the time zone. If this node does not know it, the runs are timed in UTC, and fail when they are generated.
    fn zone(&self) -> TimeZone {
        TimeZone::get(&self.timezone).unwrap_or(TimeZone::UTC)
    }

    /// Returns the name of the day on which a weekly report is sent.
    pub fn weekday(&self) -> Option<&'static str> {
        let index = usize::try_from(self.day - 1).ok().filter(|_| self.frequency == Frequency::Weekly)?;
        WEEKDAYS.get(index).copied()
    }

    /// Returns the day on which a monthly report is sent.
    pub fn day_of_month(&self) -> Option<i8> {
        (self.frequency == Frequency::Monthly).then_some(self.day)
    }

    /// Returns the period that ends when `end_date` begins. A local time that occurs twice means the first, and one that the
    /// clocks skip is moved forward by the gap.
    pub(crate) fn period_before(&self, end_date: Date) -> Period {
        let zone = self.zone();
        let instant = |date: Date, second: u32| {
            let local = date.to_datetime(Time::midnight()).saturating_add(i64::from(second).seconds());
            zone.to_timestamp(local).map_or(i64::MAX, Timestamp::as_second)
        };
        let start_date = end_date.saturating_sub(self.frequency.length());
        let offset_days = i64::from(self.day.clamp(1, end_date.days_in_month()) - 1);
        Period {
            key: format!("{}-{start_date}", self.frequency.name()),
            start: instant(start_date, 0),
            end: instant(end_date, 0),
            end_date,
            due: instant(end_date.saturating_add(offset_days.days()), self.time_of_day),
        }
    }

    fn following(&self, period: &Period) -> Period {
        self.period_before(period.end_date.saturating_add(self.frequency.length()))
    }

    /// Returns the latest period that has ended at `now`.
    pub(crate) fn last_full_period(&self, now: i64) -> Period {
        let today = self.zone().to_datetime(Timestamp::from_second(now).unwrap_or_default()).date();
        self.period_before(match self.frequency {
            Frequency::Daily => today,
            Frequency::Weekly => today.saturating_sub(today.weekday().to_monday_zero_offset().days()),
            Frequency::Monthly => today.first_of_month(),
        })
    }

    /// Returns the first period that is due after `now`.
    pub(crate) fn next_period(&self, now: i64) -> Period {
        self.advance(self.last_full_period(now).end_date, now).1
    }

    /// Starting with the period before `end_date`, returns the latest periods that are due at `now`, oldest first, and the
    /// one that follows them.
    pub(crate) fn advance(&self, end_date: Date, now: i64) -> (Vec<Period>, Period) {
        let (mut due, mut next) = (Vec::new(), self.period_before(end_date));
        while next.due <= now {
            if due.len() > MAX_MISSED {
                due.remove(0);
            }
            let following = self.following(&next);
            due.push(std::mem::replace(&mut next, following));
        }
        (due, next)
    }
}

impl fmt::Display for Recurrence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (time, zone) = (format_time_of_day(self.time_of_day), &self.timezone);
        f.write_str(&match (self.frequency, self.day) {
            (Frequency::Daily, _) => tr!("Daily at {time}, {zone}"),
            (Frequency::Weekly, day) => {
                let [weekday, _] = weekday_name(day);
                tr!("Every {weekday} at {time}, {zone}")
            }
            (Frequency::Monthly, 31) => tr!("Monthly on the last day at {time}, {zone}"),
            (Frequency::Monthly, day) => tr!("Monthly on day {day} at {time}, {zone}"),
        })
    }
}

/// Formats the days of a period, such as `November 2026` or `21 Dec 2026 to 27 Dec 2026`.
pub fn format_period(start: i64, end: i64, zone: &TimeZone) -> String {
    // The middle of a day has the same date if the schedule's time zone has been changed since.
    let date = |at: i64| zone.to_datetime(Timestamp::from_second(at).unwrap_or_default()).date();
    let (first, last) = (date(start + 43_200), date(end - 43_200));
    let text = |date: Date, format: &str| {
        date.strftime(&date_format(format, date.month(), date.weekday().to_monday_one_offset())).to_string()
    };
    if first == first.first_of_month() && last == first.last_of_month() {
        text(first, "%B %Y")
    } else if first >= last {
        text(last, "%-d %b %Y")
    } else {
        let [first_day, last_day] = [first, last].map(|date| text(date, "%-d %b %Y"));
        tr!("{first_day} to {last_day}")
    }
}

#[cfg(test)]
mod tests {
    use super::Frequency::{Daily, Monthly, Weekly};
    use super::*;

    fn at(text: &str) -> i64 {
        text.parse::<Timestamp>().unwrap().as_second()
    }

    fn recurrence(frequency: Frequency, day: i8, minute: u32, zone: &str) -> Recurrence {
        Recurrence { frequency, day, time_of_day: minute * 60, timezone: zone.to_owned() }
    }

    #[test]
    fn finds_the_next_period() {
        let berlin = |frequency, day, minute| recurrence(frequency, day, minute, "Europe/Berlin");
        // (recurrence, now, due, period, its hours)
        for (recurrence, now, due, label, hours) in [
            (berlin(Daily, 1, 480), "2026-12-29T06:59:59Z", "2026-12-29T07:00Z", "28 Dec 2026", 24),
            (berlin(Daily, 1, 480), "2026-12-29T07:00Z", "2026-12-30T07:00Z", "29 Dec 2026", 24),
            // 02:30 does not exist on 28 March, and occurs twice on 31 October.
            (berlin(Daily, 1, 150), "2027-03-27T12:00Z", "2027-03-28T01:30Z", "27 Mar 2027", 24),
            (berlin(Daily, 1, 150), "2027-03-28T12:00Z", "2027-03-29T00:30Z", "28 Mar 2027", 23),
            (berlin(Daily, 1, 150), "2027-10-30T12:00Z", "2027-10-31T00:30Z", "30 Oct 2027", 24),
            (berlin(Daily, 1, 150), "2027-10-31T00:45Z", "2027-11-01T01:30Z", "31 Oct 2027", 25),
            (
                berlin(Weekly, 7, 0),
                "2026-12-29T12:00Z",
                "2027-01-02T23:00Z",
                "21 Dec 2026 to 27 Dec 2026",
                168,
            ),
            (
                berlin(Weekly, 1, 0),
                "2026-12-29T12:00Z",
                "2027-01-03T23:00Z",
                "28 Dec 2026 to 3 Jan 2027",
                168,
            ),
            (berlin(Monthly, 1, 0), "2026-12-29T12:00Z", "2026-12-31T23:00Z", "December 2026", 744),
            (berlin(Monthly, 31, 480), "2027-02-01T00:00Z", "2027-02-28T07:00Z", "January 2027", 744),
            (berlin(Monthly, 30, 480), "2028-02-01T00:00Z", "2028-02-29T07:00Z", "January 2028", 744),
            (berlin(Monthly, 31, 480), "2027-02-28T08:00Z", "2027-03-31T06:00Z", "February 2027", 672),
        ] {
            let period = recurrence.next_period(at(now));
            let found = format_period(period.start, period.end, &recurrence.zone());
            assert_eq!(
                (period.due, &*found, period.end - period.start),
                (at(due), label, hours * 3600),
                "{now}"
            );
        }
    }

    #[test]
    fn consecutive_periods_have_no_gap_and_end_before_they_are_due() {
        // These zones change their clocks at midnight, at 02:00, and by half an hour.
        for zone in ["America/Santiago", "America/New_York", "Australia/Lord_Howe"] {
            for (frequency, day, minute) in
                [(Daily, 1, 0), (Daily, 1, 1439), (Weekly, 7, 150), (Monthly, 31, 0)]
            {
                let recurrence = recurrence(frequency, day, minute, zone);
                let mut period = recurrence.next_period(at("2025-01-01T00:00Z"));
                while period.due < at("2027-01-01T00:00Z") {
                    let (due, next) = recurrence.advance(period.end_date, period.due);
                    assert_eq!(due, [period.clone()]);
                    assert!(period.end <= period.due && next.start == period.end, "{period:?} {next:?}");
                    assert_eq!(recurrence.next_period(period.due), next);
                    period = next;
                }
            }
        }
    }

    #[test]
    fn lists_only_the_latest_periods_of_a_long_outage() {
        let (due, next) =
            recurrence(Daily, 1, 480, "UTC").advance(Date::constant(2020, 1, 1), at("2026-12-29T09:00Z"));
        assert_eq!((due.len(), &*due[MAX_MISSED].key), (MAX_MISSED + 1, "daily-2026-12-28"));
        assert_eq!(next.due, at("2026-12-30T08:00Z"));
    }
}
