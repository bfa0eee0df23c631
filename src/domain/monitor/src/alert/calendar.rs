//! The holiday calendar: dates that are treated as another weekday, such as `12-25 sunday, 2027-05-17
//! sunday`.

use super::parse::DAYS;
use super::{DayKind, SpecialDay, classify_date};
use crate::cron::civil_date;
use crate::time::parse_weekday;

/// Maximum number of dates in a calendar.
const MAX_DATES: usize = 200;
/// Placeholder year of entries that repeat every year.
const EVERY_YEAR: i16 = 1;

/// Parses a list of dates, each with the weekday it is treated as. A date without a year repeats every year.
///
/// # Errors
/// If an entry is malformed, a date is invalid or duplicated, or there are too many dates.
pub fn parse_calendar(input: &str) -> Result<Vec<SpecialDay>, String> {
    let entries: Vec<SpecialDay> = input
        .split(',')
        .map(str::trim)
        .filter(|part| !part.is_empty())
        .map(parse_entry)
        .collect::<Result<_, _>>()?;
    if entries.len() > MAX_DATES {
        return Err(format!(
            "too many dates ({}); the maximum is {MAX_DATES}. Remove dates in the past",
            entries.len()
        ));
    }
    match entries
        .iter()
        .enumerate()
        .find(|(index, one)| entries[..*index].iter().any(|other| other.date == one.date))
    {
        Some((_, duplicate)) => Err(format!("{} is listed twice", format_date(duplicate))),
        None => Ok(entries),
    }
}

fn parse_entry(input: &str) -> Result<SpecialDay, String> {
    let invalid =
        || format!("{input:?} is not a date followed by a weekday; use 12-25 sunday or 2027-05-17 sunday");
    let (date_text, day) = input.split_once(char::is_whitespace).ok_or_else(invalid)?;
    let numbers: Option<Vec<i16>> = date_text.split('-').map(|part| part.parse().ok()).collect();
    let (year, month, day_of_month) = match numbers.as_deref() {
        Some([month, day]) => (EVERY_YEAR, *month, *day),
        Some([year @ 1970..=9999, month, day]) => (*year, *month, *day),
        _ => return Err(invalid()),
    };
    let days_in_month = match month {
        2 if year == EVERY_YEAR || (year % 4 == 0 && (year % 100 != 0 || year % 400 == 0)) => 29,
        2 => 28,
        4 | 6 | 9 | 11 => 30,
        1..=12 => 31,
        _ => 0,
    };
    let to_i8 = |number: i16| i8::try_from(number).map_err(|_| invalid());
    let code = parse_weekday(day).and_then(|day| u8::try_from(day + 1).ok()).ok_or_else(invalid)?;
    match (1..=days_in_month).contains(&day_of_month) {
        true => Ok(SpecialDay { group: 0, date: (year, to_i8(month)?, to_i8(day_of_month)?), code }),
        false => Err(format!("{date_text} is not a valid date")),
    }
}

fn format_date(entry: &SpecialDay) -> String {
    match entry.date {
        (EVERY_YEAR, month, day) => format!("{month:02}-{day:02}"),
        (year, month, day) => format!("{year}-{month:02}-{day:02}"),
    }
}

/// Formats a calendar in the syntax that [`parse_calendar`] accepts.
pub fn format_calendar(calendar: &[SpecialDay]) -> String {
    let entry = |entry: &SpecialDay| {
        let day = usize::from(entry.code).checked_sub(1).and_then(|day| DAYS.get(day)).unwrap_or(&"sunday");
        format!("{} {day}", format_date(entry))
    };
    calendar.iter().map(entry).collect::<Vec<_>>().join(", ")
}

/// Returns how the calendar treats the day that contains `local_s` (local Unix seconds).
pub fn day_at(calendar: &[SpecialDay], local_s: i64) -> DayKind {
    if calendar.is_empty() {
        return DayKind::Regular;
    }
    let (year, month, day) = civil_date(local_s.div_euclid(86_400));
    let to_i8 = |number: i64| i8::try_from(number).unwrap_or_default();
    classify_date(calendar, (i16::try_from(year).unwrap_or_default(), to_i8(month), to_i8(day)), 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// 2026-12-25, a Friday, 00:00.
    const CHRISTMAS: i64 = 20_812 * 86_400;

    #[test]
    fn treats_dates_as_another_weekday() {
        let days = parse_calendar("12-25 Sun, 2026-12-26 mon,").unwrap();
        assert_eq!(format_calendar(&days), "12-25 sunday, 2026-12-26 monday");
        assert_eq!(parse_calendar(&format_calendar(&days)).unwrap(), days);
        let on = |day: i64| day_at(&days, CHRISTMAS + day * 86_400);
        assert_eq!(
            [on(-1), on(0), on(1), on(365), on(366)],
            [
                DayKind::Regular,
                DayKind::AsWeekday(6),
                DayKind::AsWeekday(0),
                DayKind::AsWeekday(6),
                DayKind::Regular
            ]
        );
        assert_eq!(day_at(&days, CHRISTMAS - 1), DayKind::Regular);
        assert_eq!(parse_calendar(" "), Ok(Vec::new()));
        assert!(parse_calendar("02-29 sunday, 2028-02-29 sunday").is_ok());
    }

    #[test]
    fn rejects_invalid_calendar_with_reason() {
        for (input, why) in [
            ("12-25", "not a date followed by a weekday"),
            ("12-25 holiday", "not a date followed by a weekday"),
            ("25.12. sunday", "not a date followed by a weekday"),
            ("2027-02-29 sunday", "2027-02-29 is not a valid date"),
            ("13-01 sunday", "13-01 is not a valid date"),
            ("12-25 sunday, 12-25 monday", "12-25 is listed twice"),
        ] {
            assert!(parse_calendar(input).unwrap_err().contains(why), "{input}: {:?}", parse_calendar(input));
        }
        let many: String = (0..300).map(|n| format!("{}-01-01 sunday,", 2000 + n)).collect();
        assert!(parse_calendar(&many).unwrap_err().contains("too many dates (300); the maximum is 200"));
    }
}
