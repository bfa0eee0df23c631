//! The state that self-monitoring stores besides the built-in agent's samples, and its queries about other
//! components.

use crate::admin::jobs::{LOAD_JOB_STATE, SAVE_JOB_STATE, SELF_MONITORING_JOB};
use crate::db::columns::{self, Reader, agent_columns, module_columns};
use crate::db::pool::{read, run};
use crate::db::scoped::{BindScope, in_scope};
use crate::db::statements::statements;
use crate::db::transaction::fenced;
use crate::{CommitError, ServerRow, Store, StoreError, Writer, boxed};
use elpis_monitor::self_monitoring::{AGENT_NAME, Definition, UNDELIVERED_MODULE};
use elpis_monitor::state::NotificationState;
use elpis_monitor::{Agent, Event, Module, ModuleType, Status};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;

/// Milliseconds after its due time or first attempt at which a notification becomes overdue.
const OVERDUE_MS: i64 = 120_000;
/// Milliseconds for which a failed notification is counted.
const FAILURE_WINDOW_MS: i64 = 24 * 3_600_000;

statements! {
    BUILT_IN_AGENT = concat!("SELECT ", agent_columns!(), " FROM tagent a WHERE a.name=?");
    NODE_MODULES = concat!("SELECT ", module_columns!(), " FROM tagent_module m WHERE m.id_agent=? AND m.delete_pending=0 \
        AND m.name LIKE 'Node %' AND m.name NOT LIKE '%: %'");
    UNDELIVERED_COUNTS = "SELECT a.id, a.name, IF(m.state IN ('failed', 'held'), m.state, 'overdue'), COUNT(*), MAX(m.id), \
        SUBSTRING_INDEX(MAX(m.result), '; output: ', 1) FROM tmessage m JOIN talert_actions a ON a.id=m.id_alert_action AND a.disabled=0 \
        WHERE m.kind<>'test' AND (m.state='held' OR (m.state='failed' AND m.due_ms>? AND NOT m.id_agent_module<=>?) \
        OR (m.state IN ('queued', 'claimed', 'handing') AND IF(m.tried_ms=0, m.due_ms, m.tried_ms)<?)) GROUP BY 1, 2, 3 ORDER BY 2";
    /// The open problems whose latest trigger failed on a channel, and how many of those failures are recent.
    UNREPORTED_COUNTS = "SELECT a.name, COUNT(*), COUNT(IF(m.due_ms>?, 1, NULL)), \
        SUBSTRING_INDEX(MAX(m.result), '; output: ', 1) FROM talert_template_modules w \
        STRAIGHT_JOIN tmessage m FORCE INDEX (once) ON m.id_agent_module=w.id_agent_module \
        AND m.id_alert_template=w.id_alert_template AND m.kind='fired' AND m.reference=w.begin AND m.state='failed' \
        STRAIGHT_JOIN talert_actions a ON a.id=m.id_alert_action AND a.disabled=0 \
        WHERE w.internal_counter>0 AND w.standby=0 AND w.disabled=0 AND NOT w.id_agent_module<=>? \
        AND (SELECT 1 FROM tmessage n FORCE INDEX (once) WHERE n.id_agent_module=m.id_agent_module \
        AND n.id_alert_template=m.id_alert_template AND n.id_alert_action=m.id_alert_action AND n.kind='fired' \
        AND n.reference=m.reference AND n.id>m.id AND (n.state IN ('sent', 'failed', 'held') OR n.tries>0 AND n.state='dropped') \
        LIMIT 1) IS NULL GROUP BY a.name";
    BUILT_IN_MODULE = "SELECT m.id_agent_module FROM tagent a STRAIGHT_JOIN tagent_module m ON m.id_agent=a.id_agent \
        WHERE a.name=? AND m.name=? AND m.delete_pending=0";
    /// `known_status` survives the timeout that follows an outage of self-monitoring.
    OPEN_PROBLEMS = "SELECT m.name, m.id_type_module, m.description, m.unit, s.known_status, s.data FROM tagent a \
        STRAIGHT_JOIN tagent_module m ON m.id_agent=a.id_agent STRAIGHT_JOIN tmodule_state s ON s.id_agent_module=m.id_agent_module \
        WHERE a.name=? AND m.delete_pending=0 AND m.disabled=0 AND s.known_status IN (1, 2, 3)";
    LATEST_SENT = "SELECT id_alert_action, MAX(id) FROM tmessage WHERE id>? AND state='sent' GROUP BY id_alert_action";
    /// Reads only the newest notifications, which bounds its cost after a storm.
    PARTLY_DELIVERING = "SELECT a.name FROM (SELECT id, id_alert_action, state, rest<>'' AS is_partial \
        FROM tmessage ORDER BY id DESC LIMIT 2000) m JOIN talert_actions a ON a.id=m.id_alert_action AND a.disabled=0 \
        WHERE m.state='sent' GROUP BY a.name HAVING MAX(m.id)=MAX(IF(m.is_partial, m.id, 0)) ORDER BY a.name";
}

