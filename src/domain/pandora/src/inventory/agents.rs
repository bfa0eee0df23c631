//! Translates `tagente`.

use super::draft::Draft;
use super::fields::Fields;
use super::hierarchy::parents_first;
use super::labels::{operating_system, tag_list};
use super::temporary::TemporaryFlags;
use super::{MODULE_REFERENCES, OPERATING_SYSTEM, REPORTED_VALUES, single_line};
use crate::{Context, Item, Kind, Outcome, Row};
use elpis_i18n::mark;
use elpis_monitor::self_monitoring::is_built_in;
use elpis_monitor::setting::{AGENT_SETTINGS, parse_line};
use elpis_monitor::{AgentSettings, normalize_name};
use serde_json::{Map, json};
use std::collections::{BTreeMap, BTreeSet, HashMap};

const MAX_NAME_CHARS: usize = 255;

pub(super) fn translate(context: Context<'_>) -> Vec<Item> {
    // Rows whose names differ only in encoding or case are one agent, for which the first stands.
    let (mut by_name, mut first_ids, mut merged) =
        (HashMap::new(), HashMap::new(), BTreeMap::<i64, Vec<&Row>>::new());
    for row in context.source.table("tagente").rows() {
        let id = row.int("id_agente");
        let first = *by_name.entry(normalize_name(&row.text("nombre"))).or_insert(id);
        first_ids.insert(id, first);
        merged.entry(first).or_default().push(row);
    }
    let parent_of = |rows: &[&Row]| {
        let parent = rows.iter().map(|row| row.int("id_parent")).find(|id| *id != 0).unwrap_or(0);
        first_ids.get(&parent).copied().unwrap_or(parent)
    };
    let parents = merged.iter().map(|(id, rows)| (*id, parent_of(rows))).collect();
    let (agents, mut items, mut names) = (Agents::new(context), Vec::new(), HashMap::<i64, String>::new());
    for id in parents_first(&parents) {
        let (all, parent) = (&merged[&id], parents[&id]);
        let (rows, elsewhere): (Vec<&Row>, Vec<&Row>) =
            all.iter().copied().partition(|row| row.int("id_grupo") == all[0].int("id_grupo"));
        let item = agents.translate(&rows, parent, names.get(&parent));
        if item.outcome != Outcome::Skipped
            && context.catalog.record(Kind::AGENT, id).is_none_or(|one| !one.is_deleted)
        {
            names.insert(id, item.name.clone());
        }
        let mut duplicates: Vec<Item> = rows[1..].iter().map(|row| duplicate(row, &item)).collect();
        for row in elsewhere {
            duplicates.push(duplicate(row, &item).skipped(format!(
                "Agent {id} has the same name in another group, so merging them would change who sees its modules. Move \
                 both into one group, and import again."
            )));
        }
        items.push(item);
        items.extend(duplicates);
    }
    if !items.is_empty() {
        // The source does not record how an agent spells its name, so the affected agents cannot be named.
        let mut item = Item::new(Kind(mark("behavior")), "agent names", "Case of agent names");
        item.differs(
            "Elpis distinguishes upper and lower case in agent names. An agent that reports its name in another case \
             appears as a new or pending agent; set agent_name in its configuration to the imported spelling.",
        );
        items.push(item);
    }
    items
}

fn duplicate(row: &Row, first: &Item) -> Item {
    let mut item = Item::new(Kind::AGENT, row.int("id_agente"), &first.name);
    item.differs(format!(
        "It is merged with agent {}, which has the same name. That agent's settings apply.",
        first.key.1
    ));
    Item { label: label(row), detail: first.detail.clone(), requires: vec![first.key.clone()], ..item }
}

/// Returns the name by which users know an agent.
pub(super) fn label(agent: &Row) -> String {
    single_line(&agent.text(if agent.raw("alias").is_empty() { "nombre" } else { "alias" }), MAX_NAME_CHARS)
}

