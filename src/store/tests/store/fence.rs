//! Tests for fencing and batch commits against a real MariaDB.

use elpis_monitor::{AgentId, ModuleId, ModuleState, StatusCounts, Value};
use elpis_store::testdb::TestDb;
use elpis_store::*;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

fn writer(session: u64, incarnation: u64) -> Writer {
    Writer { name: "n1/data-server".to_owned(), session, incarnation }
}

fn batch(writer: Writer, key: u8) -> Batch {
    let module = ModuleId(u32::from(key));
    let state =
        ModuleState { data: format!("{key}.00000"), utimestamp: 1000, timestamp: 990, ..Default::default() };
    let mut last_samples = LastSamples::default();
    last_samples.set(ServerKind::Data, 0, state.utimestamp, state.timestamp);
    let mut states = States::default();
    states.set_base(module, 5.0, 990);
    states.save(AgentId(1), module, state);
    states.record_contact(AgentId(1), ServerKind::Data, 1000, &last_samples);
    Batch {
        reports: vec![[key; 32]],
        rows: vec![Row { module, utimestamp: 990, n: 0, value: Value::Number(f64::from(key)) }],
        states,
        counts: vec![(AgentId(1), StatusCounts { normal: 1, not_init: -1, ..Default::default() })],
        agents: vec![AgentUpdate { agent: AgentId(1), last_contact: 1000, ..Default::default() }],
        ..Batch::new(writer)
    }
}

/// Returns a database that contains the agent and the modules that the test batches refer to.
async fn db_with_agent() -> TestDb {
    let db = TestDb::fresh().await.unwrap();
    db.execute("INSERT INTO tagent (id_agent, name, shard) VALUES (1, 'a', 0)").await.unwrap();
    let modules = "INSERT INTO tagent_module (id_agent_module, id_agent, position, name) SELECT seq, 1, seq, seq FROM seq_1_to_5";
    db.execute(modules).await.unwrap();
    db
}

async fn count(db: &TestDb, table: &str) -> String {
    db.rows(&format!("SELECT COUNT(*) FROM {table}")).await.unwrap().remove(0)
}

#[tokio::test]
async fn stale_sessions_and_incarnations_are_fenced() {
    let db = db_with_agent().await;
    let store = db.store_with(Arc::new(|| Some(2))).await.unwrap();
    assert!(matches!(store.commit(&batch(writer(2, 7), 1)).await, Err(CommitError::Fenced)));
    store.register(&writer(2, 7)).await.unwrap();
    assert_eq!(store.commit(&batch(writer(2, 7), 1)).await.unwrap(), Committed::Done);
    assert!(matches!(store.commit(&batch(writer(1, 7), 2)).await, Err(CommitError::Fenced)));
    assert!(matches!(store.commit(&batch(writer(2, 6), 2)).await, Err(CommitError::Fenced)));
    // A restarted process registers. The old process is fenced out and cannot register again.
    store.register(&writer(2, 8)).await.unwrap();
    assert!(matches!(store.commit(&batch(writer(2, 7), 2)).await, Err(CommitError::Fenced)));
    assert!(matches!(store.register(&writer(2, 7)).await, Err(StoreError::Superseded(_))));
    // A takeover raises the session.
    store.raise(&[("n1/data-server".to_owned(), 3), ("n9/network-server".to_owned(), 3)]).await.unwrap();
    assert!(matches!(store.commit(&batch(writer(2, 8), 2)).await, Err(CommitError::Fenced)));
    assert!(matches!(store.register(&writer(2, 8)).await, Err(StoreError::Superseded(_))));
    assert_eq!(count(&db, "treport_done").await, "1");
}

#[tokio::test]
async fn the_key_of_a_report_without_a_contact_is_not_stored_as_expired() {
    let db = db_with_agent().await;
    let store = db.store_with(Arc::new(|| Some(2))).await.unwrap();
    store.register(&writer(2, 7)).await.unwrap();
    store
        .commit(&Batch { reports: vec![[1; 32]], sealed_at: 1000, ..Batch::new(writer(2, 7)) })
        .await
        .unwrap();
    assert_eq!(db.rows("SELECT utimestamp FROM treport_done").await.unwrap(), ["1000"]);
}

