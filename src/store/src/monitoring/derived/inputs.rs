//! Reads the definitions and the current state of their inputs, in all groups.

use crate::db::columns::Reader;
use crate::db::command::json_ids;
use crate::db::keep_alive::KeepAlive;
use crate::db::pool::read;
use crate::db::statements::statements;
use crate::db::states::{apply_last_sample, stored};
use crate::monitoring::availability::hosts;
use crate::{Store, StoreError, boxed};
use elpis_derived::{
    AgentInfo, Definitions, Graph, GroupTree, MAX_MATCHES, ModuleInfo, Selector, Snapshot, Window,
};
use elpis_monitor::alert::Downtime;
use elpis_monitor::host::HostState;
use elpis_monitor::{
    AgentId, Module, ModuleId, ModuleState, ModuleType, RollupStatus, Status, StatusCounts, Value, ValueKind,
    parse_number,
};
use sqlx::mysql::{MySqlConnection, MySqlRow};
use std::collections::{HashMap, HashSet};

/// Maximum number of samples that a prediction reads for one time range. Beyond it, only the newest are used.
const MAX_SAMPLES: u32 = 20_000;

statements! {
    REVISION = "SELECT revision FROM tderived_revision WHERE id=1";
    DEFINITIONS = "SELECT d.id_agent_module, d.definition FROM tderived_module d \
        JOIN tagent_module m ON m.id_agent_module=d.id_agent_module AND m.delete_pending=0";
    GROUPS = "SELECT id_group, parent, name FROM tgroup";
    MODULES = "SELECT m.id_agent_module, m.name, m.id_agent, a.name, a.alias, a.id_group, m.disabled>0 OR a.disabled>0, \
        m.id_module=1 AND m.prediction_module=0 AND m.id_type_module<>100 AND m.ignore_unknown=0 AND a.ignore_unknown=0, \
        m.id_type_module, m.min_warning<>m.max_warning OR m.min_critical<>m.max_critical OR m.min_ff_event>0 OR m.each_ff>0 \
        OR m.warning_time>0, m.post_process NOT IN (0, 1), m.min, m.max, m.module_interval, a.`interval`, m.unit, s.status, \
        LEFT(s.data, 400), s.last_try, SUBSTRING(c.seen, m.position * 12 + 1, 12) \
        FROM JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$')) v \
        STRAIGHT_JOIN tagent_module m ON m.id_agent_module=v.id STRAIGHT_JOIN tagent a ON a.id_agent=m.id_agent \
        LEFT JOIN tmodule_state s ON s.id_agent_module=m.id_agent_module \
        LEFT JOIN tagent_contact c ON c.id_agent=m.id_agent AND c.server_type=m.id_module+10 WHERE m.delete_pending=0";
    AGENTS = "SELECT a.id_agent, a.name, a.alias, a.id_group, a.disabled, \
        COALESCE(n.normal_count, 0), COALESCE(n.critical_count, 0), COALESCE(n.warning_count, 0), COALESCE(n.unknown_count, 0), \
        IF(n.unknown_count>0, (SELECT COUNT(*) FROM tagent_module m JOIN tmodule_state s ON s.id_agent_module=m.id_agent_module \
        WHERE m.id_agent=a.id_agent AND m.prediction_module=1 AND m.delete_pending=0 AND m.disabled=0 AND s.status=3), 0) \
        FROM JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$')) v STRAIGHT_JOIN tagent a ON a.id_agent=v.id \
        LEFT JOIN tagent_count n ON n.id_agent=a.id_agent";
    STOPPED_AGENTS = "SELECT a.id_agent FROM JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$')) v \
        STRAIGHT_JOIN tagent a ON a.id_agent=v.id STRAIGHT_JOIN tagent_contact c ON c.id_agent=a.id_agent AND c.server_type=1 \
        WHERE c.utimestamp>0 AND c.utimestamp+2*a.`interval`<? AND (SELECT COUNT(*) FROM tagent_module m \
        STRAIGHT_JOIN tmodule_state s ON s.id_agent_module=m.id_agent_module WHERE m.id_agent=a.id_agent AND m.id_module=1 \
        AND m.prediction_module=0 AND m.delete_pending=0 AND m.disabled=0 AND s.status=3 AND s.last_status_change>c.utimestamp)>0";
    MATCHES = "SELECT m.id_agent_module FROM tagent a STRAIGHT_JOIN tagent_module m ON m.id_agent=a.id_agent \
        WHERE a.disabled=0 AND (? IS NULL OR FIND_IN_SET(a.id_group, ?)>0) \
        AND (LOWER(a.name) LIKE ? OR LOWER(a.alias) COLLATE utf8mb4_bin LIKE ?) \
        AND LOWER(m.name) LIKE ? AND m.disabled=0 AND m.delete_pending=0 LIMIT ?";
}

