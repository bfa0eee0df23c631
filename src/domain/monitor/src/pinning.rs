//! Pins, which limit the checks of an agent or a group to a set of nodes. A [site](crate::site) is inherited in the same way.

use crate::setting::{parse_bool, parse_line};
use crate::{AgentId, GroupId};
use std::collections::BTreeMap;

/// Maximum number of nodes in a pin, and of characters in a node's name.
const MAX_NODES: usize = 64;
const MAX_NAME_LEN: usize = 64;

/// Parses node names that are separated by commas or spaces. Returns them sorted and without duplicates.
///
/// # Errors
/// If a name is too long or contains a control character, or there are too many.
pub fn parse_nodes(input: &str) -> Result<Vec<String>, String> {
    let names = input.split(|c: char| c == ',' || c.is_whitespace()).filter(|name| !name.is_empty());
    let mut names = names.map(|name| parse_line(name, MAX_NAME_LEN)).collect::<Result<Vec<_>, _>>()?;
    names.sort_unstable();
    names.dedup();
    match names.len() {
        count if count > MAX_NODES => Err(format!("too many nodes ({count}); the maximum is {MAX_NODES}")),
        _ => Ok(names),
    }
}

/// Parses whether the pin to `nodes` falls back to any node.
///
/// # Errors
/// If the input is not a boolean, or there is no pin to which it could apply.
pub fn parse_fallback(input: &str, nodes: &[String]) -> Result<bool, String> {
    match parse_bool(input)? {
        true if nodes.is_empty() => {
            Err("the fallback needs pinned nodes; set them here too, or turn it off. An \
            inherited pin has the fallback of its group"
                .to_owned())
        }
        has_fallback => Ok(has_fallback),
    }
}

/// Returns the rendezvous hash of an agent and a node. The available node with the highest value runs the agent's
/// checks, so only the agents of a failed node move, and they return when it recovers.
pub fn node_weight(agent: AgentId, node: &str) -> u64 {
    // The finalizer of SplitMix64. Every node must compute the same value, which `DefaultHasher` does not promise.
    let mix = |value: u64| {
        let value = (value ^ (value >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let value = (value ^ (value >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        value ^ (value >> 31)
    };
    node.bytes().fold(mix(agent.0.into()), |hash, byte| mix(hash ^ u64::from(byte)))
}

/// A group's place in the hierarchy, and its own pin and site.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupPin {
    /// The group's ID.
    pub id: GroupId,
    /// The parent group; 0 = none.
    pub parent: GroupId,
    /// The group's name.
    pub name: String,
    /// The pinned nodes; empty = those of the parent group.
    pub nodes: Vec<String>,
    /// Whether other nodes run the checks that the pinned nodes cannot.
    pub has_fallback: bool,
    /// The site setting; empty = that of the parent group.
    pub site: String,
}

/// The group hierarchy with its pins, by group ID.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupPins(pub BTreeMap<GroupId, GroupPin>);

impl GroupPins {
    /// Returns the group whose pin applies in `group`: that group itself, or its nearest ancestor with a pin.
    pub fn nearest(&self, group: GroupId) -> Option<&GroupPin> {
        self.lineage(group).find(|one| !one.nodes.is_empty())
    }

    fn lineage(&self, group: GroupId) -> impl Iterator<Item = &GroupPin> {
        // The limit ends the search if the stored hierarchy has a cycle.
        std::iter::successors(self.0.get(&group), |one| self.0.get(&one.parent)).take(self.0.len())
    }

    /// Returns the site of an agent in `group` whose `own` setting takes precedence; empty = none.
    pub fn site<'a>(&'a self, own: &'a str, group: GroupId) -> &'a str {
        let mut settings = std::iter::once(own).chain(self.lineage(group).map(|one| one.site.as_str()));
        crate::site::selected_by(settings.find(|setting| !setting.is_empty()).unwrap_or_default())
    }

    /// Returns the nodes of the pin that applies in `group` (empty = any node), and whether it has a fallback.
    pub fn inherited(&self, group: GroupId) -> (&[String], bool) {
        self.nearest(group).map(|pin| (pin.nodes.as_slice(), pin.has_fallback)).unwrap_or_default()
    }

    /// Like [`GroupPins::inherited`], for an agent in `group` whose `own` pin takes precedence.
    pub fn effective<'a>(&'a self, own: (&'a [String], bool), group: GroupId) -> (&'a [String], bool) {
        if own.0.is_empty() { self.inherited(group) } else { own }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_a_set_of_names() {
        assert_eq!(parse_nodes(" n2,n1  n2,\n").unwrap(), ["n1", "n2"]);
        assert!(parse_nodes("").unwrap().is_empty());
        assert!(parse_nodes("n\u{7}").is_err() && parse_nodes(&"n".repeat(65)).is_err());
        let many: Vec<String> = (0..65).map(|number| format!("n{number}")).collect();
        assert!(parse_nodes(&many.join(",")).unwrap_err().starts_with("too many nodes"));
    }

    #[test]
    fn own_pin_precedes_the_nearest_group_pin() {
        let group = |(id, parent, nodes): (u32, u32, &str)| {
            let (id, parent, nodes) = (GroupId(id), GroupId(parent), parse_nodes(nodes).unwrap());
            let site = ["", "a", "", "cluster", "", ""][id.0 as usize].to_owned();
            (id, GroupPin { id, parent, name: String::new(), nodes, has_fallback: id.0 == 2, site })
        };
        let pins =
            GroupPins([(1, 0, "n1"), (2, 1, "n2"), (3, 2, ""), (4, 5, ""), (5, 4, "")].map(group).into());
        let [n1, n2, n3] = ["n1", "n2", "n3"].map(|name| [name.to_owned()]);
        assert_eq!(pins.effective((&[], true), GroupId(1)), (&n1[..], false));
        assert_eq!(pins.effective((&[], false), GroupId(3)), (&n2[..], true));
        assert_eq!(pins.effective((&n3, false), GroupId(3)), (&n3[..], false));
        assert!(pins.inherited(GroupId(4)).0.is_empty() && pins.inherited(GroupId(9)).0.is_empty());
        let sites = [("", 2), ("b", 2), ("cluster", 2), ("", 3), ("", 4)];
        assert_eq!(sites.map(|(own, group)| pins.site(own, GroupId(group))), ["a", "b", "", "", ""]);
    }

    #[test]
    fn spreads_agents_evenly() {
        for node in ["n1", "n2", "n3"] {
            let runner = |id| ["n1", "n2", "n3"].into_iter().max_by_key(|one| node_weight(AgentId(id), one));
            let count = (1..=3000).filter(|id| runner(*id) == Some(node)).count();
            assert!((900..1100).contains(&count), "{node}: {count}");
        }
    }
}
