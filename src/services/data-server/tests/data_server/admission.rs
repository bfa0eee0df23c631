//! Tests of signatures, the policy for new agents, group passwords, and the logs and inventory in reports.

use crate::fake_node::{query_number, wait_until};
use crate::ingest::Fixture;
use elpis_agent_protocol::{SigningKey, report::sign};
use elpis_store::admission::MAX_HELD_REPORTS_PER_AGENT;
use std::collections::{BTreeSet, HashMap};

impl Fixture {
    /// Returns a report with the time of its arrival, if it is sent next.
    fn next_report(&self, agent: &str, attributes: &str, body: &str) -> Vec<u8> {
        let time = self.now_ms / 1000 + 1;
        format!("<agent_data agent_name='{agent}' timestamp='{time}' {attributes}>{body}</agent_data>").into()
    }

    fn send_file(&mut self, agent: &str, content: &[u8]) {
        self.accept(&format!("{agent}.{}.data", self.now_ms), content);
    }

    fn send_with(&mut self, agent: &str, attributes: &str, body: &str) {
        self.send_file(agent, &self.next_report(agent, attributes, body));
    }

    async fn sql(&self, sql: &str) {
        self.db.execute(sql).await.unwrap();
    }

    async fn set_policy(&self, policy: &str) {
        self.sql(&format!("REPLACE INTO tconfig (token, value) VALUES ('new_agents', '{policy}')")).await;
    }

    async fn enroll(&self, agent: &str, group: u32) -> SigningKey {
        let key = SigningKey::generate().unwrap();
        let hex: String = key.public_key().0.iter().map(|byte| format!("{byte:02x}")).collect();
        self.sql(&format!(
            "INSERT INTO tagent_identity (agent_name, public_key, encryption_key, id_group) \
             VALUES ('{agent}', x'{hex}', x'{hex}', {group})"
        ))
        .await;
        key
    }

    async fn count(&self, from: &str) -> i64 {
        query_number(&self.db, &format!("SELECT COUNT(*) FROM {from}")).await
    }

    async fn column(&self, sql: &str) -> Vec<String> {
        self.db.rows(sql).await.unwrap()
    }

    async fn wait_until_nothing_is_pending(&self) {
        wait_until("the release of held reports", async || self.count("tagent_pending").await == 0).await;
        assert_eq!(self.count("treport_held").await, 0);
    }
}

fn value(number: u64) -> String {
    format!("<module><name>m</name><data>{number}</data></module>")
}

fn log(text: &str) -> String {
    format!("<log_module><source>app</source><data>{text}</data></log_module>")
}

const VALUES: &str = "SELECT CAST(data AS SIGNED) FROM tagent_data ORDER BY utimestamp";
const LINES: &str = "SELECT line FROM tagent_log ORDER BY id";

