//! Tests that modules are shown as delayed while Elpis is behind.

use crate::downtimes::ok;
use crate::support::console_process::wait_until;
use crate::support::node::World;
use crate::support::web::WebClient;
use serde_json::{Value, json};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_overdue_module_is_delayed_only_while_its_node_is_behind() {
    let world = World::start().await;
    crate::support::fixtures::fill(&world, 1).await;
    let contact = "REPLACE INTO tagent_contact (id_agent, server_type, utimestamp, running_by, seen) VALUES (1, 1, 0, 'n1', '')";
    world.db.execute(contact).await.unwrap();
    *world.clock_shift_ms.lock().unwrap() = 1_000_000;
    let normal_module = async || {
        let modules = ok(&world, "GET", "modules", Value::Null).await;
        modules.as_array().unwrap().iter().find(|module| module["status"] == "normal").unwrap().clone()
    };
    let set_lag = |lag_ms: u32| {
        world.status.lock().unwrap()["nodes"][0]["service_health"] =
            json!({ "data-server": { "metrics": { "lag_ms": lag_ms } } });
    };
    assert_eq!(normal_module().await["delayed"], false);
    set_lag(900_000);
    wait_until("a delayed module", async || normal_module().await["delayed"] == true).await;
    let (module, mut web) = (normal_module().await, WebClient::signed_in(&world).await);
    let page = web.wait_for(&format!("/modules/{}", module["id"]), "behind with storing reports").await;
    assert!(page.contains("Monitoring is delayed") && page.contains("st loud delayed"), "{page}");
    web.wait_for("/modules", "was normal").await;
    let widgets = json!([{ "type": "value", "agent": module["agent"], "module": module["name"] }]);
    ok(
        &world,
        "POST",
        "dashboards",
        json!({ "name": "Operations", "group": "Databases", "widgets": widgets }),
    )
    .await;
    web.wait_for("/dashboards/1", "widget-metric delayed").await;
    let items = json!([{ "module": module["id"].to_string(), "x": 100, "y": 100 }]);
    ok(&world, "POST", "maps", json!({ "name": "Site", "group": "Databases", "items": items })).await;
    web.wait_for("/maps/1", "map-symbol delayed").await;
    assert_eq!(ok(&world, "GET", "maps/1", Value::Null).await["status"], "delayed");
    set_lag(0);
    wait_until("the recovery", async || normal_module().await["delayed"] == false).await;
    web.wait_for("/maps/1", "map-symbol normal").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn agents_and_groups_on_maps_are_delayed_while_their_reports_wait() {
    let world = World::start().await;
    crate::support::fixtures::fill(&world, 1).await;
    let overdue = "REPLACE INTO tagent_contact (id_agent, server_type, utimestamp, running_by, seen) VALUES (1, 1, 0, 'n1', ''); \
        REPLACE INTO tagent_count (id_agent, normal_count) VALUES (1, 20); UPDATE tagent SET id_group=10";
    world.db.execute(overdue).await.unwrap();
    for (name, item) in [("Agent", json!({ "agent": "id:1" })), ("Group", json!({ "group": "id:10" }))] {
        ok(&world, "POST", "maps", json!({ "name": name, "group": "id:10", "items": [item] })).await;
    }
    for (lag_ms, status) in [(0, "normal"), (900_000, "delayed"), (0, "normal")] {
        world.status.lock().unwrap()["nodes"][0]["service_health"] =
            json!({ "data-server": { "metrics": { "lag_ms": lag_ms } } });
        for map in ["maps/1", "maps/2"] {
            wait_until(status, async || ok(&world, "GET", map, Value::Null).await["status"] == status).await;
        }
    }
}
