//! Translates `tagente_modulo`.

use super::checks::{self, Checks};
use super::draft::Draft;
use super::labels::tag_list;
use super::temporary::TemporaryFlags;
use super::{CHECK_SUFFIX, agents, attributes, predictions, single_line};
use crate::{Context, Item, Kind, Row};
use elpis_monitor::setting::module_settings;
use elpis_monitor::{AgentId, Check, FlipFlop, Module, ModuleType, Threshold, normalize_name};
use serde_json::json;
use std::collections::{BTreeSet, HashMap, HashSet};

const MAX_NAME_CHARS: usize = 600;
/// The `id_modulo` of modules that are calculated from others.
const PREDICTION_SERVER: i64 = 5;
const DERIVED_SECTIONS: [&str; 3] = ["predictions", "services", "synthetic_modules"];

/// Translates reported modules and checks.
pub(super) fn translate(context: Context<'_>, rows: &[Row]) -> Vec<Item> {
    translate_rows(context, rows.iter().filter(|row| row.int("id_modulo") != PREDICTION_SERVER))
}

/// Translates the other modules, whose inputs may be on any page.
pub(super) fn translate_derived(context: Context<'_>, rows: &[Row]) -> Vec<Item> {
    translate_rows(context, rows.iter().filter(|row| row.int("id_modulo") == PREDICTION_SERVER))
}

fn translate_rows<'a>(context: Context<'_>, rows: impl Iterator<Item = &'a Row>) -> Vec<Item> {
    let rows: Vec<&Row> = rows.collect();
    if rows.is_empty() {
        return Vec::new();
    }
    let mut page = Page::new(context, &rows);
    let translate = |row: &Row| {
        let name = single_line(&row.text("nombre"), MAX_NAME_CHARS);
        let mut item = Item::new(Kind::MODULE, row.int("id_agente_modulo"), name);
        match page.translate(&mut item, row) {
            Ok(()) => item,
            Err(why) => item.skipped(why),
        }
    };
    rows.into_iter().map(translate).collect()
}

/// What the modules of one page refer to.
struct Page<'a> {
    context: Context<'a>,
    agents: HashMap<i64, &'a Row>,
    tags: HashMap<i64, BTreeSet<&'a str>>,
    /// The ID and detail of the first module with each agent and normalized name. Elpis's own derived modules have
    /// the ID 0, so that none is redefined.
    names: HashMap<(String, String), (i64, String)>,
    flags: TemporaryFlags<'a>,
    checks: Checks<'a>,
}

