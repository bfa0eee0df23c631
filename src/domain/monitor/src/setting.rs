//! User-editable settings. Each is defined once: the console, API, CLI, configuration files and audit log all
//! take its name, validation and help text from here.

mod agent;
mod ambiguity;
pub mod compat;
mod module;

pub use agent::{AGENT_SETTINGS, AgentOverrides, AgentSettings, REPORTED_SETTINGS};
pub use ambiguity::{ambiguity_warning, definition_warning};
pub use elpis_text::{FieldError, Invalid};
pub use module::module_settings;

use crate::Module;
use crate::plugin::secrets::Plugin;
use crate::secret_url::UrlSecrets;
use elpis_i18n::Language;
use std::any::Any;
use std::collections::BTreeMap;

/// Requested changes: the value as entered, by setting name.
pub type SettingValues = BTreeMap<String, String>;

const TAGS_HELP: &str = "Words such as env:prod, customer-a, separated by commas or spaces. To keep the existing tags, list only changes: +env:prod, -env:test";

/// The input type of a setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FieldType {
    /// A single line of text.
    Text,
    /// Multi-line text.
    Multiline,
    /// An integer.
    Number,
    /// An integer in the unit given in the help text, or a duration in the syntax of
    /// [`crate::time::parse_duration_in`].
    Duration,
    /// Unix seconds, or a time in the syntax of [`crate::time::parse_time`].
    Time,
    /// `yes` or `no`.
    Boolean,
    /// A range in the syntax of [`Threshold::parse`](crate::Threshold::parse).
    Range,
    /// One of the listed values.
    Choice(&'static [&'static str]),
    /// The code of an installed language; empty = the default.
    Language,
    /// A single line that must never be displayed.
    Secret,
    /// A single line that is entered like text, but may contain a password and is therefore not displayed again.
    Sensitive,
    /// Like [`FieldType::Sensitive`], with several lines: HTTP headers, a body or a script.
    SensitiveMultiline,
    /// A single line that is displayed with the secrets of its URL masked. Submitting that keeps them.
    Url(UrlSecrets),
}

impl FieldType {
    /// Returns a value as it may be displayed, unless the type [hides](FieldType::hides) all of it.
    pub fn mask(self, value: &str) -> String {
        match self {
            FieldType::Url(secrets) => secrets.mask(value),
            _ => value.to_owned(),
        }
    }

    /// Returns whether a value has a part that is masked when it is displayed, or that the store has already concealed.
    pub fn masks(self, value: &str) -> bool {
        matches!(self, FieldType::Url(secrets) if secrets.mask(value) != value || secrets.is_masked(value))
    }

    /// Returns whether a stored value of this type must not be displayed.
    pub fn hides(self, value: &str) -> bool {
        match self {
            FieldType::Secret | FieldType::Sensitive => may_contain_secret(value),
            FieldType::SensitiveMultiline => value.lines().any(crate::check::http::line_may_contain_secret),
            _ => false,
        }
    }
}

/// Returns whether a text is anything other than references to named credentials, such as `${credential:NAME}`.
pub fn may_contain_secret(text: &str) -> bool {
    let mut rest = text;
    while let Some((_, after)) = rest.strip_prefix("${credential:").and_then(|name| name.split_once('}')) {
        // References may be separated by spaces, line breaks and exchanges.
        rest = after;
        while let Some(after) = [" ", "^M", "|"].iter().find_map(|separator| rest.strip_prefix(separator)) {
            rest = after;
        }
    }
    !rest.is_empty()
}

/// The definition of one setting of a `T`.
#[derive(Debug)]
pub struct Setting<T: 'static> {
    /// The key in JSON and configuration files. The CLI option is the same with hyphens.
    pub name: &'static str,
    /// The label in forms.
    pub label: &'static str,
    /// The help text for the CLI and forms, without a final full stop.
    pub help: &'static str,
    /// The input type.
    pub field_type: FieldType,
    /// Returns whether the setting applies to this object.
    pub applies_to: fn(&T) -> bool,
    /// Returns the current value, formatted as input.
    pub get: fn(&T) -> String,
    /// Parses the input and stores the value.
    pub set: fn(&mut T, &str) -> Result<(), String>,
}

