//! Manual purges: an operator deletes old samples and events of selected modules before their retention ends.
//! The request is stored in `tconfig` until the `purge` job has executed it, in small idempotent deletes.

use super::{DAY, Purged};
use crate::agent_info::is_older;
use crate::batch::{Stop, fenced};
use crate::command::{ASK_JOB, Act, Applied, Command, Touched};
use crate::jobs::REMEMBER;
use crate::pool::run;
use crate::statements::statements;
use crate::{CommitError, Store, StoreError, Writer};
use elpis_monitor::{AgentId, GroupId, ModuleType};
use serde::{Deserialize, Serialize};
use sqlx::mysql::MySqlConnection;
use std::time::Duration;
use tokio::time::Instant;

/// Maximum number of rows counted for each data type. Larger counts are reported as "or more".
pub const MOST_COUNTED: u64 = 1_000_000;
/// Maximum number of pending requests.
const WAITING: usize = 50;
/// Number of modules fetched per query.
const MODULES: u32 = 200;
/// Time limit for manual purges in one run, so that the rest of the purge also gets to run.
const TIME: Duration = Duration::from_secs(900);
/// The job that executes the requests.
const JOB: &str = "purge";

/// Builds a statement for the selected modules. A filter value of 0 matches all.
macro_rules! of_modules {
    ($select:literal, $join:literal, $rest:literal) => {
        concat!(
            $select,
            " FROM tagent_module m JOIN tagent a ON a.id_agent=m.id_agent ",
            $join,
            " WHERE (?=0 OR m.id_agent=?) AND (?=0 OR a.id_group=?) AND (?=0 OR m.id_type_module=?) ",
            $rest
        )
    };
}
macro_rules! of_events {
    ($select:literal, $rest:literal) => {
        concat!(
            $select,
            " FROM tevent e JOIN tagent a ON a.id_agent=e.id_agent \
             LEFT JOIN tagent_module m ON m.id_agent_module=e.id_agent_module \
             WHERE (?=0 OR e.id_agent=?) AND (?=0 OR a.id_group=?) AND (?=0 OR m.id_type_module=?) AND e.utimestamp<? ",
            $rest
        )
    };
}

/// The statements that the job uses.
pub(crate) mod job {
    use crate::statements::statements;
    statements! {
        ORDERS = "SELECT value FROM tconfig WHERE token='purge_orders'";
        CHOSEN = of_modules!("SELECT m.id_agent_module", "", "AND m.id_agent_module>? ORDER BY m.id_agent_module LIMIT ?");
        NUMBERS = "DELETE FROM tagent_data WHERE id_agent_module=? AND utimestamp<? ORDER BY utimestamp LIMIT ?";
        TEXTS = "DELETE FROM tagent_data_string WHERE id_agent_module=? AND utimestamp<? ORDER BY utimestamp LIMIT ?";
        EVENTS = of_events!("DELETE FROM tevent WHERE id_event IN (SELECT id FROM (SELECT e.id_event AS id", "LIMIT ?) old)");
    }
}

statements! {
    COUNT_NUMBERS = of_modules!("SELECT COUNT(*) FROM (SELECT 1",
        "STRAIGHT_JOIN tagent_data d ON d.id_agent_module=m.id_agent_module", "AND d.utimestamp<? LIMIT ?) few");
    COUNT_TEXTS = of_modules!("SELECT COUNT(*) FROM (SELECT 1",
        "STRAIGHT_JOIN tagent_data_string d ON d.id_agent_module=m.id_agent_module", "AND d.utimestamp<? LIMIT ?) few");
    COUNT_EVENTS = of_events!("SELECT COUNT(*) FROM (SELECT 1", "LIMIT ?) few");
    WAITING_ORDERS = "SELECT value FROM tconfig WHERE token='purge_orders' FOR UPDATE";
    ORDERS_DONE = "SELECT value FROM tjob_memory WHERE name='purge'";
    SET_ORDERS = "INSERT INTO tconfig (token, value) VALUES ('purge_orders', ?) ON DUPLICATE KEY UPDATE value=VALUES(value)";
}

/// The selection of data to delete. Stored as JSON: fields may be added, but never changed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PurgeOf {
    agent: u32,
    group: u32,
    module_type: u16,
    before: i64,
}

