//! Tests that check types with parameters get storage, credentials, forms and configuration files like the others.

use crate::support::node::{World, socket_request};
use crate::support::web::WebClient;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;

async fn request(world: &World, method: &str, path: &str, body: Value) -> (u16, Value) {
    let path = format!("/api/v1{path}");
    let (status, text) = socket_request(&world.api_socket(), method, &path, &body.to_string()).await;
    (status, serde_json::from_str(&text).unwrap())
}

async fn call(world: &World, method: &str, path: &str, body: Value) -> Value {
    let (status, response) = request(world, method, path, body).await;
    assert!((200..300).contains(&status), "{method} {path}: {status} {response}");
    response
}

async fn settings(world: &World, id: &Value) -> Value {
    call(world, "GET", &format!("/modules/{id}"), json!({})).await["settings"].take()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_url_adds_three_checks_and_hides_its_password() {
    let world = World::start().await;
    let add = json!({ "check": "https://kim:planted-secret@shop.example/cart expect Total" });
    let added = call(&world, "POST", "/checks", add.clone()).await;
    assert_eq!((&added["agent"], added["also_added"].as_array().unwrap().len()), (&json!("shop.example"), 2));
    let checks = call(&world, "GET", "/checks", json!({})).await;
    let mut types =
        Vec::from_iter(checks.as_array().unwrap().iter().map(|one| one["type"].as_str().unwrap()));
    types.sort_unstable();
    assert_eq!(types, ["remote_certificate", "web_data", "web_proc"]);
    let stored = settings(&world, &added["id"]).await;
    assert_eq!((&stored["url"], &stored["expect"]), (&json!("https://shop.example/cart"), &json!("Total")));

    let again = call(&world, "POST", "/checks", add).await;
    assert_eq!((&again["new"], &again["also_added"]), (&json!(false), &json!([])));
    let other_page = call(&world, "POST", "/checks", json!({ "check": "https://shop.example/help" })).await;
    assert_eq!(other_page["also_added"], json!(["https://shop.example/help response time"]));

    let mut web = WebClient::signed_in(&world).await;
    let page = web.get(&format!("/modules/{}/settings", added["id"])).await.text;
    assert!(page.contains("https://shop.example/cart") && !page.contains("planted-secret"), "{page}");
    let export = call(&world, "GET", "/config", json!({})).await;
    assert!(!format!("{export}{stored}").contains("planted-secret"));
    assert_eq!(world.db.columns_containing("planted-secret").await.unwrap(), [""; 0]);
    assert_eq!(call(&world, "POST", "/config", export).await["changed"], 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_export_recreates_every_type_in_another_cluster() {
    let (world, other) = (World::start().await, World::start().await);
    let script = "task_begin\nget https://shop.example:8443/\ncheck_string OK\ntask_end";
    let file = json!({ "version": 1, "agents": [{ "name": "shop", "checks": [
        { "check": "https://shop.example/ target 192.0.2.7 header \"Accept: text/html\"", "interval": 60 },
        { "check": "http script", "name": "journey", "script": script },
        "certificate mail.example:25 starttls smtp",
        "dns shop.example type MX server 192.0.2.53:5353 expect mail.example",
        "dns-time shop.example",
    ] }] });
    assert_eq!(call(&world, "POST", "/config", file.clone()).await["changed"], 8);
    assert_eq!(call(&world, "POST", "/config", file).await["changed"], 0);
    call(&other, "POST", "/config", call(&world, "GET", "/config?agent=shop", json!({})).await).await;
    let all_settings = async |world: &World| {
        let mut all = std::collections::BTreeMap::new();
        for check in call(world, "GET", "/checks", json!({})).await.as_array().unwrap() {
            all.insert(
                check["name"].to_string(),
                (check["target"].clone(), settings(world, &check["id"]).await),
            );
        }
        all
    };
    assert_eq!(all_settings(&other).await, all_settings(&world).await);
    let incomplete = json!({ "version": 1, "agents": [{ "name": "shop", "checks": ["http script"] }] });
    assert_eq!(request(&world, "POST", "/config", incomplete).await.0, 400);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_credential_reaches_only_its_allowed_targets_and_is_redacted() {
    let world = World::start().await;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    // Responds with the request line.
    tokio::spawn(async move {
        let mut client = BufReader::new(listener.accept().await.unwrap().0);
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            assert_ne!(client.read_line(&mut head).await.unwrap(), 0);
        }
        let line = head.lines().next().unwrap();
        assert_eq!(line, "GET /?key=a%26b%20c HTTP/1.1");
        let response = format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{line}", line.len());
        client.write_all(response.as_bytes()).await.unwrap();
    });
    call(&world, "POST", "/credentials", json!({ "name": "lab", "secret": "a&b c", "targets": "127.0.0.1" }))
        .await;
    let check = format!("http-text http://{address}/?key=${{credential:lab}}");
    let test = call(&world, "POST", "/checks/test", json!({ "check": check })).await;
    assert_eq!(test["value"], "GET /?key=[redacted] HTTP/1.1", "{test}");

    let id = call(&world, "POST", "/checks", json!({ "check": check })).await["id"].take();
    let script = format!(
        "task_begin\nget http://{address}/\ntask_end\ntask_begin\nget http://127.0.0.2/${{credential:lab}}\ntask_end"
    );
    for (method, path, body) in [
        ("PATCH", format!("/modules/{id}"), json!({ "url": "http://127.0.0.2/?key=${credential:lab}" })),
        ("PATCH", format!("/modules/{id}"), json!({ "target": "127.0.0.2" })),
        ("PATCH", format!("/modules/{id}"), json!({ "proxy": "http://127.0.0.2:3128" })),
        ("POST", "/checks".to_owned(), json!({ "check": "http script", "script": script })),
    ] {
        let (status, error) = request(&world, method, &path, body).await;
        assert!(status == 400 && error.to_string().contains("may not be sent to"), "{status} {error}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copied_web_check_requests_the_other_agent() {
    let world = World::start().await;
    call(&world, "POST", "/checks", json!({ "check": "http http://192.0.2.1:8080/health" })).await;
    call(&world, "POST", "/checks", json!({ "check": "ping 192.0.2.2" })).await;
    call(&world, "POST", "/agents/192.0.2.2/copy-checks", json!({ "from": "192.0.2.1" })).await;
    let id = world.db.rows("SELECT MAX(id_agent_module) FROM tagent_module").await.unwrap().remove(0);
    let copy = settings(&world, &id.parse().unwrap()).await;
    assert_eq!((&copy["url"], &copy["target"]), (&json!("http://192.0.2.2:8080/health"), &json!("")));
    // A client that submits all settings with a new URL also moves the target.
    call(&world, "PATCH", &format!("/modules/{id}"), json!({ "url": "http://192.0.2.3/", "target": "" }))
        .await;
    let target = format!("SELECT ip_target, tcp_port FROM tagent_module WHERE id_agent_module={id}");
    assert_eq!(world.db.rows(&target).await.unwrap(), ["192.0.2.3|80"]);
}
