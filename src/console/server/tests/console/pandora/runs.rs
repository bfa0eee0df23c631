//! The life cycle of an import: its source, interruptions, report and pages.

use super::support::{PASSWORD, Pandora, api, wait_for_report};
use crate::accessibility::{check_page, load_axe};
use crate::graph_layers::take_screenshots;
use crate::roles::{Client, expect};
use crate::support::console_process::wait_until;
use crate::support::driver::Driver;
use crate::support::node::{World, socket_request};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

/// What a [`Proxy`] does with a query for modules, which follows the import of the agents.
#[derive(Clone, Copy, PartialEq)]
enum Mode {
    Hold,
    Cut,
    Pass,
}

struct Proxy {
    port: u16,
    mode: watch::Sender<Mode>,
    queries: watch::Sender<u32>,
}

impl Proxy {
    async fn start(source: &Pandora) -> Proxy {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (mode, queries, target) = (watch::Sender::new(Mode::Hold), watch::Sender::new(0), source.port);
        let proxy = Proxy {
            port: listener.local_addr().unwrap().port(),
            mode: mode.clone(),
            queries: queries.clone(),
        };
        tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                let server = TcpStream::connect(("127.0.0.1", target)).await.unwrap();
                tokio::spawn(relay(client, server, mode.subscribe(), queries.clone()));
            }
        });
        proxy
    }

    fn request(&self) -> Value {
        json!({ "from": format!("mysql://reader@127.0.0.1:{}/pandora?ssl-mode=disabled", self.port), "password": PASSWORD })
    }

    async fn wait_for_queries(&self, count: u32) {
        wait_until("the modules are requested", async || *self.queries.borrow() >= count).await;
    }
}

async fn relay(
    mut client: TcpStream,
    mut server: TcpStream,
    mut mode: watch::Receiver<Mode>,
    queries: watch::Sender<u32>,
) {
    client.set_nodelay(true).unwrap();
    let ((mut from_client, mut to_client), (mut from_server, mut to_server)) =
        (client.split(), server.split());
    let requests = async {
        let mut buffer = vec![0; 65_536];
        while let Ok(length @ 1..) = from_client.read(&mut buffer).await {
            if String::from_utf8_lossy(&buffer[..length]).contains("* FROM `tagente_modulo` WHERE") {
                queries.send_modify(|count| *count += 1);
                let passes =
                    mode.wait_for(|mode| *mode != Mode::Hold).await.is_ok_and(|mode| *mode == Mode::Pass);
                if !passes {
                    break;
                }
            }
            if to_server.write_all(&buffer[..length]).await.is_err() {
                break;
            }
        }
    };
    tokio::select! {
        () = requests => {}
        _ = tokio::io::copy(&mut from_server, &mut to_client) => {}
    }
}

/// Returns a source with two agents, one module, and two browser checks, which are skipped.
async fn start() -> (World, Pandora) {
    let world = World::start().await;
    world.password().await;
    let source = Pandora::new(&world).await;
    source.insert("tgrupo", json!([{ "id_grupo": 20, "nombre": "Shop" }])).await;
    let agent = |id: u32| json!({ "id_agente": id, "nombre": format!("web-{id}"), "id_grupo": 20 });
    source.insert("tagente", json!([agent(1), agent(2)])).await;
    let module = |id: u32, name: &str, server: u8| json!({ "id_agente_modulo": id, "id_agente": 1, "nombre": name, "id_modulo": server });
    source
        .insert("tagente_modulo", json!([module(1, "Load", 1), module(2, "Old", 8), module(3, "Older", 8)]))
        .await;
    (world, source)
}

async fn assert_refused(world: &World, request: Value, expected: u16, reason: &str) {
    let (status, text) =
        socket_request(&world.api_socket(), "POST", "/api/v1/import/pandora", &request.to_string()).await;
    assert!(
        status == expected && text.contains(reason) && !text.contains(PASSWORD),
        "{reason}: {status} {text}"
    );
}

