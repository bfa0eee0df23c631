//! Tests of named credentials: the API, the forms, the test run of a check, and configuration files.

use crate::alerts::sign_in_viewer;
use crate::downtimes::{call, input_value, ok};
use crate::support::node::World;
use crate::support::web::WebClient;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};

const SNMP_CHECK: &str = "snmp 127.0.0.1 1.3.6.1.2.1.1.3.0 ${credential:lab}";

/// Adds the credential "lab", and returns the ID of a check that uses it.
pub(crate) async fn add_used_credential(world: &World) -> Value {
    let body = json!({ "name": "lab", "user": "kim", "secret": "hush-1", "targets": "127.0.0.1" });
    ok(world, "POST", "credentials", body).await;
    ok(world, "POST", "checks", json!({ "check": SNMP_CHECK, "name": "uptime" })).await["id"].clone()
}

async fn assert_refused(world: &World, (method, path): (&str, &str), body: Value, status: u16, reason: &str) {
    let (code, response) = call(world, method, path, body).await;
    assert!(code == status && response.to_string().contains(reason), "{method} {path}: {code} {response}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_test_run_uses_the_secret_and_nothing_shows_it() {
    let world = World::start().await;
    let check = add_used_credential(&world).await;
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    let (sender, mut requests) = tokio::sync::mpsc::channel(10);
    tokio::spawn(async move {
        while let Ok((mut client, _)) = listener.accept().await {
            let mut line = String::new();
            BufReader::new(&mut client).read_line(&mut line).await.ok();
            sender.send(line.clone()).await.ok();
            client.write_all(line.to_uppercase().as_bytes()).await.ok();
        }
    });
    let test = async |kind: &str, host: &str, rest: &str| {
        let check =
            format!("{kind} {host}:{port} send \"${{credential:lab:user}} ${{credential:lab}}^M\" {rest}");
        ok(&world, "POST", "checks/test", json!({ "check": check })).await
    };
    assert_eq!(test("tcp-text", "127.0.0.1", "").await["value"], "KIM [redacted]\r\n");
    assert_eq!(requests.try_recv().unwrap(), "kim hush-1\r\n");
    // An expected text cannot be used to guess the secret.
    let guess = test("tcp", "127.0.0.1", "expect hus.-").await;
    assert!(guess["status"] == "critical" && !guess.to_string().to_lowercase().contains("hush"), "{guess}");
    requests.try_recv().unwrap();
    let refused = test("tcp", "localhost", "").await;
    assert!(refused["status"] == "unknown" && refused.to_string().contains("may not be sent"), "{refused}");
    assert!(requests.is_empty());

    let list = ok(&world, "GET", "credentials", Value::Null).await;
    assert_eq!((&list[0]["checks"], &list[0]["used_by"][0]["id"]), (&json!(1), &check));
    let module = ok(&world, "GET", &format!("modules/{check}"), Value::Null).await;
    assert_eq!(module["settings"]["community"], "${credential:lab}");
    let mut admin = WebClient::signed_in(&world).await;
    for (path, expected) in [
        ("/credentials", "uptime on 127.0.0.1"),
        ("/credentials/lab/edit", "${credential:lab}"),
        ("/credentials/lab/delete", "is in use"),
        (&format!("/modules/{check}/settings"), "name=\"community\" value=\"${credential:lab}"),
        ("/api/v1/credentials", "kim"),
        ("/api/v1/audit", "with the credential lab"),
        ("/api/v1/config", "ELPIS_CREDENTIAL_LAB_SECRET"),
    ] {
        let text = admin.get(path).await.text;
        assert!(text.contains(expected) && !text.contains("hush"), "{path}: {text}");
    }
    let page = sign_in_viewer(&world).await.get("/credentials").await.text;
    assert!(page.contains("uptime") && !page.contains("Add credential"), "{page}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn forms_add_change_and_delete_a_credential() {
    let world = World::start().await;
    let mut web = WebClient::signed_in(&world).await;
    let csrf = input_value(&web.get("/credentials/new").await.text, "csrf");
    let form = |targets: &str| {
        format!("csrf={csrf}&name=lab&was.secret=&secret=hush&was.targets=&targets={targets}")
    };
    let invalid = web.post("/credentials/new", &form("10.0.0.*")).await;
    assert!(invalid.status == 400 && invalid.text.contains("10.0.0.0/24") && !invalid.text.contains("hush"));
    assert_eq!(web.post("/credentials/new", &form("10.0.0.0/8")).await.status, 303);

    let form =
        |secret: &str| format!("csrf={csrf}&was.secret=&secret={secret}&was.targets=10.0.0.0/8&targets=*");
    let widened = web.post("/credentials/lab/edit", &form("")).await;
    assert!(widened.status == 400 && widened.text.contains("to allow more targets"), "{}", widened.text);
    assert_eq!(web.post("/credentials/lab/edit", &form("hush")).await.status, 303);
    assert_eq!(ok(&world, "GET", "credentials", Value::Null).await[0]["targets"], "*");
    assert_eq!(web.post("/credentials/lab/delete", &format!("csrf={csrf}")).await.status, 303);
    assert_eq!(ok(&world, "GET", "credentials", Value::Null).await, json!([]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_form_accepts_a_private_key_and_never_shows_it() {
    let world = World::start().await;
    let mut web = WebClient::signed_in(&world).await;
    let csrf = input_value(&web.get("/credentials/new").await.text, "csrf");
    let key = "-----BEGIN+PRIVATE+KEY-----%0D%0Ahush%0D%0A-----END+PRIVATE+KEY-----";
    let form = |secret: &str, key: &str| {
        format!("csrf={csrf}&name=key&was.secret=&secret={secret}&private_key={key}&was.targets=&targets=*")
    };
    for (body, reason) in [
        (form("hush", key), "either a secret or a private key"),
        (form("", &key[..40]), "incomplete"),
        (form("", "hush"), "not a private key"),
    ] {
        let page = web.post("/credentials/new", &body).await;
        assert!(
            page.status == 400 && page.text.contains(reason) && !page.text.contains("hush"),
            "{}",
            page.text
        );
    }
    assert_eq!(web.post("/credentials/new", &form("", key)).await.status, 303);
    assert_eq!(ok(&world, "GET", "credentials", Value::Null).await[0]["is_private_key"], true);
    for path in ["/credentials", "/credentials/key/edit"] {
        let page = web.get(path).await.text;
        assert!(page.contains("private key") && !page.contains("hush"), "{page}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_file_adds_a_credential_before_its_checks() {
    let world = World::start().await;
    let document = |secret: Value| {
        json!({
            "version": 1,
            "agents": [{ "name": "switch", "checks": [SNMP_CHECK] }],
            "credentials": [{ "name": "lab", "targets": "127.0.0.0/8", "secret": secret }],
        })
    };
    assert_refused(&world, ("POST", "config"), document(json!({ "env": "LAB" })), 400, "not stored yet")
        .await;
    ok(&world, "POST", "config", document(json!({ "env": "LAB", "value": "hush" }))).await;
    let export = ok(&world, "GET", "config?section=credentials,agents", Value::Null).await;
    assert_eq!(export["agents"][0]["modules"][0]["community"], "${credential:lab}");
    assert_eq!(export["credentials"][0]["secret"], json!({ "env": "ELPIS_CREDENTIAL_LAB_SECRET" }));
    assert_eq!(ok(&world, "POST", "config", export).await["changed"], 0);
    assert_refused(&world, ("DELETE", "credentials/lab"), Value::Null, 409, "on switch").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_credential_is_added_while_an_old_node_remains() {
    let world = World::start().await;
    *world.level.lock().unwrap() = elpis_node_api::ENCRYPTED_SECRETS_LEVEL - 1;
    // The name is invalid, so nothing is added before the console has learned the level.
    let learned = async {
        while call(&world, "POST", "credentials", json!({ "name": "" })).await.0 != 503 {
            tokio::time::sleep(std::time::Duration::from_millis(50)).await;
        }
    };
    tokio::time::timeout(std::time::Duration::from_secs(20), learned).await.unwrap();
    let credential = json!({ "name": "lab", "secret": "hush", "targets": "*" });
    assert_refused(&world, ("POST", "credentials"), credential.clone(), 503, "Finish the update").await;
    let document = json!({ "version": 1, "credentials": [credential] });
    assert_refused(&world, ("POST", "config"), document, 503, "Finish the update").await;
}
