//! The rights that each user has in the source, by group.

use crate::{Row, Source};
use std::collections::{BTreeMap, BTreeSet, HashMap};

/// The ID that stands for all groups in the source.
pub(super) const ALL_GROUPS: i64 = 0;

/// The source's grants.
pub(super) struct SourceGrants<'a> {
    pub(super) profiles: HashMap<i64, &'a Row>,
    /// By the user's name in lower case.
    by_user: HashMap<String, Vec<&'a Row>>,
    /// The groups that inherit each group's grants directly.
    heirs: BTreeMap<i64, Vec<i64>>,
}

/// The profiles that a user holds for all modules, each with the groups in which it applies.
#[derive(Default)]
pub(super) struct Holdings<'a>(Vec<(&'a Row, BTreeSet<i64>)>);

impl<'a> SourceGrants<'a> {
    pub(super) fn new(source: &'a Source) -> SourceGrants<'a> {
        let profiles = source.table("tperfil").by_id("id_perfil");
        let mut grants = SourceGrants { profiles, by_user: HashMap::new(), heirs: BTreeMap::new() };
        for row in source.table("tusuario_perfil").rows() {
            grants.by_user.entry(row.text("id_usuario").to_lowercase()).or_default().push(row);
        }
        let groups = source.table("tgrupo").by_id("id_grupo");
        for row in source.table("tgrupo").rows() {
            if groups.get(&row.int("parent")).is_some_and(|parent| parent.flag("propagate")) {
                grants.heirs.entry(row.int("parent")).or_default().push(row.int("id_grupo"));
            }
        }
        grants
    }

    pub(super) fn of_user(&self, user: &Row) -> &[&'a Row] {
        self.by_user.get(&user.text("id_user").to_lowercase()).map_or(&[], Vec::as_slice)
    }

    pub(super) fn holdings(&self, user: &Row) -> Holdings<'a> {
        let unlimited = self.of_user(user).iter().filter(|row| !has_tags(row));
        Holdings(
            unlimited
                .filter_map(|row| Some((*self.profiles.get(&row.int("id_perfil"))?, self.reach(row))))
                .collect(),
        )
    }

    /// Returns the groups in which a grant applies.
    pub(super) fn reach(&self, grant: &Row) -> BTreeSet<i64> {
        let group = grant.int("id_grupo");
        if grant.flag("no_hierarchy") { BTreeSet::from([group]) } else { descendants(group, &self.heirs) }
    }
}

impl Holdings<'_> {
    /// Returns the first of these columns of `tperfil` that the user lacks in a group.
    pub(super) fn missing(&self, rights: &[&'static str], group: i64) -> Option<&'static str> {
        let here =
            || self.0.iter().filter(|(_, reach)| reach.contains(&group) || reach.contains(&ALL_GROUPS));
        rights.iter().copied().find(|right| !here().any(|(profile, _)| profile.flag(right)))
    }
}

pub(super) fn has_tags(grant: &Row) -> bool {
    !grant.raw("tags").trim().is_empty()
}

/// Returns `top` and all below it. The tree may have cycles.
pub(super) fn descendants<T: Copy + Ord>(top: T, children: &BTreeMap<T, Vec<T>>) -> BTreeSet<T> {
    let (mut found, mut pending) = (BTreeSet::new(), vec![top]);
    while let Some(next) = pending.pop() {
        if found.insert(next) {
            pending.extend(children.get(&next).into_iter().flatten().copied());
        }
    }
    found
}
