//! The hierarchy of agent groups.

use elpis_monitor::GroupId;
use elpis_monitor::format::natural_cmp;
use elpis_reports::labels::group_label;
use elpis_store::Group;
use std::collections::{HashMap, HashSet};

/// All groups in display order: each is followed by its subgroups, and siblings are sorted by name.
pub struct GroupTree {
    /// Each group with the number of its ancestors.
    rows: Vec<(Group, usize)>,
    positions: HashMap<GroupId, usize>,
}

impl GroupTree {
    pub fn new(mut groups: Vec<Group>) -> GroupTree {
        groups.sort_by(|a, b| natural_cmp(group_label(&b.name), group_label(&a.name)));
        let ids: HashSet<GroupId> = groups.iter().map(|group| group.id).collect();
        let mut children: HashMap<Option<GroupId>, Vec<Group>> = HashMap::new();
        for group in groups {
            children.entry(Some(group.parent).filter(|parent| ids.contains(parent))).or_default().push(group);
        }
        let mut take = |parent: Option<GroupId>, depth: usize| -> Vec<(Group, usize)> {
            children.remove(&parent).into_iter().flatten().map(|group| (group, depth)).collect()
        };
        let (mut rows, mut pending) = (Vec::new(), take(None, 0));
        while let Some((group, depth)) = pending.pop() {
            pending.extend(take(Some(group.id), depth + 1));
            rows.push((group, depth));
        }
        let positions = rows.iter().map(|(group, _)| group.id).zip(0..).collect();
        GroupTree { rows, positions }
    }

    pub fn rows(&self) -> &[(Group, usize)] {
        &self.rows
    }

    pub fn get(&self, id: GroupId) -> Option<&Group> {
        Some(&self.rows.get(*self.positions.get(&id)?)?.0)
    }

    /// Returns a group's label; empty if it does not exist.
    pub fn label(&self, id: GroupId) -> &str {
        self.get(id).map_or("", |group| group_label(&group.name))
    }

    /// Returns a group and its ancestors.
    pub fn path_to_root(&self, id: GroupId) -> impl Iterator<Item = GroupId> {
        std::iter::successors(self.get(id), |group| self.get(group.parent)).map(|group| group.id)
    }

    /// Returns whether `id` is the group `ancestor` or one of its subgroups.
    pub fn is_within(&self, id: GroupId, ancestor: GroupId) -> bool {
        self.path_to_root(id).any(|one| one == ancestor)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use elpis_store::Secret;

    #[test]
    fn lists_subgroups_below_their_parents_in_natural_order() {
        let groups = [(1, "Web", 0), (2, "rack 10", 1), (3, "rack 2", 1), (4, "Mail", 0), (5, "Shop", 3)];
        let group = |(id, name, parent): (u32, &str, u32)| Group {
            id: GroupId(id),
            name: name.to_owned(),
            parent: GroupId(parent),
            password: Secret::new(String::new()),
            disabled: false,
        };
        let tree = GroupTree::new(groups.map(group).into());
        let rows: Vec<_> = tree.rows().iter().map(|(group, depth)| (group.id.0, *depth)).collect();
        assert_eq!(rows, [(4, 0), (1, 0), (3, 1), (5, 2), (2, 1)]);
        assert!(tree.is_within(GroupId(5), GroupId(1)) && !tree.is_within(GroupId(1), GroupId(5)));
    }
}
