//! Tests that selectors and configuration files mean the same checks after the update has removed the secrets from their names.

use crate::support::node::{World, socket_request};
use serde_json::{Value, json};

/// One secret starts with the other.
const ONE: &str = "plugin check_nt -s hush-1";
const TWO: &str = "plugin check_nt -s hush-12";
const MASKED: &str = "plugin check_nt -s …";
const SECOND: &str = "plugin check_nt -s … (2)";
const DOWNTIMES: &str = "SELECT modules FROM tplanned_downtime ORDER BY id";

async fn try_apply(world: &World, mut file: Value) -> (u16, String) {
    file["version"] = 1.into();
    socket_request(&world.api_socket(), "POST", "/api/v1/config", &file.to_string()).await
}

async fn apply(world: &World, file: &Value) -> Value {
    let (status, text) = try_apply(world, file.clone()).await;
    assert_eq!(status, 200, "{text}");
    serde_json::from_str(&text).unwrap()
}

async fn update(world: &World) {
    for node in world.status.lock().unwrap()["nodes"].as_array_mut().unwrap() {
        node["program"] = json!("0.5.0");
    }
    world.db.execute("DELETE FROM tconfig WHERE token='exposed_secrets_reported'").await.unwrap();
    // The task looks again after a change.
    apply(world, &json!({"groups": [{"name": "Updated"}]})).await;
    let done = "SELECT COUNT(*) FROM tconfig WHERE token='exposed_secrets_reported'";
    crate::report_schedules::wait_for_rows(world, done, "1").await;
}

/// Returns an agent with a check that has the name that earlier releases gave it.
fn released(name: &str, check: &str) -> Value {
    json!({"name": name, "address": "127.0.0.1", "checks": [{"name": check, "check": check}]})
}

fn unnamed(name: &str, check: &str) -> Value {
    json!({"name": name, "address": "127.0.0.1", "checks": [check]})
}

