//! News: short announcements that all users see on the start page.

use crate::DbRole::Console;
use crate::db::command::setting;
use crate::db::entity::Entity;
use crate::db::named_object::parse_label;
use crate::db::record::{Query, Record, Table};
use crate::db::statements::{by_role, statements};
use elpis_monitor::setting::{FieldType, Setting, check_length};
use elpis_monitor::time::{format_optional_instant, parse_optional_instant};

const MAX_TITLE_CHARS: usize = 100;
const MAX_TEXT_CHARS: usize = 1000;
const MAX_TEXT_LINES: usize = 10;

statements! {
    LIST = "SELECT id_news, subject, text, utimestamp, expires FROM tnews ORDER BY id_news DESC";
    LOCK = "SELECT id_news, subject, text, utimestamp, expires FROM tnews ORDER BY id_news FOR UPDATE";
    INSERT = "INSERT INTO tnews (subject, text, utimestamp, expires) VALUES (?,?,?,?)";
    UPDATE = "UPDATE tnews SET subject=?, text=?, utimestamp=?, expires=? WHERE id_news=?";
    DELETE = "DELETE FROM tnews WHERE id_news=?";
}

pub(crate) const ENTITY: Entity = Entity {
    grants: &[("tnews", &[(Console, "SIUD")])],
    statements: by_role! { Console: STATEMENTS; },
    ..Entity::EMPTY
};

/// A news item.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NewsItem {
    /// The item's ID.
    pub id: u32,
    /// The title, which no other item has.
    pub title: String,
    /// Plain text, which may have several lines.
    pub text: String,
    /// When the item was posted, in Unix seconds.
    pub posted_at: i64,
    /// When the item leaves the start page, in Unix seconds; 0 = never.
    pub expires_at: i64,
}

impl NewsItem {
    /// Returns whether the item is no longer shown at `now`.
    pub fn is_expired(&self, now: i64) -> bool {
        self.expires_at != 0 && self.expires_at <= now
    }
}

impl Record for NewsItem {
    type Columns = (u32, String, String, i64, i64);
    const TABLE: Table = Table {
        noun: "news item",
        list_command: "news list",
        name_field: "title",
        max_rows: 50,
        statements: [LIST, LOCK, INSERT, UPDATE, DELETE],
    };
    const SETTINGS: &'static [Setting<Self>] = &[
        setting! { "title", "Title", FieldType::Text, "Up to 100 characters, which identify the item",
        |item| item.title.clone(), |item, input| item.title = parse_label(input, MAX_TITLE_CHARS)? },
        setting! { "text", "Text", FieldType::Multiline, "Optional plain text of up to 1,000 characters and 10 lines",
        |item| item.text.clone(), |item, input| item.text = parse_text(input)? },
        setting! { "expires", "Expires", FieldType::Time, "The date and time at which the item leaves the start page, if ever",
        |item| format_optional_instant(item.expires_at), |item, input| item.expires_at = parse_optional_instant(input)? },
    ];

    fn new(title: &str, now: i64) -> Result<Self, String> {
        Ok(NewsItem { title: parse_label(title, MAX_TITLE_CHARS)?, posted_at: now, ..NewsItem::default() })
    }

    fn from_columns((id, title, text, posted_at, expires_at): Self::Columns) -> Self {
        NewsItem { id, title, text, posted_at, expires_at }
    }

    fn bind(&self, query: Query) -> Query {
        query.bind(&self.title).bind(&self.text).bind(self.posted_at).bind(self.expires_at)
    }

    fn id_and_name(&self) -> (u32, &str) {
        (self.id, &self.title)
    }

    fn has_key(&self, key: &str) -> bool {
        key.parse() == Ok(self.id)
    }
}

pub(crate) fn parse_text(input: &str) -> Result<String, String> {
    let text = check_length(input.replace("\r\n", "\n").trim(), MAX_TEXT_CHARS)?;
    if text.contains(|c: char| c.is_control() && c != '\n' && c != '\t') {
        return Err("the text must not contain control characters".to_owned());
    }
    match text.lines().count() {
        lines if lines > MAX_TEXT_LINES => {
            Err(format!("the text has {lines} lines; the maximum is {MAX_TEXT_LINES}"))
        }
        _ => Ok(text),
    }
}
