//! Tests of plugin management: the API, the forms, permissions, configuration files and the node's copy of the files.

use crate::downtimes::{call, input_value, ok};
use crate::roles::{self, Client, expect};
use crate::support::console_process::wait_until;
use crate::support::node::World;
use crate::support::web::WebClient;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use elpis_console::config_file::{from_yaml, to_yaml};
use elpis_monitor::plugin::{DIRECTORY, MAX_FILE_BYTES, OutputFormat, PluginDefinition};
use elpis_node_api::{ClusterMap, Role};
use elpis_store::agent_files::sha256_hex;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::os::unix::fs::PermissionsExt;

const SCRIPT: &str = "#!/bin/sh\n\techo \"OK | length=3\" # hush \n\n";

fn upload(name: &str, content: impl AsRef<[u8]>) -> Value {
    json!({ "name": name, "content": STANDARD.encode(content), "output": "nagios" })
}

/// Adds the plugin "queue", and returns the ID of a check that runs it.
pub(crate) async fn add_used_plugin(world: &World) -> Value {
    ok(world, "POST", "plugins", upload("queue", SCRIPT)).await;
    ok(world, "POST", "checks", json!({ "check": "plugin queue -q mail", "agent": "mx", "name": "mail" }))
        .await["id"]
        .clone()
}

/// Lets the user `admin` upload plugins.
pub(crate) async fn allow_uploads(world: &World) {
    world.password().await;
    ok(world, "POST", "roles", json!({ "name": "plugin-manager", "permissions": ["upload-plugins"] })).await;
    ok(world, "POST", "users/admin/grant", json!({ "role": "plugin-manager" })).await;
}

