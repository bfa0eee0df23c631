//! Formats values, thresholds and sizes for display.

use crate::{Module, Status, ValueKind};
use std::cmp::Ordering;

/// Maximum characters of a text value, and of a threshold description.
const MAX_VALUE_CHARS: usize = 120;
const MAX_THRESHOLD_CHARS: usize = 80;

/// Formats a rate as a whole number, or below 10 with two significant digits.
pub fn format_rate(rate: f64) -> String {
    let scale = 10_f64.powf((1.0 - rate.log10().floor()).clamp(0.0, 6.0));
    ((rate * scale).round() / scale).to_string()
}

/// Formats a number with few digits, using an SI prefix for large values.
pub fn format_number(value: f64) -> String {
    let magnitude = value.abs();
    let (scaled, prefix) = match magnitude {
        s if s >= 1e15 => return format!("{value:.2e}"),
        s if s >= 1e12 => (value / 1e12, "T"),
        s if s >= 1e9 => (value / 1e9, "G"),
        s if s >= 1e6 => (value / 1e6, "M"),
        s if s >= 1e4 => (value / 1e3, "k"),
        _ => (value, ""),
    };
    let decimals = match scaled.abs() {
        s if s >= 100.0 => 1,
        s if s >= 1.0 || s == 0.0 => 2,
        s if s >= 0.001 => 4,
        _ => 6,
    };
    let text = format!("{scaled:.decimals$}");
    let text = if text.contains('.') { text.trim_end_matches('0').trim_end_matches('.') } else { &text };
    let text = if text == "-0" { "0" } else { text };
    format!("{text}{prefix}")
}

/// Removes the trailing zeros from a number that is stored with five decimals. Any other text is returned unchanged.
pub fn trim_stored_number(data: &str) -> &str {
    let has_five_decimals = data.split_once('.').is_some_and(|(_, decimals)| decimals.len() == 5);
    match has_five_decimals && data.bytes().all(|byte| byte.is_ascii_digit() || b"-.".contains(&byte)) {
        true => data.trim_end_matches('0').trim_end_matches('.'),
        false => data,
    }
}

/// Truncates a text to `max_chars` characters, appending an ellipsis if it was longer.
pub fn ellipsize(text: &str, max_chars: usize) -> String {
    match text.char_indices().nth(max_chars) {
        Some((at, _)) => format!("{}…", &text[..at]),
        None => text.to_owned(),
    }
}

/// Compares names as people do: ignoring case, and runs of digits by their value, so `web-2` precedes `Web-10`.
pub fn natural_cmp(a: &str, b: &str) -> Ordering {
    let (mut a_rest, mut b_rest) = (a, b);
    loop {
        let (Some(a_first), Some(b_first)) = (a_rest.chars().next(), b_rest.chars().next()) else {
            return a_rest.len().cmp(&b_rest.len()).then_with(|| a.cmp(b));
        };
        let order = if a_first.is_ascii_digit() && b_first.is_ascii_digit() {
            take_number(&mut a_rest).cmp(&take_number(&mut b_rest))
        } else {
            (a_rest, b_rest) = (&a_rest[a_first.len_utf8()..], &b_rest[b_first.len_utf8()..]);
            if a_first == b_first {
                Ordering::Equal
            } else {
                a_first.to_lowercase().cmp(b_first.to_lowercase())
            }
        };
        if order.is_ne() {
            return order;
        }
    }
}

/// Removes the leading digits from `text`, and returns a key that orders them by value however many there are.
fn take_number<'a>(text: &mut &'a str) -> (usize, &'a str) {
    let (digits, rest) = text.split_at(text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len()));
    *text = rest;
    let digits = digits.trim_start_matches('0');
    (digits.len(), digits)
}

impl Module {
    /// Formats a value of this module with its unit. `data` is the value as stored in the module's state.
    pub fn format_value(&self, data: &str) -> String {
        if data.is_empty() {
            return "–".to_owned();
        }
        let text = match data.parse::<f64>() {
            Ok(number) if self.module_type.kind() == ValueKind::Boolean && self.unit.is_empty() => {
                return if number == 0.0 { "down" } else { "up" }.to_owned();
            }
            Ok(value) if !self.is_text() => {
                crate::normalize::format_tiny(value).unwrap_or_else(|| format_number(value))
            }
            _ => ellipsize(data.lines().next().unwrap_or(""), MAX_VALUE_CHARS),
        };
        if self.unit.is_empty() { text } else { format!("{text}\u{a0}{}", ellipsize(&self.unit, 20)) }
    }

