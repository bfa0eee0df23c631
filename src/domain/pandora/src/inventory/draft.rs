//! Collects the settings of an object, and checks each with Elpis's own parser.

use crate::Item;
use elpis_monitor::setting::Setting;
use elpis_monitor::setting::compat::current_name;
use serde_json::{Value, json};

/// An entry, and the object that it would create.
pub(super) struct Draft<T: 'static> {
    settings: &'static [Setting<T>],
    pub(super) object: T,
    pub(super) entry: Value,
}

impl<T> Draft<T> {
    pub(super) fn new(settings: &'static [Setting<T>], object: T, name: &str) -> Draft<T> {
        Draft { settings, object, entry: json!({ "name": name }) }
    }

    pub(super) fn setting(&self, name: &str) -> Result<&'static Setting<T>, String> {
        let found = self.settings.iter().find(|one| one.name == name && (one.applies_to)(&self.object));
        found.ok_or_else(|| "it does not apply to this type".to_owned())
    }

    /// Adds a setting, unless the value is empty or the default.
    pub(super) fn try_set(&mut self, name: &str, value: &str) -> Result<(), String> {
        if value.trim().is_empty() {
            return Ok(());
        }
        let setting = self.setting(name)?;
        if (setting.get)(&self.object) != value {
            (setting.set)(&mut self.object, value)?;
            self.entry[name] = value.into();
        }
        Ok(())
    }

    /// Adds a setting that the object can do without. An invalid value becomes a difference.
    pub(super) fn set(&mut self, item: &mut Item, name: &str, value: &str) {
        if let Err(why) = self.try_set(name, value) {
            item.differs(format!("The setting {} is not imported: {why}.", current_name(name)));
        }
    }

    /// Switches on a setting that is off by default.
    pub(super) fn flag(&mut self, item: &mut Item, name: &str, is_on: bool) {
        if is_on {
            self.set(item, name, "yes");
        }
    }
}
