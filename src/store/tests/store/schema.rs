//! Tests for migrations, and that every statement can be prepared against the migrated database.

use elpis_store::testdb::{TestDb, statements};
use elpis_store::{Migrated, StoreError, migrate};
use sqlx::{AssertSqlSafe, Executor, SqlSafeStr};

#[tokio::test]
async fn every_statement_prepares() {
    let db = TestDb::fresh().await.unwrap();
    let mut conn = db.connection().await.unwrap();
    let all = statements();
    assert!(all.len() > 20);
    for sql in all {
        let prepared = conn.prepare(AssertSqlSafe(sql.clone()).into_sql_str()).await;
        assert!(prepared.is_ok(), "{}\n{sql}", prepared.err().unwrap());
    }
}

#[tokio::test]
async fn migration_creates_the_schema_once_and_rejects_a_newer_one() {
    let db = TestDb::empty().await.unwrap();
    let endpoint = db.endpoint();
    let (one, two) = tokio::join!(migrate(&endpoint), migrate(&endpoint));
    let mut both = [one.unwrap(), two.unwrap()];
    both.sort_by_key(|m| m.from);
    assert_eq!(both[0].from, None);
    assert_eq!(both[1], Migrated { from: Some(both[0].to), to: both[0].to });
    db.execute("INSERT INTO _sqlx_migrations SELECT 9999, description, installed_on, success, checksum, 0 FROM _sqlx_migrations LIMIT 1")
        .await
        .unwrap();
    let error = migrate(&db.endpoint()).await.unwrap_err();
    assert!(matches!(&error, StoreError::Migrate(text) if text.contains("9999")), "{error}");
}

#[tokio::test]
async fn interrupted_migration_is_restarted() {
    // Only on MariaDB can a database at version 2 have agents.
    let db = TestDb::mariadb().await.unwrap();
    db.revert_to_rows().await.unwrap();
    db.execute("INSERT INTO tagent (name, shard) VALUES ('web ', 7)").await.unwrap();
    db.execute("DELETE FROM _sqlx_migrations WHERE version>3").await.unwrap();
    db.execute("UPDATE _sqlx_migrations SET success=0 WHERE version=3").await.unwrap();
    let migrated = migrate(&db.endpoint()).await.unwrap();
    assert_eq!((migrated.from, migrated.to), (Some(2), elpis_migrations::MAIN.last().unwrap().0));
    // The owners of both the old and the new shard are notified.
    let moved = db.rows("SELECT CONCAT(name, ':'), shard FROM tagent").await.unwrap();
    let shard = elpis_monitor::Shard::of_agent("web").number();
    assert_eq!(moved, [format!("web:|{shard}")]);
    let changed_shards = db.rows("SELECT shard FROM tchange ORDER BY seq").await.unwrap();
    assert_eq!(changed_shards, ["7".to_owned(), shard.to_string()]);
}

#[tokio::test]
async fn interrupted_initial_migration_is_completed_unless_the_tables_are_older() {
    let db = TestDb::row_layout().await.unwrap();
    db.execute("DROP TABLE tsession; UPDATE _sqlx_migrations SET success=0 WHERE version=2").await.unwrap();
    db.execute("DELETE FROM _sqlx_migrations WHERE version>2").await.unwrap();
    db.execute("UPDATE _sqlx_migrations SET installed_on=NOW() + INTERVAL 1 HOUR").await.unwrap();
    assert!(matches!(migrate(&db.endpoint()).await, Err(StoreError::Migrate(_))));

    db.execute("UPDATE _sqlx_migrations SET installed_on=NOW() - INTERVAL 1 DAY").await.unwrap();
    migrate(&db.endpoint()).await.unwrap();
    assert_eq!(db.rows("SELECT COUNT(*) FROM tsession").await.unwrap(), ["0"]);

    db.execute("UPDATE _sqlx_migrations SET success=0 WHERE version=1").await.unwrap();
    migrate(&db.endpoint()).await.unwrap();
    assert_eq!(db.rows("SELECT version FROM _sqlx_migrations WHERE success=0").await.unwrap(), [""; 0]);
}

#[tokio::test]
async fn every_table_has_a_primary_key() {
    let db = TestDb::fresh().await.unwrap();
    let without = db
        .rows(
            "SELECT t.table_name FROM information_schema.tables t WHERE t.table_schema=DATABASE() AND \
             t.table_type='BASE TABLE' AND NOT EXISTS (SELECT 1 FROM information_schema.statistics s WHERE \
             s.table_schema=t.table_schema AND s.table_name=t.table_name AND s.index_name='PRIMARY')",
        )
        .await
        .unwrap();
    assert_eq!(without, Vec::<String>::new());
}
