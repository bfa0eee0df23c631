//! Line charts. Each series has its own marker as well as its own colour, for greyscale printing.

use super::axis::{Scale, X_AXIS_HEIGHT, draw_x_axis, label_step};
use super::legend;
use super::polyline::{Position, clip, simplify};
use crate::flow::{Band, Flow};
use crate::shape::{Pen, Point, Rect, Shape};
use crate::text::{Line, Typesetter};
use crate::theme::{ACCENT, BLOCK_GAP, CONTENT_WIDTH, Colour, EDGE, LINE, SUBTITLE, TICK, WHITE};
use crate::{LineChart, PdfError, Series};
use elpis_i18n::tr;
use std::f32::consts::TAU;

const PLOT_HEIGHT: f32 = 150.0;
/// Leaves space for the upper half of the highest label.
const PLOT_TOP: f32 = 5.0;
const MARKER_SPACING: f32 = 70.0;
/// A shorter line could be overlooked, so it is drawn as a marker.
const MIN_LINE_LENGTH: f32 = 1.5;
const GRID: Pen = Pen::solid(LINE, 0.4);
const COLOURS: [Colour; 8] = [
    ACCENT,
    Colour(0xd06a10),
    Colour(0x14704a),
    Colour(0x8a5fc2),
    Colour(0xbb2430),
    Colour(0x1597a8),
    Colour(0x855800),
    Colour(0x3a4550),
];
/// Each dash pattern is used with all colours before the next one.
const DASHES: [&[f32]; 4] = [&[], &[4.0, 1.5], &[1.0, 1.2], &[5.0, 1.2, 1.0, 1.2]];

pub(crate) fn lay_out(
    flow: &mut Flow,
    typesetter: &mut Typesetter,
    chart: &LineChart,
) -> Result<(), PdfError> {
    let points = || chart.series.iter().flat_map(|series| series.runs.iter().flatten());
    let x_scale = Scale::new(&chart.x, points().map(|point| point.0));
    let y_scale = Scale::new(&chart.y, points().map(|point| point.1));
    let y_ticks = y_scale.ticks(typesetter, &chart.y);
    let left = y_ticks.iter().map(|(_, label)| label.width + 5.0).fold(0.0, f32::max);
    let plot = Rect::new(left, PLOT_TOP, CONTENT_WIDTH - left, PLOT_HEIGHT);

    let mut shapes = Vec::new();
    draw_y_axis(&mut shapes, plot, y_ticks);
    for x in draw_x_axis(&mut shapes, plot, x_scale.ticks(typesetter, &chart.x)) {
        shapes.push(Shape::segment((x, plot.y), (x, plot.bottom()), GRID));
    }
    shapes.push(Shape::segment(
        (plot.x, plot.bottom()),
        (plot.right(), plot.bottom()),
        Pen::solid(EDGE, 0.6),
    ));

    let count = chart.series.len();
    let mut markers = Vec::new();
    let mut has_data = false;
    for (index, series) in chart.series.iter().enumerate() {
        let mut next_marker = plot.x + MARKER_SPACING * (index as f32 + 0.5) / count as f32;
        let markers_before = markers.len();
        let lines = visible_lines(series, &x_scale, &y_scale, plot);
        let last_point = lines.last().and_then(|line| line.last()).copied();
        for line in lines {
            let is_dot = line.iter().all(|&(x, y)| (x - line[0].0).hypot(y - line[0].1) < MIN_LINE_LENGTH);
            for (position, &point) in line.iter().enumerate() {
                if (is_dot && position == 0) || (count > 1 && point.0 >= next_marker) {
                    markers.push(marker(index, point));
                    next_marker += ((point.0 - next_marker) / MARKER_SPACING + 1.0).floor() * MARKER_SPACING;
                }
            }
            shapes.push(Shape::Polyline(line, pen(index)));
            has_data = true;
        }
        if count > 1 && markers.len() == markers_before {
            markers.extend(last_point.map(|point| marker(index, point)));
        }
    }
    shapes.append(&mut markers);
    if !has_data {
        let label = typesetter.label(tr("No data"), SUBTITLE, plot.width);
        let (x, y) = (plot.x + (plot.width - label.width) / 2.0, plot.y + plot.height / 2.0 - 6.0);
        shapes.push(Shape::Rect(Rect::new(x - 6.0, y - 2.0, label.width + 12.0, 17.0), WHITE));
        shapes.push(Shape::Text((x, y), label));
    }

    let band =
        Band { shapes, height: plot.bottom() + X_AXIS_HEIGHT, space_above: BLOCK_GAP, ..Band::default() };
    let labels = chart.series.iter().map(|series| series.label.as_str());
    legend::push_with_chart(flow, typesetter, band, labels, |shapes, index, key| {
        let y = key.y + key.height / 2.0;
        shapes.push(Shape::segment((key.x, y), (key.right(), y), pen(index)));
        if count > 1 {
            shapes.push(marker(index, (key.x + key.width / 2.0, y)));
        }
    })
}

fn draw_y_axis(shapes: &mut Vec<Shape>, plot: Rect, ticks: Vec<(f32, Line)>) {
    let height = TICK.line_height();
    let extents = ticks.iter().map(|(fraction, _)| (fraction * plot.height, fraction * plot.height + height));
    let step = label_step(&extents.collect::<Vec<_>>());
    for (fraction, label) in ticks.into_iter().step_by(step) {
        let y = plot.bottom() - fraction * plot.height;
        shapes.push(Shape::segment((plot.x, y), (plot.right(), y), GRID));
        shapes.push(Shape::Text((plot.x - 5.0 - label.width, y - height / 2.0), label));
    }
}

/// Returns the lines of a series within the plot area. A point that is not finite is a gap.
fn visible_lines(series: &Series, x_scale: &Scale, y_scale: &Scale, plot: Rect) -> Vec<Vec<Point>> {
    let to_point =
        |(x, y): Position| (plot.x + x as f32 * plot.width, plot.bottom() - y as f32 * plot.height);
    let mut lines = Vec::new();
    for run in series.runs.iter().flat_map(|run| run.split(|(x, y)| !x.is_finite() || !y.is_finite())) {
        let positions: Vec<Position> =
            run.iter().filter_map(|&(x, y)| x_scale.fraction(x).zip(y_scale.fraction(y))).collect();
        lines.extend(clip(&positions).iter().map(|part| simplify(part).into_iter().map(to_point).collect()));
    }
    lines
}

fn pen(series: usize) -> Pen {
    Pen {
        colour: COLOURS[series % COLOURS.len()],
        width: 1.0,
        dash: DASHES[series / COLOURS.len() % DASHES.len()],
    }
}

/// Returns a circle, square, triangle or diamond, which is filled or hollow.
fn marker(series: usize, (x, y): Point) -> Shape {
    let (corners, radius, rotation) =
        [(12, 2.0, 0.0), (4, 2.7, 0.5), (3, 2.8, 0.0), (4, 2.7, 0.0)][series % 4];
    let points = (0..corners).map(|corner| {
        let angle = (corner as f32 + rotation) * TAU / corners as f32;
        (x + radius * angle.sin(), y - radius * angle.cos())
    });
    let colour = pen(series).colour;
    let is_hollow = matches!(series % 8, 1 | 3 | 4 | 6);
    Shape::Polygon(points.collect(), if is_hollow { WHITE } else { colour }, Pen::solid(colour, 0.8))
}
