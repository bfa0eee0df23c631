//! Parses the output of a Nagios-style plugin, including the common deviations from its format.

use crate::{number, unit};
use std::collections::HashSet;

/// The parsed output of a plugin.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Output {
    /// The status line and any further lines, without performance data.
    pub text: String,
    /// The performance values that the plugin could determine.
    pub values: Vec<PerformanceValue>,
    /// The labels of the values that are malformed or repeated.
    pub invalid: Vec<String>,
}

/// One `label=value[unit];warning;critical;min;max` item. The exit code already reflects the thresholds.
#[derive(Debug, PartialEq, Eq)]
pub struct PerformanceValue {
    /// The name that the plugin gives the value.
    pub label: String,
    /// The number as text, so that a large counter keeps all its digits.
    pub value: String,
    /// The unit, which may be empty. A counter has the unit of its rate.
    pub unit: String,
    /// Whether the value is a counter that only increases.
    pub is_counter: bool,
}

/// Parses standard output. Performance data follows a `|` on any line. After a line other than the first, it can
/// continue on the next lines.
pub fn parse(stdout: &str) -> Output {
    let (mut output, mut labels, mut in_data) = (Output::default(), HashSet::new(), false);
    let mut lines = Vec::new();
    for (index, line) in stdout.trim_start_matches('\u{feff}').trim().lines().enumerate() {
        let (text, mut data) = match split_line(line) {
            // Tables and usage messages contain bars too.
            Some((_, data)) if index > 0 && !data.contains('=') && !data.trim().is_empty() => {
                (Some(line), "")
            }
            Some((text, data)) => {
                in_data = index > 0;
                (Some(text), data)
            }
            None if in_data && continues_data(line) => (None, line),
            None => (Some(line), ""),
        };
        lines.extend(text.map(str::trim_end));
        while let Some((label, value)) = next_item(&mut data) {
            match parse_value(&label, value) {
                // Module names are compared without regard to case.
                Some(value) if labels.insert(label.to_lowercase()) => output.values.push(value),
                None if is_undetermined(value) => {}
                _ => output.invalid.push(label),
            }
        }
    }
    lines.join("\n").trim().clone_into(&mut output.text);
    output
}

/// Splits a line at the bar that starts its data. Earlier bars are text, as in the arguments that `check_procs` repeats.
fn split_line(line: &str) -> Option<(&str, &str)> {
    let (text, data) = line.split_once('|')?;
    let label = data.split_once('=').map_or("", |(label, _)| label);
    let later = label.rfind('|').filter(|_| !label.trim_start().starts_with('\''));
    let at = text.len() + later.map_or(0, |at| at + 1);
    Some((&line[..at], &line[at + 1..]))
}

/// Distinguishes performance data from text that contains `=`, such as `[OK] Fan: 1200 rpm, limit=900`. As a label, such
/// text would change with every reading.
fn continues_data(mut line: &str) -> bool {
    let is_quoted = line.trim_start().starts_with('\'') && line.contains("'=");
    let starts_with_item = line.split_whitespace().next().is_some_and(|word| word.find('=') > Some(0));
    next_item(&mut line).is_some_and(|(label, value)| {
        let has_reading = label.split(": ").skip(1).any(|rest| number::split(rest.trim_start()).is_some());
        let is_prose = has_reading
            || (label.contains(" (") && !label.ends_with(')'))
            || [", ", "] ", " - "].iter().any(|mark| label.contains(mark));
        is_quoted
            || starts_with_item
            || (!is_prose && (is_undetermined(value) || number::split(value).is_some()))
    })
}

fn is_undetermined(value: &str) -> bool {
    matches!(value, "U" | "U%")
}

fn is_separator(c: char) -> bool {
    c.is_whitespace() || ",;|".contains(c)
}

