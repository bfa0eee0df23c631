//! Tests how a running data server continues the states that an import has copied.

use crate::alerts::create_rule;
use crate::fake_node::{query_number, wait_until};
use crate::ingest::Fixture;
use elpis_monitor::{Agent, AgentId, GroupId, Module, ModuleState, ModuleType, Status};
use elpis_store::Writer;
use std::collections::BTreeMap;

async fn report(fixture: &mut Fixture, module: &str, value: u32) {
    fixture.now_ms = jiff::Timestamp::now().as_millisecond();
    let file = format!(
        "<agent_data agent_name='shop' interval='300' timestamp='AUTO'><module><name>{module}</name>\
         <type>generic_proc</type><data>{value}</data></module></agent_data>"
    );
    fixture.accept(&format!("shop.{}.data", fixture.now_ms), file.as_bytes());
    fixture.wait_until_drained().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_imported_state_times_out_and_its_value_does_not_notify() {
    let mut fixture = Fixture::new().await;
    let (store, now) = (fixture.db.store().await.unwrap(), jiff::Timestamp::now().as_second());
    let console = Writer { name: "n1/console".into(), session: 1, incarnation: 1 };
    create_rule(&store, &console, now).await;
    let (name, alias) = ("shop".to_owned(), "shop".to_owned());
    let agent =
        Agent { name, alias, group: GroupId(10), interval_s: 300, last_contact: now, ..Agent::default() };
    let modules = [("own", 300), ("down", 300), ("stale", 1)].map(|(name, interval_s)| Module {
        interval_s,
        ..Module::with_defaults(AgentId(0), name, ModuleType::from_name("generic_proc").unwrap())
    });
    let created = store.create_agent(&console, &agent, &modules).await.unwrap();
    let (server, stop) = fixture.start();
    report(&mut fixture, "own", 1).await;

    let state = ModuleState {
        data: "0.00000".into(),
        status: Status::Critical,
        known_status: Status::Critical,
        utimestamp: now - 60,
        timestamp: now - 60,
        last_error: ModuleState::IMPORTED.into(),
        ..ModuleState::default()
    };
    let states = BTreeMap::from_iter(created.modules.iter().map(|(module, _)| (module.id, state.clone())));
    store.import_states(&console, &states, &[], now).await.unwrap();
    let counters = "SELECT normal_count, critical_count, unknown_count, notinit_count FROM tagent_count";
    wait_until("the timeout", async || fixture.db.rows(counters).await.unwrap() == ["1|1|1|0"]).await;
    assert_eq!(query_number(&fixture.db, "SELECT COUNT(*) FROM tmessage").await, 0);
    assert_eq!(query_number(&fixture.db, "SELECT COUNT(*) FROM tevent WHERE id_agent_module>0").await, 0);

    report(&mut fixture, "down", 0).await;
    assert_eq!(query_number(&fixture.db, "SELECT COUNT(*) FROM tmessage").await, 1);
    assert_eq!(query_number(&fixture.db, "SELECT COUNT(*) FROM tsample").await, 2);
    assert_eq!(fixture.db.rows(counters).await.unwrap(), ["1|1|1|0"]);
    stop.cancel();
    server.await.unwrap();
}
