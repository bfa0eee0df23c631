//! Tests that old events are archived too, and that queries return the same results afterwards.

use super::*;
use elpis_store::testdb::statements;
use sqlx::Executor;

const SELECT_EVENTS: &str = "SELECT id_event, utimestamp, id_agent, id_agent_module, id_group, status, ack_utimestamp, event_type, \
    severity, event, data, module_status, source FROM tevent ORDER BY 1, 2";
const COUNT_EVENTS: &str = "SELECT COUNT(*) FROM tevent";

/// Creates an agent with modules 1 to 5, 200 days of events and no samples. Modules 1 to 4 were unknown for
/// one day in every eight. Module 5 has been critical for 100 days.
async fn world() -> World {
    let mut world = super::world_on(TestDb::fresh().await.unwrap()).await;
    let main = &world.main;
    for sql in [
        "DELETE FROM tsample_row".to_owned(),
        "INSERT INTO tagent (id_agent, shard, name, alias) VALUES (1, 1, 'web', 'Web é')".to_owned(),
        "INSERT INTO tagent_module (id_agent_module, id_agent, position, name) SELECT seq, 1, seq, CONCAT('m', seq) \
         FROM seq_1_to_5"
            .to_owned(),
        "INSERT INTO tmodule_state (id_agent_module, id_agent, status) SELECT seq, 1, seq=5 FROM seq_1_to_5".to_owned(),
        format!(
            "INSERT INTO tevent (id_agent, id_agent_module, status, utimestamp, event_type, severity, event) VALUES \
             (1, 5, 1, {NOW}-120*{DAY}, 'going_unknown', 5, 'five'), (1, 5, 0, {NOW}-100*{DAY}, 'going_up_critical', 4, 'down'), \
             (1, 5, 0, {NOW}-100*{DAY}+1, 'alert_fired', 4, 'told')"
        ),
        format!(
            "INSERT INTO tevent (id_agent, id_agent_module, id_group, status, utimestamp, ack_utimestamp, event_type, \
             severity, event, data) SELECT 1, m.seq, 2, 1, {NOW} - t.seq * {DAY} + m.seq, 7, \
             ELT(1 + t.seq % 8, 'going_unknown', 'alert_fired', 'alert_recovered', 'alert_ceased', 'going_up_warning', \
             'alert_fired', 'alert_ceased', 'going_down_normal'), t.seq % 5, CONCAT('é ', t.seq, ' of ', m.seq), 'x' \
             FROM seq_200_to_1 t JOIN seq_1_to_4 m ORDER BY t.seq DESC, m.seq"
        ),
    ] {
        main.execute(&sql).await.unwrap();
    }
    world.settings.event_days = 30;
    world.save_settings().await;
    world
}

impl World {
    async fn count_events(&self, db: &TestDb, condition: &str) -> i64 {
        db.rows(&format!("{COUNT_EVENTS} WHERE {condition}")).await.unwrap()[0].parse().unwrap()
    }

    /// Returns the sorted, deduplicated events of both databases.
    async fn all_events(&self) -> Vec<String> {
        let mut all = self.main.rows(SELECT_EVENTS).await.unwrap();
        all.extend(self.archive.rows(SELECT_EVENTS).await.unwrap());
        all.sort();
        all.dedup();
        all
    }
}

