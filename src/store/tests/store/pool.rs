//! Tests of the connection pool.

use elpis_store::news::NewsItem;
use elpis_store::testdb::TestDb;
use elpis_store::{AddGroup, DbRole, Store, Writer};
use futures_util::future::try_join_all;
use std::sync::Arc;
use std::time::{Duration, Instant};

const CONNECTIONS: &str = "SELECT id FROM information_schema.processlist WHERE user='service-console'";

/// Returns a store that has `size` idle connections.
async fn full_pool(db: &TestDb, size: u32) -> Store {
    let store = Store::connect(&db.endpoint_for(DbRole::Console), size, Arc::new(|| Some(1))).await.unwrap();
    let lock = db.lock_table("tnews").await.unwrap();
    let unlock = async {
        wait_for_connections(db, size as usize).await;
        drop(lock);
    };
    tokio::join!(try_join_all((0..size).map(|_| store.records::<NewsItem>())), unlock).0.unwrap();
    store
}

async fn wait_for_connections(db: &TestDb, count: usize) {
    let started = Instant::now();
    while db.rows(CONNECTIONS).await.unwrap().len() != count {
        assert!(started.elapsed() < Duration::from_secs(30), "there never were {count} connections");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

async fn kill_connections(db: &TestDb) {
    for id in db.rows(CONNECTIONS).await.unwrap() {
        db.execute(&format!("KILL {id}")).await.unwrap();
    }
    wait_for_connections(db, 0).await;
}

#[tokio::test]
async fn consecutive_reads_send_no_pings() {
    let db = TestDb::fresh().await.unwrap();
    let store = full_pool(&db, 3).await;
    let pings = async || -> u64 {
        let rows = db.rows("SHOW GLOBAL STATUS LIKE 'Com_admin_commands'").await.unwrap();
        rows[0].split_once('|').unwrap().1.parse().unwrap()
    };
    let (before, started) = (pings().await, Instant::now());
    for _ in 0..200 {
        assert!(store.config_revision().await.unwrap().is_some());
    }
    // Each connection may be tested once per second.
    let (sent, allowed) = (pings().await - before, 3 * (started.elapsed().as_secs() + 1));
    assert!(sent <= allowed, "{sent} pings");
}

#[tokio::test]
async fn losing_all_connections_fails_one_read_at_most_and_none_after_a_second() {
    let db = TestDb::fresh().await.unwrap();
    let store = full_pool(&db, 3).await;
    kill_connections(&db).await;
    if let Err(error) = store.records::<NewsItem>().await {
        assert!(error.is_transient(), "{error}");
    }
    try_join_all((0..3).map(|_| store.records::<NewsItem>())).await.unwrap();

    kill_connections(&db).await;
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert_eq!(store.records::<NewsItem>().await.unwrap(), []);
}

#[tokio::test]
async fn losing_all_connections_fails_no_write() {
    let db = TestDb::fresh().await.unwrap();
    let store = full_pool(&db, 3).await;
    let writer = Writer { name: "n1/console".into(), session: 1, incarnation: 1 };
    store.register(&writer).await.unwrap();
    kill_connections(&db).await;
    store.run_command(&writer, &AddGroup { name: "Shop".into(), values: [].into() }, 1).await.unwrap();
    assert_eq!(db.rows("SELECT COUNT(*) FROM tgroup WHERE name='Shop'").await.unwrap(), ["1"]);
}

#[tokio::test]
async fn cached_statements_are_released_at_the_servers_limit() {
    let db = TestDb::durable_with("--innodb-buffer-pool-size=32M").await.unwrap();
    let store = Store::connect(&db.endpoint(), 1, Arc::new(|| Some(1))).await.unwrap();
    store.config_revision().await.unwrap();
    store.records::<NewsItem>().await.unwrap();
    db.execute("SET GLOBAL max_prepared_stmt_count=2").await.unwrap();

    let error = store.groups().await.unwrap_err();
    assert!(error.number() == Some(1461) && error.is_transient(), "{error}");
    // The server notices the closed connection a moment later.
    let started = Instant::now();
    while let Err(error) = store.groups().await {
        assert!(started.elapsed() < Duration::from_secs(30), "{error}");
    }
}

#[tokio::test]
async fn a_cancelled_read_frees_its_place_and_its_response_reaches_nobody() {
    let db = TestDb::fresh().await.unwrap();
    let store = full_pool(&db, 1).await;
    let _lock = db.lock_table("tnews").await.unwrap();
    tokio::time::timeout(Duration::from_millis(100), store.records::<NewsItem>()).await.unwrap_err();
    assert!(store.config_revision().await.unwrap().is_some());
}
