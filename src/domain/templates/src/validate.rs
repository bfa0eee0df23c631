//! Finds the errors of a template that do not depend on a policy's values.

use crate::expand::{bind_row, expand_check};
use crate::filter::Filter;
use crate::variables::{Bindings, SNMP_VARIABLES, placeholders};
use crate::{CheckItem, Host, ModuleItem, RuleItem, Table, TableRow, Template, Values, VariableKind};
use elpis_monitor::setting::{apply_changes, check_length, module_settings, parse_line};
use elpis_monitor::{AgentId, Module, ModuleType, normalize_name};
use elpis_regex::Regex;
use std::collections::BTreeSet;

const MAX_ITEMS: usize = 500;
const MAX_TABLES: usize = 20;
const MAX_COLUMNS: usize = 16;
const MAX_RULES: usize = 20;
const MAX_NAME_CHARS: usize = 100;
const MAX_TEXT_CHARS: usize = 2000;
/// The limit of a rule's `modules` setting.
const MAX_PATTERN_CHARS: usize = 600;
const BUILT_IN_PLACEHOLDERS: [&str; 4] = ["address", "agent", "row", "index"];
const EXAMPLE_HOST: Host<'_> = Host { name: "host", address: "192.0.2.1" };

fn check_name(name: &str) -> Result<(), String> {
    match parse_line(name, MAX_NAME_CHARS)
        .map_err(|why| format!("name: {why}"))?
        .contains(char::is_alphanumeric)
    {
        true => Ok(()),
        false => Err("name: enter at least one letter or digit".to_owned()),
    }
}

fn check_identifier(name: &str) -> Result<(), String> {
    let is_valid = name.starts_with(|c: char| c.is_ascii_lowercase())
        && name.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_');
    if !is_valid || name.len() > MAX_NAME_CHARS {
        Err(format!("{name:?} is not a valid name; use lower-case letters, digits and underscores"))
    } else if BUILT_IN_PLACEHOLDERS.contains(&name) {
        Err(format!("{name} is a built-in placeholder; choose another name"))
    } else {
        Ok(())
    }
}

fn check_unique<'a>(kind: &str, names: impl Iterator<Item = &'a String>) -> Result<(), String> {
    let mut seen = BTreeSet::new();
    for name in names {
        if !seen.insert(normalize_name(name)) {
            return Err(format!("two {kind} are named {name:?}; rename one"));
        }
    }
    Ok(())
}

fn check_count(kind: &str, count: usize, max: usize) -> Result<(), String> {
    if count > max { Err(format!("there are {count} {kind}; the maximum is {max}")) } else { Ok(()) }
}

fn check_setting_names(settings: &Values) -> Result<(), String> {
    // A policy could not tell such changes from those of an operator.
    if settings.get("tags").is_some_and(|tags| tags.trim_start().starts_with(['+', '-'])) {
        return Err("tags: list all tags of the module, without + or -".to_owned());
    }
    let mut unknown = settings.clone();
    unknown.retain(|name, _| module_settings().iter().all(|setting| setting.name != name));
    // The error lists the valid names.
    let mut module = Module::with_defaults(AgentId(0), "", ModuleType::GENERIC_DATA);
    apply_changes(module_settings(), &mut module, &unknown).map(drop).map_err(String::from)
}

/// The values with which items are tried.
struct Examples {
    bindings: Bindings,
    /// The variables without a default, for which no valid example is known.
    required: BTreeSet<String>,
}

