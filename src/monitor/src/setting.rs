//! User-editable settings. Each is defined once: the console, API, CLI, configuration files and audit log all
//! take its name, validation and help text from here.

mod agent;
mod module;

pub use agent::{AGENT, AgentOwn, AgentSettings, IN_FILES};
pub use module::MODULE;

use std::collections::BTreeMap;

/// Requested changes: the value as entered, by setting name.
pub type Wanted = BTreeMap<String, String>;

/// The input type of a setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Typed {
    /// A single line of text.
    Text,
    /// Multi-line text.
    Lines,
    /// An integer.
    Number,
    /// An integer in the unit given in the help text, or a duration in the syntax of
    /// [`crate::time::parse_duration_in`].
    Duration,
    /// Unix seconds, or a time in the syntax of [`crate::time::parse_time`].
    Time,
    /// `yes` or `no`.
    Flag,
    /// A range in the syntax of [`Threshold::parse`](crate::Threshold::parse).
    Range,
    /// One of the listed values.
    Choice(&'static [&'static str]),
    /// A single line that must never be displayed.
    Secret,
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
    pub typed: Typed,
    /// Returns whether the setting applies to this object.
    pub has: fn(&T) -> bool,
    /// Returns the current value, formatted as input.
    pub get: fn(&T) -> String,
    /// Parses the input and stores the value.
    pub set: fn(&mut T, &str) -> Result<(), String>,
}

/// A change to one setting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Changed {
    /// The setting's name.
    pub name: &'static str,
    /// The old and new values; both are empty for a secret.
    pub values: (String, String),
}

/// Applies the given values to `target` and returns the settings that changed.
///
/// # Errors
/// If a setting is unknown or does not apply, or its value is invalid. For a known setting, the message
/// begins with its name. `target` may then be partly changed and must be discarded.
pub fn change<T>(
    settings: &'static [Setting<T>],
    of: &mut T,
    wanted: &Wanted,
) -> Result<Vec<Changed>, String> {
    if let Some(name) = wanted.keys().find(|name| settings.iter().all(|one| one.name != **name)) {
        let known: Vec<&str> = settings.iter().map(|one| one.name).collect();
        return Err(format!("unknown setting {name:?}; valid settings are {}", known.join(", ")));
    }
    let mut changed = Vec::new();
    // Apply in table order, because a threshold is parsed with the unit that precedes it.
    for setting in settings {
        let Some(typed) = wanted.get(setting.name) else { continue };
        if !(setting.has)(of) {
            return Err(format!("{}: this setting does not apply to this type", setting.name));
        }
        let before = (setting.get)(of);
        // A report can set a value that a user could not. Submitting it unchanged, as an export does, must
        // not fail.
        if *typed == before {
            continue;
        }
        (setting.set)(of, typed).map_err(|why| format!("{}: {why}", setting.name))?;
        let after = (setting.get)(of);
        if before != after {
            let values = if setting.typed == Typed::Secret { Default::default() } else { (before, after) };
            changed.push(Changed { name: setting.name, values });
        }
    }
    Ok(changed)
}

/// Parses `yes`, `no` and their synonyms.
///
/// # Errors
/// If the input is not a boolean.
pub fn flag(typed: &str) -> Result<bool, String> {
    match typed.trim().to_ascii_lowercase().as_str() {
        "yes" | "true" | "1" | "on" => Ok(true),
        "no" | "false" | "0" | "off" | "" => Ok(false),
        _ => Err(format!("{typed:?} is not valid; use yes or no")),
    }
}

/// Formats a boolean in the syntax that [`parse_bool`] accepts.
pub fn yes_no(is: bool) -> String {
    if is { "yes" } else { "no" }.to_owned()
}

/// Parses an integer within `min..=max`.
///
/// # Errors
/// If the input is not an integer or is out of range.
pub fn whole(typed: &str, least: u32, most: u32) -> Result<u32, String> {
    let number = typed.trim().parse::<u32>().ok();
    number
        .filter(|n| (least..=most).contains(n))
        .ok_or_else(|| format!("{typed:?} is not a whole number from {least} to {most}"))
}

/// Trims the input and checks that it is a single line of at most `max` characters.
///
/// # Errors
/// If it contains a control character or is too long.
pub fn line(typed: &str, most: usize) -> Result<String, String> {
    let text = typed.trim();
    if text.chars().any(char::is_control) {
        return Err("the value must be a single line".to_owned());
    }
    long(text, most)
}

/// Checks that a text has at most `max` characters, and returns it.
///
/// # Errors
/// If it is too long.
pub fn long(text: &str, most: usize) -> Result<String, String> {
    match text.chars().count() {
        n if n > most => Err(format!("the value has {n} characters; the maximum is {most}")),
        _ => Ok(text.to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{AgentId, Check, Module, ModuleType};

    fn wanted(list: &[(&str, &str)]) -> Wanted {
        list.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
    }

    fn ping() -> Module {
        let kind = ModuleType::from_name("remote_icmp").unwrap();
        let check = Check { target: "10.0.0.1".into(), community: "old".into(), ..Check::default() };
        Module { check: Some(check), ..Module::with_defaults(AgentId(1), "ping", kind) }
    }

    #[test]
    fn each_setting_reads_what_it_shows_and_then_changes_nothing() {
        for module in [ping(), Module::with_defaults(AgentId(1), "m", ModuleType::GENERIC_DATA)] {
            for setting in MODULE.iter().filter(|setting| (setting.has)(&module)) {
                let mut same = module.clone();
                (setting.set)(&mut same, &(setting.get)(&module)).unwrap();
                assert_eq!(same, module, "{}", setting.name);
            }
        }
        let agent = AgentSettings::default();
        for setting in AGENT {
            let mut same = agent.clone();
            (setting.set)(&mut same, &(setting.get)(&agent)).unwrap();
            assert_eq!(same, agent, "{}", setting.name);
        }
    }

    #[test]
    fn a_change_says_what_was_and_what_is() {
        let mut module = ping();
        let list = [("critical", "90 ms.."), ("unit", "ms"), ("interval", "60"), ("disabled", "no")];
        let changed = change(MODULE, &mut module, &wanted(&list)).unwrap();
        let shown: Vec<String> =
            changed.iter().map(|one| format!("{} {} {}", one.name, one.values.0, one.values.1)).collect();
        assert_eq!(shown, ["unit  ms", "interval 0 60", "critical none 90.."]);
        module.module_type = ModuleType::from_name("remote_snmp").unwrap();
        let secret = change(MODULE, &mut module, &wanted(&[("community", "new")])).unwrap();
        assert_eq!(secret, [Changed { name: "community", values: Default::default() }]);
    }

    #[test]
    fn what_cannot_be_is_refused_with_its_name() {
        for (name, value, part) in [
            ("colour", "red", "unknown setting \"colour\"; valid settings are name, "),
            ("interval", "soon", "interval: \"soon\" is not a duration"),
            ("disabled", "perhaps", "disabled: \"perhaps\" is not valid"),
            ("port", "25", "port: this setting does not apply"),
            ("name", "", "name: "),
            ("critical", "90", "critical: \"90\" is ambiguous"),
        ] {
            let why = change(MODULE, &mut ping(), &wanted(&[(name, value)])).unwrap_err();
            assert!(why.starts_with(part), "{why}");
        }
    }
}