/// Waits until the node has exactly the plugin "queue" with this script, or nothing.
async fn wait_for_files(world: &World, script: Option<&str>) {
    let names = |script: &str| ["queue.json".to_owned(), format!("{}.bin", sha256_hex(script.as_bytes()))];
    let expected: BTreeSet<String> = script.into_iter().flat_map(names).collect();
    wait_until("the plugins are mirrored", async || {
        let entries = std::fs::read_dir(world.dir.path().join(DIRECTORY)).into_iter().flatten().flatten();
        entries.map(|entry| entry.file_name().into_string().unwrap()).collect::<BTreeSet<_>>() == expected
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn uploads_are_corrected_audited_and_mirrored() {
    let world = World::start().await;
    let from_windows = format!("\u{feff}{}", SCRIPT.replace('\n', "\r\n"));
    expect(
        call(&world, "POST", "plugins", upload("queue", from_windows)).await,
        201,
        "line endings were converted",
    );
    wait_for_files(&world, Some(SCRIPT)).await;
    let (dir, sha256) = (world.dir.path().join(DIRECTORY), sha256_hex(SCRIPT.as_bytes()));
    let program = dir.join(format!("{sha256}.bin"));
    assert_eq!(std::fs::read_to_string(&program).unwrap(), SCRIPT);
    assert_eq!(program.metadata().unwrap().permissions().mode() & 0o111, 0);
    expect(call(&world, "GET", "audit", Value::Null).await, 200, &sha256);
    assert_eq!(
        ok(&world, "GET", "plugins/queue/file", Value::Null).await["content"],
        STANDARD.encode(SCRIPT)
    );

    let replacement = "#!/usr/bin/env no-such-shell\n";
    let change =
        json!({ "content": STANDARD.encode(replacement), "parameters": "-H _address_", "timeout": "1 min" });
    expect(call(&world, "PATCH", "plugins/queue", change).await, 200, "no-such-shell is not installed");
    wait_for_files(&world, Some(replacement)).await;
    let definition: PluginDefinition =
        serde_json::from_slice(&std::fs::read(dir.join("queue.json")).unwrap()).unwrap();
    assert_eq!(
        (definition.output, definition.parameters.as_str(), definition.timeout_s),
        (OutputFormat::Nagios, "-H _address_", 60)
    );
    ok(&world, "DELETE", "plugins/queue", Value::Null).await;
    wait_for_files(&world, None).await;

    expect(call(&world, "POST", "plugins", upload("tool", b"MZ\x90\0")).await, 400, "Windows executable");
    expect(call(&world, "DELETE", "plugins/check_ssh", Value::Null).await, 400, "built in");
    let mut largest = std::fs::read("/bin/sh").unwrap();
    largest.resize(MAX_FILE_BYTES, 0);
    ok(&world, "POST", "plugins", upload("large", &largest)).await;
    wait_until("the largest file is mirrored", async || dir.join("large.json").exists()).await;
    largest.push(0);
    expect(call(&world, "POST", "plugins", upload("larger", &largest)).await, 400, "larger than");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failure_to_mirror_is_reported_until_it_is_repaired() {
    let world = World::start().await;
    let dir = world.dir.path().join(DIRECTORY);
    std::fs::write(&dir, "not a directory").unwrap();
    ok(&world, "POST", "plugins", upload("queue", SCRIPT)).await;
    wait_until("the failure is reported", async || world.health_error().contains("plugin checks may fail"))
        .await;
    std::fs::remove_file(&dir).unwrap();
    wait_for_files(&world, Some(SCRIPT)).await;
    wait_until("the failure is cleared", async || !world.health_error().contains("plugin")).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn mirroring_needs_no_console_role_and_survives_a_database_outage() {
    let world = World::start().await;
    let change_map = |change: &dyn Fn(&mut ClusterMap)| {
        let mut map = world.map.lock().unwrap();
        map.revision += 1;
        change(&mut map);
    };
    change_map(&|map| map.off = [(1, [Role::Console].into())].into());
    wait_until("the port is closed", async || std::net::TcpStream::connect(world.listen).is_err()).await;
    ok(&world, "POST", "plugins", upload("queue", SCRIPT)).await;
    wait_for_files(&world, Some(SCRIPT)).await;

    let switch_to = |url: String| {
        change_map(&|map| {
            let database = map.database.as_mut().unwrap();
            (database.epoch, database.url) = (database.epoch + 1, url.clone());
        });
    };
    switch_to(format!("mysql://localhost/none?socket={}", world.dir.path().join("none.sock").display()));
    wait_until("the database is gone", async || call(&world, "GET", "plugins", Value::Null).await.0 == 503)
        .await;
    world.db.execute("UPDATE tplugin SET parameters='--changed'").await.unwrap();
    let definition = || std::fs::read_to_string(world.dir.path().join(DIRECTORY).join("queue.json")).unwrap();
    assert!(!definition().contains("--changed"));
    switch_to(world.db.endpoint().url);
    wait_until("the change is mirrored", async || definition().contains("--changed")).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn forms_upload_change_and_delete_a_plugin() {
    let world = World::start().await;
    allow_uploads(&world).await;
    let mut web = WebClient::signed_in(&world).await;
    let csrf = input_value(&web.get("/plugins/new").await.text, "csrf");
    let mut submit = async |path: &str, csrf: &str, (file_name, content): (&str, &str), timeout: &str| {
        let part = |disposition: &str, value: &str| {
            format!("--B\r\nContent-Disposition: form-data; {disposition}\r\n\r\n{value}\r\n")
        };
        let original = web.get(path).await.text;
        let original_name = original
            .split("name=\"")
            .find_map(|rest| rest.split('"').next().filter(|name| name.ends_with("timeout")));
        let body = [
            part("name=\"csrf\"", csrf),
            part(&format!("name=\"file\"; filename=\"{file_name}\""), content),
            part(&format!("name=\"{}\"", original_name.unwrap()), "0"),
            part("name=\"timeout\"", timeout),
        ];
        web.send(
            "POST",
            path,
            &(body.concat() + "--B--\r\n"),
            &[("content-type", "multipart/form-data; boundary=B")],
        )
        .await
    };
    assert_eq!(submit("/plugins/new", "wrong", ("queue", SCRIPT), "0").await.status, 403);
    let refused = submit("/plugins/new", &csrf, ("queue", "echo 1"), "44").await;
    assert!(
        refused.status == 400
            && refused.text.contains("add a first line")
            && refused.text.contains("value=\"44\""),
        "{}",
        refused.text
    );
    assert_eq!(submit("/plugins/new", &csrf, ("queue", SCRIPT), "0").await.status, 303);
    assert_eq!(submit("/plugins/queue/edit", &csrf, ("", ""), "30").await.status, 303);
    let plugin = ok(&world, "GET", "plugins/queue", Value::Null).await;
    assert_eq!((&plugin["timeout"], &plugin["uploader"]), (&json!(30), &json!("admin")));
    assert_eq!(web.get("/plugins/queue/file").await.text, SCRIPT);

    let check = ok(&world, "POST", "checks", json!({ "check": "plugin queue", "agent": "mx" })).await;
    let list = web.get("/plugins").await.text;
    assert!(list.contains("plugin queue on mx") && list.contains("check_ssh"), "{list}");
    assert!(web.get("/plugins/queue/delete").await.text.contains("is in use"));
    assert_eq!(web.post("/plugins/queue/delete", &format!("csrf={csrf}")).await.status, 409);
    ok(&world, "DELETE", &format!("modules/{}", check["id"]), Value::Null).await;
    assert_eq!(web.post("/plugins/queue/delete", &format!("csrf={csrf}")).await.status, 303);
    assert_eq!(call(&world, "GET", "plugins/queue", Value::Null).await.0, 404);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn changing_or_reading_a_file_needs_the_permission_in_all_groups() {
    let world = roles::start().await;
    add_used_plugin(&world).await;
    ok(&world, "POST", "groups", json!({ "name": "Shop" })).await;
    ok(&world, "POST", "roles", json!({ "name": "uploader", "permissions": ["upload-plugins"] })).await;
    roles::add_user(&world, "kim", "administrator", None).await;
    ok(&world, "POST", "users/kim/grant", json!({ "role": "uploader", "group": "Shop" })).await;
    let mut kim = Client::sign_in(&world, "kim", roles::PASSWORD).await;
    for (method, path, body) in [
        ("POST", "plugins", upload("other", SCRIPT)),
        ("PATCH", "plugins/queue", json!({ "parameters": "-x" })),
        ("GET", "plugins/queue/file", Value::Null),
        ("DELETE", "plugins/queue", Value::Null),
        ("POST", "config", json!({ "version": 1, "plugins": [{ "name": "queue", "parameters": "-x" }] })),
    ] {
        assert_eq!(kim.call(method, path, body).await.0, 403, "{method} {path}");
    }
    let (_, export) = kim.call("GET", "config?section=plugins", Value::Null).await;
    assert!(export["plugins"][0]["sha256"].is_string() && !export.to_string().contains("hush"), "{export}");
    assert_eq!(kim.call("POST", "config", export).await.1["changed"], 0);
    assert_eq!(kim.call("POST", "checks", json!({ "check": "plugin queue", "agent": "mx" })).await.0, 201);

    roles::add_user(&world, "robin", "viewer", None).await;
    assert_eq!(kim.call("POST", "users/robin/grant", json!({ "role": "uploader" })).await.0, 200);
    let mut robin = Client::sign_in(&world, "robin", roles::PASSWORD).await;
    assert_eq!(robin.call("POST", "plugins", upload("other", SCRIPT)).await.0, 201);
    roles::add_user(&world, "sasha", "viewer", Some("Shop")).await;
    let (_, plugin) = Client::sign_in(&world, "sasha", roles::PASSWORD)
        .await
        .call("GET", "plugins/queue", Value::Null)
        .await;
    assert_eq!((&plugin["checks"], &plugin["used_by"]), (&json!(0), &json!([])));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_configuration_file_carries_scripts_and_refers_to_executables() {
    let (source, copy) = (World::start().await, World::start().await);
    add_used_plugin(&source).await;
    let executable = upload("shell", std::fs::read("/bin/sh").unwrap());
    ok(&source, "POST", "plugins", executable.clone()).await;
    let export = ok(&source, "GET", "config?section=plugins,agents", Value::Null).await;
    assert!(export["omitted"][0].as_str().unwrap().starts_with("plugin shell: the file"), "{export}");
    let document = from_yaml(&to_yaml(&export).unwrap()).unwrap();
    assert_eq!(ok(&source, "POST", "config", document.clone()).await["changed"], 0);

    let only_checks = json!({ "version": 1, "agents": document["agents"] });
    expect(call(&copy, "POST", "config", only_checks).await, 400, "there is no plugin queue");
    expect(
        call(&copy, "POST", "config", document.clone()).await,
        400,
        "plugin shell: it has not been uploaded",
    );
    ok(&copy, "POST", "plugins", upload("shell", SCRIPT)).await;
    expect(call(&copy, "POST", "config", document.clone()).await, 400, "replace the file");
    ok(&copy, "PATCH", "plugins/shell", json!({ "content": executable["content"] })).await;
    ok(&copy, "POST", "config", document).await;
    assert_eq!(ok(&copy, "GET", "config?section=plugins,agents", Value::Null).await, export);
    assert_eq!(ok(&copy, "GET", "plugins/queue", Value::Null).await["checks"], 1);
}
