//! Tests of the notifications that the data server queues, including acknowledgements, safe mode and compound
//! alerts.

use crate::fake_node::{query_number, wait_until};
use crate::ingest::Fixture;
use elpis_monitor::{ModuleId, SettingValues};
use elpis_store::{
    Acknowledge, AddDowntime, DeleteAgent, DeleteRule, Dismiss, EndDowntime, ProblemQuery, PutChannel,
    PutCompound, PutRule, SetAgents, SettingsUpdate, Store, Unacknowledge, Writer,
};
use std::time::{Duration, Instant};

const COUNT_TRIGGERS: &str = "SELECT COUNT(*) FROM tmessage WHERE kind='fired'";

fn setting_values(list: &[(&str, &str)]) -> SettingValues {
    list.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
}

/// Creates a channel and a rule that notifies it as soon as a module is critical.
pub(crate) async fn create_rule(store: &Store, operator: &Writer, now: i64) {
    store.register(operator).await.unwrap();
    let channel = PutChannel { name: "Kim".into(), values: setting_values(&[("to", "kim@example.org")]) };
    store.run_command(operator, &channel, now).await.unwrap();
    let create_rule = PutRule { name: "All".into(), values: setting_values(&[("tell", "Kim")]) };
    store.run_command(operator, &create_rule, now).await.unwrap();
}

impl Fixture {
    /// Spools a report from this agent and waits until it is processed.
    async fn report(&mut self, agent: &str, modules: &str) {
        self.report_with_interval(agent, 300, modules).await;
    }

    async fn report_with_interval(&mut self, agent: &str, interval_s: u32, modules: &str) {
        let file = format!(
            "<agent_data agent_name='{agent}' interval='{interval_s}' timestamp='AUTO'>{modules}</agent_data>"
        );
        self.now_ms = jiff::Timestamp::now().as_millisecond();
        self.accept(&format!("{agent}.{}.data", self.now_ms), file.as_bytes());
        self.wait_until_drained().await;
    }

