//! The store as seen by one caller. Every read and every command on behalf of a user passes through here, so
//! this is where access is limited to the caller's scope.

use crate::{
    AgentFilter, AgentRow, AlertingConfig, Applied, AuditChange, AuditContext, AuditFilter, AuditRow,
    BackupSettings, Command, CommandResult, CommitError, CompactionSettings, CompoundAlert,
    DatabaseDiagnostics, DeliverySettings, EventFilter, EventList, EventRow, GeneralSettings, Group,
    HistoryProgress, HistorySettings, JobRow, LinkedProblem, ModuleAlert, ModuleEvent, ModuleFilter,
    ModuleHistory, ModulePattern, ModuleRow, NotificationChannel, NotificationFilter, NotificationRow,
    Overview, ProblemPage, ProblemQuery, PurgeCount, PurgeSelection, RestorePause, Retention, RuleSettings,
    RunHistoryReport, SampleSizes, Samples, Secret, ServerRow, Store, StoreError, UndeliveredSummary, User,
    UserRow, Writer,
};
use crate::{AgentSummary, ModuleSearch, WordMatches};
use elpis_monitor::graph::{Graph, Window};
use elpis_monitor::{AgentId, AgentInfo, AgentOverrides, Module, ModuleId, Value};
use jiff::tz::TimeZone;
use std::collections::{BTreeMap, HashMap};

type Result<T, E = StoreError> = std::result::Result<T, E>;

pub use elpis_access::Scope;

/// A store that is limited to a [`Scope`]. It deliberately gives no access to the underlying [`Store`].
#[derive(Clone, Debug)]
pub struct ScopedStore {
    pub(crate) store: Store,
    /// The groups that the caller may read.
    pub(crate) scope: Scope,
    /// The groups in which the caller holds the permission of the current operation.
    pub(crate) write_scope: Scope,
}

/// Declares reads that need access to all groups. They delegate to the method of the same name on `$target`, and fail
/// with [`StoreError::Forbidden`] for any other scope.
macro_rules! reads {
    ($type:ident, |$store:ident| $target:expr; $($name:ident($($arg:ident: $arg_type:ty),*) -> $output:ty;)+) => {$(
        #[doc = concat!("Calls [`", stringify!($type), "::", stringify!($name), "`](crate::", stringify!($type), "::", stringify!($name), ") within the scope.")]
        pub async fn $name(&self, $($arg: $arg_type),*) -> $output {
            let $store = &self.store;
            match self.scope {
                $crate::Scope::All => $target.$name($($arg),*).await,
                $crate::Scope::Groups(_) => Err($crate::StoreError::needs_all_groups()),
            }
        }
    )+};
}
pub(crate) use reads;

/// Declares reads whose results reveal nothing about any group, and are therefore the same in every scope.
macro_rules! ungrouped_reads {
    ($type:ident, |$store:ident| $target:expr; $($name:ident($($arg:ident: $arg_type:ty),*) -> $output:ty;)+) => {$(
        #[doc = concat!("Calls [`", stringify!($type), "::", stringify!($name), "`](crate::", stringify!($type), "::", stringify!($name), ").")]
        pub async fn $name(&self, $($arg: $arg_type),*) -> $output {
            let $store = &self.store;
            $target.$name($($arg),*).await
        }
    )+};
}
pub(crate) use ungrouped_reads;

impl ScopedStore {
    /// Limits the reads of `store` to `scope`, and its commands to `write_scope`.
    pub fn new(store: Store, scope: Scope, write_scope: Scope) -> ScopedStore {
        ScopedStore { store, scope, write_scope }
    }

    ungrouped_reads! {
        Store, |store| store;
        time_zone() -> Result<TimeZone>;
    }

    /// Executes a command within the scope.
    ///
    /// # Errors
    /// See [`Store::execute`].
    pub async fn execute<C: Command>(
        &self,
        writer: &Writer,
        context: &AuditContext,
        command: &C,
        now: i64,
    ) -> Result<CommandResult<C::Output>, CommitError> {
        match self.write_scope {
            Scope::All => self.store.execute(writer, context, command, now).await,
            Scope::Groups(_) => Err(CommitError::NotCommitted(StoreError::needs_all_groups())),
        }
    }

    /// Returns what a command would change within the scope, without changing it.
    ///
    /// # Errors
    /// See [`Store::dry_run`].
    pub async fn dry_run<C: Command>(
        &self,
        writer: &Writer,
        command: &C,
        now: i64,
    ) -> Result<Applied<C::Output>, CommitError> {
        match self.write_scope {
            Scope::All => self.store.dry_run(writer, command, now).await,
            Scope::Groups(_) => Err(CommitError::NotCommitted(StoreError::needs_all_groups())),
        }
    }

