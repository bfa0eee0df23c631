//! Translates custom graphs into saved graphs.

use super::{MAX_NAME_CHARS, Namer, owned_item, period, split};
use crate::inventory::module_type;
use crate::{Context, Item, Kind, Outcome, Row};
use elpis_i18n::mark;
use elpis_monitor::ValueKind;
use elpis_monitor::format::count_of;
use serde_json::{Value, json};
use std::collections::HashSet;

pub(super) const GRAPH: Kind = Kind(mark("graph"));
pub(super) const CONTINUED_GRAPH: Kind = Kind("continued graph");
const MAX_MODULES: usize = 9;
/// The values of `stacked` for plain areas and lines.
const PLAIN_STYLES: [i64; 2] = [0, 2];

pub(super) fn translate(context: Context<'_>) -> Vec<Item> {
    let mut namer = context.catalog.namer(GRAPH, "saved_graphs", MAX_NAME_CHARS);
    let mut sources = context.source.table("tgraph_source").grouped("id_graph");
    let rows = context.source.table("tgraph").rows();
    rows.flat_map(|row| {
        graph(context, row, sources.remove(&row.int("id_graph")).unwrap_or_default(), &mut namer)
    })
    .collect()
}

fn graph(context: Context<'_>, row: &Row, mut sources: Vec<&Row>, namer: &mut Namer<'_>) -> Vec<Item> {
    let (mut first, group) = owned_item(context, GRAPH, row.raw("id_graph"), row, namer);
    if first.outcome == Outcome::Skipped {
        return vec![first];
    }
    sources.sort_by_key(|source| source.int("field_order"));
    let mut seen = HashSet::new();
    let ids = sources.iter().map(|source| source.int("id_agent_module")).filter(|id| seen.insert(*id));
    let (ids, missing): (Vec<i64>, Vec<i64>) =
        ids.partition(|id| context.catalog.get(Kind::MODULE, id).is_some());
    let is_text = |id: &i64| {
        context
            .catalog
            .get(Kind::MODULE, id)
            .and_then(module_type)
            .is_some_and(|one| one.kind() == ValueKind::Text)
    };
    let (texts, ids): (Vec<i64>, Vec<i64>) = ids.into_iter().partition(is_text);
    if ids.is_empty() {
        return vec![first.skipped(
            "None of its numeric modules was imported. Fix the skipped modules, and import again.",
        )];
    }
    if !missing.is_empty() {
        first.differs(format!("It lacks {} that Elpis does not have.", count_of(missing.len(), "module")));
    }
    if !texts.is_empty() {
        first.differs(format!(
            "It lacks {}, because a graph shows only numbers.",
            count_of(texts.len(), "text module")
        ));
    }
    note_appearance(row, &sources, &mut first);
    let (range, chunks) = (period(row.int("period"), &mut first), ids.chunks(MAX_MODULES));
    let limit = format!("A graph has at most {MAX_MODULES} modules");
    let mut parts = split(context, first, CONTINUED_GRAPH, chunks.len(), &limit, namer);
    for (part, ids) in parts.iter_mut().zip(chunks) {
        let modules = ids.iter().filter_map(|id| part.refer(context, Kind::MODULE, id));
        let modules: Value =
            modules.map(|module| json!({ "agent": module.agent, "module": module.name })).collect();
        part.add(
            "saved_graphs",
            json!({ "name": part.name, "group": group, "range": range, "modules": modules }),
        );
    }
    parts
}

fn note_appearance(row: &Row, sources: &[&Row], item: &mut Item) {
    if sources.iter().any(|source| ![0.0, 1.0].contains(&source.number("weight"))) {
        item.differs("Its weights are left out, so values are in each module's own unit. Use a synthetic module to scale one.");
    }
    if !PLAIN_STYLES.contains(&row.int("stacked")) {
        item.differs("It is drawn as lines, not stacked or as another type of chart.");
    }
    if ["summatory_series", "average_series", "percentil"].iter().any(|column| row.flag(column)) {
        item.differs("Its sum, average and percentile lines are left out. A synthetic module can add up or average modules.");
    }
    if sources.iter().any(|source| !source.raw("label").is_empty()) {
        item.differs("Its legend shows the names of the modules instead of custom labels.");
    }
    if !row.raw("description").is_empty() {
        item.differs("Its description is left out.");
    }
}
