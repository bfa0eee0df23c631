//! Tests of what the coverage remembers over time.

use super::*;
use elpis_store::coverage::{DismissGaps, GapQuery};

const DAY: i64 = 86_400;

async fn gaps(world: &World, kind: &str, now: i64) -> Vec<elpis_monitor::coverage::Gap> {
    let query = GapQuery { kind: kind.into(), limit: 100, ..GapQuery::default() };
    world.store.coverage_gaps(&query, now).await.unwrap().rows.into_iter().map(|row| row.gap).collect()
}

async fn migrate_earlier_settings(world: &World) {
    let (.., sql) = elpis_migrations::MAIN.iter().find(|(_, name, _)| *name == "earlier settings").unwrap();
    // The column exists, and MySQL accepts its statement only in translation.
    let statements = Vec::from_iter(sql.lines().filter(|line| !line.starts_with("ALTER TABLE")));
    world.db.execute(&statements.join("\n")).await.unwrap();
}

async fn purge(world: &World, now: i64) {
    let job = Writer::for_job("purge", 1);
    world.store.register(&job).await.unwrap();
    world.store.purge(&job, now).await.unwrap();
}

#[tokio::test]
async fn a_dismissal_ends_with_its_gap_and_a_new_mute_counts_from_its_start() {
    let mut world = World::new().await;
    world.add_critical_module("ping").await;
    world.db.execute("UPDATE tagent SET quiet=1").await.unwrap();
    purge(&world, NOW).await;
    assert_eq!(gaps(&world, "muted", NOW + 6 * DAY).await, []);
    let now = NOW + 7 * DAY;
    let muted = gaps(&world, "muted", now).await;
    assert_eq!(Vec::from_iter(muted.iter().map(|gap| gap.since)), [NOW]);

    let dismiss = DismissGaps { gaps: muted, user: "kim".into(), note: String::new() };
    world.store.run_command(&world.operator, &dismiss, now).await.unwrap();
    purge(&world, now).await;
    purge(&world, now + 2 * DAY).await;
    assert_eq!(gaps(&world, "muted", now + 2 * DAY).await, []);

    world.db.execute("UPDATE tagent SET quiet=0").await.unwrap();
    purge(&world, now + 3 * DAY).await;
    assert!(world.db.rows("SELECT mark FROM tcoverage_mark").await.unwrap().is_empty());
    world.db.execute("UPDATE tagent SET quiet=1").await.unwrap();
    purge(&world, now + 5 * DAY).await;
    assert!(world.db.rows("SELECT id_user FROM tcoverage_dismissal").await.unwrap().is_empty());
    assert_eq!(gaps(&world, "muted", now + 11 * DAY).await, []);
    assert_eq!(gaps(&world, "muted", now + 12 * DAY).await.len(), 1);
}

#[tokio::test]
async fn a_delivery_is_remembered_after_the_log_has_lost_it() {
    let world = World::new().await;
    world.add_rule().await;
    assert_eq!(gaps(&world, "channel_never_delivered", NOW).await.len(), 1);
    // The delivery is to a rotation's member, and older than those that a request reads.
    let sent = format!(
        "INSERT INTO tmessage (id, id_alert_action, kind, reference, state, queued_ms, due_ms, news) VALUES \
         (1, 99, 'fired', 1, 'sent', {NOW_MS}, 0, '{{\"member\": 1}}'), (9000, 1, 'fired', 2, 'failed', {NOW_MS}, 0, '{{}}')"
    );
    world.db.execute(&sent).await.unwrap();
    purge(&world, NOW).await;
    world.db.execute("DELETE FROM tmessage").await.unwrap();
    purge(&world, NOW + 100 * DAY).await;
    assert_eq!(gaps(&world, "channel_never_delivered", NOW + 100 * DAY).await, []);
}

#[tokio::test]
async fn housekeeping_works_on_the_schema_of_the_previous_release() {
    let world = World::new().await;
    world.db.undo_migration("DROP TABLE tcoverage_mark, tcoverage_dismissal").await.unwrap();
    let job = Writer::for_job("events", 1);
    world.store.register(&job).await.unwrap();
    let rewound = world.store.rewind_future_times(&job, elpis_store::DbRole::Worker, &|| NOW).await;
    assert!(rewound.is_ok(), "{rewound:?}");
    purge(&world, NOW).await;
}

#[tokio::test]
async fn an_update_lists_what_was_already_muted() {
    let mut world = World::new().await;
    world.add_critical_module("ping").await;
    let undo = "DROP TABLE tcoverage_mark, tcoverage_dismissal; UPDATE tagent_module SET quiet=1";
    world.db.undo_migration(undo).await.unwrap();
    assert_eq!(gaps(&world, "muted", NOW).await, []);
    let (.., sql) = elpis_migrations::MAIN.iter().find(|(_, name, _)| *name == "coverage").unwrap();
    world.db.execute(sql).await.unwrap();
    let muted = gaps(&world, "muted", NOW).await;
    assert_eq!(Vec::from_iter(muted.iter().map(|gap| (gap.module(), gap.since))), [(Some("ping"), 0)]);
}

#[tokio::test]
async fn an_update_lists_the_checks_whose_settings_have_another_effect() {
    let world = World::new().await;
    let add = async |name: &str, path: &str| {
        let mut check = Check { target: "10.0.0.1".into(), expect: "up".into(), ..Check::default() };
        check.set_parameter("url", "http://10.0.0.1/".into());
        check.set_parameter("json_path", path.into());
        let module = Module::with_defaults(AgentId(0), name, ModuleType::from_name("web_proc").unwrap());
        let check = NewCheck { agent: None, module: Module { check: Some(check), ..module } };
        world.store.add_check(&world.operator, &check, NOW).await.unwrap();
    };
    add("Nodes", "$.n[*].s").await;
    add("Status", "$.status").await;
    let metrics =
        elpis_monitor::check::definition::parse("metrics 10.0.0.1:9100 select 'x > 0'", None, 0).unwrap();
    let check = NewCheck { agent: None, module: Module { name: "Pods".into(), ..metrics } };
    world.store.add_check(&world.operator, &check, NOW).await.unwrap();
    migrate_earlier_settings(&world).await;
    add("Added later", "$.n[*].s").await;
    purge(&world, NOW).await;
    let changed = gaps(&world, "changed_by_update", NOW).await;
    assert_eq!(Vec::from_iter(changed.iter().map(|gap| gap.module())), [Some("Nodes"), Some("Pods")]);
    assert_eq!(world.db.rows("SELECT mark FROM tcoverage_mark").await.unwrap(), ["predates_update"; 2]);
}

#[tokio::test]
async fn a_partial_delivery_is_known_by_its_missed_recipients_which_the_update_records() {
    let world = World::new().await;
    world.add_rule().await;
    let sent = "INSERT INTO tmessage (id_alert_action, kind, reference, state, queued_ms, due_ms, result, news) \
        SELECT id, 'test', 1, 'sent', 1, 1, 'not delivered to a@example.org, b@example.org: 550', '{}' FROM talert_actions";
    world.db.execute(sent).await.unwrap();
    assert_eq!(world.store.partly_delivering_channels().await.unwrap(), [""; 0]);
    migrate_earlier_settings(&world).await;
    assert_eq!(world.db.rows("SELECT rest FROM tmessage").await.unwrap(), ["a@example.org,b@example.org"]);
    assert_eq!(world.store.partly_delivering_channels().await.unwrap().len(), 1);
}
