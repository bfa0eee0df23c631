//! The switch to sample blocks, in a new database and at the end of the rollback window.

use elpis_store::rollback_window::{WindowState, switch_formats};
use elpis_store::testdb::TestDb;
use elpis_store::{Endpoint, migrate};
use sqlx::Executor;

const END_WINDOW: &str = "UPDATE tconfig SET value='6' WHERE token='format_level'";
const LAYOUT: &str = "SELECT value FROM tconfig WHERE token='sample_layout'";
const SAMPLES: &str = "SELECT * FROM tagent_data ORDER BY n";
const STORED: [&str; 2] = ["1|1000|0|0.1", "1|1000|1|-7"];

async fn upgraded() -> TestDb {
    let db = TestDb::row_layout().await.unwrap();
    let seed = "INSERT INTO tagent (id_agent, name, shard) VALUES (1, 'a', 0); \
        INSERT INTO tagent_module (id_agent_module, id_agent, position, name) VALUES (1, 1, 0, 'm'); \
        INSERT INTO tagent_data VALUES (1, 1000, 0, 0.1), (1, 1000, 1, -7)";
    db.execute(seed).await.unwrap();
    db
}

async fn assert_switched(db: &TestDb) {
    assert_eq!(db.rows(LAYOUT).await.unwrap(), ["packed"]);
    assert_eq!(db.rows(SAMPLES).await.unwrap(), STORED);
    let objects = "SELECT table_name, table_type FROM information_schema.tables WHERE table_schema=DATABASE() \
        AND table_name REGEXP '^(tagent_data|tsample_row)(_new|_old)?$' ORDER BY 1";
    assert_eq!(db.rows(objects).await.unwrap(), ["tagent_data|VIEW", "tsample_row|BASE TABLE"]);
}

#[tokio::test]
async fn concurrent_callers_continue_a_switch_from_any_step() {
    let db = upgraded().await;
    let admin = db.endpoint();
    let steps = [
        END_WINDOW,
        "CREATE VIEW tagent_data_new AS SELECT id_agent_module, utimestamp, n, data FROM tsample",
        "UPDATE tconfig SET value='switching' WHERE token='sample_layout'",
        "RENAME TABLE tsample_row TO tsample_row_old, tagent_data TO tsample_row, tagent_data_new TO tagent_data",
        "DROP VIEW tsample_row_old",
    ];
    for done in 1..=steps.len() {
        switch_formats(&admin).await.unwrap();
        assert_eq!(db.rows(LAYOUT).await.unwrap(), ["rows"], "the window is still open");
        db.execute(&steps[..done].join("; ")).await.unwrap();
        tokio::try_join!(switch_formats(&admin), switch_formats(&admin)).unwrap();
        assert_switched(&db).await;
        db.revert_to_rows().await.unwrap();
    }
}

#[tokio::test]
async fn the_previous_releases_window_allows_only_its_formats() {
    let db = upgraded().await;
    let store = db.store().await.unwrap();
    elpis_store::record_schema_complete(&db.endpoint()).await.unwrap();
    db.execute("UPDATE tconfig SET value='5' WHERE token='format_level'").await.unwrap();
    assert_eq!(store.rollback_window().await.unwrap(), WindowState::Switching);
    switch_formats(&db.endpoint()).await.unwrap();
    assert_eq!(db.rows(LAYOUT).await.unwrap(), ["blocks"]);
    assert_eq!(
        store.rollback_window().await.unwrap(),
        WindowState::Open { started_at: None, confirmed_at: 0, has_blocks: true }
    );

    db.execute(END_WINDOW).await.unwrap();
    switch_formats(&db.endpoint()).await.unwrap();
    assert_switched(&db).await;
}

#[tokio::test]
async fn a_long_reader_postpones_the_switch_without_blocking_writers() {
    let db = upgraded().await;
    db.execute(END_WINDOW).await.unwrap();
    let mut reader = db.connection().await.unwrap();
    reader.execute("START TRANSACTION; SELECT * FROM tagent_data").await.unwrap();
    let error = switch_formats(&db.endpoint()).await.unwrap_err().to_string();
    assert!(error.contains("tagent_data is in use"), "{error}");
    assert_eq!(db.store().await.unwrap().rollback_window().await.unwrap(), WindowState::Switching);
    db.execute("SET lock_wait_timeout=1; UPDATE tsample_row SET data=-7 WHERE n=1").await.unwrap();

    reader.execute("COMMIT").await.unwrap();
    switch_formats(&db.endpoint()).await.unwrap();
    assert_switched(&db).await;
}

#[tokio::test]
async fn a_grant_on_the_old_table_keeps_working_and_old_writers_must_retry() {
    let db = upgraded().await;
    let accounts = "CREATE USER reader@localhost, former@localhost; GRANT SELECT ON tagent_data TO reader@localhost; \
        GRANT ALL ON t0.* TO former@localhost";
    db.execute(&format!("{accounts}; {END_WINDOW}")).await.unwrap();
    let admin = db.endpoint();
    let reader = TestDb::existing("t0", admin.url.split_once("?socket=").unwrap().1.into(), "reader");
    switch_formats(&Endpoint { user: "former".into(), ..db.endpoint() }).await.unwrap();
    assert_eq!(reader.rows(SAMPLES).await.unwrap(), STORED);

    db.execute("DROP USER former@localhost").await.unwrap();
    assert!(reader.rows(SAMPLES).await.is_err());
    switch_formats(&admin).await.unwrap();
    assert_eq!(reader.rows(SAMPLES).await.unwrap(), STORED);

    // Version 0.3.0 keeps a report in its spool unless the error is permanent.
    for sql in [
        "INSERT INTO tagent_data (id_agent_module, utimestamp, n, data) VALUES (1, 5, 0, 1) ON DUPLICATE KEY UPDATE data=1",
        "INSERT INTO tagent_data (id_agent_module, utimestamp, data) VALUES (1, 5, 1)",
        "DELETE FROM tagent_data WHERE id_agent_module=1",
        "DELETE d FROM (SELECT 1 AS id) v STRAIGHT_JOIN tagent_data d ON d.id_agent_module=v.id",
    ] {
        let error =
            elpis_store::StoreError::from(db.connection().await.unwrap().execute(sql).await.unwrap_err());
        assert!(!error.is_permanent(), "{sql}: {error}");
    }
    assert_eq!(db.rows(SAMPLES).await.unwrap(), STORED);
}

#[tokio::test]
async fn a_migration_switches_only_a_database_that_was_never_used() {
    let db = upgraded().await;
    db.execute("DELETE FROM tconfig WHERE token='format_level'").await.unwrap();
    migrate(&db.endpoint()).await.unwrap();
    assert_eq!(db.rows(LAYOUT).await.unwrap(), ["rows"]);

    // This is what an interrupted first migration leaves.
    db.execute("DELETE FROM tagent_data; DELETE FROM tagent_module; DELETE FROM tagent").await.unwrap();
    migrate(&db.endpoint()).await.unwrap();
    assert_eq!(db.store().await.unwrap().rollback_window().await.unwrap(), WindowState::Switched);
}
