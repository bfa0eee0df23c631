//! Tests that a missing table, column or privilege is tolerated only while a migration is pending.

use elpis_store::testdb::TestDb;
use elpis_store::{CommitError, DbRole, DeleteGroup, Store, StoreError, Writer, record_schema_complete};
use std::sync::Arc;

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
        assert_eq!(store.news().await.unwrap(), [], "{damage}");
        record_schema_complete(&db.endpoint()).await.unwrap();
        let error = store.news().await.unwrap_err();
        assert!(matches!(&error, StoreError::SchemaDamaged(text) if text.contains(named)), "{error}");
        store.ping().await.unwrap();
    }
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
    assert_eq!(db.store().await.unwrap().news().await.unwrap(), []);
}
