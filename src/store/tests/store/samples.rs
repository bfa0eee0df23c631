//! Tests for reading a module's history from stored samples.

use elpis_monitor::alert::Aggregate;
use elpis_monitor::graph::{Point, Window};
use elpis_monitor::*;
use elpis_store::testdb::TestDb;
use elpis_store::{COMPACTION_JOB, Store, Writer};
use std::time::{Duration, Instant};

const DAY: i64 = 86_400;
/// 2026-11-25T00:00:00Z.
const NOW: i64 = 1_795_564_800;

fn module(id: u32, kind: &str) -> Module {
    let base = Module::with_defaults(AgentId(1), "m", ModuleType::from_name(kind).unwrap());
    Module { id: ModuleId(id), interval_s: 300, ..base }
}

async fn compact(db: &TestDb, store: &Store) {
    let job = Writer::for_job(COMPACTION_JOB, 1);
    store.acquire_job(&job, "Compacts samples", "n1").await.unwrap();
    while store.compact_samples(&job, NOW, Duration::from_secs(30)).await.unwrap().has_more {}
    assert_eq!(db.rows("SELECT COUNT(*) FROM tsample_row").await.unwrap(), ["0"]);
}

/// Prints the query times that are recorded in `docs/measurements.md`.
#[tokio::test]
async fn streams_a_year_of_samples() {
    let db = TestDb::durable().await.unwrap();
    // One sample every five minutes, with values that cycle from 0 to 99.
    let rows = "INSERT INTO tsample_row SELECT 1";
    db.execute(&format!("{rows}, {NOW}-300*seq, 0, seq MOD 100 FROM seq_1_to_{}", 365 * 288)).await.unwrap();
    let (store, module) = (db.store().await.unwrap(), module(1, "generic_data"));
    compact(&db, &store).await;
    for (days, name) in [(30, "30 days"), (365, "a year")] {
        let window = Window::new((NOW - days * DAY, NOW), NOW, 150).unwrap();
        let mut times = Vec::new();
        for _ in 0..9 {
            let start = Instant::now();
            let history = store.sample_reader().module_history(&module, window).await.unwrap();
            times.push(start.elapsed());
            let Point { min, max, .. } = history.graph.buckets[70];
            assert_eq!(
                (history.graph.buckets.len(), history.truncated, history.unknown.len()),
                (150, false, 0)
            );
            assert_eq!((min, max, history.graph.p95), (0.0, 99.0, Some(94.0)));
            let mean = history.graph.buckets.iter().map(|bucket| bucket.mean).sum::<f64>() / 150.0;
            assert!((mean - 49.5).abs() < 0.2, "{mean}");
        }
        times.sort();
        println!("graph of {name}: p50 {:.1?}, max {:.1?}", times[4], times[8]);
        // The limit is far above the normal time, but buffering or sorting all rows would come close to it.
        assert!(times[4] < Duration::from_secs(5), "{name}: {times:?}");
    }
}