    reads! {
        Store, |store| store;
        agent(key: &str, now: i64) -> Result<Option<AgentRow>>;
        agent_info(agent: AgentId) -> Result<AgentInfo>;
        agent_names() -> Result<Vec<(AgentId, String, String)>>;
        agent_overrides(agent: AgentId) -> Result<AgentOverrides>;
        agent_parents() -> Result<BTreeMap<AgentId, AgentId>>;
        agent_summaries(only: Option<&[AgentId]>, now: i64) -> Result<Vec<AgentSummary>>;
        agents(filter: &AgentFilter, now: i64) -> Result<Vec<AgentRow>>;
        alerting(known: Option<u64>) -> Result<Option<AlertingConfig>>;
        aliases_by_address(addresses: &[&str]) -> Result<HashMap<String, String>>;
        all_agent_overrides() -> Result<HashMap<AgentId, AgentOverrides>>;
        all_alert_modes() -> Result<Vec<(crate::ConfigAlertMode, bool)>>;
        all_group_settings() -> Result<Vec<crate::GroupSettings>>;
        all_user_time_zones() -> Result<HashMap<String, String>>;
        audit(filter: &AuditFilter) -> Result<Vec<AuditRow>>;
        audit_count(filter: &AuditFilter) -> Result<u64>;
        audit_detail(id: u64) -> Result<Vec<AuditChange>>;
        backup_settings() -> Result<BackupSettings>;
        certificates() -> Result<Vec<(String, Secret)>>;
        channels() -> Result<Vec<NotificationChannel>>;
        check_run_history(from: i64, to: i64) -> Result<RunHistoryReport>;
        compaction() -> Result<CompactionSettings>;
        compound_modules() -> Result<Vec<ModuleRow>>;
        compounds() -> Result<Vec<CompoundAlert>>;
        count_agents() -> Result<u64>;
        count_modules(agent: Option<AgentId>) -> Result<u64>;
        count_purge(selection: &PurgeSelection) -> Result<PurgeCount>;
        data_sources() -> Result<crate::DataSources>;
        delivery_settings() -> Result<DeliverySettings>;
        diagnostics() -> Result<DatabaseDiagnostics>;
        scope_coverage(scope: &elpis_monitor::alert::Scope) -> Result<crate::ScopeCoverage>;
        event_count(filter: &EventFilter) -> Result<Option<u64>>;
        event_list(filter: &EventFilter) -> Result<EventList>;
        events(filter: &EventFilter) -> Result<Vec<EventRow>>;
        find_agents(name: &str) -> Result<Vec<(AgentId, String)>>;
        find_modules(filter: &ModulePattern) -> Result<Vec<(ModuleId, String, String)>>;
        first_scheduled() -> Result<Option<i64>>;
        general_settings() -> Result<GeneralSettings>;
        graph_points() -> Result<u32>;
        groups() -> Result<Vec<Group>>;
        history(module: &Module, from: i64, to: i64, limit: u32) -> Result<Vec<(i64, Value)>>;
        history_progress(history: &HistorySettings) -> Result<HistoryProgress>;
        history_settings() -> Result<HistorySettings>;
        host_name() -> Result<String>;
        jobs() -> Result<Vec<JobRow>>;
        latest_test(channel: u32, with_command_output: bool) -> Result<Option<NotificationRow>>;
        linked_problems(token: &str) -> Result<Option<(String, Vec<LinkedProblem>)>>;
        match_agents(words: &[String]) -> Result<WordMatches>;
        module(id: ModuleId) -> Result<Option<ModuleRow>>;
        module_alerts(row: &ModuleRow) -> Result<Vec<ModuleAlert>>;
        modules(filter: &ModuleFilter) -> Result<Vec<ModuleRow>>;
        modules_by_id(ids: &[ModuleId]) -> Result<Vec<ModuleRow>>;
        modules_by_severity(agent: AgentId, search: &str, limit: u32, offset: u32) -> Result<Vec<ModuleRow>>;
        modules_of_problems(ids: &[ModuleId], now: i64) -> Result<Vec<ModuleId>>;
        monitors_anything() -> Result<bool>;
        notification_log(query: &crate::NotificationLogQuery) -> Result<(Vec<NotificationRow>, u64)>;
        notifications(filter: &NotificationFilter) -> Result<Vec<NotificationRow>>;
        operating_systems() -> Result<Vec<(u16, String)>>;
        overview(now: i64) -> Result<Overview>;
        problem_outlines(now: i64, filter: &crate::ProblemFilter) -> Result<Vec<crate::Problem>>;
        problems(now: i64, query: ProblemQuery) -> Result<ProblemPage>;
        matching_problems(now: i64, filter: &crate::ProblemFilter, query: ProblemQuery) -> Result<ProblemPage>;
        resolve_agent(key: &str, now: i64) -> Result<Option<AgentRow>>;
        restore_pause() -> Result<RestorePause>;
        retention() -> Result<Retention>;
        rules() -> Result<Vec<RuleSettings>>;
        sample_sizes() -> Result<SampleSizes>;
        samples(module: &Module, from: i64, to: i64, max: u32) -> Result<Samples>;
        saved_state_text(writer: &Writer) -> Result<Option<String>>;
        sync_remotes() -> Result<Vec<crate::SyncRemoteRow>>;
        search_modules(search: &ModuleSearch) -> Result<(Vec<ModuleId>, u64)>;
        servers() -> Result<Vec<ServerRow>>;
        sparklines(modules: &[ModuleId], window: Window) -> Result<HashMap<ModuleId, Graph>>;
        status_overview(now: i64) -> Result<Overview>;
        suggest_module_names(words: &[&str]) -> Result<Vec<String>>;
        suggest_modules(words: &[&str]) -> Result<Vec<(ModuleId, String, String)>>;
        undelivered(now: i64) -> Result<Vec<UndeliveredSummary>>;
        user(name: &str) -> Result<Option<User>>;
        users() -> Result<Vec<UserRow>>;
    }

    reads! {
        SampleReader, |store| store.sample_reader();
        agent_graphs(agent: AgentId, modules: &[&Module], span: (i64, i64), now: i64) -> Result<Vec<ModuleHistory>>;
        module_events(module: ModuleId, span: (i64, i64), max_rows: u32) -> Result<(Vec<ModuleEvent>, bool)>;
        module_history(module: &Module, window: Window) -> Result<ModuleHistory>;
        newest_with_status(module: &Module, span: (i64, i64), max_rows: u32)
            -> Result<(Vec<(i64, Value)>, bool)>;
    }
}
