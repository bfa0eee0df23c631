//! Turns strings into lines of positioned glyphs.

mod fonts;
mod paragraph;
mod shaper;

pub(crate) use shaper::Word;

use crate::PdfError;
use crate::theme::{Style, Weight};
use paragraph::Paragraph;
use shaper::Shaper;
use std::rc::Rc;

pub(crate) const LINE_BREAKS: [char; 7] = ['\n', '\r', '\u{b}', '\u{c}', '\u{85}', '\u{2028}', '\u{2029}'];

/// More characters than fit on any line.
const MAX_LINE_CHARS: usize = 400;

#[derive(Clone)]
pub(crate) struct Line {
    /// In visual order, from left to right.
    pub words: Vec<Rc<Word>>,
    pub style: Style,
    /// In points.
    pub width: f32,
    /// The base direction of the line's paragraph.
    pub is_rtl: bool,
}

/// The widths that a text needs, in multiples of the font size.
#[derive(Clone, Copy, Default)]
pub(crate) struct Extent {
    pub longest_word: f32,
    pub longest_line: f32,
}

/// Sets the text of one document.
pub(crate) struct Typesetter {
    shaper: Shaper,
}

impl Typesetter {
    pub(crate) fn new() -> Result<Self, PdfError> {
        Ok(Self { shaper: Shaper::new()? })
    }

    pub(crate) fn measure(&mut self, text: &str, weight: Weight) -> Extent {
        clean(text).lines().fold(Extent::default(), |widest, text| {
            let extent = Paragraph::new(&mut self.shaper, text, weight).extent();
            Extent {
                longest_word: widest.longest_word.max(extent.longest_word),
                longest_line: widest.longest_line.max(extent.longest_line),
            }
        })
    }

    /// Breaks a text into lines of at most `width` points. A blank text has no lines.
    pub(crate) fn wrap(&mut self, text: &str, style: Style, width: f32) -> Vec<Line> {
        let mut lines = Vec::new();
        for text in clean(text).lines() {
            Paragraph::new(&mut self.shaper, text, style.weight).wrap(style, width, &mut lines);
        }
        lines
    }

    /// Like [`Self::wrap`], but ends with an ellipsis if the text needs more than `max_lines`.
    pub(crate) fn truncate(&mut self, text: &str, style: Style, width: f32, max_lines: usize) -> Vec<Line> {
        let start: String = text.chars().take(max_lines * MAX_LINE_CHARS).collect();
        let lines = self.wrap(&start, style, width);
        if lines.len() <= max_lines && start.len() == text.len() {
            return lines;
        }
        let mut shorten = |end: usize| self.wrap(&format!("{}…", start[..end].trim_end()), style, width);
        let ends: Vec<usize> = start.char_indices().map(|(index, _)| index).collect();
        let fitting = ends.partition_point(|&end| shorten(end).len() <= max_lines);
        shorten(ends[..fitting].last().copied().unwrap_or(0))
    }

    /// Sets a text on a single line, with an ellipsis if it is wider than `width`.
    pub(crate) fn label(&mut self, text: &str, style: Style, width: f32) -> Line {
        let line = self.truncate(&text.replace(LINE_BREAKS, " "), style, width, 1).pop();
        line.unwrap_or(Line { words: Vec::new(), style, width: 0.0, is_rtl: false })
    }

    /// Explains the replacement characters in the text that has been set so far, if there are any.
    pub(crate) fn missing_characters_note(&self) -> Option<String> {
        self.shaper.fonts.missing_characters_note()
    }
}

/// Prepares a text for the outline or the metadata, which viewers display on a single line in their own fonts.
pub(crate) fn single_line(text: &str) -> String {
    let start: String = text.chars().take(MAX_LINE_CHARS).collect();
    clean(&start).replace('\n', " ")
}

/// Normalizes line breaks and tabs, makes other control characters visible, and removes trailing white space.
fn clean(text: &str) -> String {
    let mut cleaned = String::with_capacity(text.len());
    let mut characters = text.trim_end().chars().peekable();
    while let Some(character) = characters.next() {
        match character {
            '\r' if characters.peek() == Some(&'\n') => {}
            _ if LINE_BREAKS.contains(&character) => cleaned.push('\n'),
            '\t' => cleaned.push_str("    "),
            // Soft hyphens and byte order marks would break searches. A directional override in a name could reverse
            // the rest of the sentence, including its numbers.
            '\u{ad}' | '\u{feff}' | '\u{202a}'..='\u{202e}' => {}
            _ if character.is_control() => cleaned.push(char::REPLACEMENT_CHARACTER),
            _ => cleaned.push(character),
        }
    }
    cleaned
}
