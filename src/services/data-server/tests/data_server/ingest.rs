//! Tests that spooled reports are stored exactly once and in order, even when they are delivered again.

use crate::fake_node::{FakeNodeDaemon, ME, query_number, wait_until};
use elpis_data_server::{ExitReason, data};
use elpis_monitor::Shard;
use elpis_store::Writer;
use elpis_store::testdb::TestDb;
use elpis_tentacle::spool::{Header, Intake, Limits, Spool};
use tokio_util::sync::CancellationToken;

const TABLES: [&str; 10] = [
    "tagent",
    "tagent_module",
    "tmodule_state",
    "tagent_contact",
    "tagent_count",
    "tagent_data",
    "tagent_data_string",
    "tagent_data_inc",
    "tevent",
    "treport_done",
];

pub(crate) struct Fixture {
    pub(crate) db: TestDb,
    pub(crate) node: std::sync::Arc<FakeNodeDaemon>,
    pub(crate) intake: Intake,
    pub(crate) spool_dir: tempfile::TempDir,
    /// Receive time of the last report, in Unix milliseconds.
    pub(crate) now_ms: i64,
}

impl Fixture {
    pub(crate) async fn new() -> Fixture {
        Fixture::with_database(TestDb::fresh().await.unwrap())
    }

    pub(crate) fn with_database(db: TestDb) -> Fixture {
        let node = FakeNodeDaemon::start(&db);
        let spool_dir = tempfile::tempdir().unwrap();
        let spool = Spool::open(spool_dir.path(), Limits::default()).unwrap();
        let intake = Intake::open(spool, ME).unwrap();
        intake.spool().set_readiness(&(0..4096).map(|shard| (shard, 1)).collect()).unwrap();
        Fixture { db, node, intake, spool_dir, now_ms: jiff::Timestamp::now().as_millisecond() - 3_600_000 }
    }

    pub(crate) fn start(&self) -> (tokio::task::JoinHandle<ExitReason>, CancellationToken) {
        let stop = CancellationToken::new();
        let (socket, spool) = (self.node.socket.clone(), self.spool_dir.path().to_path_buf());
        let config = data::DataConfig { socket, spool, list_executions: true };
        let token = stop.clone();
        (tokio::spawn(async move { data::run(config, token).await.unwrap() }), stop)
    }

    pub(crate) fn accept(&mut self, name: &str, content: &[u8]) -> Header {
        self.now_ms += 1_000;
        let shard = Shard::of_file(name).unwrap().number();
        self.intake.accept(name, content, shard, self.now_ms).unwrap().header().clone()
    }

    /// Waits until the spool has no pending entries, then deletes the processed ones, as the Tentacle server
    /// does.
    pub(crate) async fn wait_until_drained(&self) {
        let spool = self.intake.spool();
        wait_until("an empty spool", async || {
            spool.shards().unwrap().into_iter().all(|shard| !spool.has_work(shard))
        })
        .await;
        for entry in spool.done_entries().unwrap() {
            self.intake.delete(&entry).unwrap();
        }
    }

    /// Moves all samples into blocks.
    pub(crate) async fn compact(&self) {
        let (store, job) = (self.db.store().await.unwrap(), Writer::for_job("compaction", 1));
        store.register(&job).await.unwrap();
        let (now, limit) = (jiff::Timestamp::now().as_second(), std::time::Duration::from_secs(60));
        store.compact_samples(&job, now, limit).await.unwrap();
        let left = "SELECT (SELECT COUNT(*) FROM tsample_log) + (SELECT COUNT(*) FROM tsample_row)";
        assert_eq!(query_number(&self.db, left).await, 0);
    }

    async fn dump(&self) -> Vec<String> {
        let mut all = Vec::new();
        for table in TABLES {
            for row in self.db.rows(&format!("SELECT * FROM {table}")).await.unwrap() {
                all.push(format!("{table}: {row}"));
            }
        }
        all.sort();
        all
    }
}

