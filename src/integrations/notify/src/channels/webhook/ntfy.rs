//! ntfy: a JSON message, which allows any characters in the title. Performs no I/O.

use super::Request;
use crate::Notification;
use crate::body::join;
use crate::notification::State;
use elpis_i18n::tr;
use elpis_monitor::channel::Webhook;
use serde_json::{Value, json};

/// A message of 4,096 bytes or more becomes an attachment, or is rejected.
const MAX_MESSAGE_BYTES: usize = 4_095;
/// The server reads a JSON request up to twice the message limit.
const MAX_REQUEST_BYTES: usize = 8_000;
const PRIORITY_MAX: u8 = 5;
const PRIORITY_DEFAULT: u8 = 3;

pub(super) fn request(notification: &Notification, webhook: &Webhook) -> Request {
    let entries = notification.summary();
    let is_critical = notification.items.iter().any(super::incident::is_critical)
        && entries.first().is_some_and(|entry| entry.state <= State::Alert);
    let priority = if is_critical { PRIORITY_MAX } else { PRIORITY_DEFAULT };
    let mut fields = json!({ "topic": webhook.topic(), "title": notification.title(), "priority": priority });
    if let Some(entry) = entries.first().filter(|entry| !entry.link.is_empty()) {
        fields["click"] = entry.link.as_str().into();
    }
    if !notification.ack_url.is_empty() {
        fields["actions"] =
            json!([{ "action": "view", "label": tr("Acknowledge"), "url": notification.ack_url }]);
    }
    let render = |lines: &[_]| {
        let mut body = fields.clone();
        body["message"] = join(lines, str::to_owned).into();
        body
    };
    let fits = |body: &Value| {
        body["message"].as_str().map_or(0, str::len) <= MAX_MESSAGE_BYTES
            && body.to_string().len() <= MAX_REQUEST_BYTES
    };
    // JSON messages go to the server's root, which is the URL without the topic. The query may hold `auth`.
    let mut url = webhook.url.clone();
    let root = webhook.url.path().trim_end_matches('/').strip_suffix(webhook.topic());
    url.set_path(root.unwrap_or("/"));
    Request { url, auth_scheme: Some("Bearer"), body: notification.fit(None, render, fits) }
}
