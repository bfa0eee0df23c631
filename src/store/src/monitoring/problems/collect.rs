//! Reads all current problems with as few columns and joins as possible.

use super::modules::ModuleOutline;
use super::*;
use crate::db::packed::{Packed, index_scan, packed, unpack};
use elpis_monitor::alert::{Condition, PRIORITIES, is_maintenance_remark};
use elpis_monitor::check::device_outage::{MAX_RECOVERY_S, Relation, Sibling, is_effect};
use elpis_monitor::check::http::outage::{find_outage, is_availability, is_dependent};
use elpis_monitor::self_monitoring::{is_built_in, site_module};
use elpis_monitor::{ValueKind, safe_mode, site};

statements! {
    /// Reads only the index `problems`.
    NOT_NORMAL = concat!("SELECT ", packed!("id_agent_module, id_agent, status, last_status_change"),
        " FROM tmodule_state WHERE status IN (1, 2, 3) GROUP BY status");
    /// Alerts that have fired, or that will fire when their downtime ends.
    FIRED_ALERTS = concat!("SELECT w.id_agent_module, t.name, t.priority, t.type, w.begin, CAST(w.standby+t.disabled AS UNSIGNED), w.firings>0 \
        FROM talert_template_modules w JOIN talert_templates t ON t.id=w.id_alert_template AND t.disabled IN (0, 2) \
        WHERE w.internal_counter>0 AND (w.firings>0 OR w.internal_counter>t.min_alerts) AND w.disabled=0 AND ",
        agent_in_scope!("w.id_agent"));
    /// Modules that are a problem only because of an alert.
    STATES_BY_ID = concat!("SELECT ",
        packed!("m.id_agent_module, m.id_agent, COALESCE(s.status, 4), COALESCE(s.last_status_change, 0)"),
        " FROM JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$')) v STRAIGHT_JOIN tagent_module m ON m.id_agent_module=v.id \
        LEFT JOIN tmodule_state s ON s.id_agent_module=m.id_agent_module");
    REMARKS = "SELECT s.id_agent_module, s.last_error FROM JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$')) v \
        STRAIGHT_JOIN tmodule_state s ON s.id_agent_module=v.id WHERE s.last_error<>''";
    /// The availability checks of agents, and their response-time and certificate checks that are critical or unknown.
    URL_CHECKS = concat!(module_select!(listed!("tagent_module m ON m.id_agent")),
        "WHERE m.delete_pending=0 AND (m.id_type_module=31 OR (m.id_type_module IN (30, 60) AND s.status IN (1, 3)))");
    /// The ICMP and SNMP checks of agents that are critical or unknown, or whose status has changed after a time.
    DEVICE_CHECKS = concat!(module_select!(listed!("tagent_module m ON m.id_agent")),
        "WHERE m.delete_pending=0 AND m.id_type_module IN (6, 7, 15, 16, 17, 18) AND (s.status IN (1, 3) OR s.last_status_change>?)");
    ACKNOWLEDGEMENTS = "SELECT id_agent_module, id_user, note, utimestamp, until FROM tproblem WHERE until=0 OR until>?";
}

/// The columns of `FIRED_ALERTS`.
type AlertRow = (u32, String, u8, String, i64, u8, bool);

/// A module that is not normal or has a fired alert. It may be disabled.
struct Candidate {
    id: ModuleId,
    agent: AgentState,
    status: Status,
    since: i64,
}

impl Candidate {
    /// Returns whether the module's last error can make it paused, in maintenance, or the effect of an outage.
    fn needs_remark(&self, module: &ModuleOutline) -> bool {
        self.status == Status::Unknown
            || module.is_service
            || module.module_type.is_some_and(|module_type| is_effect(module_type, self.status, ""))
    }
}

