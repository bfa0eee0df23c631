//! Formats links as syslog messages. Performs no I/O.

use elpis_log_forwarder::{MAX_MESSAGE_BYTES, Message};
use elpis_store::audit_chain::ExportedLink;
use jiff::Timestamp;
use serde_json::json;

/// Bytes of a record per part. Quoting them in JSON at most doubles them.
const PART_BYTES: usize = MAX_MESSAGE_BYTES / 2 - 200;

/// Returns the framed message for a link, or several if it is too long for one.
pub(super) fn frames(mut link: ExportedLink, cluster: &str, node: &str, now: i64) -> Vec<u8> {
    link.json["cluster"] = cluster.into();
    let text = link.json.to_string();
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
