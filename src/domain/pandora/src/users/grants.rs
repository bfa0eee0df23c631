//! Decides which grants a user gets. A grant in Elpis covers all subgroups and all modules, so it is made only where the
//! user has the same rights in the source throughout.

use super::needs_second_factor;
use super::roles::{self, ROLE, SECOND_FACTOR};
use crate::{Context, Item, Kind, Row};
use elpis_access::Preset;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet, HashMap};

/// The ID that stands for all groups in the source.
const ALL_GROUPS: i64 = 0;

/// The source's grants, and the group trees of both systems.
pub(super) struct Grants<'a> {
    context: Context<'a>,
    profiles: HashMap<i64, &'a Row>,
    /// By the user's name in lower case.
    by_user: HashMap<String, Vec<&'a Row>>,
    /// The groups in the source that inherit each group's grants directly.
    heirs: BTreeMap<i64, Vec<i64>>,
    /// The direct subgroups in Elpis, where groups may have been added or moved.
    subgroups: BTreeMap<&'a str, Vec<&'a str>>,
    /// The source's groups that each group of Elpis stands for.
    origins: HashMap<&'a str, Vec<i64>>,
}

/// A profile that a user holds for all modules, and the groups in which it applies in the source.
type Holding<'a> = (&'a Row, BTreeSet<i64>);

