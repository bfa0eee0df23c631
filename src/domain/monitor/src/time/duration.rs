//! Parses and formats durations: `90`, `15 min`, `1h30m`, `1.5 hours`, `01:30:00`, `PT90M`.

use super::{DAY_S, is_digits, normalize};
use elpis_i18n::mark;
use std::ops::RangeInclusive;

const EXAMPLES: &str = "write 90 s, 15 min, 1h30m, 2 hours or 7 d";
/// Durations are added up exactly, in picoseconds.
const PS_PER_S: u128 = 1_000_000_000_000;
const MAX_DECIMALS: usize = 9;

/// Names of each unit, and its length in milliseconds.
const UNITS: [(&[&str], u128); 7] = [
    (&["ms", "msec", "millisecond", "milliseconds"], 1),
    (&["s", "sec", "secs", "second", "seconds"], 1000),
    (&["m", "min", "mins", "minute", "minutes"], 60_000),
    (&["h", "hr", "hrs", "hour", "hours"], 3_600_000),
    (&["d", "day", "days"], 86_400_000),
    (&["w", "wk", "wks", "week", "weeks"], 7 * 86_400_000),
    (&["y", "yr", "yrs", "year", "years"], 365 * 86_400_000),
];

/// The unit in which a setting is stored. It also applies to a number without a unit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unit {
    /// Seconds.
    Seconds,
    /// Hours.
    Hours,
    /// Days of 24 hours.
    Days,
}

impl Unit {
    fn seconds(self) -> u32 {
        match self {
            Unit::Seconds => 1,
            Unit::Hours => 3600,
            Unit::Days => DAY_S,
        }
    }

    fn name(self) -> &'static str {
        match self {
            Unit::Seconds => mark("seconds"),
            Unit::Hours => mark("hours"),
            Unit::Days => mark("days"),
        }
    }
}

/// Parses a duration into seconds. A number without a unit is seconds.
///
/// # Errors
/// As [`parse_duration_in`].
pub fn parse_duration(text: &str) -> Result<u32, String> {
    parse_duration_in(text, Unit::Seconds, 0..=100 * 365 * DAY_S)
}

/// Parses a duration into a whole number of `unit` within `range`.
///
/// # Errors
/// If it is malformed, ambiguous, out of range or would have to be rounded.
pub fn parse_duration_in(text: &str, unit: Unit, range: RangeInclusive<u32>) -> Result<u32, String> {
    let input = normalize(text)?;
    let total = parse_picoseconds(&input.to_lowercase(), unit).map_err(|why| format!("{input:?} {why}"))?;
    let per_unit = u128::from(unit.seconds()) * PS_PER_S;
    let limit = |limit: &u32| format_duration(limit.saturating_mul(unit.seconds()));
    let hint = if is_digits(&input) {
        format!(" (a number without a unit is {})", unit.name())
    } else {
        String::new()
    };
    match u32::try_from(total / per_unit).ok().filter(|count| count <= range.end()) {
        None => Err(format!("{input:?} is too long{hint}; the maximum is {}", limit(range.end()))),
        Some(_) if !total.is_multiple_of(per_unit) => {
            Err(format!("{input:?} is not a whole number of {}", unit.name()))
        }
        Some(count) if count < *range.start() => {
            Err(format!("{input:?} is too short{hint}; the minimum is {}", limit(range.start())))
        }
        Some(count) => Ok(count),
    }
}

/// Formats seconds in the largest unit that divides them, in the syntax that [`parse_duration`] accepts.
pub fn format_duration(seconds: u32) -> String {
    let units = [(DAY_S, "d"), (3_600, "h"), (60, "min")];
    match units.into_iter().find(|(unit, _)| seconds > 0 && seconds.is_multiple_of(*unit)) {
        Some((unit, name)) => format!("{} {name}", seconds / unit),
        None => format!("{seconds} s"),
    }
}

fn malformed() -> String {
    format!("is not a duration; {EXAMPLES}")
}

