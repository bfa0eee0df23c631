//! Tests for pages and sign-in over TLS, with a real database and a mock node daemon.

use crate::support::fixtures;
use crate::support::node;
use crate::support::web;
use node::World;
use serde_json::json;
use std::time::Duration;
use web::WebClient;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pages_and_api_require_sign_in() {
    let world = World::start().await;
    let password = world.password().await;
    let mut web = WebClient::open(&world).await;
    let response = web.get("/agents?q=a%20b").await;
    assert_eq!(
        (response.status, response.header("location")),
        (303, "/sign-in?next=%2Fagents%3Fq%3Da%2520b")
    );
    for path in ["/api/v1/agents", "/live/cluster"] {
        assert_eq!(web.get(path).await.status, 401, "{path}");
    }
    assert_eq!(web.post("/modules/1/run", "csrf=x").await.status, 401);
    let page = web.get("/sign-in").await;
    let csp = page.header("content-security-policy");
    assert!(csp.starts_with("default-src 'none'") && !csp.contains("unsafe"), "{csp}");
    for asset_prefix in ["/static/style.", "/static/live.", "/static/icon."] {
        let at = page.text.find(asset_prefix).unwrap();
        let path = page.text[at..].split('"').next().unwrap().to_owned();
        let asset = web.get(&path).await;
        assert!(asset.status == 200 && asset.header("cache-control").contains("immutable"), "{path}");
    }
    assert!(
        !page.text.contains(" style=") && !page.text.contains("<style") && !page.text.contains(" onclick=")
    );

    let wrong_password = web.post("/sign-in", "name=admin&password=wrong&next=%2F").await;
    assert!(
        wrong_password.status == 401 && wrong_password.text.contains("Incorrect user name or password"),
        "{}",
        wrong_password.status
    );
    let form = format!("name=admin&password={password}&next=%2F%2Fevil.example");
    let headers = [("content-type", "application/x-www-form-urlencoded"), ("sec-fetch-site", "cross-site")];
    assert_eq!(web.send("POST", "/sign-in", &form, &headers).await.status, 403);
    let correct_password = web.post("/sign-in", &form).await;
    assert_eq!((correct_password.status, correct_password.header("location")), (303, "/"));
    for part in ["Secure", "HttpOnly", "SameSite=Lax", "Path=/"] {
        assert!(correct_password.header("set-cookie").contains(part), "{part}");
    }
    assert_eq!(web.get("/").await.status, 200);

    // The database stores only the hash of the session token.
    let token = web.cookie.split_once('=').unwrap().1.to_owned();
    let stored = world.db.rows("SELECT LOWER(HEX(token)) FROM tsession").await.unwrap();
    assert!(stored.len() == 1 && stored[0] != token);
    assert!(world.db.rows("SELECT password FROM tuser").await.unwrap()[0].starts_with("$argon2id$"));

    // API clients use the same session, plus a CSRF token for requests that change something.
    let body = json!({"check": "ping 10.0.0.1"}).to_string();
    assert_eq!(web.send("POST", "/api/v1/checks", &body, &[]).await.status, 403);
    let session: serde_json::Value = serde_json::from_str(&web.get("/api/v1/session").await.text).unwrap();
    let csrf = session["csrf"].as_str().unwrap().to_owned();
    assert_eq!(web.send("POST", "/api/v1/checks", &body, &[("x-csrf-token", &csrf)]).await.status, 201);
    let id = world.db.rows("SELECT id_agent_module FROM tagent_module").await.unwrap().remove(0);
    assert_eq!(web.post(&format!("/modules/{id}/run"), "csrf=0").await.status, 403);
    assert_eq!(web.post(&format!("/modules/{id}/run"), &format!("csrf={csrf}")).await.status, 303);
    assert_eq!(world.db.rows("SELECT flag FROM tagent_module").await.unwrap(), ["1"]);

    assert_eq!(web.post("/sign-out", "csrf=0").await.status, 403);
    assert_eq!(web.post("/sign-out", &format!("csrf={csrf}")).await.status, 303);
    web.cookie = format!("__Host-elpis={token}");
    assert_eq!(web.get("/").await.status, 303);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn generated_password_only_allows_a_password_change() {
    let world = World::start_first_boot().await;
    let initial_password = world.password().await;
    let mut web = WebClient::signed_in(&world).await;
    let session: serde_json::Value = serde_json::from_str(&web.get("/api/v1/session").await.text).unwrap();
    assert_eq!(session["must_change_password"], true);
    let csrf = session["csrf"].as_str().unwrap().to_owned();
    for path in
        ["/", "/cluster", "/cluster/orders", "/agents", "/agents/1", "/modules/1", "/events", "/nowhere"]
    {
        let page = web.get(path).await;
        assert_eq!((page.status, page.header("location")), (303, "/account"), "{path}");
    }
    for path in ["/modules/1/run", "/cluster/orders"] {
        let form = format!("csrf={csrf}&order=add-node&node=");
        assert_eq!(web.post(path, &form).await.header("location"), "/account", "{path}");
    }
    let account = web.get("/account").await.text;
    assert!(
        account.contains("Change your password")
            && !account.contains("href=\"/agents\"")
            && !account.contains("Bearer"),
        "{account}"
    );
    for (method, path) in [
        ("GET", "/api/v1/agents"),
        ("GET", "/live/cluster"),
        ("GET", "/api/v1/nothing"),
        ("POST", "/api/v1/checks"),
        ("POST", "/api/v1/cluster/add-node"),
    ] {
        let response = web.send(method, path, "{}", &[("x-csrf-token", &csrf)]).await;
        let is_explained =
            response.text.contains("must be changed") && response.text.contains("POST /api/v1/password");
        assert!(
            response.status == 403 && is_explained,
            "{method} {path}: {} {}",
            response.status,
            response.text
        );
    }
    // Health checks, metrics and the CLI keep working.
    assert_eq!(web.get("/healthz").await.status, 200);
    let token = std::fs::read_to_string(world.dir.path().join("metrics.token")).unwrap();
    let bearer = format!("Bearer {}", token.trim());
    assert_eq!(web.send("GET", "/metrics", "", &[("authorization", &bearer)]).await.status, 200);
    assert_eq!(node::socket_request(&world.api_socket(), "GET", "/api/v1/agents", "").await.0, 200);

    // Changing the password via the API unlocks everything immediately.
    let body = json!({"current": initial_password, "new": "correct-horse"}).to_string();
    let done = web.send("POST", "/api/v1/password", &body, &[("x-csrf-token", &csrf)]).await;
    assert_eq!(done.status, 200, "{}", done.text);
    for path in ["/", "/api/v1/agents", "/account"] {
        assert_eq!(web.get(path).await.status, 200, "{path}");
    }
    let account = web.get("/account").await.text;
    assert!(!account.contains("Change your password") && account.contains(&bearer), "{account}");
    // A user can sign out without changing the password.
    let (_, text) =
        node::socket_request(&world.api_socket(), "POST", "/api/v1/users/admin/password", "{}").await;
    let generated: serde_json::Value = serde_json::from_str(&text).unwrap();
    let generated = generated["password"].as_str().unwrap();
    assert_eq!(web.post("/sign-in", &format!("name=admin&password={generated}&next=%2F")).await.status, 303);
    let session: serde_json::Value = serde_json::from_str(&web.get("/api/v1/session").await.text).unwrap();
    let form = format!("csrf={}", session["csrf"].as_str().unwrap());
    assert_eq!(web.post("/sign-out", &form).await.header("location"), "/sign-in");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn password_is_changed_by_its_user_and_reset_via_the_local_socket() {
    let world = World::start_first_boot().await;
    let initial_password = world.password().await;
    let file = world.dir.path().join("admin.password");
    let (mut web, mut other) = (WebClient::signed_in(&world).await, WebClient::signed_in(&world).await);
    let session: serde_json::Value = serde_json::from_str(&web.get("/api/v1/session").await.text).unwrap();
    let csrf = session["csrf"].as_str().unwrap().to_owned();
    let form = |current: &str, new: &str, confirmation: &str| {
        format!("csrf={csrf}&current={current}&new={new}&again={confirmation}")
    };
    for (form, status, part) in [
        (form("wrong", "correct-horse", "correct-horse"), 403, "current password is incorrect"),
        (form(&initial_password, "short", "short"), 400, "at least 12"),
        (form(&initial_password, "correct-horse", "correct-house"), 400, "do not match"),
        (
            form(&initial_password, &initial_password, &initial_password),
            400,
            "must be different from the current one",
        ),
    ] {
        let response = web.post("/account", &form).await;
        assert!(
            response.status == status && response.text.contains(part),
            "{}: {}",
            response.status,
            response.text
        );
    }
    assert_eq!(web.post("/account", "csrf=0&current=a&new=b&again=b").await.status, 403);
    let done = web.post("/account", &form(&initial_password, "correct-horse", "correct-horse")).await;
    assert_eq!((done.status, done.header("location")), (303, "/account?changed=1"), "{}", done.text);
    assert!(web.get("/account?changed=1").await.text.contains("have been signed out"));
    assert_eq!(other.get("/").await.status, 303, "the other session should have ended");
    let deadline = tokio::time::Instant::now() + Duration::from_secs(30);
    while file.exists() {
        assert!(
            tokio::time::Instant::now() < deadline,
            "timed out waiting for the initial password file to be removed"
        );
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    let sign_in = async |web: &mut WebClient, password: &str| {
        web.post("/sign-in", &format!("name=admin&password={password}&next=%2F")).await.status
    };
    assert_eq!(
        (sign_in(&mut other, &initial_password).await, sign_in(&mut other, "correct-horse").await),
        (401, 303)
    );

    // The same rules apply to the API.
    let session: serde_json::Value = serde_json::from_str(&other.get("/api/v1/session").await.text).unwrap();
    let csrf = session["csrf"].as_str().unwrap().to_owned();
    let body = json!({"current": "correct-horse", "new": "battery-staple"}).to_string();
    assert_eq!(other.send("POST", "/api/v1/password", &body, &[("x-csrf-token", &csrf)]).await.status, 200);
    assert_eq!(web.get("/").await.status, 303, "the other session should have ended");

    // A lost password can be reset only through the local socket.
    let reset = "/api/v1/users/admin/password";
    assert_eq!(other.send("POST", reset, "{}", &[("x-csrf-token", &csrf)]).await.status, 404);
    let (status, text) = node::socket_request(&world.api_socket(), "POST", reset, "{}").await;
    let generated: serde_json::Value = serde_json::from_str(&text).unwrap();
    assert_eq!((status, &generated["user"]), (200, &json!("admin")), "{text}");
    assert_eq!(other.get("/").await.status, 303, "all sessions should have ended");
    assert_eq!(sign_in(&mut other, generated["password"].as_str().unwrap()).await, 303);
    assert_eq!(
        other.get("/").await.header("location"),
        "/account",
        "a generated password must be changed after a reset as well"
    );
    for (path, body, status) in [
        (reset, r#"{"password":"short"}"#, 400),
        ("/api/v1/users/nobody/password", "{}", 404),
        (reset, r#"{"password":"long enough for all"}"#, 200),
    ] {
        assert_eq!(
            node::socket_request(&world.api_socket(), "POST", path, body).await.0,
            status,
            "{path} {body}"
        );
    }
    assert_eq!(sign_in(&mut other, "long+enough+for+all").await, 303);
    assert_eq!(
        other.get("/").await.status,
        200,
        "a password chosen by an operator should not require a change"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sign_in_is_rate_limited_and_metrics_require_a_token() {
    let world = World::start().await;
    let password = world.password().await;
    let mut web = WebClient::open(&world).await;
    for _ in 0..10 {
        assert_eq!(web.post("/sign-in", "name=admin&password=x").await.status, 401);
    }
    let correct_password = web.post("/sign-in", &format!("name=admin&password={password}")).await;
    assert!(
        correct_password.status == 429 && correct_password.text.contains("Too many"),
        "{}",
        correct_password.status
    );
    assert_eq!(web.get("/metrics").await.status, 401);
    let token = std::fs::read_to_string(world.dir.path().join("metrics.token")).unwrap();
    let bearer = format!("Bearer {}", token.trim());
    let metrics = web.send("GET", "/metrics", "", &[("authorization", &bearer)]).await;
    for line in
        ["elpis_console_sign_in_failures_total 11", "elpis_console_node_answers 1", "elpis_node_disk_short 0"]
    {
        assert!(metrics.text.contains(line), "{line}: {}", metrics.text);
    }
    assert_eq!(web.get("/healthz").await.text, "ok\n");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_page_shows_the_current_state() {
    let world = World::start().await;
    let mut web = WebClient::signed_in(&world).await;
    let empty = web.get("/").await;
    assert!(empty.text.contains("Nothing is monitored yet") && empty.text.contains("href=\"/add\""));
    assert!(web.get("/agents").await.text.contains("No agents yet"));
    fixtures::fill(&world, 50).await;
    for (path, parts) in [
        ("/", &["warning", "tolerates 1 node failure", "CPU load", "Servers", "Fault tolerance"][..]),
        (
            "/cluster",
            &["data-node=\"n3\"", "detected ", "1104 ms", "first result ", "1512 ms", "voter", "all 4 up"],
        ),
        ("/agents", &["web-005", "10.0.5.15", "Databases"]),
        ("/agents?q=db-0", &["db-001"]),
        ("/agents/1", &["CPU load", "Recent events", "db-001.site.example"]),
        (
            "/modules/20?span=86400",
            &["<svg", "polyline", "class=\"band\"", "zone warning", "Data table", "data-at="],
        ),
        ("/events", &["going to CRITICAL", "Next"]),
        ("/events?agent=2", &["Events for app-002"]),
    ] {
        let page = web.get(path).await;
        assert_eq!(page.status, 200, "{path}: {}", page.text);
        for part in parts {
            assert!(page.text.contains(part), "{path}: {part:?} not found in\n{}", page.text);
        }
        assert!(!page.text.contains(" style="), "{path} contains an inline style");
    }
    assert!(
        !web.get("/agents?q=%25").await.text.contains("db-001"),
        "search text must not be treated as a pattern"
    );
    for (path, status) in
        [("/agents/nobody", 404), ("/modules/x", 404), ("/modules/77777", 404), ("/nowhere", 404)]
    {
        let page = web.get(path).await;
        assert!(page.status == status && page.text.contains("<html"), "{path}: {}", page.status);
    }
    let part = web.send("GET", "/", "", &[("x-live", "1")]).await;
    assert!(part.text.starts_with("<div id=\"live\""), "{}", &part.text[..80]);

    // Untrusted names are escaped, never rendered as markup.
    let evil = "UPDATE tagent SET alias='<script>x</script>' WHERE id_agent=1";
    world.db.execute(evil).await.unwrap();
    let page = web.get("/agents?q=script").await;
    assert!(page.text.contains("&lt;script&gt;") && !page.text.contains("<script>x"));

    // Without a lease, every page shows that the console is read-only. The cluster page does not need the
    // database at all.
    *world.lease.lock().unwrap() = false;
    web.wait_for("/", "data-read-only").await;
    *world.status.lock().unwrap() =
        json!({"version": 1, "state": "no-cluster", "reason": "this node is not part of a cluster"});
    web.wait_for("/cluster", "not part of a cluster").await;
}
