//! Chooses the names of unnamed checks that send a text. Such names omit the text, because it may contain a password, so
//! checks that differ only in their text are numbered.

use elpis_console_core::http::error::ApiError;
use elpis_monitor::check::definition::OMITTED_TEXT;
use elpis_monitor::setting::may_contain_secret;
use elpis_monitor::{Module, normalize_name};
use elpis_store::ScopedStore;
use std::collections::HashMap;

/// The stored checks by agent name and normalized module name.
pub type StoredChecks = HashMap<(String, String), Module>;

/// Reads the checks of the agents with these names.
pub async fn stored_checks(store: &ScopedStore, agents: &[String]) -> Result<StoredChecks, ApiError> {
    let checks = store.checks_of_agents(agents).await?.into_iter();
    Ok(checks.map(|(agent, module)| ((agent, normalize_name(&module.name)), module)).collect())
}

fn send_text(module: &Module) -> &str {
    module.check.as_ref().map_or("", |check| &check.send)
}

/// Returns whether the default name of a check omits its text.
pub fn omits_text(module: &Module) -> bool {
    !module.module_type.name().contains("snmp") && may_contain_secret(send_text(module))
}

/// The names that are in use, and the texts of their checks.
pub struct DefaultNames {
    /// The text of the check with each agent name and normalized module name.
    texts: HashMap<(String, String), String>,
    /// The number of the check with each agent name, normalized default name and text.
    numbers: HashMap<(String, String, String), u32>,
    /// The highest number given out for each agent name and normalized default name.
    highest: HashMap<(String, String), u32>,
}

fn numbered(name: &str, number: u32) -> String {
    if number == 1 { name.to_owned() } else { format!("{name} ({number})") }
}

/// The inverse of [`numbered`].
fn split_number(name: &str) -> (&str, u32) {
    let split = name.strip_suffix(')').and_then(|rest| rest.rsplit_once(" ("));
    split.and_then(|(name, number)| Some((name, number.parse().ok()?))).unwrap_or((name, 1))
}

impl DefaultNames {
    pub fn new(stored: &StoredChecks) -> DefaultNames {
        let (mut texts, mut numbers) = (HashMap::new(), HashMap::new());
        for ((agent, name), module) in stored.iter().filter(|(_, module)| omits_text(module)) {
            let ((default, number), text) = (split_number(name), send_text(module));
            numbers.insert((agent.clone(), default.to_owned(), text.to_owned()), number);
            texts.insert((agent.clone(), name.clone()), text.to_owned());
        }
        DefaultNames { texts, numbers, highest: HashMap::new() }
    }

    /// Renames an unnamed check to the agent's check with the same definition, or else to the first unused name.
    pub fn assign(&mut self, agent: &str, module: &mut Module) {
        if !omits_text(module) {
            return;
        }
        let (text, key) =
            (send_text(module).to_owned(), |name: &str| (agent.to_owned(), normalize_name(name)));
        // Earlier releases put the text into the name. Adding such a check again must not duplicate it.
        let released_name = module.name.replacen(OMITTED_TEXT, &text, 1);
        if self.texts.contains_key(&key(&released_name)) {
            module.name = released_name;
            return;
        }
        let definition = (agent.to_owned(), normalize_name(&module.name), text);
        let number = *self.numbers.entry(definition).or_insert_with(|| {
            let highest = self.highest.entry(key(&module.name)).or_default();
            *highest += 1;
            while self.texts.contains_key(&key(&numbered(&module.name, *highest))) {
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
        let stored = [("tcp h:1 send old", "old"), ("tcp h:1 send … (2)", "b")].map(|(name, text)| {
            let module = parse(&format!("tcp h:1 send {text}"), Some(name), 0).unwrap();
            (("web".to_owned(), name.to_owned()), module)
        });
        let mut names = DefaultNames::new(&stored.into());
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
        ] {
            let mut module = parse(definition, None, 0).unwrap();
            names.assign(agent, &mut module);
            assert_eq!(module.name, expected, "{definition}");
        }
    }
}
