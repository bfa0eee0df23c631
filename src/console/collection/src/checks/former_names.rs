//! Translates a configuration file's references to checks whose names showed a secret in earlier releases. Otherwise they would
//! fail, or overwrite the selectors that the update has rewritten with names that match nothing.
//!
//! The remarks for the user never repeat a former name.

use super::default_names::{DefaultNames, stored_checks};
use elpis_console_core::config::{Object, Plan};
use elpis_console_core::http::error::ApiError;
use elpis_monitor::alert::name_list::{self, Entry};
use elpis_monitor::alert::{format_elements, parse_elements};
use elpis_monitor::check::definition::OMITTED_TEXT;
use elpis_monitor::check::secret_names;
use elpis_monitor::{AgentId, normalize_name};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::ops::Range;

/// How a text names modules.
#[derive(Clone, Copy)]
enum Syntax {
    /// A list that selects modules. The list of their agents is under this key.
    List(&'static str, Purpose),
    /// One module of the object's `agent`.
    Name,
    /// Lines that each have an `AGENT/MODULE`.
    Paths,
    /// An `AGENT/MODULE` or a pattern in each pair of braces.
    Expression,
    /// The condition of a compound alert.
    Condition,
}

/// What a list selects modules for.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Purpose {
    Rule,
    Downtime,
    Export,
    /// Widgets and synthetic modules, which accept no entries for single agents.
    Display,
}

/// The paths to the objects that name modules, each with the key that does.
const PLACES: [(&[&str], &str, Syntax); 14] = [
    (&["rules"], "modules", Syntax::List("agents", Purpose::Rule)),
    (&["downtimes"], "module", Syntax::List("agent", Purpose::Downtime)),
    (&["export_targets"], "modules", Syntax::List("agents", Purpose::Export)),
    (&["dashboards", "widgets"], "module", Syntax::List("agent", Purpose::Display)),
    (&["reports", "items"], "module", Syntax::List("agent", Purpose::Display)),
    (&["module_alerts"], "module", Syntax::Name),
    (&["saved_graphs", "modules"], "module", Syntax::Name),
    (&["maps", "items"], "module", Syntax::Name),
    (&["compounds"], "when", Syntax::Condition),
    (&["synthetic_modules"], "expression", Syntax::Expression),
    (&["synthetic_modules"], "operations", Syntax::Paths),
    (&["predictions"], "source", Syntax::Paths),
    (&["services"], "members", Syntax::Paths),
    (&["status_pages"], "components", Syntax::Paths),
];
/// The settings of an agent that name one of its modules, and one of its parent's.
const AGENT_SETTINGS: [&str; 2] = ["safe_mode", "cascade_module"];
/// Maximum number of slashes at which a path is split into an agent and a module.
const MAX_SPLITS: usize = 8;

/// Returns the keys that are translated, such as `maps.items.module`.
pub fn translated_keys() -> Vec<String> {
    let sections = PLACES.iter().map(|(path, key, _)| format!("{}.{key}", path.join(".")));
    sections.chain(AGENT_SETTINGS.map(|key| format!("agents.{key}"))).collect()
}

/// Rewrites the settings of the planned agents, and the sections that follow them.
pub async fn translate(plan: &mut Plan) -> Result<(), ApiError> {
    let has_setting = plan
        .inventory
        .agents
        .iter()
        .any(|agent| AGENT_SETTINGS.iter().any(|key| agent.values.contains_key(*key)));
    if !has_setting && !PLACES.iter().any(|(path, ..)| plan.remaining.contains_key(path[0])) {
        return Ok(());
    }
    let masked = plan.store.masked_module_names().await?;
    if masked.is_empty() && plan.renamed_modules.is_empty() {
        return Ok(());
    }
    let mut translator = Translator::read(plan, masked).await?;
    translator.read_entries(plan).await?;
    translator.agent_settings(plan).await?;
    for (path, key, syntax) in PLACES {
        let mut remarks = Remarks::default();
        for object in objects(&mut plan.remaining, path) {
            let agents = translator.agents_of(object, syntax);
            for text in texts(object, key) {
                *text = translator.text(text, syntax, &agents, &mut remarks);
            }
        }
        let located = |text: String| format!("{}: {text}", path[0]);
        plan.notices.extend(remarks.notices.into_iter().map(located));
        plan.errors.extend(remarks.errors.into_iter().map(located));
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

fn texts<'a>(object: &'a mut Object, key: &str) -> Vec<&'a mut String> {
    let text = |value: &'a mut Value| if let Value::String(text) = value { Some(text) } else { None };
    items(object, key).iter_mut().filter_map(text).collect()
}

