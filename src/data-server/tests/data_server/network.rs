//! Tests of a TCP check from scheduling to run history, across handovers and fencing.

use crate::fake_node::{ME, NodeAgent, OTHER, number, until};
use elpis_data_server::{Ended, data};
use elpis_monitor::{Agent, Check, Module, ModuleId, ModuleType};
use elpis_node_api::{LinkError, Owner};
use elpis_source_api::{relay_beside, socket_beside};
use elpis_sources::network;
use elpis_store::testdb::TestDb;
use elpis_store::{Store, Writer};
use tokio::io::AsyncReadExt;
use tokio::net::{UnixListener, UnixStream};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

const EXECUTIONS: &str = "SELECT COALESCE(SUM(executions), 0) FROM trun_ledger";

fn operator() -> Writer {
    Writer { name: "n5/console".into(), session: 1, incarnation: 1 }
}

/// Creates an agent on the loopback address with one TCP check.
async fn tcp_check(store: &Store, port: u16, interval_s: u32) -> (Agent, ModuleId) {
    store.register(&operator()).await.unwrap();
    let agent =
        Agent { name: "web".into(), address: "127.0.0.1".into(), interval_s: 300, ..Agent::default() };
    let mut module =
        Module::with_defaults(agent.id, "port", ModuleType::from_name("remote_tcp_proc").unwrap());
    module.interval_s = interval_s;
    module.check = Some(Check { port, ..Check::default() });
    let created = store.create_agent(&operator(), &agent, &[]).await.unwrap();
    let made = store.create_modules(&operator(), created.agent.id, &[module], 0).await.unwrap();
    (created.agent, made[0].id)
}

/// The data server and the network server of one node.
pub(crate) struct Servers {
    data: JoinHandle<Ended>,
    network: JoinHandle<Result<(), LinkError>>,
    stop: CancellationToken,
    _spool: tempfile::TempDir,
}

impl Servers {
    pub(crate) fn start(agent: &NodeAgent) -> Servers {
        let (spool, stop) = (tempfile::tempdir().unwrap(), CancellationToken::new());
        let config =
            data::DataConfig { socket: agent.socket.clone(), spool: spool.path().to_owned(), run_list: true };
        let token = stop.clone();
        let data = tokio::spawn(async move { data::run(config, token).await.unwrap() });
        let network = network::NetworkConfig::new(agent.socket.clone());
        let network = tokio::spawn(network::run(network, stop.clone()));
        Servers { data, network, stop, _spool: spool }
    }

    pub(crate) async fn stop(self) {
        self.stop.cancel();
        assert_eq!(self.data.await.unwrap(), Ended::Stopped);
        self.network.await.unwrap().unwrap();
    }
}

