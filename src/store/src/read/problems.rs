//! The current problems, one for each cause: who has acknowledged them, who was notified, and what suppresses them.
//!
//! All problems are read with few columns, so that the counts are exact. Only those of one page are read in full.

use super::*;
use crate::agent_info::is_schema_outdated;
use crate::{NotificationFilter, NotificationRow};
use elpis_monitor::alert::{
    AlertingConfig, CascadeNode, Condition, Downtime, PRIORITIES, Rule, find_suppressing_ancestor,
};
use elpis_monitor::safe_mode;
use sqlx::mysql::MySqlRow;
use std::cmp::Reverse;

/// Maximum number of notifications read for one page.
const MAX_NOTIFICATIONS: u32 = 5_000;

macro_rules! problem_columns {
    () => {
        "m.id_agent_module, m.name, CAST(COALESCE(s.status, 4) AS SIGNED), COALESCE(s.last_status_change, 0), LEFT(COALESCE(s.last_error, ''), 30), \
         a.id_agent, a.name, a.alias, a.id_group, a.`interval`, a.last_contact"
    };
}

statements! {
    NOT_NORMAL = concat!("SELECT ", problem_columns!(), " FROM tmodule_state s JOIN tagent a ON a.id_agent=s.id_agent AND a.disabled=0 \
        JOIN tagent_module m ON m.id_agent_module=s.id_agent_module AND m.disabled=0 AND m.delete_pending=0 WHERE s.status IN (1, 2, 3)");
    /// Alerts that have fired, or that will fire when their downtime ends.
    FIRED_ALERTS = concat!("SELECT ", problem_columns!(), ", t.name, t.priority, t.type, w.begin, w.standby \
        FROM talert_template_modules w JOIN talert_templates t ON t.id=w.id_alert_template AND t.disabled=0 \
        JOIN tagent_module m ON m.id_agent_module=w.id_agent_module AND m.disabled=0 AND m.quiet=0 AND m.delete_pending=0 \
        JOIN tagent a ON a.id_agent=w.id_agent AND a.disabled=0 AND a.quiet=0 \
        LEFT JOIN tmodule_state s ON s.id_agent_module=w.id_agent_module \
        WHERE w.internal_counter>0 AND (w.firings>0 OR w.internal_counter>t.min_alerts) AND w.disabled=0");
    ACKNOWLEDGEMENTS = "SELECT id_agent_module, id_user, note, utimestamp, until FROM tproblem WHERE until=0 OR until>?";
    MODULES_BY_ID = concat!(module_select!(), "JOIN JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$')) j \
        ON j.id=m.id_agent_module");
    /// For each given module that is unknown because its agent stopped reporting, selects all unknown modules
    /// of that agent.
    NO_DATA_MODULES = "SELECT DISTINCT o.id_agent_module FROM JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$')) v \
        STRAIGHT_JOIN tmodule_state s ON s.id_agent_module=v.id AND s.status=3 \
        JOIN tagent a ON a.id_agent=s.id_agent AND a.last_contact>0 AND a.last_contact+2*a.`interval`<? \
        JOIN tmodule_state o ON o.id_agent=a.id_agent AND o.status=3 \
        JOIN tagent_module m ON m.id_agent_module=o.id_agent_module AND m.disabled=0 AND m.delete_pending=0";
}

/// The acknowledgement of a problem.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Acknowledgement {
    /// The user's name.
    pub user: String,
    /// The user's note.
    pub note: String,
    /// When the problem was acknowledged, in Unix seconds.
    pub since: i64,
    /// When the snooze expires; 0 = never.
    pub until: i64,
}

/// A rule that has fired for a problem.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FiredAlert {
    /// The rule's name.
    pub rule: String,
    /// The name of the rule's priority.
    pub priority: &'static str,
    /// The rule's condition.
    pub condition: String,
    /// Since when the condition has been met, in Unix seconds.
    pub since: i64,
    /// Whether the rule is on standby for the module.
    pub standby: bool,
}

/// One cause: a module that is not normal or has a fired alert, or an agent that sends no data.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Problem {
    /// The affected modules. The id of the first one identifies the problem.
    pub modules: Vec<ModuleId>,
    /// The agent.
    pub agent: AgentId,
    /// The agent's name.
    pub agent_name: String,
    /// The agent's alias.
    pub agent_alias: String,
    /// The name of the agent's group.
    pub group: String,
    /// The module's name; empty = the whole agent.
    pub module: String,
    /// The module's status.
    pub status: Status,
    /// When the problem began, in Unix seconds.
    pub since: i64,
    /// The last value as it was reported, and as it is displayed.
    pub value: (String, String),
    /// The threshold or the rule's condition that is met; may be empty.
    pub threshold: String,
    /// The reason why the last check or sample failed.
    pub remark: String,
    /// The rules that have fired, highest priority first.
    pub alerts: Vec<FiredAlert>,
    /// The acknowledgement, if any.
    pub acknowledgement: Option<Acknowledgement>,
    /// The notifications since the problem began, newest first.
    pub notifications: Vec<NotificationRow>,
    /// The reason why notifications are suppressed; empty = they are not.
    pub suppressed_by: String,
}

