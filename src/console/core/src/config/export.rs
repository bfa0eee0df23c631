//! The state of an export, and the conversion of settings to their form in a file.

use super::{Object, secret};
use crate::auth::Caller;
use crate::http::error::ApiError;
use elpis_api::config::{ConfigExport, DOCUMENT_VERSION};
use elpis_monitor::setting::compat::current_name;
use elpis_monitor::setting::{FieldType, Setting};
use elpis_monitor::{AgentId, Check, Module};
use elpis_store::ScopedStore;
use serde_json::Value;

/// An export in progress.
pub struct Exporter {
    pub caller: Caller,
    pub store: ScopedStore,
    pub now: i64,
    /// Limits the export to the agents with this name pattern.
    pub agent_pattern: Option<String>,
    omitted: Vec<String>,
}

impl Exporter {
    pub fn new(caller: &Caller, agent_pattern: Option<String>) -> Result<Exporter, ApiError> {
        let (store, now) = (caller.store()?, caller.now());
        Ok(Exporter { caller: caller.clone(), store, now, agent_pattern, omitted: Vec::new() })
    }

    /// Records that something could not be exported. `path` names it, such as `["rule", "Disks"]`.
    pub fn omit(&mut self, path: &[&str], why: &str) {
        let subject: Vec<String> = path.chunks(2).map(|pair| pair.join(" ")).collect();
        self.omitted.push(format!("{}: {why}", subject.join(", ")));
    }

    /// Returns a reference to a secret that is not in a settings table.
    pub fn reference(path: &[&str]) -> Value {
        secret::reference(path, None)
    }

    /// Formats Unix seconds as a time that means the same in every zone.
    pub fn time(at: i64) -> String {
        jiff::Timestamp::from_second(at).map_or_else(|_| format!("@{at}"), |time| time.to_string())
    }

    /// Returns an object's settings that differ from `defaults`, with references in place of secrets. A value that
    /// could not be applied to a new object, such as one that a report has set, is omitted.
    pub fn settings<T: Clone>(
        &mut self,
        path: &[&str],
        table: &'static [Setting<T>],
        object: &T,
        defaults: &T,
    ) -> Object {
        let (mut rebuilt, mut values) = (defaults.clone(), Object::new());
        for setting in table.iter().filter(|setting| (setting.applies_to)(object)) {
            let text = (setting.get)(object);
            if text == (setting.get)(defaults) {
                continue;
            }
            let value = export_value(path, setting, object, &text);
            match (setting.set)(&mut rebuilt, &text) {
                // The reason could quote a secret.
                Err(why) if !value.is_object() => self.omit(path, &format!("{}: {why}", setting.name)),
                _ => drop(values.insert(current_name(setting.name).to_owned(), value)),
            }
        }
        values
    }

    /// Returns all settings that are not empty, with references in place of secrets.
    pub fn all_settings<T>(path: &[&str], table: &'static [Setting<T>], object: &T) -> Object {
        let entry = |setting: &Setting<T>| {
            let text = Some((setting.get)(object)).filter(|text| !text.is_empty())?;
            Some((current_name(setting.name).to_owned(), export_value(path, setting, object, &text)))
        };
        table.iter().filter(|setting| (setting.applies_to)(object)).filter_map(entry).collect()
    }

    pub fn finish(self, sections: Object) -> ConfigExport {
        let mut sections = Value::Object(sections);
        secret::shorten_names(&mut sections);
        let sections = sections.as_object_mut().map(std::mem::take).unwrap_or_default();
        ConfigExport { version: DOCUMENT_VERSION, sections, omitted: self.omitted }
    }
}

/// Returns a setting's value as JSON of the matching type, or as a reference.
fn export_value<T>(path: &[&str], setting: &Setting<T>, object: &T, text: &str) -> Value {
    if let Some(reference) =
        secret::reference_for(setting.type_for(object), text, &[path, &[current_name(setting.name)]].concat())
    {
        return reference;
    }
    match setting.field_type {
        FieldType::Number | FieldType::Duration => {
            text.parse::<u64>().map_or_else(|_| text.into(), Value::from)
        }
        FieldType::Boolean => Value::from(text == "yes"),
        _ => text.into(),
    }
}

/// Returns a module with the same name and type, and default settings.
pub fn default_module(module: &Module) -> Module {
    let defaults = Module::with_defaults(AgentId(0), &module.name, module.module_type);
    Module { check: module.check.as_ref().map(|_| Check::default()), ..defaults }
}

pub fn too_large() -> ApiError {
    ApiError::bad_request(
        "the configuration is too large for one file; export the agents in parts, such as `elpis config export \
         --agent 'web*'`, and the other sections with --section",
    )
}
