//! Tests that the database's work for an alert storm is batched, and that open alerts do not slow down polling.

use super::*;
use elpis_store::testdb::{DURABLE_SETTINGS, TestServer};

impl World {
    /// Returns the sum of the server's status counters that match a pattern.
    async fn counter(&self, pattern: &str) -> u64 {
        let rows = self.db.rows(&format!("SHOW GLOBAL STATUS LIKE '{pattern}'")).await.unwrap();
        rows.iter().map(|row| row.rsplit('|').next().unwrap().parse::<u64>().unwrap()).sum()
    }

    /// Commits a batch in which each of these modules, on an agent with the same ID, gets an event, an alert state and a
    /// notification.
    async fn commit_storm(&mut self, ids: std::ops::Range<u32>, kind: NotificationKind, delay_s: u32) {
        let mut batch = self.next_batch();
        for id in ids {
            let (agent, module) = (AgentId(id), ModuleId(id));
            let matches = u32::from(kind == NotificationKind::Fired && delay_s == 0);
            let counters = Counters { matches, fired: 1, last_fired: NOW, since: NOW };
            let state = AlertState { counters, begin: NOW, firings: 1, ..AlertState::default() };
            batch.alerts.states.insert((module, 1), (agent, state));
            let module = Module { id: module, ..Module::with_defaults(agent, "m", ModuleType::GENERIC_DATA) };
            batch.alerts.notifications.push(NewNotification {
                kind,
                delay_s,
                ..trigger_notification(&module)
            });
            batch.events.push(Event {
                agent,
                module: ModuleId(0),
                group: GroupId(0),
                event_type: EventType::GoingUnknown,
                severity: Severity::Critical,
                text: String::new(),
                utimestamp: NOW,
                validated: kind == NotificationKind::Recovered,
                validates_earlier: true,
                data: String::new(),
                status: Status::Unknown,
            });
        }
        self.store.commit(&batch).await.unwrap();
    }

    /// Writes and delivers a storm. Returns the number of statements that this took.
    async fn run_storm(&mut self, ids: std::ops::Range<u32>, kind: NotificationKind) -> u64 {
        let (size, before) = (ids.len(), self.counter("Com_stmt_execute").await);
        self.commit_storm(ids, kind, 0).await;
        assert_eq!(self.attempt_delivery(1, DeliveryState::Sent(NOW_MS)).await.len(), size);
        self.counter("Com_stmt_execute").await - before
    }

    /// Resolves these alerts. Returns the number of rows that the next poll reads.
    async fn count_reads_to_resolve(&mut self, ids: std::ops::Range<u32>) -> u64 {
        self.commit_storm(ids.clone(), NotificationKind::Recovered, 0).await;
        let before = self.counter("Handler_read%").await;
        assert!(self.store.cascade().await.unwrap().is_empty());
        assert_eq!(self.store.due_notifications(&self.worker, NOW_MS, &[]).await.unwrap().len(), ids.len());
        self.counter("Handler_read%").await - before
    }
}

#[tokio::test]
async fn the_work_for_a_storm_does_not_grow_with_its_size() {
    // The counters are global, so the server must not be the one that the other tests share.
    let server = TestServer::mariadb(DURABLE_SETTINGS).unwrap();
    let db = server.database("storm");
    migrate(&db.endpoint()).await.unwrap();
    let mut world = World::on(db).await;
    world.add_rule().await;
    let (oldest, small, large) = (20..36, 1..17, 100..612);
    world.run_storm(oldest.clone(), NotificationKind::Fired).await;
    let statements = world.run_storm(small.clone(), NotificationKind::Fired).await;
    assert_eq!(world.run_storm(large.clone(), NotificationKind::Fired).await, statements);

    // Neither the other open alerts nor the notification log are read to resolve a few alerts.
    let reads = world.count_reads_to_resolve(small.clone()).await;
    assert!(reads < large.len() as u64, "{reads} rows were read");

    let statements = world.run_storm(small, NotificationKind::Recovered).await;
    assert_eq!(world.run_storm(large.clone(), NotificationKind::Recovered).await, statements);

    // The same holds if outdated statistics make the log's unique key seem useless.
    for statement in [
        "ANALYZE TABLE tmessage PERSISTENT FOR ALL",
        "UPDATE mysql.index_stats SET avg_frequency=500 WHERE table_name='tmessage' AND index_name='once'",
        "FLUSH TABLE tmessage",
    ] {
        world.db.rows(statement).await.unwrap();
    }
    let reads = world.count_reads_to_resolve(oldest.clone()).await;
    assert!(reads < large.len() as u64, "{reads} rows were read");
    world.run_storm(oldest, NotificationKind::Recovered).await;
    let open_events = "SELECT COUNT(*) FROM tevent WHERE event_type='going_unknown' AND status=0";
    assert_eq!(world.db.rows(open_events).await.unwrap(), ["0"]);

    // More escalations of resolved problems than one poll returns.
    world.commit_storm(1_000..6_100, NotificationKind::Fired, 60).await;
    assert_eq!(world.store.due_notifications(&world.worker, NOW_MS + 60_000, &[]).await.unwrap(), []);
    let dropped = world.db.rows("SELECT COUNT(*) FROM tmessage WHERE state='dropped'").await.unwrap();
    assert_eq!(dropped, ["5100"]);

    // A flapping module has a long log and a backlog. A poll reads the backlog's index, and only the rows that it returns.
    let flaps = format!(
        "INSERT INTO tmessage (id_agent_module, id_alert_template, id_alert_action, kind, reference, state, queued_ms, due_ms, news) \
         SELECT 9000, 1, 1, 'fired', seq, IF(seq>500, 'queued', 'sent'), {NOW_MS}, {NOW_MS}, '{{}}' FROM seq_1_to_30000"
    );
    world.db.execute(&flaps).await.unwrap();
    let before = world.counter("Handler_read%").await;
    let due = world.store.due_notifications(&world.worker, NOW_MS, &[]).await.unwrap();
    let reads = world.counter("Handler_read%").await - before;
    assert!(due.iter().map(|one| one.reference).eq(501..=5_500));
    assert!(reads < 80_000, "{reads} rows were read");
}
