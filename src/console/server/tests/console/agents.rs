//! Tests for the lists of agents, modules and groups, the agent page, search and bulk editing.

use crate::support::driver::Driver;
use crate::support::fixtures;
use crate::support::node::World;
use crate::support::web::WebClient;
use serde_json::Value;

async fn csrf_token(web: &mut WebClient) -> String {
    let session: Value = serde_json::from_str(&web.get("/api/v1/session").await.text).unwrap();
    session["csrf"].as_str().unwrap().to_owned()
}

/// Returns one column of a list's CSV export.
pub(crate) async fn column(web: &mut WebClient, path: &str, index: usize) -> Vec<String> {
    let export = web.get(&format!("{path}&format=csv")).await;
    assert_eq!(export.status, 200, "{path}: {}", export.text);
    let cell = |line: &str| line.split(',').nth(index).unwrap().trim_matches('"').to_owned();
    export.text.lines().skip(1).map(cell).collect()
}

pub(crate) async fn assert_shows(web: &mut WebClient, path: &str, parts: &[&str]) -> String {
    let page = web.get(path).await;
    for part in parts {
        assert!(page.status == 200 && page.text.contains(part), "{path}: {part:?} not in\n{}", page.text);
    }
    page.text
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pages_show_readable_units_and_explain_a_counter_with_one_sample() {
    let world = World::start().await;
    fixtures::fill(&world, 1).await;
    let rate = elpis_monitor::ModuleType::from_name("generic_data_inc").unwrap().id();
    let modules = "UPDATE tagent_module m JOIN tmodule_state s USING (id_agent_module) SET";
    for sql in [
        format!("{modules} m.unit='bit/s', s.data='14490.00000' WHERE id_agent_module=20"),
        format!("{modules} m.id_type_module={rate}, s.data='', s.status=4 WHERE id_agent_module=21"),
        format!(
            "INSERT INTO tagent_data_inc (id_agent_module, value, utimestamp) VALUES (21, 5, {})",
            world.now()
        ),
    ] {
        world.db.execute(&sql).await.unwrap();
    }
    let mut web = WebClient::signed_in(&world).await;
    assert_shows(&mut web, "/agents/id:1", &["14.5\u{a0}kbit/s", "needs a second sample"]).await;
    assert_shows(&mut web, "/modules/21", &["needs a second sample", "last sample"]).await;
}

/// Starts a console with 60 agents. Agent 1 is critical with a fired alert, in a subgroup, and has a parent, a child
/// and a wrong clock. Agent 2 has stopped reporting. The `edge` agents are in downtime.
async fn start_site() -> World {
    let world = World::start().await;
    fixtures::fill(&world, 60).await;
    fixtures::add_alerts(&world).await;
    for sql in [
        "UPDATE tagent SET alias=REGEXP_REPLACE(alias, '-0+', '-')",
        "INSERT INTO tgroup (id_group, name, parent) VALUES (20, 'Shop', 13)",
        "UPDATE tagent SET id_group=20, id_parent=3, comments='Billing ledger', custom_id='CMDB-77', id_os=2 WHERE id_agent=1",
        "UPDATE tagent SET id_parent=1 WHERE id_agent=5",
        "UPDATE tagent SET last_contact=last_contact-7200 WHERE id_agent=2",
        "UPDATE tagent_count SET critical_count=1, warning_count=0 WHERE id_agent=1",
        "UPDATE tmodule_state SET status=1, data='94.30000' WHERE id_agent_module=20",
        "UPDATE tagent_module SET extended_info='module_group: Storage' WHERE name LIKE 'Disk%'",
        "DELETE FROM tproblem",
        r#"INSERT INTO tagent_info (id_agent, info) VALUES (1, '{"addresses":["192.0.2.99"],"clock_behind_s":120}')"#,
    ] {
        world.db.execute(sql).await.unwrap();
    }
    world
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lists_sort_naturally_count_exactly_and_keep_the_severity() {
    let world = start_site().await;
    let web = &mut WebClient::signed_in(&world).await;
    assert_eq!(column(web, "/agents?q=web&sort=name", 1).await[..3], ["web-5", "web-10", "web-15"]);
    assert_eq!(column(web, "/agents?q=web&sort=-name", 1).await[0], "web-60");
    assert_shows(web, "/agents?page=1&sort=heard", &["51–60 of 60 agents"]).await;
    for (filter, state) in
        [("state=alert_fired", "critical"), ("q=app-002", "unknown"), ("q=edge-003", "in downtime")]
    {
        assert_eq!(column(web, &format!("/agents?{filter}"), 0).await, [state], "{filter}");
    }
    // The group Web has only a subgroup.
    assert_eq!(column(web, "/agents?group=13", 1).await, ["db-1"]);
    assert_shows(web, "/agents", &["critical: </span></span>Web<", "alert fired"]).await;
    let overview = world.db.store().await.unwrap().overview(world.now()).await.unwrap();
    let group = overview.groups.iter().find(|group| group.name == "Web").unwrap();
    assert_eq!((group.status.as_str(), group.agents), ("critical", 1));

    assert_shows(web, "/modules", &["1–50 of 1201 modules", "aria-current=\"true\">Modules"]).await;
    assert_eq!(column(web, "/modules?name=CPU*&agent=web&sort=agent", 2).await[..2], ["web-5", "web-10"]);
    assert_eq!(column(web, "/modules?state=critical", 3).await, ["94.3"]);
    assert_eq!(column(web, "/modules?kind=checks", 1).await.len(), 0);
    world.db.execute("UPDATE tagent_module SET delete_pending=1 WHERE id_agent_module=21").await.unwrap();
    assert_shows(web, "/modules?page=23&sort=-name", &["1151–1200 of 1200 modules"]).await;

    for (path, total, rows) in [
        ("/api/v1/agents?limit=7&offset=55", "60", 5),
        ("/api/v1/modules?limit=3", "1200", 3),
        ("/api/v1/modules?agent=id:1&offset=10", "20", 10),
        ("/api/v1/groups?limit=2", "9", 2),
    ] {
        let response = web.get(path).await;
        let list: Vec<Value> = serde_json::from_str(&response.text).unwrap();
        assert_eq!((response.header("x-total-count"), list.len()), (total, rows), "{path}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn search_finds_agent_details_and_several_words() {
    let world = start_site().await;
    let web = &mut WebClient::signed_in(&world).await;
    for text in ["LEDGER", "cmdb-77", "solaris", "192.0.2.99", "billing+db"] {
        assert_eq!(column(web, &format!("/agents?q={text}"), 1).await, ["db-1"], "{text}");
        assert_shows(web, &format!("/search?q={text}"), &["href=\"/agents/id:1\""]).await;
    }
    assert_eq!(column(web, "/agents?q=addresses", 1).await.len(), 0);
    assert_eq!(column(web, "/modules?q=db-21+disk", 1).await, ["Disk / used", "Disk /var used"]);
    assert_shows(web, "/search?q=db-21+disk", &["Disk /var used", "View all 2"]).await;
    assert_eq!(web.get("/search?q=a+b+c+d+e+f+g+h+i").await.status, 400);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn agent_page_shows_trends_relatives_clock_and_module_groups() {
    let world = start_site().await;
    let web = &mut WebClient::signed_in(&world).await;
    let parts = ["class=\"spark critical\"", "clock is 2 min behind", ">edge-3</a>", ">web-5</a>"];
    let page = assert_shows(web, "/agents/id:1", &parts).await;
    assert!(!page.contains("94.30000"));
    assert_shows(web, "/agents/id:1/modules", &["All module groups"]).await;
    assert!(!assert_shows(web, "/agents/id:3", &["In downtime"]).await.contains("clock is"));

    let token = csrf_token(web).await;
    let form = format!("csrf={token}&module_group=Storage&was.module_group=");
    assert_eq!(web.post("/modules/22/settings", &form).await.status, 303);
    let storage = column(web, "/agents/id:1?module_group=Storage", 1).await;
    assert_eq!(storage, ["Disk / used", "Disk /var used", "Swap used"]);
    assert!(world.db.rows("SELECT own FROM tagent_own").await.unwrap()[0].contains("module_group"));
    assert_shows(web, "/modules/change?all=yes&id=22&agent_id=1&module_group=Storage", &["Edit 3 modules"])
        .await;

    let form = format!("csrf={token}&os=Windows&was.os=Solaris");
    assert_eq!(web.post("/agents/id:1/settings", &form).await.status, 303);
    assert_eq!(column(web, "/agents?q=windows", 1).await, ["db-1"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bulk_edit_changes_only_the_selected_settings_of_all_matches() {
    let world = start_site().await;
    let web = &mut WebClient::signed_in(&world).await;
    let token = csrf_token(web).await;
    assert_shows(web, "/agents/change?all=yes&id=1&group=8", &["Edit 11 agents"]).await;
    assert_shows(web, "/modules/change?name=CPU*&warning=60..", &["Edit 60 modules", "value=\"60..\""]).await;
    let page = assert_shows(web, "/modules/change?all=yes&id=20&q=disk", &["Edit 120 modules"]).await;
    let ids = page.split("name=\"id\" value=\"").nth(1).unwrap().split('"').next().unwrap();
    let form = |critical: &str, action: &str| {
        format!(
            "csrf={token}&id={ids}&change-critical=yes&critical={critical}&change-quiet=yes&quiet=yes\
             &change-unit=no&unit=&order={action}"
        )
    };
    let changed = "SELECT COUNT(*) FROM tagent_module WHERE quiet=1 AND min_critical=95 AND unit='%'";
    let invalid = web.post("/modules/change", &form("95", "change")).await;
    assert!(invalid.status == 400 && invalid.text.contains("id=\"e-critical\""), "{}", invalid.text);
    let preview = web.post("/modules/change", &form("95..", "preview")).await.text;
    assert!(preview.contains("120 would change") && preview.contains("Quiet no → yes"), "{preview}");
    assert_eq!(world.db.rows(changed).await.unwrap(), ["0"]);
    assert_eq!(web.post("/modules/change", &form("95..", "change")).await.status, 303);
    assert_eq!(world.db.rows(changed).await.unwrap(), ["120"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deleting_a_group_asks_first_and_is_audited_as_a_deletion() {
    let world = start_site().await;
    let web = &mut WebClient::signed_in(&world).await;
    let token = csrf_token(web).await;
    let page = assert_shows(web, "/settings/groups/13/delete", &["1 agent<", "1 subgroup."]).await;
    assert!(!page.contains("value=\"delete\""));
    assert_shows(web, "/settings/groups/4/delete", &["Delete group Firewalls?", "value=\"delete\""]).await;
    let renamed =
        web.post("/settings/groups", &format!("csrf={token}&order=set&group=Firewalls&name=Web")).await;
    assert!(renamed.status == 409 && renamed.text.contains("id=\"e-name\""), "{}", renamed.text);
    let deleted = web.post("/settings/groups", &format!("csrf={token}&order=delete&group=Firewalls")).await;
    assert_eq!(deleted.status, 303, "{}", deleted.text);
    let audited = "SELECT operation FROM taudit WHERE operation LIKE 'group%' ORDER BY id_audit DESC LIMIT 1";
    assert_eq!(world.db.rows(audited).await.unwrap(), ["group delete"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn edits_all_matching_agents_in_a_browser() {
    let driver = Driver::start("agents").await;
    let world = start_site().await;
    let base = format!("https://{}", world.listen);
    driver.goto(&base).await;
    driver.sign_in(&world.password().await).await;
    driver.wait_text("Times are in").await;
    for (width, theme) in [(390, "dark"), (1440, "light")] {
        driver.set_viewport(width, 900).await;
        driver.set_color_scheme(theme).await;
        for path in ["agents", "agents/1", "agents/1/settings", "modules", "settings/groups"] {
            driver.goto(&format!("{base}/{path}")).await;
            driver.wait_text("Times are in").await;
            driver.screenshot(&format!("{width}-{}", path.replace('/', "-"))).await;
            let overflow = driver.run("return document.documentElement.scrollWidth - innerWidth").await;
            assert!(overflow.as_i64().unwrap() <= 0, "{path} is wider than {width} px");
        }
    }
    driver.goto(&format!("{base}/agents")).await;
    for control in ["[data-select-page]", "#selection [name=all]", "#selection button"] {
        driver.click(control).await;
    }
    driver.wait_text("Edit 60 agents").await;
    driver.click("#f-change-interval").await;
    driver.fill("#f-interval", "10m").await;
    driver.wait_text("Interval 300 → 600").await;
    driver.screenshot("bulk-edit").await;
    driver.click(".bulk-edit .main").await;
    driver.wait_text("60 items updated").await;
}
