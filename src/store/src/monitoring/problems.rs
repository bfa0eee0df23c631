//! The current problems, one for each cause: who has acknowledged them, who was notified, and what suppresses them.
//!
//! All problems are read with few columns, so that the counts are exact. Only those of one page are read in full.

pub(crate) mod ack_link;
pub(crate) mod collect;
pub(crate) mod commands;
pub(crate) mod deliveries;
pub(crate) mod filter;
mod hosts;
mod inherited;
pub(crate) mod modules;

pub use deliveries::{Coverage, DeliveryStatus, ProblemDelivery};
pub use filter::{PROBLEM_SEVERITIES, ProblemFilter};

use crate::admin::groups::Group;
use crate::db::pool::read;
use crate::db::scoped::{BindScope, agent_in_scope, in_scope, scoped_reads};
use crate::db::statements::statements;
use crate::db::tags::{self, TaggedModules};
use crate::monitoring::agents::states::AgentState;
use crate::monitoring::alerts::channel_access::limiting_group;
use crate::monitoring::problem_records::RecordKey;
use crate::monitoring::queries::rows::{self, FiredCounts, ModuleRow, Overview};
use crate::monitoring::queries::{FAILING_BEFORE_UNKNOWN, listed, module_select};
use crate::{NotificationFilter, NotificationRow, Scope, ScopedStore, Store, StoreError, boxed};
use collect::{Collector, collect};
use elpis_i18n::tr;
use elpis_monitor::alert::{AlertingConfig, CascadeNode, Downtime, find_suppressing_ancestor};
use elpis_monitor::host::HostState;
use elpis_monitor::missing_data::dismissal::is_dismissible;
use elpis_monitor::tags::ModuleRef;
use elpis_monitor::{Agent, AgentId, GroupId, MissingData, ModuleId, RollupStatus, Status};
use filter::Matcher;
use sqlx::mysql::MySqlConnection;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

/// Maximum number of notifications read for one page.
const MAX_NOTIFICATIONS: u32 = 5_000;

