//! Batches: the results of many reports or checks, written in one fenced transaction.

use crate::db::error::{DEADLOCK, DUPLICATE, LOCK_WAIT, READ_ONLY, number};
use crate::db::fence;
use crate::db::pool::{Conn, run};
use crate::{CommitError, States, Store, StoreError, Writer, boxed};
use elpis_monitor::{AgentId, AgentInfo, Event, ModuleId, StatusCounts, Value};
use sqlx::Executor;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

pub(crate) mod write;

/// Maximum number of retries of a transaction after a deadlock or lock wait timeout.
pub(crate) const MAX_CONFLICT_RETRIES: u32 = 3;

/// All changes that result from a set of reports, a set of checks, or one timer tick.
///
/// `reports` or `flush` ensure that the batch is applied only once. A batch with neither may contain only
/// idempotent writes (no counts, no events). Unknown detection therefore supplies a [`Flush`] without
/// executions.
#[derive(Clone, Debug)]
pub struct Batch {
    /// The writer whose fence guards the transaction.
    pub writer: Writer,
    /// The report keys (SHA-256 of the file name, a zero byte and the content).
    pub reports: Vec<[u8; 32]>,
    /// The run history row.
    pub flush: Option<Flush>,
    /// The executions in this flush that servers on other nodes ran, by node name. Each node gets its own run
    /// history row.
    pub remote_runs: BTreeMap<Arc<str>, Vec<(ModuleId, i64)>>,
    /// The keys and arrival times (Unix seconds) of reports without a timestamp. Such a key depends only on
    /// the name and content, so an identical report that arrives some time later counts as a new one.
    pub untimed_reports: Vec<([u8; 32], i64)>,
    /// The samples. Text goes to `tagent_data_string`, numbers to `tagent_data`.
    pub rows: Vec<Row>,
    /// The stored samples that late samples made redundant: module, time, ordinal.
    pub redundant_samples: Vec<(ModuleId, i64, u16)>,
    /// The numeric samples received, including those that needed no row.
    pub sample_counts: crate::SampleCounts,
    /// The module states after these samples.
    pub states: States,
    /// The deltas of the roll-up counters.
    pub counts: Vec<(AgentId, StatusCounts)>,
    /// The updates to agent rows.
    pub agents: Vec<AgentUpdate>,
    /// The updates to module rows.
    pub modules: Vec<ModuleUpdate>,
    /// The reported agent information, for agents where it changed.
    pub agent_infos: Vec<(AgentId, AgentInfo)>,
    /// The events, in order.
    pub events: Vec<Event>,
    /// The additions to the status history.
    pub status_history: crate::monitoring::availability::StatusHistoryChanges,
    /// The minutes in which agents were in contact.
    pub contact_minutes: crate::monitoring::agent_contacts::ContactMinutes,
    /// The modules whose forced run this batch records.
    pub clear_forced: Vec<ModuleId>,
    /// The checks that safe mode paused or resumed: module, start time, and interval in seconds (0 = paused).
    pub schedules: Vec<(ModuleId, i64, u32)>,
    /// The resulting alert changes.
    pub alerts: crate::AlertChanges,
    /// The held reports, address changes, logs and inventory.
    pub admission: crate::collection::admission::AdmissionChanges,
    /// The samples to queue for export targets.
    pub exports: crate::collection::export::ExportRows,
}

impl Batch {
    /// Creates an empty batch.
    pub fn new(writer: Writer) -> Batch {
        Batch {
            writer,
            reports: Vec::new(),
            untimed_reports: Vec::new(),
            flush: None,
            remote_runs: BTreeMap::new(),
            rows: Vec::new(),
            redundant_samples: Vec::new(),
            sample_counts: crate::SampleCounts::default(),
            states: States::default(),
            counts: Vec::new(),
            agents: Vec::new(),
            modules: Vec::new(),
            agent_infos: Vec::new(),
            events: Vec::new(),
            status_history: crate::monitoring::availability::StatusHistoryChanges::default(),
            contact_minutes: crate::monitoring::agent_contacts::ContactMinutes::default(),
            clear_forced: Vec::new(),
            schedules: Vec::new(),
            alerts: crate::AlertChanges::default(),
            admission: crate::collection::admission::AdmissionChanges::default(),
            exports: crate::collection::export::ExportRows::default(),
        }
    }

