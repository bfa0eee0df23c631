//! Templates for agents that have checks and policies already. No server runs the checks.

use super::{module_id, settings};
use crate::api_tokens::{create_token, with_token};
use crate::downtimes::ok;
use crate::news_and_links::{assert_contains, assert_refused};
use crate::report_schedules::{start_jobs, wait_for_rows};
use crate::support::node::World;
use crate::support::web::WebClient;
use elpis_store::policies::POLICIES_JOB;
use serde_json::{Value, json};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_agent_joins_the_policy_that_decides_for_it() {
    let world = World::start().await;
    for (name, group) in [("a", "Web"), ("b", "Servers"), ("c", "Network")] {
        ok(&world, "POST", "agents", json!({ "name": name, "settings": { "group": group } })).await;
    }
    let templates = json!([{ "name": "SSH server" }, { "name": "HTTP server" }]);
    ok(&world, "POST", "policies", json!({ "name": "Both", "templates": templates, "agent_patterns": "c" }))
        .await;
    let body = |agents: &str, port: u16| json!({ "agents": agents, "variables": format!("port={port}") });
    let path = "templates/SSH%20server/apply";
    assert_refused(&world, &format!("POST {path}"), body("c", 23), 400, "from the policy Both").await;

    let token =
        create_token(&world, json!({ "name": "two", "user": "admin", "groups": ["Web", "Servers"] })).await;
    let mut web = WebClient::open(&world).await;
    let applied =
        with_token(&mut web, &token, "POST", &format!("/api/v1/{path}"), &body("a,b", 23).to_string()).await;
    assert_contains(&applied.text, &["SSH server (Web)", "SSH server (Servers)"]);
    assert_contains(
        &ok(&world, "POST", path, body("a", 24)).await.to_string(),
        &["a (port=23)", "a (port=24)"],
    );
    let _worker = start_jobs(&world, &[POLICIES_JOB]);
    wait_for_rows(
        &world,
        "SELECT tcp_port FROM tagent_module WHERE name='SSH' ORDER BY id_agent",
        "24 23 22",
    )
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_template_from_an_agent_checks_each_agents_own_address() {
    let world = World::start().await;
    // As in earlier releases, the address is the name.
    ok(&world, "POST", "agents", json!({ "name": "shop", "settings": { "address": "shop" } })).await;
    for check in ["tcp [fd00::1]:25", "ping fd00::1", "tcp [fd00::1]:26"] {
        ok(&world, "POST", "checks", json!({ "check": check, "agent": "shop" })).await;
    }
    ok(
        &world,
        "PATCH",
        &format!("modules/{}", module_id(&world, "%:26").await),
        json!({ "disabled": "yes" }),
    )
    .await;
    ok(&world, "POST", "agents/shop/template", json!({ "name": "Shop" })).await;
    let source = ok(&world, "GET", "templates/Shop", Value::Null).await["source"].to_string();
    assert!(
        source.contains("{{address}}:25") && !source.contains("fd00") && !source.contains("26"),
        "{source}"
    );

    // An agent's check of the same name is taken over.
    for check in ["ping two.example warning >3", "ping gateway.example"] {
        ok(&world, "POST", "checks", json!({ "check": check, "agent": "two" })).await;
    }
    ok(&world, "POST", "templates/Shop/apply", json!({ "agents": "two" })).await;
    let _worker = start_jobs(&world, &[POLICIES_JOB]);
    wait_for_rows(&world, "SELECT COUNT(*) FROM tagent_module WHERE name='tcp two.example:25'", "1").await;
    let ping =
        ok(&world, "GET", &format!("modules/{}", module_id(&world, "ping two%").await), Value::Null).await;
    assert_eq!(ping["origin"]["policy"], "Shop");
    assert_eq!(settings(&world, "ping two%").await["warning"], ">3");
    let page = WebClient::signed_in(&world).await.get("/add-template/from-agent?agent=two").await.text;
    assert_contains(&page, &["Checks gateway.example for every agent"]);
}
