//! Line breaking (UAX #14) and bidirectional reordering (UAX #9) of a text without line feeds.

use super::shaper::{Shaper, Word};
use super::{Extent, Line};
use crate::theme::{Style, Weight};
use std::collections::VecDeque;
use std::rc::Rc;
use unicode_bidi::{Level, ParagraphBidiInfo};

/// Longer words are shaped in parts, which bounds the cost of shaping and splitting them.
const MAX_WORD_BYTES: usize = 200;
/// Absorbs rounding errors, so that a text fits into the width that was measured for it.
const TOLERANCE: f32 = 0.01;

/// Whether a line may end after a piece, in ascending order of preference.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Break {
    /// Only if the line has no other opportunity.
    Forced,
    /// After punctuation within a word, such as the dots of a host name.
    Punctuation,
    Allowed,
}

struct Piece {
    word: Rc<Word>,
    level: Level,
    break_after: Break,
}

impl Piece {
    fn is_space(&self) -> bool {
        &*self.word.text == " "
    }
}

pub(super) struct Paragraph {
    /// In logical order.
    pieces: VecDeque<Piece>,
    is_rtl: bool,
}

impl Paragraph {
    /// Splits a text wherever the font or the direction changes or a line may end, and shapes the pieces.
    pub(super) fn new(shaper: &mut Shaper, text: &str, weight: Weight) -> Self {
        let bidi = (!text.is_ascii()).then(|| ParagraphBidiInfo::new(text, None));
        let level_at = |index: usize| bidi.as_ref().map_or(Level::ltr(), |bidi| bidi.levels[index]);
        let mut opportunities = unicode_linebreak::linebreaks(text).map(|(index, _)| index).peekable();
        let primary = shaper.fonts.primary(weight);
        let mut pieces = VecDeque::new();
        let (mut word, mut word_font, mut level) = (String::new(), primary, Level::ltr());
        for (index, character) in text.char_indices() {
            let (character, font) = match character {
                _ if is_invisible(character) => (character, word_font),
                _ => match shaper.fonts.select(character, weight) {
                    Some(font) => (character, font),
                    None => (char::REPLACEMENT_CHARACTER, primary),
                },
            };
            let break_before = if opportunities.next_if_eq(&index).is_some() {
                Break::Allowed
            } else if word.ends_with(['.', '_', '-', ':', '/', '\\']) {
                Break::Punctuation
            } else {
                Break::Forced
            };
            let starts_piece = break_before != Break::Forced
                || character == ' '
                || word == " "
                || !std::ptr::eq(font, word_font)
                || level_at(index) != level
                || word.len() >= MAX_WORD_BYTES;
            if starts_piece && !word.is_empty() {
                let shaped = shaper.shape(&word, word_font, level.is_rtl());
                pieces.push_back(Piece { word: shaped, level, break_after: break_before });
                word.clear();
            }
            word.push(character);
            (word_font, level) = (font, level_at(index));
        }
        if !word.is_empty() {
            let word = shaper.shape(&word, word_font, level.is_rtl());
            pieces.push_back(Piece { word, level, break_after: Break::Allowed });
        }
        Self { pieces, is_rtl: bidi.is_some_and(|bidi| bidi.paragraph_level.is_rtl()) }
    }

    pub(super) fn extent(&self) -> Extent {
        let mut extent = Extent::default();
        let (mut word, mut line) = (0.0, 0.0);
        for piece in &self.pieces {
            word += piece.word.width;
            line += piece.word.width;
            if !piece.is_space() {
                extent = Extent { longest_word: extent.longest_word.max(word), longest_line: line };
            }
            if piece.break_after == Break::Allowed {
                word = 0.0;
            }
        }
        extent
    }

    /// Appends at least one line to `lines`.
    pub(super) fn wrap(mut self, style: Style, width: f32, lines: &mut Vec<Line>) {
        loop {
            let count = self.fit(width / style.size + TOLERANCE);
            let mut pieces: Vec<Piece> = self.pieces.drain(..count).collect();
            while pieces.pop_if(|piece| piece.is_space()).is_some() {}
            let levels: Vec<Level> = pieces.iter().map(|piece| piece.level).collect();
            let order = ParagraphBidiInfo::reorder_visual(&levels);
            lines.push(Line {
                words: order.into_iter().map(|index| Rc::clone(&pieces[index].word)).collect(),
                style,
                width: pieces.iter().map(|piece| piece.word.width).sum::<f32>() * style.size,
                is_rtl: self.is_rtl,
            });
            if self.pieces.is_empty() {
                return;
            }
        }
    }

    /// Returns the number of pieces on the next line, which is at least one unless none are left.
    fn fit(&mut self, width: f32) -> usize {
        let (mut used, mut index) = (0.0, 0);
        let mut best = (Break::Forced, 0);
        while let Some(piece) = self.pieces.get(index) {
            if used + piece.word.width > width && !piece.is_space() {
                if best.0 == Break::Forced && self.split_into_clusters(index) {
                    continue;
                }
                return best.1.max(1);
            }
            used += piece.word.width;
            index += 1;
            best = best.max((piece.break_after, index));
        }
        index
    }

    /// Replaces a piece by its clusters. Returns false if it cannot be split.
    fn split_into_clusters(&mut self, index: usize) -> bool {
        let Piece { ref word, level, mut break_after } = self.pieces[index];
        let clusters = word.clusters();
        if clusters.len() < 2 {
            return false;
        }
        self.pieces.remove(index);
        for cluster in clusters.into_iter().rev() {
            self.pieces.insert(index, Piece { word: Rc::new(cluster), level, break_after });
            break_after = Break::Forced;
        }
        true
    }
}

/// Returns whether a character affects only its neighbours and needs no glyph, such as a joiner, a direction mark or a
/// variation selector.
fn is_invisible(character: char) -> bool {
    matches!(
        u32::from(character),
        0x34f | 0x61c | 0x200b..=0x200f | 0x2060..=0x206f | 0xfe00..=0xfe0f | 0xe0000..=0xe0fff
    )
}
