//! Chooses a successor for a primary that is low on disk space.

use super::{Group, Report, Room};
use elpis_node_api::NodeId;
use std::collections::BTreeMap;

/// Returns the failover candidates whose disk is at a better level than the primary's.
pub(super) fn roomier<'a>(
    group: &Group,
    current: &'a BTreeMap<NodeId, &'a Report>,
) -> impl Iterator<Item = (NodeId, &'a Report)> {
    let room = current.get(&group.primary).map_or(Room::Enough, |head| head.local.room);
    let heirs = group.heirs();
    let there = current.iter().filter(move |(node, _)| heirs.contains(node));
    there
        .filter(move |(_, report)| report.local.up && !report.local.broken && report.local.room < room)
        .map(|(node, report)| (*node, *report))
}

/// Returns the candidate that should take over from a working primary whose disk is critical. `is_caught_up`
/// returns whether an applied position is recent enough. Returns `None` if no disk has more space, because
/// the primary would only move back.
pub(super) fn next_with_room(
    group: &Group,
    current: &BTreeMap<NodeId, &Report>,
    near: impl Fn(u64) -> bool,
) -> Option<NodeId> {
    let room = current.get(&group.primary).map_or(Room::Enough, |head| head.local.room);
    // If only one of several replicas acknowledges, a switchover would temporarily leave a single copy.
    let one_left = group.ack_set.len() < 2 && group.members.len() > 2;
    if room < Room::Critical || (one_left && room < Room::Full) {
        return None;
    }
    ready(roomier(group, current), near)
}

/// Returns the candidate that could take over immediately. Among several, picks the one with the best disk
/// level.
pub(super) fn ready<'a>(
    among: impl Iterator<Item = (NodeId, &'a Report)>,
    near: impl Fn(u64) -> bool,
) -> Option<NodeId> {
    let fit = |report: &Report| {
        let local = &report.local;
        local.connected && local.sql && local.acks && report.memory.whole && near(local.applied_seq)
    };
    let fit = among.filter(|(_, report)| fit(report));
    fit.min_by_key(|(node, report)| (report.local.room, *node)).map(|(node, _)| node)
}

#[cfg(test)]
mod tests;
