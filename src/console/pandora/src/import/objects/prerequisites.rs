//! What a dry run would have created so far. Each of its transactions is rolled back, so it must first create again
//! whatever its items refer to.

use elpis_console_core::http::error::ApiError;
use elpis_pandora::{Entry, Item, Key, Kind};
use serde_json::json;
use std::collections::{BTreeSet, HashMap};

/// Maximum number of prerequisites in one transaction.
const MAX_OBJECTS: usize = 2_000;

struct Prerequisite {
    kind: Kind,
    /// The sections and values. As text, they need a fraction of the memory.
    entries: Box<[(&'static str, Box<str>)]>,
    requires: Box<[usize]>,
}

#[derive(Default)]
pub(super) struct Prerequisites {
    objects: Vec<Prerequisite>,
    positions: HashMap<Key, usize>,
}

impl Prerequisites {
    pub(super) fn add(&mut self, item: &Item) {
        let kind = item.key.0;
        // Alerts are as many as modules, and nothing refers to them.
        if kind == Kind::ALERT {
            return;
        }
        let entries = if kind == Kind::MODULE {
            // References need only its name and type.
            let module_type = item.entries.iter().find_map(|entry| entry.value["modules"][0].get("type"));
            let agent =
                json!({ "name": item.agent, "modules": [{ "name": item.name, "type": module_type }] });
            [("agents", agent.to_string().into())].into()
        } else {
            item.entries.iter().map(|entry| (entry.section, entry.value.to_string().into())).collect()
        };
        let object = Prerequisite { kind, entries, requires: self.required_by(item).collect() };
        self.positions.insert(item.key.clone(), self.objects.len());
        self.objects.push(object);
    }

    fn required_by(&self, item: &Item) -> impl Iterator<Item = usize> {
        item.requires.iter().filter_map(|key| self.positions.get(key).copied())
    }

    /// Returns the entries of all that the items require, directly or not, in their original order. Fails if the items
    /// have to be tried in smaller parts.
    pub(super) fn entries_for(&self, items: &[&Item]) -> Result<Vec<Entry>, ApiError> {
        let is_inventory = |kind: Kind| [Kind::AGENT, Kind::MODULE].contains(&kind);
        let needy = items
            .iter()
            .filter(|item| !item.entries.is_empty() || is_inventory(item.key.0) || item.key.0 == Kind::GROUP);
        let mut queue: Vec<usize> = needy.flat_map(|item| self.required_by(item)).collect();
        let mut needed = BTreeSet::new();
        while let Some(position) = queue.pop() {
            if needed.insert(position) {
                queue.extend(&self.objects[position].requires);
            }
        }
        if needed.len() > MAX_OBJECTS {
            if items.len() > 1 {
                return Err(ApiError::bad_request("the items need too many other objects"));
            }
            // So many can only be selected by name, as in a rule, which works without them.
            needed.retain(|position| !is_inventory(self.objects[*position].kind));
        }
        let entries = needed.into_iter().flat_map(|position| &self.objects[position].entries);
        let parsed = entries.map(|(section, text)| Ok(Entry { section, value: serde_json::from_str(text)? }));
        parsed.collect::<serde_json::Result<_>>().map_err(|error| ApiError::internal(error.to_string()))
    }
}
