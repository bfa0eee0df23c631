//! Importing groups, agents and modules.

mod checks;
mod existing;
mod recorded;
mod thresholds;

use super::support::{Pandora, Report, api, config, named};
use crate::support::node::World;
use elpis_monitor::setting::module_settings;
use elpis_monitor::{Module, ModuleId};
use elpis_store::LoadedAgent;
use serde_json::{Value, json};

/// Returns an agent as the data server sees it.
async fn load(world: &World, name: &str) -> LoadedAgent {
    let store = world.db.store().await.unwrap();
    let id = store.agent_id_by_name(name).await.unwrap().unwrap_or_else(|| panic!("no agent {name}"));
    store.load_agents(&[id]).await.unwrap().remove(0)
}

#[track_caller]
fn module<'a>(agent: &'a LoadedAgent, name: &str) -> &'a Module {
    &agent
        .modules
        .iter()
        .find(|(module, _)| module.name == name)
        .unwrap_or_else(|| panic!("no module {name}"))
        .0
}

fn setting(module: &Module, name: &str) -> String {
    (module_settings().iter().find(|one| one.name == name).unwrap().get)(module)
}

#[track_caller]
fn assert_settings(agent: &LoadedAgent, name: &str, expected: &Value) {
    for (key, value) in expected.as_object().unwrap() {
        assert_eq!(setting(module(agent, name), key), value.as_str().unwrap(), "{key} of {name}");
    }
}

