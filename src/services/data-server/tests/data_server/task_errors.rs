//! Tests that failures of background work reach the node daemon, and are withdrawn when they end.

use crate::fake_node::wait_until;
use crate::ingest::Fixture;
use elpis_monitor::Shard;

async fn wait_for_error(fixture: &Fixture, text: &str, is_present: bool) {
    wait_until(text, async || {
        let heartbeats = fixture.node.heartbeats.lock().unwrap();
        heartbeats.last().is_some_and(|last| last.task_error.contains(text) == is_present)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn unreadable_report_is_reported_until_it_is_read() {
    let mut fixture = Fixture::new().await;
    fixture.accept("a.1.data", b"<agent_data agent_name='a'/>");
    fixture.intake.clean_up(true).unwrap();
    let entry = fixture.intake.spool().files(Shard::of_agent("a").number()).unwrap().remove(0);
    // A link to a directory causes a read error, even for root.
    let saved = fixture.spool_dir.path().join("saved");
    std::fs::rename(entry.path(), &saved).unwrap();
    std::os::unix::fs::symlink(fixture.spool_dir.path(), entry.path()).unwrap();
    let (server, stop) = fixture.start();
    wait_for_error(&fixture, "cannot read the spool", true).await;
    std::fs::rename(saved, entry.path()).unwrap();
    fixture.wait_until_drained().await;
    wait_for_error(&fixture, "cannot read the spool", false).await;
    assert_eq!(fixture.db.rows("SELECT name FROM tagent").await.unwrap(), ["a"]);
    stop.cancel();
    server.await.unwrap();
}
