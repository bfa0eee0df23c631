//! Tests for creating and loading agents, and for the SQL view, which must match the loaded state.

use elpis_monitor::*;
use elpis_store::testdb::TestDb;
use elpis_store::*;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

fn writer() -> Writer {
    Writer { name: "n1/network-server".to_owned(), session: 1, incarnation: 1 }
}

fn agent(name: &str) -> Agent {
    Agent {
        name: name.into(),
        alias: name.into(),
        group: GroupId(10),
        interval_s: 300,
        last_contact: 5000,
        ..Agent::default()
    }
}

fn ping(name: &str) -> Module {
    let icmp = ModuleType::from_name("remote_icmp_proc").unwrap();
    let check = Check { target: "127.0.0.1".into(), ..Check::default() };
    Module { check: Some(check), interval_s: 10, ..Module::with_defaults(AgentId(0), name, icmp) }
}

fn full(name: &str) -> Module {
    let base = Module::with_defaults(AgentId(0), name, ModuleType::from_name("generic_data_inc").unwrap());
    Module {
        description: "d \u{1F600}".into(),
        extended_info: "x=1".into(),
        interval_s: 60,
        cron: "* 1-3 * * *".into(),
        min: -5,
        max: 7,
        post_process: 0.001,
        warning: Threshold {
            min: 1.5,
            max: 2.5,
            text: String::from("w").into(),
            inverse: true,
            percentage: false,
        },
        critical: Threshold {
            min: 3.5,
            max: 4.5,
            text: String::from("c").into(),
            inverse: false,
            percentage: true,
        },
        warning_time: 3,
        flip_flop: FlipFlop {
            limit: 1,
            each: true,
            normal: 2,
            warning: 3,
            critical: 4,
            keep_counters: true,
            timeout_s: 5,
            interval_s: 6,
        },
        history_data: false,
        quiet: true,
        ignore_unknown: true,
        disabled_events: vec!["going_unknown".into()],
        unit: "°C".into(),
        custom_id: "c1".into(),
        module_group: 3,
        critical_instructions: "ci".into(),
        warning_instructions: "wi".into(),
        unknown_instructions: "ui".into(),
        ..base
    }
}

#[tokio::test]
async fn what_is_created_is_loaded_and_creating_again_changes_nothing() {
    let db = TestDb::fresh().await.unwrap();
    let store = db.store().await.unwrap();
    store.register(&writer()).await.unwrap();
    let a = Agent { mode: AgentMode::AutoDisable, timezone_offset_h: -3, os: 9, ..agent("Büro-1") };
    let made = store.create_agent(&writer(), &a, &[full("one"), full("two"), ping("ping")]).await.unwrap();
    assert_eq!(made.agent, Agent { id: made.agent.id, ..a.clone() });
    assert_eq!(made.next_position, 3);
    let names: Vec<_> = made.modules.iter().map(|(m, _)| (m.name.as_str(), m.position)).collect();
    assert_eq!(names, [("one", 0), ("two", 1), ("ping", 2)]);
    let (one, state) = &made.modules[0];
    assert_eq!(*one, Module { id: one.id, agent: made.agent.id, ..full("one") });
    assert_eq!(*state, ModuleState::new(one));
    let again = store.create_agent(&writer(), &agent("Büro-1"), &[full("two"), full("three")]).await.unwrap();
    assert_eq!((again.agent.id, again.modules.len(), again.next_position), (made.agent.id, 4, 4));
    let more = store
        .create_modules(&writer(), made.agent.id, &[ping("p2"), full("one"), ping("p2")], 6000)
        .await
        .unwrap();
    assert_eq!(more.iter().map(|m| m.position).collect::<Vec<_>>(), [4, 0, 4]);
    // Names are case-sensitive.
    let other = store.create_agent(&writer(), &agent("BÜRO-1"), &[]).await.unwrap();
    assert_ne!(other.agent.id, made.agent.id);

    let shard = a.shard().number();
    let held = store.load_shards(&[shard, 0, 1]).await.unwrap();
    assert_eq!(held.len(), 1);
    let modules =
        held[0].modules.iter().filter_map(|(m, _)| Some((m.name.as_str(), m.check.clone()?.target)));
    let checks: Vec<_> = modules.collect();
    assert_eq!(checks, [("ping", "127.0.0.1".to_owned()), ("p2", "127.0.0.1".to_owned())]);
    assert_eq!(store.load_agents(&[other.agent.id]).await.unwrap()[0].modules, []);
    assert_eq!(
        db.rows("SELECT notinit_count FROM tagent_count ORDER BY id_agent").await.unwrap(),
        ["5", "0"]
    );
    assert_eq!(db.rows("SELECT COUNT(*) FROM tevent WHERE event_type='new_agent'").await.unwrap(), ["2"]);
    assert_eq!(
        db.rows("SELECT utimestamp, interval_s FROM trun_schedule").await.unwrap(),
        ["5000|10", "6000|10"]
    );
    let changes = store.changes_since(0).await.unwrap();
    assert!(changes.agents.contains(&(shard, made.agent.id)));
    let sql = "SELECT COUNT(*) FROM tagent WHERE shard = CONV(LEFT(MD5(name), 3), 16, 10)";
    assert_eq!(db.rows(sql).await.unwrap(), ["2"]);
    let long = store.create_agent(&writer(), &agent(&"x".repeat(256)), &[]).await;
    assert!(matches!(long, Err(CommitError::NotDone(StoreError::Invalid(_)))));
}

