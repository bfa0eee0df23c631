//! Reads the YAML document of a template.

use crate::variables::replace_placeholders;
use crate::{CheckItem, DeviceMatch, ModuleItem, RuleItem, Table, Template, Values, Variable};
use elpis_monitor::alert::name_list::pattern_for;
use elpis_monitor::setting::compat::released_key;
use elpis_yaml::{Limits, Yaml};
use serde::de::value::{MapAccessDeserializer, SeqAccessDeserializer};
use serde::de::{Error, IntoDeserializer, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};
use std::fmt;
use std::marker::PhantomData;

/// Maximum size of a document, in bytes.
pub const MAX_TEMPLATE_BYTES: usize = 64 * 1024;
pub(crate) const LIMITS: Limits = Limits { values: 50_000, text_mib: 1 };

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Document {
    name: String,
    description: Option<String>,
    variables: Option<Vec<Variable>>,
    #[serde(rename = "match")]
    matches: Option<OneOrMany<DeviceMatch>>,
    checks: Option<Vec<Entry>>,
    modules: Option<Vec<Entry>>,
    tables: Option<Vec<TableEntry>>,
    rules: Option<Vec<Entry>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct TableEntry {
    name: String,
    name_column: Option<OneOrMany<String>>,
    name_pattern: Option<String>,
    columns: Option<Values>,
    #[serde(rename = "where")]
    filter: Option<Values>,
    add_when: Option<Values>,
    optional: Option<bool>,
    checks: Vec<Entry>,
}

/// A single value, or a list of them.
struct OneOrMany<T>(Vec<T>);

impl<'de, T: Deserialize<'de>> Deserialize<'de> for OneOrMany<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(OneOrManyVisitor(PhantomData)).map(OneOrMany)
    }
}

struct OneOrManyVisitor<T>(PhantomData<T>);

impl<'de, T: Deserialize<'de>> Visitor<'de> for OneOrManyVisitor<T> {
    type Value = Vec<T>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("one value or a list")
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Vec<T>, E> {
        T::deserialize(text.into_deserializer()).map(|one| vec![one])
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Vec<T>, A::Error> {
        T::deserialize(MapAccessDeserializer::new(map)).map(|one| vec![one])
    }

    fn visit_seq<A: SeqAccess<'de>>(self, list: A) -> Result<Vec<T>, A::Error> {
        Vec::deserialize(SeqAccessDeserializer::new(list))
    }
}

/// An item with arbitrary settings. Its values are read as they are written, so `1.10` and `on` stay texts.
#[derive(Default)]
struct Entry {
    name: String,
    settings: Values,
    filter: Values,
}

impl<'de> Deserialize<'de> for Entry {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(Entry::default())
    }
}

impl<'de> Visitor<'de> for Entry {
    type Value = Entry;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an item with a name and settings")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<Entry, A::Error> {
        while let Some(key) = map.next_key::<String>()? {
            if key == "where" {
                self.filter = map.next_value()?;
                continue;
            }
            let value = map.next_value::<Option<String>>()?.unwrap_or_default().trim().to_owned();
            if self.settings.insert(released_key(&key).to_owned(), value).is_some() {
                return Err(A::Error::custom(format!("{key} is set twice")));
            }
        }
        self.name = self.take("name");
        if self.name.is_empty() { Err(A::Error::missing_field("name")) } else { Ok(self) }
    }
}

impl Entry {
    fn take(&mut self, key: &str) -> String {
        self.settings.remove(key).unwrap_or_default()
    }

    fn without_filter(self) -> Result<Entry, String> {
        match self.filter.is_empty() {
            true => Ok(self),
            false => Err(format!("{}: only the checks of a table can have `where`", self.name)),
        }
    }

    fn into_check(mut self) -> CheckItem {
        let (check, reason) = (self.take("check"), self.take("reason"));
        CheckItem { name: self.name, check, reason, filter: self.filter, settings: self.settings }
    }
}

fn parse_oid(input: &mut String) -> Result<(), String> {
    *input = input.trim().trim_start_matches('.').to_owned();
    let is_arc = |arc: &str| arc.bytes().all(|b| b.is_ascii_digit()) && arc.parse::<u32>().is_ok();
    match input.contains('.') && input.split('.').all(is_arc) {
        true => Ok(()),
        false => Err(format!("{input:?} is not a numeric OID such as 1.3.6.1.2.1.2.2.1.2")),
    }
}

