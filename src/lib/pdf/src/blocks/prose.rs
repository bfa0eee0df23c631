//! The title, headings, paragraphs and warnings.

use super::logo;
use crate::flow::{Band, Bookmark, Flow};
use crate::shape::{Pen, Rect, Shape, stack};
use crate::text::{Typesetter, single_line};
use crate::theme::{
    ACCENT, AMBER, BLOCK_GAP, BODY, CONTENT_WIDTH, HEADING, SUBHEADING, SUBTITLE, Style, TITLE, WARNING_WASH,
};
use crate::{Document, PdfError};

const MAX_HEADING_LINES: usize = 6;
/// A longer introduction is enough content to accompany its heading.
const MAX_INTRODUCTION_LINES: usize = 4;
const WARNING_LINES_PER_BAND: usize = 10;

pub(crate) fn title(
    flow: &mut Flow,
    typesetter: &mut Typesetter,
    document: &Document,
) -> Result<(), PdfError> {
    let logo_x = CONTENT_WIDTH - logo::SIZE;
    let mut shapes = logo::shapes(logo_x);
    let lines = typesetter.truncate(&document.title, TITLE, logo_x - BLOCK_GAP, MAX_HEADING_LINES);
    let height = stack(&mut shapes, (0.0, 0.0), lines).max(logo::SIZE) + 2.0;
    flow.push(Band { shapes, height, ..Band::default() })?;
    for text in &document.subtitle {
        let mut shapes = Vec::new();
        let lines = typesetter.truncate(text, SUBTITLE, CONTENT_WIDTH, 20);
        let height = stack(&mut shapes, (0.0, 0.0), lines);
        flow.push(Band { shapes, height, ..Band::default() })?;
    }
    let rule = Shape::segment((0.0, 9.0), (CONTENT_WIDTH, 9.0), Pen::solid(ACCENT, 1.5));
    flow.push(Band { shapes: vec![rule], height: 13.0, ..Band::default() })
}

pub(crate) fn heading(flow: &mut Flow, typesetter: &mut Typesetter, text: &str) -> Result<(), PdfError> {
    flow.push(Band { space_above: 20.0, ..heading_band(typesetter, text, HEADING, false) })
}

pub(crate) fn subheading(flow: &mut Flow, typesetter: &mut Typesetter, text: &str) -> Result<(), PdfError> {
    flow.push(Band { space_above: 13.0, ..heading_band(typesetter, text, SUBHEADING, true) })
}

fn heading_band(typesetter: &mut Typesetter, text: &str, style: Style, is_nested: bool) -> Band {
    let mut shapes = Vec::new();
    let lines = typesetter.truncate(text, style, CONTENT_WIDTH, MAX_HEADING_LINES);
    let bookmark = (!lines.is_empty()).then(|| Bookmark { title: single_line(text), is_nested });
    // A heading is closer to its content than other blocks are to each other.
    let height = (stack(&mut shapes, (0.0, 0.0), lines) - 3.0).max(0.0);
    Band { shapes, height, keep_with_next: true, bookmark, ..Band::default() }
}

/// Adds running text. A short introduction stays on the page of the block that follows it.
pub(crate) fn paragraph(
    flow: &mut Flow,
    typesetter: &mut Typesetter,
    text: &str,
    style: Style,
    is_introduction: bool,
) -> Result<(), PdfError> {
    let lines = typesetter.wrap(text, style, CONTENT_WIDTH);
    let count = lines.len();
    for (index, line) in lines.into_iter().enumerate() {
        let x = if line.is_rtl { CONTENT_WIDTH - line.width } else { 0.0 };
        // Neither the first nor the last line may be alone on a page.
        let avoids_single_line = (index == 0 && count > 1) || index + 2 == count;
        flow.push(Band {
            shapes: vec![Shape::Text((x, 0.0), line)],
            height: style.line_height(),
            space_above: if index == 0 { 6.0 } else { 0.0 },
            keep_with_next: avoids_single_line || (is_introduction && count <= MAX_INTRODUCTION_LINES),
            ..Band::default()
        })?;
    }
    Ok(())
}

pub(crate) fn warning(flow: &mut Flow, typesetter: &mut Typesetter, text: &str) -> Result<(), PdfError> {
    const PADDING: f32 = 7.0;
    const INDENT: f32 = 12.0;
    let lines = typesetter.wrap(text, BODY, CONTENT_WIDTH - 2.0 * INDENT);
    for (index, chunk) in lines.chunks(WARNING_LINES_PER_BAND).enumerate() {
        let is_last = (index + 1) * WARNING_LINES_PER_BAND >= lines.len();
        let (space_above, top) = if index == 0 { (BLOCK_GAP, PADDING) } else { (0.0, 0.0) };
        let height = top + chunk.len() as f32 * BODY.line_height() + if is_last { PADDING } else { 0.0 };
        // Backgrounds overlap, because viewers show a seam between shapes that only touch.
        let mut shapes = vec![
            Shape::Rect(Rect::new(0.0, 0.0, CONTENT_WIDTH, height + 0.5), WARNING_WASH),
            Shape::Rect(Rect::new(0.0, 0.0, 2.5, height + 0.5), AMBER),
        ];
        stack(&mut shapes, (INDENT, top), chunk.iter().cloned());
        flow.push(Band { shapes, height, space_above, ..Band::default() })?;
    }
    Ok(())
}