/// Finds a module of any agent other than the built-in one. Used by the console.
pub(crate) const OTHER_MODULES: &str = concat!(
    "SELECT 1 FROM tagent a STRAIGHT_JOIN tagent_module m ON m.id_agent=a.id_agent \
    WHERE a.name<>? AND m.delete_pending=0 AND ",
    in_scope!("a.id_group"),
    " LIMIT 1"
);

/// The saved state of the self-monitoring job. Stored as JSON: fields may be added, but never changed. Times
/// are in Unix seconds.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SelfMonitoringState {
    /// When the job first ran in a cluster whose nodes all support it.
    pub started_at: i64,
    /// When a data server last committed a report of the built-in agent; 0 = never.
    pub stored_at: i64,
    /// When each current condition was first observed.
    pub timers: BTreeMap<String, i64>,
    /// The last error of each job that is failing.
    pub job_errors: BTreeMap<String, String>,
    /// The unplanned restarts of the last day, oldest first.
    pub restarts: Vec<PastFailure>,
    /// The database failovers of the last day, oldest first.
    pub database_failovers: Vec<PastFailure>,
}

/// A failure from which the cluster has recovered by itself.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PastFailure {
    /// Identifies the failure among those with the same description.
    pub id: i64,
    /// What has failed.
    pub description: String,
    /// When it was first observed, in Unix seconds.
    pub seen_at: i64,
    /// Whether maintenance or another problem accounts for it.
    pub is_explained: bool,
}

/// A module of the built-in agent that is not healthy.
#[derive(Clone, Debug, PartialEq)]
pub struct BuiltInProblem {
    /// The module, without its thresholds.
    pub definition: Definition,
    /// Its status.
    pub status: Status,
    /// Its last value, if it has one.
    pub value: Option<f64>,
}

impl SelfMonitoringState {
    /// Returns the seconds since the last proof that results are being stored. One from the future counts as that old.
    pub fn age_s(&self, now: i64) -> i64 {
        (now - if self.stored_at > 0 { self.stored_at } else { self.started_at }).abs()
    }
}

/// Notifications of one enabled channel that have not been delivered. Test notifications do not count.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UndeliveredCount {
    /// The name of the channel.
    pub channel: String,
    /// The number still queued two minutes after they were due.
    pub overdue: i64,
    /// The number that need an operator's review.
    pub needs_review: i64,
    /// The number that failed permanently: the triggers of open problems, and all others of the last day if the channel
    /// has delivered nothing since.
    pub failed: i64,
    /// Whether no channel at all has delivered anything since those failures.
    pub is_last_attempt: bool,
    /// The error of one of these notifications; empty if none was attempted.
    pub reason: String,
}

impl UndeliveredCount {
    /// Returns the total number of undelivered notifications.
    pub fn total(&self) -> i64 {
        self.overdue + self.needs_review + self.failed
    }
}

impl fmt::Display for UndeliveredCount {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let reason = if self.reason.is_empty() { "not attempted yet" } else { &self.reason };
        write!(f, "{} undelivered on channel {} ({reason})", self.total(), self.channel)
    }
}

