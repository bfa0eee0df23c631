//! Tests for basic properties of sessions and HTTP responses that `docs/reference/asvs.md` claims.

use crate::scopes::fixture;
use crate::scopes::routes::{Place, Route};
use crate::support::node::World;
use crate::support::web::WebClient;
use elpis_console::operations::ParamLocation;
use serde_json::Value;
use std::collections::BTreeSet;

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

/// Returns the URLs of a route that have `value` in one parameter. A page's parameters are those of lists and of its inputs.
fn urls_with(value: &str, route: &Route, page: &str) -> Vec<String> {
    let (url, _) = route.url(Place::Inside);
    let fields = route.operation.fields();
    let mut names: BTreeSet<&str> = fields
        .iter()
        .filter(|field| field.location == ParamLocation::Query)
        .map(|field| field.name)
        .collect();
    if !route.is_api() {
        names.extend(["q", "sort"]);
        let forms = page.split("<form").skip(1).filter_map(|rest| rest.split("</form>").next());
        for form in forms.filter(|form| !form.contains("method=\"post\"")) {
            names.extend(form.split(" name=\"").skip(1).filter_map(|rest| rest.split('"').next()));
        }
    }
    let in_path = route.path.split('/').enumerate().filter(|(_, segment)| segment.starts_with('{')).map(
        |(index, _)| {
            let mut segments: Vec<&str> = url.split('/').collect();
            segments[index] = value;
            segments.join("/")
        },
    );
    in_path.chain(names.iter().map(|name| format!("{url}?{name}={value}"))).collect()
}

/// Unbalanced quotes are a syntax error anywhere in a statement, and the console would report the database's error.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn quotes_in_url_parameters_never_become_sql() {
    const SYNTAX_ERROR: &str = "error in your SQL syntax";
    let world = fixture::start().await;
    let error = world.db.execute("SELECT 'x'\"`)\\'").await.unwrap_err();
    assert!(format!("{error:?}").contains(SYNTAX_ERROR), "{error:?}");

    let mut web = WebClient::signed_in(&world).await;
    let (mut failures, mut accepted) = (Vec::new(), 0);
    // The stream of the Cluster page does not end.
    for route in Route::all().iter().filter(|route| route.method == "GET" && route.path != "/live/cluster") {
        let usual = web.get(&route.url(Place::Inside).0).await;
        for url in urls_with("x%27%22%60%29%5C", route, &usual.text) {
            let response = web.get(&url).await;
            // A route that needs a service which the fixture lacks fails with any value.
            let has_failed = response.status >= 500 && response.status != usual.status;
            let is_untested = matches!(response.status, 401 | 429);
            if has_failed || is_untested || response.text.contains(SYNTAX_ERROR) {
                failures.push(format!("{url}: {}", fixture::summary(&response)));
            }
            accepted += usize::from(response.status == 200);
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
    assert!(accepted > 300, "only {accepted} requests were accepted");
}
