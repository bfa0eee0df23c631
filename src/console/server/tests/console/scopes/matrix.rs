//! Sends every operation, page and form as each preset role, for objects inside and outside the role's group, and
//! checks what the declared permission implies.

use super::fixture::{self, GROUP, User, admin_api, difference, normalize, summary};
use super::routes::{Place, Route};
use crate::support::node::World;
use crate::support::web::Response;
use elpis_access::{Access, Grant, Permission, Preset};
use serde_json::Value;

/// Valid bodies of API operations. Any other gets an empty object, which passes the permission check too.
const BODIES: &[(&str, &str)] = &[
    ("agent set", r#"{"description": "changed"}"#),
    ("agent copy-checks", r#"{"from": "id:1"}"#),
    ("custom-field set", r#"{"name": "Rack", "value": "changed"}"#),
    ("module set", r#"{"unit": "changed"}"#),
    ("template apply", r#"{"agents": "id:1"}"#),
    ("template from-agent", r#"{"name": "derived", "modules": "CPU*"}"#),
    ("template copy", r#"{"name": "changed"}"#),
    ("policy set", r#"{"description": "changed"}"#),
    ("graph set", r#"{"name": "changed", "modules": [21]}"#),
    ("report set", r#"{"name": "changed"}"#),
    ("report item add", r#"{"type": "events"}"#),
    ("report item set", r#"{"title": "changed"}"#),
    ("dashboard set", r#"{"name": "changed"}"#),
    ("dashboard widget add", r#"{"type": "problems"}"#),
    ("dashboard widget set", r#"{"title": "changed"}"#),
    ("share create", r#"{"label": "changed", "map": 1}"#),
    ("status-page set", r#"{"title": "changed"}"#),
    ("status-page post", r#"{"title": "changed"}"#),
    ("status-page set-logo", r#"{"content": "iVBORw0KGgoAAAANSUhEUgAAAAEAAAABAAAAAElFTkQ="}"#),
    ("map set", r#"{"name": "changed"}"#),
    ("map add-item", r#"{"label": "changed"}"#),
    ("map set-item", r#"{"x": 10}"#),
    ("map set-background", r#"{"content": "iVBORw0KGgoAAAANSUhEUgAAAAEAAAABAAAAAElFTkQ="}"#),
    ("discovery ignore", r#"{"all": true}"#),
    ("discovery accept", r#"{"all": true}"#),
    ("group set", r#"{"description": "changed"}"#),
    ("remote target set", r#"{"user": "changed"}"#),
    ("remote recording set", r#"{"enabled": true}"#),
    ("remote session end", "{}"),
    ("problem note", r#"{"note": "changed"}"#),
    ("problem ack", r#"{"note": "changed"}"#),
    ("incident set", r#"{"priority": "low"}"#),
    ("incident note", r#"{"note": "changed"}"#),
    ("incident link", r#"{"events": [1]}"#),
    ("incident attach", r#"{"name": "changed", "content": "YQ=="}"#),
    ("event mark", r#"{"state": "in_process"}"#),
];

/// The beginnings of the names of operations that reach beyond one group, and therefore need their permission in all
/// groups. Deleting the own group changes its parent.
const FOR_ALL_GROUPS: &[&str] = &[
    "agent pending",
    "agent approve",
    "agent reject",
    "agent forget",
    "agent collection",
    "alert command",
    "alert delivery",
    "alert setup",
    "config export",
    "discovery add",
    "discovery set",
    "discovery delete",
    "group delete",
    "trap filter",
    "trap rule",
    "mib add",
    "mib delete",
    "incident source add",
    "incident source delete",
    "custom-field define",
    "custom-field delete",
];

/// The paths below which each object that has a name is unique in the cluster, and is created by `PUT`. Using another
/// group's name fails, whereas a missing one is created.
const CREATED_BY_NAME: &str = "/api/v1/alerts/";

async fn send(user: &mut User, route: &Route, place: Place) -> Response {
    let body = match BODIES.iter().find(|(name, _)| *name == route.operation.name) {
        _ if !route.is_api() => format!("order={}", route.action),
        Some((_, body)) => (*body).to_owned(),
        None => "{}".to_owned(),
    };
    user.send(route.method, &route.url(place).0, &body).await
}

/// Returns everything that a user could change in the other team's group.
async fn outside_state(world: &World) -> Vec<String> {
    let mut objects = Vec::new();
    let mut sections = vec![admin_api(world, "GET", "/config", "").await];
    for path in [
        "/problems",
        "/problems/resolved",
        "/events",
        "/incidents",
        "/traps",
        "/downtimes",
        "/remote/sessions",
        "/remote/targets",
        "/enrollment/tokens",
        "/share-links",
        "/alerts/notifications",
        "/users",
    ] {
        sections.push(admin_api(world, "GET", path, "").await);
    }
    while let Some(section) = sections.pop() {
        match section {
            Value::Object(members) => sections.extend(members.into_values()),
            Value::Array(items) => objects.extend(items.iter().map(Value::to_string)),
            _ => {}
        }
    }
    objects.retain(|object| object.contains(fixture::MARKER));
    objects.sort();
    objects
}

async fn check_outside(user: &mut User, route: &Route, failures: &mut Vec<String>) {
    let (Some(key), Some(missing_key)) = (route.url(Place::Outside).1, route.url(Place::Missing).1) else {
        return;
    };
    let outside = send(user, route, Place::Outside).await;
    if route.method == "PUT" && route.path.starts_with(CREATED_BY_NAME) {
        failures.extend((outside.status < 400).then(|| format!("{route} outside: {}", summary(&outside))));
        return;
    }
    let missing = send(user, route, Place::Missing).await;
    let [a, b] = [&outside, &missing].map(|response| normalize(response, &[key, missing_key]));
    failures.extend((a != b).then(|| format!("{route} outside: {}", difference(&a, &b))));
}

/// A derived module with inputs in other groups cannot be deleted.
const USE_VISIBLE_INPUTS: &str = "UPDATE tderived_module SET definition=JSON_SET(definition, '$.inputs', \
    JSON_ARRAY(JSON_OBJECT('module', JSON_OBJECT('id', 20, 'name', 'own', 'group', 8)))) WHERE id_agent_module<700000";

async fn check_preset(preset: Preset) {
    let world = fixture::start().await;
    let mut user = User::new(&world, "kim", &[(preset.name(), Some(GROUP))]).await;
    let access = Access::from_grants(
        &[Grant { permissions: preset.permissions().to_vec(), group: Some(8) }],
        &[(8, 0)],
    );
    let (mut permitted, denied): (Vec<_>, Vec<_>) =
        Route::all().into_iter().partition(|route| access.has(route.operation.permission));
    let (before, mut failures) = (outside_state(&world).await, Vec::new());
    for route in &denied {
        for place in [Place::Inside, Place::Outside] {
            let response = send(&mut user, route, place).await;
            failures.extend(
                (response.status != 403).then(|| format!("{route} is not denied: {}", summary(&response))),
            );
        }
    }
    // Changes to the own account would end the session, and select no group.
    permitted.retain(|route| route.method == "GET" || route.operation.permission != Permission::ChangeOwn);
    for route in &permitted {
        check_outside(&mut user, route, &mut failures).await;
    }
    for (old, new) in before.iter().zip(outside_state(&world).await.iter().chain([&String::new()])) {
        failures.extend((old != new).then(|| format!("changed outside: {}", difference(new, old))));
    }
    // Agents are deleted last, because everything else belongs to them.
    permitted.sort_by_key(|route| {
        (route.method != "GET", route.method == "DELETE", route.operation.name == "agent delete")
    });
    for route in &permitted {
        if ["service delete", "synthetic delete", "prediction delete"].contains(&route.operation.name) {
            world.db.execute(USE_VISIBLE_INPUTS).await.unwrap();
        }
        let response = send(&mut user, route, Place::Inside).await;
        let is_valid = route.is_api() && BODIES.iter().any(|(name, _)| *name == route.operation.name);
        let is_object_read = route.method == "GET" && route.url(Place::Inside).1.is_some();
        let needs_all_groups = FOR_ALL_GROUPS.iter().any(|start| route.operation.name.starts_with(start));
        let is_expected = match response.status {
            status if needs_all_groups => (400..500).contains(&status),
            401 | 403 | 500.. => false,
            // Only a user who manages users can see others.
            404 if route.is_api() && route.operation.name == "user show" => {
                !access.has(Permission::ManageUsers)
            }
            404 if is_object_read => false,
            status => !is_valid || status < 300,
        };
        failures.extend((!is_expected).then(|| format!("{route} inside: {}", summary(&response))));
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn viewer_of_one_group() {
    check_preset(Preset::Viewer).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn operator_of_one_group() {
    check_preset(Preset::Operator).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn administrator_of_one_group() {
    check_preset(Preset::Administrator).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn presets_in_all_groups() {
    let world = fixture::start().await;
    let mut failures = Vec::new();
    for preset in Preset::ALL {
        let mut user =
            User::new(&world, &format!("global-{}", preset.name()), &[(preset.name(), None)]).await;
        for route in Route::all() {
            let is_permitted = Access::of_preset(preset).has(route.operation.permission);
            // `every_operation` makes the permitted changes. The stream of the Cluster page does not end.
            if is_permitted && (route.method != "GET" || route.path.starts_with("/live/")) {
                continue;
            }
            let response = send(&mut user, &route, Place::Outside).await;
            if (response.status == 403) == is_permitted {
                failures.push(format!("{}: {route}: {}", preset.name(), summary(&response)));
            }
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn viewing_another_group_does_not_allow_changing_it() {
    let world = fixture::start().await;
    let mut user = User::new(&world, "kim", &[("viewer", None), ("administrator", Some(GROUP))]).await;
    let (before, mut failures) = (outside_state(&world).await, Vec::new());
    for route in
        Route::all().iter().filter(|route| route.method != "GET" && route.url(Place::Outside).1.is_some())
    {
        let response = send(&mut user, route, Place::Outside).await;
        // Deleting an object that does not exist may succeed, so only the state tells.
        if response.status >= 500 || (response.status < 300 && route.method != "DELETE") {
            failures.push(format!("{route}: {}", summary(&response)));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
    let samples = r#"{"agent": "zqx-agent", "samples": [{"module": "Rows", "value": 1}]}"#;
    assert_eq!(user.send("POST", "/api/v1/samples", samples).await.status, 404);
    assert_eq!(outside_state(&world).await, before);
}