/// Whether a problem needs attention.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Attention {
    /// The problem has not been acknowledged.
    Unacknowledged,
    /// A user has acknowledged the problem.
    Acknowledged,
    /// No notifications are sent for the problem.
    Suppressed,
}

impl Problem {
    /// Returns whether the problem needs attention.
    pub fn attention(&self) -> Attention {
        match &self.acknowledgement {
            _ if !self.suppressed_by.is_empty() => Attention::Suppressed,
            Some(_) => Attention::Acknowledged,
            None => Attention::Unacknowledged,
        }
    }

    /// Returns `critical`, `warning` or `unknown`, or `alert_fired` if only a rule on the module's value
    /// makes this a problem.
    pub fn status_name(&self) -> &'static str {
        if self.is_alert_only() { RollupStatus::AlertFired.as_str() } else { self.status.as_str() }
    }

    fn is_alert_only(&self) -> bool {
        matches!(self.status, Status::Normal | Status::NotInit)
    }

    fn id(&self) -> ModuleId {
        self.modules.first().copied().unwrap_or_default()
    }

    fn rank(&self) -> u8 {
        match self.status {
            Status::Critical => 0,
            Status::Normal | Status::NotInit => 1,
            Status::Warning => 2,
            Status::Unknown => 3,
        }
    }
}

/// The page of problems to read in full.
#[derive(Clone, Copy, Debug, Default)]
pub struct ProblemQuery {
    /// The number of problems to skip.
    pub offset: u32,
    /// The maximum number of problems to return.
    pub limit: u32,
    /// Whether to sort by [`Attention`] first. The remaining order is most severe first, then newest first.
    pub by_attention: bool,
}

/// One page of problems, with counts over all problems.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ProblemPage {
    /// The problems on this page.
    pub problems: Vec<Problem>,
    /// The number of all problems, by whether they need attention.
    pub counts: BTreeMap<Attention, usize>,
    /// Enabled rules that never fire because their stored condition cannot be parsed: name and reason.
    pub invalid_rules: Vec<(String, String)>,
}

impl ProblemPage {
    /// Returns the total number of problems.
    pub fn total(&self) -> usize {
        self.counts.values().sum()
    }

    /// Returns the total number of problems with this attention state.
    pub fn count(&self, attention: Attention) -> usize {
        self.counts.get(&attention).copied().unwrap_or(0)
    }
}

/// Collects modules into problems.
struct Collector {
    now: i64,
    /// The problems by agent and module. The problem of an agent that stopped reporting has module 0.
    problems: BTreeMap<(AgentId, ModuleId), Problem>,
    agents: HashMap<AgentId, Agent>,
}

impl Collector {
    /// Reads `problem_columns!`, and returns the problem that the module belongs to.
    fn problem(&mut self, r: &mut Reader<'_>) -> Result<&mut Problem, sqlx::Error> {
        let (id, name): (ModuleId, String) = (ModuleId(r.take()?), r.take()?);
        let status = u8::try_from(r.take::<i64>()?).ok().and_then(Status::from_number).unwrap_or_default();
        let (since, remark): (i64, String) = (r.take()?, r.take()?);
        let agent = Agent {
            id: AgentId(r.take()?),
            name: r.take()?,
            alias: r.take()?,
            group: GroupId(r.take()?),
            interval_s: r.take()?,
            last_contact: r.take()?,
            ..Agent::default()
        };
        let agent = self.agents.entry(agent.id).or_insert(agent);
        let is_paused = safe_mode::is_paused(status, &remark);
        let is_late =
            agent.last_contact > 0 && agent.last_contact + 2 * i64::from(agent.interval_s) < self.now;
        let has_no_data = is_late && status == Status::Unknown && !is_paused;
        let key = (agent.id, if has_no_data { ModuleId(0) } else { id });
        let problem = self.problems.entry(key).or_insert_with(|| Problem {
            agent: agent.id,
            module: if has_no_data { String::new() } else { name },
            status,
            since: if has_no_data { agent.last_contact } else { since },
            suppressed_by: if is_paused { "safe mode".to_owned() } else { String::new() },
            ..Problem::default()
        });
        if let Err(index) = problem.modules.binary_search(&id) {
            problem.modules.insert(index, id);
        }
        Ok(problem)
    }