#[tokio::test]
async fn reports_gaps_in_the_history() {
    let db = TestDb::fresh().await.unwrap();
    let store = db.store().await.unwrap();
    db.execute("INSERT INTO tagent (id_agent, shard, name, alias, `interval`) VALUES (1, 1, 'a', 'a', 600)")
        .await
        .unwrap();
    let row = |id: u32, age_s: i64, value: f64| format!("({id}, {}, 0, {value})", NOW - age_s);
    let rows =
        [row(1, 10 * DAY, 3.0), row(1, 5 * DAY, 4.0), row(1, DAY, 5.0), row(2, 5 * DAY, 6.0)].join(", ");
    db.execute(&format!("INSERT INTO tsample_row VALUES {rows}")).await.unwrap();
    let event = |age_s: i64, kind: &str| format!("(1, 1, {}, '{kind}', '')", NOW - age_s);
    let events = [event(1000, "going_unknown"), event(400, "alert_fired"), event(100, "going_down_normal")];
    let into = "INSERT INTO tevent (id_agent, id_agent_module, utimestamp, event_type, event)";
    db.execute(&format!("{into} VALUES {}", events.join(", "))).await.unwrap();
    let week = Window::new((NOW - 7 * DAY, NOW), NOW, 150).unwrap();
    let history = async |module: &Module| store.sample_reader().module_history(module, week).await.unwrap();

    let found = history(&module(1, "generic_data")).await;
    // The first sample is too old to be carried into the window. A module is known to have stopped reporting
    // a day and two intervals after its last sample.
    let values: Vec<(i64, f64)> = found.graph.points().iter().map(|p| (NOW - p.from, p.mean)).collect();
    assert_eq!(values, [(5 * DAY, 4.0), (DAY, 5.0)]);
    let before_now = |spans: &[(i64, i64)]| spans.iter().map(|(a, b)| (NOW - a, NOW - b)).collect::<Vec<_>>();
    assert_eq!(before_now(&found.unknown), [(4 * DAY - 600, DAY), (1000, 100)]);
    // This module inherits the agent's interval of ten minutes. An asynchronous module never counts as not
    // reporting.
    let inheriting = Module { interval_s: 0, ..module(1, "generic_data") };
    assert_eq!(before_now(&history(&inheriting).await.unknown)[0], (4 * DAY - 1200, DAY));
    assert_eq!(history(&module(2, "async_data")).await.unknown, []);
    let unsaved = Module { history_data: false, ..module(2, "generic_data") };
    assert_eq!(history(&unsaved).await.unknown, []);
    assert_eq!(history(&module(3, "generic_data")).await.graph.points(), []);

    // For text modules, the graph shows the number of samples.
    let texts = [(900, "a"), (800, "b"), (DAY, "c")]
        .map(|(age_s, text)| format!("(4, {}, 0, '{text}')", NOW - age_s));
    db.execute(&format!("INSERT INTO tagent_data_string VALUES {}", texts.join(", "))).await.unwrap();
    let found = history(&module(4, "generic_data_string")).await.graph.buckets;
    let changes: Vec<f64> = found.iter().map(|bucket| bucket.mean).filter(|changes| *changes > 0.0).collect();
    assert_eq!((found.len(), changes), (150, vec![1.0, 2.0]));
}

#[tokio::test]
async fn counts_each_text_once_if_a_page_ends_within_a_second() {
    let db = TestDb::fresh().await.unwrap();
    let texts = format!("SELECT 1, {NOW}-{DAY}+seq DIV 7, seq MOD 7, '' FROM seq_0_to_100019");
    db.execute(&format!("INSERT INTO tagent_data_string {texts}")).await.unwrap();
    let (store, window) = (db.store().await.unwrap(), Window::new((NOW - DAY, NOW), NOW, 1).unwrap());
    let history = store.sample_reader().module_history(&module(1, "async_string"), window).await.unwrap();
    assert_eq!((history.graph.buckets[0].mean, history.truncated), (100_020.0, false));
}

#[derive(Clone, Default)]
struct Collected(Vec<(i64, f64)>);

impl SampleSink for Collected {
    fn push(&mut self, at: i64, value: f64) {
        self.0.push((at, value));
    }

    fn interrupt(&mut self, at: i64) {
        panic!("no samples are lost at {at}");
    }

    fn has_overflowed(&self) -> bool {
        self.0.len() > 13_000
    }
}

/// Block summaries add up in a different order, which changes the last digits of an average.
fn assert_same_points(actual: &[Point], expected: &[Point]) {
    assert_eq!(actual.len(), expected.len());
    for (actual, expected) in actual.iter().zip(expected) {
        assert_eq!(Point { mean: expected.mean, ..*actual }, *expected);
        assert!((actual.mean - expected.mean).abs() <= expected.mean.abs() * 1e-9, "{actual:?} {expected:?}");
    }
}

