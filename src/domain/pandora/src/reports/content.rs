//! Translates the items of a report.

use super::graphs::{CONTINUED_GRAPH, GRAPH};
use super::{DEFAULT_PERIOD_S, MAX_NAME_CHARS, duration, html, one_line, sla};
use crate::{Context, Item, Kind, Outcome, Row};
use elpis_i18n::mark;
use elpis_monitor::alert::name_list::exact;
use elpis_monitor::format::ellipsize;
use serde_json::{Value, json};
use std::collections::{HashMap, HashSet};

const REPORT_ITEM: Kind = Kind("report item");
/// One module of an item with SLAs. Its ID is that of the item, a slash, and its own.
const SLA: Kind = Kind(mark("sla"));
const MAX_TEXT_CHARS: usize = 2000;
const SLA_TYPES: [&str; 5] = ["SLA", "SLA_hourly", "SLA_weekly", "SLA_monthly", "availability_graph"];
const EVENT_FILTERS: [&str; 5] = [
    "filter_event_severity",
    "filter_event_type",
    "filter_event_status",
    "event_filter_search",
    "event_filter_exclude",
];

/// A report item or an SLA of the source.
pub(super) struct Content {
    pub(super) item: Item,
    /// The settings of each item that it becomes.
    pub(super) settings: Vec<Value>,
}

impl Content {
    fn new(item: Item, mut settings: Vec<Value>, title: &str) -> Content {
        if item.outcome == Outcome::Skipped {
            settings.clear();
        }
        for one in settings.iter_mut().filter(|_| !title.is_empty()) {
            one["title"] = one_line(title, MAX_NAME_CHARS).into();
        }
        Content { item, settings }
    }
}

/// The items of all reports.
pub(super) struct Contents<'a> {
    context: Context<'a>,
    by_report: HashMap<i64, Vec<&'a Row>>,
    slas: HashMap<i64, Vec<&'a Row>>,
    members: HashMap<i64, Vec<&'a Row>>,
    /// The aliases that differ from their agent's name. An item selects agents by both.
    aliases: HashSet<String>,
}

