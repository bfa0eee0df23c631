//! Derives cluster events from the difference between two snapshots. Performs no I/O.

use elpis_monitor::Severity;
use elpis_node_api::{ClusterMap, NodeId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Snapshot of the cluster. It is stored as JSON, so fields may be added but never changed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct ClusterSnapshot {
    nodes: BTreeMap<NodeId, Node>,
    master: NodeId,
    /// Node of the primary database; 0 if the database is external.
    primary: NodeId,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
struct Node {
    name: String,
    live: bool,
    shut_down: bool,
    /// The node's session number, which changes with every restart.
    session: u64,
}

impl ClusterSnapshot {
    /// Takes a snapshot. If `master` is `None` (currently unknown), the previous master is kept.
    pub(super) fn from_map(
        map: &ClusterMap,
        master: Option<NodeId>,
        previous: Option<&ClusterSnapshot>,
    ) -> ClusterSnapshot {
        // A new node is included only once it is live.
        let is_member = |(id, node): &(&NodeId, &elpis_node_api::Node)| {
            node.live || previous.is_none_or(|previous| previous.nodes.contains_key(*id))
        };
        let node = |(id, node): (&NodeId, &elpis_node_api::Node)| {
            let shut_down = map.shut_down.contains(id);
            (*id, Node { name: node.name.clone(), live: node.live, shut_down, session: node.session })
        };
        ClusterSnapshot {
            nodes: map.nodes.iter().filter(is_member).map(node).collect(),
            master: master.or(previous.map(|previous| previous.master)).unwrap_or_default(),
            primary: map.database.as_ref().map_or(0, |database| database.primary),
        }
    }

    fn name(&self, node: NodeId) -> String {
        self.nodes.get(&node).map_or_else(|| format!("node {node}"), |node| node.name.clone())
    }

    /// Returns the events that have occurred since `previous`.
    pub(super) fn changes_since(&self, previous: &ClusterSnapshot) -> Vec<(Severity, String)> {
        let mut events = Vec::new();
        for (id, node) in &self.nodes {
            let name = &node.name;
            let old = previous.nodes.get(id);
            match old.map(|old| old.live) {
                None => events.push((Severity::Informational, format!("{name} joined the cluster"))),
                Some(true) if node.shut_down => {
                    events.push((Severity::Warning, format!("{name} was shut down")));
                }
                Some(true) if !node.live => {
                    events.push((
                        Severity::Critical,
                        format!("{name} is down: other nodes are taking over its work"),
                    ));
                }
                Some(false) if node.live => events.push((Severity::Normal, format!("{name} is back online"))),
                Some(true) if old.is_some_and(|old| old.session != node.session) => {
                    events.push((Severity::Informational, format!("{name} was briefly unreachable")));
                }
                Some(_) => {}
            }
        }
        for (_, node) in previous.nodes.iter().filter(|(id, _)| !self.nodes.contains_key(id)) {
            events.push((Severity::Informational, format!("{} left the cluster", node.name)));
        }
        if self.master != previous.master && self.master != 0 {
            let text = format!(
                "{} is now the master (previously {})",
                self.name(self.master),
                previous.name(previous.master)
            );
            events.push((Severity::Informational, text));
        }
        if self.primary != previous.primary && self.primary != 0 {
            let text = format!(
                "{} is now the database primary (previously {})",
                self.name(self.primary),
                previous.name(previous.primary)
            );
            events.push((Severity::Informational, text));
        }
        events
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn snapshot(nodes: &[(NodeId, bool)], master: NodeId, primary: NodeId) -> ClusterSnapshot {
        let node = |(id, live): &(NodeId, bool)| {
            (*id, Node { name: format!("n{id}"), live: *live, shut_down: false, session: 1 })
        };
        ClusterSnapshot { nodes: nodes.iter().map(node).collect(), master, primary }
    }

    #[test]
    fn node_failure_creates_three_events_and_recovery_one() {
        let healthy = snapshot(&[(1, true), (2, true), (3, true)], 1, 1);
        let degraded = snapshot(&[(1, false), (2, true), (3, true)], 2, 3);
        assert_eq!(healthy.changes_since(&healthy), []);
        let texts =
            |events: Vec<(Severity, String)>| events.into_iter().map(|(_, text)| text).collect::<Vec<_>>();
        assert_eq!(degraded.changes_since(&healthy)[0].0, Severity::Critical);
        assert_eq!(
            texts(degraded.changes_since(&healthy)),
            [
                "n1 is down: other nodes are taking over its work",
                "n2 is now the master (previously n1)",
                "n3 is now the database primary (previously n1)"
            ]
        );
        let recovered = snapshot(&[(1, true), (2, true), (3, true)], 2, 3);
        assert_eq!(texts(recovered.changes_since(&degraded)), ["n1 is back online"]);
        let mut restarted = recovered.clone();
        restarted.nodes.get_mut(&2).unwrap().session = 2;
        assert_eq!(texts(restarted.changes_since(&recovered)), ["n2 was briefly unreachable"]);
        let other = snapshot(&[(2, true), (3, true), (4, true)], 2, 3);
        assert_eq!(texts(other.changes_since(&recovered)), ["n4 joined the cluster", "n1 left the cluster"]);
    }

    #[test]
    fn a_shutdown_is_not_a_failure() {
        let (running, mut stopped) = (snapshot(&[(1, true)], 2, 2), snapshot(&[(1, false)], 2, 2));
        stopped.nodes.get_mut(&1).unwrap().shut_down = true;
        assert_eq!(stopped.changes_since(&running), [(Severity::Warning, "n1 was shut down".to_owned())]);
        assert_eq!(stopped.changes_since(&stopped), []);
    }

    #[test]
    fn unknown_master_is_not_a_change() {
        let previous = snapshot(&[], 7, 0);
        assert_eq!(ClusterSnapshot::from_map(&ClusterMap::default(), None, Some(&previous)), previous);
    }
}
