//! Tests for a rule on a single module: its stored state, mode, forced firing, aggregates and listing.

use super::*;

impl World {
    async fn problems(&self, now: i64) -> Vec<Problem> {
        self.store
            .problems(now, ProblemQuery { limit: 100, ..ProblemQuery::default() })
            .await
            .unwrap()
            .problems
    }

    async fn stored_state(&self, module: &Module) -> AlertState {
        self.store.load_agents(&[module.agent]).await.unwrap().remove(0).alerts.states.remove(0).1
    }
}

#[tokio::test]
async fn alert_detail_is_ignored_after_an_earlier_release_changed_the_state() {
    let mut world = World::new().await;
    let module = world.add_critical_module("ping").await;
    let recipients = vec![Recipient { channel: 4, notified_at: NOW, open: true, is_postponed: true }];
    let state = AlertState {
        counters: Counters { matches: 1, fired: 1, last_fired: NOW, since: NOW },
        begin: NOW,
        firings: 1,
        detail: Some(AlertDetail { streak: 1, began: NOW - 5, recipients, ..AlertDetail::default() }),
        ..AlertState::default()
    };
    let mut batch = world.next_batch();
    batch.alerts.states.insert((module.id, 1), (module.agent, state.clone()));
    world.store.commit(&batch).await.unwrap();
    assert_eq!(world.stored_state(&module).await, state);
    world.db.execute("UPDATE talert_template_modules SET firings=2").await.unwrap();
    assert_eq!(world.stored_state(&module).await.detail, None);
}

#[tokio::test]
async fn an_alert_on_a_normal_module_is_a_problem_that_can_be_acknowledged_and_put_on_standby() {
    let mut world = World::new().await;
    let module = world.add_critical_module("load").await;
    world.add_rule().await;
    let (store, operator) = (world.store.clone(), world.operator.clone());
    let rule = PutRule {
        name: "All".into(),
        values: setting_values(&[("when", "above 90%"), ("priority", "warning")]),
    };
    store.run_command(&operator, &rule, NOW).await.unwrap();
    world.db.execute("UPDATE tmodule_state SET status=0").await.unwrap();
    let acknowledge = Acknowledge { modules: vec![module.id], user: "kim".into(), ..Acknowledge::default() };
    assert!(
        store.run_command(&operator, &acknowledge, NOW).await.is_err()
            && world.problems(NOW).await.is_empty()
    );

    world.fire_alert(&module, 1, 0, 0).await;
    let problem = world.problems(NOW).await.remove(0);
    assert_eq!(
        (problem.status_name(), problem.threshold.as_str(), problem.since),
        ("alert_fired", "above 90", NOW)
    );
    assert_eq!((problem.alerts[0].priority, problem.notifications.len()), ("warning", 1));
    store.run_command(&operator, &acknowledge, NOW).await.unwrap();
    assert_eq!(world.problems(NOW).await[0].attention(), Attention::Acknowledged);

    let set_mode = |mode| SetAlertMode { module: module.id, rule: "all".into(), mode };
    store.run_command(&operator, &set_mode(AlertMode::Standby), NOW).await.unwrap();
    assert_eq!(world.problems(NOW).await[0].suppressed_by, "standby");
    assert!(world.stored_state(&module).await.standby);
    store.run_command(&operator, &set_mode(AlertMode::Disabled), NOW).await.unwrap();
    assert!(world.problems(NOW).await.is_empty());
    let alerts = store.module_alerts(&store.module(module.id).await.unwrap().unwrap()).await.unwrap();
    assert_eq!((alerts.len(), alerts[0].mode), (1, AlertMode::Disabled));
}

#[tokio::test]
async fn a_forced_alert_notifies_every_channel_and_leaves_no_incident_open() {
    let mut world = World::new().await;
    let module = world.add_critical_module("ping").await;
    world.add_rule().await;
    let (store, operator) = (&world.store, &world.operator);
    let change = |list: &[(&str, &str)]| PutRule { name: "All".into(), values: setting_values(list) };
    store.run_command(operator, &change(&[("tell", "Kim after 1 h")]), NOW).await.unwrap();
    let force = ForceAlert { module: module.id, rule: "All".into(), now_ms: NOW_MS };
    assert_eq!(store.run_command(operator, &force, NOW).await.unwrap(), 1);
    let due = store.due_notifications(&world.worker, NOW_MS + 5_000, &[]).await.unwrap();
    let due: Vec<_> =
        due.iter().map(|one| (one.kind, one.payload.forced, one.payload.data.as_str())).collect();
    assert_eq!(due, [(NotificationKind::Fired, true, "N/A"), (NotificationKind::Recovered, true, "N/A")]);

    store.run_command(operator, &change(&[("modules", "other")]), NOW).await.unwrap();
    let error = store.run_command(operator, &force, NOW).await.unwrap_err().to_string();
    assert!(error.contains("does not apply to ping"), "{error}");
}

