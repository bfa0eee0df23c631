//! Decides whether an object that a group owns receives other groups' data. Performs no I/O.

use super::tree::Tree;
use crate::admin::settings::SEPARATE_CUSTOMERS;
use crate::db::command::DEFAULT_GROUP;
use crate::{AuditAction, AuditChange, Scope};
use std::collections::BTreeSet;

/// Maximum number of exposures that one command describes.
const MAX_DESCRIBED: usize = 10;

/// A type of object that delivers data while nobody's permissions limit it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Carrier {
    /// An alert rule, which delivers to channels.
    Rule,
    /// A report schedule, which fills a report.
    Schedule,
    /// A report schedule, which sends to an address of a group's channel. It is surveyed as a [`Carrier::Schedule`].
    Mailing,
    /// A share link, which fills a dashboard or a map.
    ShareLink,
    /// A compound alert, which shows its result on an agent.
    Compound,
    /// A service, a synthetic module or a prediction, which shows its result on an agent.
    Derived,
}

impl Carrier {
    pub(super) const ALL: [Carrier; 5] =
        [Carrier::Rule, Carrier::Schedule, Carrier::ShareLink, Carrier::Compound, Carrier::Derived];
}

/// Something that determines what a [`Flow`] delivers, or where.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Part {
    Rule(u32),
    /// By name, because the audit record of an override has only that of its rotation.
    Channel(String),
    Compound(u32),
    Derived(u32),
    Schedule(u32),
    Report(u32),
    ShareLink(u32),
    Dashboard(u32),
    Map(u32),
    Graph(u32),
    StatusPage(u32),
    User(String),
    Roles,
    /// An agent's group. Flows depend on it through derived modules, compound alerts, saved graphs and maps.
    Agent(u32),
    /// What all flows depend on: the tree of groups, and whether customers are separated.
    Everything,
}

impl Part {
    pub(super) fn channel(name: &str) -> Part {
        Part::Channel(name.to_lowercase())
    }

    pub(super) fn user(name: &str) -> Part {
        Part::User(name.to_lowercase())
    }

    /// Returns the carriers whose flows can have this part.
    pub(super) fn carriers(&self) -> &'static [Carrier] {
        match self {
            Part::Rule(_) => &[Carrier::Rule],
            Part::Channel(_) => &[Carrier::Rule, Carrier::Schedule],
            Part::Compound(_) => &[Carrier::Compound],
            Part::Schedule(_) | Part::Report(_) | Part::StatusPage(_) => &[Carrier::Schedule],
            Part::ShareLink(_) | Part::Dashboard(_) => &[Carrier::ShareLink],
            Part::Map(_) | Part::Graph(_) | Part::User(_) | Part::Roles => {
                &[Carrier::Schedule, Carrier::ShareLink]
            }
            Part::Derived(_) | Part::Agent(_) => &[Carrier::Derived],
            Part::Everything => &Carrier::ALL,
        }
    }

    /// Returns the part that a change has touched; `None` = it cannot expose anything.
    pub(super) fn of(change: &AuditChange) -> Option<Part> {
        let AuditChange { kind, id, name, action, changes, .. } = change;
        let alters = |setting: &str| {
            *action == AuditAction::Changed && changes.iter().any(|(changed, ..)| changed == setting)
        };
        match kind.as_str() {
            _ if matches!(action, AuditAction::Deleted | AuditAction::Run) => None,
            "rule" => Some(Part::Rule(*id)),
            "way" | "override" => Some(Part::channel(name)),
            "compound" => Some(Part::Compound(*id)),
            "derived module" => Some(Part::Derived(*id)),
            "report schedule" => Some(Part::Schedule(*id)),
            "report" => Some(Part::Report(*id)),
            "share link" => Some(Part::ShareLink(*id)),
            "dashboard" => Some(Part::Dashboard(*id)),
            "map" => Some(Part::Map(*id)),
            "saved graph" => Some(Part::Graph(*id)),
            "status page" => Some(Part::StatusPage(*id)),
            "user" if alters("roles") => Some(Part::user(name)),
            "role" if alters("permissions") => Some(Part::Roles),
            "agent" if alters("group") => Some(Part::Agent(*id)),
            "group" if alters("parent") => Some(Part::Everything),
            "settings" if alters(SEPARATE_CUSTOMERS) => Some(Part::Everything),
            _ => None,
        }
    }
}

