//! Tests that secrets do not reach viewers, logs or the audit log, and that revoked access ends promptly.

use crate::support::fixtures;
use crate::support::node::{World, socket_request};
use crate::support::web::WebClient;
use serde_json::{Value, json};
use std::sync::Mutex;
use std::time::{Duration, Instant};
use tokio::time::{sleep, timeout};
use tracing::span;

/// A revocation must apply on all nodes within this time.
const REVOCATION_TIME: Duration = Duration::from_secs(2);

async fn api(world: &World, method: &str, path: &str, body: Value) -> Value {
    let body = if body.is_null() { String::new() } else { body.to_string() };
    let (status, text) = socket_request(&world.api_socket(), method, path, &body).await;
    assert!((200..300).contains(&status), "{method} {path}: {status} {text}");
    serde_json::from_str(&text).unwrap()
}

/// Starts a console, and signs in as its administrator and as the viewer `kim`.
async fn start() -> (World, WebClient, WebClient) {
    let world = World::start().await;
    let admin = WebClient::signed_in(&world).await;
    api(&world, "POST", "/api/v1/users", json!({"name": "kim", "password": "correct-horse"})).await;
    let mut viewer = WebClient::open(&world).await;
    assert_eq!(viewer.post("/sign-in", "name=kim&password=correct-horse").await.status, 303);
    (world, admin, viewer)
}

async fn assert_absent(web: &mut WebClient, secret: &str, paths: &[&str]) {
    for path in paths {
        let response = web.get(path).await;
        assert_eq!(response.status, 200, "{path}: {}", response.text);
        assert!(!response.text.contains(secret), "{path}: {}", response.text);
    }
}

/// Waits until only the audit log and the checks' settings have a secret.
async fn wait_until_erased(world: &World, secret: &str) {
    let start = Instant::now();
    loop {
        let mut columns = world.db.columns_containing(secret).await.unwrap();
        columns.retain(|column| !column.starts_with("taudit.") && !column.starts_with("tagent_module.tcp_"));
        if columns.is_empty() {
            return;
        }
        assert!(start.elapsed() < Duration::from_secs(60), "{secret} is still in {columns:?}");
        sleep(Duration::from_millis(200)).await;
    }
}