impl<'a> Contents<'a> {
    pub(super) fn new(context: Context<'a>) -> Contents<'a> {
        let agents =
            context.source.table("tagente").rows().map(|row| (row.text("nombre"), row.text("alias")));
        Contents {
            context,
            aliases: agents.filter(|(name, alias)| name != alias).map(|(_, alias)| alias).collect(),
            by_report: context.source.table("treport_content").grouped("id_report"),
            slas: context.source.table("treport_content_sla_combined").grouped("id_report_content"),
            members: context.source.table("treport_content_item").grouped("id_report_content"),
        }
    }

    /// Returns a report's period in seconds, and its contents in order. The period is that of the first SLA, whose
    /// result depends on it most, or else of the first item.
    pub(super) fn of_report(&self, report: &Row) -> (i64, Vec<Content>) {
        let mut rows = self.by_report.get(&report.int("id_report")).cloned().unwrap_or_default();
        rows.sort_by_key(|row| row.int("order"));
        let has_period = |row: &Row| row.int("period") > 0 && row.raw("type") != "text";
        let has_slas = |row: &Row| SLA_TYPES.contains(&row.raw("type"));
        let leading = rows.iter().filter(|row| has_period(row)).min_by_key(|row| !has_slas(row));
        let period_s = leading.map_or(DEFAULT_PERIOD_S, |row| row.int("period"));
        let mut contents = Vec::new();
        for row in rows {
            let [name, description] =
                ["name", "description"].map(|column| one_line(&row.text(column), MAX_NAME_CHARS));
            let title = if name.is_empty() { &description } else { &name };
            let mut item = Item::new(
                REPORT_ITEM,
                row.raw("id_rc"),
                if title.is_empty() { row.raw("type") } else { title.as_str() },
            );
            item.label = format!("{} / {}", report.text("name"), item.name);
            if !description.is_empty() && description != *title {
                item.differs("Its description is left out. Add a text item instead.");
            }
            if has_period(row) && row.int("period") != period_s {
                let [own, shared] = [row.int("period"), period_s].map(duration);
                item.differs(format!(
                    "It covers {shared} instead of {own}, because a report has one period."
                ));
            }
            if has_slas(row) {
                contents.extend(self.with_slas(row, item, title));
                continue;
            }
            let settings = self.settings(row, &mut item);
            if settings.is_empty() && item.outcome != Outcome::Skipped {
                item.skip("The module, agent, group or graph that it shows was not imported. Add it in the report builder once that exists.");
            }
            contents.push(Content::new(item, settings, title));
        }
        (period_s, contents)
    }

    /// Returns an item, followed by its SLAs. Each has its own target, and so becomes an item.
    fn with_slas(&self, row: &Row, mut parent: Item, title: &str) -> Vec<Content> {
        let shared = sla::with_business_hours(self.context, row, &mut parent);
        if row.raw("type").starts_with("SLA_") {
            parent.differs("It shows one result for the period, without a breakdown by hour, day or week.");
        }
        let mut contents = Vec::new();
        for row in self.slas.get(&row.int("id_rc")).into_iter().flatten() {
            let id = row.int("id_agent_module");
            let module = self.context.catalog.get(Kind::MODULE, id);
            let name = module.map_or_else(|| format!("module {id}"), |module| module.name.clone());
            let mut item = Item::new(SLA, format!("{}/{}", parent.key.1, row.raw("id")), &name);
            item.label = format!("{} / {name}", parent.label);
            let mut settings = self.of_module(row, shared.clone(), &mut item);
            match &mut settings {
                Some(settings) => sla::add_objective(row, settings, &mut item),
                None => item
                    .skip("Its module was not imported. Add the SLA in the report builder once that exists."),
            }
            let title = if title.is_empty() { String::new() } else { format!("{title}: {name}") };
            contents.push(Content::new(item, Vec::from_iter(settings), &title));
        }
        if contents.iter().all(|content| content.settings.is_empty()) {
            parent.skip("It has no SLA that could be imported. See the skipped SLAs.");
        }
        contents.insert(0, Content::new(parent, Vec::new(), title));
        contents
    }

    fn settings(&self, row: &Row, item: &mut Item) -> Vec<Value> {
        let of_type = |name: &str| json!({ "type": name });
        let single = match row.raw("type") {
            "custom_graph" | "automatic_custom_graph" => return self.of_graph(row.int("id_gs"), item),
            "general" => return self.of_members(row, &json!({ "type": "statistics", "sum": "all" }), item),
            "availability" => {
                return self.of_members(row, &sla::with_business_hours(self.context, row, item), item);
            }
            "simple_graph" => self.of_module(row, of_type("graph"), item),
            "avg_value" | "min_value" | "max_value" => self.of_module(row, of_type("statistics"), item),
            "sumatory" => self.of_module(row, json!({ "type": "statistics", "sum": "all" }), item),
            "monitor_report" => self.of_module(row, of_type("sla"), item),
            "event_report_group" | "event_report_agent" | "event_report_module" => {
                if has_event_filter(row) {
                    item.differs("Its event filters are left out. Choose a severity or a category in the report builder.");
                }
                self.of_agents(row, of_type("events"), item)
            }
            "alert_report_group" | "alert_report_agent" | "alert_report_module" => {
                item.differs("It lists the notifications that were sent, instead of the alerts.");
                self.of_agents(row, of_type("notifications"), item)
            }
            "text" => Some(text(row, item)),
            other => {
                item.skip(advice(other));
                None
            }
        };
        Vec::from_iter(single)
    }

    fn select_agent(&self, name: &str, item: &mut Item) -> Value {
        if self.aliases.contains(name) {
            item.differs(format!("It also covers the agent with the alias {name}. Change that alias."));
        }
        exact(name).into()
    }

    fn of_module(&self, row: &Row, mut settings: Value, item: &mut Item) -> Option<Value> {
        let module = item.refer(self.context, Kind::MODULE, row.int("id_agent_module"))?;
        if row.flag("id_agent_module_failover") {
            item.differs("Its failover module is left out. Add it, with the combination any.");
        }
        settings["agent"] = self.select_agent(&module.agent, item);
        settings["module"] = exact(&module.name).into();
        Some(settings)
    }

    fn of_members(&self, row: &Row, shared: &Value, item: &mut Item) -> Vec<Value> {
        let members = self.members.get(&row.int("id_rc")).map_or(&[][..], Vec::as_slice);
        let settings: Vec<Value> =
            members.iter().filter_map(|member| self.of_module(member, shared.clone(), item)).collect();
        if settings.len() < members.len() {
            item.differs("It lacks the modules that Elpis does not have.");
        }
        if settings.len() > 1 {
            item.differs(
                "Each of its modules has its own item. For one table, select them by a pattern or a tag.",
            );
        }
        settings
    }

    fn of_graph(&self, id: i64, item: &mut Item) -> Vec<Value> {
        let first = item.refer(self.context, GRAPH, id);
        let further = (2..u32::MAX)
            .map_while(|number| item.refer(self.context, CONTINUED_GRAPH, format!("{id}/{number}")));
        first
            .into_iter()
            .chain(further)
            .map(|graph| json!({ "type": "graph", "graph": graph.name }))
            .collect()
    }

    /// Limits an item to the agent or group that the end of its type refers to.
    fn of_agents(&self, row: &Row, mut settings: Value, item: &mut Item) -> Option<Value> {
        let (context, group) = (self.context, row.int("id_group"));
        if row.raw("type").ends_with("_agent") {
            let agent = item.refer(context, Kind::AGENT, row.int("id_agent"))?;
            settings["agent"] = self.select_agent(&agent.name, item);
        } else if row.raw("type").ends_with("_module") {
            let module = item.refer(context, Kind::MODULE, row.int("id_agent_module"))?;
            settings["agent"] = self.select_agent(&module.agent, item);
            item.differs("It covers the module's whole agent.");
        } else if group != 0 {
            settings["group"] = item.refer(context, Kind::GROUP, group)?.name.as_str().into();
            if !row.flag("recursion")
                && context.source.table("tgrupo").rows().any(|one| one.int("parent") == group)
            {
                item.differs("It also covers the subgroups.");
            }
        }
        Some(settings)
    }
}

fn has_event_filter(row: &Row) -> bool {
    let style: Value = serde_json::from_str(&row.text("style")).unwrap_or_default();
    let mut filters = EVENT_FILTERS.iter().filter_map(|key| style[*key].as_str());
    filters.any(|filter| !matches!(filter.trim_matches(['[', ']', '"']), "" | "-1" | "all" | "null"))
}

fn text(row: &Row, item: &mut Item) -> Value {
    let html = row.text("text");
    let full = html::to_text(&html);
    let text = ellipsize(&full, MAX_TEXT_CHARS - 1);
    if text.is_empty() {
        item.skip("It has no text, and a text item cannot show images.");
    } else if text != full {
        item.differs(format!("It is cut to {MAX_TEXT_CHARS} characters. Add the rest as another item."));
    }
    if ["<a ", "<img", "<table"].iter().any(|tag| html.contains(tag)) {
        item.differs("It is plain text, without links, images and tables.");
    }
    json!({ "type": "text", "text": text })
}

fn advice(item_type: &str) -> String {
    let remedy = match item_type {
        sql if sql.starts_with("sql") => {
            "Rewrite the SQL query for Elpis's schema, and run it in the SQL console"
        }
        "top_n" | "exception" => "Add a top item that selects its modules by a pattern or a tag",
        inventory if inventory.contains("inventory") => "Add an inventory item",
        "prediction_date" | "projection_graph" => "Add a prediction, and a graph of it",
        _ => "Choose the closest type in the report builder",
    };
    format!("Items of the type {item_type} are not imported. {remedy}.")
}
