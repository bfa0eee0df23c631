//! The filters and row types of the read queries.

use super::*;
use crate::ServerKind;
use crate::monitoring::availability::hosts;
use elpis_monitor::check::plugin::conceal_arguments;
use elpis_monitor::host::HostState;
use sqlx::mysql::{MySqlConnection, MySqlRow};

/// An agent as displayed.
#[derive(Clone, Debug, PartialEq)]
pub struct AgentRow {
    /// The agent.
    pub agent: Agent,
    /// The name of the agent's group.
    pub group: String,
    /// The number of enabled modules in each status.
    pub counts: StatusCounts,
    /// The agent's roll-up status, in which a fired alert takes precedence.
    pub status: RollupStatus,
    /// The roll-up status, disregarding fired alerts.
    pub severity: RollupStatus,
    /// Whether the agent has sent a report.
    pub has_reported: bool,
    /// The host's state if it is down or unreachable, also during a downtime.
    pub outage: Option<HostState>,
}

impl AgentRow {
    /// Returns whether the agent has modules or an address, but no sign of software that sends reports.
    pub fn is_agentless(&self) -> bool {
        !self.has_reported
            && self.agent.agent_version.is_empty()
            && (self.counts.total() > 0 || !self.agent.address.is_empty())
    }
}

/// A filter for modules.
#[derive(Clone, Debug)]
pub struct ModuleFilter {
    /// Only modules of this agent.
    pub agent: Option<AgentId>,
    /// Only modules that this type of server runs.
    pub kind: Option<ServerKind>,
    /// The maximum number of modules.
    pub limit: u32,
    /// The number of modules to skip.
    pub offset: u32,
}

impl Default for ModuleFilter {
    fn default() -> ModuleFilter {
        ModuleFilter { agent: None, kind: None, limit: MAX_ROWS, offset: 0 }
    }
}

/// A filter for modules by name patterns. `*` matches any text, and an empty pattern matches everything.
#[derive(Clone, Debug, Default)]
pub struct ModulePattern {
    /// The pattern for the module's name.
    pub name: String,
    /// The pattern for the agent's name or alias.
    pub agent: String,
    /// Only modules that this type of server runs.
    pub kind: Option<ServerKind>,
}

/// A module as displayed.
#[derive(Clone, Debug, PartialEq)]
pub struct ModuleRow {
    /// The module's settings.
    pub module: Module,
    /// The state after the last sample.
    pub state: ModuleState,
    /// The name of the module's agent.
    pub agent: String,
    /// The alias of the module's agent.
    pub agent_alias: String,
    /// The group of the module's agent.
    pub group: GroupId,
    /// The module's interval in seconds, which may be its agent's.
    pub interval_s: u32,
    /// Whether the module's agent is disabled.
    pub is_agent_disabled: bool,
    /// The node whose server last ran the module; empty = none yet.
    pub running_by: String,
    /// Whether the module has a fired alert that is unacknowledged.
    pub fired: bool,
}

/// A group as displayed.
#[derive(Clone, Debug, PartialEq)]
pub struct GroupRow {
    /// The group's id.
    pub id: GroupId,
    /// The group's name.
    pub name: String,
    /// The number of enabled agents in the group and its subgroups.
    pub agents: u32,
    /// The number of modules in each status, without those of subgroups.
    pub counts: StatusCounts,
    /// The worst severity of these agents, which is critical if a host is down. A fired alert is shown only if they
    /// would otherwise look healthy.
    pub status: RollupStatus,
}

/// A summary of all agents, modules and groups.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Overview {
    /// The number of agents in each roll-up status.
    pub agents: BTreeMap<RollupStatus, u32>,
    /// The number of modules in each status.
    pub modules: StatusCounts,
    /// The groups that have agents, most severe status first.
    pub groups: Vec<GroupRow>,
}

fn counts(r: &mut Reader<'_>, agent: AgentId, fired: &FiredCounts) -> Result<StatusCounts, sqlx::Error> {
    let mut next = || r.take::<i64>();
    Ok(StatusCounts {
        normal: next()?,
        critical: next()?,
        warning: next()?,
        unknown: next()?,
        not_init: next()?,
        fired: fired.get(&agent).copied().unwrap_or(0),
    })
}

/// Returns an agent's roll-up status with a grace period. After a takeover, modules get one extra interval to
/// report, and so does their agent.
fn rollup_with_grace(counts: &StatusCounts, agent: &Agent, synchronous: bool, now: i64) -> RollupStatus {
    let grace_s = if counts.unknown > 0 { 0 } else { i64::from(agent.interval_s) };
    RollupStatus::for_agent(counts, agent, synchronous, now - grace_s)
}

/// Returns an agent's roll-up status, disregarding fired alerts.
pub(crate) fn severity(counts: &StatusCounts, agent: &Agent, synchronous: bool, now: i64) -> RollupStatus {
    rollup_with_grace(&StatusCounts { fired: 0, ..*counts }, agent, synchronous, now)
}

