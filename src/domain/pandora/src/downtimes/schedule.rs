//! Translates when a downtime applies. The source has a start and an end, and Elpis a start and a duration.
//!
//! A recurring schedule is unrolled over one week or year of wall-clock time, moved to the cluster's time zone, and folded
//! into cron patterns.

use crate::Row;
use elpis_monitor::time::{Crontab, offset_at, parse_time_of_day, zone_name};
use jiff::Timestamp;
use jiff::civil::{DateTime, date};
use jiff::tz::{Offset, TimeZone};
use std::collections::{BTreeMap, BTreeSet};
use std::iter::successors;
use std::ops::Range;

const DAY_S: i64 = 86_400;
const WEEK_S: i64 = 7 * DAY_S;
const YEAR_S: i64 = 365 * DAY_S;
/// The year over which schedules are unrolled. It starts on a Monday, and neither it nor the next is a leap year.
const YEAR: i16 = 2001;
const YEAR_START: i64 = 978_307_200;
const MIN_DURATION_S: i64 = 60;
const MAX_DURATION_S: i64 = 100 * YEAR_S;
/// A one-time downtime with more time left is pointed out.
const LONG_S: i64 = 90 * DAY_S;
const MAX_PERIODS: usize = 12;
const MAX_OCCURRENCES: usize = 20_000;
const WEEKDAYS: [&str; 7] = ["monday", "tuesday", "wednesday", "thursday", "friday", "saturday", "sunday"];
const NEVER: &str = "Its schedule covers no time.";
const IRREGULAR: &str = "Its occurrences are too irregular for a recurring downtime.";

/// When a downtime applies.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Schedule {
    /// At least one period. Each needs its own downtime.
    pub periods: Vec<Period>,
    /// What differs from the source or needs attention, as sentences.
    pub notes: Vec<String>,
}

/// The times of one downtime in Elpis.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Period {
    /// The start in Unix seconds; 0 for a recurring downtime.
    pub from: i64,
    /// The duration of each occurrence.
    pub duration_s: i64,
    /// The stored pattern of the starts; empty = it occurs once.
    pub cron: String,
}

/// Translates the schedule in a row of `tplanned_downtime` to the cluster's `zone`.
///
/// # Errors
/// If it is invalid or has no equivalent. The message is a sentence.
pub fn schedule(row: &Row, source_zone: &TimeZone, zone: &TimeZone, now: i64) -> Result<Schedule, String> {
    let mut notes = Vec::new();
    let shift_s = zone_shift(source_zone, zone, now, &mut notes);
    let (occurrences, cycle_s) = match (row.raw("type_execution"), row.raw("type_periodicity")) {
        ("once", _) => return once(row.int("date_from")..row.int("date_to"), zone, now),
        ("periodically", "weekly") => (weekly(row, &mut notes)?, WEEK_S),
        ("periodically", "monthly") => (monthly(row, &mut notes)?, YEAR_S),
        ("cron", _) => {
            let patterns = Patterns::read(row)?;
            match patterns.cycle_s() {
                Some(cycle_s) => (patterns.unroll(cycle_s)?, cycle_s),
                None if shift_s == 0 => return Ok(Schedule { periods: vec![patterns.unchanged()?], notes }),
                None => {
                    return Err("Its cron patterns cannot be moved to the cluster's time zone.".to_owned());
                }
            }
        }
        (execution, periodicity) => {
            return Err(format!("Its type of schedule is unknown: {execution:?}, {periodicity:?}."));
        }
    };
    let periods = fold(&occurrences, cycle_s, shift_s)?;
    if cycle_s == YEAR_S && periods.len() > 1 {
        notes.push("In leap years, it can start or end a day early at the end of February.".to_owned());
    }
    if occurrences.iter().map(|one| one.end - one.start).sum::<i64>() >= cycle_s / 10 * 9 {
        notes.push(
            "It suppresses alerts nearly all the time, and never ends. Delete it under Downtimes if that is not intended."
                .to_owned(),
        );
    }
    Ok(Schedule { periods, notes })
}

fn civil(time: i64) -> DateTime {
    Offset::UTC.to_datetime(Timestamp::from_second(time).unwrap_or_default())
}

