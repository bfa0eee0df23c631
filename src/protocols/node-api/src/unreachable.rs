//! The targets that one node cannot reach although another can.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;

/// These limits keep heartbeats and lease renewals small.
const MAX_NODES: usize = 32;
const MAX_TARGETS: usize = 5;
const MAX_TARGET_CHARS: usize = 60;

/// The checks that were moved away from a node because it cannot reach their targets.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct UnreachableTargets {
    /// Name of the node.
    pub node: String,
    /// Number of checks.
    pub checks: u32,
    /// Some of their hosts.
    pub targets: Vec<String>,
    /// Their shortest interval, which is how long a data server that has lost its memory takes to notice again.
    pub interval_s: u32,
}

impl UnreachableTargets {
    /// Maximum number of pollers in a data server's list. A list with this many is a changing sample of them.
    pub const MAX_POLLERS: usize = 16;

    /// Combines entries into one per node, of bounded size. The result does not depend on their order.
    pub fn merge(entries: impl IntoIterator<Item = UnreachableTargets>) -> Vec<UnreachableTargets> {
        UnreachableTargets::merge_all(entries).take(MAX_NODES).collect()
    }

    /// Like [`UnreachableTargets::merge`], for any number of nodes and pollers.
    pub fn merge_all(
        entries: impl IntoIterator<Item = UnreachableTargets>,
    ) -> impl Iterator<Item = UnreachableTargets> {
        let mut by_node = BTreeMap::<String, UnreachableTargets>::new();
        for UnreachableTargets { node, checks, targets, interval_s } in entries {
            let merged = by_node.entry(node).or_insert_with_key(|node| UnreachableTargets {
                node: node.clone(),
                interval_s,
                ..UnreachableTargets::default()
            });
            merged.checks = merged.checks.saturating_add(checks);
            merged.interval_s = merged.interval_s.min(interval_s);
            merged.targets.extend(targets.into_iter().filter(|target| !target.is_empty()).map(shorten));
            merged.targets.sort_unstable();
            merged.targets.dedup();
            merged.targets.truncate(MAX_TARGETS);
        }
        by_node.into_values().filter(|merged| merged.checks > 0)
    }
}

fn shorten(mut target: String) -> String {
    if let Some((end, _)) = target.char_indices().nth(MAX_TARGET_CHARS) {
        target.replace_range(end.., "…");
    }
    target
}

/// Describes the failure and its remedies.
impl fmt::Display for UnreachableTargets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let UnreachableTargets { node, checks, targets, .. } = self;
        let targets = match targets.len() {
            0 => "some targets".to_owned(),
            MAX_TARGETS if *checks as usize > MAX_TARGETS => {
                format!("targets such as {}", targets.join(", "))
            }
            _ => targets.join(", "),
        };
        let moved =
            if *checks == 1 { "check has moved to another node" } else { "checks have moved to other nodes" };
        write!(
            f,
            "{node} cannot reach {targets}, so {checks} {moved}. Repair its routes, firewall rules or DNS, or pin the \
             checks to other nodes"
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(node: &str, target: &str, interval_s: u32) -> UnreachableTargets {
        UnreachableTargets { node: node.to_owned(), checks: 1, targets: vec![target.to_owned()], interval_s }
    }

    #[test]
    fn merges_into_one_bounded_entry_per_node() {
        let mut checks: Vec<_> = (0..200).map(|i| check("n1", &format!("h{}", i % 10), 300 - i)).collect();
        checks.push(check("n2", &"ä".repeat(300), 5));
        let merged = UnreachableTargets::merge(checks.clone());
        assert_eq!((merged.len(), merged[0].interval_s), (2, 101));
        let text = merged[0].to_string();
        assert!(
            text.starts_with("n1 cannot reach targets such as h0, h1, h2, h3, h4, so 200 checks have"),
            "{text}"
        );
        assert_eq!(merged[1].targets, ["ä".repeat(MAX_TARGET_CHARS) + "…"]);
        let in_stages = checks.rchunks(7).flat_map(|some| UnreachableTargets::merge(some.to_vec()));
        assert_eq!(UnreachableTargets::merge(in_stages), merged);
    }
}