/// Collects modules into problems.
#[derive(Default)]
pub(super) struct Collector {
    now: i64,
    pub(super) problems: Vec<Problem>,
    pub(super) agents: HashMap<AgentId, Agent>,
    /// The index of each module's problem; `None` if the module is muted, so that its alerts do not count.
    by_module: foldhash::HashMap<ModuleId, Option<usize>>,
    /// The index of the problem of each agent that stopped reporting, or whose site is lost if the flag is set.
    by_agent: foldhash::HashMap<(AgentId, bool), usize>,
    /// The agents with a problem that may be caused by the outage of a URL.
    with_url_problems: BTreeSet<u32>,
    /// The agents with a problem that may be caused by the outage of a device.
    with_device_problems: BTreeSet<u32>,
    /// The checks that got no response from their device.
    effects: HashSet<ModuleId>,
    /// The agents with a problem that may mean that they are down.
    suspects: BTreeSet<AgentId>,
    /// The modules with an alert that has fired, and is not merely due.
    fired: HashSet<ModuleId>,
}

impl Collector {
    /// Adds a module to the problem that it belongs to.
    fn add_module(&mut self, candidate: &Candidate, module: &ModuleOutline, remark: &str) {
        let Candidate { id, agent, status, since } = *candidate;
        let (module_type, is_muted) = (module.module_type, module.is_muted || agent.is_muted);
        if is_muted && matches!(status, Status::Normal | Status::NotInit) {
            return;
        }
        let is_cut_off = site::is_unreachable(status, remark);
        if !is_cut_off && module_type.is_some_and(|module_type| is_effect(module_type, status, remark)) {
            self.with_device_problems.insert(agent.id.0);
            self.effects.insert(id);
        }
        let is_failed_test =
            status == Status::Critical && module_type.is_some_and(|one| one.kind() == ValueKind::Boolean);
        if (status == Status::Unknown && !is_cut_off) || is_failed_test {
            self.suspects.insert(agent.id);
        }
        if !is_cut_off && module_type.is_some_and(is_dependent) {
            self.with_url_problems.insert(agent.id.0);
        }
        let agent = self.agents.entry(agent.id).or_insert_with(|| Agent {
            name: module.agent_name.clone(),
            alias: module.agent_alias.clone(),
            ..agent.to_agent()
        });
        let is_paused = safe_mode::is_paused(status, remark);
        let is_late =
            agent.last_contact > 0 && agent.last_contact + 2 * i64::from(agent.interval_s) < self.now;
        let is_awaited = agent.last_contact == 0 && remark == elpis_monitor::ModuleState::IMPORTED;
        let has_own_reason =
            MissingData::from_remark(remark).is_some_and(|one| one.problem_status().is_some());
        let has_no_data = is_cut_off
            || ((is_late || is_awaited) && status == Status::Unknown && !is_paused && !has_own_reason);
        let next = self.problems.len();
        let index =
            if has_no_data { *self.by_agent.entry((agent.id, is_cut_off)).or_insert(next) } else { next };
        self.by_module.insert(id, (!is_muted).then_some(index));
        match self.problems.get_mut(index) {
            Some(problem) => {
                problem.modules.insert(problem.modules.partition_point(|other| *other < id), id);
                problem.changed_at = problem.changed_at.max(since);
            }
            None => self.problems.push(Problem {
                modules: vec![id],
                agent: agent.id,
                group_id: agent.group,
                module: if has_no_data { String::new() } else { module.name.clone() },
                status,
                since: if has_no_data && is_late { agent.last_contact } else { since },
                changed_at: since,
                is_service: module.is_service,
                is_cut_off,
                outage: is_cut_off.then_some(HostState::Unreachable),
                remark: if has_own_reason { remark.to_owned() } else { String::new() },
                suppressed_by: match () {
                    () if is_paused => "safe mode".to_owned(),
                    () if is_cut_off => "its site is unreachable".to_owned(),
                    () if module.is_service && is_maintenance_remark(remark) => {
                        "its failing members are in a downtime".to_owned()
                    }
                    () => String::new(),
                },
                ..Problem::default()
            }),
        }
    }

    /// Removes the problems of single modules that another problem explains.
    fn remove(&mut self, is_explained: impl Fn(&Problem) -> bool) {
        self.retain(|one| one.module.is_empty() || !is_explained(one));
    }

    fn retain(&mut self, is_kept: impl Fn(&Problem) -> bool) {
        self.problems.retain(is_kept);
        let remaining: HashSet<AgentId> = self.problems.iter().map(|one| one.agent).collect();
        self.agents.retain(|id, _| remaining.contains(id));
    }

