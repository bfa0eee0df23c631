//! Distributes bands across pages.

use crate::shape::Shape;
use crate::theme::CONTENT_HEIGHT;
use crate::{MAX_PAGES, PdfError};
use std::rc::Rc;

/// Bands that are kept together are separated if they exceed this height, which leaves space for a repeated header.
const MAX_GROUP_HEIGHT: f32 = CONTENT_HEIGHT * 0.7;

/// A strip of the full content width that is never split. Its shapes are relative to its top left corner.
#[derive(Clone, Default)]
pub(crate) struct Band {
    pub shapes: Vec<Shape>,
    pub height: f32,
    /// Omitted at the top of a page.
    pub space_above: f32,
    pub keep_with_next: bool,
    /// The band to insert above this one if it starts a page.
    pub repeated_header: Option<Rc<Band>>,
    pub bookmark: Option<Bookmark>,
}

/// An entry in the document's outline.
#[derive(Clone)]
pub(crate) struct Bookmark {
    pub title: String,
    pub is_nested: bool,
}

/// The bands of a page, each with its distance from the top margin.
pub(crate) type Page = Vec<(f32, Band)>;

#[derive(Default)]
pub(crate) struct Flow {
    full_pages: Vec<Page>,
    page: Page,
    used_height: f32,
    /// Bands that must be on the same page as the next one.
    group: Vec<Band>,
    group_height: f32,
}

impl Flow {
    pub(crate) fn push(&mut self, band: Band) -> Result<(), PdfError> {
        let height = band.space_above + band.height;
        if self.group_height + height > MAX_GROUP_HEIGHT {
            self.place_group()?;
        }
        let ends_group = !band.keep_with_next;
        self.group_height += height;
        self.group.push(band);
        if ends_group { self.place_group() } else { Ok(()) }
    }

    pub(crate) fn finish(mut self) -> Result<Vec<Page>, PdfError> {
        self.place_group()?;
        self.full_pages.push(self.page);
        Ok(self.full_pages)
    }

    fn place_group(&mut self) -> Result<(), PdfError> {
        let group = std::mem::take(&mut self.group);
        let height = std::mem::take(&mut self.group_height);
        if self.used_height + height > CONTENT_HEIGHT && !self.page.is_empty() {
            self.full_pages.push(std::mem::take(&mut self.page));
            self.used_height = 0.0;
            if self.full_pages.len() >= MAX_PAGES {
                return Err(PdfError::TooLong);
            }
            if let Some(header) = group.first().and_then(|band| band.repeated_header.as_deref()) {
                self.place(header.clone());
            }
        }
        group.into_iter().for_each(|band| self.place(band));
        Ok(())
    }

    fn place(&mut self, band: Band) {
        let top = if self.page.is_empty() { 0.0 } else { self.used_height + band.space_above };
        self.used_height = top + band.height;
        self.page.push((top, band));
    }
}
