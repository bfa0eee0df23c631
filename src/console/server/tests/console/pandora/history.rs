//! Imported samples, states and status history.

mod archiving;
mod connections;
mod events;
mod recorded;

use super::support::{PASSWORD, Pandora, Report, api, wait_for_report};
use crate::support::node::World;
use serde_json::json;

const DAY: i64 = 86_400;
const NUMBERS: &str = "numeric sample";

/// Creates a source with the numeric module 1, which is critical from 90, and the text module 2. Also returns the time.
async fn start() -> (World, Pandora, i64) {
    let world = World::start().await;
    let source = Pandora::new(&world).await;
    source.insert("tgrupo", json!([{ "id_grupo": 20, "nombre": "Plant" }])).await;
    source.insert("tagente", json!([{ "id_agente": 1, "nombre": "press", "id_grupo": 20 }])).await;
    let modules = json!([
        { "id_agente_modulo": 1, "id_agente": 1, "nombre": "load", "min_critical": 90 },
        { "id_agente_modulo": 2, "id_agente": 1, "nombre": "log", "id_tipo_modulo": 3 },
    ]);
    source.insert("tagente_modulo", modules).await;
    let now = world.now();
    (world, source, now)
}

/// Adds numeric samples by their age and value.
async fn add_samples(source: &Pandora, module: u32, now: i64, samples: &[(i64, i32)]) {
    let row = |(age, value): &(i64, i32)| json!({ "id_agente_modulo": module, "utimestamp": now - age, "datos": value });
    source.insert("tagente_datos", samples.iter().map(row).collect()).await;
}

async fn set_state(source: &Pandora, at: i64, value: i32, status: u8) {
    let columns = "id_agente_estado, id_agente_modulo, datos, estado, utimestamp";
    let sql = format!("REPLACE INTO tagente_estado ({columns}) VALUES (1, 1, {value}, {status}, {at})");
    source.db.execute(&sql).await.unwrap();
}

/// Returns the age and a column of the rows that a table has for `load`.
async fn of_load(world: &World, now: i64, table: &str, column: &str) -> Vec<String> {
    let sql = format!(
        "SELECT {now}-utimestamp, {column} FROM {table} JOIN tagent_module USING (id_agent_module) WHERE name='load' \
         ORDER BY 1 DESC, 2"
    );
    world.db.rows(&sql).await.unwrap()
}

/// Returns how many are new, were imported before, and are skipped.
fn counts(report: &Report, kind: &str) -> [u64; 3] {
    let mut counts = [0; 3];
    for row in report.of_kind(kind) {
        let index = if row["outcome"] == "skipped" { 2 } else { usize::from(row["is_new"] == false) };
        counts[index] += row["count"].as_u64().unwrap();
    }
    counts
}

async fn checksums(world: &World) -> Vec<String> {
    let sql = "CHECKSUM TABLE tsample_block, tagent_data_string, tstatus_change, tmodule_state, tagent_count, tevent, \
        tevent_note, timport_module, timport_event";
    world.db.rows(sql).await.unwrap()
}

/// Runs an import that must fail, and returns its error.
async fn failure(world: &World, source: &Pandora) -> String {
    api(world, "POST", "/import/pandora", json!({ "from": source.url, "password": PASSWORD })).await;
    let status = wait_for_report(world).await.status;
    assert_eq!(status["state"], "failed", "{status}");
    status["error"].to_string()
}

