//! Hides the arguments of a template's plugin checks from readers who may not use it.

use crate::variables::placeholders;
use crate::{CheckItem, Template, Values, VariableKind};
use elpis_monitor::check::definition::OMITTED_TEXT;
use elpis_monitor::check::{plugin, secret_names};
use elpis_monitor::plugin::secrets::{self, Plugin};

const ARGUMENTS: &str = "plugin_arguments";

impl CheckItem {
    fn is_plugin(&self) -> bool {
        self.check.get(..6).is_some_and(|word| word.eq_ignore_ascii_case("plugin"))
    }

    fn conceal(&mut self) {
        // A template that was made from an agent has the default names of its checks.
        self.name = secret_names::mask(&self.name);
        if !self.is_plugin() {
            // A URL's parameters may be secret.
            for text in self.settings.values_mut().chain([&mut self.check]) {
                *text = secret_names::mask(text);
            }
            return;
        }
        let plugin = self.settings.get("plugin").cloned();
        self.check = plugin::conceal_definition(&self.check, plugin.as_deref());
        if let Some(text) = self.settings.get_mut(ARGUMENTS) {
            let name = plugin.as_deref().or_else(|| self.check.split_whitespace().nth(1));
            *text = secrets::conceal(Plugin::named(name.unwrap_or_default()), text);
        }
    }
}

impl Template {
    /// Returns the variables whose values may become a plugin's arguments.
    pub fn argument_variables(&self) -> Vec<String> {
        let checks = self.checks.iter().chain(self.tables.iter().flat_map(|table| &table.checks));
        let texts = checks
            .filter(|item| item.is_plugin())
            .flat_map(|item| item.settings.get(ARGUMENTS).into_iter().chain([&item.check]));
        let used: Vec<&str> = texts.flat_map(|text| placeholders(text)).collect();
        let variables = self.variables.iter().filter(|one| one.kind != VariableKind::Credential);
        variables.map(|one| one.name.clone()).filter(|name| used.contains(&name.as_str())).collect()
    }

    /// Replaces the values in the plugins' arguments with `…`. If there are any, `source` becomes empty.
    pub fn conceal(&mut self) {
        let (before, names) = (self.clone(), self.argument_variables());
        let in_tables = self.tables.iter_mut().flat_map(|table| &mut table.checks);
        self.checks.iter_mut().chain(in_tables).for_each(CheckItem::conceal);
        let variables = self.variables.iter_mut().filter(|one| names.contains(&one.name));
        variables.filter_map(|one| one.default.as_mut()).for_each(conceal_value);
        if *self != before {
            self.source.clear();
            // The patterns repeat the names of the checks.
            for rule in self.rules.iter_mut().filter(|rule| rule.modules.contains("plugin")) {
                conceal_value(&mut rule.modules);
            }
        }
    }
}

fn conceal_value(value: &mut String) {
    if !value.is_empty() {
        OMITTED_TEXT.clone_into(value);
    }
}

/// Replaces the values of some variables with `…`.
pub fn conceal_variables(values: &mut Values, names: &[String]) {
    values.iter_mut().filter(|(name, _)| names.contains(name)).for_each(|(_, value)| conceal_value(value));
}
