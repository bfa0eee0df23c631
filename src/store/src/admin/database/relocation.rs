//! Copies the built-in database to an external one while it is in use.
//!
//! Triggers record which rows change. Every page of every table is then made equal, and so is every recorded row, always
//! from the source's current state. Once writes are paused and no record remains, the databases are the same. An
//! interrupted move starts again, and writes only the rows that differ.
//!
//! Triggers miss a dropped partition. Its samples have expired, so the next purge deletes them from the target too.

mod capture;
mod rows;
mod table;

pub use capture::MAX_PAUSE_S;

use super::external::connect;
use crate::admin::retention::purge::partitions;
use crate::db::pool::read;
use crate::db::samples::{self, Layout};
use crate::{Endpoint, Store, StoreError, boxed};
use rows::{Cursor, KEYS_PER_QUERY, MAX_PAGE_ROWS};
use sqlx::mysql::MySqlConnection;
use sqlx::{AssertSqlSafe, Executor};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use table::Table;
use tokio::time::{Instant, timeout};

const STATEMENT_TIMEOUT: Duration = Duration::from_secs(120);
/// The number of recorded changes that are copied together. A row that has changed several times is copied once.
const CHANGES_PER_ROUND: usize = 50_000;
/// The changes are copied this often while the tables are, so that their records do not pile up.
const ROUND_INTERVAL: Duration = Duration::from_secs(10);
/// Writes are paused only after a round that has copied all changes within this time.
const SHORT_ROUND: Duration = Duration::from_secs(3);
/// The number of rounds in which the changes must become fewer.
const MAX_ROUNDS_WITHOUT_PROGRESS: u32 = 30;
/// Writes resume if the last changes take longer than this.
const FINISH_TIMEOUT: Duration = Duration::from_secs(20);

const SOURCE_SESSION: &str = "SET SESSION innodb_lock_wait_timeout=1";
/// Some rows have the ID 0. MySQL would report cached counters.
const TARGET_SESSION: &str = "SET SESSION sql_mode='STRICT_ALL_TABLES,NO_AUTO_VALUE_ON_ZERO' /*!80000 , information_schema_stats_expiry=0 */";
const SIZE: &str = "SELECT CAST(SUM(table_rows) AS SIGNED), CAST(SUM(data_length+index_length) AS SIGNED), \
    (SELECT MAX(version) FROM _sqlx_migrations WHERE success) FROM information_schema.tables WHERE table_schema=DATABASE()";
const COUNTERS: &str = "SELECT CAST(table_name AS CHAR), CAST(auto_increment AS UNSIGNED) FROM information_schema.tables \
    WHERE table_schema=DATABASE() AND auto_increment IS NOT NULL";

async fn timed<T, E: Into<StoreError>>(work: impl Future<Output = Result<T, E>>) -> Result<T, StoreError> {
    let late = StoreError::Timeout { seconds: STATEMENT_TIMEOUT.as_secs(), activity: "moving the database" };
    timeout(STATEMENT_TIMEOUT, work).await.map_err(|_| late)?.map_err(Into::into)
}

async fn open(endpoint: &Endpoint, session: &'static str) -> Result<MySqlConnection, StoreError> {
    let mut conn = connect(&sqlx::ConnectOptions::disable_statement_logging(endpoint.options()?)).await?;
    timed(conn.execute(session)).await?;
    Ok(conn)
}

/// Returns the estimated number of rows and bytes of a database, or why it cannot be moved yet.
#[boxed]
pub async fn inspect_source(source: &Endpoint) -> Result<(i64, i64), StoreError> {
    let mut conn = open(source, SOURCE_SESSION).await?;
    let (rows, bytes, version): (i64, i64, i64) = timed(sqlx::query_as(SIZE).fetch_one(&mut conn)).await?;
    if Some(version) != elpis_migrations::MAIN.last().map(|migration| migration.0) {
        return Err(StoreError::Conflict(
            "the database has another version's schema; finish the update first".to_owned(),
        ));
    } else if timed(samples::layout(&mut conn)).await? < Layout::Blocks {
        let why = "the database is still in the format of 0.3.0; run `elpis update finish` first";
        return Err(StoreError::Conflict(why.to_owned()));
    }
    Ok((rows, bytes))
}