    /// Returns whether there is nothing to write.
    pub fn is_empty(&self) -> bool {
        self.reports.is_empty()
            && self.flush.is_none()
            && self.rows.is_empty()
            && self.redundant_samples.is_empty()
            && self.states.is_empty()
            && self.counts.is_empty()
            && self.agents.is_empty()
            && self.modules.is_empty()
            && self.agent_infos.is_empty()
            && self.events.is_empty()
            && self.status_history.is_empty()
            && self.contact_minutes.is_empty()
            && self.clear_forced.is_empty()
            && self.alerts.is_empty()
            && self.admission.is_empty()
            && self.exports.is_empty()
    }

    /// Returns the latest server time that occurs in the batch.
    pub(crate) fn now(&self) -> i64 {
        let contacts = self.states.contacts.values().map(|c| c.utimestamp);
        let agents = self.agents.iter().map(|a| a.last_contact);
        contacts.chain(agents).chain(self.flush.iter().map(|f| f.now)).max().unwrap_or(0)
    }
}

/// A sample to store.
#[derive(Clone, Debug, PartialEq)]
pub struct Row {
    /// The module.
    pub module: ModuleId,
    /// The sample time, in Unix seconds.
    pub utimestamp: i64,
    /// The ordinal among the module's samples in the same second.
    pub n: u16,
    /// The value.
    pub value: Value,
}

/// An update to an agent's row from a report or check. Fields that are `None` stay unchanged.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct AgentUpdate {
    /// The agent.
    pub agent: AgentId,
    /// The time of the last contact by the server clock. The stored value never decreases.
    pub last_contact: i64,
    /// The time of the last contact by the agent's clock. The stored value never decreases.
    pub last_remote_contact: i64,
    /// The version of the software agent.
    pub agent_version: Option<String>,
    /// The operating system (`tconfig_os.id_os`).
    pub os: Option<u16>,
    /// The operating system version.
    pub os_version: Option<String>,
    /// The interval in seconds. If it changes, network checks that inherit the agent's interval get new
    /// slots.
    pub interval_s: Option<u32>,
    /// The main address.
    pub address: Option<String>,
    /// The parent agent; 0 = none.
    pub parent: Option<AgentId>,
    /// The offset of the agent's clock, in hours.
    pub timezone_offset_h: Option<i8>,
    /// Whether the agent is disabled, if its report changed that.
    pub disabled: Option<bool>,
    /// Whether the update comes only from a check. If so, nothing is lost when the agent has been deleted in
    /// the meantime.
    pub from_check: bool,
}

impl AgentUpdate {
    /// Returns whether only the contact times are updated.
    fn is_contact_only(&self) -> bool {
        let AgentUpdate { agent, last_contact, last_remote_contact, from_check, .. } = *self;
        *self
            == AgentUpdate { agent, last_contact, last_remote_contact, from_check, ..AgentUpdate::default() }
    }
}

/// An update to an existing module from a report. Fields that are `None` stay unchanged.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ModuleUpdate {
    /// The module.
    pub module: ModuleId,
    /// The free-text description.
    pub description: Option<String>,
    /// The report's tags that map to no other field.
    pub extended_info: Option<String>,
    /// The interval in seconds.
    pub interval_s: Option<u32>,
    /// The thresholds: warning minimum, warning maximum, critical minimum, critical maximum.
    pub thresholds: [Option<f64>; 4],
}

impl ModuleUpdate {
    /// Merges the update from a later report into this one.
    pub(crate) fn merge(&mut self, later: &ModuleUpdate) {
        macro_rules! take { ($($field:ident),*) => { $(if later.$field.is_some() { self.$field.clone_from(&later.$field); })* } }
        take!(description, extended_info, interval_s);
        for (threshold, new) in self.thresholds.iter_mut().zip(later.thresholds) {
            *threshold = new.or(*threshold);
        }
    }
}

/// One flush of a server, stored as a run history row with the key (writer, incarnation, number).
#[derive(Clone, Debug, PartialEq)]
pub struct Flush {
    /// The sequence number. It increases with each batch of this incarnation and stays the same when a batch
    /// is retried.
    pub number: u64,
    /// The recorded executions: module and slot. Empty if the batch contains no checks.
    pub executions: Vec<(ModuleId, i64)>,
    /// The server time, in Unix seconds.
    pub now: i64,
}

/// The outcome of a successful commit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Committed {
    /// This call committed the batch.
    Done,
    /// The batch was committed earlier: its flush or all its report keys already existed. Nothing was
    /// written.
    AlreadyDone,
}

