//! The rollback window: its background task, its API and its part of the Update page.

use crate::support::node::{World, socket_request};
use crate::support::web::WebClient;
use elpis_store::rollback_window::FORMAT_LEVEL;
use serde_json::{Value, json};
use std::time::{Duration, Instant};

const PAGE: &str = "/cluster/update";

async fn window(world: &World) -> Value {
    serde_json::from_str(
        &socket_request(&world.api_socket(), "GET", "/api/v1/update/rollback-window", "").await.1,
    )
    .unwrap()
}

async fn finish(world: &World, confirm: bool) -> (u16, String) {
    socket_request(
        &world.api_socket(),
        "POST",
        "/api/v1/update/finish",
        &json!({ "confirm": confirm }).to_string(),
    )
    .await
}

/// Changes the level, which wakes the task, and waits until there are `count` events with the text.
async fn expect_events(world: &World, level: u16, text: &str, count: usize) {
    *world.level.lock().unwrap() = level;
    let (query, started) = (format!("SELECT 1 FROM tevent WHERE event LIKE '%{text}%'"), Instant::now());
    while world.db.rows(&query).await.unwrap().len() != count {
        assert!(started.elapsed() < Duration::from_secs(30), "timed out waiting for the event {text:?}");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

async fn upgraded() -> World {
    let world = World::start().await;
    world.db.revert_to_rows().await.unwrap();
    world
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_window_restarts_after_a_rollback_and_ends_after_a_week() {
    let world = upgraded().await;
    expect_events(&world, FORMAT_LEVEL + 1, "window has started", 1).await;
    let left_s = window(&world).await["ends_at"].as_i64().unwrap() - world.now();
    assert!((left_s - 7 * 86_400).abs() < 60, "{left_s}");

    expect_events(&world, FORMAT_LEVEL - 1, "window will start again", 1).await;
    assert_eq!(window(&world).await["state"], "waiting");
    assert_eq!(finish(&world, true).await.0, 409);

    expect_events(&world, FORMAT_LEVEL, "window has started", 2).await;

    // The only node has run the previous version for a week.
    world
        .db
        .execute("UPDATE tconfig SET value=value-7*86400 WHERE token LIKE 'rollback_window_%'")
        .await
        .unwrap();
    expect_events(&world, FORMAT_LEVEL + 1, "window will start again", 2).await;
    expect_events(&world, FORMAT_LEVEL, "window has started", 3).await;
    world
        .db
        .execute("UPDATE tconfig SET value=value-7*86400 WHERE token='rollback_window_start'")
        .await
        .unwrap();
    expect_events(&world, FORMAT_LEVEL + 1, "window has ended", 1).await;

    expect_events(&world, FORMAT_LEVEL - 1, "too old to store samples", 1).await;
    let ended = window(&world).await;
    assert!(
        ended["state"] == "finished" && ended["oldest_version"] == "0.5.0" && ended["warning"].is_string(),
        "{ended}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_operator_ends_the_window_once_the_schema_and_all_nodes_are_ready() {
    let world = upgraded().await;
    let mut web = WebClient::signed_in(&world).await;
    world.db.undo_migration("INSERT INTO tagent_data VALUES (1, 1000, 0, 1)").await.unwrap();
    let (code, text) = finish(&world, true).await;
    assert!(code == 409 && text.contains("still being updated"), "{text}");
    {
        let mut map = world.map.lock().unwrap();
        map.revision += 1;
        map.database.as_mut().unwrap().mode = "endpoint".into();
    }
    web.wait_for(PAGE, "<code>elpis database migrate</code>").await;
    let session: Value = serde_json::from_str(&web.get("/api/v1/session").await.text).unwrap();
    let form = |confirm: &str| format!("csrf={}&confirm={confirm}", session["csrf"].as_str().unwrap());
    let refused = web.post("/cluster/update/finish", &form("finish")).await.text;
    assert!(refused.contains("cannot end the rollback window") && !refused.contains("`elpis"), "{refused}");
    elpis_store::record_schema_complete(&world.db.endpoint()).await.unwrap();

    world.status.lock().unwrap()["nodes"][2]["state"] = json!("down");
    web.wait_for(PAGE, "node n3 is not up").await;
    assert_eq!(finish(&world, true).await.0, 409);
    world.status.lock().unwrap()["nodes"][2]["state"] = json!("up");
    web.wait_for(PAGE, "You can roll back until").await;
    assert_eq!(finish(&world, false).await.0, 422);

    for (confirm, expected) in [("no", 422), ("finish", 303)] {
        assert_eq!(web.post("/cluster/update/finish", &form(confirm)).await.status, expected);
    }
    web.wait_for(PAGE, "Samples are being converted: about").await;
    let audit = "SELECT id_user FROM taudit WHERE operation='update finish' AND detail LIKE '%ended%'";
    assert_eq!(world.db.rows(audit).await.unwrap(), ["admin"]);
}