fn objects<'a>(object: &'a mut Object, path: &[&str]) -> Vec<&'a mut Object> {
    let [key, rest @ ..] = path else { return vec![object] };
    items(object, key)
        .iter_mut()
        .filter_map(Value::as_object_mut)
        .flat_map(|one| objects(one, rest))
        .collect()
}

/// Returns the position of each name in braces, and the name, in which `}}` stands for `}`.
fn references(expression: &str) -> Vec<(Range<usize>, String)> {
    let (mut found, mut start) = (Vec::new(), None);
    let mut characters = expression.char_indices().peekable();
    while let Some((at, character)) = characters.next() {
        match (character, start) {
            ('{', None) => start = Some(at + 1),
            ('}', Some(from)) if characters.next_if(|(_, next)| *next == '}').is_none() => {
                found.push((from..at, expression[from..at].replace("}}", "}")));
                start = None;
            }
            _ => {}
        }
    }
    found
}

/// Returns the lists of agents and of modules that a pattern in an expression stands for.
fn pattern_lists(reference: &str) -> Option<[String; 2]> {
    let (agent, module) = reference.split_once('/').filter(|_| reference.contains('*'))?;
    Some([agent, module].map(|text| name_list::pattern_for(&Vec::from_iter(text.trim().split('*')))))
}

/// Removes everything that may be the number of a check, also from the name of its performance data.
fn without_numbers(name: &str) -> String {
    let mut parts = name.split(" (");
    let mut plain = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        match part.split_once(')').filter(|(number, _)| number.parse::<u32>().is_ok()) {
            Some((_, rest)) => plain += rest,
            None => plain.extend([" (", part]),
        }
    }
    plain
}

#[derive(Default)]
struct Remarks {
    notices: BTreeSet<String>,
    errors: BTreeSet<String>,
}

/// The stored agents and those of the file.
#[derive(Default)]
struct Agents {
    names: HashMap<AgentId, String>,
    /// The aliases by name.
    aliases: HashMap<String, String>,
    /// The names by normalized alias; `None` = several agents have it.
    by_alias: HashMap<String, Option<String>>,
}

impl Agents {
    async fn read(plan: &mut Plan) -> Result<Agents, ApiError> {
        let mut agents = Agents::default();
        for (id, name, alias) in plan.store.agent_names().await? {
            agents.names.insert(id, name.clone());
            agents.aliases.insert(name, alias);
        }
        for agent in &plan.inventory.agents {
            let alias = agents.aliases.entry(agent.name.clone()).or_default();
            if let Some(new) = agent.values.get("alias") {
                alias.clone_from(new);
            }
        }
        for (name, alias) in agents.aliases.iter().filter(|(_, alias)| !alias.is_empty()) {
            let entry = agents.by_alias.entry(normalize_name(alias));
            entry.and_modify(|only| *only = None).or_insert_with(|| Some(name.clone()));
        }
        Ok(agents)
    }

    /// Finds an agent by its name, or else by its alias or as `id:ID`.
    fn find(&self, key: &str) -> Option<&str> {
        let by_name = self.aliases.get_key_value(key).map(|(name, _)| name);
        let by_alias = || self.by_alias.get(&normalize_name(key))?.as_ref();
        let by_id = || self.names.get(&AgentId(key.strip_prefix("id:")?.parse().ok()?));
        by_name.or_else(by_alias).or_else(by_id).map(String::as_str)
    }