impl<'a> Grants<'a> {
    pub(super) fn new(context: Context<'a>) -> Grants<'a> {
        let Context { source, catalog, .. } = context;
        let mut grants = Grants {
            context,
            profiles: source.table("tperfil").by_id("id_perfil"),
            by_user: HashMap::new(),
            heirs: BTreeMap::new(),
            subgroups: BTreeMap::new(),
            origins: HashMap::new(),
        };
        for row in source.table("tusuario_perfil").rows() {
            grants.by_user.entry(row.text("id_usuario").to_lowercase()).or_default().push(row);
        }
        let mut existing = BTreeSet::new();
        for group in catalog.existing_items("groups") {
            let [name, parent] = ["name", "parent"].map(|key| group[key].as_str().unwrap_or_default());
            existing.insert(name);
            grants.subgroups.entry(parent).or_default().push(name);
        }
        let groups = source.table("tgrupo").by_id("id_grupo");
        for row in source.table("tgrupo").rows() {
            let (id, parent) = (row.int("id_grupo"), row.int("parent"));
            if groups.get(&parent).is_some_and(|parent| parent.flag("propagate")) {
                grants.heirs.entry(parent).or_default().push(id);
            }
            let Some(name) = grants.group_name(id) else { continue };
            grants.origins.entry(name).or_default().push(id);
            if let Some(parent) = grants.group_name(parent).filter(|_| !existing.contains(name)) {
                grants.subgroups.entry(parent).or_default().push(name);
            }
        }
        grants
    }

    /// Returns a user's grants as pairs of role and group, and notes those that are withheld.
    pub(super) fn of_user(&self, user: &Row, item: &mut Item) -> Value {
        let mut granted = BTreeSet::new();
        if user.flag("is_admin") {
            granted.insert((Preset::Administrator.name(), None));
        } else if let Some(rows) = self.by_user.get(&user.text("id_user").to_lowercase()) {
            let unlimited = rows.iter().filter(|row| !has_tags(row));
            let holdings: Vec<Holding<'a>> = unlimited
                .filter_map(|row| Some((*self.profiles.get(&row.int("id_perfil"))?, self.reach(row))))
                .collect();
            for row in rows {
                granted.extend(self.translate(row, &holdings, item));
            }
        }
        if needs_second_factor(self.context, user) {
            match (item.refer(self.context, ROLE, SECOND_FACTOR), granted.first().copied()) {
                (Some(role), Some((_, group))) => {
                    granted.insert((role.name.as_str(), group));
                    item.differs("The user must set up a second factor at the first sign-in.");
                }
                (Some(role), None) => {
                    item.differs(format!("With the user's first role, also grant {}.", role.name))
                }
                (None, _) => item.skip(
                    "The role that requires a second factor was not imported. Fix that, and import again.",
                ),
            }
        }
        json!(granted)
    }

    /// Summarizes a user's access in the source and the groups that `item` grants, so that a later import can report a change.
    pub(super) fn summary(&self, user: &Row, item: &Item) -> String {
        let rows = self.by_user.get(&user.text("id_user").to_lowercase()).into_iter().flatten();
        let grants = rows.map(|row| {
            [row.int("id_perfil"), row.int("id_grupo"), row.int("no_hierarchy"), has_tags(row).into()]
        });
        let flags =
            ["is_admin", "not_login", "allowed_ip_active", "login_blocked"].map(|column| user.int(column));
        let groups = item.requires.iter().filter(|(kind, _)| *kind == Kind::GROUP).map(|(_, id)| id);
        json!([
            BTreeSet::from_iter(groups),
            flags,
            needs_second_factor(self.context, user),
            BTreeSet::from_iter(grants)
        ])
        .to_string()
    }

    fn translate(
        &self,
        row: &Row,
        holdings: &[Holding<'_>],
        item: &mut Item,
    ) -> Vec<(&'a str, Option<&'a str>)> {
        let (profile_id, group_id) = (row.int("id_perfil"), row.int("id_grupo"));
        let (profile, role) = (self.profiles.get(&profile_id), item.refer(self.context, ROLE, profile_id));
        let group = self.group_name(group_id);
        let Some((profile, role)) = profile.zip(role).filter(|_| group.is_some() || group_id == ALL_GROUPS)
        else {
            item.differs(format!("The grant of profile {profile_id} in group {group_id} is left out, because one of them was not imported."));
            return Vec::new();
        };
        let (role, rights) = (role.name.as_str(), roles::rights(profile));
        let is_held = |id: &i64| {
            let here =
                || holdings.iter().filter(|(_, reach)| reach.contains(id) || reach.contains(&ALL_GROUPS));
            rights.iter().all(|right| here().any(|(profile, _)| profile.flag(right)))
        };
        // Returns a group that a grant in `top` would open to the user.
        let excess = |top: &'a str| {
            let is_open = |name: &&str| {
                self.origins.get(name).map_or(is_held(&ALL_GROUPS), |ids| ids.iter().all(is_held))
            };
            descendants(top, &self.subgroups).into_iter().find(|name| !is_open(name))
        };
        let why = match group.and_then(excess) {
            _ if !is_held(&group_id) && has_tags(row) => {
                Some("it is limited to tagged modules, and would cover all".to_owned())
            }
            _ if !is_held(&group_id) => Some("it would also show agents and events".to_owned()),
            excess => excess.map(|name| format!("it would also cover the group {name}")),
        };
        if let Some(why) = &why {
            let place = group.unwrap_or("all groups");
            item.differs(format!("The role {role} in {place} is withheld, because {why}. If that is acceptable, add it with `elpis user grant`."));
        }
        if group_id == ALL_GROUPS {
            return Vec::from_iter(why.is_none().then_some((role, None)));
        }
        // A subgroup needs its own grant if the one above it is withheld, or if Elpis has it elsewhere.
        let (mut covered, mut granted) = (BTreeSet::new(), Vec::new());
        for id in [group_id].into_iter().chain(self.reach(row)) {
            if let Some(name) =
                self.group_name(id).filter(|name| !covered.contains(name) && excess(name).is_none())
            {
                item.refer(self.context, Kind::GROUP, id);
                covered.extend(descendants(name, &self.subgroups));
                granted.push((role, Some(name)));
            }
        }
        granted
    }

    /// Returns the groups in which a grant applies in the source.
    fn reach(&self, grant: &Row) -> BTreeSet<i64> {
        let group = grant.int("id_grupo");
        if grant.flag("no_hierarchy") { BTreeSet::from([group]) } else { descendants(group, &self.heirs) }
    }

    fn group_name(&self, id: i64) -> Option<&'a str> {
        self.context.catalog.get(Kind::GROUP, id).map(|group| group.name.as_str())
    }
}

fn has_tags(grant: &Row) -> bool {
    !grant.raw("tags").trim().is_empty()
}

/// Returns `top` and all below it. The tree may have cycles.
fn descendants<T: Copy + Ord>(top: T, children: &BTreeMap<T, Vec<T>>) -> BTreeSet<T> {
    let (mut found, mut pending) = (BTreeSet::new(), vec![top]);
    while let Some(next) = pending.pop() {
        if found.insert(next) {
            pending.extend(children.get(&next).into_iter().flatten().copied());
        }
    }
    found
}
