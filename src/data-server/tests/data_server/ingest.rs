//! Tests that spooled reports are stored exactly once and in order, even when they are delivered again.

use crate::fake_node::{ME, NodeAgent, number, until};
use elpis_data_server::{Ended, data};
use elpis_monitor::Shard;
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

pub(crate) struct Setting {
    pub(crate) db: TestDb,
    pub(crate) node: std::sync::Arc<NodeAgent>,
    pub(crate) intake: Intake,
    pub(crate) folder: tempfile::TempDir,
    /// Receive time of the last report, in Unix milliseconds.
    pub(crate) now_ms: i64,
}

impl Setting {
    pub(crate) async fn new() -> Setting {
        let db = TestDb::fresh().await.unwrap();
        let node = NodeAgent::start(&db);
        let folder = tempfile::tempdir().unwrap();
        let spool = Spool::open(folder.path(), Limits::default()).unwrap();
        let intake = Intake::open(spool, ME).unwrap();
        intake.spool().set_readiness(&(0..4096).map(|shard| (shard, 1)).collect()).unwrap();
        Setting { db, node, intake, folder, now_ms: jiff::Timestamp::now().as_millisecond() - 3_600_000 }
    }

    pub(crate) fn start(&self) -> (tokio::task::JoinHandle<Ended>, CancellationToken) {
        let stop = CancellationToken::new();
        let (socket, spool) = (self.node.socket.clone(), self.folder.path().to_path_buf());
        let config = data::DataConfig { socket, spool, run_list: true };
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
    pub(crate) async fn drained(&self) {
        let spool = self.intake.spool();
        until("an empty spool", async || {
            spool.shards().unwrap().into_iter().all(|shard| !spool.has_work(shard))
        })
        .await;
        for entry in spool.handed_done().unwrap() {
            self.intake.delete(&entry).unwrap();
        }
    }

    async fn dump(&self) -> Vec<String> {
        let mut all = Vec::new();
        for table in TABLES {
            for row in self.db.rows(&format!("SELECT * FROM {table} ORDER BY 1, 2")).await.unwrap() {
                all.push(format!("{table}: {row}"));
            }
        }
        all
    }
}

fn file(agent: &str, at: i64, k: i64) -> String {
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
async fn files_become_samples_once_and_in_order() {
    let mut setting = Setting::new().await;
    let agents = ["alpha", "beta", "gamma"];
    let begin = setting.now_ms / 1000;
    let mut headers = Vec::new();
    let files: Vec<(String, String)> = (0..20)
        .flat_map(|k| agents.map(|agent| (format!("{agent}.{k}.data"), file(agent, begin + k * 60, k))))
        .collect();
    for (at, (name, content)) in (0..).zip(&files) {
        setting.now_ms = (begin + at / 3 * 60) * 1000;
        headers.push(setting.accept(name, content.as_bytes()));
    }
    let (server, stop) = setting.start();
    setting.drained().await;
    let db = &setting.db;
    assert_eq!(number(db, "SELECT COUNT(*) FROM tagent").await, 3);
    assert_eq!(number(db, "SELECT COUNT(*) FROM tagent_module").await, 12);
    assert_eq!(number(db, "SELECT COUNT(*) FROM tevent WHERE event_type='new_agent'").await, 3);
    assert_eq!(number(db, "SELECT COUNT(*) FROM treport_done").await, 60);
    // If reports are processed in order, the growing counter never resets: each agent has 19 distinct rates.
    let rates =
        "SELECT COUNT(*) FROM tagent_data d JOIN tagent_module m USING (id_agent_module) WHERE m.name='in'";
    assert_eq!(number(db, rates).await, 3 * 19);
    let twice = "SELECT COUNT(*) FROM tagent_data d JOIN tagent_module m USING (id_agent_module) \
                 WHERE m.name='twice' AND d.n=1";
    assert_eq!(number(db, twice).await, 3 * 20);
    assert_eq!(number(db, "SELECT COUNT(*) FROM tagent_data_string").await, 3);
    // k % 10 ends at 9, so each agent ends up critical, after becoming critical and recovering once in the
    // middle.
    assert_eq!(number(db, "SELECT SUM(critical_count) FROM tagent_count").await, 3);
    assert_eq!(number(db, "SELECT COUNT(*) FROM tevent WHERE event_type='going_up_critical'").await, 6);
    let before = setting.dump().await;

    // Redeliver the reports: first from the sender (new entry ids), then as replicated copies (another
    // receiver id).
    for (name, content) in &files {
        setting.accept(name, content.as_bytes());
    }
    setting.drained().await;
    for (header, (_, content)) in headers.iter().zip(&files) {
        let header = Header { receiver: 99, ..header.clone() };
        setting.intake.take_copy(&header, content.as_bytes()).unwrap();
    }
    setting.drained().await;
    assert_eq!(setting.dump().await, before);

    // Redelivery after a restart changes nothing either.
    stop.cancel();
    assert_eq!(server.await.unwrap(), Ended::Stopped);
    let (server, stop) = setting.start();
    for (name, content) in &files {
        setting.accept(name, content.as_bytes());
    }
    setting.drained().await;
    assert_eq!(setting.dump().await, before);
    stop.cancel();
    server.await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn values_of_one_second_all_stay_over_a_restart_and_when_they_come_late() {
    let mut setting = Setting::new().await;
    let at = setting.now_ms / 1000;
    let loads =
        "SELECT COUNT(*) FROM tagent_data d JOIN tagent_module m USING (id_agent_module) WHERE m.name='load'";
    for (round, (second, k)) in [(at, 1), (at, 2), (at + 300, 3), (at, 4)].into_iter().enumerate() {
        setting.accept(&format!("theta.{round}.data"), file("theta", second, k).as_bytes());
        let (server, stop) = setting.start();
        setting.drained().await;
        stop.cancel();
        server.await.unwrap();
        assert_eq!(number(&setting.db, loads).await, i64::try_from(round + 1).unwrap());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bad_file_is_set_aside_and_the_rest_goes_on() {
    let mut setting = Setting::new().await;
    setting.accept("delta.1.data", file("delta", setting.now_ms / 1000, 1).as_bytes());
    setting.accept("delta.2.data", b"<agent_data agent_name='delta'><module>");
    // The file name and the content specify different agents, so the report belongs to another shard.
    setting.accept("delta.3.data", file("epsilon", setting.now_ms / 1000, 1).as_bytes());
    setting.accept("delta.4.data", file("delta", setting.now_ms / 1000, 2).as_bytes());
    let (server, stop) = setting.start();
    setting.drained().await;
    let reason = std::fs::read_to_string(setting.folder.path().join("bad/delta.2.data.reason")).unwrap();
    let reason: serde_json::Value = serde_json::from_str(&reason).unwrap();
    assert_eq!(reason["file"], "delta.2.data");
    assert!(reason["error"].as_str().unwrap().contains("well-formed"), "{reason}");
    let forwarded = setting.intake.spool().handed_forward().unwrap();
    assert_eq!(forwarded.len(), 1);
    assert_eq!(forwarded[0].shard, Shard::of_agent("epsilon").number());
    let events = setting.db.rows("SELECT event FROM tevent WHERE event_type='error'").await.unwrap();
    assert_eq!(events.len(), 1);
    assert!(events[0].contains("delta.2.data"), "{events:?}");
    assert_eq!(number(&setting.db, "SELECT COUNT(*) FROM treport_done").await, 3);

    // The same invalid report is detected as a duplicate and raises no second event.
    setting.accept("delta.2.data", b"<agent_data agent_name='delta'><module>");
    setting.drained().await;
    assert_eq!(number(&setting.db, "SELECT COUNT(*) FROM tevent WHERE event_type='error'").await, 1);
    stop.cancel();
    server.await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn every_sample_file_leaves_the_spool() {
    let mut setting = Setting::new().await;
    let mut names: Vec<_> =
        std::fs::read_dir("../agentxml/tests/cases").unwrap().map(|file| file.unwrap().path()).collect();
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
        setting.now_ms += 1;
        let accepted = setting.intake.accept(name, &content, shard, setting.now_ms).unwrap();
        keys.push((accepted.header().key.to_uppercase(), name.to_owned()));
    }
    assert!(names.len() > 40);
    let (server, stop) = setting.start();
    setting.drained().await;
    assert!(number(&setting.db, "SELECT COUNT(*) FROM tagent_module").await > 50);
    let kept = setting.db.rows("SELECT HEX(report_key) FROM treport_done").await.unwrap();
    let missing: Vec<_> = keys.iter().filter(|(key, _)| !kept.contains(key)).collect();
    assert!(missing.is_empty(), "{missing:?}");
    stop.cancel();
    server.await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_shard_is_given_away_after_its_last_commit() {
    let mut setting = Setting::new().await;
    setting.accept("zeta.1.data", file("zeta", setting.now_ms / 1000, 1).as_bytes());
    let (server, stop) = setting.start();
    setting.drained().await;
    let shard = Shard::of_agent("zeta").number();
    setting.node.take_away(shard).await;
    setting.accept("zeta.2.data", file("zeta", setting.now_ms / 1000, 2).as_bytes());
    tokio::time::sleep(std::time::Duration::from_millis(600)).await;
    assert!(setting.intake.spool().has_work(shard));
    // The shard returns, but the other nodes' copies have not been fetched for this epoch yet.
    setting.node.give_back(shard);
    tokio::time::sleep(std::time::Duration::from_millis(600)).await;
    assert!(setting.intake.spool().has_work(shard));
    let mut marks = setting.intake.spool().readiness();
    marks.insert(shard, 3);
    setting.intake.spool().set_readiness(&marks).unwrap();
    setting.drained().await;
    assert_eq!(number(&setting.db, "SELECT COUNT(*) FROM treport_done").await, 2);
    stop.cancel();
    server.await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_file_that_waits_for_stored_samples_stays_when_its_shard_leaves() {
    let mut setting = Setting::new().await;
    let begin = setting.now_ms / 1000 - 600;
    for k in [1, 3] {
        setting.accept(&format!("zeta.{k}.data"), file("zeta", begin + k * 60, k).as_bytes());
    }
    let (server, stop) = setting.start();
    setting.drained().await;
    // Block the query for the stored series that the late samples need.
    let lock = setting.db.locked("tagent_data").await.unwrap();
    setting.accept("zeta.2.data", file("zeta", begin + 120, 2).as_bytes());
    let waits = "SELECT COUNT(*) FROM information_schema.processlist WHERE state LIKE 'Waiting for table%'";
    until("the blocked query", async || number(&setting.db, waits).await > 0).await;
    let shard = Shard::of_agent("zeta").number();
    setting.node.take_away(shard).await;
    drop(lock);
    until("the end of the blocked query", async || number(&setting.db, waits).await == 0).await;
    setting.node.give_back(shard);
    let mut marks = setting.intake.spool().readiness();
    marks.insert(shard, 3);
    setting.intake.spool().set_readiness(&marks).unwrap();
    setting.drained().await;
    let late = format!(
        "SELECT COUNT(*) FROM tagent_data JOIN tagent_module m USING (id_agent_module) \
         WHERE m.name='load' AND utimestamp={}",
        begin + 120
    );
    assert_eq!(number(&setting.db, &late).await, 1);
    stop.cancel();
    server.await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_file_that_the_database_refuses_is_set_aside_and_the_others_are_stored() {
    let mut setting = Setting::new().await;
    let begin = setting.now_ms / 1000;
    for k in 0..10 {
        setting.now_ms = (begin + k * 60) * 1000;
        for agent in ["eta", "theta", "iota"] {
            let content = file(agent, begin + k * 60, k);
            let content =
                if (agent, k) == ("theta", 4) { content.replace("same", "poison") } else { content };
            setting.accept(&format!("{agent}.{k}.data"), content.as_bytes());
        }
    }
    // Simulate a column that is too short for the value.
    let refuse = "CREATE TRIGGER refuse BEFORE INSERT ON tagent_data_string FOR EACH ROW \
        IF NEW.data='poison' THEN SIGNAL SQLSTATE '22001' SET MESSAGE_TEXT='too long'; END IF";
    setting.db.execute(refuse).await.unwrap();
    let (server, stop) = setting.start();
    setting.drained().await;
    let reason = setting.folder.path().join("bad/theta.4.data.reason");
    let reason: serde_json::Value = serde_json::from_str(&std::fs::read_to_string(reason).unwrap()).unwrap();
    assert!(reason["error"].as_str().unwrap().contains("too long"), "{reason}");
    let loads = "SELECT a.name, COUNT(*) FROM tagent_data d JOIN tagent_module m USING (id_agent_module) \
        JOIN tagent a ON a.id_agent=m.id_agent WHERE m.name='load' GROUP BY a.name ORDER BY a.name";
    assert_eq!(setting.db.rows(loads).await.unwrap(), ["eta|10", "iota|10", "theta|9"]);
    assert_eq!(number(&setting.db, "SELECT COUNT(*) FROM treport_done").await, 30);
    assert_eq!(number(&setting.db, "SELECT COUNT(*) FROM tevent WHERE event_type='error'").await, 1);
    stop.cancel();
    server.await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn new_agents_are_made_together_and_hold_up_nobody_else() {
    const NEW: i64 = 200;
    let mut setting = Setting::new().await;
    let begin = setting.now_ms / 1000;
    setting.accept("alpha.0.data", file("alpha", begin, 0).as_bytes());
    let (server, stop) = setting.start();
    setting.drained().await;
    // Record each new agent with the start time of the statement that inserted it.
    setting.db.execute("CREATE TABLE made (name VARCHAR(255), at DATETIME(6))").await.unwrap();
    let note = "CREATE TRIGGER note BEFORE INSERT ON tagent FOR EACH ROW \
        IF NEW.name='poison' THEN SIGNAL SQLSTATE '22001' SET MESSAGE_TEXT='too long'; \
        ELSE INSERT INTO made VALUES (NEW.name, NOW(6)); END IF";
    setting.db.execute(note).await.unwrap();
    // No agent can be created until this lock is released.
    let lock = setting.db.locked("made").await.unwrap();
    for k in 1..3 {
        setting.now_ms = (begin + k * 60) * 1000;
        setting.accept(&format!("poison.{k}.data"), file("poison", begin + k * 60, k).as_bytes());
        for agent in 0..NEW {
            let (agent, at) = (format!("new-{agent}"), begin + k * 60);
            let name = format!("{agent}.{k}.data");
            let shard = Shard::of_file(&name).unwrap().number();
            setting.intake.accept(&name, file(&agent, at, k).as_bytes(), shard, setting.now_ms).unwrap();
        }
        setting.accept(&format!("alpha.{k}.data"), file("alpha", begin + k * 60, k).as_bytes());
        let stored = "SELECT COUNT(*) FROM treport_done";
        until("alpha's values", async || number(&setting.db, stored).await == k + 1).await;
    }
    assert_eq!(number(&setting.db, "SELECT COUNT(*) FROM tagent").await, 1);
    drop(lock);
    setting.drained().await;
    let db = &setting.db;
    assert_eq!(number(db, "SELECT COUNT(*) FROM tagent").await, NEW + 1);
    assert_eq!(number(db, "SELECT COUNT(*) FROM tevent WHERE event_type='new_agent'").await, NEW + 1);
    let statements = number(db, "SELECT COUNT(DISTINCT at) FROM made").await;
    assert!(statements < 40, "{statements} statements for {NEW} agents");
    // Each counter has increased, which shows that the reports were processed in order.
    let rates =
        "SELECT COUNT(*) FROM tagent_data d JOIN tagent_module m USING (id_agent_module) WHERE m.name='in'";
    assert_eq!(number(db, rates).await, NEW + 2);
    assert_eq!(number(db, "SELECT COUNT(*) FROM treport_done").await, 2 * NEW + 5);
    for k in 1..3 {
        let reason = setting.folder.path().join(format!("bad/poison.{k}.data.reason"));
        assert!(std::fs::read_to_string(reason).unwrap().contains("too long"));
    }
    stop.cancel();
    server.await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn an_agent_that_was_deleted_in_this_moment_is_made_anew_by_its_next_file() {
    let mut setting = Setting::new().await;
    let begin = setting.now_ms / 1000;
    setting.accept("alpha.1.data", file("alpha", begin, 1).as_bytes());
    let (server, stop) = setting.start();
    setting.drained().await;
    // Delete the agent without a change record, as if the change had not been read yet. The next report has a
    // new module.
    for table in ["tmodule_state", "tagent_contact", "tagent_count", "tagent_module", "tagent"] {
        setting.db.execute(&format!("DELETE FROM {table}")).await.unwrap();
    }
    let next = file("alpha", begin + 60, 2).replace(">load<", ">new<");
    setting.accept("alpha.2.data", next.as_bytes());
    setting.drained().await;
    assert_eq!(number(&setting.db, "SELECT COUNT(*) FROM tagent WHERE name='alpha'").await, 1);
    assert_eq!(number(&setting.db, "SELECT COUNT(*) FROM tagent_module WHERE name='new'").await, 1);
    stop.cancel();
    server.await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_first_file_keeps_its_time_when_another_server_made_its_agent() {
    let mut setting = Setting::new().await;
    let written = setting.now_ms / 1000 - 3_600;
    let received = setting.accept("late.1.data", file("late", written, 1).as_bytes()).receive_ms / 1000;
    let samples = setting.db.locked("tagent_data").await.unwrap();
    let (server, stop) = setting.start();
    until("the agent", async || number(&setting.db, "SELECT COUNT(*) FROM tagent").await == 1).await;
    stop.cancel();
    server.await.unwrap();
    drop(samples);
    assert_eq!(number(&setting.db, "SELECT COUNT(*) FROM treport_done").await, 0);
    // Pretend that the agent was created in the same second in which the report arrived.
    setting.db.execute(&format!("UPDATE tagent SET last_contact={received}")).await.unwrap();

    let (server, stop) = setting.start();
    setting.drained().await;
    let times = "SELECT utimestamp FROM tagent_data UNION SELECT last_remote_contact FROM tagent";
    assert_eq!(setting.db.rows(times).await.unwrap(), [written.to_string()]);
    stop.cancel();
    server.await.unwrap();
}
