//! Detects when the database replication group is waiting for nodes that may never return, and checks which
//! copy an operator may adopt instead.

use super::group::Group;
use super::plan::MemberReport;
use elpis_node_api::NodeId;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The last reported position of a copy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LastPosition {
    /// The sequence number of the last transaction that the copy had received.
    pub seq: u64,
    /// When the position was reported: cluster time, in Unix milliseconds.
    pub at_ms: i64,
}

/// The state of a database replication group that has no primary and cannot get one automatically while
/// certain nodes are offline.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct BlockedFailover {
    /// The nodes being waited for: the primary, and the candidates that are needed to determine which replica
    /// received the most.
    #[serde(rename = "on")]
    pub waiting_for: BTreeSet<NodeId>,
    /// Live candidates that lost transactions that they had received but not applied.
    pub restarted: BTreeSet<NodeId>,
    /// All members that are not live. An operator who adopts a copy declares these lost.
    pub without: BTreeSet<NodeId>,
    /// The most advanced of the available copies.
    pub best: Option<NodeId>,
    /// The node that an operator chose and that is being promoted.
    pub adopting: Option<NodeId>,
}

/// The reason why a copy cannot be adopted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AdoptError {
    /// The node is not a member of the database replication group, or it is the primary.
    NotMember(NodeId),
    /// The node is live, so it need not be declared lost.
    NodeLive(NodeId),
    /// The node is not live, but was not declared lost.
    NotDeclaredLost(NodeId),
    /// The next primary can be found without data loss.
    NotNeeded,
    /// The node's server is not running, or its copy is unusable.
    NoCopy(NodeId),
    /// The node is live, but its position is unknown.
    UnknownPosition(NodeId),
    /// The node has received more transactions, up to the given sequence number.
    HasNewerData(NodeId, u64),
}

impl AdoptError {
    /// Returns the error message, using `name` to look up node names.
    #[must_use]
    pub fn describe(self, name: impl Fn(NodeId) -> String) -> String {
        match self {
            AdoptError::NotMember(node) => {
                format!("{} has no database copy to adopt, or is already the primary", name(node))
            }
            AdoptError::NodeLive(node) => format!(
                "node {} is up, so its database copy will recover automatically; if the copy is \
                 permanently lost, stop that node first",
                name(node)
            ),
            AdoptError::NotDeclaredLost(node) => format!(
                "{} is also unreachable and may have newer data; start it, or declare it lost with \
                 --without",
                name(node)
            ),
            AdoptError::NotNeeded => {
                "a new primary can be chosen without data loss; wait for the failover to finish".to_owned()
            }
            AdoptError::NoCopy(node) => {
                format!("the database server on {} is not running, or its copy is unusable", name(node))
            }
            AdoptError::UnknownPosition(node) => format!(
                "cannot tell how much data {} has received because its database server is not running; \
                 wait, or stop that node and declare it lost with --without",
                name(node)
            ),
            AdoptError::HasNewerData(node, seq) => {
                format!(
                    "{} has received more transactions (up to {seq}); adopt that node instead",
                    name(node)
                )
            }
        }
    }
}

/// Returns whether the node has no rows: it has no copy, and none is being created.
fn has_no_data(report: &MemberReport) -> bool {
    !report.local.up && report.local.broken
}

fn is_usable(report: &MemberReport) -> bool {
    report.local.up && !report.local.broken
}

/// Returns the nodes that the database replication group is waiting for, or `None` if it is not blocked.
/// `reports` holds the member status reports of live nodes.
#[must_use]
pub fn blocked_failover(
    group: &Group,
    live: &BTreeSet<NodeId>,
    reports: &BTreeMap<NodeId, MemberReport>,
) -> Option<BlockedFailover> {
    let candidates = group.failover_candidates();
    if live.contains(&group.primary) || (!group.failing_over && !candidates.is_empty()) {
        return None;
    }
    let is_incomplete = |node: &NodeId| {
        live.contains(node)
            && reports.get(node).is_some_and(|report| !report.local.up || !report.memory.complete)
    };
    let mut waiting_for: BTreeSet<NodeId> =
        candidates.iter().copied().filter(|node| !live.contains(node)).collect();
    let restarted: BTreeSet<NodeId> = candidates.iter().copied().filter(is_incomplete).collect();
    if !candidates.is_empty() && waiting_for.is_empty() && restarted.is_empty() && group.adopting.is_none() {
        return None;
    }
    waiting_for.insert(group.primary);
    let available = group.members.iter().filter(|(node, _)| **node != group.primary && live.contains(node));
    let rank = available.filter_map(|(node, member)| {
        let report = reports.get(node).filter(|report| is_usable(report))?;
        Some((report.local.received(), member.verified, std::cmp::Reverse(*node)))
    });
    Some(BlockedFailover {
        waiting_for,
        restarted,
        without: group.members.keys().copied().filter(|node| !live.contains(node)).collect(),
        best: rank.max().map(|(_, _, node)| node.0),
        adopting: group.adopting,
    })
}

/// Checks whether the copy on `node` may become the primary if the nodes in `without` are declared lost.
///
/// # Errors
/// If adoption is unnecessary, the copy is unusable, or another node may have more data. The [`AdoptError`]
/// gives the reason.
pub fn check_adoption(
    group: &Group,
    live: &BTreeSet<NodeId>,
    reports: &BTreeMap<NodeId, MemberReport>,
    node: NodeId,
    without: &BTreeSet<NodeId>,
) -> Result<(), AdoptError> {
    if !group.members.contains_key(&node) || node == group.primary {
        return Err(AdoptError::NotMember(node));
    }
    if let Some(alive) = std::iter::once(&group.primary).chain(without).find(|node| live.contains(node)) {
        return Err(AdoptError::NodeLive(*alive));
    }
    if blocked_failover(group, live, reports).is_none() {
        return Err(AdoptError::NotNeeded);
    }
    if let Some(offline) = group.members.keys().find(|node| !live.contains(node) && !without.contains(node)) {
        return Err(AdoptError::NotDeclaredLost(*offline));
    }
    let Some(chosen) = reports.get(&node).filter(|report| is_usable(report)) else {
        return Err(AdoptError::NoCopy(node));
    };
    for other in group.members.keys().filter(|other| **other != node && live.contains(other)) {
        match reports.get(other) {
            Some(report) if has_no_data(report) => {}
            Some(report) if report.local.received() > chosen.local.received() => {
                return Err(AdoptError::HasNewerData(*other, report.local.received()));
            }
            Some(report) if report.local.up => {}
            _ => return Err(AdoptError::UnknownPosition(*other)),
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;
