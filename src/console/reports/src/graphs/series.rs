//! PURE: The series of a chart, without the values that were not measured.

use elpis_monitor::graph::Point;
use elpis_monitor::{Module, Threshold, ValueKind};
use elpis_store::{ModuleHistory, ModuleRow};

/// One series of a chart: a module's values, possibly from another period for comparison.
#[derive(Default)]
pub struct Series {
    /// The values. Where a point does not begin at the end of the previous one, the line has a gap.
    pub points: Vec<Point>,
    /// The value at the end of the time range.
    pub last: Option<f64>,
}

impl Series {
    pub fn new(module: &Module, history: &ModuleHistory) -> Series {
        let all = history.graph.points();
        let points = if module.is_text() { all.to_vec() } else { measured_points(all, &history.unknown) };
        let reaches_end = points.last().map(|point| point.to) == all.last().map(|point| point.to);
        let last = history.graph.last.filter(|_| reaches_end);
        Series { points, last }
    }

    /// Like [`Series::new`], but the series of a disabled module ends at its last sample.
    pub fn of_row(row: &ModuleRow, history: &ModuleHistory) -> Series {
        let mut series = Series::new(&row.module, history);
        if row.module.disabled {
            let end = row.state.utimestamp.saturating_add(1);
            series.points.retain(|point| point.from < end);
            for point in &mut series.points {
                point.to = point.to.min(end);
            }
            series.last = None;
        }
        series
    }
}

/// Removes the values that were merely carried into `unknown` periods. Samples that arrived late remain.
fn measured_points(points: &[Point], unknown: &[(i64, i64)]) -> Vec<Point> {
    let mut measured = Vec::new();
    for (index, point) in points.iter().enumerate() {
        let previous = points[..index].last();
        let is_unchanged =
            previous.is_some_and(|previous| (previous.min..=previous.max).contains(&point.mean));
        let later = &unknown[unknown.partition_point(|(_, end)| *end <= point.from)..];
        let mut from = point.from;
        for &(begin, end) in later.iter().take_while(|(begin, _)| *begin < point.to) {
            if point.min == point.max && (point.from <= begin || is_unchanged) {
                measured.extend((from < begin).then_some(Point { from, to: begin, ..*point }));
                from = end;
            } else if point.min != point.max && begin <= point.from && end <= point.to {
                // This bucket has the carried value until the period ends.
                from = end;
            }
        }
        if from == point.from {
            measured.push(*point);
        } else if from < point.to {
            measured.push(remainder(point, from, previous));
        }
    }
    measured
}

/// Returns the part of a bucket that starts at `from`, without the value that was carried until then.
fn remainder(bucket: &Point, from: i64, previous: Option<&Point>) -> Point {
    let Some(carried) = previous.filter(|point| point.min == point.max).map(|point| point.mean) else {
        return Point { from, ..*bucket };
    };
    let Point { to, min, mean, max, .. } = *bucket;
    let ratio = (from - bucket.from) as f64 / (to - from) as f64;
    let mean = (mean + (mean - carried) * ratio).max(min).min(max);
    // The carried value may have been measured again, unless the average is at the other extreme.
    let is_at = |extreme: f64| (mean - extreme).abs() <= (max - min) * 1e-9;
    match [(min, max), (max, min)].into_iter().find(|(one, other)| *one == carried && is_at(*other)) {
        Some((_, only)) => Point { from, to, min: only, mean: only, max: only },
        None => Point { from, to, min, mean, max },
    }
}

/// Returns the time of a numeric module's first value if there is none to carry into the range that starts at `from`.
pub fn first_value_at(module: &Module, history: &ModuleHistory, from: i64) -> Option<i64> {
    let first = history.graph.points().first()?.from;
    (first > from && !module.is_text() && !history.history_unavailable).then_some(first)
}

/// Returns the value range to shade for one of a module's thresholds; `None` if the threshold is off or is not a single
/// absolute range.
pub fn threshold_range(module: &Module, threshold: &Threshold) -> Option<(f64, f64)> {
    let is_numeric = !matches!(module.module_type.kind(), ValueKind::Text | ValueKind::Boolean);
    if !is_numeric || threshold.percentage || threshold.min == threshold.max {
        return None;
    }
    match (threshold.inverse, threshold.max > threshold.min) {
        (false, true) => Some((threshold.entered_min(), threshold.max)),
        (false, false) => Some((threshold.entered_min(), f64::INFINITY)),
        (true, false) => Some((f64::NEG_INFINITY, threshold.entered_min())),
        (true, true) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_value_before_a_gap_does_not_count_after_it() {
        let point = |from, to, [min, mean, max]: [f64; 3]| Point { from, to, min, mean, max };
        for (carried, bucket, expected) in [
            (90.0, [10.0, 70.0, 90.0], [10.0; 3]),
            (90.0, [10.0, 72.5, 90.0], [10.0, 20.0, 90.0]),
            (0.0, [0.0, 0.25, 1.0], [1.0; 3]),
            (1.0, [0.0, 0.875, 1.0], [0.0, 0.5, 1.0]),
        ] {
            let points = [point(0, 100, [carried; 3]), point(100, 200, bucket)];
            assert_eq!(measured_points(&points, &[(50, 175)])[1], point(175, 200, expected));
        }
    }

    #[test]
    fn unknown_periods_interrupt_carried_values_but_not_late_samples() {
        let flat = |(from, to, value)| Point { from, to, min: value, mean: value, max: value };
        let points = [(0, 20, 5.0), (20, 30, 5.0), (30, 35, 9.0), (35, 90, 7.0)].map(flat);
        let measured = measured_points(&points, &[(10, 40), (50, 60)]);
        assert_eq!(measured, [(0, 10, 5.0), (30, 35, 9.0), (35, 50, 7.0), (60, 90, 7.0)].map(flat));
        assert_eq!(measured_points(&points, &[]), points);
    }
}
