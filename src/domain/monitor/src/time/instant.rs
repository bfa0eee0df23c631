//! Parses points in time: `1798318800`, `2026-12-26 22:00`, `sat 22:00`, `+2h`, `2h ago`.

use super::crontab::MONTHS;
use super::{is_digits, normalize, parse_duration, parse_time_of_day, parse_weekday, zone_name};
use jiff::civil::{Date, DateTime, Time};
use jiff::tz::{AmbiguousOffset, Offset, TimeZone};
use jiff::{SignedDuration, Timestamp, ToSpan};

const EXAMPLES: &str = "write 2026-12-26 22:00, tomorrow 08:00, +2h, 2h ago or Unix seconds";
/// Days to search for a date without a year; 29 February can be eight years away.
const MAX_SEARCH_DAYS: usize = 8 * 366;

/// Whether a field usually refers to the past or the future. It determines what `2h` and a time without a
/// date mean.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// `2h` is two hours ago, and `22:00` the most recent one.
    Past,
    /// `2h` is in two hours, and `22:00` the next one.
    Future,
    /// `2h` is rejected as ambiguous, and `22:00` is the next one.
    Either,
}

/// Parses a point in time into Unix seconds. A time without a zone is in `zone`.
///
/// # Errors
/// If it is malformed, ambiguous, does not exist in its zone, or is in a unit smaller than seconds.
pub fn parse_time(text: &str, now: i64, zone: &TimeZone, direction: Direction) -> Result<i64, String> {
    let input = normalize(text)?;
    let time = parse_unix_time(&input)
        .or_else(|| parse_relative_time(&input.to_lowercase(), now, direction))
        .or_else(|| input.parse::<Timestamp>().ok().map(|time| Ok(time.as_second())))
        .unwrap_or_else(|| parse_wall_clock_time(&input, now, zone, direction));
    time.map_err(|why| if why.starts_with('"') { why } else { format!("{input:?} {why}") })
}

fn malformed() -> String {
    format!("is not a time; {EXAMPLES}")
}

/// Parses Unix seconds. Returns `None` if the input is not a number.
fn parse_unix_time(input: &str) -> Option<Result<i64, String>> {
    let number = input.strip_prefix('@').unwrap_or(input);
    let (seconds, fraction) = number.split_once('.').unwrap_or((number, "0"));
    // 22.30 is a time of day.
    if !is_digits(seconds) || !is_digits(fraction) || (seconds.len() <= 2 && number.contains('.')) {
        return None;
    }
    let is_date =
        |digits: &str| digits.parse::<Date>().is_ok_and(|date| (1970..=2100).contains(&date.year()));
    if number == input && [8, 12].contains(&input.len()) && input.get(..8).is_some_and(is_date) {
        return Some(Err(
            "is ambiguous; write a date as 2026-12-26, or Unix seconds with a leading @".to_owned()
        ));
    }
    let valid = seconds.parse::<i64>().ok().filter(|seconds| Timestamp::from_second(*seconds).is_ok());
    Some(valid.ok_or_else(|| {
        let unit = match seconds.len() {
            13 => "milliseconds",
            16 => "microseconds",
            19 => "nanoseconds",
            _ => return "is after the year 9999; a number is Unix time in seconds".to_owned(),
        };
        format!("looks like {unit}, but Unix time is in seconds: {}", &seconds[..10])
    }))
}

/// Parses a time relative to now. Returns `None` if the input has another form.
fn parse_relative_time(input: &str, now: i64, direction: Direction) -> Option<Result<i64, String>> {
    if input == "now" {
        return Some(Ok(now));
    }
    let input = input.strip_prefix("now").map_or(input, str::trim_start);
    let future = input.strip_prefix('+').or_else(|| input.strip_prefix("in "));
    let past = input.strip_prefix('-').or_else(|| input.strip_suffix(" ago"));
    Some(match (future, past) {
        (Some(duration), None) => parse_duration(duration).map(|seconds| now + i64::from(seconds)),
        (None, Some(duration)) => parse_duration(duration).map(|seconds| now - i64::from(seconds)),
        (Some(_), Some(_)) => Err(malformed()),
        // Without a letter, 01:30:00 is a time of day.
        (None, None) if !input.contains(char::is_alphabetic) => return None,
        (None, None) => match (i64::from(parse_duration(input).ok()?), direction) {
            (0, _) => Ok(now),
            (seconds, Direction::Past) => Ok(now - seconds),
            (seconds, Direction::Future) => Ok(now + seconds),
            (_, Direction::Either) => Err(format!("is ambiguous; write \"+{input}\" or \"{input} ago\"")),
        },
    })
}

