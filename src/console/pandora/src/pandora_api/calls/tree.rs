//! The call that lists groups, their agents and their modules as rows of one table.

use super::modules::last_value;
use super::time::format_local;
use super::{CallResult, Context};
use crate::pandora_api::ids::IdMap;
use crate::pandora_api::parameters::leading_name;
use crate::pandora_api::reply::{Cell, Format, Reply, Row, Table, raw, text};
use elpis_console_core::http::error::ApiError;
use elpis_monitor::Agent;
use elpis_monitor::AgentId;
use elpis_pandora::Kind;
use elpis_store::{AgentRow, GroupSettings, ModuleRow};
use jiff::tz::TimeZone;
use std::collections::{BTreeMap, HashMap, HashSet};

const MODULES_PER_READ: usize = 5_000;
const MAX_COLUMNS: usize = 100;
/// Maximum size of the rows of all modules.
const MAX_BYTES: usize = 64 << 20;
const TYPE_FIELD: &str = "type_row";
/// The number of `AGENT_FIELDS` that JSON has even if they are not requested.
const FIXED_AGENT_FIELDS: usize = 3;

struct Ids {
    groups: IdMap,
    agents: IdMap,
    modules: IdMap,
    zone: TimeZone,
}

type Field<T> = (&'static str, fn(&T, &Ids) -> Cell);

const GROUP_FIELDS: &[Field<GroupSettings>] = &[
    ("group_id", |one, ids| raw(ids.groups.get(one.group.id.0))),
    ("group_name", |one, _| text(&one.group.name)),
    ("group_parent", |one, ids| raw(ids.groups.get(one.group.parent.0))),
    ("disabled", |one, _| raw(u8::from(one.group.disabled))),
    ("custom_id", |_, _| text("")),
    ("group_description", |one, _| text(&one.description)),
    ("group_contact", |_, _| text("")),
    ("group_other", |_, _| text("")),
];

const AGENT_FIELDS: &[Field<Agent>] = &[
    ("agent_id", |agent, ids| raw(ids.agents.get(agent.id.0))),
    ("agent_id_group", |agent, ids| raw(ids.groups.get(agent.group.0))),
    ("alias", |agent, _| text(&agent.alias)),
    ("agent_name", |agent, _| text(&agent.name)),
    ("agent_direction", |agent, _| text(&agent.address)),
    ("agent_interval", |agent, _| raw(agent.interval_s)),
    ("agent_os_version", |agent, _| text(&agent.os_version)),
    ("agent_version", |agent, _| text(&agent.agent_version)),
    ("agent_disabled", |agent, _| raw(u8::from(agent.disabled))),
    ("agent_custom_id", |agent, _| text(&agent.custom_id)),
    // These two are misspelled in Pandora FMS.
    ("agent_comentary", |agent, _| text(&agent.comments)),
    ("agent_last_contant", |agent, ids| raw(format_local(agent.last_contact, &ids.zone))),
    ("agent_last_remote_contact", |agent, ids| raw(format_local(agent.last_remote_contact, &ids.zone))),
];

const MODULE_FIELDS: &[Field<ModuleRow>] = &[
    ("module_id_agent_modulo", |row, ids| raw(ids.modules.get(row.module.id.0))),
    ("module_id_agent", |row, ids| raw(ids.agents.get(row.module.agent.0))),
    ("module_name", |row, _| text(&row.module.name)),
    ("module_description", |row, _| text(&row.module.description)),
    ("module_disabled", |row, _| raw(u8::from(row.module.disabled))),
    ("module_custom_id", |row, _| text(&row.module.custom_id)),
    ("module_data", |row, _| raw(last_value(row))),
    ("module_state", |row, _| raw(row.state.status as u8)),
    ("module_utimestamp", |row, _| raw(row.state.utimestamp)),
];

fn names<T>(fields: &[Field<T>]) -> Vec<&'static str> {
    fields.iter().map(|field| field.0).collect()
}

/// Returns the requested columns, or all. Unknown ones stay empty, and are counted.
fn columns(cx: &Context) -> Result<Vec<String>, ApiError> {
    let known = [vec![TYPE_FIELD], names(GROUP_FIELDS), names(AGENT_FIELDS), names(MODULE_FIELDS)].concat();
    let requested: Vec<&str> =
        cx.parameters.given(2).map_or_else(|| known.clone(), |list| list.split(',').map(str::trim).collect());
    let columns: Vec<String> = requested.iter().map(|name| leading_name(name, 60)).collect();
    if columns.len() > MAX_COLUMNS || columns.iter().collect::<HashSet<_>>().len() < columns.len() {
        return Err(ApiError::bad_request(format!("Request at most {MAX_COLUMNS} fields, each once.")));
    }
    columns.iter().filter(|name| !known.contains(&name.as_str())).for_each(|name| cx.count_unsupported(name));
    // Pandora FMS has more fields, so a script would find others at the positions that it reads.
    if !cx.parameters.flag(2) {
        cx.count_unsupported("all fields");
    }
    Ok(columns)
}

