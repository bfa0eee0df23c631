//! Tests for reading a module's history from stored samples.

use elpis_monitor::graph::{Point, Window};
use elpis_monitor::*;
use elpis_store::testdb::TestDb;
use std::time::{Duration, Instant};

const DAY: i64 = 86_400;
/// 2026-11-25T00:00:00Z.
const NOW: i64 = 1_795_564_800;

fn module(id: u32, kind: &str) -> Module {
    let base = Module::with_defaults(AgentId(1), "m", ModuleType::from_name(kind).unwrap());
    Module { id: ModuleId(id), interval_s: 300, ..base }
}

/// Splits the last `days` days of the sample table into 30-day partitions, as in production.
async fn partition_by_month(db: &TestDb, days: i64) {
    let partition = |n: i64| format!("PARTITION p{n} VALUES LESS THAN ({})", NOW - days * DAY + n * 30 * DAY);
    let partitions: Vec<String> = (0..=days / 30).map(partition).collect();
    let partitions = partitions.join(", ");
    db.execute(&format!(
        "ALTER TABLE tagent_data PARTITION BY RANGE (utimestamp) ({partitions}, PARTITION pmax VALUES LESS THAN MAXVALUE)"
    ))
    .await
    .unwrap();
}

/// Prints the query times that are recorded in `docs/measurements.md`.
#[tokio::test]
async fn streams_a_year_of_samples() {
    let db = TestDb::durable().await.unwrap();
    partition_by_month(&db, 365).await;
    // One sample every five minutes, with values that cycle from 0 to 99.
    let rows = "INSERT INTO tagent_data SELECT 1";
    db.execute(&format!("{rows}, {NOW}-300*seq, 0, seq MOD 100 FROM seq_1_to_{}", 365 * 288)).await.unwrap();
    let (store, module) = (db.store().await.unwrap(), module(1, "generic_data"));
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
    db.execute(&format!("INSERT INTO tagent_data VALUES {rows}")).await.unwrap();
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
