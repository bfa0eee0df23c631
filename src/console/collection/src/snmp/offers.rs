//! PURE: Turns the walk of a device into the checks that it offers.

mod host;
mod interfaces;
mod sensors;
mod table;
#[cfg(test)]
mod tests;

use elpis_api::snmp::OfferedCheck;
use elpis_i18n::{tr, tr_in};
use elpis_monitor::format::{ellipsize, format_quantity, plain_number};
use elpis_monitor::setting::{apply_changes, module_settings};
use elpis_monitor::{Module, ModuleType, SettingValues, normalize_name};
use elpis_probe::SnmpWalk;
use std::collections::HashSet;
use table::Column;

/// The system group of `SNMPv2-MIB`, which every device has.
const SYSTEM: &str = "1.3.6.1.2.1.1";
const NUMERIC: &str = "remote_snmp";
const RATE: &str = "remote_snmp_inc";
const BOOLEAN: &str = "remote_snmp_proc";
/// Maximum length of a device's description, in characters.
const MAX_DESCRIPTION_CHARS: usize = 200;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Category {
    System,
    Storage,
    Sensor,
    Interface,
}

impl Category {
    pub(super) const ALL: [Category; 4] =
        [Category::System, Category::Storage, Category::Sensor, Category::Interface];

    fn name(self) -> &'static str {
        ["system", "storage", "sensor", "interface"][self as usize]
    }

    pub(super) fn heading(self) -> &'static str {
        [tr("System"), tr("Storage"), tr("Sensors"), tr("Interfaces")][self as usize]
    }
}

/// The interface that a check belongs to.
#[derive(Clone, Debug)]
pub(super) struct Interface {
    /// Its position among the device's interfaces.
    pub(super) position: usize,
    pub(super) label: String,
    /// What the check measures: `status`, `traffic` or `errors`.
    pub(super) measure: &'static str,
}

/// A check that a device offers.
#[derive(Clone, Debug)]
pub(super) struct Offer {
    pub(super) category: Category,
    pub(super) name: String,
    pub(super) description: String,
    /// The current value with its unit; empty for a rate.
    pub(super) value: String,
    /// The current value as a number, if it is one.
    number: Option<f64>,
    pub(super) is_recommended: bool,
    /// Whether the proposed agent already has a check of this value.
    pub(super) is_monitored: bool,
    pub(super) interface: Option<Interface>,
    module_type: &'static str,
    /// The module's settings besides its name, its description, and the device's address and credentials.
    settings: SettingValues,
}

impl Offer {
    /// Creates a numeric check. `location` has the settings that select its object.
    fn new(category: Category, name: String, location: SettingValues) -> Offer {
        let (description, value) = (String::new(), String::new());
        Offer {
            category,
            name,
            description,
            value,
            number: None,
            is_recommended: false,
            is_monitored: false,
            interface: None,
            module_type: NUMERIC,
            settings: location,
        }
    }

    fn with(mut self, setting: &str, value: impl std::fmt::Display) -> Offer {
        self.settings.insert(setting.to_owned(), value.to_string());
        self
    }

    /// Sets the unit, the factor that converts the device's numbers to it, and the device's current number.
    fn measuring(self, unit: &str, factor: f64, current: f64) -> Offer {
        let value = format!("{} {unit}", plain_number(current * factor)).trim_end().to_owned();
        Offer { value, number: Some(current * factor), ..self }.with("unit", unit).with("multiply_by", factor)
    }

    pub(super) fn setting(&self, name: &str) -> String {
        self.settings.get(name).cloned().unwrap_or_default()
    }

    /// Formats the current value for the page.
    pub(super) fn format_value(&self) -> String {
        match self.number {
            Some(number) => format_quantity(number, &self.setting("unit")),
            None if self.value == "working" => tr_in("sensor", "working").to_owned(),
            None => self.value.clone(),
        }
    }

    pub(super) fn describe(&self) -> OfferedCheck {
        OfferedCheck {
            name: self.name.clone(),
            category: self.category.name().to_owned(),
            module_type: self.module_type.to_owned(),
            oid: self.setting("oid"),
            row: self.setting("row"),
            unit: self.setting("unit"),
            value: self.value.clone(),
            description: self.description.clone(),
            recommended: self.is_recommended,
        }
    }

    /// Returns the check with the address and credentials of `template`.
    pub(super) fn to_module(&self, template: &Module) -> Result<Module, String> {
        let module_type = ModuleType::from_name(self.module_type).ok_or("the module type is unknown")?;
        let (name, description) = (self.name.clone(), self.description.clone());
        let mut module = Module { name, description, module_type, ..template.clone() };
        apply_changes(module_settings(), &mut module, &self.settings)?;
        module.validate_check()?;
        Ok(module)
    }
}

/// Returns the OIDs to walk, starting with one that every device has. Interfaces are last, because they can be many.
pub(super) fn roots() -> Vec<String> {
    let fixed = |oids: &[&str]| oids.iter().map(|oid| (*oid).to_owned()).collect::<Vec<_>>();
    [fixed(&[SYSTEM]), fixed(host::ROOTS), sensors::roots(), fixed(interfaces::ROOTS)].concat()
}

/// Returns the device's name and description.
pub(super) fn identify(walk: &SnmpWalk) -> (String, String) {
    let system = Column::of(walk, SYSTEM);
    (system.label(&[5, 0]), ellipsize(&system.label(&[1, 0]), MAX_DESCRIPTION_CHARS))
}

/// Returns the checks that a device offers, by category and with unique names.
pub(super) fn offer_checks(walk: &SnmpWalk) -> Vec<Offer> {
    let mut offers = [host::offers(walk), sensors::offers(walk), interfaces::offers(walk)].concat();
    let mut used = HashSet::new();
    for offer in &mut offers {
        let (base, mut number) = (offer.name.clone(), 1);
        while !used.insert(normalize_name(&offer.name)) {
            number = used.len().max(number + 1);
            offer.name = format!("{base} ({number})");
        }
    }
    offers
}
