//! The private sections for agents and modules.

use super::PrivateSection;
use elpis_console_core::config::Plan;
use elpis_console_core::http::error::ApiError;
use elpis_pandora::inventory::{MODULE_ATTRIBUTES, MODULE_REFERENCES, ModuleAttributes, REPORTED_VALUES};
use elpis_store::pandora::agents::{FillModuleReferences, SeedReportedValues};
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::collections::HashMap;
use std::future::ready;

pub(super) const SECTIONS: &[PrivateSection] = &[
    (REPORTED_VALUES, |plan, entries| Box::pin(ready(plan_reported_values(plan, entries)))),
    (MODULE_ATTRIBUTES, |plan, entries| Box::pin(ready(plan_module_attributes(plan, entries)))),
    (MODULE_REFERENCES, |plan, entries| Box::pin(ready(plan_module_references(plan, entries)))),
];

fn parse<T: DeserializeOwned>(entries: Value) -> Result<Vec<T>, ApiError> {
    serde_json::from_value(entries).map_err(|error| ApiError::internal(error.to_string()))
}

fn plan_reported_values(plan: &mut Plan, entries: Value) -> Result<(), ApiError> {
    plan.step("", SeedReportedValues(parse(entries)?));
    Ok(())
}

fn plan_module_references(plan: &mut Plan, entries: Value) -> Result<(), ApiError> {
    plan.step("", FillModuleReferences(parse(entries)?));
    Ok(())
}

/// Completes the modules that the plan creates. Existing modules keep their attributes.
fn plan_module_attributes(plan: &mut Plan, entries: Value) -> Result<(), ApiError> {
    let entries: Vec<ModuleAttributes> = parse(entries)?;
    let mut by_name: HashMap<_, _> = entries.into_iter().map(|one| (one.module.clone(), one)).collect();
    for agent in &mut plan.inventory.agents {
        for module in &mut agent.modules {
            if let Some(attributes) = by_name.remove(&(agent.name.clone(), module.base.name.clone())) {
                attributes.apply(&mut module.base);
            }
        }
    }
    Ok(())
}
