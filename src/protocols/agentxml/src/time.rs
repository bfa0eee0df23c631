//! Parses timestamps in the formats that people and programs commonly write.

use jiff::civil::{Date, DateTime, Time};
use jiff::tz::{AmbiguousOffset, Offset, TimeZone};

/// Timestamp parser, with the context needed to interpret timestamps that have no time zone.
#[derive(Clone, Copy, Debug)]
pub struct TimestampParser<'a> {
    /// The server's time zone.
    pub zone: &'a TimeZone,
    /// The agent's configured offset, in hours, which is added to its local timestamps.
    pub offset_h: i8,
    /// Time at which the report was received, in Unix seconds. If a daylight saving change repeats or skips a
    /// local time, the interpretation closest to this time is used.
    pub received: i64,
}

/// Maximum length of a timestamp, in bytes.
const MAX_TIMESTAMP_BYTES: usize = 100;
const MONTHS: [&str; 12] =
    ["jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec"];
const DAYS: [&str; 7] = ["mon", "tue", "wed", "thu", "fri", "sat", "sun"];

/// The components parsed from a timestamp.
#[derive(Default)]
struct Components {
    year: Option<i16>,
    month: Option<i8>,
    day: Option<i8>,
    time: Option<Time>,
    is_pm: Option<bool>,
    offset: Option<Offset>,
}

impl TimestampParser<'_> {
    /// Parses a timestamp into Unix seconds. Accepts Unix seconds or milliseconds, or a date with an optional
    /// time, fraction and UTC offset.
    ///
    /// # Errors
    /// Returns a message for the user if the timestamp is invalid, ambiguous or out of range.
    pub fn parse(&self, text: &str) -> Result<i64, String> {
        let parsed = match number(text.trim()) {
            _ if text.len() > MAX_TIMESTAMP_BYTES => Err(format_hint()),
            Some(parsed) => parsed,
            None => self.parse_date(text.trim()),
        };
        let in_range = parsed.and_then(|time| match (1..1 << 40).contains(&time) {
            true => Ok(time),
            false => Err("it is before 1970 or too far in the future".to_owned()),
        });
        in_range.map_err(|why| {
            format!("invalid timestamp {:?}: {why}", text.chars().take(60).collect::<String>())
        })
    }

    fn parse_date(&self, text: &str) -> Result<i64, String> {
        let parts = Components::parse(text)?;
        let (Some(year), Some(month), Some(day)) = (parts.year, parts.month, parts.day) else {
            return Err(format_hint());
        };
        let date = Date::new(year, month, day).map_err(|_| "the date does not exist".to_owned())?;
        let local = date.to_datetime(parts.time_of_day()?);
        match parts.offset {
            Some(offset) => second(offset, local).ok_or_else(format_hint),
            None => self.resolve_local(local),
        }
    }

    /// Converts a timestamp without a time zone: interprets it in the server's zone and adds the agent's
    /// offset.
    fn resolve_local(&self, local: DateTime) -> Result<i64, String> {
        let [one, other] = match self.zone.to_ambiguous_timestamp(local).offset() {
            AmbiguousOffset::Unambiguous { offset } => [offset, offset],
            AmbiguousOffset::Gap { before, after } | AmbiguousOffset::Fold { before, after } => {
                [before, after]
            }
        };
        let shifted = |offset| second(offset, local).map(|at| at + i64::from(self.offset_h) * 3600);
        let candidates = [one, other].into_iter().filter_map(shifted);
        candidates.min_by_key(|at| (at - self.received).abs()).ok_or_else(format_hint)
    }
}

fn second(utc_offset: Offset, local: DateTime) -> Option<i64> {
    utc_offset.to_timestamp(local).ok().map(|time| time.as_second())
}

fn format_hint() -> String {
    "use the format 2026-12-05 01:50:00 or Unix seconds".to_owned()
}

/// Parses a purely numeric timestamp. The number of digits determines the unit: Unix seconds, milliseconds,
/// microseconds or nanoseconds. Returns `None` if the text is not a number, or is a date without separators.
fn number(text: &str) -> Option<Result<i64, String>> {
    let (whole, fraction) = text.split_once(['.', ',']).unwrap_or((text, ""));
    let digits = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
    if whole.is_empty() || !digits(whole) || !digits(fraction) {
        return None;
    }
    let divisor = match whole.len() {
        ..=7 | 9..=12 => 1,
        13 => 1_000,
        16 => 1_000_000,
        19 => 1_000_000_000,
        // 20261205 and 20261205015000 are dates. Other numbers with 8 or 14 digits are invalid.
        8 | 14 if whole.starts_with("19") || whole.starts_with("20") => return None,
        _ => return Some(Err(format_hint())),
    };
    Some(whole.parse::<i64>().map(|number| number / divisor).map_err(|_| format_hint()))
}