/// Splits off a trailing zone: `Z`, `UTC`, `+01:00`, `Europe/Madrid` or `[Europe/Madrid]`.
fn split_zone(input: &str) -> Result<(&str, Option<TimeZone>), String> {
    if let Some(rest) =
        input.strip_suffix(['Z', 'z']).filter(|rest| rest.ends_with(|c: char| c.is_ascii_digit()))
    {
        return Ok((rest, Some(TimeZone::UTC)));
    }
    let Some((rest, name)) = input.trim_end_matches(']').rsplit_once([' ', '[']) else {
        return Ok((input, None));
    };
    let zone = if ["utc", "gmt", "z"].contains(&name.to_lowercase().as_str()) {
        TimeZone::UTC
    } else if name.starts_with(['+', '-']) {
        let epoch = format!("1970-01-01T00:00{name}").parse::<Timestamp>().map_err(|_| malformed())?;
        let offset =
            i32::try_from(-epoch.as_second()).ok().and_then(|seconds| Offset::from_seconds(seconds).ok());
        TimeZone::fixed(offset.ok_or_else(malformed)?)
    } else if name.contains('/') && name.starts_with(char::is_alphabetic) {
        TimeZone::get(name)
            .map_err(|_| "has an unknown time zone; write Europe/Madrid, UTC or +01:00".to_owned())?
    } else {
        return Ok((input, None));
    };
    Ok((rest.trim_end_matches([' ', ',']), Some(zone)))
}

fn parse_wall_clock_time(
    input: &str,
    now: i64,
    zone: &TimeZone,
    direction: Direction,
) -> Result<i64, String> {
    let (input, explicit_zone) = split_zone(input)?;
    let zone = explicit_zone.as_ref().unwrap_or(zone);
    // jiff would ignore any zone or offset that remains in the input.
    let has_zone = input.contains(['[', '+']) || input.matches('-').count() > 2;
    let time = match input.parse::<DateTime>() {
        Ok(time) if !has_zone => time,
        _ => {
            let now = zone.to_datetime(Timestamp::from_second(now).map_err(|_| malformed())?);
            DateParts::parse(&input.to_lowercase(), now.date())?.resolve(now, direction)?
        }
    };
    let (candidates, name) = (zone.to_ambiguous_timestamp(time), zone_name(zone));
    match candidates.offset() {
        // Some zones change their clocks at midnight, but the start of a day must always be accepted.
        _ if time.time() == Time::midnight() => {}
        AmbiguousOffset::Unambiguous { .. } => {}
        AmbiguousOffset::Gap { .. } => return Err(format!("does not exist in {name}: the clocks skip it")),
        AmbiguousOffset::Fold { before, after } => {
            return Err(format!(
                "occurs twice in {name}, because the clocks go back; add {before} or {after}"
            ));
        }
    }
    candidates.compatible().map(Timestamp::as_second).map_err(|_| malformed())
}

/// The parts of a date and time that the input specifies.
#[derive(Default)]
struct DateParts {
    year: Option<i16>,
    month_and_day: Option<(i8, i8)>,
    /// Monday is 0.
    weekday: Option<usize>,
    /// Seconds since midnight.
    second: Option<u32>,
}

