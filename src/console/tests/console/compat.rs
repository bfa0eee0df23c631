//! Compatibility test: every route of an earlier release must still exist.

use crate::support::node::World;
use crate::support::web::Web;
use std::collections::BTreeSet;

/// Probes each route with an unsupported method, which lists the allowed methods and changes nothing.
#[tokio::test(flavor = "multi_thread")]
async fn routes_stay() {
    let world = World::start().await;
    let mut web = Web::signed_in(&world).await;
    let released = std::fs::read_to_string("../../tests/releases/routes.txt").unwrap();
    let (mut asked, mut gone) = (BTreeSet::new(), Vec::new());
    for line in released.lines() {
        let (method, path) = line.split_once(' ').unwrap();
        // Any value works for a path parameter.
        let asks = path.split('/').map(|part| if part.starts_with('{') { "1" } else { part });
        let asks = asks.collect::<Vec<_>>().join("/");
        // This route exists only on the local socket, and the test client for that socket does not return
        // headers. A 405 status shows that the path exists.
        let local = path == "/api/v1/users/{name}/password";
        let allowed = if local {
            let (status, _) = crate::support::node::ask(&world.api(), "OPTIONS", &asks, "").await;
            if status == 405 { method.to_owned() } else { String::new() }
        } else {
            web.send("OPTIONS", &asks, "", &[("origin", "https://localhost")])
                .await
                .header("allow")
                .to_owned()
        };
        if !allowed.split(',').any(|one| one == method) {
            gone.push(format!("{line} (now: {allowed:?})"));
        }
        asked.insert(line);
    }
    assert!(asked.len() > 50, "only {} routes were checked", asked.len());
    assert!(gone.is_empty(), "released routes are missing:\n{}", gone.join("\n"));
}