#[tokio::test]
async fn samples_states_and_statuses_are_imported_once_and_continued() {
    let (world, source, now) = start().await;
    add_samples(&source, 1, now, &[(9000, 1), (9000, 2), (5000, 95), (-DAY, 3)]).await;
    add_samples(&source, 2, now, &[(9000, 1)]).await;
    add_samples(&source, 3, now, &[(9000, 1)]).await;
    source
        .insert("tagente_datos", json!([{ "id_agente_modulo": 1, "utimestamp": now - 6000, "datos": null }]))
        .await;
    let text = json!([{ "id_agente_modulo": 2, "utimestamp": now - 9000, "datos": "a&amp;b 🔥" }]);
    source.insert("tagente_datos_string", text).await;
    let event = |(age, kind): (i64, &str)| json!({ "id_agente": 1, "id_agentmodule": 1, "event_type": kind, "utimestamp": now - age });
    source.insert("tevento", json!([(8000, "going_unknown"), (7000, "going_down_normal")].map(event))).await;
    set_state(&source, now - 4000, 95, 1).await;

    assert_eq!(counts(&source.import(&world).await, NUMBERS), [3, 0, 4]);
    assert_eq!(of_load(&world, now, "tsample", "data").await, ["9000|1", "9000|2", "5000|95"]);
    assert_eq!(world.db.rows("SELECT data FROM tagent_data_string").await.unwrap(), ["a&amp;b 🔥"]);
    assert_eq!(of_load(&world, now, "tagent_status", "data, status").await, ["4000|95.00000|1"]);
    let statuses = of_load(&world, now, "tstatus_change", "status").await;
    assert_eq!(statuses, ["9000|0", "8000|3", "7000|0", "5000|1", "4000|1"]);
    let before = checksums(&world).await;
    assert_eq!(counts(&source.import(&world).await, NUMBERS)[0], 0);
    assert_eq!(checksums(&world).await, before);

    // An agent delivers its buffer, and a module appears whose samples had no owner.
    add_samples(&source, 1, now, &[(3000, 5)]).await;
    set_state(&source, now - 3000, 5, 0).await;
    source
        .insert("tagente_modulo", json!([{ "id_agente_modulo": 3, "id_agente": 1, "nombre": "late" }]))
        .await;
    assert_eq!(counts(&source.dry_run(&world).await, NUMBERS)[0], 2);
    assert_eq!(checksums(&world).await, before);
    assert_eq!(counts(&source.import(&world).await, NUMBERS)[0], 2);
    assert_eq!(of_load(&world, now, "tstatus_change", "status").await[3..], ["5000|1", "3000|0"]);
    let counters = "SELECT normal_count, critical_count, notinit_count FROM tagent_count";
    assert_eq!(world.db.rows(counters).await.unwrap(), ["1|0|2"]);
}

#[tokio::test]
async fn an_unknown_state_remembers_the_status_of_its_last_value() {
    let (world, source, now) = start().await;
    set_state(&source, now - 4000, 95, 3).await;
    source.import(&world).await;
    assert_eq!(of_load(&world, now, "tmodule_state", "status, known_status").await, ["4000|3|1"]);
}

#[tokio::test]
async fn what_retention_would_delete_is_announced_and_fetched_after_it_is_raised() {
    let (world, source, now) = start().await;
    add_samples(&source, 1, now, &[(500 * DAY, 95), (60, 1)]).await;
    let text = json!([{ "id_agente_modulo": 2, "utimestamp": now - 9 * DAY, "datos": "old" }]);
    source.insert("tagente_datos_string", text).await;
    let event = |age: i64| json!({ "event_type": "system", "utimestamp": now - age });
    source.insert("tevento", json!([9 * DAY, 60, 9 * DAY].map(event))).await;
    let all = |report: &Report| [NUMBERS, "text sample", "event"].map(|kind| counts(report, kind));
    let longer = source.import_with(&world, json!({ "dry_run": true, "history_days": 600 })).await;
    assert_eq!(longer.status["warnings"].to_string().matches("Housekeeping deletes").count(), 3);
    let none = source.import_with(&world, json!({ "dry_run": true, "history_days": 0 })).await;
    assert_eq!(all(&none), [[0, 0, 2], [0, 0, 1], [0, 0, 3]]);
    for report in [source.dry_run(&world).await, source.import(&world).await] {
        assert_eq!(all(&report), [[1, 0, 1], [0, 0, 1], [1, 0, 2]]);
        assert_eq!(report.status["warnings"].to_string().matches("retention would delete").count(), 3);
    }
    let raise = "REPLACE INTO tconfig (token, value) VALUES ('days_purge', 0), ('string_purge', 30), ('event_purge', 30)";
    world.db.execute(raise).await.unwrap();
    assert_eq!(all(&source.import(&world).await), [[1, 1, 0], [1, 0, 0], [2, 1, 0]]);
    assert_eq!(of_load(&world, now, "tsample", "data").await, ["43200000|95", "60|1"]);
    assert_eq!(of_load(&world, now, "tstatus_change", "status").await, ["43200000|1", "43113000|3", "60|0"]);
}