/// For each agent, the number of modules with fired, unacknowledged alerts.
pub(crate) type FiredCounts = HashMap<AgentId, i64>;

pub(crate) fn by_agent(fired: Vec<(u32, i64)>) -> FiredCounts {
    fired.into_iter().map(|(agent, modules)| (AgentId(agent), modules)).collect()
}

/// Reads the fired alert counts of all agents in a scope.
pub(crate) async fn fired(c: &mut MySqlConnection, scope: &Scope) -> Result<FiredCounts, sqlx::Error> {
    Ok(by_agent(sqlx::query_as(FIRED_AGENTS).bind_scope(scope).fetch_all(c).await?))
}

/// Converts query rows to agents and adds their fired alert counts.
pub(crate) async fn agents(
    c: &mut MySqlConnection,
    rows: &[MySqlRow],
    now: i64,
) -> Result<Vec<AgentRow>, StoreError> {
    let ids: Vec<u32> = rows.iter().map(|row| Reader::new(row).take()).collect::<Result<_, _>>()?;
    let ids = serde_json::Value::from(ids).to_string();
    let fired = by_agent(sqlx::query_as(FIRED_BY_AGENT_IDS).bind(ids).fetch_all(&mut *c).await?);
    let mut agents: Vec<AgentRow> =
        rows.iter().map(|row| agent(row, now, &fired)).collect::<Result<_, _>>()?;
    crate::db::tags::add_to_agents(c, agents.iter_mut().map(|row| &mut row.agent).collect()).await?;
    let outages =
        Box::pin(hosts::outages(c, agents.iter().map(|row| (row.agent.id, row.counts)).collect())).await?;
    agents.iter_mut().for_each(|row| row.outage = outages.get(&row.agent.id).copied());
    Ok(agents)
}

pub(crate) fn agent(row: &MySqlRow, now: i64, fired: &FiredCounts) -> Result<AgentRow, StoreError> {
    let mut r = Reader::new(row);
    let (agent, _) = columns::agent(&mut r)?;
    let group = r.take()?;
    let counts = counts(&mut r, agent.id, fired)?;
    let synchronous: bool = r.take::<i64>()? != 0;
    let status = rollup_with_grace(&counts, &agent, synchronous, now);
    let severity = severity(&counts, &agent, synchronous, now);
    Ok(AgentRow { agent, group, counts, status, severity, has_reported: r.take::<i64>()? != 0, outage: None })
}

/// Converts query rows to modules.
pub(crate) async fn parse_modules(
    c: &mut MySqlConnection,
    rows: &[MySqlRow],
) -> Result<Vec<ModuleRow>, StoreError> {
    let mut rows: Vec<ModuleRow> = rows.iter().map(module).collect::<Result<_, _>>()?;
    let modules = rows.iter_mut().map(|row| &mut row.module).collect();
    crate::db::encryption::modules::decrypt_modules(c, modules).await?;
    Ok(rows)
}

pub(crate) fn module(row: &MySqlRow) -> Result<ModuleRow, StoreError> {
    let mut r = Reader::new(row);
    let module = columns::module(&mut r)?;
    let last_times = (r.take::<Option<i64>>()?.unwrap_or(0), r.take::<Option<i64>>()?.unwrap_or(0));
    let stored = r.take::<Option<Vec<u8>>>()?.and_then(|entry| crate::db::states::stored(&entry));
    let (running_by, agent, agent_alias) = (r.take()?, r.take()?, r.take()?);
    let group = GroupId(r.take()?);
    let interval_s =
        elpis_monitor::effective_interval(&Agent { interval_s: r.take()?, ..Agent::default() }, &module);
    let is_agent_disabled = r.flag()?;
    let state = columns::state(&mut r, &module, last_times, stored)?;
    Ok(ModuleRow {
        module,
        state,
        agent,
        agent_alias,
        group,
        interval_s,
        is_agent_disabled,
        running_by,
        fired: false,
    })
}

/// Converts query rows to modules and marks those with fired alerts. Plugins' arguments are concealed outside `editable`.
pub(crate) async fn modules(
    c: &mut MySqlConnection,
    rows: &[MySqlRow],
    editable: &Scope,
) -> Result<Vec<ModuleRow>, StoreError> {
    let mut rows = parse_modules(c, rows).await?;
    let read_only = rows.iter_mut().filter(|row| !editable.contains(row.group.0));
    read_only.filter_map(|row| row.module.check.as_mut()).for_each(conceal_arguments);
    let ids: Vec<u32> = rows.iter().map(|row| row.module.id.0).collect();
    let ids = serde_json::Value::from(ids).to_string();
    let fired: Vec<u32> = sqlx::query_scalar(FIRED_MODULES).bind(ids).fetch_all(&mut *c).await?;
    let fired: HashSet<u32> = fired.into_iter().collect();
    rows.iter_mut().for_each(|row| row.fired = fired.contains(&row.module.id.0));
    Ok(rows)
}
