//! Tests of traps: storage, scope, paging, configuration and retention.

use elpis_monitor::trap::*;
use elpis_monitor::*;
use elpis_store::Scope;
use elpis_store::testdb::TestDb;
use elpis_store::traps::*;
use elpis_store::*;
use std::time::Instant;

const NOW: i64 = 1_795_000_000;

struct Fixture {
    db: TestDb,
    store: Store,
    writer: Writer,
}

fn values(list: &[(&str, &str)]) -> SettingValues {
    list.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
}

fn trap(number: u32, source: &str) -> Trap {
    let variable = TrapVariable::new("1.3.9.1", "STRING", format!("pört_{number}"));
    let content = Trap::from_v1("1.3.9", 6, i64::from(number % 20), vec![variable]);
    let key = format!("{:032x}", u128::from(number).wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835));
    Trap { key, received_ms: NOW * 1000, source: source.into(), ..content }
}

fn all() -> TrapQuery {
    TrapQuery { limit: 100, ..TrapQuery::default() }
}

impl Fixture {
    async fn new() -> Fixture {
        let db = TestDb::fresh().await.unwrap();
        let store = db.store().await.unwrap();
        let writer = Writer { name: "n1/worker".into(), session: 1, incarnation: 1 };
        store.register(&writer).await.unwrap();
        Fixture { db, store, writer }
    }

    async fn run<C: Command>(&self, command: C) -> Result<C::Output, String> {
        self.store.run_command(&self.writer, &command, NOW).await.map_err(|error| error.to_string())
    }

    async fn insert(&self, traps: &[Trap]) {
        self.store.insert_traps(&self.writer, "n1", traps).await.unwrap();
    }

    async fn put_rule(&self, list: &[(&str, &str)]) -> Result<u32, String> {
        self.run(PutTrapRule { name: "Link".into(), values: values(list) }).await
    }

    /// Adds the agent `switch` with the address 10.0.0.5, and returns its group.
    async fn add_switch(&self) -> GroupId {
        let group = self.run(AddGroup { name: "Core".into(), values: values(&[]) }).await.unwrap();
        let values = values(&[("address", "10.0.0.5"), ("group", "Core")]);
        self.run(AddAgent { name: "switch".into(), values }).await.unwrap();
        group
    }

    async fn count(&self) -> u64 {
        self.db.rows("SELECT COUNT(*) FROM ttrap").await.unwrap()[0].parse().unwrap()
    }
}

#[tokio::test]
async fn traps_are_stored_once_and_follow_the_scope_of_their_agent() {
    let f = Fixture::new().await;
    let group = f.add_switch().await;
    let traps = [trap(1, "10.0.0.5"), trap(2, "10.0.0.6"), trap(1, "10.0.0.5")];
    f.insert(&traps).await;
    f.insert(&traps).await;
    let rows = f.store.traps(&all()).await.unwrap().rows;
    let stored: Vec<_> = rows.iter().map(|row| (&row.trap, row.agent_name.as_str())).collect();
    assert_eq!(stored, [(&traps[1], ""), (&traps[0], "switch")]);

    let (stranger, own) = (rows[0].id, rows[1].id);
    let scoped = ScopedStore::new(f.store.clone(), Scope::of([group.0]), Scope::of([group.0]));
    assert_eq!(scoped.traps(&all()).await.unwrap().rows, rows[1..]);
    assert_eq!(scoped.count_traps(&all()).await.unwrap(), TrapCount { count: 1, is_lower_bound: false });
    assert!(scoped.trap(stranger).await.unwrap().is_none() && scoped.trap(own).await.unwrap().is_some());
    assert!(scoped.trap_rules().await.is_err() && scoped.trap_receiver_settings().await.is_err());
    let acknowledge = |id| AcknowledgeTraps { ids: vec![id], user: "kim".into(), is_acknowledged: true };
    assert!(scoped.dry_run(&f.writer, &acknowledge(stranger), NOW).await.is_err());
    assert!(scoped.dry_run(&f.writer, &DeleteTraps(vec![stranger]), NOW).await.is_err());
    assert_eq!(scoped.dry_run(&f.writer, &acknowledge(own), NOW).await.unwrap().output, 1);
    let viewer = ScopedStore::new(f.store.clone(), Scope::All, Scope::of([]));
    assert!(viewer.dry_run(&f.writer, &acknowledge(own), NOW).await.is_err());

    assert_eq!((f.run(acknowledge(own)).await, f.run(acknowledge(own)).await), (Ok(1), Ok(0)));
    for (query, expected) in [
        (TrapQuery { is_acknowledged: Some(true), ..all() }, vec![own]),
        (TrapQuery { source: "10.0.0.6".into(), from: Some(NOW), to: Some(NOW), ..all() }, vec![stranger]),
        (TrapQuery { oid: "1.3.9.0.1".into(), ..all() }, vec![own]),
        (TrapQuery { search: "PÖRT_2".into(), ..all() }, vec![stranger]),
        (TrapQuery { search: "%".into(), ..all() }, vec![]),
        (TrapQuery { is_alerted: Some(true), ..all() }, vec![]),
    ] {
        let found: Vec<u64> = f.store.traps(&query).await.unwrap().rows.iter().map(|row| row.id).collect();
        assert_eq!(found, expected, "{query:?}");
    }
    assert_eq!((f.run(DeleteTraps(vec![stranger])).await, f.count().await), (Ok(1), 1));
}

