//! Drawing primitives. Coordinates are in points, and y increases downwards.

use crate::text::Line;
use crate::theme::Colour;

pub(crate) type Point = (f32, f32);

#[derive(Clone, Copy)]
pub(crate) struct Rect {
    pub x: f32,
    pub y: f32,
    pub width: f32,
    pub height: f32,
}

impl Rect {
    pub(crate) fn new(x: f32, y: f32, width: f32, height: f32) -> Self {
        Self { x, y, width, height }
    }

    pub(crate) fn right(self) -> f32 {
        self.x + self.width
    }

    pub(crate) fn bottom(self) -> f32 {
        self.y + self.height
    }
}

#[derive(Clone, Copy)]
pub(crate) struct Pen {
    pub colour: Colour,
    pub width: f32,
    /// Alternating lengths of dashes and gaps; empty for a solid line.
    pub dash: &'static [f32],
}

impl Pen {
    pub(crate) const fn solid(colour: Colour, width: f32) -> Self {
        Self { colour, width, dash: &[] }
    }
}

#[derive(Clone)]
pub(crate) enum Shape {
    /// A line of text, positioned by its top left corner.
    Text(Point, Line),
    Rect(Rect, Colour),
    Polyline(Vec<Point>, Pen),
    /// A filled polygon with an outline.
    Polygon(Vec<Point>, Colour, Pen),
}

impl Shape {
    pub(crate) fn segment(from: Point, to: Point, pen: Pen) -> Self {
        Self::Polyline(vec![from, to], pen)
    }

    pub(crate) fn frame(rect: Rect, fill: Colour, pen: Pen) -> Self {
        let (right, bottom) = (rect.right(), rect.bottom());
        Self::Polygon(vec![(rect.x, rect.y), (right, rect.y), (right, bottom), (rect.x, bottom)], fill, pen)
    }
}

/// Adds lines of text below each other, starting at `(x, y)`. Returns the y coordinate below the last line.
pub(crate) fn stack(
    shapes: &mut Vec<Shape>,
    (x, mut y): Point,
    lines: impl IntoIterator<Item = Line>,
) -> f32 {
    for line in lines {
        let height = line.style.line_height();
        shapes.push(Shape::Text((x, y), line));
        y += height;
    }
    y
}