/// Reads all definitions. One that this version cannot parse is left out, so that only its module turns unknown.
pub(super) async fn definitions(c: &mut MySqlConnection) -> Result<Definitions, sqlx::Error> {
    let rows: Vec<(u32, String)> = sqlx::query_as(DEFINITIONS).fetch_all(c).await?;
    let parse = |(id, text): (u32, String)| {
        let parsed = serde_json::from_str(&text);
        let parsed =
            parsed.inspect_err(|error| tracing::warn!(module = id, %error, "cannot read a derived module"));
        Some((ModuleId(id), parsed.ok()?))
    };
    Ok(rows.into_iter().filter_map(parse).collect())
}

pub(super) async fn groups(c: &mut MySqlConnection) -> Result<GroupTree, sqlx::Error> {
    let rows: Vec<(u32, u32, String)> = sqlx::query_as(GROUPS).fetch_all(c).await?;
    Ok(GroupTree(rows.into_iter().map(|(id, parent, name)| (id, (parent, name))).collect()))
}

fn module(row: &MySqlRow) -> Result<(ModuleId, ModuleInfo), sqlx::Error> {
    let mut r = Reader::new(row);
    let id = ModuleId(r.take()?);
    let mut module = ModuleInfo {
        name: r.take()?,
        agent: AgentId(r.take()?),
        agent_name: r.take()?,
        agent_alias: r.take()?,
        group: r.take()?,
        is_disabled: r.take::<i64>()? != 0,
        needs_reports: r.take::<i64>()? != 0,
        is_outdated: false,
        is_text: ModuleType::from_id(r.take()?).is_some_and(|one| one.kind() == ValueKind::Text),
        has_thresholds: r.take::<i64>()? != 0,
        has_multiplier: r.take::<i64>()? != 0,
        valid_range: Some((r.take::<i64>()? as f64, r.take::<i64>()? as f64)).filter(|(min, max)| min < max),
        interval_s: [r.take()?, r.take()?].into_iter().find(|seconds: &u32| *seconds > 0).unwrap_or(300),
        unit: r.take()?,
        status: r.take::<Option<u8>>()?.and_then(Status::from_number).unwrap_or_default(),
        value: None,
    };
    let mut state = ModuleState {
        data: r.take::<Option<String>>()?.unwrap_or_default(),
        last_try: r.take::<Option<i64>>()?.unwrap_or(0),
        ..ModuleState::default()
    };
    apply_last_sample((0, 0), r.take::<Option<Vec<u8>>>()?.as_deref().and_then(stored), false, &mut state);
    module.value = parse_number(&state.data).filter(|value| value.is_finite());
    Ok((id, module))
}

pub(super) async fn modules(
    c: &mut MySqlConnection,
    ids: Vec<ModuleId>,
) -> Result<HashMap<ModuleId, ModuleInfo>, sqlx::Error> {
    let rows = sqlx::query(MODULES).bind(json_ids(ids.into_iter().map(|id| id.0))).fetch_all(c).await?;
    rows.iter().map(module).collect()
}

