//! Lays out a whole document: the title, the blocks and the footer.

use crate::blocks::{line_chart, metrics, prose, table, timeline};
use crate::flow::{Band, Flow, Page};
use crate::shape::{Pen, Shape, stack};
use crate::text::{LINE_BREAKS, Typesetter};
use crate::theme::{BODY, CONTENT_HEIGHT, CONTENT_WIDTH, LINE, SMALL};
use crate::{Block, Document, PdfError};
use elpis_i18n::tr;

/// More text than this would exceed the page limit in ordinary tables. Rejecting it before shaping limits memory use.
const MAX_TEXT_BYTES: usize = 6_000_000;
const PAGE_NUMBER_WIDTH: f32 = 90.0;

pub(crate) fn paginate(document: &Document) -> Result<Vec<Page>, PdfError> {
    if document.blocks.iter().map(text_bytes).sum::<usize>() > MAX_TEXT_BYTES {
        return Err(PdfError::TooLong);
    }
    let typesetter = &mut Typesetter::new()?;
    let mut flow = Flow::default();
    let footer = footer(typesetter, &document.footer);
    prose::title(&mut flow, typesetter, document)?;
    for (index, block) in document.blocks.iter().enumerate() {
        let flow = &mut flow;
        let is_introduction = is_introduction(&document.blocks, index);
        match block {
            Block::Heading(text) => prose::heading(flow, typesetter, text),
            Block::Subheading(text) => prose::subheading(flow, typesetter, text),
            Block::Paragraph(text) => prose::paragraph(flow, typesetter, text, BODY, is_introduction),
            Block::Note(text) => prose::paragraph(flow, typesetter, text, SMALL, is_introduction),
            Block::Warning(text) => prose::warning(flow, typesetter, text),
            Block::Metrics(cards) => metrics::lay_out(flow, typesetter, cards),
            Block::Table(content) => table::lay_out(flow, typesetter, content),
            Block::LineChart(chart) => line_chart::lay_out(flow, typesetter, chart),
            Block::Timeline(chart) => timeline::lay_out(flow, typesetter, chart),
        }?;
    }
    if let Some(note) = typesetter.missing_characters_note() {
        prose::warning(&mut flow, typesetter, &note)?;
    }

    let mut pages = flow.finish()?;
    let count = pages.len();
    for (page, number) in pages.iter_mut().zip(1..) {
        let mut footer = footer.clone();
        let label = typesetter.label(&tr!("Page {number} of {count}"), SMALL, PAGE_NUMBER_WIDTH);
        footer.shapes.push(Shape::Text((CONTENT_WIDTH - label.width, 5.0), label));
        page.push((CONTENT_HEIGHT + 16.0, footer));
    }
    Ok(pages)
}

fn footer(typesetter: &mut Typesetter, text: &str) -> Band {
    let mut shapes = vec![Shape::segment((0.0, 0.0), (CONTENT_WIDTH, 0.0), Pen::solid(LINE, 0.6))];
    stack(&mut shapes, (0.0, 5.0), typesetter.truncate(text, SMALL, CONTENT_WIDTH - PAGE_NUMBER_WIDTH, 2));
    Band { shapes, ..Band::default() }
}

/// Returns whether a block is between a heading and further content of the same section.
fn is_introduction(blocks: &[Block], index: usize) -> bool {
    match (blocks[..index].last(), blocks.get(index + 1)) {
        (_, None | Some(Block::Heading(_))) | (Some(Block::Subheading(_)), Some(Block::Subheading(_))) => {
            false
        }
        (previous, _) => matches!(previous, Some(Block::Heading(_) | Block::Subheading(_))),
    }
}

/// Returns the size of the text that is set before any of it is placed on a page. A line break counts as a short line.
fn text_bytes(block: &Block) -> usize {
    let size = |text: &str| text.len() + 20 * text.matches(LINE_BREAKS).count();
    match block {
        Block::Paragraph(text) | Block::Note(text) | Block::Warning(text) => size(text),
        Block::Table(table) => table.rows.iter().flatten().map(|cell| size(&cell.text)).sum(),
        _ => 0,
    }
}
