//! Tests what a user of one group sees of its agents, problems and events, and which controls the pages offer.

use super::fixture::{self, GROUP, User, admin_api};
use serde_json::Value;

async fn json(user: &mut User, path: &str) -> Vec<Value> {
    serde_json::from_str(&user.read(path).await).unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn counts_include_only_the_scope_and_its_subgroups() {
    let world = fixture::start().await;
    let mut user = User::new(&world, "kim", &[("viewer", Some(GROUP))]).await;
    // Agent 1 has 20 modules, two compound alerts and a check.
    for (path, total) in [
        ("agents", "1"),
        ("modules", "23"),
        ("groups", "1"),
        ("problems", "1"),
        ("events?agent=id:1&search=(a)", "1"),
    ] {
        let response = user.web.get(&format!("/api/v1/{path}")).await;
        assert_eq!((response.status, response.header("x-total-count")), (200, total), "{path}");
    }
    let page = user.read("/").await;
    assert!(page.contains("1 of 1 agent affected") && page.contains(r#"href="/modules">23<"#), "{page}");
    assert!(!page.contains("group=700002") && !page.contains("Fault tolerance"), "{page}");
    assert!(!user.read("/agents/id:1").await.contains("Parents and children"));

    admin_api(&world, "PATCH", "/groups/Applications", r#"{"parent": "Databases"}"#).await;
    user.web.wait_for("/agents", "app-002").await;
    assert_eq!(json(&mut user, "/api/v1/modules").await.len(), 43);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn events_stay_in_the_group_in_which_they_were_recorded() {
    let world = fixture::start().await;
    let mut user = User::new(&world, "kim", &[("viewer", Some(GROUP))]).await;
    let events = json(&mut user, "/api/v1/events?kind=alerts").await;
    let shown: Vec<_> = events.iter().filter(|event| event["id"].as_u64() > Some(700_000)).collect();
    let shown: Vec<_> = shown
        .iter()
        .map(|event| ["agent", "module", "event"].map(|key| event[key].as_str().unwrap()))
        .collect();
    assert_eq!(
        shown,
        [
            ["db-001", "CPU load", "Alert (c) of (d) was suppressed: a planned downtime"],
            ["db-001", "CPU load", "Alert (a) of (b) was suppressed: a parent agent is down"],
            ["", "", "event before the agent was moved out"]
        ]
    );
    admin_api(&world, "DELETE", "/agents/id:1", "").await;
    assert_eq!(json(&mut user, "/api/v1/events?search=suppressed").await[0]["agent"], "");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn problem_does_not_name_a_parent_in_another_group() {
    let world = fixture::start().await;
    let cascade = "UPDATE tagent SET cascade_protection=1 WHERE id_agent=1; UPDATE talert_templates SET priority=4 WHERE id=1;
        INSERT INTO talert_template_modules (id_agent_module, id_alert_template, id_agent, internal_counter, times_fired)
        VALUES (700001, 1, 700001, 9, 1)";
    world.db.execute(cascade).await.unwrap();
    let mut user = User::new(&world, "kim", &[("viewer", Some(GROUP))]).await;
    assert!(user.read("/").await.contains("a parent agent is down"));
    let mut both = User::new(&world, "sasha", &[("viewer", Some("zqx-ancestor"))]).await;
    assert!(both.read("/").await.contains("the parent agent zqx-alias is down"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn controls_follow_the_permissions_in_the_objects_group() {
    let world = fixture::start().await;
    let controls = [r#"action="/problems/ack""#, "Save thresholds", r#"href="/modules/20/settings""#];
    for (role, expected) in
        [("viewer", [false; 3]), ("operator", [true, false, false]), ("administrator", [true; 3])]
    {
        let mut user =
            User::new(&world, &format!("db-{role}"), &[(role, Some(GROUP)), ("viewer", Some("zqx-group"))])
                .await;
        let page = user.read("/modules/20").await;
        assert_eq!(controls.map(|control| page.contains(control)), expected, "{role}");
        let page = user.read("/modules/700001").await;
        assert!(!page.contains("/problems/ack") && !page.contains("Save thresholds"), "{role}");
        for (path, id, is_selectable) in [
            ("/", 20, expected[0]),
            ("/events", 700_005, expected[0]),
            ("/modules", 20, expected[1]),
            // Operators can schedule a downtime for the selected agents.
            ("/agents", 1, expected[0]),
        ] {
            let page = user.read(path).await;
            let has_checkbox = |id: u32| page.contains(&format!(r#"name="id" value="{id}""#));
            assert_eq!((has_checkbox(id), has_checkbox(700_001)), (is_selectable, false), "{role}: {path}");
        }
        for path in ["/modules/700001/settings", "/agents/zqx-agent/settings", "/settings/groups/700001"] {
            assert_eq!(user.web.get(path).await.status, 403, "{role}: {path}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn changes_by_pattern_select_only_what_the_user_may_change() {
    let world = fixture::start().await;
    let mut user = User::new(&world, "kim", &[("administrator", Some(GROUP)), ("viewer", None)]).await;
    let body = r#"{"name": "*", "settings": {"description": "mine"}}"#;
    for path in ["/api/v1/agents/set", "/api/v1/modules/set"] {
        let response = user.send("POST", path, body).await;
        assert_eq!(response.status, 200, "{}", response.text);
    }
    let changed = "SELECT id_agent FROM tagent WHERE comments='mine' UNION SELECT id_agent FROM tagent_module WHERE description='mine'";
    assert_eq!(world.db.rows(changed).await.unwrap(), ["1"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn editing_a_group_keeps_its_hidden_parent() {
    let world = fixture::start().await;
    let mut user = User::new(&world, "kim", &[("administrator", Some(GROUP))]).await;
    assert!(!user.read("/settings/groups/8").await.contains(r#"name="parent""#));
    let response = user.send("POST", "/settings/groups", "order=set&group=Databases&name=Storage").await;
    assert_eq!(response.status, 303, "{}", fixture::summary(&response));
    let stored =
        world.db.rows("SELECT CONCAT(name, ' ', parent) FROM tgroup WHERE id_group=8").await.unwrap();
    assert_eq!(stored, ["Storage 700002"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn outage_is_shown_without_the_cluster() {
    let world = fixture::start().await;
    let mut user = User::new(&world, "kim", &[("viewer", Some(GROUP))]).await;
    *world.lease.lock().unwrap() = false;
    let page = user.web.wait_for("/", "Monitoring has stopped").await;
    assert!(!page.contains(r#"href="/cluster""#) && !page.contains("pill-now"), "{page}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn remote_sessions_do_not_reveal_the_agents_of_other_groups() {
    let world = fixture::start().await;
    admin_api(&world, "PATCH", "/settings", r#"{"remote_access": true}"#).await;
    let mut user = User::new(&world, "kim", &[("administrator", Some(GROUP))]).await;
    for path in ["/api/v1/remote/tickets", "/api/v1/remote/test"] {
        let mut responses = Vec::new();
        for agent in ["zqx-agent", "nil-agent"] {
            let response =
                user.send("POST", path, &format!(r#"{{"agent": "{agent}", "protocol": "ssh"}}"#)).await;
            assert_eq!(response.status, 404, "{path}: {}", response.text);
            responses.push(fixture::normalize(&response, &[agent]));
        }
        assert_eq!(responses[0], responses[1]);
    }
}
