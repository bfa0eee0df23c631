//! Tests of sites: their settings, who may assign them, and which agents are in them. The system tests run pollers.

use crate::downtimes::{call, input_value, ok};
use crate::enrollment::download_script;
use crate::roles::{Client, PASSWORD, add_user, expect};
use crate::support::node::World;
use crate::support::web::WebClient;
use serde_json::{Value, json};

/// Adds the site branch-1, whose poller edge was last seen long ago.
pub(crate) async fn add_site(world: &World) {
    let status = r#"{"node": "n1", "address": "192.0.2.7", "version": "0.5.0", "checks": 40}"#;
    for sql in [
        "INSERT INTO tsite (id, name) VALUES (1, 'branch-1')".to_owned(),
        format!(
            "INSERT INTO tpoller (id_site, name, public_key, enrolled_at, last_seen, status) VALUES (1, 'edge', 'k', 1, 1, '{status}')"
        ),
    ] {
        world.db.execute(&sql).await.unwrap();
    }
}

/// Gives the node packages of a later version.
pub(crate) fn add_release(world: &World) {
    std::fs::create_dir_all(world.dir.path().join("packages")).unwrap();
    let manifest = "elpis-packages 1\nversion 90.0.0\nsignature unchecked\n";
    std::fs::write(world.dir.path().join("packages/elpis-packages.manifest"), manifest).unwrap();
}

/// Adds the groups A and B with the sites a and b, and the site hq without a group.
async fn start() -> World {
    let world = crate::roles::start().await;
    for name in ["A", "B"] {
        ok(&world, "POST", "groups", json!({ "name": name })).await;
        let added = ok(&world, "POST", "sites", json!({ "name": name, "group": name })).await;
        assert_eq!(added["notice"], format!("The checks of the group {name} run in this site."));
    }
    ok(&world, "POST", "sites", json!({ "name": "hq" })).await;
    world
}

