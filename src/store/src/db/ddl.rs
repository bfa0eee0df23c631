//! Changes the definition of a table that is in use.

use sqlx::mysql::MySqlConnection;
use sqlx::{AssertSqlSafe, Executor};

/// Executes one DDL statement. The table's metadata lock is acquired immediately or not at all (on
/// MySQL within a second, its shortest timeout), but InnoDB's internal locks are awaited without a timeout.
///
/// `ALTER TABLE NOWAIT` would limit both, which is unsafe. MariaDB's background thread occasionally locks the
/// statistics tables. If MariaDB 10.11 fails to lock them, it aborts between the old and the new files, and
/// the whole table is lost ("doesn't exist in engine"). While the statement waits for those locks, all users
/// of the table wait too. The wait is brief unless a client reads MariaDB's statistics tables with locks.
pub(crate) async fn alter(c: &mut MySqlConnection, sql: String) -> Result<(), sqlx::Error> {
    let (innodb,): (u32,) = sqlx::query_as("SELECT CAST(@@SESSION.innodb_lock_wait_timeout AS UNSIGNED)")
        .fetch_one(&mut *c)
        .await?;
    c.execute(
        "SET SESSION lock_wait_timeout=/*M! 0 */ /*!80000 1 */, SESSION innodb_lock_wait_timeout=100000000",
    )
    .await?;
    let result = c.execute(AssertSqlSafe(sql)).await;
    let restore_sql =
        format!("SET SESSION lock_wait_timeout=DEFAULT, SESSION innodb_lock_wait_timeout={innodb}");
    match c.execute(AssertSqlSafe(restore_sql)).await {
        Ok(_) => result.map(|_| ()),
        // The connection must not be reused with these settings. This error type closes it.
        Err(error) => Err(sqlx::Error::Protocol(format!(
            "failed to restore the session settings: {error} ({result:?})"
        ))),
    }
}
