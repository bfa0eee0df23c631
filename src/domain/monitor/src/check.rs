//! Check types. Each has one file here, with its module types, syntax and settings, and one entry in [`CHECK_TYPES`].
//! Its probe is in `elpis-probe`, except for [`push`], which has none.

pub mod certificate;
mod common;
pub mod confirmation;
pub mod defaults;
pub mod definition;
pub mod device_outage;
pub mod dns;
pub mod failure;
pub mod http;
mod icmp;
pub mod metrics;
pub mod plugin;
pub mod push;
pub mod secret_names;
pub mod snmp;
mod tcp;
mod udp;
pub mod wmi;

use crate::setting::{Invalid, Setting};
use crate::{Check, Module, ModuleType};
use definition::Definition;
use std::time::Duration;

/// All check types.
pub static CHECK_TYPES: &[&CheckType] = &[
    &http::TYPE,
    &certificate::TYPE,
    &dns::TYPE,
    &icmp::TYPE,
    &tcp::TYPE,
    &udp::TYPE,
    &snmp::TYPE,
    &plugin::TYPE,
    &wmi::TYPE,
    &metrics::TYPE,
    &push::TYPE,
];

/// Maximum total size of a check's parameters, in bytes. Their JSON must fit the column that stores it.
const MAX_PARAMETER_BYTES: usize = 7_500;

/// A protocol that checks can use.
#[derive(Debug)]
pub struct CheckType {
    /// The name by which sources subscribe to the type, and the prober finds its probe.
    pub name: &'static str,
    /// The values that the type can measure.
    pub variants: &'static [Variant],
    /// The settings besides those of every module. Types that use the same setting name share its definition.
    pub settings: &'static [&'static Setting<Module>],
    /// Parses a definition into a module with its default name.
    pub parse: fn(&Definition<'_>) -> Result<Module, Invalid>,
    /// Verifies that the settings are complete and consistent.
    pub validate: fn(&Check, ModuleType) -> Result<(), Invalid>,
    /// Returns the hosts besides the target that may receive the check's credentials.
    pub other_hosts: fn(&Check) -> Vec<String>,
    /// Returns whether an additional run could change something on the target.
    pub has_side_effects: fn(&Check) -> bool,
    /// Example definitions, each with a description of what it measures.
    pub examples: &'static [(&'static str, &'static str)],
}

impl CheckType {
    /// The values for a type whose settings are independent of each other, and which only reads from its target.
    const DEFAULTS: CheckType = CheckType {
        name: "",
        variants: &[],
        settings: &[],
        parse: |definition| definition.parse_settings(),
        validate: |_, _| Ok(()),
        other_hosts: |_| Vec::new(),
        has_side_effects: |_| false,
        examples: &[],
    };

    /// Returns whether the plugin server runs the checks of this type.
    pub fn uses_plugin_server(&self) -> bool {
        self.name == plugin::TYPE.name || self.name == wmi::TYPE.name
    }

    /// Returns whether the checks of this type feed further modules, which are named `CHECK: LABEL`.
    pub fn feeds_modules(&self) -> bool {
        [plugin::TYPE.name, metrics::TYPE.name, push::TYPE.name].contains(&self.name)
    }

    /// Returns whether the type has the setting with this name.
    pub fn has_setting(&self, name: &str) -> bool {
        self.settings.iter().any(|setting| setting.name == name)
    }
}

/// A module type of a check type.
#[derive(Debug)]
pub struct Variant {
    /// The first word of a definition.
    pub keyword: &'static str,
    /// The ID in `ttype_module`.
    pub id: u16,
    /// The module type's name. Its suffix determines the [`crate::ValueKind`].
    pub name: &'static str,
    /// The description in `ttype_module`.
    pub description: &'static str,
    is_response_time: bool,
}

impl Variant {
    const fn new(keyword: &'static str, id: u16, name: &'static str, description: &'static str) -> Variant {
        Variant { keyword, id, name, description, is_response_time: false }
    }