async fn agent_counts(world: &World) -> Vec<u64> {
    let sites = ok(world, "GET", "sites", Value::Null).await;
    sites.as_array().unwrap().iter().map(|site| site["agents"].as_u64().unwrap()).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_site_has_its_own_agent_for_an_address_and_no_check_moves_unasked() {
    let world = start().await;
    let add = async |site: Option<&str>, agent: Option<&str>| {
        call(&world, "POST", "checks", json!({ "check": "ping 10.0.0.1", "site": site, "agent": agent }))
            .await
    };
    for (site, agent, group) in [("a", "10.0.0.1@a", "A"), ("B", "10.0.0.1@b", "B")] {
        let (_, added) = add(Some(site), None).await;
        assert_eq!((&added["agent"], &added["group"]), (&json!(agent), &json!(group)), "{added}");
    }
    assert_eq!(add(None, None).await.1["agent"], "10.0.0.1");
    assert_eq!(add(Some("hq"), Some("router")).await.0, 201);
    expect(add(Some("a"), Some("10.0.0.1")).await, 400, "run on the cluster's nodes");
    expect(add(Some("a"), Some("router")).await, 400, "run in the site hq");
    expect(add(Some("c"), None).await, 400, "there is no site c");
    assert_eq!(agent_counts(&world).await, [1, 1, 1]);

    expect(call(&world, "DELETE", "sites/a", Value::Null).await, 409, "agents: 1");
    ok(&world, "PATCH", "agents/10.0.0.1@a", json!({ "site": "cluster" })).await;
    ok(&world, "DELETE", "sites/a", Value::Null).await;
    assert_eq!(world.db.rows("SELECT site FROM tgroup_site").await.unwrap(), ["b"]);
    expect(call(&world, "PATCH", "sites/b", json!({ "group": "C" })).await, 400, "there is no group");

    let mut web = WebClient::signed_in(&world).await;
    let page = web.get("/snmp/browse").await.text;
    assert!(page.contains(r#"<option value="hq""#), "{page}");
    let form = format!("csrf={}&target=127.0.0.1&site=hq", input_value(&page, "csrf"));
    assert_eq!(web.post("/snmp/browse", &form).await.status, 400);
    let audited = "SELECT summary FROM taudit WHERE summary LIKE 'browsed%'";
    assert_eq!(world.db.rows(audited).await.unwrap()[0], "browsed the SNMP device 127.0.0.1 in the site hq");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_customer_uses_only_its_own_site_and_cannot_move_secrets_there() {
    let world = start().await;
    ok(&world, "POST", "checks", json!({ "check": "ping 10.0.0.1", "site": "hq", "agent": "managed" })).await;
    ok(&world, "PATCH", "agents/managed", json!({ "group": "A" })).await;
    add_user(&world, "kim", "administrator", Some("A")).await;
    let mut kim = Client::sign_in(&world, "kim", PASSWORD).await;
    let (_, sites) = kim.call("GET", "sites", Value::Null).await;
    assert_eq!(Vec::from_iter(sites.as_array().unwrap().iter().map(|site| &site["name"])), ["a"]);
    let check = |site: &str| json!({ "check": "ping 10.0.0.2", "site": site });
    assert_eq!(kim.call("POST", "checks", check("a")).await.0, 201);
    for site in ["b", "hq"] {
        expect(kim.call("POST", "checks", check(site)).await, 400, "there is no site");
        assert_eq!(kim.call("POST", "checks/test", check(site)).await.0, 404);
    }
    for setting in ["a", ""] {
        expect(kim.call("PATCH", "agents/managed", json!({ "site": setting })).await, 403, "existing checks");
    }
    assert_eq!(kim.call("POST", "sites/a/token", Value::Null).await.0, 403);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_file_defines_a_site_and_its_group_at_once() {
    let world = crate::roles::start().await;
    let file = json!({
        "version": 1,
        "sites": [{ "name": "a", "group": "A" }],
        "groups": [{ "name": "A", "site": "a" }],
        "agents": [{ "name": "plc", "group": "A" }],
    });
    ok(&world, "POST", "config", file.clone()).await;
    assert_eq!(ok(&world, "POST", "config", file).await["changed"], 0);
    assert_eq!(agent_counts(&world).await, [1]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_page_shows_a_token_once_and_revokes_a_poller_with_it() {
    let world = World::start().await;
    add_site(&world).await;
    let mut web = WebClient::signed_in(&world).await;
    let page = web.get("/sites/branch-1/pollers").await.text;
    assert!(page.contains("not connected") && page.contains("192.0.2.7"), "{page}");
    let form = format!("csrf={}", input_value(&page, "csrf"));
    assert!(web.post("/sites/branch-1/token", &form).await.text.contains("Bearer elpis_site_"));
    let tokens = async || world.db.rows("SELECT CAST(LENGTH(token_hash) AS CHAR) FROM tsite").await.unwrap();
    assert_eq!(tokens().await, ["64"]);
    web.post("/sites/branch-1/pollers/edge/revoke", &form).await;
    assert_eq!(tokens().await, ["0"]);
    assert_eq!(ok(&world, "GET", "sites/branch-1", Value::Null).await["state"], "waiting");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_site_is_degraded_by_what_self_monitoring_has_found() {
    let world = World::start().await;
    add_site(&world).await;
    let agent = elpis_monitor::self_monitoring::AGENT_NAME;
    let sql = format!(
        "INSERT INTO tagent (id_agent, name, shard) VALUES (9000, '{agent}', 0);
         INSERT INTO tagent_module (id_agent_module, id_agent, position, id_type_module, id_module, name) \
         VALUES (9001, 9000, 0, 2, 1, 'Site branch-1'), (9002, 9000, 1, 2, 1, 'Poller edge@branch-1: reachability');
         INSERT INTO tmodule_state (id_agent_module, id_agent, known_status, last_error) \
         VALUES (9001, 9000, 0, 'The poller edge keeps reconnecting'), (9002, 9000, 0, '')"
    );
    world.db.execute(&sql).await.unwrap();
    for (site_status, poller_status, states, problem) in [
        (0, 0, ["connected", "connected"], ""),
        (2, 0, ["degraded", "connected"], "keeps reconnecting"),
        (0, 1, ["degraded", "degraded"], "edge cannot reach some targets"),
    ] {
        let now = world.now();
        let sql = format!(
            "UPDATE tpoller SET last_seen={now};
             UPDATE tmodule_state SET known_status=IF(id_agent_module=9001, {site_status}, {poller_status}) WHERE id_agent=9000"
        );
        world.db.execute(&sql).await.unwrap();
        let site = ok(&world, "GET", "sites/branch-1", Value::Null).await;
        assert_eq!([&site["state"], &site["pollers"][0]["state"]], states);
        assert!(site["problem"].as_str().unwrap().contains(problem), "{site}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn adding_a_site_shows_a_command_that_gets_the_poller_from_the_pinned_server() {
    let world = World::start().await;
    let mut web = WebClient::signed_in(&world).await;
    let csrf = format!("csrf={}", input_value(&web.get("/sites/new").await.text, "csrf"));
    let page = web.post("/sites/new", &format!("{csrf}&name=a")).await.text;
    assert!(page.contains("Add a poller to a") && page.contains("Bearer elpis_site_"), "{page}");
    let page = web.post("/sites/a/token", &format!("{csrf}&server=elpis.example.org")).await.text;
    assert!(page.contains("::elpis.example.org:443"), "{page}");
    let refused = web.post("/sites/a/token", &format!("{csrf}&server=a%27b")).await;
    assert!(refused.status == 400 && !refused.text.contains("Bearer"), "{}", refused.text);
    expect(call(&world, "POST", "sites", json!({ "name": "b", "server": "a'b" })).await, 400, "host name");

    let added = ok(&world, "POST", "sites", json!({ "name": "b", "server": world.listen.to_string() })).await;
    let (command, token) = (added["command"].as_str().unwrap(), added["token"].as_str().unwrap());
    let script = download_script(command).await;
    assert!(script.contains(&format!("product='elpis-poller'\nserver='{}'\n", world.listen)), "{script}");
    assert!(script.contains(&format!("token='{token}'\navailable=''\n")), "{script}");
    std::fs::create_dir_all(world.dir.path().join("packages")).unwrap();
    std::fs::write(world.dir.path().join("packages/elpis-poller-amd64.deb"), "a package").unwrap();
    assert!(download_script(command).await.contains("\navailable='elpis-poller-amd64.deb'\n"));
    assert_eq!(web.get("/agent/packages/elpis-poller-amd64.deb").await.text, "a package");

    let pin = command.split(' ').find(|word| word.starts_with("sha256//")).unwrap();
    let wrong_pin = command.replace(pin, &format!("sha256//{}=", "A".repeat(43)));
    assert!(download_script(&wrong_pin).await.starts_with("curl: (90)"));
    ok(&world, "POST", "sites/b/token", Value::Null).await;
    assert!(download_script(command).await.starts_with("echo 'elpis-poller: its token has expired"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_customer_sees_and_updates_only_its_own_agents_and_pollers() {
    let world = start().await;
    let status = r#"{"version": "0.5.0", "updates": {}}"#;
    for sql in [
        format!(
            "INSERT INTO tpoller (id_site, name, public_key, enrolled_at, status) SELECT id, name, name, 1, '{status}' FROM tsite"
        ),
        "INSERT INTO tagent_identity (agent_name, public_key, encryption_key, id_group, version) \
         SELECT CONCAT('web-', name), name, name, id_group, '0.5.0' FROM tsite WHERE id_group>0"
            .to_owned(),
        format!(
            "INSERT INTO tagent_config (agent_name, status) SELECT agent_name, '{status}' FROM tagent_identity"
        ),
    ] {
        world.db.execute(&sql).await.unwrap();
    }
    add_release(&world);
    let states = |hosts: Value| {
        let state =
            |host: &Value| format!("{} {}", host["name"].as_str().unwrap(), host["state"].as_str().unwrap());
        Vec::from_iter(hosts.as_array().unwrap().iter().map(state))
    };
    add_user(&world, "kim", "administrator", Some("A")).await;
    let mut kim = Client::sign_in(&world, "kim", PASSWORD).await;
    for (selection, status) in [
        (json!({ "group": "B" }), 404),
        (json!({ "site": "b" }), 404),
        (json!({ "site": "hq" }), 404),
        (json!({}), 400),
        (json!({ "group": "A", "all": true }), 400),
    ] {
        assert_eq!(kim.call("POST", "agent-updates/start", selection).await.0, status);
    }
    assert_eq!(kim.call("POST", "agent-updates/start", json!({ "all": true })).await.1["hosts"], 2);
    assert_eq!(states(kim.call("GET", "agent-updates", Value::Null).await.1), ["web-a pending", "a pending"]);

    let mut web = WebClient::signed_in(&world).await;
    let csrf = format!("csrf={}", input_value(&web.get("/agents/versions").await.text, "csrf"));
    web.post("/agents/versions/start", &format!("{csrf}&site=hq")).await;
    web.post("/agents/versions/cancel", &format!("{csrf}&group=A")).await;
    assert_eq!(
        states(ok(&world, "GET", "agent-updates", Value::Null).await),
        ["a pending", "hq pending", "web-a outdated", "web-b outdated", "b outdated"]
    );
}