impl PurgeOf {
    /// Selects data older than `days`. A filter that is `None` matches all.
    ///
    /// # Errors
    /// If no filter is given, because [`crate::Retention`] controls the retention of all data. Also if `days`
    /// is above 36,500, or 0, which would select everything up to now.
    pub fn new(
        agent: Option<AgentId>,
        group: Option<GroupId>,
        module_type: Option<ModuleType>,
        days: u32,
        now: i64,
    ) -> Result<PurgeOf, StoreError> {
        if agent.is_none() && group.is_none() && module_type.is_none() {
            let text = "specify an agent, a group or a module type whose data to delete. To set the retention of \
             all data, use `elpis database retention`";
            return Err(StoreError::Invalid(text.to_owned()));
        }
        if !(1..=36_500).contains(&days) {
            return Err(StoreError::Invalid(format!("invalid age of {days} days; use 1 to 36500")));
        }
        Ok(PurgeOf {
            agent: agent.map_or(0, |agent| agent.0),
            group: group.map_or(0, |group| group.0),
            module_type: module_type.map_or(0, ModuleType::id),
            before: now - i64::from(days) * DAY,
        })
    }
}

/// The number of rows that a purge would delete.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct PurgeCount {
    /// The number of numeric samples.
    pub numbers: u64,
    /// The number of text samples.
    pub texts: u64,
    /// The number of events.
    pub events: u64,
}

impl PurgeCount {
    /// Returns the total number of rows.
    pub fn rows(&self) -> u64 {
        self.numbers + self.texts + self.events
    }

    /// Describes each nonzero count, for example `1200 numeric samples`.
    pub fn kinds(&self) -> Vec<String> {
        let kinds =
            [("numeric samples", self.numbers), ("text samples", self.texts), ("events", self.events)];
        let said = |(name, rows): (&str, u64)| match rows {
            0 => None,
            MOST_COUNTED => Some(format!("{MOST_COUNTED} or more {name}")),
            _ => Some(format!("{rows} {name}")),
        };
        kinds.into_iter().filter_map(said).collect()
    }
}

/// The queue of purge requests.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct Orders {
    /// The sequence number of the latest request.
    last: u64,
    waiting: Vec<(u64, PurgeOf)>,
}

/// The job's saved progress.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct Done {
    /// The sequence number of the last completed request.
    done: u64,
}

fn parse<T: Default + for<'a> Deserialize<'a>>(text: Option<String>) -> Result<T, StoreError> {
    let Some(text) = text.filter(|text| !text.is_empty()) else { return Ok(T::default()) };
    serde_json::from_str(&text).map_err(|error| {
        StoreError::Invalid(format!(
            "cannot read the pending purge requests ({error}); check purge_orders in the table tconfig"
        ))
    })
}

macro_rules! bound {
    ($sql:expr, $of:expr) => {{
        let PurgeOf { agent, group, module_type, .. } = $of;
        sqlx::query(sqlx::AssertSqlSafe($sql))
            .bind(agent)
            .bind(agent)
            .bind(group)
            .bind(group)
            .bind(module_type)
            .bind(module_type)
    }};
}

impl Store {
    /// Counts the rows that a purge would delete.
    pub async fn count_purge(&self, of: &PurgeOf) -> Result<PurgeCount, StoreError> {
        let mut conn = self.acquire().await?;
        let mut counted = [0; 3];
        for (rows, sql) in counted.iter_mut().zip([COUNT_NUMBERS, COUNT_TEXTS, COUNT_EVENTS]) {
            *rows = run!(conn, "counting the rows to delete", |c| {
                let row = bound!(sql, of).bind(of.before).bind(MOST_COUNTED).fetch_one(&mut *c).await?;
                Ok(crate::columns::Reader::new(&row).take::<i64>()?.unsigned_abs())
            })?;
        }
        let [numbers, texts, events] = counted;
        Ok(PurgeCount { numbers, texts, events })
    }

