//! The rollback window: the time after an update during which the database keeps the storage formats of the previous
//! version.
//!
//! The `tconfig` token `format_level` holds the compatibility level whose formats the database may use. Ending the window
//! raises it. [`switch_formats`] then changes the schema, and background jobs convert the data.

use crate::admin::jobs::commands::COMPACTION_JOB;
use crate::admin::secrets::report::system_event;
use crate::db::entity::Entity;
use crate::db::pool::read;
use crate::db::samples::switch::switch_to;
use crate::db::samples::{Layout, layout};
use crate::db::schema_state::time_since_completion;
use crate::db::scoped::reads;
use crate::db::statements::{by_role, statements};
use crate::db::transaction::TxAbort;
use crate::{Applied, AuditAction, AuditChange, Command, Endpoint, ScopedStore, Store, StoreError, boxed};
use async_trait::async_trait;
use sqlx::mysql::MySqlConnection;
use sqlx::{ConnectOptions, Executor};

/// The compatibility level of this version's newest format that cannot be converted back.
pub const FORMAT_LEVEL: u16 = 6;
/// The first version with [`FORMAT_LEVEL`].
pub const FORMAT_VERSION: &str = "0.5.0";
/// The compatibility level of sample blocks.
const BLOCKS_LEVEL: u16 = 5;
/// The first version with sample blocks, and with MariaDB 11.8.
pub const BLOCKS_VERSION: &str = "0.4.0";

pub(crate) const LEVEL_TOKEN: &str = "format_level";
const START_TOKEN: &str = "rollback_window_start";
const CONFIRMED_TOKEN: &str = "rollback_window_confirmed";

statements! {
    READ = "SELECT value FROM tconfig WHERE token=?";
    LOCK = "INSERT INTO tconfig (token, value) VALUES (?, '') ON DUPLICATE KEY UPDATE value=value";
    WRITE = "INSERT INTO tconfig (token, value) VALUES (?, ?) ON DUPLICATE KEY UPDATE value=VALUES(value)";
    ROWS_LEFT = "SELECT CAST(IF(EXISTS (SELECT 1 FROM tsample_row), GREATEST(COALESCE(MAX(table_rows), 0), 1), 0) AS SIGNED) \
        FROM information_schema.tables WHERE table_schema=DATABASE() AND table_name='tsample_row'";
}

const REQUEST_JOB: &str = "UPDATE tjob SET asked=UNIX_TIMESTAMP() WHERE name=?";

pub(crate) const ENTITY: Entity = Entity { statements: by_role! { Console: STATEMENTS; }, ..Entity::EMPTY };

/// The stored state of the rollback window.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WindowState {
    /// The schema or the privileges are not those of this version yet.
    Migrating,
    /// The database has the old formats.
    Open {
        /// Since when all nodes have run the new version, in Unix seconds.
        started_at: Option<i64>,
        /// When this version last confirmed that it still runs; 0 = never.
        confirmed_at: i64,
        /// Whether an earlier window has ended, so that samples are stored in blocks.
        has_blocks: bool,
    },
    /// The window has ended, but [`switch_formats`] has not completed.
    Switching,
    /// New data is stored in the new formats.
    Switched,
}

async fn read_number(c: &mut MySqlConnection, token: &str) -> Result<Option<i64>, sqlx::Error> {
    let text: Option<String> = sqlx::query_scalar(READ).bind(token).fetch_optional(c).await?;
    Ok(text.and_then(|text| text.parse().ok()))
}

async fn write_number(c: &mut MySqlConnection, token: &str, number: Option<i64>) -> Result<(), sqlx::Error> {
    let text = number.map(|number| number.to_string()).unwrap_or_default();
    sqlx::query(WRITE).bind(token).bind(text).execute(c).await.map(drop)
}

/// Returns the newest layout that the windows which have ended allow.
async fn allowed_layout(c: &mut MySqlConnection) -> Result<Layout, sqlx::Error> {
    Ok(match read_number(c, LEVEL_TOKEN).await? {
        Some(level) if level >= FORMAT_LEVEL.into() => Layout::Packed,
        Some(level) if level >= BLOCKS_LEVEL.into() => Layout::Blocks,
        _ => Layout::Rows,
    })
}

async fn read_state(c: &mut MySqlConnection) -> Result<WindowState, sqlx::Error> {
    let allowed = allowed_layout(c).await?;
    Ok(if layout(c).await? < allowed {
        WindowState::Switching
    } else if allowed == Layout::Packed {
        WindowState::Switched
    } else if time_since_completion(c).await?.is_none() {
        WindowState::Migrating
    } else {
        WindowState::Open {
            started_at: read_number(c, START_TOKEN).await?,
            confirmed_at: read_number(c, CONFIRMED_TOKEN).await?.unwrap_or(0),
            has_blocks: allowed == Layout::Blocks,
        }
    })
}

