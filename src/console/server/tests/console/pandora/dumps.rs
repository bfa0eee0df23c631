//! Whole imports of real databases. The `recorded` modules of the other subjects check the details.

use super::support::{Pandora, Report, config, expected};
use crate::support::node::World;
use serde_json::{Value, json};

/// The kinds of objects, with their tables and ID columns.
const OBJECTS: [(&str, &str, &str); 10] = [
    ("group", "tgrupo", "id_grupo"),
    ("tag", "ttag", "id_tag"),
    ("agent", "tagente", "id_agente"),
    ("module", "tagente_modulo", "id_agente_modulo"),
    ("alert", "talert_template_modules", "id"),
    ("trap rule", "talert_snmp", "id_as"),
    ("downtime", "tplanned_downtime", "id"),
    ("graph", "tgraph", "id_graph"),
    ("report", "treport", "id_report"),
    ("user", "tusuario", "id_user"),
];

/// Asserts that two reports say the same about each object, apart from whether it is new.
#[track_caller]
fn assert_same_objects(a: &Report, b: &Report) {
    let [a, b] = [a, b].map(|report| {
        let rows = report.rows.iter().filter(|row| row["source_id"] != "");
        rows.map(|row| json!([row["kind"], row["source_id"], row["outcome"], row["notes"]]).to_string())
            .collect::<Vec<_>>()
    });
    let only = |a: &[String], b: &[String]| {
        a.iter().filter(|row| !b.contains(row)).cloned().collect::<Vec<_>>().join("\n")
    };
    let (first, second) = (only(&a, &b), only(&b, &a));
    assert!(
        first.is_empty() && second.is_empty(),
        "only in the first:\n{first}\nonly in the second:\n{second}"
    );
}

async fn stored(world: &World) -> (Value, Vec<String>) {
    let counts = "SELECT COUNT(*) FROM tsample UNION ALL SELECT COUNT(*) FROM tagent_data_string UNION ALL \
        SELECT COUNT(*) FROM tevent WHERE id_agent<>0 UNION ALL SELECT COUNT(*) FROM tplanned_downtime";
    (config(world).await, world.db.rows(counts).await.unwrap())
}

async fn assert_complete_and_repeatable(version: &str) {
    let world = World::start().await;
    let recorded_at = expected()["history"][1].as_i64().unwrap();
    *world.clock_shift_ms.lock().unwrap() = (recorded_at + 3600 - world.now()) * 1000;
    let source = Pandora::dump(&world, version).await;
    let import =
        |dry_run: bool| source.import_with(&world, json!({ "dry_run": dry_run, "history_days": 3650 }));
    let empty = stored(&world).await;
    let preview = import(true).await;
    assert_eq!(stored(&world).await, empty);

    let report = import(false).await;
    for (kind, table, id) in OBJECTS {
        for id in source.db.rows(&format!("SELECT {id} FROM {table}")).await.unwrap() {
            report.row(kind, id);
        }
    }
    for row in report.rows.iter().filter(|row| row["outcome"] != "imported") {
        assert!(row["notes"][0].as_str().is_some_and(|note| !note.starts_with("Elpis refused")), "{row}");
    }
    assert_same_objects(&preview, &report);

    let imported = stored(&world).await;
    assert_ne!(imported.1[0], "0", "no sample was imported");
    let repeat = import(false).await;
    assert_eq!(stored(&world).await, imported);
    assert_eq!(repeat.rows.iter().find(|row| row["is_new"] == true && row["outcome"] != "skipped"), None);
    assert_same_objects(&report, &repeat);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the recorded cases: make test-pandora"]
async fn version_776_is_accounted_for_and_a_second_import_changes_nothing() {
    assert_complete_and_repeatable("776").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the recorded cases: make test-pandora"]
async fn version_6_is_accounted_for_and_a_second_import_changes_nothing() {
    assert_complete_and_repeatable("6.0").await;
}
