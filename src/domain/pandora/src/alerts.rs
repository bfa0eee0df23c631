//! Translates alerts.
//!
//! The source assigns a template and actions to one module at a time. All assignments with the same template and actions
//! share one rule, which selects a tag that their modules get. Unlike a list of names, a tag has no size limit, and a later
//! import can add modules without changing the rule.

pub(crate) mod actions;
mod assignments;
mod holidays;
mod hours;
pub(crate) mod recipients;
mod rules;
mod smtp;
pub(crate) mod template;

use crate::{Context, Item, Kind, Stage};
use elpis_monitor::format::ellipsize;
use serde_json::Value;
use std::collections::HashSet;

/// The private section that tags modules. An entry has the keys `agent`, `module`, `rule`, `tag` and `mode`.
pub const ASSIGNMENTS_SECTION: &str = "alert_assignments";
/// The private section that adds to the holidays. An entry has the key `holiday`.
pub const HOLIDAYS_SECTION: &str = "added_holidays";

pub(crate) const TABLES: &[&str] = &[
    "tagente",
    "talert_actions",
    "talert_commands",
    "talert_special_days",
    "talert_template_module_actions",
    "talert_template_modules",
    "talert_templates",
    "tgrupo",
    "tplanned_downtime",
    "tplanned_downtime_agents",
];
pub(crate) const STAGES: &[Stage] = &[
    Stage::Tables(smtp::translate),
    Stage::Tables(holidays::translate),
    Stage::Tables(actions::commands),
    Stage::Tables(actions::translate),
    Stage::Tables(actions::inherited_channels),
    Stage::Tables(rules::translate),
    Stage::Modules(assignments::translate),
];

/// The maximum length of the name of a rule or a channel.
const MAX_NAME_CHARS: usize = 100;

/// Returns a text as one line of at most `max_chars`.
pub(crate) fn line(text: &str, max_chars: usize) -> String {
    let words = text.split(|c: char| c.is_whitespace() || c.is_control()).filter(|word| !word.is_empty());
    let line = words.collect::<Vec<_>>().join(" ");
    if line.chars().count() > max_chars { ellipsize(&line, max_chars - 1) } else { line }
}

/// Returns the first of two texts that is not blank.
pub(crate) fn or_else(text: String, fallback: String) -> String {
    if text.trim().is_empty() { fallback } else { text }
}

/// Limits a number to what Elpis accepts, and states the difference.
pub(crate) fn limited(item: &mut Item, what: &str, value: i64, (min, max): (i64, i64)) -> i64 {
    let accepted = value.clamp(min, max);
    if accepted != value {
        item.differs(format!("{what} is {accepted} instead of {value}, which Elpis does not accept."));
    }
    accepted
}

/// Returns the enabled items of a section that no import has brought. An import must not silence them.
pub(crate) fn own_items<'a>(context: Context<'a>, kind: Kind, section: &str) -> Vec<&'a Value> {
    let imported: HashSet<&str> = context.catalog.all(kind).map(|(_, object)| object.name.as_str()).collect();
    let enabled = context.catalog.existing_items(section).iter().filter(|item| item["disabled"] != true);
    enabled.filter(|item| !item["name"].as_str().is_some_and(|name| imported.contains(name))).collect()
}

/// Returns an ID for a variant of a row. It is stored, so the hash (FNV-1a) must never change.
fn variant_id(id: i64, variant: &str) -> String {
    let step = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
    format!("{id}:{:016x}", variant.bytes().fold(0xcbf2_9ce4_8422_2325, step))
}

#[cfg(test)]
pub(crate) fn test_row(cells: &[(&str, &str)]) -> crate::Row {
    crate::Row::new(&crate::Columns::new(cells.iter().map(|cell| cell.0)), cells.iter().map(|cell| cell.1))
}
