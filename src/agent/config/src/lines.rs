//! Splits a file into tokens and values.

use crate::diagnostic::Diagnostics;

pub(crate) const MAX_LINE_BYTES: usize = 64 * 1024;
/// These limits apply to the main file and its includes together.
const MAX_TOTAL_LINES: usize = 100_000;
const MAX_TOTAL_BYTES: usize = 4 * 1024 * 1024;

/// A line that is neither blank nor a comment.
#[derive(Clone, Copy)]
pub(crate) struct Line<'a> {
    pub(crate) file: Option<&'a str>,
    pub(crate) number: usize,
    pub(crate) token: &'a str,
    pub(crate) value: &'a str,
    /// The line was reported as unreadable, and its value discarded.
    pub(crate) unreadable: bool,
}

impl<'a> Line<'a> {
    /// The part of the token that is safe to quote: for `server_pwd=secret`, it is `server_pwd`.
    pub(crate) fn name(&self) -> &'a str {
        let length =
            self.token.bytes().take(64).take_while(|b| b.is_ascii_alphanumeric() || *b == b'_').count();
        &self.token[..length]
    }
}

/// Reads files within a shared size limit.
#[derive(Default)]
pub(crate) struct LineReader {
    lines: usize,
    bytes: usize,
}

impl LineReader {
    pub(crate) fn read<'a>(
        &mut self,
        file: Option<&'a str>,
        text: &'a str,
        diagnostics: &mut Diagnostics,
    ) -> Vec<Line<'a>> {
        let mut lines = Vec::new();
        let text = text.trim_start_matches('\u{feff}');
        // A line ends with LF, CRLF or CR.
        for (index, text) in text.lines().flat_map(|line| line.trim_end_matches('\r').split('\r')).enumerate()
        {
            let text = text.trim();
            if text.is_empty() || text.starts_with('#') {
                continue;
            }
            let (token, value) = text.split_once(char::is_whitespace).unwrap_or((text, ""));
            let mut line =
                Line { file, number: index + 1, token, value: value.trim_start(), unreadable: false };
            self.lines += 1;
            self.bytes += text.len();
            if self.lines > MAX_TOTAL_LINES || self.bytes > MAX_TOTAL_BYTES {
                let limit = format!("{MAX_TOTAL_LINES} lines or {} MiB", MAX_TOTAL_BYTES >> 20);
                diagnostics.error(
                    &line,
                    format!("the configuration exceeds {limit}, so the rest is ignored; shorten it"),
                );
                break;
            }
            if let Some(problem) = problem(text) {
                diagnostics.error(&line, problem);
                line = Line { value: "", unreadable: true, ..line };
            }
            lines.push(line);
        }
        lines
    }
}

fn problem(text: &str) -> Option<&'static str> {
    if text.len() > MAX_LINE_BYTES {
        Some("the line is longer than 64 KiB; move long commands into a script")
    } else if text.contains('\0') {
        Some("the line contains a NUL character; save the file as UTF-8")
    } else {
        None
    }
}
