//! Tests for retention settings and manual purges, via the API and the Retention page.

use crate::support::node::{World, socket_request};
use crate::support::web::WebClient;
use elpis_store::Writer;
use serde_json::{Value, json};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn counts_and_then_purges_old_data_of_an_agent() {
    let world = World::start().await;
    let now = world.now();
    for sql in [
        "INSERT INTO tagent (id_agent, name, alias, shard) VALUES (901, 'old <b>', 'old', 0)".to_owned(),
        "INSERT INTO tagent_module (id_agent_module, id_agent, position, name) VALUES (901, 901, 0, 'n')"
            .to_owned(),
        format!("INSERT INTO tsample_row SELECT 901, {now} - seq * 86400 - 3600, 0, seq FROM seq_1_to_40"),
    ] {
        world.db.execute(&sql).await.unwrap();
    }
    let store = world.db.store().await.unwrap();
    let job = Writer::for_job("purge", 1);
    store.acquire_job(&job, "Deletes", "n1").await.unwrap();
    let socket = world.api_socket();
    let call = async |method: &str, path: &str, body: Value| {
        let (status, text) = socket_request(&socket, method, path, &body.to_string()).await;
        (status, serde_json::from_str::<Value>(&text).unwrap())
    };
    let path = "/api/v1/database/purge";
    let request = json!({ "agent": "old <b>", "older_than": 10, "dry_run": true });
    let (status, response) = call("POST", path, request).await;
    assert_eq!(
        (status, &response["numbers"], &response["begins"]),
        (200, &json!(31), &json!(false)),
        "{response}"
    );
    for (request, status, part) in [
        (json!({ "older_than": 10 }), 400, "specify an agent, a group or a module type"),
        (json!({ "agent": "nobody", "older_than": 10 }), 404, "agent nobody not found"),
        (json!({ "group": "nobody", "older_than": 10 }), 404, "group nobody not found"),
        (json!({ "type": "nothing", "older_than": 10 }), 400, "unknown module type nothing"),
        (json!({ "agent": "old <b>" }), 400, "invalid age of 0 days"),
    ] {
        let (actual_status, response) = call("POST", path, request).await;
        assert!(
            actual_status == status && response["error"].as_str().unwrap().contains(part),
            "{actual_status} {response}"
        );
    }
    assert_eq!(store.job(&job).await.unwrap().requested_at, 0);

    // On the page, the user must first confirm by typing the row count.
    let mut web = WebClient::signed_in(&world).await;
    let page = web.get("/settings/keep").await.text;
    for part in ["Downsample numeric data", "Purge data", "ICMP round trip"] {
        assert!(page.contains(part), "{part}: {page}");
    }
    let session: Value = serde_json::from_str(&web.get("/api/v1/session").await.text).unwrap();
    let form =
        format!("csrf={}&agent=old+%3Cb%3E&group=&type=&older_than=10", session["csrf"].as_str().unwrap());
    let unselected = web.post("/settings/purge", &form.replace("old+%3Cb%3E", "")).await;
    let message = "Nothing was deleted. </strong>Select an agent";
    assert!(unselected.status == 400 && unselected.text.contains(message), "{}", unselected.text);
    let preview = web.post("/settings/purge", &form).await;
    assert!(preview.status == 200 && preview.text.contains("old &lt;b&gt;"), "{}", preview.text);
    assert!(
        preview.text.contains("31 numeric samples") && preview.text.contains("Type 31 to confirm"),
        "{}",
        preview.text
    );
    let mismatch = web.post("/settings/purge", &format!("{form}&rows=31&confirm=30")).await;
    assert!(mismatch.text.contains("nothing was deleted"), "{}", mismatch.text);
    assert_eq!(store.job(&job).await.unwrap().requested_at, 0);
    let done = web.post("/settings/purge", &format!("{form}&rows=31&confirm=31")).await;
    assert_eq!((done.status, done.header("location")), (303, "/cluster/jobs?done=purging"));
    assert!(store.job(&job).await.unwrap().requested_at > 0);
    store.purge(&job, now).await.unwrap();
    assert_eq!(world.db.rows("SELECT COUNT(*) FROM tagent_data").await.unwrap(), ["9"]);

    // Settings from earlier releases can still be changed individually.
    let (_, retention) = call("POST", "/api/v1/keep", json!({ "texts": 3 })).await;
    assert_eq!(
        (&retention["texts"], &retention["compact_after"], &retention["compact_step"]),
        (&json!(3), &json!(0), &json!(1))
    );
    let (_, retention) = call("POST", "/api/v1/keep", json!({ "compact_after": 20 })).await;
    assert_eq!((&retention["texts"], &retention["compact_after"]), (&json!(3), &json!(20)));
    let (status, response) = call("POST", "/api/v1/keep", json!({ "compact_step": 25, "texts": 4 })).await;
    assert!(
        status == 400 && response["error"].as_str().unwrap().contains("the maximum is 1 d"),
        "{response}"
    );
    let (status, _) = call("POST", "/api/v1/keep", json!({ "compact_step": 9, "texts": 99_999 })).await;
    assert_eq!((status, store.compaction().await.unwrap().step_h), (400, 1));
    assert_eq!(store.retention().await.unwrap().texts, 3, "a rejected request must not change any setting");
    // If the database rejects the downsampling settings, the retention periods are rolled back too.
    let trigger = "CREATE TRIGGER reject BEFORE UPDATE ON tconfig FOR EACH ROW IF NEW.token='days_compact' THEN SIGNAL SQLSTATE '45000'; END IF";
    world.db.execute(trigger).await.unwrap();
    let (status, _) = call("POST", "/api/v1/keep", json!({ "compact_after": 21, "texts": 5 })).await;
    assert_eq!((status >= 400, store.retention().await.unwrap().texts), (true, 3));
    let (status, response) = call("POST", "/api/v1/maintenance", json!({})).await;
    assert!(status == 409 || status == 404, "{response}");
}