impl Store {
    /// Returns the saved state of any job; empty if it has none.
    #[boxed]
    pub async fn job_state_text(&self, job: &str) -> Result<String, StoreError> {
        read!(self, "reading a job's saved state", |c| {
            Ok(sqlx::query_scalar::<_, String>(LOAD_JOB_STATE)
                .bind(job)
                .fetch_optional(&mut *c)
                .await?
                .unwrap_or_default())
        })
    }

    /// Returns the state of self-monitoring, or `None` if it has not started. A corrupt row is treated as
    /// missing, and the job replaces it.
    #[boxed]
    pub async fn self_monitoring(&self) -> Result<Option<SelfMonitoringState>, StoreError> {
        Ok(serde_json::from_str(&self.job_state_text(SELF_MONITORING_JOB).await?).ok())
    }

    /// Stores the job's state, an optional outage with its event, and the rows of `tserver` (unless `servers` is empty)
    /// in one transaction.
    #[boxed]
    pub async fn record_self_monitoring(
        &self,
        w: &Writer,
        state: &SelfMonitoringState,
        outage: Option<&(Range<i64>, Event)>,
        servers: &[ServerRow],
    ) -> Result<(), CommitError> {
        let invalid =
            |error: serde_json::Error| CommitError::NotCommitted(StoreError::invalid(error.to_string()));
        let state = serde_json::to_string(state).map_err(invalid)?;
        Ok(fenced!(self, w, "recording the cluster's health", |c| {
            if let Some((period, event)) = outage {
                crate::db::events::insert(c, std::slice::from_ref(event)).await?;
                crate::monitoring::availability::record_monitoring_outage(c, period).await?;
            }
            sqlx::query(SAVE_JOB_STATE).bind(SELF_MONITORING_JOB).bind(&state).execute(&mut *c).await?;
            if !servers.is_empty() {
                crate::admin::servers::replace(c, servers).await?;
            }
            Ok(())
        })?)
    }

    /// Returns the built-in agent with the modules that indicate whether each node is up, or `None` if the
    /// agent does not exist.
    #[boxed]
    pub async fn built_in_agent(&self) -> Result<Option<(Agent, Vec<Module>)>, StoreError> {
        read!(self, "reading the built-in agent", |c| {
            let Some(row) = sqlx::query(BUILT_IN_AGENT).bind(AGENT_NAME).fetch_optional(&mut *c).await?
            else {
                return Ok(None);
            };
            let (mut agent, _) = columns::agent(&mut Reader::new(&row))?;
            crate::db::tags::add_to_agents(c, vec![&mut agent]).await?;
            let rows = sqlx::query(NODE_MODULES).bind(agent.id.0).fetch_all(&mut *c).await?;
            let modules = rows.iter().map(|row| columns::module(&mut Reader::new(row)));
            let mut modules: Vec<_> = modules.collect::<Result<_, _>>()?;
            crate::db::encryption::modules::decrypt_modules(c, modules.iter_mut().collect()).await?;
            Ok(Some((agent, modules)))
        })
    }

    /// Returns the open problems of the built-in agent.
    #[boxed]
    pub async fn built_in_problems(&self) -> Result<Vec<BuiltInProblem>, StoreError> {
        let rows: Vec<(String, u16, String, String, u8, String)> =
            read!(self, "reading the cluster's problems", |c| {
                Ok(sqlx::query_as(OPEN_PROBLEMS).bind(AGENT_NAME).fetch_all(&mut *c).await?)
            })?;
        let problems = rows.into_iter().filter_map(|(name, module_type, description, unit, status, data)| {
            let (module_type, status) = (ModuleType::from_id(module_type)?, Status::from_number(status)?);
            let (warning, critical) = (String::new(), String::new());
            let definition = Definition { name, module_type, description, unit, warning, critical };
            Some(BuiltInProblem { definition, status, value: data.parse().ok() })
        });
        Ok(problems.collect())
    }

