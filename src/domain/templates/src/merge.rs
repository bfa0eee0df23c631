//! The three-way merge by which local changes survive a policy's changes.

use crate::Values;
use elpis_monitor::setting::{Setting, module_settings};
use elpis_monitor::{AgentId, Check, Module};

/// The result of merging settings.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Merge {
    /// The values to set.
    pub changes: Values,
    /// The settings that keep a local value.
    pub overridden: Vec<String>,
}

/// Returns the values of the settings that apply to an object.
pub fn setting_values<T>(settings: &[Setting<T>], object: &T) -> Values {
    let applicable = settings.iter().filter(|setting| (setting.applies_to)(object));
    applicable.map(|setting| (setting.name.to_owned(), (setting.get)(object))).collect()
}

/// Returns a check of the same type without any settings.
fn blank_check(module: &Module) -> Module {
    Module { check: Some(Check::default()), ..Module::with_defaults(AgentId(0), "", module.module_type) }
}

/// Returns those settings of a check that differ from the defaults.
pub(crate) fn explicit_values(module: &Module) -> Values {
    let blank = blank_check(module);
    let applicable = module_settings().iter().filter(|setting| (setting.applies_to)(module));
    let values = applicable.map(|setting| (setting, (setting.get)(module)));
    let explicit = values.filter(|(setting, value)| *value != (setting.get)(&blank));
    explicit.map(|(setting, value)| (setting.name.to_owned(), value)).collect()
}

/// Reverses [`explicit_values`]: returns all settings of a check of this type.
pub(crate) fn with_defaults(module: &Module, explicit: &Values) -> Values {
    let mut values = setting_values(module_settings(), &blank_check(module));
    values.extend(explicit.clone());
    values
}

/// Merges the `wanted` values into the `current` ones. A setting follows only while it has the value that was `applied`
/// last; any other value was set locally.
pub fn merge(current: &Values, applied: &Values, wanted: &Values) -> Merge {
    let mut result = Merge::default();
    for (name, value) in wanted.iter().filter(|(name, value)| current.get(*name) != Some(*value)) {
        match current.get(name) == applied.get(name) {
            true => drop(result.changes.insert(name.clone(), value.clone())),
            false => result.overridden.push(name.clone()),
        }
    }
    result
}