/// Returns by how much the cluster's clocks are ahead of the source's on most days of the coming year.
fn zone_shift(source_zone: &TimeZone, zone: &TimeZone, now: i64, notes: &mut Vec<String>) -> i64 {
    let mut days: BTreeMap<i64, u32> = BTreeMap::new();
    for at in (0..365).map(|day| now + day * DAY_S) {
        *days.entry(offset_at(zone, at) - offset_at(source_zone, at)).or_default() += 1;
    }
    if days.len() > 1 {
        notes.push(format!(
            "Its times were converted from {} to the cluster's time zone, {}. Their daylight saving times differ, so it is \
             early or late for part of the year.",
            zone_name(source_zone),
            zone_name(zone)
        ));
    }
    days.into_iter().max_by_key(|(_, count)| *count).map_or(0, |(shift_s, _)| shift_s)
}

fn once(range: Range<i64>, zone: &TimeZone, now: i64) -> Result<Schedule, String> {
    // A start of 0 would mean now.
    let from = range.start.max(1);
    if range.end <= from {
        return Err(NEVER.to_owned());
    }
    let duration_s = (range.end - from).clamp(MIN_DURATION_S, MAX_DURATION_S);
    let end = from.saturating_add(duration_s);
    let note = (end - from.max(now) > LONG_S).then(|| {
        format!(
            "It suppresses alerts until {}. End it under Downtimes if it was forgotten.",
            civil(end.saturating_add(offset_at(zone, end))).strftime("%-d %B %Y")
        )
    });
    Ok(Schedule {
        periods: vec![Period { from, duration_s, cron: String::new() }],
        notes: Vec::from_iter(note),
    })
}

/// Returns the start and the end as seconds of the day.
fn times(row: &Row) -> Result<(i64, i64), String> {
    let time = |column: &str| {
        let text = row.raw(column);
        parse_time_of_day(text).map(i64::from).map_err(|_| format!("{text:?} is not a time of day."))
    };
    Ok((time("periodically_time_from")?, time("periodically_time_to")?))
}

fn weekly(row: &Row, notes: &mut Vec<String>) -> Result<Vec<Range<i64>>, String> {
    let (start, mut end) = times(row)?;
    if end < start {
        end += DAY_S;
        notes.push("Its end time is before its start time, so it lasts into the next day.".to_owned());
    }
    let days = WEEKDAYS.iter().zip(0..).filter(|(name, _)| row.flag(name));
    Ok(days.map(|(_, day)| YEAR_START + day * DAY_S).map(|day| day + start..day + end).collect())
}

fn monthly(row: &Row, notes: &mut Vec<String>) -> Result<Vec<Range<i64>>, String> {
    let (start, end) = times(row)?;
    let (first, last) = (row.int("periodically_day_from"), row.int("periodically_day_to"));
    if ![first, last].iter().all(|day| (1..=31).contains(day)) {
        return Err("Its days of the month are not between 1 and 31.".to_owned());
    }
    // Read as a wrap, this would silence nearly the whole month.
    if first == last && end <= start {
        return Err(NEVER.to_owned());
    }
    if last < first {
        notes.push("Its last day is before its first, so it lasts into the next month.".to_owned());
    }
    let length = |month: i8| i64::from(date(YEAR, month, 1).days_in_month());
    let occurrence = |month: i8| {
        let midnight =
            |day: i64| YEAR_START + (i64::from(date(YEAR, month, 1).day_of_year()) + day - 2) * DAY_S;
        let last = if last < first {
            length(month) + last.min(length(month % 12 + 1))
        } else {
            last.min(length(month))
        };
        midnight(first) + start..midnight(last) + end
    };
    Ok((1..=12).filter(|month| first <= length(*month)).map(occurrence).collect())
}

/// The cron patterns of the starts and of the ends.
struct Patterns {
    texts: [String; 2],
    starts: Crontab,
    ends: Crontab,
}

impl Patterns {
    fn read(row: &Row) -> Result<Patterns, String> {
        let texts =
            ["cron_interval_from", "cron_interval_to"].map(|column| row.text(column).trim().to_owned());
        let parse =
            |text: &str| Crontab::from_stored(text).ok_or_else(|| format!("{text:?} is not a cron pattern."));
        Ok(Patterns { starts: parse(&texts[0])?, ends: parse(&texts[1])?, texts })
    }

    /// Returns the time after which the schedule repeats, unless it has both dates and weekdays.
    fn cycle_s(&self) -> Option<i64> {
        let is_any =
            |field: usize| self.texts.iter().all(|text| text.split_whitespace().nth(field) == Some("*"));
        if is_any(2) && is_any(3) { Some(WEEK_S) } else { is_any(4).then_some(YEAR_S) }
    }