#[tokio::test]
async fn pages_and_counts_are_bounded_and_retention_deletes_the_oldest() {
    let f = Fixture::new().await;
    let traps: Vec<Trap> = (0..12_000).map(|n| trap(n, &format!("10.0.0.{}", n % 200))).collect();
    let started = Instant::now();
    for batch in traps.chunks(1000) {
        f.insert(batch).await;
    }
    println!("stored {} traps in {:?}", traps.len(), started.elapsed());
    let count = f.store.count_traps(&all()).await.unwrap();
    assert_eq!(count, TrapCount { count: MAX_COUNTED_TRAPS, is_lower_bound: true });

    f.run(SetTrapReceiver(values(&[("max_traps", "1000"), ("retention_days", "2")]))).await.unwrap();
    f.store.purge(&f.writer, NOW + 86_400).await.unwrap();
    assert_eq!(f.count().await, 1000);
    // The gap puts the older traps beyond what one page searches.
    f.db.execute("ALTER TABLE ttrap AUTO_INCREMENT=300000").await.unwrap();
    f.insert(&[trap(12_000, "10.0.0.7")]).await;
    let (mut query, mut sizes) = (TrapQuery { limit: 600, ..all() }, Vec::new());
    loop {
        let page = f.store.traps(&query).await.unwrap();
        sizes.push(page.rows.len());
        query.before = page.next_before;
        if query.before.is_none() {
            assert_eq!(page.rows.last().unwrap().trap, traps[11_000]);
            break;
        }
    }
    assert_eq!(sizes, [1, 600, 400]);
    f.store.purge(&f.writer, NOW + 3 * 86_400).await.unwrap();
    assert_eq!(f.count().await, 0);
}

#[tokio::test]
async fn a_rule_maintains_its_alert_rule_and_names_those_that_notify() {
    let f = Fixture::new().await;
    let row = async || f.store.trap_rules().await.unwrap().remove(0);
    f.put_rule(&[("oid", "linkDown")]).await.unwrap();
    assert!(row().await.notified_by.is_empty());
    f.run(SetUpAlerts { webhook_url: "https://example.org/hook".into(), ..SetUpAlerts::default() })
        .await
        .unwrap();
    assert_eq!(row().await.notified_by, ["Critical"]);
    assert!(f.put_rule(&[("notify", "Nobody")]).await.unwrap_err().contains("Nobody"));
    f.put_rule(&[("severity", "warning"), ("notify", "Web after 5 min")]).await.unwrap();
    let TrapRuleRow { rule, notified_by } = row().await;
    assert_eq!((rule.oid.as_str(), rule.notify.as_str()), ("linkDown", "Web after 5 min"));
    assert_eq!(notified_by, ["Trap: Link"]);
    f.put_rule(&[("notify", "")]).await.unwrap();
    assert!(row().await.notified_by.is_empty());
    f.put_rule(&[("notify", "Web")]).await.unwrap();
    f.run(DeleteTrapRule("link".into())).await.unwrap();
    assert_eq!((f.store.rules().await.unwrap().len(), f.store.trap_rules().await.unwrap().len()), (4, 0));
}