impl<'a> Page<'a> {
    fn new(context: Context<'a>, rows: &[&Row]) -> Page<'a> {
        let Context { source, catalog, .. } = context;
        let mut tags: HashMap<_, _> =
            rows.iter().map(|row| (row.int("id_agente_modulo"), BTreeSet::new())).collect();
        for link in source.table("ttag_module").rows() {
            if let Some(tags) = tags.get_mut(&link.int("id_agente_modulo")) {
                tags.extend(catalog.get(Kind::TAG, link.int("id_tag")).map(|tag| tag.name.as_str()));
            }
        }
        let owners = rows.iter().filter_map(|row| catalog.get(Kind::AGENT, row.int("id_agente")));
        let owners: HashSet<&str> = owners.map(|agent| agent.name.as_str()).collect();
        let siblings = catalog.all(Kind::MODULE).filter(|(_, module)| owners.contains(module.agent.as_str()));
        let mut siblings: Vec<_> =
            siblings.filter_map(|(id, module)| Some((id.parse::<i64>().ok()?, module))).collect();
        siblings.sort_unstable_by_key(|(id, _)| -id);
        let names = siblings
            .into_iter()
            .map(|(id, one)| ((one.agent.clone(), normalize_name(&one.name)), (id, one.detail.clone())));
        let derived = DERIVED_SECTIONS.iter().flat_map(|section| catalog.existing_items(section));
        let derived = derived.filter_map(|one| {
            let agent = one["agent"].as_str().filter(|agent| owners.contains(agent))?;
            Some(((agent.to_owned(), normalize_name(one["name"].as_str()?)), (0, String::new())))
        });
        Page {
            context,
            agents: source.table("tagente").by_id("id_agente"),
            tags,
            names: derived.chain(names).collect(),
            flags: TemporaryFlags::new(source),
            checks: Checks::new(context),
        }
    }

    /// Completes a module's item. An error is the reason to skip it.
    fn translate(&mut self, item: &mut Item, row: &Row) -> Result<(), String> {
        let (id, agent_id) = (row.int("id_agente_modulo"), row.int("id_agente"));
        if row.flag("delete_pending") {
            // The source has overwritten its name.
            let Some(earlier) = self.context.catalog.get(Kind::MODULE, id) else {
                item.label = format!("Deleted module {id}");
                return Err("It was deleted in Pandora FMS. There is nothing to do.".to_owned());
            };
            item.label = format!("{} / {}", earlier.agent, earlier.name);
            return Err(
                "It was deleted in Pandora FMS. Delete it in Elpis if you no longer need it.".to_owned()
            );
        }
        let agent = *self
            .agents
            .get(&agent_id)
            .ok_or("Its agent was deleted in Pandora FMS. There is nothing to do.")?;
        item.label = format!("{} / {}", agents::label(agent), item.name);
        let owner = item.refer(self.context, Kind::AGENT, agent_id);
        item.agent.clone_from(
            &owner.ok_or("Its agent was skipped, or was deleted in Elpis. See the agent's entry.")?.name,
        );
        if item.name.is_empty() {
            return Err("It has no name. Name it in Pandora FMS, and import again.".to_owned());
        }
        if item.name != row.text("nombre").trim() {
            item.differs(format!("Its name is reduced to one line of up to {MAX_NAME_CHARS} characters."));
        }
        let is_reported = row.int("id_modulo") <= 1;
        let is_derived = row.int("id_modulo") == PREDICTION_SERVER;
        let is_check = !is_reported && !is_derived;
        let module_type = if is_derived { ModuleType::GENERIC_DATA } else { stored_type(row)? };
        let module_type = if is_check { checks::module_type(row, module_type)? } else { module_type };
        item.detail = format!("{}{}", module_type.name(), if is_check { CHECK_SUFFIX } else { "" });
        if self.merge_or_rename(item, id, is_reported) {
            return Ok(());
        }
        let module = Module {
            check: is_check.then(Check::default),
            ..Module::with_defaults(AgentId(0), &item.name, module_type)
        };
        let mut draft = Draft::new(module_settings(), module, &item.name);
        draft.entry["type"] = module_type.name().into();
        add_settings(item, &mut draft, row);
        // The source copies the agent's interval into reported modules. As a setting, it would stop following the agent.
        if !is_reported || row.int("module_interval") != agent.int("intervalo") {
            draft.set(item, "interval", row.raw("module_interval"));
        }
        if let Some(group) = self.context.catalog.get(Kind::MODULE_GROUP, row.int("id_module_group")) {
            draft.set(item, "module_group", &group.name);
        }
        let tags = tag_list(item, self.tags.remove(&id).unwrap_or_default());
        draft.set(item, "tags", &tags);
        let (is_disabled, is_quiet) = self.flags.of_module(item, row, agent);
        draft.flag(item, "disabled", is_disabled || is_check);
        draft.flag(item, "quiet", is_quiet);
        if is_check {
            self.checks.add_settings(item, &mut draft, row, agent)?;
            item.is_held = !is_disabled;
        }
        let prediction = is_derived.then(|| predictions::entry(self.context, item, row)).transpose()?;
        item.add("agents", json!({ "name": item.agent, "modules": [draft.entry] }));
        if let Some(prediction) = prediction {
            item.add("predictions", prediction);
        }
        attributes::add(item, row, is_reported);
        self.names.insert((item.agent.clone(), normalize_name(&item.name)), (id, item.detail.clone()));
        Ok(())
    }

    /// Resolves a name that the agent has twice, and returns whether the module is merged into the other one. Only
    /// reported modules are, because two checks with one name can measure different things.
    fn merge_or_rename(&self, item: &mut Item, id: i64, is_reported: bool) -> bool {
        let other = self.names.get(&(item.agent.clone(), normalize_name(&item.name)));
        let Some((other, detail)) = other.filter(|(other, _)| *other != id) else { return false };
        if is_reported && *detail == item.detail {
            item.requires.push((Kind::MODULE, other.to_string()));
            item.differs(format!(
                "It is merged with module {other}, which has the same name. That module's settings apply."
            ));
            return true;
        }
        let suffix = format!(" ({id})");
        item.name = single_line(&item.name, MAX_NAME_CHARS - suffix.len()) + &suffix;
        let advice = if is_reported { " Use the new name in the agent's configuration." } else { "" };
        item.differs(format!(
            "It is named \"{}\", because the agent has another module with its name.{advice}",
            item.name
        ));
        false
    }
}

fn stored_type(row: &Row) -> Result<ModuleType, String> {
    let id = row.int("id_tipo_modulo");
    // The IDs in between are Elpis's own.
    let shared = u16::try_from(id).ok().filter(|id| matches!(id, 1..=38 | 100)).and_then(ModuleType::from_id);
    shared.ok_or_else(|| format!("Elpis has no module type {id}. Recreate the module with another type."))
}

/// Adds the settings that every module has.
fn add_settings(item: &mut Item, draft: &mut Draft<Module>, row: &Row) {
    let is_text = draft.object.is_text();
    let count = |column| u32::from(u16::try_from(row.int(column).max(0)).unwrap_or(u16::MAX));
    let mut source = Module {
        description: row.text("descripcion"),
        unit: row.text("unit"),
        custom_id: row.text("custom_id"),
        warning: threshold(row, "warning", is_text),
        critical: threshold(row, "critical", is_text),
        flip_flop: FlipFlop {
            limit: count("min_ff_event"),
            each: row.flag("each_ff"),
            normal: count("min_ff_event_normal"),
            warning: count("min_ff_event_warning"),
            critical: count("min_ff_event_critical"),
            ..FlipFlop::default()
        },
        min: row.int("min"),
        max: row.int("max"),
        post_process: row.number("post_process"),
        ignore_unknown: row.flag("ignore_unknown"),
        history_data: row.raw("history_data") != "0",
        ..Module::with_defaults(AgentId(0), &item.name, draft.object.module_type)
    };
    // A reversed range accepts all values.
    if source.max < source.min && source.max != 0 && source.min != 0 {
        (source.min, source.max) = (0, 0);
    }
    if source.unit == "_timeticks_" {
        "ticks".clone_into(&mut source.unit);
        item.differs("Its values are shown in ticks of 0.01 s instead of as a duration.");
    }
    for setting in module_settings().iter().filter(|setting| (setting.applies_to)(&source)) {
        draft.set(item, setting.name, &(setting.get)(&source));
    }
    for (column, note) in [
        (
            "dynamic_interval",
            "Its dynamic thresholds are fixed at their current values. For a baseline, add a weekly prediction.",
        ),
        ("made_enabled", "Anomaly detection is not imported. Add a weekly prediction instead."),
        ("id_export", "Its samples are not sent to an export server. Add an export target."),
        ("parent_module_id", "It has no parent module until a report names one with module_parent."),
    ] {
        if row.flag(column) {
            item.differs(note);
        }
    }
}

/// Reads a threshold. The columns for the other kind of value hold leftovers.
fn threshold(row: &Row, level: &str, is_text: bool) -> Threshold {
    let inverse = row.flag(&format!("{level}_inverse"));
    if is_text {
        return Threshold { text: row.text(&format!("str_{level}")).into(), inverse, ..Threshold::default() };
    }
    Threshold {
        min: row.number(&format!("min_{level}")),
        max: row.number(&format!("max_{level}")),
        percentage: row.flag(&format!("percentage_{level}")),
        inverse,
        ..Threshold::default()
    }
}
