//! The reads of groups, agents, modules, samples, problems and events within a scope.
//!
//! An agent's modules, samples and inventory are in the scope of its current group. An event stays in the group in which
//! it was recorded, even after its agent has been moved or deleted.

use crate::db::pool::{read, run};
use crate::db::scoped::{BindScope, Result, in_scope, reads, scoped_reads, ungrouped_reads};
use crate::db::statements::statements;
use crate::monitoring::agent_contacts::StoredContacts;
use crate::{
    AckLink, AgentRow, AgentSummary, DataSources, DeliverySettings, EventFilter, EventList, EventRow, Group,
    GroupSettings, ModuleEvent, ModuleFilter, ModuleHistory, ModulePattern, ModuleRow, ModuleSearch,
    NameMatches, Overview, Problem, ProblemFilter, ProblemPage, ProblemQuery, Samples, Scanned, ScopedStore,
    StoreError, WordMatches, boxed,
};
use elpis_monitor::graph::{Graph, Window};
use elpis_monitor::tags::TagCondition;
use elpis_monitor::{AgentId, AgentInfo, AgentOverrides, Module, ModuleId, SampleSink, Value};
use std::collections::{BTreeMap, HashMap, HashSet};
use std::ops::Range;

statements! {
    AGENT_IN_SCOPE = concat!("SELECT 1 FROM tagent WHERE id_agent=? AND ", in_scope!("id_group"));
    MODULES_IN_SCOPE = concat!("SELECT m.id_agent_module FROM JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$')) v \
        STRAIGHT_JOIN tagent_module m ON m.id_agent_module=v.id JOIN tagent a ON a.id_agent=m.id_agent WHERE ",
        in_scope!("a.id_group"));
}

/// Declares reads of one agent's data. They fail with [`StoreError::NotFound`] if `$agent` is outside the scope. The
/// check is a separate statement, because the history database has no agents to join.
macro_rules! agent_reads {
    ($type:ident, |$store:ident| $target:expr; $($name:ident($($arg:ident: $arg_type:ty),*) of $agent:expr => $output:ty;)+) => {$(
        #[doc = concat!("Calls [`", stringify!($type), "::", stringify!($name), "`](crate::", stringify!($type), "::", stringify!($name), ") if the agent is in the scope.")]
        #[$crate::boxed]
        pub async fn $name(&self, $($arg: $arg_type),*) -> $output {
            if !self.scope.is_all() {
                Box::pin(self.check_agent_in_scope($agent)).await?;
            }
            let $store = &self.store;
            $target.$name($($arg),*).await
        }
    )+};
}
pub(crate) use agent_reads;

impl ScopedStore {
    reads! {
        Store, |store| store;
        aliases_by_address(addresses: &[&str]) -> Result<HashMap<String, String>>;
        compound_modules() -> Result<Vec<ModuleRow>>;
        data_sources() -> Result<DataSources>;
        delivery_settings() -> Result<DeliverySettings>;
        ack_link(token: &str, now: i64) -> Result<Option<AckLink>>;
    }

    ungrouped_reads! {
        Store, |store| store;
        graph_points() -> Result<u32>;
        operating_systems() -> Result<Vec<(u16, String)>>;
    }

    scoped_reads! {
        Store, |store| store;
        agent(key: &str, now: i64) -> Result<Option<AgentRow>>;
        agent_names() -> Result<Vec<(AgentId, String, String)>>;
        family_parents(agent: AgentId, ancestors: usize) -> Result<BTreeMap<AgentId, AgentId>>;
        agent_summaries(only: Option<&[AgentId]>, now: i64) -> Result<Vec<AgentSummary>>;
        agents(now: i64) -> Result<Vec<AgentRow>>;
        agent_page(condition: &TagCondition, limit: Option<u32>, offset: u32, now: i64) -> Result<(Vec<AgentRow>, u64)>;
        all_agent_overrides() -> Result<HashMap<AgentId, AgentOverrides>>;
        all_group_settings() -> Result<Vec<GroupSettings>>;
        tag_counts(has_modules: bool) -> Result<BTreeMap<String, (usize, usize)>>;
        tagged_modules(is_needed: bool) -> Result<crate::TaggedModules>;
        count_modules(agent: Option<AgentId>) -> Result<u64>;
        event_count(filter: &EventFilter) -> Result<Option<u64>>;
        event_count_up_to(filter: &EventFilter, max: Option<u64>) -> Result<Option<u64>>;
        event_list(filter: &EventFilter) -> Result<EventList>;
        events(filter: &EventFilter) -> Result<Vec<EventRow>>;
        delayed_agents(check_nodes: &[String], report_nodes: &[String], now: i64) -> Result<HashSet<AgentId>>;
        find_agents(name: &str) -> Result<Vec<(AgentId, String)>>;
        masked_module_names() -> Result<Vec<(String, String)>>;
        module_names_among(names: &[String]) -> Result<Vec<String>>;
        find_modules(filter: &ModulePattern) -> Result<Vec<(ModuleId, String, String)>>;
        groups() -> Result<Vec<Group>>;
        match_agents(words: &[String]) -> Result<WordMatches>;
        matching_problems(now: i64, filter: &ProblemFilter, query: ProblemQuery) -> Result<ProblemPage>;
        module(id: ModuleId) -> Result<Option<ModuleRow>>;
        modules(filter: &ModuleFilter) -> Result<Vec<ModuleRow>>;
        modules_by_id(ids: &[ModuleId]) -> Result<Vec<ModuleRow>>;
        modules_of_problems(ids: &[ModuleId], now: i64) -> Result<Vec<ModuleId>>;
        monitors_anything() -> Result<bool>;
        overview(now: i64) -> Result<Overview>;
        problem_outlines(now: i64, filter: &ProblemFilter) -> Result<Vec<Problem>>;
        problems_with_overview(now: i64, filter: &ProblemFilter, query: ProblemQuery) -> Result<(ProblemPage, Overview)>;
        resolve_agent(key: &str, now: i64) -> Result<Option<AgentRow>>;
        search_modules(search: &ModuleSearch) -> Result<(Vec<ModuleId>, u64)>;
        search_names(search: &ModuleSearch) -> Result<NameMatches>;
        suggest_module_names(words: &[&str]) -> Result<Vec<String>>;
        suggest_modules(words: &[&str]) -> Result<Vec<(ModuleId, String, String)>>;
    }