fn agent(row: &MySqlRow) -> Result<(AgentId, AgentInfo), sqlx::Error> {
    let mut r = Reader::new(row);
    let (id, name, alias, group, is_disabled) = (r.take()?, r.take()?, r.take()?, r.take()?, r.flag()?);
    let (normal, critical, warning) = (r.take()?, r.take()?, r.take()?);
    // A prediction may lack data for weeks, which says nothing about its agent.
    let unknown = r.take::<i64>()? - r.take::<i64>()?;
    let counts = StatusCounts { normal, critical, warning, unknown, ..StatusCounts::default() };
    let status = match RollupStatus::from_counts(&counts) {
        RollupStatus::NotInit => Status::NotInit,
        RollupStatus::Normal => Status::Normal,
        RollupStatus::Unknown => Status::Unknown,
        RollupStatus::Warning => Status::Warning,
        RollupStatus::Critical | RollupStatus::AlertFired => Status::Critical,
    };
    Ok((AgentId(id), AgentInfo { name, alias, group, is_disabled, status, ..AgentInfo::default() }))
}

/// Returns those of `agents` that have stopped reporting. The age of the last report alone would include all agents after
/// an outage of the cluster, so a data server must also have made one of their modules unknown since.
async fn stopped_agents(
    c: &mut MySqlConnection,
    agents: Vec<u32>,
    now: i64,
) -> Result<HashSet<AgentId>, sqlx::Error> {
    let query = sqlx::query_scalar::<_, u32>(STOPPED_AGENTS).bind(json_ids(agents.into_iter())).bind(now);
    Ok(query.fetch_all(c).await?.into_iter().map(AgentId).collect())
}

/// Reads the derived modules of `definitions`, their inputs, and the `further` modules. Patterns are not matched.
pub(super) async fn snapshot(
    c: &mut MySqlConnection,
    definitions: &Definitions,
    mut further: Vec<ModuleId>,
    now: i64,
) -> Result<Snapshot, sqlx::Error> {
    further.extend(definitions.keys().copied().chain(definitions.values().flat_map(|one| one.modules())));
    let mut agent_ids: Vec<u32> = definitions.values().flat_map(|one| one.agents()).map(|id| id.0).collect();
    let rows = match agent_ids.is_empty() {
        true => Vec::new(),
        false => sqlx::query(AGENTS).bind(json_ids(agent_ids.iter().copied())).fetch_all(&mut *c).await?,
    };
    let mut agents: HashMap<AgentId, AgentInfo> = rows.iter().map(agent).collect::<Result<_, _>>()?;
    let (mut modules, groups) = (modules(c, further).await?, groups(c).await?);
    agent_ids.extend(modules.values().filter(|module| module.needs_reports).map(|module| module.agent.0));
    let stopped = stopped_agents(c, agent_ids, now).await?;
    for module in modules.values_mut() {
        module.is_outdated = module.needs_reports && stopped.contains(&module.agent);
    }
    for (_, agent) in
        agents.iter_mut().filter(|(id, one)| stopped.contains(id) && one.status != Status::Critical)
    {
        agent.status = Status::Unknown;
    }
    let hosts = Box::pin(hosts::read(c, &definitions.values().flat_map(|one| one.hosts()).collect())).await?;
    for (id, agent) in &mut agents {
        (agent.host_state, agent.host) =
            (HostState::of(*id, &hosts), hosts.get(id).cloned().unwrap_or_default());
    }
    Ok(Snapshot { modules, agents, groups, ..Snapshot::default() })
}

/// Determines the dependencies among `definitions`.
pub(super) async fn graph(
    c: &mut MySqlConnection,
    definitions: &Definitions,
    snapshot: &Snapshot,
) -> Result<Graph, sqlx::Error> {
    let (mut graph, mut keep_alive) = (Graph::default(), KeepAlive::start());
    for id in definitions.keys() {
        graph.add(*id, definitions, snapshot);
        keep_alive.tick(c).await?;
    }
    Ok(graph)
}

