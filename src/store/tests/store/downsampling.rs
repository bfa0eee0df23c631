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
const TIME_LIMIT: Duration = Duration::from_secs(60);
const SELECT_SAMPLES: &str = "SELECT id_agent_module, utimestamp, n, data FROM tagent_data ORDER BY 1, 2, 3";

/// Creates five modules with samples. Modules 1 and 2 are numeric, with one sample every five minutes and
/// every minute. Module 3 is boolean, 4 is asynchronous and 5 is deleted.
async fn setup(db: TestDb) -> (TestDb, Store, Writer) {
    let store = db.store().await.unwrap();
    db.execute("INSERT INTO tagent (id_agent, name, alias, shard) VALUES (1, 'a', 'a', 0)").await.unwrap();
    db.execute(
        "INSERT INTO tagent_module (id_agent_module, id_agent, position, name, id_type_module, delete_pending) VALUES \
         (1, 1, 0, 'n', 1, 0), (2, 1, 1, 'm', 4, 0), (3, 1, 2, 'b', 2, 0), (4, 1, 3, 'x', 22, 0), (5, 1, 4, 'd', 1, 1)",
    )
    .await
    .unwrap();
    for (module, interval_s, days) in [(1, 300, 60), (2, 60, 35), (3, 600, 40), (4, 600, 40), (5, 600, 40)] {
        let count = days * DAY / interval_s;
        db.execute(&format!(
            "INSERT INTO tsample_row SELECT {module}, {NOW} - seq * {interval_s}, 0, \
             IF(seq % 97 = 0, 1000, (seq * 7919) % 101 / 3 - 5) FROM seq_1_to_{count}"
        ))
        .await
        .unwrap();
    }
    let job = Writer::for_job(COMPACTION_JOB, 1);
    store.acquire_job(&job, "Thins out", "n1").await.unwrap();
    store.compact_samples(&job, NOW, TIME_LIMIT).await.unwrap();
    assert_eq!(store.compaction().await.unwrap().skip_reason(), Some(CompactionSkipReason::Disabled));
    store.run_command(&job, &SetCompaction { days: 30, step_h: 1 }, NOW).await.unwrap();
    (db, store, job)
}

async fn count(db: &TestDb, condition: &str) -> i64 {
    db.rows(&format!("SELECT COUNT(*) FROM tagent_data WHERE {condition}")).await.unwrap()[0].parse().unwrap()
}

/// Returns the start time, min, avg and max of each graph bucket. Buckets are `hours` long.
async fn graph(store: &Store, id: u32, days: (i64, i64), hours: i64) -> Vec<(i64, f64, f64, f64)> {
    let base = Module::with_defaults(AgentId(1), "m", ModuleType::GENERIC_DATA);
    let module = Module { id: ModuleId(id), interval_s: 300, ..base };
    let span = (NOW - days.0 * DAY, NOW - days.1 * DAY);
    let buckets = u32::try_from((span.1 - span.0) / HOUR / hours).unwrap();
    let history = store
        .sample_reader()
        .module_history(&module, Window::new(span, NOW, buckets).unwrap())
        .await
        .unwrap();
    history.graph.buckets.iter().map(|bucket| (bucket.from, bucket.min, bucket.mean, bucket.max)).collect()
}

/// Returns whether a module's percentile over a range, given in days ago, is marked as an estimate.
async fn is_estimate(store: &Store, id: u32, module_type: &str, days: (i64, i64)) -> bool {
    let base = Module::with_defaults(AgentId(1), "m", ModuleType::from_name(module_type).unwrap());
    let window = Window::new((NOW - days.0 * DAY, NOW - days.1 * DAY), NOW, 100).unwrap();
    store
        .sample_reader()
        .module_history(&Module { id: ModuleId(id), ..base }, window)
        .await
        .unwrap()
        .is_downsampled
}

