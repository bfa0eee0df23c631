//! Reads all current problems with as few columns and joins as possible.

use super::*;
use crate::db::schema_state::or_default_before_migration;
use elpis_monitor::alert::PRIORITIES;
use elpis_monitor::check::device_outage::{MAX_RECOVERY_S, Relation, Sibling, is_effect};
use elpis_monitor::check::http::outage::{find_outage, is_availability, is_dependent};
use elpis_monitor::{ModuleType, safe_mode};
use sqlx::mysql::MySqlRow;

macro_rules! problem_columns {
    () => {
        "m.id_agent_module, m.name, m.quiet, CAST(COALESCE(s.status, 4) AS SIGNED), COALESCE(s.last_status_change, 0), \
         COALESCE(s.last_error, ''), a.id_agent, a.name, a.alias, a.id_group, a.`interval`, a.last_contact, a.quiet, \
         CAST(m.id_type_module AS SIGNED)"
    };
}

statements! {
    NOT_NORMAL = concat!("SELECT ", problem_columns!(), " FROM tmodule_state s STRAIGHT_JOIN tagent a ON a.id_agent=s.id_agent AND a.disabled=0 \
        STRAIGHT_JOIN tagent_module m ON m.id_agent_module=s.id_agent_module AND m.disabled=0 AND m.delete_pending=0 WHERE s.status IN (1, 2, 3) \
        AND ", in_scope!("a.id_group"));
    /// Alerts that have fired, or that will fire when their downtime ends.
    FIRED_ALERTS = concat!("SELECT w.id_agent_module, t.name, t.priority, t.type, w.begin, w.standby, w.firings>0 \
        FROM talert_template_modules w JOIN talert_templates t ON t.id=w.id_alert_template AND t.disabled=0 \
        WHERE w.internal_counter>0 AND (w.firings>0 OR w.internal_counter>t.min_alerts) AND w.disabled=0 AND ",
        agent_in_scope!("w.id_agent"));
    /// Modules that are a problem only because of an alert.
    UNMUTED_MODULES = concat!("SELECT ", problem_columns!(), " FROM JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$')) v \
        STRAIGHT_JOIN tagent_module m ON m.id_agent_module=v.id AND m.disabled=0 AND m.quiet=0 AND m.delete_pending=0 \
        JOIN tagent a ON a.id_agent=m.id_agent AND a.disabled=0 AND a.quiet=0 \
        LEFT JOIN tmodule_state s ON s.id_agent_module=m.id_agent_module WHERE ", in_scope!("a.id_group"));
    /// The availability checks of agents, and their response-time and certificate checks that are critical or unknown.
    URL_CHECKS = concat!(module_select!(), "JOIN JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$')) j ON j.id=m.id_agent \
        WHERE m.delete_pending=0 AND (m.id_type_module=31 OR (m.id_type_module IN (30, 60) AND s.status IN (1, 3)))");
    /// The ICMP and SNMP checks of agents that are critical or unknown, or whose status has changed after a time.
    DEVICE_CHECKS = concat!(module_select!(), "JOIN JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$')) j ON j.id=m.id_agent \
        WHERE m.delete_pending=0 AND m.id_type_module IN (6, 7, 15, 16, 17, 18) AND (s.status IN (1, 3) OR s.last_status_change>?)");
    ACKNOWLEDGEMENTS = "SELECT id_agent_module, id_user, note, utimestamp, until FROM tproblem WHERE until=0 OR until>?";
}

/// The columns of `FIRED_ALERTS`.
type AlertRow = (u32, String, u8, String, i64, u8, bool);

/// Collects modules into problems.
#[derive(Default)]
pub(super) struct Collector {
    now: i64,
    pub(super) problems: Vec<Problem>,
    pub(super) agents: HashMap<AgentId, Agent>,
    /// The index of each module's problem; `None` if the module is muted, so that its alerts do not count.
    by_module: HashMap<ModuleId, Option<usize>>,
    /// The index of the problem of each agent that stopped reporting.
    by_agent: HashMap<AgentId, usize>,
    /// The agents with a problem that may be caused by the outage of a URL.
    with_url_problems: BTreeSet<u32>,
    /// The agents with a problem that may be caused by the outage of a device.
    with_device_problems: BTreeSet<u32>,
    /// The modules with an alert that has fired, and is not merely due.
    fired: HashSet<ModuleId>,
}

