//! Tests for in-place downsampling of old numeric samples. Graphs must stay correct, and no work is done
//! twice, wherever a run is interrupted.

use elpis_monitor::graph::Window;
use elpis_monitor::{AgentId, Module, ModuleId, ModuleType};
use elpis_store::testdb::TestDb;
use elpis_store::*;
use std::time::{Duration, Instant};

const DAY: i64 = 86_400;
const HOUR: i64 = 3600;
/// 18 November 2026, on the hour.
const NOW: i64 = 1_795_000_000 / HOUR * HOUR;
const LONG: Duration = Duration::from_secs(60);
const ROWS: &str = "SELECT id_agent_module, utimestamp, n, data FROM tagent_data ORDER BY 1, 2, 3";

/// Creates five modules with samples. Modules 1 and 2 are numeric, with one sample every five minutes and
/// every minute. Module 3 is boolean, 4 is asynchronous and 5 is deleted.
async fn world() -> (TestDb, Store, Writer) {
    let db = TestDb::fresh().await.unwrap();
    let store = db.store().await.unwrap();
    db.execute("INSERT INTO tagent (id_agent, name, alias, shard) VALUES (1, 'a', 'a', 0)").await.unwrap();
    db.execute(
        "INSERT INTO tagent_module (id_agent_module, id_agent, position, name, id_type_module, delete_pending) VALUES \
         (1, 1, 0, 'n', 1, 0), (2, 1, 1, 'm', 4, 0), (3, 1, 2, 'b', 2, 0), (4, 1, 3, 'x', 22, 0), (5, 1, 4, 'd', 1, 1)",
    )
    .await
    .unwrap();
    for (module, every, days) in [(1, 300, 60), (2, 60, 35), (3, 600, 40), (4, 600, 40), (5, 600, 40)] {
        let count = days * DAY / every;
        db.execute(&format!(
            "INSERT INTO tagent_data SELECT {module}, {NOW} - seq * {every}, 0, \
             IF(seq % 97 = 0, 1000, (seq * 7919) % 101 / 3 - 5) FROM seq_1_to_{count}"
        ))
        .await
        .unwrap();
    }
    let job = Writer::of_job(COMPACTION, 1);
    store.take_job(&job, "Thins out", "n1").await.unwrap();
    (db, store, job)
}

async fn count(db: &TestDb, what: &str) -> i64 {
    db.rows(&format!("SELECT COUNT(*) FROM tagent_data WHERE {what}")).await.unwrap()[0].parse().unwrap()
}

/// Returns the start time, min, avg and max of each graph bucket. Buckets are `hours` long.
async fn graph(store: &Store, id: u32, days: (i64, i64), hours: i64) -> Vec<(i64, f64, f64, f64)> {
    let base = Module::with_defaults(AgentId(1), "m", ModuleType::GENERIC_DATA);
    let module = Module { id: ModuleId(id), interval_s: 300, ..base };
    let span = (NOW - days.0 * DAY, NOW - days.1 * DAY);
    let parts = u32::try_from((span.1 - span.0) / HOUR / hours).unwrap();
    let past = store.past().past(&module, Window::new(span, NOW, parts).unwrap()).await.unwrap();
    past.graph.parts.iter().map(|part| (part.from, part.min, part.mean, part.max)).collect()
}

