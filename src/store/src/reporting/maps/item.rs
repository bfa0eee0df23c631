//! The items of a map, and the validation of their settings.

use super::MAX_COORDINATE;
use crate::StoreError;
use crate::db::named_object::invalid;
use elpis_i18n::mark;
use elpis_monitor::SettingValues;
use elpis_monitor::setting::parse_line;
use std::ops::RangeInclusive;

/// The icons that an item can have.
pub const ICONS: [&str; 10] = [
    mark("server"),
    mark("database"),
    mark("switch"),
    mark("router"),
    mark("firewall"),
    mark("cloud"),
    mark("building"),
    mark("gauge"),
    mark("group"),
    mark("map"),
];
/// The settings of an item. The first four select its object.
pub const ITEM_KEYS: [&str; 13] =
    ["agent", "module", "group", "map", "label", "icon", "x", "y", "x2", "y2", "interface", "from", "to"];
const MAX_LABEL_CHARS: usize = 100;

/// What an item shows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum ItemKind {
    /// An agent's status.
    Agent,
    /// A module's status and value.
    Module,
    /// The worst status of the agents in a group and its subgroups.
    Group,
    /// The worst status on another map.
    Map,
    /// Text.
    #[default]
    Label,
    /// A straight line, which may show a module. An end that has the position of an icon is attached to it.
    Line,
}

impl ItemKind {
    /// Returns the name in the database and in the API.
    pub fn name(self) -> &'static str {
        match self {
            ItemKind::Agent => "agent",
            ItemKind::Module => "module",
            ItemKind::Group => "group",
            ItemKind::Map => "map",
            ItemKind::Label => "label",
            ItemKind::Line => "line",
        }
    }

    pub(super) fn from_name(name: &str) -> Option<ItemKind> {
        use ItemKind::{Agent, Group, Label, Line, Map, Module};
        [Agent, Module, Group, Map, Label, Line].into_iter().find(|kind| kind.name() == name)
    }

    /// Returns whether such an item is drawn as an icon.
    pub fn is_icon(self) -> bool {
        !matches!(self, ItemKind::Label | ItemKind::Line)
    }

    /// Infers the kind of a new item from the settings that it has.
    pub(super) fn infer(values: &SettingValues) -> Result<ItemKind, StoreError> {
        if ["x2", "from", "to"].iter().any(|key| !value_of(values, key).is_empty()) {
            return Ok(ItemKind::Line);
        }
        Ok(match ["agent", "module", "group", "map"].map(|key| !value_of(values, key).is_empty()) {
            [true, false, false, false] => ItemKind::Agent,
            [_, true, false, false] => ItemKind::Module,
            [false, false, true, false] => ItemKind::Group,
            [false, false, _, true] => ItemKind::Map,
            [false, false, false, false] => ItemKind::Label,
            _ => {
                return Err(StoreError::invalid("an item shows only one agent, module, group or map"));
            }
        })
    }
}

/// The names that identify an item's object. Those that do not apply are empty, and all are if it was deleted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ObjectNames {
    /// The name of the agent, or of the module's agent.
    pub agent: String,
    /// That agent's alias.
    pub alias: String,
    /// The module's name.
    pub module: String,
    /// The nested map's name.
    pub map: String,
    /// The name of the group, or of the nested map's group.
    pub group: String,
}

/// An item of a map.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Item {
    /// The ID within the map.
    pub id: u32,
    /// What it shows.
    pub kind: ItemKind,
    /// The ID of the agent, module, group or map; 0 = none.
    pub object: u32,
    /// The object's group. Once the object is deleted, the group that it had when the item was last saved.
    pub(super) group: u32,
    /// The text; empty = the object's name.
    pub label: String,
    /// One of [`ICONS`]; empty = the default for the kind.
    pub icon: String,
    /// The centre, or the start of a line.
    pub position: (u16, u16),
    /// The end of a line.
    pub end: (u16, u16),
    /// The object's names.
    pub names: ObjectNames,
}

/// Returns a setting without surrounding whitespace; empty if it is absent.
pub(super) fn value_of<'a>(values: &'a SettingValues, key: &str) -> &'a str {
    values.get(key).map_or("", |value| value.trim())
}

/// Parses a whole number in `range`. An empty or absent setting keeps the `current` value.
pub(super) fn parse_number(
    values: &SettingValues,
    key: &str,
    range: RangeInclusive<u16>,
    current: u16,
) -> Result<u16, StoreError> {
    let out_of_range =
        || invalid(key, &format!("enter a whole number from {} to {}", range.start(), range.end()));
    match value_of(values, key) {
        "" => Ok(current),
        text => text.parse().ok().filter(|number| range.contains(number)).ok_or_else(out_of_range),
    }
}

impl Item {
    /// Returns whether the item shows the status of an object.
    pub fn has_object(&self) -> bool {
        self.kind.is_icon() || self.object != 0
    }

    /// Returns whether the item's object was deleted.
    pub fn is_missing(&self) -> bool {
        self.has_object() && self.names == ObjectNames::default()
    }

    /// Changes the label, the icon and the coordinates to those in `values`.
    pub(super) fn update(&mut self, values: &SettingValues) -> Result<(), StoreError> {
        let coordinate = |key, current| parse_number(values, key, 0..=MAX_COORDINATE, current);
        self.position = (coordinate("x", self.position.0)?, coordinate("y", self.position.1)?);
        let unused: &[&str] = match self.kind {
            ItemKind::Line => &["label", "icon", "group", "map"],
            ItemKind::Label => &["icon", "x2", "y2", "interface", "from", "to"],
            _ => &["x2", "y2", "interface", "from", "to"],
        };
        if let Some(key) = unused.iter().find(|key| !value_of(values, key).is_empty()) {
            return Err(invalid(
                key,
                &format!("this does not apply to an item of the type {}", self.kind.name()),
            ));
        }
        self.end = (coordinate("x2", self.end.0)?, coordinate("y2", self.end.1)?);
        if let Some(label) = values.get("label") {
            self.label = parse_line(label, MAX_LABEL_CHARS).map_err(|why| invalid("label", &why))?;
        }
        if let Some(icon) = values.get("icon") {
            self.icon = icon.trim().to_lowercase();
        }
        if !self.icon.is_empty() && !ICONS.contains(&self.icon.as_str()) {
            return Err(invalid("icon", &format!("choose one of {}", ICONS.join(", "))));
        }
        if self.kind == ItemKind::Label && self.label.is_empty() {
            return Err(invalid("label", "enter a text, or choose an agent, module, group or map"));
        }
        Ok(())
    }

    /// Describes all settings for the audit log. Items with the same description are interchangeable.
    pub(super) fn describe(&self) -> String {
        let (kind, (x, y), (x2, y2)) = (self.kind.name(), self.position, self.end);
        match self.kind {
            ItemKind::Line if self.has_object() => {
                format!("line from {x},{y} to {x2},{y2}, module {}", self.object)
            }
            ItemKind::Line => format!("line from {x},{y} to {x2},{y2}"),
            ItemKind::Label => format!("label {:?} at {x},{y}", self.label),
            _ => {
                let label =
                    if self.label.is_empty() { String::new() } else { format!(", label {:?}", self.label) };
                let icon = if self.icon.is_empty() { String::new() } else { format!(", icon {}", self.icon) };
                format!("{kind} {} at {x},{y}{label}{icon}", self.object)
            }
        }
    }
}
