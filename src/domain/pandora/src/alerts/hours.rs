//! Translates the active hours of a template, by way of a flag for each minute of the week.

use crate::{Context, Item, Row};
use elpis_monitor::alert::{TimeRange, Window};
use elpis_monitor::time::{offset_at, parse_time_of_day, zone_name};
use serde_json::Value;

pub(super) const WEEKDAYS: [&str; 7] =
    ["monday", "tuesday", "wednesday", "thursday", "friday", "saturday", "sunday"];
const DAY_MIN: usize = 1440;

/// Returns the window in the cluster's time zone; `None` = the template is never active.
pub(super) fn translate(context: Context<'_>, template: &Row, item: &mut Item) -> Option<Window> {
    let shift_at = |at: i64| (offset_at(context.zone, at) - offset_at(context.source_zone, at)) / 60;
    // The standard offsets give the same result in every season.
    let year = || (0..366).map(|day| context.now + day * 86_400);
    let standard = |zone| year().map(|at| offset_at(zone, at)).min().unwrap_or(0);
    let shift_min = (standard(context.zone) - standard(context.source_zone)) / 60;
    let week = active_minutes(template);
    if week.as_ref().is_some_and(|week| !week.contains(&true)) {
        return None;
    }
    let window = week.map(|week| to_window(week, shift_min));
    let Some(window) = window.filter(|window| Window::default().set_schedule(&window.format_hours()).is_ok())
    else {
        item.differs("It is always active, because its schedule is invalid or has too many ranges. Set its active hours.");
        return Some(Window::default());
    };
    let (from, to) = (zone_name(context.source_zone), zone_name(context.zone));
    if window != Window::default() && shift_min != 0 {
        item.differs(format!(
            "Its active hours were converted from {from} to {to}, the cluster's time zone."
        ));
    }
    if window != Window::default() && year().any(|at| shift_at(at) != shift_min) {
        item.differs(format!("Its active hours are off for part of the year, because {from} and {to} differ in daylight saving time."));
    }
    let is_daily = window.days == [true; 7]
        && window.schedule.as_ref().is_none_or(|days| days.iter().all(|day| *day == days[0]));
    if !is_daily && super::holidays::has_foreign(context, template) {
        item.differs(
            "It now observes special days that its template did not, because holidays apply to every rule.",
        );
    }
    Some(window)
}

/// Returns the minutes from Monday on; `None` = a time is invalid.
fn active_minutes(template: &Row) -> Option<Vec<bool>> {
    let second = |time: &str| if time.is_empty() { Some(0) } else { parse_time_of_day(time).ok() };
    let schedule: Value = match template.text("schedule").trim() {
        "" => Value::Null,
        json => serde_json::from_str(json).ok()?,
    };
    let mut week = vec![false; 7 * DAY_MIN];
    for (day, name) in week.chunks_mut(DAY_MIN).zip(WEEKDAYS) {
        let mut ranges = Vec::new();
        for slot in schedule[name].as_array().into_iter().flatten() {
            ranges.push((second(slot["start"].as_str()?)?, second(slot["end"].as_str()?)?));
        }
        if schedule.is_null() {
            ranges.push((second(template.raw("time_from"))?, second(template.raw("time_to"))?));
        }
        for (from, to) in ranges.into_iter().filter(|_| template.flag(name)) {
            let (start, end) = (from as usize / 60, (to as usize).div_ceil(60));
            if from < to {
                day[start..end].fill(true);
            } else {
                // The hours after midnight belong to their own weekday. Equal times cover the whole day.
                day[start..].fill(true);
                day[..end].fill(true);
            }
        }
    }
    Some(week)
}

/// Returns the simplest window for the minutes, moved by `shift_min`.
fn to_window(mut week: Vec<bool>, shift_min: i64) -> Window {
    week.rotate_right(shift_min.rem_euclid(7 * DAY_MIN as i64) as usize);
    let mut schedule: [Vec<TimeRange>; 7] = Default::default();
    for (ranges, day) in schedule.iter_mut().zip(week.chunks(DAY_MIN)) {
        let mut from = 0;
        for run in day.chunk_by(bool::eq) {
            let to = from + run.len() as u32 * 60;
            ranges.extend(run[0].then_some(TimeRange { from, to: to % 86_400 }));
            from = to;
        }
    }
    let days = schedule.each_ref().map(|ranges| !ranges.is_empty());
    let mut distinct: Vec<&[TimeRange]> =
        schedule.iter().map(Vec::as_slice).filter(|day| !day.is_empty()).collect();
    distinct.dedup();
    match distinct[..] {
        [&[TimeRange { from, to }]] => Window { days, from, to, schedule: None },
        [&[TimeRange { from: 0, to }, TimeRange { from, to: 0 }]] if days == [true; 7] => {
            Window { days, from, to, schedule: None }
        }
        _ => Window { schedule: Some(schedule.clone()), ..Window::default() },
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::alerts::test_row;

    #[test]
    fn hours_keep_their_moments() {
        for (days, from, to, shift_min, expected) in [
            (7, "12:00:00", "12:00:00", 90, ("", "")),
            (7, "22:00:00", "06:00:00", 0, ("", "22:00-06:00")),
            (7, "00:00:00", "23:59:59", 0, ("", "")),
            (2, "09:00:00", "17:00:00", -60, ("mon tue", "08:00-16:00")),
            (2, "22:00:00", "06:00:00", 0, ("", "mon-tue 00:00-06:00, 22:00-24:00")),
            (1, "00:00:00", "00:00:00", -60, ("", "mon 00:00-23:00; sun 23:00-24:00")),
        ] {
            let mut cells = vec![("time_from", from), ("time_to", to)];
            cells.extend(WEEKDAYS.iter().take(days).map(|day| (*day, "1")));
            let window = to_window(active_minutes(&test_row(&cells)).unwrap(), shift_min);
            assert_eq!((window.format_days().as_str(), window.format_hours().as_str()), expected);
        }
        for schedule in ["{", r#"{"monday":[{"start":"25:00:00","end":"26:00:00"}]}"#] {
            assert_eq!(active_minutes(&test_row(&[("schedule", schedule)])), None);
        }
    }
}
