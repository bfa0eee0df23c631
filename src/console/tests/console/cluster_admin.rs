//! Tests for administrative actions via pages and the API: over TLS, with a real database and a mock node
//! daemon.

use crate::support::web;
use crate::support::{fixtures, node};
use elpis_node_api::{Method, Role};
use node::World;
use serde_json::json;
use web::Web;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn orders_go_to_the_node_agent_and_their_outcome_is_shown() {
    let world = World::start().await;
    let mut web = Web::signed_in(&world).await;
    let page = web.get("/cluster/orders").await;
    assert!(page.text.contains("database's primary") && page.text.contains("value=\"n3\""), "{}", page.text);
    assert!(web.get("/cluster").await.text.contains("/cluster/orders"));
    let session: serde_json::Value = serde_json::from_str(&web.get("/api/v1/session").await.text).unwrap();
    let csrf = session["csrf"].as_str().unwrap().to_owned();
    for (order, node, status, part) in [
        ("add-node", "", 200, "elpis join, with: n1:7946 six words"),
        ("drain", "n2", 200, "n2 gives its work away"),
        ("drain", "n9", 404, "no such node"),
        ("drain", "", 400, "Which node"),
        ("reboot", "n2", 404, "no order"),
    ] {
        let answer = web.post("/cluster/orders", &format!("csrf={csrf}&order={order}&node={node}")).await;
        let said = answer.status == status && answer.text.contains(part);
        assert!(said, "{order} {node}: {} {}", answer.status, answer.text);
        let body = if node.is_empty() { json!({}) } else { json!({ "node": node }) };
        let path = format!("/api/v1/cluster/{order}");
        let by_api = web.send("POST", &path, &body.to_string(), &[("x-csrf-token", &csrf)]).await;
        assert_eq!(by_api.status, status, "{order} {node}: {}", by_api.text);
    }
    assert_eq!(web.post("/cluster/orders", "csrf=0&order=drain&node=n2").await.status, 403);

    // Changing the roles of a node.
    for (roles, status, part) in
        [("console", 200, "n2 has these roles"), ("none", 422, "nobody would run checks")]
    {
        let form = format!("csrf={csrf}&order=roles&node=n2&roles={roles}");
        let answer = web.post("/cluster/orders", &form).await;
        assert!(answer.status == status && answer.text.contains(part), "{roles}: {}", answer.text);
        let body = json!({ "node": "n2", "roles": roles }).to_string();
        let by_api = web.send("POST", "/api/v1/cluster/roles", &body, &[("x-csrf-token", &csrf)]).await;
        assert_eq!(by_api.status, status, "{roles}: {}", by_api.text);
    }
    let body = json!({ "node": "n2" }).to_string();
    let by_api = web.send("POST", "/api/v1/cluster/roles", &body, &[("x-csrf-token", &csrf)]).await;
    assert!(by_api.status == 400 && by_api.text.contains("Which roles"), "{}", by_api.text);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_console_that_is_switched_off_closes_its_port_and_opens_it_again() {
    let world = World::start().await;
    let until = async |open: bool| {
        let deadline = tokio::time::Instant::now() + std::time::Duration::from_secs(20);
        while tokio::net::TcpStream::connect(world.listen).await.is_ok() != open {
            assert!(
                tokio::time::Instant::now() < deadline,
                "timed out waiting for the port state: expected open = {open}"
            );
            tokio::time::sleep(std::time::Duration::from_millis(20)).await;
        }
    };
    until(true).await;
    for off in [true, false] {
        {
            let mut map = world.map.lock().unwrap();
            map.revision += 1;
            map.off = if off { [(1, [Role::Console].into())].into() } else { [].into() };
        }
        until(!off).await;
        // The CLI's local socket keeps working.
        let (api, path) = (world.api(), "/api/v1/cluster");
        let asked = elpis_node_api::request::<serde_json::Value>(&api, Method::GET, path, None::<&()>);
        assert_eq!(asked.await.unwrap()["cluster"], "site");
    }
    Web::signed_in(&world).await.get("/cluster").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_machine_that_waits_is_shown_and_let_in_by_its_words() {
    let world = World::start().await;
    let mut web = Web::signed_in(&world).await;
    assert!(!web.get("/cluster").await.text.contains("waits to be let in"));
    // A name that the node daemon did not sanitize must be escaped, not rendered as HTML.
    world.status.lock().unwrap()["waiting"] = json!([
        { "name": "wren<b>", "address": "10.0.0.7:7946" },
        { "name": "kite", "address": "10.0.0.8:7946", "live": true },
    ]);
    let page = web.until("/cluster", "waits to be let in").await;
    assert_eq!(page.matches("forgets all at a restart: install it first").count(), 1, "{page}");
    for part in ["wren&lt;b&gt;", "/cluster/accept?address=10.0.0.7:7946"] {
        assert!(page.contains(part), "{part}: {page}");
    }
    let page = web.get("/cluster/accept?address=10.0.0.7:7946").await.text;
    assert!(page.contains("value=\"10.0.0.7:7946\"") && page.contains("Accept"), "{page}");
    let session: serde_json::Value = serde_json::from_str(&web.get("/api/v1/session").await.text).unwrap();
    let csrf = session["csrf"].as_str().unwrap().to_owned();

    let form = |csrf: &str, words: &str| format!("csrf={csrf}&address=10.0.0.7%3A7946&words={words}");
    assert_eq!(web.post("/cluster/accept", &form("0", "right")).await.status, 403);
    let wrong = web.post("/cluster/accept", &form(&csrf, "secret")).await;
    assert!(wrong.status == 422 && wrong.text.contains("six words"), "{} {}", wrong.status, wrong.text);
    assert!(wrong.text.contains("value=\"10.0.0.7:7946\"") && !wrong.text.contains("secret"));
    let right = web.post("/cluster/accept", &form(&csrf, "right+words")).await;
    assert_eq!((right.status, right.header("location")), (303, "/cluster"));
    web.until("/cluster", "is asked for its words").await;

    let body = json!({ "address": "10.0.0.8", "words": "right" }).to_string();
    assert_eq!(web.send("POST", "/api/v1/cluster/accept", &body, &[]).await.status, 403);
    assert_eq!(
        web.send("POST", "/api/v1/cluster/accept", &body, &[("x-csrf-token", &csrf)]).await.status,
        200
    );
    let seen = web.until("/api/v1/cluster/accept", "\"address\":\"10.0.0.8\",\"done\"").await;
    let seen: serde_json::Value = serde_json::from_str(&seen).unwrap();
    assert_eq!(seen["waiting"][1], json!({ "name": "kite", "address": "10.0.0.8:7946", "live": true }));
    world.status.lock().unwrap()["accept"]["error"] = json!("its clock is 900 s behind");
    let page = web.until("/cluster", "not let in").await;
    assert!(page.contains("900 s behind"), "{page}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_operator_gives_a_certificate_and_takes_it_back() {
    let world = World::start().await;
    let own = elpis_tls::certificates(&world.dir.path().join("console.crt")).unwrap();
    let own = elpis_tls::fingerprint(&own[0]);
    // Helpers that return the certificate served to a new connection (without verifying it), and the
    // certificates that the API reports.
    let shown = async || {
        let config = elpis_tls::client::that(elpis_tls::Verifier::any()).unwrap();
        let stream = tokio::net::TcpStream::connect(world.listen).await.unwrap();
        let name = "localhost".try_into().unwrap();
        let stream = tokio_rustls::TlsConnector::from(config).connect(name, stream).await.unwrap();
        elpis_tls::fingerprint(&stream.get_ref().1.peer_certificates().unwrap()[0])
    };
    let said = async || {
        let (_, said) = node::ask(&world.api(), "GET", "/api/v1/certificate", "").await;
        serde_json::from_str::<serde_json::Value>(&said).unwrap()
    };
    let kept = async || {
        let (status, said) = node::ask(&world.api(), "GET", "/api/v1/certificates", "").await;
        assert!(status == 200 && !said.contains("PRIVATE KEY"), "{said}");
        serde_json::from_str::<serde_json::Value>(&said).unwrap()
    };
    let before = said().await;
    assert_eq!((&before["sha256"], &before["given"]), (&json!(own), &json!(false)));
    assert_eq!(shown().await, own);

    let made = rcgen::generate_simple_self_signed(["elpis.example.org".to_owned()]).unwrap();
    let print = elpis_tls::fingerprint(made.cert.der());
    let pem = format!("{}{}", made.cert.pem(), made.signing_key.serialize_pem());
    let mut web = Web::signed_in(&world).await;
    let page = web.get("/cluster/certificate").await;
    assert!(page.text.contains(&own) && page.text.contains("the machine's own"), "{}", page.text);
    let csrf =
        page.text.split("name=\"csrf\" value=\"").nth(1).unwrap().split('"').next().unwrap().to_owned();
    let encoded: String = pem.bytes().map(|byte| format!("%{byte:02X}")).collect();
    let refused = web.post("/cluster/certificate", &format!("csrf={csrf}&pem={}", &encoded[..600])).await;
    assert!(refused.status == 422 && refused.text.contains("not taken: "), "{}", refused.text);
    assert!(!refused.text.contains("PRIVATE KEY"), "the response must not echo the submitted key");
    assert_eq!(web.post("/cluster/certificate", &format!("csrf=0&pem={encoded}")).await.status, 403);
    assert_eq!(shown().await, own);
    let taken = web.post("/cluster/certificate", &format!("csrf={csrf}&pem={encoded}")).await;
    assert_eq!((taken.status, taken.header("location")), (303, "/cluster/certificate"), "{}", taken.text);
    assert_eq!(shown().await, print);
    let after = said().await;
    assert_eq!((&after["sha256"], &after["given"]), (&json!(print), &json!(true)));
    assert_eq!(after["names"], json!(["elpis.example.org"]));
    assert!(!after.to_string().contains("PRIVATE KEY"), "{after}");
    assert_eq!(
        kept().await,
        json!([]),
        "the active certificate should not be listed among the other stored ones"
    );
    let file = world.dir.path().join("certificate/given.pem");
    let mode = std::os::unix::fs::PermissionsExt::mode(&std::fs::metadata(&file).unwrap().permissions());
    assert_eq!(mode & 0o777, 0o640);
    // The download does not include the private key.
    let download = web.get("/cluster/certificate.pem").await;
    assert_eq!(download.text.replace('\r', ""), made.cert.pem().replace('\r', ""));

    let own_again = web.post("/cluster/certificate/own", &format!("csrf={csrf}")).await;
    assert_eq!(own_again.status, 303, "{}", own_again.text);
    assert_eq!(shown().await, own);
    assert!(!file.exists());
    // The same via the API.
    let body = json!({ "pem": pem }).to_string();
    let (status, text) = node::ask(&world.api(), "POST", "/api/v1/certificate", &body).await;
    assert!(status == 200 && shown().await == print, "{status} {text}");
    let (status, text) = node::ask(&world.api(), "DELETE", "/api/v1/certificate", "").await;
    assert!(status == 200 && shown().await == own, "{status} {text}");
}

/// Database backups include the certificates, but a cluster restored from a backup runs on different
/// machines.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_certificate_of_a_lost_console_can_be_used_again() {
    let world = World::start().await;
    let api = async |method, path, body: serde_json::Value| {
        let (status, said) = node::ask(&world.api(), method, path, &body.to_string()).await;
        (status, serde_json::from_str::<serde_json::Value>(&said).unwrap_or(json!(said)))
    };
    let pem = fixtures::certificate(&world, "lost").await;
    let (status, shown) = api("POST", "/api/v1/certificate", json!({ "pem": pem })).await;
    assert_eq!(status, 200, "{shown}");
    let in_database = async |node: &str| -> Option<String> {
        let found = world.db.store().await.unwrap().certificates().await.unwrap();
        found.into_iter().find(|(name, _)| name == node).map(|(_, pem)| pem.expose().to_owned())
    };
    let node = shown["node"].as_str().unwrap();
    let begin = std::time::Instant::now();
    while in_database(node).await.as_ref() != Some(&pem) {
        assert!(
            begin.elapsed().as_secs() < 30,
            "timed out waiting for the certificate to be stored in the database"
        );
        tokio::time::sleep(std::time::Duration::from_millis(200)).await;
    }
    let (status, said) = api("DELETE", "/api/v1/certificate", json!(null)).await;
    assert_eq!(status, 200, "{said}");
    while in_database(node).await.is_some() {
        assert!(
            begin.elapsed().as_secs() < 60,
            "timed out waiting for the key to be removed from the database"
        );
        tokio::time::sleep(std::time::Duration::from_millis(200)).await;
    }

    let mut web = Web::signed_in(&world).await;
    let page = web.get("/cluster/certificate").await;
    assert!(
        page.text.contains("Use it here: that of lost") && !page.text.contains("PRIVATE KEY"),
        "{}",
        page.text
    );
    let (_, kept) = api("GET", "/api/v1/certificates", json!(null)).await;
    assert_eq!((&kept[0]["node"], &kept[0]["sha256"]), (&json!("lost"), &shown["sha256"]), "{kept}");
    let (status, said) = api("POST", "/api/v1/certificate", json!({ "kept": "nobody" })).await;
    assert!(
        status == 404 && said["error"].as_str().unwrap().contains("no other certificate of nobody"),
        "{said}"
    );
    let (status, said) = api("POST", "/api/v1/certificate", json!({ "kept": "lost" })).await;
    assert_eq!((status, &said["sha256"], &said["given"]), (200, &shown["sha256"], &json!(true)), "{said}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_code_for_an_emergency_login_is_shown_once_and_opens_one() {
    let world = World::start().await;
    let mut web = Web::signed_in(&world).await;
    let page = web.get("/cluster/emergency").await;
    assert!(page.text.contains("no way in"), "{}", page.text);
    let csrf = page.text.split("name=\"csrf\" value=\"").nth(1).unwrap().split('"').next().unwrap();
    assert_eq!(web.post("/cluster/emergency", "csrf=0&order=make").await.status, 403);
    let order = format!("csrf={csrf}&order=make");
    let made = web.post("/cluster/emergency", &order).await;
    let code =
        made.text.split("The code is <strong class=\"mono\">").nth(1).unwrap().split('<').next().unwrap();
    let again = web.get("/cluster/emergency").await;
    assert!(again.text.contains("There is a code since") && !again.text.contains(code), "{}", again.text);
    assert_eq!(elpis_console::emergency::spend(world.dir.path(), code), Ok(()));
    // Create a code via the API, then revoke it.
    let ask = async |method, status| {
        let (got, text) = node::ask(&world.api(), method, "/api/v1/emergency-login", "").await;
        assert_eq!(got, status, "{text}");
        serde_json::from_str::<serde_json::Value>(&text).unwrap()
    };
    assert!(ask("GET", 200).await["made"].is_null());
    let code = ask("POST", 200).await["code"].as_str().unwrap().to_owned();
    assert!(ask("GET", 200).await["made"].is_i64());
    ask("DELETE", 200).await;
    assert!(elpis_console::emergency::spend(world.dir.path(), &code).unwrap_err().contains("no code"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_image_is_sent_and_an_update_begun_on_its_page_and_by_the_api() {
    let world = World::start().await;
    let mut web = Web::signed_in(&world).await;
    let session: serde_json::Value = serde_json::from_str(&web.get("/api/v1/session").await.text).unwrap();
    let csrf = session["csrf"].as_str().unwrap().to_owned();
    let page = web.get("/cluster/update").await.text;
    for part in
        ["Version <strong>2</strong>: n1, n2, about 6 minutes", "cannot lose a node", "Monitoring may pause"]
    {
        assert!(page.contains(part), "{part}: {page}");
    }
    let form = |token: &str, file: &str| {
        let token = format!("--x\r\nContent-Disposition: form-data; name=\"csrf\"\r\n\r\n{token}\r\n");
        let head = "--x\r\nContent-Disposition: form-data; name=\"image\"; filename=\"e.iso\"\r\n\r\n";
        format!("{token}{head}{file}\r\n--x--\r\n")
    };
    let multipart = [("content-type", "multipart/form-data; boundary=x")];
    // Larger than the body limit of all other forms.
    let image = "I".repeat(3 << 20);
    for (token, file, status, says) in [
        (csrf.as_str(), image.as_str(), 303, ""),
        (csrf.as_str(), "nothing", 422, "it is no image of Elpis"),
        ("0", image.as_str(), 403, "this form is too old"),
    ] {
        let answer = web.send("POST", "/cluster/update/image", &form(token, file), &multipart).await;
        assert!(answer.status == status && answer.text.contains(says), "{} {}", answer.status, answer.text);
    }
    let order = |what: &str| format!("csrf={csrf}&order={what}");
    let refused = web.post("/cluster/update/order", &order("start")).await;
    assert!(refused.status == 422 && refused.text.contains("cannot lose a node now"), "{}", refused.text);
    assert_eq!(
        web.post("/cluster/update/order", &format!("{}&with_pause=1", order("start"))).await.status,
        303
    );
    let refused = web.post("/cluster/update/order", &order("stop")).await;
    assert!(refused.status == 422 && refused.text.contains("no update goes on"), "{}", refused.text);
    assert_eq!(web.post("/cluster/update/order", "csrf=0&order=start").await.status, 403);
    assert_eq!(web.post("/cluster/update/order", &order("pause")).await.status, 404);

    let token = [("x-csrf-token", csrf.as_str())];
    let taken = web.send("PUT", "/api/v1/update/image", &image, &token).await;
    assert!(taken.status == 200 && taken.text.contains("\"version\":\"2\""), "{}", taken.text);
    assert_eq!(web.send("PUT", "/api/v1/update/image", "I", &[]).await.status, 403);
    let refused = web.send("POST", "/api/v1/update/pause", "", &token).await;
    assert!(
        refused.status == 404 && refused.text.contains("there are fetch, start and stop"),
        "{}",
        refused.text
    );
    assert!(web.get("/api/v1/update").await.text.contains("\"seconds\":360"));

    // Download from a URL: a valid image, a file that is not an image, a missing file and a truncated
    // transfer.
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let at = format!("http://{}", listener.local_addr().unwrap());
    let files = axum::Router::new()
        .route("/elpis-2.iso", axum::routing::get(|| async { "I".repeat(3 << 20) }))
        .route("/torn", axum::routing::get(async || axum::body::Body::from_stream(torn())))
        .route("/other", axum::routing::get(|| async { "nothing" }));
    tokio::spawn(async move { axum::serve(listener, files).await });
    for (path, status, says) in [
        ("elpis-2.iso", 200, "\"bytes\":3145728"),
        ("other", 422, "it is no image of Elpis"),
        ("none", 422, "no image was fetched: 127.0.0.1 answers 404 Not Found"),
        ("torn", 502, "its server broke off half way"),
    ] {
        let url = format!("{{\"url\":\"{at}/{path}\"}}");
        let answer = web.send("POST", "/api/v1/update/fetch", &url, &token).await;
        assert!(answer.status == status && answer.text.contains(says), "{} {}", answer.status, answer.text);
        let form =
            format!("csrf={csrf}&url={}", format!("{at}/{path}").replace(':', "%3A").replace('/', "%2F"));
        let answer = web.post("/cluster/update/fetch", &form).await;
        assert_eq!(answer.status, if status == 200 { 303 } else { status });
        assert!(status == 200 || answer.text.contains(says), "{}", answer.text);
    }
    let odd = web.send("POST", "/api/v1/update/fetch", "{\"url\":\"file:///etc/passwd\"}", &token).await;
    assert!(odd.status == 422 && odd.text.contains("is no address as https://"), "{}", odd.text);
    assert_eq!(web.post("/cluster/update/fetch", &format!("csrf=0&url={at}")).await.status, 403);
    // Without a URL, the machine's configured update URL is used.
    assert!(web.get("/cluster/update").await.text.contains("value=\"http://127.0.0.1:1/elpis.iso\""));
    let told = web.send("POST", "/api/v1/update/fetch", "", &token).await;
    assert!(told.status == 422 && told.text.contains("127.0.0.1"), "{} {}", told.status, told.text);
}

/// Returns an image body that fails partway through the transfer.
fn torn() -> impl futures_util::Stream<Item = std::io::Result<Vec<u8>>> + Send {
    futures_util::stream::iter([Ok(vec![b'I'; 1 << 20]), Err(std::io::Error::other("torn"))])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_check_is_added_and_data_kept_for_other_times_on_pages() {
    let world = World::start().await;
    let mut web = Web::signed_in(&world).await;
    let session: serde_json::Value = serde_json::from_str(&web.get("/api/v1/session").await.text).unwrap();
    let csrf = session["csrf"].as_str().unwrap().to_owned();
    let form = |csrf: &str, check: &str| format!("csrf={csrf}&check={check}&agent=");
    assert!(web.get("/agents").await.text.contains("href=\"/checks/add\""));
    assert!(web.get("/checks/add").await.text.contains("snmp 10.0.0.1"));
    assert_eq!(web.post("/checks/add", &form("0", "ping+10.0.0.1")).await.status, 403);
    let wrong = web.post("/checks/add", &form(&csrf, "pong+%3Cb%3E")).await;
    assert!(wrong.status == 400 && wrong.text.contains("pong &lt;b&gt;"), "{} {}", wrong.status, wrong.text);
    let right = web.post("/checks/add", &form(&csrf, "ping+10.0.0.1")).await;
    assert_eq!((right.status, right.header("location")), (303, "/agents/10.0.0.1"), "{}", right.text);
    assert!(web.get("/agents/10.0.0.1").await.text.contains("ping 10.0.0.1"));

    assert!(web.get("/cluster/keep").await.text.contains("value=\"45\""));
    let done = web.post("/cluster/keep", &format!("csrf={csrf}&samples=45&texts=2&events=0")).await;
    assert!(done.status == 200 && done.text.contains("Chosen"), "{} {}", done.status, done.text);
    let empty = web.post("/cluster/keep", &format!("csrf={csrf}&samples=&texts=3&events=0")).await;
    assert!(empty.status == 400 && empty.text.contains("is no number of days"), "{}", empty.text);
    let kept = json!({ "samples": 45, "texts": 2, "events": 0, "compact_after": 30, "compact_step": 1 });
    let seen = web.get("/api/v1/keep").await.text;
    assert_eq!(serde_json::from_str::<serde_json::Value>(&seen).unwrap(), kept);
    let token = [("x-csrf-token", csrf.as_str())];
    let beyond = web.send("POST", "/api/v1/keep", &json!({ "texts": 99_999 }).to_string(), &token).await;
    assert!(beyond.status == 400 && beyond.text.contains("0 keeps for ever"), "{}", beyond.text);
    let one = web.send("POST", "/api/v1/keep", &json!({ "events": 9 }).to_string(), &token).await;
    assert_eq!(
        serde_json::from_str::<serde_json::Value>(&one.text).unwrap(),
        json!({ "samples": 45, "texts": 2, "events": 9, "compact_after": 30, "compact_step": 1 })
    );
}