    /// Describes the threshold for this status, such as `critical at ≥ 90 %`; empty = none.
    pub fn describe_threshold(&self, status: Status) -> String {
        let (threshold, status_name) = match status {
            Status::Critical => (&self.critical, "critical"),
            Status::Warning => (&self.warning, "warning"),
            _ => return String::new(),
        };
        let description = threshold.describe(&self.unit);
        if description.is_empty() {
            String::new()
        } else {
            ellipsize(&format!("{status_name} {description}"), MAX_THRESHOLD_CHARS)
        }
    }
}

/// Formats a size in bytes, such as `512 B` or `3.1 MiB`.
pub fn format_size(bytes: f64) -> String {
    if bytes.abs() < 1024.0 {
        return format!("{bytes:.0} B");
    }
    let (mut amount, mut unit) = (bytes / 1024.0, "KiB");
    for larger in ["MiB", "GiB", "TiB"] {
        if amount >= 1024.0 {
            (amount, unit) = (amount / 1024.0, larger);
        }
    }
    if amount < 10.0 { format!("{amount:.1} {unit}") } else { format!("{amount:.0} {unit}") }
}

/// Formats a count with a noun whose plural ends in "s", such as `1 day` or `2 days`.
pub fn count_of(count: impl std::fmt::Display, noun: &str) -> String {
    let count = count.to_string();
    format!("{count} {noun}{}", if count == "1" { "" } else { "s" })
}

/// Returns whether two names differ only in case, in one character, or in the order of two adjacent characters.
pub fn is_typo_of(a: &str, b: &str) -> bool {
    let [a, b] = [a, b].map(|name| name.to_lowercase().chars().collect::<Vec<_>>());
    let prefix = a.iter().zip(&b).take_while(|(a, b)| a == b).count();
    let (a, b) = (&a[prefix..], &b[prefix..]);
    let suffix = a.iter().rev().zip(b.iter().rev()).take_while(|(a, b)| a == b).count();
    match (&a[..a.len() - suffix], &b[..b.len() - suffix]) {
        ([] | [_], [] | [_]) => true,
        ([a1, a2], [b1, b2]) => a1 == b2 && a2 == b1,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn count_of_one_is_singular() {
        assert_eq!([0, 1, 21].map(|count| count_of(count, "day")), ["0 days", "1 day", "21 days"]);
    }

    #[test]
    fn sorts_names_naturally() {
        let sorted =
            ["", "db", "db-02", "db-2", "db-2a", "DB-10", "db-99999999999999999999999", "Web-1", "ñu"];
        let mut names = sorted;
        names.reverse();
        names.sort_by(|a, b| natural_cmp(a, b));
        assert_eq!(names, sorted);
    }

    #[test]
    fn trims_only_stored_numbers() {
        let trimmed = ["94.30000", "100.00000", "0.00000", "100", "v1.20000"].map(trim_stored_number);
        assert_eq!(trimmed, ["94.3", "100", "0", "100", "v1.20000"]);
    }

    #[test]
    fn formats_sizes() {
        for (bytes, text) in [
            (0.0, "0 B"),
            (1023.0, "1023 B"),
            (1024.0, "1.0 KiB"),
            (5e4, "49 KiB"),
            (3.2e6, "3.1 MiB"),
            (5e12, "4.5 TiB"),
            (5e15, "4547 TiB"),
        ] {
            assert_eq!(format_size(bytes), text);
        }
    }

    #[test]
    fn formats_numbers_compactly() {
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
            assert_eq!(format_number(value), text);
        }
    }

    #[test]
    fn recognizes_typing_errors() {
        for typo in ["Web-10", "web10", "wbe-10", "web-100", "wex-10"] {
            assert!(is_typo_of(typo, "web-10"), "{typo}");
        }
        for other in ["db-10", "web-23", ""] {
            assert!(!is_typo_of(other, "web-10"), "{other}");
        }
    }
}
