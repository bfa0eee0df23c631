//! Tests that reports that are expensive to evaluate delay neither the heartbeat nor other agents.

use crate::fake_node::{query_number, wait_until};
use crate::ingest::Fixture;
use elpis_monitor::{SettingValues, Shard};
use elpis_store::{PutChannel, PutRule, Writer};
use std::time::{Duration, Instant};

const AGENT: &str = "heavy";

pub(crate) fn report(agent: &str, time: i64, modules: &str) -> String {
    format!("<agent_data agent_name='{agent}' interval='300' timestamp='{time}'>{modules}</agent_data>")
}

fn text_modules(prefix: &str, count: usize, pattern: impl Fn(usize) -> String, value: &str) -> String {
    let module = |n| {
        let pattern = pattern(n);
        format!(
            "<module><name>{prefix}{n}</name><type>generic_data_string</type><data>{value}</data>\
             <str_critical>{pattern}</str_critical></module>"
        )
    };
    (0..count).map(module).collect()
}

fn backtracking_list() -> String {
    let value = |n| format!("<data><value>{}{n}</value></data>", "x".repeat(40));
    let values: String = (0..1_500).map(value).collect();
    format!(
        "<module><name>list</name><type>async_string</type><str_critical>(x+x+)+\\1y</str_critical>\
         <datalist>{values}</datalist></module>"
    )
}

/// Returns the XML of a numeric module with one value for each timestamp.
fn timed_list(times: impl Iterator<Item = i64>) -> String {
    let value = |time| format!("<data><value>{time}</value><timestamp>{time}</timestamp></data>");
    let values: String = times.map(value).collect();
    format!("<module><name>series</name><type>async_data</type><datalist>{values}</datalist></module>")
}

fn disk(name: &str, value: u32) -> String {
    format!("<module><name>{name}</name><data>{value}</data><min_critical>90</min_critical></module>")
}

/// Returns the name of another agent in the same shard as [`AGENT`].
fn neighbour() -> String {
    let mut names = (0..).map(|n| format!("neighbour-{n}"));
    names.find(|name| Shard::of_agent(name) == Shard::of_agent(AGENT)).unwrap()
}

impl Fixture {
    /// Spools a report that was written and received just now.
    pub(crate) fn send(&mut self, agent: &str, modules: &str) {
        self.now_ms = self.now_ms.max(jiff::Timestamp::now().as_millisecond() - 1_000);
        let content = report(agent, self.now_ms / 1000, modules);
        self.accept(&format!("{agent}.{}.data", self.now_ms), content.as_bytes());
    }

