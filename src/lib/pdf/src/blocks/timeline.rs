//! Bars of coloured periods. The tones also differ in lightness or hatching, for greyscale printing.

use super::axis::{Scale, X_AXIS_HEIGHT, draw_x_axis};
use super::legend;
use crate::flow::{Band, Flow};
use crate::shape::{Pen, Rect, Shape};
use crate::text::Typesetter;
use crate::theme::{BLOCK_GAP, CONTENT_WIDTH, Colour, EDGE, LINE, WHITE};
use crate::{PdfError, Timeline, Tone};

const BAR_HEIGHT: f32 = 18.0;
/// Shorter periods are widened to remain visible.
const MIN_PERIOD_WIDTH: f32 = 1.0;
const HATCH_SPACING: f32 = 4.0;
/// Later tones cover earlier ones, so a widened period never hides an outage.
const PAINT_ORDER: [Tone; 6] = [Tone::Plain, Tone::Good, Tone::Muted, Tone::Info, Tone::Warning, Tone::Bad];

pub(crate) fn lay_out(
    flow: &mut Flow,
    typesetter: &mut Typesetter,
    timeline: &Timeline,
) -> Result<(), PdfError> {
    let scale = Scale::new(&timeline.x, timeline.periods.iter().flat_map(|period| [period.0, period.1]));
    let bar = Rect::new(0.0, 0.0, CONTENT_WIDTH, BAR_HEIGHT);
    let mut shapes = vec![Shape::frame(bar, WHITE, Pen::solid(LINE, 0.5))];
    for tone in PAINT_ORDER {
        for (left, right) in spans(timeline, &scale, tone) {
            paint(&mut shapes, Rect::new(left, 0.0, right - left, BAR_HEIGHT), tone);
        }
    }
    draw_x_axis(&mut shapes, bar, scale.ticks(typesetter, &timeline.x));
    let band = Band { shapes, height: BAR_HEIGHT + X_AXIS_HEIGHT, space_above: BLOCK_GAP, ..Band::default() };
    let labels = timeline.legend.iter().map(|(_, label)| label.as_str());
    legend::push_with_chart(flow, typesetter, band, labels, |shapes, index, key| {
        paint(shapes, key, timeline.legend[index].0);
    })
}

/// Returns the left and right edges of the periods of one tone, merged where they overlap.
fn spans(timeline: &Timeline, scale: &Scale, tone: Tone) -> Vec<(f32, f32)> {
    let edges = |&(start, end, _): &(f64, f64, Tone)| {
        // A period may be open-ended.
        let fraction = |value: f64| scale.fraction(value.clamp(f64::MIN, f64::MAX));
        let (start, end) = (fraction(start)?, fraction(end)?);
        let (left, right) = (start.max(0.0) as f32 * CONTENT_WIDTH, end.min(1.0) as f32 * CONTENT_WIDTH);
        let is_visible = left < right || (left == right && (0.0..=1.0).contains(&start) && end <= 1.0);
        let width = (right - left).max(MIN_PERIOD_WIDTH);
        let left = ((left + right - width) / 2.0).min(CONTENT_WIDTH - width).max(0.0);
        is_visible.then_some((left, left + width))
    };
    let mut spans: Vec<_> =
        timeline.periods.iter().filter(|period| period.2 == tone).filter_map(edges).collect();
    spans.sort_by(|a, b| a.0.total_cmp(&b.0));
    spans.dedup_by(|next, previous| {
        let overlaps = next.0 <= previous.1 + 0.01;
        if overlaps {
            previous.1 = previous.1.max(next.1);
        }
        overlaps
    });
    spans
}

fn paint(shapes: &mut Vec<Shape>, area: Rect, tone: Tone) {
    let colour = match tone {
        Tone::Plain => Colour(0xeaedf0),
        Tone::Good => Colour(0x9ad8ba),
        Tone::Warning => Colour(0xd08c0a),
        Tone::Bad => Colour(0xa81e29),
        Tone::Muted => LINE,
        Tone::Info => Colour(0x4a86c5),
    };
    shapes.push(Shape::Rect(area, colour));
    match tone {
        Tone::Muted => hatch(shapes, area, Pen::solid(EDGE, 0.5), (area.bottom(), area.y)),
        Tone::Info => hatch(shapes, area, Pen::solid(WHITE, 0.6), (area.y, area.bottom())),
        _ => {}
    }
}

/// Fills an area with diagonal lines that lead to the right, from one of its horizontal edges to the other.
fn hatch(shapes: &mut Vec<Shape>, area: Rect, pen: Pen, (from_y, to_y): (f32, f32)) {
    let mut start = area.x - area.height + HATCH_SPACING / 2.0;
    while start < area.right() {
        let point = |x: f32| (x, from_y + (to_y - from_y) * (x - start) / area.height);
        shapes.push(Shape::segment(
            point(start.max(area.x)),
            point(area.right().min(start + area.height)),
            pen,
        ));
        start += HATCH_SPACING;
    }
}
