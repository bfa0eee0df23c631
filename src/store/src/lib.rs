//! All of the product's SQL: a connection pool that follows the database endpoint, fenced batches, loading,
//! queries, the run history and migrations.
//!
//! Every write transaction starts by checking its writer's row in `cluster_fence` ([`Writer`]); without that
//! row, nothing is written. The lease is checked again immediately before COMMIT ([`LeaseCheck`]). Tables are
//! locked in a fixed order (`tmodule_state`, `tagent_contact`, `tagent_count`, `tagent`, `tagent_module`) and
//! rows in key order, so that writers that share agents do not deadlock. If a lock conflict still occurs, the
//! whole transaction is retried.
//!
//! Text that is too long for its column is truncated, and numbers out of a column's range are clamped, so
//! that one bad value cannot fail a batch of a thousand. Names are identifiers, so an invalid name is
//! rejected instead.
#![forbid(unsafe_code)]
#![warn(missing_docs)]

mod agent_info;
mod agent_overrides;
mod alerts;
mod audit;
mod batch;
mod bulk;
mod certificates;
mod changes;
mod columns;
mod command;
mod compact;
mod create;
mod db_accounts;
mod diagnostics;
mod downgrade;
mod endpoint;
mod error;
mod fence;
mod history;
mod intake;
mod jobs;
mod late_samples;
mod load;
mod migrate;
mod module_events;
mod pool;
mod purge;
mod read;
mod retention;
mod run_history;
mod samples;
mod self_monitoring;
mod server;
mod statements;
mod states;
mod storage;
#[cfg(feature = "testdb")]
pub mod testdb;
mod timezone;
mod users;

pub use alerts::{
    AGGREGATE_MODULES, Alerting, Alerts, Compound, Fate, Handed, Message, MessageFilter, MessageKind,
    MessageRow, Outgoing, Turn, Undelivered, Way,
};
pub use audit::{AuditFilter, AuditRow, By};
pub use batch::{AgentSeen, Batch, Committed, Flush, ModuleSeen, Row};
pub use changes::Changes;
pub use command::*;
pub use compact::{Compacted, Compaction, CompactionOff, SetCompaction};
pub use create::{Made, New};
pub use db_accounts::{AccessError, AccessRole, Account, complete_access, count_agents, provide_access};
pub use diagnostics::{DatabaseFacts, TableSize};
pub use endpoint::{Endpoint, Secret};
pub use error::{CommitError, StoreError};
pub use fence::Writer;
pub use history::{
    Course, HistoryLook, Moved, Progress as HistoryProgress, claim_history, keep_in_history, look_at_history,
    make_history,
};
pub use intake::{LimitHit, LimitKind, ReportCrash};
pub use jobs::{INTERRUPTED, JobRow, JobState};
pub use late_samples::StoredRows;
pub use migrate::{Migrated, migrate};
pub use module_events::Happened;
pub use pool::{Gate, Store};
pub use purge::Purged;
pub use purge::manual::{MOST_COUNTED, OrderPurge, PurgeCount, PurgeOf};
pub use read::{
    AgentFilter, AgentOrder, AgentRow, Attention, EVENT_KINDS, EVENT_SEVERITIES, EventFilter, EventList,
    EventNote, EventRow, FiredAlert, Group, GroupRow, Like, ModuleAlert, ModuleFilter, ModuleRow, Overview,
    Problem, ProblemOwner, ProblemPage, ProblemQuery,
};
pub use retention::{KeepDays, SetKeepDays};
pub use run_history::{LedgerReport, unpack_runs};
pub use samples::{Past, SampleReader, Samples};
pub use self_monitoring::{SELF_MONITORING_JOB, SelfMonitoringState, UndeliveredCount};
pub use server::ServerRow;
pub use states::{Seen, States};
pub use storage::{Growth, Month, SampleSizes};
pub use timezone::{local_offset_s, zone};
pub use users::{OpenSession, Session, User, UserRow};

use elpis_monitor::{Agent, AgentInfo, AgentOwn, Module, ModuleState};

/// The type of server that runs a module (`tagent_module.id_module`, `tagent_contact.server_type`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u8)]
pub enum ServerKind {
    /// The data server, for values that agents report.
    Data = 1,
    /// The network server, for network checks.
    Network = 2,
}

impl ServerKind {
    /// Returns the stored number.
    pub fn number(self) -> u8 {
        self as u8
    }
    /// Returns the type of server that runs this module.
    pub fn of(module: &Module) -> ServerKind {
        if module.is_check() { ServerKind::Network } else { ServerKind::Data }
    }
}

/// An agent with all the data that the owner of its shard needs.
#[derive(Clone, Debug, PartialEq)]
pub struct LoadedAgent {
    /// The agent.
    pub agent: Agent,
    /// The modules, sorted by id, each with its state after the last committed sample.
    pub modules: Vec<(Module, ModuleState)>,
    /// The times and values of each module's last sample.
    pub seen: Seen,
    /// The position that the next new module gets.
    pub next_position: u16,
    /// The information that the agent has reported.
    pub info: AgentInfo,
    /// The settings that operators have made for the agent.
    pub own: AgentOwn,
    /// The stored alert states of the agent's modules.
    pub alerts: elpis_monitor::alert::StoredAlerts,
}