/// Returns the results of every kind of event query, in windows before, across and after the archive
/// boundary.
async fn read_all_events(db: &TestDb) -> Vec<String> {
    let store = db.store().await.unwrap();
    let mut found = Vec::new();
    for module in [1, 4, 5, 9].map(module) {
        for (from, to) in [(250, 0), (120, 90), (45, 20), (29, 0), (3, 0), (101, 99)] {
            let span = (NOW - from * DAY, NOW - to * DAY);
            let history = store
                .sample_reader()
                .module_history(&module, Window::new(span, NOW, 50).unwrap())
                .await
                .unwrap();
            let (module_events, is_unavailable) =
                store.sample_reader().module_events(module.id, span, 100).await.unwrap();
            let (few, _) = store.sample_reader().module_events(module.id, span, 7).await.unwrap();
            assert!(!history.history_unavailable && !is_unavailable);
            found.push(format!("{} {from}-{to}: {:?} {module_events:?} {few:?}", module.id, history.unknown));
        }
    }
    let filter = EventFilter { limit: 90, ..EventFilter::default() };
    let of_agent = EventFilter { agent: Some(AgentId(1)), ..filter.clone() };
    let searched = EventFilter { search: "0 of".into(), severity: "warning".into(), ..filter.clone() };
    let of_kind = EventFilter { kind: "states".into(), limit: 50, ..filter.clone() };
    let in_range = EventFilter { from: Some(NOW - 35 * DAY), to: Some(NOW - 20 * DAY), ..filter.clone() };
    for mut filter in [filter, of_agent, searched, of_kind, in_range] {
        let total = store.event_count(&filter).await.unwrap().unwrap();
        for max in [1, total.saturating_sub(1), total, total + 1] {
            assert_eq!(store.event_count_up_to(&filter, Some(max)).await.unwrap(), Some(total.min(max)));
        }
        let offset = u32::try_from(total).unwrap().saturating_sub(5);
        let last_page = store.event_list(&EventFilter { offset, ..filter.clone() }).await.unwrap().rows;
        assert_eq!(last_page.len() as u64, total.min(5), "{filter:?}");
        found.push(format!("{total}: {:?}", last_page.iter().map(|row| row.id).collect::<Vec<_>>()));
        // Read all pages.
        for _ in 0..30 {
            let EventList { mut rows, history_unavailable: is_unavailable, .. } =
                store.event_list(&filter).await.unwrap();
            assert!(!is_unavailable);
            rows.iter_mut().for_each(|row| row.archived = false);
            filter.before = rows.last().map(|row| row.id);
            found.push(format!("{rows:?}"));
            if rows.is_empty() {
                break;
            }
        }
        assert_eq!(found.last().map(String::as_str), Some("[]"));
    }
    found
}

#[tokio::test]
async fn events_in_two_databases_read_like_a_single_database() {
    let single_db = world().await.into_single_database().await;
    let world = world().await;
    let expected = read_all_events(&single_db).await;
    let assert_unchanged = async |when: &str| {
        for (actual, expected) in read_all_events(&world.main).await.iter().zip(&expected) {
            assert_eq!(actual, expected, "{when}");
        }
    };
    assert_unchanged("before archiving").await;
    let is_old = format!("utimestamp<{}", NOW - 30 * DAY);
    let count = world.count_events(&world.main, &is_old).await;
    let moved = world.run(NOW).await.unwrap();
    assert_eq!((moved.events_copied, moved.events_deleted, moved.has_more), (count as u64, 0, false));
    assert_eq!(world.count_events(&world.archive, "1").await, count);
    assert_unchanged("while the events are in both databases").await;
    assert!(world.run(NOW + DAY / 2).await.unwrap().is_idle);

    let moved = world.run(NOW + DAY + 60).await.unwrap();
    // The last state change of each module stays in the main database, and so do the events of the ongoing
    // problem.
    assert_eq!((moved.events_deleted, world.count_events(&world.main, &is_old).await), (count as u64 - 6, 6));
    assert_unchanged("after archiving").await;
    let store = world.main.store().await.unwrap();
    let retention = "REPLACE INTO tconfig (token, value) VALUES ('event_purge', '4000')";
    world.archive.execute(retention).await.unwrap();
    assert_eq!(store.event_retention_days().await.unwrap(), 4000);
    let list = store.event_list(&EventFilter { limit: 90, ..EventFilter::default() }).await.unwrap();
    assert!(
        !list.queried_history && list.rows.iter().all(|row| !row.archived),
        "the newest events should come from the main database"
    );
    let all = store.event_list(&EventFilter { limit: 900, ..EventFilter::default() }).await.unwrap();
    assert_eq!(
        (all.queried_history, all.rows.iter().filter(|row| row.archived).count()),
        (true, count as usize - 6)
    );
    let progress = world.progress().await;
    assert_eq!((progress.events.moved, progress.events.copied), (NOW - 30 * DAY, NOW - 29 * DAY + 60));

    // After archiving stops and the hold is released, the purge applies the normal retention to events that
    // are in both databases.
    let world = World { settings: HistorySettings { event_days: 0, ..world.settings.clone() }, ..world };
    world.save_settings().await;
    let purge = Writer::for_job("purge", 1);
    assert_eq!(store.event_retention_days().await.unwrap(), 7);
    world.store.register(&purge).await.unwrap();
    world.store.run_command(&purge, &ReleaseRetentionHold, NOW).await.unwrap();
    world.store.purge(&purge, NOW - 22 * DAY + 60).await.unwrap();
    assert_eq!(world.count_events(&world.main, &format!("utimestamp<{}", NOW - 29 * DAY)).await, 0);
    for (actual, expected) in read_all_events(&world.main).await.iter().zip(&expected) {
        assert_eq!(actual, expected, "after archiving has stopped");
    }
}