/// Parses lower-case input into picoseconds. An error message continues a sentence that starts with the
/// input.
fn parse_picoseconds(input: &str, default: Unit) -> Result<u128, String> {
    if input.starts_with('-') {
        return Err(format!("is negative; {EXAMPLES}"));
    }
    let input = input.strip_prefix('+').unwrap_or(input).trim_start();
    let text = match (input.split(':').collect::<Vec<_>>().as_slice(), input.strip_prefix('p')) {
        ([hours, minutes, seconds], _)
            if [minutes, seconds].iter().all(|part| part.len() == 2 && **part < "60") =>
        {
            format!("{hours}h{minutes}m{seconds}s")
        }
        ([first, second], _) if is_digits(first) && is_digits(second) => {
            return Err(format!("is ambiguous; write {first}h{second}m or {first}m{second}s"));
        }
        // ISO 8601, in which an M before the T is months.
        (_, Some(iso)) => {
            let (date, time) = iso.split_once('t').unwrap_or((iso, ""));
            format!("{}{time}", date.replace('m', "mo"))
        }
        _ => input.replace(" and ", " ").replace(", ", " "),
    };
    let (mut rest, mut total, mut seen) = (text.as_str(), 0_u128, Vec::new());
    loop {
        let (number, after) = rest
            .split_at(rest.find(|c: char| !c.is_ascii_digit() && c != '.' && c != ',').unwrap_or(rest.len()));
        let after = after.trim_start();
        let (name, after) = after.split_at(after.find(|c: char| !c.is_alphabetic()).unwrap_or(after.len()));
        let billionths = parse_billionths(number)?;
        let unit_ms = match UNITS.iter().find(|(names, _)| names.contains(&name)) {
            Some((_, unit_ms)) if !seen.contains(unit_ms) => *unit_ms,
            None if name.is_empty() && after.is_empty() && seen.is_empty() => {
                u128::from(default.seconds()) * 1000
            }
            None if name.is_empty() && after.is_empty() => {
                return Err(format!("needs a unit after {number}, as in 1h30m"));
            }
            None if name.starts_with("mo") => {
                return Err("has no fixed length; write months as days, such as 30 d".to_owned());
            }
            _ => return Err(malformed()),
        };
        seen.push(unit_ms);
        total = total.saturating_add(billionths.saturating_mul(unit_ms));
        rest = after.trim_start();
        if rest.is_empty() {
            return Ok(total);
        }
    }
}

/// Parses a decimal number and multiplies it by 10^9. On overflow, returns a value that every range rejects.
fn parse_billionths(number: &str) -> Result<u128, String> {
    let (whole, decimals) = number.split_once(['.', ',']).unwrap_or((number, "0"));
    if !(is_digits(whole) || whole.is_empty() && !number.is_empty())
        || !is_digits(decimals)
        || decimals.len() > MAX_DECIMALS
    {
        return Err(malformed());
    }
    if decimals.len() == 3 && !whole.trim_start_matches('0').is_empty() {
        return Err("is ambiguous; write it without a thousands separator, or with fewer decimals".to_owned());
    }
    Ok(format!("{whole}{decimals:0<MAX_DECIMALS$}").parse().unwrap_or(u128::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_common_duration_formats() {
        for (seconds, spellings) in [
            (0, &["0", "0s"][..]),
            (90, &["90", "+90", "90s", " 90 Sec ", "1m30s", "1.5 min", "90.0", "90000ms"]),
            (1800, &["30m", "30M", "30 min", "30\u{a0}mins", ".5h", "0,5 h", "PT30M"]),
            (
                5400,
                &["1h30m", "1 h 30 min", "1 hour and 30 minutes", "1 hour, 30 minutes", "01:30:00", "90 min"],
            ),
            (7200, &["2h", "2H", "2 hours", "2 hrs"]),
            (14 * DAY_S, &["14 d", "2w", "2 Weeks", "P2W", "P13DT24H"]),
        ] {
            for text in spellings {
                assert_eq!(parse_duration(text), Ok(seconds), "{text}");
            }
            assert_eq!(parse_duration(&format_duration(seconds)), Ok(seconds));
        }
    }

    #[test]
    fn a_number_without_a_unit_is_in_the_unit_of_the_setting() {
        let days = |text| parse_duration_in(text, Unit::Days, 1..=36_500);
        assert_eq!(["30", "30 d", "720h", "1y"].map(days), [Ok(30), Ok(30), Ok(30), Ok(365)]);
        assert_eq!(days("36h").unwrap_err(), "\"36h\" is not a whole number of days");
        assert!(days("0").unwrap_err().ends_with("the minimum is 1 d"));
    }

    #[test]
    fn rejects_ambiguous_fractional_and_out_of_range_input() {
        for (text, reason) in [
            ("", "not a duration"),
            ("m", "not a duration"),
            ("soon", "not a duration"),
            ("5 5 min", "not a duration"),
            ("5m5m", "not a duration"),
            ("1e3", "not a duration"),
            ("-5 s", "negative"),
            ("1h30", "needs a unit after 30"),
            ("1:30", "write 1h30m or 1m30s"),
            ("3,600", "thousands separator"),
            ("3 months", "no fixed length"),
            ("P1M", "no fixed length"),
            ("500ms", "not a whole number of seconds"),
            ("1800000000000", "a number without a unit is seconds"),
            ("99999999999999999999999999999999999999999 w", "too long"),
            (&"9".repeat(5000), "5000 characters"),
        ] {
            let error = parse_duration(text).unwrap_err();
            assert!(error.contains(reason), "{text}: {error}");
        }
    }
}