#[tokio::test]
async fn downsampling_preserves_long_range_graphs() {
    let (db, store, job) = setup(TestDb::fresh().await.unwrap()).await;
    let others = "id_agent_module>2 OR utimestamp>=";
    let untouched = count(&db, &format!("{others}{}", NOW - 30 * DAY)).await;
    let queries = [(1, (60, 0), 24), (1, (59, 29), 1), (2, (35, 25), 6)];
    let mut before = Vec::new();
    for (id, days, hours) in queries {
        before.push(graph(&store, id, days, hours).await);
    }
    let all = count(&db, "id_agent_module=1").await;
    assert!(!is_estimate(&store, 1, "generic_data", (36, 35)).await);
    let start = Instant::now();
    let result = store.compact(&job, NOW, TIME_LIMIT).await.unwrap();
    for (id, module_type, days, expected) in [
        (1, "generic_data", (36, 35), true),
        (1, "generic_data", (31, 0), true),
        (1, "generic_data", (30, 0), false),
        (3, "generic_proc", (36, 35), false),
    ] {
        assert_eq!(is_estimate(&store, id, module_type, days).await, expected, "module {id}, {days:?}");
    }
    println!("{result:?} in {:?}", start.elapsed());
    assert!(
        result.deleted > 14_000
            && result.inserted < result.deleted / 3
            && !result.has_more
            && result.skip_reason.is_none(),
        "{result:?}"
    );
    assert!(count(&db, "id_agent_module=1").await < all * 7 / 10);
    assert_eq!(
        count(&db, &format!("{others}{}", NOW - 30 * DAY)).await,
        untouched,
        "recent samples and other modules should be unchanged"
    );
    for ((id, days, hours), before) in queries.into_iter().zip(before) {
        let after = graph(&store, id, days, hours).await;
        assert_eq!(before.len(), after.len());
        for (expected, actual) in before.iter().zip(&after) {
            assert_eq!((expected.0, expected.1, expected.3), (actual.0, actual.1, actual.3), "module {id}");
            assert!((expected.2 - actual.2).abs() < 1e-6, "module {id}: {expected:?} {actual:?}");
        }
    }
    let rows = db.rows(SELECT_SAMPLES).await.unwrap();
    assert!(store.compact(&job, NOW + DAY - HOUR, TIME_LIMIT).await.unwrap().is_idle);
    assert_eq!(db.rows(SELECT_SAMPLES).await.unwrap(), rows, "nothing should be due yet");
    // A day later, the run handles one day of each module. Downsampled rows are not read again.
    let next = store.compact(&job, NOW + DAY, TIME_LIMIT).await.unwrap();
    assert!((1000..=288 + 1440).contains(&next.deleted), "{next:?}");
}

#[tokio::test]
async fn interrupted_downsampling_resumes_without_repeating_work() {
    let (reference, store, job) = setup(TestDb::row_layout().await.unwrap()).await;
    store.compact(&job, NOW, TIME_LIMIT).await.unwrap();
    let (db, store, _) = setup(TestDb::fresh().await.unwrap()).await;
    let mut killed = 0;
    for epoch in 1.. {
        // Dropping the future leaves an unfinished transaction, just as a killed worker does.
        let job = Writer::for_job(COMPACTION_JOB, epoch);
        store.acquire_job(&job, "Thins out", "n1").await.unwrap();
        let limit = Duration::from_millis(epoch * epoch * 7);
        match tokio::time::timeout(limit, store.compact(&job, NOW, TIME_LIMIT)).await {
            Ok(result) => {
                assert!(!result.unwrap().has_more);
                break;
            }
            Err(_) => killed += 1,
        }
    }
    assert!(killed > 0, "the run was never interrupted");
    assert_eq!(db.rows(SELECT_SAMPLES).await.unwrap(), reference.rows(SELECT_SAMPLES).await.unwrap());
    let stale = store.compact(&Writer::for_job(COMPACTION_JOB, 0), NOW + 9 * DAY, TIME_LIMIT).await;
    assert!(matches!(stale, Err(CommitError::Fenced)), "{stale:?}");
}

#[tokio::test]
async fn downsampling_follows_its_settings_and_is_off_while_archiving() {
    let (db, store, job) = setup(TestDb::fresh().await.unwrap()).await;
    let rows = db.rows(SELECT_SAMPLES).await.unwrap();
    let off_reason = async || store.compact(&job, NOW, TIME_LIMIT).await.unwrap().skip_reason;
    db.execute("INSERT INTO tconfig (token, value) VALUES ('history_db_enabled', '1')").await.unwrap();
    assert_eq!(off_reason().await, Some(CompactionSkipReason::Archiving));
    db.execute("UPDATE tconfig SET value='0' WHERE token='history_db_enabled'").await.unwrap();

    let console = Writer { name: "n1/console".into(), session: 1, incarnation: 1 };
    store.register(&console).await.unwrap();
    for (days, expected) in
        [(400, CompactionSkipReason::RetentionTooShort), (0, CompactionSkipReason::Disabled)]
    {
        store.run_command(&console, &SetCompaction { days, step_h: 2 }, NOW).await.unwrap();
        assert_eq!(off_reason().await, Some(expected));
    }
    for (days, step_h) in [(36_501, 1), (30, 0), (30, 25)] {
        let rejected = store.run_command(&console, &SetCompaction { days, step_h }, NOW).await;
        assert!(matches!(rejected, Err(CommitError::NotCommitted(StoreError::Invalid(_)))), "{rejected:?}");
    }
    // A database created by an earlier version does not have these settings.
    db.execute("DELETE FROM tconfig WHERE token IN ('days_compact', 'step_compact')").await.unwrap();
    assert_eq!(off_reason().await, Some(CompactionSkipReason::Disabled));
    assert_eq!(db.rows(SELECT_SAMPLES).await.unwrap(), rows);
}