impl Components {
    fn parse(text: &str) -> Result<Components, String> {
        let mut parts = Components::default();
        // Treat the `T` of ISO 8601 as a separator only between two digits.
        let bytes = text.as_bytes();
        let digit = |at: Option<usize>| at.and_then(|at| bytes.get(at)).is_some_and(u8::is_ascii_digit);
        let normalize_separator = |(at, c): (usize, char)| {
            let between = matches!(c, 'T' | 't' | '_') && digit(at.checked_sub(1)) && digit(Some(at + 1));
            if between || c == '\u{a0}' { ' ' } else { c }
        };
        let spaced: String = text.char_indices().map(normalize_separator).collect();
        for word in spaced.split_whitespace() {
            parts.parse_word(word.trim_end_matches(','))?;
        }
        Ok(parts)
    }

    fn parse_word(&mut self, word: &str) -> Result<(), String> {
        let first = word.chars().next().unwrap_or(' ');
        if first.is_alphabetic() {
            return self.parse_name(&word.to_lowercase());
        }
        if matches!(first, '+' | '-') {
            return self.parse_offset(word);
        }
        if let Some(bare) = word.strip_suffix(['Z', 'z']) {
            self.offset = Some(Offset::UTC);
            return self.parse_word(bare);
        }
        if word.contains(':') {
            let end = word.find(['+', '-', 'a', 'p', 'A', 'P']).unwrap_or(word.len());
            let (time, rest) = word.split_at(end);
            self.time = Some(parse_time_of_day(time)?);
            return if rest.is_empty() { Ok(()) } else { self.parse_word(rest) };
        }
        let numbers: Vec<&str> = word.split(['-', '/', '.']).collect();
        let is_numeric =
            numbers.iter().all(|part| !part.is_empty() && part.bytes().all(|b| b.is_ascii_digit()));
        if !is_numeric {
            return Err(format_hint());
        }
        match numbers[..] {
            [year, month, day] if year.len() == 4 => self.set_date(year, month, day),
            [one, other, year] if year.len() == 4 => {
                let exceeds_12 = |text: &str| text.parse::<u8>().is_ok_and(|number| number > 12);
                // A number above 12 must be the day. With dots as separators, the day comes first.
                match (exceeds_12(one) || word.contains('.') || one == other, exceeds_12(other)) {
                    (_, true) => self.set_date(year, one, other),
                    (true, false) => self.set_date(year, other, one),
                    (false, false) => {
                        Err("the order of day and month is ambiguous; use the format 2026-12-05".to_owned())
                    }
                }
            }
            [digits] if digits.len() == 8 && self.year.is_none() => {
                self.set_date(&digits[..4], &digits[4..6], &digits[6..])
            }
            [digits] if digits.len() == 14 => {
                self.time = Some(parse_time_of_day(&format!(
                    "{}:{}:{}",
                    &digits[8..10],
                    &digits[10..12],
                    &digits[12..]
                ))?);
                self.set_date(&digits[..4], &digits[4..6], &digits[6..8])
            }
            [digits] if digits.len() == 6 && self.day.is_some() && self.time.is_none() => {
                self.time =
                    Some(parse_time_of_day(&format!("{}:{}:{}", &digits[..2], &digits[2..4], &digits[4..]))?);
                Ok(())
            }
            [year] if year.len() == 4 => {
                self.year = year.parse().ok();
                Ok(())
            }
            [day] if day.len() <= 2 => {
                self.day = day.parse().ok();
                Ok(())
            }
            _ => Err(format_hint()),
        }
    }

    fn set_date(&mut self, year: &str, month: &str, day: &str) -> Result<(), String> {
        (self.year, self.month, self.day) = (year.parse().ok(), month.parse().ok(), day.parse().ok());
        if self.month.is_none() || self.day.is_none() { Err(format_hint()) } else { Ok(()) }
    }

    fn parse_name(&mut self, word: &str) -> Result<(), String> {
        let short = word.get(..3).unwrap_or(word);
        if let Some(at) = MONTHS.iter().position(|month| *month == short) {
            self.month = i8::try_from(at + 1).ok();
        } else if matches!(word, "z" | "utc" | "gmt") {
            self.offset = Some(Offset::UTC);
        } else if matches!(word, "am" | "pm" | "a.m." | "p.m.") {
            self.is_pm = Some(word.starts_with('p'));
        } else if !DAYS.contains(&short) {
            return Err(format!("unrecognized word {word:?}; {}", format_hint()));
        }
        Ok(())
    }

