//! Scales and tick labels of charts.

use crate::Axis;
use crate::shape::{Pen, Rect, Shape};
use crate::text::{Line, Typesetter};
use crate::theme::{CONTENT_WIDTH, EDGE, TICK};

const MAX_TICKS: usize = 100;
const MAX_LABEL_WIDTH: f32 = 120.0;
const TICK_LENGTH: f32 = 3.0;
/// The height of the tick marks and labels below a chart.
pub(super) const X_AXIS_HEIGHT: f32 = 15.0;

/// Maps values to fractions of an axis: 0 at its minimum, and 1 at its maximum.
pub(super) struct Scale {
    min: f64,
    max: f64,
}

impl Scale {
    /// Uses the range of the axis, or that of the values if the axis has none.
    pub(super) fn new(axis: &Axis, values: impl Iterator<Item = f64>) -> Self {
        if axis.min.is_finite() && axis.max.is_finite() && axis.min < axis.max {
            return Self { min: axis.min, max: axis.max };
        }
        let values = values.chain(axis.ticks.iter().map(|tick| tick.0)).filter(|value| value.is_finite());
        let (min, max) =
            values.fold((f64::MAX, f64::MIN), |(min, max), value| (min.min(value), max.max(value)));
        Self { min, max }
    }

    /// Returns a finite fraction, or `None` if the value is not finite. A single value is in the middle of its axis.
    pub(super) fn fraction(&self, value: f64) -> Option<f64> {
        // Halving first keeps the differences finite.
        let range = self.max / 2.0 - self.min / 2.0;
        let fraction = if range > 0.0 { (value / 2.0 - self.min / 2.0) / range } else { 0.5 };
        value.is_finite().then_some(fraction.clamp(-1e6, 1e6))
    }

    /// Returns the fractions and labels of the ticks within the range, in ascending order.
    pub(super) fn ticks(&self, typesetter: &mut Typesetter, axis: &Axis) -> Vec<(f32, Line)> {
        let mut ticks: Vec<(f32, &str)> = axis
            .ticks
            .iter()
            .filter_map(|(value, label)| Some((self.fraction(*value)? as f32, label.as_str())))
            .filter(|(fraction, _)| (-1e-6..=1.0 + 1e-6).contains(fraction))
            .collect();
        ticks.sort_by(|a, b| a.0.total_cmp(&b.0));
        ticks.dedup_by_key(|tick| tick.0);
        let step = ticks.len().div_ceil(MAX_TICKS).max(1);
        let ticks = ticks.into_iter().step_by(step);
        ticks.map(|(fraction, label)| (fraction, typesetter.label(label, TICK, MAX_LABEL_WIDTH))).collect()
    }
}

/// Returns the smallest n for which every nth label can be shown without overlap. Each label is given as its start and
/// end along the axis.
pub(super) fn label_step(labels: &[(f32, f32)]) -> usize {
    let fits = |step: &usize| {
        let shown = || labels.iter().step_by(*step);
        shown().zip(shown().skip(1)).all(|(first, second)| first.1 <= second.0)
    };
    (1..labels.len()).find(fits).unwrap_or(labels.len().max(1))
}

/// Draws tick marks and labels below the plot area. Returns the x coordinates of the labelled ticks.
pub(super) fn draw_x_axis(shapes: &mut Vec<Shape>, plot: Rect, ticks: Vec<(f32, Line)>) -> Vec<f32> {
    let position = |fraction: f32| plot.x + fraction * plot.width;
    let label_left = |fraction: f32, label: &Line| {
        (position(fraction) - label.width / 2.0).min(CONTENT_WIDTH - label.width).max(0.0)
    };
    let extents = ticks.iter().map(|(fraction, label)| {
        let left = label_left(*fraction, label);
        (left, left + label.width + 7.0)
    });
    let step = label_step(&extents.collect::<Vec<_>>());
    let mut positions = Vec::new();
    for (fraction, label) in ticks.into_iter().step_by(step) {
        let (x, y) = (position(fraction), plot.bottom());
        shapes.push(Shape::segment((x, y), (x, y + TICK_LENGTH), Pen::solid(EDGE, 0.5)));
        shapes.push(Shape::Text((label_left(fraction, &label), y + TICK_LENGTH + 1.0), label));
        positions.push(x);
    }
    positions
}
