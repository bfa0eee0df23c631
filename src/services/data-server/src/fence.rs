//! Determines which fence rows a new shard owner must raise before it reads state. No I/O.

use elpis_node_api::{ClusterMap, NodeId, Role};
use std::collections::BTreeMap;

/// The roles whose writers modify the state of monitored agents.
const WRITER_ROLES: [Role; 2] = [Role::NetworkServer, Role::DataServer];

/// Returns the name of a writer's fence row.
pub(crate) fn writer_name(node: &str, role: Role) -> String {
    format!("{node}/{}", role.as_str())
}

/// The sessions to which this process has raised other nodes' fence rows.
#[derive(Clone, Debug, Default)]
pub(crate) struct RaisedFences {
    sessions: BTreeMap<String, u64>,
}

impl RaisedFences {
    /// Returns the rows to raise before reading state under this map: those of every other node whose session
    /// has increased.
    pub(crate) fn rows_to_raise(&self, map: &ClusterMap, me: NodeId) -> Vec<(String, u64)> {
        map.nodes
            .iter()
            .filter(|(id, _)| **id != me)
            .flat_map(|(_, node)| WRITER_ROLES.map(|role| (writer_name(&node.name, role), node.session)))
            .filter(|(writer, session)| self.sessions.get(writer).is_none_or(|raised_to| raised_to < session))
            .collect()
    }

    /// Records that these rows have been raised.
    pub(crate) fn mark_raised(&mut self, rows: &[(String, u64)]) {
        for (writer, session) in rows {
            let raised_to = self.sessions.entry(writer.clone()).or_default();
            *raised_to = (*session).max(*raised_to);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn raises_rows_of_other_nodes_when_their_session_increases() {
        let node = |name: &str, session| elpis_node_api::Node {
            name: name.into(),
            session,
            live: true,
            spool_address: String::new(),
            gate_address: String::new(),
            spki: String::new(),
        };
        let mut map =
            ClusterMap { nodes: [(1, node("a", 4)), (2, node("b", 5))].into(), ..ClusterMap::default() };
        let mut fences = RaisedFences::default();
        let rows = fences.rows_to_raise(&map, 1);
        assert_eq!(rows, [("b/network-server".to_owned(), 5), ("b/data-server".to_owned(), 5)]);
        fences.mark_raised(&rows);
        assert_eq!(fences.rows_to_raise(&map, 1), []);
        map.nodes.insert(2, node("b", 6));
        assert_eq!(fences.rows_to_raise(&map, 1).len(), 2);
        assert_eq!(fences.rows_to_raise(&map, 2).len(), 2);
    }
}
