//! Tests of the behaviour that all resources share.

use crate::downtimes::{input_value, ok};
use crate::news_and_links::assert_contains;
use crate::support::node::World;
use crate::support::web::WebClient;
use elpis_api::url_encode;
use serde_json::{Value, json};

/// The request that adds an object, its form, one of its settings, and two further values for that.
const CASES: &str = r#"
POST | news | {"title": "One"} | /settings/news/1/edit | title | Two | Three
PUT | menu-links/one | {"url": "http://one.invalid"} | /settings/menu-links/one/edit | url | http://two.invalid | http://three.invalid
POST | credentials | {"name": "one", "secret": "hush", "targets": "*"} | /credentials/one/edit | description | Two | Three
POST | sync/remotes | {"name": "one", "address": "127.0.0.1"} | /sync/one/edit | retries | 4 | 5
POST | export/targets | {"name": "one", "protocol": "tentacle", "address": "127.0.0.1"} | /export/one/edit | prefix | two | three
PUT | trap-rules/one | {"oid": "linkDown"} | /trap-rules/edit?name=one | oid | linkUp | coldStart
PUT | trap-filters/one | {"pattern": "one"} | /trap-filters/edit?name=one | pattern | two | three
PATCH | trap-settings | {"storm_limit": 70} | /trap-settings | storm_limit | 71 | 72"#;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_form_does_not_overwrite_a_concurrent_change() {
    let world = World::start().await;
    let mut web = WebClient::signed_in(&world).await;
    for case in CASES.trim().lines() {
        let [method, api, body, path, setting, first, second] = case.split(" | ").collect::<Vec<_>>()[..]
        else {
            panic!("{case}")
        };
        ok(&world, method, api, serde_json::from_str(body).unwrap()).await;
        let was = format!("was.{setting}");
        let form = |page: &str, value: &str| {
            let (csrf, original) = (input_value(page, "csrf"), url_encode(&input_value(page, &was)));
            format!("csrf={csrf}&{was}={original}&{setting}={}", url_encode(value))
        };
        let opened = web.get(path).await.text;
        assert_eq!(web.post(path, &form(&opened, first)).await.status, 303, "{case}");

        let audit = world.db.rows("SELECT COUNT(*) FROM taudit").await.unwrap();
        let refused = web.post(path, &form(&opened, second)).await;
        assert_eq!((refused.status, input_value(&refused.text, setting).as_str()), (409, second), "{case}");
        assert_contains(&refused.text, &["changed in the meantime"]);
        assert_eq!(input_value(&web.get(path).await.text, setting), first, "{case}");
        assert_eq!(world.db.rows("SELECT COUNT(*) FROM taudit").await.unwrap(), audit, "{case}");

        // The user has now seen the other value.
        assert_eq!(web.post(path, &form(&refused.text, second)).await.status, 303, "{case}");
        assert_eq!(input_value(&web.get(path).await.text, setting), second, "{case}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_form_saves_only_what_was_edited() {
    let world = World::start().await;
    ok(&world, "PATCH", "settings", json!({ "timezone": "Asia/Kolkata" })).await;
    let mut web = WebClient::signed_in(&world).await;
    ok(&world, "POST", "news", json!({ "title": "One", "expires": "2090-01-01T00:00:42Z" })).await;
    let path = "/settings/news/1/edit";
    let page = web.get(path).await.text;
    let fields = ["csrf", "title", "was.title", "expires", "was.expires", "was.text"];
    let unedited = fields.map(|name| format!("{name}={}", url_encode(&input_value(&page, name)))).join("&");
    let stored = async || ok(&world, "GET", "news", Value::Null).await[0].clone();
    let expires_at = stored().await["expires_at"].clone();

    ok(&world, "PATCH", "news/1", json!({ "title": "Renamed", "text": null })).await;
    assert_eq!(web.post(path, &format!("{unedited}&text=Edited")).await.status, 303);
    let item = stored().await;
    assert_eq!(
        [&item["title"], &item["text"], &item["expires_at"]],
        [&json!("Renamed"), &json!("Edited"), &expires_at]
    );

    let invalid = web.post(path, &format!("{unedited}&text={}", "a".repeat(1001))).await;
    assert_eq!(invalid.status, 409, "a validation error must not hide the conflict");

    let without_originals = format!("csrf={}&title=Posted&expires=", input_value(&page, "csrf"));
    assert_eq!(web.post(path, &without_originals).await.status, 303);
    let item = stored().await;
    assert_eq!([&item["title"], &item["expires_at"]], [&json!("Posted"), &Value::Null]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_objects_name_does_not_select_the_field_of_an_error() {
    let world = World::start().await;
    let mut web = WebClient::signed_in(&world).await;
    let added =
        ok(&world, "POST", "checks", json!({ "check": "ping 127.0.0.1", "name": "a: unit: b" })).await;
    let path = format!("/modules/{}/settings", added["id"]);
    let page = web.get(&path).await.text;
    let form = format!(
        "csrf={}&was.interval={}&interval=soon",
        input_value(&page, "csrf"),
        input_value(&page, "was.interval")
    );
    let refused = web.post(&path, &form).await.text;
    assert!(refused.contains(r#"id="e-interval""#) && !refused.contains(r#"id="e-unit""#), "{refused}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_conflict_does_not_reveal_a_stored_secret() {
    let world = World::start().await;
    let mut web = WebClient::signed_in(&world).await;
    let remote = json!({ "name": "one", "address": "127.0.0.1" });
    let target = json!({ "name": "one", "protocol": "tentacle", "address": "127.0.0.1" });
    for (method, api, mut body, path, setting) in [
        ("PATCH", "settings", json!({}), "/settings/general", "agents_password"),
        ("POST", "sync/remotes", remote, "/sync/one/edit", "password"),
        ("POST", "export/targets", target, "/export/one/edit", "secret"),
    ] {
        body[setting] = "hush-stored".into();
        ok(&world, method, api, body).await;
        let csrf = input_value(&web.get(path).await.text, "csrf");
        // The form was opened before the secret was set, or contains a correct guess.
        for original in ["", "hush-stored"] {
            let refused =
                web.post(path, &format!("csrf={csrf}&was.{setting}={original}&{setting}=another")).await;
            assert_eq!(refused.status, 409, "{path}: {}", refused.text);
            assert!(!refused.text.contains("hush-stored"), "{path}: {}", refused.text);
        }
    }
}
