//! Derives cluster events from the difference between two snapshots. Pure.

use elpis_monitor::Severity;
use elpis_node_api::{Map, NodeId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Snapshot of the cluster. It is stored as JSON, so fields may be added but never changed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Seen {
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
    /// The node's session number, which changes with every restart.
    session: u64,
}

impl Seen {
    /// Takes a snapshot. If `master` is `None` (currently unknown), the previous master is kept.
    pub(super) fn of(map: &Map, master: Option<NodeId>, before: Option<&Seen>) -> Seen {
        // A new node is included only once it is live.
        let is_there = |(id, node): &(&NodeId, &elpis_node_api::Node)| {
            node.live || before.is_none_or(|before| before.nodes.contains_key(*id))
        };
        let node = |(id, node): (&NodeId, &elpis_node_api::Node)| {
            (*id, Node { name: node.name.clone(), live: node.live, session: node.session })
        };
        Seen {
            nodes: map.nodes.iter().filter(is_there).map(node).collect(),
            master: master.or(before.map(|before| before.master)).unwrap_or_default(),
            primary: map.database.as_ref().map_or(0, |database| database.primary),
        }
    }

    fn name(&self, node: NodeId) -> String {
        self.nodes.get(&node).map_or_else(|| format!("node {node}"), |node| node.name.clone())
    }

    /// Returns the events that have occurred since `previous`.
    pub(super) fn since(&self, before: &Seen) -> Vec<(Severity, String)> {
        let mut news = Vec::new();
        for (id, node) in &self.nodes {
            let name = &node.name;
            let was = before.nodes.get(id);
            match was.map(|was| was.live) {
                None => news.push((Severity::Informational, format!("{name} joined the cluster"))),
                Some(true) if !node.live => {
                    news.push((
                        Severity::Critical,
                        format!("{name} is down: other nodes are taking over its work"),
                    ));
                }
                Some(false) if node.live => news.push((Severity::Normal, format!("{name} is back online"))),
                Some(true) if was.is_some_and(|was| was.session != node.session) => {
                    news.push((Severity::Informational, format!("{name} was briefly unreachable")));
                }
                Some(_) => {}
            }
        }
        for (_, node) in before.nodes.iter().filter(|(id, _)| !self.nodes.contains_key(id)) {
            news.push((Severity::Informational, format!("{} left the cluster", node.name)));
        }
        if self.master != before.master && self.master != 0 {
            let text = format!(
                "{} is now the master (previously {})",
                self.name(self.master),
                before.name(before.master)
            );
            news.push((Severity::Informational, text));
        }
        if self.primary != before.primary && self.primary != 0 {
            let text = format!(
                "{} is now the database primary (previously {})",
                self.name(self.primary),
                before.name(before.primary)
            );
            news.push((Severity::Informational, text));
        }
        news
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn seen(nodes: &[(NodeId, bool)], master: NodeId, primary: NodeId) -> Seen {
        let node =
            |(id, live): &(NodeId, bool)| (*id, Node { name: format!("n{id}"), live: *live, session: 1 });
        Seen { nodes: nodes.iter().map(node).collect(), master, primary }
    }

    #[test]
    fn a_plug_that_is_pulled_makes_three_events_and_its_return_one() {
        let well = seen(&[(1, true), (2, true), (3, true)], 1, 1);
        let without = seen(&[(1, false), (2, true), (3, true)], 2, 3);
        assert_eq!(well.since(&well), []);
        let texts =
            |news: Vec<(Severity, String)>| news.into_iter().map(|(_, text)| text).collect::<Vec<_>>();
        assert_eq!(without.since(&well)[0].0, Severity::Critical);
        assert_eq!(
            texts(without.since(&well)),
            [
                "n1 is down: other nodes are taking over its work",
                "n2 is now the master (previously n1)",
                "n3 is now the database primary (previously n1)"
            ]
        );
        let back = seen(&[(1, true), (2, true), (3, true)], 2, 3);
        assert_eq!(texts(back.since(&without)), ["n1 is back online"]);
        let mut anew = back.clone();
        anew.nodes.get_mut(&2).unwrap().session = 2;
        assert_eq!(texts(anew.since(&back)), ["n2 was briefly unreachable"]);
        let other = seen(&[(2, true), (3, true), (4, true)], 2, 3);
        assert_eq!(texts(other.since(&back)), ["n4 joined the cluster", "n1 left the cluster"]);
    }

    #[test]
    fn an_unknown_master_is_no_news() {
        let before = seen(&[], 7, 0);
        assert_eq!(Seen::of(&Map::default(), None, Some(&before)), before);
    }
}