#[tokio::test]
async fn events_in_use_stay_and_their_changes_reach_the_archive() {
    let world = world().await;
    let console = Writer { name: "n1/console".into(), session: 1, incarnation: 3 };
    world.store.register(&console).await.unwrap();
    // Among the oldest events, one is in progress, one has a note, and one changes its status after it has
    // been copied.
    let mark = async |id: u64, state, note: &str| {
        let command = UpdateEvents { ids: vec![id], state, user: "kim".into(), note: note.into() };
        world.store.run_command(&console, &command, NOW).await
    };
    mark(4, Some(EventStatus::InProcess), "").await.unwrap();
    mark(5, None, "remember").await.unwrap();
    world.run(NOW).await.unwrap();
    mark(6, Some(EventStatus::New), "").await.unwrap();
    world.run(NOW + 2 * DAY).await.unwrap();
    let few = "SELECT id_event, status FROM tevent WHERE id_event BETWEEN 4 AND 7 ORDER BY 1";
    assert_eq!(
        world.main.rows(few).await.unwrap(),
        ["4|2", "5|1", "6|0"],
        "the third event should stay, because it changed after it was copied"
    );
    assert_eq!(world.archive.rows(few).await.unwrap(), ["4|2", "5|1", "6|0", "7|1"]);
    let error = mark(7, Some(EventStatus::New), "").await.unwrap_err().to_string();
    assert!(error.contains("archived to the history database"), "{error}");

    mark(4, Some(EventStatus::Validated), "").await.unwrap();
    // The problem of module 5 is resolved.
    world.main.execute("UPDATE tmodule_state SET status=0 WHERE id_agent_module=5").await.unwrap();
    world.run(NOW + 4 * DAY).await.unwrap();
    world.run(NOW + 6 * DAY).await.unwrap();
    assert_eq!(
        world.main.rows(few).await.unwrap(),
        ["5|1"],
        "an event with a note should stay in the main database"
    );
    assert_eq!(world.archive.rows(few).await.unwrap(), ["4|1", "5|1", "6|0", "7|1"]);
    let module_5_sql = "SELECT event FROM tevent WHERE id_agent_module=5";
    assert_eq!(
        world.main.rows(module_5_sql).await.unwrap(),
        ["down"],
        "the module's last state change should stay in the main database"
    );

    // A deleted module has no state to preserve.
    world.main.execute("DELETE FROM tmodule_state WHERE id_agent_module=5").await.unwrap();
    world.run(NOW + 8 * DAY).await.unwrap();
    assert_eq!(world.main.rows(module_5_sql).await.unwrap().len(), 0);
}

#[tokio::test]
async fn reused_event_ids_after_a_restore_lose_no_event() {
    let world = world().await;
    world.run(NOW).await.unwrap();
    world.run(NOW + 2 * DAY).await.unwrap();
    let at = NOW - 35 * DAY;
    let reuse_id_sql = format!(
        "INSERT INTO tevent (id_event, utimestamp, event_type, event) VALUES (4, {at}, 'system', 'another one')"
    );
    world.main.execute(&reuse_id_sql).await.unwrap();
    let before = world.all_events().await;
    world.run(NOW + 4 * DAY).await.unwrap();
    world.run(NOW + 6 * DAY).await.unwrap();
    assert_eq!(
        (world.all_events().await, world.count_events(&world.archive, "id_event=4").await),
        (before, 2)
    );
}

#[tokio::test]
async fn event_archiving_interrupted_at_any_step_loses_and_duplicates_nothing() {
    let mut world = world().await;
    world.settings.batch_size = 150;
    world.save_settings().await;
    let before = sorted(world.main.rows(SELECT_EVENTS).await.unwrap());
    let is_old = format!("utimestamp<{}", NOW - 30 * DAY);
    let count = world.count_events(&world.main, &is_old).await;
    let mut interruptions = 0;
    for now in [NOW, NOW + 2 * DAY, NOW + 4 * DAY] {
        let mut steps = 1;
        while poll_at_most(steps, world.run(now)).await.is_none_or(|done| done.is_err()) {
            (steps, interruptions) = (steps + 1, interruptions + 1);
            if steps % 5 == 0 {
                assert_eq!(world.all_events().await, before, "after {steps} steps");
            }
            assert!(
                now > NOW || world.count_events(&world.main, &is_old).await == count,
                "no events may be deleted on the first day"
            );
        }
    }
    assert!(interruptions > 50, "{interruptions}");
    world.run(NOW + 6 * DAY).await.unwrap();
    assert_eq!(world.all_events().await, before);
    assert_eq!(
        world.count_events(&world.archive, &is_old).await,
        count,
        "each event should be archived exactly once"
    );
    let moved = format!("utimestamp<{}", NOW - 26 * DAY);
    assert_eq!(
        world.count_events(&world.main, &moved).await,
        6,
        "all eligible events should have left the main database"
    );
}