/// Returns a store, and a function that returns the number of commits attempted since its previous call.
async fn counted(db: &TestDb) -> (Store, impl Fn() -> u64) {
    let commits = Arc::new(AtomicU64::new(0));
    let count = commits.clone();
    let gate = Arc::new(move || {
        count.fetch_add(1, Ordering::Relaxed);
        Some(1)
    });
    (db.store_with(gate).await.unwrap(), move || commits.swap(0, Ordering::Relaxed))
}

#[tokio::test]
async fn many_are_made_in_one_transaction_and_what_cannot_be_spoils_no_other() {
    let db = TestDb::fresh().await.unwrap();
    let (store, commits) = counted(&db).await;
    store.register(&writer()).await.unwrap();
    let wanted = |name: &str| New::Agent(Box::new(agent(name)), vec![full("one"), ping("ping")]);
    let many: Vec<New> = (0..300).map(|i| wanted(&format!("agent {i}"))).collect();
    commits();
    for _ in 0..2 {
        let made = store.create(&writer(), &many, 5000).await.unwrap();
        assert_eq!(commits(), 1);
        for (at, made) in made.into_iter().enumerate() {
            let Ok(Made::Agent(made)) = made else { panic!("{made:?}") };
            assert_eq!((made.agent.name.clone(), made.next_position), (format!("agent {at}"), 2));
            let names: Vec<_> = made.modules.iter().map(|(module, _)| module.name.as_str()).collect();
            assert_eq!(names, ["one", "ping"]);
        }
    }
    let count = async |sql: &str| db.rows(sql).await.unwrap().remove(0);
    assert_eq!(count("SELECT COUNT(*), SUM(notinit_count) FROM tagent_count").await, "300|600");
    assert_eq!(count("SELECT COUNT(*) FROM tevent WHERE event_type='new_agent'").await, "300");
    assert_eq!(count("SELECT COUNT(*), COUNT(DISTINCT id) FROM tchange").await, "600|300");

    // Simulate a column that is too short for a name.
    let refuse = "CREATE TRIGGER refuse BEFORE INSERT ON tagent FOR EACH ROW \
        IF NEW.name='poison' THEN SIGNAL SQLSTATE '22001' SET MESSAGE_TEXT='too long'; END IF";
    db.execute(refuse).await.unwrap();
    let mut many: Vec<New> = (0..100).map(|i| wanted(&format!("later {i}"))).collect();
    many[17] = wanted("poison");
    many[40] = wanted(&"x".repeat(256));
    many[41] = New::Modules(AgentId(1_000_000), vec![full("of nobody")]);
    many[42] = New::Modules(AgentId(1), vec![full("three"), full("one")]);
    many[43] = wanted("later 42");
    many[44] = wanted("later 42 ");
    let made = store.create(&writer(), &many, 5000).await.unwrap();
    assert!(commits() < 20);
    let failed: Vec<_> = (0..).zip(&made).filter_map(|(at, made)| Some((at, made.as_ref().err()?))).collect();
    let [(17, refused), (40, StoreError::Invalid(_)), (41, StoreError::NotFound(_))] = &failed[..] else {
        panic!("{failed:?}")
    };
    assert!(refused.is_for_good() && refused.to_string().contains("too long"), "{refused}");
    let Ok(Made::Modules(AgentId(1), modules)) = &made[42] else { panic!("{:?}", made[42]) };
    assert_eq!(modules.iter().map(|module| module.position).collect::<Vec<_>>(), [2, 0]);
    // The 94 unmodified entries, plus one agent listed under two names that the database treats as equal.
    assert_eq!(count("SELECT COUNT(*), SUM(notinit_count) FROM tagent_count").await, "395|791");
    assert_eq!(count("SELECT COUNT(*) FROM tevent WHERE event_type='new_agent'").await, "395");
    assert_eq!(count("SELECT COUNT(*) FROM tagent a JOIN tagent_count USING (id_agent)").await, "395");
}