/// Removes the first item, and returns its label and its value with the unit. In a quoted label, two quotes stand for
/// one. Some plugins omit the quotes around a label with spaces, so a space does not end a label.
fn next_item<'a>(data: &mut &'a str) -> Option<(String, &'a str)> {
    let text = Some(data.trim_start_matches(is_separator).trim_end()).filter(|text| !text.is_empty())?;
    let (label, rest) = if let Some(quoted) = text.strip_prefix('\'') {
        quoted.split_once("'=").unwrap_or((quoted, ""))
    } else {
        let (label, rest) = text.split_at(text.find(['=', '|']).unwrap_or(text.len()));
        (label, rest.strip_prefix('=').unwrap_or(rest))
    };
    let (fields, rest) = rest.split_at(spaced_fields_len(rest));
    *data = rest;
    let label = label.replace("''", "'").replace(char::is_control, " ");
    Some((label.trim().to_owned(), fields.split(';').next()?.trim()))
}

/// Like [`fields_len`], but includes stray spaces, as in `used= 1.2 GB; 2; 3`. Otherwise the rest would start the next
/// label, which would change with the reading.
fn spaced_fields_len(text: &str) -> usize {
    // In `a=1 MB free=2`, only the end of the line shows whether the plugin sets its units apart.
    let last_space = text.char_indices().rev().take(8).find(|(_, c)| *c == ' ');
    let ends_with_unit = last_space.is_some_and(|(at, _)| is_unit(&text[at + 1..]));
    let (mut end, mut previous, mut is_spaced) = (fields_len(text), 0, false);
    while text[end..].starts_with(' ') {
        let (last, next) = (&text[previous..end], text[end..].trim_start());
        let word = &next[..fields_len(next)];
        let is_number = number::split(word).is_some();
        let belongs = word.contains(';')
            || (is_number && (last.is_empty() || word.contains(':') || (is_spaced && last.ends_with(';'))))
            || (ends_with_unit && is_unit(word) && number::parse(last).is_some());
        if !belongs || word.contains(['=', '\'']) {
            break;
        }
        previous = text.len() - next.len();
        (end, is_spaced) = (previous + word.len(), true);
    }
    end
}

fn is_unit(word: &str) -> bool {
    word == "%" || unit::base_and_size(word).is_some()
}

/// Returns the length of an item's value and thresholds. Some plugins separate items with `,`, `;` or `|`.
fn fields_len(text: &str) -> usize {
    let starts_item = |rest: &str| {
        rest.starts_with('\'')
            || (rest.starts_with(|c: char| c.is_alphanumeric() || "/_".contains(c))
                && rest.split(is_separator).next().is_some_and(|word| word.contains('=')))
    };
    let end = text.match_indices(is_separator).find(|&(at, separator)| {
        let rest = &text[at + separator.len()..];
        match separator {
            // Plugins that follow the locale print a decimal comma.
            "," => starts_item(rest) || !rest.starts_with(|c: char| c.is_ascii_digit()),
            ";" => starts_item(rest),
            _ => true,
        }
    });
    end.map_or(text.len(), |(at, _)| at)
}