    /// Marks the variant's value as a response time.
    const fn timed(self) -> Variant {
        Variant { is_response_time: true, ..self }
    }

    /// Returns whether the value is the time that the target took to respond.
    pub fn is_response_time(&self) -> bool {
        self.is_response_time
    }
}

impl Check {
    /// Returns a parameter's value; empty if it is not set.
    pub fn parameter(&self, name: &str) -> &str {
        self.parameters.get(name).map_or("", String::as_str)
    }

    /// Sets a parameter, or removes it if the value is empty.
    pub fn set_parameter(&mut self, name: &str, value: String) {
        if value.is_empty() {
            self.parameters.remove(name);
        } else {
            self.parameters.insert(name.to_owned(), value);
        }
    }

    /// Returns the timeout for each attempt. It is at most an hour, so that a wrong value cannot occupy a prober forever.
    pub fn timeout(&self, default: Duration) -> Duration {
        if self.timeout_s > 0 { Duration::from_secs(self.timeout_s.min(3600).into()) } else { default }
    }

    /// Returns the total number of attempts, which is at least 1.
    pub fn attempts(&self, default: u32) -> u32 {
        (if self.retries > 0 { self.retries } else { default }).clamp(1, 100)
    }

    /// Returns the texts that may refer to named credentials.
    pub fn credential_texts(&self) -> impl Iterator<Item = &String> {
        [&self.send, &self.community].into_iter().chain(self.parameters.values())
    }

    /// Returns the hosts besides the target that may receive the check's credentials.
    pub fn other_hosts(&self) -> Vec<String> {
        CHECK_TYPES.iter().flat_map(|check_type| (check_type.other_hosts)(self)).collect()
    }
}

impl Module {
    /// Returns the module's check type, or `None` if it is not a check.
    pub fn check_type(&self) -> Option<&'static CheckType> {
        self.module_type.check_type().filter(|_| self.is_check())
    }

    /// Verifies that the settings of a check are complete and consistent.
    ///
    /// # Errors
    /// If they are not. The message says what to change.
    pub fn validate_check(&self) -> Result<(), Invalid> {
        let (Some(check), Some(check_type)) = (&self.check, self.check_type()) else { return Ok(()) };
        let bytes: usize = check.parameters.iter().map(|(name, value)| name.len() + value.len()).sum();
        if bytes > MAX_PARAMETER_BYTES {
            return Err(format!(
                "the check's settings have {bytes} bytes; the maximum is {MAX_PARAMETER_BYTES}"
            )
            .into());
        }
        (check_type.validate)(check, self.module_type)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::setting::module_settings;
    use std::collections::HashSet;

    #[test]
    fn module_types_and_keywords_are_unique() {
        let count = ModuleType::all().count();
        assert_eq!(ModuleType::all().map(|(id, ..)| id).collect::<HashSet<_>>().len(), count);
        assert_eq!(ModuleType::all().map(|(_, name, _)| name).collect::<HashSet<_>>().len(), count);
        let keywords = || CHECK_TYPES.iter().flat_map(|one| one.variants).map(|variant| variant.keyword);
        assert_eq!(keywords().collect::<HashSet<_>>().len(), keywords().count());
    }

    #[test]
    fn a_setting_name_has_one_definition() {
        for setting in CHECK_TYPES.iter().flat_map(|one| one.settings) {
            let listed = module_settings().iter().find(|listed| listed.name == setting.name).unwrap();
            assert_eq!(listed.help, setting.help, "{}", setting.name);
        }
    }

    #[test]
    fn examples_parse_and_their_settings_round_trip() {
        for (text, _) in CHECK_TYPES.iter().flat_map(|one| one.examples) {
            let module = definition::parse(text, None, 0).unwrap();
            for setting in module_settings().iter().filter(|setting| (setting.applies_to)(&module)) {
                let mut same = module.clone();
                (setting.set)(&mut same, &(setting.get)(&module)).unwrap();
                assert_eq!(same, module, "{text}: {}", setting.name);
            }
        }
    }
}
