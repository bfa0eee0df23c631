//! Tests that runs which a source skips make no check unknown and leave no gap, whereas failed runs do.

use crate::check_types::{create_checks, deliver_result, subscribe};
use crate::fake_node::{query_number, wait_until};
use crate::ingest::Fixture;

/// Sends an agent's only report and waits until it is unknown, which takes longer than the timeout of the check.
async fn wait_for_a_timeout(fixture: &mut Fixture, agent: &str) {
    let report = format!(
        "<agent_data agent_name='{agent}' interval='2'><module><name>n</name><data>1</data></module></agent_data>"
    );
    fixture.now_ms = jiff::Timestamp::now().as_millisecond() - 1000;
    fixture.accept(&format!("{agent}.1.data"), report.as_bytes());
    let status =
        format!("SELECT MAX(status) FROM tmodule_state JOIN tagent USING (id_agent) WHERE name='{agent}'");
    wait_until("an unknown agent", async || query_number(&fixture.db, &status).await == 3).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_failed_runs_make_a_stretched_check_unknown() {
    let mut fixture = Fixture::new().await;
    let (shard, [check]) = create_checks(&fixture, ["tcp"]).await;
    let (server, stop) = fixture.start();
    let (mut source, _) = subscribe(&fixture, shard, &["tcp"]).await;
    let history = format!(
        "SELECT status FROM tstatus_change WHERE id_agent_module={check} AND status<>4 ORDER BY utimestamp"
    );
    let now = || jiff::Timestamp::now().as_second();
    let (up, lost) = (Ok("1".to_owned()), Err("no response".to_owned()));

    deliver_result(&mut source, (shard, check), now(), up.clone()).await;
    wait_for_a_timeout(&mut fixture, "first").await;
    deliver_result(&mut source, (shard, check), now(), lost.clone()).await;
    wait_for_a_timeout(&mut fixture, "second").await;
    deliver_result(&mut source, (shard, check), now(), up).await;
    assert_eq!(fixture.db.rows(&history).await.unwrap(), ["0"]);

    wait_until("the unknown status", async || {
        deliver_result(&mut source, (shard, check), now(), lost.clone()).await;
        fixture.db.rows(&history).await.unwrap() == ["0", "3"]
    })
    .await;
    stop.cancel();
    server.await.unwrap();
}
