//! PURE: The shape and the statistics of one module's line.

use elpis_api::reports::ReportSeries;
use elpis_i18n::{tr, tr_in};
use elpis_monitor::format::{ellipsize, format_quantity, format_seconds};
use elpis_monitor::graph::Point;
use elpis_monitor::{Module, ModuleId};
use elpis_reports::graphs::axis::AxisUnit;
use elpis_reports::graphs::series::Series;
use elpis_reports::labels::module_label;

/// The assumed interval of a module that has its agent's, unless its samples are closer together.
const USUAL_INTERVAL_S: i64 = 300;

pub(in crate::graphs) struct Line {
    /// The module to which the legend links.
    pub(super) module: Option<ModuleId>,
    pub(in crate::graphs) series: Series,
    pub(super) unit: AxisUnit,
    pub(super) label: String,
    /// The module's current state, if that explains why the line ends.
    pub(super) remark: &'static str,
    /// The CSS class that gives the line its colour and pattern.
    pub(super) class: String,
    /// Whether up may be a problem, or down may be none.
    pub(super) has_own_thresholds: bool,
    interval_s: i64,
}

impl Line {
    pub(in crate::graphs) fn new(module: &Module, series: Series, label: String, class: String) -> Line {
        let mut durations: Vec<i64> = series.points.iter().map(|point| point.to - point.from).collect();
        durations.sort_unstable();
        let interval_s = match module.interval_s {
            0 => durations.get(durations.len() / 2).map_or(0, |median| USUAL_INTERVAL_S.min(*median)),
            own => i64::from(own),
        };
        let has_own_thresholds =
            [&module.warning, &module.critical].iter().any(|one| one.inverse || one.min != one.max);
        Line {
            has_own_thresholds,
            module: Some(module.id),
            series,
            unit: AxisUnit::of(module),
            label,
            remark: "",
            class,
            interval_s,
        }
    }

    pub(super) fn of_report(series: &ReportSeries, unit: AxisUnit, class: String) -> Line {
        let points = series.points.iter().map(|p| Point {
            from: p.from,
            to: p.to,
            min: p.min,
            mean: p.average,
            max: p.max,
        });
        Line {
            module: None,
            series: Series { points: points.collect(), last: None },
            unit,
            label: module_label(&series.module, &series.agent),
            remark: "",
            class,
            // A report does not say which state is the healthy one.
            has_own_thresholds: true,
            interval_s: 1,
        }
    }

    /// Returns the vertices of each uninterrupted part of the line, in strictly ascending order of time.
    ///
    /// Unchanged values are not stored, so a value is held until one interval before the next.
    pub(super) fn runs(&self) -> Vec<Vec<(i64, Point)>> {
        let connect = |run: &[Point]| {
            let mut vertices = Vec::from_iter(run.first().map(|first| (first.from, *first)));
            for point in run {
                let times = match point.min == point.max {
                    _ if self.unit == AxisUnit::Boolean => [point.from, point.from.max(point.to - 1)],
                    true if point.to - point.from > self.interval_s * 3 / 2 => {
                        [point.from, point.to - self.interval_s.max(1)]
                    }
                    true => [point.from; 2],
                    false => [point.from.midpoint(point.to); 2],
                };
                vertices.extend(times.map(|at| (at, *point)));
            }
            vertices.extend(run.last().map(|last| (last.to, *last)));
            // Of the values within one second, the last one remains.
            Vec::from_iter(vertices.chunk_by(|a, b| a.0 == b.0).filter_map(|same| same.last().copied()))
        };
        let mut runs: Vec<_> = self.series.points.chunk_by(|a, b| a.to >= b.from).map(connect).collect();
        if let (Some((_, end)), Some(last)) =
            (runs.last_mut().and_then(|run| run.last_mut()), self.series.last)
        {
            (end.min, end.mean, end.max) = (last, last, last);
        }
        runs
    }

    /// Returns the height of a point. Whether a failure occurred matters more than how long it lasted.
    pub(super) fn value(&self, point: &Point) -> f64 {
        match self.unit {
            AxisUnit::Boolean => f64::from(u8::from(point.min != 0.0)),
            AxisUnit::Number(_) => point.mean,
        }
    }

    /// Describes a point for the tooltip.
    pub(super) fn describe(&self, point: &Point, with_extremes: bool) -> String {
        match &self.unit {
            AxisUnit::Boolean if point.min != 0.0 => tr_in("value", "up").to_owned(),
            AxisUnit::Boolean if point.max != 0.0 => tr("down at times").to_owned(),
            AxisUnit::Boolean => tr_in("value", "down").to_owned(),
            AxisUnit::Number(unit) if with_extremes && point.min != point.max => {
                let [mean, min, max] = [point.mean, point.min, point.max].map(|value| quantity(value, unit));
                tr!("{mean} ({min} to {max})")
            }
            AxisUnit::Number(unit) => quantity(point.mean, unit),
        }
    }

    /// Returns the names and values that sum up the time range. The average is weighted by time, and omits gaps.
    pub(super) fn statistics(&self, only_extremes: bool) -> Vec<(&'static str, String)> {
        let points = &self.series.points;
        let Some((min, max)) =
            points.iter().map(|p| (p.min, p.max)).reduce(|a, b| (a.0.min(b.0), a.1.max(b.1)))
        else {
            return vec![("", tr("no data").to_owned())];
        };
        let seconds = |point: &Point| (point.to - point.from).max(1) as f64;
        let total_s: f64 = points.iter().map(seconds).sum();
        match &self.unit {
            AxisUnit::Boolean if only_extremes => Vec::new(),
            AxisUnit::Boolean => {
                let failed = points.iter().filter(|point| point.min == 0.0);
                let down_s: f64 =
                    failed.map(|point| seconds(point) * (1.0 - point.mean / point.max.max(1.0))).sum();
                let times = [(tr_in("value", "up"), total_s - down_s), (tr_in("value", "down"), down_s)];
                times.map(|(name, time_s)| (name, format_seconds(time_s.round() as i64))).to_vec()
            }
            AxisUnit::Number(unit) => {
                let mean: f64 = points.iter().map(|point| point.mean * (seconds(point) / total_s)).sum();
                let [min_name, mean_name, max_name] = statistic_names();
                let mean = (!only_extremes).then_some((mean_name, mean.max(min).min(max)));
                let values = [Some((min_name, min)), mean, Some((max_name, max))].into_iter().flatten();
                values.map(|(name, value)| (name, quantity(value, unit))).collect()
            }
        }
    }
}

pub(super) fn statistic_names() -> [&'static str; 3] {
    [tr_in("statistic", "min"), tr_in("statistic", "avg"), tr_in("statistic", "max")]
}

fn quantity(value: f64, unit: &str) -> String {
    format_quantity(value, &ellipsize(unit, 20))
}
