//! Rows of cards with large values.

use crate::flow::{Band, Flow};
use crate::shape::{Rect, Shape, stack};
use crate::text::Typesetter;
use crate::theme::{BLOCK_GAP, CONTENT_WIDTH, PANEL, SMALL, Style, text_colour};
use crate::{Metric, PdfError};

const MAX_CARDS_PER_ROW: usize = 5;
/// Fewer cards are not stretched across the page.
const MIN_CARDS_PER_ROW: usize = 3;
const GAP: f32 = 7.0;
const PADDING: f32 = 8.0;
const MAX_VALUE_SIZE: f32 = 15.0;
const MIN_VALUE_SIZE: f32 = 9.0;
const MAX_LINES: usize = 6;

pub(crate) fn lay_out(
    flow: &mut Flow,
    typesetter: &mut Typesetter,
    metrics: &[Metric],
) -> Result<(), PdfError> {
    let rows = metrics.len().div_ceil(MAX_CARDS_PER_ROW).max(1);
    let per_row = metrics.len().div_ceil(rows).max(MIN_CARDS_PER_ROW);
    let width = (CONTENT_WIDTH + GAP) / per_row as f32 - GAP;
    for (index, row) in metrics.chunks(per_row).enumerate() {
        let space_above = if index == 0 { BLOCK_GAP } else { GAP };
        flow.push(Band { space_above, ..cards(typesetter, row, width) })?;
    }
    Ok(())
}

fn cards(typesetter: &mut Typesetter, metrics: &[Metric], width: f32) -> Band {
    let text_width = width - 2.0 * PADDING;
    let left = |index: usize| index as f32 * (width + GAP);
    // The values share a size at which they fit on one line. Longer text wraps at the minimum size.
    let fitting_size = |metric: &Metric| {
        let smallest = Style::bold(MIN_VALUE_SIZE, SMALL.colour);
        let lines = typesetter.truncate(&metric.value, smallest, text_width, 2);
        (lines.len() == 1).then(|| MIN_VALUE_SIZE * text_width / lines[0].width.max(1.0))
    };
    let sizes: Vec<Option<f32>> = metrics.iter().map(fitting_size).collect();
    let shared_size = sizes.iter().flatten().copied().fold(MAX_VALUE_SIZE, f32::min);

    let labels: Vec<_> = metrics
        .iter()
        .map(|metric| typesetter.truncate(&metric.label, SMALL, text_width, MAX_LINES))
        .collect();
    let value_top = PADDING + labels.iter().map(Vec::len).max().unwrap_or(0) as f32 * SMALL.line_height();
    let mut texts = Vec::new();
    let mut bottom: f32 = 0.0;
    for (index, ((metric, label), size)) in metrics.iter().zip(labels).zip(sizes).enumerate() {
        let x = left(index) + PADDING;
        let size = if size.is_some() { shared_size } else { MIN_VALUE_SIZE };
        let style = Style::bold(size, text_colour(metric.tone));
        let value = typesetter.truncate(&metric.value, style, text_width, MAX_LINES);
        let detail = typesetter.truncate(&metric.detail, SMALL, text_width, MAX_LINES);
        stack(&mut texts, (x, PADDING - 1.0), label);
        bottom = bottom.max(stack(&mut texts, (x, value_top), value.into_iter().chain(detail)));
    }
    let height = bottom + PADDING - 1.0;
    let panels =
        (0..metrics.len()).map(|index| Shape::Rect(Rect::new(left(index), 0.0, width, height), PANEL));
    Band { shapes: panels.chain(texts).collect(), height, ..Band::default() }
}
