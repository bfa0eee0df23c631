//! What an administrator of one group can do to the objects that also concern other groups.

use crate::downtimes::{input_value, ok};
use crate::news_and_links::{assert_contains, assert_refused};
use crate::providers::add_proxy;
use crate::support::fixtures::fill;
use crate::support::node::World;
use crate::support::web::WebClient;
use serde_json::{Value, json};

/// An administrator of the group Databases.
pub(crate) struct Editor {
    web: WebClient,
    csrf: String,
}

impl Editor {
    /// Adds the user, the agent `inside` in their group, and the agent `outside` in Web.
    pub(crate) async fn add(world: &World) -> Editor {
        fill(world, 2).await;
        let agents = "UPDATE tagent SET id_group=IF(id_agent=1, 8, 12), name=IF(id_agent=1, 'inside', 'outside'), alias=name";
        world.db.execute(agents).await.unwrap();
        world.password().await;
        let password = "violet-anchor-Mango-71";
        let user =
            json!({ "name": "kim", "password": password, "role": "administrator", "group": "Databases" });
        ok(world, "POST", "users", user).await;
        let mut web = WebClient::open(world).await;
        assert_eq!(web.post("/sign-in", &format!("name=kim&password={password}")).await.status, 303);
        Editor { csrf: input_value(&web.get("/services/new").await.text, "csrf"), web }
    }

