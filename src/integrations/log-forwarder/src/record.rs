//! Converts a journal entry, as written by `journalctl --output=json`, to a framed syslog record. Performs no
//! I/O.

use jiff::Timestamp;
use serde_json::{Map, Value};

/// Maximum message length in bytes, which log servers accept by default. A longer message is truncated and
/// ends in `…`.
pub const MAX_MESSAGE_BYTES: usize = 8000;
/// Defaults for an entry that specifies neither: priority informational, facility daemon.
const DEFAULT_PRIORITY: u8 = 6;
const DEFAULT_FACILITY: u8 = 3;
const NOTICE_PRIORITY: u8 = 5;
const AUDIT_FACILITY: u8 = 13;

/// A syslog message (RFC 5424).
#[derive(Clone, Copy, Debug)]
pub struct Message<'a> {
    /// The facility times 8, plus the severity.
    pub priority: u8,
    pub time: Timestamp,
    pub host: &'a str,
    pub app_name: &'a str,
    /// The process ID; empty = unknown.
    pub process: &'a str,
    pub text: &'a str,
    /// Whether a byte order mark declares the text as UTF-8. rsyslog passes it on, which breaks JSON parsers.
    pub has_bom: bool,
}

impl<'a> Message<'a> {
    /// Creates a message with the facility "log audit", and the severity notice or informational. `text` should be
    /// ASCII, because the message has no byte order mark.
    #[must_use]
    pub fn audit(is_notable: bool, time: Timestamp, host: &'a str, text: &'a str) -> Message<'a> {
        let priority = AUDIT_FACILITY * 8 + if is_notable { NOTICE_PRIORITY } else { DEFAULT_PRIORITY };
        Message { priority, time, host, app_name: "elpis-audit", process: "", text, has_bom: false }
    }

    /// Returns the record, prefixed with its length (RFC 5425, section 4.3).
    #[must_use]
    pub fn frame(&self) -> Vec<u8> {
        let record = format!(
            "<{}>1 {:.6} {} {} {} - - {}{}",
            self.priority,
            self.time,
            header_field(self.host, 255),
            header_field(self.app_name, 48),
            header_field(self.process, 128),
            if self.has_bom { "\u{feff}" } else { "" },
            truncate(&self.text.replace('\0', "\u{fffd}")),
        );
        format!("{} {record}", record.len()).into_bytes()
    }
}

/// A journal entry that is ready to send.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Record {
    /// Journal cursor from which to resume after this entry.
    pub(crate) cursor: String,
    /// The record, prefixed with its length (RFC 5425, section 4.3).
    pub(crate) frame: Vec<u8>,
}

/// Parses one line. Returns `None` if it is not a journal entry.
pub(crate) fn parse_entry(line: &str) -> Option<Record> {
    let Ok(Value::Object(entry)) = serde_json::from_str(line) else { return None };
    let cursor = entry.get("__CURSOR")?.as_str()?.to_owned();
    let micros = entry.get("__REALTIME_TIMESTAMP")?.as_str()?.parse().ok()?;
    let time = Timestamp::from_microsecond(micros).ok()?;
    let number = |name: &str, max: u8| field(&entry, name).parse().ok().filter(|n| *n <= max);
    let priority = number("SYSLOG_FACILITY", 23).unwrap_or(DEFAULT_FACILITY) * 8
        + number("PRIORITY", 7).unwrap_or(DEFAULT_PRIORITY);
    let process = match field(&entry, "_PID") {
        none if none.is_empty() => field(&entry, "SYSLOG_PID"),
        process => process,
    };
    let (host, app_name, text) = (field(&entry, "_HOSTNAME"), app_name(&entry), field(&entry, "MESSAGE"));
    let message = Message {
        priority,
        time,
        host: &host,
        app_name: &app_name,
        process: &process,
        text: &text,
        has_bom: true,
    };
    Some(Record { cursor, frame: message.frame() })
}

/// Returns the syslog application name. All Elpis services share one binary, so they are identified by their
/// unit.
fn app_name(entry: &Map<String, Value>) -> String {
    let unit = field(entry, "_SYSTEMD_UNIT");
    match unit.strip_suffix(".service") {
        Some(unit) if unit.starts_with("elpis-") => unit.to_owned(),
        _ => match field(entry, "SYSLOG_IDENTIFIER") {
            none if none.is_empty() => field(entry, "_COMM"),
            name => name,
        },
    }
}

