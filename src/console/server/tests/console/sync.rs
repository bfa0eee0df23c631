//! Tests of sync remotes: the API, the forms, configuration files, and the problems of the agents behind a remote.

use crate::alerts::sign_in_viewer;
use crate::downtimes::{call, input_value, ok};
use crate::support::fixtures;
use crate::support::node::World;
use crate::support::web::WebClient;
use elpis_store::{SyncStatus, SyncUpdate, Writer};
use serde_json::{Value, json};

async fn record(world: &World, update: SyncUpdate) {
    let (store, writer) = (world.db.store().await.unwrap(), Writer::for_job("sync", 1));
    store.acquire_job(&writer, "", "n1").await.unwrap();
    store.save_sync_updates(&writer, &[update]).await.unwrap();
}

/// Adds the remote "plant", which has failed and has agent 1 behind it, and "office", which works.
pub(crate) async fn add_remotes(world: &World) {
    ok(
        world,
        "POST",
        "sync/remotes",
        json!({ "name": "plant", "address": "127.0.0.1:1", "password": "hush" }),
    )
    .await;
    ok(
        world,
        "POST",
        "sync/remotes",
        json!({ "name": "office", "sync_address": "127.0.0.1", "sync_port": 2 }),
    )
    .await;
    let (now, agents) =
        (world.now(), world.db.rows("SELECT name FROM tagent WHERE id_agent=1").await.unwrap());
    let status = SyncStatus {
        updated_at: now + 600,
        node: "n1".into(),
        last_contact: now - 90,
        last_fetch: now - 90,
        ..SyncStatus::default()
    };
    let last_error = elpis_tentacle::sync::SyncError::ListingDisabled.to_string();
    let failed = SyncStatus { failures: 3, waiting: 12, last_error, last_error_at: now, ..status.clone() };
    record(
        world,
        SyncUpdate { remote: 1, cluster: "another".into(), status: failed, is_failing: true, agents },
    )
    .await;
    let status = SyncStatus { version: "Elpis 0.3.0".into(), ..status };
    record(world, SyncUpdate { remote: 2, status, ..SyncUpdate::default() }).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failing_remote_shows_its_remedy_and_suppresses_its_agents() {
    let world = World::start().await;
    fixtures::fill(&world, 2).await;
    world.db.execute("UPDATE tmodule_state SET status=IF(id_agent_module=21, 1, 3), last_status_change=1 WHERE id_agent_module IN (20, 21, 40)").await.unwrap();
    add_remotes(&world).await;
    let remotes = ok(&world, "GET", "sync/remotes", Value::Null).await;
    assert_eq!(
        json!([remotes[0]["state"], remotes[1]["state"], remotes[1]["waiting"]]),
        json!(["reachable", "failed", 12])
    );
    assert!(!remotes.to_string().contains("hush"), "{remotes}");
    let page = sign_in_viewer(&world).await.get("/sync").await.text;
    assert!(page.contains("start the remote with -I") && !page.contains("Add remote"), "{page}");

    let suppressed = async || {
        ok(&world, "GET", "problems", Value::Null)
            .await
            .to_string()
            .matches("the sync remote plant is failing")
            .count()
    };
    assert_eq!(suppressed().await, 1);
    world.db.execute("UPDATE tsync_agent SET utimestamp=utimestamp-86400").await.unwrap();
    assert_eq!(suppressed().await, 0, "the agent has reported directly since");

    world.db.execute("UPDATE tsync_state SET status=JSON_SET(status, '$.updated_at', 1)").await.unwrap();
    assert_eq!(ok(&world, "GET", "sync/remotes", Value::Null).await[0]["state"], "unknown");
    assert!(ok(&world, "POST", "restore/resume", json!({})).await.to_string().contains("sync server"));
    assert_eq!(world.db.rows("SELECT DISTINCT cluster FROM tsync_state").await.unwrap(), [""]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rejects_duplicates_and_unusable_keys_and_exports_no_secret() {
    let world = World::start().await;
    add_remotes(&world).await;
    let pair = rcgen::generate_simple_self_signed(["cluster".to_owned()]).unwrap();
    let (cert, key) = (pair.cert.pem(), pair.signing_key.serialize_pem());
    let other_key = rcgen::KeyPair::generate().unwrap().serialize_pem();
    for (body, expected) in [
        (json!({ "name": "PLANT", "address": "a" }), "already exists"),
        (json!({ "name": "b", "address": "127.0.0.1:1" }), "already polled as plant"),
        (json!({ "name": "b" }), "address: enter"),
        (json!({ "name": "b", "address": "a", "ca": "/home/cacert.pem" }), "ca: this is not a certificate"),
        (json!({ "name": "b", "address": "a", "cert": cert }), "key: a client certificate needs"),
        (
            json!({ "name": "b", "address": "a", "cert": cert, "key": pair.signing_key.public_key_pem() }),
            "contains a public key",
        ),
        (json!({ "name": "b", "address": "a", "cert": cert, "key": other_key }), "is not the private key"),
    ] {
        let (status, response) = call(&world, "POST", "sync/remotes", body).await;
        assert!(status >= 400 && response.to_string().contains(expected), "{response}");
    }
    ok(
        &world,
        "PATCH",
        "sync/remotes/plant",
        json!({ "ca": cert, "cert": format!("{cert}{key}"), "key": key }),
    )
    .await;
    ok(&world, "PATCH", "sync/remotes/office", json!({ "address": "127.0.0.1:3" })).await;
    assert_eq!(ok(&world, "GET", "sync/remotes", Value::Null).await[0]["address"], "127.0.0.1:3");
    let export = ok(&world, "GET", "config", Value::Null).await;
    let visible = format!("{export}{}", ok(&world, "GET", "audit/3", Value::Null).await);
    assert!(
        !visible.contains("PRIVATE KEY")
            && !visible.contains("hush")
            && visible.contains("ELPIS_SYNC_PLANT_KEY"),
        "{visible}"
    );
    assert_eq!(ok(&world, "POST", "config", export).await["objects"], json!([]));
    assert_eq!(
        call(&world, "PATCH", "settings", json!({ "agents_ca": cert.replace('M', "!") })).await.0,
        400
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn adds_tests_and_deletes_a_remote_with_forms() {
    let world = World::start().await;
    let mut web = WebClient::signed_in(&world).await;
    let csrf = format!("csrf={}", input_value(&web.get("/sync/new").await.text, "csrf"));
    let form = |address: &str| {
        format!("{csrf}&name=site+1&was.address=&address={address}&was.password=&password=hush")
    };
    let rejected = web.post("/sync/new", &form("a+b")).await;
    assert!(
        rejected.text.contains("id=\"e-address\"")
            && rejected.text.contains("site 1")
            && !rejected.text.contains("hush")
    );
    assert_eq!(web.post("/sync/new", &form("127.0.0.1:1")).await.status, 303);
    assert!(web.get("/sync").await.text.contains("it has not been polled yet"));
    assert!(!web.get("/sync/site%201/edit").await.text.contains("hush"));
    let tested = web.post("/sync/site%201/test", &csrf).await.text;
    assert!(tested.contains("The test failed") && tested.contains("Connection refused"), "{tested}");
    assert_eq!(web.post("/sync/site%201/delete", &csrf).await.status, 303);
    assert_eq!(ok(&world, "GET", "sync/remotes", Value::Null).await, json!([]));
}
