//! Row counts and checksums of the Elpis tables, used to compare a restored backup with the original.

use super::{TableChecksum, with_timeout};
use crate::Error;
use crate::sql::{column_text, is_missing_table, quoted};
use crate::verify::{checksum_queries, query_checksum, snapshot_coordinates};
use sqlx::mysql::{MySqlConnection, MySqlDatabaseError};
use sqlx::{AssertSqlSafe, Executor};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::timeout;

/// Timeout for one query, such as the checksum of a table.
const QUERY_TIMEOUT: Duration = Duration::from_secs(3600);
/// The error for a table that was created or rebuilt after the snapshot.
const TABLE_DEFINITION_CHANGED: u16 = 1412;
const SELECT_TABLE_NAMES: &str = "SELECT TABLE_NAME AS name FROM information_schema.TABLES \
    WHERE TABLE_SCHEMA='elpis' AND TABLE_TYPE='BASE TABLE'";

/// Starts a consistent snapshot that lasts until the connection is closed. Returns the snapshot's binary log
/// position as `file:offset`.
pub(super) async fn begin_snapshot(conn: &mut MySqlConnection) -> Result<String, Error> {
    let failed = |error| Error::Sql("starting a consistent snapshot", error);
    // With binary logging enabled, rolling back to a savepoint does not release metadata locks.
    conn.execute("SET SESSION sql_log_bin=0").await.map_err(failed)?;
    conn.execute("SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ").await.map_err(failed)?;
    conn.execute("START TRANSACTION WITH CONSISTENT SNAPSHOT").await.map_err(failed)?;
    let (file, at) = snapshot_coordinates(conn).await?;
    Ok(format!("{file}:{at}"))
}

/// Returns the GTID of the last transaction before a binary log position, or an empty string if the server
/// reports none.
pub(super) async fn gtid_at(conn: &mut MySqlConnection, position: &str) -> Result<String, Error> {
    let Some((file, at)) = position.split_once(':') else { return Ok(String::new()) };
    let at: u64 = at.parse().unwrap_or(0);
    let query = format!("SELECT BINLOG_GTID_POS({}, {at}) AS value", quoted(file)?);
    let result = timeout(QUERY_TIMEOUT, sqlx::raw_sql(AssertSqlSafe(query)).fetch_all(conn)).await;
    let rows = result
        .map_err(|_| Error::Timeout(QUERY_TIMEOUT.as_millis(), "looking up a GTID in the binary log"))?;
    let rows = rows.map_err(|error| Error::Sql("looking up a GTID in the binary log", error))?;
    Ok(rows.first().map(|row| column_text(row, "value")).unwrap_or_default())
}

/// Computes the row counts and checksums of all tables within the current transaction. Each table's metadata
/// lock is released as soon as the table is done. Otherwise a schema change, such as the monthly one made by
/// the purge, would wait for all tables.
pub(super) async fn table_checksums(
    conn: &mut MySqlConnection,
) -> Result<BTreeMap<String, TableChecksum>, Error> {
    let failed = |error| Error::Sql("computing table checksums", error);
    conn.execute("USE elpis").await.map_err(failed)?;
    conn.execute("SAVEPOINT table_done").await.map_err(failed)?;
    let mut tables = BTreeMap::new();
    for (name, query) in checksum_queries(conn, None).await? {
        let result = timeout(QUERY_TIMEOUT, query_checksum(conn, &query)).await;
        let result =
            result.map_err(|_| Error::Timeout(QUERY_TIMEOUT.as_millis(), "computing a table checksum"))??;
        let mut numbers = result.split(' ').map(|number| number.parse().ok());
        let (Some(Some(rows)), Some(Some(sum))) = (numbers.next(), numbers.next()) else {
            return Err(Error::Other(format!(
                "cannot compute the checksum of {name}: unexpected result {result:?}"
            )));
        };
        tables.insert(name, TableChecksum { rows, sum });
        conn.execute("ROLLBACK TO SAVEPOINT table_done").await.map_err(failed)?;
    }
    Ok(tables)
}

/// Returns the names of the Elpis tables.
pub(super) async fn table_names(conn: &mut MySqlConnection) -> Result<BTreeSet<String>, Error> {
    let rows =
        with_timeout("MariaDB did not respond", sqlx::raw_sql(SELECT_TABLE_NAMES).fetch_all(conn)).await?;
    let rows = rows.map_err(|error| Error::Sql("listing tables", error))?;
    Ok(rows.iter().map(|row| column_text(row, "name")).collect())
}

/// Like [`table_checksums`] on a running database, which had the tables `names` before the snapshot. A snapshot does
/// not cover the schema, so this returns `None` if a table has been renamed or rebuilt, as happens to the table of
/// samples when they are converted to blocks.
pub(super) async fn snapshot_checksums(
    conn: &mut MySqlConnection,
    names: &BTreeSet<String>,
) -> Result<Option<BTreeMap<String, TableChecksum>>, Error> {
    let is_rebuilt = |error: &sqlx::Error| {
        let error =
            error.as_database_error().and_then(|error| error.try_downcast_ref::<MySqlDatabaseError>());
        error.is_some_and(|error| error.number() == TABLE_DEFINITION_CHANGED)
    };
    let tables = match table_checksums(conn).await {
        Err(Error::Sql(_, error)) if is_rebuilt(&error) || is_missing_table(&error) => return Ok(None),
        tables => tables?,
    };
    Ok((table_names(conn).await? == *names).then_some(tables))
}

/// Returns the `value` column of a query's first row, or an empty string if there is none.
pub(super) async fn query_value(conn: &mut MySqlConnection, query: &'static str) -> Result<String, Error> {
    let rows = sqlx::raw_sql(query).fetch_all(conn);
    let rows = timeout(QUERY_TIMEOUT, rows)
        .await
        .map_err(|_| Error::Timeout(QUERY_TIMEOUT.as_millis(), "running a query"))?;
    let rows = rows.map_err(|error| Error::Sql("running a query", error))?;
    Ok(rows.first().map(|row| column_text(row, "value")).unwrap_or_default())
}

/// Returns a description of each table that differs.
pub(super) fn describe_differences(
    expected: &BTreeMap<String, TableChecksum>,
    actual: &BTreeMap<String, TableChecksum>,
) -> Vec<String> {
    let names = expected.keys().chain(actual.keys().filter(|name| !expected.contains_key(*name)));
    let text = |name: &String| match (expected.get(name), actual.get(name)) {
        (expected, actual) if expected == actual => None,
        (Some(_), None) => Some(format!("{name} is missing")),
        (None, _) => Some(format!("{name} is not in the manifest")),
        (Some(expected), Some(actual)) if expected.rows != actual.rows => {
            Some(format!("{name} should have {} rows but has {}", expected.rows, actual.rows))
        }
        _ => Some(format!("{name} has a different checksum")),
    };
    names.filter_map(text).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn describes_every_kind_of_difference() {
        let of = |all: &[(&str, u64, u64)]| {
            all.iter()
                .map(|(name, rows, sum)| ((*name).to_owned(), TableChecksum { rows: *rows, sum: *sum }))
                .collect()
        };
        let expected = of(&[("a", 1, 1), ("b", 2, 2), ("c", 3, 3), ("d", 4, 4)]);
        let actual = of(&[("a", 1, 1), ("b", 1, 2), ("c", 3, 9), ("e", 0, 0)]);
        assert_eq!(
            describe_differences(&expected, &actual),
            [
                "b should have 2 rows but has 1",
                "c has a different checksum",
                "d is missing",
                "e is not in the manifest"
            ]
        );
        assert!(describe_differences(&expected, &expected).is_empty());
    }
}
