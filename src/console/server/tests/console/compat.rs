//! Compatibility tests: the routes and setting names of earlier releases must still work.

use crate::support::node::{World, socket_request};
use crate::support::web::WebClient;
use elpis_console::operations::OPERATIONS;
use std::collections::BTreeSet;

const ROUTES_FILE: &str = "../../../tests/releases/routes.txt";

/// Adds the current routes to the released ones.
fn record_routes() {
    let released = std::fs::read_to_string(ROUTES_FILE).unwrap();
    let mut lines: BTreeSet<String> = released.lines().map(|line| format!("{line}\n")).collect();
    lines.extend(OPERATIONS.iter().map(|operation| format!("{} {}\n", operation.method, operation.path)));
    for (method, path, ..) in elpis_console::routes() {
        lines.insert(format!("{method} {path}\n"));
    }
    std::fs::write(ROUTES_FILE, String::from_iter(lines)).unwrap();
}

/// Probes each route with an unsupported method, which lists the allowed methods and changes nothing.
#[tokio::test(flavor = "multi_thread")]
async fn released_routes_still_exist() {
    if std::env::var_os("ELPIS_RELEASE").is_some() {
        record_routes();
    }
    let world = World::start().await;
    let mut web = WebClient::signed_in(&world).await;
    let released = std::fs::read_to_string(ROUTES_FILE).unwrap();
    let (mut checked, mut missing) = (BTreeSet::new(), Vec::new());
    for line in released.lines() {
        let (method, path) = line.split_once(' ').unwrap();
        // Any value works for a path parameter.
        let probe_path = path.split('/').map(|part| if part.starts_with('{') { "1" } else { part });
        let probe_path = probe_path.collect::<Vec<_>>().join("/");
        // Some routes exist only on the local socket, and the test client for that socket does not return
        // headers. A 405 status shows that the path exists.
        let local = OPERATIONS.iter().any(|one| one.local && (one.method, one.path) == (method, path));
        let allowed = if local {
            let (status, _) = socket_request(&world.api_socket(), "OPTIONS", &probe_path, "").await;
            if status == 405 { method.to_owned() } else { String::new() }
        } else {
            web.send("OPTIONS", &probe_path, "", &[("origin", "https://localhost")])
                .await
                .header("allow")
                .to_owned()
        };
        if !allowed.split(',').any(|allowed_method| allowed_method == method) {
            missing.push(format!("{line} (now: {allowed:?})"));
        }
        checked.insert(line);
    }
    assert!(checked.len() > 50, "only {} routes were checked", checked.len());
    assert!(missing.is_empty(), "released routes are missing:\n{}", missing.join("\n"));
}

#[tokio::test(flavor = "multi_thread")]
async fn released_and_current_names_address_the_same_objects() {
    let world = World::start().await;
    let call = async |method: &str, path: &str, body: &str| {
        let (status, response) =
            socket_request(&world.api_socket(), method, &format!("/api/v1/alerts/{path}"), body).await;
        (status, response.to_string())
    };
    assert_eq!(call("PUT", "ways/A", r#"{"to": "a@example.org"}"#).await.0, 200);
    assert_eq!(call("PUT", "channels/B", r#"{"to": "b@example.org", "fallback": "A"}"#).await.0, 200);
    assert_eq!(call("PUT", "ways/C", r#"{"to": "c@example.org", "otherwise": "A"}"#).await.0, 200);
    let (_, channels) = call("GET", "channels", "").await;
    assert_eq!(channels.matches(r#""otherwise":"A""#).count(), 2, "{channels}");
    assert_eq!(call("GET", "ways", "").await.1, channels);

    let (status, error) = call("PUT", "rules/R", r#"{"notify": "A", "tell": "B"}"#).await;
    assert!(status == 400 && error.contains("notify and tell are the same setting"), "{error}");
}