impl DateParts {
    fn parse(input: &str, today: Date) -> Result<DateParts, String> {
        let input = match input.split_once('t') {
            Some((date, time)) if date.len() == 10 && date.ends_with(|c: char| c.is_ascii_digit()) => {
                format!("{date} {time}")
            }
            _ => input.to_owned(),
        };
        let mut words: Vec<&str> =
            input.split([' ', ',']).filter(|word| !["", "at", "on"].contains(word)).collect();
        let mut parts = DateParts { weekday: take_first(&mut words, parse_weekday), ..DateParts::default() };
        let days_ahead = |word: &str| {
            ["yesterday", "today", "tomorrow"]
                .iter()
                .zip(-1..)
                .find(|(name, _)| **name == word)
                .map(|(_, days)| days)
        };
        let month = |word: &str| {
            let name = word.trim_end_matches('.');
            MONTHS
                .iter()
                .zip(1..)
                .find(|(month, _)| name.len() >= 3 && month.starts_with(name))
                .map(|(_, month)| month)
        };
        if let Some(days) = take_first::<i32>(&mut words, days_ahead) {
            let date = today.saturating_add(days.days());
            (parts.year, parts.month_and_day) = (Some(date.year()), Some((date.month(), date.day())));
        } else if let Some(date) = take_first(&mut words, parse_numeric_date) {
            let (year, month, day) = date?;
            (parts.year, parts.month_and_day) = (Some(year), Some((month, day)));
        } else if let Some(month) = take_first(&mut words, month) {
            parts.year = take_first(&mut words, |word| word.parse().ok().filter(|_| word.len() == 4));
            let day = take_first(&mut words, |word| day_of_month(word).parse().ok());
            parts.month_and_day = Some((month, day.ok_or_else(malformed)?));
        }
        let clock = words.join(" ");
        if !clock.is_empty() {
            let is_clock =
                clock.contains(':') && clock.bytes().all(|byte| byte.is_ascii_digit() || byte == b':');
            parts.second =
                Some(parse_time_of_day(&clock).map_err(|why| if is_clock { why } else { malformed() })?);
        } else if parts.month_and_day.is_none() && parts.weekday.is_none() {
            return Err(malformed());
        }
        Ok(parts)
    }

    /// Completes a missing year or date with the nearest one in `direction`.
    fn resolve(&self, now: DateTime, direction: Direction) -> Result<DateTime, String> {
        let no_such_date = || "is not a valid date".to_owned();
        let on = |date: Date| {
            date.at(0, 0, 0, 0).saturating_add(SignedDuration::from_secs(self.second.unwrap_or(0).into()))
        };
        let is_weekday = |date: Date| {
            self.weekday
                .is_none_or(|day| usize::from(date.weekday().to_monday_zero_offset().unsigned_abs()) == day)
        };
        let date = if let (Some(year), Some((month, day))) = (self.year, self.month_and_day) {
            Date::new(year, month, day).map_err(|_| no_such_date())?
        } else {
            let is_past = direction == Direction::Past;
            let is_match = |date: &Date| match self.month_and_day {
                Some(month_and_day) => (date.month(), date.day()) == month_and_day,
                None if is_past => is_weekday(*date) && on(*date) <= now,
                // The current minute has not passed yet.
                None => is_weekday(*date) && now.duration_since(on(*date)).as_secs() < 60,
            };
            let days = now.date().series(if is_past { -1 } else { 1 }.days());
            days.take(MAX_SEARCH_DAYS).find(is_match).ok_or_else(no_such_date)?
        };
        match is_weekday(date) {
            true => Ok(on(date)),
            false => Err(format!("has the wrong weekday: {date} is a {}", date.strftime("%A"))),
        }
    }
}

/// Removes the first word that `parse` accepts, and returns its value.
fn take_first<T>(words: &mut Vec<&str>, parse: impl Fn(&str) -> Option<T>) -> Option<T> {
    let (index, value) = words.iter().enumerate().find_map(|(index, word)| Some((index, parse(word)?)))?;
    words.remove(index);
    Some(value)
}

/// Strips the suffix from a day such as `1st` or `26.`.
pub(super) fn day_of_month(word: &str) -> &str {
    ["st", "nd", "rd", "th", "."].iter().find_map(|suffix| word.strip_suffix(suffix)).unwrap_or(word)
}

