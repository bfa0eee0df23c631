//! Tests for the schemas of the OpenAPI document and for the error format.

use crate::support::fixtures::{add_alerts, fill};
use crate::support::node::{World, socket_request};
use crate::support::schema::{DOCUMENT, resolve, response_schema, validate};
use elpis_console::operations::OPERATIONS;
use serde_json::{Value, json};

async fn call(world: &World, method: &str, path: &str, body: &str) -> Value {
    let (status, text) = socket_request(&world.api_socket(), method, path, body).await;
    assert!((200..300).contains(&status), "{method} {path}: {status} {text}");
    serde_json::from_str(&text).unwrap_or_else(|e| panic!("{path}: {e}: {text}"))
}

#[test]
fn validation_rejects_missing_and_unknown_fields() {
    let groups = response_schema(&DOCUMENT["paths"]["/api/v1/groups"]["get"]);
    for invalid in [json!({ "id": 1 }), json!({ "id": 1, "name": "a", "parent": null, "other": 1 })] {
        assert!(validate(groups, &json!([invalid])).is_err(), "{invalid}");
    }
}

#[test]
fn every_operation_has_a_response_schema() {
    for operation in OPERATIONS.iter().filter(|operation| !operation.local) {
        let described = &DOCUMENT["paths"][operation.path][operation.method.to_lowercase()];
        // A download has no JSON response.
        if described["responses"]["2XX"]["content"].get("application/json").is_none() {
            continue;
        }
        let schema = response_schema(described);
        let object = resolve(schema.get("items").unwrap_or(schema));
        assert!(
            object["type"] == "object" && object["description"].is_string(),
            "{} needs `.response::<T>()` with a documented struct, or a list of them: {object}",
            operation.name
        );
    }
}

#[test]
fn request_schemas_type_lists_as_arrays_and_require_only_what_is_needed() {
    let body =
        |path: &str| &DOCUMENT["paths"][path]["post"]["requestBody"]["content"]["application/json"]["schema"];
    assert_eq!(body("/api/v1/config")["required"], json!(["version"]));
    for (path, name) in
        [("config", "agents"), ("config", "rules"), ("checks/bulk", "checks"), ("modules/set", "ids")]
    {
        assert_eq!(
            resolve(&body(&format!("/api/v1/{path}"))["properties"][name])["type"],
            "array",
            "{path} {name}"
        );
    }
    let problems = &DOCUMENT["paths"]["/api/v1/problems"]["get"]["responses"]["2XX"];
    assert_eq!(problems["headers"]["X-Total-Count"]["schema"]["type"], "integer");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn errors_name_the_size_limit_and_never_echo_a_large_body() {
    let world = World::start().await;
    let send =
        async |path: &str, body: String| socket_request(&world.api_socket(), "POST", path, &body).await;
    for (path, limit) in
        [("/api/v1/checks", 4 << 20), ("/api/v1/groups", 4 << 20), ("/api/v1/config", 8 << 20)]
    {
        let (status, text) = send(path, " ".repeat(limit + 1)).await;
        assert!(
            status == 413 && text.contains(&format!("the limit is {limit} bytes")),
            "{path}: {status} {text}"
        );
    }
    let large = "x".repeat(1 << 20);
    for (path, body) in [
        ("/api/v1/checks", json!({ "check": large })),
        ("/api/v1/checks/bulk", json!({ "checks": large })),
        ("/api/v1/groups", json!({ "name": large })),
        ("/api/v1/config", json!({ "version": 1, "agents": [{ "name": "a", "interval": large }] })),
        ("/api/v1/config", json!({ "version": 1, "downtimes": vec![json!({}); 5000] })),
    ] {
        let (status, text) = send(path, body.to_string()).await;
        assert!(status == 400 && text.len() < 8000, "{path}: {status}, {} bytes", text.len());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn renamed_fields_are_sent_under_both_names() {
    let world = World::start().await;
    fill(&world, 2).await;
    add_alerts(&world).await;
    let document = call(&world, "GET", "/api/v1/openapi.json", "").await;
    for (route, component, current, released) in [
        ("problems", "Problem", "notified", "told"),
        ("alerts/notifications", "Notification", "channel", "way"),
        ("modules/20/recipients", "Recipient", "channel", "way"),
        ("events", "Event", "severity", "criticity"),
    ] {
        let properties = &document["components"]["schemas"][component]["properties"];
        assert!(
            properties[released]["deprecated"] == true && properties[current]["deprecated"].is_null(),
            "{component}"
        );
        for row in call(&world, "GET", &format!("/api/v1/{route}"), "").await.as_array().unwrap() {
            assert!(!row[current].is_null() && row[current] == row[released], "{route}: {row}");
        }
    }
    let channels = call(&world, "GET", "/api/v1/alerts/channels", "").await;
    for (field, name) in [("channel", &channels[0]["name"]), ("way", &channels[1]["name"])] {
        let body = json!({ field: name });
        let queued = call(&world, "POST", "/api/v1/alerts/test", &body.to_string()).await;
        assert_eq!(queued["ways"], json!([name]), "{body}");
    }
}
