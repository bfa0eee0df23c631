//! Translates tags, module groups and operating systems. Elpis stores only their names, with the objects that have them.

use super::{OPERATING_SYSTEM, single_line};
use crate::{Context, Item, Kind};
use elpis_monitor::setting::{AGENT_SETTINGS, FieldType};
use std::collections::{BTreeSet, HashSet};

const MAX_TAG_CHARS: usize = 64;
const MAX_TAGS: usize = 20;

pub(super) fn translate(context: Context<'_>) -> Vec<Item> {
    let mut items = Vec::new();
    let mut unique_name = context.catalog.namer(Kind::TAG, "", MAX_TAG_CHARS);
    for row in context.source.table("ttag").rows() {
        let (id, name) = (row.raw("id_tag"), row.text("name"));
        let mut item = Item::new(Kind::TAG, id, unique_name(id, &tag_name(&name)));
        if item.name != name.to_lowercase() {
            item.differs(format!("It is named {}, because a tag is a single, distinct word.", item.name));
        }
        if ["url", "email", "phone"].iter().any(|column| !row.raw(column).is_empty()) {
            item.differs("Its URL, email address and phone number are not imported. To notify them, add a rule for the tag.");
        }
        items.push(Item { label: name.clone(), detail: name, ..item });
    }
    for row in context.source.table("tmodule_group").rows() {
        let item = Item::new(Kind::MODULE_GROUP, row.int("id_mg"), single_line(&row.text("name"), 100));
        items.push(Item { detail: row.text("name"), ..item });
    }
    let used: HashSet<i64> = context.source.table("tagente").rows().map(|row| row.int("id_os")).collect();
    for row in context.source.table("tconfig_os").rows() {
        let (id, name) = (row.int("id_os"), row.text("name"));
        let (mut item, own) = (Item::new(OPERATING_SYSTEM, id, &name), operating_system(&name));
        if used.contains(&id) && !own.eq_ignore_ascii_case(&name) {
            item.differs(format!(
                "Its agents have the operating system {own}, because Elpis has a fixed list."
            ));
        }
        items.push(Item { detail: name, ..item });
    }
    items
}

/// Returns the closest of Elpis's operating systems.
pub(super) fn operating_system(name: &str) -> &'static str {
    let choices = AGENT_SETTINGS.iter().find_map(|setting| match setting.field_type {
        FieldType::Choice(names) if setting.name == "os" => Some(names),
        _ => None,
    });
    let has_word = |word: &str| name.split_whitespace().any(|one| one.eq_ignore_ascii_case(word));
    match choices.unwrap_or_default().iter().find(|choice| has_word(choice)) {
        Some(choice) => choice,
        None if has_word("Router") || has_word("Switch") => "Network",
        None if has_word("Sensor") => "Embedded",
        None => "Other",
    }
}

/// Returns the valid tag that is closest to a name. As in reports, a space becomes an underscore.
pub(super) fn tag_name(name: &str) -> String {
    let words = name.split(|c: char| !c.is_alphanumeric() && !"_-.:/@".contains(c));
    let joined = words.filter(|word| !word.is_empty()).collect::<Vec<_>>().join("_");
    let tag: String = joined.chars().filter_map(|c| c.to_lowercase().next()).take(MAX_TAG_CHARS).collect();
    match tag.trim_matches([':', '-']) {
        "" => "tag".to_owned(),
        tag => tag.to_owned(),
    }
}

/// Returns the value of the `tags` setting.
pub(super) fn tag_list(item: &mut Item, tags: BTreeSet<&str>) -> String {
    let mut tags = Vec::from_iter(tags);
    if tags.len() > MAX_TAGS {
        let omitted = tags.split_off(MAX_TAGS).join(", ");
        item.differs(format!("It can have only {MAX_TAGS} tags, and lacks these: {omitted}."));
    }
    tags.join(", ")
}