    fn parse_offset(&mut self, word: &str) -> Result<(), String> {
        let digits: String = word[1..].chars().filter(|c| *c != ':').collect();
        let number =
            |from: usize| digits.get(from..from + 2).map_or(Some(0), |text| text.parse::<i32>().ok());
        let seconds = match (digits.len(), number(0), number(2)) {
            (2 | 4, Some(hours), Some(minutes)) if minutes < 60 => hours * 3600 + minutes * 60,
            _ => return Err(format_hint()),
        };
        let seconds = if word.starts_with('-') { -seconds } else { seconds };
        self.offset = Some(Offset::from_seconds(seconds).map_err(|_| format_hint())?);
        Ok(())
    }

    /// Returns the time of day, or midnight if the timestamp has none.
    fn time_of_day(&self) -> Result<Time, String> {
        let time = self.time.unwrap_or(Time::midnight());
        let hour = match (self.is_pm, time.hour()) {
            (None, hour) => hour,
            (Some(_), 13..) => return Err(format_hint()),
            (Some(is_pm), hour) => hour % 12 + if is_pm { 12 } else { 0 },
        };
        Time::new(hour, time.minute(), time.second(), 0).map_err(|_| format_hint())
    }
}

/// Parses a time of day such as `1:50`, `01:50:00` or `01:50:00.123`.
fn parse_time_of_day(text: &str) -> Result<Time, String> {
    let mut parts = text.split(':').map(|part| part.split(['.', ',']).next().unwrap_or("").parse::<i8>());
    let mut next = || parts.next().unwrap_or(Ok(0)).map_err(|_| format_hint());
    let (hour, minute, second) = (next()?, next()?, next()?);
    // Clamp a leap second to second 59 of its minute.
    Time::new(hour, minute, second.min(59), 0).map_err(|_| "the time of day does not exist".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: i64 = 1_700_000_000;

    fn utc(text: &str) -> Result<i64, String> {
        TimestampParser { zone: &TimeZone::UTC, offset_h: 0, received: NOW }.parse(text)
    }

    #[test]
    fn parses_common_timestamp_formats() {
        for text in [
            "2023-11-14 22:13:20",
            "2023/11/14 22:13:20",
            " 2023-11-14T22:13:20 ",
            "2023-11-14T22:13:20.123456",
            "2023-11-14T22:13:20Z",
            "2023-11-14 22:13:20 UTC",
            "2023-11-15T00:13:20+02:00",
            "2023-11-14T17:13:20-0500",
            "20231114T221320Z",
            "20231114221320",
            "14.11.2023 22:13:20",
            "14/11/2023 22:13:20",
            "11/14/2023 10:13:20 PM",
            "Tue Nov 14 22:13:20 2023",
            "Tue Nov 14 22:13:20 UTC 2023",
            "Tue, 14 Nov 2023 22:13:20 +0000",
            "1700000000",
            "1700000000.3817",
            "1700000000,5",
            "1700000000123",
        ] {
            assert_eq!(utc(text), Ok(NOW), "{text}");
        }
        assert_eq!(utc("2023-11-14 22:13"), Ok(NOW - 20));
        assert_eq!(utc("2023-11-14"), Ok(NOW - 80_000));
        assert_eq!(utc("12/12/2023"), utc("2023-12-12"));
    }

    #[test]
    fn rejects_invalid_and_ambiguous_timestamps() {
        for (text, why) in [
            ("05/12/2026 01:50:00", "order of day and month is ambiguous"),
            ("05-12-2026", "order of day and month is ambiguous"),
            ("2023-13-14 22:13:20", "date does not exist"),
            ("2023-02-30", "date does not exist"),
            ("2023-11-14 25:00", "time of day does not exist"),
            ("yesterday", "unrecognized word"),
            ("14.11.23", "use the format"),
            ("", "use the format"),
            ("0", "before 1970"),
            ("99999999999999999999", "use the format"),
            ("22:13:20", "use the format"),
        ] {
            let error = utc(text).unwrap_err();
            assert!(error.contains(why) && error.contains(text), "{text}: {error}");
        }
    }

    #[test]
    fn resolves_ambiguous_local_time_by_receive_time() {
        let zone = TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").unwrap();
        let parser = |received| TimestampParser { zone: &zone, offset_h: 0, received };
        // On 2023-10-29, 02:30 occurs twice: at 00:30 UTC and at 01:30 UTC.
        let (first, second) = (1_698_539_400, 1_698_543_000);
        assert_eq!(parser(first + 5).parse("2023-10-29 02:30:00"), Ok(first));
        assert_eq!(parser(second + 5).parse("2023-10-29 02:30:00"), Ok(second));
        // On 2023-03-26, 02:30 is skipped. The offset before or after the change is acceptable.
        let missing = parser(1_679_794_200).parse("2023-03-26 02:30:00").unwrap();
        assert!([1_679_790_600, 1_679_794_200].contains(&missing), "{missing}");
    }
}
