//! Translates groups, agents, modules and checks.

mod agents;
mod attributes;
mod checks;
mod draft;
mod fields;
mod groups;
mod hierarchy;
mod labels;
mod modules;
mod predictions;
mod temporary;

pub use attributes::ModuleAttributes;

use crate::{Imported, Kind, Stage};
use elpis_monitor::ModuleType;

pub(crate) const TABLES: &[&str] = &[
    "taddress",
    "taddress_agent",
    "tagent_custom_data",
    "tagent_custom_fields",
    "tagent_secondary_group",
    "tagente",
    "tconfig_os",
    "tgrupo",
    "tmodule_group",
    "tplanned_downtime",
    "tplanned_downtime_agents",
    "tplanned_downtime_modules",
    "tplugin",
    "ttag",
    "ttag_module",
];
pub(crate) const STAGES: &[Stage] = &[
    Stage::Tables(groups::translate),
    Stage::Tables(labels::translate),
    Stage::Tables(fields::translate),
    Stage::Tables(checks::plugin::translate),
    Stage::Tables(agents::translate),
    Stage::Modules(modules::translate),
    Stage::Modules(modules::translate_derived),
    Stage::Tables(agents::translate_module_references),
];

/// The private section with what agents last reported.
pub const REPORTED_VALUES: &str = "reported_values";
/// The private section with the settings of agents that name a module.
pub const MODULE_REFERENCES: &str = "module_references";
/// The private section of [`ModuleAttributes`].
pub const MODULE_ATTRIBUTES: &str = "module_attributes";

/// A row of `tconfig_os`.
pub const OPERATING_SYSTEM: Kind = Kind("operating system");
/// A row of `tagent_custom_fields`.
pub const CUSTOM_FIELD: Kind = Kind("custom field");

/// A module's detail is the name of its type, followed by this for a check.
const CHECK_SUFFIX: &str = " check";

/// Returns the type that an imported module has in Elpis.
pub fn module_type(module: &Imported) -> Option<ModuleType> {
    ModuleType::from_name(module.detail.split(' ').next()?)
}

/// Returns whether an imported module is a check.
pub fn is_check(module: &Imported) -> bool {
    module.detail.ends_with(CHECK_SUFFIX)
}

/// Returns the tag of the agents that have a secondary group with this name.
pub fn group_tag(group: &str) -> String {
    labels::tag_name(&format!("group:{group}"))
}

/// Returns a text as a single line of limited length.
fn single_line(text: &str, max_chars: usize) -> String {
    let lines: Vec<&str> = text.split(char::is_control).filter(|line| !line.is_empty()).collect();
    lines.join(" ").trim().chars().take(max_chars).collect::<String>().trim_end().to_owned()
}