/// Parses `2026-12-26`, `2026/12/26` or `26.12.2026` into year, month and day. Returns `None` if the word is
/// not three numbers.
fn parse_numeric_date(word: &str) -> Option<Result<(i16, i8, i8), String>> {
    let numbers: Vec<&str> = word.split(['-', '/', '.']).collect();
    let (year, month, day) = match numbers[..] {
        _ if !numbers.iter().all(|number| is_digits(number)) => return None,
        [year, month, day] if year.len() == 4 => (year, month, day),
        [day, month, year] if year.len() == 4 && word.contains('.') => (year, month, day),
        [_, _, _] => {
            return Some(Err("has an ambiguous date; write the year first, as in 2026-12-26".to_owned()));
        }
        _ => return None,
    };
    Some(Ok((year.parse().ok()?, month.parse().ok()?, day.parse().ok()?)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use Direction::{Either, Future, Past};

    /// Wednesday, 23 December 2026, 13:00:20 in Madrid.
    const NOW: &str = "2026-12-23T12:00:20Z";

    fn parse(text: &str, direction: Direction) -> Result<String, String> {
        let (now, zone) =
            (NOW.parse::<Timestamp>().unwrap().as_second(), TimeZone::get("Europe/Madrid").unwrap());
        parse_time(text, now, &zone, direction).map(|at| Timestamp::from_second(at).unwrap().to_string())
    }

    #[test]
    fn parses_many_formats_of_same_time() {
        for text in [
            "1798318800",
            "@1798318800.25",
            "2026-12-26T21:00:00Z",
            "2026-12-26T21:00:00.000Z",
            "2026-12-26 21:00:00 UTC",
            "2026-12-26 16:00 -05:00",
            "2026-12-27 06:00 Asia/Tokyo",
            "2026-12-27T06:00[Asia/Tokyo]",
            "2026-12-26 22:00",
            "2026-12-26T22:00:00",
            "2026/12/26 10pm",
            "26.12.2026 22:00",
            "Sat 26 Dec 22:00, Europe/Madrid",
            "December 26th, 2026 at 10 PM",
            "saturday 22:00",
        ] {
            assert_eq!(parse(text, Either).as_deref(), Ok("2026-12-26T21:00:00Z"), "{text}");
        }
    }

    #[test]
    fn direction_affects_only_ambiguous_input() {
        for (text, past, future) in [
            ("now", NOW, NOW),
            ("2h", "2026-12-23T10:00:20Z", "2026-12-23T14:00:20Z"),
            ("+2h", "2026-12-23T14:00:20Z", "2026-12-23T14:00:20Z"),
            ("in 2 hours", "2026-12-23T14:00:20Z", "2026-12-23T14:00:20Z"),
            ("now-2h", "2026-12-23T10:00:20Z", "2026-12-23T10:00:20Z"),
            ("2 hours ago", "2026-12-23T10:00:20Z", "2026-12-23T10:00:20Z"),
            ("22:00", "2026-12-22T21:00:00Z", "2026-12-23T21:00:00Z"),
            ("13:00", "2026-12-23T12:00:00Z", "2026-12-23T12:00:00Z"),
            ("wed 08:00", "2026-12-23T07:00:00Z", "2026-12-30T07:00:00Z"),
            ("1 jul", "2026-06-30T22:00:00Z", "2027-06-30T22:00:00Z"),
            ("yesterday", "2026-12-21T23:00:00Z", "2026-12-21T23:00:00Z"),
            ("2026-12-26T24:00", "2026-12-26T23:00:00Z", "2026-12-26T23:00:00Z"),
            ("2027-10-31 02:30 +02", "2027-10-31T00:30:00Z", "2027-10-31T00:30:00Z"),
        ] {
            assert_eq!(
                [Past, Future].map(|direction| parse(text, direction).unwrap()),
                [past, future],
                "{text}"
            );
        }
    }

    #[test]
    fn rejects_invalid_or_ambiguous_times_with_reason() {
        for (text, reason) in [
            ("", "is not a time"),
            ("é", "is not a time"),
            ("2026-12-26 22:00 CET", "is not a time"),
            ("2h", "write \"+2h\" or \"2h ago\""),
            ("1798318800000", "looks like milliseconds, but Unix time is in seconds: 1798318800"),
            ("1798318800000000000", "nanoseconds"),
            ("99999999999999999999999", "after the year 9999"),
            ("+9223372036854775807d", "too long"),
            ("01/02/2027 10:00", "ambiguous date"),
            ("20270101", "ambiguous"),
            ("202612262200", "ambiguous"),
            ("2027-02-30", "not a valid date"),
            ("fri 2026-12-26", "is a Saturday"),
            ("tomorrow 01:75", "go up to 59"),
            ("22:00 Europe/Atlantis", "unknown time zone"),
            ("2027-03-28 02:30", "does not exist in Europe/Madrid"),
            ("2027-10-31 02:30", "occurs twice in Europe/Madrid, because the clocks go back; add +02 or +01"),
        ] {
            let error = parse(text, Either).unwrap_err();
            assert!(error.contains(reason), "{text}: {error}");
        }
    }

    proptest::proptest! {
        #[test]
        fn no_input_panics(text in "([0-9]{1,5}|[-+:./, @éTZ\\[\\]]|dec|sat|pm|h|ago|now|last|9999-12-31|\\*){0,9}") {
            let _ = (parse(&text, Past), parse(&text, Future), crate::time::parse_recurrence(&text));
            let _ = (crate::time::parse_hours(&text), crate::time::parse_weekdays(&text), parse_duration(&text));
        }
    }
}
