//! Distinguishes MariaDB from MySQL.
//!
//! Statements are written to run on both. Where a clause cannot, it goes into an executable comment:
//! `/*M! … */` runs only on MariaDB, and `/*!80000 … */` only on MySQL.

use crate::{StoreError, boxed};
use sqlx::mysql::MySqlConnection;

/// The SQL dialect of a database server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dialect {
    /// MariaDB, including the built-in database.
    MariaDb,
    /// MySQL, and every other server that uses its protocol.
    MySql,
}

impl Dialect {
    /// Returns the dialect of the connected server.
    #[boxed]
    pub async fn detect(c: &mut MySqlConnection) -> Result<Dialect, StoreError> {
        Ok(Dialect::of_version(&server_version(c).await?))
    }

    /// Returns the dialect of a server from the result of `VERSION()`.
    pub(crate) fn of_version(version: &str) -> Dialect {
        if version.to_ascii_lowercase().contains("mariadb") { Dialect::MariaDb } else { Dialect::MySql }
    }
}

/// Returns the version that the server reports, such as `8.4.2` or `10.11.6-MariaDB-log`.
pub(crate) async fn server_version(c: &mut MySqlConnection) -> Result<String, StoreError> {
    Ok(sqlx::query_scalar("SELECT VERSION()").fetch_one(c).await?)
}

/// Fails unless a server of this version can hold the main database.
pub(crate) fn require_supported(version: &str) -> Result<(), String> {
    let minimum = match Dialect::of_version(version) {
        Dialect::MariaDb => (10, 6),
        Dialect::MySql => (8, 4),
    };
    let mut numbers = version.split(|c: char| !c.is_ascii_digit()).map(|part| part.parse::<u32>().ok());
    match numbers.next().flatten().zip(numbers.next().flatten()) {
        Some(actual) if actual >= minimum => Ok(()),
        _ => Err(format!(
            "the database server has version {version}, which Elpis does not support; use MariaDB 10.6 or \
             newer, or MySQL 8.4 or newer"
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recognizes_the_dialect_and_refuses_old_servers() {
        for (version, dialect, is_supported) in [
            ("10.11.6-MariaDB-0+deb12u1-log", Dialect::MariaDb, true),
            ("11.4.2-MariaDB", Dialect::MariaDb, true),
            ("10.5.23-MariaDB", Dialect::MariaDb, false),
            ("8.4.2-2.1", Dialect::MySql, true),
            ("9.0.1", Dialect::MySql, true),
            ("8.0.39-log", Dialect::MySql, false),
            ("5.7.44", Dialect::MySql, false),
            ("unknown", Dialect::MySql, false),
        ] {
            assert_eq!(Dialect::of_version(version), dialect, "{version}");
            assert_eq!(require_supported(version).is_ok(), is_supported, "{version}");
        }
        assert!(require_supported("8.0.39").unwrap_err().contains("version 8.0.39"));
    }
}
