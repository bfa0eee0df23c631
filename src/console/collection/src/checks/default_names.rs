//! Chooses the names of unnamed checks that send a text, or have a secret in a plugin's arguments or InfluxDB's password in
//! their URL. Such names omit that text, so checks that differ only in it are numbered.

use elpis_console_core::config::RenamedModules;
use elpis_console_core::http::error::ApiError;
use elpis_monitor::check::definition::{self, OMITTED_TEXT};
use elpis_monitor::check::secret_names::{self, RESPONSE_TIME_SUFFIX, numbered, split_number};
use elpis_monitor::plugin::secrets::{self, Plugin};
use elpis_monitor::setting::may_contain_secret;
use elpis_monitor::{Module, normalize_name};
use elpis_store::ScopedStore;
use std::collections::{BTreeSet, HashMap, HashSet};

/// The stored checks by agent name and normalized module name.
pub type StoredChecks = HashMap<(String, String), Module>;

/// Reads the checks of the agents with these names.
pub async fn stored_checks(store: &ScopedStore, agents: &[String]) -> Result<StoredChecks, ApiError> {
    let checks = store.checks_of_agents(agents).await?.into_iter();
    Ok(checks.map(|(agent, module)| ((agent, normalize_name(&module.name)), module)).collect())
}

/// Returns the text that the default name of a check omits in whole or in part.
fn omitted_text(module: &Module) -> Option<String> {
    let check = module.check.as_ref()?;
    let sends_text = !module.module_type.name().contains("snmp") && may_contain_secret(&check.send);
    if sends_text { Some(check.send.clone()) } else { definition::formerly_displayed(check) }
}

/// Returns whether the default name of a check omits its text.
pub fn omits_text(module: &Module) -> bool {
    omitted_text(module).is_some()
}

/// Returns the name that earlier releases gave an unnamed check with the definition `line`, if it has a text to omit.
fn released_name(line: &str, module: &Module) -> Option<String> {
    match module.check.as_ref().filter(|_| omits_text(module))? {
        check if check.send.is_empty() => definition::released_name(line),
        check => Some(module.name.replacen(OMITTED_TEXT, &check.send, 1)),
    }
}

/// Returns whether the update would have given a check its name in place of `former`.
fn replaces(module: &Module, former: &str) -> bool {
    // Most names differ before the secret, which is quick to see.
    let start = module.name.split(['…', '"', '\'']).next().unwrap_or_default();
    let is_alike =
        start.split_whitespace().zip(former.split_whitespace()).all(|(new, old)| old.contains(new));
    let new = module.check.as_ref().filter(|_| is_alike);
    new.and_then(|check| secret_names::replacement(former, check)).is_some_and(|new| {
        let web_check =
            module.name.strip_suffix(RESPONSE_TIME_SUFFIX).zip(new.strip_suffix(RESPONSE_TIME_SUFFIX));
        [(module.name.as_str(), new.as_str())]
            .into_iter()
            .chain(web_check)
            .any(|(name, new)| new == name || new == split_number(name).0)
    })
}

/// Returns whether the secrets in a name are those that a check has now. One check's secret may be a part of another's.
fn has_secret_of(module: &Module, name: &str) -> bool {
    let Some(check) = &module.check else { return false };
    let has_text =
        |text: String| name.split(&text).skip(1).any(|rest| rest.is_empty() || rest.starts_with([' ', ')']));
    if secret_names::is_released_default(name, check)
        || definition::formerly_displayed(check).is_some_and(has_text)
    {
        return true;
    }
    let Some(masked) = secret_names::replacement(name, check) else { return false };
    let unquoted = |text: &str| text.replace(['"', '\'', '\\'], "");
    let values = secrets::values(Plugin::of(check), check.parameter("plugin_arguments"));
    let values = values.iter().map(String::as_str).chain([check.send.as_str(), OMITTED_TEXT]);
    let (values, name, masked) = (Vec::from_iter(values.map(unquoted)), unquoted(name), unquoted(&masked));
    // Fills each gap with any of the values, and keeps what remains of the name.
    let mut parts = masked.split(OMITTED_TEXT);
    let mut rests = BTreeSet::from_iter(parts.next().and_then(|start| name.strip_prefix(start)));
    for part in parts {
        let filled = rests
            .into_iter()
            .flat_map(|rest| values.iter().filter_map(move |value| rest.strip_prefix(value.as_str())));
        rests = filled.filter_map(|rest| rest.strip_prefix(part)).collect();
    }
    rests.contains("")
}

/// The names that are in use, and the texts of their checks.
pub struct DefaultNames {
    /// The agent name and normalized module name of each stored check.
    stored: HashSet<(String, String)>,
    /// The same for those that have a text.
    with_text: HashSet<(String, String)>,
    /// The number of the check with each agent name, normalized default name and text.
    numbers: HashMap<(String, String, String), u32>,
    /// The highest number given out for each agent name and normalized default name.
    highest: HashMap<(String, String), u32>,
    /// The checks whose names omit something, by agent name.
    masked: HashMap<String, Vec<Module>>,
    /// The former names of the checks that a file defines.
    pub renamed: RenamedModules,
}

