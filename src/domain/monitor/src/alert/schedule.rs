//! Active hours with several ranges: `09:00-14:00, 15:00-18:00`, or `mon-thu 09:00-18:00; fri 08:00-15:00`.

use super::parse::DAYS;
use super::{TimeRange, Window};
use crate::time::{format_time_of_day, parse_hours, parse_weekdays};

/// Maximum number of ranges on one day.
const MAX_RANGES: usize = 12;

/// The ranges from Monday to Sunday.
type Schedule = [Vec<TimeRange>; 7];

impl Window {
    /// Like [`Window::set_hours`], but also accepts a list of ranges. Weekdays before a range apply to it and to those
    /// that follow.
    ///
    /// # Errors
    /// If a weekday or a range is invalid, a range of a list passes midnight, or there are too many.
    pub fn set_schedule(&mut self, input: &str) -> Result<(), String> {
        if let Err(why) = self.set_hours(input) {
            if !input.contains(|c: char| c.is_ascii_digit()) {
                return Err(why);
            }
            (self.schedule, self.from, self.to) = (Some(parse(input)?), 0, 0);
        }
        // Use the simple form where it suffices, because that is how the formatted text is read.
        let formatted = self.format_hours();
        if parse_hours(&formatted).is_ok() { self.set_hours(&formatted) } else { Ok(()) }
    }
}

fn parse(input: &str) -> Result<Schedule, String> {
    let is_separator = |c: char| matches!(c, ',' | ';');
    let (mut schedule, mut days, mut rest) = (Schedule::default(), [true; 7], input.trim());
    while !rest.is_empty() {
        let start = rest.find(|c: char| c.is_ascii_digit());
        let missing = || format!("{rest:?} has no hours; write mon-thu 09:00-18:00; fri 08:00-15:00");
        let (weekdays, after) = rest.split_at(start.ok_or_else(missing)?);
        if weekdays.contains(|c: char| !is_separator(c) && !c.is_whitespace()) {
            days = parse_weekdays(weekdays)?;
        }
        let (hours, following) = after.split_once(is_separator).unwrap_or((after, ""));
        let range = match parse_hours(hours)? {
            (from, to) if from == to => TimeRange { from: 0, to: 0 },
            (from, to) if from < to || to == 0 => TimeRange { from, to },
            _ => {
                return Err(format!(
                    "{hours:?} passes midnight; in a list, end it at 24:00 and start another range at 00:00"
                ));
            }
        };
        for (ranges, _) in schedule.iter_mut().zip(days).filter(|(_, is_active)| *is_active) {
            ranges.push(range);
            ranges.sort_by_key(|range| (range.from, range.to));
            ranges.dedup();
            if ranges.len() > MAX_RANGES {
                return Err(format!("a day can have at most {MAX_RANGES} ranges of hours"));
            }
        }
        rest = following.trim_start();
    }
    Ok(schedule)
}

pub(super) fn format(schedule: &Schedule) -> String {
    let format_range = |range: &TimeRange| {
        let end = if range.to == 0 { "24:00".to_owned() } else { format_time_of_day(range.to) };
        format!("{}-{end}", format_time_of_day(range.from))
    };
    let days: Vec<(&str, &Vec<TimeRange>)> =
        DAYS.iter().filter_map(|day| day.get(..3)).zip(schedule).collect();
    let runs = days.chunk_by(|a, b| a.1 == b.1).filter_map(|run| {
        let ((first, ranges), (last, _)) = (run.first()?, run.last()?);
        let hours = ranges.iter().map(format_range).collect::<Vec<_>>().join(", ");
        match run.len() {
            _ if ranges.is_empty() => None,
            1 => Some(format!("{first} {hours}")),
            7 => Some(hours),
            _ => Some(format!("{first}-{last} {hours}")),
        }
    });
    runs.collect::<Vec<_>>().join("; ")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn window(hours: &str) -> Result<Window, String> {
        let mut window = Window::default();
        window.set_schedule(hours).map(|()| window)
    }

    #[test]
    fn schedules_round_trip() {
        for (input, formatted) in [
            ("", ""),
            ("22-6", "22:00-06:00"),
            ("15-18,9-14", "09:00-14:00, 15:00-18:00"),
            ("Mon to Thu 9-14, 15-18, fri 8-15;", "mon-thu 09:00-14:00, 15:00-18:00; fri 08:00-15:00"),
            ("sat, sun 0-24; fri 22-24", "fri 22:00-24:00; sat-sun 00:00-24:00"),
            ("daily 8-9, 8-9", "08:00-09:00"),
        ] {
            assert_eq!(window(input).unwrap().format_hours(), formatted);
            assert_eq!(window(input), window(formatted));
        }
        let many: Vec<String> = (0..13).map(|hour| format!("{hour}:00-{hour}:30")).collect();
        for (input, reason) in [
            ("8-12, 22-6", "passes midnight"),
            ("8-12; sun", "has no hours"),
            ("someday 8-12", "not a weekday"),
            ("8-25", "ends at 24:00"),
            (",", "not one range"),
            (&many.join(","), "at most 12"),
        ] {
            assert!(window(input).unwrap_err().contains(reason), "{input}");
        }
    }

    #[test]
    fn a_schedule_applies_only_on_the_active_days() {
        let mut window = window("thu 9-12, 15-18; fri 12-14").unwrap();
        // The Unix epoch was a Thursday.
        let open = |window: &Window| [10, 13, 16, 34, 37, 61].map(|hour| window.is_open_at(hour * 3600, &[]));
        assert_eq!(open(&window), [true, false, true, false, true, false]);
        window.set_days("fri").unwrap();
        assert_eq!(open(&window), [false, false, false, false, true, false]);
    }
}
