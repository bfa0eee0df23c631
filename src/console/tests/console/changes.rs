//! Tests for configuration changes via pages and the API. Users without permission cannot change anything,
//! and their attempts are audited.

use crate::support::node::{World, ask};
use crate::support::web::Web;
use elpis_console::operations::{OPERATIONS, Place};
use elpis_monitor::Right;
use elpis_monitor::setting::Typed;
use serde_json::{Value, json};
use std::collections::HashSet;

async fn api(world: &World, method: &str, path: &str, body: Value) -> (u16, Value) {
    let body = if body.is_null() { String::new() } else { body.to_string() };
    let (status, text) = ask(&world.api(), method, path, &body).await;
    (status, serde_json::from_str(&text).unwrap_or_else(|e| panic!("{path}: {e}: {text}")))
}

async fn csrf(web: &mut Web) -> String {
    let session: Value = serde_json::from_str(&web.get("/api/v1/session").await.text).unwrap();
    session["csrf"].as_str().unwrap().to_owned()
}

/// Encodes a form as a browser submits it. Each field is given as (name, previous value, new value).
fn form(csrf: &str, fields: &[(&str, &str, &str)]) -> String {
    let encoded = |text: &str| text.bytes().map(|byte| format!("%{byte:02X}")).collect::<String>();
    let field = |(name, was, value): &(&str, &str, &str)| {
        format!("&{name}={}&was.{name}={}", encoded(value), encoded(was))
    };
    format!("csrf={csrf}{}", fields.iter().map(field).collect::<String>())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reader_changes_nothing_by_any_operation_or_form_and_each_try_is_recorded() {
    let world = World::start().await;
    let (status, added) = api(&world, "POST", "/api/v1/users", json!({"name": "kim"})).await;
    assert_eq!((status, &added["role"]), (201, &json!("reader")));
    let password = added["password"].as_str().unwrap().to_owned();
    api(&world, "POST", "/api/v1/checks", json!({"check": "ping 10.0.0.1"})).await;
    let mut web = Web::open(&world).await;
    assert_eq!(web.post("/sign-in", &format!("name=kim&password={password}&next=%2F")).await.status, 303);
    let token = csrf(&mut web).await;
    let change = json!({"current": password, "new": "correct-horse"}).to_string();
    let own = web.send("POST", "/api/v1/password", &change, &[("x-csrf-token", &token)]).await;
    assert_eq!(own.status, 200, "a viewer may change their own password: {}", own.text);

    let tables = "SELECT (SELECT COUNT(*) FROM tagent), (SELECT SUM(flag) FROM tagent_module), (SELECT COUNT(*) FROM tgroup), \
                  (SELECT COUNT(*) FROM tuser WHERE disabled=0), (SELECT GROUP_CONCAT(value ORDER BY token) FROM tconfig)";
    let before = world.db.rows(tables).await.unwrap();
    let filled = |path: &str| {
        path.split('/')
            .map(|part| if part.starts_with('{') { "1" } else { part })
            .collect::<Vec<_>>()
            .join("/")
    };
    let refusals = async || -> i64 {
        world.db.rows("SELECT COUNT(*) FROM taudit WHERE refused=1 AND id_user='kim'").await.unwrap()[0]
            .parse()
            .unwrap()
    };
    let mut tried = HashSet::new();
    for one in OPERATIONS.iter().filter(|one| one.needs == Right::Change && !one.local) {
        let (path, had) = (filled(one.path), refusals().await);
        let answer = web.send(one.method, &path, "{}", &[("x-csrf-token", &token)]).await;
        assert!(
            answer.status == 403 && answer.text.contains("change nothing"),
            "{}: {} {}",
            one.name,
            answer.status,
            answer.text
        );
        assert_eq!(refusals().await, had + 1, "{} should add one audit record", one.name);
        tried.insert(one.name);
    }
    assert!(tried.len() > 20, "{tried:?}");
    for (path, operation) in elpis_console::forms().filter(|(_, operation)| *operation != "password") {
        let had = refusals().await;
        let answer = web.post(&filled(path), &format!("csrf={token}")).await;
        assert!(answer.status == 403 && answer.text.contains("<html"), "{path}: {}", answer.status);
        assert_eq!(refusals().await, had + 1, "{path} ({operation}) should add one audit record");
    }
    // Local access through the read-only socket.
    let readers = world.dir.path().join("read/api.sock");
    for (method, path, status) in [
        ("GET", "/api/v1/agents", 200),
        ("GET", "/v1/status", 200),
        ("DELETE", "/api/v1/agents/10.0.0.1", 403),
        ("POST", "/v1/node/drain", 403),
    ] {
        let (got, text) = ask(&readers, method, path, "").await;
        assert_eq!(got, status, "{method} {path}: {text}");
    }
    let by_command = "SELECT operation FROM taudit WHERE refused=1 AND means='command' ORDER BY id_audit";
    assert_eq!(world.db.rows(by_command).await.unwrap(), ["agent delete", "node order"]);
    assert_eq!(world.db.rows(tables).await.unwrap(), before, "the database should be unchanged");
    // Pages hide the controls that a viewer may not use.
    for path in [
        "/",
        "/agents",
        "/agents/10.0.0.1",
        "/modules",
        "/settings",
        "/settings/users",
        "/settings/groups",
        "/cluster",
    ] {
        let page = web.get(path).await;
        assert_eq!(page.status, 200, "{path}");
        for part in ["/checks/add", "type=\"checkbox\"", "1/settings\"", "method=\"post\" action=\"/settings"]
        {
            assert!(!page.text.contains(part), "{path} shows {part} to a viewer: {}", page.text);
        }
    }
    assert_eq!(web.get("/agents/10.0.0.1/settings").await.status, 403);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn settings_are_changed_by_page_and_taken_back() {
    let world = World::start().await;
    let (_, added) = api(&world, "POST", "/api/v1/checks", json!({"check": "latency 10.0.0.1"})).await;
    let id = added["id"].as_u64().unwrap();
    let mut web = Web::signed_in(&world).await;
    let token = csrf(&mut web).await;
    let page = web.get(&format!("/modules/{id}")).await.text;
    for part in ["Save limits", "Values in a row", "data-try=", "No value has come yet"] {
        assert!(page.contains(part), "{part}: {page}");
    }
    let path = format!("/modules/{id}/settings");
    let wrong = web.post(&path, &form(&token, &[("critical", "none", "90")])).await;
    assert!(
        wrong.status == 400 && wrong.text.contains("90.. for 90 and more"),
        "{} {}",
        wrong.status,
        wrong.text
    );
    assert!(
        wrong.text.contains("value=\"90\"") && wrong.text.contains("href=\"#f-critical\""),
        "the form should keep the submitted input"
    );
    let right = web
        .post(
            &path,
            &form(&token, &[("critical", "none", "90.."), ("interval", "0", "60"), ("unit", "", "")]),
        )
        .await;
    assert_eq!(right.status, 303, "{}", right.text);
    let back = right.header("location").to_owned();
    let page = web.get(&back).await.text;
    assert!(
        page.contains("Saved") && page.contains("data-undo") && page.contains("value=\"90..\""),
        "{page}"
    );
    // Another user changed the value first: the conflict is reported, so no change is lost silently.
    let late = web.post(&path, &form(&token, &[("interval", "0", "30")])).await;
    assert!(late.status == 409 && late.text.contains("changed meanwhile"), "{} {}", late.status, late.text);
    // The form shows the current values, except in the fields that the user edited.
    let stands = [
        "name=\"was.interval\" value=\"60\"",
        "name=\"interval\" value=\"30\"",
        "name=\"critical\" value=\"90..\"",
    ];
    assert!(stands.iter().all(|part| late.text.contains(part)), "{}", late.text);

    let row = back.split("done=").nth(1).unwrap().split('.').next().unwrap();
    let undone = web.post("/undo", &format!("csrf={token}&id={row}&back=%2Fmodules%2F{id}")).await;
    assert_eq!(
        (undone.status, undone.header("location")),
        (303, format!("/modules/{id}?done=undone").as_str())
    );
    let (_, shown) = api(&world, "GET", &format!("/api/v1/modules/{id}"), Value::Null).await;
    assert_eq!(
        (&shown["settings"]["critical"], &shown["settings"]["interval"]),
        (&json!("none"), &json!("0"))
    );
    let audit = web.get("/settings/audit").await.text;
    assert!(audit.contains("critical &quot;none&quot; → &quot;90..&quot;"), "{audit}");

    // Bulk change: first a dry run, then the change itself.
    for n in 2..5 {
        api(&world, "POST", "/api/v1/checks", json!({"check": format!("latency 10.0.0.{n}")})).await;
    }
    let many =
        |order: &str| format!("csrf={token}&name=latency*&agent=&setting=warning&value=50..&order={order}");
    let tried = web.post("/modules/change", &many("try")).await;
    assert!(tried.text.contains("4 would change") && tried.text.contains("none → 50.."), "{}", tried.text);
    assert_eq!(world.db.rows("SELECT SUM(min_warning) FROM tagent_module").await.unwrap(), ["0"]);
    let done = web.post("/modules/change", &many("change")).await;
    let location = done.header("location").to_owned();
    assert!(location.contains(".4."), "{location} {} {}", done.status, done.text);
    assert!(web.get(&location).await.text.contains("data-undo"));
    // A forged URL does not offer an undo button.
    let (forged, _) = location.rsplit_once('.').unwrap();
    assert!(!web.get(&format!("{forged}.1")).await.text.contains("data-undo"));
    assert_eq!(world.db.rows("SELECT SUM(min_warning) FROM tagent_module").await.unwrap(), ["200"]);

    let agent = form(&token, &[("alias", "10.0.0.1", "Router"), ("group", "Unknown", "Network")]);
    assert_eq!(web.post("/agents/10.0.0.1/settings", &agent).await.status, 303);
    assert!(web.get("/agents?q=Router").await.text.contains("Network"));
    let unsure = web.post("/agents/10.0.0.1/delete", &format!("csrf={token}&sure=10.0.0.2")).await;
    assert!(unsure.status == 400 && unsure.text.contains("Nothing was deleted"), "{}", unsure.text);
    assert_eq!(web.post("/agents/10.0.0.1/delete", &format!("csrf={token}&sure=10.0.0.1")).await.status, 303);
    assert_eq!(web.get("/agents/10.0.0.1").await.status, 404);
    for path in ["/agents?page=abc", "/events?before=x", "/settings/audit?before=x"] {
        let odd = web.get(path).await;
        assert!(
            odd.status == 400 && odd.text.contains("<html") && odd.text.contains("question mark"),
            "{path}: {}",
            odd.text
        );
    }
    let (status, odd) = api(&world, "GET", "/api/v1/audit?limit=x", Value::Null).await;
    assert!(status == 400 && odd["error"].as_str().unwrap().contains("limit: "), "{odd}");
    for (path, reason) in
        [("/modules/2?span=abc", "is not a duration"), ("/modules/2?from=1&to=x", "is not a time")]
    {
        let odd = web.get(path).await;
        assert!(odd.status == 400 && odd.text.contains(reason), "{path}: {} {}", odd.status, odd.text);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_holds_for_all_agents_is_set_by_page_and_reaches_the_tentacle_server() {
    let world = World::start().await;
    let mut web = Web::signed_in(&world).await;
    let token = csrf(&mut web).await;
    let wrong = web.post("/settings/general", &form(&token, &[("timezone", "", "Berlin/Mitte")])).await;
    assert!(wrong.status == 400 && wrong.text.contains("there is no time zone"), "{}", wrong.text);
    let list = [("timezone", "", "Europe/Berlin"), ("agents_password", "", "s3cret")];
    let right = web.post("/settings/general", &form(&token, &list)).await;
    assert_eq!(
        (right.status, right.header("location")),
        (303, "/settings/general?done=saved"),
        "{}",
        right.text
    );
    let (_, shown) = api(&world, "GET", "/api/v1/settings", Value::Null).await;
    assert_eq!(
        (&shown["timezone"], shown.get("agents_password")),
        (&json!("Europe/Berlin"), None),
        "{shown}"
    );
    assert!(!web.get("/settings/general").await.text.contains("s3cret"));
    // The Tentacle server of this node reads the password from this file.
    let file = world.dir.path().join("certificate/agents.password");
    let begin = std::time::Instant::now();
    while !std::fs::read_to_string(&file).is_ok_and(|text| text == "s3cret") {
        assert!(begin.elapsed().as_secs() < 60, "timed out waiting for the password file to be written");
        tokio::time::sleep(std::time::Duration::from_millis(50)).await;
    }
    let (status, _) = api(&world, "PATCH", "/api/v1/settings", json!({"agents_password": ""})).await;
    assert_eq!(status, 200);
    while file.exists() {
        assert!(begin.elapsed().as_secs() < 60, "timed out waiting for the password file to be removed");
        tokio::time::sleep(std::time::Duration::from_millis(50)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn groups_users_and_a_whole_configuration() {
    let world = World::start().await;
    let mut web = Web::signed_in(&world).await;
    let token = csrf(&mut web).await;
    let add = web.post("/settings/groups", &format!("csrf={token}&order=add&name=Shop&parent=Web")).await;
    assert_eq!(add.header("location"), "/settings/groups?done=added", "{}", add.text);
    let again = web.post("/settings/groups", &format!("csrf={token}&order=add&name=Shop&parent=")).await;
    assert!(again.status == 409 && again.text.contains("already"), "{}", again.text);
    let user = web.post("/settings/users", &format!("csrf={token}&order=add&name=sasha&role=admin")).await;
    assert!(user.status == 200 && user.text.contains("It is shown this once"), "{}", user.text);

    let file = json!({"version": 1, "groups": [{"name": "Shop"}], "agents": [{
        "name": "web-1", "group": "Shop", "interval": 60,
        "checks": ["ping 10.0.0.1", {"check": "tcp 10.0.0.1:443 retries 3", "name": "https", "critical": "none"}],
        "modules": [{"name": "cpu", "type": "generic_data", "unit": "%", "critical": "90..", "quiet": true}],
    }]});
    let mut trial = file.clone();
    trial["dry_run"] = json!(true);
    let (_, tried) = api(&world, "POST", "/api/v1/config", trial).await;
    assert_eq!(tried["changed"], 4, "{tried}");
    assert_eq!(api(&world, "POST", "/api/v1/config", file.clone()).await.1["changed"], 4);
    assert_eq!(api(&world, "POST", "/api/v1/config", file).await.1["changed"], 0);
    for name in ["", "web"] {
        let (status, odd) =
            api(&world, "POST", "/api/v1/agents/set", json!({"name": name, "settings": {"disabled": "yes"}}))
                .await;
        assert_eq!(status, 404, "{name:?} should not match an agent: {odd}");
    }
    let (_, one) = api(&world, "GET", "/api/v1/config?agent=web*", Value::Null).await;
    assert_eq!(one["agents"].as_array().map(Vec::len), Some(1), "{one}");
    // The exported configuration can be applied and changes nothing.
    let (_, shown) = api(&world, "GET", "/api/v1/config", Value::Null).await;
    let web_1 = shown["agents"].as_array().unwrap().iter().find(|agent| agent["name"] == "web-1").unwrap();
    assert_eq!(
        (&web_1["interval"], &web_1["modules"][0]["critical"]),
        (&json!(60), &json!("90..")),
        "{shown}"
    );
    let (status, same) = api(&world, "POST", "/api/v1/config", shown).await;
    assert_eq!((status, &same["changed"]), (200, &json!(0)), "{same}");
    let (status, odd) =
        api(&world, "POST", "/api/v1/config", json!({"version": 1, "agents": [{"name": "x", "colour": 1}]}))
            .await;
    assert!(
        status == 400 && odd["error"].as_str().unwrap().contains("there is no setting \"colour\""),
        "{odd}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_export_applies_whatever_reports_have_set_and_however_large_it_is() {
    let world = World::start().await;
    let modules = |count: u32| (0..count).map(|n| json!({ "name": format!("m{n}") })).collect::<Value>();
    let file = json!({ "version": "1", "groups": null, "agents": [
        { "name": "a-large", "parent": "z-switch", "interval": "5m", "modules": modules(5100) },
        { "name": "b-odd", "modules": [{ "name": "log", "type": "generic_data_string" }], "checks": null },
        { "name": "c-filler", "modules": modules(4900) },
        { "name": "z-switch", "modules": modules(100) },
    ] });
    let (status, applied) = api(&world, "POST", "/api/v1/config", file).await;
    assert_eq!((status, &applied["changed"]), (200, &json!(10_105)), "{applied}");
    for from_a_report in [
        "UPDATE tagent SET `interval`=2592000 WHERE name='b-odd'",
        "UPDATE tagent_module SET module_interval=99999999, min_ff_event=200, str_critical='(' WHERE name='log'",
    ] {
        world.db.execute(from_a_report).await.unwrap();
    }
    let (_, export) = api(&world, "GET", "/api/v1/config", Value::Null).await;
    assert_eq!(export["omitted"].as_array().map(Vec::len), Some(2), "{}", export["omitted"]);
    assert_eq!(api(&world, "POST", "/api/v1/config", export.clone()).await.1["changed"], 0);
    // The same module as exported by an earlier release.
    let log = json!({ "name": "log", "interval": 99_999_999, "critical": "(" });
    let old = json!({ "version": 1, "agents": [{ "name": "b-odd", "modules": [log] }] });
    assert_eq!(api(&world, "POST", "/api/v1/config", old).await.1["changed"], 0);

    let other = World::start().await;
    let mut trial = export.clone();
    trial["dry_run"] = true.into();
    let (status, tried) = api(&other, "POST", "/api/v1/config", trial).await;
    assert!(status == 200 && tried["changed"].as_u64() >= Some(10_105), "{tried}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_document_describes_what_is_there() {
    let world = World::start().await;
    let (status, document) = api(&world, "GET", "/api/v1/openapi.json", Value::Null).await;
    assert_eq!((status, &document["openapi"]), (200, &json!("3.1.0")));
    for one in OPERATIONS.iter().filter(|one| !one.local) {
        let described = &document["paths"][one.path][one.method.to_lowercase()];
        assert_eq!(described["summary"], one.help, "{}", one.name);
        for field in one.takes().iter().filter(|field| field.place == Place::Body) {
            let schema =
                &described["requestBody"]["content"]["application/json"]["schema"]["properties"][field.name];
            let kind = match field.typed {
                Typed::Number => json!("integer"),
                Typed::Duration | Typed::Time => json!(["integer", "string"]),
                Typed::Flag => json!("boolean"),
                _ => json!("string"),
            };
            assert_eq!(schema["type"], kind, "{} {}", one.name, field.name);
        }
    }
    assert!(
        document["paths"]["/api/v1/users/{name}/password"].is_null(),
        "local-only operations should not be documented"
    );
}