    /// Returns whether a list may select an agent. Only names and aliases are known here.
    fn may_select(&self, list: &str, agent: &str) -> bool {
        ["tag:", "policy:", "id:"].iter().any(|prefix| list.contains(prefix))
            || name_list::matches(list, agent, "")
            || self.aliases.get(agent).is_some_and(|alias| name_list::matches(list, alias, ""))
    }
}

struct Translator {
    checks: DefaultNames,
    agents: Agents,
    /// The agents of the stored compound alerts, by the normalized names of those.
    compounds: HashMap<String, String>,
    /// The modules whose names omit something, in the store and in the file: agent and name, by normalized name.
    masked: BTreeMap<String, BTreeSet<(String, String)>>,
    /// For each entry of the file's lists, the agents and new names of the modules that it selected.
    renames: HashMap<String, BTreeSet<(String, String)>>,
    /// The normalized names that a list must keep, because a module has them or may get them.
    kept: HashSet<String>,
}

impl Translator {
    async fn read(plan: &mut Plan, mut modules: Vec<(String, String)>) -> Result<Translator, ApiError> {
        let names: BTreeSet<String> = modules.iter().map(|(agent, _)| agent.clone()).collect();
        let names = Vec::from_iter(names);
        let mut checks = DefaultNames::new(&stored_checks(&plan.store, &names).await?);
        checks.renamed = std::mem::take(&mut plan.renamed_modules);
        let mut compounds = HashMap::<String, String>::new();
        if plan.remaining.contains_key("compounds") {
            let stored = plan.store.compounds().await?;
            compounds.extend(stored.into_iter().map(|one| (normalize_name(&one.name), one.agent)));
        }
        for agent in &plan.inventory.agents {
            modules.extend(agent.modules.iter().map(|one| (agent.name.clone(), one.base.name.clone())));
        }
        let kept = modules.iter().map(|(_, name)| normalize_name(name)).collect();
        let mut masked = BTreeMap::<String, BTreeSet<_>>::new();
        for (agent, name) in modules.into_iter().filter(|(_, name)| name.contains(OMITTED_TEXT)) {
            masked.entry(normalize_name(&name)).or_default().insert((agent, name));
        }
        let agents = Agents::read(plan).await?;
        Ok(Translator { checks, agents, compounds, masked, renames: HashMap::new(), kept })
    }

    /// Finds out what the entries of all lists selected, and which of their names are still in use.
    async fn read_entries(&mut self, plan: &mut Plan) -> Result<(), ApiError> {
        let mut lists = HashSet::<String>::new();
        for (path, key, syntax) in PLACES {
            for text in objects(&mut plan.remaining, path).into_iter().flat_map(|one| texts(one, key)) {
                match syntax {
                    Syntax::List(..) => lists.extend([text.clone()]),
                    Syntax::Expression => {
                        let patterns =
                            references(text).into_iter().filter_map(|(_, one)| pattern_lists(&one));
                        lists.extend(patterns.map(|[_, modules]| modules));
                    }
                    Syntax::Name | Syntax::Paths | Syntax::Condition => {}
                }
            }
        }
        let mut former = Vec::<(String, String)>::new();
        for entry in lists.iter().flat_map(|list| name_list::entries(list).chain(name_list::unsplit(list))) {
            if self.renames.contains_key(entry.text) {
                continue;
            }
            let renames = self.selected_by(&entry);
            if let [name] = entry.parts()[..]
                && (!renames.is_empty() || secret_names::mask(name) != name)
            {
                former.push((name.to_owned(), entry.text.to_owned()));
            }
            self.renames.insert(entry.text.to_owned(), renames);
        }
        if former.is_empty() {
            return Ok(());
        }
        let names: Vec<String> = former.iter().map(|(name, _)| name.clone()).collect();
        let stored = plan.store.module_names_among(&names).await?;
        self.kept.extend(stored.iter().map(|name| normalize_name(name)));
        // A policy still gives the former name to the checks that it adds.
        let managed = plan.store.checks_of_policies().await?.into_iter();
        let managed: HashSet<_> = managed.map(|(_, check)| (check.container, check.name)).collect();
        let is_managed = |(agent, name): &(String, String)| {
            let mut ends = name.match_indices(": ").map(|(end, _)| end).chain([name.len()]);
            ends.any(|end| managed.contains(&(agent.clone(), name[..end].to_owned())))
        };
        for (name, entry) in former {
            if self.renames.get(&entry).is_some_and(|renames| renames.iter().any(is_managed)) {
                self.kept.insert(normalize_name(&name));
            }
        }
        Ok(())
    }

