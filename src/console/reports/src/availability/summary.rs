//! The main metrics of a period, and the bars of its chart.

use crate::availability::input::{CalculationError, Input};
use crate::availability::report::{format_coverage, ignored_note, is_low_coverage};
use elpis_availability::{Combination, Definition, Percent, Totals};
use std::ops::Range;

pub const SLICES: i64 = 60;

type Style = (&'static str, &'static str, u8);

pub const UP: Style = ("Up", "normal", 60);

/// The label, the CSS class and the height in percent of each kind of slice.
pub const DOWN: Style = ("Outage", "critical", 100);

pub const UNKNOWN: Style = ("Mostly unknown", "unknown", 30);

pub const EXCLUDED: Style = ("Excluded", "held", 10);

pub fn style(totals: &Totals) -> Style {
    match totals {
        Totals { down_s: 1.., .. } => DOWN,
        _ if totals.unknown_s + totals.monitoring_outage_s > totals.up_s => UNKNOWN,
        Totals { up_s: 1.., .. } => UP,
        _ => EXCLUDED,
    }
}

/// The main metrics of an availability report with its default settings.
#[derive(Clone, Debug)]
pub struct AvailabilitySummary {
    /// In percent; `None` = nothing was measured.
    pub availability: Option<f64>,
    /// The formatted share of the time that was measured.
    pub coverage: String,
    pub is_low_coverage: bool,
    /// Describes the modules that were left out.
    pub note: Option<String>,
    /// For each of the period's equal intervals: the name of a state, and the height of its bar in percent.
    pub slices: Vec<(&'static str, u8)>,
    totals: Totals,
}

impl AvailabilitySummary {
    /// Returns whether too much time has no data to say that a target, in percent, was met.
    pub fn is_inconclusive(&self, target: f64) -> bool {
        self.totals.meets(Percent::from_f64(target), 0).is_none()
    }
}

pub fn summarize(input: &Input, period: &Range<i64>) -> Result<AvailabilitySummary, CalculationError> {
    let is_one_agent =
        input.selected.modules.windows(2).all(|pair| pair[0].module.agent == pair[1].module.agent);
    let combination = if is_one_agent { Combination::All } else { Combination::Average };
    let result = input.calculate(&Definition { combination, ..Definition::by_status(period.clone()) })?;
    let totals = result.totals(period);
    let coverage = totals.coverage().map(Percent::to_f64);
    let boundary = |index: i64| period.start + (period.end - period.start) * index / SLICES;
    let slice = |index| {
        let (_, class, height) = style(&result.totals(&(boundary(index)..boundary(index + 1))));
        (class, height)
    };
    Ok(AvailabilitySummary {
        availability: totals.availability().map(Percent::to_f64),
        coverage: format_coverage(coverage),
        is_low_coverage: is_low_coverage(coverage),
        note: ignored_note(result.ignored),
        slices: (0..SLICES).map(slice).collect(),
        totals,
    })
}