fn downtime(module: &str) -> Value {
    json!({"module": module, "every": "sat 02:00", "for": "1 h"})
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_downtime_never_gains_a_check_with_another_secret() {
    let world = World::start().await;
    let (url, downtimes) = ("http://127.0.0.1:1/?u=kim&p=hush-", [ONE, TWO, "*(2)"].map(downtime));
    let agents = [
        released("a", ONE),
        released("b", TWO),
        released("c", &format!("{url}1")),
        released("d", &format!("{url}2")),
    ];
    apply(&world, &json!({"agents": agents, "downtimes": downtimes})).await;
    update(&world).await;
    assert_eq!(world.db.rows(DOWNTIMES).await.unwrap(), [MASKED, SECOND, "*(2)"]);
    let warnings = "SELECT event FROM tevent WHERE event LIKE '%Agent b: %now also selected by %downtime%'";
    assert_eq!(world.db.rows(warnings).await.unwrap().len(), 1);

    let replaced = json!({"name": "b", "checks": [{"check": TWO, "plugin_arguments": "-s hush-12"}]});
    for file in [
        json!({"agents": agents, "downtimes": downtimes}),
        json!({"agents": [unnamed("a", ONE), unnamed("b", TWO), unnamed("d", &format!("{url}2"))], "downtimes": downtimes}),
        json!({"agents": [replaced]}),
        json!({"downtimes": downtimes}),
    ] {
        assert_eq!(apply(&world, &file).await["objects"], json!([]), "{file}");
    }

    // No check has this secret, and the pattern misses a number.
    let gone = "plugin check_nt -s gone";
    let mut limited = downtime(gone);
    limited["agent"] = "a".into();
    let notice =
        apply(&world, &json!({"downtimes": [limited, downtime("plugin*…")]})).await["notice"].clone();
    assert!(notice.as_str().unwrap().contains(&format!("does not select {SECOND:?}")), "{notice}");
    assert_eq!(world.db.rows(DOWNTIMES).await.unwrap()[3], gone);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_file_names_the_agents_of_a_former_name_whose_new_one_is_ambiguous() {
    let world = World::start().await;
    let mut agents = vec![unnamed("a", ONE), unnamed("b", TWO)];
    let mut limited = downtime(ONE);
    limited["agent"] = "a".into();
    let applied = apply(&world, &json!({"agents": agents, "downtimes": [downtime(ONE), limited]})).await;
    assert!(applied["notice"].as_str().unwrap().contains("but not for agent b"), "{applied}");
    assert_eq!(
        world.db.rows(DOWNTIMES).await.unwrap(),
        [format!(r#"exact:"{MASKED}" on "a""#).as_str(), MASKED]
    );

    agents.extend((1..=30).map(|number| unnamed(&format!("web-{number}"), ONE)));
    let (status, text) = try_apply(&world, json!({"agents": agents, "downtimes": [downtime(ONE)]})).await;
    assert!(status == 400 && text.contains("agent b has such a check") && !text.contains("hush"), "{text}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_section_finds_a_check_by_its_former_name() {
    let world = World::start().await;
    let mut parent = released("b", TWO);
    (parent["alias"], parent["safe_mode"]) = ("Windows".into(), TWO.into());
    let child = json!({"name": "c", "parent": "b", "cascade_protection": true, "cascade_module": TWO});
    let mut file = json!({
        "groups": [{"name": "Shop"}],
        "agents": [released("a", ONE), parent, child],
        "compounds": [{"name": "Both", "agent": "b", "when": format!("{TWO} and {ONE} on a")}],
        "synthetic_modules": [
            {"name": "Sum", "agent": "a", "expression": format!("{{a/{ONE}}} + sum({{*/{TWO}}})")},
            {"name": "Steps", "agent": "a", "operations": [format!("NOP a/{ONE}"), format!("ADD Windows/{TWO}")]},
        ],
        "predictions": [{"name": "Full", "agent": "a", "source": format!("b/{TWO}"), "limit": 100}],
        "services": [{
            "name": "Shop", "agent": "a", "members": [format!("a/{ONE} | critical=2"), format!("b/{TWO}")], "critical_at": 2,
        }],
        "status_pages": [{"name": "shop", "title": "Shop", "components": [format!("Till = b/{TWO}"), format!("a/{ONE}")]}],
        "saved_graphs": [{"name": "Load", "group": "Shop", "modules": [{"agent": "b", "module": TWO}]}],
        "maps": [{"name": "Rack", "group": "Shop", "items": [{"agent": "b", "module": TWO}]}],
    });
    apply(&world, &file).await;
    update(&world).await;
    let export = async || socket_request(&world.api_socket(), "GET", "/api/v1/config", "").await.1;
    let before = export().await;
    assert!(before.contains(&format!("sum({{*/{SECOND}}})")) && !before.contains("hush"), "{before}");
    assert_eq!(world.db.rows("SELECT LOCATE('hush', components) FROM tstatus_page").await.unwrap(), ["0"]);
    // An earlier export has the default public name.
    file["status_pages"][0]["components"][1] = format!("{ONE} = a/{ONE}").into();
    apply(&world, &file).await;
    assert_eq!(export().await, before);

    // The checks, the parent and the alert's agent are known only from the database.
    file["agents"] = json!([{"name": "c", "cascade_module": TWO}, {"name": "b", "safe_mode": TWO}]);
    file["compounds"][0].as_object_mut().unwrap().remove("agent");
    apply(&world, &file).await;
    assert_eq!(export().await, before);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_number_of_queries_does_not_depend_on_the_number_of_entries() {
    const ENTRIES: usize = 2000;
    let world = World::start().await;
    apply(&world, &json!({"agents": [unnamed("a", ONE)]})).await;
    let queries = async || {
        let status = world.db.rows("SHOW GLOBAL STATUS LIKE 'Com_stmt_execute'").await.unwrap().concat();
        status.trim_start_matches(|one: char| !one.is_ascii_digit()).parse::<usize>().unwrap()
    };
    let before = queries().await;
    apply(&world, &json!({"downtimes": [downtime(&vec![ONE; ENTRIES].join(", "))]})).await;
    assert!(queries().await - before < ENTRIES);
    assert_eq!(world.db.rows(DOWNTIMES).await.unwrap(), [MASKED]);
}