/// The reason why a transaction ended without a confirmed COMMIT.
#[derive(Debug)]
#[allow(missing_docs)] // exposed only through the command trait
pub enum TxAbort {
    Fenced,
    NoLease,
    DuplicateKey,
    Error(StoreError),
    Unknown(StoreError),
}

impl From<StoreError> for TxAbort {
    fn from(error: StoreError) -> TxAbort {
        TxAbort::Error(error)
    }
}
impl From<sqlx::Error> for TxAbort {
    fn from(error: sqlx::Error) -> TxAbort {
        TxAbort::Error(StoreError::Sql(error))
    }
}
impl From<TxAbort> for CommitError {
    fn from(abort: TxAbort) -> CommitError {
        match abort {
            TxAbort::Fenced => CommitError::Fenced,
            TxAbort::NoLease => CommitError::NoLease,
            TxAbort::DuplicateKey => CommitError::NotCommitted(StoreError::PartiallyRecorded),
            TxAbort::Error(error) => CommitError::NotCommitted(error),
            TxAbort::Unknown(error) => CommitError::Unknown(error),
        }
    }
}

impl Store {
    /// Writes a batch atomically, in one transaction.
    pub async fn commit(&self, b: &Batch) -> Result<Committed, CommitError> {
        let keyed = !b.reports.is_empty() || b.flush.is_some();
        let is_idempotent =
            b.counts.is_empty() && b.events.is_empty() && b.alerts.is_empty() && b.admission.is_empty();
        if !(keyed || is_idempotent && b.exports.is_empty()) {
            return Err(CommitError::NotCommitted(StoreError::Invalid(
                "a batch with counts or events needs report keys or a flush, so that it is applied \
                 only once"
                    .to_owned(),
            )));
        }
        let prepared = write::Prepared::new(
            b,
            self.0.list_runs.load(Relaxed),
            self.packs_values(),
            &self.0.missed_infos,
        );
        let now = b.now();
        let earlier_counts = self.0.sample_counts.take_due(now);
        let result = fenced!(self, &b.writer, "writing a batch", |c| {
            prepared.write(c).await?;
            Ok(earlier_counts.write(c, now).await?)
        });
        self.0.sample_counts.add(if result.is_ok() { b.sample_counts } else { earlier_counts });
        match result {
            Ok(()) => Ok(Committed::Done),
            Err(TxAbort::DuplicateKey) => self.resolve_duplicate_key(b).await,
            Err(abort) => Err(abort.into()),
        }
    }

    /// Determines, after a duplicate key error, whether the whole batch is already committed. All keys are
    /// written in one transaction, so the flush key alone is conclusive.
    async fn resolve_duplicate_key(&self, b: &Batch) -> Result<Committed, CommitError> {
        if let Some(flush) = &b.flush {
            return match self.is_recorded(&b.writer, flush.number).await {
                Ok(true) => Ok(Committed::AlreadyDone),
                Ok(false) => Err(CommitError::NotCommitted(StoreError::PartiallyRecorded)),
                Err(error) => Err(CommitError::NotCommitted(error)),
            };
        }
        match self.recorded_reports(&b.reports).await {
            Ok(known) if b.reports.iter().all(|key| known.contains(key)) => Ok(Committed::AlreadyDone),
            Ok(_) => Err(CommitError::NotCommitted(StoreError::PartiallyRecorded)),
            Err(error) => Err(CommitError::NotCommitted(error)),
        }
    }

    /// Begins a transaction and checks the writer's fence.
    #[boxed]
    pub(crate) async fn begin(&self, w: &Writer) -> Result<Conn, TxAbort> {
        match self.begin_on(self.acquire().await?, w).await {
            // The pool does not test a connection that was used a moment ago. It tests the next one.
            Err(TxAbort::Error(error @ StoreError::Sql(_))) if error.is_transient() => {
                self.begin_on(self.acquire().await?, w).await
            }
            result => result,
        }
    }

    async fn begin_on(&self, mut conn: Conn, w: &Writer) -> Result<Conn, TxAbort> {
        let is_current = run!(conn, "checking the fence", |c| {
            c.execute(crate::db::transaction::BEGIN).await?;
            let row = sqlx::query(fence::CHECK_FENCE).bind(&w.name).bind(w.session).bind(w.incarnation);
            Ok(row.fetch_optional(&mut *c).await?.is_some())
        });
        match is_current {
            Ok(true) => Ok(conn),
            Ok(false) => {
                roll_back(conn).await;
                Err(self.restore_lost_fence(w).await)
            }
            Err(error) => {
                roll_back(conn).await;
                Err(error.into())
            }
        }
    }

