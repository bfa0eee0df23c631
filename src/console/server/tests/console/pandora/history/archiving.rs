//! Imports into a cluster that has a history database of its own.

use super::{DAY, NUMBERS, add_samples, counts, of_load, start};
use crate::pandora::support::api;
use elpis_store::Writer;
use elpis_store::testdb::TestDb;
use serde_json::json;
use std::time::Duration;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn imported_history_is_archived_behind_earlier_passes_and_not_imported_again() {
    let (world, source, now) = start().await;
    let archive = TestDb::empty().await.unwrap();
    let url = archive.endpoint().url.replace("mysql://", "mysql://root@");
    let settings = json!({ "url": url, "days": 9, "keep": 1000, "event_days": 9, "event_keep": 100 });
    api(&world, "PATCH", "/history?same_host=yes", settings).await;
    let (store, job) = (world.db.store().await.unwrap(), Writer::for_job("history", 1));
    store.acquire_job(&job, "Moves", "n2").await.unwrap();
    let pass = async |day: i64| {
        store.archive_history(&job, now + day * DAY, Duration::from_secs(30)).await.unwrap().unwrap();
    };
    pass(-4).await;

    add_samples(&source, 1, now, &[(1100 * DAY, 1), (900 * DAY, 2), (60, 3)]).await;
    let event = |days: i64| json!({ "event_type": "system", "estado": 1, "utimestamp": now - days * DAY });
    source.insert("tevento", json!([200, 50].map(event))).await;
    let import = async || {
        let report = source.import(&world).await;
        [NUMBERS, "event"].map(|kind| counts(&report, kind))
    };
    assert_eq!(import().await, [[2, 0, 1], [1, 0, 1]]);
    pass(-2).await;
    pass(0).await;
    assert_eq!(import().await, [[0, 2, 1], [0, 1, 1]]);
    assert_eq!(of_load(&world, now, "tsample", "data").await, ["60|3"]);
    assert_eq!(archive.rows("SELECT data FROM tsample").await.unwrap(), ["2"]);
    assert_eq!(archive.rows("SELECT source FROM tevent").await.unwrap(), ["pandora:2"]);
}
