//! Schema migrations.

mod mysql;

use crate::admin::{retention, rollback_window};
use crate::db::dialect::{self, Dialect};
use crate::db::error::{NO_DATABASE, PROTECTED_VIEW, number};
use crate::{Endpoint, StoreError, boxed};
use sqlx::migrate::{MigrateError, Migration, MigrationType, Migrator};
use sqlx::mysql::MySqlConnection;
use sqlx::{AssertSqlSafe, ConnectOptions, Connection, Executor, SqlSafeStr};

/// The migration plan of a database.
struct Schema {
    migrations: &'static [elpis_migrations::Migration],
    /// The first version whose statements are idempotent. So are those of all later versions.
    idempotent_since: i64,
    /// Whether the monthly sample partitions are created by the clock. Otherwise they mirror those of the
    /// main database.
    creates_partitions: bool,
    /// Checks the server's version.
    check_version: fn(&str) -> Result<(), String>,
}

static MAIN: Schema = Schema {
    migrations: elpis_migrations::MAIN,
    idempotent_since: 3,
    creates_partitions: true,
    check_version: dialect::require_supported,
};
/// A history database needs fewer features, which its inspection has probed already.
static HISTORY: Schema = Schema {
    migrations: elpis_migrations::HISTORY,
    idempotent_since: 1,
    creates_partitions: false,
    check_version: |_| Ok(()),
};

/// A new database has no older version to roll back to, so its credentials are encrypted from the start.
const SCHEDULE_ENCRYPTION: &str =
    "INSERT IGNORE INTO tconfig (token, value) VALUES ('secrets_encrypt_at', '0')";

/// Nor has it any gaps in its data that an older version hid.
const NO_INHERITED_GAPS: &str = "INSERT IGNORE INTO tconfig (token, value) VALUES ('inherited_gaps', '0 0')";

/// Nor any secrets that an older version displayed.
const NO_EXPOSED_SECRETS: &str =
    "INSERT IGNORE INTO tconfig (token, value) VALUES ('exposed_secrets_reported', '1')";

/// Finds a database that no service has used and whose setup is incomplete, however often its migration was interrupted.
const IS_NEW: &str = "SELECT 1 FROM DUAL WHERE NOT EXISTS (SELECT 1 FROM tconfig WHERE token=?) \
    AND NOT EXISTS (SELECT 1 FROM cluster_fence WHERE incarnation>0) AND NOT EXISTS (SELECT 1 FROM tuser) \
    AND NOT EXISTS (SELECT 1 FROM tagent)";

/// Seconds to wait for a concurrent migration to finish.
const LOCK_WAIT_S: u32 = 60;

/// The result of a migration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Migrated {
    /// The previous schema version; `None` if there was no schema.
    pub from: Option<i64>,
    /// The current schema version.
    pub to: i64,
}

/// Migrates the schema to the latest version, creating the database if necessary. An advisory lock serializes
/// concurrent migrations. Fails if a newer version of Elpis has migrated the database.
#[boxed]
pub async fn migrate(e: &Endpoint) -> Result<Migrated, StoreError> {
    migrate_schema(e, &MAIN).await
}

/// Like [`migrate`] for a history database. The caller must already have checked its existing contents.
pub(crate) async fn migrate_history(e: &Endpoint) -> Result<Migrated, StoreError> {
    migrate_schema(e, &HISTORY).await
}

async fn migrate_schema(e: &Endpoint, schema: &Schema) -> Result<Migrated, StoreError> {
    let (server, name) = e.server_options()?;
    let mut conn = match e.options()?.connect().await {
        Err(error) if number(&error) == Some(NO_DATABASE) => {
            let mut conn = server.connect().await?;
            supported_dialect(&mut conn, schema).await?;
            // Safe to interpolate: the name contains only letters, digits, _ and -.
            let text = format!(
                "CREATE DATABASE IF NOT EXISTS `{name}` CHARACTER SET utf8mb4 COLLATE utf8mb4_unicode_520_ci"
            );
            conn.execute(AssertSqlSafe(text)).await?;
            let _ = conn.close().await;
            e.options()?.connect().await?
        }
        other => other?,
    };
    let dialect = supported_dialect(&mut conn, schema).await?;
    let lock = format!("elpis-schema:{name}").chars().take(64).collect::<String>();
    let acquired: Option<i64> = sqlx::query_scalar("SELECT CAST(GET_LOCK(?, ?) AS SIGNED)")
        .bind(&lock)
        .bind(LOCK_WAIT_S)
        .fetch_one(&mut conn)
        .await?;
    if acquired != Some(1) {
        return Err(StoreError::Migrate(format!(
            "another migration has held the lock for {LOCK_WAIT_S} s; check its progress, then try \
             again"
        )));
    }
    let result = run(&mut conn, schema, dialect).await;
    // Closing the connection releases the lock.
    let _ = conn.close().await;
    result
}