/// Gives a database the newest formats without a window.
pub(crate) async fn skip(c: &mut MySqlConnection) -> Result<(), StoreError> {
    switch_to(c, Layout::Packed).await?;
    Ok(write_number(c, LEVEL_TOKEN, Some(FORMAT_LEVEL.into())).await?)
}

/// Switches to the formats whose window has ended, and starts the conversion. Idempotent.
#[boxed]
pub async fn switch_formats(admin: &Endpoint) -> Result<(), StoreError> {
    let mut conn = admin.options()?.connect().await?;
    // Writers queue behind this connection while it waits for a row lock.
    conn.execute("SET SESSION innodb_lock_wait_timeout=2").await?;
    let allowed = allowed_layout(&mut conn).await?;
    if allowed != Layout::Rows {
        let before = layout(&mut conn).await?;
        switch_to(&mut conn, allowed).await?;
        if before < Layout::Blocks {
            sqlx::query(REQUEST_JOB).bind(COMPACTION_JOB).execute(&mut conn).await?;
        }
    }
    crate::db::endpoint::disconnect(conn).await;
    Ok(())
}

/// A command that changes the window and raises an event. It does nothing if the change has been made already.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChangeWindow {
    /// Starts the countdown.
    Start,
    /// Records that this version still runs, without an event.
    Confirm,
    /// Cancels the countdown.
    Reset,
    /// Ends the window permanently.
    End,
}

#[async_trait]
impl Command for ChangeWindow {
    type Output = ();
    const DESCRIPTION: &'static str = "changing the rollback window";

    async fn apply(&self, c: &mut MySqlConnection, now: i64) -> Result<Applied<()>, TxAbort> {
        sqlx::query(LOCK).bind(START_TOKEN).execute(&mut *c).await?;
        if matches!(self, ChangeWindow::Start | ChangeWindow::Confirm) {
            write_number(c, CONFIRMED_TOKEN, Some(now)).await?;
        }
        let (before, after, text) = match (self, read_state(c).await?) {
            (_, WindowState::Migrating) => {
                let text = "the database schema is not up to date; see `elpis update`";
                return Err(StoreError::Conflict(text.to_owned()).into());
            }
            (ChangeWindow::Start, WindowState::Open { started_at: None, .. }) => (
                "waiting",
                "open",
                format!(
                    "All nodes are updated, and the rollback window has started. When it ends, versions before \
                     {FORMAT_VERSION} can no longer be used; `elpis update` shows the date"
                ),
            ),
            (ChangeWindow::Reset, WindowState::Open { started_at: Some(_), .. }) => (
                "open",
                "waiting",
                "The rollback window will start again, because a node was rolled back or the clock was set back".to_owned(),
            ),
            (ChangeWindow::End, WindowState::Open { has_blocks, .. }) => {
                write_number(c, LEVEL_TOKEN, Some(FORMAT_LEVEL.into())).await?;
                let text = match has_blocks {
                    true => format!("The rollback window has ended. Versions before {FORMAT_VERSION} can no longer be used"),
                    false => format!(
                        "The rollback window has ended. Stored data is converted in the background, and versions before \
                         {FORMAT_VERSION} can no longer be used"
                    ),
                };
                ("open", "ended", text)
            }
            _ => return Ok(Applied { output: (), affected: Vec::new() }),
        };
        write_number(c, START_TOKEN, (*self == ChangeWindow::Start).then_some(now)).await?;
        crate::db::events::insert(c, &[system_event(text, now)]).await?;
        let changes = vec![("state".to_owned(), before.to_owned(), after.to_owned())];
        let change = AuditChange::new(AuditAction::Changed, "setting", 0, "rollback window");
        Ok(Applied::single((), AuditChange { changes, ..change }))
    }
}

impl Store {
    /// Returns the state of the rollback window.
    #[boxed]
    pub async fn rollback_window(&self) -> Result<WindowState, StoreError> {
        read!(self, "reading the rollback window", |c| Ok(read_state(c).await?))
    }

    /// Estimates how many rows still have an old format after the switch. 0 is exact.
    #[boxed]
    pub async fn rows_to_convert(&self) -> Result<u64, StoreError> {
        read!(self, "counting the rows to convert", |c| {
            Ok(sqlx::query_scalar::<_, i64>(ROWS_LEFT).fetch_one(c).await?.unsigned_abs())
        })
    }
}

impl ScopedStore {
    reads! {
        Store, |store| store;
        rollback_window() -> Result<WindowState, StoreError>;
        rows_to_convert() -> Result<u64, StoreError>;
    }
}
