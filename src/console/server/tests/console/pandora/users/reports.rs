//! Imported graphs and reports, and the objects that are only reported.

use super::super::support::{Pandora, api, config, named};
use crate::roles::start;
use crate::support::node::World;
use serde_json::{Value, json};

/// Returns a source with eleven numeric modules, a text module, and graphs of them.
async fn source_with_graphs(world: &World) -> Pandora {
    let source = Pandora::new(world).await;
    source.insert("tgrupo", json!([{ "id_grupo": 1, "nombre": "Shop" }])).await;
    source.insert("tagente", json!([{ "id_agente": 1, "nombre": "till", "id_grupo": 1 }])).await;
    let modules = (1..=12).map(|id| {
        let module_type = if id == 12 { 3 } else { 1 };
        json!({ "id_agente_modulo": id, "id_agente": 1, "nombre": format!("Load, {id}"), "id_tipo_modulo": module_type })
    });
    source.insert("tagente_modulo", modules.collect()).await;
    let graphs = json!([
        { "id_graph": 1, "name": "Load", "id_group": 1, "period": 3600 },
        { "id_graph": 2, "name": "Mine", "id_group": 1, "private": 1, "id_user": "kim" },
        { "id_graph": 3, "name": "Orphan", "id_group": 99 },
        { "id_graph": 4, "name": "Load", "period": 1 },
    ]);
    source.insert("tgraph", graphs).await;
    let members = (1..=13).map(|module| (1, module)).chain([(2, 1), (3, 1), (4, 1)]);
    let members = members.map(|(graph, module)| json!({ "id_graph": graph, "id_agent_module": module, "field_order": 20 - module, "weight": graph }));
    source.insert("tgraph_source", members.collect()).await;
    source
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn large_graphs_are_split_and_private_ones_withheld() {
    let world = start().await;
    let source = source_with_graphs(&world).await;
    for report in [source.dry_run(&world).await, source.import(&world).await, source.import(&world).await] {
        for note in ["continues in Load (2).", "lacks 1 module", "lacks 1 text module"] {
            report.assert("graph", 1, "different", note);
        }
        report.assert("continued graph", "1/2", "imported", "");
        report.assert("graph", 2, "skipped", "private");
        report.assert("graph", 3, "skipped", "group was not imported");
        report.assert("graph", 4, "different", "weights");
    }
    let graphs = config(&world).await["saved_graphs"].take();
    assert_eq!(graphs.as_array().unwrap().len(), 3);
    assert_eq!(named(&graphs, "Load")["modules"][8]["module"], "Load, 3");
    let rest = ["Load, 2", "Load, 1"].map(|module| json!({ "agent": "till", "module": module }));
    assert_eq!(
        *named(&graphs, "Load (2)"),
        json!({ "name": "Load (2)", "group": "Shop", "range": "1 h", "modules": rest })
    );
    assert_eq!(named(&graphs, "Load-2")["group"], "Unknown");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_item_and_sla_of_a_report_is_accounted_for() {
    let world = start().await;
    let source = source_with_graphs(&world).await;
    let reports = json!([
        { "id_report": 1, "name": "Review", "id_group": 1, "description": "Two\r\nlines" },
        { "id_report": 2, "name": "Mine", "id_group": 1, "private": 1 },
        { "id_report": 3, "name": "Long", "id_group": 1 },
    ]);
    source.insert("treport", reports).await;
    let types = [
        "SLA",
        "custom_graph",
        "text",
        "sql",
        "simple_graph",
        "sumatory",
        "monitor_report",
        "general",
        "availability",
        "event_report_group",
        "event_report_module",
        "alert_report_agent",
    ];
    let items = types.map(|name| (1, name)).into_iter().chain([(2, "text")]).chain([(3, "text"); 41]);
    let items = (1..).zip(items).map(|(id, (report, name))| {
        let period = if id == 2 { 3600 } else { 604_800 };
        json!({ "id_rc": id, "id_report": report, "type": name, "period": period, "id_gs": 1, "id_agent_module": 1, "id_agent": 1,
            "id_group": 1, "text": "&lt;p&gt;R&amp;amp;D&lt;/p&gt;", "monday": 1, "friday": 1, "time_from": "09:00:00", "time_to": "23:59:59" })
    });
    source.insert("treport_content", items.collect()).await;
    source
        .insert(
            "treport_content_item",
            json!([8, 9].map(|id| json!({ "id_report_content": id, "id_agent_module": 2 }))),
        )
        .await;
    let slas = [(1, 1, 0, 0), (2, 2, 1, 1), (3, 3, 8, 2), (4, 99, 0, 0)].map(|(id, module, min, max)| {
        json!({ "id": id, "id_report_content": 1, "id_agent_module": module, "sla_min": min, "sla_max": max, "sla_limit": 99.5 })
    });
    source.insert("treport_content_sla_combined", json!(slas)).await;
    for report in [source.dry_run(&world).await, source.import(&world).await, source.import(&world).await] {
        report.assert("report", 1, "different", "items are left out");
        report.assert("report", 3, "different", "continues in Long (2)");
        assert_eq!(report.of_kind("report item").count(), 54);
        report.assert("report item", 1, "imported", "");
        report.assert("report item", 2, "different", "7 d instead of 1 h");
        report.assert("report item", 4, "skipped", "SQL");
        report.assert("report item", 13, "skipped", "report is skipped");
        report.assert("report item", 54, "imported", "");
        report.assert("sla", "1/2", "imported", "");
        report.assert("sla", "1/3", "skipped", "outside 2 to 8");
        report.assert("sla", "1/4", "skipped", "module was not imported");
    }
    let reports = config(&world).await["reports"].take();
    assert_eq!(named(&reports, "Long (2)")["items"], json!([{ "type": "text", "text": "R&D" }]));
    let items = &named(&reports, "Review")["items"];
    let rules = |item: &Value| json!(["target", "min", "max", "days", "hours"].map(|key| &item[key]));
    assert_eq!(rules(&items[0]), json!([99.5, null, null, "mon,fri", "09:00-00:00"]));
    assert_eq!(rules(&items[1]), json!([99.5, 1.0, 1.0, "mon,fri", "09:00-00:00"]));
    assert_eq!(generate(&world, "Review").await, 13);

    source
        .insert("treport_content", json!([{ "id_rc": 60, "id_report": 1, "type": "text", "text": "Later" }]))
        .await;
    source.import(&world).await.assert("report item", 60, "skipped", "imported earlier without it");
    assert_eq!(config(&world).await["reports"], reports);
}

/// Generates a report, all of whose sections must load, and returns their number.
pub(super) async fn generate(world: &World, name: &str) -> usize {
    let id = named(&api(world, "GET", "/reports", Value::Null).await, name)["id"].to_string();
    let data = api(world, "GET", &format!("/reports/{}/data", id.trim_matches('"')), Value::Null).await;
    let sections = data["sections"].as_array().unwrap();
    assert!(sections.iter().all(|section| section["error"].is_null()), "{data}");
    sections.len()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn other_objects_and_settings_are_reported_with_advice() {
    let world = start().await;
    let source = Pandora::new(&world).await;
    source.insert("tlayout", json!([{ "id": 4, "name": "Floor&#x20;plan" }])).await;
    source.insert("tcredential_store", json!([{ "identifier": "cloud", "password": "hush-hush" }])).await;
    source.insert("ttrap", json!([{ "id_trap": 1 }, { "id_trap": 2 }])).await;
    source.insert("tagente", json!([{ "id_agente": 7, "nombre": "till", "remote": 1 }])).await;
    let settings =
        [("timezone", "Asia/Tokyo"), ("days_purge", "900"), ("event_purge", "7"), ("trap_purge", "30")];
    source
        .insert("tconfig", json!(settings.map(|(token, value)| json!({ "token": token, "value": value }))))
        .await;
    let retention = config(&world).await["retention"].take();
    let report = source.import(&world).await;
    report.assert("visual console", 4, "skipped", "custom map");
    report.assert("stored credential", "cloud", "skipped", "elpis credential add");
    report.assert("remote configuration", 7, "skipped", "outside the database");
    report.assert("setting", "timezone", "different", "elpis settings set --timezone Asia/Tokyo");
    report.assert("setting", "days_purge", "different", "elpis database retention --samples 900");
    report.assert("setting", "event_purge", "imported", "");
    report.assert("setting", "trap_purge", "imported", "");
    let text = json!(report.rows).to_string();
    assert!(
        text.contains("Floor plan") && text.contains("2 stored traps") && !text.contains("hush"),
        "{text}"
    );
    assert_eq!(config(&world).await["retention"], retention);
}
