//! Tests of saved graphs. Agent 1 is in the group Databases and has the modules 20 to 39; agent 2 has 40 to 59.

use crate::downtimes::{input_value, ok};
use crate::news_and_links::{assert_contains, assert_refused};
use crate::support::fixtures::fill;
use crate::support::node::World;
use crate::support::web::WebClient;
use serde_json::{Value, json};

pub(crate) async fn add_graph(world: &World) {
    ok(world, "POST", "graphs", json!({ "name": "Load", "modules": [20, 21, 25] })).await;
}

async fn start() -> World {
    let world = World::start().await;
    fill(&world, 2).await;
    world.db.execute("UPDATE tagent SET id_group=IF(id_agent=1, 8, 12)").await.unwrap();
    world
}

async fn stored_modules(world: &World) -> String {
    let sql = "SELECT id_agent_module FROM tgraph_source WHERE id_graph=1 ORDER BY position";
    world.db.rows(sql).await.unwrap().join(",")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_comparison_is_saved_and_shows_a_deleted_module_as_missing() {
    let world = start().await;
    let mut admin = WebClient::signed_in(&world).await;
    let link = "/graphs/new?modules=20,21&amp;range=86400";
    assert_contains(
        &admin.get("/modules/20?with=21&span=1d").await.text,
        &[link, "/dashboards/add-graph?module=20,21"],
    );
    let csrf = input_value(&admin.get(&link.replace("&amp;", "&")).await.text, "csrf");
    let form = format!("csrf={csrf}&name=%3Cb%3ELoad&range=1d&listed=20,21&module-20=yes&module-21=yes");
    let picked = admin.post("/graphs/new", &format!("{form}&modules=40")).await;
    assert_eq!((picked.status, input_value(&picked.text, "listed").as_str()), (200, "20,21,40"));
    assert_eq!(stored_modules(&world).await, "", "picking a module saves nothing");
    assert_contains(&admin.get("/graphs/new").await.text, &["<option value=\"\" selected>Default"]);
    let ambiguous = admin.post("/graphs/new", &format!("{form}&modules=CPU&save=yes")).await;
    assert!(ambiguous.status == 400 && ambiguous.text.contains("Several modules match"));
    let saved = admin.post("/graphs/new", &format!("{form}&modules=40&save=yes")).await;
    assert_eq!(saved.header("location"), "/graphs/1?done=saved");
    let page = admin.get("/graphs/1?with=22").await.text;
    assert_contains(
        &page,
        &[
            "<h1>&lt;b&gt;Load</h1>",
            "/dashboards/add-graph?graph=1",
            "/modules/20/graph.svg?span=86400&amp;with=21,40\"",
        ],
    );

    ok(&world, "DELETE", "modules/20", Value::Null).await;
    assert_contains(&admin.get("/graphs/1").await.text, &["Module 20 is missing", "/modules/21/graph.svg"]);
    assert_contains(&admin.get("/graphs").await.text, &["1 missing, Memory used on"]);
    assert_contains(&admin.get("/graphs/1/edit").await.text, &["Module 20 (missing)"]);
    let export = ok(&world, "GET", "config", Value::Null).await;
    assert!(export["omitted"].to_string().contains("module 20 was deleted"), "{export}");
    assert_eq!(ok(&world, "POST", "config", export).await["objects"], json!([]));
    ok(&world, "PATCH", "graphs/1", json!({ "modules": [40, 20, 40] })).await;
    let graph = ok(&world, "GET", "graphs/1", Value::Null).await;
    assert_eq!(graph["modules"][1], json!({ "id": 20, "name": "", "agent": "", "missing": true }));
    assert_eq!(
        (graph["group"].as_str(), stored_modules(&world).await.as_str()),
        (Some("Databases"), "40,20")
    );

    world
        .db
        .execute("UPDATE tagent_module SET id_type_module=3 WHERE id_agent_module IN (23, 40)")
        .await
        .unwrap();
    assert_contains(&admin.get("/graphs/1").await.text, &["now a text module", "Nothing to draw"]);
    for (body, status, reason) in [
        (json!({ "name": "a", "modules": [20] }), 400, "there is no module 20"),
        (json!({ "name": "a", "modules": [23] }), 400, "text module"),
        (json!({ "name": "a", "modules": [] }), 400, "at least one module"),
        (json!({ "name": "a", "modules": (24..34).collect::<Vec<u32>>() }), 400, "maximum is 9"),
        (json!({ "name": "a", "modules": [21], "range": "1s" }), 400, "range: "),
        (json!({ "name": "<B>load", "modules": [21] }), 409, "already in use"),
    ] {
        assert_refused(&world, "POST graphs", body, status, reason).await;
    }
    ok(&world, "POST", "groups", json!({ "name": "Shop" })).await;
    ok(&world, "PATCH", "graphs/1", json!({ "group": "Shop" })).await;
    assert_refused(&world, "DELETE groups/Shop", Value::Null, 409, "saved graph <b>Load").await;
    assert_eq!(admin.post("/graphs/1/delete", &format!("csrf={csrf}")).await.status, 303);
    assert_eq!((admin.get("/graphs/1").await.status, stored_modules(&world).await.as_str()), (404, ""));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn modules_of_other_groups_are_neither_revealed_nor_dropped() {
    let world = start().await;
    let rename = "UPDATE tagent_module SET id_agent_module=700001, name='zqx' WHERE id_agent_module=40";
    world.db.execute(rename).await.unwrap();
    let mixed = json!({ "name": "Mixed", "group": "Databases", "modules": [700_001, 20, 41, 21] });
    ok(&world, "POST", "graphs", mixed).await;
    ok(&world, "POST", "graphs", json!({ "name": "zqx graph", "modules": [41, 20] })).await;
    let password = "correct-horse-battery-7";
    let user = json!({ "name": "kim", "password": password, "role": "administrator", "group": "Databases" });
    ok(&world, "POST", "users", user).await;
    let mut kim = WebClient::open(&world).await;
    assert_eq!(kim.post("/sign-in", &format!("name=kim&password={password}")).await.status, 303);
    for (path, expected) in [
        ("/graphs", "2 in other groups"),
        ("/graphs/1", "Not shown: 2 modules"),
        ("/graphs/1/edit", "Saving keeps 2 modules"),
        ("/api/v1/graphs", "\"hidden_modules\":2"),
        ("/graphs/2", "no saved graph 2"),
    ] {
        let text = kim.get(path).await.text;
        assert!(
            text.contains(expected) && !text.contains("zqx") && !text.contains("700001"),
            "{path}: {text}"
        );
    }

    let page = kim.get("/graphs/1/edit").await.text;
    let csrf = input_value(&page, "csrf");
    let form = format!("csrf={csrf}&name=Mixed&listed=20,21&module-20=no&module-21=yes&modules=22&save=yes");
    let form = format!("{form}&was.version={}", input_value(&page, "was.version"));
    assert_eq!(kim.post("/graphs/1/edit", &form).await.status, 303);
    assert_eq!(kim.post("/graphs/1/edit", &form).await.status, 409, "the form is outdated");
    assert_eq!(stored_modules(&world).await, "700001,21,41,22");
    let headers = [("x-csrf-token", csrf.as_str()), ("content-type", "application/json")];
    for (id, body, status, expected) in [
        (1, json!({ "modules": [41] }), 400, "there is no module 41"),
        (1, json!({ "modules": (20..28).collect::<Vec<u32>>() }), 400, "would have 10 modules"),
        (1, json!({ "group": "Web" }), 404, "there is no group"),
        (2, json!({ "name": "Mine" }), 404, "no saved graph 2"),
        (1, json!({ "modules": [] }), 200, "21, 22, 2 in other groups"),
    ] {
        let response = kim.send("PATCH", &format!("/api/v1/graphs/{id}"), &body.to_string(), &headers).await;
        let text = response.text;
        assert!(
            response.status == status && text.contains(expected) && !text.contains("700001"),
            "{body}: {text}"
        );
    }
    assert_eq!(stored_modules(&world).await, "700001,41");

    world.db.execute("UPDATE tagent_module SET delete_pending=1 WHERE id_agent_module=700001").await.unwrap();
    for (path, expected) in [
        ("/graphs/1", "Missing: 1 deleted module"),
        ("/graphs/1/edit", "Saving keeps 1 module"),
        ("/api/v1/graphs/1", "\"missing_modules\":1"),
    ] {
        let text = kim.get(path).await.text;
        assert!(text.contains(expected) && !text.contains("700001"), "{path}: {text}");
    }
}
