//! Switches a database from one row per sample to blocks, and then to their newest format.
//!
//! Each step is derived from the database's state, so any caller can continue an interrupted switch. Only views are ever
//! dropped. If MariaDB crashes during the rename, the database supervisor repairs the table (`partial_rename.rs`).

use super::{Layout, layout};
use crate::db::ddl::alter;
use crate::db::error::{LOCK_WAIT, NO_TABLE, PROTECTED_VIEW, number};
use crate::{Dialect, StoreError, boxed};
use sqlx::Executor;
use sqlx::mysql::MySqlConnection;
use std::time::Duration;

/// Attempts to find the table unused. MySQL gets only one, because there each can hold up the writers for a second.
const MARIADB_ATTEMPTS: u32 = 50;
const RETRY_DELAY: Duration = Duration::from_millis(20);
/// Error numbers of a view that is missing or invalid, or whose definer has been dropped.
const UNUSABLE_VIEW: [u16; 5] = [NO_TABLE, 1045, 1356, 1449, 1698];

const LOCK: &str = "SELECT CAST(GET_LOCK(LEFT(CONCAT('elpis-samples:', DATABASE()), 64), 5) AS SIGNED)";
const UNLOCK: &str = "DO RELEASE_LOCK(LEFT(CONCAT('elpis-samples:', DATABASE()), 64))";
const SET_LAYOUT: &str = "INSERT INTO tconfig (token, value) VALUES ('sample_layout', ?) ON DUPLICATE KEY UPDATE value=VALUES(value)";
const IS_VIEW: &str = "SELECT COUNT(*) FROM information_schema.tables WHERE table_schema=DATABASE() AND table_name=? \
    AND table_type='VIEW'";
const RENAME: &str =
    "RENAME TABLE tsample_row TO tsample_row_old, tagent_data TO tsample_row, tagent_data_new TO tagent_data";

/// Advances to a layout with blocks, outside a transaction. Once that is done, it only recreates `tagent_data` if that view
/// is unusable. A conflict means that it should be called again later.
#[boxed]
pub(crate) async fn switch_to(c: &mut MySqlConnection, target: Layout) -> Result<(), StoreError> {
    if layout(c).await? >= target && is_view_usable(c).await? {
        return Ok(());
    }
    if sqlx::query_scalar::<_, Option<i64>>(LOCK).fetch_one(&mut *c).await? != Some(1) {
        return Err(StoreError::Conflict("another node is still switching the sample tables".to_owned()));
    }
    let result = run_steps(c, target).await;
    let unlocked = c.execute(UNLOCK).await;
    match result {
        Err(error) if error.number() == Some(LOCK_WAIT) => Err(StoreError::Conflict(
            "the table tagent_data is in use; end any long query, dump or open transaction that reads it"
                .to_owned(),
        )),
        result => result.and(unlocked.map(drop).map_err(StoreError::from)),
    }
}

async fn run_steps(c: &mut MySqlConnection, target: Layout) -> Result<(), StoreError> {
    if is_view(c, "tsample_row").await? {
        // This comes first, so that nothing changes if the account may not create views.
        if !is_view(c, "tagent_data_new").await? {
            execute_ddl(c, &create_view("tagent_data_new")).await?;
        }
        if layout(c).await? != Layout::Switching {
            // Waits for the transactions that have read the old layout.
            sqlx::query(SET_LAYOUT).bind("switching").execute(&mut *c).await?;
        }
        execute_ddl(c, RENAME).await?;
    }
    // Fails if the database has not been migrated.
    c.execute("SELECT 1 FROM tsample LIMIT 0").await?;
    if !is_view_usable(c).await? {
        execute_ddl(c, "DROP VIEW IF EXISTS tagent_data").await?;
        execute_ddl(c, &create_view("tagent_data")).await?;
    }
    if layout(c).await? < Layout::Blocks {
        match execute_ddl(c, "DROP VIEW IF EXISTS tsample_row_old").await {
            Err(error) if error.number() == Some(PROTECTED_VIEW) => {
                tracing::warn!(%error, "cannot drop the unused view tsample_row_old; drop it as the account that ran the migration");
            }
            result => result?,
        }
        sqlx::query(SET_LAYOUT).bind("blocks").execute(&mut *c).await?;
    }
    if target == Layout::Packed {
        sqlx::query(SET_LAYOUT).bind("packed").execute(c).await?;
    }
    Ok(())
}

/// The view reads with its creator's privileges, so that an account with a grant on `tagent_data` alone keeps working.
fn create_view(name: &str) -> String {
    format!(
        "CREATE SQL SECURITY DEFINER VIEW {name} AS SELECT id_agent_module, utimestamp, n, data FROM tsample"
    )
}

async fn is_view(c: &mut MySqlConnection, name: &str) -> Result<bool, sqlx::Error> {
    Ok(sqlx::query_scalar::<_, i64>(IS_VIEW).bind(name).fetch_one(c).await? > 0)
}

async fn is_view_usable(c: &mut MySqlConnection) -> Result<bool, sqlx::Error> {
    match c.execute("SELECT data FROM tagent_data LIMIT 0").await {
        Err(error) if number(&error).is_some_and(|number| UNUSABLE_VIEW.contains(&number)) => Ok(false),
        result => result.map(|_| true),
    }
}

async fn execute_ddl(c: &mut MySqlConnection, sql: &str) -> Result<(), StoreError> {
    let mut attempts = if Dialect::detect(c).await? == Dialect::MariaDb { MARIADB_ATTEMPTS } else { 1 };
    loop {
        attempts -= 1;
        match alter(c, sql.to_owned()).await {
            Err(error) if attempts > 0 && number(&error) == Some(LOCK_WAIT) => {
                tokio::time::sleep(RETRY_DELAY).await;
            }
            result => return Ok(result?),
        }
    }
}
