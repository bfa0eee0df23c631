//! Chooses the font size and the column widths of a table. Widths are in multiples of the font size unless noted.

use crate::text::Typesetter;
use crate::theme::{CONTENT_WIDTH, Weight};
use crate::{Align, Table};

const FONT_SIZE: f32 = 8.0;
/// The smallest size that is chosen to fit every row on one line.
const MIN_SIZE_FOR_LINES: f32 = 7.2;
/// The smallest size that is chosen to avoid breaking words.
const MIN_SIZE_FOR_WORDS: f32 = 6.2;
/// The smallest size that is chosen to avoid breaking numbers.
const MIN_SIZE_FOR_NUMBERS: f32 = 3.5;
const HEADER_SCALE: f32 = 0.92;
/// On each side of a cell.
const PADDING: f32 = 0.6;
const MAX_INDENT: f32 = 3.0;
const MIN_TEXT_WIDTH: f32 = 4.0;
/// A longer word may be broken before other columns have to wrap.
const MAX_WORD_WIDTH: f32 = 11.0;
/// Fits a 64-bit counter with separators and a unit. A longer cell in a numeric column wraps like text.
const MAX_NUMBER_WIDTH: f32 = 19.0;
/// Longer headings are not measured, because they wrap in any case.
const MAX_HEADING_CHARS: usize = 100;

/// The position and width of a column's text, in points.
pub(super) struct Span {
    pub x: f32,
    pub width: f32,
    pub align: Align,
}

pub(super) struct Grid {
    pub font_size: f32,
    pub columns: Vec<Span>,
}

/// The widths that a column asks for, in descending order of importance.
#[derive(Default)]
struct Demand {
    /// No number wraps.
    numbers: f32,
    /// No ordinary word is broken.
    words: f32,
    /// No cell wraps.
    cells: f32,
    /// The heading does not wrap either.
    heading: f32,
}

impl Grid {
    pub(super) fn new(typesetter: &mut Typesetter, table: &Table, count: usize) -> Self {
        let demands: Vec<Demand> = (0..count).map(|index| demand(typesetter, table, index)).collect();
        let padding = 2.0 * PADDING * count as f32;
        let fitting_size = |width: fn(&Demand) -> f32| {
            (CONTENT_WIDTH / (demands.iter().map(width).sum::<f32>() + padding)).min(FONT_SIZE)
        };
        let font_size = match fitting_size(|demand| demand.cells) {
            size if size >= MIN_SIZE_FOR_LINES => size,
            // Text columns need some width beyond their longest word, or they would have one word per line.
            _ => fitting_size(|demand| demand.cells.min(demand.words.max(MAX_WORD_WIDTH)))
                .max(fitting_size(|demand| demand.words).clamp(MIN_SIZE_FOR_WORDS, MIN_SIZE_FOR_LINES))
                .min(fitting_size(|demand| demand.numbers).max(MIN_SIZE_FOR_NUMBERS)),
        };

        let mut widths = vec![0.0; count];
        let mut spare = CONTENT_WIDTH / font_size - padding;
        let stages: [fn(&Demand) -> f32; 4] = [|d| d.numbers, |d| d.words, |d| d.cells, |d| d.heading];
        for stage in stages {
            spare = grow(&mut widths, &demands.iter().map(stage).collect::<Vec<_>>(), spare);
        }

        let mut x = 0.0;
        let columns = widths.iter().enumerate().map(|(index, width)| {
            let width = (width + spare / count as f32) * font_size;
            // Text would touch the right-aligned numbers before it, so its spare width goes between them.
            let follows_numbers = index > 0 && align(table, index - 1) == Align::Right;
            let indent =
                if follows_numbers { (0.9 * spare / count as f32).min(MAX_INDENT) * font_size } else { 0.0 };
            let span = Span {
                x: x + PADDING * font_size + indent,
                width: width - indent,
                align: align(table, index),
            };
            x += width + 2.0 * PADDING * font_size;
            span
        });
        Self { font_size, columns: columns.collect() }
    }

    pub(super) fn header_size(&self) -> f32 {
        self.font_size * HEADER_SCALE
    }
}

fn align(table: &Table, index: usize) -> Align {
    table.columns.get(index).map(|column| column.align).unwrap_or_default()
}

fn demand(typesetter: &mut Typesetter, table: &Table, index: usize) -> Demand {
    let is_numeric = align(table, index) == Align::Right;
    let mut demand = Demand::default();
    for cell in table.rows.iter().filter_map(|row| row.get(index)) {
        let extent = typesetter.measure(&cell.text, Weight::Regular);
        if is_numeric && extent.longest_line <= MAX_NUMBER_WIDTH && cell.text.contains(char::is_numeric) {
            demand.numbers = demand.numbers.max(extent.longest_line);
        }
        demand.words = demand.words.max(extent.longest_word);
        demand.cells = demand.cells.max(extent.longest_line);
    }
    let heading = table.columns.get(index).map_or("", |column| &column.heading);
    let heading =
        typesetter.measure(&String::from_iter(heading.chars().take(MAX_HEADING_CHARS)), Weight::Bold);
    let words = demand.words.max(heading.longest_word * HEADER_SCALE).clamp(1.0, MAX_WORD_WIDTH);
    let numbers = demand.numbers.max(words.min(MIN_TEXT_WIDTH));
    let words = words.max(numbers);
    let cells = demand.cells.max(words);
    Demand { numbers, words, cells, heading: cells.max(heading.longest_line * HEADER_SCALE) }
}

/// Widens columns towards their targets by equal amounts, so that small shortfalls are met in full and only the
/// longest texts wrap. Returns the width that remains spare.
fn grow(widths: &mut [f32], targets: &[f32], mut spare: f32) -> f32 {
    let mut shortfalls: Vec<(f32, &mut f32)> =
        widths.iter_mut().zip(targets).map(|(width, target)| ((target - *width).max(0.0), width)).collect();
    shortfalls.sort_by(|a, b| a.0.total_cmp(&b.0));
    let count = shortfalls.len();
    for (index, (shortfall, width)) in shortfalls.into_iter().enumerate() {
        let share = shortfall.min(spare / (count - index) as f32);
        *width += share;
        spare -= share;
    }
    spare
}
