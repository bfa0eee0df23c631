//! Microsoft Teams: an Adaptive Card. Performs no I/O.

use crate::Notification;
use crate::body::Line;
use elpis_i18n::tr;
use serde_json::{Value, json};

/// Teams accepts 28 KB. Connectors measure the message in UTF-16, so both encodings must fit.
const MAX_BYTES: usize = 27_000;

pub(super) fn message(notification: &Notification) -> Value {
    let fits = |message: &Value| {
        let json = message.to_string();
        json.len().max(2 * json.encode_utf16().count()) <= MAX_BYTES
    };
    notification.fit(Some(&notification.title()), render, fits)
}

/// Each line is a `RichTextBlock`. Unlike a `TextBlock`, it does not interpret Markdown.
fn render(lines: &[Line]) -> Value {
    let (mut body, mut actions) = (Vec::new(), Vec::new());
    for paragraph in lines.split(|line| *line == Line::Blank) {
        for (index, line) in paragraph.iter().enumerate() {
            let mut run = match line {
                Line::Text(text) if !text.is_empty() => json!({ "type": "TextRun", "text": text }),
                Line::Link(url) => {
                    json!({ "type": "TextRun", "text": tr("Open in Elpis"), "selectAction": { "type": "Action.OpenUrl", "url": url } })
                }
                Line::Acknowledge(url) => {
                    actions.push(json!({ "type": "Action.OpenUrl", "title": tr("Acknowledge"), "url": url }));
                    continue;
                }
                Line::Text(_) | Line::Blank => continue,
            };
            if body.is_empty() {
                run["weight"] = "Bolder".into();
            }
            body.push(json!({ "type": "RichTextBlock", "spacing": if index == 0 { "Medium" } else { "None" }, "inlines": [run] }));
        }
    }
    let card = json!({
        "$schema": "http://adaptivecards.io/schemas/adaptive-card.json", "type": "AdaptiveCard", "version": "1.4",
        "body": body, "actions": actions,
    });
    let attachment = json!({ "contentType": "application/vnd.microsoft.card.adaptive", "contentUrl": null, "content": card });
    json!({ "type": "message", "attachments": [attachment] })
}

/// Connectors respond 200 even if the message was not posted, and name the real status in the body.
pub(super) fn body_error(body: &str) -> Option<u16> {
    match body.split_once("returned HTTP error ") {
        Some((_, rest)) => Some(rest.get(..3).and_then(|code| code.parse().ok()).unwrap_or(400)),
        None => body.starts_with("Webhook message delivery failed").then_some(400),
    }
}
