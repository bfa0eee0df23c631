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
//!
//! The code of an `async fn` is generated in every crate that awaits it. Public ones are therefore `#[boxed]`, which
//! generates them once, here. [`Store::commit`] is not, so that it is optimised with the data server.
#![forbid(unsafe_code)]
#![warn(missing_docs)]

pub mod access;
pub mod admission;
pub mod agent_config;
pub mod agent_contacts;
pub mod agent_files;
mod agent_graphs;
mod agent_info;
mod agent_overrides;
pub mod agent_review;
mod alerts;
pub mod api_tokens;
mod audit;
pub mod availability;
mod batch;
mod bulk;
mod certificates;
mod changes;
mod check_parameters;
mod columns;
mod command;
mod create;
pub mod credentials;
pub mod custom_fields;
pub mod dashboards;
mod db_accounts;
pub mod derived;
mod diagnostics;
mod dialect;
pub mod discovery;
mod downgrade;
mod downsample;
mod encryption_report;
mod endpoint;
pub mod enrollment;
mod error;
pub mod export;
mod external;
mod fence;
mod history;
pub mod identity_providers;
pub mod incidents;
mod intake;
mod jobs;
mod keep_alive;
mod late_samples;
mod load;
pub mod maps;
pub mod menu_links;
pub mod mibs;
mod migrate;
mod module_events;
mod named_object;
pub mod news;
mod owner;
pub mod pinning;
pub mod plugins;
pub mod policies;
mod pool;
mod purge;
mod read;
pub mod remote;
pub mod report_schedules;
pub mod reporting;
pub mod reports;
mod retention;
mod revision;
mod run_history;
mod sample_counts;
mod samples;
pub mod saved_graphs;
mod schema_state;
mod scoped;
pub mod secrets;
mod self_monitoring;
mod server_list;
pub mod share_links;
pub mod sign_in;
mod sso_requests;
#[cfg(feature = "testdb")]
mod statement_catalog;
mod statements;
mod states;
mod storage;
mod sync;
pub mod templates;
#[cfg(feature = "testdb")]
pub mod testdb;
mod timezone;
mod transaction;
pub mod traps;
mod unknown_periods;
mod users;
pub mod widgets;

use async_recursion::async_recursion as boxed;

pub use alerts::NotificationLogQuery;
pub use alerts::channel_access::limiting_group;
pub use alerts::scope_coverage::ScopeCoverage;
pub use alerts::{
    AlertChanges, AlertingConfig, CompoundAlert, DeliveryResult, DeliveryState, MAX_AGGREGATE_MODULES,
    NewNotification, NotificationChannel, NotificationFilter, NotificationKind, NotificationRow, OnCallShift,
    QueuedNotification, UndeliveredSummary, without_command_output,
};
pub use alerts::{OnCallOverride, OnCallPeriod};
pub use audit::chain as audit_chain;
pub use audit::erase::{AuditSearch, ErasedAuditEntry};
pub use audit::{AuditContext, AuditFilter, AuditRow};
pub use batch::{AgentUpdate, Batch, Committed, Flush, ModuleUpdate, Row};
pub use changes::Changes;
pub use command::*;
pub use create::{CreateRequest, Created};
pub use db_accounts::{
    DbAccount, DbAccountError, DbRole, count_agents, provision_accounts, upgrade_accounts,
};
pub use diagnostics::{DatabaseDiagnostics, TableSize};
pub use dialect::Dialect;
pub use downsample::{CompactionOutcome, CompactionSettings, CompactionSkipReason, SetCompaction};
pub use encryption_report::{EncryptionSummary, WithEvent};
pub use endpoint::{Endpoint, NormalizedUrl, Secret, normalize_url};
pub use error::{CommitError, StoreError};
pub use external::{
    ExternalInspection, claim_external, inspect_external, release_external, test_account_management,
};
pub use fence::Writer;
pub use history::{
    ArchiveState, ArchiveStats, HistoryInspection, Progress as HistoryProgress, claim_history,
    create_history_schema, inspect_history, set_history_retention,
};
pub use intake::{LimitHit, LimitKind, ReportCrash};
pub use jobs::{INTERRUPTED, JobRow, JobState};
pub use late_samples::StoredRows;
pub use migrate::{Migrated, migrate};
pub use module_events::ModuleEvent;
pub use owner::Owner;
pub use pool::{LeaseCheck, Routing, Store};
pub use purge::PurgeOutcome;
pub use purge::manual::{MAX_COUNTED_ROWS, PurgeCount, PurgeSelection, RequestPurge};
pub use read::agent_list::{AgentSummary, MAX_SEARCH_WORDS, WordMatches};
pub use read::module_list::{ModuleOrder, ModuleSearch, NameMatches, severity_rank};
pub use read::problems::{
    Coverage, DeliveryStatus, PROBLEM_SEVERITIES, ProblemDelivery, ProblemFilter, ProblemTotals,
};
pub use read::setup::DataSources;
pub use read::{
    Acknowledgement, AgentFilter, AgentRow, Attention, EVENT_KINDS, EVENT_SEVERITIES, EventFilter, EventList,
    EventNote, EventRow, FiredAlert, Group, GroupRow, ModuleAlert, ModuleFilter, ModulePattern, ModuleRow,
    Overview, Problem, ProblemPage, ProblemQuery,
};
pub use retention::{Retention, SetRetention, SetRetentionPolicy};
pub use revision::ConfigRevision;
pub use run_history::{RunHistoryReport, unpack_runs};
pub use sample_counts::SampleCounts;
pub use samples::{ModuleHistory, SampleReader, Samples};
pub use schema_state::record_schema_complete;
pub use scoped::{Scope, ScopedStore};
pub use self_monitoring::{SELF_MONITORING_JOB, SelfMonitoringState, UndeliveredCount};
pub use server_list::ServerRow;
pub use states::{LastSamples, States};
pub use storage::{DailyGrowth, GrowthModel, PartitionSize, SampleSizes};
pub use sync::{SYNC_JOB, SyncHealth, SyncRemote, SyncRemoteRow, SyncStatus, SyncUpdate};
pub use timezone::{local_offset_s, zone};
pub use users::{User, UserAccess, UserTimeZones};

use elpis_monitor::{Agent, AgentInfo, AgentOverrides, Module, ModuleState};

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
    pub last_samples: LastSamples,
    /// The position that the next new module gets.
    pub next_position: u16,
    /// The information that the agent has reported.
    pub info: AgentInfo,
    /// The settings that operators have made for the agent.
    pub overrides: AgentOverrides,
    /// The stored alert states of the agent's modules.
    pub alerts: elpis_monitor::alert::StoredAlerts,
    /// The named credentials that the agent's checks refer to.
    pub credentials: credentials::CredentialSet,
    /// The only nodes that may run the agent's checks, by its own pin or a group's; empty = any node.
    pub pinned_nodes: Vec<String>,
}