statements! {
    MODULES_BY_ID = module_select!(listed!("tagent_module m ON m.id_agent_module"));
    /// For each given module that is unknown because its agent stopped reporting, selects all unknown modules
    /// of that agent.
    NO_DATA_MODULES = concat!("SELECT DISTINCT o.id_agent_module FROM JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$')) v \
        STRAIGHT_JOIN tmodule_state s ON s.id_agent_module=v.id AND s.status=3 \
        JOIN tagent a ON a.id_agent=s.id_agent AND a.last_contact>0 AND a.last_contact+2*a.`interval`<? \
        JOIN tmodule_state o ON o.id_agent=a.id_agent AND o.status=3 \
        JOIN tagent_module m ON m.id_agent_module=o.id_agent_module AND m.disabled=0 AND m.delete_pending=0 WHERE ",
        in_scope!("a.id_group"));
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
    /// The agent's group.
    pub group_id: GroupId,
    /// The name of the agent's group.
    pub group: String,
    /// The module's name; empty = the whole agent.
    pub module: String,
    /// The module's status.
    pub status: Status,
    /// When the problem got its current status, in Unix seconds. See also [`Problem::began`].
    pub since: i64,
    /// When the status of one of its modules last changed, in Unix seconds.
    pub changed_at: i64,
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
    /// The end of the downtime that suppresses the problem, in Unix seconds.
    pub downtime_end: Option<i64>,
    /// Each channel's latest notification, failures first, followed by the scheduled ones in the order they are due.
    pub deliveries: Vec<ProblemDelivery>,
    /// Whether the alert rules notify anyone of the problem.
    pub coverage: Coverage,
    /// The problem's record, unless a data server of an earlier version has noticed it.
    pub record: Option<RecordKey>,
    /// The latest note.
    pub note: String,
    /// Whether the module is calculated from others.
    pub is_derived: bool,
    /// Whether the module is a service.
    pub is_service: bool,
    /// Whether a plugin has written the remark.
    pub is_plugin: bool,
    /// Whether the modules are unknown because their site is lost.
    pub is_cut_off: bool,
    /// The host's state, if this problem is that it is down or unreachable.
    pub outage: Option<HostState>,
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

impl Attention {
    /// All states.
    pub const ALL: [Attention; 3] =
        [Attention::Unacknowledged, Attention::Acknowledged, Attention::Suppressed];

    /// Returns the state's name.
    pub fn as_str(self) -> &'static str {
        match self {
            Attention::Unacknowledged => "unacknowledged",
            Attention::Acknowledged => "acknowledged",
            Attention::Suppressed => "suppressed",
        }
    }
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

    /// Returns the time of the first failing sample, in Unix seconds.
    pub fn began(&self) -> i64 {
        self.record.map_or(self.since, |key| key.began)
    }

    /// Returns why the module lacks data, if that is known.
    pub fn missing_data(&self) -> Option<MissingData> {
        MissingData::from_remark(&self.remark).filter(|_| !self.module.is_empty())
    }

    /// Returns whether the problem can be dismissed.
    pub fn is_dismissible(&self) -> bool {
        !self.module.is_empty() && is_dismissible(self.status, &self.remark, !self.alerts.is_empty())
    }

    fn is_alert_only(&self) -> bool {
        matches!(self.status, Status::Normal | Status::NotInit)
    }

    /// Returns the module's name, or `no data` if the whole agent stopped reporting.
    pub fn subject(&self) -> &str {
        if self.module.is_empty() { "no data" } else { &self.module }
    }

    /// Returns the earliest time at which a notification of this problem can have been queued, in Unix seconds.
    fn notified_since(&self) -> i64 {
        self.alerts.iter().map(|one| one.since).fold(self.since.saturating_sub(60), i64::min)
    }

    /// Returns the problem's ID, which is that of its first module.
    pub fn id(&self) -> ModuleId {
        self.modules.first().copied().unwrap_or_default()
    }

    /// Returns the module for a selector. A problem of a whole agent has none.
    fn module_ref<'a>(&'a self, tagged: &'a TaggedModules) -> ModuleRef<'a> {
        if self.module.is_empty() { ModuleRef::default() } else { tagged.get(self.id(), &self.module) }
    }

    /// Returns the name of the status whose colour and shape the problem has. An outage is critical.
    pub fn severity(&self) -> &'static str {
        if self.outage.is_some() { Status::Critical.as_str() } else { self.status_name() }
    }

    /// Returns a number that is lower for a more urgent problem. Unreachable hosts may be many, and are no cause.
    pub fn rank(&self) -> u8 {
        match self.status {
            _ if self.outage == Some(HostState::Down) => 0,
            _ if self.outage.is_some() => 2,
            Status::Critical => 1,
            Status::Normal | Status::NotInit => 3,
            // It may have been critical when it vanished.
            Status::Unknown if self.missing_data() == Some(MissingData::NoLongerReported) => 3,
            Status::Warning => 4,
            Status::Unknown => 5,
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
    /// Whether to leave [`Problem::notifications`] empty, which is faster.
    pub skip_log: bool,
}

/// One page of problems, with counts over all problems.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ProblemPage {
    /// The problems on this page.
    pub problems: Vec<Problem>,
    /// The number of problems that match the filter, by whether they need attention.
    pub counts: BTreeMap<Attention, usize>,
    /// The counts regardless of the filter.
    pub unfiltered: ProblemTotals,
}

/// Counts over all current problems.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ProblemTotals {
    /// The number of problems.
    pub problems: usize,
    /// The number of problems that are neither acknowledged nor suppressed.
    pub unacknowledged: usize,
    /// The number of agents that have a problem.
    pub agents: usize,
}

impl ProblemPage {
    /// Returns the number of problems that match the filter.
    pub fn total(&self) -> usize {
        self.counts.values().sum()
    }

    /// Returns the number of matching problems with this attention state.
    pub fn count(&self, attention: Attention) -> usize {
        self.counts.get(&attention).copied().unwrap_or(0)
    }
}

/// Records why a problem's notifications are suppressed, if they are. `downtimes` are the active ones with their ends,
/// latest end first. Only causes in `scope` are named; `agents` are those in it that have a problem.
fn set_suppression(
    problem: &mut Problem,
    (agent, tagged): (&Agent, &TaggedModules),
    downtimes: &[(&Downtime, i64)],
    cascade: &HashMap<AgentId, CascadeNode>,
    (scope, agents): (&Scope, &HashMap<AgentId, Agent>),
) {
    if let Some((downtime, end)) =
        downtimes.iter().find(|(one, _)| one.covers(agent, problem.module_ref(tagged)))
    {
        let is_named = !downtime.name.is_empty() && scope.contains(limiting_group(&downtime.scope));
        problem.suppressed_by = if is_named { &downtime.name } else { "downtime" }.to_owned();
        problem.downtime_end = Some(*end);
    } else if let Some(remote) = cascade.get(&agent.id).and_then(|node| node.failing_remote.as_ref())
        // A problem that began after the last report, such as that of a keep-alive module, is caused by the silence too.
        && (problem.status == Status::Unknown || problem.since > agent.last_contact + 1)
    {
        problem.suppressed_by = match scope {
            Scope::All => format!("the sync remote {remote} is failing"),
            Scope::Groups(_) => "its sync remote is failing".to_owned(),
        };
    } else if let Some(parent) = find_suppressing_ancestor(agent.id, cascade) {
        // A parent that is down has a problem itself.
        let is_visible = scope.is_all() || agents.contains_key(&parent);
        problem.suppressed_by = match cascade.get(&parent).filter(|_| is_visible) {
            Some(parent) => format!("the parent agent {} is down", parent.name),
            None => "a parent agent is down".to_owned(),
        };
    } else if !problem.alerts.is_empty() && problem.alerts.iter().all(|one| one.standby) {
        problem.suppressed_by = "standby".to_owned();
    }
}

