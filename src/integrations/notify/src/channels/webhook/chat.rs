//! Chat services that take one text: Slack, Mattermost, Discord and Telegram. Performs no I/O.

use super::Request;
use crate::Notification;
use crate::body::{escape_html, join};
use reqwest::Url;
use serde_json::{Value, json};

/// Limits in UTF-16 code units, which is how Telegram counts and is never less than the number of characters. Slack
/// truncates at 40,000; Mattermost splits at 16,383.
const SLACK_LIMIT: usize = 30_000;
const MATTERMOST_LIMIT: usize = 16_383;
const DISCORD_LIMIT: usize = 2_000;
const TELEGRAM_LIMIT: usize = 4_096;
/// The message flag that turns off link previews.
const DISCORD_SUPPRESS_EMBEDS: u8 = 1 << 2;

fn text(notification: &Notification, limit: usize, escape: fn(&str) -> String) -> String {
    let fits = |text: &String| text.encode_utf16().count() <= limit;
    notification.fit(Some(&notification.title()), |lines| join(lines, escape), fits)
}

/// Slack has no escape for `*`, `_` and `~`, so formatting is turned off. `<…>` would still be a link or a mention.
pub(super) fn slack(notification: &Notification) -> Value {
    json!({ "text": text(notification, SLACK_LIMIT, escape_html), "mrkdwn": false, "unfurl_links": false })
}

/// Mattermost converts Slack's `<!channel>` and `<url|text>` before it parses Markdown, so a backslash does not stop them.
pub(super) fn mattermost(notification: &Notification) -> Value {
    let escape = |text: &str| escape_markdown(&escape_html(&defuse_mentions(text)), "$");
    json!({ "text": text(notification, MATTERMOST_LIMIT, escape) })
}

pub(super) fn discord(notification: &Notification, url: &Url) -> Request {
    let content = text(notification, DISCORD_LIMIT, |text| escape_markdown(text, "<>"));
    let body =
        json!({ "content": content, "allowed_mentions": { "parse": [] }, "flags": DISCORD_SUPPRESS_EMBEDS });
    let mut request = Request::new(url, body);
    // Without `wait`, Discord reports success even if it could not save the message.
    let others = url.query_pairs().filter(|(name, _)| name != "wait");
    request.url.query_pairs_mut().clear().extend_pairs(others).append_pair("wait", "true");
    request
}

/// Without `parse_mode`, Telegram applies no formatting, but it still detects mentions.
pub(super) fn telegram(notification: &Notification, chat_id: &str) -> Value {
    let text = text(notification, TELEGRAM_LIMIT, defuse_mentions);
    json!({ "chat_id": chat_id, "text": text, "link_preview_options": { "is_disabled": true } })
}

/// Inserts a zero-width space after each `@` that starts a word. Email addresses stay intact.
fn defuse_mentions(text: &str) -> String {
    let (mut defused, mut previous) = (String::with_capacity(text.len()), ' ');
    for c in text.chars() {
        defused.push(c);
        if c == '@' && !previous.is_ascii_alphanumeric() {
            defused.push('\u{200b}');
        }
        previous = c;
    }
    defused
}

/// Escapes one line of Markdown, and the service's `extra` characters. Punctuation that is special only at the start
/// of a line or in an emoji code is escaped only there, because push notifications may show the backslashes.
fn escape_markdown(line: &str, extra: &str) -> String {
    let line = line.trim_start();
    let mut escaped = String::with_capacity(line.len());
    let digits = line.bytes().take_while(u8::is_ascii_digit).count();
    for (index, c) in line.char_indices() {
        let rest = line.get(index + c.len_utf8()..).unwrap_or_default();
        let is_special = match c {
            '\\' | '*' | '_' | '~' | '`' | '|' | '[' | ']' => true,
            '#' | '-' | '+' | '=' => index == 0,
            '.' | ')' => index == digits && digits > 0 && (rest.is_empty() || rest.starts_with(' ')),
            ':' => {
                let after_name =
                    rest.trim_start_matches(|c: char| c.is_ascii_alphanumeric() || "_+-".contains(c));
                after_name.starts_with(':') && rest.starts_with(|c: char| c.is_ascii_alphabetic())
            }
            c => extra.contains(c),
        };
        if is_special {
            escaped.push('\\');
        }
        escaped.push(c);
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn markdown_is_escaped_only_where_it_has_a_meaning() {
        for (text, escaped) in [
            ("*.tmp and a_b_c", r"\*.tmp and a\_b\_c"),
            (r"C:\Temp `x` ||y|| ~~z~~", r"C:\\Temp \`x\` \|\|y\|\| \~\~z\~\~"),
            ("[reset](http://x) <@1>", r"\[reset\](http://x) \<@1\>"),
            ("  # big", r"\# big"),
            ("- 5", r"\- 5"),
            ("1. first", r"1\. first"),
            (":fire: fe80::a:1", r"\:fire: fe80:\:a:1"),
            ("critical: 94.3 % on db-2 at 12:06:40", "critical: 94.3 % on db-2 at 12:06:40"),
        ] {
            assert_eq!(escape_markdown(text, "<>"), escaped);
        }
        assert_eq!(
            defuse_mentions("@all kim@example.org (@here)"),
            "@\u{200b}all kim@example.org (@\u{200b}here)"
        );
    }
}