    /// Returns the agents and new names of the modules that an entry selected, and no longer does.
    fn selected_by(&self, entry: &Entry<'_>) -> BTreeSet<(String, String)> {
        if let [name] = entry.parts()[..] {
            return self.checks.new_names(entry.agent.as_deref(), name);
        }
        // Only the file's own names are compared, because a wildcard could spell out a stored secret.
        let mut names = BTreeSet::new();
        for (agent, renamed) in &self.checks.renamed {
            let lost =
                renamed.iter().filter(|(from, to)| entry.matches(from, agent) && !entry.matches(to, agent));
            names.extend(lost.map(|(_, to)| (agent.clone(), to.clone())));
        }
        names
    }

    async fn agent_settings(&self, plan: &mut Plan) -> Result<(), ApiError> {
        let [own, of_parent] = AGENT_SETTINGS;
        let children = plan.inventory.agents.iter().filter(|agent| agent.values.contains_key(of_parent));
        let children: Vec<String> = children.map(|agent| agent.name.clone()).collect();
        let mut parents = HashMap::<String, AgentId>::new();
        if !children.is_empty() {
            let stored = plan.store.agents_with_names(&children).await?;
            parents.extend(stored.into_iter().map(|agent| (agent.name, agent.parent)));
        }
        for agent in &mut plan.inventory.agents {
            let stored = || self.agents.names.get(parents.get(&agent.name)?);
            let parent = agent.values.get("parent").or_else(stored).cloned().unwrap_or_default();
            for (key, owner) in [(own, &agent.name), (of_parent, &parent)] {
                if let Some(name) = agent.values.get_mut(key)
                    && let Some(new) = self.new_name(owner, name)
                {
                    *name = new;
                }
            }
        }
        Ok(())
    }

    /// Returns the agent, or the list of agents, whose modules an object names.
    fn agents_of(&self, object: &Object, syntax: Syntax) -> String {
        let text = |key: &str| match object.get(key)? {
            Value::Number(number) => Some(number.to_string()),
            other => other.as_str().map(str::to_owned),
        };
        let agents = match syntax {
            Syntax::List(key, _) => text(key),
            Syntax::Condition => {
                text("agent").or_else(|| self.compounds.get(&normalize_name(&text("name")?)).cloned())
            }
            Syntax::Name | Syntax::Paths | Syntax::Expression => text("agent"),
        };
        agents.unwrap_or_default().trim().to_owned()
    }

    fn text(&self, text: &str, syntax: Syntax, agents: &str, remarks: &mut Remarks) -> String {
        let translated = match syntax {
            Syntax::List(_, purpose) => self.list(text, agents, purpose, remarks),
            Syntax::Name => self.new_name(agents, text),
            Syntax::Paths => {
                let lines = text.split('\n').map(|line| self.line(line).unwrap_or_else(|| line.to_owned()));
                Some(Vec::from_iter(lines).join("\n"))
            }
            Syntax::Expression => Some(self.expression(text, remarks)),
            Syntax::Condition => self.condition(text, agents),
        };
        translated.unwrap_or_else(|| text.to_owned())
    }

    fn new_name(&self, agent: &str, name: &str) -> Option<String> {
        self.checks.new_name(self.agents.find(agent.trim())?, name.trim())
    }