/// The tables that describe agents, indexed.
struct Agents<'a> {
    context: Context<'a>,
    /// The names of Elpis's agents, by their normalized form.
    spellings: HashMap<String, Vec<&'a str>>,
    groups: HashMap<i64, &'a Row>,
    secondary_groups: HashMap<i64, Vec<&'a Row>>,
    addresses: HashMap<i64, &'a Row>,
    address_links: HashMap<i64, Vec<&'a Row>>,
    fields: Fields<'a>,
    flags: TemporaryFlags<'a>,
}

impl<'a> Agents<'a> {
    fn new(context: Context<'a>) -> Agents<'a> {
        let mut spellings: HashMap<String, Vec<&str>> = HashMap::new();
        for name in &context.catalog.agent_names {
            spellings.entry(normalize_name(name)).or_default().push(name);
        }
        Agents {
            context,
            spellings,
            groups: context.source.table("tgrupo").by_id("id_grupo"),
            secondary_groups: context.source.table("tagent_secondary_group").grouped("id_agent"),
            addresses: context.source.table("taddress").by_id("id_a"),
            address_links: context.source.table("taddress_agent").grouped("id_agent"),
            fields: Fields::new(context),
            flags: TemporaryFlags::new(context.source),
        }
    }

    /// Creates an agent's item. If Elpis has the agent in another case, that is the spelling that it reports.
    fn named_item(&self, row: &Row) -> Item {
        let (id, original) = (row.int("id_agente"), row.text("nombre").trim().to_owned());
        let spellings = self.spellings.get(&normalize_name(&original)).map_or(&[][..], Vec::as_slice);
        let name: &str = match (self.context.catalog.record(Kind::AGENT, id), spellings) {
            (Some(earlier), _) => &earlier.name,
            (None, [only]) => only,
            (None, _) => &original,
        };
        let mut item = Item { label: label(row), ..Item::new(Kind::AGENT, id, name) };
        if name != original {
            item.differs(format!("Its name is {name} in Elpis, and {original} in Pandora FMS."));
        }
        if let Some(other) = spellings.iter().find(|other| **other != name) {
            item.differs(format!(
                "Elpis also has an agent {other}. If that is the same host, set its agent_name to {name}, and delete {other}."
            ));
        }
        if name.is_empty() || parse_line(name, MAX_NAME_CHARS).is_err() || is_built_in(name) {
            item.name = single_line(name, MAX_NAME_CHARS);
            item.skip(format!(
                "Its name is reserved, or is not one line of 1 to {MAX_NAME_CHARS} characters. Rename it, and import again."
            ));
        }
        item
    }

    fn translate(&self, rows: &[&Row], parent: i64, parent_name: Option<&String>) -> Item {
        let (row, mut item) = (rows[0], self.named_item(rows[0]));
        let mut defaults = AgentSettings::default();
        defaults.agent.alias.clone_from(&item.name);
        let mut draft = Draft::new(AGENT_SETTINGS, defaults, &item.name);
        for (setting, column) in
            [("alias", "alias"), ("description", "comentarios"), ("custom_id", "custom_id")]
        {
            draft.set(&mut item, setting, &row.text(column));
        }
        self.add_groups(&mut item, &mut draft, rows);
        if let Some(name) = parent_name {
            draft.set(&mut item, "parent", name);
            item.requires.push((Kind::AGENT, parent.to_string()));
        } else if parent != 0 {
            item.differs("It has no parent, because that was deleted, was skipped or would form a cycle.");
        }
        if let Some(system) = self.context.catalog.get(OPERATING_SYSTEM, row.int("id_os")) {
            let own = operating_system(&system.name);
            draft.set(&mut item, "os", own);
            if own != system.name {
                item.detail.clone_from(&system.name);
            }
        }
        let mode = match row.raw("modo") {
            "0" => "fixed",
            "2" => "auto-disable",
            _ => "learning",
        };
        draft.set(&mut item, "mode", mode);
        // A disabled leftover must not silence the agent that has replaced it.
        let flags: Vec<(bool, bool)> = rows.iter().map(|row| self.flags.of_agent(&mut item, row)).collect();
        draft.flag(&mut item, "disabled", flags.iter().all(|(is_disabled, _)| *is_disabled));
        draft.flag(&mut item, "quiet", flags.iter().all(|(_, is_quiet)| *is_quiet));
        for flag in ["ignore_unknown", "cascade_protection"] {
            draft.flag(&mut item, flag, row.flag(flag));
        }
        let fields = self.fields.setting(&mut item, rows);
        draft.set(&mut item, "fields", &fields);
        if row.flag("remote") {
            item.differs(
                "Its remote configuration is a file on the Pandora FMS server, and is not imported.",
            );
        }
        self.finish(&mut item, draft, rows);
        item
    }

    fn add_groups(&self, item: &mut Item, draft: &mut Draft<AgentSettings>, rows: &[&Row]) {
        let (catalog, id) = (self.context.catalog, rows[0].int("id_grupo"));
        match item.refer(self.context, Kind::GROUP, id) {
            Some(group) => draft.set(item, "group", &group.name),
            None if id == 0 => {}
            None if self.groups.contains_key(&id) && catalog.record(Kind::GROUP, id).is_none() => {
                item.skip("Its group was skipped. Resolve that, and import again.");
            }
            None => item.differs("It is ungrouped, because its group was deleted."),
        }
        let links = rows.iter().filter_map(|row| self.secondary_groups.get(&row.int("id_agente"))).flatten();
        let groups = links.filter_map(|link| catalog.record(Kind::GROUP, link.int("id_group")));
        let tags = tag_list(item, groups.map(|group| group.detail.as_str()).collect());
        if !tags.is_empty() {
            draft.set(item, "tags", &tags);
            item.differs(format!("Its secondary groups become tags, which give no user access: {tags}."));
        }
    }

    /// Adds the entries. The addresses and the interval continue to follow reports.
    fn finish(&self, item: &mut Item, mut draft: Draft<AgentSettings>, rows: &[&Row]) {
        let (row, address) = (rows[0], rows[0].text("direccion"));
        draft.set(item, "address", &address);
        draft.set(item, "interval", row.raw("intervalo"));
        let reported = ["interval"].into_iter().chain((!row.flag("fixed_ip")).then_some("address"));
        let settings: Map<_, _> =
            reported.filter_map(|name| draft.entry.as_object_mut()?.remove_entry(name)).collect();
        let links = rows.iter().filter_map(|row| self.address_links.get(&row.int("id_agente"))).flatten();
        let others = links
            .filter_map(|link| self.addresses.get(&link.int("id_a")))
            .map(|one| single_line(&one.text("ip"), 255));
        let others: BTreeSet<String> =
            others.filter(|other| !other.is_empty() && other != address.trim()).collect();
        let reported = json!({
            "name": item.name,
            "settings": settings,
            "other_addresses": others,
            "os_version": row.text("os_version"),
            "agent_version": row.text("agent_version"),
        });
        item.add("agents", draft.entry);
        item.add(REPORTED_VALUES, reported);
    }
}

/// Translates the settings of agents that name a module.
pub(super) fn translate_module_references(context: Context<'_>) -> Vec<Item> {
    const REFERENCES: [(Kind, &str, &str, &str); 2] = [
        (Kind("dependency module"), "cascade_module", "cascade_protection_module", "id_parent"),
        (Kind("safe mode"), "safe_mode", "safe_mode_module", "id_agente"),
    ];
    let mut items = Vec::new();
    for row in context.source.table("tagente").rows() {
        for (kind, setting, column, owner) in REFERENCES {
            if row.int(column) <= 0 || !row.flag(owner) {
                continue;
            }
            let mut item = Item::new(kind, row.int("id_agente"), label(row));
            let Some(agent) = item.refer(context, Kind::AGENT, row.int("id_agente")) else { continue };
            let owner = context.catalog.get(Kind::AGENT, row.int(owner));
            match item.refer(context, Kind::MODULE, row.int(column)) {
                Some(module) if owner.is_some_and(|owner| owner.name == module.agent) => {
                    item.add(MODULE_REFERENCES, json!([agent.name, setting, module.name]));
if agent.existed { item.differs(format!("Elpis already had the agent, which keeps its own {setting} if it had one.")); }
                }
                _ => item.skip(format!(
                    "Its module was skipped, was deleted or belongs to another agent. Choose one in the agent's setting {setting}."
                )),
            }
            items.push(item);
        }
    }
    items
}
