//! Tests of editing and sharing dashboards. Agent 1 (db-001) is in the group Databases and has the modules 20 to 39.

use crate::accessibility::{check_page, load_axe};
use crate::api_tokens::{create_token, with_token};
use crate::dashboards::{assert_widgets, layout, start};
use crate::downtimes::{input_value, ok};
use crate::graph_layers::take_screenshots;
use crate::maps::{add_map, png};
use crate::news_and_links::{assert_contains, assert_refused};
use crate::share_links::{add_user, path_of, share, states};
use crate::support::driver::Driver;
use crate::support::fixtures::fill;
use crate::support::node::World;
use crate::support::web::WebClient;
use serde_json::{Value, json};

async fn add(world: &World, widgets: Value) {
    ok(world, "POST", "dashboards", json!({ "name": "Shop", "group": "Databases", "widgets": widgets }))
        .await;
}

/// Makes all modules normal for two days, except that db-001 has a critical one and app-002 was silent for six hours.
async fn add_status_history(world: &World) {
    for (ago_s, status, condition) in [
        (172_800, 0, "TRUE"),
        (43_200, 1, "id_agent_module=23"),
        (43_200, 3, "id_agent=2"),
        (21_600, 0, "id_agent=2"),
    ] {
        let sql = format!(
            "INSERT INTO tstatus_change (id_agent_module, utimestamp, status) SELECT id_agent_module, \
             (SELECT MAX(utimestamp) FROM tmodule_state)-{ago_s}, {status} FROM tagent_module WHERE {condition}"
        );
        world.db.execute(&sql).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_silent_host_misses_its_target_and_one_with_a_full_disk_meets_it() {
    let world = start().await;
    add_status_history(&world).await;
    add(&world, json!([{ "type": "uptime", "target": 99 }, { "type": "uptime", "agent": "db-001" }])).await;
    let page = WebClient::signed_in(&world).await.get("/dashboards/1").await.text;
    assert_widgets(&page, &[(1, "3 of 4 met the 99% target"), (2, ">100%<")]);
    let worst = page.split_once("widget-uptime").unwrap().1.split_once("</li>").unwrap().0;
    assert_contains(worst, &["app-002", "missed"]);
    assert!(!page.contains("only part"), "{page}");
    let page = WebClient::signed_in(&world).await.get("/dashboards/1?span=7d").await.text;
    assert_widgets(&page, &[(2, ">100%*<"), (2, "only part")]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_defaults_publish_only_the_group_of_the_dashboard() {
    let world = start().await;
    world.db.execute("UPDATE tagent SET id_group=IF(id_agent=1, 8, 13)").await.unwrap();
    let (mut admin, mut visitor) = (WebClient::signed_in(&world).await, WebClient::open(&world).await);
    for path in ["/dashboards/new", "/maps/new"] {
        assert_contains(&admin.get(path).await.text, &["value=\"Web\" selected"]);
    }
    add(&world, json!([{ "type": "status_grid" }])).await;
    let page = admin.get("/dashboards/1/widgets/new?type=problems").await.text;
    assert_contains(&page, &["value=\"Databases\" selected"]);
    assert_widgets(&page, &[(0, "Problems: Databases"), (1, "store-004")]);
    assert!(!admin.get("/dashboards/1/widgets/1").await.text.contains("value=\"Databases\" selected"));

    let page = admin.get("/dashboards/1/share").await.text;
    assert_contains(&page, &["shows of Databases.", "value=\"own\" checked", "value=\"30d\" selected"]);
    let form = format!("csrf={}&label=Lobby", input_value(&page, "csrf"));
    let preview = admin.post("/dashboards/1/share", &format!("{form}&groups=all&order=preview")).await.text;
    assert_contains(&preview, &["Databases, ", ", Web"]);
    let link = path_of(&admin.post("/dashboards/1/share", &form).await.text);
    let shared = visitor.get(&link).await.text;
    assert!(
        shared.contains("db-001") && !shared.contains("store-004") && !shared.contains("may be missing"),
        "{shared}"
    );
    assert_eq!(states(&world).await, "active");
    assert!(ok(&world, "GET", "share-links", Value::Null).await[0]["expires_at"].is_i64());
    let link = path_of(&admin.post("/dashboards/1/share", &format!("{form}&groups=all")).await.text);
    assert_contains(&visitor.get(&link).await.text, &["store-004"]);
    let request = json!({ "label": "a", "dashboard": 1, "user": "admin", "group_only": true });
    assert_eq!(ok(&world, "POST", "share-links", request).await["groups"], json!(["Databases"]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn variables_and_maps_show_no_more_than_the_viewer_may_see() {
    let world = start().await;
    world.db.execute("UPDATE tagent SET id_group=IF(id_agent=1, 8, 13)").await.unwrap();
    let (mut admin, mut visitor) = (WebClient::signed_in(&world).await, WebClient::open(&world).await);
    let widgets = json!([
        { "type": "value", "agent": "app-*, db-*", "module": "CPU load", "variable": "agent" },
        { "type": "status_summary", "variable": "group" },
        { "type": "map", "map": "Rack" },
        { "type": "map", "map": "zqx map" },
    ]);
    let file = json!({
        "version": 1,
        "dashboards": [{ "name": "Shop", "group": "Databases", "widgets": widgets }],
        "maps": [
            { "name": "Rack", "group": "Databases", "items": [{ "agent": "db-001" }, { "agent": "app-002", "label": "zqx" }] },
            { "name": "zqx map", "group": "Web" },
            { "name": "Inner", "group": "Databases" },
        ],
    });
    ok(&world, "POST", "config", file).await;
    let export = ok(&world, "GET", "config", Value::Null).await;
    assert_eq!(ok(&world, "POST", "config", export).await["objects"], json!([]));
    assert_widgets(&admin.get("/dashboards/1").await.text, &[(1, "on app-002"), (3, "zqx"), (4, "zqx map")]);
    let page = admin.get("/dashboards/1?agent=db-001&group=Databases").await.text;
    assert_widgets(&page, &[(1, "on db-001"), (2, "Modules: Databases"), (2, "<dd>19</dd>")]);
    assert_widgets(&admin.get("/dashboards/1?agent=store-004").await.text, &[(1, "Nothing matches")]);
    let text = json!({ "type": "text", "text": "a", "variable": "agent" });
    assert_refused(&world, "POST dashboards/1/widgets", text, 400, "variable: does not apply").await;

    let link = share(&world, "dashboard", "admin").await;
    assert_widgets(&visitor.get(&format!("{link}?agent=db-001")).await.text, &[(1, "on app-002")]);
    add_user(&world, "kim", "administrator").await;
    let page = visitor.get(&share(&world, "dashboard", "kim").await).await.text;
    assert_widgets(&page, &[(1, "on db-001"), (3, "Not shown: 1 item"), (4, "cannot view")]);
    assert!(!page.contains("zqx") && !page.contains("app-002"), "{page}");
    let kim = create_token(&world, json!({ "name": "own", "user": "kim" })).await;
    let copy = json!({ "name": "Copy", "copy_of": "Shop" });
    let refused = with_token(&mut visitor, &kim, "POST", "/api/v1/dashboards", &copy.to_string()).await;
    assert_contains(&refused.text, &["restricted widgets"]);
    with_token(&mut visitor, &kim, "POST", "/api/v1/maps/1/items", r#"{"map": "Inner"}"#).await;
    assert_eq!(states(&world).await, "limited active");

    ok(&world, "POST", "dashboards", copy).await;
    let original = ok(&world, "GET", "dashboards/1", Value::Null).await;
    assert_eq!(ok(&world, "GET", "dashboards/2", Value::Null).await["widgets"], original["widgets"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_graph_is_added_from_its_module_and_keeps_the_highest_series() {
    let world = start().await;
    let mut admin = WebClient::signed_in(&world).await;
    let page = admin.get("/dashboards/add-graph?module=20").await.text;
    assert_contains(&page, &["no dashboard", "/dashboards/new?module=20"]);
    for (path, form, status) in [
        ("new", "name=Shop&group=Web&module=20", 303),
        ("add-graph", "dashboard=1&module=40,41", 303),
        ("add-graph", "dashboard=1&module=20,41", 400),
        ("add-graph", "dashboard=1&module=9999", 404),
    ] {
        let form = format!("csrf={}&{form}", input_value(&page, "csrf"));
        assert_eq!(admin.post(&format!("/dashboards/{path}"), &form).await.status, status, "{form}");
    }
    assert_widgets(&admin.get("/dashboards/1").await.text, &[(1, "CPU load on db-001"), (2, "Memory used")]);

    // The only module with a history is now the last by name, and has the lowest current value.
    for sql in [
        "UPDATE tagent_module SET name='zz' WHERE id_agent_module=20",
        "UPDATE tmodule_state SET status=0, data=IF(id_agent_module=20, '0', '1')",
    ] {
        world.db.execute(sql).await.unwrap();
    }
    ok(&world, "PATCH", "dashboards/1/widgets/1", json!({ "module": "*" })).await;
    assert_widgets(&admin.get("/dashboards/1").await.text, &[(1, "zz"), (1, "Showing 9 of 20")]);

    // The report for a past period must not depend on the current values.
    let items = json!([{ "type": "graph", "agent": "db-001", "module": "*" }]);
    ok(&world, "POST", "reports", json!({ "name": "Shop", "group": "Web", "items": items })).await;
    let report = ok(&world, "GET", "reports/1/data?period=24h", Value::Null).await.to_string();
    assert!(
        report.contains("9 of 20 modules: the first by agent and name") && !report.contains("zz"),
        "{report}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dashboard_is_built_with_previews_on_one_page() {
    let driver = Driver::start("dashboard-editor").await;
    let world = World::start().await;
    fill(&world, 40).await;
    world.db.execute("UPDATE tagent SET id_group=8").await.unwrap();
    add_status_history(&world).await;
    add_map(&world).await;
    let service = json!({ "name": "Checkout", "group": "Databases", "members": ["db-001"] });
    ok(&world, "POST", "services", service).await;
    add(&world, json!([])).await;
    driver.set_viewport(1440, 900).await;
    driver.goto(&format!("https://{}/dashboards/1/edit", world.listen)).await;
    driver.sign_in(&world.password().await).await;
    driver.wait_text("Values over time").await;
    driver.run("window.isSamePage = true").await;
    let choose = async |kind: &str, preview: &str| {
        driver.click(&format!(".widget-gallery [href$={kind}]")).await;
        driver.wait_in("#widget-preview", preview).await;
    };
    let save = async || {
        driver.click("#editor-panel button.main").await;
        driver.wait_text("Values over time").await;
    };
    for (kind, preview) in
        [("status_grid", "Agents: Databases"), ("services", "Checkout"), ("problems", "Problems: Databases")]
    {
        choose(kind, preview).await;
        save().await;
    }
    choose("graph", "enter a module name").await;
    driver.fill("#f-module", "CPU").await;
    driver.wait_in("#widget-preview", "*CPU* matches 40 modules").await;
    driver.press("", " load\t").await;
    driver.wait_in("[data-selector-count]", "40 modules").await;
    driver.wait_in("#widget-preview", "Showing 9 of 40").await;
    driver.screenshot("preview").await;
    assert_eq!(check_page(&driver, &load_axe(), 1440, "preview").await, [""; 0]);
    save().await;
    driver.click("#widget-4 [title=Duplicate]").await;
    driver.wait_in("#widget-preview", "CPU load").await;
    save().await;
    driver.click("#widget-4 [title=Delete]").await;
    driver.wait_text("Delete this widget?").await;
    driver.click("dialog .danger").await;
    let is_deleted = "return !document.getElementById('widget-4') && window.isSamePage";
    driver
        .wait_until("the deletion", std::time::Duration::from_secs(60), is_deleted, |done| done == true)
        .await;
    take_screenshots(&driver, "editor").await;
    for widget in [
        json!({ "type": "map", "map": "id:1" }),
        json!({ "type": "gauge", "module": "CPU load", "variable": "agent" }),
        json!({ "type": "top", "module": "CPU load", "limit": 20, "variable": "group" }),
    ] {
        ok(&world, "POST", "dashboards/1/widgets", widget).await;
    }
    assert_eq!(layout(&world).await, ["1:6:4", "2:6:4", "3:6:4", "5:6:4", "6:6:6", "7:3:6", "8:3:6"]);

    driver.click("#editor-done").await;
    driver.wait_in("#widget-8 header", " more").await;
    take_screenshots(&driver, "dashboard").await;
    let cut = "return [...document.querySelectorAll('.widget-body > * > li')].filter((row) => \
        row.getBoundingClientRect().bottom > row.closest('.widget-body').getBoundingClientRect().bottom + 1).length";
    driver.wait_until("whole rows", std::time::Duration::from_secs(60), cut, |count| count == 0).await;
    driver.click("#widget-1 .widget-more").await;
    assert_eq!(driver.run("return document.querySelectorAll('#widget-1 li[hidden]').length").await, 0);
    driver.click("#f-agent [value^=db-001]").await;
    driver.wait_in("#widget-7", "on db-001").await;
    ok(&world, "POST", "dashboards/1/widgets", json!({ "type": "uptime", "target": 99.9, "position": 1 }))
        .await;
    driver.click(".dashboard-controls a[href*='from=']").await;
    driver.wait_in("#widget-7 header", "now").await;
    driver.wait_in("#widget-7", "on db-001").await;
    driver.goto(&format!("https://{}/dashboards/1/share", world.listen)).await;
    driver.fill("#f-label", "Lobby").await;
    driver.click("[name=groups][value=all]").await;
    driver.wait_in("#public-groups", "Web").await;
    take_screenshots(&driver, "share").await;
    driver.click("main button.main").await;
    driver.wait_in("#share-link + button", "Copy").await;
    let link =
        path_of(&driver.run("return document.getElementById('share-link').textContent").await.to_string());
    driver.goto(&format!("https://{}{link}", world.listen)).await;
    driver.wait_in("#widget-9", "Availability").await;
    take_screenshots(&driver, "shared").await;
    assert_eq!(driver.console_errors().await, [""; 0]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn parent_groups_can_be_chosen_and_services_have_no_value() {
    let world = start().await;
    ok(
        &world,
        "POST",
        "services",
        json!({ "name": "Checkout", "group": "Databases", "members": ["db-001"] }),
    )
    .await;
    for sql in [
        "UPDATE tagent SET id_group=8",
        "UPDATE tgroup SET parent=13 WHERE id_group=8",
        "UPDATE tmodule_state s JOIN tagent_module m USING (id_agent_module) SET s.status=1, s.data='3' WHERE m.name='Checkout'",
    ] {
        world.db.execute(sql).await.unwrap();
    }
    add(&world, json!([{ "type": "problems", "variable": "group", "limit": 50 }])).await;
    let page = WebClient::signed_in(&world).await.get("/dashboards/1").await.text;
    assert_contains(&page, &["<option value=\"Web\"", ">Checkout</a></span><span class=\"over\"></span>"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_shared_dashboard_serves_only_the_backgrounds_that_it_shows() {
    let world = start().await;
    for (id, name, group) in [(1, "Shown", "Databases"), (2, "Foreign", "Web"), (3, "Absent", "Databases")] {
        ok(&world, "POST", "maps", json!({ "name": name, "group": group })).await;
        ok(&world, "PUT", &format!("maps/{id}/background"), png(16)).await;
    }
    add(&world, json!([{ "type": "map", "map": "Shown" }, { "type": "map", "map": "Foreign" }])).await;
    add_user(&world, "wall", "viewer").await;
    let link = share(&world, "dashboard", "wall").await;
    let (mut admin, mut visitor) = (WebClient::signed_in(&world).await, WebClient::open(&world).await);
    assert_widgets(&visitor.get(&link).await.text, &[(1, "<image href=\"?background=1-")]);
    for (map, status) in [(1, 200), (2, 404), (3, 404)] {
        assert_eq!(visitor.get(&format!("{link}?background={map}-a")).await.status, status, "{map}");
    }
    assert_contains(&admin.get("/maps/1/edit").await.text, &["1 shared dashboard"]);
    assert!(!admin.get("/maps/3/edit").await.text.contains("shared dashboard"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn edits_survive_another_editor_and_the_end_of_the_session() {
    let driver = Driver::start("dashboard-conflicts").await;
    let world = start().await;
    add_map(&world).await;
    let pixel =
        "iVBORw0KGgoAAAANSUhEUgAAAAEAAAABCAYAAAAfFcSJAAAADUlEQVR42mNk+M9QDwADhgGAWjR9awAAAABJRU5ErkJggg==";
    ok(&world, "PUT", "maps/1/background", json!({ "content": pixel })).await;
    add(&world, json!([{ "type": "text", "text": "a\nb" }, { "type": "map", "map": "id:1" }])).await;
    let password = world.password().await;
    driver.set_viewport(1440, 900).await;
    driver.goto(&format!("https://{}/dashboards/1/edit", world.listen)).await;
    driver.sign_in(&password).await;
    driver.wait_text("Values over time").await;
    ok(&world, "PATCH", "dashboards/1/widgets/2", json!({ "width": 8 })).await;
    driver.run("document.querySelector('#widget-1 .widget-resize').focus()").await;
    driver.press("", "\u{e014}").await;
    driver.wait_in("#editor-status", "4 columns").await;
    assert_eq!(layout(&world).await, ["1:4:3", "2:8:6"]);

    driver.click("#widget-1 [title=Edit]").await;
    driver.wait_text("Edit widget").await;
    driver.fill("#f-title", "Mine").await;
    driver.run("window.confirm = () => { window.wasAsked = true; return false; }").await;
    driver.click("#widget-2 [title=Edit]").await;
    assert_eq!(driver.run("return window.wasAsked").await, true);
    ok(&world, "PATCH", "dashboards/1/widgets/1", json!({ "title": "Theirs" })).await;
    let save = async || driver.click("#editor-panel button.main").await;
    save().await;
    driver.wait_in("#editor-panel", "Somebody else").await;
    driver.wait_in("#widget-1", "Theirs").await;

    driver.devtools("Network.clearBrowserCookies", json!({})).await;
    save().await;
    driver.wait_in("#editor-status", "Sign in in a new tab").await;
    let fields = json!({ "name": "admin", "password": password });
    let sign_in = format!("fetch('/sign-in', {{ method: 'POST', body: new URLSearchParams({fields}) }})");
    driver.run(&format!("{sign_in}.then(() => dispatchEvent(new Event('focus')))")).await;
    driver.wait_in("#editor-status", "signed in again").await;
    save().await;
    driver.wait_in("#widget-1", "Mine").await;

    driver.goto(&format!("https://{}{}", world.listen, share(&world, "dashboard", "admin").await)).await;
    let is_aligned = "const image = document.querySelector('#widget-2 image'), items = document.querySelector('[data-canvas]'); \
        return image.decode().then(() => [...'adef'].every((key) => image.getScreenCTM()[key] == items.getScreenCTM()[key]))";
    assert_eq!(driver.run(is_aligned).await, true);
    driver.screenshot("background").await;
}