#[tokio::test]
async fn a_graph_of_months_shows_the_same_after_the_compaction() {
    let (db, store, job) = world().await;
    let others = "id_agent_module>2 OR utimestamp>=";
    let kept = count(&db, &format!("{others}{}", NOW - 30 * DAY)).await;
    let asked = [(1, (60, 0), 24), (1, (59, 29), 1), (2, (35, 25), 6)];
    let mut before = Vec::new();
    for (id, days, hours) in asked {
        before.push(graph(&store, id, days, hours).await);
    }
    let all = count(&db, "id_agent_module=1").await;
    let began = Instant::now();
    let done = store.compact(&job, NOW, LONG).await.unwrap();
    println!("{done:?} in {:?}", began.elapsed());
    assert!(done.gone > 14_000 && done.new < done.gone / 3 && !done.more && done.off.is_none(), "{done:?}");
    assert!(count(&db, "id_agent_module=1").await < all * 7 / 10);
    assert_eq!(
        count(&db, &format!("{others}{}", NOW - 30 * DAY)).await,
        kept,
        "recent samples and other modules should be unchanged"
    );
    for ((id, days, hours), before) in asked.into_iter().zip(before) {
        let after = graph(&store, id, days, hours).await;
        assert_eq!(before.len(), after.len());
        for (one, other) in before.iter().zip(&after) {
            assert_eq!((one.0, one.1, one.3), (other.0, other.1, other.3), "module {id}");
            assert!((one.2 - other.2).abs() < 1e-6, "module {id}: {one:?} {other:?}");
        }
    }
    let rows = db.rows(ROWS).await.unwrap();
    assert!(store.compact(&job, NOW + DAY - HOUR, LONG).await.unwrap().waits);
    assert_eq!(db.rows(ROWS).await.unwrap(), rows, "nothing should be due yet");
    // A day later, the run handles one day of each module. Downsampled rows are not read again.
    let next = store.compact(&job, NOW + DAY, LONG).await.unwrap();
    assert!((1000..=288 + 1440).contains(&next.gone), "{next:?}");
}

#[tokio::test]
async fn work_that_was_killed_goes_on_and_is_done_once() {
    let (whole, store, job) = world().await;
    store.compact(&job, NOW, LONG).await.unwrap();
    let (db, store, _) = world().await;
    let mut killed = 0;
    for epoch in 1.. {
        // Dropping the future leaves an unfinished transaction, just as a killed worker does.
        let job = Writer::of_job(COMPACTION, epoch);
        store.take_job(&job, "Thins out", "n1").await.unwrap();
        let limit = Duration::from_millis(20 + epoch * 7);
        match tokio::time::timeout(limit, store.compact(&job, NOW, LONG)).await {
            Ok(done) => {
                assert!(!done.unwrap().more);
                break;
            }
            Err(_) => killed += 1,
        }
    }
    assert!(killed > 0, "the run was never interrupted");
    assert_eq!(db.rows(ROWS).await.unwrap(), whole.rows(ROWS).await.unwrap());
    let stale = store.compact(&Writer::of_job(COMPACTION, 0), NOW + 9 * DAY, LONG).await;
    assert!(matches!(stale, Err(CommitError::Fenced)), "{stale:?}");
}

#[tokio::test]
async fn an_operator_decides_and_the_history_database_comes_first() {
    let (db, store, job) = world().await;
    let rows = db.rows(ROWS).await.unwrap();
    let chosen = store.compaction().await.unwrap();
    assert_eq!((chosen.days, chosen.step_h, chosen.off()), (30, 1, None), "defaults of a new database");
    let off = async || store.compact(&job, NOW, LONG).await.unwrap().off;
    db.execute("INSERT INTO tconfig (token, value) VALUES ('history_db_enabled', '1')").await.unwrap();
    assert_eq!(off().await, Some(CompactionOff::MoveAway));
    db.execute("UPDATE tconfig SET value='0' WHERE token='history_db_enabled'").await.unwrap();

    let console = Writer { name: "n1/console".into(), session: 1, incarnation: 1 };
    store.register(&console).await.unwrap();
    for (days, expected) in [(45, CompactionOff::DeletedBefore), (0, CompactionOff::Chosen)] {
        store.ordered(&console, &SetCompaction { days, step_h: 2 }, NOW).await.unwrap();
        assert_eq!(off().await, Some(expected));
    }
    for (days, step_h) in [(36_501, 1), (30, 0), (30, 25)] {
        let refused = store.ordered(&console, &SetCompaction { days, step_h }, NOW).await;
        assert!(matches!(refused, Err(CommitError::NotDone(StoreError::Invalid(_)))), "{refused:?}");
    }
    // A database created by an earlier version does not have these settings.
    db.execute("DELETE FROM tconfig WHERE token IN ('days_compact', 'step_compact')").await.unwrap();
    assert_eq!(off().await, Some(CompactionOff::Chosen));
    assert_eq!(db.rows(ROWS).await.unwrap(), rows);
}