impl TableEntry {
    fn into_table(self, is_only_table: bool) -> Result<Table, String> {
        let checks: Vec<CheckItem> = self.checks.into_iter().map(Entry::into_check).collect();
        // A table without names usually serves to add checks only where a vendor's objects exist.
        let is_essential =
            self.name_column.is_some() || (is_only_table && checks.iter().any(CheckItem::is_named_by_row));
        let mut table = Table {
            name: self.name.trim().to_owned(),
            name_columns: self.name_column.map_or_else(Vec::new, |list| list.0),
            name_pattern: self.name_pattern.unwrap_or_default(),
            columns: self.columns.unwrap_or_default(),
            filter: self.filter.unwrap_or_default(),
            add_when: self.add_when.unwrap_or_default(),
            is_optional: self.optional.unwrap_or(!is_essential),
            checks,
        };
        let parsed = table.name_columns.iter_mut().chain(table.columns.values_mut()).try_for_each(parse_oid);
        parsed.map_err(|why| format!("table {}: {why}", table.name))?;
        Ok(table)
    }
}

/// Returns patterns that match the names of all of a template's modules.
fn module_patterns(template: &Template) -> Result<String, String> {
    let checks = template.checks.iter().chain(template.tables.iter().flat_map(|table| &table.checks));
    let mut patterns = Vec::new();
    // In the name of a check, an asterisk is an ordinary character.
    const WILDCARD: &str = "\0";
    let modules = template.modules.iter().map(|item| item.name.replace(['*', ','], WILDCARD));
    for name in checks.map(|item| item.name.clone()).chain(modules) {
        let name = replace_placeholders(&name, |_, _, _| Ok(WILDCARD.to_owned()))?;
        let pattern = pattern_for(&Vec::from_iter(name.split(WILDCARD)));
        if !patterns.contains(&pattern) {
            patterns.push(pattern);
        }
    }
    Ok(patterns.join(", "))
}

/// Formats a parser's error. YAML reads an unquoted placeholder as a mapping, which its messages do not reveal.
fn describe_error(error: &elpis_yaml::Error, source: &str) -> String {
    let index = error.line.and_then(|line| line.checked_sub(1));
    let before_placeholder = index.and_then(|index| source.lines().nth(index)?.split_once("{{"));
    let is_unquoted =
        before_placeholder.is_some_and(|(before, _)| before.matches(['"', '\'']).count() % 2 == 0);
    let advice = if is_unquoted { "; put quotes around a value that contains a placeholder" } else { "" };
    format!("{error}{advice}")
}

impl Template {
    /// Parses and validates a template.
    ///
    /// # Errors
    /// If the document is invalid. The message names the line or the item.
    pub fn parse(yaml: &str) -> Result<Template, String> {
        if yaml.len() > MAX_TEMPLATE_BYTES {
            return Err(format!(
                "the template has {} bytes; the maximum is {MAX_TEMPLATE_BYTES}",
                yaml.len()
            ));
        }
        let source = yaml.trim_start_matches('\u{feff}').replace("\r\n", "\n").replace('\r', "\n");
        if source.lines().map(str::trim).all(|line| matches!(line, "" | "---") || line.starts_with('#')) {
            return Err("the template is empty; it needs at least a line such as `name: Web shop`".to_owned());
        }
        let document: Document = Yaml::new(&source, LIMITS)
            .map_err(|error| error.to_string())?
            .read()
            .map_err(|error| describe_error(&error, &source))?;
        let entries = |list: Option<Vec<Entry>>| {
            list.into_iter().flatten().map(Entry::without_filter).collect::<Result<Vec<_>, _>>()
        };
        let to_module = |mut entry: Entry| ModuleItem {
            reason: entry.take("reason"),
            name: entry.name,
            settings: entry.settings,
        };
        let to_rule = |mut entry: Entry| RuleItem {
            modules: entry.take("modules"),
            name: entry.name,
            settings: entry.settings,
        };
        let has_one_table = document.tables.as_ref().is_some_and(|tables| tables.len() == 1);
        let mut template = Template {
            name: document.name.trim().to_owned(),
            description: document.description.unwrap_or_default().trim().to_owned(),
            variables: document.variables.unwrap_or_default(),
            matches: document.matches.map_or_else(Vec::new, |list| list.0),
            checks: entries(document.checks)?.into_iter().map(Entry::into_check).collect(),
            modules: entries(document.modules)?.into_iter().map(to_module).collect(),
            tables: document
                .tables
                .into_iter()
                .flatten()
                .map(|table| table.into_table(has_one_table))
                .collect::<Result<_, _>>()?,
            rules: entries(document.rules)?.into_iter().map(to_rule).collect(),
            source,
        };
        template.check_counts()?;
        let all_modules = module_patterns(&template)?;
        for rule in template.rules.iter_mut().filter(|rule| rule.modules.is_empty()) {
            rule.modules.clone_from(&all_modules);
        }
        let mut oids =
            template.matches.iter_mut().flat_map(|one| one.oids.iter_mut().chain(&mut one.sys_object_ids));
        oids.try_for_each(parse_oid).map_err(|why| format!("match: {why}"))?;
        template.validate()?;
        Ok(template)
    }
}
