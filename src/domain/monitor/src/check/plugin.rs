//! Plugin checks: `plugin NAME [ARGUMENT]... [with SETTING VALUE...]`.

use super::common::{TARGET, TIMEOUT, parameter, parse_lines};
use super::confirmation::CONFIRM;
use super::definition::{Definition, OMITTED_TEXT, apply_arguments, invalid, split_words};
use super::secret_names::split_default;
use super::{CheckType, Variant};
use crate::format::ellipsize;
use crate::plugin::secrets::{self, Plugin};
use crate::plugin::{arguments, validate_name};
use crate::secret_url::UrlSecrets;
use crate::setting::{FieldType, Invalid, Setting, parse_line};
use crate::{Agent, Check, Module, Status, Threshold, ValueKind, effective_interval, threshold};
use std::collections::BTreeMap;

/// The ID of the module type that takes a Nagios plugin's status, or another plugin's number.
pub const RESULT_ID: u16 = 70;

const MAX_NAME_CHARS: usize = 120;

pub(super) static TYPE: CheckType = CheckType {
    name: "plugin",
    variants: &[
        Variant::new("plugin", RESULT_ID, "remote_plugin_result", "Plugin status or number"),
        Variant::new("plugin-number", 71, "remote_plugin", "Plugin numeric"),
        Variant::new("plugin-text", 72, "remote_plugin_string", "Plugin text"),
        Variant::new("plugin-rate", 73, "remote_plugin_inc", "Plugin rate of a counter"),
        Variant::new("plugin-bool", 74, "remote_plugin_proc", "Plugin boolean"),
    ],
    settings: &[&PLUGIN, &ARGUMENTS, &TARGET, &USER, &PASSWORD, &INPUT, &TIMEOUT, &CONFIRM],
    parse,
    validate: |check, _| match check.parameter("plugin") {
        "" => invalid("a plugin check needs a plugin; `elpis plugin list` shows them"),
        _ => Ok(()),
    },
    other_hosts,
    has_side_effects: |_| true,
    examples: &[
        ("plugin check_ssh -H _address_", "a Nagios plugin's status and performance data"),
        (
            "plugin-text firmware _address_ with timeout 30",
            "an uploaded plugin's output; also plugin-number, -rate, -bool",
        ),
    ],
};

pub(super) static PLUGIN: Setting<Module> = parameter!(
    "plugin",
    "Plugin",
    "Name of the plugin to run. For WMI checks, the client; empty = wmic",
    FieldType::Text,
    |input| validate_name(input.trim()).map(|()| input.trim().to_owned())
);

static ARGUMENTS: Setting<Module> = parameter!(
    "plugin_arguments",
    "Arguments",
    "Arguments for the plugin, with quotes around text that contains spaces. Macros such as _address_ are replaced. \
     Do not enter secrets here",
    FieldType::Url(UrlSecrets::Arguments(Plugin::Unnamed)),
    parse_arguments
);

fn parse_arguments(input: &str) -> Result<String, String> {
    let words = arguments::split(input)?;
    if secrets::is_masked(Plugin::Other, input) {
        return Err(secrets::ENTER_AGAIN.to_owned());
    }
    Ok(arguments::join(&Vec::from_iter(words.iter().map(String::as_str))))
}

pub(super) static USER: Setting<Module> = parameter!(
    "plugin_user",
    "User",
    "User name that the plugin reads from ELPIS_PLUGIN_USER or gets as _plugin_user_. For WMI checks, NAME or DOMAIN/NAME",
    FieldType::Text,
    |input| match parse_line(input, 255)? {
        // The name can become an argument.
        name if refers_to_secret(&name) =>
            invalid("the user cannot be a credential's secret; write ${credential:NAME:user}"),
        name => Ok(name),
    }
);

pub(super) static PASSWORD: Setting<Module> = parameter!(
    "plugin_password",
    "Password",
    "Secret that the plugin reads from ELPIS_PLUGIN_PASSWORD, or the password for a WMI check",
    FieldType::Secret,
    |input| parse_line(input, 1_000)
);