/// Asserts that no slot ran twice: with one slot per second, the executions cannot outnumber the seconds from
/// the first slot to the last.
async fn assert_no_slot_twice(db: &TestDb) {
    let seconds = "SELECT MAX(last_slot) - MIN(first_slot) + 1 FROM trun_ledger WHERE executions > 0";
    assert!(number(db, EXECUTIONS).await <= number(db, seconds).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_check_runs_once_a_slot_through_handovers_and_a_raised_session() {
    let db = TestDb::fresh().await.unwrap();
    let store = db.store().await.unwrap();
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (agent, module) = tcp_check(&store, listener.local_addr().unwrap().port(), 1).await;
    let node = NodeAgent::start(&db);
    let servers = Servers::start(&node);

    // The check writes samples, state, the last contact and the run history.
    until("three executions", async || number(&db, EXECUTIONS).await >= 3).await;
    let rows =
        db.rows(&format!("SELECT data FROM tagent_data WHERE id_agent_module={module}")).await.unwrap();
    assert_eq!(rows, ["1"]);
    let status = format!(
        "SELECT status, running_by, last_slot = last_execution_try, utimestamp >= last_slot FROM tagent_status \
         WHERE id_agent_module={module}"
    );
    assert_eq!(db.rows(&status).await.unwrap(), ["0|n5|1|1"]);
    assert_eq!(number(&db, "SELECT last_contact > 0 FROM tagent").await, 1);
    until("a heartbeat that reports a commit", async || {
        node.beats.lock().unwrap().iter().any(|beat| beat.stored_ms > 0 && beat.stored_revision >= 10)
    })
    .await;

    // Move the shard away and back. No check runs in between, and the next epoch continues after the last
    // slot.
    let shard = agent.shard().number();
    node.take_away(shard).await;
    let before = number(&db, EXECUTIONS).await;
    tokio::time::sleep(std::time::Duration::from_millis(1500)).await;
    assert_eq!(number(&db, EXECUTIONS).await, before);
    node.give_back(shard);
    until("executions in the new epoch", async || number(&db, EXECUTIONS).await >= before + 2).await;

    // Simulate a takeover: the fence is raised before this process learns of it.
    store.raise(&[("n5/data-server".into(), 2)]).await.unwrap();
    let before = number(&db, EXECUTIONS).await;
    tokio::time::sleep(std::time::Duration::from_millis(1500)).await;
    assert_eq!(number(&db, EXECUTIONS).await, before);
    node.change(|map, lease| {
        lease.session = 2;
        for owner in &mut map.shards {
            owner.epoch += 1;
        }
    });
    until("executions in the new session", async || {
        number(&db, "SELECT COALESCE(SUM(executions), 0) FROM trun_ledger WHERE session = 2").await >= 2
    })
    .await;

    // When the target goes down, the module becomes critical and raises an event.
    drop(listener);
    until("the critical event", async || {
        number(&db, "SELECT COUNT(*) FROM tevent WHERE event_type='going_up_critical'").await == 1
    })
    .await;
    until("the agent's critical count", async || {
        number(&db, "SELECT critical_count FROM tagent_count").await == 1
    })
    .await;

    servers.stop().await;
    assert_no_slot_twice(&db).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_person_s_wish_is_done_within_two_seconds() {
    let db = TestDb::fresh().await.unwrap();
    let store = db.store().await.unwrap();
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    let node = NodeAgent::start(&db);
    let servers = Servers::start(&node);
    until("the fence row", async || number(&db, "SELECT COUNT(*) FROM cluster_fence").await > 0).await;

    // A check created while the server is running starts immediately, because its first slot is overdue.
    let (agent, module) = tcp_check(&store, port, 86_400).await;
    until("the first execution", async || number(&db, EXECUTIONS).await == 1).await;

    let change = format!(
        "INSERT INTO tchange (shard, kind, id, utimestamp) VALUES ({}, 1, {}, UNIX_TIMESTAMP())",
        agent.shard().number(),
        agent.id
    );
    db.execute(&format!("UPDATE tagent_module SET flag=1 WHERE id_agent_module={module}")).await.unwrap();
    let asked = std::time::Instant::now();
    db.execute(&change).await.unwrap();
    until("the forced execution", async || number(&db, EXECUTIONS).await == 2).await;
    assert!(asked.elapsed() < std::time::Duration::from_secs(2), "{:?}", asked.elapsed());
    assert_eq!(number(&db, "SELECT flag FROM tagent_module").await, 0);

    // A disabled check does not run, forced or not.
    db.execute("UPDATE tagent_module SET flag=1, disabled=1").await.unwrap();
    db.execute(&change).await.unwrap();
    tokio::time::sleep(std::time::Duration::from_millis(1200)).await;
    assert_eq!(number(&db, EXECUTIONS).await, 2);
    servers.stop().await;
}

/// This happens, for example, when the account's password has changed in the meantime.
#[tokio::test(flavor = "multi_thread")]
async fn a_database_that_registers_but_cannot_be_read_is_left_when_another_one_is_named() {
    let (first, second) = (TestDb::fresh().await.unwrap(), TestDb::fresh().await.unwrap());
    first.execute("RENAME TABLE tconfig TO away").await.unwrap();
    let node = NodeAgent::start(&first);
    let servers = Servers::start(&node);
    const ROWS: &str = "SELECT COUNT(*) FROM cluster_fence";
    until("the first fence row", async || number(&first, ROWS).await > 0).await;
    let endpoint = second.endpoint();
    node.change(|map, _| {
        let database = map.database.as_mut().unwrap();
        (database.epoch, database.url, database.user) = (database.epoch + 1, endpoint.url, endpoint.user);
    });
    until("the fence row in the second database", async || number(&second, ROWS).await > 0).await;
    servers.stop().await;
}

/// One node owns the shard and evaluates, while another runs the checks. The status and the run history name
/// the node that ran them.
#[tokio::test(flavor = "multi_thread")]
async fn another_node_runs_the_checks_and_is_named() {
    let db = TestDb::fresh().await.unwrap();
    let store = db.store().await.unwrap();
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (agent, module) = tcp_check(&store, listener.local_addr().unwrap().port(), 1).await;
    let (judges, probes) = (NodeAgent::start(&db), NodeAgent::serve_on(OTHER, db.endpoint()));
    let mine = [(agent.shard().number(), Owner { node: OTHER, epoch: 1 })];
    judges.change(|map, _| map.probers = mine.into());
    probes.change(|map, _| {
        map.probers = mine.into();
        // The prober needs no database.
        map.database = None;
    });
    let relay = relay_beside(&probes.socket);
    std::fs::create_dir_all(relay.parent().unwrap()).unwrap();
    let (relay, judge) = (UnixListener::bind(relay).unwrap(), socket_beside(&judges.socket));
    tokio::spawn(async move {
        while let Ok((mut near, _)) = relay.accept().await {
            assert_eq!(near.read_u64().await.unwrap(), ME);
            let Ok(mut far) = UnixStream::connect(&judge).await else { continue };
            let _ = tokio::io::copy_bidirectional(&mut near, &mut far).await;
        }
    });
    let here = Servers::start(&judges);
    let stop = CancellationToken::new();
    let there = tokio::spawn(network::run(network::NetworkConfig::new(probes.socket.clone()), stop.clone()));
    until("three executions", async || number(&db, EXECUTIONS).await >= 3).await;
    let by = format!("SELECT running_by FROM tagent_status WHERE id_agent_module={module}");
    assert_eq!(db.rows(&by).await.unwrap(), ["n6"]);
    let now = jiff::Timestamp::now().as_second();
    let report = store.ledger_check(now - 60, now).await.unwrap();
    assert_eq!(report.by_node.keys().collect::<Vec<_>>(), ["n6"]);
    assert_eq!(report.recorded_twice, 0);
    stop.cancel();
    there.await.unwrap().unwrap();
    here.stop().await;
}