impl Collector {
    /// Adds a row of `problem_columns!` to the problem that its module belongs to.
    fn add_module(&mut self, row: &MySqlRow) -> Result<(), sqlx::Error> {
        let mut r = Reader::new(row);
        let (id, name, is_muted): (ModuleId, String, bool) = (ModuleId(r.take()?), r.take()?, r.flag()?);
        let status = u8::try_from(r.take::<i64>()?).ok().and_then(Status::from_number).unwrap_or_default();
        let (since, remark): (i64, String) = (r.take()?, r.take()?);
        let agent = Agent {
            id: AgentId(r.take()?),
            name: r.take()?,
            alias: r.take()?,
            group: GroupId(r.take()?),
            interval_s: r.take()?,
            last_contact: r.take()?,
            quiet: r.flag()?,
            ..Agent::default()
        };
        let module_type = u16::try_from(r.take::<i64>()?).ok().and_then(ModuleType::from_id);
        if module_type.is_some_and(|module_type| is_effect(module_type, status, &remark)) {
            self.with_device_problems.insert(agent.id.0);
        }
        if module_type.is_some_and(is_dependent) {
            self.with_url_problems.insert(agent.id.0);
        }
        let agent = self.agents.entry(agent.id).or_insert(agent);
        let is_paused = safe_mode::is_paused(status, &remark);
        let is_late =
            agent.last_contact > 0 && agent.last_contact + 2 * i64::from(agent.interval_s) < self.now;
        let has_no_data = is_late && status == Status::Unknown && !is_paused;
        let next = self.problems.len();
        let index = if has_no_data { *self.by_agent.entry(agent.id).or_insert(next) } else { next };
        self.by_module.insert(id, (!is_muted && !agent.quiet).then_some(index));
        match self.problems.get_mut(index) {
            Some(problem) => {
                problem.modules.insert(problem.modules.partition_point(|other| *other < id), id);
                problem.changed_at = problem.changed_at.max(since);
            }
            None => self.problems.push(Problem {
                modules: vec![id],
                agent: agent.id,
                group_id: agent.group,
                module: if has_no_data { String::new() } else { name },
                status,
                since: if has_no_data { agent.last_contact } else { since },
                changed_at: since,
                suppressed_by: if is_paused { "safe mode".to_owned() } else { String::new() },
                ..Problem::default()
            }),
        }
        Ok(())
    }

    /// Removes the problems of single modules that another problem explains.
    fn remove(&mut self, is_explained: impl Fn(&Problem) -> bool) {
        self.problems.retain(|one| one.module.is_empty() || !is_explained(one));
        let remaining: HashSet<AgentId> = self.problems.iter().map(|one| one.agent).collect();
        self.agents.retain(|id, _| remaining.contains(id));
    }

    fn add_alert(&mut self, (module, rule, priority, condition, since, standby, has_fired): AlertRow) {
        self.fired.extend(has_fired.then_some(ModuleId(module)));
        let index = self.by_module.get(&ModuleId(module)).copied().flatten();
        let Some(problem) = index.and_then(|index| self.problems.get_mut(index)) else { return };
        let priority =
            PRIORITIES.iter().find(|(_, one)| *one as u8 == priority).map_or("critical", |(name, _)| name);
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

/// Reads all problems in a scope with their alerts, acknowledgements and agents.
pub(super) async fn collect(
    c: &mut MySqlConnection,
    scope: &Scope,
    now: i64,
) -> Result<Collector, StoreError> {
    let mut collector = Collector { now, ..Collector::default() };
    for row in sqlx::query(NOT_NORMAL).bind_scope(scope).fetch_all(&mut *c).await? {
        collector.add_module(&row)?;
    }
    let fired: Vec<AlertRow> =
        or_default_before_migration(sqlx::query_as(FIRED_ALERTS).bind_scope(scope).fetch_all(&mut *c).await)?;
    let modules = fired.iter().map(|alert| ModuleId(alert.0));
    let alert_only: BTreeSet<ModuleId> = modules.filter(|id| !collector.by_module.contains_key(id)).collect();
    if !alert_only.is_empty() {
        let ids = json_ids(alert_only.into_iter());
        for row in sqlx::query(UNMUTED_MODULES).bind(ids).bind_scope(scope).fetch_all(&mut *c).await? {
            collector.add_module(&row)?;
        }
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
    let acks: Vec<(u32, String, String, i64, i64)> =
        or_default_before_migration(sqlx::query_as(ACKNOWLEDGEMENTS).bind(now).fetch_all(&mut *c).await)?;
    let to_ack =
        |(module, user, note, since, until)| (ModuleId(module), Acknowledgement { user, note, since, until });
    let mut acks: HashMap<ModuleId, Acknowledgement> = acks.into_iter().map(to_ack).collect();
    for problem in &mut collector.problems {
        problem.acknowledgement = acks.remove(&problem.id());
    }
    Ok(collector)
}
