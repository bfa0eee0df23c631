//! Tests for adding a check and for its test run, against listeners on the loopback interface.

use crate::support::driver::Driver;
use crate::support::node::{World, socket_request};
use crate::support::web::WebClient;
use serde_json::{Value, json};
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpListener, TcpSocket};

async fn post(world: &World, path: &str, body: Value) -> (u16, Value) {
    let (status, text) = socket_request(&world.api_socket(), "POST", path, &body.to_string()).await;
    (status, serde_json::from_str(&text).unwrap())
}

/// Starts a server that sends `greeting` to each client, and returns its address.
async fn start_server(greeting: &'static str) -> std::net::SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        while let Ok((mut client, _)) = listener.accept().await {
            client.write_all(greeting.as_bytes()).await.ok();
        }
    });
    address
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn test_run_reports_value_or_error_and_saves_nothing() {
    let world = World::start().await;
    let (number, text) = (start_server("94.3\n").await, start_server("220 ready\n").await);
    // A bound socket that does not listen refuses connections.
    let closed = TcpSocket::new_v4().unwrap();
    closed.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let words = start_server("hello\n").await;
    for (check, status, value) in [
        (format!("tcp {text} expect ^220"), "normal", json!("1")),
        (format!("tcp {text} send secret expect ^554"), "critical", json!("0")),
        (format!("tcp {}", closed.local_addr().unwrap()), "critical", json!("0")),
        (format!("tcp-number {number}"), "normal", json!("94.3")),
        (format!("tcp-rate {number}"), "normal", json!("94.3")),
        (format!("tcp-text {words}"), "normal", json!("hello\n")),
        (format!("tcp-number {words}"), "unknown", Value::Null),
    ] {
        let (code, test) = post(&world, "/api/v1/checks/test", json!({ "check": check })).await;
        assert_eq!((code, &test["status"], &test["value"]), (200, &json!(status), &value), "{check}: {test}");
        assert_eq!(test["error"] == "", status == "normal", "{check}: {test}");
        assert!(test["notice"].as_str().unwrap().contains("will be created"), "{test}");
    }
    assert!(world.db.rows("SELECT 1 FROM tagent").await.unwrap().is_empty());
    let audit = socket_request(&world.api_socket(), "GET", "/api/v1/audit", "").await.1;
    assert!(audit.matches("check test").count() >= 7 && !audit.contains("secret"), "{audit}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn limits_concurrent_test_runs() {
    let world = World::start().await;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let body = json!({ "check": format!("tcp {} expect ok", listener.local_addr().unwrap()) });
    let test = || post(&world, "/api/v1/checks/test", body.clone());
    let fifth = async {
        let mut waiting = Vec::new();
        for _ in 0..4 {
            waiting.push(listener.accept().await.unwrap().0);
        }
        let refused = test().await;
        for client in &mut waiting {
            client.write_all(b"ok\n").await.unwrap();
        }
        refused
    };
    let (running, refused) = tokio::join!(futures_util::future::join_all((0..4).map(|_| test())), fifth);
    assert_eq!(refused.0, 429, "{}", refused.1);
    assert!(running.iter().all(|(_, test)| test["status"] == "normal"), "{running:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn mistyped_agent_is_never_created_silently() {
    let world = World::start().await;
    let server = start_server("220 ready\n").await;
    let check = format!("tcp {server}");
    let (_, added) = post(&world, "/api/v1/checks", json!({ "check": check, "agent": "mail-1" })).await;
    assert_eq!(added["notice"], "Agent \"mail-1\" did not exist and was created.", "{added}");
    let strict = json!({ "check": check, "agent": "mial-1", "existing_agent": true });
    let (status, refused) = post(&world, "/api/v1/checks", strict).await;
    assert!(
        status == 404 && refused["error"].as_str().unwrap().contains("Did you mean \"mail-1\""),
        "{refused}"
    );

    let mut web = WebClient::signed_in(&world).await;
    let session: Value = serde_json::from_str(&web.get("/api/v1/session").await.text).unwrap();
    let csrf = session["csrf"].as_str().unwrap();
    let invalid = web.post("/checks/add", &format!("csrf={csrf}&check=pong&name=a%0Ab&interval=x")).await;
    assert_eq!(invalid.text.matches("aria-invalid").count(), 3, "{}", invalid.text);
    let form = format!("csrf={csrf}&check=tcp+{server}&agent=mial-1&name=smtp&interval=60&interval.unit=s");
    for (action, status) in
        [("&order=preview", 200), ("&order=test", 200), ("", 409), ("&new_agent=other", 409)]
    {
        let page = web.post("/checks/add", &format!("{form}{action}")).await;
        assert!(page.status == status && page.text.contains("will be created"), "{action}: {}", page.text);
        assert_eq!(world.db.rows("SELECT 1 FROM tagent").await.unwrap().len(), 1);
    }
    let confirmed = web.post("/checks/add", &format!("{form}&new_agent=mial-1")).await;
    assert_eq!(confirmed.header("location"), "/agents/mial-1", "{}", confirmed.text);
    let saved = world.db.rows("SELECT 1 FROM tagent_module WHERE name='smtp' AND module_interval=60").await;
    assert_eq!(saved.unwrap().len(), 1);
    assert_eq!(web.post("/checks/add", &form).await.status, 409);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tests_and_adds_a_check_in_the_browser() {
    let driver = Driver::start("check-form").await;
    let world = World::start().await;
    let server = start_server("220 ready\n").await;
    let base = format!("https://{}", world.listen);
    driver.goto(&format!("{base}/add?type=text")).await;
    driver.sign_in(&world.password().await).await;
    driver.wait_text("Examples").await;
    driver.fill("#f-check", &format!("tcp {server} expect ^220")).await;
    driver.fill("#f-agent", "mail-1").await;
    driver.wait_text("\"mail-1\" does not exist").await;
    driver.fill("#f-name", "smtp").await;
    driver.click("[value=test]").await;
    driver.wait_text("Nothing was saved").await;
    crate::graph_layers::take_screenshots(&driver, "tested").await;
    driver.click("form[data-live-preview] .main").await;
    driver.wait_in("h1", "mail-1").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_ticked_metric_survives_another_test() {
    let (driver, world) = (Driver::start("metrics").await, World::start().await);
    let exporter =
        elpis_test_devices::Daemon::web_server("", "location / { return 200 'depth 7\\nworkers 2\\n'; }");
    let check = |rule: &str| format!("metrics 127.0.0.1:{} select '{rule}'", exporter.port);
    let (_, misspelled) = post(&world, "/api/v1/checks/test", json!({ "check": check("dept") })).await;
    assert_eq!(misspelled["status"], "warning");

    driver.goto(&format!("https://{}/add?type=metrics", world.listen)).await;
    driver.sign_in(&world.password().await).await;
    driver.wait_text("Test now").await;
    driver.fill("#f-url", &format!("127.0.0.1:{}", exporter.port)).await;
    driver.fill("#f-select", "depth critical 5..").await;
    driver.click("[value=test]").await;
    driver.wait_in("#check-test", "7 (critical)").await;
    driver.click("#check-test summary").await;
    driver.click("#check-test [value=workers]").await;
    crate::graph_layers::take_screenshots(&driver, "picker").await;
    let axe = crate::accessibility::load_axe();
    assert_eq!(crate::accessibility::check_page(&driver, &axe, 1440, "picker").await, [""; 0]);
    driver.click("[value=test]").await;
    driver.wait_in("[aria-label='Series to store']", "workers").await;
}
