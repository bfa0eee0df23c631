//! Writes lines to the standard streams. A closed stream must not abort a transfer, so write errors are ignored.

use std::io::{self, Write as _};

/// Writes trusted text to standard output.
pub(crate) fn print(text: &str) {
    let _ = writeln!(io::stdout(), "{text}");
}

/// Writes exactly one line to standard error.
pub(crate) fn print_error(text: &str) {
    let _ = writeln!(io::stderr(), "{}", single_line(text));
}

/// Escapes the characters with which text could forge a log line or control a terminal.
pub(crate) fn single_line(text: &str) -> String {
    let mut line = String::with_capacity(text.len());
    for character in text.chars() {
        if character.is_control() || matches!(character, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}') {
            line.extend(character.escape_default());
        } else {
            line.push(character);
        }
    }
    line
}
