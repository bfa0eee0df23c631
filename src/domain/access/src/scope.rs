//! Sets of agent groups.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The ID of an agent group.
pub type GroupId = u32;

/// The agent groups in which a permission applies.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Scope {
    /// All groups, including future ones, and the objects that belong to no group.
    All,
    /// These groups. Their subgroups are listed too.
    Groups(Arc<BTreeSet<GroupId>>),
}

impl Scope {
    /// Returns the scope of exactly these groups.
    pub fn of(groups: impl IntoIterator<Item = GroupId>) -> Scope {
        Scope::Groups(Arc::new(groups.into_iter().collect()))
    }

    /// Returns the scope of `roots` and their descendants. `tree` holds each group's ID and that of its parent; a root
    /// that is not in it has been deleted, and is ignored.
    pub fn with_subgroups(roots: &BTreeSet<GroupId>, tree: &[(GroupId, GroupId)]) -> Scope {
        let mut children = BTreeMap::<GroupId, Vec<GroupId>>::new();
        for &(group, parent) in tree {
            children.entry(parent).or_default().push(group);
        }
        let mut pending: Vec<GroupId> =
            tree.iter().map(|&(group, _)| group).filter(|group| roots.contains(group)).collect();
        let mut groups = BTreeSet::new();
        while let Some(group) = pending.pop() {
            if groups.insert(group) {
                pending.extend(children.get(&group).into_iter().flatten());
            }
        }
        Scope::Groups(Arc::new(groups))
    }

    /// Returns whether the scope is [`Scope::All`].
    pub fn is_all(&self) -> bool {
        *self == Scope::All
    }

    /// Returns whether the scope contains no group.
    pub fn is_empty(&self) -> bool {
        matches!(self, Scope::Groups(groups) if groups.is_empty())
    }

    /// Returns whether the scope contains a group.
    pub fn contains(&self, group: GroupId) -> bool {
        match self {
            Scope::All => true,
            Scope::Groups(groups) => groups.contains(&group),
        }
    }

    /// Returns whether the scope contains everything that `other` does.
    pub fn covers(&self, other: &Scope) -> bool {
        match (self, other) {
            (Scope::All, _) => true,
            (Scope::Groups(_), Scope::All) => false,
            (Scope::Groups(own), Scope::Groups(other)) => own.is_superset(other),
        }
    }

    /// Returns the groups that are in both scopes.
    #[must_use]
    pub fn intersection(&self, other: &Scope) -> Scope {
        match (self, other) {
            (Scope::All, scope) | (scope, Scope::All) => scope.clone(),
            (Scope::Groups(own), Scope::Groups(other)) => Scope::of(own.intersection(other).copied()),
        }
    }
}
