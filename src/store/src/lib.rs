//! All of the product's SQL: a connection pool that follows the database endpoint, fenced batches, loading,
//! queries, the run history and migrations.
//!
//! The code is arranged in areas, each of which uses only those before it: `db`, `admin`, `monitoring`, `collection`,
//! `reporting`, `remote`, `ingest`, `config`, `pandora` and `recovery`. An entity has one module with its reads, its commands and
//! its [`Entity`](db::entity::Entity) description.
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

mod admin;
mod collection;
mod config;
mod db;
mod ingest;
mod monitoring;
pub mod pandora;
mod recovery;
mod registry;
pub mod remote;
mod reporting;
#[cfg(feature = "testdb")]
pub mod testdb;

use async_recursion::async_recursion as boxed;

pub use admin::audit_integrity::stream_settings::{AUDIT_STREAM_SETTINGS, AuditStreamSettings};
pub use admin::compaction::CompactionStats;
pub use admin::damaged_blocks::{DamagedBlock, DiscardDamagedBlocks};
pub use admin::database::accounts::{
    DbAccount, DbAccountError, count_agents, provision_accounts, upgrade_accounts,
};
pub use admin::database::diagnostics::{DatabaseDiagnostics, TableSize};
pub use admin::database::external::{
    ExternalInspection, claim_external, inspect_external, release_external, test_account_management,
};
pub use admin::database::migrate::{Migrated, migrate};
pub use admin::database::relocation;
pub use admin::groups::{AddGroup, DeleteGroup, GROUP_SETTINGS, Group, GroupSettings, SetGroup};
pub use admin::history::settings::{
    HISTORY_RETENTION_SETTINGS, HISTORY_SETTINGS, HistoryRetention, HistorySettings, ReleaseRetentionHold,
    RetentionHold, SetHistory,
};
pub use admin::history::{
    ArchiveState, ArchiveStats, HistoryInspection, Progress as HistoryProgress, claim_history,
    create_history_schema, inspect_history, set_history_retention,
};
pub use admin::jobs::commands::{COMPACTION_JOB, HOUSEKEEPING_JOBS, RunHousekeeping, RunJob};
pub use admin::jobs::{JobRow, JobState, SELF_MONITORING_JOB};
pub use admin::retention::downsample::{
    CompactionOutcome, CompactionSettings, CompactionSkipReason, SetCompaction,
};
pub use admin::retention::lag::RetentionLag;
pub use admin::retention::purge::PurgeOutcome;
pub use admin::retention::purge::manual::{MAX_COUNTED_ROWS, PurgeCount, PurgeSelection, RequestPurge};
pub use admin::retention::{Retention, SetRetention, SetRetentionPolicy};
pub use admin::secrets::report::{EncryptionSummary, WithEvent};
pub use admin::servers::{ServerRow, ServerType};
pub use admin::settings::{BackupSettings, GENERAL_SETTINGS, GeneralSettings, split_node_names};
pub use admin::storage::sample_counts::SampleCounts;
pub use admin::storage::{DailyGrowth, GrowthModel, PartitionSize, SampleSizes};
pub use admin::users::commands::{AddUser, DeleteUser, SetPassword, SetUserTimeZone};
pub use admin::users::language::SetUserLanguage;
pub use admin::users::{User, UserAccess, UserTimeZones};
pub use admin::{
    access, api_tokens, approval, audit_integrity, cluster_certificate, credentials, identity_providers,
    menu_links, news, pinning, plugins, rollback_window, secrets, sign_in, sites, sql,
};
pub use collection::checks::{AddChecks, CopyChecks, NewCheck, RunCheck};
pub use collection::export::commands::{DeleteExportTarget, EXPORT_SETTINGS, SaveExportTarget};
pub use collection::host_import::ImportHosts;
pub use collection::push_urls;
pub use collection::run_history::{MissedRuns, RunHistoryReport, unpack_runs};
pub use collection::site_checks::AddSiteChecks;
pub use collection::sync::commands::{DeleteSyncRemote, SYNC_SETTINGS, SaveSyncRemote};
pub use collection::sync::{SYNC_JOB, SyncHealth, SyncRemote, SyncRemoteRow, SyncStatus, SyncUpdate};
pub use collection::{
    admission, agent_config, agent_files, agent_review, discovery, enrollment, export, mibs, policies,
    templates, updates,
};
pub use config::{
    ApplyConfig, ApplySteps, Config, ConfigAgent, ConfigAlertMode, ConfigCompound, ConfigFullName,
    ConfigGroup, ConfigModule, ConfigStep, Declared, ObjectIds, Selector, UpdateOwner,
};
pub use db::audit::erase::{AuditSearch, ErasedAuditEntry};
pub use db::audit::values::HIDDEN_VALUE;
pub use db::audit::{AuditContext, AuditFilter, AuditRow};
pub use db::changes::Changes;
pub use db::clock::ConfirmTime;
pub use db::command::*;
pub use db::dialect::Dialect;
pub use db::endpoint::{Endpoint, NormalizedUrl, Secret, normalize_url};
pub use db::error::{CommitError, StoreError};
pub use db::fence::Writer;
pub use db::grants::DbRole;
pub use db::owner::Owner;
pub use db::pool::{LeaseCheck, Routing, Store};
pub use db::record;
pub use db::reference::parse_id_reference;
pub use db::revision::ConfigRevision;
pub use db::samples::Layout as SampleLayout;
pub use db::samples::damage::count_damaged_blocks;
pub use db::samples::is_intact_block;
pub use db::schema_state::{is_schema_too_old, record_schema_complete};
pub use db::scoped::{Scope, ScopedStore};
pub use db::singleton::{SetSettings, Singleton};
pub use db::states::{LastSamples, States};
pub use db::tags::TaggedModules;
pub use db::timezone::{local_offset_s, zone};
pub use ingest::batch::{AgentUpdate, Batch, Committed, Flush, ModuleUpdate, Row};
pub use ingest::intake::{LimitHit, LimitKind, ReportCrash};
pub use monitoring::agents::commands::{AddAgent, SetAgents};
pub use monitoring::agents::create::{CreateRequest, Created};
pub use monitoring::agents::delete::{DeleteAgent, DeleteModule};
pub use monitoring::agents::list::{AgentSummary, MAX_SEARCH_WORDS, WordMatches};
pub use monitoring::alerts::activity::Activity;
pub use monitoring::alerts::channel_access::limiting_group;
pub use monitoring::alerts::channels::{
    CHANNEL_SETTINGS, ChannelSettings, DeleteChannel, PutChannel, TestChannels,
};
pub use monitoring::alerts::compound::commands::{COMPOUND_SETTINGS, DeleteCompound, PutCompound};
pub use monitoring::alerts::create_only::{CreateOnly, Upsert};
pub use monitoring::alerts::delivery::{DELIVERY_SETTINGS, DeliverySettings};
pub use monitoring::alerts::rules::commands::{DeleteRule, PutRule, RULE_SETTINGS, RuleSettings};
pub use monitoring::alerts::rules::defaults::{AddChannelWithRules, SetUpAlerts};
pub use monitoring::alerts::rules::inherited_gaps::StartMissingDataAlerts;
pub use monitoring::alerts::scope_coverage::ScopeCoverage;
pub use monitoring::alerts::{
    AlertChanges, AlertingConfig, CompoundAlert, DeliveryResult, DeliveryState, MAX_AGGREGATE_MODULES,
    NewNotification, NotificationChannel, NotificationKind, QueuedNotification,
};
pub use monitoring::checklist::DataSources;
pub use monitoring::downtimes::{AddDowntime, EndDowntime, EndOccurrence, ExtendDowntime, SetDowntime};
pub use monitoring::events::commands::{EventStatus, UpdateEvents};
pub use monitoring::events::summary::event_summary;
pub use monitoring::events::{EVENT_KINDS, EVENT_SEVERITIES, EventFilter, EventList, EventNote, EventRow};
pub use monitoring::expiring::ExpiringToken;
pub use monitoring::graphs::module_events::ModuleEvent;
pub use monitoring::graphs::module_history::ModuleHistory;
pub use monitoring::graphs::samples::SampleReader;
pub use monitoring::graphs::samples::list::Samples;
pub use monitoring::graphs::samples::scan::Scanned;
pub use monitoring::module_alerts::ModuleAlert;
pub use monitoring::module_alerts::commands::{AlertMode, ForceAlert, SetAlertMode};
pub use monitoring::modules::commands::{SetModules, displayed_value};
pub use monitoring::modules::list::{ModuleOrder, ModuleSearch, NameMatches, severity_rank};
pub use monitoring::notifications::commands::ReviewNotification;
pub use monitoring::notifications::log::NotificationLogQuery;
pub use monitoring::notifications::{NotificationFilter, NotificationRow, UndeliveredSummary};
pub use monitoring::on_call::commands::{AddOverride, DeleteOverride, SaveRotation};
pub use monitoring::on_call::overrides::OnCallOverride;
pub use monitoring::on_call::{OnCallPeriod, OnCallShift};
pub use monitoring::problems::ack_link::{AckLink, AcknowledgeByLink, LinkedProblem};
pub use monitoring::problems::commands::{Acknowledge, Dismiss, Unacknowledge};
pub use monitoring::problems::{
    Acknowledgement, Attention, Coverage, DeliveryStatus, FiredAlert, PROBLEM_SEVERITIES, Problem,
    ProblemDelivery, ProblemFilter, ProblemPage, ProblemQuery, ProblemTotals,
};
pub use monitoring::queries::{AgentRow, GroupRow, ModuleFilter, ModulePattern, ModuleRow, Overview};
pub use monitoring::self_monitoring::{BuiltInProblem, PastFailure, SelfMonitoringState, UndeliveredCount};
pub use monitoring::undo::Undo;
pub use monitoring::{
    agent_contacts, availability, coverage, custom_fields, derived, exposed_secrets, incidents,
    problem_records, saved_graphs, traps,
};
pub use recovery::discard_secrets::DiscardUnreadable;
pub use recovery::restore::{NotificationOrigins, RestorePause, RestoredNotifications, ResumeAfterRestore};
pub use reporting::{
    dashboards, maps, report_schedules, reports, separation, share_links, status_pages, widgets,
};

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
    pub credentials: admin::credentials::CredentialSet,
    /// The only nodes that may run the agent's checks, by its own pin or a group's; empty = any node.
    pub pinned_nodes: Vec<String>,
    /// Whether other nodes run the checks that the pinned nodes cannot.
    pub has_pin_fallback: bool,
    /// The site whose pollers run its checks instead of any node; empty = none.
    pub site: String,
}
