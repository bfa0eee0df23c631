//! Tests for exporting and applying the whole configuration, via the API and its page.

use crate::downtimes::{input_value, ok};
use crate::support::driver::Driver;
use crate::support::node::{World, socket_request};
use crate::support::web::WebClient;
use elpis_console::config_file::{from_yaml, to_yaml};
use elpis_store::testdb::TestDb;
use serde_json::{Value, json};

const FULL: &str = include_str!("config.yaml");
/// The values of the references in an export of [`FULL`].
const SECRETS: [(&str, &str); 10] = [
    ("ELPIS_AGENTS_PASSWORD", "hush-agents"),
    ("ELPIS_AGENT_SWITCH_COMMUNITY", "hush-community"),
    ("ELPIS_CHANNEL_CHAT_SECRET", "hush-signing"),
    ("ELPIS_CHANNEL_CHAT_TO", "https://chat.site.example/hooks/hush-chat"),
    ("ELPIS_CHANNEL_SCRIPT_TO", "command: page hush-argument"),
    ("ELPIS_DELIVERY_HEARTBEAT", "https://heartbeat.site.example/hush-heartbeat"),
    ("ELPIS_DELIVERY_SMTP_PASSWORD", "hush-smtp"),
    ("ELPIS_GROUP_SHOP_GROUP_PASSWORD", "hush-group"),
    ("ELPIS_S3_SECRET_KEY", "hush-s3"),
    ("ELPIS_USER_KIM_PASSWORD", "hush-correct-horse"),
];

async fn start() -> World {
    let world = World::start().await;
    // Wait for the first user, who is part of the export.
    world.password().await;
    world
}

async fn send(world: &World, document: &Value) -> (u16, Value) {
    let (status, text) =
        socket_request(&world.api_socket(), "POST", "/api/v1/config", &document.to_string()).await;
    (status, serde_json::from_str(&text).unwrap())
}

async fn apply(world: &World, document: &Value) -> Value {
    let (status, response) = send(world, document).await;
    assert_eq!(status, 200, "{response}");
    response
}

async fn error(world: &World, document: &Value) -> String {
    let (status, response) = send(world, document).await;
    assert_eq!(status, 400, "{response}");
    response["error"].as_str().unwrap().to_owned()
}

async fn assert_no_change(world: &World, document: &Value) {
    assert_eq!(apply(world, document).await["objects"], json!([]));
}

/// Returns the export after a round trip through YAML.
async fn export(world: &World) -> Value {
    let (status, text) = socket_request(&world.api_socket(), "GET", "/api/v1/config", "").await;
    assert_eq!(status, 200, "{text}");
    from_yaml(&to_yaml(&serde_json::from_str(&text).unwrap()).unwrap()).unwrap()
}

fn with(document: &Value, key: &str, value: Value) -> Value {
    let mut document = document.clone();
    document[key] = value;
    document
}

fn resolve(value: &mut Value) {
    if let Some((_, secret)) = SECRETS.iter().find(|(name, _)| value["env"] == *name) {
        value["value"] = json!(secret);
    }
    match value {
        Value::Array(list) => list.iter_mut().for_each(resolve),
        Value::Object(object) => object.values_mut().for_each(resolve),
        _ => {}
    }
}

