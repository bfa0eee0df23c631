//! Page geometry in points, text styles, and the colours of the console's light theme.

use crate::Tone;

pub(crate) const PAGE_WIDTH: f32 = 595.28;
pub(crate) const PAGE_HEIGHT: f32 = 841.89;
pub(crate) const MARGIN: f32 = 46.0;
pub(crate) const CONTENT_WIDTH: f32 = PAGE_WIDTH - 2.0 * MARGIN;
/// Leaves space for the footer.
pub(crate) const CONTENT_HEIGHT: f32 = PAGE_HEIGHT - MARGIN - 64.0;
/// The space above a table, a chart or a row of cards.
pub(crate) const BLOCK_GAP: f32 = 10.0;

/// A colour as `0xRRGGBB`.
#[derive(Clone, Copy)]
pub(crate) struct Colour(pub u32);

pub(crate) const TEXT: Colour = Colour(0x17212b);
pub(crate) const MUTED: Colour = Colour(0x57636f);
pub(crate) const ACCENT: Colour = Colour(0x0a5cad);
pub(crate) const EDGE: Colour = Colour(0x7c8792);
pub(crate) const LINE: Colour = Colour(0xdde2e7);
pub(crate) const PANEL: Colour = Colour(0xf3f5f7);
pub(crate) const WHITE: Colour = Colour(0xffffff);
pub(crate) const AMBER: Colour = Colour(0xb67800);
pub(crate) const WARNING_WASH: Colour = Colour(0xfcf6e8);

pub(crate) fn text_colour(tone: Tone) -> Colour {
    match tone {
        Tone::Plain => TEXT,
        Tone::Good => Colour(0x14704a),
        Tone::Warning => Colour(0x855800),
        Tone::Bad => Colour(0xbb2430),
        Tone::Muted => MUTED,
        Tone::Info => Colour(0x2462a3),
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Weight {
    Regular,
    Bold,
}

#[derive(Clone, Copy)]
pub(crate) struct Style {
    pub size: f32,
    pub weight: Weight,
    pub colour: Colour,
}

impl Style {
    pub(crate) const fn regular(size: f32, colour: Colour) -> Self {
        Self { size, weight: Weight::Regular, colour }
    }

    pub(crate) const fn bold(size: f32, colour: Colour) -> Self {
        Self { size, weight: Weight::Bold, colour }
    }

    pub(crate) fn line_height(self) -> f32 {
        self.size * 1.4
    }

    /// The distance from the top of a line to its baseline, which centres digits and capital letters.
    pub(crate) fn ascent(self) -> f32 {
        self.size * 1.06
    }
}

pub(crate) const TITLE: Style = Style::bold(19.0, TEXT);
pub(crate) const SUBTITLE: Style = Style::regular(9.0, MUTED);
pub(crate) const HEADING: Style = Style::bold(12.5, TEXT);
pub(crate) const SUBHEADING: Style = Style::bold(9.5, TEXT);
pub(crate) const BODY: Style = Style::regular(9.0, TEXT);
pub(crate) const SMALL: Style = Style::regular(7.5, MUTED);
pub(crate) const LEGEND: Style = Style::regular(7.5, TEXT);
pub(crate) const TICK: Style = Style::regular(7.0, MUTED);