    fn add_alert(&mut self, (module, rule, priority, condition, since, standby, has_fired): AlertRow) {
        self.fired.extend(has_fired.then_some(ModuleId(module)));
        let index = self.by_module.get(&ModuleId(module)).copied().flatten();
        let Some(problem) = index.and_then(|index| self.problems.get_mut(index)) else { return };
        let priority =
            PRIORITIES.iter().find(|(_, one)| *one as u8 == priority).map_or("critical", |(name, _)| name);
        let condition = Condition::from_stored(&condition).format();
        let alert = FiredAlert { rule, priority, condition, since, standby: standby != 0 };
        if problem.is_alert_only() {
            problem.since = if problem.alerts.is_empty() { since } else { problem.since.min(since) };
        }
        match problem.alerts.iter_mut().find(|one| one.rule == alert.rule) {
            Some(same) => same.standby &= alert.standby,
            None => problem.alerts.push(alert),
        }
        problem.alerts.sort_by_key(|one| PRIORITIES.iter().position(|(name, _)| *name == one.priority));
    }
}

/// Removes the problems that the outage of a URL explains. One whose alert fired earlier remains, so that it can be
/// acknowledged.
async fn remove_url_dependents(c: &mut MySqlConnection, collector: &mut Collector) -> Result<(), StoreError> {
    let ids = serde_json::json!(collector.with_url_problems).to_string();
    let found = sqlx::query(URL_CHECKS).bind(ids).fetch_all(&mut *c).await?;
    let checks = rows::parse_modules(c, &found).await?;
    let mut availability: HashMap<AgentId, Vec<&ModuleRow>> = HashMap::new();
    for row in checks.iter().filter(|row| is_availability(row.module.module_type)) {
        availability.entry(row.module.agent).or_default().push(row);
    }
    let mut explained = HashSet::new();
    for row in &checks {
        let Some(agent) = collector.agents.get(&row.module.agent) else { continue };
        let siblings = availability.get(&agent.id).into_iter().flatten().map(|one| (&one.module, &one.state));
        if find_outage(agent, (&row.module, &row.state), siblings, collector.now).is_some() {
            explained.insert(row.module.id);
        }
    }
    collector.remove(|one| one.alerts.is_empty() && explained.contains(&one.id()));
    Ok(())
}

/// Removes the problems that the outage of a device explains, except those whose alert has fired.
async fn remove_device_dependents(
    c: &mut MySqlConnection,
    collector: &mut Collector,
) -> Result<(), StoreError> {
    let (ids, now) = (serde_json::json!(collector.with_device_problems).to_string(), collector.now);
    let found = sqlx::query(DEVICE_CHECKS).bind(ids).bind(now - MAX_RECOVERY_S).fetch_all(c).await?;
    let checks: Vec<ModuleRow> = found.iter().map(rows::module).collect::<Result<_, _>>()?;
    let mut by_agent: HashMap<AgentId, Vec<Sibling<'_>>> = HashMap::new();
    for ModuleRow { module, state, .. } in &checks {
        by_agent.entry(module.agent).or_default().push(Sibling { id: module.id, module, state });
    }
    let has_fired = |id: ModuleId| collector.fired.contains(&id);
    let mut explained = HashSet::new();
    for (agent, siblings) in &by_agent {
        let Some(agent) = collector.agents.get(agent) else { continue };
        for own in siblings.iter().filter(|one| one.is_affected() && !has_fired(one.id)) {
            let mut relations =
                siblings.iter().filter_map(|other| own.relation(agent, other, has_fired, now));
            if relations.any(|relation| !matches!(relation, Relation::Awaited(_))) {
                explained.insert(own.id);
            }
        }
    }
    collector.remove(|one| explained.contains(&one.id()));
    Ok(())
}

