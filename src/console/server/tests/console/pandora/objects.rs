//! What holds for all imported objects: previews, repeats, local edits and refusals.

use super::support::{Pandora, Report, api, config, named};
use crate::support::node::World;
use serde_json::{Value, json};

async fn source_with_modules(world: &World, count: u32) -> Pandora {
    let source = Pandora::new(world).await;
    let groups =
        json!([{ "id_grupo": 21, "nombre": "Plant" }, { "id_grupo": 20, "nombre": "Hall", "parent": 21 }]);
    source.insert("tgrupo", groups).await;
    let agents = json!([
        { "id_agente": 1, "nombre": "press", "alias": "Press", "id_grupo": 20, "id_parent": 2, "comentarios": "Line 1" },
        { "id_agente": 2, "nombre": "switch", "id_grupo": 21 },
    ]);
    source.insert("tagente", agents).await;
    source.insert("tagente_modulo", (1..=count).map(module).collect()).await;
    source
}

fn module(id: u32) -> Value {
    json!({ "id_agente_modulo": id, "id_agente": 1, "nombre": format!("m{id}"), "min_warning": 70, "min_critical": 90 })
}

async fn configure_press(world: &World, mut agent: Value) {
    agent["name"] = json!("press");
    api(world, "POST", "/config", json!({ "version": 1, "agents": [agent] })).await;
}

async fn press(world: &World) -> Value {
    named(&config(world).await["agents"], "press").clone()
}

async fn module_path(world: &World, name: &str) -> String {
    let id = world
        .db
        .rows(&format!("SELECT id_agent_module FROM tagent_module WHERE name='{name}'"))
        .await
        .unwrap();
    format!("/modules/{}", id[0])
}

fn new_objects(report: &Report) -> Vec<&Value> {
    report
        .rows
        .iter()
        .filter(|row| row["is_new"] == true && row["outcome"] != "skipped")
        .map(|row| &row["name"])
        .collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dry_run_predicts_an_import_in_which_one_refused_object_costs_only_itself() {
    let world = World::start().await;
    let source = source_with_modules(&world, 1_010).await;
    configure_press(&world, json!({ "modules": [{ "name": "m1004", "type": "generic_data_string" }] })).await;
    let before = config(&world).await;
    let preview = source.dry_run(&world).await;
    assert_eq!(config(&world).await, before);

    let report = source.import(&world).await;
    assert_eq!(report.rows, preview.rows);
    report.assert("module", 1004, "skipped", "generic_data_string");
    assert_eq!(report.of_kind("module").filter(|row| row["outcome"] == "imported").count(), 1_009);

    api(&world, "DELETE", &module_path(&world, "m1004").await, Value::Null).await;
    assert_eq!(new_objects(&source.import(&world).await), ["m1004"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_repeat_adds_what_is_new_and_keeps_local_edits() {
    let world = World::start().await;
    let source = source_with_modules(&world, 4).await;
    source.import(&world).await;
    configure_press(&world, json!({ "modules": [{ "name": "m1", "critical": "99.." }] })).await;
    api(&world, "DELETE", &module_path(&world, "m2").await, Value::Null).await;
    let renames = "UPDATE tagent_module SET name='renamed' WHERE name='m3'; UPDATE tgroup SET name='Hall A' WHERE name='Hall'";
    world.db.reconfigure(renames).await.unwrap();
    source.db.execute("UPDATE tagente_modulo SET min_critical=95 WHERE id_agente_modulo=4").await.unwrap();
    let edited = config(&world).await;

    let report = source.import(&world).await;
    assert_eq!(config(&world).await, edited);
    assert!(new_objects(&report).is_empty(), "{report:?}");
    report.assert("agent", 1, "imported", "");
    report.assert("module", 2, "skipped", "deleted in Elpis");
    report.assert("module", 3, "imported", "");
    report.assert("module", 4, "different", "has changed in Pandora FMS");

    source.insert("tagente", json!([{ "id_agente": 3, "nombre": "oven", "id_grupo": 20 }])).await;
    source.insert("tagente_modulo", json!([module(5)])).await;
    assert_eq!(new_objects(&source.import(&world).await), ["oven", "m5"]);
    assert_eq!(named(&config(&world).await["agents"], "oven")["group"], "Hall A");

    // Elpis has deleted m2 too, and m5 is created again.
    let deletions = "DELETE FROM tagente_modulo WHERE id_agente_modulo<3; DELETE FROM tagente WHERE id_agente=3; \
        UPDATE tagente_modulo SET id_agente_modulo=6 WHERE id_agente_modulo=5";
    source.db.execute(deletions).await.unwrap();
    let before = config(&world).await;
    for report in [source.dry_run(&world).await, source.import(&world).await] {
        let deleted =
            report.rows.iter().filter(|row| row["notes"].to_string().contains("deleted in Pandora FMS"));
        assert_eq!(deleted.map(|row| &row["label"]).collect::<Vec<_>>(), ["oven", "press / m1"]);
    }
    assert_eq!(config(&world).await, before);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_preview_warns_of_own_rules_and_policies_and_of_another_time_zone() {
    let world = World::start().await;
    let source = source_with_modules(&world, 1).await;
    let rule = |name: &str, group: &str, standby: bool| json!({ "name": name, "when": "critical", "notify": "Desk", "group": group, "standby": standby });
    let policy = |name: &str, group: &str, enabled: bool| json!({ "name": name, "templates": ["Ping"], "agent_groups": [group], "enabled": enabled });
    let own = json!({
        "version": 1,
        "groups": [{ "name": "Sites" }, { "name": "Plant", "parent": "Sites" }, { "name": "Office" }],
        "channels": [{ "name": "Desk", "to": "desk@example.invalid" }],
        "rules": [rule("Above", "Sites", false), rule("Anywhere", "", false), rule("Elsewhere", "Office", false), rule("Silent", "", true)],
        "policies": [policy("Base", "Plant", true), policy("Desks", "Office", true), policy("Off", "Plant", false)],
    });
    api(&world, "POST", "/config", own).await;
    source.db.execute("UPDATE tconfig SET value='Asia/Tokyo'").await.unwrap();
    let warnings = source.dry_run(&world).await.status["warnings"].to_string();
    assert!(warnings.contains(": Above, Anywhere.") && warnings.contains(": Base."), "{warnings}");
    assert!(warnings.contains("--timezone Asia/Tokyo"), "{warnings}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_agent_that_already_reports_gets_only_the_settings_that_it_lacks() {
    let world = World::start().await;
    let source = source_with_modules(&world, 2).await;
    source.db.execute("UPDATE tagente_modulo SET disabled=1").await.unwrap();
    configure_press(&world, json!({ "alias": "Ours", "modules": [{ "name": "M1", "critical": "99.." }] }))
        .await;

    let report = source.import(&world).await;
    report.assert("agent", 1, "different", "its own settings for: alias.");
    report.assert("module", 1, "different", "critical");
    let agent = press(&world).await;
    assert_eq!([&agent["alias"], &agent["group"], &agent["description"]], ["Ours", "Hall", "Line 1"]);
    let module = named(&agent["modules"], "M1");
    assert_eq!([&module["warning"], &module["critical"]], ["70..", "99.."]);
    assert!(module["disabled"].is_null() && named(&agent["modules"], "m2")["disabled"] == true, "{agent}");
}
