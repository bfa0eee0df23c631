//! Tests that a missing table, column or privilege is tolerated only while a migration is pending.

use elpis_store::news::NewsItem;
use elpis_store::testdb::TestDb;
use elpis_store::{CommitError, DbRole, DeleteGroup, Store, StoreError, Writer, record_schema_complete};
use sqlx::Executor;
use std::sync::Arc;
use std::time::Duration;

#[tokio::test]
async fn a_read_is_empty_before_the_migration_and_fails_after_it() {
    for (damage, named) in [
        ("DROP TABLE tnews", "tnews"),
        ("ALTER TABLE tnews DROP COLUMN expires", "expires"),
        ("REVOKE SELECT ON tnews FROM 'service-console'@localhost", "denied"),
    ] {
        let db = TestDb::fresh().await.unwrap();
        let store = Store::connect(&db.endpoint_for(DbRole::Console), 1, Arc::new(|| Some(1))).await.unwrap();
        db.undo_migration(damage).await.unwrap();
        assert_eq!(store.records::<NewsItem>().await.unwrap(), [], "{damage}");
        record_schema_complete(&db.endpoint()).await.unwrap();
        // The server's and the client's clocks are read a round trip apart, so the first read may count as earlier.
        let first_error = async {
            loop {
                if let Err(error) = store.records::<NewsItem>().await {
                    break error;
                }
            }
        };
        let error = tokio::time::timeout(Duration::from_secs(10), first_error).await.unwrap();
        assert!(matches!(&error, StoreError::SchemaDamaged(text) if text.contains(named)), "{error}");
        store.ping().await.unwrap();
    }
}

#[tokio::test]
async fn a_read_that_began_before_the_migration_ended_reports_no_damage() {
    let db = TestDb::fresh().await.unwrap();
    let store = db.store().await.unwrap();
    db.execute("DROP TABLE tnews").await.unwrap();
    // The read fails, and then waits to learn the schema's state.
    let mut lock = db.lock_table("tconfig").await.unwrap();
    let read = tokio::spawn(async move { store.records::<NewsItem>().await });
    let waiting = "SELECT COUNT(*) FROM information_schema.processlist WHERE state LIKE 'Waiting for table%'";
    while db.rows(waiting).await.unwrap() == ["0"] {
        assert!(!read.is_finished(), "the read did not wait");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    let complete_now = "UPDATE tconfig SET value=CONCAT(SUBSTRING_INDEX(value, '@', 1), '@', UTC_TIMESTAMP(6)) \
        WHERE token='schema_complete'";
    lock.execute(complete_now).await.unwrap();
    drop(lock);
    assert_eq!(read.await.unwrap().unwrap(), []);
}

#[tokio::test]
async fn a_clock_that_was_set_back_hides_no_damage() {
    let db = TestDb::fresh().await.unwrap();
    let future = "UPDATE tconfig SET value=CONCAT(SUBSTRING_INDEX(value, '@', 1), '@', NOW(6) + INTERVAL 1 YEAR) \
        WHERE token='schema_complete'; DROP TABLE tnews";
    db.execute(future).await.unwrap();
    let error = db.store().await.unwrap().records::<NewsItem>().await.unwrap_err();
    assert!(matches!(error, StoreError::SchemaDamaged(_)), "{error}");
}

#[tokio::test]
async fn a_write_that_cannot_delete_grants_is_rolled_back() {
    let db = TestDb::fresh().await.unwrap();
    let store = db.store().await.unwrap();
    let writer = Writer { name: "n1/console".to_owned(), session: 1, incarnation: 1 };
    store.register(&writer).await.unwrap();
    db.execute("INSERT INTO tgroup (name) VALUES ('Shop'); DROP TABLE tuser_profile").await.unwrap();
    let error = store.run_command(&writer, &DeleteGroup("Shop".to_owned()), 1).await.unwrap_err();
    assert!(matches!(error, CommitError::NotCommitted(StoreError::SchemaDamaged(_))), "{error}");
    assert_eq!(db.rows("SELECT COUNT(*) FROM tgroup WHERE name='Shop'").await.unwrap(), ["1"]);
}

#[tokio::test]
async fn a_schema_that_an_older_version_completed_is_still_pending() {
    let db = TestDb::fresh().await.unwrap();
    let older = "UPDATE tconfig SET value='36-00000000' WHERE token='schema_complete'; \
        DELETE FROM _sqlx_migrations WHERE version>36; DROP TABLE tnews";
    db.execute(older).await.unwrap();
    record_schema_complete(&db.endpoint()).await.unwrap();
    assert_eq!(db.store().await.unwrap().records::<NewsItem>().await.unwrap(), []);
}