static INPUT: Setting<Module> = parameter!(
    "plugin_input",
    "Standard input",
    "Secret text for the plugin's standard input",
    FieldType::Secret,
    parse_lines
);

fn refers_to_secret(text: &str) -> bool {
    let mut references = text.split("${credential:").skip(1).filter_map(|rest| rest.split_once('}'));
    references.any(|(name, _)| !name.ends_with(":user"))
}

pub(super) fn default_name(keyword: &str, plugin: &str, arguments: &str) -> String {
    ellipsize(format!("{keyword} {plugin} {arguments}").trim(), MAX_NAME_CHARS)
}

/// Splits the words after a plugin's name into its arguments and the settings after `with`.
fn split_settings<'a>(words: &'a [&'a str]) -> (&'a [&'a str], &'a [&'a str]) {
    let starts_settings = |pair: &[&str]| {
        let name = setting_name(pair[1]).to_lowercase().replace('-', "_");
        pair[0].eq_ignore_ascii_case("with")
            && (TYPE.has_setting(&name) || ["warning", "critical", "unit"].contains(&name.as_str()))
    };
    match words.windows(2).position(starts_settings) {
        Some(at) => (&words[..at], &words[at + 1..]),
        None => (words, &[][..]),
    }
}

fn parse(definition: &Definition<'_>) -> Result<Module, Invalid> {
    let (words, settings) = split_settings(definition.arguments);
    if has_misplaced_password(words) {
        return invalid(
            "the password would become a visible argument; write `with password SECRET` right after the arguments",
        );
    }
    let joined = arguments::join(words);
    let masked = secrets::mask(Plugin::named(definition.target), &joined);
    let shown = if definition.has_released_name { &joined } else { &masked };
    let name = default_name(definition.keyword, definition.target, shown);
    let mut module = definition.module(&name, Check { target: "auto".to_owned(), ..Check::default() });
    if definition.module_type.kind() == ValueKind::Boolean {
        // A Nagios plugin's warning is -1.
        module.warning = Threshold { min: -1.0, max: 0.0, ..Threshold::default() };
    }
    (PLUGIN.set)(&mut module, definition.target)?;
    (ARGUMENTS.set)(&mut module, &joined)?;
    apply_settings(&mut module, settings, setting_name)?;
    Ok(module)
}

/// Returns whether a plugin's arguments contain the setting `password`, as they do if `with` is missing. After an option,
/// the word is that option's value.
fn has_misplaced_password(words: &[&str]) -> bool {
    words.windows(2).enumerate().any(|(at, pair)| {
        setting_name(pair[0]) == "plugin_password"
            && !words[..at].last().is_some_and(|word| word.starts_with('-'))
    })
}

/// Returns the setting that a word in a definition stands for.
pub(super) fn setting_name(word: &str) -> &str {
    match word.to_lowercase().as_str() {
        "user" => "plugin_user",
        "password" => "plugin_password",
        "input" => "plugin_input",
        _ => word,
    }
}

/// Applies pairs of a word and a value, where `name_of` returns the word's setting.
pub(super) fn apply_settings(
    module: &mut Module,
    words: &[&str],
    name_of: fn(&str) -> &str,
) -> Result<(), Invalid> {
    let renamed =
        words.iter().enumerate().map(|(index, word)| if index % 2 == 0 { name_of(word) } else { *word });
    apply_arguments(module, &renamed.collect::<Vec<_>>())
}

/// Only the plugin knows which of its arguments are hosts. They count as one host that no list of targets can name, so a
/// credential that is limited to some targets cannot be redirected with an argument.
fn other_hosts(check: &Check) -> Vec<String> {
    match check.parameter("plugin_arguments") {
        "" => Vec::new(),
        _ => vec!["any host in the plugin's arguments".to_owned()],
    }
}

/// Replaces a check's arguments with what a reader sees who may not edit it.
pub fn conceal_arguments(check: &mut Check) {
    let plugin = Plugin::of(check);
    if let Some(text) = check.parameters.get_mut("plugin_arguments") {
        *text = secrets::conceal(plugin, text);
    }
}

/// Returns a plugin check's definition for a reader who may not edit it. It may have placeholders, and so need not be valid.
/// `plugin` is the one that a separate setting selects.
pub fn conceal_definition(text: &str, plugin: Option<&str>) -> String {
    let Ok(words) = split_words(text) else { return OMITTED_TEXT.to_owned() };
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    let [keyword, name, rest @ ..] = &words[..] else { return text.to_owned() };
    let (own, settings) = split_settings(rest);
    // These settings would replace the plugin or its arguments.
    let is_replaced = settings
        .iter()
        .step_by(2)
        .any(|word| ["plugin", "plugin_arguments"].contains(&word.to_lowercase().replace('-', "_").as_str()));
    let (own, plugin) =
        if is_replaced { (rest, Plugin::Unnamed) } else { (own, Plugin::named(plugin.unwrap_or(name))) };
    let joined = arguments::join(own);
    let concealed = secrets::conceal(plugin, &joined);
    if concealed == joined {
        return text.to_owned();
    }
    format!("{keyword} {name} {concealed} {}", arguments::join(&rest[own.len()..])).trim_end().to_owned()
}

/// Returns whether a plugin check's name has an argument that [`conceal_arguments`] hides.
pub fn name_shows_argument(name: &str) -> bool {
    split_default(name).is_some_and(|(_, plugin, text)| {
        let plugin = Plugin::named(plugin);
        !matches!(plugin, Plugin::Known(_)) && secrets::conceal(plugin, text) != text
    })
}

/// Returns whether a changed check may send a secret in its arguments elsewhere than before. The input can contain options,
/// and therefore a host.
pub fn redirects_argument_secret(before: &Check, after: &Check) -> bool {
    let is_changed = |name: &str| before.parameter(name) != after.parameter(name);
    (before.target != after.target || is_changed("plugin") || is_changed("plugin_input"))
        && [before, after]
            .iter()
            .any(|one| secrets::contains_secret(Plugin::of(one), after.parameter("plugin_arguments")))
}

/// Returns whether a changed check shows an argument that was masked, because it is no secret for the new plugin.
pub fn reveals_argument_secret(before: &Check, after: &Check) -> bool {
    let values = |check| secrets::values(Plugin::of(check), after.parameter("plugin_arguments"));
    let masked = values(after);
    values(before).iter().any(|secret| !masked.contains(secret))
}

/// Adds the macros that describe the agent and the module to a plugin check that is about to run. They travel as
/// parameters, and are never stored.
pub fn add_macros(check: &mut Check, agent: &Agent, module: &Module) {
    // A check without parameters is one whose credentials were refused.
    if check.parameters.is_empty() || module.check_type().is_none_or(|one| one.name != TYPE.name) {
        return;
    }
    let values = [
        agent.name.clone(),
        agent.name.clone(),
        agent.id.to_string(),
        module.name.clone(),
        effective_interval(agent, module).to_string(),
    ];
    check.parameters.extend(arguments::MODULE_MACROS.map(str::to_owned).into_iter().zip(values));
}

/// Returns the macros of a check that runs against `target`.
pub fn macros(check: &Check, target: &str) -> BTreeMap<String, String> {
    let added = check.parameters.iter().filter(|(name, _)| name.starts_with('_'));
    let added = added.map(|(name, value)| (name.as_str(), value.as_str()));
    let own = arguments::ADDRESS_MACROS.map(|name| (name, target));
    let all = added.chain(own).chain([(arguments::USER_MACRO, check.parameter("plugin_user"))]);
    all.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
}

impl Module {
    /// Returns the status for a check that reported one with its value. Thresholds on a Nagios plugin's exit code can
    /// make the status worse, but never better.
    pub fn reported_status(&self, reported: Option<Status>, value: &str) -> Option<Status> {
        let reported = reported?;
        if self.module_type.id() == super::certificate::MODULE_TYPE_ID {
            return super::certificate::limited_status(self, reported);
        }
        Some(match threshold::evaluate(self, value, value.parse().ok(), None, "") {
            Ok(Status::Critical) => Status::Critical,
            Ok(Status::Warning) if reported == Status::Normal => Status::Warning,
            _ => reported,
        })
    }
}

#[cfg(test)]
mod tests {
    use crate::Status::{Critical, Normal, Warning};
    use crate::check::definition;

    #[test]
    fn thresholds_can_only_make_a_reported_status_worse() {
        for (settings, code, reported, expected) in [
            ("warning 5..", "2", Critical, Critical),
            ("warning 1..", "2", Critical, Critical),
            ("critical 5..", "1", Warning, Warning),
            ("critical 1..", "1", Warning, Critical),
            ("critical 1..", "0", Normal, Normal),
        ] {
            let module = definition::parse(&format!("plugin a with {settings}"), None, 0).unwrap();
            assert_eq!(module.reported_status(Some(reported), code), Some(expected), "{settings}");
            assert_eq!(module.reported_status(None, code), None);
        }
    }

    #[test]
    fn a_failed_run_is_unknown_at_once_unlike_a_failed_network_check() {
        use crate::{Agent, Context, GlobalSettings, ModuleState, Reading, Status, process, process_error};
        let (agent, settings) = (Agent::default(), GlobalSettings::default());
        let ctx = |now| Context { now, local_offset_s: 0, mute: false, settings: &settings };
        for (text, ignore_unknown, expected) in [
            ("plugin a", false, Status::Unknown),
            ("wmi a \"SELECT x FROM y\"", false, Status::Unknown),
            ("plugin a", true, Normal),
            ("latency a", false, Normal),
        ] {
            let mut module = definition::parse(text, None, 0).unwrap();
            module.ignore_unknown = ignore_unknown;
            let sample = |state: &ModuleState, time| {
                let reading = Reading { time, raw: "0".to_owned(), given_status: None };
                process(&agent, &module, state, &reading, &ctx(time)).state
            };
            let normal = sample(&ModuleState::new(&module), 1000);
            let failed = process_error(&agent, &module, &normal, 1001, "no route", &ctx(1001));
            assert_eq!((failed.state.status, &*failed.state.last_error), (expected, "no route"), "{text}");
            assert_eq!(failed.events.len(), usize::from(expected == Status::Unknown), "{text}");
            let repeated = process_error(&agent, &module, &failed.state, 1002, "no route", &ctx(1002));
            assert_eq!((repeated.status_change, repeated.events.len()), (None, 0), "{text}");
            assert_eq!(sample(&repeated.state, 1003).status, Normal, "{text}");
        }
    }

    #[test]
    fn another_target_plugin_or_input_redirects_a_secret_in_the_arguments() {
        let check = |text: &str| definition::parse(text, None, 0).unwrap().check.unwrap();
        for (after, expected) in [
            ("plugin a --token x with target b", true),
            ("plugin b --token x", true),
            ("plugin a --token x with input host=b", true),
            ("plugin a --token x with timeout 5", false),
            ("plugin b with target b", false),
        ] {
            let actual = super::redirects_argument_secret(&check("plugin a --token x"), &check(after));
            assert_eq!(actual, expected, "{after}");
        }
    }

    #[test]
    fn settings_follow_the_arguments() {
        let text =
            r#"plugin check_x -s "down with it" with care with password s3cret timeout 5 critical 2.."#;
        let module = definition::parse(text, None, 0).unwrap();
        assert_eq!(module.name, r#"plugin check_x -s "down with it" with care"#);
        assert_eq!(module.critical.min, 2.0);
        let check = module.check.unwrap();
        assert_eq!((check.parameter("plugin_password"), check.timeout_s), ("s3cret", 5));
        assert_eq!(check.other_hosts().len(), 1);
    }

    #[test]
    fn rejects_paths_and_secrets_in_arguments() {
        for (text, part) in [
            ("plugin /bin/sh", "program's name"),
            ("plugin a password s3cret", "visible argument"),
            ("plugin a -H b with usr kim password s3cret", "visible argument"),
            ("plugin a -p ${credential:db}", "ELPIS_PLUGIN_PASSWORD"),
            ("plugin a with user ${credential:db}", ":user}"),
        ] {
            assert!(definition::parse(text, None, 0).unwrap_err().to_string().contains(part), "{text}");
        }
        assert!(definition::parse("plugin check_http -s password -H a", None, 0).is_ok());
    }
}