    fn occurrence_from(&self, time: i64) -> Option<Range<i64>> {
        let start = self.starts.next_start(time, &TimeZone::UTC)?;
        Some(start..self.ends.next_start(start + 1, &TimeZone::UTC)?)
    }

    /// Returns the occurrences of one cycle. It begins with an end, when no occurrence is under way.
    fn unroll(&self, cycle_s: i64) -> Result<Vec<Range<i64>>, String> {
        if self.starts == self.ends {
            return Err(NEVER.to_owned());
        }
        let begin = self.ends.next_start(YEAR_START, &TimeZone::UTC).ok_or("It would never end.")?;
        let all = successors(self.occurrence_from(begin), |one| self.occurrence_from(one.end));
        let all: Vec<_> = all.take_while(|one| one.start < begin + cycle_s).take(MAX_OCCURRENCES).collect();
        if all.len() == MAX_OCCURRENCES { Err(IRREGULAR.to_owned()) } else { Ok(all) }
    }

    /// Returns the pattern of the starts as it is, if the same time passes from each start to the next end.
    fn unchanged(&self) -> Result<Period, String> {
        const SAMPLE_SIZE: usize = 100;
        let all = successors(self.occurrence_from(YEAR_START), |one| self.occurrence_from(one.start + 1));
        let durations: BTreeSet<i64> = all.take(SAMPLE_SIZE).map(|one| one.end - one.start).collect();
        match Vec::from_iter(durations)[..] {
            [] => Err(NEVER.to_owned()),
            [duration_s] => Ok(Period { from: 0, duration_s, cron: self.texts[0].clone() }),
            _ => Err(IRREGULAR.to_owned()),
        }
    }
}

/// The values of the five fields of a cron pattern. An empty field matches all.
type Fields = [BTreeSet<i8>; 5];
const FIELD_SIZES: [usize; 5] = [60, 24, 31, 12, 7];

/// Returns the periods that repeat the occurrences of one cycle, `shift_s` later.
fn fold(occurrences: &[Range<i64>], cycle_s: i64, shift_s: i64) -> Result<Vec<Period>, String> {
    let pattern = |one: &Range<i64>| -> (i64, Fields) {
        let at = civil(one.start + shift_s);
        let (day, month, weekday) = match cycle_s {
            WEEK_S => (None, None, Some(at.weekday().to_sunday_zero_offset())),
            _ => (Some(at.day()), Some(at.month()), None),
        };
        let duration_s = (one.end - one.start + i64::from(at.second())).max(MIN_DURATION_S);
        (duration_s, [Some(at.minute()), Some(at.hour()), day, month, weekday].map(BTreeSet::from_iter))
    };
    let mut patterns: Vec<_> = occurrences.iter().filter(|one| !one.is_empty()).map(pattern).collect();
    // Patterns that differ in only one field become one.
    for field in (0..FIELD_SIZES.len()).rev() {
        let mut merged: BTreeMap<(i64, Fields), BTreeSet<i8>> = BTreeMap::new();
        for (duration_s, mut fields) in patterns.drain(..) {
            let values = std::mem::take(&mut fields[field]);
            merged.entry((duration_s, fields)).or_default().extend(values);
        }
        for ((duration_s, mut fields), values) in merged {
            fields[field] = values;
            patterns.push((duration_s, fields));
        }
    }
    let period = |(duration_s, fields): (i64, Fields)| {
        let fields: Vec<_> =
            fields.iter().zip(FIELD_SIZES).map(|(values, size)| format_field(values, size)).collect();
        Period { from: 0, duration_s, cron: fields.join(" ") }
    };
    match patterns.len() {
        0 => Err(NEVER.to_owned()),
        1..=MAX_PERIODS => Ok(patterns.into_iter().map(period).collect()),
        _ => Err(IRREGULAR.to_owned()),
    }
}

fn format_field(values: &BTreeSet<i8>, size: usize) -> String {
    if values.is_empty() || values.len() == size {
        return "*".to_owned();
    }
    let values: Vec<i8> = values.iter().copied().collect();
    let runs = values.chunk_by(|a, b| a + 1 == *b).map(|run| match run {
        [first, .., last] => format!("{first}-{last}"),
        _ => run.iter().map(i8::to_string).collect(),
    });
    runs.collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests;
