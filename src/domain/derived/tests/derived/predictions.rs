//! Trends and weekly patterns.

use crate::{predict, prediction};
use elpis_derived::NEVER_DAYS;

const NOW: i64 = 1_800_000_000;
const DAY: i64 = 86_400;

/// Returns the samples that a module with an interval of an hour stores: changes, and one a day.
fn stored(days: i64, value: impl Fn(i64) -> f64) -> Vec<(i64, f64)> {
    let mut samples: Vec<(i64, f64)> = Vec::new();
    for hour in -days * 24..0 {
        let (at, value) = (NOW + hour * 3600, value(hour));
        if samples.last().is_none_or(|last| last.1 != value || at - last.0 > DAY) {
            samples.push((at, value));
        }
    }
    samples
}

#[test]
fn time_to_a_limit_handles_compression_direction_and_missing_data() {
    let rising = stored(7, |hour| (70.0 + hour as f64 / 2.4).round());
    // The line is at 95, but the disk has just been cleaned up.
    let cleaned_up = stored(7, |hour| if hour == -1 { 20.0 } else { 97.0 + hour as f64 / 2.4 });
    let falling = stored(7, |hour| 95.0 - hour as f64 / 24.0);
    for (limit, direction, samples, days, note) in [
        ("100", "up", &rising, Some(3.0), "Full in "),
        ("100", "up", &cleaned_up, Some(8.3), "Full in 8 d "),
        ("60", "up", &rising, Some(0.0), "Has reached 60 %"),
        ("10", "down", &rising, Some(NEVER_DAYS), "Not expected to reach 10 %"),
        ("90", "down", &falling, Some(5.0), "Reaches 90 % in "),
        ("100", "up", &stored(7, |_| 33.3), Some(NEVER_DAYS), "Not expected"),
        ("100", "up", &rising[rising.len() - 4..].to_vec(), None, "too little data"),
        ("100", "up", &vec![(NOW - 6 * DAY, 1.0), (NOW - 60, 50.0)], None, "too little data"),
        ("100", "up", &Vec::new(), None, "the source has 0 that"),
    ] {
        let result = predict(prediction(&[("limit", limit), ("direction", direction)]), 3600, NOW, samples);
        assert_eq!(result.value.map(|days| (days * 10.0).round() / 10.0), days, "{result:?}");
        assert!(result.note.contains(note), "{result:?}");
        if let Some(days) = result.value.filter(|_| note.contains(" in ")) {
            let shown = elpis_monitor::format::format_quantity((days * 1e5).round() / 1e5, "days");
            assert!(elpis_monitor::format::repeats_value(&result.note, &shown), "{result:?}");
        }
    }
}

#[test]
fn the_weekly_pattern_needs_three_weeks_and_follows_the_wall_clock() {
    let weekly = prediction(&[("method", "weekly")]);
    // The four previous weeks have 12, 8, 12 and 8 at this time.
    let load = |hour: i64| match (hour - 84) / 168 % 2 {
        _ if hour == -1 => 16.0,
        0 => 8.0,
        _ => 12.0,
    };
    assert_eq!(predict(weekly, 3600, NOW, &stored(30, load)).value, Some(3.0));
    assert!(predict(weekly, 3600, NOW, &stored(20, load)).note.contains("has them in 2"));

    let zone = jiff::tz::TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").unwrap();
    let now: jiff::Timestamp = "2027-03-29T07:00:00Z".parse().unwrap();
    let (from, to) = weekly.ranges(now.as_second(), &zone)[0];
    assert_eq!(now.as_second() - (from + to) / 2, 7 * DAY - 3600);
}

#[test]
fn the_time_of_lost_samples_does_not_flatten_a_trend() {
    let mut samples = stored(3, |hour| 90.0 + hour as f64 / 2.4);
    samples.retain(|(at, _)| !(NOW - DAY..NOW - 3600).contains(at));
    samples.insert(samples.len() - 1, (NOW - DAY, f64::NAN));
    let result = predict(prediction(&[("limit", "100")]), 3600, NOW, &samples);
    assert!(result.value.is_some_and(|days| (days - 1.0).abs() < 1e-6), "{result:?}");
}
