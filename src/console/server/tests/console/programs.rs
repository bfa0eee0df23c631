//! Tests of uploaded alert commands, and of the approval of changes to them and to plugins.

use crate::downtimes::{call, input_value, ok};
use crate::plugins::allow_uploads;
use crate::roles::{self, Client, expect};
use crate::support::console_process::wait_until;
use crate::support::node::World;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use elpis_monitor::plugin::{COMMAND_DIRECTORY, DIRECTORY};
use elpis_store::agent_files::sha256_hex;
use serde_json::{Value, json};

const PAGE: &str = "alerts/commands/page";

fn script(number: u32) -> String {
    format!("#!/bin/sh\necho {number}\n")
}

fn file(number: u32) -> Value {
    json!({ "content": STANDARD.encode(script(number)) })
}

fn upload(name: &str, number: u32) -> Value {
    json!({ "name": name, "content": file(number)["content"] })
}

async fn get(world: &World, path: &str) -> Value {
    ok(world, "GET", path, Value::Null).await
}

async fn add_used_command(world: &World) {
    ok(world, "POST", "alerts/commands", upload("page", 1)).await;
    ok(world, "PUT", "alerts/channels/Beeper", json!({ "to": "command: page _agent_" })).await;
}

/// Adds the command "page" with a channel, and a change that awaits approval.
pub(crate) async fn add_pending_command(world: &World) {
    add_used_command(world).await;
    ok(world, "PUT", "plugin-approval", json!({ "required": true })).await;
    ok(world, "PATCH", PAGE, file(2)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_command_is_managed_like_a_plugin_but_stored_apart() {
    let world = roles::start().await;
    // The approval of collections does not apply to programs.
    ok(&world, "PUT", "collections/approval", json!({ "required": true })).await;
    add_used_command(&world).await;
    wait_until("the command is mirrored", async || get(&world, PAGE).await["status"] == "ready").await;
    assert_eq!(get(&world, PAGE).await["channels"], json!(["Beeper"]));
    let plugin_rows = world.db.rows("SELECT sha256 FROM tplugin UNION SELECT sha256 FROM tplugin_file").await;
    assert!(plugin_rows.unwrap().is_empty() && !world.dir.path().join(DIRECTORY).exists());
    expect(call(&world, "GET", "audit", Value::Null).await, 200, &sha256_hex(script(1).as_bytes()));
    expect(call(&world, "PATCH", PAGE, json!({ "parameters": "-x" })).await, 400, "unknown setting");
    ok(&world, "POST", "plugins", upload("page", 1)).await;
    assert_eq!(get(&world, "plugins/page").await["origin"], "uploaded");
    ok(&world, "DELETE", "plugins/page", Value::Null).await;

    let export = get(&world, "config?section=alert_commands").await;
    assert_eq!(export["alert_commands"], json!([{ "name": "page", "script": script(1) }]));
    let mut admin = Client::sign_in(&world, "admin", &world.password().await).await;
    let change = json!({ "version": 1, "alert_commands": [{ "name": "page", "script": script(2) }] });
    for (method, path, body) in [
        ("PATCH", PAGE, file(2)),
        ("GET", "alerts/commands/page/file", Value::Null),
        ("POST", "config", change),
    ] {
        assert_eq!(admin.call(method, path, body).await.0, 403, "{path}");
    }
    let list = admin.web.get("/settings/commands").await.text;
    assert!(list.contains("Test with Beeper") && !list.contains("/page/edit"), "{list}");

    expect(call(&world, "DELETE", PAGE, Value::Null).await, 409, "these channels: Beeper");
    ok(&world, "DELETE", "alerts/channels/Beeper", Value::Null).await;
    ok(&world, "DELETE", PAGE, Value::Null).await;
    let mirror = world.dir.path().join(COMMAND_DIRECTORY);
    wait_until("the files are deleted", async || std::fs::read_dir(&mirror).unwrap().next().is_none()).await;
    assert!(world.db.rows("SELECT sha256 FROM tprogram_file").await.unwrap().is_empty());
    for changed in [1, 0] {
        assert_eq!(ok(&world, "POST", "config", export.clone()).await["changed"], changed);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_the_version_that_a_second_user_has_reviewed_runs() {
    let world = World::start().await;
    allow_uploads(&world).await;
    let mut admin = Client::sign_in(&world, "admin", &world.password().await).await;
    ok(&world, "PUT", "plugin-approval", json!({ "required": true })).await;
    for (api, pages, section, directory, setting) in [
        ("plugins", "/plugins", "plugins", DIRECTORY, "parameters"),
        ("alerts/commands", "/settings/commands", "alert_commands", COMMAND_DIRECTORY, "description"),
    ] {
        let path = |rest: &str| format!("{api}/tool{rest}");
        let reviewed = async || json!({ "fingerprint": get(&world, &path("/diff")).await["fingerprint"] });
        let runs = |number: u32| {
            let definition = std::fs::read_to_string(world.dir.path().join(directory).join("tool.json"));
            definition.is_ok_and(|json| json.contains(&sha256_hex(script(number).as_bytes())))
        };
        expect(call(&world, "POST", api, upload("tool", 1)).await, 201, "another user has approved");
        assert_eq!(call(&world, "GET", &path("/file"), Value::Null).await.0, 404);
        expect(call(&world, "POST", &path("/approve"), reviewed().await).await, 409, "another user must");
        assert_eq!(admin.call("POST", &path("/approve"), reviewed().await).await.0, 200);

        let document = json!({ "version": 1, section: [{ "name": "tool", "script": script(2) }] });
        expect(call(&world, "POST", "config", document.clone()).await, 200, "another user has approved");
        assert_eq!(admin.call("POST", "config", document).await.1["changed"], 0);
        let outdated = reviewed().await;
        expect(
            admin.call("PATCH", &path(""), json!({ setting: "-y" })).await,
            409,
            "approve or reject it first",
        );
        ok(&world, "PATCH", &path(""), json!({ setting: "-x" })).await;
        expect(admin.call("POST", &path("/approve"), outdated).await, 409, "review it again");
        assert_eq!(get(&world, &path("")).await[setting], "");
        assert_eq!(get(&world, &path("/file")).await["content"], file(1)["content"]);
        assert_eq!(get(&world, &path("/file?pending=true")).await["content"], file(2)["content"]);
        wait_until("the approved version is mirrored", async || runs(1)).await;

        assert!(admin.web.get(pages).await.text.contains("Review tool"));
        let review = admin.web.get(&format!("{pages}/tool/review")).await.text;
        assert!(
            review.contains("-<del>echo 1</del>\n+<ins>echo 2</ins>") && review.contains(": -x</ins>"),
            "{review}"
        );
        let form = format!("sha256={}", input_value(&review, "sha256"));
        assert_eq!(admin.submit(&format!("{pages}/tool/approve"), &form).await.status, 303);
        wait_until("the new version is mirrored", async || runs(2)).await;

        ok(&world, "PATCH", &path(""), json!({ setting: "-z" })).await;
        assert_eq!(get(&world, &path("/diff")).await["file_diff"], "");
        // The author replaces the file, and takes that back.
        ok(&world, "PATCH", &path(""), file(3)).await;
        ok(&world, "PATCH", &path(""), file(2)).await;
        assert_eq!(get(&world, &path("/diff")).await["file_diff"], "");
        assert_eq!(admin.submit(&format!("{pages}/tool/reject"), "").await.status, 303);
        assert_eq!(get(&world, &path("")).await[setting], "-x");
        ok(&world, "PATCH", &path(""), file(3)).await;
    }
    assert_eq!(ok(&world, "PUT", "plugin-approval", json!({ "required": false })).await["required"], true);
    assert_eq!(admin.submit("/plugins/approval", "required=no").await.status, 303);
    assert_eq!(get(&world, "plugin-approval").await["pending"].as_array().unwrap().len(), 2);
    // A direct change and a deletion both discard the pending version.
    ok(&world, "PATCH", "plugins/tool", file(4)).await;
    ok(&world, "DELETE", "alerts/commands/tool", Value::Null).await;
    let rows = world.db.rows("SELECT sha256 FROM tprogram UNION SELECT sha256 FROM tprogram_file").await;
    assert!(rows.unwrap().is_empty());
}