/// Imports, and checks that a dry run before and a second import afterwards report the same.
async fn import(world: &World, source: &Pandora) -> Report {
    let (preview, report) = (source.dry_run(world).await, source.import(world).await);
    let before = config(world).await;
    let again = source.import(world).await;
    assert_eq!(config(world).await["agents"], before["agents"]);
    for kind in ["group", "tag", "custom field", "agent", "module", "safe mode", "dependency module"] {
        for row in report.of_kind(kind) {
            for other in [&preview, &again].map(|other| other.row(kind, row["source_id"].as_str().unwrap())) {
                assert_eq!((&other["outcome"], &other["notes"]), (&row["outcome"], &row["notes"]), "{row}");
            }
        }
    }
    report
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn groups_and_agents_keep_their_structure() {
    let world = World::start().await;
    let source = Pandora::new(&world).await;
    api(
        &world,
        "POST",
        "/agents",
        json!({ "name": "CI7", "settings": { "interval": 45, "address": "192.0.2.70" } }),
    )
    .await;
    source
        .insert(
            "tgrupo",
            json!([
                { "id_grupo": 1, "nombre": "Caf&eacute;", "parent": 2, "password": "open&amp;#x20;sesame" },
                { "id_grupo": 2, "nombre": "North &#40;old&#41;" },
                { "id_grupo": 3, "nombre": "café", "parent": 3 },
                { "id_grupo": 4, "nombre": "Servers", "parent": 2 },
            ]),
        )
        .await;
    source.insert("tconfig_os", json!([{ "id_os": 7, "name": "Router" }])).await;
    source.insert("tagente", json!([
        { "id_agente": 1, "nombre": "till", "id_grupo": 1, "id_parent": 3, "direccion": "192.0.2.1", "intervalo": 60, "os_version": "12" },
        { "id_agente": 2, "nombre": "t&uuml;r", "id_grupo": 3, "id_os": 7, "modo": 0, "direccion": "192.0.2.2", "fixed_ip": 1, "disabled": 1 },
        { "id_agente": 3, "nombre": "TÜR", "id_grupo": 3, "id_parent": 1 },
        { "id_agente": 7, "nombre": "Till", "id_grupo": 2 },
        { "id_agente": 4, "nombre": "Ci7", "id_grupo": 99, "direccion": "192.0.2.7", "intervalo": 600 },
        { "id_agente": 5, "nombre": "x".repeat(300) },
        { "id_agente": 6, "nombre": "orphan", "id_parent": 5, "custom_id": "x".repeat(300) },
    ])).await;
    source
        .insert("taddress", json!([{ "id_a": 1, "ip": "192.0.2.1" }, { "id_a": 2, "ip": "192.0.2.11" }]))
        .await;
    source
        .insert("taddress_agent", json!([{ "id_a": 1, "id_agent": 1 }, { "id_a": 2, "id_agent": 1 }]))
        .await;
    source.insert("tagent_secondary_group", json!([{ "id_agent": 1, "id_group": 2 }])).await;
    source
        .insert(
            "tagent_custom_fields",
            json!([
                { "id_field": 1, "name": "Rooms:" },
                { "id_field": 2, "name": "Root", "is_password_type": 1 },
                { "id_field": 3, "name": "Manual", "is_link_enabled": 1 },
            ]),
        )
        .await;
    source.insert("tagent_custom_data", json!([
        { "id_field": 1, "id_agent": 1, "description": "A;&#x20;B" },
        { "id_field": 2, "id_agent": 1, "description": "planted" },
        { "id_field": 3, "id_agent": 1, "description": r#"["Wiki","https://wiki.example/?a&amp;b"]"# },
    ])).await;

    let report = import(&world, &source).await;
    for (kind, id, outcome, note) in [
        ("group", 1, "different", "encoded several times"),
        ("group", 2, "imported", ""),
        ("group", 3, "different", "distinct names"),
        ("group", 4, "different", "does not move it"),
        ("custom field", 2, "skipped", "passwords"),
        ("operating system", 7, "different", "Network"),
        ("agent", 2, "different", "cycle"),
        ("agent", 3, "different", "merged with agent 2"),
        ("agent", 4, "different", "Its name is CI7"),
        ("agent", 7, "skipped", "another group"),
        ("agent", 5, "skipped", "Rename it"),
        ("agent", 6, "different", "custom_id is not imported"),
    ] {
        report.assert(kind, id, outcome, note);
    }
    report.assert("behavior", "agent names", "different", "agent_name");
    let config = config(&world).await;
    let group = named(&config["groups"], "Café");
    assert!(group["parent"] == "North (old)" && group["group_password"].is_object(), "{group}");
    // Agents send the password only to join a group.
    assert!(world.db.rows("SELECT * FROM tgroup_password_required").await.unwrap().is_empty());
    assert_ne!(named(&config["groups"], "Servers")["parent"], "North (old)");
    let door = named(&config["agents"], "tür");
    assert_eq!(json!([door["group"], door["os"], door["mode"]]), json!(["café-2", "Network", "fixed"]));

    let (till, door, existing) =
        (load(&world, "till").await, load(&world, "tür").await.agent, load(&world, "CI7").await.agent);
    assert!(door.fixed_ip && !door.disabled && till.agent.parent == door.id);
    assert_eq!(
        (till.agent.address.as_str(), till.agent.interval_s, till.agent.os_version.as_str()),
        ("192.0.2.1", 60, "12")
    );
    assert!(!till.agent.fixed_ip && !till.overrides.is_pinned(ModuleId(0), "interval"));
    assert_eq!(till.info.addresses, ["192.0.2.11"]);
    assert_eq!(till.overrides.tags.as_str(), "group:north_old");
    assert_eq!(
        json!(till.overrides.fields),
        json!([["Rooms", "A; B"], ["Manual", "https://wiki.example/?a&b"]])
    );
    assert_eq!((existing.address.as_str(), existing.interval_s, existing.fixed_ip), ("192.0.2.70", 45, true));
    assert_eq!(world.db.columns_containing("planted").await.unwrap(), [""; 0]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn modules_keep_their_settings_and_references() {
    let world = World::start().await;
    let source = Pandora::new(&world).await;
    source.insert("tagente", json!([
        { "id_agente": 1, "nombre": "a", "safe_mode_module": 2 },
        { "id_agente": 2, "nombre": "b", "id_parent": 1, "cascade_protection": 1, "cascade_protection_module": 3, "safe_mode_module": 7 },
    ])).await;
    source.insert("ttag", json!([{ "id_tag": 1, "name": "On&#x20;call" }])).await;
    source.insert("ttag_module", json!([{ "id_tag": 1, "id_agente_modulo": 2 }])).await;
    source.insert("tmodule_group", json!([{ "id_mg": 1, "name": "Storage" }])).await;
    source.insert("tagente_modulo", json!([
        { "id_agente_modulo": 1, "id_agente": 2, "nombre": "Full", "id_modulo": 5, "prediction_module": 1, "custom_integer_1": 2,
          "custom_string_1": "100", "custom_string_2": "estimation_calculation" },
        { "id_agente_modulo": 2, "id_agente": 1, "nombre": "Disk /", "min_warning": 1.125, "max_warning": 8, "warning_inverse": 1,
          "max_critical": 40, "percentage_critical": 1, "str_critical": "leftover", "max": 100, "post_process": 0.5, "min_ff_event": 2,
          "ff_type": 1, "warning_time": 4, "id_module_group": 1, "module_interval": 120, "cron_interval": "0 3 * * *",
          "disabled_types_event": r#"{"going_unknown":1}"#, "critical_instructions": "Clean&#x20;up" },
        { "id_agente_modulo": 3, "id_agente": 1, "nombre": "State", "id_tipo_modulo": 3, "str_warning": "(", "str_critical": "! ",
          "min_critical": 5, "unit": "leftover", "history_data": 0, "extended_info": "assigned tags: forged\nrack: 4" },
        { "id_agente_modulo": 4, "id_agente": 1, "nombre": "disk&#x20;/" },
        { "id_agente_modulo": 5, "id_agente": 1, "nombre": "State", "id_modulo": 2, "id_tipo_modulo": 6 },
        { "id_agente_modulo": 6, "id_agente": 9, "nombre": "Orphan" },
        { "id_agente_modulo": 7, "id_agente": 2, "nombre": "Deleted", "delete_pending": 1 },
        { "id_agente_modulo": 8, "id_agente": 1, "nombre": "Tomorrow", "id_modulo": 5, "prediction_module": 1, "custom_integer_1": 2,
          "custom_string_1": "86400", "custom_string_2": "estimation_absolute" },
    ])).await;

    let report = import(&world, &source).await;
    report.assert("module", 1, "different", "rises to 100");
    report.assert("module", 2, "imported", "");
    report.assert("module", 3, "different", "warning is not imported");
    report.assert("module", 4, "different", "merged with module 2");
    report.assert("module", 5, "different", "State (5)");
    report.assert("module", 6, "skipped", "agent was deleted");
    report.assert("module", 7, "skipped", "It was deleted");
    report.assert("module", 8, "imported", "");
    report.assert("safe mode", 2, "skipped", "safe_mode");
    let (a, b) = (load(&world, "a").await, load(&world, "b").await);
    assert_eq!((a.modules.len(), b.modules.len()), (4, 1));
    assert_settings(
        &a,
        "Disk /",
        &json!({
            "warning": "!1.125..8", "critical": "+40%", "accept": "0..100", "multiply_by": "0.5", "values_in_a_row": "3",
            "module_group": "Storage", "tags": "on_call", "interval": "120", "disabled": "no",
        }),
    );
    let disk = module(&a, "Disk /");
    assert_eq!(
        json!([
            disk.flip_flop.keep_counters,
            disk.warning_time,
            disk.cron,
            disk.disabled_events,
            disk.critical_instructions
        ]),
        json!([true, 4, "0 3 * * *", ["going_unknown"], "Clean up"])
    );
    assert_settings(
        &a,
        "State",
        &json!({ "warning": "none", "critical": "/! /", "history": "no", "tags": "" }),
    );
    assert_eq!((a.overrides.safe_mode.as_str(), b.overrides.cascade_module.as_str()), ("Disk /", "State"));
    let config = config(&world).await;
    assert_eq!(named(&config["predictions"], "Full")["source"], "a/Disk /");
    assert_eq!(named(&config["predictions"], "Tomorrow")["method"], "forecast");

    source.db.execute("UPDATE tagente_modulo SET delete_pending=1 WHERE id_agente_modulo=5").await.unwrap();
    source.import(&world).await.assert("module", 5, "different", "Delete it in Elpis");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_permanent_flags_are_copied() {
    let world = World::start().await;
    let source = Pandora::new(&world).await;
    // Older versions have only the members of the running downtimes.
    source
        .insert(
            "tplanned_downtime",
            json!([
                { "id": 1, "executed": 1, "type_downtime": "disable_agents" },
                { "id": 2, "executed": 1, "type_downtime": "quiet" },
                { "id": 3, "executed": 0, "type_downtime": "disable_agents" },
            ]),
        )
        .await;
    source
        .insert(
            "tplanned_downtime_agents",
            json!([
                { "id_downtime": 1, "id_agent": 1 },
                { "id_downtime": 1, "id_agent": 2, "manually_disabled": 1 },
                { "id_downtime": 2, "id_agent": 3, "all_modules": 1 },
                { "id_downtime": 3, "id_agent": 3, "all_modules": 1 },
            ]),
        )
        .await;
    source.insert("tplanned_downtime_modules", json!([{ "id_downtime": 2, "id_agent_module": 1 }])).await;
    let agent = |id: u32| json!({ "id_agente": id, "nombre": format!("a{id}"), "disabled": 1, "quiet": 1 });
    let module = |id: u32| json!({ "id_agente_modulo": id, "id_agente": 1, "nombre": format!("m{id}"), "disabled": 1, "quiet": 1 });
    source.insert("tagente", json!([agent(1), agent(2), agent(3)])).await;
    source.insert("tagente_modulo", json!([module(1), module(2)])).await;
    source.import(&world).await.assert("agent", 1, "different", "because of a downtime");
    // Newer versions mark what they have changed.
    for (table, mut row, marker) in [
        ("tagente", agent(4), "disabled_by_downtime"),
        ("tagente_modulo", module(3), "disabled_by_downtime"),
        ("tagente_modulo", module(4), "disabled_by_safe_mode"),
        ("tagente_modulo", module(5), "quiet_by_downtime"),
    ] {
        row[marker] = json!(1);
        source.insert(table, json!([row])).await;
    }
    source.import(&world).await.assert("module", 4, "different", "because of safe mode");
    let flags = "SELECT name, disabled, quiet FROM tagent UNION SELECT name, disabled, quiet FROM tagent_module ORDER BY 1";
    assert_eq!(
        world.db.rows(flags).await.unwrap(),
        ["a1|0|1", "a2|1|1", "a3|1|0", "a4|0|1", "m1|1|0", "m2|1|1", "m3|0|1", "m4|0|1", "m5|1|0"]
    );
}
