//! Tests of the links of maps, and of the editor. Agent 1 (db-001) is in the group Databases.

use crate::accessibility::{check_page, load_axe};
use crate::dashboards::drag;
use crate::downtimes::ok;
use crate::graph_layers::take_screenshots;
use crate::news_and_links::{assert_contains, assert_refused};
use crate::share_links::{add_user, share};
use crate::support::console_process::{ConsoleProcess, elpis};
use crate::support::driver::Driver;
use crate::support::node::World;
use crate::support::web::WebClient;
use serde_json::{Value, json};

/// Gives app-002, in the group Web, the interface Gi0/1 with the modules 50 (in), 51 (out) and 52 (status).
async fn start() -> World {
    let world = crate::dashboards::start().await;
    for sql in [
        "UPDATE tagent SET id_group=IF(id_agent=2, 13, 8)",
        "UPDATE tagent_module SET name=CONCAT('Gi0/1 ', ELT(id_agent_module-49, 'traffic in', 'traffic out', 'status')) \
         WHERE id_agent_module BETWEEN 50 AND 52",
        "UPDATE tmodule_state SET status=0, data=ELT(id_agent_module-49, '120', '310', '1') WHERE id_agent_module BETWEEN 50 AND 52",
    ] {
        world.db.execute(sql).await.unwrap();
    }
    world
}