fn json_ids(ids: impl Iterator<Item = ModuleId>) -> String {
    serde_json::Value::from_iter(ids.map(|id| id.0)).to_string()
}

/// The problems that match a filter, without details, and the data needed to add them.
struct Selection {
    problems: Vec<Problem>,
    unfiltered: ProblemTotals,
    agents: HashMap<AgentId, Agent>,
    groups: Vec<Group>,
    alerting: AlertingConfig,
}

impl Store {
    /// Returns the rules and downtimes of all groups, because any of them may apply to an agent in the scope.
    pub(crate) async fn complete_alerting(&self) -> Result<AlertingConfig, StoreError> {
        Ok(self.with_scope(Scope::All).alerting(None).await?.unwrap_or_default())
    }

    async fn select_problems(
        &self,
        states: &[AgentState],
        now: i64,
        filter: &ProblemFilter,
    ) -> Result<Selection, StoreError> {
        let settings = async {
            let cascade = self.cascade().await?;
            let alerting = self.complete_alerting().await?;
            Ok::<_, StoreError>((alerting, cascade, self.groups().await?, self.time_zone().await?))
        };
        let ((alerting, cascade, groups, zone), Collector { mut problems, mut agents, .. }) =
            tokio::try_join!(Box::pin(settings), Box::pin(collect(self, states, now)))?;
        let matcher = Matcher::new(filter, &groups)?;
        let mut downtimes: Vec<(&Downtime, i64)> =
            alerting.downtimes.iter().filter_map(|one| Some((one, one.active_until(now, &zone)?))).collect();
        downtimes.sort_by_key(|(_, end)| Reverse(*end));
        let tagged = read!(self, "reading the tags of problems", |c| {
            tags::add_to_agents(c, agents.values_mut().collect()).await?;
            if filter.tag.is_empty() && !downtimes.iter().any(|(one, _)| one.scope.needs_module_tags()) {
                return Ok(TaggedModules::default());
            }
            let ids = json_ids(problems.iter().flat_map(|one| &one.modules).copied());
            Ok(TaggedModules::read_by_ids(c, &ids).await?)
        })?;
        self.suppress_inherited_gaps(&mut problems, &agents, alerting.inherited_gaps).await?;
        let mut unfiltered =
            ProblemTotals { problems: problems.len(), unacknowledged: 0, agents: agents.len() };
        problems.retain_mut(|problem| {
            let Some(agent) = agents.get(&problem.agent) else { return false };
            set_suppression(problem, (agent, &tagged), &downtimes, &cascade, (self.scope(), &agents));
            unfiltered.unacknowledged += usize::from(problem.attention() == Attention::Unacknowledged);
            matcher.matches(problem, agent, &tagged)
        });
        Ok(Selection { problems, unfiltered, agents, groups, alerting })
    }

    /// Returns all problems that match the filter, in no particular order and without their names, values and
    /// notifications. `now` is cluster time.
    #[boxed]
    pub async fn problem_outlines(
        &self,
        now: i64,
        filter: &ProblemFilter,
    ) -> Result<Vec<Problem>, StoreError> {
        let states = self.enabled_agent_states(now).await?;
        let mut problems = self.select_problems(&states, now, filter).await?.problems;
        if !problems.is_empty() {
            self.add_records(&mut problems).await?;
        }
        Ok(problems)
    }

    /// Returns one page of the current problems. `now` is cluster time.
    #[boxed]
    pub async fn problems(&self, now: i64, query: ProblemQuery) -> Result<ProblemPage, StoreError> {
        self.matching_problems(now, &ProblemFilter::default(), query).await
    }

    /// Returns one page of the problems that match the filter. `now` is cluster time.
    #[boxed]
    pub async fn matching_problems(
        &self,
        now: i64,
        filter: &ProblemFilter,
        query: ProblemQuery,
    ) -> Result<ProblemPage, StoreError> {
        let states = self.enabled_agent_states(now).await?;
        self.problem_page(&states, now, filter, query).await
    }

