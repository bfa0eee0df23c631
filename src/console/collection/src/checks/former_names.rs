//! Translates a configuration file's references to checks whose names showed a secret in earlier releases. Otherwise it would
//! overwrite the selectors that the update has rewritten with names that match nothing.

use super::default_names::{DefaultNames, stored_checks};
use elpis_console_core::config::{Object, Plan};
use elpis_console_core::http::error::ApiError;
use elpis_monitor::alert::name_list::{self, Entry};
use elpis_monitor::check::secret_names;
use elpis_monitor::normalize_name;
use elpis_store::{ModulePattern, ScopedStore};
use serde_json::Value;
use std::collections::{BTreeSet, HashMap, HashSet};

/// The paths to the objects that select modules with a list, and the keys of those lists.
const SELECTORS: [(&[&str], &str); 5] = [
    (&["rules"], "modules"),
    (&["downtimes"], "module"),
    (&["export_targets"], "modules"),
    (&["dashboards", "widgets"], "module"),
    (&["reports", "items"], "module"),
];
/// The paths to the objects that name one `module` of one `agent`.
const REFERENCES: [&[&str]; 3] = [&["module_alerts"], &["saved_graphs", "modules"], &["maps", "items"]];

/// Rewrites the sections that follow `agents`.
pub async fn translate(plan: &mut Plan) -> Result<(), ApiError> {
    let has_section = |path: &[&str]| plan.remaining.contains_key(path[0]);
    if !SELECTORS.iter().any(|(path, _)| has_section(path)) && !REFERENCES.into_iter().any(has_section) {
        return Ok(());
    }
    let masked = plan.store.masked_module_names().await?;
    if masked.is_empty() && plan.renamed_modules.is_empty() {
        return Ok(());
    }
    let agents: BTreeSet<String> = masked.iter().map(|(agent, _)| agent.clone()).collect();
    let agents = Vec::from_iter(agents);
    let mut checks = DefaultNames::new(&stored_checks(&plan.store, &agents).await?);
    checks.renamed = std::mem::take(&mut plan.renamed_modules);
    let mut known: HashSet<String> = masked.iter().map(|(_, name)| normalize_name(name)).collect();
    for agent in &plan.inventory.agents {
        known.extend(agent.modules.iter().map(|module| normalize_name(&module.base.name)));
    }
    let mut translator = Translator { store: &plan.store, checks, known, lists: HashMap::new() };
    for (path, key) in SELECTORS {
        for object in objects(&mut plan.remaining, path) {
            for value in items(object, key) {
                if let Value::String(list) = value {
                    *list = translator.list(list).await?;
                }
            }
        }
    }
    for path in REFERENCES {
        for object in objects(&mut plan.remaining, path) {
            let agent = object.get("agent").and_then(Value::as_str).unwrap_or_default().to_owned();
            if let Some(Value::String(name)) = object.get_mut("module") {
                *name = translator.checks.current_name(&agent, std::mem::take(name));
            }
        }
    }
    Ok(())
}

/// Returns the items of the list under a key, or else its value.
fn items<'a>(object: &'a mut Object, key: &str) -> &'a mut [Value] {
    match object.get_mut(key) {
        Some(Value::Array(list)) => list.as_mut_slice(),
        Some(value) => std::slice::from_mut(value),
        None => &mut [],
    }
}

fn objects<'a>(object: &'a mut Object, path: &[&str]) -> Vec<&'a mut Object> {
    let [key, rest @ ..] = path else { return vec![object] };
    items(object, key)
        .iter_mut()
        .filter_map(Value::as_object_mut)
        .flat_map(|one| objects(one, rest))
        .collect()
}

struct Translator<'a> {
    store: &'a ScopedStore,
    checks: DefaultNames,
    /// The normalized names of the file's modules, and of the stored ones that omit something.
    known: HashSet<String>,
    /// The lists that have been translated, because each takes a look at all renamed checks.
    lists: HashMap<String, String>,
}

impl Translator<'_> {
    /// Returns the new names of the modules that an entry selected.
    fn new_names(&self, entry: &Entry<'_>) -> BTreeSet<String> {
        if let [name] = entry.parts()[..] {
            return self.checks.new_names(entry.agent.as_deref(), name);
        }
        // Only the file's own names are compared, because a wildcard could spell out a stored secret.
        let mut names = BTreeSet::new();
        for (agent, renamed) in &self.checks.renamed {
            let lost =
                renamed.iter().filter(|(from, to)| entry.matches(from, agent) && !entry.matches(to, agent));
            names.extend(lost.map(|(_, to)| to.clone()));
        }
        names
    }

    /// Returns whether a module has this name, or gets it from the file.
    async fn exists(&self, name: &str) -> Result<bool, ApiError> {
        let pattern = ModulePattern { name: name.to_owned(), ..ModulePattern::default() };
        Ok(self.known.contains(&normalize_name(name)) || !self.store.find_modules(&pattern).await?.is_empty())
    }

    /// Returns the entries that replace one; `None` = it stays as it is.
    async fn entry(&self, entry: &Entry<'_>) -> Result<Option<Vec<String>>, ApiError> {
        let (names, parts) = (self.new_names(entry), entry.parts());
        let (name, is_pattern) = (parts.concat(), parts.len() > 1);
        // The check's secret may have changed since it got its name.
        let masked = secret_names::mask(&name);
        let has_masked = !is_pattern && masked != name && self.known.contains(&normalize_name(&masked));
        if names.is_empty() && !has_masked {
            return Ok(None);
        }
        let is_kept = is_pattern || self.exists(&name).await?;
        if names.is_empty() {
            return Ok((!is_kept).then(|| vec![entry.with_name(&masked)]));
        }
        let mut texts = Vec::from_iter(is_kept.then(|| entry.text.to_owned()));
        texts.extend(names.iter().map(|name| match is_kept {
            true => name_list::quoted_entry(&[name.as_str()], entry.agent.as_deref()),
            false => entry.with_name(name),
        }));
        Ok(Some(texts))
    }

    async fn list(&mut self, list: &str) -> Result<String, ApiError> {
        if let Some(translated) = self.lists.get(list) {
            return Ok(translated.clone());
        }
        let entries =
            name_list::entries_joining(list, |one| one.parts().len() == 1 && !self.new_names(one).is_empty());
        let (mut texts, mut has_changed) = (Vec::<String>::new(), false);
        for entry in &entries {
            let Some(new) = self.entry(entry).await? else {
                texts.push(entry.text.to_owned());
                continue;
            };
            for text in new {
                let is_listed = text != entry.text && entries.iter().any(|other| other.text == text);
                if !is_listed && !texts.contains(&text) {
                    has_changed |= text != entry.text;
                    texts.push(text);
                }
            }
        }
        let translated =
            if has_changed || texts.len() != entries.len() { texts.join(", ") } else { list.to_owned() };
        self.lists.insert(list.to_owned(), translated.clone());
        Ok(translated)
    }
}
