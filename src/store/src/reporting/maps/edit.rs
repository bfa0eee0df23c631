//! Applies changes to the items of a map. Performs no I/O.

use super::lookup::Candidates;
use super::{Item, ItemKind, MAX_COORDINATE, Map};
use crate::StoreError;
use crate::db::named_object::invalid;
use elpis_monitor::SettingValues;
use std::collections::{BTreeMap, BTreeSet};

pub(super) const MAX_ITEMS: usize = 300;

/// A change to the items that the caller may see. An item's settings are among [`ITEM_KEYS`](super::ITEM_KEYS).
#[derive(Clone, Debug)]
pub enum ItemEdit {
    /// Adds items, except where the map has an identical one.
    Add(Vec<SettingValues>),
    /// Changes the item with this ID. The lines that are attached to an icon move with it.
    Set(u32, SettingValues),
    /// Removes the item with this ID.
    Remove(u32),
    /// Removes the item with this ID, and the lines that are attached to it.
    RemoveWithLines(u32),
    /// Replaces the items. Those of deleted objects cannot be listed, so they stay unless something else changes.
    Replace(Vec<SettingValues>),
}

impl ItemEdit {
    /// Returns the settings of the new or changed items.
    pub(super) fn settings(&self) -> &[SettingValues] {
        match self {
            ItemEdit::Add(list) | ItemEdit::Replace(list) => list,
            ItemEdit::Set(_, values) => std::slice::from_ref(values),
            ItemEdit::Remove(_) | ItemEdit::RemoveWithLines(_) => &[],
        }
    }

    /// Returns the visible items after the change. Unchanged items keep their IDs.
    pub(super) fn apply_to(&self, map: &Map, candidates: &Candidates) -> Result<Vec<Item>, StoreError> {
        let mut items = map.items.clone();
        match self {
            ItemEdit::Add(_) => {}
            ItemEdit::Set(id, values) => {
                let old = map.item(*id)?;
                let object =
                    ["agent", "module", "group", "map"].into_iter().find(|key| values.contains_key(*key));
                if let Some(key) = object.filter(|_| old.kind != ItemKind::Line) {
                    return Err(invalid(key, "an item's object cannot be changed; add another item"));
                }
                let mut changed = old.clone();
                candidates.update(&mut changed, values, &items)?;
                items.retain(|item| item.id != *id);
                if holds_lines(old, &items) {
                    move_line_ends(&mut items, old.position, changed.position);
                }
                items.push(changed);
                return Ok(items);
            }
            ItemEdit::Remove(id) | ItemEdit::RemoveWithLines(id) => {
                let old = map.item(*id)?;
                items.retain(|item| item.id != *id);
                if matches!(self, ItemEdit::RemoveWithLines(_)) && holds_lines(old, &items) {
                    items.retain(|item| {
                        item.kind != ItemKind::Line || ![item.position, item.end].contains(&old.position)
                    });
                }
            }
            ItemEdit::Replace(_) => items.clear(),
        }
        let stored: BTreeMap<String, &Item> = map.items.iter().map(|item| (item.describe(), item)).collect();
        let mut listed: BTreeSet<String> = items.iter().map(Item::describe).collect();
        let mut last_id = map.last_item;
        for (number, values) in (1..).zip(self.settings()) {
            let item = candidates.to_item(values, free_position(&items, map.size), &items).map_err(
                |error| match (self, error) {
                    (ItemEdit::Replace(_), StoreError::Invalid(why)) => {
                        StoreError::invalid_in(&format!("item {number}"), why)
                    }
                    (_, error) => error,
                },
            )?;
            let description = item.describe();
            if listed.insert(description.clone()) {
                items.push(stored.get(&description).copied().cloned().unwrap_or_else(|| {
                    last_id += 1;
                    Item { id: last_id, ..item }
                }));
            }
        }
        let existing = map.items.iter().filter(|item| !item.is_missing());
        if matches!(self, ItemEdit::Replace(_))
            && listed == existing.map(Item::describe).collect::<BTreeSet<_>>()
        {
            return Ok(map.items.clone());
        }
        if items.len() + map.hidden.len() > MAX_ITEMS {
            return Err(too_many_items());
        }
        Ok(items)
    }
}

pub(super) fn too_many_items() -> StoreError {
    StoreError::invalid(format!("a map can have at most {MAX_ITEMS} items; move some to a nested map"))
}

/// Returns whether the lines that end at an item belong to it alone.
fn holds_lines(item: &Item, others: &[Item]) -> bool {
    item.kind.is_icon() && !others.iter().any(|other| other.kind.is_icon() && other.position == item.position)
}

fn move_line_ends(items: &mut [Item], from: (u16, u16), to: (u16, u16)) {
    let lines = items.iter_mut().filter(|item| item.kind == ItemKind::Line);
    for end in lines.flat_map(|line| [&mut line.position, &mut line.end]).filter(|end| **end == from) {
        *end = to;
    }
}

/// Returns the first position of a grid that no item is close to, or the centre if there is none. The grid continues
/// below a full map, whose drawing grows to include it.
fn free_position(items: &[Item], (width, height): (u16, u16)) -> (u16, u16) {
    let free_in_row = |y: u16| {
        let close: Vec<&Item> = items.iter().filter(|item| item.position.1.abs_diff(y) < 90).collect();
        let is_free = |x: &u16| close.iter().all(|item| item.position.0.abs_diff(*x) >= 120);
        (100..width - 50).step_by(150).find(is_free).map(|x| (x, y))
    };
    let rows = (60..MAX_COORDINATE).step_by(110);
    rows.filter(|y| !(height - 50..=height).contains(y))
        .find_map(free_in_row)
        .unwrap_or((width / 2, height / 2))
}
