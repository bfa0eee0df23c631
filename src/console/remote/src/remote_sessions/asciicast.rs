//! Encodes terminal output as lines of an asciicast v2 file. Pure code.

use elpis_remote_protocol::TerminalSize;
use serde_json::json;
use std::time::Duration;

/// Returns the first line. `started` is in Unix seconds.
pub(super) fn header(size: TerminalSize, started: i64) -> String {
    format!("{}\n", json!({ "version": 2, "width": size.columns, "height": size.rows, "timestamp": started }))
}

fn event(elapsed: Duration, code: char, data: &str) -> String {
    format!("[{:.3},\"{code}\",{}]\n", elapsed.as_secs_f64(), json!(data))
}

pub(super) fn output_event(elapsed: Duration, text: &str) -> String {
    event(elapsed, 'o', text)
}

pub(super) fn resize_event(elapsed: Duration, size: TerminalSize) -> String {
    event(elapsed, 'r', &format!("{}x{}", size.columns, size.rows))
}

/// Decodes UTF-8 that arrives in pieces, replacing invalid bytes.
#[derive(Default)]
pub(super) struct Utf8Decoder {
    /// The start of a character that continues in the next piece.
    incomplete: Vec<u8>,
}

impl Utf8Decoder {
    pub(super) fn decode(&mut self, data: &[u8]) -> String {
        let mut bytes = std::mem::take(&mut self.incomplete);
        bytes.extend_from_slice(data);
        let tail = bytes.utf8_chunks().last().map_or(&[][..], |chunk| chunk.invalid());
        if std::str::from_utf8(tail).is_err_and(|error| error.error_len().is_none()) {
            self.incomplete = tail.to_vec();
        }
        String::from_utf8_lossy(&bytes[..bytes.len() - self.incomplete.len()]).into_owned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn characters_survive_any_split() {
        let bytes = ["añ€😀".as_bytes(), b"\xff\xe2z"].concat();
        for size in 1..=bytes.len() {
            let mut decoder = Utf8Decoder::default();
            let text: String = bytes.chunks(size).map(|piece| decoder.decode(piece)).collect();
            assert_eq!(text, "añ€😀\u{fffd}\u{fffd}z", "{size}");
        }
    }

    #[test]
    fn events_are_single_json_lines() {
        let elapsed = Duration::from_millis(1500);
        assert_eq!(output_event(elapsed, "\x1b\"\n"), "[1.500,\"o\",\"\\u001b\\\"\\n\"]\n");
        assert_eq!(
            resize_event(elapsed, TerminalSize { columns: 90, rows: 30 }),
            "[1.500,\"r\",\"90x30\"]\n"
        );
    }
}