impl Examples {
    /// Verifies that the placeholders exist, and returns whether all of them have an example.
    fn cover<'a>(&self, texts: impl Iterator<Item = &'a String>) -> Result<bool, String> {
        let mut has_examples = true;
        for name in texts.flat_map(|text| placeholders(text)) {
            if self.required.contains(name) {
                has_examples = false;
            } else if !self.bindings.values.contains_key(name) {
                return Err(format!("{{{{{name}}}}} is not available here; declare it under `variables`"));
            }
        }
        Ok(has_examples)
    }

    fn check_filter(&self, filter: &Values, table: &Table) -> Result<(), String> {
        if let Some(name) = filter.keys().find(|name| *name != "row" && !table.columns.contains_key(*name)) {
            return Err(format!("a condition uses the column {name}; add it under `columns`"));
        }
        if self.cover(filter.values())? { Filter::parse(filter, &self.bindings).map(drop) } else { Ok(()) }
    }

    fn check_item(&self, item: &CheckItem, row: Option<&TableRow>) -> Result<(), String> {
        if item.check.is_empty() {
            return Err("`check` is missing; write a definition such as ping {{address}}".to_owned());
        }
        check_length(&item.reason, MAX_TEXT_CHARS)?;
        check_setting_names(&item.settings)?;
        if self.cover(item.texts())? { expand_check(item, &self.bindings, row).map(drop) } else { Ok(()) }
    }

    fn check_module(&self, item: &ModuleItem) -> Result<(), String> {
        check_length(&item.reason, MAX_TEXT_CHARS)?;
        check_setting_names(&item.settings)?;
        if !self.cover(item.settings.values().chain([&item.name]))? {
            return Ok(());
        }
        let settings = self.bindings.substitute_all(&item.settings)?;
        let try_type = |module_type| {
            apply_changes(
                module_settings(),
                &mut Module::with_defaults(AgentId(0), "", module_type),
                &settings,
            )
        };
        // The module's type is unknown until an agent reports it.
        let is_valid_for_text =
            || ModuleType::from_name("generic_data_string").is_some_and(|text| try_type(text).is_ok());
        try_type(ModuleType::GENERIC_DATA)
            .map(drop)
            .or_else(|why| if is_valid_for_text() { Ok(()) } else { Err(why.into()) })
    }

    fn check_table(&self, table: &Table) -> Result<(), String> {
        check_name(&table.name)?;
        check_count("columns", table.oids().len(), MAX_COLUMNS)?;
        if table.oids().is_empty() {
            return Err("add `name_column` or `columns`".to_owned());
        }
        Regex::for_first_group(&table.name_pattern).map_err(|error| format!("name_pattern: {error}"))?;
        for name in table.columns.keys() {
            check_identifier(name)?;
            if self.bindings.values.contains_key(name) || self.required.contains(name) {
                return Err(format!("{name} is both a column and a variable; rename one"));
            }
        }
        self.check_filter(&table.filter, table)?;
        self.check_filter(&table.add_when, table)?;
        let row = TableRow {
            name: "1".to_owned(),
            index: "1".to_owned(),
            values: table.columns.keys().map(|name| (name.clone(), "1".to_owned())).collect(),
            ..TableRow::default()
        };
        let with_row =
            Examples { bindings: bind_row(table, &row, &self.bindings), required: self.required.clone() };
        for item in &table.checks {
            let result = match item.is_named_by_row() || table.name_columns.is_empty() {
                true => self
                    .check_filter(&item.filter, table)
                    .and_then(|()| with_row.check_item(item, Some(&row))),
                false => Err("the name must contain {{row}} or {{index}}".to_owned()),
            };
            result.map_err(|why| format!("check {}: {why}", item.name))?;
        }
        Ok(())
    }

    fn check_rule(&self, rule: &RuleItem) -> Result<(), String> {
        check_name(&rule.name)?;
        if rule.settings.contains_key("agents") || rule.settings.contains_key("group") {
            return Err("the policy selects the agents; remove `agents` and `group`".to_owned());
        }
        if !rule.settings.contains_key("tell") {
            return Err("`notify` is missing; name the channels, or use a variable".to_owned());
        }
        if rule.modules.chars().count() > MAX_PATTERN_CHARS {
            return Err(format!("set `modules` to name patterns of at most {MAX_PATTERN_CHARS} characters"));
        }
        self.cover(rule.settings.values().chain([&rule.modules])).map(drop)
    }
}

impl Template {
    fn examples(&self, host: Option<Host<'_>>) -> Result<Examples, String> {
        let (mut values, mut required) = (Values::new(), BTreeSet::new());
        for variable in self.variables.iter().filter(|variable| variable.default.is_none()) {
            match variable.kind {
                VariableKind::Credential => drop(values.insert(variable.name.clone(), "example".to_owned())),
                VariableKind::Text | VariableKind::Number => drop(required.insert(variable.name.clone())),
            }
        }
        Ok(Examples { bindings: self.bind(host, &values)?, required })
    }

    fn validate_variables(&self) -> Result<(), String> {
        check_unique("variables", self.variables.iter().map(|variable| &variable.name))?;
        for variable in &self.variables {
            check_identifier(&variable.name).map_err(|why| format!("variables: {why}"))?;
            if let Some((name, kind, ..)) = SNMP_VARIABLES.iter().find(|(name, ..)| *name == variable.name)
                && *kind != variable.kind
            {
                return Err(format!("variable {name}: its type must be {}", kind.name()));
            }
        }
        Ok(())
    }

    pub(crate) fn check_counts(&self) -> Result<(), String> {
        let table_checks: usize = self.tables.iter().map(|table| table.checks.len()).sum();
        check_count("checks and modules", self.checks.len() + self.modules.len() + table_checks, MAX_ITEMS)?;
        check_count("variables", self.variables.len(), MAX_ITEMS)?;
        check_count("tables", self.tables.len(), MAX_TABLES)?;
        check_count("rules", self.rules.len(), MAX_RULES)
    }

    pub(crate) fn validate(&self) -> Result<(), String> {
        check_name(&self.name)?;
        check_length(&self.description, MAX_TEXT_CHARS).map_err(|why| format!("description: {why}"))?;
        let names =
            self.checks.iter().map(|item| &item.name).chain(self.tables.iter().map(|table| &table.name));
        check_unique("checks or tables", names)?;
        check_unique("rules", self.rules.iter().map(|rule| &rule.name))?;
        self.validate_variables()?;
        for conditions in &self.matches {
            Regex::new(&conditions.sys_descr, false).map_err(|error| format!("match: sys_descr: {error}"))?;
        }
        let (examples, without_host) = (self.examples(Some(EXAMPLE_HOST))?, self.examples(None)?);
        for item in &self.checks {
            examples.check_item(item, None).map_err(|why| format!("check {}: {why}", item.name))?;
        }
        for item in &self.modules {
            examples.check_module(item).map_err(|why| format!("module {}: {why}", item.name))?;
        }
        for table in &self.tables {
            examples.check_table(table).map_err(|why| format!("table {}: {why}", table.name))?;
        }
        for rule in &self.rules {
            without_host.check_rule(rule).map_err(|why| format!("rule {}: {why}", rule.name))?;
        }
        Ok(())
    }
}
