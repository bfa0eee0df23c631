//! The downtimes and the comparison of the recorded databases.

use super::downtimes::covered_modules;
use super::get;
use crate::pandora::support::{Pandora, api, expected};
use crate::support::node::World;
use elpis_monitor::time::{Crontab, parse_recurrence};
use serde_json::{Value, json};

/// Imports a dump, checks what holds for any, and returns its number of downtimes.
async fn import(world: &World, version: &str) -> usize {
    api(world, "PATCH", "/settings", json!({ "timezone": expected()["timezone"] })).await;
    let source = Pandora::dump(world, version).await;
    let report = source.import(world).await;
    let ids = source.db.rows("SELECT id FROM tplanned_downtime").await.unwrap();
    for id in &ids {
        let row = report.row("downtime", id);
        let is_expired = row["notes"].to_string().contains("more than a year ago");
        assert!(is_expired || covered_modules(world, row["name"].as_str().unwrap()).await > 0, "{row}");
    }
    let long = format!("SELECT id FROM tplanned_downtime WHERE date_to>{}+366*86400", world.now());
    for id in source.db.rows(&long).await.unwrap() {
        report.assert("downtime", id, "different", "It suppresses alerts until");
    }
    let result = get(world, "/import/comparison").await;
    assert!(result["result"] == "incomplete" && result["module_counts"]["same"] == 0, "{result}");
    assert_eq!(
        result["not_compared"][0]["modules"],
        get(world, "/import/waiting").await["checks"],
        "{result}"
    );
    ids.len()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the recorded cases: make test-pandora"]
async fn version_776() {
    let (world, expected) = (World::start().await, expected());
    assert_eq!(expected["counts"]["downtimes"], import(&world, "776").await);
    let downtimes = get(&world, "/downtimes").await;
    let (downtimes, facts) = (downtimes.as_array().unwrap(), expected["facts"].as_array().unwrap());
    let text = |value: &Value| value.as_str().unwrap().to_owned();
    let exact = |name: &Value| format!("exact:{name}");
    for fact in facts.iter().filter(|fact| fact["kind"] == "downtime") {
        let (found, expect) =
            (downtimes.iter().find(|one| one["reason"] == fact["name"]).unwrap(), &fact["expect"]);
        let days = Vec::from_iter(expect["days"].as_array().unwrap().iter().map(text)).join(",");
        let every = parse_recurrence(&format!("{days} {}", text(&expect["start"]))).unwrap();
        assert_eq!(Crontab::from_stored(&text(&found["every"])), Crontab::from_stored(&every));
        assert_eq!(found["for"], expect["duration_s"]);
        assert_eq!(
            found["agent"],
            Vec::from_iter(expect["agents"].as_array().unwrap().iter().map(exact)).join(", ")
        );
    }
    let recorded_at = expected["history"][1].as_i64();
    let is_active = |one: &Value| (one["from"].as_i64()..one["to"].as_i64()).contains(&recorded_at);
    for fact in facts.iter().filter(|fact| fact["expect"]["in_downtime"] == true) {
        assert!(
            downtimes.iter().any(|one| one["agent"] == exact(&fact["agent"]) && is_active(one)),
            "{fact}"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the recorded cases: make test-pandora"]
async fn version_6() {
    assert!(import(&World::start().await, "6.0").await > 0);
}
