//! No reader lets a value last across a damaged block, before or after it is discarded.

use elpis_monitor::alert::{Aggregate, AggregateValue};
use elpis_monitor::graph::Window;
use elpis_monitor::{AgentId, Module, ModuleId, ModuleType, Value};
use elpis_store::testdb::TestDb;
use elpis_store::{COMPACTION_JOB, DiscardDamagedBlocks, SetCompaction, Store, Writer};
use std::time::Duration;

const HOUR: i64 = 3600;
const DAY: i64 = 86_400;
const ID: ModuleId = ModuleId(1);
/// The start of the damaged day.
const LOST: i64 = 20_000 * DAY;
/// The time of the first sample after it.
const NEXT: i64 = LOST + DAY + 6 * HOUR;
const NOW: i64 = LOST + 3 * DAY;
const MINUTE: Duration = Duration::from_secs(60);

fn module() -> Module {
    Module { id: ID, interval_s: 300, ..Module::with_defaults(AgentId(1), "m", ModuleType::GENERIC_DATA) }
}

/// Stores the samples, which are pairs of a time and a value, and damages the block that starts at `damaged`.
async fn setup(samples: &str, damaged: i64) -> (TestDb, Store, Writer) {
    let db = TestDb::fresh().await.unwrap();
    let (store, job) = (db.store().await.unwrap(), Writer::for_job(COMPACTION_JOB, 1));
    store.acquire_job(&job, "Compacts", "n1").await.unwrap();
    db.execute(&format!("INSERT INTO tsample_row (id_agent_module, n, utimestamp, data) {samples}"))
        .await
        .unwrap();
    while store.compact_samples(&job, NOW, MINUTE).await.unwrap().has_more {}
    let starts = db.rows("SELECT day+first_second FROM tsample_block").await.unwrap();
    assert!(starts.contains(&damaged.to_string()), "{starts:?}");
    db.execute(&format!(
        "UPDATE tsample_block SET number_base=number_base+7 WHERE day+first_second={damaged}"
    ))
    .await
    .unwrap();
    (db, store, job)
}

async fn discard(store: &Store, job: &Writer) {
    assert_eq!(store.verify_blocks(job, NOW, MINUTE, true).await.unwrap(), 1);
    store.run_command(job, &DiscardDamagedBlocks, NOW).await.unwrap();
    assert_eq!(store.verify_blocks(job, NOW, MINUTE, true).await.unwrap(), 0);
}

/// Reads ranges that begin before the lost time, within its block, and after that.
async fn assert_unknown(store: &Store, is_discarded: bool) {
    let (reader, module, to) = (store.sample_reader(), module(), NEXT + HOUR);
    let reasons = (!is_discarded, is_discarded);
    for from in [LOST - HOUR, LOST + HOUR, LOST + DAY + HOUR] {
        let (gap_start, window) = (from.max(LOST), Window::new((from, to), NOW, 50).unwrap());
        let known = if from < LOST { vec![(from, LOST), (NEXT, to)] } else { vec![(NEXT, to)] };
        let history = reader.module_history(&module, window).await.unwrap();
        assert_eq!((history.is_damaged, history.is_discarded), reasons, "{from}");
        assert_eq!(history.unknown, [(gap_start, NEXT)]);
        for graph in [&history.graph, &store.sparklines(&[ID], window).await.unwrap()[&ID]] {
            assert_eq!(Vec::from_iter(graph.points().iter().map(|point| (point.from, point.to))), known);
        }

        let list = reader.samples(&module, (from, to), 100).await.unwrap();
        assert_eq!(((list.is_damaged, list.is_discarded), list.losses), (reasons, vec![gap_start]));
        assert_eq!(list.before, (from < LOST).then_some((LOST - 2 * HOUR, Value::Number(10.0))));

        let samples = store.prediction_window(ID, (from, to)).await.unwrap().unwrap().samples;
        let value_at = |at: i64| samples.iter().rfind(|sample| sample.0 <= at).unwrap().1;
        assert!(value_at(gap_start).is_nan() && value_at(NEXT - 1).is_nan(), "{samples:?}");
        assert_eq!(value_at(NEXT).to_string(), "30");
    }
    for (limit, expected) in [(1, (false, false)), (2, reasons), (9, reasons)] {
        let newest = reader.newest_with_status(&module, (0, to), limit).await.unwrap();
        assert_eq!((newest.is_damaged, newest.is_discarded), expected, "{limit}");
    }
    let later = reader.module_history(&module, Window::new((NEXT + 1, to), NOW, 50).unwrap()).await.unwrap();
    assert_eq!((later.is_damaged, later.is_discarded, later.unknown), (false, false, Vec::new()));
    let newest = reader.newest_with_status(&module, (NEXT + 1, to), 9).await.unwrap();
    assert_eq!((newest.is_damaged, newest.is_discarded), (false, false));
    assert_eq!(store.stored_since(&[(ID, LOST - HOUR)], false).await.unwrap()[&ID].losses, [LOST]);
}

