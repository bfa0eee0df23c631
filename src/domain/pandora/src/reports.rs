//! Translates graphs and reports. One that exceeds Elpis's size limit continues in further ones.

mod content;
mod graphs;
mod html;
mod sla;

use crate::{Context, Item, Kind, Outcome, Row, Stage};
use content::{Content, Contents};
use elpis_i18n::mark;
use elpis_monitor::format::ellipsize;
use elpis_monitor::time::format_duration;
use serde_json::{Value, json};

pub(crate) const TABLES: &[&str] = &[
    "tgraph",
    "tgraph_source",
    "treport",
    "treport_content",
    "treport_content_item",
    "treport_content_sla_combined",
];
pub(crate) const STAGES: &[Stage] = &[Stage::Tables(graphs::translate), Stage::Tables(translate)];

const REPORT: Kind = Kind(mark("report"));
const CONTINUED_REPORT: Kind = Kind("continued report");
const MAX_NAME_CHARS: usize = 100;
const MAX_DESCRIPTION_CHARS: usize = 500;
const MAX_ITEMS: usize = 40;
const DEFAULT_PERIOD_S: i64 = 30 * 86_400;
const MAX_PERIOD_S: i64 = 5 * 365 * 86_400;
/// The group of objects that belong to none.
const UNGROUPED: &str = "Unknown";

/// See [`Catalog::namer`](crate::Catalog::namer).
type Namer<'a> = dyn FnMut(&str, &str) -> String + 'a;

fn translate(context: Context<'_>) -> Vec<Item> {
    let mut namer = context.catalog.namer(REPORT, "reports", MAX_NAME_CHARS);
    let contents = Contents::new(context);
    context
        .source
        .table("treport")
        .rows()
        .flat_map(|row| report(context, row, &contents, &mut namer))
        .collect()
}

/// Returns the parts of a report, followed by its items and SLAs.
fn report(context: Context<'_>, row: &Row, contents: &Contents<'_>, namer: &mut Namer<'_>) -> Vec<Item> {
    let (mut first, group) = owned_item(context, REPORT, row.raw("id_report"), row, namer);
    let (period_s, mut contents) = contents.of_report(row);
    let period = period(period_s, &mut first);
    let description = one_line(&row.text("description"), MAX_DESCRIPTION_CHARS);
    if contents.iter().any(|content| content.item.outcome == Outcome::Skipped) {
        first.differs("Some of its items are left out. See the skipped report items and SLAs.");
    }
    if ["header", "first_page", "footer"].iter().any(|column| !html::to_text(&row.text(column)).is_empty()) {
        first.differs("Its cover page, header and footer are left out. Add a text item instead.");
    }
    if ![0, row.int("id_group")].contains(&row.int("id_group_edit")) {
        first.differs(format!(
            "It has no separate group of editors. Changing it needs edit-checks in {group}."
        ));
    }
    let shown = contents.iter().flat_map(|content| content.settings.iter().map(|one| (&content.item, one)));
    let shown: Vec<(&Item, &Value)> = shown.collect();
    let mut chunks = shown.chunks(MAX_ITEMS);
    let limit = format!("A report has at most {MAX_ITEMS} items");
    let mut parts = split(context, first, CONTINUED_REPORT, chunks.len(), &limit, namer);
    for part in parts.iter_mut().filter(|part| part.outcome != Outcome::Skipped) {
        let (items, settings): (Vec<&Item>, Vec<&Value>) =
            chunks.next().unwrap_or_default().iter().copied().unzip();
        part.requires.extend(items.iter().flat_map(|item| item.requires.clone()));
        part.detail = Vec::from_iter(items.iter().map(|item| item.key.1.as_str())).join(",");
        let entry = json!({ "name": part.name, "group": group, "description": description, "period": period, "items": settings });
        part.add("reports", entry);
    }
    for content in contents.iter_mut().filter(|content| content.item.outcome != Outcome::Skipped) {
        attach(context, content, &parts);
    }
    parts.extend(contents.into_iter().map(|content| content.item));
    parts
}

