//! Tests that readings from any source are stored exactly once, even across interruptions.

use crate::fake_node::query_number;
use crate::ingest::Fixture;
use crate::minimal_source;
use elpis_source_api::{DataServerClient, Route, data_server_socket_path};
use std::time::Duration;

pub(crate) fn connect(fixture: &Fixture) -> DataServerClient {
    DataServerClient::open(Route::Local(data_server_socket_path(&fixture.node.socket)), "numbers", "n5")
}

#[tokio::test(flavor = "multi_thread")]
async fn minimal_source_delivers_without_database_access() {
    let fixture = Fixture::new().await;
    let (server, stop) = fixture.start();
    let dir = tempfile::tempdir().unwrap();
    let (file, now) = (dir.path().join("numbers"), jiff::Timestamp::now().as_second());
    let lines: Vec<String> = (0..300).map(|n| format!("pot-{} depth-{} {n}", n % 30, n / 30)).collect();
    std::fs::write(&file, lines.join("\n")).unwrap();

    minimal_source::run(connect(&fixture), &file, now).await;

    let db = &fixture.db;
    assert_eq!(query_number(db, "SELECT COUNT(*) FROM tagent WHERE name LIKE 'pot-%'").await, 30);
    assert_eq!(query_number(db, "SELECT COUNT(*) FROM tagent_data").await, 300);
    assert_eq!(query_number(db, "SELECT SUM(data) FROM tagent_data").await, 299 * 300 / 2);
    stop.cancel();
    server.await.unwrap();
}

/// The data server's session ends repeatedly while a source is delivering. Every reading must be stored
/// exactly once.
#[tokio::test(flavor = "multi_thread")]
async fn unacknowledged_readings_are_redelivered_and_stored_once() {
    let fixture = Fixture::new().await;
    let (server, stop) = fixture.start();
    let dir = tempfile::tempdir().unwrap();
    let (file, now) = (dir.path().join("numbers"), jiff::Timestamp::now().as_second());
    let lines: Vec<String> = (0..2_000).map(|n| format!("pot-{} depth {n}", n % 40)).collect();
    std::fs::write(&file, lines.join("\n")).unwrap();
    let source = connect(&fixture);
    let node = fixture.node.clone();
    let interrupts = async {
        for session in 2..6 {
            tokio::time::sleep(Duration::from_millis(150)).await;
            node.change(|map, lease| {
                lease.session = session;
                map.shards.iter_mut().for_each(|owner| owner.epoch += 1);
            });
        }
    };
    tokio::join!(minimal_source::run(source, &file, now), interrupts);
    assert_eq!(query_number(&fixture.db, "SELECT COUNT(*) FROM treport_done").await, 2_000);
    assert_eq!(query_number(&fixture.db, "SELECT COUNT(*) FROM tagent").await, 40);
    stop.cancel();
    server.await.unwrap();
}
