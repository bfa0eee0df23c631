//! The call that lists groups, their agents and their modules as rows of one table.

use super::modules::last_value;
use super::{CallResult, Context};
use crate::pandora_api::ids::IdMap;
use crate::pandora_api::parameters::leading_name;
use crate::pandora_api::reply::{Cell, Reply, Row, Table, raw, text};
use elpis_console_core::http::error::ApiError;
use elpis_monitor::Agent;
use elpis_monitor::AgentId;
use elpis_pandora::Kind;
use elpis_store::{AgentRow, GroupSettings, ModuleFilter, ModuleRow};
use std::collections::{BTreeMap, HashMap, HashSet};

const MODULES_PER_READ: u32 = 5_000;
/// Maximum number of columns, and of the cells of all modules.
const MAX_COLUMNS: usize = 100;
const MAX_CELLS: usize = 1_000_000;
const TYPE_FIELD: &str = "type_row";
/// The number of `AGENT_FIELDS` that JSON has even if they are not requested.
const FIXED_AGENT_FIELDS: usize = 3;

struct Ids {
    groups: IdMap,
    agents: IdMap,
    modules: IdMap,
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
    Ok(columns)
}

fn select<T>(fields: &[Field<T>], columns: &[String]) -> Vec<Field<T>> {
    fields.iter().filter(|field| columns.iter().any(|name| name == field.0)).copied().collect()
}

fn to_row<T>(row_type: &str, object: &T, fields: &[Field<T>], ids: &Ids) -> Row {
    fields
        .iter()
        .map(|(name, cell)| (*name, cell(object, ids)))
        .chain([(TYPE_FIELD, raw(row_type))])
        .collect()
}

/// Returns the rows of each agent's modules by their IDs. Modules are read in parts, because they are much larger than rows.
async fn module_rows(
    cx: &Context,
    columns: &[String],
    ids: &mut Ids,
) -> Result<HashMap<AgentId, BTreeMap<u64, Row>>, ApiError> {
    let fields = select(MODULE_FIELDS, columns);
    let mut rows = HashMap::<AgentId, BTreeMap<u64, Row>>::new();
    let count = if fields.is_empty() { 0 } else { cx.store.count_modules(None).await? };
    if count * (fields.len() as u64 + 1) > MAX_CELLS as u64 {
        return Err(ApiError::bad_request(
            "There are too many modules. Request fewer fields, or use GET /api/v1/modules.",
        ));
    }
    for offset in (0..count as u32).step_by(MODULES_PER_READ as usize) {
        let modules = cx
            .store
            .modules(&ModuleFilter { agent: None, kind: None, limit: MODULES_PER_READ, offset })
            .await?;
        ids.modules = cx.id_map(Kind::MODULE, modules.iter().map(|row| row.module.id.0).collect()).await?;
        for row in &modules {
            rows.entry(row.module.agent)
                .or_default()
                .insert(ids.modules.get(row.module.id.0), to_row("module", row, &fields, ids));
        }
    }
    Ok(rows)
}

pub(super) async fn list(cx: &Context) -> CallResult {
    let (columns, line_break) = (columns(cx)?, cx.parameters.separator(1, " ")?);
    let (mut groups, mut agents) =
        (cx.store.all_group_settings().await?, cx.store.agents(cx.app.now()).await?);
    let mut ids = Ids {
        groups: cx.id_map(Kind::GROUP, groups.iter().map(|one| one.group.id.0).collect()).await?,
        agents: cx.id_map(Kind::AGENT, agents.iter().map(|row| row.agent.id.0).collect()).await?,
        modules: IdMap::default(),
    };
    let mut modules = module_rows(cx, &columns, &mut ids).await?;
    groups.sort_by_key(|one| ids.groups.get(one.group.id.0));
    agents.sort_by_key(|row| ids.agents.get(row.agent.id.0));
    let (fixed, optional) = AGENT_FIELDS.split_at(FIXED_AGENT_FIELDS);
    let (agent_fields, mut members) =
        ([fixed.to_vec(), select(optional, &columns)].concat(), HashMap::<u32, Vec<Row>>::new());
    for AgentRow { agent, .. } in &agents {
        let rows = members.entry(agent.group.0).or_default();
        rows.push(to_row("agent", agent, &agent_fields, &ids));
        rows.extend(modules.remove(&agent.id).unwrap_or_default().into_values());
    }
    let mut rows = Vec::new();
    for group in &groups {
        rows.push(to_row("group", group, GROUP_FIELDS, &ids));
        rows.extend(members.remove(&group.group.id.0).unwrap_or_default());
    }
    for (_, cell) in rows.iter_mut().flatten() {
        if let Cell::Raw(value) = cell {
            *value = value.replace('\n', &line_break);
        }
    }
    Ok(Reply::Table(Table { columns: Some(columns), ..Table::new(rows, cx.parameters.separator(0, ";")?) }))
}
