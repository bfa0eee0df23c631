//! Translates `tgrupo`.

use super::hierarchy::parents_first;
use super::{group_tag, single_line};
use crate::text::decode_secret;
use crate::users::Placement;
use crate::{Context, Item, Kind, Row};
use elpis_monitor::normalize_name;
use serde_json::{Value, json};
use std::collections::HashMap;

const MAX_NAME_CHARS: usize = 100;
const MAX_DESCRIPTION_CHARS: usize = 1000;

pub(super) fn translate(context: Context<'_>) -> Vec<Item> {
    let rows = context.source.table("tgrupo").by_id("id_grupo");
    let parents = rows.iter().filter(|(id, _)| **id != 0).map(|(id, row)| (*id, row.int("parent"))).collect();
    let existing = context.catalog.existing_items("groups").iter();
    let existing: HashMap<String, &Value> =
        existing.filter_map(|group| Some((normalize_name(group["name"].as_str()?), group))).collect();
    // No section is named, so a group may take the name of one of Elpis's own, to which it is then linked.
    let mut unique_name = context.catalog.namer(Kind::GROUP, "", MAX_NAME_CHARS);
    let (mut items, mut names) = (Vec::new(), HashMap::<i64, String>::new());
    let mut placement = Placement::new(context);
    for id in parents_first(&parents) {
        let (row, record) = (rows[&id], context.catalog.record(Kind::GROUP, id));
        let original = single_line(&row.text("nombre"), usize::MAX);
        let preferred = if original.is_empty() { format!("Group {id}") } else { original.clone() };
        let mut item = Item::new(Kind::GROUP, id, unique_name(&id.to_string(), &preferred));
        item.detail = group_tag(&original);
        if normalize_name(&item.name) != normalize_name(&original) {
            // Merging two groups would give the users of each the agents of both.
            item.differs(format!(
                "Its name in Pandora FMS is \"{original}\". Groups need distinct names of up to {MAX_NAME_CHARS} characters; \
                 use the new name in the configuration of new agents."
            ));
        }
        let mut entry = settings(&mut item, row);
        let parent = row.int("parent");
        if let Some(name) = names.get(&parent) {
            entry["parent"] = name.as_str().into();
            item.requires.push((Kind::GROUP, parent.to_string()));
        } else if parent != 0 {
            item.differs("It has no parent group, because that was deleted or would form a cycle.");
        }
        if let Some(own) =
            existing.get(&normalize_name(&item.name)).filter(|_| record.is_none_or(|one| one.existed))
        {
            compare_with_existing(&mut item, &entry, own);
        }
        if record.is_none_or(|one| !one.is_deleted) {
            names.insert(id, item.name.clone());
        }
        placement.apply(context, id, &mut item, &mut entry);
        item.add("groups", entry);
        items.push(item);
    }
    items
}

fn settings(item: &mut Item, row: &Row) -> Value {
    let mut entry = json!({ "name": item.name });
    let description = single_line(&row.text("description"), usize::MAX);
    if description.chars().count() > MAX_DESCRIPTION_CHARS {
        item.differs(format!("Its description is shortened to {MAX_DESCRIPTION_CHARS} characters."));
    }
    if !description.is_empty() {
        entry["description"] = single_line(&description, MAX_DESCRIPTION_CHARS).into();
    }
    let (password, is_guess) = decode_secret(row.raw("password"));
    if is_guess {
        item.differs(
            "Its password was encoded several times. If new agents cannot join the group, enter it again.",
        );
    }
    if !password.is_empty() {
        entry["group_password"] = password.into();
    }
    for (column, what) in [
        ("custom_id", "custom ID"),
        ("contact", "contact"),
        ("other", "further information"),
        ("max_agents", "agent limit"),
    ] {
        if !matches!(row.raw(column).trim(), "" | "0") {
            item.differs(format!("Its {what} is not imported, because groups have no such setting."));
        }
    }
    if row.flag("disabled") {
        item.differs("Its alerts are off in Pandora FMS. Groups have no such switch, so rules that you add apply to its agents.");
    }
    entry
}

fn compare_with_existing(item: &mut Item, entry: &Value, own: &Value) {
    let parent = |group: &Value| normalize_name(group["parent"].as_str().unwrap_or_default());
    if parent(entry) != parent(own) {
        let place =
            entry["parent"].as_str().map_or("at the top level".to_owned(), |name| format!("in {name}"));
        item.differs(format!(
            "Elpis already had this group, and does not move it, because that changes who can see it. In Pandora FMS, it is {place}."
        ));
    }
}
