//! Tests that the SNMP checks of one device share requests, and that each check still runs in its own slots.

use crate::fake_node::{FakeNodeDaemon, query_number, wait_until};
use crate::fake_snmp_agent;
use crate::network::Servers;
use elpis_monitor::{Agent, Check, Module, ModuleType};
use elpis_store::Writer;
use elpis_store::testdb::TestDb;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use tokio::net::UdpSocket;

const CHECKS: i64 = 30;
const EXECUTIONS: &str = "SELECT COALESCE(SUM(executions), 0) FROM trun_ledger";

#[tokio::test(flavor = "multi_thread")]
async fn checks_of_one_device_share_requests_and_keep_their_slots() {
    let device = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let (port, requests) = (device.local_addr().unwrap().port(), Arc::new(AtomicI64::new(0)));
    let counter = requests.clone();
    tokio::spawn(async move {
        let mut buffer = [0; 1500];
        while let Ok((size, from)) = device.recv_from(&mut buffer).await {
            counter.fetch_add(1, Ordering::SeqCst);
            device.send_to(&fake_snmp_agent::respond(&buffer[..size]).unwrap(), from).await.unwrap();
        }
    });

    let db = TestDb::fresh().await.unwrap();
    let store = db.store().await.unwrap();
    let operator = Writer { name: "n5/console".into(), session: 1, incarnation: 1 };
    store.register(&operator).await.unwrap();
    let agent =
        Agent { name: "switch".into(), address: "127.0.0.1".into(), interval_s: 300, ..Agent::default() };
    let agent = store.create_agent(&operator, &agent, &[]).await.unwrap().agent.id;
    let modules: Vec<Module> = (0..CHECKS)
        .map(|port_number| {
            let kind = ModuleType::from_name("remote_snmp").unwrap();
            let mut module = Module::with_defaults(agent, &format!("port {port_number}"), kind);
            module.interval_s = 1;
            let oid = format!("1.3.6.1.2.1.2.2.1.10.{port_number}");
            module.check = Some(Check { port, oid, community: "public".into(), ..Check::default() });
            module
        })
        .collect();
    store.create_modules(&operator, agent, &modules, 0).await.unwrap();

    let node = FakeNodeDaemon::start(&db);
    let servers = Servers::start(&node);
    // New checks are spread over their first interval. After that, all are due every second.
    wait_until("a run of each check", async || query_number(&db, EXECUTIONS).await >= 2 * CHECKS).await;
    let before = (query_number(&db, EXECUTIONS).await, requests.load(Ordering::SeqCst));
    wait_until("further runs", async || query_number(&db, EXECUTIONS).await >= before.0 + 4 * CHECKS).await;
    let sent = requests.load(Ordering::SeqCst) - before.1;
    servers.stop().await;

    // Two requests per second are enough. More are sent only if the machine is too slow to start all checks
    // at once.
    assert!(sent <= 2 * CHECKS, "{sent} requests for {} results", 4 * CHECKS);
    let count_correct = "SELECT COUNT(*) FROM tagent_status WHERE data+0=42 AND last_error=''";
    assert_eq!(query_number(&db, count_correct).await, CHECKS);
    let first = query_number(&db, "SELECT MIN(first_slot) FROM trun_ledger").await;
    let last = query_number(&db, "SELECT MAX(last_slot) FROM trun_ledger").await;
    let run_history = store.check_run_history(first, last + 1).await.unwrap();
    assert_eq!(
        (run_history.recorded_twice, i64::try_from(run_history.recorded).unwrap()),
        (0, query_number(&db, EXECUTIONS).await)
    );
}