fn select<T>(fields: &[Field<T>], columns: &[String]) -> Vec<Field<T>> {
    fields.iter().filter(|field| columns.iter().any(|name| name == field.0)).copied().collect()
}

/// Formats rows as the script has requested.
struct Layout {
    table: Table,
    format: Format,
    line_break: String,
}

impl Layout {
    fn line<T>(&self, row_type: &str, object: &T, fields: &[Field<T>], ids: &Ids) -> String {
        let cells = fields.iter().map(|(name, cell)| match cell(object, ids) {
            Cell::Raw(value) => (*name, Cell::Raw(value.replace('\n', &self.line_break))),
            cell => (*name, cell),
        });
        let row: Row = cells.chain([(TYPE_FIELD, raw(row_type))]).collect();
        self.table.line(&row, self.format)
    }
}

/// Returns the lines of each agent's modules by their IDs. Modules are read in parts, because they are much larger than lines.
async fn module_lines(
    cx: &Context,
    fields: &[Field<ModuleRow>],
    layout: &Layout,
    ids: &mut Ids,
) -> Result<HashMap<AgentId, BTreeMap<u64, String>>, ApiError> {
    let (mut lines, mut bytes) = (HashMap::<AgentId, BTreeMap<u64, String>>::new(), 0);
    let all = if fields.is_empty() { Vec::new() } else { cx.store.visible_module_ids().await? };
    for part in all.chunks(MODULES_PER_READ) {
        ids.modules = cx.id_map(Kind::MODULE, part.iter().map(|id| id.0).collect()).await?;
        for row in cx.store.modules_by_id(part).await? {
            let line = layout.line("module", &row, fields, ids);
            bytes += line.len();
            if bytes > MAX_BYTES {
                return Err(ApiError::bad_request(
                    "There are too many modules. Request fewer fields, or use GET /api/v1/modules.",
                ));
            }
            lines.entry(row.module.agent).or_default().insert(ids.modules.get(row.module.id.0), line);
        }
    }
    Ok(lines)
}

pub(super) async fn list(cx: &Context) -> CallResult {
    let (columns, other) = (columns(cx)?, &cx.parameters);
    let (fixed, optional) = AGENT_FIELDS.split_at(FIXED_AGENT_FIELDS);
    let agent_fields = [fixed.to_vec(), select(optional, &columns)].concat();
    let module_fields = select(MODULE_FIELDS, &columns);
    let layout = Layout {
        table: Table { columns: Some(columns), ..Table::new(Vec::new(), other.separator(0, ";")?) },
        format: Format::parse(other.get("return_type")),
        line_break: other.separator(1, " ")?,
    };
    let (mut groups, mut agents) =
        (cx.store.all_group_settings().await?, cx.store.agents(cx.app.now()).await?);
    let mut ids = Ids {
        groups: cx.id_map(Kind::GROUP, groups.iter().map(|one| one.group.id.0).collect()).await?,
        agents: cx.id_map(Kind::AGENT, agents.iter().map(|row| row.agent.id.0).collect()).await?,
        modules: IdMap::default(),
        zone: cx.store.time_zone().await?,
    };
    let mut modules = module_lines(cx, &module_fields, &layout, &mut ids).await?;
    groups.sort_by_key(|one| ids.groups.get(one.group.id.0));
    agents.sort_by_key(|row| ids.agents.get(row.agent.id.0));
    let mut members = HashMap::<u32, Vec<String>>::new();
    for AgentRow { agent, .. } in &agents {
        let lines = members.entry(agent.group.0).or_default();
        lines.push(layout.line("agent", agent, &agent_fields, &ids));
        lines.extend(modules.remove(&agent.id).unwrap_or_default().into_values());
    }
    let mut lines = Vec::new();
    for group in &groups {
        lines.push(layout.line("group", group, GROUP_FIELDS, &ids));
        lines.extend(members.remove(&group.group.id.0).unwrap_or_default());
    }
    Ok(Reply::Lines(layout.table, lines))
}
