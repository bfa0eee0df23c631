//! Lays out a [`Document`] on pages and writes it as PDF, with vector charts and searchable text.
//!
//! `blocks` turns each block into horizontal bands of shapes, `flow` distributes the bands across pages, and
//! `writer` serializes the pages.

mod blocks;
mod document;
mod flow;
mod layout;
mod shape;
mod text;
mod theme;
mod writer;

pub use document::{
    Align, Axis, Block, Cell, Column, Document, LineChart, Metric, Series, Table, Timeline, Tone,
};

/// The maximum number of pages in a document.
pub const MAX_PAGES: usize = 1000;

/// The maximum number of columns in a table.
pub const MAX_COLUMNS: usize = 16;

/// A finished PDF file.
#[derive(Debug)]
pub struct Pdf {
    pub bytes: Vec<u8>,
    pub pages: usize,
}

/// The reason why a document could not be written.
#[derive(Debug, thiserror::Error)]
pub enum PdfError {
    #[error(
        "the content does not fit into a PDF file of {MAX_PAGES} pages; choose a shorter period, include fewer \
         items, or use another format"
    )]
    TooLong,
    #[error(
        "a table has {0} columns, but at most {MAX_COLUMNS} fit on a PDF page; remove columns, or use another \
         format"
    )]
    TooManyColumns(usize),
    #[error("the PDF file could not be written: {0}")]
    Write(String),
}

/// Writes a document as PDF. This takes CPU time, so asynchronous callers must use a blocking thread.
pub fn render(document: &Document) -> Result<Pdf, PdfError> {
    let pages = layout::paginate(document)?;
    Ok(Pdf { pages: pages.len(), bytes: writer::write(document, pages)? })
}