/// Returns the text of a field. journalctl encodes non-text data as an array of bytes, and a repeated field
/// as an array of strings or byte arrays.
fn field(entry: &Map<String, Value>, name: &str) -> String {
    entry.get(name).map(text).unwrap_or_default()
}

fn text(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Array(parts) => match parts.first() {
            Some(first @ (Value::String(_) | Value::Array(_))) => text(first),
            _ => {
                let byte = |part: &Value| part.as_u64().and_then(|byte| u8::try_from(byte).ok());
                let bytes: Option<Vec<u8>> = parts.iter().map(byte).collect();
                String::from_utf8_lossy(&bytes.unwrap_or_default()).into_owned()
            }
        },
        _ => String::new(),
    }
}

/// Formats a header field, which must be printable ASCII without spaces.
fn header_field(text: &str, max: usize) -> String {
    let header_field: String =
        text.chars().take(max).map(|c| if c.is_ascii_graphic() { c } else { '_' }).collect();
    if header_field.is_empty() { "-".to_owned() } else { header_field }
}

fn truncate(text: &str) -> String {
    match text.len() <= MAX_MESSAGE_BYTES {
        true => text.to_owned(),
        false => format!("{}…", &text[..text.floor_char_boundary(MAX_MESSAGE_BYTES)]),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn framed(line: &str) -> String {
        let text = String::from_utf8(parse_entry(line).unwrap().frame).unwrap();
        let (length, record) = text.split_once(' ').unwrap();
        assert_eq!(length, record.len().to_string());
        record.to_owned()
    }

    #[test]
    fn converts_entry_to_syslog_record() {
        let line = r#"{"__CURSOR":"s=1;i=2","__REALTIME_TIMESTAMP":"1795000000123456","PRIORITY":"4",
            "SYSLOG_FACILITY":"3","SYSLOG_IDENTIFIER":"elpis","_PID":"812","_HOSTNAME":"north","MESSAGE":"größer",
            "_SYSTEMD_UNIT":"elpis-data-server.service"}"#;
        assert_eq!(parse_entry(line).unwrap().cursor, "s=1;i=2");
        assert_eq!(
            framed(line),
            "<28>1 2026-11-18T11:06:40.123456Z north elpis-data-server 812 - - \u{feff}größer"
        );
        let kernel = r#"{"__CURSOR":"c","__REALTIME_TIMESTAMP":"0","PRIORITY":"2","SYSLOG_FACILITY":"0",
            "SYSLOG_IDENTIFIER":"kernel","MESSAGE":"it ends"}"#;
        assert_eq!(framed(kernel), "<2>1 1970-01-01T00:00:00.000000Z - kernel - - - \u{feff}it ends");
    }

    #[test]
    fn tolerates_unusual_entries() {
        let line = |rest: &str| format!(r#"{{"__CURSOR":"c","__REALTIME_TIMESTAMP":"0",{rest}}}"#);
        // Covers out-of-range values, raw bytes, a repeated field, a null field, spaces in a name, a newline
        // and a NUL character.
        let bytes = framed(&line(r#""PRIORITY":"9","SYSLOG_FACILITY":"x","MESSAGE":[104,255,105]"#));
        assert_eq!(bytes, "<30>1 1970-01-01T00:00:00.000000Z - - - - - \u{feff}h\u{fffd}i");
        assert!(framed(&line(r#""MESSAGE":["first","second"]"#)).ends_with("\u{feff}first"));
        assert!(framed(&line(r#""MESSAGE":[[104,255],"x"]"#)).ends_with("\u{feff}h\u{fffd}"));
        assert!(framed(&line(r#""MESSAGE":null"#)).ends_with("- \u{feff}"));
        assert!(
            framed(&line(r#""_COMM":"a b","MESSAGE":"a\nb\u0000c""#))
                .ends_with(" a_b - - - \u{feff}a\nb\u{fffd}c")
        );
        let long = framed(&line(&format!(r#""MESSAGE":"{}""#, "ä".repeat(5000))));
        assert!(long.ends_with("ä…") && long.len() < MAX_MESSAGE_BYTES + 100);
        for bad in [
            "",
            "{}",
            "[]",
            "{\"__CURSOR\":\"c\"}",
            "-- No entries --",
            "{\"__CURSOR\":1,\"__REALTIME_TIMESTAMP\":\"0\"}",
        ] {
            assert_eq!(parse_entry(bad), None, "{bad}");
        }
    }
}