impl DefaultNames {
    pub fn new(stored: &StoredChecks) -> DefaultNames {
        let (mut with_text, mut numbers) = (HashSet::new(), HashMap::new());
        let mut masked = HashMap::<String, Vec<Module>>::new();
        for ((agent, name), module) in stored {
            if name.contains(OMITTED_TEXT) {
                masked.entry(agent.clone()).or_default().push(module.clone());
            }
            let Some(text) = omitted_text(module) else { continue };
            let (default, number) = split_number(name);
            numbers.insert((agent.clone(), default.to_owned(), text), number);
            with_text.insert((agent.clone(), name.clone()));
        }
        DefaultNames {
            stored: stored.keys().cloned().collect(),
            with_text,
            numbers,
            highest: HashMap::new(),
            masked,
            renamed: RenamedModules::new(),
        }
    }

    fn is_stored(&self, agent: &str, name: &str) -> bool {
        self.stored.contains(&(agent.to_owned(), normalize_name(name)))
    }

    /// Records which check a file means by `former`, if the update has renamed it. The name may have an earlier secret, so
    /// `has_settings` says whether a stored check has the arguments, URL and text that the file gives.
    pub fn recognize(&mut self, agent: &str, former: &str, has_settings: impl Fn(&Module) -> bool) {
        let Some(checks) = self.masked.get(agent).filter(|_| !self.is_stored(agent, former)) else { return };
        let taken = self.renamed.get(agent);
        let is_free =
            |module: &Module| taken.is_none_or(|names| names.values().all(|name| *name != module.name));
        let best = checks
            .iter()
            .filter(|module| replaces(module, former) && is_free(module))
            .map(|module| (has_settings(module), has_secret_of(module, former), module))
            .filter(|(has_settings, has_secret, _)| *has_settings || *has_secret)
            .min_by_key(|(has_settings, has_secret, module)| {
                (!has_settings, !has_secret, split_number(&module.name).1)
            });
        if let Some(name) = best.map(|(.., module)| module.name.clone()) {
            self.renamed.entry(agent.to_owned()).or_default().insert(former.to_owned(), name);
        }
    }

    /// Returns the current name of a module that the update has renamed because `name` showed its secret. An earlier export
    /// has that name, and applying it must not add the module again.
    pub fn current_name(&self, agent: &str, name: String) -> String {
        self.new_name(agent, &name).unwrap_or(name)
    }

    pub(super) fn new_name(&self, agent: &str, name: &str) -> Option<String> {
        let renamed = |former: &str| {
            let recognized = self.renamed.get(agent).and_then(|names| names.get(former));
            let was_named = |module: &&Module| replaces(module, former) && has_secret_of(module, former);
            let new = recognized.or_else(|| Some(&self.masked.get(agent)?.iter().find(was_named)?.name));
            new.filter(|_| !self.is_stored(agent, former)).cloned()
        };
        let of_metric = || {
            name.rsplit_once(": ").and_then(|(check, label)| Some(format!("{}: {label}", renamed(check)?)))
        };
        renamed(name).or_else(of_metric)
    }

    /// Returns what has replaced a name on one agent, or on any, each with the agent.
    pub(super) fn new_names(&self, agent: Option<&str>, name: &str) -> BTreeSet<(String, String)> {
        let agents = self.masked.keys().chain(self.renamed.keys());
        agents
            .filter(|one| agent.is_none_or(|only| only == one.as_str()))
            .filter_map(|one| Some((one.clone(), self.new_name(one, name)?)))
            .collect()
    }

    /// Gives an unnamed check with the definition `line` the name that it got from an earlier release, if the agent has a
    /// check of that name. Those releases put the text into the name, and adding the check again must not duplicate it.
    /// Returns whether the check now has that name.
    fn keep_released_name(&self, agent: &str, line: &str, module: &mut Module) -> bool {
        let released = released_name(line, module);
        // The names are equal if the secret lies beyond their maximum length.
        let is_kept = |name: &String| *name == module.name || self.is_stored(agent, name);
        let Some(name) = released.filter(is_kept) else { return false };
        module.name = name;
        true
    }

    /// Like [`DefaultNames::assign`], for a check whose secret in `line` is replaced by a setting. That secret is never stored,
    /// so only the name that it once had can tell checks apart.
    pub fn assign_by_former_name(&mut self, agent: &str, line: &str, module: &mut Module) {
        let Some(former) = released_name(line, module) else { return };
        if self.keep_released_name(agent, line, module) {
            return;
        }
        if let Some(name) = self.new_name(agent, &former) {
            module.name = name;
        }
        self.renamed.entry(agent.to_owned()).or_default().insert(former, module.name.clone());
    }

