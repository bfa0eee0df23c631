//! PURE: Lays out a table within a width.

use super::sanitize;
use ratatui::text::Span;

const GAP: &str = "  ";
/// Columns are omitted before any becomes narrower than this.
const READABLE_WIDTH: usize = 20;
/// The narrowest that a column becomes when no more can be omitted.
const MIN_WIDTH: usize = 6;
/// The headings of the columns that are never omitted, like the first one.
const ESSENTIAL: &[&str] = &[
    "AGENT", "CAUSE", "ERROR", "EVENT", "MODULE", "NAME", "PROBLEM", "RESULT", "STATE", "STATUS", "SUMMARY",
    "VALUE",
];

struct Column {
    heading: String,
    cells: Vec<String>,
    width: usize,
    /// Whether a part of a cell would be useless, as with an ID or a time.
    is_rigid: bool,
}

impl Column {
    fn new(heading: &str, cells: Vec<String>) -> Column {
        let heading = heading.to_uppercase();
        let width = cells.iter().map(|cell| width_of(cell)).fold(width_of(&heading), usize::max);
        let has_times = cells.iter().any(|cell| cell.len() == width && cell.ends_with(" UTC") && width < 30);
        Column { is_rigid: heading == "ID" || has_times, heading, cells, width }
    }

    fn width_within(&self, limit: usize) -> usize {
        if self.is_rigid { self.width } else { self.width.min(limit) }
    }

    fn is_blank(&self) -> bool {
        self.cells.iter().all(|cell| matches!(cell.as_str(), "" | "-"))
    }
}

/// Formats a table. To fit `max_width`, it shortens cells and omits columns, and then says so in its last line.
pub(super) fn format(header: &[&str], rows: &[Vec<String>], max_width: Option<usize>) -> String {
    let cells = |index: usize| -> Vec<String> {
        rows.iter().map(|row| sanitize(row.get(index).map_or("", String::as_str))).collect()
    };
    let mut columns: Vec<Column> =
        header.iter().enumerate().map(|(index, heading)| Column::new(heading, cells(index))).collect();
    // Names with values stay readable when the terminal wraps them, and a value may have to be copied.
    let hint = max_width.filter(|_| header.len() > 2).and_then(|max_width| fit(&mut columns, max_width));
    let mut lines = vec![line(&columns, |column| &column.heading)];
    lines.extend((0..rows.len()).map(|row| line(&columns, |column| &column.cells[row])));
    lines.extend(hint);
    lines.join("\n") + "\n"
}

/// Omits and narrows columns. Returns a hint if that hides anything.
fn fit(columns: &mut Vec<Column>, max_width: usize) -> Option<String> {
    let fits = |columns: &[Column], limit: usize| {
        columns.iter().map(|column| column.width_within(limit) + GAP.len()).sum::<usize>()
            <= max_width + GAP.len()
    };
    if fits(columns, usize::MAX) {
        return None;
    }
    let count = columns.len();
    columns.retain(|column| !column.is_blank());
    while !fits(columns, READABLE_WIDTH) {
        let last_optional = columns.iter().rposition(|column| !ESSENTIAL.contains(&column.heading.as_str()));
        let Some(index) = last_optional.filter(|index| *index > 0) else { break };
        columns.remove(index);
    }
    let limit = (MIN_WIDTH..max_width).rev().find(|limit| fits(columns, *limit)).unwrap_or(MIN_WIDTH);
    for column in columns.iter_mut() {
        column.width = column.width_within(limit);
    }
    Some(match count - columns.len() {
        0 => "(--wide shows the full text)".to_owned(),
        omitted => format!("(--wide shows {})", elpis_monitor::format::count_of(omitted, "more column")),
    })
}

fn line<'a>(columns: &'a [Column], cell: impl Fn(&'a Column) -> &'a String) -> String {
    let cells: Vec<String> = columns.iter().map(|column| resize(cell(column), column.width)).collect();
    cells.join(GAP).trim_end().to_owned()
}

/// Pads or shortens a text. A format width would count characters, and is limited to 65,535.
fn resize(text: &str, width: usize) -> String {
    let mut text = text.to_owned();
    if width_of(&text) > width {
        text = text.chars().take(width).collect();
        while width_of(&text) >= width && text.pop().is_some() {}
        text.push('…');
    }
    format!("{text}{}", " ".repeat(width.saturating_sub(width_of(&text))))
}

/// Returns how many cells of a terminal the text takes. East Asian characters take two.
fn width_of(text: &str) -> usize {
    if text.is_ascii() { text.len() } else { Span::raw(text).width() }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table(max_width: Option<usize>) -> String {
        let name = "東京 disk ".repeat(6);
        let row = ["12", name.trim(), "-", "2026-12-26 22:00:00 UTC", "n1", "critical"].map(str::to_owned);
        format(&["id", "name", "note", "time", "node", "status"], &[row.to_vec()], max_width)
    }

    #[test]
    fn fits_every_width_and_keeps_the_essential_columns() {
        for width in 30..120 {
            let text = table(Some(width));
            assert!(text.lines().all(|line| width_of(line) <= width), "{width}:\n{text}");
            assert!(text.contains("\n12  東京") && text.contains("critical"), "{text}");
            assert_eq!(text.contains("2026"), text.contains(":00 UTC"), "{text}");
            assert_eq!(text.contains("--wide"), text != table(None), "{text}");
        }
    }

    #[test]
    fn omits_blank_columns_and_then_those_on_the_right() {
        let text = table(Some(60));
        assert_eq!(text.split_whitespace().take(4).collect::<Vec<_>>(), ["ID", "NAME", "TIME", "STATUS"]);
        assert!(text.ends_with("(--wide shows 2 more columns)\n"), "{text}");
    }
}
