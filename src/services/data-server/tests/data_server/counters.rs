//! Tests of polled counters.

use crate::fake_node::query_number;
use crate::ingest::Fixture;
use crate::sources::connect;
use elpis_monitor::plugin::output::{CheckDetails, Metric};
use elpis_monitor::{Agent, Check, Module, ModuleType};
use elpis_source_api::{CheckResult, Reading};
use elpis_store::Writer;
use std::time::Duration;
use tokio::time::timeout;

#[tokio::test(flavor = "multi_thread")]
async fn checks_and_performance_data_survive_wraps_bad_readings_and_restarts_across_shard_moves() {
    let fixture = Fixture::new().await;
    let store = fixture.db.store().await.unwrap();
    let writer = Writer { name: "operator".into(), session: 1, incarnation: 1 };
    store.register(&writer).await.unwrap();
    let agent = Agent { name: "switch".into(), interval_s: 100, ..Agent::default() };
    let agent = store.create_agent(&writer, &agent, &[]).await.unwrap().agent;
    let new_module = |name: &str, module_type: &str, check: Option<Check>| Module {
        check,
        interval_s: 100,
        post_process: 8.0,
        ..Module::with_defaults(agent.id, name, ModuleType::from_name(module_type).unwrap())
    };
    let modules = [
        new_module("port", "remote_snmp_inc", Some(Check::default())),
        new_module("port: in", "generic_data_inc", None),
    ];
    let modules = store.create_modules(&writer, agent.id, &modules, 0).await.unwrap();
    let (server, stop) = fixture.start();

    let (shard, start) = (agent.shard().number(), jiff::Timestamp::now().as_second() - 1000);
    let (mut source, mut slot) = (connect(&fixture), start);
    let owners: [&[u64]; 3] = [
        &[(1 << 32) - 150_000, (1 << 32) - 50_000],
        // A wrap, and a bad reading.
        &[60_000, 0],
        // A reading that is too high, a real burst, and a restart.
        &[300_000, 2_000_000_000, 560_000, 9_560_000, 9_700_000, 50_000, 200_000],
    ];
    for readings in owners {
        for value in readings.iter().map(u64::to_string) {
            let (module, found) = (modules[0].id, Ok(value.clone()));
            let result = CheckResult { module, shard, slot, forced: false, found, note: String::new() };
            let metrics = vec![Metric { label: "in".into(), value, unit: String::new(), is_counter: true }];
            source.push(Reading::DetailedCheck(
                result,
                Box::new(CheckDetails { metrics, ..CheckDetails::default() }),
            ));
            source.send();
            slot += 100;
            while source.backlog() > 0 {
                timeout(Duration::from_secs(60), source.next_event()).await.unwrap();
            }
        }
        fixture.node.move_shard_away(shard).await;
        fixture.node.move_shard_back(shard);
    }

    for module in &modules {
        let id = module.id.0;
        let sql = format!(
            "SELECT utimestamp-{start}, data/8 FROM tagent_data WHERE id_agent_module={id} ORDER BY 1"
        );
        let expected = "100|1000 200|1100 400|1200 600|1300 700|90000 800|1400 900|500 1000|1500";
        assert_eq!(fixture.db.rows(&sql).await.unwrap().join(" "), expected, "{}", module.name);
    }
    let healthy = "SELECT COUNT(*) FROM tmodule_state WHERE status=0 AND last_error=''";
    assert_eq!(query_number(&fixture.db, healthy).await, 2);
    stop.cancel();
    server.await.unwrap();
}
