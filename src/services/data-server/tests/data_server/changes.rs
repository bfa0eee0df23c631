//! Tests that operator changes take effect immediately, for both report-fed modules and checks.

use crate::fake_node::{FakeNodeDaemon, query_number, wait_until};
use crate::ingest::Fixture;
use crate::network::Servers;
use elpis_monitor::{Check, Module, ModuleId, ModuleType, SettingValues};
use elpis_store::testdb::TestDb;
use elpis_store::{NewCheck, SetAgents, SetModules, SettingsUpdate, Store, Writer};
use std::time::{Duration, Instant};

/// Maximum time from a command to the new module state: generous for a busy machine, but far below a module's interval.
const MAX_LATENCY: Duration = Duration::from_secs(10);

fn operator() -> Writer {
    Writer { name: "n5/console".into(), session: 1, incarnation: 1 }
}

fn setting_values(list: &[(&str, &str)]) -> SettingValues {
    list.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
}

async fn set_module(store: &Store, module: ModuleId, list: &[(&str, &str)]) {
    let command = SetModules(vec![SettingsUpdate::new(module, setting_values(list))]);
    store.run_command(&operator(), &command, 0).await.unwrap();
}

/// Sets the critical threshold and asserts that the module reaches `status` in time.
async fn assert_status_after_threshold_change(
    db: &TestDb,
    store: &Store,
    module: ModuleId,
    critical: &str,
    status: i64,
) {
    let begin = Instant::now();
    set_module(store, module, &[("critical", critical)]).await;
    let status_query = format!("SELECT status FROM tmodule_state WHERE id_agent_module={module}");
    wait_until("the new state", async || query_number(db, &status_query).await == status).await;
    println!("critical {critical}: new state after {} ms", begin.elapsed().as_millis());
    assert!(begin.elapsed() <= MAX_LATENCY, "{critical}: {:?}", begin.elapsed());
}

#[tokio::test(flavor = "multi_thread")]
async fn report_module_thresholds_apply_immediately_and_overrides_persist() {
    let mut fixture = Fixture::new().await;
    let file = |k: i64| {
        format!(
            "<agent_data agent_name='web' interval='300' version='1'><module><name>load</name>\
             <description>of its file</description><data>{k}</data></module></agent_data>"
        )
    };
    fixture.now_ms = jiff::Timestamp::now().as_millisecond();
    fixture.accept("web.1.data", file(5).as_bytes());
    let (server, stop) = fixture.start();
    fixture.wait_until_drained().await;
    let store = fixture.db.store().await.unwrap();
    store.register(&operator()).await.unwrap();
    let row = store.modules(&Default::default()).await.unwrap().remove(0);
    let module = row.module.id;
    assert_status_after_threshold_change(&fixture.db, &store, module, "4..", 1).await;
    let events = "SELECT COUNT(*) FROM tevent WHERE event_type='going_up_critical'";
    assert_eq!(query_number(&fixture.db, events).await, 1);
    assert_eq!(query_number(&fixture.db, "SELECT critical_count FROM tagent_count").await, 1);
    assert_status_after_threshold_change(&fixture.db, &store, module, "..4", 0).await;

    set_module(&store, module, &[("description", "mine"), ("interval", "60")]).await;
    let agent =
        SetAgents(vec![SettingsUpdate::new(row.module.agent, setting_values(&[("interval", "120")]))]);
    store.run_command(&operator(), &agent, 0).await.unwrap();
    let settings_query = "SELECT CONCAT(m.description, ' ', m.module_interval, ' ', a.`interval`) FROM tagent_module m JOIN tagent a \
        USING (id_agent)";
    assert_eq!(fixture.db.rows(settings_query).await.unwrap(), ["mine 60 120"]);
    // The overrides survive reports with different values, even after a restart.
    stop.cancel();
    server.await.unwrap();
    let (server, stop) = fixture.start();
    fixture.accept("web.2.data", file(6).as_bytes());
    fixture.wait_until_drained().await;
    wait_until("the value", async || {
        query_number(&fixture.db, "SELECT data+0 FROM tagent_status").await == 6
    })
    .await;
    assert_eq!(fixture.db.rows(settings_query).await.unwrap(), ["mine 60 120"]);
    // Once the override is removed, the next report sets the description again.
    set_module(&store, module, &[("description", "file")]).await;
    wait_until("the description from the report", async || {
        fixture.accept(&format!("web.{}.data", fixture.now_ms), file(6).as_bytes());
        fixture.wait_until_drained().await;
        fixture.db.rows(settings_query).await.unwrap() == ["of its file 60 120"]
    })
    .await;
    stop.cancel();
    server.await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn check_thresholds_apply_immediately() {
    let db = TestDb::fresh().await.unwrap();
    let store = db.store().await.unwrap();
    store.register(&operator()).await.unwrap();
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let check = Check {
        target: "127.0.0.1".into(),
        port: listener.local_addr().unwrap().port(),
        send: "x".into(),
        ..Check::default()
    };
    let responder = tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let _ = tokio::io::AsyncWriteExt::write_all(&mut stream, b"42\n").await;
        }
    });
    let kind = ModuleType::from_name("remote_tcp").unwrap();
    let module = Module { check: Some(check), ..Module::with_defaults(Default::default(), "answer", kind) };
    let check = NewCheck { agent: Some("web".into()), module };
    let module = store.add_check(&operator(), &check, 0).await.unwrap().id;
    let node = FakeNodeDaemon::start(&db);
    let servers = Servers::start(&node);
    store.run_command(&operator(), &elpis_store::RunCheck(module), 0).await.unwrap();
    wait_until("the check's first value", async || {
        query_number(&db, "SELECT data+0 FROM tagent_status").await == 42
    })
    .await;
    // The check's next run is minutes away, so the new state cannot come from a new sample.
    assert_status_after_threshold_change(&db, &store, module, "40..", 1).await;
    assert_status_after_threshold_change(&db, &store, module, "50..", 0).await;
    servers.stop().await;
    responder.abort();
}