/// A delivery of data to an object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Flow {
    pub(super) carrier: Carrier,
    /// The ID and the name of what delivers the data.
    pub(super) id: u32,
    pub(super) name: String,
    /// The name of the object that receives it, and that object's group.
    pub(super) receiver: String,
    pub(super) owner: u32,
    /// The addresses to which a channel or a schedule sends. A URL may contain a secret.
    pub(super) recipients: BTreeSet<String>,
    /// The groups from which data can come, now or later. Names and tags do not narrow this, because an agent of any group
    /// can have them.
    pub(super) data: Scope,
    pub(super) parts: BTreeSet<Part>,
}

/// A flow with data from outside the receiver's group and its subgroups.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Exposure {
    pub(super) flow: Flow,
    /// The name of the receiver's group.
    pub(super) group: String,
    foreign: Scope,
}

/// Returns whether an object with this group is the provider's own: it is ungrouped, or has no owner.
pub(crate) fn is_providers(group: u32) -> bool {
    group == 0 || group == DEFAULT_GROUP.0
}

/// Returns the flows that are exposures.
pub(super) fn exposures(flows: Vec<Flow>, tree: &Tree) -> Vec<Exposure> {
    let expose = |flow: Flow| {
        let foreign = match &flow.data {
            Scope::All => Scope::All,
            Scope::Groups(data) => Scope::of(data.difference(&tree.subtrees([flow.owner])).copied()),
        };
        (!foreign.is_empty()).then(|| Exposure { group: tree.name(flow.owner), flow, foreign })
    };
    flows.into_iter().filter(|flow| !is_providers(flow.owner)).filter_map(expose).collect()
}

impl Exposure {
    pub(super) fn is_touched_by(&self, parts: &BTreeSet<Part>) -> bool {
        parts.contains(&Part::Everything) || !parts.is_disjoint(&self.flow.parts)
    }

    /// Returns whether the same object already delivered at least this data to the same receiver, and to all of its
    /// recipients.
    pub(super) fn is_among(&self, earlier: &[Exposure]) -> bool {
        let Flow { carrier, id, owner, receiver, .. } = &self.flow;
        earlier.iter().any(|Exposure { flow, foreign, .. }| {
            (flow.carrier, flow.id, flow.owner) == (*carrier, *id, *owner)
                // Any other carrier has one receiver, which may have been renamed.
                && (*carrier != Carrier::Rule || flow.receiver == *receiver)
                && flow.recipients.is_superset(&self.flow.recipients)
                && foreign.covers(&self.foreign)
        })
    }

    pub(super) fn is_visible_in(&self, view: &Scope) -> bool {
        view.contains(self.flow.owner) && view.covers(&self.flow.data)
    }

    fn describe(&self, view: &Scope) -> String {
        let (Flow { name, receiver, .. }, group) = (&self.flow, &self.group);
        match self.flow.carrier {
            _ if !self.is_visible_in(view) => {
                "an object of one group receives other groups' data in a way that you cannot view; ask an administrator"
                    .to_owned()
            }
            Carrier::Rule => format!(
                "the rule {name:?} sends other groups' problems to the channel {receiver:?}, which belongs to {group}; \
                 limit the rule to that group, or use another channel"
            ),
            Carrier::Schedule => format!(
                "the schedule {name:?} sends other groups' data in the report {receiver:?}, which belongs to {group}; \
                 limit each item to that group, or give the schedule an owner who views only that group"
            ),
            Carrier::Mailing => format!(
                "the schedule {name:?} sends other groups' data to an address of the channel {receiver:?}, which belongs to \
                 {group}; send a report that is limited to that group, or add an ungrouped channel with the address if it is yours"
            ),
            Carrier::ShareLink => format!(
                "the share link {name:?} shows other groups' data on {receiver:?}, which belongs to {group}; use a link \
                 that is limited to that group"
            ),
            Carrier::Compound => format!(
                "the compound alert {name:?} shows the state of other groups' modules on the agent {receiver:?}, which \
                 belongs to {group}; put it on an ungrouped agent"
            ),
            Carrier::Derived => format!(
                "the derived module {name:?} shows other groups' data on the agent {receiver:?}, which belongs to {group}; \
                 limit its inputs and patterns to that group, or put it on an ungrouped agent"
            ),
        }
    }
}

