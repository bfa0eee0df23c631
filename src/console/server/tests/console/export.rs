//! Tests of export targets: the API, the forms and configuration files.

use crate::alerts::sign_in_viewer;
use crate::downtimes::{call, input_value, ok};
use crate::support::node::World;
use crate::support::web::WebClient;
use serde_json::{Value, json};

/// Adds the target "metrics", which is failing.
pub(crate) async fn add_target(world: &World) {
    let address = format!("http://127.0.0.1:{}", elpis_test_devices::free_port());
    ok(
        world,
        "POST",
        "export/targets",
        json!({ "name": "metrics", "protocol": "prometheus", "address": address, "secret": "hush" }),
    )
    .await;
    let (now, error) =
        (world.now(), "the target responded with HTTP 401 (<denied>); check the user, the password or token");
    let sql = format!(
        "UPDATE texport_state SET node='n1', updated_at={now}+600, sent=1200345, refused=2, queued=5400, queued_bytes=99000, \
         last_sent={now}-200, failing_since={now}-190, last_error='{error}', last_error_at={now}"
    );
    world.db.execute(&sql).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn manages_targets_without_revealing_or_redirecting_their_secrets() {
    let world = World::start().await;
    add_target(&world).await;
    ok(&world, "POST", "groups", json!({ "name": "Shop" })).await;
    for (method, path, body, expected) in [
        ("POST", "", json!({ "name": "b", "address": "http://h.invalid" }), "protocol: specify"),
        (
            "POST",
            "",
            json!({ "name": "METRICS", "protocol": "tentacle", "address": "h.invalid" }),
            "already exists",
        ),
        (
            "POST",
            "",
            json!({ "name": "b", "protocol": "influxdb2", "address": "http://h.invalid" }),
            "organization: enter",
        ),
        (
            "PATCH",
            "/metrics",
            json!({ "address": "http://h.invalid" }),
            "secret: enter the password or token again",
        ),
        ("PATCH", "/metrics", json!({ "groups": "Shop, Nowhere" }), "groups: "),
        ("PATCH", "/metrics", json!({ "database": "a" }), "does not apply"),
    ] {
        let (status, response) = call(&world, method, &format!("export/targets{path}"), body).await;
        assert!((400..500).contains(&status) && response.to_string().contains(expected), "{response}");
    }
    ok(&world, "PATCH", "export/targets/metrics", json!({ "groups": "shop", "max_age": "2 h" })).await;
    let target = ok(&world, "GET", "export/targets/metrics", Value::Null).await;
    assert_eq!(
        json!([target["state"], target["settings"]["groups"], target["settings"]["max_age"]]),
        json!(["failing", "Shop", "7200"])
    );
    assert!(target["lag_s"].as_u64() >= Some(190), "{target}");
    assert!(
        call(&world, "DELETE", "groups/Shop", Value::Null)
            .await
            .1
            .to_string()
            .contains("export target metrics")
    );
    let page = sign_in_viewer(&world).await.get("/export/metrics").await.text;
    assert!(page.contains("&lt;denied&gt;") && !page.contains("/export/metrics/edit"), "{page}");

    let mut file = ok(&world, "GET", "config", Value::Null).await;
    assert!(
        file.to_string().contains("ELPIS_EXPORT_METRICS_SECRET")
            && !format!("{file}{target}").contains("hush"),
        "{file}"
    );
    assert_eq!(world.db.rows("SELECT COUNT(*) FROM taudit WHERE detail LIKE '%hush%'").await.unwrap(), ["0"]);
    assert_eq!(ok(&world, "POST", "config", file.clone()).await["objects"], json!([]));
    file["export_targets"][0]["address"] = "http://h.invalid".into();
    assert_eq!(call(&world, "POST", "config", file.clone()).await.0, 400);
    file["export_targets"][0]["secret"] = "hush".into();
    ok(&world, "POST", "config", file).await;

    let mut web = WebClient::signed_in(&world).await;
    let csrf = format!("csrf={}", input_value(&web.get("/export/new?protocol=tentacle").await.text, "csrf"));
    let form = |address: &str| {
        format!("{csrf}&protocol=tentacle&name=site+1&was.address=&address={address}&was.secret=&secret=hush")
    };
    let rejected = web.post("/export/new", &form("a/b")).await.text;
    assert!(
        rejected.contains("id=\"e-address\"") && rejected.contains("site 1") && !rejected.contains("hush"),
        "{rejected}"
    );
    assert_eq!(
        web.post("/export/new", &form(&format!("127.0.0.1:{}", elpis_test_devices::free_port())))
            .await
            .status,
        303
    );
    assert!(!web.get("/export/site%201/edit").await.text.contains("hush"));
    let tested = web.post("/export/site%201/test", &csrf).await.text;
    assert!(tested.contains("The test failed") && tested.contains("Connection refused"), "{tested}");
    assert_eq!(web.post("/export/site%201/pause", &csrf).await.status, 303);
    assert_eq!(web.post("/export/metrics/delete", &csrf).await.status, 303);
    let targets = ok(&world, "GET", "export/targets", Value::Null).await;
    assert_eq!(
        json!([targets[0]["state"], targets[0]["protocol"], targets[1]]),
        json!(["paused", "tentacle", null])
    );
}
