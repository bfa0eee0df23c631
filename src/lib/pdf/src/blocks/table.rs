//! Tables with wrapped cells and a header on every page.

mod widths;

use crate::flow::{Band, Flow};
use crate::shape::{Pen, Rect, Shape};
use crate::text::{Line, Typesetter};
use crate::theme::{BLOCK_GAP, CONTENT_WIDTH, EDGE, LINE, PANEL, Style, TEXT, text_colour};
use crate::{Align, MAX_COLUMNS, PdfError, Table};
use std::rc::Rc;
use widths::Grid;

const VERTICAL_PADDING: f32 = 3.0;
const MAX_HEADER_LINES: usize = 8;
/// A row with more lines can continue on the next page.
const MAX_UNSPLIT_LINES: usize = 12;

pub(crate) fn lay_out(flow: &mut Flow, typesetter: &mut Typesetter, table: &Table) -> Result<(), PdfError> {
    // Surplus cells get columns without headings, so that they are not lost.
    let count = table.rows.iter().map(Vec::len).fold(table.columns.len(), usize::max);
    if count > MAX_COLUMNS {
        return Err(PdfError::TooManyColumns(count));
    }
    let grid = Grid::new(typesetter, table, count);
    let header = header(typesetter, table, &grid).map(Rc::new);
    let mut space_above = BLOCK_GAP;
    if let Some(header) = &header {
        flow.push(Band { space_above, keep_with_next: !table.rows.is_empty(), ..Band::clone(header) })?;
        space_above = 0.0;
    }

    let line_height = Style::regular(grid.font_size, TEXT).line_height();
    for (index, row) in table.rows.iter().enumerate() {
        let cells = row.iter().zip(&grid.columns).map(|(cell, column)| {
            typesetter.wrap(&cell.text, Style::regular(grid.font_size, text_colour(cell.tone)), column.width)
        });
        let mut cells: Vec<_> = cells.map(Vec::into_iter).collect();
        let mut remaining = cells.iter().map(ExactSizeIterator::len).fold(1, usize::max);
        let step = if remaining > MAX_UNSPLIT_LINES { 2 } else { remaining };
        let mut top = VERTICAL_PADDING;
        while remaining > 0 {
            let lines = step.min(remaining);
            remaining -= lines;
            let mut shapes = Vec::new();
            for (cell, column) in cells.iter_mut().zip(&grid.columns) {
                place_cell(&mut shapes, column, top, cell.take(lines));
            }
            let mut height = std::mem::take(&mut top) + lines as f32 * line_height;
            if remaining == 0 {
                height += VERTICAL_PADDING;
                shapes.push(rule(height, Pen::solid(LINE, 0.5)));
            }
            flow.push(Band {
                shapes,
                height,
                space_above: std::mem::take(&mut space_above),
                // The last row must not be alone on a page.
                keep_with_next: remaining == 0 && index + 2 == table.rows.len(),
                repeated_header: header.clone(),
                bookmark: None,
            })?;
        }
    }
    Ok(())
}

/// Returns `None` if no column has a heading.
fn header(typesetter: &mut Typesetter, table: &Table, grid: &Grid) -> Option<Band> {
    let style = Style::bold(grid.header_size(), TEXT);
    let headings: Vec<Vec<Line>> = std::iter::zip(&table.columns, &grid.columns)
        .map(|(column, place)| typesetter.truncate(&column.heading, style, place.width, MAX_HEADER_LINES))
        .collect();
    let lines = headings.iter().map(Vec::len).max().filter(|&lines| lines > 0)?;
    let padding = VERTICAL_PADDING + 1.0;
    let height = lines as f32 * style.line_height() + 2.0 * padding;
    let mut shapes = vec![Shape::Rect(Rect::new(0.0, 0.0, CONTENT_WIDTH, height), PANEL)];
    for (heading, column) in headings.into_iter().zip(&grid.columns) {
        let top = padding + (lines - heading.len()) as f32 * style.line_height();
        place_cell(&mut shapes, column, top, heading);
    }
    shapes.push(rule(height, Pen::solid(EDGE, 0.6)));
    Some(Band { shapes, height, ..Band::default() })
}

fn place_cell(
    shapes: &mut Vec<Shape>,
    column: &widths::Span,
    top: f32,
    lines: impl IntoIterator<Item = Line>,
) {
    for (index, line) in lines.into_iter().enumerate() {
        let x = match column.align {
            Align::Left => column.x,
            Align::Right => column.x + column.width - line.width,
        };
        shapes.push(Shape::Text((x, top + index as f32 * line.style.line_height()), line));
    }
}

fn rule(y: f32, pen: Pen) -> Shape {
    Shape::segment((0.0, y), (CONTENT_WIDTH, y), pen)
}