    /// Translates `AGENT/MODULE`. Both may contain slashes.
    fn path(&self, path: &str) -> Option<String> {
        path.match_indices('/').take(MAX_SPLITS).find_map(|(at, _)| {
            Some(format!("{}/{}", &path[..at], self.new_name(&path[..at], &path[at + 1..])?))
        })
    }

    /// Translates a path that may follow a public name or an operation, and precede weights.
    fn line(&self, line: &str) -> Option<String> {
        let line = line.trim();
        let starts = [Some(0), line.find('=').map(|at| at + 1), line.find([' ', '\t'])];
        let weights = line.rsplit_once('|').filter(|(_, weights)| weights.contains('='));
        let ends = [weights.map(|(path, _)| path.trim_end().len()), Some(line.len())];
        starts.into_iter().flatten().find_map(|start| {
            ends.into_iter().flatten().find_map(|end| {
                Some(format!("{}{}{}", &line[..start], self.path(line.get(start..end)?)?, &line[end..]))
            })
        })
    }

    fn expression(&self, expression: &str, remarks: &mut Remarks) -> String {
        let mut translated = expression.to_owned();
        for (range, reference) in references(expression).into_iter().rev() {
            if let Some(new) = self.path(&reference).or_else(|| self.pattern(&reference, remarks)) {
                translated.replace_range(range, &new.replace('}', "}}"));
            }
        }
        translated
    }

    fn pattern(&self, reference: &str, remarks: &mut Remarks) -> Option<String> {
        let [agents, modules] = pattern_lists(reference)?;
        let list = self.list(&modules, &agents, Purpose::Display, remarks)?;
        let entries: Vec<_> = name_list::entries(&list).collect();
        if let [only] = &entries[..] {
            return Some(format!("{}/{}", reference.split_once('/')?.0, only.parts().join("*")));
        }
        let new = entries.iter().filter(|entry| entry.text != modules);
        remarks.notices.extend(new.map(|entry| not_selected(&entry.parts().concat())));
        None
    }

    fn condition(&self, condition: &str, own_agent: &str) -> Option<String> {
        // The command reports an invalid condition.
        let (mut elements, mut has_changed) = (parse_elements(condition).ok()?, false);
        for (_, element) in &mut elements {
            let agent = if element.agent.is_empty() { own_agent } else { &element.agent };
            if let Some(new) = self.new_name(agent, &element.module) {
                (element.module, has_changed) = (new, true);
            }
        }
        has_changed.then(|| format_elements(&elements))
    }