#[tokio::test]
async fn invalid_stored_condition_is_reported_and_can_be_corrected() {
    let world = World::new().await;
    world.add_rule().await;
    world.db.execute("UPDATE talert_templates SET type='soon'").await.unwrap();
    let query = elpis_store::coverage::GapQuery {
        kind: "rule_matches_nothing".into(),
        limit: 9,
        ..Default::default()
    };
    let invalid = async || world.store.coverage_gaps(&query, NOW).await.unwrap().rows;
    assert!(invalid().await[0].gap.reason().starts_with("The rule All never fires"));
    let rule = PutRule { name: "All".into(), values: setting_values(&[("when", "critical")]) };
    world.store.run_command(&world.operator, &rule, NOW).await.unwrap();
    assert_eq!(invalid().await, []);
}

#[tokio::test]
async fn problems_are_counted_exactly_and_paged() {
    let mut world = World::new().await;
    let first = world.add_critical_module("first").await;
    let sql = format!(
        "INSERT INTO tagent_module (id_agent, name, id_type_module, position) SELECT {}, CONCAT('m', seq), 1, seq FROM seq_1_to_1573",
        first.agent
    );
    world.db.execute(&sql).await.unwrap();
    let states = "INSERT IGNORE INTO tmodule_state (id_agent_module, id_agent, data, status) \
        SELECT id_agent_module, id_agent, '', 2 FROM tagent_module";
    world.db.execute(states).await.unwrap();
    // InnoDB updates the statistics only after a delay. Until then, the plan is that for one module.
    world.db.execute("ANALYZE TABLE tagent_module, tmodule_state").await.unwrap();
    let page = async |offset| {
        world
            .store
            .problems(NOW, ProblemQuery { offset, limit: 1_000, by_attention: true, skip_log: true })
            .await
            .unwrap()
    };
    let (one, two) = (page(0).await, page(1_000).await);
    assert_eq!((one.count(Attention::Unacknowledged), one.problems[0].module.as_str()), (1_574, "first"));
    let ids: std::collections::BTreeSet<_> =
        one.problems.iter().chain(&two.problems).map(|one| one.modules[0]).collect();
    assert_eq!(ids.len(), 1_574);
}

#[tokio::test]
async fn non_reporting_agent_is_one_problem_and_one_notification_log_row() {
    let mut world = World::new().await;
    let mut modules = Vec::new();
    for name in ["a", "b", "c"] {
        modules.push(world.add_critical_module(name).await);
    }
    world.db.execute("UPDATE tmodule_state SET status=3").await.unwrap();
    world.db.execute(&format!("UPDATE tagent SET last_contact={}", NOW - 5_000)).await.unwrap();
    let mut batch = world.next_batch();
    let no_data_notification = |module: &Module| NewNotification {
        payload: AlertPayload { agent_silent: true, ..AlertPayload::default() },
        ..trigger_notification(module)
    };
    batch.alerts.notifications.push(NewNotification { reference: 1, ..trigger_notification(&modules[0]) });
    batch.alerts.notifications.extend(modules.iter().map(no_data_notification));
    world.store.commit(&batch).await.unwrap();

    let ids: Vec<ModuleId> = modules.iter().map(|module| module.id).collect();
    assert_eq!(world.problems(NOW).await.iter().map(|one| &one.modules).collect::<Vec<_>>(), [&ids]);
    assert_eq!(world.store.modules_of_problems(&ids[1..2], NOW).await.unwrap(), ids);
    let log = world
        .store
        .notifications(&NotificationFilter { limit: 2, ..NotificationFilter::default() })
        .await
        .unwrap();
    assert_eq!(log.iter().map(|row| (row.id, row.module_count)).collect::<Vec<_>>(), [(2, 3), (1, 1)]);
}

#[tokio::test]
async fn aggregates_are_time_weighted() {
    let mut world = World::new().await;
    let (load, idle) =
        (world.add_critical_module("load").await.id, world.add_critical_module("idle").await.id);
    let mut batch = world.next_batch();
    let row = |(ago, value)| Row { module: load, utimestamp: NOW - ago, n: 0, value: Value::Number(value) };
    batch.rows.extend([(500, 10.0), (40, 100.0), (20, 50.0)].map(row));
    world.store.commit(&batch).await.unwrap();
    for (function, expected) in
        [(Aggregate::Sum, 150.0), (Aggregate::Min, 10.0), (Aggregate::Max, 100.0), (Aggregate::Avg, 36.0)]
    {
        let values = world.store.aggregates(function, &[load, idle], (NOW - 100, NOW)).await.unwrap();
        assert_eq!(
            (values[0].value, values[1].value),
            (Some(expected), (function == Aggregate::Sum).then_some(0.0)),
            "{function:?}"
        );
    }
}
