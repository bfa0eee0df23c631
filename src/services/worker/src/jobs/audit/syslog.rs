//! Formats links as syslog messages. Performs no I/O.

use elpis_log_forwarder::{MAX_MESSAGE_BYTES, Message};
use elpis_store::audit_integrity::ExportedLink;
use jiff::Timestamp;
use serde_json::{Value, json};

/// Bytes of a record per part. Quoting them in JSON at most doubles them.
const PART_BYTES: usize = MAX_MESSAGE_BYTES / 2 - 200;

/// Returns JSON with all other characters than ASCII escaped, so that it needs no byte order mark.
fn to_ascii(json: &Value) -> String {
    let mut text = String::new();
    for unit in json.to_string().encode_utf16() {
        match u8::try_from(unit).ok().filter(u8::is_ascii) {
            Some(byte) => text.push(byte.into()),
            None => text.push_str(&format!("\\u{unit:04x}")),
        }
    }
    text
}

/// Returns the framed message for something that is not a link.
pub(super) fn frame_notice(json: &Value, node: &str, now: i64) -> Vec<u8> {
    let time = Timestamp::from_second(now).unwrap_or(Timestamp::UNIX_EPOCH);
    Message::audit(true, time, node, &to_ascii(json)).frame()
}

/// Returns the framed message for a link, or several if it is too long for one.
pub(super) fn frames(mut link: ExportedLink, cluster: &str, node: &str, now: i64) -> Vec<u8> {
    link.json["cluster"] = cluster.into();
    let text = to_ascii(&link.json);
    let time = Timestamp::from_second(link.timestamp.unwrap_or(now)).unwrap_or(Timestamp::UNIX_EPOCH);
    let frame = |text: &str| Message::audit(link.is_notable, time, node, text).frame();
    if text.len() <= MAX_MESSAGE_BYTES {
        return frame(&text);
    }
    let (mut parts, mut rest) = (Vec::new(), text.as_str());
    while !rest.is_empty() {
        let (part, remainder) = rest.split_at(rest.floor_char_boundary(PART_BYTES));
        parts.push(part);
        rest = remainder;
    }
    let message = |(data, number): (&&str, usize)| {
        let part = json!({ "sequence": link.sequence, "hash": link.hash, "part": number, "parts": parts.len(), "data": data });
        frame(&part.to_string())
    };
    parts.iter().zip(1..).flat_map(message).collect()
}