    /// Renames an unnamed check to the agent's check with the same definition, `line`, or else to the first unused name.
    pub fn assign(&mut self, agent: &str, line: &str, module: &mut Module) {
        let Some(text) = omitted_text(module) else { return };
        if self.keep_released_name(agent, line, module) {
            return;
        }
        let key = |name: &str| (agent.to_owned(), normalize_name(name));
        let definition = (agent.to_owned(), normalize_name(&module.name), text);
        let number = *self.numbers.entry(definition).or_insert_with(|| {
            let highest = self.highest.entry(key(&module.name)).or_default();
            *highest += 1;
            while self.with_text.contains(&key(&numbered(&module.name, *highest))) {
                *highest += 1;
            }
            *highest
        });
        let name = numbered(&module.name, number);
        if let Some(former) = released_name(line, module) {
            self.renamed.entry(agent.to_owned()).or_default().insert(former, name.clone());
        }
        module.name = name;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use elpis_monitor::check::definition::parse;

    #[test]
    fn equal_definitions_share_a_name_and_others_are_numbered() {
        let stored = [
            ("tcp h:1 send old", "tcp h:1 send old"),
            ("tcp h:1 send … (2)", "tcp h:1 send b"),
            ("plugin a --token old", "plugin a"),
            ("plugin a --token …", "plugin a --token b"),
            ("https://h/?u=k&p=old", "https://h/?u=k&p=old"),
        ];
        let stored = stored.map(|(name, line)| {
            let module = parse(line, Some(name), 0).unwrap();
            (("web".to_owned(), name.to_owned()), module)
        });
        let mut names = DefaultNames::new(&stored.into());
        for (name, current) in [
            ("plugin a --token b", "plugin a --token …"),
            ("plugin a --token b: size", "plugin a --token …: size"),
            ("tcp h:1 send b", "tcp h:1 send … (2)"),
            ("plugin a --token c", "plugin a --token c"),
            ("plugin a --token b2", "plugin a --token b2"),
            ("tcp h:1 send b c", "tcp h:1 send b c"),
            ("plugin a --token old", "plugin a --token old"),
        ] {
            assert_eq!(names.current_name("web", name.to_owned()), current);
        }
        for (agent, definition, expected) in [
            ("web", "tcp h:1 send b", "tcp h:1 send … (2)"),
            ("web", "tcp h:1 send a", "tcp h:1 send …"),
            ("web", "tcp h:1 send c", "tcp h:1 send … (3)"),
            ("web", "tcp h:1 send a", "tcp h:1 send …"),
            ("web", "tcp h:1 send old", "tcp h:1 send old"),
            ("db", "tcp h:1 send old", "tcp h:1 send …"),
            ("web", "tcp h:1 expect send SEND a retries 1", "tcp h:1 expect send SEND … retries 1"),
            ("web", "tcp h:1 send ${credential:a}", "tcp h:1 send ${credential:a}"),
            ("web", "snmp h 1.3", "snmp h 1.3"),
            ("web", "plugin a --token old", "plugin a --token old"),
            ("web", "plugin a --token c", "plugin a --token … (2)"),
            ("web", "plugin a --token b", "plugin a --token …"),
            ("web", "https://h/?u=k&p=old", "https://h/?u=k&p=old"),
            ("db", "https://h/?u=k&p=old", "https://h/?u=k&p=…"),
            ("db", "https://h/?u=k&p=new", "https://h/?u=k&p=… (2)"),
            ("db", "https://h/?key=a", "https://h/?key=…"),
            ("db", "https://h/?key=b", "https://h/?key=…"),
        ] {
            let mut module = parse(definition, None, 0).unwrap();
            names.assign(agent, definition, &mut module);
            assert_eq!(module.name, expected, "{definition}");
        }
    }

    #[test]
    fn a_renamed_check_is_recognized_by_its_secret_or_its_settings() {
        let stored = [
            ("Queue (…)", "plugin a -H h --token s3cr3t-1"),
            ("plugin check_nt -s …", "plugin check_nt -s other"),
            ("plugin check_nt -s … (2)", "plugin check_nt -s new"),
        ];
        let stored = stored.map(|(name, line)| {
            (("web".to_owned(), normalize_name(name)), parse(line, Some(name), 0).unwrap())
        });
        let mut names = DefaultNames::new(&stored.into());
        for (former, line, current) in [
            ("Queue (s3cr3t-1)", "plugin a -H changed --token s3cr3t-1", "Queue (…)"),
            ("plugin check_nt -s old", "plugin check_nt -s new", "plugin check_nt -s … (2)"),
            ("plugin check_nt -s third", "plugin check_nt -s third", "plugin check_nt -s third"),
        ] {
            let given = omitted_text(&parse(line, None, 0).unwrap());
            names.recognize("web", former, |module| omitted_text(module) == given);
            assert_eq!(names.current_name("web", former.to_owned()), current);
            assert_eq!(names.current_name("web", format!("{former}: size")), format!("{current}: size"));
        }
    }
}