#[tokio::test]
async fn imports_end_where_a_modules_own_data_begins() {
    let (world, source, now) = start().await;
    add_samples(&source, 1, now, &[(900, 1)]).await;
    set_state(&source, now - 900, 1, 0).await;
    source.import(&world).await;
    let own = format!(
        "INSERT INTO tsample_row (id_agent_module, utimestamp, n, data) SELECT id_agent_module, {now}-500, 0, 7 \
         FROM tagent_module WHERE name='load'; UPDATE tmodule_state SET data='7', last_error='', utimestamp={now}-50, \
         sample_utimestamp={now}-50, last_execution_try={now}-50 WHERE utimestamp>0"
    );
    world.db.execute(&own).await.unwrap();
    add_samples(&source, 1, now, &[(700, 95), (498, 8), (10, 99)]).await;
    set_state(&source, now - 10, 99, 1).await;
    let event = json!([{ "id_agente": 1, "id_agentmodule": 1, "event_type": "going_up_critical", "utimestamp": now - 10 }]);
    source.insert("tevento", event).await;
    for expected in [[1, 1, 2], [0, 2, 2]] {
        let report = source.import(&world).await;
        assert_eq!([NUMBERS, "event"].map(|kind| counts(&report, kind)), [expected, [0, 0, 1]]);
        assert_eq!(of_load(&world, now, "tsample", "data").await, ["900|1", "700|95", "500|7"]);
        assert_eq!(of_load(&world, now, "tstatus_change", "status").await, ["900|0", "700|1", "500|0"]);
        assert_eq!(of_load(&world, now, "tagent_status", "data").await, ["50|7"]);
    }
}

#[tokio::test]
async fn the_history_database_is_read_or_its_absence_reported() {
    let (world, source, now) = start().await;
    let port = source.port.to_string();
    let settings = [("enabled", "1"), ("host", "localhost"), ("port", port.as_str()), ("name", "archive")];
    let rows = settings.map(|(name, value)| json!({ "token": format!("history_db_{name}"), "value": value }));
    source.insert("tconfig", json!(rows)).await;
    add_samples(&source, 1, now, &[(200, 3), (100, 4)]).await;
    assert!(
        source.dry_run(&world).await.status["warnings"]
            .to_string()
            .contains("history database cannot be read")
    );
    assert!(failure(&world, &source).await.contains("--history-from"));

    add_samples(&Pandora::named(&world, "archive").await, 1, now, &[(300, 2), (200, 3)]).await;
    assert_eq!(counts(&source.import(&world).await, NUMBERS), [3, 0, 1]);
    let without = source.import_with(&world, json!({ "history_from": "none" })).await;
    assert_eq!(counts(&without, "history database"), [0, 0, 1]);
    let other = Pandora::named(&world, "other").await;
    add_samples(&other, 1, now, &[(400, 1)]).await;
    source.import_with(&world, json!({ "history_from": other.url, "history_password": PASSWORD })).await;
    assert_eq!(of_load(&world, now, "tsample", "data").await, ["400|1", "300|2", "200|3", "100|4"]);
}

#[tokio::test]
async fn a_long_series_is_copied_in_batches_and_resumed() {
    let (world, source, now) = start().await;
    // The oldest sample makes the others denser than estimated.
    add_samples(&source, 1, now, &[(300 * DAY, 1)]).await;
    let fill = format!(
        "INSERT INTO tagente_datos WITH RECURSIVE n AS (SELECT 0 AS i UNION ALL SELECT i+1 FROM n WHERE i<199) \
         SELECT 1, 1, {now}-10*(a.i*200+b.i) FROM n a, n b"
    );
    source.db.execute(&fill).await.unwrap();
    let stored = async || {
        let sql = "SELECT COALESCE(SUM(sample_count), 0) FROM tsample_block";
        world.db.rows(sql).await.unwrap()[0].parse::<u64>().unwrap()
    };
    // Reading a value of the last hour fails with an overflow.
    let damage = format!(
        "RENAME TABLE tagente_datos TO intact; CREATE VIEW tagente_datos AS SELECT id_agente_modulo, utimestamp, \
         EXP(1000*(utimestamp>{now}-3600)) AS datos FROM intact"
    );
    source.db.execute(&damage).await.unwrap();
    assert!(failure(&world, &source).await.contains("tagente_datos"));
    let partial = stored().await;
    assert!((2..40_001).contains(&partial), "{partial}");
    source.db.execute("DROP VIEW tagente_datos; RENAME TABLE intact TO tagente_datos").await.unwrap();
    assert_eq!(counts(&source.import(&world).await, NUMBERS), [40_001 - partial, partial, 0]);
    assert_eq!(stored().await, 40_001);
}

#[tokio::test]
async fn nothing_is_copied_to_a_disk_that_is_almost_full() {
    let (world, source, now) = start().await;
    world.status.lock().unwrap()["nodes"][0]["disk"] = json!({ "room": "critical" });
    add_samples(&source, 1, now, &[(60, 1)]).await;
    // The console's copy of the status expires after 300 ms.
    tokio::time::sleep(std::time::Duration::from_millis(300)).await;
    assert!(failure(&world, &source).await.contains("almost full"));
    assert!(of_load(&world, now, "tsample", "data").await.is_empty());
}