async fn send_texts(world: &World) -> Vec<String> {
    let rows = world.db.store().await.unwrap().modules(&elpis_store::ModuleFilter::default()).await.unwrap();
    let mut texts: Vec<String> = rows.into_iter().filter_map(|row| Some(row.module.check?.send)).collect();
    texts.sort();
    texts
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn send_text_is_never_shown_and_survives_editing() {
    let (world, mut admin, mut viewer) = start().await;
    let add = async |text: &str| {
        api(&world, "POST", "/api/v1/checks", json!({"check": format!("tcp 127.0.0.1:1 send {text}")})).await
    };
    let (first, second, again) = (add("hush-1").await, add("hush-2").await, add("hush-2").await);
    assert_eq!([&first["name"], &second["name"]], ["tcp 127.0.0.1:1 send …", "tcp 127.0.0.1:1 send … (2)"]);
    assert_eq!((&again["id"], &again["new"]), (&second["id"], &json!(false)));
    let (page, module) = (format!("/modules/{}", first["id"]), format!("/api/v1/modules/{}", first["id"]));
    let form = format!("{page}/settings");
    api(&world, "PATCH", &module, json!({"send": "hush-3"})).await;

    let paths =
        [&page, &module, "/modules", "/api/v1/checks", "/api/v1/config", "/api/v1/audit", "/api/v1/events"];
    assert_absent(&mut viewer, "hush", &paths).await;
    assert_absent(&mut admin, "hush", &[&paths[..], &[form.as_str()]].concat()).await;
    let audit = world.db.rows("SELECT CONCAT(summary, detail) FROM taudit").await.unwrap().concat();
    assert!(audit.contains("changed: send") && !audit.contains("hush"), "{audit}");

    // The placeholders of the API, the form and an export all keep the text.
    let shown = api(&world, "GET", &module, Value::Null).await["settings"]["send"].clone();
    assert_eq!(shown, "(hidden)");
    api(&world, "PATCH", &module, json!({"send": shown, "port": 2})).await;
    let session: Value = serde_json::from_str(&admin.get("/api/v1/session").await.text).unwrap();
    let csrf = session["csrf"].as_str().unwrap();
    assert!(admin.get(&form).await.text.contains(r#"name="was.send" value="(unchanged)""#));
    let edit = format!("csrf={csrf}&send=(unchanged)&was.send=(unchanged)&port=3&was.port=2");
    assert_eq!(admin.post(&form, &edit).await.status, 303);
    let export = api(&world, "GET", "/api/v1/config", Value::Null).await;
    assert_eq!(api(&world, "POST", "/api/v1/config", export).await["objects"], json!([]));
    let file =
        json!({"version": 1, "agents": [{"name": "127.0.0.1", "checks": ["tcp 127.0.0.1:1 send hush-2"]}]});
    assert_eq!(api(&world, "POST", "/api/v1/config", file).await["objects"], json!([]));

    let conflict = admin.post(&form, &format!("csrf={csrf}&send=new&was.send=old")).await;
    assert!(conflict.status == 409 && !conflict.text.contains("hush"), "{}", conflict.text);
    assert_eq!(send_texts(&world).await, ["hush-2", "hush-3"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn send_text_in_old_audit_entries_is_erased() {
    let world = World::start().await;
    let detail = r#"[{"kind":"module","id":1,"name":"pop","act":"changed","changes":[["port","1","2"],["send","","hush"]]}]"#;
    let insert = format!(
        "INSERT INTO taudit (id_audit, order_key, utimestamp, id_user, means, operation, summary, detail) \
         SELECT seq, seq, 1, 'kim', 'api', 'module set', 'send hush', '{detail}' FROM seq_500_to_3500_step_1500"
    );
    world.db.execute(&insert).await.unwrap();
    let start = Instant::now();
    while world
        .db
        .rows("SELECT COUNT(*) FROM taudit WHERE CONCAT(summary, detail) LIKE '%hush%'")
        .await
        .unwrap()
        != ["0"]
    {
        assert!(start.elapsed() < Duration::from_secs(60), "timed out waiting for the text to be erased");
        sleep(Duration::from_millis(200)).await;
    }
    let summaries = world.db.rows("SELECT summary FROM taudit WHERE id_user='kim'").await.unwrap();
    assert_eq!(summaries, [r#"module pop changed: port "1" → "2", send"#; 3]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_password_in_plugin_arguments_is_masked_and_reported_once_after_an_update() {
    let (world, mut admin, mut viewer) = start().await;
    let file = json!({"version": 1, "agents": [{"name": "db", "checks": ["plugin check_tcp -H 127.0.0.1"]}]});
    api(&world, "POST", "/api/v1/config", file).await;
    let store = world.db.store().await.unwrap();
    let stored = async || store.possibly_exposed_after(elpis_monitor::ModuleId(0)).await.unwrap().remove(0);
    let id = stored().await.id;
    let (page, module) = (format!("/modules/{id}"), format!("/api/v1/modules/{id}"));
    api(&world, "PATCH", &module, json!({"plugin_arguments": "-H db -s hush -q QUIT"})).await;
    let shown = api(&world, "GET", &module, Value::Null).await["settings"]["plugin_arguments"].clone();
    assert_eq!(shown, "-H db -s … -q QUIT");
    api(&world, "PATCH", &module, json!({"plugin_arguments": shown, "timeout": 7})).await;
    assert!(stored().await.check.unwrap().parameter("plugin_arguments").contains("hush"));
    let audit = world.db.rows("SELECT CONCAT(summary, detail) FROM taudit").await.unwrap().concat();
    assert!(!audit.contains("hush"), "{audit}");

    // The database is from an earlier version, and all nodes have been updated.
    for node in world.status.lock().unwrap()["nodes"].as_array_mut().unwrap() {
        node["program"] = json!("0.5.0");
    }
    world.db.execute("DELETE FROM tconfig WHERE token='exposed_secrets_reported'").await.unwrap();
    let detail = r#"[{"kind":"module","id":1,"name":"a","act":"changed","changes":[["plugin_arguments","","-community hush"]],
        "values":[["plugin_arguments","-authKey hush"]]}]"#;
    let insert = format!(
        "INSERT INTO taudit (id_audit, order_key, utimestamp, id_user, means, operation, objects, summary, detail) \
         VALUES (5000, 'old', UNIX_TIMESTAMP(), 'kim', 'api', 'module set', 1, 'plugin_arguments -community hush', '{detail}')"
    );
    world.db.execute(&insert).await.unwrap();
    let paths = [&page, &module, "/api/v1/checks", "/api/v1/config"];
    assert_absent(&mut viewer, "hush", &paths).await;
    assert_absent(&mut admin, "hush", &["/api/v1/audit", "/api/v1/audit/5000"]).await;
    for (search, count) in [("-community", 1), ("hus", 0)] {
        let filter = elpis_store::AuditFilter { search: search.into(), limit: 9, ..Default::default() };
        assert_eq!(store.audit(&filter).await.unwrap().len(), count, "{search}");
        assert_eq!(store.audit_count(&filter).await.unwrap(), count as u64, "{search}");
    }

    let (warnings, start) =
        ("SELECT event FROM tevent WHERE event LIKE 'Change the passwords%'", Instant::now());
    while store.exposed_secrets_stage().await.unwrap() != elpis_store::exposed_secrets::Stage::Erased {
        assert!(start.elapsed() < Duration::from_secs(60), "timed out waiting for the report");
        sleep(Duration::from_millis(200)).await;
    }
    let warnings = world.db.rows(warnings).await.unwrap();
    assert!(
        warnings.len() == 1 && warnings[0].ends_with("Agent db: plugin check_tcp -H 127.0.0.1"),
        "{warnings:?}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_plugin_decides_which_arguments_are_secret() {
    let (world, mut admin, mut viewer) = start().await;
    let add = async |line: &str| {
        let id =
            api(&world, "POST", "/api/v1/checks", json!({"check": line, "agent": "db"})).await["id"].clone();
        (format!("/modules/{id}"), format!("/api/v1/modules/{id}"))
    };
    let file = json!({"version": 1, "agents": [{"name": "db", "address": "127.0.0.1"}]});
    api(&world, "POST", "/api/v1/config", file).await;
    let (page, module) = add("plugin check_nt -H 127.0.0.1 -s hush").await;
    let paths = [&page, &module, "/api/v1/checks", "/api/v1/config", "/api/v1/events"];
    assert_absent(&mut viewer, "hush", &paths).await;
    assert_absent(&mut admin, "hush", &[&format!("{page}/settings"), "/api/v1/audit"]).await;
    // To check_http, -s is no secret.
    let (status, text) =
        socket_request(&world.api_socket(), "PATCH", &module, r#"{"plugin":"check_http"}"#).await;
    assert!(status == 400 && text.contains("with their secret again"), "{status} {text}");

    let (page, module) = add("plugin check_http -H 127.0.0.1 -p 8080").await;
    api(&world, "PATCH", &module, json!({"plugin_arguments": "-H 127.0.0.1 -s Welcome"})).await;
    for path in [&format!("{page}/settings"), &module, "/api/v1/config", "/api/v1/audit"] {
        assert!(admin.get(path).await.text.contains("127.0.0.1 -s Welcome"), "{path}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_update_renames_checks_whose_names_show_a_secret() {
    let (world, mut admin, mut viewer) = start().await;
    let lines =
        ["plugin check_nt -s hush-1", r#"plugin check_nt -s "hush 2""#, "tcp 127.0.0.1:1 send hush-3"];
    let checks = lines.map(|line| json!({"name": line, "check": line}));
    let file = json!({"version": 1, "agents": [{"name": "db", "address": "127.0.0.1", "checks": checks}]});
    api(&world, "POST", "/api/v1/config", file.clone()).await;
    let rule = json!({"modules": lines[0], "notify": "Kim"});
    api(&world, "PUT", "/api/v1/alerts/channels/Kim", json!({"to": "kim@site.example"})).await;
    api(&world, "PUT", "/api/v1/alerts/rules/Windows", rule).await;
    for sql in [
        "INSERT INTO tagent_module (id_agent, position, id_type_module, id_module, name, description) \
         SELECT id_agent, 9, 1, 1, CONCAT(name, ': uptime'), 'Performance data of a plugin' FROM tagent_module WHERE name LIKE '%hush-1'",
        "INSERT INTO tevent (id_agent, id_agent_module, id_group, utimestamp, event_type, event) \
         SELECT id_agent, id_agent_module, 0, UNIX_TIMESTAMP(), 'going_up_critical', CONCAT('Module ', QUOTE(name), ' is going to CRITICAL') \
         FROM tagent_module",
        "INSERT INTO tmessage (id_agent_module, id_agent, id_alert_template, id_alert_action, kind, reference, state, queued_ms, due_ms, \
         news) SELECT id_agent_module, id_agent, 1, 1, 'fired', 1, 'sent', UNIX_TIMESTAMP()*1000, 0, JSON_OBJECT('agent', 'db', 'module', name) \
         FROM tagent_module",
    ] {
        world.db.execute(sql).await.unwrap();
    }

    for node in world.status.lock().unwrap()["nodes"].as_array_mut().unwrap() {
        node["program"] = json!("0.5.0");
    }
    world.db.execute("DELETE FROM tconfig WHERE token='exposed_secrets_reported'").await.unwrap();
    // The task looks again after a change.
    api(&world, "POST", "/api/v1/config", json!({"version": 1, "groups": [{"name": "Later"}]})).await;
    let warning = "SELECT COUNT(*) FROM tevent WHERE event LIKE 'The update renamed%Windows%'";
    crate::report_schedules::wait_for_rows(&world, warning, "1").await;

    let names = "SELECT name FROM tagent_module ORDER BY id_agent_module";
    let renamed = [
        "plugin check_nt -s …",
        "plugin check_nt -s … (2)",
        "tcp 127.0.0.1:1 send …",
        "plugin check_nt -s …: uptime",
    ];
    assert_eq!(world.db.rows(names).await.unwrap(), renamed);
    let selected = world.db.rows("SELECT modules FROM talert_templates WHERE name='Windows'").await.unwrap();
    assert_eq!(selected, [renamed[0]]);
    wait_until_erased(&world, "hush").await;
    let recorded =
        world.db.rows("SELECT detail FROM taudit WHERE operation='update secrets'").await.unwrap().concat();
    assert!(recorded.contains(renamed[0]) && !recorded.contains("hush"), "{recorded}");

    let deleted = "INSERT INTO tevent (id_group, utimestamp, event_type, event) \
        VALUES (0, UNIX_TIMESTAMP(), 'going_up_critical', 'Module ''plugin check_nt -s hush-4'' is going to CRITICAL')";
    world.db.execute(deleted).await.unwrap();
    let paths = ["/modules", "/events", "/api/v1/events", "/api/v1/config", "/api/v1/alerts/notifications"];
    assert_absent(&mut viewer, "hush", &paths).await;
    assert!(admin.get("/api/v1/events").await.text.contains("'plugin check_nt -s …' is going"));

    for (search, count) in [("hush-4", 0), ("check_nt", 4)] {
        let store = world.db.store().await.unwrap();
        let filter =
            elpis_store::EventFilter { search: search.into(), kind: "states".into(), ..Default::default() };
        assert_eq!(store.event_list(&filter).await.unwrap().rows.len(), count, "{search}");
        assert_eq!(store.event_count(&filter).await.unwrap(), Some(count as u64), "{search}");
    }

    // The file from before the update still means the same checks.
    assert_eq!(api(&world, "POST", "/api/v1/config", file).await["objects"], json!([]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_file_from_before_the_update_keeps_its_checks_and_selectors() {
    let world = World::start().await;
    let (outdated, chosen, commas) =
        ("plugin check_nt -s hush-old", "Queue (hush-Q1)", "plugin check_nt -s hush-3 -l 5,80");
    let checks = json!([
        {"name": outdated, "check": "plugin check_nt -s hush-new"},
        {"name": chosen, "check": "plugin check_nt -v UPTIME -s hush-Q1"},
        {"name": commas, "check": commas},
    ]);
    let agent = |number| json!({"name": format!("web-{number}"), "address": "127.0.0.1", "checks": checks});
    let rules = json!([
        {"name": "Outdated", "modules": format!("Ping, {outdated}"), "notify": "Kim"},
        {"name": "Commas", "modules": commas, "notify": "Kim"},
    ]);
    let file = json!({
        "version": 1,
        "agents": Vec::from_iter((1..=30).map(agent)),
        "channels": [{"name": "Kim", "to": "kim@site.example"}],
        "rules": rules,
        "downtimes": [{"module": outdated, "every": "sat 02:00", "for": "1 h", "reason": "Patches"}],
        "groups": [{"name": "Shop"}],
        "dashboards": [{"name": "Web", "group": "Shop", "widgets": [{"type": "graph", "module": outdated}]}],
        "module_alerts": [{"agent": "web-1", "module": commas, "rule": "Commas", "mode": "disabled"}],
    });
    api(&world, "POST", "/api/v1/config", file.clone()).await;
    for node in world.status.lock().unwrap()["nodes"].as_array_mut().unwrap() {
        node["program"] = json!("0.5.0");
    }
    world.db.execute("DELETE FROM tconfig WHERE token='exposed_secrets_reported'").await.unwrap();
    // The task looks again after a change.
    api(&world, "POST", "/api/v1/config", json!({"version": 1, "groups": [{"name": "Later"}]})).await;
    let warnings = "SELECT COUNT(*) FROM tevent WHERE event LIKE 'The update renamed%'";
    crate::report_schedules::wait_for_rows(&world, warnings, "30").await;

    let selectors = "SELECT modules FROM talert_templates WHERE name IN ('Outdated', 'Commas') ORDER BY name";
    let expected = [r#"exact:"plugin check_nt -s … -l 5,80""#, "Ping, plugin check_nt -s …"];
    assert_eq!(world.db.rows(selectors).await.unwrap(), expected);
    for file in [file, json!({"version": 1, "rules": rules})] {
        assert_eq!(api(&world, "POST", "/api/v1/config", file).await["objects"], json!([]));
    }
    let file = json!({"version": 1, "rules": [{"name": "Outdated", "modules": chosen}]});
    api(&world, "POST", "/api/v1/config", file).await;
    assert_eq!(world.db.rows(selectors).await.unwrap()[1], "Queue (…)");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_editors_see_the_arguments_of_an_unknown_plugin() {
    let (world, mut admin, mut viewer) = start().await;
    let id = crate::plugins::add_used_plugin(&world).await;
    let (page, module) = (format!("/modules/{id}"), format!("/api/v1/modules/{id}"));
    api(&world, "PATCH", &module, json!({"plugin_arguments": "-H _address_ --as=kim hush"})).await;
    let source = "name: Queues\nvariables: [{name: pin, default: hush-1}]\n\
        checks: [{name: Jobs, check: 'plugin queue hush-2 {{pin}} with timeout 5'}, \
        {name: Shop, check: 'http http://127.0.0.1:1/?u=kim&p=hush-5'}]\n";
    let file = json!({
        "version": 1,
        "templates": [{"name": "Queues", "source": source}],
        "policies": [{"name": "Mail", "templates": [{"name": "Queues", "variables": {"pin": "hush-3"}}], "agents": [
            {"name": "mx", "excluded": ["plugin check_nt -s hush-6"]},
        ]}],
    });
    api(&world, "POST", "/api/v1/config", file).await;
    let policy = json!({"variables": {"pin": "hush-4"}});
    api(&world, "PATCH", "/api/v1/policies/Mail", policy).await;

    let entries = api(&world, "GET", "/api/v1/audit", Value::Null).await;
    let entries = entries.as_array().unwrap().iter().map(|entry| format!("/api/v1/audit/{}", entry["id"]));
    let entries: Vec<String> = entries.collect();
    assert_absent(&mut viewer, "hush", &Vec::from_iter(entries.iter().map(String::as_str))).await;
    let paths = [
        &module,
        "/api/v1/config",
        "/api/v1/audit",
        "/api/v1/templates/Queues",
        "/templates/Queues",
        "/api/v1/policies/Mail",
        "/policies/Mail",
    ];
    assert_absent(&mut viewer, "hush", &[&paths[..], &[page.as_str(), "/api/v1/checks"]].concat()).await;
    for path in paths {
        assert!(admin.get(path).await.text.contains("hush"), "{path}");
    }
    assert!(viewer.get(&module).await.text.contains("-H _address_ --as=… …"));
    assert!(viewer.get("/templates/Queues").await.text.contains("plugin queue … {{pin}} with timeout 5"));
    for (web, is_found) in [(&mut admin, true), (&mut viewer, false)] {
        assert_eq!(web.get("/settings/audit?q=kim+hush").await.text.contains("plugin_arguments"), is_found);
    }

    // A viewer's export keeps the arguments, and cannot overwrite a variable.
    let mut export: Value = serde_json::from_str(&viewer.get("/api/v1/config").await.text).unwrap();
    let agents = json!({"version": 1, "agents": export["agents"].take()});
    assert!(agents.to_string().contains("plugin_arguments"), "{agents}");
    assert_eq!(api(&world, "POST", "/api/v1/config", agents).await["objects"], json!([]));
    let policies = json!({"version": 1, "policies": export["policies"].take()}).to_string();
    let (status, text) = socket_request(&world.api_socket(), "POST", "/api/v1/config", &policies).await;
    assert!(status == 400 && text.contains("stands for"), "{status} {text}");

    for (line, is_warned) in [("plugin queue hush", true), ("plugin queue -H _address_", false)] {
        let added = api(&world, "POST", "/api/v1/checks", json!({"check": line, "agent": "mx"})).await;
        assert_eq!(added.to_string().contains("Viewers see"), is_warned, "{added}");
    }

    // Neither a later, known plugin nor a template that cannot be read reveals them.
    api(&world, "PATCH", &module, json!({"plugin": "check_dummy", "plugin_arguments": "0"})).await;
    world.db.execute("UPDATE tpolicy_template SET source='[' WHERE name='Queues'").await.unwrap();
    let paths = entries.iter().map(String::as_str).chain(["/api/v1/policies/Mail"]);
    assert_absent(&mut viewer, "hush", &Vec::from_iter(paths)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_update_removes_secrets_from_stored_output_and_incidents() {
    let world = World::start().await;
    let checks = json!([
        {"name": "plugin check_nt -s public", "check": "plugin check_nt -s public"},
        {"name": "Queue", "check": r"plugin-text check_nt -s hush\Q1 --token hush-Q2"},
    ]);
    let file = json!({"version": 1, "agents": [{"name": "db", "address": "127.0.0.1", "checks": checks}]});
    api(&world, "POST", "/api/v1/config", file).await;
    let incident = json!({"title": "plugin check_nt -s public on db", "description": "bad hush-Q2"});
    api(&world, "POST", "/api/v1/incidents", incident).await;
    let (output, check) = (r"'bad hush\\Q1, hush-Q2'", "FROM tagent_module WHERE name='Queue'");
    for sql in [
        format!(
            "INSERT INTO tagent_module (id_agent, position, id_type_module, id_module, name, description) \
             SELECT id_agent, 9, 1, 1, 'Queue: hush-Q2', 'Performance data of a plugin' {check}"
        ),
        format!(
            "REPLACE INTO tmodule_state (id_agent_module, id_agent, data, last_error) \
             SELECT id_agent_module, id_agent, {output}, {output} {check}"
        ),
        format!(
            "INSERT INTO tagent_data_string (id_agent_module, utimestamp, n, data) \
             SELECT id_agent_module, UNIX_TIMESTAMP(), 0, {output} {check}"
        ),
        format!(
            "INSERT INTO tevent (id_agent, id_agent_module, id_group, utimestamp, event_type, event, data) \
             SELECT id_agent, id_agent_module, 0, UNIX_TIMESTAMP(), 'going_up_critical', {output}, {output} {check}"
        ),
        format!(
            "INSERT INTO tproblem_record (id_agent, id_agent_module, began, opened_at, cause_at, status, data, error) \
             SELECT id_agent, id_agent_module, 1, 1, 1, 1, {output}, {output} {check}"
        ),
        format!(
            "INSERT INTO tmessage (id_agent_module, id_agent, id_alert_template, id_alert_action, kind, reference, state, \
             queued_ms, due_ms, news) SELECT id_agent_module, id_agent, 1, 1, 'fired', 1, 'sent', UNIX_TIMESTAMP()*1000, 0, \
             JSON_OBJECT('value', {output}) {check}"
        ),
        "INSERT INTO tincidence_link SELECT 0, 1, 0, id_agent, id_agent_module, 0, 1, 4, 'db', name FROM tagent_module".to_owned(),
        format!("INSERT INTO tnote VALUES (0, 'key', 1, 1, 'kim', {output})"),
        "INSERT INTO tincidence_log SELECT 0, 1, 1, 'kim', title FROM tincidence".to_owned(),
    ] {
        world.db.execute(&sql).await.unwrap();
    }

    for node in world.status.lock().unwrap()["nodes"].as_array_mut().unwrap() {
        node["program"] = json!("0.5.0");
    }
    world.db.execute("DELETE FROM tconfig WHERE token='exposed_secrets_reported'").await.unwrap();
    // The task looks again after a change.
    api(&world, "POST", "/api/v1/config", json!({"version": 1, "groups": [{"name": "Later"}]})).await;
    let warning = "SELECT COUNT(*) FROM tevent WHERE event LIKE 'The update renamed%'";
    crate::report_schedules::wait_for_rows(&world, warning, "1").await;

    for secret in ["hush", "-s public"] {
        wait_until_erased(&world, secret).await;
    }
    for (sql, expected) in [
        ("SELECT title FROM tincidence", "plugin check_nt -s … on db"),
        ("SELECT data FROM tagent_data_string", "bad …, …"),
        ("SELECT name FROM tagent_module WHERE position=9", "Queue: … (3)"),
        ("SELECT MAX(LOCATE('hush', detail)) FROM taudit WHERE operation='update secrets'", "0"),
    ] {
        assert_eq!(world.db.rows(sql).await.unwrap(), [expected]);
    }

    // A console that finds the work unfinished continues it, without a second warning.
    let stage = "SELECT value FROM tconfig WHERE token='exposed_secrets_reported'";
    crate::report_schedules::wait_for_rows(&world, stage, "1").await;
    world.db.execute(&format!("UPDATE tagent_data_string SET data={output}")).await.unwrap();
    world.db.execute("UPDATE tconfig SET value='0' WHERE token='exposed_secrets_reported'").await.unwrap();
    api(&world, "POST", "/api/v1/config", json!({"version": 1, "groups": [{"name": "Last"}]})).await;
    wait_until_erased(&world, "hush").await;
    assert_eq!(world.db.rows(warning).await.unwrap(), ["1"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_administrators_see_the_metrics_token_and_command_output() {
    let (world, mut admin, mut viewer) = start().await;
    let token = std::fs::read_to_string(world.dir.path().join("metrics.token")).unwrap();
    assert!(admin.get("/account").await.text.contains(token.trim()));
    assert_absent(&mut viewer, token.trim(), &["/account"]).await;

    fixtures::fill(&world, 3).await;
    fixtures::add_alerts(&world).await;
    let fail = "UPDATE tmessage SET state='held', result='page: exit code 1; output: key hush is wrong'";
    world.db.execute(fail).await.unwrap();
    let log = ["/api/v1/alerts/notifications", "/notifications"];
    for path in log {
        assert!(admin.get(path).await.text.contains("key hush is wrong"), "{path}");
        assert!(viewer.get(path).await.text.contains("page: exit code 1"), "{path}");
    }
    assert_absent(&mut viewer, "hush", &[&log[..], &["/", "/api/v1/problems"]].concat()).await;
    let found = viewer.get("/notifications?q=hush").await.text;
    assert!(!found.contains("exit code 1"), "{found}");
}

/// The warnings of all sign-ins in this process.
static SIGN_IN_LOG: Mutex<Vec<String>> = Mutex::new(Vec::new());

struct SignInRecorder;

impl tracing::Subscriber for SignInRecorder {
    fn enabled(&self, metadata: &tracing::Metadata<'_>) -> bool {
        metadata.is_event() && metadata.target().contains("::sign_in")
    }
    fn event(&self, event: &tracing::Event<'_>) {
        let mut fields = Vec::new();
        event.record(&mut |field: &tracing::field::Field, value: &dyn std::fmt::Debug| {
            fields.push(format!("{field}={value:?}"));
        });
        SIGN_IN_LOG.lock().unwrap().push(fields.join(" "));
    }
    fn new_span(&self, _: &span::Attributes<'_>) -> span::Id {
        span::Id::from_u64(1)
    }
    fn record(&self, _: &span::Id, _: &span::Record<'_>) {}
    fn record_follows_from(&self, _: &span::Id, _: &span::Id) {}
    fn enter(&self, _: &span::Id) {}
    fn exit(&self, _: &span::Id) {}
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failed_sign_in_logs_only_names_of_existing_users() {
    tracing::subscriber::set_global_default(SignInRecorder).unwrap();
    let (world, ..) = start().await;
    let mut web = WebClient::open(&world).await;
    let known = web.post("/sign-in", "name=kim&password=wrong").await;
    let unknown = web.post("/sign-in", "name=hush&password=wrong").await;
    assert_eq!((known.status, unknown.status), (401, 401));
    assert_eq!(known.text.replace("\"kim\"", "\"hush\""), unknown.text);
    while web.post("/sign-in", "name=hush&password=wrong").await.status == 401 {}
    let log = SIGN_IN_LOG.lock().unwrap().join("\n");
    assert!(log.contains(r#"sign-in failed user="kim""#) && log.contains(r#"user="(unknown)""#), "{log}");
    assert!(log.contains("Too many failed attempts") && !log.contains("hush"), "{log}");
    let stored =
        world.db.rows("SELECT CONCAT(id_user, summary) FROM taudit UNION ALL SELECT event FROM tevent").await;
    assert!(!stored.unwrap().concat().contains("hush"));
}

/// Each change is made directly in the database, as another node's console makes it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn changes_on_another_node_reach_requests_and_streams_promptly() {
    let (world, ..) = start().await;
    for (change, status, expected) in [
        ("UPDATE tuser SET is_admin=1 WHERE id_user='kim'", 200, r#""admin""#),
        ("UPDATE tuser SET is_admin=0 WHERE id_user='kim'", 200, r#""reader""#),
        ("DELETE FROM tsession WHERE id_user='kim'", 401, "authentication required"),
        ("UPDATE tuser SET disabled=1 WHERE id_user='kim'", 401, "authentication required"),
    ] {
        let (mut web, mut live) = (WebClient::open(&world).await, WebClient::open(&world).await);
        assert_eq!(web.post("/sign-in", "name=kim&password=correct-horse").await.status, 303);
        live.cookie.clone_from(&web.cookie);
        let mut stream = std::pin::pin!(live.get("/live/cluster"));
        let is_open = timeout(Duration::from_millis(1500), &mut stream).await.is_err();
        assert!(is_open, "the stream of an unchanged session should stay open");
        assert_eq!(web.get("/api/v1/session").await.status, 200);

        world.db.execute(change).await.unwrap();
        let ended = timeout(REVOCATION_TIME, stream).await.unwrap_or_else(|_| panic!("{change}: still open"));
        assert!(ended.text.contains("event: part"), "{}", ended.text);
        let session = web.get("/api/v1/session").await;
        assert!(session.status == status && session.text.contains(expected), "{change}: {}", session.text);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn recent_session_stays_valid_while_its_lookup_hangs() {
    let (world, _, mut viewer) = start().await;
    assert_eq!(viewer.get("/api/v1/session").await.status, 200);
    let _lock = world.db.lock_table("tsession").await.unwrap();
    let start = Instant::now();
    while start.elapsed() < REVOCATION_TIME {
        let response = timeout(Duration::from_secs(3), viewer.get("/api/v1/session")).await.unwrap();
        assert_eq!(response.status, 200, "{}", response.text);
        sleep(Duration::from_millis(100)).await;
    }
}
