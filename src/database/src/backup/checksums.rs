//! Row counts and checksums of the Elpis tables, used to compare a restored backup with the original.

use super::Table;
use crate::Error;
use crate::sql::{quoted, text};
use crate::verify::{coordinates, questions, sum};
use sqlx::mysql::MySqlConnection;
use sqlx::{AssertSqlSafe, Executor};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::timeout;

/// Timeout for one query, such as the checksum of a table.
const LIMIT: Duration = Duration::from_secs(3600);

/// Starts a consistent snapshot that lasts until the connection is closed. Returns the snapshot's binary log
/// position as `file:offset`.
pub(super) async fn stand_still(conn: &mut MySqlConnection) -> Result<String, Error> {
    let failed = |error| Error::Sql("starting a consistent snapshot", error);
    // With binary logging enabled, rolling back to a savepoint does not release metadata locks.
    conn.execute("SET SESSION sql_log_bin=0").await.map_err(failed)?;
    conn.execute("SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ").await.map_err(failed)?;
    conn.execute("START TRANSACTION WITH CONSISTENT SNAPSHOT").await.map_err(failed)?;
    let (file, at) = coordinates(conn).await?;
    Ok(format!("{file}:{at}"))
}

/// Returns the GTID of the last transaction before a binary log position, or an empty string if the server
/// reports none.
pub(super) async fn gtid_of(conn: &mut MySqlConnection, moment: &str) -> Result<String, Error> {
    let Some((file, at)) = moment.split_once(':') else { return Ok(String::new()) };
    let at: u64 = at.parse().unwrap_or(0);
    let question = format!("SELECT BINLOG_GTID_POS({}, {at}) AS value", quoted(file)?);
    let asked = timeout(LIMIT, sqlx::raw_sql(AssertSqlSafe(question)).fetch_all(conn)).await;
    let rows = asked.map_err(|_| Error::Silent(LIMIT.as_millis(), "looking up a GTID in the binary log"))?;
    let rows = rows.map_err(|error| Error::Sql("looking up a GTID in the binary log", error))?;
    Ok(rows.first().map(|row| text(row, "value")).unwrap_or_default())
}

/// Computes the row counts and checksums of all tables within the current transaction. Each table's metadata
/// lock is released as soon as the table is done. Otherwise a schema change, such as the monthly one made by
/// the purge, would wait for all tables.
pub(super) async fn sums(conn: &mut MySqlConnection) -> Result<BTreeMap<String, Table>, Error> {
    let failed = |error| Error::Sql("computing table checksums", error);
    conn.execute("USE elpis").await.map_err(failed)?;
    conn.execute("SAVEPOINT table_done").await.map_err(failed)?;
    let mut tables = BTreeMap::new();
    for (name, question) in questions(conn, None).await? {
        let asked = timeout(LIMIT, sum(conn, &question)).await;
        let asked = asked.map_err(|_| Error::Silent(LIMIT.as_millis(), "computing a table checksum"))??;
        let mut numbers = asked.split(' ').map(|number| number.parse().ok());
        let (Some(Some(rows)), Some(Some(sum))) = (numbers.next(), numbers.next()) else {
            return Err(Error::Other(format!(
                "cannot compute the checksum of {name}: unexpected result {asked:?}"
            )));
        };
        tables.insert(name, Table { rows, sum });
        conn.execute("ROLLBACK TO SAVEPOINT table_done").await.map_err(failed)?;
    }
    Ok(tables)
}

/// Returns the `value` column of a query's first row, or an empty string if there is none.
pub(super) async fn one(conn: &mut MySqlConnection, question: &'static str) -> Result<String, Error> {
    let rows = sqlx::raw_sql(question).fetch_all(conn);
    let rows = timeout(LIMIT, rows).await.map_err(|_| Error::Silent(LIMIT.as_millis(), "running a query"))?;
    let rows = rows.map_err(|error| Error::Sql("running a query", error))?;
    Ok(rows.first().map(|row| text(row, "value")).unwrap_or_default())
}

/// Returns a description of each table that differs.
pub(super) fn differ(held: &BTreeMap<String, Table>, found: &BTreeMap<String, Table>) -> Vec<String> {
    let names = held.keys().chain(found.keys().filter(|name| !held.contains_key(*name)));
    let text = |name: &String| match (held.get(name), found.get(name)) {
        (held, found) if held == found => None,
        (Some(_), None) => Some(format!("{name} is missing")),
        (None, _) => Some(format!("{name} is not in the manifest")),
        (Some(held), Some(found)) if held.rows != found.rows => {
            Some(format!("{name} should have {} rows but has {}", held.rows, found.rows))
        }
        _ => Some(format!("{name} has a different checksum")),
    };
    names.filter_map(text).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_kind_of_difference_is_said() {
        let of = |all: &[(&str, u64, u64)]| {
            all.iter()
                .map(|(name, rows, sum)| ((*name).to_owned(), Table { rows: *rows, sum: *sum }))
                .collect()
        };
        let held = of(&[("a", 1, 1), ("b", 2, 2), ("c", 3, 3), ("d", 4, 4)]);
        let found = of(&[("a", 1, 1), ("b", 1, 2), ("c", 3, 9), ("e", 0, 0)]);
        assert_eq!(
            differ(&held, &found),
            [
                "b should have 2 rows but has 1",
                "c has a different checksum",
                "d is missing",
                "e is not in the manifest"
            ]
        );
        assert!(differ(&held, &held).is_empty());
    }
}