#[tokio::test]
async fn each_database_applies_its_own_retention_and_unarchived_events_are_kept() {
    let world = world().await;
    let before = world.count_events(&world.main, "1").await;
    let purge = Writer::for_job("purge", 1);
    world.store.register(&purge).await.unwrap();
    world.store.purge(&purge, NOW).await.unwrap();
    assert_eq!(
        world.count_events(&world.main, "1").await,
        before,
        "the purge must not delete events before they are archived"
    );
    // Simulate a cluster restored from a backup, which archives nothing until an operator re-enables
    // archiving.
    let is_recent = format!("utimestamp>={}", NOW - 30 * DAY);
    let count = world.count_events(&world.main, &is_recent).await;
    let paused = self::world().await.main;
    // Without modules, no event belongs to an open problem.
    let restore = "DELETE FROM tmodule_state; DELETE FROM tagent_module; UPDATE tconfig SET value='0' WHERE token='history_db_enabled'";
    paused.execute(restore).await.unwrap();
    let store = paused.store().await.unwrap();
    store.register(&purge).await.unwrap();
    store.purge(&purge, NOW).await.unwrap();
    assert_eq!((world.count_events(&paused, "1").await, count > 100), (count, true));

    world.archive.execute("UPDATE tconfig SET value=150 WHERE token='event_purge'").await.unwrap();
    world.run(NOW).await.unwrap();
    let too_old = format!("utimestamp<{}", NOW - 150 * DAY);
    assert_eq!(
        (world.count_events(&world.main, &too_old).await, world.count_events(&world.archive, &too_old).await),
        (0, 0)
    );
    let later = NOW + 40 * DAY;
    world.run(later).await.unwrap();
    let too_old = format!("utimestamp<{}", later - 150 * DAY);
    assert_eq!(
        (world.count_events(&world.main, &too_old).await, world.count_events(&world.archive, &too_old).await),
        (0, 0)
    );
    assert!(world.count_events(&world.archive, "1").await > 400);

    world.archive.execute("UPDATE tconfig SET value=31 WHERE token='event_purge'").await.unwrap();
    let error = world.run(later + 2 * DAY).await.unwrap_err().to_string();
    assert!(
        error.contains("would lose archived data: event_keep: ") && error.contains("more than 31"),
        "{error}"
    );
}

#[tokio::test]
async fn older_history_database_is_migrated_for_events_with_its_existing_privileges() {
    let mut world = world().await;
    let (name, user) = (world.settings.name.clone(), format!("e{}", world.settings.name));
    let samples = format!("INSERT INTO tagent_data VALUES (7, {NOW}, 0, 1.5)");
    for sql in [
        // Revert to the schema that the first version created.
        "DROP TABLE tevent",
        "DELETE FROM tconfig WHERE token='event_purge'",
        "DELETE FROM _sqlx_migrations WHERE version>1",
        &samples,
        &format!("CREATE USER {user}@localhost IDENTIFIED BY 'right'"),
        &format!(
            "GRANT SELECT, INSERT, UPDATE, DELETE, CREATE, ALTER, DROP ON `{name}`.* TO {user}@localhost"
        ),
    ] {
        world.archive.execute(sql).await.unwrap();
    }
    (world.settings.user, world.settings.password) = (user, Secret::new("right"));
    world.save_settings().await;
    let error = world.run(NOW).await.unwrap_err().to_string();
    assert!(error.contains("`elpis history test` shows the missing privileges"), "{error}");
    assert_eq!(create_history_schema(&world.settings).await.unwrap(), world.settings.id);
    assert_eq!(world.count(&world.archive, "1").await, 1);
    // An interrupted migration is restarted.
    world.archive.execute("UPDATE _sqlx_migrations SET success=0 WHERE version=2").await.unwrap();
    create_history_schema(&world.settings).await.unwrap();
    assert!(world.run(NOW).await.unwrap().events_copied > 600);
    world.run(NOW + 2 * DAY).await.unwrap();
    assert_eq!(world.count_events(&world.main, &format!("utimestamp<{}", NOW - 30 * DAY)).await, 6);
}