    /// Returns the first `limit` problems of one agent. `now` is cluster time.
    #[boxed]
    pub async fn agent_problems(
        &self,
        agent: AgentId,
        now: i64,
        limit: u32,
    ) -> Result<ProblemPage, StoreError> {
        let states = self.enabled_agent_states(now).await?;
        let states: Vec<AgentState> = states.iter().filter(|one| one.id == agent).copied().collect();
        let query = ProblemQuery { offset: 0, limit, by_attention: true, skip_log: true };
        self.problem_page(&states, now, &ProblemFilter::default(), query).await
    }

    /// Like [`Store::matching_problems`], but also returns an [overview](Store::overview) that ignores fired alerts.
    #[boxed]
    pub async fn problems_with_overview(
        &self,
        now: i64,
        filter: &ProblemFilter,
        query: ProblemQuery,
    ) -> Result<(ProblemPage, Overview), StoreError> {
        let (states, fired) = (self.enabled_agent_states(now).await?, FiredCounts::new());
        tokio::try_join!(
            self.problem_page(&states, now, filter, query),
            self.overview_of(&states, &fired, now)
        )
    }

    #[boxed]
    async fn problem_page(
        &self,
        states: &[AgentState],
        now: i64,
        filter: &ProblemFilter,
        query: ProblemQuery,
    ) -> Result<ProblemPage, StoreError> {
        let Selection { mut problems, unfiltered, agents, groups, alerting } =
            self.select_problems(states, now, filter).await?;
        let mut counts = BTreeMap::new();
        for problem in &problems {
            *counts.entry(problem.attention()).or_default() += 1;
        }
        problems.sort_by_cached_key(|one| {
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
            self.add_records(&mut problems).await?;
            self.add_deliveries(&mut problems, &agents, &alerting).await?;
            if !query.skip_log {
                self.add_notifications(&mut problems).await?;
            }
        }
        Ok(ProblemPage { problems, counts, unfiltered })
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
            Ok((rows::parse_modules(c, &rows).await?, earlier))
        })?;
        let rows: HashMap<ModuleId, ModuleRow> = rows.into_iter().map(|row| (row.module.id, row)).collect();
        for problem in single {
            let Some(ModuleRow { module, state, .. }) = rows.get(&problem.id()) else { continue };
            problem.value = (state.data.clone(), module.format_value(&state.data));
            problem.threshold = match problem.alerts.first().filter(|_| problem.is_alert_only()) {
                Some(alert) => alert.condition.clone(),
                None => module.describe_threshold(state.status),
            };
            problem.is_derived = module.is_derived;
            problem.is_plugin = module.module_type.runs_plugin();
            problem.remark.clone_from(&state.last_error);
        }
        for problem in no_data {
            let describe = |(_, name, status): &(u32, String, u8)| {
                Some(tr!("{name} was {status}", status = tr(Status::from_number(*status)?.as_str())))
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
            if notification.queued_ms.div_euclid(1000) >= problem.notified_since()
                && problem.notifications.len() < 10
            {
                problem.notifications.push(notification);
            }
        }
        Ok(())
    }

    /// Returns the modules of the problems with these ids. An agent that stopped reporting is one problem
    /// that covers all its unknown modules, and so is a host that is down.
    #[boxed]
    pub async fn modules_of_problems(&self, ids: &[ModuleId], now: i64) -> Result<Vec<ModuleId>, StoreError> {
        let list = json_ids(ids.iter().copied());
        let agent_modules: Vec<u32> = read!(self, "reading the modules of problems", |c| {
            Ok(sqlx::query_scalar(NO_DATA_MODULES)
                .bind(list)
                .bind(now)
                .bind_scope(self.scope())
                .fetch_all(&mut *c)
                .await?)
        })?;
        let mut modules: Vec<ModuleId> =
            agent_modules.into_iter().map(ModuleId).chain(ids.iter().copied()).collect();
        let agents = self.modules_by_id(ids).await?.iter().map(|row| row.module.agent).collect();
        let outages = read!(self, "reading the states of hosts", |c| Ok(hosts::read(c, &agents).await?))?;
        let asked: HashSet<&ModuleId> = ids.iter().collect();
        let covered = outages.into_values().map(|(_, modules)| modules);
        modules.extend(covered.filter(|all| all.iter().any(|id| asked.contains(id))).flatten());
        modules.sort_unstable();
        modules.dedup();
        Ok(modules)
    }
}

impl ScopedStore {
    scoped_reads! {
        Store, |store| store;
        agent_problems(agent: AgentId, now: i64, limit: u32) -> Result<ProblemPage, StoreError>;
    }
}