    /// Returns the agent and name of each module that has one of these normalized names, on the agents of a list.
    fn masked_modules<'a>(
        &'a self,
        agents: &'a str,
        is_wanted: impl Fn(&str) -> bool + 'a,
    ) -> impl Iterator<Item = &'a (String, String)> {
        let named = self.masked.iter().filter(move |(name, _)| is_wanted(name));
        named.flat_map(|(_, modules)| modules).filter(move |(agent, _)| self.agents.may_select(agents, agent))
    }

    /// Returns the only name that can have replaced one with a secret that no check has any more.
    fn guess(&self, former: &str, agents: &str) -> Option<String> {
        let masked = Some(secret_names::mask(former)).filter(|masked| masked != former)?;
        let (normalized, plain) = (normalize_name(&masked), without_numbers(&normalize_name(&masked)));
        let alike = self.masked_modules(agents, move |name| without_numbers(name) == plain);
        let names: BTreeSet<String> = alike.map(|(_, name)| normalize_name(name)).collect();
        (names == BTreeSet::from([normalized])).then_some(masked)
    }

    /// Returns a list that selects the same checks as this one did; `None` = it stays as it is.
    fn list(&self, list: &str, agents: &str, purpose: Purpose, remarks: &mut Remarks) -> Option<String> {
        let renames = |entry: &Entry<'_>| self.renames.get(entry.text).into_iter().flatten();
        let entries =
            name_list::entries_joining(list, |one| one.parts().len() == 1 && renames(one).next().is_some());
        let (mut texts, mut added, mut ambiguous) = (Vec::<String>::new(), Vec::new(), None);
        for entry in &entries {
            let former = entry.parts().concat();
            let is_kept = entry.parts().len() > 1 || self.kept.contains(&normalize_name(&former));
            let selected: Vec<_> =
                renames(entry).filter(|(agent, _)| self.agents.may_select(agents, agent)).collect();
            // A wrong guess must not suppress alerts.
            if selected.is_empty()
                && !is_kept
                && purpose != Purpose::Downtime
                && let Some(name) = self.guess(&former, agents)
            {
                remarks.notices.insert(format!(
                    "assumed that a name with an outdated secret means {name:?}; write the new name in the file"
                ));
                texts.push(entry.with_name(&name));
                continue;
            }
            let mut lost = BTreeMap::<&str, BTreeSet<&str>>::new();
            for (agent, name) in
                selected.into_iter().filter(|(agent, name)| !name_list::matches(list, name, agent))
            {
                lost.entry(name).or_default().insert(agent);
            }
            if is_kept || lost.is_empty() {
                texts.push(entry.text.to_owned());
            }
            for (name, owners) in lost {
                let target = if is_kept { &mut added } else { &mut texts };
                let other = self.namesake(name, &owners, agents).filter(|_| entry.agent.is_none());
                match other {
                    Some(other) if purpose != Purpose::Display => {
                        remarks.notices.insert(format!(
                            "{name:?} replaces a former name, but not for agent {other}, whose check has another secret"
                        ));
                        target.extend(owners.iter().map(|agent| name_list::quoted_entry(&[name], Some(*agent))));
                        ambiguous = Some((name, other));
                        continue;
                    }
                    Some(other) => remarks.notices.extend([format!(
                        "{name:?} replaces a former name, and also selects the check of agent {other}, which has another secret"
                    )]),
                    None => {}
                }
                target.push(match is_kept {
                    true => name_list::quoted_entry(&[name], entry.agent.as_deref()),
                    false => entry.with_name(name),
                });
            }
        }
        texts.append(&mut added);
        let has_changed = !texts.iter().map(String::as_str).eq(entries.iter().map(|entry| entry.text));
        let mut seen = HashSet::new();
        texts.retain(|text| seen.insert(text.clone()));
        let translated = has_changed.then(|| texts.join(", "));
        let result = translated.as_deref().unwrap_or(list);
        let max_chars = if purpose == Purpose::Export { 2000 } else { 600 };
        if let Some((name, other)) = ambiguous.filter(|_| result.chars().count() > max_chars) {
            remarks.errors.insert(format!(
                "{name:?} replaces a former name, but agent {other} has such a check with another secret, and the list is too \
                 short to name all other agents; give that check a name of its own"
            ));
        }
        self.report_numbered(result, agents, remarks);
        translated
    }

    /// Returns an agent of a list that has a module of this name too, apart from the `owners`.
    fn namesake(&self, name: &str, owners: &BTreeSet<&str>, agents: &str) -> Option<&str> {
        let mut all = self.masked.get(&normalize_name(name))?.iter().map(|(agent, _)| agent.as_str());
        all.find(|agent| !owners.contains(agent) && self.agents.may_select(agents, agent))
    }

    /// Reports the checks that the patterns of a list miss only because of their numbers.
    fn report_numbered(&self, list: &str, agents: &str, remarks: &mut Remarks) {
        let is_pattern = |entry: &Entry<'_>| entry.parts().len() > 1 && !entry.text.ends_with('*');
        let patterns: Vec<_> = name_list::entries(list).filter(is_pattern).collect();
        if patterns.is_empty() {
            return;
        }
        for (agent, name) in self.masked_modules(agents, |name| name.contains(" (")) {
            let plain = without_numbers(name);
            if patterns.iter().any(|one| one.matches(&plain, agent)) && !name_list::matches(list, name, agent)
            {
                remarks.notices.insert(not_selected(name));
            }
        }
    }
}

fn not_selected(name: &str) -> String {
    format!("a pattern does not select {name:?}, which may have been renamed; add that name if it should")
}
