//! Imported alerts and Elpis's own configuration must not silence each other.

use super::super::support::{api, config, named};
use super::{alert, coverage, source, template};
use crate::support::node::World;
use serde_json::json;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replacing_tags_keeps_the_alerts() {
    let world = World::start().await;
    let source = source(&world).await;
    source.insert("talert_templates", json!([template(1, "Down", &json!({ "id_alert_action": 1 }))])).await;
    source.insert("talert_template_modules", json!([alert(1, 11, 1)])).await;
    source.import(&world).await;
    for (tags, rules) in [("env:prod", 1), ("", 1), ("-alert:down", 0)] {
        let agent = json!({ "name": "a1", "modules": [{ "name": "Load", "tags": tags }] });
        api(&world, "POST", "/config", json!({ "version": 1, "agents": [agent] })).await;
        assert_eq!(coverage(&world).await.len(), rules, "{tags}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn holidays_filters_and_positions_leave_own_rules_working() {
    let world = World::start().await;
    let source = source(&world).await;
    let own = json!({
        "version": 1,
        "channels": [{ "name": "Desk", "to": "own@example.org" }],
        "rules": [{ "name": "Office", "notify": "Desk", "days": "mon-fri" }],
        "trap_rules": [{ "name": "Link", "trap_type": "link-down", "position": 5 }],
    });
    api(&world, "POST", "/config", own).await;
    source.insert("talert_templates", json!([template(1, "Down", &json!({ "special_day": 1 }))])).await;
    source.insert("talert_special_days", json!([{ "id": 1, "date": "0004-05-03", "day_code": 7 }])).await;
    source.insert("tsnmp_filter", json!([{ "id_snmp_filter": 1, "filter": "eth" }])).await;
    let trap = json!({ "id_as": 1, "description": "Port", "id_alert": 1, "trap_type": 2, "max_alerts": 1, "position": 1 });
    source.insert("talert_snmp", json!([trap])).await;
    let (report, config) = (source.import(&world).await, config(&world).await);
    report.assert("special day", 1, "skipped", "Office");
    report.assert("trap filter", 1, "different", "own trap rules");
    report.assert("trap rule", 1, "different", "position is 6");
    assert_eq!(config["trap_filters"][0]["disabled"], true);
    assert_eq!(named(&config["trap_rules"], "Port")["position"], 6);
}
