//! News: short announcements that all users see on the start page.

use crate::DbRole::Console;
use crate::db::entity::Entity;
use crate::db::named_object::{Audited, explain_duplicate, invalid, parse_name, require_table};
use crate::db::pool::read;
use crate::db::schema_state::or_default_before_migration;
use crate::db::scoped::ungrouped_reads;
use crate::db::statements::{by_role, statements};
use crate::db::transaction::TxAbort;
use crate::{Applied, AuditAction, Command, ScopedStore, Store, StoreError, boxed};
use async_trait::async_trait;
use elpis_monitor::setting::check_length;
use sqlx::mysql::MySqlConnection;

/// Maximum number of news items, including expired ones.
const MAX_ITEMS: usize = 50;
const MAX_TITLE_CHARS: usize = 100;
const MAX_TEXT_CHARS: usize = 1000;
const MAX_TEXT_LINES: usize = 10;

statements! {
    LIST = "SELECT id_news, subject, text, utimestamp, expires FROM tnews ORDER BY id_news DESC";
    LOCK = "SELECT id_news, subject, text, utimestamp, expires FROM tnews ORDER BY id_news FOR UPDATE";
    INSERT = "INSERT INTO tnews (subject, text, utimestamp, expires) VALUES (?,?,?,?)";
    UPDATE = "UPDATE tnews SET subject=?, text=?, expires=? WHERE id_news=?";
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
    /// Returns the value for [`SaveNews::expected_version`].
    pub fn version(&self) -> String {
        self.settings_digest()
    }

    /// Returns whether the item is no longer shown at `now`.
    pub fn is_expired(&self, now: i64) -> bool {
        self.expires_at != 0 && self.expires_at <= now
    }
}

impl Audited for NewsItem {
    const KIND: &'static str = "news item";

    fn identity(&self) -> (u32, &str) {
        (self.id, &self.title)
    }

    fn settings(&self) -> Vec<(&'static str, String)> {
        let expires = match jiff::Timestamp::from_second(self.expires_at) {
            Ok(time) if self.expires_at != 0 => time.to_string(),
            _ => "never".to_owned(),
        };
        vec![("title", self.title.clone()), ("text", self.text.clone()), ("expires", expires)]
    }
}

async fn read(c: &mut MySqlConnection, sql: &'static str) -> Result<Vec<NewsItem>, sqlx::Error> {
    let rows: Vec<(u32, String, String, i64, i64)> = sqlx::query_as(sql).fetch_all(c).await?;
    let item = |(id, title, text, posted_at, expires_at)| NewsItem { id, title, text, posted_at, expires_at };
    Ok(rows.into_iter().map(item).collect())
}

/// Returns the error for an ID that no item has.
pub fn not_found(id: &str) -> StoreError {
    StoreError::NotFound(format!("news item {id}; `elpis news list` lists all items"))
}

fn find(items: Vec<NewsItem>, id: u32) -> Result<NewsItem, StoreError> {
    items.into_iter().find(|item| item.id == id).ok_or_else(|| not_found(&id.to_string()))
}

fn parse_text(input: &str) -> Result<String, String> {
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

/// Posts or changes a news item. A setting that is `None` keeps its value.
#[derive(Clone, Debug, Default)]
pub struct SaveNews {
    /// The item to change; `None` = post a new one.
    pub id: Option<u32>,
    /// The title, which a new item needs.
    pub title: Option<String>,
    /// The text.
    pub text: Option<String>,
    /// When the item leaves the start page, in Unix seconds; 0 = never.
    pub expires_at: Option<i64>,
    /// The version that the change is based on. It is refused if the item has changed since.
    pub expected_version: Option<String>,
}

impl SaveNews {
    fn applied_to(&self, item: &NewsItem) -> Result<NewsItem, StoreError> {
        let text = self.text.as_ref().unwrap_or(&item.text);
        Ok(NewsItem {
            title: parse_name("title", self.title.as_ref().unwrap_or(&item.title), MAX_TITLE_CHARS)?,
            text: parse_text(text).map_err(|why| invalid("text", &why))?,
            expires_at: self.expires_at.unwrap_or(item.expires_at),
            ..*item
        })
    }
}

#[async_trait]
impl Command for SaveNews {
    type Output = ();
    const DESCRIPTION: &'static str = "saving a news item";

    async fn apply(&self, c: &mut MySqlConnection, now: i64) -> Result<Applied<()>, TxAbort> {
        let stored = require_table(read(c, LOCK).await)?;
        let Some(id) = self.id else {
            if stored.len() >= MAX_ITEMS {
                let text = format!("at most {MAX_ITEMS} news items can be stored; delete an old one first");
                return Err(StoreError::Invalid(text).into());
            }
            let mut item = self.applied_to(&NewsItem::default())?;
            let query =
                sqlx::query(INSERT).bind(&item.title).bind(&item.text).bind(now).bind(item.expires_at);
            let inserted =
                query.execute(c).await.map_err(|error| explain_duplicate(error, "title", &item.title))?;
            item.id = u32::try_from(inserted.last_insert_id()).unwrap_or(0);
            return Ok(Applied::single((), item.audit(AuditAction::Added)));
        };
        let before = find(stored, id)?;
        before.ensure_unchanged(self.expected_version.as_deref())?;
        let after = self.applied_to(&before)?;
        let query = sqlx::query(UPDATE).bind(&after.title).bind(&after.text).bind(after.expires_at).bind(id);
        query.execute(c).await.map_err(|error| explain_duplicate(error, "title", &after.title))?;
        Ok(Applied { output: (), affected: before.audit_change(&after).into_iter().collect() })
    }
}

/// Deletes the news item with this ID.
#[derive(Clone, Copy, Debug)]
pub struct DeleteNews(pub u32);

#[async_trait]
impl Command for DeleteNews {
    type Output = ();
    const DESCRIPTION: &'static str = "deleting a news item";

    async fn apply(&self, c: &mut MySqlConnection, _: i64) -> Result<Applied<()>, TxAbort> {
        let item = find(or_default_before_migration(read(c, LOCK).await)?, self.0)?;
        sqlx::query(DELETE).bind(item.id).execute(c).await?;
        Ok(Applied::single((), item.audit(AuditAction::Deleted)))
    }
}

impl Store {
    /// Lists the news items, including expired ones, newest first.
    #[boxed]
    pub async fn news(&self) -> Result<Vec<NewsItem>, StoreError> {
        read!(self, "listing the news", |c| Ok(or_default_before_migration(read(c, LIST).await)?))
    }
}

impl ScopedStore {
    ungrouped_reads! {
        Store, |store| store;
        news() -> Result<Vec<NewsItem>, StoreError>;
    }
}
