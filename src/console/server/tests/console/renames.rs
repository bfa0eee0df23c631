//! Tests of what follows a renamed agent or module, and of names that have to be quoted.

use crate::downtimes::{call, input_value, ok};
use crate::news_and_links::assert_contains;
use crate::support::fixtures::fill;
use crate::support::node::World;
use crate::support::web::WebClient;
use serde_json::{Value, json};

/// Agent 1 has the name `db`, the alias `Orders` and the modules 20 to 39.
async fn start() -> World {
    let world = World::start().await;
    fill(&world, 2).await;
    world.db.execute("UPDATE tagent SET name='db', alias='Orders' WHERE id_agent=1").await.unwrap();
    ok(&world, "PUT", "alerts/channels/Kim", json!({ "to": "kim@site.example" })).await;
    world
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_selector_follows_an_alias() {
    let world = start().await;
    ok(&world, "PUT", "alerts/rules/Pager", json!({ "agents": "Orders", "notify": "Kim" })).await;
    let widget = |agent: &str| json!([{ "type": "top", "agent": agent, "module": "CPU load" }]);
    for (path, body) in [
        ("downtimes", json!({ "agent": "Orders", "for": "2h" })),
        ("dashboards", json!({ "name": "One", "group": "Web", "widgets": widget("Orders") })),
        ("dashboards", json!({ "name": "Many", "group": "Web", "widgets": widget("Ord*") })),
        ("share-links", json!({ "label": "Lobby", "dashboard": 1, "user": "admin", "expires": "30d" })),
        ("reports", json!({ "name": "Weekly", "group": "Web", "items": widget("Orders") })),
        (
            "policies",
            json!({ "name": "Base", "templates": [{ "name": "Ping" }], "agent_patterns": "Orders" }),
        ),
        (
            "synthetic-modules",
            json!({ "name": "Traffic", "agent": "db", "expression": "sum({Orders/eth*})" }),
        ),
        (
            "export/targets",
            json!({ "name": "out", "protocol": "prometheus", "address": "http://127.0.0.1:1", "agents": "Orders" }),
        ),
    ] {
        ok(&world, "POST", path, body).await;
    }
    ok(&world, "PATCH", "downtimes/1", json!({ "for": "3h" })).await;
    let links = ok(&world, "GET", "share-links", Value::Null).await;
    let assert_named = async |alias: &str, former: &str| {
        for column in [
            "agents FROM talert_templates WHERE name='Pager'",
            "agents FROM tplanned_downtime",
            "agents FROM tdowntime_version",
            "agents FROM texport_target",
            "definition FROM tpolicy",
            "definition FROM tderived_module",
            "widgets FROM tdashboard WHERE name='One'",
            "source FROM treport_content",
        ] {
            let stored = world.db.rows(&format!("SELECT {column}")).await.unwrap().concat();
            assert!(stored.contains(alias) && !stored.contains(former), "{column}: {stored}");
        }
    };

    let mut admin = WebClient::signed_in(&world).await;
    let csrf = input_value(&admin.get("/agents/id:1/settings").await.text, "csrf");
    let saved =
        admin.post("/agents/id:1/settings", &format!("csrf={csrf}&was.alias=Orders&alias=Sales")).await;
    let page = admin.get(saved.header("location")).await.text;
    assert_contains(
        &page,
        &["no longer selected by dashboard &quot;Many&quot;", "alert rule &quot;Pager&quot;"],
    );
    assert_named("Sales", "Orders").await;
    assert_eq!(ok(&world, "GET", "share-links", Value::Null).await, links);

    ok(&world, "POST", &format!("audit/{}/undo", input_value(&page, "id")), Value::Null).await;
    assert_named("Orders", "Sales").await;

    ok(&world, "PATCH", "agents/db", json!({ "alias": "Sales, *" })).await;
    let suggestions: Value =
        serde_json::from_str(&admin.get("/suggestions?picker=agent&q=sales&quote=true").await.text).unwrap();
    assert_eq!(suggestions[0]["value"], r#"exact:"Sales, *""#);
    let added =
        ok(&world, "POST", "downtimes", json!({ "agent": suggestions[0]["value"], "for": "1h" })).await;
    assert!(added["summary"].as_str().unwrap().ends_with("1 agent and 21 modules"), "{added}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn performance_modules_follow_their_check() {
    let world = start().await;
    world.db.execute("ALTER TABLE tagent_module AUTO_INCREMENT=900001").await.unwrap();
    for name in ["Mail", "Mail: TLS"] {
        ok(&world, "POST", "checks", json!({ "check": "plugin check_dummy 0", "agent": "db", "name": name }))
            .await;
    }
    // The last two belong to the other check and to the agent's reports.
    let metrics = "UPDATE tagent_module SET name=ELT(id_agent_module-19, 'Mail: time', 'Mail: TLS: time', 'Mail: queue'), \
        id_module=1, id_type_module=1, min_critical=5, max_critical=0, \
        description=IF(id_agent_module<22, 'Performance data of a plugin', '') WHERE id_agent_module IN (20, 21, 22); \
        UPDATE tagent_module SET name='Taken: time' WHERE id_agent_module=23";
    world.db.execute(metrics).await.unwrap();
    ok(&world, "PUT", "alerts/rules/Slow", json!({ "modules": "Mail: time", "notify": "Kim" })).await;
    ok(&world, "POST", "downtimes", json!({ "agent": "db", "module": "Mail", "for": "2h" })).await;
    let stored = async || {
        let mut rows = Vec::new();
        for sql in [
            "SELECT name FROM tagent_module WHERE id_agent_module IN (20, 21, 22) AND min_critical=5 ORDER BY id_agent_module",
            "SELECT modules FROM talert_templates WHERE name='Slow'",
            "SELECT modules FROM tplanned_downtime",
        ] {
            rows.extend(world.db.rows(sql).await.unwrap());
        }
        rows
    };
    let before = stored().await;

    let (status, error) = call(&world, "PATCH", "modules/900001", json!({ "name": "Taken" })).await;
    assert!(status == 409 && error.to_string().contains("Taken: time"), "{error}");

    let renamed = ok(&world, "PATCH", "modules/900001", json!({ "name": "Relay" })).await;
    assert_eq!(
        renamed["objects"][0]["summary"],
        r#"Updated for the new name: alert rule "Slow", downtime 1."#
    );
    let rule = r#"Mail: time, exact:"Relay: time" on "db""#;
    assert_eq!(stored().await, ["Relay: time", "Mail: TLS: time", "Mail: queue", rule, "Relay"]);

    ok(&world, "POST", &format!("audit/{}/undo", renamed["undo"]), Value::Null).await;
    assert_eq!(stored().await, before);

    let one = json!({ "module": r#"exact:"Uptime" on "db""#, "for": "1h" });
    let added = ok(&world, "POST", "downtimes", one).await;
    assert!(added["summary"].as_str().unwrap().ends_with("1 agent and 1 module"), "{added}");
}