/// Returns the server's dialect, unless its version is too old for the schema.
async fn supported_dialect(conn: &mut MySqlConnection, schema: &Schema) -> Result<Dialect, StoreError> {
    let version = dialect::server_version(conn).await?;
    (schema.check_version)(&version).map_err(StoreError::Migrate)?;
    Ok(Dialect::of_version(&version))
}

/// Completes an interrupted migration whose statements are not idempotent, by running them in a form that skips what
/// exists. A database with tables from before the first migration is left alone, because it belongs to another program.
async fn complete_initial_migration(conn: &mut MySqlConnection, schema: &Schema) -> Result<(), StoreError> {
    let interrupted: Option<i64> = sqlx::query_scalar(
        "SELECT version FROM _sqlx_migrations WHERE success=0 AND version<? AND NOT EXISTS (SELECT 1 FROM \
         information_schema.tables WHERE table_schema=DATABASE() AND table_name<>'_sqlx_migrations' AND \
         create_time<(SELECT MIN(installed_on) FROM _sqlx_migrations))",
    )
    .bind(schema.idempotent_since)
    .fetch_optional(&mut *conn)
    .await?;
    let Some((version, _, sql)) = schema.migrations.iter().find(|one| Some(one.0) == interrupted) else {
        return Ok(());
    };
    let idempotent = sql
        .replace("\nCREATE TABLE ", "\nCREATE TABLE IF NOT EXISTS ")
        .replace("\nCREATE SQL SECURITY ", "\nDROP VIEW IF EXISTS tagent_status;\nCREATE SQL SECURITY ")
        .replace("\nINSERT INTO ", "\nINSERT IGNORE INTO ");
    conn.execute(AssertSqlSafe(idempotent)).await?;
    sqlx::query("UPDATE _sqlx_migrations SET success=1 WHERE version=?").bind(version).execute(conn).await?;
    Ok(())
}

async fn run(conn: &mut MySqlConnection, schema: &Schema, dialect: Dialect) -> Result<Migrated, StoreError> {
    let exists: i64 = sqlx::query_scalar(
        "SELECT COUNT(*) FROM information_schema.tables WHERE table_schema=DATABASE() AND table_name='_sqlx_migrations'",
    )
    .fetch_one(&mut *conn)
    .await?;
    if exists > 0 {
        complete_initial_migration(conn, schema).await?;
        // Remove the record of an interrupted migration, provided that its statements are idempotent.
        sqlx::query("DELETE FROM _sqlx_migrations WHERE success=0 AND version>=?")
            .bind(schema.idempotent_since)
            .execute(&mut *conn)
            .await?;
    }
    let from: Option<i64> = match exists {
        0 => None,
        _ => sqlx::query_scalar("SELECT MAX(version) FROM _sqlx_migrations").fetch_one(&mut *conn).await?,
    };
    let to = schema.migrations.last().map_or(0, |m| m.0);
    if let Some(newer) = from.filter(|from| *from > to) {
        return Err(StoreError::Migrate(format!(
            "the database has schema version {newer}, but this version of Elpis supports only up to \
             {to}; run a newer version"
        )));
    }
    let list = schema
        .migrations
        .iter()
        .map(|(version, description, sql)| {
            let mut migration = Migration::new(
                *version,
                (*description).into(),
                MigrationType::Simple,
                (*sql).into_sql_str(),
                false,
            );
            // The checksum remains that of the file, so it is the same on every server.
            if dialect == Dialect::MySql {
                migration.sql = AssertSqlSafe(mysql::translate(sql)).into_sql_str();
            }
            migration
        })
        .collect();
    let mut migrator = Migrator::with_migrations(list);
    migrator.set_locking(false);
    migrator.run_direct(None, conn, false).await.map_err(|error| explain(&error))?;
    if !schema.creates_partitions {
        return Ok(Migrated { from, to });
    }
    if sqlx::query(IS_NEW).bind(rollback_window::LEVEL_TOKEN).fetch_optional(&mut *conn).await?.is_some() {
        retention::initialize(conn).await?;
        sqlx::query(SCHEDULE_ENCRYPTION).execute(&mut *conn).await?;
        sqlx::query(NO_INHERITED_GAPS).execute(&mut *conn).await?;
        sqlx::query(NO_EXPOSED_SECRETS).execute(&mut *conn).await?;
        // This must be last, because it marks the setup as complete.
        rollback_window::skip(conn).await?;
    }
    // Partitions only divide the table, so the database's clock is accurate enough here. The purge job
    // maintains them afterwards.
    let now: i64 =
        sqlx::query_scalar("SELECT CAST(UNIX_TIMESTAMP() AS SIGNED)").fetch_one(&mut *conn).await?;
    retention::purge::months_ahead(conn, now).await?;
    Ok(Migrated { from, to })
}

fn explain(error: &MigrateError) -> StoreError {
    StoreError::Migrate(match error {
        MigrateError::ExecuteMigration(cause, _) if number(cause) == Some(PROTECTED_VIEW) => {
            format!(
                "{error}; run `elpis database migrate` with the account that migrated this database before"
            )
        }
        _ => error.to_string(),
    })
}