fn parse_value(label: &str, text: &str) -> Option<PerformanceValue> {
    let (value, unit) = number::split(text)?;
    // The start of a time or a hexadecimal number is not its value.
    let unit = unit.trim_start();
    let is_cut = matches!(
        unit.as_bytes(),
        [b'0'..=b'9', ..]
            | [b':' | b'd' | b'h', b'0'..=b'9', ..]
            | [b'x', b'0'..=b'9' | b'a'..=b'f' | b'A'..=b'F', ..]
    ) || (matches!(unit.as_bytes(), [b'm', b'0'..=b'9', .., b's']) && !unit.contains('/'));
    (!label.is_empty() && !is_cut && !unit.contains(char::is_control)).then(|| PerformanceValue {
        label: label.to_owned(),
        value: value.replace(',', "."),
        unit: if unit == "c" { "/s" } else { unit }.to_owned(),
        is_counter: unit == "c",
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn values(output: &Output) -> Vec<String> {
        output.values.iter().map(|item| format!("{}={}[{}]", item.label, item.value, item.unit)).collect()
    }

    #[test]
    fn parses_labels_units_and_separators() {
        for (data, expected) in [
            ("a=1;;;; 'it''s a=b'=-2.5ms;1;2 c=U;1 d e=0,5%\r\n", "a=1[] it's a=b=-2.5[ms] d e=0.5[%]"),
            ("f=2EB g=1e3c 'Bob's disk'=3m3", "f=2[EB] g=1e3[/s] Bob's disk=3[m3]"),
            ("a=1,b=2,5s;0:4;@1:6;c=3;;;|d=4,'e f'=5;U;0,5 | g=U%", "a=1[] b=2.5[s] c=3[] d=4[] e f=5[]"),
            ("a=14kB, b=1,é=2,5s;1,5;3,d e=4 , f=5,", "a=14[kB] b=1[] é=2.5[s] d e=4[] f=5[]"),
            ("a=   5 b = 6, c=1.2 GB; 2; 3 d=4;5 ;6 e=7", "a=5[] b=6[] c=1.2[GB] d=4[] e=7[]"),
            ("used=1.2 GB free=600 MB", "used=1.2[GB] free=600[MB]"),
            ("'a|b'=1 MB free=2;3; 5 min=4m3/s", "a|b=1[] MB free=2[] 5 min=4[m3/s]"),
            ("waiting=1;failed=2; done=3;", "waiting=1[] failed=2[] done=3[]"),
            ("1min=1,5min=2;15min=3;>=4", "1min=1[] 5min=2[] 15min=3[]"),
        ] {
            let output = parse(&format!("\u{feff}\nOK - fine | {data}"));
            assert_eq!((&*output.text, &*values(&output).join(" ")), ("OK - fine", expected));
            assert_eq!(output.invalid, [""; 0], "{data}");
        }
    }

    #[test]
    fn data_continues_after_the_long_text() {
        let output = parse("DISK OK | /=10MB\nfree=5\nboot is fine | /boot=2MB\n/a b=3MB\n\n'C: 1'=4\n");
        assert_eq!(output.text, "DISK OK\nfree=5\nboot is fine");
        assert_eq!(values(&output), ["/=10[MB]", "/boot=2[MB]", "/a b=3[MB]", "C: 1=4[]"]);
    }

    #[test]
    fn a_bar_in_the_status_line_is_text() {
        let output = parse("PROCS OK: 0 processes with args 'a|b' | procs=0;;;0;");
        assert_eq!((&*output.text, output.invalid.len()), ("PROCS OK: 0 processes with args 'a|b'", 0));
        assert_eq!(values(&output), ["procs=0[]"]);
    }

    #[test]
    fn a_malformed_value_does_not_affect_the_next() {
        let output =
            parse("OK\nx | a=0xFF b=1m30s c=2026-01-02 12:30 d=1\ne=N/A f= g=2\nDisk (C:)=3\n'h' is up");
        assert_eq!(output.text, "OK\nx\n'h' is up");
        assert_eq!(values(&output), ["d=1[]", "g=2[]", "Disk (C:)=3[]"]);
        assert_eq!(output.invalid, ["a", "b", "c", "e", "f"]);
    }

    #[test]
    fn text_never_becomes_part_of_a_label() {
        let output =
            parse("OK\nWet: 43% | wet=43%\nFan: 1200 min=900\n2 left\na | b\nHot: 26C | 3 s | hot=26C");
        assert_eq!(output.text, "OK\nWet: 43%\nFan: 1200 min=900\n2 left\na | b\nHot: 26C | 3 s");
        assert_eq!(values(&output), ["wet=43[%]", "hot=26[C]"]);
    }

    #[test]
    fn names_malformed_values_and_keeps_the_others() {
        let output = parse("x|a=;1 b=2 B=3 c=nan d=1e999 e=12:30 f=1,234.5 =4 'open=5");
        assert_eq!(values(&output), ["b=2[]"]);
        assert_eq!(output.invalid, ["a", "B", "c", "d", "e", "f", "", "open=5"]);
    }
}
