//! Tests of the notifications that the data server queues, including acknowledgements, safe mode and compound
//! alerts.

use crate::fake_node::{number, until};
use crate::ingest::Setting;
use elpis_monitor::{ModuleId, Wanted};
use elpis_store::{
    Acknowledge, AddDowntime, Change, DeleteAgent, DeleteRule, EndDowntime, HandBack, ProblemQuery,
    PutCompound, PutRule, PutWay, SetAgents, Store, Writer,
};
use std::time::{Duration, Instant};

const TOLD: &str = "SELECT COUNT(*) FROM tmessage WHERE kind='fired'";

fn wanted(list: &[(&str, &str)]) -> Wanted {
    list.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
}

/// Creates a channel and a rule that notifies it as soon as a module is critical.
async fn rule(store: &Store, operator: &Writer, now: i64) {
    store.register(operator).await.unwrap();
    let way = PutWay { name: "Kim".into(), wanted: wanted(&[("to", "kim@example.org")]) };
    store.ordered(operator, &way, now).await.unwrap();
    let rule = PutRule { name: "All".into(), wanted: wanted(&[("tell", "Kim")]) };
    store.ordered(operator, &rule, now).await.unwrap();
}

impl Setting {
    /// Spools a report from this agent and waits until it is processed.
    async fn report(&mut self, agent: &str, modules: &str) {
        let file = format!(
            "<agent_data agent_name='{agent}' interval='300' timestamp='AUTO'>{modules}</agent_data>"
        );
        self.now_ms = jiff::Timestamp::now().as_millisecond();
        self.accept(&format!("{agent}.{}.data", self.now_ms), file.as_bytes());
        self.drained().await;
    }