/// Makes an item's outcome follow the part of the report that shows it. An earlier import may have fixed what that shows.
fn attach(context: Context<'_>, Content { item, .. }: &mut Content, parts: &[Item]) {
    let shows_item = |part: &&Item| {
        let earlier = context.catalog.record(part.key.0, &part.key.1);
        let mut ids = earlier.map_or(&part.detail, |earlier| &earlier.detail).split(',');
        ids.any(|id| id == item.key.1 || id.split('/').next() == Some(item.key.1.as_str()))
    };
    match parts.iter().find(shows_item) {
        Some(part) => item.requires = vec![part.key.clone()],
        None if parts.iter().all(|part| part.outcome == Outcome::Skipped) => {
            item.skip("Its report is skipped.");
        }
        None => item.skip("Its report was imported earlier without it. Add it in the report builder."),
    }
}

/// Starts the item of a graph or a report, and returns it with the name of its group.
fn owned_item<'a>(
    context: Context<'a>,
    kind: Kind,
    id: &str,
    row: &Row,
    namer: &mut Namer<'_>,
) -> (Item, &'a str) {
    let label = Some(row.text("name"))
        .filter(|name| !name.trim().is_empty())
        .unwrap_or_else(|| format!("{} {id}", kind.0));
    let mut item = Item::new(kind, id, label);
    let group = item.refer(context, Kind::GROUP, row.int("id_group"));
    if row.flag("private") || row.flag("hidden") {
        item.skip(format!(
            "{} has made it private or hidden, but in Elpis its whole group could open it. If that is acceptable, share \
             it in Pandora FMS and import again.",
            row.text("id_user")
        ));
    } else if group.is_none() && row.flag("id_group") {
        item.skip("Its group was not imported. Move it to another group in Pandora FMS, and import again.");
    } else {
        item.name = namer(id, &one_line(&item.label, MAX_NAME_CHARS));
    }
    if item.name != item.label.trim() {
        item.differs(format!("It is named {}, because its name is taken or not allowed.", item.name));
    }
    if group.is_none() {
        item.differs(
            "It is in Ungrouped instead of all groups. To share it with a group's users, move it there.",
        );
    }
    (item, group.map_or(UNGROUPED, |group| group.name.as_str()))
}

/// Returns `first`, followed by the items that continue it to make `count` parts.
fn split(
    context: Context<'_>,
    mut first: Item,
    kind: Kind,
    count: usize,
    limit: &str,
    namer: &mut Namer<'_>,
) -> Vec<Item> {
    if count < 2 || first.outcome == Outcome::Skipped {
        return vec![first];
    }
    let continuation = |number: usize| {
        let id = format!("{}/{number}", first.key.1);
        let earlier = context.catalog.record(kind, &id).map(|earlier| earlier.name.clone());
        let name = earlier.unwrap_or_else(|| namer(&id, &format!("{} ({number})", first.name)));
        Item { requires: first.requires.clone(), ..Item::new(kind, id, name) }
    };
    let mut parts: Vec<Item> = (2..=count).map(continuation).collect();
    let names = Vec::from_iter(parts.iter().map(|part| part.name.as_str())).join(", ");
    first.differs(format!("{limit}, so it continues in {names}."));
    parts.insert(0, first);
    parts
}

/// Formats the nearest period that Elpis accepts.
fn period(seconds: i64, item: &mut Item) -> String {
    let accepted = if seconds > 0 { seconds.clamp(60, MAX_PERIOD_S) } else { DEFAULT_PERIOD_S };
    if accepted != seconds {
        item.differs(format!("Its period is {}, because the original is out of range.", duration(accepted)));
    }
    duration(accepted).replace(' ', "")
}

fn duration(seconds: i64) -> String {
    format_duration(u32::try_from(seconds).unwrap_or(u32::MAX))
}

fn one_line(text: &str, max_chars: usize) -> String {
    ellipsize(text.replace("\r\n", " ").replace(char::is_control, " ").trim(), max_chars - 1)
}