#[tokio::test]
async fn commit_requires_a_lease() {
    let db = db_with_agent().await;
    let session = Arc::new(AtomicU64::new(1));
    let lease_session = Arc::clone(&session);
    let lease_check: LeaseCheck =
        Arc::new(move || Some(lease_session.load(Ordering::SeqCst)).filter(|s| *s != 0));
    let store = db.store_with(lease_check).await.unwrap();
    store.register(&writer(1, 1)).await.unwrap();
    session.store(0, Ordering::SeqCst);
    assert!(matches!(store.commit(&batch(writer(1, 1), 1)).await, Err(CommitError::NoLease)));
    session.store(2, Ordering::SeqCst);
    assert!(matches!(store.commit(&batch(writer(1, 1), 1)).await, Err(CommitError::Fenced)));
    for table in ["treport_done", "tagent_data", "tmodule_state", "tagent_contact", "tagent_count"] {
        assert_eq!(count(&db, table).await, "0", "{table}");
    }
}

#[tokio::test]
async fn no_sample_key_is_stored_twice() {
    let db = db_with_agent().await;
    let store = db.store().await.unwrap();
    store.register(&writer(1, 1)).await.unwrap();
    let module = ModuleId(1);
    let row = |(utimestamp, n, value)| Row { module, utimestamp, n, value: Value::Number(value) };
    let first = Batch {
        rows: [(1, 0, 1.0), (1, 0, 2.0), (2, 0, 1.0), (3, 0, 1.0), (4, u16::MAX, 1.0)].map(row).into(),
        stored_keys: [([1; 32], [9; 32])].into(),
        ..batch(writer(1, 1), 1)
    };
    let second = Batch {
        rows: [(4, u16::MAX, 2.0), (5, 0, 1.0), (6, 0, 1.0)].map(row).into(),
        late_rows: [(2, 0, 2.0), (5, 0, 2.0)].map(row).into(),
        redundant_samples: vec![(module, 3, 0), (module, 6, 0)],
        ..batch(writer(1, 1), 2)
    };
    let unkeyed = Batch { rows: vec![row((7, 0, 2.0))], ..Batch::new(writer(1, 1)) };
    for batch in [&first, &second, &unkeyed, &unkeyed] {
        assert_eq!(store.commit(batch).await.unwrap(), Committed::Done);
    }
    assert_eq!(store.commit(&first).await.unwrap(), Committed::AlreadyDone);
    let stored = db.rows("SELECT utimestamp, data FROM tagent_data ORDER BY 1").await.unwrap();
    assert_eq!(stored, ["1|2", "2|2", "4|2", "5|2", "7|2"]);

    // There are too many rows for one read.
    db.execute("INSERT INTO tsample_row SELECT 2, seq, seq % 3, 0 FROM seq_1_to_5100").await.unwrap();
    let long = ModuleId(2);
    let next = store.next_ordinals(&[(module, 2), (module, 3), (long, 1), (long, 5000)]).await.unwrap();
    assert_eq!(next, [((module, 2), 1), ((long, 1), 2), ((long, 5000), 3)].into());
    let series = store.stored_since(&[(module, 3), (long, 3)], false).await.unwrap();
    let extent = |id: ModuleId| (series[&id].rows[0].0.0, series[&id].rows.len(), series[&id].truncated_at);
    assert_eq!([module, long].map(extent), [(2, 4, None), (3, 5001, Some(5002))]);
}