async fn assert_completes(world: &World) -> Value {
    let report = wait_for_report(world).await;
    assert_eq!(report.status["state"], "finished", "{}", report.status);
    assert_eq!((report.of_kind("agent").count(), report.of_kind("module").count()), (2, 3));
    assert_eq!(world.db.rows("SELECT name FROM tagent ORDER BY 1").await.unwrap(), ["web-1", "web-2"]);
    assert_eq!(world.db.rows("SELECT name FROM tagent_module").await.unwrap(), ["Load"]);
    let sum = |rows: &[Value]| rows.iter().filter_map(|row| row["count"].as_u64()).sum::<u64>();
    assert_eq!(sum(report.status["counts"].as_array().unwrap()), sum(&report.rows));
    report.status
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_source_is_tested_protected_and_recognized() {
    let (world, source) = start().await;
    let with_password = |url: &str| json!({ "from": url, "password": PASSWORD });
    assert_refused(&world, json!({}), 400, "no source is stored; give it as mysql://USER@HOST").await;
    assert_refused(&world, json!({ "from": source.url, "password": "wrong" }), 400, "the password is wrong")
        .await;
    let in_url = source.url.replace("reader@", &format!("reader:{PASSWORD}@"));
    assert_refused(&world, json!({ "from": in_url }), 400, "must not contain the password").await;
    let wiki = Pandora::without_tables(&world, "wiki").await;
    assert_refused(&world, with_password(&wiki.url), 400, "not a Pandora FMS database").await;
    assert_eq!(api(&world, "GET", "/import", Value::Null).await["state"], "none");

    // A dry run does not bind the cluster to an installation.
    let other = Pandora::named(&world, "other").await;
    other.insert("tagente", json!([{ "id_agente": 1, "nombre": "mail" }])).await;
    other.dry_run(&world).await;
    source.import(&world).await;
    assert_eq!(world.db.columns_containing(PASSWORD).await.unwrap(), [""; 0]);
    assert_refused(&world, json!({ "from": other.url }), 400, "none is stored for this address").await;
    assert_refused(&world, json!({ "history_from": other.url }), 400, "none is stored for this address")
        .await;
    assert_refused(&world, json!({ "history_password": "x" }), 400, "is required with a password").await;

    api(&world, "DELETE", "/import/source", Value::Null).await;
    assert_eq!(world.db.rows("SELECT LENGTH(password) FROM timport").await.unwrap(), ["0"]);
    assert_refused(&world, json!({ "from": source.url }), 400, "none is stored").await;
    assert_refused(&world, with_password(&other.url), 400, "one installation").await;
    let moved = Proxy::start(&source).await;
    moved.mode.send_replace(Mode::Pass);
    api(&world, "POST", "/import/pandora", moved.request()).await;
    assert_completes(&world).await;
    other.import_with(&world, json!({ "dry_run": true, "same_installation": true })).await;
    let audited = "SELECT DISTINCT operation FROM taudit WHERE operation LIKE 'import%' ORDER BY 1";
    assert_eq!(world.db.rows(audited).await.unwrap(), ["import forget", "import pandora"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_rollback_window_allows_only_dry_runs_and_their_report() {
    let (world, source) = start().await;
    world.db.revert_to_rows().await.unwrap();
    source.dry_run(&world).await;
    assert_refused(&world, json!({}), 409, "rollback window").await;
    let report = source.dry_run(&world).await;
    assert_eq!(world.db.rows("SELECT DISTINCT id_run FROM timport_report").await.unwrap(), ["2"]);
    assert_eq!(report.status["imported_at"], Value::Null);
    let reasons = report.status["reasons"].as_array().unwrap();
    assert!(reasons.iter().any(|one| one["kind"] == "module" && one["count"] == 2), "{reasons:?}");

    for (query, ids) in [
        ("kind=module&outcome=skipped", "23"),
        ("kind=module&search=OLDER", "3"),
        ("kind=agent&limit=1&offset=1", "2"),
        ("search=w_b", ""),
    ] {
        let rows = api(&world, "GET", &format!("/import/report?{query}"), Value::Null).await;
        let found: String =
            rows.as_array().unwrap().iter().map(|row| row["source_id"].as_str().unwrap()).collect();
        assert_eq!(found, ids, "{query}");
    }
    let many: Vec<String> =
        (0..2_500).map(|id| format!("(2, 0, 'tag', '{id}', '=1', '', 'imported', 1, 1, '')")).collect();
    let columns = "id_run, is_total, kind, source_id, label, name, outcome, is_new, amount, notes";
    world
        .db
        .execute(&format!("INSERT INTO timport_report ({columns}) VALUES {}", many.join(",")))
        .await
        .unwrap();
    let (_, csv) = socket_request(&world.api_socket(), "GET", "/api/v1/import/report.csv", "").await;
    assert_eq!((csv.lines().count(), csv.matches("\"'=1\"").count()), (1 + report.rows.len() + 2_500, 2_500));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn repeating_completes_a_cancelled_or_disconnected_import() {
    let (world, source) = start().await;
    let proxy = Proxy::start(&source).await;
    api(&world, "POST", "/import/pandora", proxy.request()).await;
    proxy.wait_for_queries(1).await;
    assert_refused(&world, json!({}), 409, "an import is running").await;
    assert_eq!(socket_request(&world.api_socket(), "DELETE", "/api/v1/import/source", "").await.0, 409);
    api(&world, "POST", "/import/cancel", Value::Null).await;
    assert_eq!(wait_for_report(&world).await.status["state"], "cancelled");

    api(&world, "POST", "/import/pandora", json!({})).await;
    proxy.wait_for_queries(2).await;
    proxy.mode.send_replace(Mode::Cut);
    let failed = wait_for_report(&world).await;
    let status = &failed.status;
    assert!(
        status["state"] == "failed" && status["error"].as_str().unwrap().contains("was lost"),
        "{status}"
    );
    assert_eq!(failed.row("agent", 1)["is_new"], false);
    let events = "SELECT COUNT(*) FROM tevent WHERE event LIKE 'The import from Pandora FMS failed%'";
    assert_eq!(world.db.rows(events).await.unwrap(), ["1"]);

    proxy.mode.send_replace(Mode::Pass);
    api(&world, "POST", "/import/pandora", json!({})).await;
    assert_completes(&world).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn another_console_takes_over_a_limited_number_of_times() {
    let (world, source) = start().await;
    let (proxy, second) = (Proxy::start(&source).await, world.start_second_node().await);
    let socket = second.dir.path().join("run/api.sock");
    // The console that receives the request is almost always the one that claims it.
    wait_until("n2 has claimed the run", async || {
        let status = api(&world, "GET", "/import", Value::Null).await;
        if status["state"] != "running" {
            socket_request(&socket, "POST", "/api/v1/import/pandora", &proxy.request().to_string()).await;
        } else if status["node"] == "n1" {
            api(&world, "POST", "/import/cancel", Value::Null).await;
        }
        status["node"] == "n2"
    })
    .await;
    proxy.wait_for_queries(1).await;
    drop(second);
    wait_until("n1 has taken over", async || {
        world.db.execute("UPDATE timport SET claimed_until=started_at WHERE node='n2'").await.unwrap();
        api(&world, "GET", "/import", Value::Null).await["node"] == "n1"
    })
    .await;
    proxy.mode.send_replace(Mode::Pass);
    assert_eq!(assert_completes(&world).await["attempts"], 2);

    for (change, error) in [
        ("attempts=5", "interrupted 5 times"),
        ("attempts=1, started_at=started_at-7200", "an hour ago"),
        ("progress=JSON_SET(progress, '$.origin.cluster', 'original')", "restored from a backup"),
    ] {
        world.db.reconfigure(&format!("UPDATE timport SET state='running', {change}")).await.unwrap();
        let status = wait_for_report(&world).await.status;
        assert!(status["state"] == "failed" && status["error"].as_str().unwrap().contains(error), "{status}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_import_resumes_after_a_database_error_and_a_failover() {
    let (world, source) = start().await;
    let proxy = Proxy::start(&source).await;
    api(&world, "POST", "/import/pandora", proxy.request()).await;
    proxy.wait_for_queries(1).await;
    world.db.execute("RENAME TABLE timport_report TO away").await.unwrap();
    proxy.mode.send_replace(Mode::Pass);
    let retrying = "SELECT 1 FROM timport WHERE state='running' AND error<>''";
    wait_until("the attempt has failed", async || !world.db.rows(retrying).await.unwrap().is_empty()).await;
    world.db.execute("RENAME TABLE away TO timport_report").await.unwrap();
    world.simulate_database_failover();
    let status = assert_completes(&world).await;
    assert!(status["attempts"].as_u64() > Some(1) && status["error"] == "", "{status}");
    assert_eq!(wait_for_report(&world).await.row("agent", 1)["is_new"], true);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn managing_the_cluster_does_not_allow_importing() {
    let (world, source) = start().await;
    api(&world, "POST", "/roles", json!({ "name": "ops", "permissions": ["view", "manage-cluster"] })).await;
    let password = "correct-horse-battery";
    api(&world, "POST", "/users", json!({ "name": "ana", "role": "ops", "password": password })).await;
    let mut user = Client::sign_in(&world, "ana", password).await;
    let request = json!({ "from": source.url, "password": PASSWORD });
    expect(user.call("POST", "import/pandora", request).await, 403, "every permission");
    expect(user.call("GET", "import/report", Value::Null).await, 403, "every permission");
    assert_eq!(user.submit("/import/start", "dry_run=false").await.status, 403);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_run_ends_when_its_requester_is_demoted() {
    let (world, source) = start().await;
    let (proxy, password) = (Proxy::start(&source).await, "correct-horse-battery");
    api(&world, "POST", "/users", json!({ "name": "ana", "role": "administrator", "password": password }))
        .await;
    let mut user = Client::sign_in(&world, "ana", password).await;
    expect(user.call("POST", "import/pandora", proxy.request()).await, 200, "running");
    proxy.wait_for_queries(1).await;
    api(&world, "PATCH", "/users/ana", json!({ "role": "viewer" })).await;
    let status = wait_for_report(&world).await.status;
    assert_eq!(
        [&status["state"], &status["error"]],
        ["failed", "ana, who started it, is no longer an administrator"]
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_database_error_skips_an_object_only_if_its_data_is_the_cause() {
    let (world, source) = start().await;
    let fail_with = |state: &str, number: u16| {
        format!(
            "DROP TRIGGER IF EXISTS fail; CREATE TRIGGER fail BEFORE INSERT ON tagent_module FOR EACH ROW \
             SIGNAL SQLSTATE '{state}' SET MYSQL_ERRNO={number}"
        )
    };
    let (too_long, lock_timeout) = (fail_with("22001", 1406), fail_with("HY000", 1205));
    world.db.execute(&too_long).await.unwrap();
    source.import(&world).await.assert("module", 1, "skipped", "Elpis refused it");

    world.db.execute(&lock_timeout).await.unwrap();
    api(&world, "POST", "/import/pandora", json!({})).await;
    let retrying =
        "SELECT 1 FROM timport WHERE state='running' AND error LIKE 'cannot store the module%Load%'";
    wait_until("the attempt has failed", async || !world.db.rows(retrying).await.unwrap().is_empty()).await;
    world.db.execute("DROP TRIGGER fail").await.unwrap();
    assert_completes(&world).await;
}

async fn inspect(driver: &Driver, text: &str, name: &str) {
    driver.wait_text(text).await;
    take_screenshots(driver, name).await;
    assert_eq!(check_page(driver, &load_axe(), 1440, name).await, [""; 0]);
}

async fn import_in_the_browser(world: &World, source: &Pandora, name: &str) {
    let (driver, proxy) = (Driver::start(name).await, Proxy::start(source).await);
    driver.goto(&format!("https://{}/import", world.listen)).await;
    driver.sign_in(&world.password().await).await;
    inspect(&driver, "GRANT SELECT", "connect").await;
    let values = json!({ "host": "127.0.0.1", "port": proxy.port, "user": "reader", "tls": "disabled", "password": "wrong" });
    driver.run(&format!("for (const [name, value] of Object.entries({values})) document.getElementById('f-' + name).value = value")).await;
    driver.click("#live button.main").await;
    driver.wait_text("the password is wrong").await;
    assert_eq!(driver.run("return document.getElementById('f-password').value").await, "");
    assert_eq!(driver.run("return document.getElementById('f-password').required").await, true);
    driver.fill("#f-password", PASSWORD).await;
    driver.click("#live button.main").await;
    driver.wait_text("What an import would do").await;
    take_screenshots(&driver, "running").await;
    proxy.mode.send_replace(Mode::Pass);
    wait_for_report(world).await;
    inspect(&driver, "Preview finished", "preview").await;
    assert_eq!(world.db.rows("SELECT COUNT(*) FROM tagent").await.unwrap(), ["0"]);

    driver.click("#live button.main").await;
    driver.wait_text("What was imported").await;
    wait_for_report(world).await;
    inspect(&driver, "Import finished", "finished").await;
    driver.click("form[action='/import/forget'] button").await;
    driver.wait_text("not connected").await;
    driver.run("document.querySelector('.import-reasons').scrollIntoView()").await;
    driver.screenshot("reasons").await;
    driver.click(".import-reasons li a").await;
    driver.wait_in(".import-report tbody", "skipped").await;
    inspect(&driver, "Import report", "report").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_page_leads_from_connecting_to_the_report() {
    let (world, source) = start().await;
    Box::pin(import_in_the_browser(&world, &source, "import")).await;
    assert_completes(&world).await;
}

mod recorded {
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "needs the recorded cases: make test-pandora"]
    async fn the_page_shows_a_real_installation() {
        let world = World::start().await;
        let source = Pandora::dump(&world, "776").await;
        Box::pin(import_in_the_browser(&world, &source, "import-776")).await;
    }
}
