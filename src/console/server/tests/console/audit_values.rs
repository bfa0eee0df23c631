//! Tests for the values in audit records, and for the audit log's filters.

use crate::support::node::{World, socket_request};
use crate::support::web::WebClient;
use serde_json::{Value, json};

async fn call(world: &World, method: &str, path: &str, body: &Value) -> Value {
    let (status, text) = socket_request(&world.api_socket(), method, path, &body.to_string()).await;
    assert!((200..300).contains(&status), "{method} {path}: {status} {text}");
    serde_json::from_str(&text).unwrap()
}

/// Makes a change, and returns the ID of its audit record and the recorded settings of its last object.
async fn recorded(world: &World, method: &str, path: &str, body: Value) -> (u64, Value) {
    let response = call(world, method, path, &body).await;
    assert!(!response.to_string().contains("\"values\""), "{response}");
    let id = call(world, "GET", "/api/v1/audit?limit=1", &json!({})).await[0]["id"].as_u64().unwrap();
    let objects = call(world, "GET", &format!("/api/v1/audit/{id}"), &json!({})).await;
    assert!(!objects.to_string().contains("planted-secret"), "{objects}");
    let pairs = objects.as_array().unwrap().last().unwrap()["values"].as_array().unwrap().iter();
    (id, pairs.map(|pair| (pair[0].as_str().unwrap().to_owned(), pair[1].clone())).collect())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn creations_and_deletions_record_their_settings_without_secrets() {
    let world = World::start().await;
    let group = json!({ "name": "Lab", "parent": "Servers", "group_password": "planted-secret" });
    let (_, created) = recorded(&world, "POST", "/api/v1/groups", group).await;
    assert_eq!((&created["parent"], &created["group_password"]), (&json!("Servers"), &json!("(hidden)")));
    let agent = json!({ "name": "sw-1", "settings": { "group": "Lab", "address": "192.0.2.7" } });
    let (_, agent) = recorded(&world, "POST", "/api/v1/agents", agent).await;
    assert_eq!((&agent["group"], &agent["address"]), (&json!("Lab"), &json!("192.0.2.7")));
    let check = json!({ "check": "snmp 192.0.2.7 1.3.6.1.2.1.1.3.0 planted-secret", "agent": "sw-1" });
    let (_, module) = recorded(&world, "POST", "/api/v1/checks", check).await;
    assert_eq!((&module["type"], &module["community"]), (&json!("remote_snmp"), &json!("(hidden)")));

    let id = world.db.rows("SELECT MAX(id_agent_module) FROM tagent_module").await.unwrap().remove(0);
    assert_eq!(recorded(&world, "DELETE", &format!("/api/v1/modules/{id}"), json!({})).await.1, module);
    let (deletion, deleted) = recorded(&world, "DELETE", "/api/v1/agents/sw-1", json!({})).await;
    assert_eq!(deleted, agent);
    assert_eq!(recorded(&world, "DELETE", "/api/v1/groups/Lab", json!({})).await.1, created);
    let channel = json!({ "to": "https://chat.example/hooks/planted-secret" });
    call(&world, "PUT", "/api/v1/alerts/channels/chat", &channel).await;
    let (_, channel) = recorded(&world, "DELETE", "/api/v1/alerts/channels/chat", json!({})).await;
    assert!(channel["to"].as_str().unwrap().contains("chat.example"), "{channel}");

    let mut web = WebClient::signed_in(&world).await;
    let page = web.get(&format!("/settings/audit/{deletion}")).await.text;
    assert!(page.contains("agent sw-1: deleted") && page.contains("192.0.2.7"), "{page}");
    assert_eq!(web.get("/settings/audit/999999").await.status, 404);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn filters_by_object_and_time() {
    let world = World::start().await;
    for name in ["a\"%", "a\"b"] {
        call(&world, "POST", "/api/v1/agents", &json!({ "name": name })).await;
    }
    call(&world, "POST", "/api/v1/checks", &json!({ "check": "ping 192.0.2.7", "agent": "a\"%" })).await;
    let operations = async |query: &str| {
        let entries = call(&world, "GET", &format!("/api/v1/audit?{query}"), &json!({})).await;
        entries.as_array().unwrap().iter().map(|entry| entry["operation"].clone()).collect::<Vec<_>>()
    };
    assert_eq!(operations("object=a%22%25").await, ["check add", "agent add"]);
    assert_eq!(operations("object=a%22b&from=1h%20ago").await, ["agent add"]);
    assert!(operations("object=a%22b&to=1h%20ago").await.is_empty());
    assert!(operations("object=a").await.is_empty());
    let page = WebClient::signed_in(&world).await.get("/settings/audit?object=a%22b").await.text;
    assert!(page.contains("agent add") && !page.contains("check add"), "{page}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn denied_reads_and_denials_by_a_command_are_recorded() {
    let world = World::start().await;
    let mut admin = WebClient::signed_in(&world).await;
    let lead = json!({ "name": "lead", "role": "administrator", "group": "Servers" });
    call(&world, "POST", "/api/v1/users", &lead).await;
    let token = call(&world, "POST", "/api/v1/tokens", &json!({ "name": "script", "user": "lead" })).await;
    let bearer = format!("Bearer {}", token["token"].as_str().unwrap());
    let (mut web, headers) = (WebClient::open(&world).await, [("authorization", bearer.as_str())]);
    for _ in 0..3 {
        assert_eq!(web.send("GET", "/api/v1/audit", "", &headers).await.status, 403);
    }
    let in_all_groups = json!({ "name": "other" }).to_string();
    assert_eq!(web.send("POST", "/api/v1/users", &in_all_groups, &headers).await.status, 403);

    let entries = call(&world, "GET", "/api/v1/audit?rejected=true&search=127.0.0.1", &json!({})).await;
    let operations: Vec<_> = entries.as_array().unwrap().iter().map(|entry| &entry["operation"]).collect();
    assert_eq!(operations, ["user add", "audit list"]);
    assert!(entries[0]["summary"].as_str().unwrap().contains("granting viewer in all groups"), "{entries}");
    assert_eq!(call(&world, "GET", "/api/v1/audit?search=127.0.0", &json!({})).await, json!([]));
    let page = admin.get("/settings/audit?result=rejected").await.text;
    assert!(page.contains("lead (token script)") && !page.contains("token create"), "{page}");
}
