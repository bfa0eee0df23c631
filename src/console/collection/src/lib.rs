//! Console features for how data gets in and out: enrollment, checks, discovery, policies, sync and export.
#![forbid(unsafe_code)]
#![allow(missing_debug_implementations)] // only the console uses these types

mod add;
pub mod admission;
mod agent_config;
mod agent_inventory;
pub mod checks;
mod collections;
pub mod discovery;
pub mod enrollment;
mod export;
mod fields;
mod held_secrets;
pub mod mibs;
mod placement;
pub mod policies;
pub mod push;
mod recent;
mod run_history;
mod sites;
mod snmp;
mod state_labels;
mod sync;
mod templates;
mod updates;

use elpis_console_core::feature::Feature;

/// Configuration sections with equal positions keep this order.
pub static FEATURES: &[&Feature] = &[
    &add::FEATURE,
    &admission::FEATURE,
    &agent_config::FEATURE,
    &agent_inventory::FEATURE,
    &checks::FEATURE,
    &collections::FEATURE,
    &templates::FEATURE,
    &discovery::FEATURE,
    &enrollment::FEATURE,
    &export::FEATURE,
    &mibs::FEATURE,
    &policies::FEATURE,
    &push::FEATURE,
    &run_history::FEATURE,
    &sites::FEATURE,
    &snmp::FEATURE,
    &sync::FEATURE,
    &updates::FEATURE,
];
