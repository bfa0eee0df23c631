//! Searches the log lines and inventories of all agents in a scope.

use crate::db::like::contains_pattern;
use crate::db::pool::read;
use crate::db::scoped::{BindScope, in_scope};
use crate::db::statements::statements;
use crate::{ScopedStore, StoreError, boxed};
use elpis_monitor::AgentId;

/// Maximum number of results of one search.
pub const MAX_FOUND_RECORDS: usize = 1000;
/// The number of most recent log lines that a search reads at most. No index covers their text.
pub const SEARCHED_LOG_LINES: u64 = 500_000;

statements! {
    LAST_LOG_LINE = "SELECT id FROM tagent_log ORDER BY id DESC LIMIT 1";
    FIND_LOG_LINES = concat!(
        "SELECT a.id_agent, a.alias, l.utimestamp, l.source, l.line FROM tagent_log l \
        STRAIGHT_JOIN tagent a ON a.id_agent=l.id_agent WHERE l.id>? AND l.line LIKE ? AND ",
        in_scope!("a.id_group"),
        " ORDER BY l.id DESC LIMIT ?"
    );
    FIND_INVENTORY = concat!(
        "SELECT a.id_agent, a.alias, i.utimestamp, i.name, SUBSTRING(i.data, GREATEST(LOCATE(?, i.data), 301)-300, 900) \
        FROM tagent_inventory i STRAIGHT_JOIN tagent a ON a.id_agent=i.id_agent WHERE i.data LIKE ? AND ",
        in_scope!("a.id_group"),
        " ORDER BY i.id_agent, i.name LIMIT ?"
    );
}

/// A log line, or the first matching item of an inventory section.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FoundRecord {
    /// The agent that reported it.
    pub agent: AgentId,
    /// The agent's alias.
    pub alias: String,
    /// The time of the report, in Unix seconds.
    pub timestamp: i64,
    /// The name of the log or the section.
    pub source: String,
    /// The line, or the item's columns separated by semicolons.
    pub text: String,
}

type Row = (u32, String, i64, String, String);

fn to_record((agent, alias, timestamp, source, text): Row) -> FoundRecord {
    FoundRecord { agent: AgentId(agent), alias, timestamp, source, text }
}

impl ScopedStore {
    /// Returns the newest log lines that contain `text`, ignoring case.
    #[boxed]
    pub async fn find_log_lines(&self, text: &str) -> Result<Vec<FoundRecord>, StoreError> {
        let rows: Vec<Row> = read!(self.store, "searching log lines", |c| {
            let last: Option<u64> = sqlx::query_scalar(LAST_LOG_LINE).fetch_optional(&mut *c).await?;
            let query =
                sqlx::query_as(FIND_LOG_LINES).bind(last.unwrap_or(0).saturating_sub(SEARCHED_LOG_LINES));
            let query = query.bind(contains_pattern(text)).bind_scope(&self.scope);
            Ok(query.bind(MAX_FOUND_RECORDS as u64).fetch_all(&mut *c).await?)
        })?;
        Ok(rows.into_iter().map(to_record).collect())
    }

    /// Returns the inventory sections that contain `text`, ignoring case, each with its first such item.
    #[boxed]
    pub async fn find_inventory(&self, text: &str) -> Result<Vec<FoundRecord>, StoreError> {
        let rows: Vec<Row> = read!(self.store, "searching inventories", |c| {
            let query = sqlx::query_as(FIND_INVENTORY)
                .bind(text)
                .bind(contains_pattern(text))
                .bind_scope(&self.scope);
            Ok(query.bind(MAX_FOUND_RECORDS as u64).fetch_all(&mut *c).await?)
        })?;
        let wanted = text.to_lowercase();
        let with_item = |record: FoundRecord| {
            let item = record.text.lines().find(|line| line.to_lowercase().contains(&wanted));
            FoundRecord { text: item.unwrap_or_default().to_owned(), ..record }
        };
        Ok(rows.into_iter().map(to_record).map(with_item).collect())
    }
}