    /// Ends a transaction: COMMIT if the work succeeded and the lease is still valid, otherwise ROLLBACK.
    ///
    /// The outer error of `result` is a connection error (timeout, epoch change); the inner one is a
    /// transaction error.
    pub(crate) async fn end<T>(
        &self,
        conn: Conn,
        w: &Writer,
        result: Result<Result<T, TxAbort>, StoreError>,
    ) -> Result<T, TxAbort> {
        match result? {
            Ok(value) => self.commit_under_lease(conn, w).await.map(|()| value),
            Err(abort) => {
                roll_back(conn).await;
                Err(abort)
            }
        }
    }

    #[boxed]
    async fn commit_under_lease(&self, mut conn: Conn, w: &Writer) -> Result<(), TxAbort> {
        if let Err(abort) = self.check_lease(w) {
            roll_back(conn).await;
            return Err(abort);
        }
        let sent = run!(conn, "committing", |c| {
            c.execute(crate::db::transaction::COMMIT).await?;
            Ok(())
        });
        match sent {
            Ok(()) => Ok(()),
            Err(error) => {
                conn.discard();
                // These errors prove that the commit did not happen. After any other error or a timeout, the
                // outcome is unknown.
                let is_rolled_back = matches!(error.number(), Some(READ_ONLY | DEADLOCK | LOCK_WAIT));
                Err(if is_rolled_back { TxAbort::Error(error) } else { TxAbort::Unknown(error) })
            }
        }
    }

    /// Checks the lease one last time before COMMIT. A job has its own session, but the node's lease must
    /// still be valid.
    fn check_lease(&self, w: &Writer) -> Result<(), TxAbort> {
        match (self.0.lease_check)() {
            None => Err(TxAbort::NoLease),
            Some(session) if session != w.session && !w.is_job() => Err(TxAbort::Fenced),
            Some(_) => Ok(()),
        }
    }
}

#[boxed]
async fn roll_back(mut conn: Conn) {
    let result = run!(conn, "rolling back", |c| {
        c.execute(crate::db::transaction::ROLLBACK).await?;
        Ok(())
    });
    if result.is_err() {
        conn.discard();
    }
}

/// `fenced!(store, writer, "activity", |c| work)` runs one transaction under the writer's fence and retries
/// it after a lock conflict. The work is a block that may use `?` and evaluates to `Result<_, TxAbort>`.
macro_rules! fenced {
    ($store:expr, $w:expr, $doing:expr, |$c:ident| $body:expr) => {{
        let mut conflicts = 0;
        loop {
            let result = match $store.begin($w).await {
                Ok(mut conn) => {
                    let result = crate::db::pool::run!(conn, $doing, |c| {
                        let work = async {
                            let $c: &mut sqlx::mysql::MySqlConnection = c;
                            $body
                        };
                        crate::ingest::batch::split_connection_error(work.await)
                    });
                    $store.end(conn, $w, result).await
                }
                Err(stop) => Err(stop),
            };
            match result {
                Err(abort) if crate::ingest::batch::should_retry(&abort, $w, &mut conflicts) => {}
                other => break other,
            }
        }
    }};
}
pub(crate) use fenced;

/// Returns whether a failed transaction should be repeated, and counts it in `conflicts` if so.
pub(crate) fn should_retry(abort: &TxAbort, w: &Writer, conflicts: &mut u32) -> bool {
    match abort {
        TxAbort::Error(error) if error.is_lock_conflict() && *conflicts < MAX_CONFLICT_RETRIES => {
            *conflicts += 1;
            tracing::debug!(writer = %w.name, conflicts, %error, "retrying the transaction after a lock conflict");
            true
        }
        _ => false,
    }
}

/// Separates connection errors (outer) from transaction errors (inner).
pub(crate) fn split_connection_error<T>(
    result: Result<T, TxAbort>,
) -> Result<Result<T, TxAbort>, StoreError> {
    match result {
        Err(TxAbort::Error(error)) if error.is_connection_error() => Err(error),
        other => Ok(other),
    }
}

/// Maps the error of inserting a key that must be new: a duplicate becomes [`TxAbort::DuplicateKey`].
pub(crate) fn map_duplicate_key(error: sqlx::Error) -> TxAbort {
    if number(&error) == Some(DUPLICATE) {
        TxAbort::DuplicateKey
    } else {
        TxAbort::Error(StoreError::Sql(error))
    }
}