#[tokio::test]
async fn the_view_and_the_loader_agree_after_stored_unchanged_and_failed_samples() {
    let db = TestDb::fresh().await.unwrap();
    let store = db.store().await.unwrap();
    store.register(&writer()).await.unwrap();
    let made = store.create_agent(&writer(), &agent("a"), &[full("data"), ping("ping")]).await.unwrap();
    let loaded = store.load_agents(&[made.agent.id]).await.unwrap().remove(0);
    let (module, mut state) = loaded.modules[1].clone();
    let mut seen = loaded.seen.clone();
    let settings = store.settings().await.unwrap();
    assert_eq!(settings, Settings::default());
    for (slot, raw) in [(1000, Some("1")), (1010, Some("1")), (1020, None), (1030, None), (1040, Some("0"))] {
        let ctx = Context { now: slot + 2, local_offset_s: 0, mute: false, settings: &settings };
        let outcome = match raw {
            Some(raw) => {
                let reading = Reading { time: slot, raw: raw.into(), given_status: None };
                process(&loaded.agent, &module, &state, &reading, &ctx)
            }
            None => process_error(&loaded.agent, &module, &state, slot, "no answer", &ctx),
        };
        state = outcome.state;
        seen.record(&module, &state);
        let mut batch = Batch::new(writer());
        batch.flush = Some(Flush { number: slot as u64, executions: vec![(module.id, slot)], now: slot + 2 });
        batch.states.heard(made.agent.id, ServerKind::Network, slot + 2, &seen);
        if outcome.state_row_changed {
            batch.states.save(made.agent.id, module.id, state.clone());
        }
        assert_eq!(store.commit(&batch).await.unwrap(), Committed::Done);
        agree(&db, &store, &module, &state).await;
    }
}

/// Asserts that the loader, the page queries and the SQL view all return `state` for the module.
async fn agree(db: &TestDb, store: &Store, module: &Module, state: &ModuleState) {
    let loaded = store.load_agents(&[module.agent]).await.unwrap().remove(0);
    let found = loaded.modules.iter().find(|(one, _)| one.id == module.id).unwrap();
    assert_eq!(&found.1, state, "state returned by the loader");
    assert_eq!(&store.module(module.id).await.unwrap().unwrap().state, state, "state returned to pages");
    let sql = format!(
        "SELECT data, status, utimestamp, COALESCE(UNIX_TIMESTAMP(timestamp), 0), last_execution_try, last_slot, \
         running_by, UNIX_TIMESTAMP(last_try) FROM tagent_status WHERE id_agent_module={}",
        module.id
    );
    let ModuleState { data, utimestamp, timestamp, last_execution_try, last_slot, last_try, .. } = state;
    let status = state.status as u8;
    let expected =
        format!("{data}|{status}|{utimestamp}|{timestamp}|{last_execution_try}|{last_slot}|n1|{last_try}");
    assert_eq!(db.rows(&sql).await.unwrap(), [expected], "state in the SQL view");
}

