//! Translates custom fields and their values.

use super::{CUSTOM_FIELD, single_line};
use crate::text::{decode, decode_secret};
use crate::{Context, Item, Row};
use elpis_monitor::custom_field::{MAX_NAME_CHARS, MAX_VALUE_CHARS, format_list, is_same_name};
use serde_json::json;
use std::collections::HashMap;

const MAX_FIELDS: usize = 100;

pub(super) fn translate(context: Context<'_>) -> Vec<Item> {
    let mut unique_name = context.catalog.namer(CUSTOM_FIELD, "", MAX_NAME_CHARS);
    let translate = |row: &Row| {
        let (id, original) = (row.raw("id_field"), row.text("name"));
        if row.flag("is_password_type") {
            return Item::new(CUSTOM_FIELD, id, original).skipped(
                "Its values are passwords, and everybody who sees an agent sees its fields. Checks that use the field have \
                 the value as a secret setting. Store other values as credentials.",
            );
        }
        let name = single_line(&original.replace([':', ';'], " "), MAX_NAME_CHARS);
        let name = if name.contains(char::is_alphanumeric) { name } else { format!("Field {id}") };
        let mut item = Item::new(CUSTOM_FIELD, id, unique_name(id, &name));
        if item.name != original.trim() {
            item.differs(format!(
                "It is named \"{}\", because fields need distinct names without colons and semicolons.",
                item.name
            ));
        }
        if !row.raw("combo_values").is_empty() {
            item.differs("It accepts any text instead of a list of choices.");
        }
        if row.flag("is_link_enabled") {
            item.differs("Its links show their URL instead of a label.");
            let mut defined = context.catalog.existing_items("custom_fields").iter();
            let own =
                defined.find(|one| one["name"].as_str().is_some_and(|name| is_same_name(name, &item.name)));
            if own.is_none_or(|own| own["type"] == "link") {
                item.add("custom_fields", json!({ "name": item.name, "type": "link" }));
            }
        }
        Item { label: original.clone(), detail: original, ..item }
    };
    context.source.table("tagent_custom_fields").rows().map(translate).collect()
}

/// The values of the agents' custom fields.
pub(super) struct Fields<'a> {
    context: Context<'a>,
    definitions: HashMap<i64, &'a Row>,
    by_agent: HashMap<i64, Vec<&'a Row>>,
}

impl<'a> Fields<'a> {
    pub(super) fn new(context: Context<'a>) -> Fields<'a> {
        let definitions = context.source.table("tagent_custom_fields").by_id("id_field");
        Fields {
            context,
            definitions,
            by_agent: context.source.table("tagent_custom_data").grouped("id_agent"),
        }
    }

    /// Returns an agent's fields that have a value: the ID, the value, and whether that is a secret.
    pub(super) fn of(&self, agent: i64) -> impl Iterator<Item = (i64, String, bool)> {
        self.by_agent.get(&agent).into_iter().flatten().filter_map(|row| {
            let (id, raw) = (row.int("id_field"), row.raw("description"));
            let definition = self.definitions.get(&id)?;
            let is_secret = definition.flag("is_password_type");
            let value = match definition.flag("is_link_enabled") {
                _ if is_secret => decode_secret(raw).0,
                true => link_target(raw),
                false => decode(raw),
            };
            (!value.trim().is_empty()).then_some((id, value, is_secret))
        })
    }

    /// Returns the `fields` setting of the agent that these rows of `tagente` become.
    pub(super) fn setting(&self, item: &mut Item, agents: &[&Row]) -> String {
        let values = agents.iter().flat_map(|agent| self.of(agent.int("id_agente")));
        let visible = values.filter(|(.., is_secret)| !is_secret).filter_map(|(id, value, _)| {
            Some((self.context.catalog.get(CUSTOM_FIELD, id)?.name.as_str(), value))
        });
        let urls = agents.iter().map(|agent| ("URL address", agent.text("url_address")));
        let mut fields: Vec<(String, String)> = Vec::new();
        for (name, value) in visible.chain(urls) {
            let line = single_line(&value, MAX_VALUE_CHARS);
            if line.is_empty() || fields.iter().any(|(other, _)| is_same_name(other, name)) {
                continue;
            }
            if line != value.trim() {
                item.differs(format!(
                    "Its field \"{name}\" is reduced to one line of up to {MAX_VALUE_CHARS} characters."
                ));
            }
            fields.push((name.to_owned(), line));
        }
        if fields.len() > MAX_FIELDS {
            fields.truncate(MAX_FIELDS);
            item.differs(format!("Only its first {MAX_FIELDS} custom fields are imported."));
        }
        format_list(&fields)
    }
}

/// Returns the URL of `[label, URL]`. Reports store the bare URL.
fn link_target(raw: &str) -> String {
    let url = |text: &str| serde_json::from_str::<(String, String)>(text).ok().map(|(_, url)| url);
    url(raw).map(|url| decode(&url)).or_else(|| url(&decode(raw))).unwrap_or_else(|| decode(raw))
}