#[tokio::test]
async fn communities_and_passwords_are_encrypted_and_not_audited() {
    let f = Fixture::new().await;
    f.run(SetTrapReceiver(values(&[("communities", "hush-1, hush-2")]))).await.unwrap();
    f.run(SetTrapReceiver(values(&[("storm_limit", "0")]))).await.unwrap();
    let user = || PutTrapUser {
        name: "ops".into(),
        values: values(&[("auth_protocol", "sha256"), ("auth_password", "hush-hush")]),
    };
    f.run(user()).await.unwrap();
    let settings = f.db.store().await.unwrap().trap_receiver_settings().await.unwrap();
    assert_eq!((settings.communities.join(" "), settings.storm_limit), ("hush-1 hush-2".to_owned(), 0));
    assert_eq!(settings.users[0].auth_password, "hush-hush");
    assert_eq!(f.db.columns_containing("hush").await.unwrap(), [""; 0]);

    // A value that belongs to another row cannot be decrypted. The user must not be accepted without it.
    f.db.execute("UPDATE ttrap_user SET secret=(SELECT secret FROM ttrap_receiver)").await.unwrap();
    let unreadable = f.store.trap_receiver_settings().await.unwrap();
    assert!(unreadable.users.is_empty() && unreadable.problem().unwrap().contains("user ops"));
    f.run(user()).await.unwrap();
    assert_eq!(f.store.trap_receiver_settings().await.unwrap(), settings);
    f.run(DeleteTrapUser("ops".into())).await.unwrap();
    assert_eq!(f.db.columns_containing("hush").await.unwrap(), [""; 0]);
}

#[tokio::test]
async fn unreadable_communities_accept_nothing_until_they_are_replaced_or_cleared() {
    let f = Fixture::new().await;
    let user = values(&[("auth_protocol", "sha"), ("auth_password", "hush-hush")]);
    f.run(PutTrapUser { name: "ops".into(), values: user }).await.unwrap();
    f.run(SetTrapReceiver(values(&[("communities", "hush-1")]))).await.unwrap();
    for replacement in ["hush-2", ""] {
        f.db.execute("UPDATE ttrap_receiver SET secret=(SELECT secret FROM ttrap_user)").await.unwrap();
        f.run(SetTrapReceiver(values(&[("storm_limit", &replacement.len().to_string())]))).await.unwrap();
        let settings = f.store.trap_receiver_settings().await.unwrap();
        assert!(!settings.accepts_any_community() && settings.communities.is_empty());
        assert!(settings.problem().unwrap().contains("communities cannot be decrypted"));
        f.run(SetTrapReceiver(values(&[("communities", replacement)]))).await.unwrap();
        let settings = f.store.trap_receiver_settings().await.unwrap();
        assert_eq!((settings.problem(), settings.communities.concat()), (None, replacement.to_owned()));
        assert_eq!(settings.accepts_any_community(), replacement.is_empty());
    }
}

