//! Tests that operator changes take effect immediately, for both report-fed modules and checks.

use crate::fake_node::{NodeAgent, number, until};
use crate::ingest::Setting;
use crate::network::Servers;
use elpis_monitor::{Check, Module, ModuleId, ModuleType, Wanted};
use elpis_store::testdb::TestDb;
use elpis_store::{Change, NewCheck, SetAgents, SetModules, Store, Writer};
use std::time::{Duration, Instant};

/// Maximum time from a command to the new module state.
const BAR: Duration = Duration::from_secs(2);

fn operator() -> Writer {
    Writer { name: "n5/console".into(), session: 1, incarnation: 1 }
}

fn wanted(list: &[(&str, &str)]) -> Wanted {
    list.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
}

async fn set(store: &Store, module: ModuleId, list: &[(&str, &str)]) {
    let order = SetModules(vec![Change::new(module, wanted(list))]);
    store.ordered(&operator(), &order, 0).await.unwrap();
}

/// Sets the critical threshold and asserts that the module reaches `status` in time.
async fn becomes(db: &TestDb, store: &Store, module: ModuleId, critical: &str, status: i64) {
    let begin = Instant::now();
    set(store, module, &[("critical", critical)]).await;
    let stands = format!("SELECT status FROM tmodule_state WHERE id_agent_module={module}");
    until("the new state", async || number(db, &stands).await == status).await;
    println!("critical {critical}: new state after {} ms", begin.elapsed().as_millis());
    assert!(begin.elapsed() <= BAR, "{critical}: {:?}", begin.elapsed());
}

#[tokio::test(flavor = "multi_thread")]
async fn limits_of_a_file_s_module_count_at_once_and_what_an_operator_set_stays() {
    let mut setting = Setting::new().await;
    let file = |k: i64| {
        format!(
            "<agent_data agent_name='web' interval='300' version='1'><module><name>load</name>\
             <description>of its file</description><data>{k}</data></module></agent_data>"
        )
    };
    setting.now_ms = jiff::Timestamp::now().as_millisecond();
    setting.accept("web.1.data", file(5).as_bytes());
    let (server, stop) = setting.start();
    setting.drained().await;
    let store = setting.db.store().await.unwrap();
    store.register(&operator()).await.unwrap();
    let row = store.modules(&Default::default()).await.unwrap().remove(0);
    let module = row.module.id;
    becomes(&setting.db, &store, module, "4..", 1).await;
    let events = "SELECT COUNT(*) FROM tevent WHERE event_type='going_up_critical'";
    assert_eq!(number(&setting.db, events).await, 1);
    assert_eq!(number(&setting.db, "SELECT critical_count FROM tagent_count").await, 1);
    becomes(&setting.db, &store, module, "..4", 0).await;

    set(&store, module, &[("description", "mine"), ("interval", "60")]).await;
    let agent = SetAgents(vec![Change::new(row.module.agent, wanted(&[("interval", "120")]))]);
    store.ordered(&operator(), &agent, 0).await.unwrap();
    let seen = "SELECT CONCAT(m.description, ' ', m.module_interval, ' ', a.`interval`) FROM tagent_module m JOIN tagent a \
        USING (id_agent)";
    assert_eq!(setting.db.rows(seen).await.unwrap(), ["mine 60 120"]);
    // The overrides survive reports with different values, even after a restart.
    stop.cancel();
    server.await.unwrap();
    let (server, stop) = setting.start();
    setting.accept("web.2.data", file(6).as_bytes());
    setting.drained().await;
    until("the value", async || number(&setting.db, "SELECT data+0 FROM tagent_status").await == 6).await;
    assert_eq!(setting.db.rows(seen).await.unwrap(), ["mine 60 120"]);
    // Once the override is removed, the next report sets the description again.
    set(&store, module, &[("description", "file")]).await;
    until("the description from the report", async || {
        setting.accept(&format!("web.{}.data", setting.now_ms), file(6).as_bytes());
        setting.drained().await;
        setting.db.rows(seen).await.unwrap() == ["of its file 60 120"]
    })
    .await;
    stop.cancel();
    server.await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn limits_of_a_check_count_at_once() {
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
    let answers = tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let _ = tokio::io::AsyncWriteExt::write_all(&mut stream, b"42\n").await;
        }
    });
    let kind = ModuleType::from_name("remote_tcp").unwrap();
    let module = Module { check: Some(check), ..Module::with_defaults(Default::default(), "answer", kind) };
    let check = NewCheck { agent: Some("web".into()), module };
    let module = store.add_check(&operator(), &check, 0).await.unwrap().id;
    let node = NodeAgent::start(&db);
    let servers = Servers::start(&node);
    store.ordered(&operator(), &elpis_store::RunCheck(module), 0).await.unwrap();
    until("the check's first value", async || number(&db, "SELECT data+0 FROM tagent_status").await == 42)
        .await;
    // The check's next run is minutes away, so the new state cannot come from a new sample.
    becomes(&db, &store, module, "40..", 1).await;
    becomes(&db, &store, module, "50..", 0).await;
    servers.stop().await;
    answers.abort();
}
