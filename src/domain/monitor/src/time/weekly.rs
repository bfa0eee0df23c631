//! Parses weekdays and times of day: `mon-fri`, `22:00`, `22:00-06:00`.

use super::crontab::WEEKDAYS;
use super::{DAY_S, is_digits, normalize};

/// Parses `sat`, `Sa` or `Saturdays`; Monday is 0.
pub fn parse_weekday(text: &str) -> Option<usize> {
    let name = text.trim().trim_end_matches('.').to_lowercase();
    let find = |name: &str| WEEKDAYS.iter().position(|day| name.len() >= 2 && day.starts_with(name));
    find(&name).or_else(|| find(name.strip_suffix('s')?)).map(|from_sunday| (from_sunday + 6) % 7)
}

/// Converts the input to lower case, and every range separator to a hyphen without spaces.
fn normalize_ranges(text: &str) -> Result<String, String> {
    let text = normalize(text)?.to_lowercase();
    let text = [" to ", " through ", " until ", ".."].iter().fold(text, |text, word| text.replace(word, "-"));
    Ok(text.split('-').map(str::trim).collect::<Vec<_>>().join("-"))
}

/// Parses lists and ranges of weekdays into flags for Monday to Sunday. Empty input selects every day.
///
/// # Errors
/// If a part of the input is not a weekday. The message names that part.
pub fn parse_weekdays(text: &str) -> Result<[bool; 7], String> {
    let text = normalize_ranges(text)?;
    let day = |name: &str| {
        parse_weekday(name).ok_or_else(|| format!("{name:?} is not a weekday; write mon-fri, or sat sun"))
    };
    let mut days = [false; 7];
    for part in text.split([' ', ',', ';', '&', '+']).filter(|part| !["", "and", "every"].contains(part)) {
        let (first, last) = match (part, part.split_once('-')) {
            ("all" | "daily" | "day" | "everyday" | "*", _) => (0, 6),
            ("weekday" | "weekdays" | "workdays", _) => (0, 4),
            ("weekend" | "weekends", _) => (5, 6),
            (_, Some((first, last))) => (day(first)?, day(last)?),
            (_, None) => (day(part)?, day(part)?),
        };
        (0..=(last + 7 - first) % 7).for_each(|next| days[(first + next) % 7] = true);
    }
    Ok(if days == [false; 7] { [true; 7] } else { days })
}

/// Parses `8`, `08:30`, `0830`, `08:30:15` or `8:30 pm` into seconds since midnight. `24:00` is the end of the day.
///
/// # Errors
/// If there is no such time.
pub fn parse_time_of_day(text: &str) -> Result<u32, String> {
    let input = normalize(text)?;
    let lower = input.to_lowercase().replace("a.m.", "am").replace("p.m.", "pm");
    let (clock, half_day) = match (lower.strip_suffix("am"), lower.strip_suffix("pm")) {
        (Some(clock), _) => (clock.trim_end(), Some(0)),
        (_, Some(clock)) => (clock.trim_end(), Some(12)),
        _ => (lower.as_str(), None),
    };
    let parts: Vec<&str> = match (clock, clock.split_once('.')) {
        ("midnight", _) => vec!["0"],
        ("noon", _) => vec!["12"],
        // Require two digits, because 8.5 could mean half past eight.
        (_, Some((hour, minute))) if minute.len() == 2 => vec![hour, minute],
        _ if clock.len() == 4 && is_digits(clock) => vec![&clock[..2], &clock[2..]],
        _ => clock.split(':').collect(),
    };
    let numbers: Option<Vec<u32>> =
        parts.iter().map(|part| part.parse().ok().filter(|_| is_digits(part))).collect();
    let invalid = |why: &str| format!("{input:?} is not a time of day; {why}");
    let (hour, minute, second) = match numbers.as_deref() {
        Some(&[hour]) => (hour, 0, 0),
        Some(&[hour, minute]) => (hour, minute, 0),
        Some(&[hour, minute, second]) => (hour, minute, second),
        _ => return Err(invalid("write 08:30 or 22:00")),
    };
    let hour = match half_day {
        Some(half_day) if (1..=12).contains(&hour) => hour % 12 + half_day,
        Some(_) => return Err(invalid("with am or pm, hours go from 1 to 12")),
        None => hour,
    };
    match (hour, minute, second) {
        (0..24, 0..60, 0..60) | (24, 0, 0) => Ok(hour * 3600 + minute * 60 + second),
        (0..24, ..) => Err(invalid("minutes and seconds go up to 59")),
        _ => Err(invalid("a day ends at 24:00")),
    }
}