impl<T> Setting<T> {
    /// Returns the type with which an object's value is masked. A check's plugin decides which arguments are secret;
    /// `field_type` masks those of all plugins.
    pub fn type_for(&self, object: &T) -> FieldType {
        match (self.field_type, (object as &dyn Any).downcast_ref::<Module>()) {
            (FieldType::Url(UrlSecrets::Arguments(_)), Some(Module { check: Some(check), .. })) => {
                FieldType::Url(UrlSecrets::Arguments(Plugin::of(check)))
            }
            (other, _) => other,
        }
    }
}

/// A change to one setting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SettingChange {
    /// The setting's name.
    pub name: &'static str,
    /// The old and new values; both are empty for a secret, and a URL is masked.
    pub values: (String, String),
}

/// Applies the given values to `target` and returns the settings that changed.
///
/// # Errors
/// If a setting is unknown or does not apply, or its value is invalid. `target` may then be partly changed and
/// must be discarded.
pub fn apply_changes<T>(
    settings: &'static [Setting<T>],
    target: &mut T,
    requested: &SettingValues,
) -> Result<Vec<SettingChange>, Invalid> {
    if let Some(name) = requested.keys().find(|name| settings.iter().all(|one| one.name != **name)) {
        let known: Vec<&str> = settings.iter().map(|one| compat::current_name(one.name)).collect();
        let name = compat::current_name(name);
        return Err(format!("unknown setting {name:?}; valid settings are {}", known.join(", ")).into());
    }
    let (mut changed, mut errors) = (Vec::new(), Invalid::default());
    let inputs: Vec<_> = settings
        .iter()
        .filter_map(|one| Some((one, requested.get(one.name)?, one.type_for(target))))
        .collect();
    // Apply in table order, because a threshold is parsed with the unit that precedes it.
    for (setting, input, type_before) in inputs {
        if !(setting.applies_to)(target) {
            errors.add(setting.name, "this setting does not apply to this type");
            continue;
        }
        let before = (setting.get)(target);
        // A report can set a value that a user could not. Submitting it unchanged, as an export does, must
        // not fail.
        if *input == before {
            continue;
        }
        let result = match type_before {
            FieldType::Url(secrets) if *input == secrets.mask(&before) => continue,
            FieldType::Url(secrets) => {
                secrets.restore(input, &before).and_then(|url| (setting.set)(target, &url))
            }
            _ => (setting.set)(target, input),
        };
        if let Err(why) = result {
            errors.add(setting.name, why);
            continue;
        }
        let after = (setting.get)(target);
        if before != after {
            let is_hidden = setting.field_type.hides(&before) || setting.field_type.hides(&after);
            let values = if is_hidden {
                Default::default()
            } else {
                (type_before.mask(&before), setting.type_for(target).mask(&after))
            };
            changed.push(SettingChange { name: setting.name, values });
        }
    }
    errors.into_result().map(|()| changed)
}

/// Parses `yes`, `no` and their synonyms.
///
/// # Errors
/// If the input is not a boolean.
pub fn parse_bool(input: &str) -> Result<bool, String> {
    match input.trim().to_ascii_lowercase().as_str() {
        "yes" | "true" | "1" | "on" => Ok(true),
        "no" | "false" | "0" | "off" | "" => Ok(false),
        _ => Err(format!("{input:?} is not valid; use yes or no")),
    }
}

/// Formats a boolean in the syntax that [`parse_bool`] accepts.
pub fn format_bool(value: bool) -> String {
    if value { "yes" } else { "no" }.to_owned()
}

/// Parses a language's code or name, and returns its code. Empty input stays empty.
///
/// # Errors
/// If the language is not installed.
pub fn parse_language(input: &str) -> Result<String, String> {
    match input.trim() {
        "" => Ok(String::new()),
        name => Language::parse(name).map(|language| language.code().to_owned()),
    }
}

/// Parses an integer within `min..=max`.
///
/// # Errors
/// If the input is not an integer or is out of range.
pub fn parse_u32(input: &str, min: u32, max: u32) -> Result<u32, String> {
    let number = input.trim().parse::<u32>().ok();
    number
        .filter(|n| (min..=max).contains(n))
        .ok_or_else(|| format!("{input:?} is not a whole number from {min} to {max}"))
}

