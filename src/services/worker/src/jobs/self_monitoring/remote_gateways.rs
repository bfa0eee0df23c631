//! The module of each node's remote gateway. Performs no I/O.

use super::report::{Report, boolean};
use super::status::ClusterStatus;
use elpis_monitor::self_monitoring::node_module;
use elpis_node_api::{NodeId, Role};
use elpis_store::remote::GatewayStatus;

/// Long enough for a restart of the gateway, and for the first poll after remote access is turned on.
const GRACE_S: i64 = 30;

/// Adds a module for each gateway. Call it only while remote access is on. `own_node` is the node that runs this job.
pub(super) fn measure(
    report: &mut Report<'_>,
    status: &ClusterStatus,
    own_node: NodeId,
    gateways: &[GatewayStatus],
) {
    let own_version = status.nodes.iter().find(|node| node.id == own_node).map(|node| &node.version);
    for node in &status.nodes {
        // The console polls the gateway, and has its own module.
        if !node.is_online() || node.services.get(Role::Console.as_str()).is_none_or(|state| state != "up") {
            continue;
        }
        let error = match gateways.iter().find(|gateway| gateway.node == node.name && !gateway.is_stale(report.now)) {
            Some(gateway) if gateway.error.is_empty() => None,
            Some(gateway) => Some(format!("{}; see `systemctl status elpis-remote-gateway` on the node", gateway.error)),
            None if Some(&node.version) == own_version => Some(
                "The console does not report the gateway's status; see `journalctl -u elpis-console` on the node"
                    .to_owned(),
            ),
            // The node may run a version without a gateway.
            None => continue,
        };
        let name = format!("{}: remote gateway", node_module(&node.name));
        let definition = boolean(name, "Whether the node can open remote sessions");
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

    /// Returns whether the module of n2 is critical after the grace period, or `None` if it has no module. `stored` is
    /// the age in seconds and the error of its gateway's status.
    fn is_critical(version: &str, console: &str, stored: Option<(i64, &str)>) -> Option<bool> {
        let node = |id: u8, version: &str, console: &str| json!({ "id": id, "name": format!("n{id}"), "state": "up", "program": version, "services": { "console": console } });
        let status = json!({ "nodes": [node(1, "2", "down"), node(2, version, console)] });
        let status: ClusterStatus = serde_json::from_value(status).unwrap();
        let (mut timers, mut result) = (Timers::new(), None);
        for now in [NOW, NOW + GRACE_S] {
            let gateway = stored.map(|(age_s, error)| GatewayStatus {
                node: "n2".to_owned(),
                checked_at: now - age_s,
                sessions: 0,
                error: error.to_owned(),
            });
            let mut report = Report::new(now, &timers);
            measure(&mut report, &status, status.nodes[0].id, gateway.as_slice());
            result = report.measurements.first().map(|one| {
                matches!(one.observation, Observation::Value { value, max_status: None, .. } if value == 0.0)
            });
            assert!(now > NOW || result != Some(true), "critical before the grace period has passed");
            timers = report.timers;
        }
        result
    }

    #[test]
    fn a_gateway_that_does_not_respond_is_a_problem_unless_its_console_is_down_or_older() {
        assert_eq!(is_critical("2", "up", Some((5, ""))), Some(false));
        assert_eq!(is_critical("2", "up", Some((5, "connection refused"))), Some(true));
        assert_eq!(is_critical("2", "up", Some((600, ""))), Some(true));
        assert_eq!(is_critical("2", "up", None), Some(true));
        assert_eq!(is_critical("1", "up", None), None);
        assert_eq!(is_critical("2", "down", Some((600, ""))), None);
    }
}
