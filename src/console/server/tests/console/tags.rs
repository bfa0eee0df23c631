//! Tags in lists and in the fields of selectors. `tests/tests/system/tags.rs` covers what a selector then does.

use crate::downtimes::ok;
use crate::support::driver::Driver;
use crate::support::fixtures::fill;
use crate::support::node::World;
use crate::support::web::WebClient;
use elpis_store::{Scope, ScopedStore};
use serde_json::{Value, json};

/// Starts a console with ten agents. Both `db-*` are tagged, and so is the module with ID 20 on one of them.
async fn start() -> World {
    let world = World::start().await;
    fill(&world, 10).await;
    ok(
        &world,
        "POST",
        "agents/set",
        json!({ "name": "db-*", "settings": { "tags": "env:prod, customer-a" } }),
    )
    .await;
    ok(&world, "PATCH", "modules/20", json!({ "tags": "billed" })).await;
    world
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tags_show_nothing_of_another_group() {
    let world = start().await;
    let request = json!({ "name": "other", "user": "admin", "role": "viewer", "groups": ["Servers"] });
    let bearer = format!("Bearer {}", ok(&world, "POST", "tokens", request).await["token"].as_str().unwrap());
    ok(&world, "PATCH", "agents/id:5", json!({ "tags": "env:prod" })).await;
    let mut web = WebClient::open(&world).await;
    for (path, count) in [
        ("agents?tag=env:prod", 1),
        ("modules?tag=env:prod", 20),
        ("modules?tag=billed", 0),
        ("problems?tag=billed", 0),
    ] {
        let response = web.send("GET", &format!("/api/v1/{path}"), "", &[("authorization", &bearer)]).await;
        assert_eq!(response.header("x-total-count"), count.to_string(), "{path}: {}", response.text);
    }
    assert_eq!(ok(&world, "GET", "problems?tag=billed,env:prod", Value::Null).await[0]["id"], 20);
    let scope = Scope::Groups(std::sync::Arc::new([2].into()));
    let store = ScopedStore::new(world.db.store().await.unwrap(), scope.clone(), scope);
    assert_eq!(store.tag_counts(true).await.unwrap(), [("env:prod".to_owned(), (1, 0))].into());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tags_filter_lists_and_are_suggested_and_counted_in_the_browser() {
    let driver = Driver::start("tags").await;
    let world = start().await;
    let base = format!("https://{}", world.listen);
    driver.goto(&format!("{base}/agents/id:1")).await;
    driver.sign_in(&world.password().await).await;
    driver.wait_in(".facts", "customer-a").await;
    crate::graph_layers::take_screenshots(&driver, "agent").await;
    driver.click(".tags a").await;
    driver.wait_in("table", "db-006").await;
    assert_eq!(driver.run("return document.querySelectorAll('tbody tr').length").await, 2);
    crate::graph_layers::take_screenshots(&driver, "agents").await;
    driver.goto(&format!("{base}/modules/20")).await;
    driver.click(".tags a").await;
    driver.wait_in("h1", "Modules").await;
    assert_eq!(driver.run("return document.querySelectorAll('tbody tr').length").await, 1);

    driver.goto(&format!("{base}/export/new?protocol=influxdb2")).await;
    driver.fill("#f-agents", "prod").await;
    driver.wait_in("#suggestions", "tag:env:prod").await;
    driver.click("#suggestion-0").await;
    driver.wait_in("[data-selector-count]", "Matches 2 agents and 40 modules.").await;
    driver.fill("#f-modules", "tag:billed, tag:bild").await;
    driver
        .wait_in(
            "[data-selector-count]",
            "Matches 1 agent and 1 module. Warning: nothing matches \"tag:bild\".",
        )
        .await;
    crate::graph_layers::take_screenshots(&driver, "selector").await;
    assert_eq!(driver.console_errors().await, Vec::<String>::new());
}