#[tokio::test]
async fn the_lost_time_is_unknown_to_every_reader() {
    let samples = format!(
        "VALUES (1, 0, {LOST}-7200, 10), (1, 0, {LOST}, 99), (1, 0, {LOST}+7200, 98), (1, 0, {NEXT}, 30)"
    );
    let (_db, store, job) = setup(&samples, LOST).await;
    assert_unknown(&store, false).await;
    for from in [LOST - HOUR, LOST + DAY] {
        let error = store.aggregates(Aggregate::Avg, &[ID], (from, NEXT + HOUR)).await.unwrap_err();
        assert!(error.is_damaged_samples(), "{error}");
    }

    discard(&store, &job).await;
    assert_unknown(&store, true).await;
    for (function, period, value) in [
        (Aggregate::Avg, (LOST - HOUR, NEXT + HOUR), Some(20.0)),
        (Aggregate::Min, (LOST + DAY, NEXT + HOUR), Some(30.0)),
        (Aggregate::Max, (LOST + HOUR, LOST + 2 * HOUR), None),
        (Aggregate::Sum, (LOST + HOUR, LOST + 2 * HOUR), None),
    ] {
        let values = store.aggregates(function, &[ID], period).await.unwrap();
        assert_eq!(values, [AggregateValue { value, has_loss: true }], "{function:?}");
    }
}

#[tokio::test]
async fn downsampling_does_not_average_over_the_lost_time() {
    // The day has three blocks. The first ends with a peak, and the third begins within the same hour.
    let samples = format!("SELECT 1, 0, {LOST}+seq, IF(seq=511, 1000, seq MOD 2) FROM seq_0_to_1100");
    for is_discarded in [false, true] {
        let (db, store, job) = setup(&samples, LOST + 512).await;
        db.execute(
            "INSERT INTO tagent (id_agent, name, alias, shard) VALUES (1, 'a', 'a', 0); \
             INSERT INTO tagent_module (id_agent_module, id_agent, position, name, id_type_module) VALUES (1, 1, 0, 'm', 1)",
        )
        .await
        .unwrap();
        if is_discarded {
            discard(&store, &job).await;
        }
        let (now, window) = (NOW + 40 * DAY, Window::new((LOST, LOST + HOUR), NOW, 1).unwrap());
        let before = store.sample_reader().module_history(&module(), window).await.unwrap();
        store.run_command(&job, &SetCompaction { days: 30, step_h: 1 }, now).await.unwrap();
        assert!(store.compact(&job, now, MINUTE).await.unwrap().deleted > 500);
        let after = store.sample_reader().module_history(&module(), window).await.unwrap();
        assert_eq!(after.unknown, [(LOST + 512, LOST + 1024)]);
        assert!((after.graph.buckets[0].mean - before.graph.buckets[0].mean).abs() < 1e-6, "{after:?}");
    }
}