async fn stored_secrets(world: &World) -> Vec<String> {
    assert_eq!(world.db.columns_containing("hush").await.unwrap(), [""; 0], "secrets are stored encrypted");
    world.db.credentials().await.unwrap().into_iter().filter(|value| value.contains("hush")).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn export_has_no_secrets_changes_nothing_and_reproduces_the_configuration() {
    let (world, file) = (start().await, from_yaml(FULL).unwrap());
    let empty = export(&world).await;
    let preview = apply(&world, &with(&file, "dry_run", json!(true))).await;
    assert_eq!(export(&world).await, empty, "a dry run changes nothing");
    let applied = apply(&world, &file).await;
    assert_eq!(preview["changed"], applied["changed"]);
    assert!(!applied.to_string().contains("hush"), "{applied}");
    let audit = "SELECT COUNT(*) FROM taudit WHERE operation='config apply' AND detail NOT LIKE '%hush%'";
    assert_eq!(world.db.rows(audit).await.unwrap(), ["1"]);
    assert_no_change(&world, &file).await;

    let exported = export(&world).await;
    assert!(file.as_object().unwrap().keys().all(|section| exported.get(section).is_some()), "{exported}");
    assert!(!exported.to_string().contains("hush") && !exported.to_string().contains("argon2"), "{exported}");
    assert_eq!(exported["downtimes"][1]["from"], "2030-01-05T21:00:00Z", "the file's time zone applies");
    assert_no_change(&world, &exported).await;
    assert_eq!(stored_secrets(&world).await.len(), SECRETS.len() - 1, "all but the user's password");

    let (_, for_viewer) =
        socket_request(&world.dir.path().join("read/api.sock"), "GET", "/api/v1/config", "").await;
    assert!(
        for_viewer.contains("Kim Lee") && !for_viewer.contains("hush") && !for_viewer.contains("Tokyo"),
        "{for_viewer}"
    );
    assert!(for_viewer.contains("min_length") && for_viewer.contains("idle_timeout"), "{for_viewer}");
    assert_no_change(&world, &serde_json::from_str(&for_viewer).unwrap()).await;

    let other = start().await;
    let missing = error(&other, &exported).await;
    assert!(SECRETS.iter().all(|(name, _)| missing.contains(name)), "{missing}");
    let mut resolved = exported.clone();
    resolve(&mut resolved);
    apply(&other, &resolved).await;
    assert_eq!(export(&other).await, exported);
    assert_eq!(stored_secrets(&other).await, stored_secrets(&world).await);
    assert_no_change(&other, &resolved).await;
    let sign_in =
        WebClient::open(&other).await.post("/sign-in", "name=kim&password=hush-correct-horse").await;
    assert_eq!(sign_in.status, 303);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_export_restores_and_lists_the_password_policy_and_the_sign_in_settings() {
    let world = start().await;
    let defaults = export(&world).await;
    let policy = json!({ "version": 1, "password_policy": { "history": 4 } });
    apply(&world, &with(&policy, "sign_in", json!({ "idle_timeout": "15m", "display_users": "admin" })))
        .await;
    let changed = export(&world).await;
    assert_no_change(
        &world,
        &json!({ "version": 1, "password_policy": { "max_age_days": 0 }, "sign_in": {} }),
    )
    .await;

    let listed = apply(&world, &defaults).await["objects"].to_string();
    for change in
        [r#"["history","4","0"]"#, r#"["idle_timeout","15 min","0"]"#, r#"["display_users","admin",""]"#]
    {
        assert!(listed.contains(change), "{change} in {listed}");
    }
    assert_eq!(export(&world).await, defaults);
    apply(&world, &changed).await;
    assert_eq!(export(&world).await, changed);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_error_in_any_section_changes_nothing() {
    let (world, file) = (start().await, from_yaml(FULL).unwrap());
    let before = export(&world).await;
    for (section, value, expected) in [
        (
            "rules",
            json!([{ "name": "R", "notify": "Nobody" }]),
            "rule R: there is no notification channel \"Nobody\"",
        ),
        ("rules", json!([{ "name": "R" }, { "name": "r" }]), "rules: r appears twice"),
        (
            "rules",
            json!([{ "name": "R", "notify": "A" }, { "name": "S", "notify": "B" }]),
            "\nrule S: there is no",
        ),
        ("rule", json!([]), "unknown section \"rule\""),
        ("backups", json!({ "backup_hours": 0 }), "backups: backup_hours: "),
        (
            "backups",
            json!({ "s3_region": { "env": "HOME", "value": "x" } }),
            "must not be a list or an object",
        ),
        ("backups", json!({ "sftp_key": { "env": "PATH" } }), "set the environment variable PATH"),
        (
            "downtimes",
            json!([{ "agent": "*", "from": "+2h", "for": "1h" }]),
            "item 1: from: give a full date",
        ),
        ("history", json!({ "url": "here", "days": 30, "retention": 5 }), "history: keep: "),
    ] {
        let message = error(&world, &with(&file, section, value)).await;
        assert!(message.contains(expected), "{message}");
    }
    let (status, response) =
        send(&world, &with(&file, "users", json!([{ "name": "admin", "role": "viewer" }]))).await;
    assert!(status == 409 && response.to_string().contains("only administrator"), "{response}");
    assert_eq!(export(&world).await, before);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_invalid_check_is_identified_without_its_secrets() {
    let world = start().await;
    let checks = ["ping 127.0.0.1", "plugin check_ssh with password hush timeout never"];
    let text = error(&world, &json!({"version": 1, "agents": [{"name": "web", "checks": checks}]})).await;
    assert!(text.contains("agent web: item 2 of checks: ") && !text.contains("hush"), "{text}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn downtimes_are_replaced_in_place_and_ended_ones_are_skipped() {
    let world = start().await;
    let file = |length: &str| {
        json!({ "version": 1, "downtimes": [
            { "agent": "a", "every": "daily 02:00", "for": length },
            { "agent": "a", "from": world.now() / 3600 * 3600 - 7200, "for": "1d" },
            { "agent": "a", "from": "2020-01-01 00:00", "for": "1h" },
        ] })
    };
    let first = file("1h");
    let applied = apply(&world, &first).await;
    assert_eq!(
        (&applied["changed"], &applied["notice"]),
        (&json!(2), &json!("downtimes, item 3: skipped, because it has ended"))
    );
    let mut longer = first.clone();
    longer["downtimes"][0]["for"] = json!("2h");
    apply(&world, &longer).await;
    assert_no_change(&world, &longer).await;
    assert_eq!(
        world.db.rows("SELECT length FROM tplanned_downtime ORDER BY length").await.unwrap(),
        ["7200", "86400"]
    );
    longer["downtimes"][0]["every"] = json!("daily 03:00");
    let notice = apply(&world, &longer).await["notice"].to_string();
    assert!(notice.contains("item 1: downtime 3 covers the same modules at another time"), "{notice}");
    world.db.execute("UPDATE tplanned_downtime SET date_from=1, date_to=2 WHERE cron=''").await.unwrap();
    assert_eq!(export(&world).await["downtimes"].as_array().unwrap().len(), 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn history_section_round_trips() {
    let (world, history) = (start().await, TestDb::empty().await.unwrap());
    let url = history.endpoint().url.replace("mysql://", "mysql://root@");
    let mut file = json!({ "version": 1, "history": { "url": url, "days": 9, "retention": 500 } });
    assert!(error(&world, &file).await.contains("same_host: true"));
    file["history"]["same_host"] = json!(true);
    assert_eq!(apply(&world, &with(&file, "dry_run", json!(true))).await["changed"], 1);
    assert!(history.connection().await.is_err(), "a dry run must not create the database");
    assert_eq!(apply(&world, &file).await["changed"], 1);
    assert_no_change(&world, &file).await;
    for archiving in ["true", "false"] {
        apply(&world, &json!({ "version": 1, "history": { "archiving": archiving } })).await;
        let exported = export(&world).await;
        assert_eq!(
            ["days", "retention", "archiving"].map(|key| &exported["history"][key]),
            ["9", "500", archiving]
        );
        assert_no_change(&world, &exported).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn file_that_needs_batches_is_validated_before_the_first_one() {
    let (world, mut file) = (start().await, from_yaml(FULL).unwrap());
    let modules: Value = (0..5001).map(|n| json!({ "name": format!("m{n}") })).collect();
    file["agents"].as_array_mut().unwrap().insert(1, json!({ "name": "large", "modules": modules }));
    let message = error(&world, &with(&file, "backups", json!({ "backup_hours": 0 }))).await;
    assert!(message.starts_with("backups: backup_hours"), "{message}");
    assert_eq!(world.db.rows("SELECT COUNT(*) FROM tagent").await.unwrap(), ["0"]);
    let preview = apply(&world, &with(&file, "dry_run", json!(true))).await;
    assert!(
        preview["changed"].as_u64() > Some(5001)
            && preview["changed"] == preview["objects"].as_array().unwrap().len()
    );
    apply(&world, &file).await;
    assert_no_change(&world, &file).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn many_groups_are_created_at_once_even_before_their_parent() {
    let world = start().await;
    let nested = (0..50).map(|n| json!({ "name": format!("Site {n}"), "parent": "Sites" }));
    let sites = nested.chain((50..500).map(|n| json!({ "name": format!("Site {n}") })));
    let groups: Value = sites.chain([json!({ "name": "Sites" }), json!({ "name": "web" })]).collect();
    assert_eq!(apply(&world, &json!({ "version": 1, "groups": groups })).await["changed"], 501);
    let nested = "SELECT COUNT(*) FROM tgroup g JOIN tgroup p ON p.id_group=g.parent WHERE p.name='Sites'";
    assert_eq!(world.db.rows(nested).await.unwrap(), ["50"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pruning_refuses_a_report_that_a_schedule_still_sends() {
    let world = start().await;
    let empty = json!({ "version": 1, "owner": "team", "prune": true, "groups": [{ "name": "Web" }] });
    let report = with(&empty, "reports", json!([{ "name": "Shop", "group": "Web" }]));
    apply(&world, &report).await;
    let schedules = json!([{ "name": "Weekly", "owner": "admin", "report": "1", "frequency": "weekly",
        "recipients": "ops@site.example" }]);
    apply(&world, &with(&report, "report_schedules", schedules.clone())).await;

    let (status, response) = send(&world, &with(&empty, "report_schedules", schedules)).await;
    assert!(status >= 400 && response.to_string().contains("a schedule still sends"), "{response}");
    let counts = "SELECT COUNT(*) FROM treport UNION ALL SELECT COUNT(*) FROM treport_schedule";
    assert_eq!(world.db.rows(counts).await.unwrap(), ["1", "1"]);
    apply(&world, &empty).await;
    assert_eq!(world.db.rows(counts).await.unwrap(), ["0", "0"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pruning_deletes_only_what_its_owner_has_dropped() {
    let world = start().await;
    let agents = async || world.db.rows("SELECT name FROM tagent ORDER BY name").await.unwrap();
    let kept = json!({ "name": "kept", "tags": ["b", "a"], "checks": ["tcp 127.0.0.1:1"] });
    let mut first = json!({
        "version": 1, "owner": "Team",
        "groups": [{ "name": "Outer" }, { "name": "Within", "parent": "Outer" }, { "name": "Shared" }],
        "agents": [
            { "name": "kept", "tags": ["b", "a"], "checks": ["tcp 127.0.0.1:1", { "name": "old", "check": "tcp 127.0.0.1:2" }] },
            { "name": "dropped", "group": "Within" },
        ],
        "channels": [{ "name": "Mail", "to": "ops@site.example" }], "rules": [{ "name": "Down", "notify": "Mail" }],
        "dashboards": [{ "name": "Wall", "group": "Outer" }, { "name": "Plain", "group": "Ungrouped" }],
    });
    apply(&world, &first).await;
    assert_no_change(&world, &first).await;
    let other = json!({ "version": 1, "owner": "b", "groups": [{ "name": "shared" }], "agents": [{ "name": "other" }] });
    apply(&world, &other).await;

    let second = json!({ "version": 1, "owner": "team", "prune": true, "agents": [kept] });
    for (key, value, reason) in [
        ("agents", json!([]), "declares no objects"),
        ("owner", Value::Null, "add a line such as"),
        ("dry_run", json!(false), "would delete the history of dropped, kept/old"),
    ] {
        assert!(error(&world, &with(&second, key, value)).await.contains(reason), "{reason}");
    }
    let preview = apply(&world, &with(&second, "dry_run", true.into())).await;
    let deleted = preview["objects"].as_array().unwrap().iter().filter(|object| object["act"] == "deleted");
    let mut deleted: Vec<&str> = deleted.map(|object| object["name"].as_str().unwrap()).collect();
    deleted.sort_unstable();
    assert_eq!(deleted, ["Down", "Mail", "Outer", "Plain", "Wall", "Within", "dropped", "old"]);
    assert!(
        preview["objects"].as_array().unwrap().iter().all(|object| object["name"] != "team"),
        "{preview}"
    );
    assert_eq!(agents().await, ["dropped", "kept", "other"]);
    apply(&world, &with(&second, "delete_history", true.into())).await;
    assert_eq!(agents().await, ["kept", "other"]);
    assert_no_change(&world, &second).await;

    // These deletions need two transactions.
    first["agents"] = (0..60).map(|n| json!({ "name": format!("many-{n}") })).chain([kept]).collect();
    apply(&world, &first).await;
    apply(&world, &with(&second, "delete_history", true.into())).await;
    assert_eq!(agents().await, ["kept", "other"]);

    let mut derived = with(&second, "delete_history", true.into());
    derived["synthetic_modules"] = json!([{ "name": "Sum", "agent": "kept", "expression": "sum({*/Load})" }]);
    derived["predictions"] = json!([{ "name": "Full", "source": "kept/Sum", "limit": 100 }]);
    let schedule = |name: &str| {
        json!({ "name": name, "owner": "admin", "report": "weekly-summary", "frequency": "weekly",
            "recipients": "ops@site.example" })
    };
    derived["report_schedules"] = json!([schedule("Weekly")]);
    apply(&world, &json!({ "version": 1, "report_schedules": [schedule("Unowned")] })).await;
    apply(&world, &derived).await;
    assert_no_change(&world, &derived).await;
    assert!(error(&world, &second).await.contains("would delete the history of Full, kept/Sum"));
    for section in ["report_schedules", "predictions", "synthetic_modules"] {
        let dropped = derived.as_object_mut().unwrap().remove(section).unwrap();
        let pruned = apply(&world, &derived).await;
        let deleted = pruned["objects"].as_array().unwrap().iter().filter(|one| one["act"] == "deleted");
        assert_eq!(Vec::from_iter(deleted.map(|one| &one["name"])), [&dropped[0]["name"]], "{pruned}");
    }
    let left = "SELECT COUNT(*) FROM tderived_module UNION ALL SELECT COUNT(*) FROM treport_schedule";
    assert_eq!(world.db.rows(left).await.unwrap(), ["0", "1"]);

    let mut attached = second.clone();
    attached["services"] = json!([{ "name": "Shop", "agent": "kept", "members": ["other"] }]);
    attached["remote_targets"] = json!([{ "agent": "kept", "protocol": "ssh", "host": "192.0.2.10" }]);
    apply(&world, &attached).await;
    let counts = "SELECT COUNT(*) FROM tderived_module UNION ALL SELECT COUNT(*) FROM tremote_target";
    // The same service, without its agent.
    attached["services"] = json!([{ "name": "Shop", "members": ["other"] }]);
    apply(&world, &attached).await;
    assert_eq!(world.db.rows(counts).await.unwrap(), ["1", "1"]);
    assert!(error(&world, &second).await.contains("would delete the history of Shop"));
    // The page that refuses offers the confirmation.
    let mut web = WebClient::signed_in(&world).await;
    let csrf = input_value(&web.get("/settings/config").await.text, "csrf");
    let form = format!("csrf={csrf}&prune=yes&text={}", elpis_api::url_encode(&second.to_string()));
    let confirm = |page: &str| format!("{form}&order=apply&previewed={}", input_value(page, "previewed"));
    let previewed = web.post("/settings/config", &form).await;
    let refused = web.post("/settings/config", &confirm(&previewed.text)).await;
    assert!(refused.status == 400 && refused.text.contains("name=\"delete_history\""), "{}", refused.text);
    let confirmed = confirm(&refused.text) + "&delete_history=yes";
    assert_eq!(web.post("/settings/config", &confirmed).await.status, 303);
    assert_eq!(world.db.rows(counts).await.unwrap(), ["0", "0"]);

    // A name that was deleted and used again is no longer the owner's, unless the file is applied in between.
    let mut reused = with(
        &second,
        "custom_fields",
        json!([{ "name": "Rack", "type": "text" }, { "name": "Row", "type": "text" }]),
    );
    reused["agents"]
        .as_array_mut()
        .unwrap()
        .extend([json!({ "name": "again" }), json!({ "name": "restored" })]);
    apply(&world, &reused).await;
    ok(&world, "DELETE", "agents/restored", Value::Null).await;
    apply(&world, &reused).await;
    ok(&world, "DELETE", "agents/again", Value::Null).await;
    ok(&world, "DELETE", "custom-fields/Rack", Value::Null).await;
    apply(&world, &json!({ "version": 1, "agents": [{ "name": "again" }] })).await;
    ok(&world, "PUT", "custom-fields/Rack", json!({ "type": "link" })).await;
    let pruned = apply(&world, &with(&second, "delete_history", true.into())).await;
    assert!(pruned["notice"].as_str().unwrap().contains("cannot be identified: again"), "{pruned}");
    assert_eq!(agents().await, ["again", "kept", "other"]);
    assert_eq!(world.db.rows("SELECT CAST(name AS CHAR) FROM tcustom_field").await.unwrap(), ["Rack"]);
    assert_no_change(&world, &second).await;

    world.db.undo_migration("DROP TABLE tconfig_owner").await.unwrap();
    let (status, response) = send(&world, &second).await;
    assert!(status == 409 && response.to_string().contains("finish updating all nodes"), "{response}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn page_previews_and_applies_an_uploaded_file() {
    let driver = Driver::start("config").await;
    let world = start().await;
    let path = world.dir.path().join("upload.yaml");
    std::fs::write(&path, FULL).unwrap();
    driver.goto(&format!("https://{}/settings/config", world.listen)).await;
    driver.sign_in(&world.password().await).await;
    driver.wait_text("Upload a file").await;
    driver.fill("#config-upload", path.to_str().unwrap()).await;
    let loaded = "const done = arguments[0], poll = () => document.getElementById('config-text').value ? done() : setTimeout(poll, 20); poll()";
    driver.run_async(loaded).await;
    driver.click("button[value=check]").await;
    driver.wait_in("#config-preview", "Add rule Critical").await;
    for (width, theme) in [(390, "dark"), (1440, "light")] {
        driver.set_viewport(width, 1200).await;
        driver.set_color_scheme(theme).await;
        driver.screenshot(&format!("preview-{width}")).await;
    }
    // An edit after the preview is not applied unseen.
    driver.fill("#config-text", "  s3_region: eu-west-1\n").await;
    driver.click("button[value=apply]").await;
    driver.wait_in("#config-preview", "eu-west-1").await;
    assert_eq!(world.db.rows("SELECT COUNT(*) FROM tagent").await.unwrap(), ["0"]);
    driver.click("button[value=apply]").await;
    driver.wait_text("Configuration applied").await;
    drop(driver);
    let mut web = WebClient::open(&world).await;
    web.post("/sign-in", "name=kim&password=hush-correct-horse").await;
    assert!(!web.get("/settings/config").await.text.contains("<textarea"), "viewers cannot import");
    let download = web.get("/settings/config/export").await;
    assert!(
        download.text.starts_with("version: 1\nsettings:") && !download.text.contains("hush"),
        "{}",
        download.text
    );
    assert_no_change(&world, &from_yaml(&download.text).unwrap()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn page_refuses_a_file_that_is_or_becomes_too_large() {
    let world = World::start().await;
    let mut web = WebClient::signed_in(&world).await;
    let session: Value = serde_json::from_str(&web.get("/api/v1/session").await.text).unwrap();
    let aliases: String =
        (0..10).map(|n| format!("- &a{} [{}]\n", n + 1, format!("*a{n},").repeat(10))).collect();
    let templates: String = (0..501).map(|n| format!("- name: t{n}\n")).collect();
    for (text, status, part) in [
        ("x".repeat((4 << 20) + 1), 413, "larger than 4 MiB"),
        (format!("- &a0 x\n{aliases}"), 400, "after its aliases are expanded"),
        (format!("version: 1\ntemplates:\n{templates}"), 400, "at most 500 templates"),
    ] {
        let form =
            format!("csrf={}&text={}", session["csrf"].as_str().unwrap(), elpis_api::url_encode(&text));
        let page = web.post("/settings/config", &form).await;
        assert!(page.text.len() < 1 << 20, "the page repeats the file");
        assert!(page.status == status && page.text.contains(part), "{}", page.text);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn selectors_that_match_nothing_get_a_warning_also_in_a_dry_run() {
    let world = start().await;
    let rule = |name: &str, agents: &str, modules: &str| json!({ "name": name, "agents": agents, "modules": modules, "notify": "Chat" });
    let release = json!({ "name": "Release", "type": "generic_data_string", "critical": ">5" });
    let mut file = json!({
        "version": 1,
        "dry_run": true,
        "agents": [{ "name": "web-1", "tags": "site:north", "modules": [release] }],
        "channels": [{ "name": "Chat", "to": "http://127.0.0.1:9/hook" }],
        "rules": [rule("Fine", "tag:site:north", "Rel*"), rule("Or", "tag:a or tag:b", ""), rule("Typo", "web-*", "Rollout")],
        "policies": [{ "name": "Databases", "agent_patterns": "db-*", "templates": ["Linux host (agent)"] }],
    });
    for dry_run in [true, false] {
        file["dry_run"] = dry_run.into();
        let response = apply(&world, &file).await;
        let notice = response["notice"].as_str().unwrap();
        for warning in [
            "rule Or: warning: nothing matches \"tag:a or tag:b\"",
            "rule Typo: warning: nothing matches \"Rollout\"",
            "policy Databases: warning: nothing matches \"db-*\"",
        ] {
            assert!(notice.contains(warning), "{notice}");
        }
        assert!(!notice.contains("Fine"), "{notice}");
        assert!(response["objects"].to_string().contains(">5 does not compare numbers"), "{response}");
    }
}
