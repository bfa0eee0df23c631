//! The holiday calendar: dates that are treated as another weekday, such as `12-25 sunday, 2027-05-17
//! sunday`.

use super::parse::DAYS;
use super::{Day, SpecialDay, special_day};
use crate::cron::date;
use crate::time::parse_weekday;

/// Maximum number of dates in a calendar.
const MOST: usize = 200;
/// Placeholder year of entries that repeat every year.
const EACH_YEAR: i16 = 1;

/// Parses a list of dates, each with the weekday it is treated as. A date without a year repeats every year.
///
/// # Errors
/// If an entry is malformed, a date is invalid or duplicated, or there are too many dates.
pub fn calendar(typed: &str) -> Result<Vec<SpecialDay>, String> {
    let entries: Vec<SpecialDay> = typed
        .split(',')
        .map(str::trim)
        .filter(|part| !part.is_empty())
        .map(entry)
        .collect::<Result<_, _>>()?;
    if entries.len() > MOST {
        return Err(format!(
            "too many dates ({}); the maximum is {MOST}. Remove dates in the past",
            entries.len()
        ));
    }
    match entries
        .iter()
        .enumerate()
        .find(|(at, one)| entries[..*at].iter().any(|other| other.date == one.date))
    {
        Some((_, twice)) => Err(format!("{} is listed twice", shown_date(twice))),
        None => Ok(entries),
    }
}

fn entry(typed: &str) -> Result<SpecialDay, String> {
    let odd =
        || format!("{typed:?} is not a date followed by a weekday; use 12-25 sunday or 2027-05-17 sunday");
    let (when, day) = typed.split_once(char::is_whitespace).ok_or_else(odd)?;
    let numbers: Option<Vec<i16>> = when.split('-').map(|part| part.parse().ok()).collect();
    let (year, month, day_of_month) = match numbers.as_deref() {
        Some([month, day]) => (EACH_YEAR, *month, *day),
        Some([year @ 1970..=9999, month, day]) => (*year, *month, *day),
        _ => return Err(odd()),
    };
    let length = match month {
        2 if year == EACH_YEAR || (year % 4 == 0 && (year % 100 != 0 || year % 400 == 0)) => 29,
        2 => 28,
        4 | 6 | 9 | 11 => 30,
        1..=12 => 31,
        _ => 0,
    };
    let small = |number: i16| i8::try_from(number).map_err(|_| odd());
    let code = parse_weekday(day).and_then(|day| u8::try_from(day + 1).ok()).ok_or_else(odd)?;
    match (1..=length).contains(&day_of_month) {
        true => Ok(SpecialDay { group: 0, date: (year, small(month)?, small(day_of_month)?), code }),
        false => Err(format!("{when} is not a valid date")),
    }
}

fn shown_date(entry: &SpecialDay) -> String {
    match entry.date {
        (EACH_YEAR, month, day) => format!("{month:02}-{day:02}"),
        (year, month, day) => format!("{year}-{month:02}-{day:02}"),
    }
}

/// Formats a calendar in the syntax that [`parse_calendar`] accepts.
pub fn shown_calendar(calendar: &[SpecialDay]) -> String {
    let entry = |entry: &SpecialDay| {
        let day = usize::from(entry.code).checked_sub(1).and_then(|day| DAYS.get(day)).unwrap_or(&"sunday");
        format!("{} {day}", shown_date(entry))
    };
    calendar.iter().map(entry).collect::<Vec<_>>().join(", ")
}

/// Returns how the calendar treats the day that contains `local_s` (local Unix seconds).
pub fn day_at(calendar: &[SpecialDay], local_s: i64) -> Day {
    if calendar.is_empty() {
        return Day::Plain;
    }
    let (year, month, day) = date(local_s.div_euclid(86_400));
    let small = |number: i64| i8::try_from(number).unwrap_or_default();
    special_day(calendar, (i16::try_from(year).unwrap_or_default(), small(month), small(day)), 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// 2026-12-25, a Friday, 00:00.
    const CHRISTMAS: i64 = 20_812 * 86_400;

    #[test]
    fn dates_count_as_another_weekday() {
        let days = calendar("12-25 Sun, 2026-12-26 mon,").unwrap();
        assert_eq!(shown_calendar(&days), "12-25 sunday, 2026-12-26 monday");
        assert_eq!(calendar(&shown_calendar(&days)).unwrap(), days);
        let on = |day: i64| day_at(&days, CHRISTMAS + day * 86_400);
        assert_eq!(
            [on(-1), on(0), on(1), on(365), on(366)],
            [Day::Plain, Day::As(6), Day::As(0), Day::As(6), Day::Plain]
        );
        assert_eq!(day_at(&days, CHRISTMAS - 1), Day::Plain);
        assert_eq!(calendar(" "), Ok(Vec::new()));
        assert!(calendar("02-29 sunday, 2028-02-29 sunday").is_ok());
    }

    #[test]
    fn what_is_odd_is_said() {
        for (typed, why) in [
            ("12-25", "not a date followed by a weekday"),
            ("12-25 holiday", "not a date followed by a weekday"),
            ("25.12. sunday", "not a date followed by a weekday"),
            ("2027-02-29 sunday", "2027-02-29 is not a valid date"),
            ("13-01 sunday", "13-01 is not a valid date"),
            ("12-25 sunday, 12-25 monday", "12-25 is listed twice"),
        ] {
            assert!(calendar(typed).unwrap_err().contains(why), "{typed}: {:?}", calendar(typed));
        }
        let many: String = (0..300).map(|n| format!("{}-01-01 sunday,", 2000 + n)).collect();
        assert!(calendar(&many).unwrap_err().contains("too many dates (300); the maximum is 200"));
    }
}
