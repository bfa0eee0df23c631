//! The availability of each host, URL and service, as a widget shows it.

use crate::availability::components::Component;
use crate::availability::input::{CalculationError, Input};
use crate::availability::summary::style;
use crate::availability::uptime;
use elpis_api::availability::is_low_coverage;
use elpis_availability::{Definition, Percent, Totals};
use elpis_monitor::format::natural_cmp;
use std::ops::Range;

const MAX_ROWS: usize = 200;
const SLICES: i64 = 30;

#[derive(Clone)]
pub struct UptimeRow {
    pub name: String,
    /// In percent; `None` = nothing was measured.
    pub availability: Option<f64>,
    /// `None` = there is no target, or too little data.
    pub is_met: Option<bool>,
    /// Whether much of the period was not measured.
    pub is_partial: bool,
    /// For each of the period's equal intervals: the name of a state, and the height of its bar in percent.
    pub slices: Vec<(&'static str, u8)>,
}

#[derive(Clone)]
pub struct Uptime {
    /// Worst first.
    pub rows: Vec<UptimeRow>,
    pub notes: Vec<String>,
}

pub fn summarize(
    input: &Input,
    components: &[Component],
    period: &Range<i64>,
    target: Option<f64>,
) -> Result<Uptime, CalculationError> {
    let definition = Definition::by_status(period.clone());
    let (report, timelines) =
        uptime::build(&definition, period.end, target.map(Percent::from_f64), input, components)?;
    let boundary = |index: i64| period.start + (period.end - period.start) * index / SLICES;
    let mut rows: Vec<UptimeRow> = Vec::new();
    for (row, timeline) in report.modules.into_iter().zip(&timelines.modules) {
        let slice = |index: i64| {
            let (_, class, height) =
                style(&Totals::sum(timeline.spans_in(&(boundary(index)..boundary(index + 1)))));
            (class, height)
        };
        let slices = (0..SLICES).map(slice).collect();
        // The row's coverage would ignore the time before its monitoring began.
        let known_s = row.metrics.up_s + row.metrics.down_s + row.metrics.downtime_s;
        rows.push(UptimeRow {
            name: row.name,
            availability: row.metrics.availability_percent,
            is_met: row.metrics.target_met,
            is_partial: is_low_coverage(Some(100.0 * known_s as f64 / (period.end - period.start) as f64)),
            slices,
        });
    }
    rows.sort_by(|a, b| {
        let [first, second] =
            [a, b].map(|row| ((row.is_met != Some(false), row.is_met), row.availability.unwrap_or(0.0)));
        first.0.cmp(&second.0).then(first.1.total_cmp(&second.1)).then_with(|| natural_cmp(&a.name, &b.name))
    });
    let (met, total) = (rows.iter().filter(|row| row.is_met == Some(true)).count(), rows.len());
    let notes = [
        target.map(|target| {
            format!("{met} of {total} met the {}% target.", elpis_i18n::decimal(target.to_string()))
        }),
        rows.iter()
            .take(MAX_ROWS)
            .any(|row| row.is_partial)
            .then(|| "* Measured for only part of the time range.".to_owned()),
        (total > MAX_ROWS).then(|| format!("Showing the worst {MAX_ROWS} of {total}.")),
        (total < components.len())
            .then(|| format!("Not monitored in this time range: {}.", components.len() - total)),
    ];
    rows.truncate(MAX_ROWS);
    Ok(Uptime { rows, notes: notes.into_iter().flatten().collect() })
}