/// Removes what an unfinished move has added to the source, and resumes its writes. Returns whether there was one.
#[boxed]
pub async fn abandon(source: &Endpoint) -> Result<bool, StoreError> {
    capture::remove(&mut open(source, SOURCE_SESSION).await?).await
}

impl Store {
    /// Returns whether a move has left its triggers in the built-in database, and no command continues it.
    #[boxed]
    pub async fn has_interrupted_move(&self) -> Result<bool, StoreError> {
        let count: i64 = read!(self, "looking for an interrupted move", |c| {
            Ok(sqlx::query_scalar(capture::COUNT_INTERRUPTED).fetch_one(&mut *c).await?)
        })?;
        Ok(count > 0)
    }
}

/// A move in progress. Both endpoints have admin accounts.
#[derive(Debug)]
pub struct Move {
    source: Endpoint,
    link: Link,
    tables: BTreeMap<String, Table>,
    /// The tables of the source that are not part of the schema, and are left behind.
    pub foreign_tables: Vec<String>,
}

#[derive(Debug)]
struct Link {
    source: MySqlConnection,
    target: MySqlConnection,
    run: u64,
    renewed_at: Instant,
}

impl Link {
    /// Copies the rows of the oldest recorded changes, and returns the number of these changes.
    async fn copy_changes(&mut self, tables: &BTreeMap<String, Table>) -> Result<usize, StoreError> {
        let select =
            format!("SELECT id, name, row_key FROM tmove_change ORDER BY id LIMIT {CHANGES_PER_ROUND}");
        let changes: Vec<(u64, String, String)> =
            timed(sqlx::query_as(AssertSqlSafe(select)).fetch_all(&mut self.source)).await?;
        let distinct = Vec::from_iter(BTreeSet::from_iter(changes.iter().map(|(_, name, key)| (name, key))));
        for of_table in distinct.chunk_by(|a, b| a.0 == b.0) {
            let name = of_table[0].0;
            let table = tables.get(name).ok_or_else(|| different_schema(name))?;
            for keys in of_table.chunks(KEYS_PER_QUERY) {
                let keys = keys.iter().map(|(_, key)| table.parse_key(key)).collect::<Result<Vec<_>, _>>()?;
                let mut cursor = Cursor::new(table, table.has_key(&keys)?, MAX_PAGE_ROWS);
                while cursor.copy_page(&mut self.source, &mut self.target).await?.is_some() {}
            }
        }
        // A transaction that commits later may have lower IDs, so a range would delete too much.
        for changes in changes.chunks(5_000) {
            let delete = "DELETE c FROM JSON_TABLE(?, '$[*]' COLUMNS (id BIGINT UNSIGNED PATH '$')) v \
                STRAIGHT_JOIN tmove_change c FORCE INDEX (PRIMARY) ON c.id=v.id";
            let ids = serde_json::Value::from_iter(changes.iter().map(|change| change.0)).to_string();
            timed(sqlx::query(delete).bind(ids).execute(&mut self.source)).await?;
        }
        Ok(changes.len())
    }

    /// Like [`Link::copy_changes`], while writes are not paused.
    async fn round(&mut self, tables: &BTreeMap<String, Table>) -> Result<usize, StoreError> {
        if self.renewed_at.elapsed().as_secs() >= capture::CAPTURE_S / 3 {
            capture::renew(&mut self.source, self.run, false).await?;
            self.renewed_at = Instant::now();
        }
        self.copy_changes(tables).await
    }

    /// Copies changes until few are left.
    async fn catch_up(&mut self, tables: &BTreeMap<String, Table>) -> Result<(), StoreError> {
        let (mut fewest, mut rounds_without_progress) = (i64::MAX, 0);
        while rounds_without_progress < MAX_ROUNDS_WITHOUT_PROGRESS {
            let started = Instant::now();
            if self.round(tables).await? < CHANGES_PER_ROUND && started.elapsed() < SHORT_ROUND {
                return Ok(());
            }
            let count = sqlx::query_scalar("SELECT COUNT(*) FROM tmove_change");
            let left: i64 = timed(count.fetch_one(&mut self.source)).await?;
            rounds_without_progress = if left < fewest { 0 } else { rounds_without_progress + 1 };
            fewest = fewest.min(left);
        }
        let why =
            "the data changes faster than it can be copied; use a faster server or link, or a quieter time";
        Err(StoreError::Conflict(why.to_owned()))
    }