    async fn states(&self, modules: &str) -> Vec<String> {
        let sql = format!(
            "SELECT s.status, COUNT(*) FROM tagent_status s JOIN tagent_module m USING (id_agent_module) \
             WHERE m.name LIKE '{modules}' GROUP BY 1 ORDER BY 1"
        );
        self.db.rows(&sql).await.unwrap()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_alert_in_the_same_shard_is_queued_within_five_seconds() {
    let mut fixture = Fixture::new().await;
    let (store, now) = (fixture.db.store().await.unwrap(), jiff::Timestamp::now().as_second());
    let operator = Writer { name: "n1/console".into(), session: 1, incarnation: 1 };
    store.register(&operator).await.unwrap();
    let setting_values =
        |name: &str, value: &str| SettingValues::from_iter([(name.to_owned(), value.to_owned())]);
    let channel = PutChannel { name: "Kim".into(), values: setting_values("to", "kim@example.org") };
    store.run_command(&operator, &channel, now).await.unwrap();
    store
        .run_command(&operator, &PutRule { name: "All".into(), values: setting_values("tell", "Kim") }, now)
        .await
        .unwrap();
    let (server, stop) = fixture.start();
    let neighbour = neighbour();
    fixture.send(&neighbour, &(0..5).map(|n| disk(&format!("disk{n}"), 1)).collect::<String>());
    fixture.wait_until_drained().await;
    let sections: String = (0..100_000).map(|n| format!("<s{n}/>")).collect();
    let cases = [
        (text_modules("word", 300, |n| format!(r"\w{{18}}{n}"), "größe_der_platte_12"), 1),
        (text_modules("log", 4_000, |_| r"(?i)\berror\b.*\w+".to_owned(), "no errors"), 1),
        (backtracking_list(), 1),
        (sections, 1),
        (text_modules("slow", 30, |_| r"(x+x+)+\1y".to_owned(), &"x".repeat(40)) + &disk("own", 1), 10),
    ];
    let alerts =
        format!("SELECT COUNT(*) FROM tmessage m JOIN tagent a USING (id_agent) WHERE a.name='{neighbour}'");
    for (round, (modules, repeats)) in (0..).zip(cases) {
        (0..repeats).for_each(|_| fixture.send(AGENT, &modules));
        let (begin, heartbeats) = (Instant::now(), fixture.node.heartbeats.lock().unwrap().len());
        fixture.send(&neighbour, &disk(&format!("disk{round}"), 95));
        wait_until("the alert", async || query_number(&fixture.db, &alerts).await > round).await;
        assert!(begin.elapsed() < Duration::from_secs(5), "round {round}: {:?}", begin.elapsed());
        fixture.wait_until_drained().await;
        let heartbeats = fixture.node.heartbeats.lock().unwrap().len() - heartbeats;
        assert!(
            heartbeats as u64 >= begin.elapsed().as_secs(),
            "round {round}: only {heartbeats} heartbeats"
        );
    }
    // Ordinary patterns work. Patterns that exceed the step limit leave their modules unknown, with the
    // reason.
    assert_eq!(fixture.states("word%").await, ["0|299", "1|1"]);
    assert_eq!(fixture.states("log%").await, ["0|4000"]);
    assert_eq!(fixture.states("list").await, ["3|1"]);
    assert_eq!(fixture.states("slow%").await, ["3|30"]);
    assert_eq!(fixture.states("own").await, ["0|1"]);
    let explained = "SELECT COUNT(*) FROM tmodule_state WHERE last_error LIKE '%too many steps%'";
    assert_eq!(query_number(&fixture.db, explained).await, 31);
    stop.cancel();
    server.await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_long_list_is_stored_once_and_in_order_across_a_restart() {
    const VALUES: i64 = 12_000;
    let mut fixture = Fixture::new().await;
    let now = jiff::Timestamp::now().as_second();
    fixture.send(AGENT, &timed_list((now - VALUES..now).rev()));
    fixture.send(AGENT, &timed_list(now..=now));
    let rows = "SELECT COUNT(*) FROM tagent_data";
    let (server, stop) = fixture.start();
    wait_until("the first part", async || query_number(&fixture.db, rows).await > 0).await;
    stop.cancel();
    server.await.unwrap();
    assert!(query_number(&fixture.db, rows).await < VALUES, "the report is committed in parts");
    let (server, stop) = fixture.start();
    fixture.wait_until_drained().await;
    let stored = "SELECT COUNT(*), COUNT(DISTINCT utimestamp), SUM(data=utimestamp) FROM tagent_data";
    assert_eq!(fixture.db.rows(stored).await.unwrap(), [format!("{0}|{0}|{0}", VALUES + 1)]);
    assert_eq!(query_number(&fixture.db, "SELECT last_execution_try FROM tagent_status").await, now);
    stop.cancel();
    server.await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn late_samples_that_wait_for_the_database_delay_only_their_agent() {
    let mut fixture = Fixture::new().await;
    let (neighbour, now) = (neighbour(), jiff::Timestamp::now().as_second());
    let text = |value: &str| text_modules("text", 1, |_| String::new(), value);
    fixture.send(AGENT, &timed_list(now..=now));
    fixture.send(&neighbour, &text("before"));
    let (server, stop) = fixture.start();
    fixture.wait_until_drained().await;
    let numbers = fixture.db.lock_table("tsample_log").await.unwrap();
    fixture.send(AGENT, &timed_list(now - 1_500..now));
    fixture.send(AGENT, &timed_list(now + 1..=now + 1));
    let blocked = "SELECT COUNT(*) FROM information_schema.processlist WHERE state LIKE 'Waiting for table%'";
    wait_until("the query for stored samples", async || query_number(&fixture.db, blocked).await > 0).await;
    fixture.send(&neighbour, &text("after"));
    let texts = "SELECT COUNT(*) FROM tagent_data_string";
    wait_until("the neighbour's value", async || query_number(&fixture.db, texts).await == 2).await;
    drop(numbers);
    fixture.wait_until_drained().await;
    assert_eq!(query_number(&fixture.db, "SELECT COUNT(*) FROM tagent_data").await, 1_502);
    stop.cancel();
    server.await.unwrap();
}