    fn add_alert(&mut self, row: &MySqlRow) -> Result<(), sqlx::Error> {
        let mut r = Reader::new(row);
        let problem = self.problem(&mut r)?;
        let (rule, priority): (String, u8) = (r.take()?, r.take()?);
        let priority =
            PRIORITIES.iter().find(|(_, one)| *one as u8 == priority).map_or("critical", |(name, _)| name);
        let alert = FiredAlert { rule, priority, condition: r.take()?, since: r.take()?, standby: r.flag()? };
        if problem.is_alert_only() {
            problem.since =
                if problem.alerts.is_empty() { alert.since } else { problem.since.min(alert.since) };
        }
        match problem.alerts.iter_mut().find(|one| one.rule == alert.rule) {
            Some(same) => same.standby &= alert.standby,
            None => problem.alerts.push(alert),
        }
        problem.alerts.sort_by_key(|one| PRIORITIES.iter().position(|(name, _)| *name == one.priority));
        Ok(())
    }
}

/// Returns the reason why a problem's notifications are suppressed, if they are.
fn suppression(
    problem: &Problem,
    agent: &Agent,
    downtimes: &[&Downtime],
    cascade: &HashMap<AgentId, CascadeNode>,
) -> Option<String> {
    if let Some(downtime) = downtimes.iter().find(|one| one.scope.covers(agent, &problem.module)) {
        return Some(if downtime.name.is_empty() { "downtime" } else { &downtime.name }.to_owned());
    }
    if let Some(parent) = find_suppressing_ancestor(agent.id, cascade).and_then(|parent| cascade.get(&parent))
    {
        return Some(format!("the parent agent {} is down", parent.name));
    }
    (!problem.alerts.is_empty() && problem.alerts.iter().all(|one| one.standby)).then(|| "standby".to_owned())
}

fn json_ids(ids: impl Iterator<Item = ModuleId>) -> String {
    serde_json::Value::from_iter(ids.map(|id| id.0)).to_string()
}

/// Reads all problems with their acknowledgements and agents.
async fn collect(c: &mut MySqlConnection, now: i64) -> Result<Collector, StoreError> {
    let mut collector = Collector { now, problems: BTreeMap::new(), agents: HashMap::new() };
    for row in sqlx::query(NOT_NORMAL).fetch_all(&mut *c).await? {
        collector.problem(&mut Reader::new(&row))?;
    }
    let fired = match sqlx::query(FIRED_ALERTS).fetch_all(&mut *c).await {
        Err(error) if is_schema_outdated(&error) => return Ok(collector),
        rows => rows?,
    };
    fired.iter().try_for_each(|row| collector.add_alert(row))?;
    let acks: Vec<(u32, String, String, i64, i64)> =
        sqlx::query_as(ACKNOWLEDGEMENTS).bind(now).fetch_all(&mut *c).await?;
    let to_ack =
        |(module, user, note, since, until)| (ModuleId(module), Acknowledgement { user, note, since, until });
    let mut acks: HashMap<ModuleId, Acknowledgement> = acks.into_iter().map(to_ack).collect();
    collector.problems.values_mut().for_each(|problem| problem.acknowledgement = acks.remove(&problem.id()));
    Ok(collector)
}

impl Store {
    /// Returns one page of the current problems. `now` is cluster time.
    pub async fn problems(&self, now: i64, query: ProblemQuery) -> Result<ProblemPage, StoreError> {
        let (alerting, cascade) = (self.alerting(None).await?, self.cascade().await?);
        let (groups, zone) = (self.groups().await?, self.time_zone().await?);
        let AlertingConfig { rules, downtimes, .. } = alerting.unwrap_or_default();
        let invalid = |rule: Rule| match rule.template.condition {
            Condition::Invalid { reason, .. } if !rule.disabled => Some((rule.template.name, reason)),
            _ => None,
        };
        let invalid_rules = rules.into_iter().filter_map(invalid).collect();
        let downtimes: Vec<&Downtime> =
            downtimes.iter().filter(|one| one.active_until(now, &zone).is_some()).collect();
        let Collector { problems, agents, .. } = read!(self, "reading problems", |c| collect(c, now).await)?;

        let mut problems: Vec<Problem> = problems.into_values().collect();
        let mut counts = BTreeMap::new();
        for problem in &mut problems {
            let found = agents
                .get(&problem.agent)
                .and_then(|agent| suppression(problem, agent, &downtimes, &cascade));
            problem.suppressed_by = found.unwrap_or(std::mem::take(&mut problem.suppressed_by));
            *counts.entry(problem.attention()).or_default() += 1;
        }
        problems.sort_by_key(|one| {
            (query.by_attention.then(|| one.attention()), one.rank(), Reverse(one.since), one.id())
        });
        let mut problems: Vec<Problem> =
            problems.into_iter().skip(query.offset as usize).take(query.limit as usize).collect();
        for problem in &mut problems {
            let Some(agent) = agents.get(&problem.agent) else { continue };
            (problem.agent_name, problem.agent_alias) = (agent.name.clone(), agent.alias.clone());
            problem.group = groups
                .iter()
                .find(|one| one.id == agent.group)
                .map_or_else(String::new, |one| one.name.clone());
        }
        if !problems.is_empty() {
            self.add_values(&mut problems).await?;
            self.add_notifications(&mut problems).await?;
        }
        Ok(ProblemPage { problems, counts, invalid_rules })
    }