/// Returns the enabled modules that a pattern selects, or the reason why there are too many.
pub(super) async fn matches(
    c: &mut MySqlConnection,
    selector: &Selector,
) -> Result<Result<Vec<ModuleId>, String>, sqlx::Error> {
    let groups =
        selector.groups.as_ref().map(|all| all.iter().map(u32::to_string).collect::<Vec<_>>().join(","));
    let [agent, module] = [&selector.agent, &selector.module].map(|text| crate::db::like::glob_pattern(text));
    let query =
        sqlx::query_scalar(MATCHES).bind(&groups).bind(&groups).bind(&agent).bind(&agent).bind(module);
    let mut ids: Vec<u32> = query.bind(MAX_MATCHES as u64 + 1).fetch_all(c).await?;
    ids.sort_unstable();
    Ok(match ids.len() {
        ..=MAX_MATCHES => Ok(ids.into_iter().map(ModuleId).collect()),
        _ => {
            Err(format!("a pattern matches more than {MAX_MATCHES} modules; narrow it, or split it by group"))
        }
    })
}

impl Store {
    /// Returns a number that changes whenever a definition is saved or deleted; 0 = there has never been one.
    #[boxed]
    pub async fn derived_revision(&self) -> Result<u64, StoreError> {
        read!(self, "reading the revision of derived modules", |c| {
            let revision: Option<u64> = sqlx::query_scalar(REVISION).fetch_optional(&mut *c).await?;
            Ok(revision.unwrap_or(0))
        })
    }

    /// Returns the definitions of all derived modules, their dependencies, and the groups.
    #[boxed]
    pub async fn derived_definitions(&self) -> Result<(Definitions, Graph, GroupTree), StoreError> {
        read!(self, "reading the definitions of derived modules", |c| {
            let definitions = definitions(c).await?;
            let modules = modules(c, definitions.keys().copied().collect()).await?;
            let snapshot = Snapshot { modules, groups: groups(c).await?, ..Snapshot::default() };
            let graph = graph(c, &definitions, &snapshot).await?;
            Ok((definitions, graph, snapshot.groups))
        })
    }

    /// Returns the enabled modules that a pattern selects, or the reason why there are too many.
    #[boxed]
    pub async fn derived_matches(
        &self,
        selector: &Selector,
    ) -> Result<Result<Vec<ModuleId>, String>, StoreError> {
        read!(self, "matching the pattern of a synthetic module", |c| Ok(matches(c, selector).await?))
    }

    /// Reads the current state of derived modules, of their inputs and of the `further` modules. What the active
    /// `downtimes` cover is excused.
    #[boxed]
    pub async fn derived_snapshot(
        &self,
        definitions: &Definitions,
        further: Vec<ModuleId>,
        downtimes: &[Downtime],
        now: i64,
    ) -> Result<Snapshot, StoreError> {
        read!(self, "reading the inputs of derived modules", |c| {
            let mut snapshot = snapshot(c, definitions, further, now).await?;
            Box::pin(super::excuses::add_downtimes(c, &mut snapshot, downtimes)).await?;
            Ok(snapshot)
        })
    }

    /// Reads a numeric module's samples for a prediction; `None` = some are in the history database, which is unreachable.
    #[boxed]
    pub async fn prediction_window(
        &self,
        id: ModuleId,
        range: (i64, i64),
    ) -> Result<Option<Window>, StoreError> {
        let module = Module { id, ..Module::with_defaults(AgentId(0), "", ModuleType::GENERIC_DATA) };
        let reader = self.sample_reader();
        // The value at the start of the range may have been stored up to a day earlier.
        let earlier = (range.0 - 2 * elpis_monitor::UNCHANGED_STORE_INTERVAL_S, range.0);
        let mut parts = vec![reader.newest_with_status(&module, range, MAX_SAMPLES).await?];
        if parts[0].rows.len() < MAX_SAMPLES as usize {
            parts.push(reader.newest_with_status(&module, earlier, 1).await?);
        }
        if parts.iter().any(|part| part.history_unavailable) {
            return Ok(None);
        }
        let number = |(at, value)| if let Value::Number(number) = value { Some((at, number)) } else { None };
        let mut samples =
            Vec::from_iter(parts.iter().flat_map(|part| &part.losses).map(|at| (*at, f64::NAN)));
        samples.extend(parts.into_iter().flat_map(|part| part.rows).rev().filter_map(number));
        // The sort is stable, so a sample ends a loss of the same second.
        samples.sort_by_key(|sample| sample.0);
        Ok(Some(Window { range, samples }))
    }
}
