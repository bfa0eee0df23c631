//! Tests that readings from any source are stored exactly once, even across interruptions.

use crate::fake_node::number;
use crate::ingest::Setting;
use crate::minimal_source;
use elpis_source_api::{Judge, Way, socket_beside};
use std::time::Duration;

fn judge(setting: &Setting) -> Judge {
    Judge::open(Way::Here(socket_beside(&setting.node.socket)), "numbers", "n5")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_file_of_numbers_is_a_source_and_needs_no_database() {
    let setting = Setting::new().await;
    let (server, stop) = setting.start();
    let folder = tempfile::tempdir().unwrap();
    let (file, now) = (folder.path().join("numbers"), jiff::Timestamp::now().as_second());
    let lines: Vec<String> = (0..300).map(|n| format!("pot-{} depth-{} {n}", n % 30, n / 30)).collect();
    std::fs::write(&file, lines.join("\n")).unwrap();

    minimal_source::run(judge(&setting), &file, now).await;

    let db = &setting.db;
    assert_eq!(number(db, "SELECT COUNT(*) FROM tagent WHERE name LIKE 'pot-%'").await, 30);
    assert_eq!(number(db, "SELECT COUNT(*) FROM tagent_data").await, 300);
    assert_eq!(number(db, "SELECT SUM(data) FROM tagent_data").await, 299 * 300 / 2);
    stop.cancel();
    server.await.unwrap();
}

/// The data server's session ends repeatedly while a source is delivering. Every reading must be stored
/// exactly once.
#[tokio::test(flavor = "multi_thread")]
async fn what_is_not_acknowledged_is_delivered_again_and_counts_once() {
    let setting = Setting::new().await;
    let (server, stop) = setting.start();
    let folder = tempfile::tempdir().unwrap();
    let (file, now) = (folder.path().join("numbers"), jiff::Timestamp::now().as_second());
    let lines: Vec<String> = (0..2_000).map(|n| format!("pot-{} depth {n}", n % 40)).collect();
    std::fs::write(&file, lines.join("\n")).unwrap();
    let source = judge(&setting);
    let node = setting.node.clone();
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
    assert_eq!(number(&setting.db, "SELECT COUNT(*) FROM treport_done").await, 2_000);
    assert_eq!(number(&setting.db, "SELECT COUNT(*) FROM tagent").await, 40);
    stop.cancel();
    server.await.unwrap();
}
