//! Tests for basic properties of sessions and HTTP responses that `docs/reference/asvs.md` claims.

use crate::support::node::World;
use crate::support::web::WebClient;
use serde_json::Value;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sessions_are_new_protected_and_end_at_sign_out() {
    let world = World::start().await;
    let mut web = WebClient::signed_in(&world).await;
    let previous = web.cookie.clone();
    let response = web.post("/sign-in", &format!("name=admin&password={}", world.password().await)).await;
    let cookies = response.headers.get_all("set-cookie");
    for cookie in cookies.iter().map(|value| value.to_str().unwrap()) {
        let parts = ["__Host-", "; Secure", "; HttpOnly", "; SameSite="];
        assert!(parts.iter().all(|part| cookie.contains(part)), "{cookie}");
    }
    let session = web.cookie.clone();
    let token = session.strip_prefix("__Host-elpis=").unwrap();
    assert!(session != previous && token.len() == 64, "{session}");
    let stored = world.db.rows("SELECT LOWER(HEX(token)) FROM tsession").await.unwrap();
    assert!(!stored.is_empty() && !stored.contains(&token.to_owned()));

    let csrf = serde_json::from_str::<Value>(&web.get("/api/v1/session").await.text).unwrap()["csrf"].clone();
    assert_eq!(web.post("/sign-out", &format!("csrf={}", csrf.as_str().unwrap())).await.status, 303);
    web.cookie = session;
    assert_eq!(web.get("/api/v1/session").await.status, 401);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn responses_reveal_no_files_and_allow_no_other_origin() {
    let world = World::start().await;
    let mut web = WebClient::signed_in(&world).await;
    for path in ["/static/", "/static/..%2Fconsole.key", "/manual/../../Cargo.toml", "/.git/config"] {
        assert_eq!(web.get(path).await.status, 404, "{path}");
    }
    for method in ["TRACE", "OPTIONS", "PUT"] {
        assert_eq!(web.send(method, "/agents", "", &[]).await.status, 405, "{method}");
    }
    let response = web.send("GET", "/agents", "", &[("origin", "https://other.example")]).await;
    let headers = ["content-type", "server", "access-control-allow-origin"].map(|name| response.header(name));
    assert_eq!(headers, ["text/html; charset=utf-8", "", ""]);
}