/// Parses `08:00-18:00` or `22:00-06:00` into its start and end in seconds since midnight. Equal ends, which empty input
/// yields, mean the whole day.
///
/// # Errors
/// If it is not one range of two times of day.
pub fn parse_hours(text: &str) -> Result<(u32, u32), String> {
    match normalize_ranges(text)?.split('-').collect::<Vec<_>>()[..] {
        ["" | "always"] => Ok((0, 0)),
        [from, to] => {
            let (start, end) = (parse_time_of_day(from)?, parse_time_of_day(to)?);
            // In "6-10pm", the suffix may belong to both ends.
            let is_shared = to.contains('p') && !from.contains(char::is_alphabetic) && !from.starts_with('0');
            if is_shared && start + DAY_S / 2 < end {
                return Err(format!("{:?} is ambiguous; add am or pm to the start", text.trim()));
            }
            Ok((start % DAY_S, end % DAY_S))
        }
        _ => Err(format!("{:?} is not one range of hours; write 08:00-18:00 or 22:00-06:00", text.trim())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::time::format_weekdays;

    #[test]
    fn parses_common_weekday_formats() {
        for (expected, spellings) in [
            (
                "Mon to Fri",
                &["mon-fri", "mon - fri", "Mo–Fr", "Monday to Friday", "weekdays", "mon..fri"][..],
            ),
            ("Sat, Sun", &["sat sun", "Sat., Sun.", "saturdays and sundays", "weekends"]),
            ("Mon, Fri to Sun", &["fri-mon"]),
            ("Tue, Thu", &["tues,thurs"]),
            ("every day", &["", "daily", "every day", "sun-sat"]),
        ] {
            for text in spellings {
                assert_eq!(format_weekdays(parse_weekdays(text).unwrap()), expected, "{text}");
            }
        }
        for text in ["someday", "mon-", "s", "1-5", "mon-wed-fri"] {
            assert!(parse_weekdays(text).unwrap_err().contains("is not a weekday"), "{text}");
        }
    }

    #[test]
    fn parses_common_hour_formats() {
        let minutes = |text| parse_hours(text).map(|(from, to)| (from / 60, to / 60));
        for text in
            ["08:00-17:30", "8 - 17:30", "8am to 5:30 PM", "0800–1730", "8.00-17.30", "08:00:00-17:30:00"]
        {
            assert_eq!(minutes(text), Ok((480, 1050)), "{text}");
        }
        assert_eq!(["16:00-24:00", "4pm-12am", "16-midnight"].map(minutes), [(); 3].map(|()| Ok((960, 0))));
        assert_eq!(["", "00:00-24:00"].map(minutes), [Ok((0, 0)), Ok((0, 0))]);
        for (text, reason) in [
            ("08:00-17:90", "go up to 59"),
            ("08:00-24:01", "ends at 24:00"),
            ("4294967295:00-1", "ends at 24:00"),
            ("8-13pm", "1 to 12"),
            ("6-10pm", "ambiguous"),
            ("8.5-17", "not a time of day"),
            ("08:00", "not one range"),
            ("8-12,13-17", "not one range"),
        ] {
            assert!(minutes(text).unwrap_err().contains(reason), "{text}");
        }
    }
}