#[tokio::test(flavor = "multi_thread")]
async fn only_the_enrolled_agent_can_report_in_its_name() {
    let mut fixture = Fixture::new().await;
    fixture.set_policy("refuse").await;
    let (server, stop) = fixture.start();
    let key = fixture.enroll("web", 8).await;
    let report = fixture.next_report("web", "group='Servers'", &(value(1) + &log("once")));
    let signed = sign(&report, &key);
    let changed = String::from_utf8(signed.clone()).unwrap().replace("<data>1<", "<data>9<");
    let other_key = sign(&report, &SigningKey::generate().unwrap());
    // All have the timestamp of the genuine report, which arrives last, and then again under another name.
    for content in [&report, changed.as_bytes(), &other_key, &signed, &signed] {
        fixture.send_file("web", content);
    }
    fixture.send_with("web", "", &value(7));
    fixture.wait_until_drained().await;
    assert_eq!(fixture.column("SELECT id_group FROM tagent").await, ["8"]);
    assert_eq!(fixture.column(VALUES).await, ["1"]);
    assert_eq!(fixture.column(LINES).await, ["once"]);
    for text in ["is not signed. Another", "changed after signing", "signed with the enrolled"] {
        assert_eq!(fixture.events(text).await.len(), 1, "{text}");
    }
    assert_eq!(fixture.bad_files().len(), 4);

    fixture.sql("UPDATE tagent_identity SET revoked=1").await;
    let refused = sign(&fixture.next_report("web", "", &value(2)), &key);
    fixture.send_file("web", &refused);
    fixture.send_with("web", "", &value(3));
    fixture.wait_until_drained().await;
    assert_eq!((fixture.events("is revoked").await.len(), fixture.bad_files().len()), (1, 6));

    fixture.sql("DELETE FROM tagent_identity").await;
    fixture.send_file("web", &refused);
    fixture.send_with("web", "", &value(4));
    fixture.send_with("stranger", "", &value(5));
    fixture.wait_until_drained().await;
    assert_eq!(fixture.column(VALUES).await, ["1", "2", "4"]);
    assert_eq!(fixture.events("new-agents is refuse").await.len(), 1);
    stop.cancel();
    server.await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn held_reports_are_processed_once_and_in_order_after_approval() {
    let mut fixture = Fixture::new().await;
    fixture.set_policy("hold").await;
    fixture.sql("REPLACE INTO tconfig (token, value) VALUES ('max_new_agents_per_hour', '1')").await;
    let (server, stop) = fixture.start();
    let first = fixture.next_report("new", "address='10.0.0.9'", &(value(0) + &log("0")));
    fixture.accept("new.0.data", &first);
    for number in 1..MAX_HELD_REPORTS_PER_AGENT + 2 {
        fixture.send_with("new", "address='10.0.0.9'", &(value(number) + &log(&number.to_string())));
    }
    fixture.accept("new.0.data", &first);
    let items: String = (0..2_500).map(|n| format!("<data>{n}</data>")).collect();
    let long =
        format!("<module><name>t</name><type>async_string</type><datalist>{items}</datalist></module>");
    fixture.send_with("long", "", &long);
    fixture.wait_until_drained().await;
    assert_eq!((fixture.count("tagent").await, fixture.count("treport_held").await), (0, 1_001));
    assert_eq!(fixture.column("SELECT address FROM tagent_pending WHERE name='new'").await, ["10.0.0.9"]);
    assert_eq!(fixture.events("is not monitored yet").await.len(), 2);
    assert_eq!((fixture.events("limit of held reports").await.len(), fixture.bad_files().len()), (1, 2));
    stop.cancel();
    server.await.unwrap();

    fixture.sql("UPDATE tagent_pending SET state=1, id_group=9").await;
    fixture.send_with("new", "", &(value(1_000) + &log("1000")));
    fixture.accept("new.0.data", &first);
    let (server, stop) = fixture.start();
    // On a busy machine the agent counts as slow, and each of its reports takes several queries. So only a stall times out.
    let mut lines = 0;
    while lines < 1_000 {
        wait_until("a further released report", async || fixture.count("tagent_log").await > lines).await;
        lines = fixture.count("tagent_log").await;
    }
    fixture.wait_until_drained().await;
    fixture.wait_until_nothing_is_pending().await;
    let expected: Vec<String> = (0..=1_000).map(|number| number.to_string()).collect();
    assert_eq!(fixture.column(LINES).await, expected);
    assert_eq!(fixture.column(VALUES).await, expected);
    assert_eq!(fixture.count("tagent_data_string").await, 2_500);
    assert_eq!(fixture.column("SELECT id_group FROM tagent").await, ["9", "9"]);
    stop.cancel();
    server.await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_held_report_with_a_group_password_is_encrypted() {
    let mut fixture = Fixture::new().await;
    fixture.set_policy("hold").await;
    let (server, stop) = fixture.start();
    fixture.send_with("new", "group_password='planted'", &value(7));
    fixture.wait_until_drained().await;
    assert_eq!(
        fixture.column("SELECT CAST(LOCATE('planted', content) AS CHAR) FROM treport_held").await,
        ["0"]
    );
    fixture.sql("UPDATE tagent_pending SET state=1").await;
    fixture.wait_until_nothing_is_pending().await;
    assert_eq!(fixture.column(VALUES).await, ["7"]);
    stop.cancel();
    server.await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rejection_outlasts_the_hold_policy() {
    let mut fixture = Fixture::new().await;
    fixture.set_policy("hold").await;
    let (server, stop) = fixture.start();
    fixture.send_with("unwanted", "", &value(1));
    fixture.send_with("wanted", "group='Servers'", &value(2));
    fixture.wait_until_drained().await;
    fixture.sql("UPDATE tagent_pending SET state=2 WHERE name='unwanted'").await;
    fixture.set_policy("accept").await;
    fixture.send_with("unwanted", "", &value(3));
    fixture.wait_until_drained().await;
    wait_until("the release", async || fixture.count("tagent_pending").await == 1).await;
    assert_eq!(fixture.column(VALUES).await, ["2"]);
    assert_eq!(fixture.column("SELECT id_group FROM tagent").await, ["2"]);
    assert_eq!(fixture.events("an operator rejected").await.len(), 1);
    stop.cancel();
    server.await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn checks_group_passwords_and_reports_unknown_groups() {
    let mut fixture = Fixture::new().await;
    fixture.sql("UPDATE tgroup SET password='secret' WHERE id_group IN (2, 8)").await;
    fixture.sql("INSERT INTO tgroup_password_required VALUES (8)").await;
    let (server, stop) = fixture.start();
    fixture.send_with("db", "group='Databases' group_password='secret'", &value(1));
    fixture.send_with("db", "group='Network' group_password='guess'", &value(2));
    fixture.send_with("db", "group_password='secret'", &value(3));
    fixture.send_with("db2", "group='Databases'", &value(4));
    for _ in 0..2 {
        fixture.send_with("lost", "group='Nowhere'", "");
        fixture.send_with("web", "group='Servers' group_password='guess'", "");
    }
    fixture.wait_until_drained().await;
    assert_eq!(fixture.column(VALUES).await, ["1", "3"]);
    assert_eq!(fixture.column("SELECT id_group FROM tagent ORDER BY name").await, ["8", "10", "10"]);
    for (text, events) in
        [("in every report", 2), ("Nowhere", 1), ("its password for group", 1), ("guess", 0), ("secret", 0)]
    {
        assert_eq!(fixture.events(text).await.len(), events, "{text}");
    }
    stop.cancel();
    server.await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn stores_and_purges_logs_inventory_and_address_changes() {
    let mut fixture = Fixture::new().await;
    let section = |name: &str, item: &str| {
        format!(
            "<inventory><inventory_module><name>{name}</name><datalist><data>{item}</data></datalist>\
             </inventory_module></inventory>"
        )
    };
    let (server, stop) = fixture.start();
    let late = fixture.next_report("a", "", &section("CPU", "old"));
    for number in 0..110 {
        fixture.send_with(
            "a",
            &format!("address='10.0.0.{number}' agent_mode='0'"),
            &section(&number.to_string(), "x"),
        );
    }
    fixture.send_with("a", "address='10.0.0.109'", &(section("CPU", "new;2 GHz") + &log("one\ntwo")));
    fixture.send_file("a", &late);
    fixture.wait_until_drained().await;
    stop.cancel();
    server.await.unwrap();
    assert_eq!(fixture.column(LINES).await, ["one", "two"]);
    assert_eq!(fixture.column("SELECT data FROM tagent_inventory WHERE name='CPU'").await, ["new;2 GHz"]);
    let changes = fixture
        .column("SELECT CONCAT(old_address, '>', new_address) FROM tagent_address_change ORDER BY id")
        .await;
    assert_eq!(changes.last().unwrap(), "10.0.0.108>10.0.0.109");
    assert_eq!(fixture.events("not supported").await, [""; 0]);

    fixture
        .sql("INSERT INTO tagent_pending (name, shard, first_seen, last_seen) VALUES ('gone', 0, 1, 1)")
        .await;
    fixture.sql("INSERT INTO treport_held VALUES (1, 'gone', '', '', 0, 0, '')").await;
    let store = fixture.db.store().await.unwrap();
    let writer = elpis_store::Writer { name: "job/purge".into(), session: 1, incarnation: 1 };
    store.register(&writer).await.unwrap();
    let remaining_after = async |days: i64| {
        let now = fixture.now_ms / 1000 + days * 86_400;
        store.run_command(&writer, &elpis_store::ConfirmTime, now).await.unwrap();
        store.purge(&writer, now).await.unwrap();
        let mut rows = Vec::new();
        for table in
            ["tagent_log", "tagent_inventory", "tagent_address_change", "tagent_pending", "treport_held"]
        {
            rows.push(fixture.count(table).await);
        }
        rows
    };
    assert_eq!(remaining_after(0).await, [2, 64, 100, 0, 0]);
    assert_eq!(remaining_after(8).await, [0, 64, 100, 0, 0]);
    fixture.sql("INSERT INTO tagent_log SELECT 0, id_agent, 1 << 40, '', '' FROM tagent").await;
    fixture.sql("DELETE FROM tagent").await;
    assert_eq!(remaining_after(8).await, [0; 5]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_lookup_finds_all_duplicates_and_current_facts() {
    let fixture = Fixture::new().await;
    let (store, names) = (fixture.db.store().await.unwrap(), BTreeSet::from(["web".to_owned()]));
    // The keys need two statements, each of which finds one.
    let keys = [vec![[1; 32]], vec![[2; 32]; 300], vec![[3; 32]]].concat();
    fixture
        .sql("INSERT INTO treport_done (report_key, utimestamp) VALUES (REPEAT(x'01', 32), 10), (REPEAT(x'03', 32), 30)")
        .await;
    let is_enrolled = async || {
        let (recorded, facts) = store.look_up_reports(&keys, &names, false).await.unwrap();
        assert_eq!(recorded, HashMap::from([([1; 32], 10), ([3; 32], 30)]));
        facts.identities.contains_key("web")
    };
    assert!(!is_enrolled().await);
    fixture.enroll("web", 8).await;
    assert!(is_enrolled().await);
    let (recorded, facts) = store.look_up_reports(&[], &names, false).await.unwrap();
    assert_eq!((recorded.len(), facts.identities.len()), (0, 1));
}
