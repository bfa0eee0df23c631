//! Finds the objects of earlier imports that the source no longer has.

use elpis_pandora::{Catalog, Item, Key, Kind};
use std::collections::{BTreeSet, HashSet};

/// The kinds whose counterpart can stand for several objects, such as one that was deleted and created again.
const LINKED_KINDS: [Kind; 3] = [Kind::GROUP, Kind::AGENT, Kind::MODULE];
const OTHER_KINDS: [Kind; 4] = [Kind::ALERT, Kind::TRAP_RULE, Kind::DOWNTIME, Kind::USER];

/// The imported objects that no stage has returned yet.
pub(super) struct Unseen(BTreeSet<Key>);

impl Unseen {
    pub(super) fn new(catalog: &Catalog) -> Unseen {
        let kinds = LINKED_KINDS.into_iter().chain(OTHER_KINDS);
        Unseen(kinds.flat_map(|kind| catalog.all(kind).map(move |(id, _)| (kind, id.to_owned()))).collect())
    }

    pub(super) fn remove(&mut self, items: &[Item]) {
        for item in items {
            self.0.remove(&item.key);
        }
    }

    /// Describes those that are left after the last stage.
    pub(super) fn items(self, catalog: &Catalog) -> Vec<Item> {
        let mut in_use = HashSet::new();
        for kind in LINKED_KINDS {
            let seen = catalog.all(kind).filter(|(id, _)| !self.0.contains(&(kind, (*id).to_owned())));
            in_use.extend(seen.map(|(_, object)| (kind, object.id)));
        }
        let describe = |(kind, id): Key| {
            let object = catalog.get(kind, &id).filter(|object| !in_use.contains(&(kind, object.id)))?;
            let mut item = Item::new(kind, id, &object.name);
            if kind == Kind::MODULE {
                item.label = format!("{} / {}", object.agent, object.name);
            }
            item.differs("It was deleted in Pandora FMS after it was imported. Delete it in Elpis too, unless you need it.");
            Some(item)
        };
        self.0.into_iter().filter_map(describe).collect()
    }
}