async fn lines(world: &World) -> Vec<String> {
    let sql =
        "SELECT id_object, pos_x, pos_y, end_x, end_y FROM tlayout_data WHERE type='line' ORDER BY id_item";
    world.db.rows(sql).await.unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_link_follows_its_icons_and_shows_its_interface() {
    let world = start().await;
    let mut admin = WebClient::signed_in(&world).await;
    let items = json!([
        { "agent": "db-001" },
        { "agent": "app-002", "label": "Core" },
        { "from": "db-001", "to": "Core", "agent": "app-002", "interface": "Gi0/1" },
    ]);
    let file = json!({ "version": 1, "maps": [{ "name": "Site", "group": "Databases", "items": items }] });
    ok(&world, "POST", "config", file.clone()).await;
    for file in [file, ok(&world, "GET", "config", Value::Null).await] {
        assert_eq!(ok(&world, "POST", "config", file).await["objects"], json!([]));
    }
    ok(&world, "PATCH", "maps/1/items/2", json!({ "x": 600, "y": 300 })).await;
    assert_eq!(lines(&world).await, ["52|100|60|600|300"]);
    assert_contains(&admin.get("/maps/1").await.text, &["map-line normal", ">in 120", ">out 310"]);
    world.db.execute("UPDATE tmodule_state SET status=3 WHERE id_agent_module=50").await.unwrap();
    let page = admin.get("/maps/1").await.text;
    assert!(page.contains("map-line unknown") && !page.contains(">in 120"), "{page}");
    world.db.execute("UPDATE tmodule_state SET status=1 WHERE id_agent_module=52").await.unwrap();
    assert_eq!(ok(&world, "GET", "maps/1", Value::Null).await["status"], "critical");

    add_user(&world, "wall", "viewer").await;
    let page = admin.get(&share(&world, "map", "wall").await).await.text;
    assert!(
        page.contains("Not shown: 2 items") && !page.contains("Gi0/1") && !page.contains("map-line"),
        "{page}"
    );
    for (request, body, reason) in [
        ("POST maps/1/items", json!({ "from": "1", "to": "db-001" }), "two different icons"),
        ("POST maps/1/items", json!({ "from": "1", "to": "store-004" }), "has no icon"),
        ("POST maps/1/items", json!({ "agent": "app-002", "interface": "Gi0/1" }), "does not apply"),
        ("PATCH maps/1/items/3", json!({ "agent": "app-002", "interface": "Gi0/2" }), "no status or traffic"),
        ("PATCH maps/1/items/1", json!({ "module": "20" }), "cannot be changed"),
    ] {
        assert_refused(&world, request, body, 400, reason).await;
    }
    ok(&world, "DELETE", "modules/52", Value::Null).await;
    assert_contains(&admin.get("/maps/1").await.text, &["map-line deleted"]);
    ok(&world, "PATCH", "maps/1/items/3", json!({ "module": "" })).await;
    assert_eq!(lines(&world).await, ["0|100|60|600|300"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn hosts_are_added_and_linked_on_one_page() {
    let driver = Driver::start("map-editor").await;
    let world = start().await;
    ok(&world, "POST", "maps", json!({ "name": "Site", "group": "Databases" })).await;
    driver.set_viewport(1440, 900).await;
    driver.goto(&format!("https://{}/maps/1/edit", world.listen)).await;
    driver.sign_in(&world.password().await).await;
    driver.wait_text("Add to the map").await;
    driver.run("window.isSamePage = true").await;
    driver.fill("#f-agent", "db-001, app-002, store-*").await;
    driver.click("#editor-panel button.main").await;
    driver.wait_in("#editor-canvas", "store-004").await;
    drag(&driver, "[data-item=\"1\"] .tile", ".map-bounds").await;
    driver.wait_in("#editor-status", "Saved at 600, 300").await;
    drag(&driver, "[data-item=\"1\"] .map-connector", "[data-item=\"2\"] .tile").await;
    driver.wait_in("#editor-panel", "Link from app-002 to db-001").await;
    driver.click("#f-shows [value=\"52\"]").await;
    driver.click("#editor-panel button.main").await;
    driver.wait_in("#editor-canvas", "out 310").await;
    for item in [1, 3] {
        driver.run(&format!("document.querySelector('[data-item=\"{item}\"]').focus()")).await;
        driver.press("", "l").await;
    }
    driver.wait_in("#editor-panel", "Link from app-002 to store-004").await;
    assert_eq!(lines(&world).await, ["52|600|300|250|60", "0|600|300|400|60"]);
    take_screenshots(&driver, "editor").await;
    assert_eq!(check_page(&driver, &load_axe(), 1440, "editor").await, [""; 0]);
    driver.click("[data-item=\"3\"] .tile").await;
    driver.wait_in("#editor-panel", "Label").await;
    driver.click("#editor-panel [formaction]").await;
    driver.wait_text("Add to the map").await;
    assert_eq!(lines(&world).await, ["52|600|300|250|60"]);
    assert_eq!(driver.run("return window.isSamePage").await, true);

    // An item that somebody else has removed must not keep others from being saved.
    ok(&world, "DELETE", "maps/1/items/2", Value::Null).await;
    for (item, status) in [(2, "removed this item"), (1, "Saved at 610, 300")] {
        driver.run(&format!("document.querySelector('[data-item=\"{item}\"]').focus()")).await;
        driver.press("", "\u{e014}").await;
        driver.wait_in("#editor-status", status).await;
    }
    let errors = driver.console_errors().await;
    assert!(errors.iter().all(|error| error.contains("maps/1/items/2")), "{errors:?}");

    driver.click("#editor-done").await;
    driver.wait_text("Share").await;
    take_screenshots(&driver, "map").await;
    driver.set_viewport(390, 800).await;
    driver.wait_in("#map-list", "out 310").await;
    let overflow =
        "const map = document.querySelector('.map-scroll'); return map.scrollWidth - map.clientWidth";
    assert_eq!(driver.run(overflow).await, 0);
    assert_eq!(driver.console_errors().await, [""; 0]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_linked_map_is_put_on_a_shared_dashboard_from_the_command_line() {
    let world = start().await;
    let console = ConsoleProcess::start_with_authority(&world).await;
    for (line, expected) in [
        ("map add Site --group Web", "added"),
        ("map add-item Site --agent db-001", "agent 1"),
        ("map add-item Site --agent app-002", "agent 2"),
        ("map add-item Site --from db-001 --to app-002 --agent app-002 --interface Gi0/1", "module 52"),
        ("map set-item Site 3 --module db-001/Uptime", "module 28"),
        ("dashboard add Shop --group Web", "added"),
        ("dashboard widget add Shop map --map Site", "Site"),
        ("dashboard widget add Shop uptime --variable group", "variable"),
        ("dashboard add Copy --copy-of Shop", "added"),
        ("dashboard show Copy", "Site"),
        ("share create Lobby --dashboard Copy --user admin --group-only", "sign-in: Web\n"),
    ] {
        let run = || elpis().args(line.split(' ')).env("ELPIS_DEV_DIR", console.dir.path()).output();
        let output = tokio::task::block_in_place(run).unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert!(output.status.success() && text.contains(expected), "{line}: {text}");
    }
}