#[tokio::test]
async fn batches_are_deduplicated_by_report_key_and_flush_number() {
    let db = db_with_agent().await;
    let store = db.store().await.unwrap();
    store.register(&writer(1, 1)).await.unwrap();
    let one = batch(writer(1, 1), 1);
    assert_eq!(store.commit(&one).await.unwrap(), Committed::Done);
    assert_eq!(store.commit(&one).await.unwrap(), Committed::AlreadyDone);
    let known = store.recorded_reports(&[[1; 32], [2; 32]]).await.unwrap();
    assert_eq!(known, [[1; 32]].into());
    // A batch with some reports already committed is rejected, because it was computed from stale states.
    let partly_known = Batch { reports: vec![[1; 32], [2; 32]], ..batch(writer(1, 1), 2) };
    assert!(matches!(
        store.commit(&partly_known).await,
        Err(CommitError::NotCommitted(StoreError::PartiallyRecorded))
    ));
    let flush = Batch {
        reports: Vec::new(),
        flush: Some(Flush { number: 4, executions: vec![(ModuleId(3), 960)], now: 1000 }),
        ..batch(writer(1, 1), 3)
    };
    assert_eq!(store.commit(&flush).await.unwrap(), Committed::Done);
    assert_eq!(store.commit(&flush).await.unwrap(), Committed::AlreadyDone);
    assert_eq!(db.rows("SELECT normal_count, notinit_count FROM tagent_count").await.unwrap(), ["2|-2"]);
    assert_eq!(
        db.rows("SELECT id_agent_module, data FROM tagent_data ORDER BY 1").await.unwrap(),
        ["1|1", "3|3"]
    );
    let unkeyed = Batch { reports: Vec::new(), ..batch(writer(1, 1), 5) };
    assert!(matches!(store.commit(&unkeyed).await, Err(CommitError::NotCommitted(StoreError::Invalid(_)))));
}

#[tokio::test]
async fn takeover_waits_for_an_in_flight_transaction_and_then_fences_the_writer() {
    let db = db_with_agent().await;
    let store = db.store().await.unwrap();
    store.register(&writer(1, 1)).await.unwrap();
    // Simulate a client that stalls between its fence check and its COMMIT, with the session settings that
    // the store uses.
    use sqlx::Executor;
    let mut stalled = db.connection().await.unwrap();
    for sql in [
        "SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED",
        "SET SESSION /*M! idle_transaction_timeout=1 */ /*!80000 wait_timeout=1 */",
        "START TRANSACTION",
        "SELECT 1 FROM cluster_fence WHERE writer='n1/data-server' AND session=1 AND incarnation=1 LOCK IN SHARE MODE",
        "INSERT INTO treport_done VALUES (REPEAT('x', 32), 1)",
    ] {
        stalled.execute(sql).await.unwrap();
    }
    let start = Instant::now();
    store.raise(&[("n1/data-server".to_owned(), 2)]).await.unwrap();
    let waited = start.elapsed();
    assert!(waited > Duration::from_millis(300) && waited < Duration::from_secs(4), "{waited:?}");
    assert!(stalled.execute("COMMIT").await.is_err());
    assert_eq!(count(&db, "treport_done").await, "0");
    assert!(matches!(store.commit(&batch(writer(1, 1), 1)).await, Err(CommitError::Fenced)));
}

#[tokio::test]
async fn agent_contact_times_never_decrease_even_when_other_fields_change() {
    let db = db_with_agent().await;
    let store = db.store().await.unwrap();
    store.register(&writer(1, 1)).await.unwrap();
    for (key, last_contact, last_remote_contact, address, expected) in [
        (1, 100, 90, None, "100|90|"),
        (2, 110, 80, Some("10.0.0.1"), "110|90|10.0.0.1"),
        (3, 105, 95, None, "110|95|10.0.0.1"),
        (4, 105, 85, None, "110|95|10.0.0.1"),
    ] {
        let (agent, address) = (AgentId(1), address.map(str::to_owned));
        let update = AgentUpdate { agent, last_contact, last_remote_contact, address, ..Default::default() };
        store.commit(&Batch { agents: vec![update], ..batch(writer(1, 1), key) }).await.unwrap();
        let rows = db.rows("SELECT last_contact, last_remote_contact, address FROM tagent").await;
        assert_eq!(rows.unwrap(), [expected]);
    }
}
