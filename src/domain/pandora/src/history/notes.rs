//! The notes on events, in the three forms that versions store.

use crate::Row;
use crate::text::decode;
use serde_json::Value;

const NO_AUTHOR: &str = "Pandora FMS";

/// The author, the time and the text.
pub type Note = (String, i64, String);

/// Returns an event's owner and notes, oldest first. `comments` are its rows of `tevent_comment`.
pub fn notes(event: &Row, comments: &[Row]) -> Vec<Note> {
    let (at, owner) = (event.int("utimestamp"), event.text("owner_user"));
    let mut notes = embedded(event.raw("user_comment"), at);
    for row in comments {
        notes.push(note(row.raw("id_user"), row.int("utimestamp"), row.raw("action"), row.raw("comment")));
    }
    if !matches!(owner.as_str(), "" | "0") {
        notes.push((NO_AUTHOR.to_owned(), at, format!("Owner: {owner}")));
    }
    notes.retain(|note| !note.2.is_empty());
    notes.sort_by_key(|note| note.1);
    notes
}

/// Parses `user_comment`: a JSON array, whose strings may contain raw line breaks, or HTML.
fn embedded(stored: &str, event_time: i64) -> Vec<Note> {
    let parse = |text: &str| serde_json::from_str::<Vec<serde_json::Map<String, Value>>>(text).ok();
    let Some(entries) = parse(stored).or_else(|| parse(&stored.replace('\r', "").replace('\n', "\\n")))
    else {
        return vec![(NO_AUTHOR.to_owned(), event_time, decode(&without_tags(stored)).trim().to_owned())];
    };
    let entry = |entry: serde_json::Map<String, Value>| {
        let [user, at, action, comment] =
            ["id_user", "utimestamp", "action", "comment"].map(|key| match entry.get(key) {
                Some(Value::String(text)) => text.clone(),
                None | Some(Value::Null) => String::new(),
                Some(other) => other.to_string(),
            });
        note(&user, at.parse().unwrap_or(event_time), &action, &comment)
    };
    entries.into_iter().map(entry).collect()
}

fn note(user: &str, at: i64, action: &str, comment: &str) -> Note {
    let text = match (decode(action).trim(), decode(&comment.replace("<br>", "\n")).trim()) {
        ("" | "Added comment", text) | (text, "") => text.to_owned(),
        (action, text) => format!("{action}: {text}"),
    };
    (decode(user), at, text)
}

/// Replaces tags with line breaks. A `<` that starts no tag is text.
fn without_tags(html: &str) -> String {
    let mut parts = html.split('<');
    let mut text = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        match part.split_once('>').filter(|_| part.starts_with(|c: char| c == '/' || c.is_ascii_alphabetic()))
        {
            Some((_, rest)) if text.ends_with('\n') => text.push_str(rest),
            Some((_, rest)) => text.extend(["\n", rest]),
            None => text.extend(["<", part]),
        }
    }
    text
}