    /// Returns whether any agent other than the built-in one has a module.
    #[boxed]
    pub async fn monitors_anything(&self) -> Result<bool, StoreError> {
        read!(self, "checking for modules", |c| {
            Ok(sqlx::query(OTHER_MODULES)
                .bind(AGENT_NAME)
                .bind_scope(self.scope())
                .fetch_optional(&mut *c)
                .await?
                .is_some())
        })
    }

    /// Returns the names of the enabled channels whose last sent notification missed some of its recipients.
    #[boxed]
    pub async fn partly_delivering_channels(&self) -> Result<Vec<String>, StoreError> {
        read!(self, "reading the results of notifications", |c| {
            Ok(sqlx::query_scalar(PARTLY_DELIVERING).fetch_all(&mut *c).await?)
        })
    }

    /// Returns the channels that have undelivered notifications, sorted by name.
    #[boxed]
    pub async fn undelivered_counts(&self, now: i64) -> Result<Vec<UndeliveredCount>, StoreError> {
        let mut conn = self.acquire().await?;
        let now_ms = now.saturating_mul(1000);
        run!(conn, "counting undelivered notifications", |c| {
            // If the failures of its own notifications counted, this problem would prolong or renew itself.
            let query = sqlx::query_scalar(BUILT_IN_MODULE).bind(AGENT_NAME).bind(UNDELIVERED_MODULE);
            let own: Option<u32> = query.fetch_optional(&mut *c).await?;
            let query = sqlx::query_as(UNDELIVERED_COUNTS).bind(now_ms - FAILURE_WINDOW_MS).bind(own);
            let groups: Vec<UndeliveredRow> = query.bind(now_ms - OVERDUE_MS).fetch_all(&mut *c).await?;
            let query = sqlx::query_as(UNREPORTED_COUNTS).bind(now_ms - FAILURE_WINDOW_MS).bind(own);
            let unreported: Vec<UnreportedRow> = query.fetch_all(&mut *c).await?;
            let first_failure = groups.iter().filter(|group| group.2 == "failed").map(|group| group.4).min();
            let sent = match first_failure {
                Some(id) => sqlx::query_as(LATEST_SENT).bind(id).fetch_all(&mut *c).await?,
                None => Vec::new(),
            };
            Ok(count_by_channel(groups, unreported, &sent))
        })
    }
}

/// A query row: channel id, channel name, state, number of notifications, id of the latest one, and an error.
type UndeliveredRow = (u32, String, String, i64, u64, String);
/// A query row: channel name, number of open problems, number of those whose failure is recent, and an error.
type UnreportedRow = (String, i64, i64, String);

/// Combines the query rows into counts per channel. `sent` holds the id of each channel's latest delivered
/// notification.
fn count_by_channel(
    groups: Vec<UndeliveredRow>,
    unreported: Vec<UnreportedRow>,
    sent: &[(u32, u64)],
) -> Vec<UndeliveredCount> {
    let mut channels: BTreeMap<String, UndeliveredCount> = BTreeMap::new();
    for (id, channel, state, number, latest, reason) in groups {
        let mut later = sent.iter().filter(|(_, sent)| *sent > latest);
        let is_last_attempt = later.clone().next().is_none();
        let state = NotificationState::from_name(&state);
        if state == NotificationState::Failed && later.any(|(channel_id, _)| *channel_id == id) {
            continue;
        }
        let counts =
            channels.entry(channel.clone()).or_insert(UndeliveredCount { channel, ..Default::default() });
        match state {
            NotificationState::Failed => (counts.failed, counts.is_last_attempt) = (number, is_last_attempt),
            NotificationState::Held => counts.needs_review = number,
            _ => counts.overdue = number,
        }
        if counts.reason.is_empty() {
            counts.reason = reason;
        }
    }
    for (channel, open, recent, reason) in unreported {
        let counts =
            channels.entry(channel.clone()).or_insert(UndeliveredCount { channel, ..Default::default() });
        // The recent ones are counted already, unless the channel has worked since.
        counts.failed = counts.failed.max(recent) + open - recent;
        if counts.reason.is_empty() {
            counts.reason = reason;
        }
    }
    channels.into_values().collect()
}