    async fn disk(&mut self, value: u32) {
        let module = format!(
            "<module><name>disk</name><type>generic_data</type><data>{value}</data><min_critical>90</min_critical></module>"
        );
        self.report("db-1", &module).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_acknowledgement_that_ends_tells_anew_and_the_end_is_told_once() {
    let mut setting = Setting::new().await;
    let (store, operator) =
        (setting.db.store().await.unwrap(), Writer { name: "n1/console".into(), session: 1, incarnation: 1 });
    let now = || jiff::Timestamp::now().as_second();
    rule(&store, &operator, now()).await;
    let (server, stop) = setting.start();
    setting.disk(95).await;
    setting.disk(96).await;
    assert_eq!(number(&setting.db, TOLD).await, 1);
    let module = number(&setting.db, "SELECT id_agent_module FROM tagent_module WHERE name='disk'").await;
    let module = ModuleId(u32::try_from(module).unwrap());
    let acknowledge =
        |until| Acknowledge { modules: vec![module], user: "kim".into(), until, ..Acknowledge::default() };

    // Neither a snooze expiry nor an unacknowledgement needs a new sample to notify again.
    store.ordered(&operator, &acknowledge(now() + 2), now()).await.unwrap();
    until("the notification after the snooze", async || number(&setting.db, TOLD).await == 2).await;
    store.ordered(&operator, &acknowledge(0), now()).await.unwrap();
    store.ordered(&operator, &HandBack(vec![module]), now()).await.unwrap();
    until("the notification after the unacknowledgement", async || number(&setting.db, TOLD).await == 3)
        .await;

    setting.disk(10).await;
    setting.disk(11).await;
    let rows = "SELECT kind, times_fired, reference=MIN(reference) OVER () FROM tmessage ORDER BY id";
    let rows = setting.db.rows(rows).await.unwrap();
    assert_eq!(
        rows,
        ["fired|1|1", "fired|2|1", "fired|3|1", "recovered|3|1"],
        "all notifications of one problem share its reference"
    );
    stop.cancel();
    server.await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn while_the_safe_module_is_critical_the_others_are_not_judged() {
    let mut setting = Setting::new().await;
    let (store, operator) =
        (setting.db.store().await.unwrap(), Writer { name: "n1/console".into(), session: 1, incarnation: 1 });
    store.register(&operator).await.unwrap();
    let (server, stop) = setting.start();
    let mut send = async |link: u32, load: u32| {
        let module = |name: &str, kind: &str, value: u32| {
            format!("<module><name>{name}</name><type>{kind}</type><data>{value}</data></module>")
        };
        let modules = module("load", "generic_data", load) + &module("link", "generic_proc", link);
        setting.report("db-1", &modules).await;
        let load = "SELECT s.data FROM tagent_status s JOIN tagent_module m USING (id_agent_module) WHERE m.name='load'";
        setting.db.rows(load).await.unwrap().remove(0)
    };
    assert_eq!(send(1, 5).await, "5.00000");
    let agent = store.agent("db-1", 0).await.unwrap().unwrap().agent.id;
    let safe = |name: &str| SetAgents(vec![Change::new(agent, wanted(&[("safe_mode", name)]))]);
    let now = jiff::Timestamp::now().as_second();
    let odd = store.ordered(&operator, &safe("lnk"), now).await.unwrap_err().to_string();
    assert!(odd.contains("has no module \"lnk\""), "{odd}");
    store.ordered(&operator, &safe("Link"), now).await.unwrap();
    // The data server needs up to a second to see operator changes.
    let begin = Instant::now();
    let mut value = 6;
    while send(0, value).await == format!("{value}.00000") {
        assert!(begin.elapsed() < Duration::from_secs(20), "safe mode never paused the module");
        value += 1;
    }
    let stopped = send(0, 77).await;
    assert_ne!(stopped, "77.00000");
    let paused =
        store.problems(now, ProblemQuery { limit: 10, ..ProblemQuery::default() }).await.unwrap().problems;
    let paused: Vec<_> =
        paused.iter().map(|one| (one.module.as_str(), one.status_name(), one.held.as_str())).collect();
    assert_eq!(paused, [("link", "critical", ""), ("load", "unknown", "safe mode")]);
    assert_eq!(
        send(1, 78).await,
        "78.00000",
        "the safe-mode module is evaluated first, regardless of its position in the report"
    );
    stop.cancel();
    server.await.unwrap();
}

impl Setting {
    async fn lines(&mut self, agent: &str, line: u32, generator: u32) {
        let module = |name: &str, value: u32| {
            format!("<module><name>{name}</name><type>generic_proc</type><data>{value}</data></module>")
        };
        let modules = module("line", line) + &module("generator", generator);
        let file = format!(
            "<agent_data agent_name='{agent}' interval='300' timestamp='AUTO'>{modules}</agent_data>"
        );
        self.now_ms = jiff::Timestamp::now().as_millisecond();
        self.accept(&format!("{agent}.{}.data", self.now_ms), file.as_bytes());
        self.drained().await;
    }

    async fn offline_is(&self, data: &str) {
        let sql = "SELECT s.data FROM tagent_status s JOIN tagent_module m USING (id_agent_module) \
            WHERE m.name='Office offline'";
        let what = format!("the value {data}");
        until(&what, async || self.db.rows(sql).await.unwrap()[0].starts_with(data)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_compound_alert_fires_while_its_modules_say_so() {
    let mut setting = Setting::new().await;
    let (store, operator) =
        (setting.db.store().await.unwrap(), Writer { name: "n1/console".into(), session: 1, incarnation: 1 });
    let now = || jiff::Timestamp::now().as_second();
    rule(&store, &operator, now()).await;
    let (server, stop) = setting.start();
    setting.lines("east", 1, 1).await;
    setting.lines("west", 1, 1).await;
    let when = "line on east and line on west or not generator";
    let offline = |when: &str| PutCompound {
        name: "Office offline".into(),
        wanted: wanted(&[("agent", "east"), ("when", when)]),
    };
    store.ordered(&operator, &offline(when), now()).await.unwrap();
    let told = "SELECT COUNT(*) FROM tmessage m JOIN tagent_module t USING (id_agent_module) WHERE t.name='Office offline' \
        AND m.kind='fired'";
    // The generator is healthy, so `not generator` is true.
    setting.offline_is("0").await;
    store.ordered(&operator, &offline("line on east and line on west or generator"), now()).await.unwrap();
    setting.offline_is("1").await;
    setting.lines("east", 0, 1).await;
    setting.lines("west", 0, 1).await;
    setting.offline_is("0").await;
    setting.lines("west", 1, 1).await;
    setting.offline_is("1").await;
    setting.lines("west", 1, 0).await;
    setting.lines("east", 1, 0).await;
    setting.offline_is("0").await;
    assert_eq!(number(&setting.db, told).await, 3, "a compound alert notifies like any other module");

    // After an input module is deleted, the compound alert reports an error and produces no more values.
    let west = store.agent("west", 0).await.unwrap().unwrap().agent.id;
    store.ordered(&operator, &DeleteAgent(west), now()).await.unwrap();
    let why = "SELECT COUNT(*) FROM tmodule_state WHERE last_error LIKE '%was deleted%'";
    until("the error about the deleted input module", async || number(&setting.db, why).await == 1).await;
    stop.cancel();
    server.await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rule_on_an_aggregate_fires_and_resolves_after_the_samples_are_stored() {
    let mut setting = Setting::new().await;
    let (store, operator) =
        (setting.db.store().await.unwrap(), Writer { name: "n1/console".into(), session: 1, incarnation: 1 });
    let now = jiff::Timestamp::now().as_second();
    rule(&store, &operator, now).await;
    let sum = PutRule { name: "All".into(), wanted: wanted(&[("when", "sum of last 1 h above 10")]) };
    store.ordered(&operator, &sum, now).await.unwrap();
    let (server, stop) = setting.start();
    let errors = |value: i32| {
        format!("<module><name>errors</name><type>async_data</type><data>{value}</data></module>")
    };
    setting.report("web-1", &errors(6)).await;
    setting.report("web-1", &errors(7)).await;
    until("the trigger for a sum of 13", async || number(&setting.db, TOLD).await == 1).await;
    let trigger = "SELECT JSON_VALUE(news, '$.condition'), JSON_VALUE(news, '$.data') FROM tmessage";
    assert_eq!(setting.db.rows(trigger).await.unwrap(), ["sum of last 1 h above 10|7.00000"]);
    setting.report("web-1", &errors(-5)).await;
    until("the resolve for a sum of 8", async || {
        number(&setting.db, "SELECT COUNT(*) FROM tmessage WHERE kind='recovered'").await == 1
    })
    .await;
    stop.cancel();
    server.await.unwrap();
}

/// The counterpart of the simulated property test, with a real database, deletions and data server restarts.
#[tokio::test(flavor = "multi_thread")]
async fn after_random_changes_exactly_the_critical_modules_have_an_unresolved_trigger() {
    const UNRESOLVED: &str = "SELECT DISTINCT f.id_agent_module FROM tmessage f WHERE f.kind='fired' AND NOT EXISTS (SELECT 1 \
        FROM tmessage r WHERE r.kind='recovered' AND (r.id_agent_module, r.id_alert_template, r.id_alert_action, r.reference)= \
        (f.id_agent_module, f.id_alert_template, f.id_alert_action, f.reference)) ORDER BY 1";
    const CRITICAL: &str = "SELECT s.id_agent_module FROM tmodule_state s JOIN tagent a USING (id_agent) \
        WHERE s.status=1 AND a.quiet=0 ORDER BY 1";
    let mut setting = Setting::new().await;
    let (store, operator) =
        (setting.db.store().await.unwrap(), Writer { name: "n1/console".into(), session: 1, incarnation: 1 });
    let worker = Writer::of_job("alerts", 1);
    store.register(&worker).await.unwrap();
    let now = || jiff::Timestamp::now().as_second();
    rule(&store, &operator, now()).await;
    let second = PutWay { name: "Robin".into(), wanted: wanted(&[("to", "robin@example.org")]) };
    store.ordered(&operator, &second, now()).await.unwrap();
    let put_rule = |channel: &str| PutRule { name: "All".into(), wanted: wanted(&[("tell", channel)]) };
    let mut server = setting.start();
    let mut seed = 38u64;
    let mut random = |bound: u64| {
        seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (seed >> 33) % bound
    };
    for _ in 0..3 {
        let downtime = AddDowntime { agents: "a0".into(), length_s: 3_600, ..AddDowntime::default() };
        let downtime = store.ordered(&operator, &downtime, now()).await.unwrap();
        for _ in 0..20 {
            let name = format!("a{}", random(4));
            let agent = store.agent(&name, 0).await.unwrap().map(|row| row.agent.id);
            match (random(12), agent) {
                (0, Some(agent)) => store.ordered(&operator, &DeleteAgent(agent), now()).await.unwrap(),
                (1, Some(agent)) => {
                    let quiet = wanted(&[("quiet", ["yes", "no", "no"][random(3) as usize])]);
                    store
                        .ordered(&operator, &SetAgents(vec![Change::new(agent, quiet)]), now())
                        .await
                        .unwrap();
                }
                (2, _) => {
                    _ = store
                        .ordered(&operator, &put_rule(["Kim", "Robin"][random(2) as usize]), now())
                        .await
                        .unwrap();
                }
                (3, _) => {
                    store.ordered(&operator, &DeleteRule("All".into()), now()).await.unwrap();
                    store.ordered(&operator, &put_rule("Kim"), now()).await.unwrap();
                }
                (4, _) => {
                    server.1.cancel();
                    server.0.await.unwrap();
                    server = setting.start();
                }
                _ => setting.lines(&name, random(2) as u32, random(2) as u32).await,
            }
        }
        store.ordered(&operator, &EndDowntime(downtime), now()).await.unwrap();
        until("an outbox that matches the module states", async || {
            store.resolve_orphaned_alerts(&worker, now() * 1000).await.unwrap();
            setting.db.rows(UNRESOLVED).await.unwrap() == setting.db.rows(CRITICAL).await.unwrap()
        })
        .await;
    }
    let twice = "SELECT COUNT(*) FROM (SELECT 1 FROM tmessage WHERE kind='recovered' \
        GROUP BY id_agent_module, id_alert_template, id_alert_action, reference HAVING COUNT(*)>1) twice";
    assert_eq!(number(&setting.db, twice).await, 0);
    assert!(number(&setting.db, "SELECT COUNT(*) FROM tmessage WHERE kind='recovered'").await > 3);
    server.1.cancel();
    server.0.await.unwrap();
}
