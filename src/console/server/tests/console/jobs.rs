//! Tests for cluster-wide jobs, storage usage and backups, via the API and pages.

use crate::support::console_process::wait_until;
use crate::support::fixtures;
use crate::support::node::{World, socket_request};
use crate::support::web::WebClient;
use elpis_store::Writer;
use serde_json::{Value, json};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lists_a_job_and_requests_a_run() {
    let world = World::start().await;
    let socket = world.api_socket();
    let call = async |method: &str, path: &str| {
        let (status, text) = socket_request(&socket, method, path, "{}").await;
        (status, serde_json::from_str::<Value>(&text).unwrap())
    };
    assert_eq!(call("GET", "/api/v1/jobs").await, (200, json!([])));
    let (status, response) = call("POST", "/api/v1/jobs/purge/run").await;
    assert!(
        status == 404 && response["error"].as_str().unwrap().contains("no worker has registered a job yet"),
        "{response}"
    );

    // A worker takes the job, and the run fails.
    let (store, job) = (world.db.store().await.unwrap(), Writer::for_job("purge", 1));
    store.acquire_job(&job, "Deletes <old> rows", "n2").await.unwrap();
    store.begin_job(&job, world.now() - 90).await.unwrap();
    store.end_job(&job, 1_500, &Err("no <room>".to_owned())).await.unwrap();
    store.schedule_job(&job, world.now() + 60).await.unwrap();
    let (_, jobs) = call("GET", "/api/v1/jobs").await;
    let row = &jobs[0];
    assert_eq!(
        (&row["name"], &row["node"], &row["state"]),
        (&json!("purge"), &json!("n2"), &json!("failed"))
    );
    assert_eq!(
        (&row["took_ms"], &row["result"], &row["asked"]),
        (&json!(1500), &json!("no <room>"), &json!(0))
    );
    let (status, response) = call("POST", "/api/v1/jobs/backup/run").await;
    assert_eq!(
        (status, &response["error"]),
        (404, &json!("there is no job backup; the available jobs are purge"))
    );
    assert_eq!(call("POST", "/api/v1/jobs/purge/run").await, (200, json!({ "run": "purge" })));
    assert!(store.job(&job).await.unwrap().requested_at > 0);
    let audit =
        world.db.rows("SELECT operation, refused, summary FROM taudit ORDER BY id_audit").await.unwrap();
    assert_eq!(audit.last().unwrap(), "job run|0|job purge triggered");

    // The run consumes the pending request, and the page submits a new one.
    store.begin_job(&job, world.now()).await.unwrap();
    store.end_job(&job, 20, &Err("no <room>".to_owned())).await.unwrap();
    let mut web = WebClient::signed_in(&world).await;
    let page = web.get("/cluster/jobs").await.text;
    for part in ["Deletes &lt;old&gt; rows", "no &lt;room&gt;", "failed", "/cluster/jobs/purge/run"] {
        assert!(page.contains(part), "{part}: {page}");
    }
    assert!(web.get("/cluster").await.text.contains("href=\"/cluster/jobs\""));
    assert_eq!(web.post("/cluster/jobs/purge/run", "csrf=0").await.status, 403);
    assert_eq!(store.job(&job).await.unwrap().requested_at, 0);
    let session: Value = serde_json::from_str(&web.get("/api/v1/session").await.text).unwrap();
    let form = format!("csrf={}", session["csrf"].as_str().unwrap());
    let done = web.post("/cluster/jobs/purge/run", &form).await;
    assert_eq!((done.status, done.header("location")), (303, "/cluster/jobs?done=job"));
    assert!(store.job(&job).await.unwrap().requested_at > 0);
    assert!(web.get("/cluster/jobs?done=job").await.text.contains("The job will start in a few seconds."));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reports_database_storage_usage() {
    let world = World::start().await;
    fixtures::fill(&world, 12).await;
    let mut web = WebClient::signed_in(&world).await;
    let page = web.get("/cluster/storage").await.text;
    for part in ["tsample_block", "Next deletion", ">Retention and purge</a>"] {
        assert!(page.contains(part), "{part}: {page}");
    }
    let response: Value = serde_json::from_str(&web.get("/api/v1/database").await.text).unwrap();
    assert!(response["tables"].as_array().unwrap().len() > 20 && response["schema"].is_i64(), "{response}");
    assert!(
        response["samples"]["due_a_day"].as_f64().unwrap() > 0.0 && response["disks"].is_array(),
        "{response}"
    );
    let response: Value =
        serde_json::from_str(&web.get("/api/v1/database?modules=1000&interval=1m").await.text).unwrap();
    assert_eq!(response["forecast"]["main"]["bytes"], 1000.0 * 1440.0 * 4.0 * 431.0);
    assert!(web.get("/cluster/storage?interval=30").await.text.contains("2880 samples per module and day"));
    assert_eq!(web.get("/api/v1/database?interval=0").await.status, 400);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lists_configures_tests_and_requests_backups() {
    let world = World::start().await;
    let mut web = WebClient::signed_in(&world).await;
    let session: Value = serde_json::from_str(&web.get("/api/v1/session").await.text).unwrap();
    let csrf = format!("csrf={}", session["csrf"].as_str().unwrap());
    let page = web.get("/cluster/backups").await.text;
    assert!(page.contains("Backups are not configured") && !page.contains("Back up now"), "{page}");
    assert!(web.get("/cluster/storage").await.text.contains("not configured"));
    for (mode, note) in
        [("endpoint", "does not back up an external database"), ("managed", "are not configured")]
    {
        {
            let mut map = world.map.lock().unwrap();
            map.revision += 1;
            map.database.as_mut().unwrap().mode = mode.into();
        }
        wait_until(note, async || web.get("/cluster/backups").await.text.contains(note)).await;
    }
    fixtures::fill(&world, 12).await;
    let page = web.get("/cluster/backups").await.text;
    for part in [
        "20251231-230000",
        "does not count",
        "no room on the disk",
        "Back up now",
        "restore 20251230-230000 --from s3://site/elpis",
    ] {
        assert!(page.contains(part), "{part}: {page}");
    }
    assert!(web.post("/cluster/backups/test", &csrf).await.text.contains("s3://site/elpis can be used"));
    let form = format!("{csrf}&backup_folder=/gone&was.backup_folder=s3://site/elpis");
    assert_eq!(web.post("/cluster/backups", &form).await.status, 303);
    assert!(web.post("/cluster/backups/test", &csrf).await.text.contains("its &lt;drive&gt; is gone"));
    let invalid = web
        .post("/cluster/backups", &form.replace("/gone", "gone").replace("s3://site/elpis", "/gone"))
        .await;
    assert!(
        invalid.status == 400 && invalid.text.contains("is not a valid backup destination"),
        "{} {}",
        invalid.status,
        invalid.text
    );
    assert_eq!(web.post("/cluster/backups/now", "csrf=0").await.status, 403);
    let done = web.post("/cluster/backups/now", &csrf).await;
    assert_eq!((done.status, done.header("location")), (303, "/cluster/backups?done=job"));
    assert_eq!(world.db.rows("SELECT asked > 0 FROM tjob WHERE name='backup'").await.unwrap(), ["1"]);
    assert!(!web.get("/settings/general").await.text.contains("backup_folder"));
}