    /// Keeps the target from reusing the IDs of deleted rows, which other data may still refer to.
    async fn copy_counters(&mut self, tables: &BTreeMap<String, Table>) -> Result<(), StoreError> {
        let wanted: Vec<(String, u64)> = timed(sqlx::query_as(COUNTERS).fetch_all(&mut self.source)).await?;
        let found: Vec<(String, u64)> = timed(sqlx::query_as(COUNTERS).fetch_all(&mut self.target)).await?;
        for (name, next) in wanted {
            if tables.contains_key(&name) && !found.iter().any(|one| one.0 == name && one.1 >= next) {
                timed(
                    self.target.execute(AssertSqlSafe(format!("ALTER TABLE `{name}` AUTO_INCREMENT={next}"))),
                )
                .await?;
            }
        }
        Ok(())
    }
}

fn different_schema(table: &str) -> StoreError {
    StoreError::Conflict(format!("the table {table} has different columns in the two databases"))
}

impl Move {
    /// Starts recording the source's changes. The target must have the current schema, and loses all its rows.
    #[boxed]
    pub async fn start(from: &Endpoint, to: &Endpoint) -> Result<Move, StoreError> {
        let (mut source, mut target) = (open(from, SOURCE_SESSION).await?, open(to, TARGET_SESSION).await?);
        let (mut remaining, tables) =
            (timed(rows::tables(&mut source)).await?, timed(rows::tables(&mut target)).await?);
        for (name, table) in &tables {
            if remaining.remove(name).as_ref() != Some(table) || table.key.is_empty() {
                return Err(different_schema(name));
            }
        }
        let months = timed(partitions::list(&mut source)).await?;
        timed(partitions::add_to_blocks(&mut target, months)).await?;
        let run = capture::start(&mut source, tables.values()).await?;
        let link = Link { source, target, run, renewed_at: Instant::now() };
        Ok(Move { source: from.clone(), link, tables, foreign_tables: remaining.into_keys().collect() })
    }

    /// Copies and verifies all tables, and the changes until few are left. Passes the number of rows so far to `progress`.
    #[boxed]
    pub async fn copy(&mut self, progress: &mut (dyn FnMut(usize) + Send)) -> Result<usize, StoreError> {
        let (link, mut copied, mut last_round) = (&mut self.link, 0, Instant::now());
        for table in self.tables.values() {
            // The first rows show how large they are.
            let mut cursor = Cursor::new(table, "TRUE".to_owned(), 64);
            while let Some(count) = cursor.copy_page(&mut link.source, &mut link.target).await? {
                copied += count;
                progress(copied);
                if last_round.elapsed() >= ROUND_INTERVAL {
                    link.catch_up(&self.tables).await?;
                    last_round = Instant::now();
                }
            }
        }
        link.copy_counters(&self.tables).await?;
        link.catch_up(&self.tables).await?;
        Ok(copied)
    }

    /// Copies the latest changes, for a move that has to wait.
    #[boxed]
    pub async fn catch_up(&mut self) -> Result<(), StoreError> {
        self.link.catch_up(&self.tables).await
    }

    /// Pauses the source's writes for [`MAX_PAUSE_S`], and copies the last changes. If that fails, the writes resume.
    /// Keep the result until the switch, so that no other command can end the pause.
    #[boxed]
    pub async fn finish(mut self) -> Result<Move, StoreError> {
        let work = async {
            capture::renew(&mut self.link.source, self.link.run, true).await?;
            while self.link.copy_changes(&self.tables).await? > 0 {}
            self.link.copy_counters(&self.tables).await
        };
        let late =
            StoreError::Timeout { seconds: FINISH_TIMEOUT.as_secs(), activity: "copying the last changes" };
        let Err(error) = timeout(FINISH_TIMEOUT, work).await.unwrap_or(Err(late)) else { return Ok(self) };
        // The connection may be in the middle of a statement.
        let run = self.link.run;
        drop(self.link);
        let resume =
            async { capture::renew(&mut open(&self.source, SOURCE_SESSION).await?, run, false).await };
        match resume.await {
            Ok(()) => Err(error),
            Err(_) => Err(StoreError::Conflict(format!("{error}; writes resume within {MAX_PAUSE_S} s"))),
        }
    }
}