/// Reads in every way, checks that the ways agree, and returns the results.
async fn read_everything(store: &Store) -> Vec<String> {
    let ids = [3, 1, 70, 2, 9, 3, 4].map(ModuleId);
    let modules = ids.map(|id| module(id.0, "generic_data"));
    let (reader, span) = (store.sample_reader(), (NOW - 9 * DAY - 1234, NOW - 777));
    let window = Window::new(span, NOW, 4).unwrap();
    let lines = reader.module_histories(&modules.each_ref(), window).await.unwrap();
    let sinks = vec![Collected::default(); ids.len()];
    let (scanned, _) = reader.scan_period(&modules.each_ref(), sinks, span.0..span.1).await.unwrap();
    assert_eq!(Vec::from_iter(scanned.iter().map(|one| one.sink.0.len())), [1, 12_000, 300, 2595, 0, 1, 100]);
    let mut results = Vec::new();
    for ((module, line), scanned) in modules.iter().zip(lines).zip(scanned) {
        let history = reader.module_history(module, window).await.unwrap();
        assert_same_points(line.graph.points(), history.graph.points());
        assert_eq!((&line.unknown, line.truncated, scanned.truncated), (&history.unknown, false, false));
        let samples = reader.samples(module, span, 20_000).await.unwrap();
        let streamed = scanned.sink.0.iter().map(|&(at, value)| (at, Value::Number(value)));
        assert!(streamed.eq(samples.before.iter().chain(&samples.rows).cloned()), "module {}", module.id);
        let newest = reader.newest(module, span, 600).await.unwrap();
        assert!(newest.iter().eq(samples.rows.iter().rev().take(600)), "module {}", module.id);
        results.push(format!("{history:?} {:?} {:?}", samples.before, samples.after));
    }
    for function in [Aggregate::Sum, Aggregate::Min, Aggregate::Max, Aggregate::Avg] {
        let values = store.aggregates(function, &ids, span).await.unwrap();
        results.push(format!("{function:?} {values:?}"));
    }
    let sparklines = store.sparklines(&[ModuleId(9), ModuleId(2)], window).await.unwrap();
    let history = reader.module_history(&modules[3], window).await.unwrap();
    assert_eq!(sparklines.len(), 1);
    assert_same_points(sparklines[&ModuleId(2)].points(), history.graph.points());

    let sinks = vec![Collected(vec![(0, 0.0); 10_000]); 2];
    let (scanned, _) = reader.scan_period(&[&modules[1], &modules[3]], sinks, span.0..span.1).await.unwrap();
    assert_eq!((scanned[0].truncated, scanned[1].truncated), (true, false));
    results
}

#[tokio::test]
async fn results_are_the_same_before_and_after_compaction() {
    let db = TestDb::row_layout().await.unwrap();
    // More rows than one query returns; samples beyond both ends of the range; only an old one; values whose weighted
    // sum overflows; several samples per second.
    for samples in [
        format!("1, {NOW}-2*{DAY}-5000+seq, 0, seq*7919 MOD 101/4 FROM seq_1_to_12000"),
        format!("2, {NOW}-300*seq, 0, seq*31 MOD 997 FROM seq_1_to_3000"),
        format!("3, {NOW}-40*{DAY}, 0, 7"),
        format!("4, {NOW}-3600*seq, 0, 1e305*(1+seq MOD 3) FROM seq_1_to_100"),
        format!("70, {NOW}-8*{DAY}+seq DIV 3*3600, seq MOD 3, seq FROM seq_0_to_299"),
    ] {
        db.execute(&format!("INSERT INTO tagent_data SELECT {samples}")).await.unwrap();
    }
    let store = db.store().await.unwrap();
    let expected = Box::pin(read_everything(&store)).await;
    db.switch_to_blocks().await.unwrap();
    compact(&db, &store).await;
    assert_eq!(Box::pin(read_everything(&store)).await, expected);
}
