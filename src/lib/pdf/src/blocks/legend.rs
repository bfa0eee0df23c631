//! The legend below a chart.

use crate::PdfError;
use crate::flow::{Band, Flow};
use crate::shape::{Rect, Shape, stack};
use crate::text::Typesetter;
use crate::theme::{CONTENT_WIDTH, LEGEND};

const KEY_WIDTH: f32 = 16.0;
const KEY_GAP: f32 = 5.0;
const ENTRY_GAP: f32 = 14.0;
const MAX_LABEL_LINES: usize = 3;

/// Adds a chart and its legend, which wraps into rows. `draw_key` draws the symbol for a label's index.
pub(super) fn push_with_chart<'a>(
    flow: &mut Flow,
    typesetter: &mut Typesetter,
    chart: Band,
    labels: impl Iterator<Item = &'a str>,
    draw_key: impl Fn(&mut Vec<Shape>, usize, Rect),
) -> Result<(), PdfError> {
    let mut band = chart;
    let mut x = f32::INFINITY;
    for (index, label) in labels.enumerate() {
        let lines = typesetter.truncate(label, LEGEND, CONTENT_WIDTH - KEY_WIDTH - KEY_GAP, MAX_LABEL_LINES);
        let Some(text_width) = lines.iter().map(|line| line.width).reduce(f32::max) else { continue };
        let width = KEY_WIDTH + KEY_GAP + text_width;
        if x + width > CONTENT_WIDTH {
            flow.push(Band { keep_with_next: true, ..band })?;
            band = Band { space_above: 3.0, ..Band::default() };
            x = 0.0;
        }
        draw_key(&mut band.shapes, index, Rect::new(x, 1.25, KEY_WIDTH, LEGEND.line_height() - 2.5));
        band.height = band.height.max(stack(&mut band.shapes, (x + KEY_WIDTH + KEY_GAP, 0.0), lines));
        x += width + ENTRY_GAP;
    }
    flow.push(band)
}
