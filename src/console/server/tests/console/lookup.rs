//! Finding objects by their IDs, and agents by their version.

use crate::downtimes::ok;
use crate::support::fixtures::fill;
use crate::support::node::World;
use crate::support::web::WebClient;
use serde_json::{Value, json};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_id_selects_an_object_unless_another_has_it_as_its_name() {
    let world = World::start().await;
    fill(&world, 2).await;
    world.db.execute("UPDATE tagent_module SET name='24' WHERE id_agent_module IN (25, 45)").await.unwrap();
    for (unit, name, agent, expected) in
        [("a", "23", "", "23"), ("b", "24", "", "25 45"), ("c", "24", "id:2", "45")]
    {
        ok(
            &world,
            "POST",
            "modules/set",
            json!({ "name": name, "agent": agent, "settings": { "unit": unit } }),
        )
        .await;
        let changed = format!("SELECT id_agent_module FROM tagent_module WHERE unit='{unit}' ORDER BY 1");
        assert_eq!(world.db.rows(&changed).await.unwrap().join(" "), expected);
    }

    let items = json!([{ "map": "1" }, { "map": "2" }, { "agent": "2" }, { "group": "10" }]);
    for (name, items) in [("A", json!([])), ("B", json!([])), ("2", json!([])), ("C", items)] {
        ok(&world, "POST", "maps", json!({ "name": name, "group": "id:10", "items": items })).await;
    }
    let objects = world.db.rows("SELECT id_object FROM tlayout_data ORDER BY id_item").await.unwrap();
    assert_eq!(objects, ["1", "3", "2", "10"]);

    ok(&world, "POST", "graphs", json!({ "name": "Load", "group": "id:10", "modules": [20] })).await;
    let widgets = json!([{ "type": "graph", "graph": "1" }]);
    ok(&world, "POST", "dashboards", json!({ "name": "A", "group": "id:10", "widgets": widgets })).await;
    let dashboard = ok(&world, "GET", "dashboards/1", Value::Null).await.to_string();
    assert!(dashboard.contains(r#""graph":"Load""#), "{dashboard}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn agents_are_found_by_their_version() {
    let world = World::start().await;
    fill(&world, 2).await;
    let versions =
        "UPDATE tagent SET alias=CONCAT('host-', id_agent), agent_version=CONCAT('7.0NG.77', id_agent)";
    world.db.execute(versions).await.unwrap();
    let mut web = WebClient::signed_in(&world).await;
    for path in ["/agents?q=7.0ng.772", "/search?q=7.0NG.772"] {
        let page = web.get(path).await.text;
        assert!(page.contains("host-2") && !page.contains("host-1"), "{path}: {page}");
    }
}
