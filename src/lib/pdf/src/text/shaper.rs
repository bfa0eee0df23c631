//! Converts words to glyphs. Words and shaping plans are cached, because tables repeat them many times.

use super::fonts::{Font, FontSelector};
use crate::PdfError;
use rustybuzz::{BufferFlags, Direction, Script, ShapePlan, UnicodeBuffer};
use std::collections::HashMap;
use std::ops::Range;
use std::rc::Rc;

/// Viewers reject longer text for one glyph. Only dozens of marks on a single letter exceed this.
const MAX_CLUSTER_BYTES: usize = 60;

/// Lengths are in multiples of the font size.
#[derive(Clone)]
pub(crate) struct Glyph {
    pub id: u32,
    pub advance: f32,
    pub x_offset: f32,
    pub y_offset: f32,
    /// The bytes of the word's text that the glyph represents. Several glyphs can share a cluster.
    pub cluster: Range<u32>,
}

/// A short text in one font and direction.
pub(crate) struct Word {
    pub text: Rc<str>,
    pub font: &'static Font,
    pub is_rtl: bool,
    /// In visual order, from left to right.
    pub glyphs: Vec<Glyph>,
    /// In multiples of the font size.
    pub width: f32,
}

impl Word {
    fn new(text: Rc<str>, font: &'static Font, is_rtl: bool, glyphs: Vec<Glyph>) -> Self {
        Self { text, font, is_rtl, width: glyphs.iter().map(|glyph| glyph.advance).sum(), glyphs }
    }

    /// Returns one word per cluster, in logical order. The glyphs keep the forms that they have in this word.
    pub(super) fn clusters(&self) -> Vec<Self> {
        let cluster = |glyphs: &[Glyph]| {
            let Range { start, end } = glyphs[0].cluster;
            let text = self.text.get(start as usize..end as usize).unwrap_or_default();
            let glyphs =
                glyphs.iter().map(|glyph| Glyph { cluster: 0..text.len() as u32, ..*glyph }).collect();
            Self::new(text.into(), self.font, self.is_rtl, glyphs)
        };
        let mut clusters: Vec<Self> =
            self.glyphs.chunk_by(|a, b| a.cluster == b.cluster).map(cluster).collect();
        if self.is_rtl {
            clusters.reverse();
        }
        clusters
    }
}

/// The cache for one font and direction.
#[derive(Default)]
struct Cache {
    plans: HashMap<Script, ShapePlan>,
    words: HashMap<Rc<str>, Rc<Word>>,
}

pub(super) struct Shaper {
    pub fonts: FontSelector,
    caches: HashMap<(&'static str, bool), Cache>,
}

impl Shaper {
    pub(super) fn new() -> Result<Self, PdfError> {
        Ok(Self { fonts: FontSelector::new()?, caches: HashMap::new() })
    }

    pub(super) fn shape(&mut self, text: &str, font: &'static Font, is_rtl: bool) -> Rc<Word> {
        let cache = self.caches.entry((font.name, is_rtl)).or_default();
        if let Some(word) = cache.words.get(text) {
            return Rc::clone(word);
        }
        let direction = if is_rtl { Direction::RightToLeft } else { Direction::LeftToRight };
        let mut buffer = UnicodeBuffer::new();
        buffer.push_str(text);
        buffer.set_direction(direction);
        buffer.set_flags(BufferFlags::REMOVE_DEFAULT_IGNORABLES);
        buffer.guess_segment_properties();
        let script = buffer.script();
        let plan = cache
            .plans
            .entry(script)
            .or_insert_with(|| ShapePlan::new(&font.face, direction, Some(script), None, &[]));
        let shaped = rustybuzz::shape_with_plan(&font.face, plan, buffer);

        let mut starts: Vec<u32> = shaped.glyph_infos().iter().map(|info| info.cluster).collect();
        starts.sort_unstable();
        let scale = |units: i32| units as f32 / font.face.units_per_em() as f32;
        let glyphs = shaped.glyph_infos().iter().zip(shaped.glyph_positions()).map(|(info, position)| {
            let next = starts.get(starts.partition_point(|&start| start <= info.cluster));
            let limit = text.floor_char_boundary(info.cluster as usize + MAX_CLUSTER_BYTES);
            Glyph {
                id: info.glyph_id,
                advance: scale(position.x_advance),
                x_offset: scale(position.x_offset),
                y_offset: scale(position.y_offset),
                cluster: info.cluster..next.copied().unwrap_or(u32::MAX).min(limit as u32),
            }
        });
        let word = Rc::new(Word::new(text.into(), font, is_rtl, glyphs.collect()));
        cache.words.insert(Rc::clone(&word.text), Rc::clone(&word));
        word
    }
}