/// Describes exposures to a caller who may view these groups.
pub(super) fn describe(exposures: &[Exposure], view: &Scope) -> Vec<String> {
    let texts: BTreeSet<String> = exposures.iter().map(|one| one.describe(view)).collect();
    let rest = texts.len().saturating_sub(MAX_DESCRIBED);
    let more = (rest > 0).then(|| format!("further objects receive other groups' data: {rest}"));
    texts.into_iter().take(MAX_DESCRIBED).chain(more).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Alpha (1) has the subgroup Site (2). Beta is 3.
    fn exposure(owner: u32, data: Scope) -> Option<Exposure> {
        let groups = [(1, 0, "Alpha"), (2, 1, "Site"), (3, 0, "Beta"), (4, 0, "Gamma")];
        let flow = Flow {
            carrier: Carrier::Rule,
            id: 7,
            name: "Critical".into(),
            receiver: "Team".into(),
            owner,
            recipients: BTreeSet::new(),
            data,
            parts: [Part::Rule(7), Part::channel("Team")].into(),
        };
        let groups = groups.map(|(id, parent, name)| (id, parent, name.to_owned()));
        exposures(vec![flow], &Tree::new(groups.into())).pop()
    }

    #[test]
    fn only_data_from_outside_the_owners_subtree_is_exposed() {
        for (owner, data, is_exposed) in [
            (1, Scope::All, true),
            (1, Scope::of([1, 2]), false),
            (1, Scope::of([]), false),
            (1, Scope::of([2, 3]), true),
            (2, Scope::of([1, 2]), true),
            (99, Scope::of([1]), true),
            (0, Scope::All, false),
            (DEFAULT_GROUP.0, Scope::All, false),
        ] {
            assert_eq!(exposure(owner, data.clone()).is_some(), is_exposed, "{owner} {data:?}");
        }
    }

    #[test]
    fn an_exposure_is_new_unless_an_earlier_one_covers_it() {
        let earlier = [exposure(1, Scope::of([3, 4])).unwrap()];
        for (owner, data, is_known) in
            [(1, Scope::of([1, 3]), true), (1, Scope::All, false), (2, Scope::of([3]), false)]
        {
            assert_eq!(exposure(owner, data).unwrap().is_among(&earlier), is_known, "{owner}");
        }
    }

    #[test]
    fn an_exposure_is_new_if_it_has_another_recipient() {
        let sent_to = |recipients: &[&str]| {
            let mut one = exposure(1, Scope::All).unwrap();
            one.flow.recipients = recipients.iter().copied().map(str::to_owned).collect();
            one
        };
        let earlier = [sent_to(&["a", "b"])];
        assert!(sent_to(&["b", "a"]).is_among(&earlier) && sent_to(&["a"]).is_among(&earlier));
        assert!(!sent_to(&["a", "b", "c"]).is_among(&earlier) && !sent_to(&["c"]).is_among(&earlier));
    }

    #[test]
    fn a_change_to_either_end_touches_an_exposure() {
        let exposure = exposure(1, Scope::All).unwrap();
        let moved = vec![("parent".to_owned(), String::new(), "Beta".to_owned())];
        for (change, is_touched) in [
            (AuditChange::new(AuditAction::Added, "rule", 7, "Critical"), true),
            (AuditChange::new(AuditAction::Changed, "rule", 8, "Other"), false),
            (AuditChange::new(AuditAction::Changed, "way", 1, "team"), true),
            (AuditChange::new(AuditAction::Run, "way", 1, "Team"), false),
            (AuditChange::new(AuditAction::Added, "override", 5, "Team"), true),
            (AuditChange::new(AuditAction::Changed, "group", 2, "Site"), false),
            (
                AuditChange { changes: moved, ..AuditChange::new(AuditAction::Changed, "group", 2, "Site") },
                true,
            ),
        ] {
            let parts: BTreeSet<Part> = Part::of(&change).into_iter().collect();
            assert!(parts.iter().all(|part| part.carriers().contains(&Carrier::Rule)), "{change:?}");
            assert_eq!(exposure.is_touched_by(&parts), is_touched, "{change:?}");
        }
    }

    #[test]
    fn a_description_names_only_what_the_caller_may_view() {
        let exposures = [exposure(1, Scope::of([3])).unwrap()];
        assert!(describe(&exposures, &Scope::of([1, 3]))[0].contains("\"Team\", which belongs to Alpha"));
        for view in [Scope::of([1]), Scope::of([3])] {
            assert!(describe(&exposures, &view)[0].contains("that you cannot view"));
        }
    }
}
