//! The work of a node, whether it keeps up with it, and the targets that it cannot reach.

use elpis_node_api::cluster_status::NodeStatus;
use elpis_node_api::{Bottleneck, Exposition, Role, ServiceHealth, ServiceMetrics, UnreachableTargets};
use std::collections::BTreeMap;

/// Sets the fields that are derived from the metrics of all nodes' services.
pub(super) fn summarize(nodes: &mut [NodeStatus]) {
    let reported =
        nodes.iter().flat_map(|node| metrics_of(&node.service_health, Role::DataServer).unreachable);
    // The others are pollers.
    let unreachable =
        UnreachableTargets::merge(reported.filter(|one| nodes.iter().any(|node| node.name == one.node)));
    for node in nodes.iter_mut().filter(|node| node.state != "down") {
        // The last metrics of a hung service are not its current work.
        let [network, data] = [Role::NetworkServer, Role::DataServer].map(|role| {
            match node.services.get(role.as_str()).is_some_and(|state| state == "up") {
                true => metrics_of(&node.service_health, role),
                false => ServiceMetrics::default(),
            }
        });
        node.checks = network.checks;
        (node.checks_per_second, node.reports_per_second) =
            (work_per_second(&network), work_per_second(&data));
        node.unreachable = unreachable.iter().find(|targets| targets.node == node.name).cloned();
    }
}

fn metrics_of(services: &BTreeMap<String, ServiceHealth>, role: Role) -> ServiceMetrics {
    services.get(role.as_str()).map(|health| health.metrics.clone()).unwrap_or_default()
}

/// During an overload, checks do not run at their intervals, so the measured rate applies.
fn work_per_second(metrics: &ServiceMetrics) -> Option<f64> {
    match metrics.bottleneck {
        Some(_) => metrics.completed_per_s.map(f64::from),
        None => metrics.work_per_day.map(|per_day| per_day as f64 / 86_400.0),
    }
}

/// Adds the metrics that the node's services currently report.
pub(super) fn add_metrics(metrics: &mut Exposition, services: &BTreeMap<String, ServiceHealth>) {
    let [network, data, tentacle] =
        [Role::NetworkServer, Role::DataServer, Role::TentacleServer].map(|role| metrics_of(services, role));
    let rate = |per_s: Option<u32>| per_s.map(u64::from);
    for (name, help, value) in [
        ("checks", "Checks that this node runs.", network.checks.map(u64::from)),
        ("checks_due_per_second", "Checks due per second at their intervals.", rate(network.due_per_s)),
        ("checks_completed_per_second", "Checks completed per second.", rate(network.completed_per_s)),
        ("check_lag_ms", "Milliseconds for which due checks wait to be started.", network.lag_ms),
        ("reports_stored_per_second", "Spooled reports stored per second.", rate(data.completed_per_s)),
        ("reports_queued", "Reports in the spool, including copies for other nodes.", tentacle.queued),
        ("report_lag_ms", "Milliseconds since the oldest unstored report was received.", data.lag_ms),
    ] {
        if let Some(value) = value {
            metrics.gauge(name, help).set(value);
        }
    }
    for targets in &data.unreachable {
        let help =
            "Checks in this node's shards that were moved because the named node cannot reach their targets.";
        metrics.gauge("checks_unreachable", help).add(&[("from", &targets.node)], targets.checks);
    }
    if let Some(discarded) = network.discarded {
        let help = "Check results discarded because the network server stalled during the probe.";
        metrics.counter("checks_discarded_total", help).set(discarded);
        for (cause, name) in Bottleneck::ALL {
            metrics
                .gauge("checks_overloaded", "Whether check intervals are stretched for this cause.")
                .add(&[("cause", name)], u8::from(network.bottleneck == Some(cause)));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn node(name: &str, network: &Value, unreachable: &Value) -> NodeStatus {
        let data = json!({ "work_per_day": 43_200, "unreachable": unreachable });
        let health = json!({ "network-server": { "metrics": network }, "data-server": { "metrics": data } });
        NodeStatus {
            name: name.to_owned(),
            services: serde_json::from_value(json!({ "network-server": "up", "data-server": "up" })).unwrap(),
            service_health: serde_json::from_value(health).unwrap(),
            ..NodeStatus::default()
        }
    }

    #[test]
    fn work_is_exact_for_few_checks_measured_in_an_overload_and_otherwise_unknown() {
        let few = json!({ "checks": 30, "work_per_day": 8640, "completed_per_s": 0 });
        let overloaded =
            json!({ "checks": 9, "work_per_day": 777_600, "completed_per_s": 4, "bottleneck": "cpu" });
        let older_version = json!({ "completed_per_s": 0 });
        let mut nodes =
            [&few, &overloaded, &older_version, &few].map(|network| node("n", network, &json!([])));
        nodes[3].services.insert("network-server".to_owned(), "hung".to_owned());
        summarize(&mut nodes);
        assert_eq!(nodes[0].reports_per_second, Some(0.5));
        let checks = nodes.map(|node| node.checks.zip(node.checks_per_second));
        assert_eq!(checks, [Some((30, 0.1)), Some((9, 4.0)), None, None]);
    }

    #[test]
    fn unreachable_targets_are_listed_under_the_node_that_cannot_reach_them() {
        let seen = json!([{ "node": "n2", "checks": 3 }, { "node": "n3", "checks": 1 }]);
        let mut nodes = [("n1", &seen), ("n2", &seen), ("n3", &json!([]))]
            .map(|(name, seen)| node(name, &json!({}), seen));
        nodes[2].state = "down".to_owned();
        summarize(&mut nodes);
        let mut metrics = Exposition::new("");
        add_metrics(&mut metrics, &nodes[0].service_health);
        assert!(metrics.to_string().contains("checks_unreachable{from=\"n2\"} 3\n"), "{metrics}");
        assert_eq!(nodes.map(|node| node.unreachable.map(|targets| targets.checks)), [None, Some(6), None]);
    }

    #[test]
    fn exposes_only_reported_metrics() {
        let network = serde_json::json!({ "due_per_s": 80, "discarded": 0, "bottleneck": "storage" });
        let services = serde_json::json!({ "network-server": { "metrics": network } });
        let mut metrics = Exposition::new("");
        add_metrics(&mut metrics, &serde_json::from_value(services).unwrap());
        let text = metrics.to_string();
        let samples: Vec<&str> = text.lines().filter(|line| !line.starts_with('#')).collect();
        let expected = [
            "checks_due_per_second 80",
            "checks_discarded_total 0",
            "checks_overloaded{cause=\"cpu\"} 0",
            "checks_overloaded{cause=\"storage\"} 1",
            "checks_overloaded{cause=\"targets\"} 0",
        ];
        assert_eq!(samples, expected);
    }
}
