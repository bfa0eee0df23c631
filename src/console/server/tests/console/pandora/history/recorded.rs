//! The history of real databases.

use super::{NUMBERS, checksums, counts};
use crate::pandora::support::{Pandora, Report, expected};
use crate::support::node::World;
use elpis_monitor::Status;
use serde_json::json;

/// Imports a dump twice, and checks that the report and Elpis's tables account for every row.
async fn import(version: &str) -> (World, Report) {
    let world = World::start().await;
    let day_after = expected()["history"][1].as_i64().unwrap() + super::DAY;
    *world.clock_shift_ms.lock().unwrap() = (day_after - world.now()) * 1000;
    let (source, options) = (Pandora::dump(&world, version).await, json!({ "history_days": 36_500 }));
    let report = source.import_with(&world, options.clone()).await;
    for (kind, theirs, module, ours) in [
        (NUMBERS, "tagente_datos", "id_agente_modulo", "tsample"),
        ("text sample", "tagente_datos_string", "id_agente_modulo", "tagent_data_string"),
        ("event", "tevento", "id_agentmodule", "tevent WHERE source LIKE 'pandora:%'"),
    ] {
        let [new, earlier, skipped] = counts(&report, kind);
        let sql = format!(
            "SELECT COUNT(*)-{skipped}, (SELECT COUNT(*) FROM {ours}), {earlier} FROM pandora.{theirs}"
        );
        assert_eq!(world.db.rows(&sql).await.unwrap(), [format!("{new}|{new}|0")], "{kind}");
        let sql = format!(
            "SELECT COUNT(*)<={new} FROM pandora.{theirs} JOIN timport_object o ON o.kind='module' AND o.source_id={module}"
        );
        assert_eq!(world.db.rows(&sql).await.unwrap(), ["1"], "an imported module lacks a {kind}");
    }
    let before = checksums(&world).await;
    source.import_with(&world, options).await;
    assert_eq!(checksums(&world).await, before);
    (world, report)
}

#[tokio::test]
#[ignore = "needs the recorded cases: make test-pandora"]
async fn the_history_of_776_has_the_expected_counts_and_facts() {
    let ((world, report), expected) = (import("776").await, expected());
    let one = async |sql: String| world.db.rows(&sql).await.unwrap().remove(0);
    let of_skipped = one("SELECT COUNT(*) FROM pandora.tagente_datos JOIN pandora.tagente_modulo USING (id_agente_modulo) \
        WHERE delete_pending=0 AND id_agente_modulo NOT IN (SELECT source_id FROM timport_object WHERE kind='module')"
        .to_owned());
    let numbers = counts(&report, NUMBERS)[0] + of_skipped.await.parse::<u64>().unwrap();
    assert_eq!(expected["counts"]["numeric_samples"], numbers);
    assert_eq!(expected["counts"]["text_samples"], counts(&report, "text sample")[0]);
    assert_eq!(expected["counts"]["events"], counts(&report, "event").iter().sum::<u64>());
    let unlinked = report.of_kind("event").find(|row| row["outcome"] == "different").unwrap();
    let without_deleted_modules = format!(
        "SELECT {}-COUNT(*) FROM pandora.tevento JOIN pandora.tagente USING (id_agente) \
         JOIN pandora.tagente_modulo ON id_agente_modulo=id_agentmodule WHERE delete_pending=1",
        unlinked["count"]
    );
    assert_eq!(
        one(without_deleted_modules).await,
        expected["counts"]["events_of_deleted_agents"].to_string()
    );
    for fact in expected["facts"].as_array().unwrap() {
        let expect = &fact["expect"];
        if fact["kind"] == "event_note" {
            let sql = format!(
                "SELECT CONCAT_WS(' ', JSON_QUOTE(a.name), JSON_QUOTE(e.event_type), e.utimestamp), \
                 ELT(e.status+1, 'new', 'validated', 'in_process') FROM tevent_note n JOIN tevent e USING (id_event) \
                 JOIN tagent a USING (id_agent) WHERE n.note={}",
                fact["name"]
            );
            let state = expect["state"].as_str().unwrap();
            assert_eq!(
                one(sql).await,
                format!("{} {} {}|{state}", expect["agent"], expect["type"], expect["time"])
            );
        }
        let module = format!(
            "WHERE id_agent_module=(SELECT id_agent_module FROM tagent_module m JOIN tagent a USING (id_agent) \
             WHERE a.name={} AND m.name={})",
            fact["agent"], fact["module"]
        );
        if let Some(count) = expect.get("samples") {
            let sql = format!(
                "SELECT COUNT(*)+(SELECT COUNT(*) FROM tagent_data_string {module}) FROM tsample {module}"
            );
            assert_eq!(one(sql).await, count.to_string(), "{fact}");
        }
        for (key, order) in [("first_sample", "ASC"), ("last_sample", "DESC")] {
            if let Some(sample) = expect.get(key) {
                let sql = format!("SELECT utimestamp, data FROM tsample {module} ORDER BY 1 {order}");
                assert_eq!(
                    one(sql).await,
                    format!("{}|{}", sample[0], sample[1].as_f64().unwrap()),
                    "{fact}"
                );
            }
        }
        if let Some(value) = expect.get("last_value") {
            assert_eq!(*value, one(format!("SELECT data FROM tagent_status {module}")).await, "{fact}");
        }
        if let Some(status) = expect.get("status") {
            let number = one(format!("SELECT status FROM tagent_status {module}")).await.parse().unwrap();
            assert_eq!(*status, json!(Status::from_number(number)), "{fact}");
        }
    }
}

#[tokio::test]
#[ignore = "needs the recorded cases: make test-pandora"]
async fn the_history_of_6_0_is_complete_with_its_notes() {
    let (world, _) = import("6.0").await;
    let theirs =
        "SELECT JSON_VALUE(user_comment, '$[0].comment') FROM pandora.tevento WHERE user_comment<>''";
    let notes = world.db.rows("SELECT note FROM tevent_note").await.unwrap();
    assert!(!notes.is_empty());
    assert_eq!(notes, world.db.rows(theirs).await.unwrap());
}
