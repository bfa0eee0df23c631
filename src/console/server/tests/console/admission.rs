//! Tests of the review of pending agents, the admission settings, and an agent's inventory, logs and addresses.

use crate::alerts::sign_in_viewer;
use crate::downtimes::{call, input_value, ok};
use crate::support::fixtures;
use crate::support::node::World;
use crate::support::web::WebClient;
use elpis_monitor::NewAgentPolicy;
use elpis_store::agent_review::hold_new_agents_by_default;
use elpis_store::testdb::TestDb;
use serde_json::{Value, json};

/// Adds the pending agents held-1, held-2, held-3 and `<b>é&`, each with two reports. Gives agent 1 an inventory, 120
/// log lines and two address changes.
pub(crate) async fn add_pending_and_inventory(world: &World) {
    let lines: Vec<String> = (1..=120)
        .map(|n| {
            format!(
                "(1, {n}, '{}', 'line {n} <i>{}')",
                ["syslog", "app"][n % 2],
                ["100%", "OK"][(n % 60).min(1)]
            )
        })
        .collect();
    for sql in [
        "INSERT INTO tagent_pending (name, shard, first_seen, last_seen, address, group_name, os) \
         SELECT name, 0, UNIX_TIMESTAMP()-600, UNIX_TIMESTAMP(), '192.0.2.7', 'Lab', 'Linux' FROM (SELECT 'held-1' AS name \
         UNION SELECT 'held-2' UNION SELECT 'held-3' UNION SELECT '<b>é&') n",
        "INSERT INTO treport_held (agent_name, report_key, file_name, received_ms, size, content) \
         SELECT name, UNHEX(SHA2(CONCAT(name, n), 256)), 'a.1.data', n, 4, 'test' FROM tagent_pending, (SELECT 1 AS n UNION SELECT 2) r",
        "INSERT INTO tagent_inventory (id_agent, name, utimestamp, data) VALUES (1, 'CPU', 100, 'Xeon;2 GHz'), \
         (1, 'Software', 100, 'bash;5.2;shell\n<i>curl;8.5\nwide;2;3;4;5;6;7')",
        "INSERT INTO tagent_address_change (id_agent, utimestamp, old_address, new_address) \
         VALUES (1, 100, '192.0.2.1', '192.0.2.2'), (1, 200, '192.0.2.2', '192.0.2.3')",
        &format!("INSERT INTO tagent_log (id_agent, utimestamp, source, line) VALUES {}", lines.join(", ")),
    ] {
        world.db.execute(sql).await.unwrap();
    }
}

async fn start() -> World {
    let world = World::start().await;
    fixtures::fill(&world, 2).await;
    add_pending_and_inventory(&world).await;
    world
}

async fn get(world: &World, path: &str) -> Value {
    ok(world, "GET", path, Value::Null).await
}