/// Reads the candidates among the modules of `agents`, and the fired alerts in a scope.
async fn read_candidates(
    c: &mut MySqlConnection,
    scope: &Scope,
    agents: &[AgentState],
) -> Result<(Vec<Candidate>, Vec<AlertRow>), StoreError> {
    let agents: foldhash::HashMap<u32, &AgentState> = agents.iter().map(|one| (one.id.0, one)).collect();
    let not_normal: Vec<Packed> = index_scan(NOT_NORMAL).fetch_all(&mut *c).await?;
    let fired: Vec<AlertRow> = sqlx::query_as(FIRED_ALERTS).bind_scope(scope).fetch_all(&mut *c).await?;
    let add = |rows: &Packed, candidates: &mut Vec<Candidate>| {
        unpack(rows, |row| {
            let (id, agent) = (ModuleId(row.number()?), row.number::<u32>()?);
            let (status, since) = (Status::from_number(row.number()?).unwrap_or_default(), row.signed()?);
            candidates.extend(agents.get(&agent).map(|agent| Candidate {
                id,
                agent: **agent,
                status,
                since,
            }));
            Some(())
        })
    };
    let mut candidates = Vec::new();
    for rows in &not_normal {
        add(rows, &mut candidates)?;
    }
    let mut alert_only: BTreeSet<ModuleId> = fired.iter().map(|alert| ModuleId(alert.0)).collect();
    for candidate in &candidates {
        alert_only.remove(&candidate.id);
    }
    if !alert_only.is_empty() {
        let ids = json_ids(alert_only.into_iter());
        let rows: Packed = sqlx::query_as(STATES_BY_ID).bind(ids).fetch_one(c).await?;
        add(&rows, &mut candidates)?;
    }
    Ok((candidates, fired))
}

/// Reads all problems of `agents` with their alerts and acknowledgements.
pub(super) async fn collect(store: &Store, agents: &[AgentState], now: i64) -> Result<Collector, StoreError> {
    let (candidates, fired) =
        read!(store, "reading problems", |c| read_candidates(c, store.scope(), agents).await)?;
    let ids: Vec<ModuleId> = candidates.iter().map(|one| one.id).collect();
    let modules = store.module_outlines(&ids).await?;
    let enabled: Vec<_> = candidates.iter().filter_map(|one| Some((one, modules.get(&one.id)?))).collect();
    let mut collector: Collector =
        read!(store, "reading problems", |c| assemble(c, &enabled, fired, now).await)?;
    // A lost site is one problem, of the built-in agent. Its effects are listed only while that is not.
    let prefix = site_module("");
    let is_lost_site = |one: &Problem| {
        one.status == Status::Critical
            && one.module.starts_with(&prefix)
            && collector.agents.get(&one.agent).is_some_and(|agent| is_built_in(&agent.name))
    };
    if collector.problems.iter().any(is_lost_site) {
        collector.retain(|one| !one.is_cut_off || !one.alerts.is_empty());
    }
    Ok(collector)
}

/// Combines modules and alerts into problems.
async fn assemble(
    c: &mut MySqlConnection,
    modules: &[(&Candidate, &ModuleOutline)],
    fired: Vec<AlertRow>,
    now: i64,
) -> Result<Collector, StoreError> {
    let ids =
        json_ids(modules.iter().filter(|(one, module)| one.needs_remark(module)).map(|(one, _)| one.id));
    let remarks: Vec<(u32, String)> = sqlx::query_as(REMARKS).bind(ids).fetch_all(&mut *c).await?;
    let remarks: foldhash::HashMap<u32, String> = remarks.into_iter().collect();
    let mut collector = Collector { now, ..Collector::default() };
    collector.by_module.reserve(modules.len());
    for (candidate, module) in modules {
        collector.add_module(candidate, module, remarks.get(&candidate.id.0).map_or("", String::as_str));
    }
    for alert in fired {
        collector.add_alert(alert);
    }
    if !collector.with_url_problems.is_empty() {
        Box::pin(remove_url_dependents(c, &mut collector)).await?;
    }
    if !collector.with_device_problems.is_empty() {
        Box::pin(remove_device_dependents(c, &mut collector)).await?;
    }
    let outages = hosts::read(c, &collector.suspects).await?;
    hosts::merge(&mut collector.problems, &outages, &collector.effects);
    let acks: Vec<(u32, String, String, i64, i64)> =
        sqlx::query_as(ACKNOWLEDGEMENTS).bind(now).fetch_all(&mut *c).await?;
    let to_ack =
        |(module, user, note, since, until)| (ModuleId(module), Acknowledgement { user, note, since, until });
    let mut acks: HashMap<ModuleId, Acknowledgement> = acks.into_iter().map(to_ack).collect();
    for problem in &mut collector.problems {
        problem.acknowledgement = acks.remove(&problem.id());
    }
    Ok(collector)
}
