//! Parses the exit code and output of a Nagios-style plugin.

use crate::report::Status;

/// The parsed output of a plugin.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Output {
    /// The status line and any further lines, without performance data.
    pub(crate) text: String,
    /// The performance values that the plugin could determine.
    pub(crate) values: Vec<PerformanceValue>,
    /// The labels of the values that are malformed or repeated.
    pub(crate) invalid: Vec<String>,
}

/// One `label=value[unit];warning;critical;min;max` item. The exit code already reflects the thresholds.
#[derive(Debug, PartialEq)]
pub(crate) struct PerformanceValue {
    pub(crate) label: String,
    pub(crate) value: f64,
    pub(crate) unit: String,
}

/// Returns the status for an exit code, and the code's conventional name. A report cannot set the status
/// "unknown", and a check that could not run must not look healthy, so exit code 3 is a warning for a text
/// module. A numeric module gets no value, which the server shows as unknown.
pub(crate) fn status(exit_code: i32) -> Option<(Status, &'static str)> {
    match exit_code {
        0 => Some((Status::Normal, "OK")),
        1 => Some((Status::Warning, "WARNING")),
        2 => Some((Status::Critical, "CRITICAL")),
        3 => Some((Status::Warning, "UNKNOWN")),
        _ => None,
    }
}

/// Parses standard output. Performance data follows a `|` on the first line, and runs from the next `|` to
/// the end of the output.
pub(crate) fn parse(stdout: &str) -> Output {
    let (first, rest) = stdout.split_once('\n').unwrap_or((stdout, ""));
    let (summary, first_data) = first.split_once('|').unwrap_or((first, ""));
    let (details, more_data) = rest.split_once('|').unwrap_or((rest, ""));
    let text = format!("{}\n{}", summary.trim(), details.trim_end()).trim().to_owned();
    let mut output = Output { text, ..Output::default() };
    let mut labels = std::collections::HashSet::new();
    for line in [first_data].into_iter().chain(more_data.lines()) {
        let mut rest = line.trim();
        while !rest.is_empty() {
            let (label, after_label) = split_label(rest);
            let (fields, remainder) = split_fields(after_label);
            rest = remainder.trim_start_matches(|c: char| c.is_whitespace() || c == '|');
            let value = fields.strip_prefix('=').and_then(|fields| fields.split(';').next());
            // `U` means that the plugin could not determine the value.
            if matches!(value, Some("U" | "U%")) {
                continue;
            }
            match value.and_then(split_number) {
                // The server compares module names without regard to case.
                Some((value, unit)) if !label.is_empty() && labels.insert(label.to_lowercase()) => {
                    output.values.push(PerformanceValue { label, value, unit: unit.to_owned() });
                }
                _ => output.invalid.push(label),
            }
        }
    }
    output
}

/// Splits off a label. In a quoted label, two quotes stand for one. Some plugins omit the quotes around a
/// label with spaces, so an unquoted label ends only at `=`.
fn split_label(text: &str) -> (String, &str) {
    let Some(mut rest) = text.strip_prefix('\'') else {
        let (label, rest) = text.split_at(text.find('=').unwrap_or(text.len()));
        return (label.trim().to_owned(), rest);
    };
    let mut label = String::new();
    while let Some((part, after)) = rest.split_once('\'') {
        label.push_str(part);
        match after.strip_prefix('\'') {
            Some(after) => rest = after,
            None => return (label, after),
        }
        label.push('\'');
    }
    (label + rest, "")
}

/// Splits off the text from `=` to the next item. Some plugins separate items with `,`, `;` or `|`.
fn split_fields(text: &str) -> (&str, &str) {
    let is_separator = |c: char| c.is_whitespace() || ",;|".contains(c);
    let starts_item = |rest: &str| {
        rest.starts_with('\'')
            || (rest.starts_with(|c: char| c.is_alphabetic() || c == '/')
                && rest.split(is_separator).next().is_some_and(|word| word.contains('=')))
    };
    text.match_indices(is_separator)
        .map(|(index, separator)| (&text[..index], separator, &text[index + separator.len()..]))
        .find(|(_, separator, rest)| !matches!(*separator, "," | ";") || starts_item(rest))
        .map_or((text, ""), |(fields, _, rest)| (fields, rest))
}

/// Splits a value such as `1.5e3ms` or `0,25s` into its number and unit.
fn split_number(text: &str) -> Option<(f64, &str)> {
    let text = text.trim_end_matches(',');
    let end = text.find(|c: char| !c.is_ascii_digit() && !"+-.,eE".contains(c)).unwrap_or(text.len());
    // The `E` of a unit such as `EB` is not an exponent.
    let (number, unit) = text.split_at(text[..end].trim_end_matches(['e', 'E']).len());
    let value: f64 = number.replace(',', ".").parse().ok()?;
    value.is_finite().then_some((value, unit))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn values(output: &Output) -> Vec<(&str, f64, &str)> {
        output.values.iter().map(|item| (&*item.label, item.value, &*item.unit)).collect()
    }

    #[test]
    fn parses_labels_units_and_empty_fields() {
        let output = parse("OK - fine | a=1;;;; 'it''s a=b'=-2.5ms;1;2 c=U;1 d e=0,5% f=2EB g=1e3c\r\n");
        assert_eq!(output.text, "OK - fine");
        let expected =
            [("a", 1.0, ""), ("it's a=b", -2.5, "ms"), ("d e", 0.5, "%"), ("f", 2.0, "EB"), ("g", 1e3, "c")];
        assert_eq!(values(&output), expected);
        assert!(output.invalid.is_empty());
    }

    #[test]
    fn accepts_other_separators_between_items() {
        let output = parse("OK|a=1,b=2,5s;0:4;@1:6;c=3;;;|d=4,'e f'=5;U;0,5 | g=U% h=6, i=7;");
        let expected = [("a", 1.0), ("b", 2.5), ("c", 3.0), ("d", 4.0), ("e f", 5.0), ("h", 6.0), ("i", 7.0)];
        let expected = expected.map(|(label, value)| (label, value, if label == "b" { "s" } else { "" }));
        assert_eq!(values(&output), expected);
        assert!(output.invalid.is_empty());
    }

    #[test]
    fn parses_multiple_lines() {
        let output = parse("DISK OK | /=10MB\nroot is fine\nboot is fine | /boot=2MB\n/home=3MB\n");
        assert_eq!(output.text, "DISK OK\nroot is fine\nboot is fine");
        assert_eq!(values(&output), [("/", 10.0, "MB"), ("/boot", 2.0, "MB"), ("/home", 3.0, "MB")]);
    }

    #[test]
    fn names_malformed_values_and_keeps_the_others() {
        let output = parse("x|a=;1 b=2 B=3 c=nan d=1e999 =4 'open=5");
        assert_eq!(values(&output), [("b", 2.0, "")]);
        assert_eq!(output.invalid, ["a", "B", "c", "d", "", "open=5"]);
    }

    #[test]
    fn only_exit_code_zero_is_healthy() {
        for code in -1..=255 {
            assert_eq!(matches!(status(code), Some((Status::Normal, _))), code == 0);
        }
    }
}