#[tokio::test]
async fn storms_and_losses_become_a_bounded_number_of_events() {
    let f = Fixture::new().await;
    let group = f.add_switch().await;
    let storms: Vec<_> =
        (0..50).map(|n| StormNotice { source: format!("10.0.0.{n}"), dropped: 7, since_ms: 0 }).collect();
    let statistics = ReceiverStatistics { lost: 3, ..ReceiverStatistics::default() };
    let update = TrapNodeUpdate { node: "n1", statistics: &statistics, storms: &storms, newly_lost: 3 };
    f.store.record_trap_node(&f.writer, &update, NOW).await.unwrap();
    assert_eq!(
        f.store.trap_nodes().await.unwrap(),
        [TrapNodeRow { node: "n1".into(), updated_at: NOW, statistics }]
    );
    let events =
        f.db.rows("SELECT id_group, event FROM tevent WHERE severity=4 ORDER BY id_event").await.unwrap();
    assert!(events[5].starts_with(&format!("{group}|Trap storm from 10.0.0.5")), "{events:?}");
    assert!(events.len() == 22 && events[20].contains("210") && events[21].contains("lost 3"), "{events:?}");
}

#[tokio::test]
async fn purge_forgets_only_closed_alerts_whose_module_is_gone() {
    let f = Fixture::new().await;
    let module = Module::with_defaults(AgentId(0), "Trap: A", ModuleType::ASYNC_STRING);
    let agent = Agent { name: CATCH_ALL_AGENT.into(), interval_s: 300, ..Agent::default() };
    f.store.create(&f.writer, &[CreateRequest::Agent(Box::new(agent), vec![module])], NOW).await.unwrap();
    let mut evaluated = EvaluatedTraps::default();
    for (agent, module, is_open) in
        [(0, "trap: a", false), (0, "trap: b", false), (0, "trap: c", true), (99, "trap: d", true)]
    {
        let key = AlertKey { agent: AgentId(agent), module: module.into() };
        evaluated.changes.alerts.insert(key, TrapAlert { is_open, ..TrapAlert::default() });
    }
    f.store.record_evaluated_traps(&f.writer, &evaluated, NOW * 1000).await.unwrap();
    f.store.purge(&f.writer, NOW + 7200).await.unwrap();
    let kept: Vec<String> =
        f.store.trap_alerts().await.unwrap().into_iter().map(|(key, _)| key.module).collect();
    assert_eq!(kept, ["trap: a", "trap: c"]);
}

#[tokio::test]
async fn an_unlisted_relay_reaches_another_agent_only_with_an_event() {
    let f = Fixture::new().await;
    let group = f.add_switch().await.0;
    let addresses = values(&[("address", "10.0.1.1"), ("other_addresses", "10.0.1.2")]);
    f.run(AddAgent { name: "router".into(), values: addresses }).await.unwrap();
    let mut reported = ReportedRelays::default();
    for (relays, sender, device, source) in [
        ("", "10.9.9.9", "10.0.0.5", "10.0.0.5"),
        ("", "10.9.9.9", "10.0.0.5", "10.0.0.5"),
        ("", "10.9.9.8", "10.0.0.6", "10.9.9.8"),
        ("", "10.0.1.1", "10.0.0.5", "10.0.1.1"),
        ("none", "10.9.9.7", "10.0.0.5", "10.9.9.7"),
        ("10.8.0.0/16", "10.9.9.7", "10.0.0.5", "10.9.9.7"),
        ("none", "10.0.1.2", "10.0.1.1", "10.0.1.1"),
    ] {
        let (oid, value_type) = ("1.3.6.1.6.3.18.1.3.0".to_owned(), "IpAddress".to_owned());
        let variables = vec![TrapVariable { oid, value_type, value: device.into(), bytes: String::new() }];
        let mut traps = [Trap { variables, ..trap(1, sender) }];
        let trusted = TrustedRelays::try_from(relays.to_owned()).unwrap();
        f.store
            .attribute_relayed_traps(&f.writer, &trusted, &mut reported, ("", &mut traps), NOW)
            .await
            .unwrap();
        assert_eq!(traps[0].source, source, "{sender} for {device}, trusting {relays:?}");
    }
    let events =
        "SELECT id_group, LEFT(event, 8) FROM tevent WHERE event LIKE '%trusted relay%' ORDER BY id_event";
    assert_eq!(f.db.rows(events).await.unwrap(), [format!("{group}|10.9.9.9"), "0|10.0.1.1".to_owned()]);
}
