//! Expensive or out-of-range requests get a prompt response and leave the console responsive.

use crate::support::fixtures::fill;
use crate::support::node::{World, socket_request};
use crate::support::web::WebClient;
use elpis_console::operations::{OPERATIONS, ParamLocation};
use serde_json::{Value, json};
use std::time::{Duration, Instant};
use tokio::io::AsyncWriteExt;
use tokio::net::UnixStream;

#[tokio::test(flavor = "multi_thread")]
async fn dry_run_with_many_unicode_patterns_is_fast() {
    let world = World::start().await;
    let document = |pattern: fn(u32) -> String| {
        let module =
            |n| json!({"name": format!("m{n}"), "type": "generic_data_string", "critical": pattern(n)});
        let modules: Vec<Value> = (0..1_000).map(module).collect();
        json!({"version": 1, "dry_run": true, "agents": [{"name": "web-1", "modules": modules}]}).to_string()
    };
    let start = Instant::now();
    let (status, text) =
        socket_request(&world.api_socket(), "POST", "/api/v1/config", &document(|n| format!(r"\w{{18}}{n}")))
            .await;
    assert_eq!(status, 200, "{text}");
    let distinct_classes = document(|n| format!(r"(?i)[\s\S{n}][\w\W{n}]"));
    let (status, text) =
        socket_request(&world.api_socket(), "POST", "/api/v1/config", &distinct_classes).await;
    assert!(status == 400 && text.contains("too many complex patterns"), "{status} {text}");
    assert!(start.elapsed() < Duration::from_secs(10), "{:?}", start.elapsed());
}

#[tokio::test(flavor = "multi_thread")]
async fn every_read_rejects_unknown_parameters() {
    let world = World::start().await;
    for operation in OPERATIONS.iter().filter(|operation| operation.method == "GET") {
        let path = operation.path.replace("{id}", "1").replace("{agent}", "a");
        let (status, text) = socket_request(&world.api_socket(), "GET", &format!("{path}?page=2"), "").await;
        assert!(status == 400 || operation.name == "module try", "{path}: {status} {text}");
    }
    let (_, text) = socket_request(&world.api_socket(), "GET", "/api/v1/events?limit=1&skip=1", "").await;
    assert!(text.contains("skip") && text.contains("use limit and offset"), "{text}");
    let (status, text) =
        socket_request(&world.api_socket(), "POST", "/api/v1/modules/set?dry_run=1", "{}").await;
    assert!(status == 400 && text.contains("request body"), "{text}");
    assert_eq!(socket_request(&world.api_socket(), "GET", "/api/v1/events?limit=1&_=17", "").await.0, 200);
}

#[tokio::test(flavor = "multi_thread")]
async fn extreme_numbers_in_any_parameter_get_a_prompt_response() {
    let world = World::start().await;
    fill(&world, 2).await;
    let (status, text) =
        socket_request(&world.api_socket(), "POST", "/api/v1/checks", r#"{"check": "tcp 127.0.0.1:1"}"#)
            .await;
    assert_eq!(status, 201, "{text}");
    let mut targets = Vec::new();
    for operation in OPERATIONS.iter().filter(|operation| operation.method == "GET") {
        let path = operation.path.replace("{id}", "20");
        let parameters =
            operation.fields().into_iter().filter(|field| field.location == ParamLocation::Query);
        targets.extend(parameters.map(|field| format!("{path}?{}=", field.name)));
    }
    let pages = [
        "/agents?page=",
        "/modules?page=",
        "/events?before=",
        "/messages?before=",
        "/settings/audit?before=",
    ];
    targets.extend(pages.map(str::to_owned));
    targets.extend(["from", "to", "span", "with"].map(|name| format!("/modules/20?{name}=")));
    let mut web = WebClient::signed_in(&world).await;
    let numbers = [-1, 0, u32::MAX.into(), 99_999_999_999, world.now() * 1000, i64::MAX, i64::MIN];
    for target in targets {
        for number in numbers {
            let start = Instant::now();
            let response = web.get(&format!("{target}{number}")).await;
            assert!(response.status < 500, "{target}{number}: {} {}", response.status, response.text);
            assert!(start.elapsed() < Duration::from_secs(5), "{target}{number}: {:?}", start.elapsed());
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_query_stops_when_its_client_disconnects() {
    let world = World::start().await;
    // A query that stays busy without sending a row, so the server does not notice the closed connection.
    let slow = "CREATE VIEW trun_schedule AS SELECT 1 AS seq, 1 AS id_agent_module, 1 AS interval_s, \
                BENCHMARK(100000000000, MD5('busy')) AS utimestamp";
    world.db.execute("DROP TABLE trun_schedule").await.unwrap();
    world.db.execute(slow).await.unwrap();
    let running = "SELECT id FROM information_schema.processlist WHERE db=DATABASE() AND info LIKE '%FROM trun_sched%' \
                   AND id<>CONNECTION_ID()";
    let until_running = async |expected: bool| {
        let deadline = Instant::now() + Duration::from_secs(5);
        while world.db.rows(running).await.unwrap().is_empty() == expected {
            assert!(Instant::now() < deadline, "expected a running query: {expected}");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    let mut client = UnixStream::connect(world.api_socket()).await.unwrap();
    client.write_all(b"GET /api/v1/ledger HTTP/1.1\r\nhost: localhost\r\n\r\n").await.unwrap();
    until_running(true).await;
    drop(client);
    until_running(false).await;
}