    /// Calls the API, asserts the status, and returns the body.
    pub(crate) async fn call(&mut self, request: &str, body: Value, status: u16) -> String {
        let (method, path) = request.split_once(' ').unwrap();
        let headers = [("x-csrf-token", self.csrf.as_str()), ("content-type", "application/json")];
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let response = self.web.send(method, &format!("/api/v1/{path}"), &body, &headers).await;
        assert_eq!(response.status, status, "{request} {body}: {}", response.text);
        response.text
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_later_edit_does_not_widen_a_pattern() {
    let world = World::start().await;
    let mut kim = Editor::add(&world).await;
    let sum = json!({ "name": "Sum", "agent": "inside", "expression": "sum({*/Uptime})" });
    kim.call("POST synthetic-modules", sum, 200).await;
    let path =
        format!("synthetic-modules/{}", ok(&world, "GET", "synthetic-modules", Value::Null).await[0]["id"]);
    let store = world.db.store().await.unwrap();
    let groups_after = async |expression: &str| {
        ok(&world, "PATCH", &path, json!({ "expression": expression })).await;
        store.derived_definitions().await.unwrap().0.into_values().next().unwrap().author_groups
    };
    assert_eq!(groups_after("sum({*/Uptime}) / 60").await, Some(vec![8]));
    let wider = json!({ "expression": "sum({*/Uptime}) + {outside/Uptime}" });
    assert_refused(&world, &format!("PATCH {path}"), wider, 400, "name a group in each pattern").await;
    assert_eq!(groups_after("sum({*/Uptime} in {Databases}) + {outside/Uptime}").await, None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_object_with_parts_in_another_group_is_not_deleted() {
    let world = World::start().await;
    let mut kim = Editor::add(&world).await;
    let service =
        json!({ "name": "Shop", "agent": "inside", "members": ["inside/Uptime", "outside/Uptime"] });
    let id = ok(&world, "POST", "services", service).await["objects"][0]["id"].clone();
    ok(&world, "POST", "graphs", json!({ "name": "Mixed", "group": "Databases", "modules": [20, 40] })).await;
    let service = format!("services/{id}");
    for (path, status) in
        [(service.as_str(), 403), (&format!("modules/{id}"), 403), ("agents/inside", 403), ("graphs/1", 409)]
    {
        let text = kim.call(&format!("DELETE {path}"), Value::Null, status).await;
        assert_contains(&text, &["groups that you cannot view"]);
    }
    ok(&world, "PATCH", &service, json!({ "members": ["inside/Uptime"] })).await;
    kim.call(&format!("DELETE {service}"), Value::Null, 200).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sending_a_group_other_groups_data_warns_until_customers_are_separated() {
    let world = World::start().await;
    let mut kim = Editor::add(&world).await;
    let warnings = async |request: &str, body: Value| {
        let (method, path) = request.split_once(' ').unwrap();
        ok(&world, method, path, body).await["separation_warnings"].to_string()
    };
    let (rule, team) = ("PUT alerts/rules/All", "PUT alerts/channels/Team");
    assert_eq!(warnings(team, json!({ "to": "dba@example.org" })).await, "null");
    assert_eq!(warnings(rule, json!({ "when": "critical", "notify": "Team" })).await, "null");
    assert_contains(
        &warnings(team, json!({ "group": "Databases" })).await,
        &["the rule", "belongs to Databases"],
    );
    assert_contains(
        &ok(&world, "GET", "alerts/rules", Value::Null).await.to_string(),
        &[r#""exposed_to":"Databases""#],
    );

    let report = json!({ "name": "Monthly", "group": "Databases", "items": [{ "type": "inventory" }] });
    assert_eq!(warnings("POST reports", report).await, "null");
    let schedule = json!({ "name": "Mail", "owner": "admin", "report": "1", "frequency": "monthly", "recipients": ["kim@example.org"] });
    assert_contains(&warnings("POST report-schedules", schedule).await, &["the schedule"]);
    assert_eq!(ok(&world, "GET", "report-schedules", Value::Null).await[0]["exposed_to"], "Databases");
    let implied = json!({ "check": "ping shop.example" });
    ok(&world, "POST", "groups", json!({ "name": "Alpha" })).await;
    ok(&world, "POST", "agents", json!({ "name": "shop.example" })).await;
    ok(&world, "PATCH", "agents/shop.example", json!({ "group": "Alpha" })).await;
    assert_contains(&warnings("POST checks", implied.clone()).await, &["the users of Alpha"]);
    assert_contains(&kim.call("POST checks", implied, 409).await, &["--agent"]);

    let compound = json!({ "agent": "inside", "when": "Uptime on inside and Uptime on outside" });
    assert_contains(&warnings("PUT alerts/compounds/Both", compound).await, &["the compound alert"]);
    let service = json!({ "name": "Shop", "agent": "inside", "members": ["outside/Uptime"] });
    assert_contains(&warnings("POST services", service).await, &["the derived module"]);
    assert_eq!(warnings("PATCH agents/shop.example", json!({ "group": "Web" })).await, "null");
    assert_contains(
        &warnings("PATCH agents/outside", json!({ "group": "Alpha" })).await,
        &["the compound alert", "the derived module"],
    );

    // Existing cases are listed, and can still be changed.
    add_proxy(&world).await;
    assert_eq!(ok(&world, "GET", "coverage?kind=open_mapping", Value::Null).await, json!([]));
    let existing = warnings("PATCH settings", json!({ "separate_customers": true })).await;
    assert_contains(&existing, &["the rule", "the schedule", "the identity provider portal"]);
    let gaps = ok(&world, "GET", "coverage?kind=open_mapping", Value::Null).await;
    assert_contains(&gaps.to_string(), &["Mappings of portal have no group"]);
    let mappings = world.db.rows("SELECT HEX(mappings) FROM tidentity_provider").await.unwrap().concat();
    world.db.execute("UPDATE tidentity_provider SET mappings='{}'").await.unwrap();
    let gaps = ok(&world, "GET", "coverage?kind=open_mapping", Value::Null).await;
    assert_contains(&gaps.to_string(), &["Mappings of portal"]);
    world.db.execute(&format!("UPDATE tidentity_provider SET mappings=UNHEX('{mappings}')")).await.unwrap();
    let portal = "PATCH identity-providers/portal";
    let mappings = json!({ "mappings": ["noc => operator", "acme => viewer in Databases"] });
    assert_contains(&warnings(portal, mappings).await, &["the identity provider portal"]);
    assert_contains(&warnings(rule, json!({ "description": "Old" })).await, &["the rule"]);
    let (mail, both) = ("PATCH report-schedules/1", ["kim@example.org", "sam@example.org"]);
    assert_refused(&world, mail, json!({ "recipients": both }), 400, "the schedule").await;
    assert_refused(&world, team, json!({ "to": "dba@example.org, sam@example.org" }), 400, "the rule").await;
    assert_contains(&warnings(mail, json!({ "name": "Post" })).await, &["the schedule"]);
    assert_eq!(warnings(rule, json!({ "group": "Databases" })).await, "null");

    let dashboard = json!({ "name": "Wall", "group": "Databases", "widgets": [{ "type": "status_grid" }] });
    ok(&world, "POST", "dashboards", dashboard).await;
    let file = json!({ "version": 1, "rules": [{ "name": "New", "when": "critical", "notify": "Team" }] });
    let sum =
        |inputs: &str| json!({ "name": "Sum", "agent": "inside", "expression": format!("sum({inputs})") });
    for (request, body, reason) in [
        ("POST synthetic-modules", sum("{*/Uptime}"), "the derived module"),
        (rule, json!({ "group": "Web" }), "the rule"),
        ("POST config", file, "the rule"),
        ("POST share-links", json!({ "label": "Lobby", "dashboard": 1, "user": "admin" }), "the share link"),
        ("POST users", json!({ "name": "sam" }), "needs a group"),
        (portal, json!({ "mappings": ["noc => operator", "* => viewer"] }), "needs a group"),
    ] {
        assert_refused(&world, request, body, 400, reason).await;
    }
    assert_eq!(warnings("POST synthetic-modules", sum("{*/Uptime} in {Databases}")).await, "null");
    // A member that has left its author's groups is unavailable, until somebody who views it saves the service.
    ok(&world, "PATCH", "agents/shop.example", json!({ "group": "Databases" })).await;
    let service = json!({ "name": "Own", "agent": "inside", "members": ["shop.example"] });
    let added: Value = serde_json::from_str(&kim.call("POST services", service, 200).await).unwrap();
    let save = format!("PATCH services/{}", added["objects"][0]["id"]);
    ok(&world, "PATCH", "agents/shop.example", json!({ "group": "Web" })).await;
    assert_refused(&world, &save, json!({ "members": ["shop.example"] }), 400, "the derived module").await;

    let link = json!({ "label": "Lobby", "dashboard": 1, "user": "kim" });
    assert_eq!(warnings("POST share-links", link).await, "null");
    let grant = json!({ "role": "viewer" });
    assert_refused(&world, "POST users/kim/grant", grant, 400, "the share link").await;
    let page = json!({ "name": "shop", "components": ["inside"] });
    assert_contains(&kim.call("POST status-pages", page, 403).await, &["in all groups"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_report_without_a_group_is_not_sent_to_a_customers_address_unnoticed() {
    let world = World::start().await;
    world.password().await;
    let team = json!({ "to": "dba@example.org, noc@example.org", "group": "Databases" });
    ok(&world, "PUT", "alerts/channels/Team", team).await;
    ok(&world, "PUT", "alerts/channels/Own", json!({ "to": "noc@example.org" })).await;
    let limited = json!({ "type": "inventory", "group": "Databases" });
    for (name, item) in [("All", json!({ "type": "inventory" })), ("Limited", limited)] {
        ok(&world, "POST", "reports", json!({ "name": name, "group": "Ungrouped", "items": [item] })).await;
    }
    let schedule = |name: &str, report: &str, to: &str| json!({ "name": name, "owner": "admin", "report": report, "frequency": "monthly", "recipients": [to] });
    for (name, report, to, is_exposed) in [
        ("Saved", "1", "dba@example.org", true),
        ("Built-in", "monthly-availability", "DBA@example.org", true),
        ("Limited", "2", "dba@example.org", false),
        ("Own", "1", "noc@example.org", false),
    ] {
        let added = ok(&world, "POST", "report-schedules", schedule(name, report, to)).await;
        let warnings = added["separation_warnings"].to_string();
        assert_eq!(warnings.contains("to an address of the channel"), is_exposed, "{name}: {warnings}");
    }
    let listed = ok(&world, "GET", "report-schedules", Value::Null).await.to_string();
    assert_eq!(listed.matches(r#""exposed_to":"Databases""#).count(), 2, "{listed}");

    ok(&world, "PATCH", "settings", json!({ "separate_customers": true })).await;
    ok(&world, "PATCH", "report-schedules/1", json!({ "name": "Renamed" })).await;
    let new = schedule("New", "monthly-availability", "dba@example.org");
    assert_refused(&world, "POST report-schedules", new, 400, "to an address of the channel").await;
}