/// Returns the name, state, number of held reports and approved group of each listed agent.
async fn review_list(world: &World) -> Vec<String> {
    let describe = |one: &Value| {
        let fields = ["name", "state", "held_reports", "approved_group"].map(|field| one[field].to_string());
        fields.join(" ").replace('"', "").trim().to_owned()
    };
    get(world, "pending-agents").await.as_array().unwrap().iter().map(describe).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn decisions_are_atomic_audited_and_reversible() {
    let world = start().await;
    let decide = async |action: &str, body: Value| {
        call(&world, "POST", &format!("pending-agents/{action}"), body).await
    };
    let before = review_list(&world).await;
    for (body, status) in [
        (json!({ "names": ["held-1", "HELD-2"] }), 404),
        (json!({ "names": ["held-1 "] }), 404),
        (json!({ "names": ["x".repeat(300)] }), 404),
        (json!({ "names": ["held-1"], "group": "Nowhere" }), 404),
        (json!({ "names": [] }), 400),
    ] {
        assert_eq!(decide("approve", body.clone()).await.0, status, "{body}");
    }
    assert_eq!(review_list(&world).await, before);

    let approval = json!({ "names": ["held-1", "held-1"], "group": "web" });
    assert_eq!(decide("approve", approval.clone()).await.1["changed"], 1);
    assert_eq!(decide("approve", approval).await.1["changed"], 0);
    assert_eq!(decide("reject", json!({ "names": ["held-2", "<b>é&"] })).await.1["changed"], 2);
    assert_eq!(
        review_list(&world).await,
        ["held-3 pending 2", "held-1 approved 2 Web", "<b>é& rejected 0", "held-2 rejected 0"]
    );
    let audit = get(&world, "audit?search=held-1").await.to_string();
    assert!(audit.contains("agent approve"), "{audit}");

    assert_eq!(decide("approve", json!({ "names": ["held-2"] })).await.0, 200);
    assert_eq!(decide("forget", json!({ "names": ["held-3", "<b>é&"] })).await.0, 200);
    assert_eq!(review_list(&world).await, ["held-1 approved 2 Web", "held-2 approved 0"]);

    // While its reports are being processed, the agent can only be deleted, which takes them along.
    ok(&world, "POST", "agents", json!({ "name": "held-1" })).await;
    assert_eq!(decide("reject", json!({ "names": ["held-1"] })).await.0, 409);
    ok(&world, "DELETE", "agents/held-1", Value::Null).await;
    assert_eq!(review_list(&world).await, ["held-2 approved 0"]);
    assert!(world.db.rows("SELECT file_name FROM treport_held").await.unwrap().is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_bulk_decision_covers_only_the_agents_that_were_shown() {
    let world = start().await;
    let mut web = WebClient::signed_in(&world).await;
    assert!(web.get("/agents").await.text.contains("4 agents are waiting for approval"));
    let home = web.get("/").await.text;
    assert!(
        home.contains("4 agents are waiting for approval") && home.contains("href=\"/agents/pending\""),
        "{home}"
    );
    let mut viewer = sign_in_viewer(&world).await;
    assert!(!viewer.get("/").await.text.contains("waiting for approval"));
    let list = web.get("/agents/pending").await.text;
    assert!(list.contains("&lt;b&gt;é&amp;") && !list.contains("<b>é"), "{list}");
    assert_eq!(web.get("/agents/pending/approve?id=gone").await.status, 400);

    let page = web.get("/agents/pending/approve?all=yes&q=held").await.text;
    assert!(page.contains("Approve 3 agents?") && page.matches("name=\"id\"").count() == 3, "{page}");
    let csrf = input_value(&page, "csrf");
    let approved = web
        .post("/agents/pending/approve", &format!("csrf={csrf}&id=held-1&id=held-2&group=Web&all=yes"))
        .await;
    assert!(web.get(approved.header("location")).await.text.contains("2 agents approved."));
    assert_eq!(web.post("/agents/pending/reject", &format!("csrf={csrf}&id=held-3")).await.status, 303);
    assert_eq!(
        web.post("/agents/pending/forget", &format!("csrf={csrf}&id=%3Cb%3E%C3%A9%26")).await.status,
        303
    );
    assert_eq!(
        review_list(&world).await,
        ["held-1 approved 2 Web", "held-2 approved 2 Web", "held-3 rejected 0"]
    );
    for path in ["/agents", "/"] {
        assert!(!web.get(path).await.text.contains("waiting for approval"), "{path}");
    }
    assert_eq!(
        web.get("/agents/pending/approve?all=yes").await.status,
        400,
        "earlier decisions are not included"
    );
    assert!(web.get("/agents/pending/approve?id=held-3").await.text.contains("1 agent already rejected"));

    let list = viewer.get("/agents/pending").await.text;
    assert!(list.contains("held-3") && !list.contains("Approve…"), "{list}");
    assert_eq!(viewer.get("/agents/pending/approve?id=held-3").await.status, 403);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_decision_discards_a_limited_amount_of_reports() {
    let world = start().await;
    world.db.execute("UPDATE treport_held SET size=12<<20").await.unwrap();
    let names = json!({ "names": ["held-1", "held-2", "held-3"] });
    let (status, error) = call(&world, "POST", "pending-agents/reject", names.clone()).await;
    assert!(status == 400 && error.to_string().contains("select fewer agents"), "{error}");
    ok(&world, "POST", "pending-agents/approve", names).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_appliance_default_applies_only_to_an_unused_database_without_a_policy() {
    // A fresh test database is migrated but has no policy, like one whose first setup was interrupted.
    let db = TestDb::fresh().await.unwrap();
    let store = db.store().await.unwrap();
    for (sql, expected) in [
        ("INSERT INTO tagent (name, shard) VALUES ('a', 0)", NewAgentPolicy::Accept),
        ("DELETE FROM tagent", NewAgentPolicy::Hold),
        ("UPDATE tconfig SET value='refuse' WHERE token='new_agents'", NewAgentPolicy::Refuse),
    ] {
        db.execute(sql).await.unwrap();
        hold_new_agents_by_default(&db.endpoint()).await.unwrap();
        assert_eq!(store.settings().await.unwrap().new_agents, expected, "{sql}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_installation_with_a_user_accepts_new_agents_until_the_policy_is_changed() {
    let world = World::start().await;
    world.password().await;
    let store = world.db.store().await.unwrap();
    let policy = async || store.settings().await.unwrap().new_agents;
    hold_new_agents_by_default(&world.db.endpoint()).await.unwrap();
    assert_eq!(policy().await, NewAgentPolicy::Accept);
    assert_eq!(call(&world, "PATCH", "settings", json!({ "new_agents": "maybe" })).await.0, 400);
    ok(&world, "PATCH", "settings", json!({ "new_agents": "refuse" })).await;
    assert_eq!(policy().await, NewAgentPolicy::Refuse);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_group_can_require_only_a_password_that_it_has() {
    let world = World::start().await;
    let required =
        async || world.db.rows("SELECT CAST(id_group AS CHAR) FROM tgroup_password_required").await.unwrap();
    assert_eq!(
        call(&world, "POST", "groups", json!({ "name": "Lab", "require_password": true })).await.0,
        400
    );
    let lab = json!({ "name": "Lab", "require_password": true, "group_password": "hush" });
    let id = ok(&world, "POST", "groups", lab.clone()).await["id"].to_string();
    assert_eq!(required().await, [id]);
    assert_eq!(call(&world, "PATCH", "groups/Lab", json!({ "group_password": "" })).await.0, 400);

    let mut web = WebClient::signed_in(&world).await;
    let page = web.get("/settings/groups").await.text;
    assert!(page.contains("every report needs the group password") && !page.contains("hush"), "{page}");
    let form =
        format!("csrf={}&order=set&group=Lab&name=Lab&require_password=yes", input_value(&page, "csrf"));
    assert_eq!(web.post("/settings/groups", &form).await.status, 303);
    assert_eq!(required().await.len(), 1);
    assert_eq!(web.post("/settings/groups", &format!("{form}&remove_password=yes")).await.status, 303);
    assert!(required().await.is_empty());

    ok(&world, "PATCH", "groups/Lab", lab).await;
    ok(&world, "DELETE", "groups/Lab", Value::Null).await;
    assert!(required().await.is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn shows_inventory_logs_and_addresses_as_text() {
    let world = start().await;
    let mut web = sign_in_viewer(&world).await;
    assert_eq!(
        get(&world, "agents/id:1/inventory").await[1],
        json!({ "name": "Software", "timestamp": 100, "items": 3 })
    );
    assert_eq!(get(&world, "agents/id:1/inventory/CPU").await, json!([{ "values": ["Xeon", "2 GHz"] }]));
    assert_eq!(call(&world, "GET", "agents/id:2/inventory/CPU", Value::Null).await.0, 404);
    let page = web.get("/agents/id:1/inventory?section=Software").await.text;
    assert!(page.contains("&lt;i&gt;curl") && page.contains(">6;7<"), "{page}");
    assert!(!web.get("/agents/id:1/inventory?section=Software&q=bash").await.text.contains("curl"));
    assert!(web.get("/agents/id:2/inventory").await.text.contains("No inventory"));

    for (query, total, newest) in [
        ("limit=5", "120", json!(120)),
        ("offset=110", "120", json!(10)),
        ("offset=500", "120", Value::Null),
        ("source=app&search=ok", "60", json!(119)),
        ("search=%25&before=120", "1", json!(60)),
    ] {
        let response = web.get(&format!("/api/v1/agents/id:1/logs?{query}")).await;
        let lines: Value = serde_json::from_str(&response.text).unwrap();
        assert_eq!((response.header("x-total-count"), &lines[0]["timestamp"]), (total, &newest), "{query}");
    }
    let page = web.get("/agents/id:1/logs?page=2").await.text;
    assert!(page.contains("101–120 of 120 log lines") && page.contains("line 20 &lt;i&gt;"), "{page}");
    assert!(web.get("/agents/id:2/logs").await.text.contains("No log lines"));

    assert_eq!(get(&world, "agents/id:1/addresses").await[0]["new_address"], "192.0.2.3");
    assert!(web.get("/agents/id:1").await.text.contains("was 192.0.2.2"));
}