    scoped_reads! {
        SampleReader, |store| store.sample_reader();
        module_events(module: ModuleId, span: (i64, i64), max_rows: u32) -> Result<(Vec<ModuleEvent>, bool)>;
    }

    agent_reads! {
        Store, |store| store;
        agent_contacts(agent: AgentId, now: i64) of agent => Result<StoredContacts>;
        agent_info(agent: AgentId) of agent => Result<AgentInfo>;
        agent_overrides(agent: AgentId) of agent => Result<AgentOverrides>;
        history(module: &Module, from: i64, to: i64, limit: u32) of module.agent => Result<Vec<(i64, Value)>>;
        inventory_items(agent: AgentId, section: &str) of agent => Result<Option<Vec<String>>>;
        samples(module: &Module, from: i64, to: i64, max: u32) of module.agent => Result<Samples>;
    }

    agent_reads! {
        SampleReader, |store| store.sample_reader();
        module_history(module: &Module, window: Window) of module.agent => Result<ModuleHistory>;
        newest_with_status(module: &Module, span: (i64, i64), max_rows: u32) of module.agent
            => Result<crate::Samples>;
    }

    /// Calls [`SampleReader::module_histories`](crate::SampleReader::module_histories) if the modules are in the scope.
    #[boxed]
    pub async fn module_histories(&self, rows: &[&ModuleRow], window: Window) -> Result<Vec<ModuleHistory>> {
        let modules = self.require_modules_in_scope(rows.iter().copied())?;
        self.store.sample_reader().module_histories(&modules, window).await
    }

    /// Calls [`SampleReader::scan_period`](crate::SampleReader::scan_period) if the modules are in the scope.
    #[boxed]
    pub async fn scan_period<S: SampleSink + Send + 'static>(
        &self,
        rows: &[ModuleRow],
        sinks: Vec<S>,
        period: Range<i64>,
    ) -> Result<(Vec<Scanned<S>>, bool)> {
        let modules = self.require_modules_in_scope(rows.iter())?;
        self.store.sample_reader().scan_period(&modules, sinks, period).await
    }

    fn require_modules_in_scope<'a>(
        &self,
        rows: impl Iterator<Item = &'a ModuleRow>,
    ) -> Result<Vec<&'a Module>> {
        rows.map(|row| match self.scope.contains(row.group.0) {
            true => Ok(&row.module),
            false => Err(StoreError::NotFound(format!("agent {}", row.module.agent))),
        })
        .collect()
    }

    /// Calls [`Store::sparklines`](crate::Store::sparklines) for those modules that are in the scope.
    #[boxed]
    pub async fn sparklines(&self, modules: &[ModuleId], window: Window) -> Result<HashMap<ModuleId, Graph>> {
        if self.scope.is_all() {
            return self.store.sparklines(modules, window).await;
        }
        let ids = serde_json::Value::from_iter(modules.iter().map(|id| id.0)).to_string();
        let mut conn = self.store.acquire().await?;
        let ids: Vec<u32> = run!(conn, "checking the groups of modules", |c| {
            Ok(sqlx::query_scalar(MODULES_IN_SCOPE)
                .bind(ids)
                .bind_scope(&self.scope)
                .fetch_all(&mut *c)
                .await?)
        })?;
        drop(conn);
        let modules: Vec<ModuleId> = ids.into_iter().map(ModuleId).collect();
        self.store.sparklines(&modules, window).await
    }

    pub(crate) async fn check_agent_in_scope(&self, agent: AgentId) -> Result<()> {
        read!(self.store, "checking an agent's group", |c| {
            let query = sqlx::query(AGENT_IN_SCOPE).bind(agent.0).bind_scope(&self.scope);
            match query.fetch_optional(&mut *c).await? {
                Some(_) => Ok(()),
                None => Err(StoreError::NotFound(format!("agent {agent}"))),
            }
        })
    }
}
