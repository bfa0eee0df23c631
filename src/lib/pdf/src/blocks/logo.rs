//! The Elpis logo, with the geometry of the console's icon.

use crate::shape::{Pen, Point, Shape};
use crate::theme::Colour;

/// The width and height, in points.
pub(super) const SIZE: f32 = 22.0;
const SCALE: f32 = SIZE / 32.0;

/// Returns the logo with its left edge at `x`.
pub(super) fn shapes(x: f32) -> Vec<Shape> {
    // A wide pen rounds the corners of a rectangle, and turns a tiny one into a line with round ends or a dot.
    let rounded = |(left, top): Point, (width, height): Point, radius: f32, colour: u32| {
        let corners = [(left, top), (left + width, top), (left + width, top + height), (left, top + height)];
        let points = corners.map(|point| (x + point.0 * SCALE, point.1 * SCALE));
        Shape::Polygon(points.into(), Colour(colour), Pen::solid(Colour(colour), 2.0 * radius * SCALE))
    };
    let letter = |top: f32, size: Point| rounded((8.0, top), size, 1.45, 0x8fe3c0);
    vec![
        rounded((7.0, 7.0), (18.0, 18.0), 7.0, 0x12303f),
        letter(10.0, (0.1, 12.0)),
        letter(10.0, (10.0, 0.1)),
        letter(16.0, (8.0, 0.1)),
        letter(22.0, (10.0, 0.1)),
        rounded((24.0, 16.0), (0.1, 0.1), 2.95, 0xffcf5a),
    ]
}
