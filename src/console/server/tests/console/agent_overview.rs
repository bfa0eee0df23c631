//! Tests for the overviews of servers, switches and URLs, the list of web checks, and the actions on agents.

use crate::agents::{assert_shows, column};
use crate::support::driver::Driver;
use crate::support::fixtures;
use crate::support::node::{World, socket_request};
use crate::support::web::WebClient;
use elpis_store::{ModuleSearch, Scope, ScopedStore};
use serde_json::{Value, json};

async fn add_agent(world: &World, name: &str, checks: Vec<Value>) {
    let config = json!({ "version": 1, "agents": [{ "name": name, "checks": checks }] }).to_string();
    let (status, text) = socket_request(&world.api_socket(), "POST", "/api/v1/config", &config).await;
    assert_eq!(status, 200, "{text}");
}

/// Sets the state of the modules whose names match an SQL pattern.
async fn set_state(world: &World, pattern: &str, status: u8, data: &str, error: &str) {
    let now = world.now();
    let sql = format!(
        "REPLACE INTO tmodule_state (id_agent_module, id_agent, data, status, known_status, utimestamp, sample_utimestamp, \
         last_status_change, last_error) SELECT id_agent_module, id_agent, '{data}', {status}, {status}, {now}, {now}, {now}-60, '{error}' \
         FROM tagent_module WHERE name LIKE '{pattern}'"
    );
    world.db.execute(&sql).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_server_shows_what_matters_on_the_first_screen() {
    let driver = Driver::start("agent-overview").await;
    let world = World::start().await;
    fixtures::fill(&world, 1).await;
    let rename =
        "UPDATE tagent_module SET name='Top processes by CPU', id_type_module=3 WHERE id_agent_module=26";
    world.db.execute(rename).await.unwrap();
    set_state(&world, "Top %", 0, "<b>tar 61%, Web Content 4%", "").await;
    driver.set_viewport(1440, 900).await;
    driver.goto(&format!("https://{}/agents/id:1", world.listen)).await;
    driver.sign_in(&world.password().await).await;
    driver.wait_in(".top-processes", "<b>tar").await;
    let visible = "return [...document.querySelectorAll('main h2, .graph-grid a, .top-processes span')]\
        .filter(e => e.getBoundingClientRect().bottom < 900).map(e => e.textContent)";
    let visible = driver.run(visible).await;
    for title in [
        "Open problems",
        "Reachability",
        "CPU load",
        "Memory",
        "Disk space",
        "Network",
        "Web Content",
        "Recent events",
    ] {
        assert!(visible.as_array().unwrap().contains(&json!(title)), "{title} is not in {visible}");
    }
    crate::graph_layers::take_screenshots(&driver, "server").await;

    let web = &mut WebClient::signed_in(&world).await;
    let past =
        assert_shows(web, "/agents/id:1?from=1000&to=2000", &["/modules/26?from=1000&amp;to=2000\">CPU at"])
            .await;
    assert!(!past.contains("<span>Web Content"));
    let lists = "INSERT INTO tagent_data_string VALUES (26, 1500, 0, 'gzip 90%'), (26, 2500, 0, 'rsync 5%')";
    world.db.execute(lists).await.unwrap();
    assert!(!assert_shows(web, "/modules/26?from=1000&to=2000", &["gzip 90%"]).await.contains("rsync"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_switch_has_one_row_per_port_with_failures_first() {
    let world = World::start().await;
    let port = |number: u32| {
        // Ports are selected by index or by name.
        let row = if number < 9 { format!(".{number}") } else { format!(" row Gi0/{number}") };
        [
            json!({ "name": format!("Gi0/{number} status"), "check": format!("snmp-bool 127.0.0.1 1.3.6.1.2.1.2.2.1.8{row}") }),
            json!({ "name": format!("Received {number}"), "check": format!("snmp-rate 127.0.0.1 1.3.6.1.2.1.31.1.1.1.6{row} unit bit/s") }),
        ]
    };
    add_agent(&world, "switch", (1..=500).flat_map(port).collect()).await;
    set_state(&world, "%", 0, "1.00000", "").await;
    set_state(&world, "Gi0/480 status", 1, "0.00000", "").await;
    set_state(&world, "Gi0/300 status", 3, "1.00000", "timeout").await;
    set_state(&world, "Received 7", 0, "2456867.02000", "").await;
    let web = &mut WebClient::signed_in(&world).await;
    let parts = [
        "1 down, 1 unknown, 498 up",
        "1–50 of 500 ports",
        "2.46\u{a0}Mbit/s",
        "/ports?page=1",
        "Network (top 4 of 500)",
    ];
    assert!(!assert_shows(web, "/agents/switch", &parts).await.contains("Other modules"));
    assert_eq!(
        column(web, "/agents/switch/ports?q=gi", 1).await[..4],
        ["Gi0/480", "Gi0/300", "Gi0/1", "Gi0/2"]
    );
    assert_eq!(column(web, "/agents/switch/ports?sort=in", 3).await[0], "2456867.02");
    assert_shows(web, "/agents/switch/ports?q=down", &["Gi0/480", ">1 port<"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_url_has_one_page_and_one_row() {
    let world = World::start().await;
    let check = |name: &str, check: &str| json!({ "name": name, "check": check });
    let checks = vec![
        check("Cart", "http https://localhost/cart?token=hush"),
        check("Speed", "http-time https://localhost/cart?token=hush"),
        check("Expiry", "certificate localhost"),
    ];
    add_agent(&world, "shop", checks).await;
    let pages =
        (1..=60).map(|number| check(&format!("Page {number}"), &format!("http https://localhost/{number}")));
    add_agent(&world, "blog", pages.collect()).await;
    set_state(&world, "%", 0, "1.00000", "").await;
    for sql in [
        // The data server writes this row also for an agent that never reported.
        "INSERT INTO tagent_contact (id_agent, server_type, utimestamp, seen) VALUES (1, 1, 0, '')",
        // A reported module of the same type is no web check.
        "INSERT INTO tagent_module (id_agent, position, name, id_type_module, id_module) VALUES (2, 99, 'Sent', 31, 1)",
    ] {
        world.db.execute(sql).await.unwrap();
    }
    set_state(&world, "Speed", 0, "0.05320", "").await;
    set_state(&world, "Expiry", 2, "9.50000", "").await;
    set_state(&world, "Cart", 1, "0.00000", "503 Service Unavailable").await;

    let web = &mut WebClient::signed_in(&world).await;
    let id =
        world.db.rows("SELECT id_agent_module FROM tagent_module WHERE name='Cart'").await.unwrap().remove(0);
    for path in ["/agents/shop", &format!("/web-checks/{id}"), "/web-checks"] {
        let page = assert_shows(
            web,
            path,
            &["53.2\u{a0}ms", "9 days left", "503 Service Unavailable", "Availability over time"],
        )
        .await;
        for text in ["enrolled", "id:1/inventory", "id:1/config", "hush", "Other modules"] {
            assert!(!page.contains(text), "{path} has {text}");
        }
    }
    assert_shows(web, "/agents/shop/inventory", &["id:1/inventory"]).await;
    assert_shows(web, "/agents/shop?span=3600", &["Outages", "Response time"]).await;
    assert!(!assert_shows(web, "/agents/blog", &["View all 60"]).await.contains("days left"));
    assert_shows(web, "/web-checks?page=1", &["51–61 of 61 web checks"]).await;
    let kept = ["Last 7 d", "?span=3600&amp;q=cart", "name=\"span\" value=\"7d\""];
    assert_shows(web, "/web-checks?q=cart&span=7d", &kept).await;
    assert_shows(web, "/web-checks?q=nothing", &["No matching web checks"]).await;
    assert_eq!(column(web, "/web-checks?state=down", 4).await, ["0.0532"]);

    // The range of a new URL is short enough to show its first results.
    let first_result = format!("INSERT INTO tstatus_change VALUES ({id}, {}, 1)", world.now() - 60);
    world.db.execute(&first_result).await.unwrap();
    for path in ["/agents/shop", "/web-checks?q=cart"] {
        let page = web.get(path).await.text;
        assert!((4..10).contains(&page.matches(": Outage, availability").count()), "{path}: {page}");
    }

    let scope = Scope::Groups(std::sync::Arc::new([2].into()));
    let store = ScopedStore::new(world.db.store().await.unwrap(), scope.clone(), scope);
    assert_eq!(store.search_web_checks(&ModuleSearch::default()).await.unwrap().1, 0);
    assert!(store.web_companions(&[elpis_monitor::AgentId(1)].into()).await.unwrap().is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_header_and_the_list_lead_to_downtimes_and_templates() {
    let world = World::start().await;
    fixtures::fill(&world, 10).await;
    let contact = "INSERT INTO tagent_contact (id_agent, server_type, utimestamp, seen) VALUES (1, 1, 1, '')";
    world.db.execute(contact).await.unwrap();
    let web = &mut WebClient::signed_in(&world).await;
    assert_shows(web, "/agents/id:1", &["id:1/connect", "id:1/inventory", "Not enrolled"]).await;
    let device = "INSERT INTO tagent (id_agent, name, address, id_group, shard) VALUES (99, 'new', '127.0.0.1', 10, 0)";
    world.db.execute(device).await.unwrap();
    assert!(!assert_shows(web, "/agents/id:99", &["id:99/graphs"]).await.contains("id:99/inventory"));
    for (action, form) in
        [("/agents/change/downtime", "/downtimes/new"), ("/agents/change/template", "/templates/apply")]
    {
        assert_shows(web, "/agents/id:1", &[&format!("{form}?agents=1")]).await;
        assert_shows(web, "/agents", &[action]).await;
        for selection in ["id=10&id=5", "all=yes&q=web"] {
            assert_eq!(
                web.get(&format!("{action}?{selection}")).await.header("location"),
                format!("{form}?agents=5,10")
            );
        }
        assert_shows(web, &format!("{form}?agents=5,10"), &["web-005", "web-010"]).await;
        assert_eq!(web.get(&format!("{action}?all=yes&q=nothing")).await.status, 400);
    }
}