    /// Executes the pending purge requests.
    pub(super) async fn purge_ordered(&self, w: &Writer, purged: &mut Purged) -> Result<(), CommitError> {
        let until = Instant::now() + TIME;
        let failed = CommitError::NotDone;
        let mut conn = self.acquire().await.map_err(failed)?;
        let orders: Option<String> = run!(conn, "reading purge requests", |c| {
            Ok(sqlx::query_scalar(job::ORDERS).fetch_optional(&mut *c).await?)
        })
        .map_err(failed)?;
        drop(conn);
        let Some(orders) = orders else { return Ok(()) };
        let orders: Orders = parse(Some(orders)).map_err(failed)?;
        let known: Done = self.remembered(w).await?;
        for (number, of) in orders.waiting.iter().filter(|(number, _)| *number > known.done) {
            if !self.purge_of(w, of, until, purged).await? {
                purged.more = true;
                return Ok(());
            }
            let memory = serde_json::to_string(&Done { done: *number }).unwrap_or_default();
            let noted: Result<(), Stop> = fenced!(self, w, "saving the purge progress", |c| {
                sqlx::query(REMEMBER).bind(w.job()).bind(&memory).execute(&mut *c).await?;
                Ok(())
            });
            noted?;
        }
        Ok(())
    }

    /// Executes one request. Returns `false` if a limit was reached before it finished.
    async fn purge_of(
        &self,
        w: &Writer,
        of: &PurgeOf,
        until: Instant,
        purged: &mut Purged,
    ) -> Result<bool, CommitError> {
        let mut after = 0_u32;
        loop {
            let mut conn = self.acquire().await.map_err(CommitError::NotDone)?;
            let modules: Vec<u32> = run!(conn, "finding the modules to purge", |c| {
                let rows = bound!(job::CHOSEN, of).bind(after).bind(MODULES).fetch_all(&mut *c).await?;
                Ok(rows
                    .iter()
                    .map(|row| crate::columns::Reader::new(row).take())
                    .collect::<Result<_, _>>()?)
            })
            .map_err(CommitError::NotDone)?;
            drop(conn);
            let Some(last) = modules.last() else { break };
            after = *last;
            for module in modules {
                for (table, sql) in [("tagent_data", job::NUMBERS), ("tagent_data_string", job::TEXTS)] {
                    if Instant::now() >= until
                        || !self.delete(w, table, sql, &[module.into(), of.before], purged).await?
                    {
                        return Ok(false);
                    }
                }
            }
        }
        let [agent, group, module_type] = [of.agent, of.group, of.module_type.into()].map(i64::from);
        let binds = [agent, agent, group, group, module_type, module_type, of.before];
        self.delete(w, "tevent", job::EVENTS, &binds, purged).await
    }
}

/// The command that requests the deletion of old samples and events of selected modules.
#[derive(Clone, Debug)]
pub struct OrderPurge {
    /// The modules and the age of the data to delete.
    pub of: PurgeOf,
    /// A description of the selection for the audit log, such as `agent web-1`.
    pub whose: String,
    /// The minimum age in days, for the audit log.
    pub days: u32,
    /// The row counts determined beforehand.
    pub counted: PurgeCount,
}

impl Command for OrderPurge {
    type Done = ();
    const DOING: &'static str = "requesting a purge";

    async fn apply(&self, c: &mut MySqlConnection, now: i64) -> Result<Applied<()>, Stop> {
        let orders: Option<String> = sqlx::query_scalar(WAITING_ORDERS).fetch_optional(&mut *c).await?;
        let mut orders: Orders = parse(orders)?;
        let known: Done = match sqlx::query_scalar(ORDERS_DONE).fetch_optional(&mut *c).await {
            Err(error) if is_older(&error) => Done::default(),
            known => parse(known?)?,
        };
        orders.waiting.retain(|(number, _)| *number > known.done);
        if orders.waiting.len() >= WAITING {
            let text = format!(
                "{WAITING} purge requests are already pending; check the status of the {JOB} job with \
                 `elpis job list`"
            );
            return Err(StoreError::Taken(text).into());
        }
        orders.last = orders.last.max(known.done) + 1;
        orders.waiting.push((orders.last, self.of));
        let text = serde_json::to_string(&orders).unwrap_or_default();
        sqlx::query(SET_ORDERS).bind(text).execute(&mut *c).await?;
        sqlx::query(ASK_JOB).bind(now.max(1)).bind(JOB).execute(&mut *c).await?;
        let kinds = self.counted.kinds().into_iter().map(|kind| (kind, String::new(), String::new()));
        let touched = Touched {
            kind: "data".to_owned(),
            id: 0,
            name: format!("older than {} days", self.days),
            of: self.whose.clone(),
            act: Act::Deleted,
            changes: kinds.collect(),
            kept: Vec::new(),
            summary: String::new(),
        };
        Ok(Applied { done: (), touched: vec![touched] })
    }
}