#[tokio::test(flavor = "multi_thread")]
async fn unreachable_server_leaves_recent_events_readable_and_flags_old_ones_as_missing() {
    let mut server = tokio::task::spawn_blocking(DedicatedServer::create).await.unwrap();
    let mut world = world().await;
    world.archive = TestDb::existing("old", server.dir.path().join("s"), "root");
    world.settings = HistorySettings { event_days: 30, ..history_settings_for(&world.archive) };
    world.settings.id = create_history_schema(&world.settings).await.unwrap();
    world.save_settings().await;
    let before = world.all_events().await;
    world.run(NOW).await.unwrap();
    world.run(NOW + 2 * DAY).await.unwrap();
    assert_eq!(world.all_events().await, before);
    server.kill();
    let error = world.run(NOW + 4 * DAY).await.unwrap_err().to_string();
    assert!(error.contains("cannot be reached"), "{error}");

    let store = world.main.store().await.unwrap();
    let start = Instant::now();
    let recent = Window::new((NOW - 20 * DAY, NOW), NOW, 50).unwrap();
    assert!(
        !store.sample_reader().module_history(&module(3), recent).await.unwrap().history_unavailable,
        "a recent window should not need the history database"
    );
    let list =
        async |limit| store.event_list(&EventFilter { limit, ..EventFilter::default() }).await.unwrap();
    assert!(!list(50).await.history_unavailable);
    let long = Window::new((NOW - 60 * DAY, NOW), NOW, 50).unwrap();
    let history = store.sample_reader().module_history(&module(3), long).await.unwrap();
    assert!(history.history_unavailable && !history.unknown.is_empty());
    assert!(store.sample_reader().module_events(ModuleId(3), (NOW - 60 * DAY, NOW), 100).await.unwrap().1);
    let all = list(900).await;
    assert!(all.history_unavailable && all.rows.len() > 100);
    assert!(start.elapsed() < Duration::from_secs(8), "{:?}", start.elapsed());
}

#[tokio::test]
async fn event_list_does_not_wait_for_a_hung_history_database() {
    let world = world().await;
    world.run(NOW).await.unwrap();
    world.run(NOW + 2 * DAY).await.unwrap();
    let store = world.main.store().await.unwrap();
    let all = EventFilter { limit: 900, ..EventFilter::default() };
    let search = EventFilter { search: "of".into(), ..all.clone() };
    assert!(!store.event_list(&search).await.unwrap().history_unavailable);
    let _lock = world.archive.lock_table("tevent").await.unwrap();
    for (filter, max_ms) in [(&search, 2900), (&all, 2900), (&all, 500)] {
        let start = Instant::now();
        let list = store.event_list(filter).await.unwrap();
        assert!(list.history_unavailable && list.rows.len() > 100);
        assert!(start.elapsed() < Duration::from_millis(max_ms), "{:?}", start.elapsed());
    }
}

/// The next batch of events is found through the timestamp index, regardless of the size of the table.
#[tokio::test]
async fn event_batch_query_does_not_scan_the_table() {
    let world = world().await;
    world
        .main
        .execute(&format!(
            "INSERT INTO tevent (id_agent, utimestamp, event_type, event) SELECT 1, {NOW}-seq*60, 'system', 'x' FROM seq_1_to_60000"
        ))
        .await
        .unwrap();
    world.main.execute("ANALYZE TABLE tevent").await.unwrap();
    let batch_sql = statements().into_iter().find(|sql| sql.contains("FORCE INDEX (utimestamp)")).unwrap();
    let values = [0, NOW, 0, 0, 2000].map(|value: i64| value.to_string());
    let sql = values.iter().fold(batch_sql, |sql, value| sql.replacen('?', value, 1));
    let mut conn = world.main.connection().await.unwrap();
    conn.execute(sqlx::AssertSqlSafe("FLUSH STATUS")).await.unwrap();
    conn.fetch_all(sqlx::AssertSqlSafe(sql)).await.unwrap();
    let counters = "SHOW SESSION STATUS \
        WHERE variable_name IN ('Handler_read_next', 'Handler_read_rnd_next', 'Handler_read_prev')";
    let counters: Vec<(String, String)> = sqlx::query_as(counters).fetch_all(&mut conn).await.unwrap();
    assert_eq!(counters.len(), 3);
    let rows_read: u64 = counters.iter().map(|(_, value)| value.parse::<u64>().unwrap()).sum();
    assert!(rows_read < 10_000, "the query read {rows_read} rows");
}
