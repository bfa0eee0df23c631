//! Security headers, the HTTP redirect, limits on requests, and the access log.

use crate::api_tokens::{create_token, with_token};
use crate::downtimes::ok;
use crate::support::console_process::{ConsoleProcess, wait_until};
use crate::support::node::{World, socket_request};
use crate::support::web::WebClient;
use elpis_test_devices::free_address;
use serde_json::json;
use std::net::SocketAddr;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, UnixStream};

const HSTS: &str = "strict-transport-security";

async fn admin_token(world: &World, name: &str) -> String {
    world.password().await;
    create_token(world, json!({ "name": name, "user": "admin" })).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn hsts_needs_an_issued_certificate_and_its_host_name() {
    let world = World::start().await;
    let named = [("host", "elpis.example.org")];
    let mut self_signed = WebClient::open(&world).await;
    for path in ["/sign-in", "/agents", "/api/v1/agents"] {
        let response = self_signed.send("GET", path, "", &named).await;
        let headers = [HSTS, "x-content-type-options", "cache-control"].map(|name| response.header(name));
        assert_eq!(headers, ["", "nosniff", "no-store"], "{path}");
        assert!(response.header("content-security-policy").contains("frame-ancestors 'none'"), "{path}");
    }
    let console = ConsoleProcess::start_with_authority(&world).await;
    let mut issued = console.web().await;
    for (setting, policy) in
        [(None, "max-age=300"), (Some("0"), "max-age=0"), (Some("365 d"), "max-age=31536000")]
    {
        if let Some(duration) = setting {
            ok(&world, "PATCH", "sign-in/settings", json!({ "hsts_max_age": duration })).await;
        }
        wait_until(policy, async || issued.send("GET", "/sign-in", "", &named).await.header(HSTS) == policy)
            .await;
    }
    assert_eq!(issued.send("GET", "/sign-in", "", &[("host", "127.0.0.1")]).await.header(HSTS), "");
}

async fn plain_request(address: SocketAddr, host: &str) -> Option<String> {
    let mut stream = TcpStream::connect(address).await.ok()?;
    stream.write_all(format!("GET /agents?q=a HTTP/1.1\r\nhost: {host}\r\n\r\n").as_bytes()).await.unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).await.unwrap();
    Some(response)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn plain_http_only_redirects_and_a_busy_port_is_reported() {
    let (world, address) = (World::start().await, free_address());
    let occupant = std::net::TcpListener::bind(address).unwrap();
    let console = ConsoleProcess::start(&world, &["--redirect-listen", &address.to_string()]).await;
    wait_until("the failure is reported", async || world.health_error().contains("cannot redirect HTTP"))
        .await;
    assert_eq!(console.web().await.get("/sign-in").await.status, 200);

    drop(occupant);
    wait_until("the port is open", async || plain_request(address, "a").await.is_some()).await;
    let response = plain_request(address, "Elpis.example.org:80").await.unwrap();
    let location = format!("location: https://elpis.example.org:{}/agents?q=a\r\n", console.listen.port());
    assert!(response.starts_with("HTTP/1.1 301") && response.contains(&location), "{response}");
    assert!(response.ends_with("\r\n\r\n"), "{response}");
    assert!(plain_request(address, "a@b.example").await.unwrap().starts_with("HTTP/1.1 400"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn api_bodies_must_be_json_or_have_a_client_default_type() {
    let world = World::start().await;
    let authorization = format!("Bearer {}", admin_token(&world, "ci").await);
    let mut web = WebClient::open(&world).await;
    let cases = [
        (None, 201),
        (Some("Application/JSON; charset=utf-8"), 201),
        (Some("application/x-www-form-urlencoded"), 201),
        (Some("text/plain"), 415),
        (Some("multipart/form-data; boundary=a"), 415),
    ];
    for (index, (content_type, status)) in cases.into_iter().enumerate() {
        let mut headers = vec![("authorization", authorization.as_str())];
        headers.extend(content_type.map(|value| ("content-type", value)));
        let body = json!({ "name": format!("Group {index}") }).to_string();
        assert_eq!(
            web.send("POST", "/api/v1/groups", &body, &headers).await.status,
            status,
            "{content_type:?}"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_client_has_its_own_rate_limit_and_the_socket_has_none() {
    let world = World::start().await;
    let console = ConsoleProcess::start(&world, &["--api-rate-limit", "1", "--no-access-log"]).await;
    let (busy, other) = (admin_token(&world, "busy").await, admin_token(&world, "other").await);
    let (mut web, mut accepted) = (console.web().await, 0);
    let limited = loop {
        let response = with_token(&mut web, &busy, "GET", "/api/v1/groups", "").await;
        if response.status != 200 || accepted > 200 {
            break response;
        }
        accepted += 1;
    };
    assert_eq!((limited.status, limited.header("retry-after"), accepted >= 20), (429, "1", true));
    assert_eq!(with_token(&mut web, &other, "GET", "/api/v1/groups", "").await.status, 200);
    for _ in 0..2 * accepted {
        assert_eq!(socket_request(&console.api_socket(), "GET", "/api/v1/groups", "").await.0, 200);
    }
    assert!(!console.log().contains("/api/v1/groups"), "{}", console.log());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn json_body_cannot_expand_into_a_huge_tree() {
    let world = World::start().await;
    let console = ConsoleProcess::start(&world, &[]).await;
    let list = |item: &str, count: usize| format!(r#"{{"name": [{}0]}}"#, format!("{item},").repeat(count));
    let before = console.peak_memory_mib();
    for (path, body, status) in [
        ("/api/v1/credentials", list(r#"{"a":0}"#, 500_000), 413),
        ("/api/v1/config", list(r#"{"a":0}"#, 500_000), 413),
        ("/api/v1/credentials", list("0", 2_000_000), 413),
        ("/api/v1/credentials", "[".repeat(100), 413),
        ("/api/v1/credentials", list(r#"{"a":"b","c":"d","e":"f","g":"h"}"#, 19_000), 400),
    ] {
        let response = socket_request(&console.api_socket(), "POST", path, &body).await;
        assert_eq!(response.0, status, "{path}: {}", response.1);
    }
    let growth = console.peak_memory_mib() - before;
    assert!(growth < 100, "the console grew by {growth} MiB");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn large_bodies_take_turns_without_delaying_small_ones() {
    let world = World::start().await;
    let socket = world.api_socket();
    let head =
        "POST /api/v1/groups HTTP/1.1\r\nhost: x\r\nexpect: 100-continue\r\ncontent-length: 100000\r\n\r\n";
    let response_to_head = async || {
        let mut stream = UnixStream::connect(&socket).await.unwrap();
        stream.write_all(head.as_bytes()).await.unwrap();
        let mut status_line = [0; 12];
        stream.read_exact(&mut status_line).await.unwrap();
        (String::from_utf8(status_line.into()).unwrap(), stream)
    };
    let mut stalled = Vec::new();
    for expected in ["HTTP/1.1 100"; 4].into_iter().chain(["HTTP/1.1 429"]) {
        let (status_line, stream) = response_to_head().await;
        assert_eq!(status_line, expected);
        stalled.push(stream);
    }
    assert_eq!(socket_request(&socket, "POST", "/api/v1/groups", r#"{"name": "A"}"#).await.0, 201);
    stalled.clear();
    let large = format!(r#"{{"name": "B"{}}}"#, " ".repeat(100_000));
    assert_eq!(socket_request(&socket, "POST", "/api/v1/groups", &large).await.0, 201);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn access_log_names_the_user_and_omits_secrets() {
    let world = World::start().await;
    let console = ConsoleProcess::start(&world, &[]).await;
    let (token, mut web) = (admin_token(&world, "ci").await, console.web().await);
    for path in ["/p/marker-link", "/sso/corp/callback?code=marker-code", "/static/missing.css"] {
        web.get(path).await;
    }
    let bytes = with_token(&mut web, &token, "GET", "/api/v1/groups?_=marker-query", "").await.text.len();
    let log = console.log();
    for expected in [
        &format!(
            r#"user="admin (token ci)" address=127.0.0.1 method=GET path="/api/v1/groups" status=200 bytes={bytes} ms="#
        ),
        r#"user="-" address=127.0.0.1 method=GET path="/p/[redacted]" status="#,
        r#"path="/static/missing.css" status=404"#,
    ] {
        assert!(log.contains(expected), "{expected} in {log}");
    }
    assert!(!log.contains("marker") && !log.contains(&token), "{log}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn access_log_omits_and_counts_only_anonymous_requests() {
    let world = World::start().await;
    let console = ConsoleProcess::start(&world, &[]).await;
    let (mut web, started) = (console.web().await, std::time::Instant::now());
    for _ in 0..400 {
        web.get("/static/missing.css").await;
    }
    let token = admin_token(&world, "ci").await;
    for _ in 0..50 {
        with_token(&mut web, &token, "GET", "/api/v1/groups", "").await;
    }
    assert_eq!(console.log().matches("/api/v1/groups").count(), 50);
    while !console.log().contains("too many requests to log each one omitted=") {
        assert!(started.elapsed().as_secs() < 90, "{}", console.log());
        tokio::time::sleep(std::time::Duration::from_millis(200)).await;
    }
    let lines = console.log().matches("missing.css").count();
    assert!((290..350).contains(&lines), "{lines}");
}
