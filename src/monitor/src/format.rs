//! Formats values, thresholds and sizes for display.

use crate::{Kind, Module, Status};

/// Maximum characters of a text value, and of a threshold description.
const VALUE: usize = 120;
const LIMIT: usize = 80;

/// Formats a number with few digits, using an SI prefix for large values.
pub fn number(value: f64) -> String {
    let size = value.abs();
    let (short, letter) = match size {
        s if s >= 1e15 => return format!("{value:.2e}"),
        s if s >= 1e12 => (value / 1e12, "T"),
        s if s >= 1e9 => (value / 1e9, "G"),
        s if s >= 1e6 => (value / 1e6, "M"),
        s if s >= 1e4 => (value / 1e3, "k"),
        _ => (value, ""),
    };
    let decimals = match short.abs() {
        s if s >= 100.0 => 1,
        s if s >= 1.0 || s == 0.0 => 2,
        s if s >= 0.001 => 4,
        _ => 6,
    };
    let text = format!("{short:.decimals$}");
    let text = if text.contains('.') { text.trim_end_matches('0').trim_end_matches('.') } else { &text };
    let text = if text == "-0" { "0" } else { text };
    format!("{text}{letter}")
}

/// Truncates a text to `max_chars` characters, appending an ellipsis if it was longer.
pub fn short(text: &str, most: usize) -> String {
    match text.char_indices().nth(most) {
        Some((at, _)) => format!("{}…", &text[..at]),
        None => text.to_owned(),
    }
}

impl Module {
    /// Formats a value of this module with its unit. `data` is the value as stored in the module's state.
    pub fn value_in_words(&self, data: &str) -> String {
        if data.is_empty() {
            return "–".to_owned();
        }
        let text = match data.parse::<f64>() {
            Ok(number) if self.module_type.kind() == Kind::Boolean && self.unit.is_empty() => {
                return if number == 0.0 { "down" } else { "up" }.to_owned();
            }
            Ok(value) if !self.is_text() => number(value),
            _ => short(data.lines().next().unwrap_or(""), VALUE),
        };
        if self.unit.is_empty() { text } else { format!("{text}\u{a0}{}", short(&self.unit, 20)) }
    }

    /// Describes the threshold for this status, such as `critical at ≥ 90 %`; empty = none.
    pub fn limit_in_words(&self, status: Status) -> String {
        let (threshold, word) = match status {
            Status::Critical => (&self.critical, "critical"),
            Status::Warning => (&self.warning, "warning"),
            _ => return String::new(),
        };
        let said = threshold.in_words(&self.unit);
        if said.is_empty() { String::new() } else { short(&format!("{word} {said}"), LIMIT) }
    }
}

/// Formats a size in bytes, such as `3.1 MiB`.
pub fn size(bytes: f64) -> String {
    let (mut left, mut unit) = (bytes / 1024.0, "KiB");
    for larger in ["MiB", "GiB", "TiB"] {
        if left >= 1024.0 {
            (left, unit) = (left / 1024.0, larger);
        }
    }
    if left < 10.0 { format!("{left:.1} {unit}") } else { format!("{left:.0} {unit}") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_short() {
        for (bytes, text) in
            [(0.0, "0.0 KiB"), (5e4, "49 KiB"), (3.2e6, "3.1 MiB"), (5e12, "4.5 TiB"), (5e15, "4547 TiB")]
        {
            assert_eq!(size(bytes), text);
        }
    }

    #[test]
    fn numbers_are_short() {
        for (value, text) in [
            (0.0, "0"),
            (-0.0, "0"),
            (12.5, "12.5"),
            (100.0, "100"),
            (9999.0, "9999"),
            (12_345.0, "12.35k"),
            (3.2e9, "3.2G"),
            (0.012, "0.012"),
            (f64::MAX, "1.80e308"),
        ] {
            assert_eq!(number(value), text);
        }
    }
}