fn report_xml(agent: &str, at: i64, k: i64) -> String {
    format!(
        "<?xml version='1.0' encoding='UTF-8'?><agent_data agent_name='{agent}' interval='300' version='1' \
         timestamp='{at}' os_name='Linux' address='10.0.0.1'>\
         <module><name>load</name><type>generic_data</type><data>{}</data><max_critical>100</max_critical>\
         <min_critical>8</min_critical></module>\
         <module><name>in</name><type>generic_data_inc</type><data>{}</data></module>\
         <module><name>text</name><type>generic_data_string</type><data>same</data></module>\
         <module><name>twice</name><type>async_data</type><datalist><data><value>1</value></data>\
         <data><value>2</value></data></datalist></module></agent_data>",
        k % 10,
        k * k * 10
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn stores_reports_once_and_in_order() {
    let mut fixture = Fixture::new().await;
    let agents = ["alpha", "beta", "gamma"];
    let begin = fixture.now_ms / 1000;
    let mut headers = Vec::new();
    let files: Vec<(String, String)> = (0..20)
        .flat_map(|k| agents.map(|agent| (format!("{agent}.{k}.data"), report_xml(agent, begin + k * 60, k))))
        .collect();
    for (at, (name, content)) in (0..).zip(&files) {
        fixture.now_ms = (begin + at / 3 * 60) * 1000;
        headers.push(fixture.accept(name, content.as_bytes()));
    }
    let (server, stop) = fixture.start();
    fixture.wait_until_drained().await;
    let db = &fixture.db;
    assert_eq!(query_number(db, "SELECT COUNT(*) FROM tagent").await, 3);
    assert_eq!(query_number(db, "SELECT COUNT(*) FROM tagent_module").await, 12);
    assert_eq!(query_number(db, "SELECT COUNT(*) FROM tevent WHERE event_type='new_agent'").await, 3);
    assert_eq!(query_number(db, "SELECT COUNT(*) FROM treport_done").await, 60);
    // If reports are processed in order, the growing counter never resets: each agent has 19 distinct rates.
    let rates =
        "SELECT COUNT(*) FROM tagent_data d JOIN tagent_module m USING (id_agent_module) WHERE m.name='in'";
    assert_eq!(query_number(db, rates).await, 3 * 19);
    let twice = "SELECT COUNT(*) FROM tagent_data d JOIN tagent_module m USING (id_agent_module) \
                 WHERE m.name='twice' AND d.n=1";
    assert_eq!(query_number(db, twice).await, 3 * 20);
    assert_eq!(query_number(db, "SELECT COUNT(*) FROM tagent_data_string").await, 3);
    // k % 10 ends at 9, so each agent ends up critical, after becoming critical and recovering once in the
    // middle.
    assert_eq!(query_number(db, "SELECT SUM(critical_count) FROM tagent_count").await, 3);
    assert_eq!(query_number(db, "SELECT COUNT(*) FROM tevent WHERE event_type='going_up_critical'").await, 6);
    assert_eq!(query_number(db, "SELECT COUNT(*) FROM tsample_block").await, 0, "samples are only appended");
    let before = fixture.dump().await;

    // Redeliver the reports: first from the sender (new entry ids), then as replicated copies (another
    // receiver id).
    for (name, content) in &files {
        fixture.accept(name, content.as_bytes());
    }
    fixture.wait_until_drained().await;
    for (header, (_, content)) in headers.iter().zip(&files) {
        let header = Header { receiver: 99, ..header.clone() };
        fixture.intake.store_replica(&header, content.as_bytes()).unwrap();
    }
    fixture.wait_until_drained().await;
    assert_eq!(fixture.dump().await, before);

    // Redelivery after a restart changes nothing either.
    stop.cancel();
    assert_eq!(server.await.unwrap(), ExitReason::Stopped);
    let (server, stop) = fixture.start();
    for (name, content) in &files {
        fixture.accept(name, content.as_bytes());
    }
    fixture.wait_until_drained().await;
    assert_eq!(fixture.dump().await, before);
    stop.cancel();
    server.await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn keeps_all_samples_of_one_second_across_restarts_and_late_arrival() {
    let mut fixture = Fixture::new().await;
    let at = fixture.now_ms / 1000;
    let loads =
        "SELECT COUNT(*) FROM tagent_data d JOIN tagent_module m USING (id_agent_module) WHERE m.name='load'";
    for (round, (second, k)) in [(at, 1), (at, 2), (at + 300, 3), (at, 4)].into_iter().enumerate() {
        fixture.accept(&format!("theta.{round}.data"), report_xml("theta", second, k).as_bytes());
        let (server, stop) = fixture.start();
        fixture.wait_until_drained().await;
        stop.cancel();
        server.await.unwrap();
        assert_eq!(query_number(&fixture.db, loads).await, i64::try_from(round + 1).unwrap());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn reports_count_once_across_the_switch_to_ordered_keys() {
    let mut fixture = Fixture::with_database(TestDb::row_layout().await.unwrap());
    let at = fixture.now_ms / 1000;
    // Sends a report with a timestamp and one without, and returns their plain keys.
    let send = async |fixture: &mut Fixture, k: i64| {
        let timed = report_xml("timed", at + k, k);
        let untimed = report_xml("untimed", 0, k).replace("timestamp='0'", "timestamp='AUTO'");
        let keys = [("timed.1.data", timed), ("untimed.1.data", untimed)]
            .map(|(name, report)| fixture.accept(name, report.as_bytes()).key);
        fixture.wait_until_drained().await;
        keys
    };
    let (server, stop) = fixture.start();
    let plain = send(&mut fixture, 1).await;
    fixture.db.switch_to_blocks().await.unwrap();
    let [timed, untimed] = send(&mut fixture, 2).await;
    let period = fixture.now_ms / 300_000 * 300;
    let ordered = [(at + 2, timed), (period, untimed)].map(|(time, key)| format!("{time:08x}{}", &key[8..]));
    let stored = fixture.db.rows("SELECT LOWER(HEX(report_key)) FROM treport_done").await.unwrap();
    assert!(plain.iter().chain(&ordered).all(|key| stored.contains(key)), "{stored:?}");
    let before = fixture.dump().await;
    for k in [1, 2] {
        send(&mut fixture, k).await;
    }
    assert_eq!(fixture.dump().await, before);
    stop.cancel();
    server.await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn samples_that_a_state_does_not_show_keep_their_ordinals() {
    let mut fixture = Fixture::new().await;
    let at = fixture.now_ms / 1000;
    let send = async |fixture: &mut Fixture, reports: &[(i64, i64)]| {
        let (server, stop) = fixture.start();
        for (offset, k) in reports {
            fixture.accept("a.1.data", report_xml("a", at + offset, *k).as_bytes());
            fixture.wait_until_drained().await;
        }
        stop.cancel();
        server.await.unwrap();
    };
    send(&mut fixture, &[(0, 1)]).await;
    // A sample from when the clock was ahead.
    let ahead = format!(
        r#"INSERT INTO tsample_row SELECT id_agent_module, {0}, 0, 2 FROM tagent_module WHERE name='load';
           UPDATE tclock SET history='{{"abandoned":[[{0},{0}]]}}'"#,
        at + 10
    );
    fixture.db.execute(&ahead).await.unwrap();
    fixture.compact().await;
    send(&mut fixture, &[(10, 3)]).await;
    // With this setting, older samples are stored without changing the state.
    let lifo =
        "UPDATE tclock SET history='{}'; REPLACE INTO tconfig (token, value) VALUES ('dataserver_lifo', '1')";
    fixture.db.execute(lifo).await.unwrap();
    send(&mut fixture, &[(20, 4), (20, 5)]).await;
    let loads = format!(
        "SELECT d.utimestamp-{at}, d.n, d.data FROM tagent_data d JOIN tagent_module m USING (id_agent_module) \
         WHERE m.name='load' ORDER BY 1, 2"
    );
    assert_eq!(fixture.db.rows(&loads).await.unwrap(), ["0|0|1", "10|0|2", "10|1|3", "20|0|4", "20|1|5"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn rejects_invalid_report_and_processes_the_rest() {
    let mut fixture = Fixture::new().await;
    fixture.accept("delta.1.data", report_xml("delta", fixture.now_ms / 1000, 1).as_bytes());
    fixture.accept("delta.2.data", b"<agent_data agent_name='delta'><module>");
    // The file name and the content specify different agents, so the report belongs to another shard.
    fixture.accept("delta.3.data", report_xml("epsilon", fixture.now_ms / 1000, 1).as_bytes());
    fixture.accept("delta.4.data", report_xml("delta", fixture.now_ms / 1000, 2).as_bytes());
    let (server, stop) = fixture.start();
    fixture.wait_until_drained().await;
    let reason = std::fs::read_to_string(fixture.spool_dir.path().join("bad/delta.2.data.reason")).unwrap();
    let reason: serde_json::Value = serde_json::from_str(&reason).unwrap();
    assert_eq!(reason["file"], "delta.2.data");
    assert!(reason["error"].as_str().unwrap().contains("well-formed"), "{reason}");
    let forwarded = fixture.intake.spool().forward_entries().unwrap();
    assert_eq!(forwarded.len(), 1);
    assert_eq!(forwarded[0].shard, Shard::of_agent("epsilon").number());
    let events = fixture.db.rows("SELECT event FROM tevent WHERE event_type='error'").await.unwrap();
    assert_eq!(events.len(), 1);
    assert!(events[0].contains("delta.2.data"), "{events:?}");
    assert_eq!(query_number(&fixture.db, "SELECT COUNT(*) FROM treport_done").await, 3);

    // The same invalid report is detected as a duplicate and raises no second event.
    fixture.accept("delta.2.data", b"<agent_data agent_name='delta'><module>");
    fixture.wait_until_drained().await;
    assert_eq!(query_number(&fixture.db, "SELECT COUNT(*) FROM tevent WHERE event_type='error'").await, 1);
    stop.cancel();
    server.await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn processes_every_example_report() {
    let mut fixture = Fixture::new().await;
    let mut names: Vec<_> = std::fs::read_dir("../../protocols/agentxml/tests/cases")
        .unwrap()
        .map(|file| file.unwrap().path())
        .collect();
    names.retain(|path| path.extension().is_some_and(|end| end == "data"));
    names.sort();
    let mut keys = Vec::new();
    for path in &names {
        let name = path.file_name().unwrap().to_str().unwrap();
        // Spool the report under the shard of the agent in its content, if any, as the agent's own file name
        // would.
        let content = std::fs::read(path).unwrap();
        let limits = elpis_agentxml::Limits::default();
        let report = elpis_agentxml::read(&content, &limits);
        let agent = report.ok().and_then(|r| r.agent_name().ok().map(str::to_owned));
        let shard = agent.map_or(7, |agent| Shard::of_agent(&agent).number());
        fixture.now_ms += 1;
        let accepted = fixture.intake.accept(name, &content, shard, fixture.now_ms).unwrap();
        keys.push((accepted.header().key[8..].to_uppercase(), name.to_owned()));
    }
    assert!(names.len() > 40);
    let (server, stop) = fixture.start();
    fixture.wait_until_drained().await;
    assert!(query_number(&fixture.db, "SELECT COUNT(*) FROM tagent_module").await > 50);
    let committed = fixture.db.rows("SELECT HEX(SUBSTRING(report_key, 5)) FROM treport_done").await.unwrap();
    let missing: Vec<_> = keys.iter().filter(|(key, _)| !committed.contains(key)).collect();
    assert!(missing.is_empty(), "{missing:?}");
    stop.cancel();
    server.await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn releases_shard_after_its_last_commit() {
    let mut fixture = Fixture::new().await;
    fixture.accept("zeta.1.data", report_xml("zeta", fixture.now_ms / 1000, 1).as_bytes());
    let (server, stop) = fixture.start();
    fixture.wait_until_drained().await;
    let shard = Shard::of_agent("zeta").number();
    fixture.node.move_shard_away(shard).await;
    fixture.accept("zeta.2.data", report_xml("zeta", fixture.now_ms / 1000, 2).as_bytes());
    tokio::time::sleep(std::time::Duration::from_millis(600)).await;
    assert!(fixture.intake.spool().has_work(shard));
    // The shard returns, but the other nodes' copies have not been fetched for this epoch yet.
    fixture.node.move_shard_back(shard);
    tokio::time::sleep(std::time::Duration::from_millis(600)).await;
    assert!(fixture.intake.spool().has_work(shard));
    let mut readiness = fixture.intake.spool().readiness();
    readiness.insert(shard, 3);
    fixture.intake.spool().set_readiness(&readiness).unwrap();
    fixture.wait_until_drained().await;
    assert_eq!(query_number(&fixture.db, "SELECT COUNT(*) FROM treport_done").await, 2);
    stop.cancel();
    server.await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn late_report_stays_spooled_when_its_shard_is_released() {
    let mut fixture = Fixture::new().await;
    let begin = fixture.now_ms / 1000 - 600;
    for k in [1, 3] {
        fixture.accept(&format!("zeta.{k}.data"), report_xml("zeta", begin + k * 60, k).as_bytes());
    }
    let (server, stop) = fixture.start();
    fixture.wait_until_drained().await;
    // Block the query for the stored series that the late samples need.
    let lock = fixture.db.lock_table("tsample_log").await.unwrap();
    fixture.accept("zeta.2.data", report_xml("zeta", begin + 120, 2).as_bytes());
    let count_blocked =
        "SELECT COUNT(*) FROM information_schema.processlist WHERE state LIKE 'Waiting for table%'";
    wait_until("the blocked query", async || query_number(&fixture.db, count_blocked).await > 0).await;
    let shard = Shard::of_agent("zeta").number();
    fixture.node.move_shard_away(shard).await;
    drop(lock);
    wait_until("the end of the blocked query", async || query_number(&fixture.db, count_blocked).await == 0)
        .await;
    fixture.node.move_shard_back(shard);
    let mut readiness = fixture.intake.spool().readiness();
    readiness.insert(shard, 3);
    fixture.intake.spool().set_readiness(&readiness).unwrap();
    fixture.wait_until_drained().await;
    let late = format!(
        "SELECT COUNT(*) FROM tagent_data JOIN tagent_module m USING (id_agent_module) \
         WHERE m.name='load' AND utimestamp={}",
        begin + 120
    );
    assert_eq!(query_number(&fixture.db, &late).await, 1);
    stop.cancel();
    server.await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn isolates_report_rejected_by_database_and_stores_the_rest() {
    let mut fixture = Fixture::new().await;
    let begin = fixture.now_ms / 1000;
    for k in 0..10 {
        fixture.now_ms = (begin + k * 60) * 1000;
        for agent in ["eta", "theta", "iota"] {
            let content = report_xml(agent, begin + k * 60, k);
            let content =
                if (agent, k) == ("theta", 4) { content.replace("same", "poison") } else { content };
            fixture.accept(&format!("{agent}.{k}.data"), content.as_bytes());
        }
    }
    // Simulate a column that is too short for the value.
    let reject_trigger = "CREATE TRIGGER refuse BEFORE INSERT ON tagent_data_string FOR EACH ROW \
        IF NEW.data='poison' THEN SIGNAL SQLSTATE '22001' SET MESSAGE_TEXT='too long'; END IF";
    fixture.db.execute(reject_trigger).await.unwrap();
    let (server, stop) = fixture.start();
    fixture.wait_until_drained().await;
    let reason = fixture.spool_dir.path().join("bad/theta.4.data.reason");
    let reason: serde_json::Value = serde_json::from_str(&std::fs::read_to_string(reason).unwrap()).unwrap();
    assert!(reason["error"].as_str().unwrap().contains("too long"), "{reason}");
    let loads = "SELECT a.name, COUNT(*) FROM tagent_data d JOIN tagent_module m USING (id_agent_module) \
        JOIN tagent a ON a.id_agent=m.id_agent WHERE m.name='load' GROUP BY a.name ORDER BY a.name";
    assert_eq!(fixture.db.rows(loads).await.unwrap(), ["eta|10", "iota|10", "theta|9"]);
    assert_eq!(query_number(&fixture.db, "SELECT COUNT(*) FROM treport_done").await, 30);
    assert_eq!(query_number(&fixture.db, "SELECT COUNT(*) FROM tevent WHERE event_type='error'").await, 1);
    stop.cancel();
    server.await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn creates_agents_in_batches_without_blocking_other_agents() {
    const NEW: i64 = 200;
    let mut fixture = Fixture::new().await;
    let begin = fixture.now_ms / 1000;
    fixture.accept("alpha.0.data", report_xml("alpha", begin, 0).as_bytes());
    let (server, stop) = fixture.start();
    fixture.wait_until_drained().await;
    // Record each new agent with the start time of the statement that inserted it.
    fixture.db.execute("CREATE TABLE made (name VARCHAR(255), at DATETIME(6))").await.unwrap();
    let log_trigger = "CREATE TRIGGER note BEFORE INSERT ON tagent FOR EACH ROW \
        IF NEW.name='poison' THEN SIGNAL SQLSTATE '22001' SET MESSAGE_TEXT='too long'; \
        ELSE INSERT INTO made VALUES (NEW.name, NOW(6)); END IF";
    fixture.db.execute(log_trigger).await.unwrap();
    // No agent can be created until this lock is released.
    let lock = fixture.db.lock_table("made").await.unwrap();
    for k in 1..3 {
        fixture.now_ms = (begin + k * 60) * 1000;
        fixture.accept(&format!("poison.{k}.data"), report_xml("poison", begin + k * 60, k).as_bytes());
        for agent in 0..NEW {
            let (agent, at) = (format!("new-{agent}"), begin + k * 60);
            let name = format!("{agent}.{k}.data");
            let shard = Shard::of_file(&name).unwrap().number();
            fixture
                .intake
                .accept(&name, report_xml(&agent, at, k).as_bytes(), shard, fixture.now_ms)
                .unwrap();
        }
        fixture.accept(&format!("alpha.{k}.data"), report_xml("alpha", begin + k * 60, k).as_bytes());
        let stored = "SELECT COUNT(*) FROM treport_done";
        wait_until("alpha's values", async || query_number(&fixture.db, stored).await == k + 1).await;
    }
    assert_eq!(query_number(&fixture.db, "SELECT COUNT(*) FROM tagent").await, 1);
    drop(lock);
    fixture.wait_until_drained().await;
    let db = &fixture.db;
    assert_eq!(query_number(db, "SELECT COUNT(*) FROM tagent").await, NEW + 1);
    assert_eq!(query_number(db, "SELECT COUNT(*) FROM tevent WHERE event_type='new_agent'").await, NEW + 1);
    let statements = query_number(db, "SELECT COUNT(DISTINCT at) FROM made").await;
    assert!(statements < 40, "{statements} statements for {NEW} agents");
    // Each counter has increased, which shows that the reports were processed in order.
    let rates =
        "SELECT COUNT(*) FROM tagent_data d JOIN tagent_module m USING (id_agent_module) WHERE m.name='in'";
    assert_eq!(query_number(db, rates).await, NEW + 2);
    assert_eq!(query_number(db, "SELECT COUNT(*) FROM treport_done").await, 2 * NEW + 5);
    for k in 1..3 {
        let reason = fixture.spool_dir.path().join(format!("bad/poison.{k}.data.reason"));
        assert!(std::fs::read_to_string(reason).unwrap().contains("too long"));
    }
    stop.cancel();
    server.await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn next_report_recreates_concurrently_deleted_agent() {
    let mut fixture = Fixture::new().await;
    let begin = fixture.now_ms / 1000;
    fixture.accept("alpha.1.data", report_xml("alpha", begin, 1).as_bytes());
    let (server, stop) = fixture.start();
    fixture.wait_until_drained().await;
    // Delete the agent without a change record, as if the change had not been read yet. The next report has a
    // new module.
    for table in ["tmodule_state", "tagent_contact", "tagent_count", "tagent_module", "tagent"] {
        fixture.db.execute(&format!("DELETE FROM {table}")).await.unwrap();
    }
    let next = report_xml("alpha", begin + 60, 2).replace(">load<", ">new<");
    fixture.accept("alpha.2.data", next.as_bytes());
    fixture.wait_until_drained().await;
    assert_eq!(query_number(&fixture.db, "SELECT COUNT(*) FROM tagent WHERE name='alpha'").await, 1);
    assert_eq!(query_number(&fixture.db, "SELECT COUNT(*) FROM tagent_module WHERE name='new'").await, 1);
    stop.cancel();
    server.await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn first_report_keeps_timestamp_when_another_server_created_its_agent() {
    let mut fixture = Fixture::new().await;
    let written = fixture.now_ms / 1000 - 3_600;
    let received = fixture.accept("late.1.data", report_xml("late", written, 1).as_bytes()).receive_ms / 1000;
    let samples = fixture.db.lock_table("tsample_log").await.unwrap();
    let (server, stop) = fixture.start();
    wait_until("the agent", async || query_number(&fixture.db, "SELECT COUNT(*) FROM tagent").await == 1)
        .await;
    stop.cancel();
    server.await.unwrap();
    drop(samples);
    assert_eq!(query_number(&fixture.db, "SELECT COUNT(*) FROM treport_done").await, 0);
    // Pretend that the agent was created in the same second in which the report arrived.
    fixture.db.execute(&format!("UPDATE tagent SET last_contact={received}")).await.unwrap();

    let (server, stop) = fixture.start();
    fixture.wait_until_drained().await;
    let times = "SELECT utimestamp FROM tagent_data UNION SELECT last_remote_contact FROM tagent";
    assert_eq!(fixture.db.rows(times).await.unwrap(), [written.to_string()]);
    stop.cancel();
    server.await.unwrap();
}