/// Trims the input and checks that it is a single line of at most `max` characters.
///
/// # Errors
/// If it contains a control character or is too long.
pub fn parse_line(input: &str, max: usize) -> Result<String, String> {
    let text = input.trim();
    if text.chars().any(char::is_control) {
        return Err("the value must be a single line".to_owned());
    }
    check_length(text, max)
}

/// Checks that a text has at most `max` characters, and returns it.
///
/// # Errors
/// If it is too long.
pub fn check_length(text: &str, max: usize) -> Result<String, String> {
    match text.chars().count() {
        n if n > max => Err(format!("the value has {n} characters; the maximum is {max}")),
        _ => Ok(text.to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{AgentId, Check, Module, ModuleType};

    fn setting_values(list: &[(&str, &str)]) -> SettingValues {
        list.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
    }

    fn ping() -> Module {
        let kind = ModuleType::from_name("remote_icmp").unwrap();
        let check = Check { target: "10.0.0.1".into(), community: "old".into(), ..Check::default() };
        Module { check: Some(check), ..Module::with_defaults(AgentId(1), "ping", kind) }
    }

    #[test]
    fn every_setting_round_trips() {
        for module in [ping(), Module::with_defaults(AgentId(1), "m", ModuleType::GENERIC_DATA)] {
            for setting in module_settings().iter().filter(|setting| (setting.applies_to)(&module)) {
                let mut same = module.clone();
                (setting.set)(&mut same, &(setting.get)(&module)).unwrap();
                assert_eq!(same, module, "{}", setting.name);
            }
        }
        let agent = AgentSettings::default();
        for setting in AGENT_SETTINGS {
            let mut same = agent.clone();
            (setting.set)(&mut same, &(setting.get)(&agent)).unwrap();
            assert_eq!(same, agent, "{}", setting.name);
        }
    }

    #[test]
    fn change_reports_old_and_new_values() {
        let mut module = ping();
        let list = [("critical", "90 ms.."), ("unit", "ms"), ("interval", "60"), ("disabled", "no")];
        let changed = apply_changes(module_settings(), &mut module, &setting_values(&list)).unwrap();
        let formatted: Vec<String> =
            changed.iter().map(|one| format!("{} {} {}", one.name, one.values.0, one.values.1)).collect();
        assert_eq!(formatted, ["unit  ms", "interval 0 60", "critical none 90.."]);
        module.module_type = ModuleType::from_name("remote_snmp").unwrap();
        let secret =
            apply_changes(module_settings(), &mut module, &setting_values(&[("community", "new")])).unwrap();
        assert_eq!(secret, [SettingChange { name: "community", values: Default::default() }]);
    }

    #[test]
    fn only_credential_references_are_not_secret() {
        for text in ["", "${credential:a}", "${credential:a}^M|${credential:b} ${credential:c}^M"] {
            assert!(!may_contain_secret(text), "{text}");
        }
        for text in ["PING", "|", "AUTH ${credential:a}", "${credential:a} hush", "${credential:a", "${a}"] {
            assert!(may_contain_secret(text) && FieldType::Sensitive.hides(text), "{text}");
            assert!(!FieldType::Text.hides(text), "{text}");
        }
    }

    #[test]
    fn reports_every_invalid_setting() {
        let values = setting_values(&[("interval", "soon"), ("unit", "ms"), ("critical", "90")]);
        let why = apply_changes(module_settings(), &mut ping(), &values).unwrap_err().to_string();
        let names: Vec<&str> = why.lines().filter_map(|line| line.split(':').next()).collect();
        assert_eq!(names, ["interval", "critical"]);
    }

    #[test]
    fn rejects_invalid_setting_with_its_name() {
        for (name, value, part) in [
            ("colour", "red", "unknown setting \"colour\"; valid settings are name, "),
            ("interval", "soon", "interval: \"soon\" is not a duration"),
            ("disabled", "perhaps", "disabled: \"perhaps\" is not valid"),
            ("port", "25", "port: this setting does not apply"),
            ("name", "", "name: "),
            ("critical", "90", "critical: \"90\" is ambiguous"),
        ] {
            let why = apply_changes(module_settings(), &mut ping(), &setting_values(&[(name, value)]))
                .unwrap_err()
                .to_string();
            assert!(why.starts_with(part), "{why}");
        }
    }
}