#[tokio::test]
async fn a_value_in_the_row_of_its_agent_is_found_by_everybody() {
    let db = TestDb::fresh().await.unwrap();
    let store = db.store().await.unwrap();
    store.register(&writer()).await.unwrap();
    let plain = |name| Module::with_defaults(AgentId(0), name, ModuleType::GENERIC_DATA);
    let limited = Module {
        position: 1,
        warning: Threshold { min: 50.0, max: 0.0, ..Threshold::default() },
        ..plain("limited")
    };
    let made = store.create_agent(&writer(), &agent("a"), &[plain("first"), limited]).await.unwrap();
    let loaded = store.load_agents(&[made.agent.id]).await.unwrap().remove(0);
    let (module, mut state) = loaded.modules[1].clone();
    let mut seen = loaded.seen.clone();
    let settings = store.settings().await.unwrap();
    let own = format!("SELECT data FROM tmodule_state WHERE id_agent_module={}", module.id);
    // (time, value, whether all nodes support values in the agent's row, expected value in the module's own
    // row). The first sample after a status change still updates a counter.
    let samples = [
        (1000, "1", true, "1.00000"),
        (1060, "2.5", true, "2.50000"),
        (1060, "3", true, "3.00000"),
        (1120, "-0.00001", true, "3.00000"),
        (1180, "-0.00001", true, "3.00000"),
        (1240, "49.99999", true, "3.00000"),
        (1300, "60", true, "60.00000"),
        (1360, "61", true, "61.00000"),
        (1420, "92233720368547.5", true, "61.00000"),
        (1480, "1e20", true, "100000000000000000000.00000"),
        (1540, "62", true, "100000000000000000000.00000"),
        (1600, "63", false, "63.00000"),
        (1660, "64", true, "63.00000"),
        (1720, "7", true, "7.00000"),
        (1780, "8", true, "8.00000"),
        (1840, "9", true, "8.00000"),
    ];
    for (number, (time, raw, is_known, row)) in (1..).zip(samples) {
        store.set_values_known(is_known);
        let ctx = Context { now: time + 2, local_offset_s: 0, mute: false, settings: &settings };
        let reading = Reading { time, raw: raw.into(), given_status: None };
        let outcome = process(&loaded.agent, &module, &state, &reading, &ctx);
        state = outcome.state;
        seen.record(&module, &state);
        let mut batch = Batch::new(writer());
        batch.flush = Some(Flush { number, executions: vec![], now: time + 2 });
        if outcome.only_value_changed {
            batch.states.save_value(&module, state.clone());
        } else if outcome.state_row_changed {
            batch.states.save(made.agent.id, module.id, state.clone());
        }
        batch.states.heard(made.agent.id, ServerKind::Data, time + 2, &seen);
        assert_eq!(store.commit(&batch).await.unwrap(), Committed::Done);
        agree(&db, &store, &module, &state).await;
        assert_eq!(db.rows(&own).await.unwrap(), [row], "at {time}");
    }
    // A node with an older version rejoins.
    let shards = [loaded.agent.shard().number()];
    assert_eq!(store.unpack_values(&writer(), &shards).await.unwrap(), 1);
    assert_eq!(store.unpack_values(&writer(), &shards).await.unwrap(), 0);
    let own = format!("SELECT data, last_try FROM tmodule_state WHERE id_agent_module={}", module.id);
    assert_eq!(db.rows(&own).await.unwrap(), ["9.00000|1840"]);
    agree(&db, &store, &module, &state).await;
}
