//! The module of each node's plugin server. Performs no I/O.

use super::report::{Report, boolean};
use super::status::ClusterStatus;
use elpis_monitor::self_monitoring::node_module;
use elpis_node_api::Role;

/// Long enough for a restart of the plugin server, and for the network server's next ping.
const GRACE_S: i64 = 20;

/// Adds a module for each node that runs plugin or WMI checks. Only their network servers report the metric.
pub(super) fn measure(report: &mut Report<'_>, status: &ClusterStatus) {
    for node in status.nodes.iter().filter(|node| node.is_online() && node.runs(Role::NetworkServer)) {
        let health = node.health(Role::NetworkServer);
        let Some(is_up) = health.and_then(|health| health.metrics.plugin_server_up) else { continue };
        let error = (!is_up).then(|| {
            "The plugin server does not respond, so the node's plugin and WMI checks are unknown; see `systemctl \
             status 'elpis-plugin*'` on the node"
                .to_owned()
        });
        let name = format!("{}: plugin server", node_module(&node.name));
        let definition = boolean(name, "Whether the node can run its plugin and WMI checks");
        report.add_check(definition, error, GRACE_S, node.drained || status.is_updating(node));
    }
}

#[cfg(test)]
mod tests {
    use super::super::report::Timers;
    use super::*;
    use elpis_monitor::self_monitoring::Observation;
    use serde_json::json;

    const NOW: i64 = 1_800_000_000;

    /// Returns whether the node's module is critical after the grace period, or `None` if it has no module.
    fn is_critical(state: &str, drained: bool, is_up: Option<bool>) -> Option<bool> {
        let health = json!({ "network-server": { "metrics": { "plugin_server_up": is_up } } });
        let node = json!({ "name": "n1", "state": state, "drained": drained, "services": { "network-server": "up" }, "service_health": health });
        let status: ClusterStatus = serde_json::from_value(json!({ "nodes": [node] })).unwrap();
        let (mut timers, mut result) = (Timers::new(), None);
        for now in [NOW, NOW + GRACE_S] {
            let mut report = Report::new(now, &timers);
            measure(&mut report, &status);
            result = report.measurements.first().map(|one| {
                matches!(one.observation, Observation::Value { value, max_status: None, .. } if value == 0.0)
            });
            assert!(now > NOW || result != Some(true), "critical before the grace period has passed");
            timers = report.timers;
        }
        result
    }

    #[test]
    fn a_plugin_server_that_does_not_respond_is_a_problem_only_if_checks_need_it() {
        assert_eq!(is_critical("up", false, Some(true)), Some(false));
        assert_eq!(is_critical("up", false, Some(false)), Some(true));
        assert_eq!(is_critical("up", false, None), None);
        assert_eq!(is_critical("up", true, Some(false)), Some(false));
        assert_eq!(is_critical("down", false, Some(false)), None);
    }
}
