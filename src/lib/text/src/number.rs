//! Parses measured values.

use std::borrow::Cow;

/// Parses a decimal number, with an optional sign and exponent. A comma is read as the decimal point, and surrounding
/// whitespace is allowed. Hexadecimal, words and infinity are rejected.
pub fn parse(text: &str) -> Option<f64> {
    let text = text.trim_matches([' ', '\t', '\n', '\r']);
    let text = if text.contains(',') { Cow::Owned(text.replacen(',', ".", 1)) } else { Cow::Borrowed(text) };
    text.parse().ok().filter(|number: &f64| number.is_finite())
}

/// Parses a number and its unit, which may be empty, as in `887W` or `23.5 °C`. Text with further digits, such as a date
/// or `3 of 4`, is ambiguous and rejected.
pub fn with_unit(text: &str) -> Option<(f64, &str)> {
    let (number, unit) = split(text.trim())?;
    let is_hexadecimal = number == "0" && unit.starts_with(['x', 'X']);
    let is_ambiguous = is_hexadecimal || unit.contains(|c: char| c.is_ascii_digit());
    parse(number).filter(|_| !is_ambiguous).map(|number| (number, unit.trim_start()))
}

/// Splits text into a number that [`parse`] accepts, and the rest.
pub(crate) fn split(text: &str) -> Option<(&str, &str)> {
    let end = text.find(|c: char| !c.is_ascii_digit() && !"+-.,eE".contains(c)).unwrap_or(text.len());
    // The `E` of a unit such as `EB` is not an exponent.
    let (number, rest) = text.split_at(text[..end].trim_end_matches(['e', 'E']).len());
    parse(number).map(|_| (number, rest))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_decimal_numbers_only() {
        for (text, number) in [(" +5\r\n", 5.0), ("-0,5", -0.5), (".5", 0.5), ("5.", 5.0), ("1.5e+09", 1.5e9)]
        {
            assert_eq!(parse(text), Some(number), "{text}");
        }
        for text in ["", "-", "0x10", "inf", "NaN", "1e999", "1,234.5", "1,2,3", "1 2", "5 W"] {
            assert_eq!(parse(text), None, "{text}");
        }
    }

    #[test]
    fn separates_a_unit_unless_the_text_is_ambiguous() {
        for (text, expected) in
            [("887W", (887.0, "W")), (" -3,5 °C ", (-3.5, "°C")), ("2EB", (2.0, "EB")), ("7", (7.0, ""))]
        {
            assert_eq!(with_unit(text), Some(expected));
        }
        for text in ["3 of 4", "2026-01-02", "10.0.0.1", "0xFF", "12:30", "W"] {
            assert_eq!(with_unit(text), None, "{text}");
        }
    }
}