    async fn add_values(&self, problems: &mut [Problem]) -> Result<(), StoreError> {
        let (no_data, single): (Vec<&mut Problem>, Vec<&mut Problem>) =
            problems.iter_mut().partition(|one| one.module.is_empty());
        let ids = json_ids(single.iter().map(|one| one.id()));
        let agents = serde_json::Value::from_iter(no_data.iter().map(|one| one.agent.0)).to_string();
        let (rows, earlier) = read!(self, "reading the values of problems", |c| {
            let rows = sqlx::query(MODULES_BY_ID).bind(ids).fetch_all(&mut *c).await?;
            let earlier: Vec<(u32, String, u8)> =
                sqlx::query_as(FAILING_BEFORE_UNKNOWN).bind(agents).fetch_all(&mut *c).await?;
            Ok((rows.iter().map(rows::module).collect::<Result<Vec<_>, _>>()?, earlier))
        })?;
        let rows: HashMap<ModuleId, ModuleRow> = rows.into_iter().map(|row| (row.module.id, row)).collect();
        for problem in single {
            let Some(ModuleRow { module, state, .. }) = rows.get(&problem.id()) else { continue };
            problem.value = (state.data.clone(), module.format_value(&state.data));
            problem.threshold = match problem.alerts.first().filter(|_| problem.is_alert_only()) {
                Some(alert) => alert.condition.clone(),
                None => module.describe_threshold(state.status),
            };
            problem.remark.clone_from(&state.last_error);
        }
        for problem in no_data {
            let describe = |(_, name, status): &(u32, String, u8)| {
                Some(format!("{name} was {}", Status::from_number(*status)?.as_str()))
            };
            let earlier = earlier.iter().filter(|(agent, ..)| *agent == problem.agent.0).filter_map(describe);
            problem.value = (String::new(), "no data".to_owned());
            problem.remark = earlier.take(5).collect::<Vec<_>>().join(", ");
        }
        Ok(())
    }

    async fn add_notifications(&self, problems: &mut [Problem]) -> Result<(), StoreError> {
        let modules = problems.iter().flat_map(|one| &one.modules).copied().collect();
        let filter =
            NotificationFilter { modules, limit: MAX_NOTIFICATIONS, ..NotificationFilter::default() };
        let by_module = problems
            .iter()
            .enumerate()
            .flat_map(|(index, one)| one.modules.iter().map(move |id| (*id, index)));
        let by_module: HashMap<ModuleId, usize> = by_module.collect();
        for notification in self.notifications(&filter).await? {
            let Some(problem) =
                by_module.get(&notification.module).and_then(|index| problems.get_mut(*index))
            else {
                continue;
            };
            let began =
                problem.alerts.iter().map(|one| one.since).fold(problem.since.saturating_sub(60), i64::min);
            if notification.queued_ms.div_euclid(1000) >= began && problem.notifications.len() < 10 {
                problem.notifications.push(notification);
            }
        }
        Ok(())
    }

    /// Returns the modules of the problems with these ids. An agent that stopped reporting is one problem
    /// that covers all its unknown modules.
    pub async fn modules_of_problems(&self, ids: &[ModuleId], now: i64) -> Result<Vec<ModuleId>, StoreError> {
        let list = json_ids(ids.iter().copied());
        let agent_modules: Vec<u32> = read!(self, "reading the modules of problems", |c| {
            Ok(sqlx::query_scalar(NO_DATA_MODULES).bind(list).bind(now).fetch_all(&mut *c).await?)
        })?;
        let mut modules: Vec<ModuleId> =
            agent_modules.into_iter().map(ModuleId).chain(ids.iter().copied()).collect();
        modules.sort_unstable();
        modules.dedup();
        Ok(modules)
    }
}