    async fn report_disk(&mut self, value: u32) {
        let module = format!(
            "<module><name>disk</name><type>generic_data</type><data>{value}</data><min_critical>90</min_critical></module>"
        );
        self.report("db-1", &module).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dismissal_ends_the_alert_and_the_record_of_a_vanished_module() {
    let mut fixture = Fixture::new().await;
    let (store, operator) =
        (fixture.db.store().await.unwrap(), Writer { name: "n1/console".into(), session: 1, incarnation: 1 });
    let now = jiff::Timestamp::now().as_second();
    create_rule(&store, &operator, now).await;
    let (server, stop) = fixture.start();
    fixture.report_disk(95).await;
    stop.cancel();
    server.await.unwrap();
    let module = query_number(&fixture.db, "SELECT id_agent_module FROM tagent_module").await;
    let module = ModuleId(u32::try_from(module).unwrap());
    let dismiss = Dismiss { module, user: "kim".into(), note: "unmounted".into() };
    assert!(store.run_command(&operator, &dismiss, now).await.is_err(), "it is still reported");
    fixture.db.execute("UPDATE tmodule_state SET status=3, last_error='No longer reported'").await.unwrap();
    let (server, stop) = fixture.start();
    store.run_command(&operator, &dismiss, now).await.unwrap();
    wait_until("the dismissal", async || {
        query_number(&fixture.db, "SELECT COUNT(*) FROM tproblem").await == 0
    })
    .await;
    for (sql, expected) in [
        ("SELECT status, last_error FROM tmodule_state", "4|Not measured: its problem was dismissed"),
        ("SELECT ended>0, resolution, owner, note FROM tproblem_record", "1|it was dismissed|kim|unmounted"),
        (
            "SELECT JSON_VALUE(news, '$.resolution') FROM tmessage WHERE kind='recovered'",
            "it was dismissed by kim",
        ),
    ] {
        assert_eq!(fixture.db.rows(sql).await.unwrap(), [expected]);
    }
    stop.cancel();
    server.await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn renotifies_when_acknowledgement_ends_and_resolves_once() {
    let mut fixture = Fixture::new().await;
    let (store, operator) =
        (fixture.db.store().await.unwrap(), Writer { name: "n1/console".into(), session: 1, incarnation: 1 });
    let now = || jiff::Timestamp::now().as_second();
    create_rule(&store, &operator, now()).await;
    let (server, stop) = fixture.start();
    fixture.report_disk(95).await;
    fixture.report_disk(96).await;
    assert_eq!(query_number(&fixture.db, COUNT_TRIGGERS).await, 1);
    let module =
        query_number(&fixture.db, "SELECT id_agent_module FROM tagent_module WHERE name='disk'").await;
    let module = ModuleId(u32::try_from(module).unwrap());
    let acknowledge =
        |until| Acknowledge { modules: vec![module], user: "kim".into(), until, ..Acknowledge::default() };

    // Neither a snooze expiry nor an unacknowledgement needs a new sample to notify again.
    store.run_command(&operator, &acknowledge(now() + 2), now()).await.unwrap();
    wait_until("the notification after the snooze", async || {
        query_number(&fixture.db, COUNT_TRIGGERS).await == 2
    })
    .await;
    store.run_command(&operator, &acknowledge(0), now()).await.unwrap();
    store
        .run_command(&operator, &Unacknowledge { modules: vec![module], user: "kim".into() }, now())
        .await
        .unwrap();
    wait_until("the notification after the unacknowledgement", async || {
        query_number(&fixture.db, COUNT_TRIGGERS).await == 3
    })
    .await;

    fixture.report_disk(10).await;
    fixture.report_disk(11).await;
    let rows = "SELECT kind, times_fired, reference=MIN(reference) OVER () FROM tmessage ORDER BY id";
    let rows = fixture.db.rows(rows).await.unwrap();
    assert_eq!(
        rows,
        ["fired|1|1", "fired|2|1", "fired|3|1", "recovered|3|1"],
        "all notifications of one problem share its reference"
    );
    stop.cancel();
    server.await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn cascade_protection_ends_if_the_parent_recovers_just_after_the_start() {
    let mut fixture = Fixture::new().await;
    let (store, operator) =
        (fixture.db.store().await.unwrap(), Writer { name: "n1/console".into(), session: 1, incarnation: 1 });
    let now = jiff::Timestamp::now().as_second();
    create_rule(&store, &operator, now).await;
    let link = |value: u32| {
        format!("<module><name>link</name><type>generic_proc</type><data>{value}</data></module>")
    };
    let (server, stop) = fixture.start();
    fixture.report("router", &link(0)).await;
    // The protection outlasts the parent's problem by the child's interval.
    fixture.report_with_interval("db-1", 5, &link(1)).await;
    stop.cancel();
    server.await.unwrap();
    let protect = "UPDATE tagent c JOIN tagent p ON p.name='router' SET c.id_parent=p.id_agent, c.cascade_protection=1 \
        WHERE c.name='db-1'";
    fixture.db.execute(protect).await.unwrap();

    let (server, stop) = fixture.start();
    let started = Instant::now();
    fixture.report("router", &link(1)).await;
    while query_number(&fixture.db, COUNT_TRIGGERS).await < 2 {
        assert!(started.elapsed() < Duration::from_secs(40), "the child's alert is still suppressed");
        fixture.report_with_interval("db-1", 5, &link(0)).await;
    }
    assert!(started.elapsed() > Duration::from_secs(4), "the child was never protected");
    stop.cancel();
    server.await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn critical_safe_mode_module_pauses_other_modules() {
    let mut fixture = Fixture::new().await;
    let (store, operator) =
        (fixture.db.store().await.unwrap(), Writer { name: "n1/console".into(), session: 1, incarnation: 1 });
    store.register(&operator).await.unwrap();
    let (server, stop) = fixture.start();
    let mut send = async |link: u32, load: u32| {
        let module = |name: &str, kind: &str, value: u32| {
            format!("<module><name>{name}</name><type>{kind}</type><data>{value}</data></module>")
        };
        let modules = module("load", "generic_data", load) + &module("link", "generic_proc", link);
        fixture.report("db-1", &modules).await;
        let load = "SELECT s.data FROM tagent_status s JOIN tagent_module m USING (id_agent_module) WHERE m.name='load'";
        fixture.db.rows(load).await.unwrap().remove(0)
    };
    assert_eq!(send(1, 5).await, "5.00000");
    let agent = store.agent("db-1", 0).await.unwrap().unwrap().agent.id;
    let safe =
        |name: &str| SetAgents(vec![SettingsUpdate::new(agent, setting_values(&[("safe_mode", name)]))]);
    let now = jiff::Timestamp::now().as_second();
    let error = store.run_command(&operator, &safe("lnk"), now).await.unwrap_err().to_string();
    assert!(error.contains("has no module \"lnk\""), "{error}");
    store.run_command(&operator, &safe("Link"), now).await.unwrap();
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
    let paused: Vec<_> = paused
        .iter()
        .map(|one| (one.module.as_str(), one.status_name(), one.suppressed_by.as_str()))
        .collect();
    assert_eq!(paused, [("link", "critical", ""), ("load", "unknown", "safe mode")]);
    assert_eq!(
        send(1, 78).await,
        "78.00000",
        "the safe-mode module is evaluated first, regardless of its position in the report"
    );
    stop.cancel();
    server.await.unwrap();
}

impl Fixture {
    async fn report_lines(&mut self, agent: &str, line: u32, generator: u32) {
        let module = |name: &str, value: u32| {
            format!("<module><name>{name}</name><type>generic_proc</type><data>{value}</data></module>")
        };
        let modules = module("line", line) + &module("generator", generator);
        let file = format!(
            "<agent_data agent_name='{agent}' interval='300' timestamp='AUTO'>{modules}</agent_data>"
        );
        self.now_ms = jiff::Timestamp::now().as_millisecond();
        self.accept(&format!("{agent}.{}.data", self.now_ms), file.as_bytes());
        self.wait_until_drained().await;
    }

    async fn wait_for_offline_value(&self, data: &str) {
        let sql = "SELECT s.data FROM tagent_status s JOIN tagent_module m USING (id_agent_module) \
            WHERE m.name='Office offline'";
        let what = format!("the value {data}");
        wait_until(&what, async || self.db.rows(sql).await.unwrap()[0].starts_with(data)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn compound_alert_fires_while_its_condition_is_met() {
    let mut fixture = Fixture::new().await;
    let (store, operator) =
        (fixture.db.store().await.unwrap(), Writer { name: "n1/console".into(), session: 1, incarnation: 1 });
    let now = || jiff::Timestamp::now().as_second();
    create_rule(&store, &operator, now()).await;
    let (server, stop) = fixture.start();
    fixture.report_lines("east", 1, 1).await;
    fixture.report_lines("west", 1, 1).await;
    let when = "line on east and line on west or not generator";
    let offline = |when: &str| PutCompound {
        name: "Office offline".into(),
        values: setting_values(&[("agent", "east"), ("when", when)]),
    };
    store.run_command(&operator, &offline(when), now()).await.unwrap();
    let count_triggers = "SELECT COUNT(*) FROM tmessage m JOIN tagent_module t USING (id_agent_module) WHERE t.name='Office offline' \
        AND m.kind='fired'";
    // The generator is healthy, so `not generator` is true.
    fixture.wait_for_offline_value("0").await;
    store
        .run_command(&operator, &offline("line on east and line on west or generator"), now())
        .await
        .unwrap();
    fixture.wait_for_offline_value("1").await;
    fixture.report_lines("east", 0, 1).await;
    fixture.report_lines("west", 0, 1).await;
    fixture.wait_for_offline_value("0").await;
    fixture.report_lines("west", 1, 1).await;
    fixture.wait_for_offline_value("1").await;
    fixture.report_lines("west", 1, 0).await;
    fixture.report_lines("east", 1, 0).await;
    fixture.wait_for_offline_value("0").await;
    assert_eq!(
        query_number(&fixture.db, count_triggers).await,
        3,
        "a compound alert notifies like any other module"
    );

    // After an input module is deleted, the compound alert reports an error and produces no more values.
    let west = store.agent("west", 0).await.unwrap().unwrap().agent.id;
    store.run_command(&operator, &DeleteAgent(west), now()).await.unwrap();
    let count_errors = "SELECT COUNT(*) FROM tmodule_state WHERE last_error LIKE '%was deleted%'";
    wait_until("the error about the deleted input module", async || {
        query_number(&fixture.db, count_errors).await == 1
    })
    .await;
    stop.cancel();
    server.await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rule_on_an_aggregate_fires_after_the_samples_are_stored_and_resolves_unless_some_are_lost() {
    let mut fixture = Fixture::new().await;
    let (store, operator) =
        (fixture.db.store().await.unwrap(), Writer { name: "n1/console".into(), session: 1, incarnation: 1 });
    let now = jiff::Timestamp::now().as_second();
    create_rule(&store, &operator, now).await;
    let sum = PutRule { name: "All".into(), values: setting_values(&[("when", "sum of last 1 h above 10")]) };
    store.run_command(&operator, &sum, now).await.unwrap();
    let (server, stop) = fixture.start();
    let errors = |value: i32| {
        format!("<module><name>errors</name><type>async_data</type><data>{value}</data></module>")
    };
    fixture.report("web-1", &errors(6)).await;
    fixture.report("web-1", &errors(7)).await;
    wait_until("the trigger for a sum of 13", async || query_number(&fixture.db, COUNT_TRIGGERS).await == 1)
        .await;
    let trigger = "SELECT JSON_VALUE(news, '$.condition'), JSON_VALUE(news, '$.data') FROM tmessage";
    assert_eq!(fixture.db.rows(trigger).await.unwrap(), ["sum of last 1 h above 10|7.00000"]);
    const RESOLVES: &str = "SELECT COUNT(*) FROM tmessage WHERE kind='recovered'";
    const LOSS_EVENTS: &str = "SELECT COUNT(*) FROM tevent WHERE event LIKE '%damaged and discarded%'";
    let loss = format!(
        "INSERT INTO tjob_memory (name, value) SELECT CONCAT('lost_samples:', id_agent_module), '[{}]' \
         FROM tagent_module WHERE name='errors'",
        now - 60
    );
    fixture.db.execute(&loss).await.unwrap();
    fixture.report("web-1", &errors(-5)).await;
    // The event and a resolve would be committed together.
    wait_until("the event about the loss", async || query_number(&fixture.db, LOSS_EVENTS).await == 1).await;
    assert_eq!(query_number(&fixture.db, RESOLVES).await, 0, "the lost samples may make up the difference");
    fixture.db.execute("DELETE FROM tjob_memory WHERE name LIKE 'lost_samples:%'").await.unwrap();
    fixture.report("web-1", &errors(1)).await;
    wait_until("the resolve for a sum of 9", async || query_number(&fixture.db, RESOLVES).await == 1).await;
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
    let mut fixture = Fixture::new().await;
    let (store, operator) =
        (fixture.db.store().await.unwrap(), Writer { name: "n1/console".into(), session: 1, incarnation: 1 });
    let worker = Writer::for_job("alerts", 1);
    store.register(&worker).await.unwrap();
    let now = || jiff::Timestamp::now().as_second();
    create_rule(&store, &operator, now()).await;
    let second = PutChannel { name: "Robin".into(), values: setting_values(&[("to", "robin@example.org")]) };
    store.run_command(&operator, &second, now()).await.unwrap();
    let put_rule =
        |channel: &str| PutRule { name: "All".into(), values: setting_values(&[("tell", channel)]) };
    let mut server = fixture.start();
    let mut seed = 38u64;
    let mut random = |bound: u64| {
        seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (seed >> 33) % bound
    };
    for _ in 0..3 {
        let downtime = AddDowntime { agents: "a0".into(), duration_s: 3_600, ..AddDowntime::default() };
        let downtime = store.run_command(&operator, &downtime, now()).await.unwrap();
        for _ in 0..20 {
            let name = format!("a{}", random(4));
            let agent = store.agent(&name, 0).await.unwrap().map(|row| row.agent.id);
            match (random(12), agent) {
                (0, Some(agent)) => store.run_command(&operator, &DeleteAgent(agent), now()).await.unwrap(),
                (1, Some(agent)) => {
                    let quiet = setting_values(&[("quiet", ["yes", "no", "no"][random(3) as usize])]);
                    store
                        .run_command(&operator, &SetAgents(vec![SettingsUpdate::new(agent, quiet)]), now())
                        .await
                        .unwrap();
                }
                (2, _) => {
                    _ = store
                        .run_command(&operator, &put_rule(["Kim", "Robin"][random(2) as usize]), now())
                        .await
                        .unwrap();
                }
                (3, _) => {
                    store.run_command(&operator, &DeleteRule("All".into()), now()).await.unwrap();
                    store.run_command(&operator, &put_rule("Kim"), now()).await.unwrap();
                }
                (4, _) => {
                    server.1.cancel();
                    server.0.await.unwrap();
                    server = fixture.start();
                }
                _ => fixture.report_lines(&name, random(2) as u32, random(2) as u32).await,
            }
        }
        store.run_command(&operator, &EndDowntime(downtime), now()).await.unwrap();
        wait_until("an outbox that matches the module states", async || {
            store.resolve_orphaned_alerts(&worker, now() * 1000).await.unwrap();
            fixture.db.rows(UNRESOLVED).await.unwrap() == fixture.db.rows(CRITICAL).await.unwrap()
        })
        .await;
    }
    let count_duplicates = "SELECT COUNT(*) FROM (SELECT 1 FROM tmessage WHERE kind='recovered' \
        GROUP BY id_agent_module, id_alert_template, id_alert_action, reference HAVING COUNT(*)>1) twice";
    assert_eq!(query_number(&fixture.db, count_duplicates).await, 0);
    assert!(query_number(&fixture.db, "SELECT COUNT(*) FROM tmessage WHERE kind='recovered'").await > 3);
    server.1.cancel();
    server.0.await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn renames_neither_resolve_an_alert_nor_interrupt_a_downtime() {
    let mut fixture = Fixture::new().await;
    let (store, operator) =
        (fixture.db.store().await.unwrap(), Writer { name: "n1/console".into(), session: 1, incarnation: 1 });
    let now = jiff::Timestamp::now().as_second();
    create_rule(&store, &operator, now).await;
    let agent = elpis_store::AddAgent { name: "db-1".into(), values: setting_values(&[("alias", "Orders")]) };
    let (agent, _) = store.run_command(&operator, &agent, now).await.unwrap();
    let rule = PutRule { name: "All".into(), values: setting_values(&[("agents", "Orders")]) };
    store.run_command(&operator, &rule, now).await.unwrap();
    let downtime = AddDowntime {
        agents: "Orders".into(),
        modules: "spare".into(),
        duration_s: 600,
        ..AddDowntime::default()
    };
    store.run_command(&operator, &downtime, now).await.unwrap();
    let (server, stop) = fixture.start();
    let modules = ["link", "spare"]
        .map(|name| format!("<module><name>{name}</name><type>generic_proc</type><data>0</data></module>"));
    fixture.report("db-1", &modules.concat()).await;

    // The names and the rules change between any two reads of the data server.
    let (started, mut count) = (Instant::now(), 0);
    while started.elapsed() < Duration::from_millis(1200) {
        count += 1;
        let rename = SettingsUpdate::new(agent, setting_values(&[("alias", &format!("Orders, {count}"))]));
        store.run_command(&operator, &SetAgents(vec![rename]), now).await.unwrap();
    }
    let alias = format!("Orders, {count}");
    let last =
        PutRule { name: "Last".into(), values: setting_values(&[("agents", &alias), ("tell", "Kim")]) };
    store.run_command(&operator, &last, now).await.unwrap();
    wait_until("the last rule", async || query_number(&fixture.db, COUNT_TRIGGERS).await >= 2).await;
    let rows = "SELECT n.kind, r.name, m.name FROM tmessage n JOIN talert_templates r ON r.id=n.id_alert_template \
        JOIN tagent_module m USING (id_agent_module) ORDER BY n.id";
    assert_eq!(fixture.db.rows(rows).await.unwrap(), ["fired|All|link", "fired|Last|link"]);
    stop.cancel();
    server.await.unwrap();
}
