//! The alerts of real databases.

use super::super::support::{Pandora, Report, config, expected, named};
use super::coverage;
use crate::support::node::World;
use elpis_monitor::alert::{Window, parse_rule_channels};
use elpis_monitor::time::{format_time_of_day, parse_duration};
use serde_json::{Value, json};

fn text(value: &Value) -> &str {
    value.as_str().unwrap()
}

/// Imports a dump in its own time zone, and checks that the rules have the number and modes of the alerts of imported modules.
async fn import(world: &World, version: &str, is_disabled: &str) -> (Report, Vec<String>) {
    let source = Pandora::dump(world, version).await;
    world.db.execute("REPLACE INTO tconfig (token, value) SELECT token, value FROM pandora.tconfig WHERE token='timezone'").await.unwrap();
    let (report, pairs) = (source.import(world).await, coverage(world).await);
    let skipped = report.of_kind("module").filter(|row| row["outcome"] == "skipped");
    let skipped = skipped.map(|row| text(&row["source_id"])).chain(["0"]).collect::<Vec<_>>().join(",");
    let modes = format!(
        "SELECT IF(g.disabled OR {is_disabled}, 'disabled', IF(w.standby, 'standby', 'enabled')) FROM talert_template_modules w \
         JOIN tagente_modulo m ON m.id_agente_modulo=w.id_agent_module JOIN tagente a USING (id_agente) JOIN tgrupo g USING (id_grupo) \
         WHERE m.id_agente_modulo NOT IN ({skipped}) ORDER BY 1"
    );
    let mut found: Vec<&str> = pairs.iter().filter_map(|pair| pair.rsplit('|').next()).collect();
    found.sort_unstable();
    assert_eq!(
        found,
        source.db.rows(&modes).await.unwrap(),
        "{}",
        json!(report.of_kind("alert").collect::<Vec<_>>())
    );
    assert_eq!(report.of_kind("alert").filter(|row| row["outcome"] != "skipped").count(), pairs.len());
    for kind in ["alert rule", "channel", "trap rule", "trap filter"] {
        assert_eq!(report.of_kind(kind).find(|row| row["outcome"] == "skipped"), None);
    }
    (report, pairs)
}

/// Returns what a rule has for a key of a fact.
fn rule_fact(config: &Value, rule: &Value, key: &str, expected: &Value) -> Value {
    let channels = parse_rule_channels(text(&rule["notify"])).unwrap();
    match key {
        "template" => json!(text(&rule["name"]).get(..text(expected).len())),
        "repeat_interval_s" => json!(parse_duration(text(&rule["repeat_interval"])).unwrap()),
        "recipient" => json!(text(&named(&config["channels"], &channels[0].0)["to"]).replace(' ', "")),
        "actions" => channels.iter().map(|(name, _)| name.as_str()).collect(),
        "actions_by_firing" => {
            let at = |firing: u32| -> Value {
                let due = channels
                    .iter()
                    .filter(|(_, step)| step.from <= firing && (step.to == 0 || firing <= step.to));
                due.map(|(name, _)| name.as_str()).collect()
            };
            (1..).take(expected.as_array().unwrap().len()).map(at).collect()
        }
        "hours" => {
            let (mut window, mut days) = (Window::default(), json!({}));
            window.set_schedule(text(&rule["hours"])).unwrap();
            let all =
                ["mon", "tue", "wed", "thu", "fri", "sat", "sun"].into_iter().zip(window.schedule.unwrap());
            for (day, ranges) in all.filter(|(_, ranges)| !ranges.is_empty()) {
                days[day] = ranges
                    .iter()
                    .map(|range| [range.from, range.to].map(format_time_of_day).join("-"))
                    .collect();
            }
            days
        }
        "oid" => json!(format!(".{}", text(&rule["oid"]))),
        "variables" => {
            let (position, value) = text(&rule["variables"]).split_once(" ^").unwrap();
            json!({ position: format!("STRING: \"?{value}") })
        }
        _ => rule[key].clone(),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the recorded cases: make test-pandora"]
async fn version_776_has_the_expected_alerts() {
    let world = World::start().await;
    let (report, pairs) = import(&world, "776", "w.disabled>w.disabled_by_downtime").await;
    let (expected, config) = (expected(), config(&world).await);
    assert_eq!(expected["counts"]["assigned_alerts"], report.of_kind("alert").count());
    assert_eq!(expected["counts"]["trap_alerts"], report.of_kind("trap rule").count());
    for (table, kind) in [
        ("talert_templates", "alert template"),
        ("talert_actions", "alert action"),
        ("talert_commands", "alert command"),
        ("talert_special_days", "special day"),
    ] {
        assert_eq!(expected["table_rows"][table], report.of_kind(kind).count(), "{kind}");
    }
    let facts = expected["facts"].as_array().unwrap().iter();
    let facts: Vec<&Value> = facts.filter(|fact| text(&fact["kind"]).ends_with("alert")).collect();
    assert!(!facts.is_empty());
    for fact in facts {
        let rule = if fact["kind"] == "alert" {
            let module = format!("{}|{}|", text(&fact["agent"]), text(&fact["module"]));
            let name = pairs.iter().find_map(|pair| pair.strip_prefix(&module)?.strip_suffix("|enabled"));
            named(&config["rules"], name.unwrap())
        } else {
            named(&config["trap_rules"], text(&fact["name"]))
        };
        for (key, value) in fact["expect"].as_object().unwrap() {
            assert_eq!(rule_fact(&config, rule, key, value), *value, "{key} of {rule}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the recorded cases: make test-pandora"]
async fn version_6_keeps_its_alerts() {
    let world = World::start().await;
    let (report, pairs) = import(&world, "6.0", "w.disabled").await;
    assert!(!pairs.is_empty() && report.of_kind("trap rule").next().is_some());
    for rule in config(&world).await["rules"].as_array().unwrap() {
        assert!(
            rule["standby"] == true && rule["disabled"].is_null() && rule["notify"].is_string(),
            "{rule}"
        );
    }
}
