//! Tests of the modules that are created for a plugin's performance data.

use crate::fake_node::{query_number, wait_until};
use crate::ingest::Fixture;
use crate::network::create_tcp_check;
use crate::sources::connect;
use elpis_monitor::plugin::output::{CheckDetails, Metric};
use elpis_source_api::{CheckResult, Reading};

#[tokio::test(flavor = "multi_thread")]
async fn first_value_is_stored_if_the_shard_moves_while_its_module_is_created() {
    let fixture = Fixture::new().await;
    let db = &fixture.db;
    let (agent, module) = create_tcp_check(&db.store().await.unwrap(), 1, 3_600).await;
    db.execute("CREATE TRIGGER slow BEFORE INSERT ON tagent_module FOR EACH ROW DO SLEEP(0.5)")
        .await
        .unwrap();
    let (server, stop) = fixture.start();

    let (shard, slot) = (agent.shard().number(), jiff::Timestamp::now().as_second());
    let result =
        CheckResult { module, shard, slot, forced: false, found: Ok("1".into()), note: String::new() };
    let metric = Metric { label: "length".into(), value: "7".into(), unit: String::new(), is_counter: false };
    let mut source = connect(&fixture);
    source.push(Reading::DetailedCheck(
        result,
        Box::new(CheckDetails { metrics: vec![metric], ..CheckDetails::default() }),
    ));
    let deliver = async {
        while source.backlog() > 0 {
            source.next_event().await;
        }
    };
    let hand_over = async {
        let started = "SELECT (SELECT COUNT(*) FROM information_schema.processlist \
                       WHERE state = 'User sleep' AND db = DATABASE()) + (SELECT COUNT(*) FROM tagent_module)";
        wait_until("the module's creation", async || query_number(db, started).await > 1).await;
        fixture.node.move_shard_away(shard).await;
    };
    tokio::join!(deliver, hand_over);

    let values =
        "SELECT data FROM tagent_data JOIN tagent_module USING (id_agent_module) WHERE name = 'port: length'";
    assert_eq!(db.rows(values).await.unwrap(), ["7"]);
    stop.cancel();
    server.await.unwrap();
}
