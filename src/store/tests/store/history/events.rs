//! Tests that old events are archived too, and that queries return the same results afterwards.

use super::*;
use elpis_store::testdb::statements;
use sqlx::Executor;

const EVENTS: &str = "SELECT id_event, utimestamp, id_agent, id_agent_module, id_group, status, ack_utimestamp, event_type, \
    severity, event, data, module_status, source FROM tevent ORDER BY 1, 2";
const COUNT: &str = "SELECT COUNT(*) FROM tevent";

/// Creates an agent with modules 1 to 5, 200 days of events and no samples. Modules 1 to 4 were unknown for
/// one day in every eight. Module 5 has been critical for 100 days.
async fn world() -> World {
    let mut world = super::world().await;
    let main = &world.main;
    for sql in [
        "DELETE FROM tagent_data".to_owned(),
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
    world.set().await;
    world
}

impl World {
    async fn events(&self, db: &TestDb, what: &str) -> i64 {
        db.rows(&format!("{COUNT} WHERE {what}")).await.unwrap()[0].parse().unwrap()
    }

    /// Returns the sorted, deduplicated events of both databases.
    async fn all_events(&self) -> Vec<String> {
        let mut all = self.main.rows(EVENTS).await.unwrap();
        all.extend(self.old.rows(EVENTS).await.unwrap());
        all.sort();
        all.dedup();
        all
    }
}

/// Returns the results of every kind of event query, in windows before, across and after the archive
/// boundary.
async fn read(db: &TestDb) -> Vec<String> {
    let store = db.store().await.unwrap();
    let mut found = Vec::new();
    for module in [1, 4, 5, 9].map(module) {
        for (from, to) in [(250, 0), (120, 90), (45, 20), (29, 0), (3, 0), (101, 99)] {
            let span = (NOW - from * DAY, NOW - to * DAY);
            let past = store.past().past(&module, Window::new(span, NOW, 50).unwrap()).await.unwrap();
            let (happened, away) = store.past().happened(module.id, span, 100).await.unwrap();
            let (few, _) = store.past().happened(module.id, span, 7).await.unwrap();
            assert!(!past.away && !away);
            found.push(format!("{} {from}-{to}: {:?} {happened:?} {few:?}", module.id, past.unknown));
        }
    }
    let filter = EventFilter { limit: 90, ..EventFilter::default() };
    let of_agent = EventFilter { agent: Some(AgentId(1)), ..filter.clone() };
    let searched = EventFilter { search: "0 of".into(), severity: "warning".into(), ..filter.clone() };
    let of_kind = EventFilter { kind: "states".into(), limit: 50, ..filter.clone() };
    for mut filter in [filter, of_agent, searched, of_kind] {
        // Read all pages.
        for _ in 0..30 {
            let EventList { mut rows, away, .. } = store.event_list(&filter).await.unwrap();
            assert!(!away);
            rows.iter_mut().for_each(|row| row.moved = false);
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
async fn events_of_both_databases_are_read_as_those_of_one() {
    let world = world().await;
    let one = TestDb::fresh().await.unwrap();
    let from = world.main.rows("SELECT DATABASE()").await.unwrap().remove(0);
    for table in ["tagent", "tagent_module", "tmodule_state", "tevent"] {
        one.execute(&format!("INSERT INTO {table} SELECT * FROM {from}.{table}")).await.unwrap();
    }
    let whole = read(&one).await;
    let same = async |when: &str| {
        for (seen, whole) in read(&world.main).await.iter().zip(&whole) {
            assert_eq!(seen, whole, "{when}");
        }
    };
    same("before archiving").await;
    let old = format!("utimestamp<{}", NOW - 30 * DAY);
    let count = world.events(&world.main, &old).await;
    let moved = world.run(NOW).await.unwrap();
    assert_eq!((moved.events_copied, moved.events_deleted, moved.more), (count as u64, 0, false));
    assert_eq!(world.events(&world.old, "1").await, count);
    same("while the events are in both databases").await;
    assert!(world.run(NOW + DAY / 2).await.unwrap().waits);

    let moved = world.run(NOW + DAY + 60).await.unwrap();
    // The last state change of each module stays in the main database, and so do the events of the ongoing
    // problem.
    assert_eq!((moved.events_deleted, world.events(&world.main, &old).await), (count as u64 - 6, 6));
    same("after archiving").await;
    let store = world.main.store().await.unwrap();
    let list = store.event_list(&EventFilter { limit: 90, ..EventFilter::default() }).await.unwrap();
    assert!(
        !list.went_back && list.rows.iter().all(|row| !row.moved),
        "the newest events should come from the main database"
    );
    let all = store.event_list(&EventFilter { limit: 900, ..EventFilter::default() }).await.unwrap();
    assert_eq!((all.went_back, all.rows.iter().filter(|row| row.moved).count()), (true, count as usize - 6));
    let progress = world.progress().await;
    assert_eq!((progress.events.moved, progress.events.copied), (NOW - 30 * DAY, NOW - 29 * DAY + 60));

    // After archiving stops and the hold is released, the purge applies the normal retention to events that
    // are in both databases.
    let world = World { settings: History { event_days: 0, ..world.settings.clone() }, ..world };
    world.set().await;
    let purge = Writer::of_job("purge", 1);
    world.store.register(&purge).await.unwrap();
    world.store.ordered(&purge, &ReleaseRetentionHold, NOW).await.unwrap();
    world.store.purge(&purge, NOW - 22 * DAY + 60).await.unwrap();
    assert_eq!(world.events(&world.main, &format!("utimestamp<{}", NOW - 29 * DAY)).await, 0);
    for (seen, whole) in read(&world.main).await.iter().zip(&whole) {
        assert_eq!(seen, whole, "after archiving has stopped");
    }
}

#[tokio::test]
async fn what_people_work_on_stays_and_follows_its_copy() {
    let world = world().await;
    let console = Writer { name: "n1/console".into(), session: 1, incarnation: 3 };
    world.store.register(&console).await.unwrap();
    // Among the oldest events, one is in progress, one has a note, and one changes its status after it has
    // been copied.
    let mark = async |id: u64, state, note: &str| {
        let order = MarkEvents { ids: vec![id], state, user: "kim".into(), note: note.into() };
        world.store.ordered(&console, &order, NOW).await
    };
    mark(4, Some(EventState::InProcess), "").await.unwrap();
    mark(5, None, "remember").await.unwrap();
    world.run(NOW).await.unwrap();
    mark(6, Some(EventState::New), "").await.unwrap();
    world.run(NOW + 2 * DAY).await.unwrap();
    let few = "SELECT id_event, status FROM tevent WHERE id_event BETWEEN 4 AND 7 ORDER BY 1";
    assert_eq!(
        world.main.rows(few).await.unwrap(),
        ["4|2", "5|1", "6|0"],
        "the third event should stay, because it changed after it was copied"
    );
    assert_eq!(world.old.rows(few).await.unwrap(), ["4|2", "5|1", "6|0", "7|1"]);
    let why = mark(7, Some(EventState::New), "").await.unwrap_err().to_string();
    assert!(why.contains("have moved to the history database"), "{why}");

    mark(4, Some(EventState::Validated), "").await.unwrap();
    // The problem of module 5 is resolved.
    world.main.execute("UPDATE tmodule_state SET status=0 WHERE id_agent_module=5").await.unwrap();
    world.run(NOW + 4 * DAY).await.unwrap();
    world.run(NOW + 6 * DAY).await.unwrap();
    assert_eq!(
        world.main.rows(few).await.unwrap(),
        ["5|1"],
        "an event with a note should stay in the main database"
    );
    assert_eq!(world.old.rows(few).await.unwrap(), ["4|1", "5|1", "6|0", "7|1"]);
    let five = "SELECT event FROM tevent WHERE id_agent_module=5";
    assert_eq!(
        world.main.rows(five).await.unwrap(),
        ["down"],
        "the module's last state change should stay in the main database"
    );

    // A deleted module has no state to preserve.
    world.main.execute("DELETE FROM tmodule_state WHERE id_agent_module=5").await.unwrap();
    world.run(NOW + 8 * DAY).await.unwrap();
    assert_eq!(world.main.rows(five).await.unwrap().len(), 0);
}

#[tokio::test]
async fn a_restored_cluster_gives_numbers_again_and_loses_no_event() {
    let world = world().await;
    world.run(NOW).await.unwrap();
    world.run(NOW + 2 * DAY).await.unwrap();
    let at = NOW - 35 * DAY;
    let again = format!(
        "INSERT INTO tevent (id_event, utimestamp, event_type, event) VALUES (4, {at}, 'system', 'another one')"
    );
    world.main.execute(&again).await.unwrap();
    let before = world.all_events().await;
    world.run(NOW + 4 * DAY).await.unwrap();
    world.run(NOW + 6 * DAY).await.unwrap();
    assert_eq!((world.all_events().await, world.events(&world.old, "id_event=4").await), (before, 2));
}

#[tokio::test]
async fn ended_at_any_step_events_go_on_and_none_is_lost_or_doubled() {
    let mut world = world().await;
    world.settings.step = 150;
    world.set().await;
    let before = sorted(world.main.rows(EVENTS).await.unwrap());
    let old = format!("utimestamp<{}", NOW - 30 * DAY);
    let count = world.events(&world.main, &old).await;
    let mut ended = 0;
    for now in [NOW, NOW + 2 * DAY, NOW + 4 * DAY] {
        let mut steps = 1;
        while at_most(steps, world.run(now)).await.is_none_or(|done| done.is_err()) {
            (steps, ended) = (steps + 1, ended + 1);
            if steps % 5 == 0 {
                assert_eq!(world.all_events().await, before, "after {steps} steps");
            }
            assert!(
                now > NOW || world.events(&world.main, &old).await == count,
                "no events may be deleted on the first day"
            );
        }
    }
    assert!(ended > 50, "{ended}");
    world.run(NOW + 6 * DAY).await.unwrap();
    assert_eq!(world.all_events().await, before);
    assert_eq!(world.events(&world.old, &old).await, count, "each event should be archived exactly once");
    let moved = format!("utimestamp<{}", NOW - 26 * DAY);
    assert_eq!(
        world.events(&world.main, &moved).await,
        6,
        "all eligible events should have left the main database"
    );
}

#[tokio::test]
async fn both_sides_delete_by_their_own_days_and_none_that_has_not_moved() {
    let world = world().await;
    let before = world.events(&world.main, "1").await;
    let purge = Writer::of_job("purge", 1);
    world.store.register(&purge).await.unwrap();
    world.store.purge(&purge, NOW).await.unwrap();
    assert_eq!(
        world.events(&world.main, "1").await,
        before,
        "the purge must not delete events before they are archived"
    );
    // Simulate a cluster restored from a backup, which archives nothing until an operator re-enables
    // archiving.
    let young = format!("utimestamp>={}", NOW - 30 * DAY);
    let count = world.events(&world.main, &young).await;
    let paused = TestDb::fresh().await.unwrap();
    let from = world.main.rows("SELECT DATABASE()").await.unwrap().remove(0);
    for sql in [
        format!("INSERT INTO tevent SELECT * FROM {from}.tevent"),
        format!(
            "REPLACE INTO tconfig (token, value) SELECT token, value FROM {from}.tconfig WHERE token LIKE 'history%'"
        ),
        "UPDATE tconfig SET value='0' WHERE token='history_db_enabled'".to_owned(),
    ] {
        paused.execute(&sql).await.unwrap();
    }
    let store = paused.store().await.unwrap();
    store.register(&purge).await.unwrap();
    store.purge(&purge, NOW).await.unwrap();
    assert_eq!((world.events(&paused, "1").await, count > 100), (count, true));

    world.old.execute("UPDATE tconfig SET value=150 WHERE token='event_purge'").await.unwrap();
    world.run(NOW).await.unwrap();
    let too_old = format!("utimestamp<{}", NOW - 150 * DAY);
    assert_eq!((world.events(&world.main, &too_old).await, world.events(&world.old, &too_old).await), (0, 0));
    let later = NOW + 40 * DAY;
    world.run(later).await.unwrap();
    let too_old = format!("utimestamp<{}", later - 150 * DAY);
    assert_eq!((world.events(&world.main, &too_old).await, world.events(&world.old, &too_old).await), (0, 0));
    assert!(world.events(&world.old, "1").await > 400);

    world.old.execute("UPDATE tconfig SET value=31 WHERE token='event_purge'").await.unwrap();
    let why = world.run(later + 2 * DAY).await.unwrap_err().to_string();
    assert!(
        why.contains("would lose what moves there: event_keep: ") && why.contains("more than 31"),
        "{why}"
    );
}

#[tokio::test]
async fn a_history_database_of_before_learns_of_events_with_the_rights_it_has() {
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
        world.old.execute(sql).await.unwrap();
    }
    (world.settings.user, world.settings.password) = (user, Secret::new("right"));
    world.set().await;
    let why = world.run(NOW).await.unwrap_err().to_string();
    assert!(why.contains("`elpis history test` says what it lacks"), "{why}");
    assert_eq!(make_history(&world.settings).await.unwrap(), world.settings.id);
    assert_eq!(world.count(&world.old, "1").await, 1);
    // An interrupted migration is restarted.
    world.old.execute("UPDATE _sqlx_migrations SET success=0 WHERE version=2").await.unwrap();
    make_history(&world.settings).await.unwrap();
    assert!(world.run(NOW).await.unwrap().events_copied > 600);
    world.run(NOW + 2 * DAY).await.unwrap();
    assert_eq!(world.events(&world.main, &format!("utimestamp<{}", NOW - 30 * DAY)).await, 6);
}

#[tokio::test(flavor = "multi_thread")]
async fn without_the_server_recent_events_are_there_and_old_ones_are_said_to_be_missing() {
    let mut server = tokio::task::spawn_blocking(Stopped::make).await.unwrap();
    let mut world = world().await;
    world.old = TestDb::of("old", server.folder.path().join("s"), "root");
    world.settings = History { event_days: 30, ..address(&world.old) };
    world.settings.id = make_history(&world.settings).await.unwrap();
    world.set().await;
    let before = world.all_events().await;
    world.run(NOW).await.unwrap();
    world.run(NOW + 2 * DAY).await.unwrap();
    assert_eq!(world.all_events().await, before);
    server.kill();
    let why = world.run(NOW + 4 * DAY).await.unwrap_err().to_string();
    assert!(why.contains("cannot be reached"), "{why}");

    let store = world.main.store().await.unwrap();
    let asked = Instant::now();
    let recent = Window::new((NOW - 20 * DAY, NOW), NOW, 50).unwrap();
    assert!(
        !store.past().past(&module(3), recent).await.unwrap().away,
        "a recent window should not need the history database"
    );
    let list =
        async |limit| store.event_list(&EventFilter { limit, ..EventFilter::default() }).await.unwrap();
    assert!(!list(50).await.away);
    let long = Window::new((NOW - 60 * DAY, NOW), NOW, 50).unwrap();
    let past = store.past().past(&module(3), long).await.unwrap();
    assert!(past.away && !past.unknown.is_empty());
    assert!(store.past().happened(ModuleId(3), (NOW - 60 * DAY, NOW), 100).await.unwrap().1);
    let all = list(900).await;
    assert!(all.away && all.rows.len() > 100);
    assert!(asked.elapsed() < Duration::from_secs(8), "{:?}", asked.elapsed());
}

#[tokio::test]
async fn a_list_of_events_does_not_wait_for_a_history_database_that_hangs() {
    let world = world().await;
    world.run(NOW).await.unwrap();
    world.run(NOW + 2 * DAY).await.unwrap();
    let store = world.main.store().await.unwrap();
    let all = EventFilter { limit: 900, ..EventFilter::default() };
    let search = EventFilter { search: "of".into(), ..all.clone() };
    assert!(!store.event_list(&search).await.unwrap().away);
    let _held = world.old.locked("tevent").await.unwrap();
    for (filter, most) in [(&search, 2900), (&all, 2900), (&all, 500)] {
        let asked = Instant::now();
        let list = store.event_list(filter).await.unwrap();
        assert!(list.away && list.rows.len() > 100);
        assert!(asked.elapsed() < Duration::from_millis(most), "{:?}", asked.elapsed());
    }
}

/// The next batch of events is found through the timestamp index, regardless of the size of the table.
#[tokio::test]
async fn a_block_of_events_costs_what_it_holds() {
    let world = world().await;
    world
        .main
        .execute(&format!(
            "INSERT INTO tevent (id_agent, utimestamp, event_type, event) SELECT 1, {NOW}-seq*60, 'system', 'x' FROM seq_1_to_60000"
        ))
        .await
        .unwrap();
    world.main.execute("ANALYZE TABLE tevent").await.unwrap();
    let (_, old) =
        statements().into_iter().find(|(_, sql)| sql.contains("FORCE INDEX (utimestamp)")).unwrap();
    let values = [0, NOW, 0, 0, 2000].map(|value: i64| value.to_string());
    let sql = values.iter().fold(old, |sql, value| sql.replacen('?', value, 1));
    let mut conn = world.main.connection().await.unwrap();
    conn.execute(sqlx::AssertSqlSafe("FLUSH STATUS")).await.unwrap();
    conn.fetch_all(sqlx::AssertSqlSafe(sql)).await.unwrap();
    let read = "SELECT CAST(SUM(variable_value) AS SIGNED) FROM information_schema.session_status \
        WHERE variable_name IN ('HANDLER_READ_NEXT', 'HANDLER_READ_RND_NEXT', 'HANDLER_READ_PREV')";
    let read: i64 = sqlx::query_scalar(read).fetch_one(&mut conn).await.unwrap();
    assert!(read < 10_000, "the query read {read} rows");
}
