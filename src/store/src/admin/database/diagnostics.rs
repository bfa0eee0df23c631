//! Database diagnostics for a support bundle: the server version, the schema version and table sizes.

use crate::db::pool::run;
use crate::db::schema_state::SCHEMA_VERSION;
use crate::db::statements::statements;
use crate::{Store, StoreError, boxed};

statements! {
    SERVER_VERSION = "SELECT VERSION()";
    TABLE_SIZES = "SELECT TABLE_NAME, CAST(COALESCE(TABLE_ROWS, 0) AS SIGNED), \
        CAST(COALESCE(DATA_LENGTH, 0) AS SIGNED), CAST(COALESCE(INDEX_LENGTH, 0) AS SIGNED) \
        FROM information_schema.TABLES WHERE TABLE_SCHEMA=DATABASE() AND TABLE_TYPE<>'VIEW' ORDER BY TABLE_NAME";
}

/// Metadata about the database. Contains none of its data.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize)]
pub struct DatabaseDiagnostics {
    /// The server version.
    pub server: String,
    /// The latest applied migration; `None` if this account may not read it.
    pub schema: Option<i64>,
    /// The tables that are visible to this account.
    pub tables: Vec<TableSize>,
}

/// The size of a table, as estimated by the server.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize)]
pub struct TableSize {
    /// The table name.
    pub name: String,
    /// The approximate number of rows.
    pub rows: i64,
    /// The size of the rows, in bytes.
    pub data_bytes: i64,
    /// The size of the indexes, in bytes.
    pub index_bytes: i64,
}

impl Store {
    /// Collects the database diagnostics.
    #[boxed]
    pub async fn diagnostics(&self) -> Result<DatabaseDiagnostics, StoreError> {
        let mut conn = self.acquire().await?;
        let server: String =
            run!(conn, "reading the server version", |c| Ok(sqlx::query_scalar(SERVER_VERSION)
                .fetch_one(&mut *c)
                .await?))?;
        let mut conn = self.acquire().await?;
        let rows: Vec<(String, i64, i64, i64)> =
            run!(conn, "reading table sizes", |c| Ok(sqlx::query_as(TABLE_SIZES)
                .fetch_all(&mut *c)
                .await?))?;
        let mut conn = self.acquire().await?;
        let schema: Option<i64> =
            run!(conn, "reading the schema version", |c| Ok(sqlx::query_scalar(SCHEMA_VERSION)
                .fetch_one(&mut *c)
                .await?))
            .unwrap_or_default();
        let table = |(name, rows, data_bytes, index_bytes)| TableSize { name, rows, data_bytes, index_bytes };
        Ok(DatabaseDiagnostics { server, schema, tables: rows.into_iter().map(table).collect() })
    }
}
