//! Chooses the names of unnamed checks that send a text, or have a secret in a plugin's arguments or InfluxDB's password in
//! their URL. Such names omit that text, so checks that differ only in it are numbered.

use elpis_console_core::http::error::ApiError;
use elpis_monitor::check::definition::{self, OMITTED_TEXT};
use elpis_monitor::check::secret_names::{self, numbered, split_number};
use elpis_monitor::setting::may_contain_secret;
use elpis_monitor::{Module, normalize_name};
use elpis_store::ScopedStore;
use std::collections::{HashMap, HashSet};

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
}

impl DefaultNames {
    pub fn new(stored: &StoredChecks) -> DefaultNames {
        let (mut with_text, mut numbers) = (HashSet::new(), HashMap::new());
        let mut masked = HashMap::<String, Vec<Module>>::new();
        for ((agent, name), module) in stored {
            let Some(text) = omitted_text(module) else { continue };
            if name.contains(OMITTED_TEXT) {
                masked.entry(agent.clone()).or_default().push(module.clone());
            }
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
        }
    }

    /// Returns the current name of a module that the update has renamed because `name` showed its secret. An earlier export
    /// has that name, and applying it must not add the module again.
    pub fn current_name(&self, agent: &str, name: String) -> String {
        let Some(checks) = self.masked.get(agent) else { return name };
        let renamed = |former: &str| {
            let was_named = |module: &&Module| {
                let Some(check) = &module.check else { return false };
                let has_secret = secret_names::is_released_default(former, check)
                    || omitted_text(module).is_some_and(|text| former.contains(&text));
                has_secret
                    && secret_names::replacement(former, check)
                        .is_some_and(|new| new == split_number(&module.name).0)
            };
            let is_stored = self.stored.contains(&(agent.to_owned(), normalize_name(former)));
            checks.iter().find(was_named).filter(|_| !is_stored).map(|module| module.name.clone())
        };
        let of_metric = || {
            name.rsplit_once(": ").and_then(|(check, label)| Some(format!("{}: {label}", renamed(check)?)))
        };
        renamed(&name).or_else(of_metric).unwrap_or(name)
    }

    /// Gives an unnamed check with the definition `line` the name that it got from an earlier release, if the agent has a
    /// check of that name. Those releases put the text into the name, and adding the check again must not duplicate it.
    /// Returns whether the check now has that name.
    pub fn keep_released_name(&self, agent: &str, line: &str, module: &mut Module) -> bool {
        let released = match module.check.as_ref().filter(|_| omits_text(module)) {
            Some(check) if check.send.is_empty() => definition::released_name(line),
            Some(check) => Some(module.name.replacen(OMITTED_TEXT, &check.send, 1)),
            None => None,
        };
        // The names are equal if the secret lies beyond their maximum length.
        let is_kept = |name: &String| {
            *name == module.name || self.stored.contains(&(agent.to_owned(), normalize_name(name)))
        };
        let Some(name) = released.filter(is_kept) else { return false };
        module.name = name;
        true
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
        module.name = numbered(&module.name, number);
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
}
