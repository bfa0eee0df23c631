//! Reads policies, their agents and items, and the origin of a module's settings.

use super::PolicySpec;
use super::catalog::{Catalog, StoredPolicy, from_json};
use super::commands::to_spec;
use super::state::{read_agents, read_managed_module};
use crate::db::audit::values::displayed;
use crate::db::pool::{read, run};
use crate::db::scoped::{BindScope, agent_in_scope, in_scope, scoped_reads};
use crate::db::statements::statements;
use crate::{AgentSummary, ScopedStore, Store, StoreError, boxed};
use elpis_monitor::check::secret_names;
use elpis_monitor::format::natural_cmp;
use elpis_monitor::plugin::secrets;
use elpis_monitor::secret_url::UrlSecrets;
use elpis_monitor::setting::{FieldType, module_settings};
use elpis_monitor::{AgentId, Module, ModuleId, RollupStatus};
use elpis_templates::{Item, ItemKind, ItemState, conceal_variables};
use std::collections::{BTreeMap, HashMap, HashSet};

statements! {
    NOW = "SELECT CAST(UNIX_TIMESTAMP() AS SIGNED)";
    POLICY_AGENTS = "SELECT id_policy, id_agent FROM tpolicy_agent WHERE id_policy BETWEEN ? AND ?";
    ITEM_COUNTS = concat!("SELECT i.id_policy, i.state, i.is_overridden, COUNT(*) FROM tpolicy_item i \
        WHERE i.id_policy BETWEEN ? AND ? AND ", agent_in_scope!("i.id_agent"), " GROUP BY i.id_policy, i.state, i.is_overridden");
    ITEMS = concat!("SELECT i.id_agent, a.alias, i.item FROM (SELECT x.id_agent, x.position, \
        FIELD(x.state, 'failed', 'conflict', 'deleted', 'active', 'retired') AS severity FROM tpolicy_item x \
        JOIN tagent g ON g.id_agent=x.id_agent WHERE x.id_policy=? AND (?=0 OR x.state<>'active' OR x.is_overridden=1) AND ",
        in_scope!("g.id_group"), " ORDER BY severity, x.id_agent, x.position LIMIT ?) k \
        JOIN tpolicy_item i ON i.id_agent=k.id_agent AND i.position=k.position JOIN tagent a ON a.id_agent=i.id_agent \
        ORDER BY k.severity, a.alias, i.position");
    /// Only the items of reported modules are needed in full.
    MANAGED = concat!("SELECT i.id_agent_module, IF(m.id_module=2, NULL, i.item) FROM tpolicy_item i \
        JOIN tagent_module m ON m.id_agent_module=i.id_agent_module WHERE ", agent_in_scope!("i.id_agent"));
}

/// The number of a policy's items in each state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ItemCounts {
    /// Modules that follow the policy.
    pub active: u32,
    /// Those of them that have a local value.
    pub overridden: u32,
    /// Checks that are disabled because they are no longer wanted.
    pub retired: u32,
    /// Checks that users have deleted.
    pub deleted: u32,
    /// Items whose name another policy or a manual module has.
    pub conflicts: u32,
    /// Items that could not be applied.
    pub failed: u32,
}

impl ItemCounts {
    fn add(&mut self, state: &str, is_overridden: bool, count: u32) {
        *match state {
            "active" => &mut self.active,
            "retired" => &mut self.retired,
            "deleted" => &mut self.deleted,
            "conflict" => &mut self.conflicts,
            _ => &mut self.failed,
        } += count;
        self.overridden += if is_overridden && state == "active" { count } else { 0 };
    }
}

/// A policy with its status.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PolicyRow {
    /// The ID.
    pub id: u32,
    /// The settings.
    pub spec: PolicySpec,
    /// The worst status of its enabled agents.
    pub status: RollupStatus,
    /// The number of its agents.
    pub agents: u32,
    /// The number of its enabled agents in each status.
    pub agents_by_status: BTreeMap<RollupStatus, u32>,
    /// The number of its items.
    pub counts: ItemCounts,
    /// Whether its last change has not been applied to all agents yet.
    pub pending: bool,
    /// What could not be applied; empty = nothing.
    pub error: String,
    /// When its last change was applied, in Unix seconds; 0 = never.
    pub applied_at: i64,
}

/// An agent of a policy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PolicyAgent {
    /// The ID.
    pub id: AgentId,
    /// The name.
    pub name: String,
    /// The alias.
    pub alias: String,
    /// The status.
    pub status: RollupStatus,
}

/// An item of a template on one agent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PolicyItem {
    /// The agent.
    pub agent_id: AgentId,
    /// The agent's alias.
    pub agent: String,
    /// The template's name.
    pub template: String,
    /// The name of the module or table.
    pub name: String,
    /// The module, if the policy manages one.
    pub module: Option<ModuleId>,
    /// The state.
    pub state: ItemState,
    /// The settings that have a local value.
    pub overridden: Vec<String>,
    /// The explanation of any state but active.
    pub detail: String,
}

/// A setting that a template sets, or that differs from the policy's value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SettingOrigin {
    /// The setting's released key.
    pub name: String,
    /// The policy's value.
    pub policy_value: String,
    /// The current value. Secrets are hidden.
    pub value: String,
    /// Whether the two differ.
    pub overridden: bool,
}

/// Where a module's settings come from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ModuleOrigin {
    /// The policy's name.
    pub policy: String,
    /// Whether the caller may read the policy. That of an ancestor group also manages modules of its subgroups.
    pub is_policy_visible: bool,
    /// The template's name.
    pub template: String,
    /// The state.
    pub state: ItemState,
    /// The explanation of any state but active.
    pub detail: String,
    /// Why the template has these thresholds.
    pub reason: String,
    /// The settings.
    pub settings: Vec<SettingOrigin>,
}

/// What policies manage, and configuration files must therefore neither export nor prune.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PolicyManaged {
    /// The checks.
    pub checks: HashSet<ModuleId>,
    /// The settings of reported modules that follow a policy.
    pub settings: HashMap<ModuleId, Vec<String>>,
    /// The IDs of the alert rules.
    pub rules: HashSet<u32>,
}

/// Replaces the values of a policy's variables that may become a plugin's arguments.
fn conceal_spec(catalog: &Catalog, spec: &mut PolicySpec) {
    let variables_of = |name: &str| match catalog.template(name)? {
        // Shipped templates run no plugins.
        stored if stored.id == 0 => Some(Vec::new()),
        stored => stored.parse().ok().map(|template| template.argument_variables()),
    };
    // A template that cannot be read may use any variable.
    let known: Option<Vec<_>> = spec.templates.iter().map(|one| variables_of(&one.template)).collect();
    let known = known.map(|names| names.concat());
    let of_members = spec.members.iter_mut().map(|member| &mut member.variables);
    for values in spec.templates.iter_mut().map(|one| &mut one.variables).chain(of_members) {
        let names = known.clone().unwrap_or_else(|| values.keys().cloned().collect());
        conceal_variables(values, &names);
    }
    for name in spec.members.iter_mut().flat_map(|member| &mut member.excluded) {
        *name = secret_names::mask(name);
    }
}

fn setting_origins(module: &Module, item: &Item, is_editable: bool) -> Vec<SettingOrigin> {
    let (managed, mut origins) = (item.policy_values(module), Vec::new());
    let plugin = module.check.as_ref().map(|check| check.parameter("plugin"));
    let has_other_plugin = managed.get("plugin").map(String::as_str) != plugin;
    for setting in module_settings() {
        let Some(policy_value) = managed.get(setting.name) else { continue };
        let overridden = (setting.get)(module) != *policy_value;
        if overridden || item.applied.contains_key(setting.name) {
            let field_type = if has_other_plugin { setting.field_type } else { setting.type_for(module) };
            let show = |field_type, value: &str| match field_type {
                FieldType::Url(UrlSecrets::Arguments(of)) if !is_editable => secrets::conceal(of, value),
                _ => displayed(field_type, value),
            };
            let policy_value = show(field_type, policy_value);
            let (name, value) =
                (setting.name.to_owned(), show(setting.type_for(module), &(setting.get)(module)));
            origins.push(SettingOrigin { name, policy_value, value, overridden });
        }
    }
    origins
}

impl Store {
    async fn policy_catalog(&self) -> Result<Catalog, StoreError> {
        read!(self, "reading policies", |c| Catalog::load(c).await)
    }

    /// Returns the visible agents of the policies in a range of IDs.
    async fn agents_by_policy(
        &self,
        (first, last): (u32, u32),
    ) -> Result<HashMap<u32, Vec<AgentSummary>>, StoreError> {
        let mut conn = self.acquire().await?;
        let (rows, now) = run!(conn, "reading the agents of policies", |c| {
            let rows: Vec<(u32, u32)> =
                sqlx::query_as(POLICY_AGENTS).bind(first).bind(last).fetch_all(&mut *c).await?;
            Ok((rows, sqlx::query_scalar::<_, i64>(NOW).fetch_one(&mut *c).await?))
        })?;
        drop(conn);
        let ids: Vec<AgentId> =
            rows.iter().map(|(_, agent)| AgentId(*agent)).collect::<HashSet<_>>().into_iter().collect();
        let summaries = self.agent_summaries(Some(&ids), now).await?;
        let summaries: HashMap<u32, AgentSummary> =
            summaries.into_iter().map(|one| (one.agent.id.0, one)).collect();
        let mut agents = HashMap::<u32, Vec<AgentSummary>>::new();
        for (policy, agent) in rows {
            agents.entry(policy).or_default().extend(summaries.get(&agent).cloned());
        }
        Ok(agents)
    }

    async fn policy_rows(
        &self,
        catalog: &Catalog,
        policies: &[&StoredPolicy],
    ) -> Result<Vec<PolicyRow>, StoreError> {
        let ids = || policies.iter().map(|policy| policy.id);
        let Some(range) = ids().min().zip(ids().max()) else { return Ok(Vec::new()) };
        let (agents, mut conn) = (self.agents_by_policy(range).await?, self.acquire().await?);
        let (directory, counts) = run!(conn, "reading the status of policies", |c| {
            let query = sqlx::query_as(ITEM_COUNTS).bind(range.0).bind(range.1).bind_scope(self.scope());
            let counts: Vec<(u32, String, u8, i64)> = query.fetch_all(&mut *c).await?;
            Ok((read_agents(c).await?, counts))
        })?;
        let row = |policy: &&StoredPolicy| {
            let mut row = PolicyRow {
                id: policy.id,
                spec: to_spec(catalog, policy, &directory),
                pending: policy.revision != policy.applied_revision,
                error: policy.error.clone(),
                applied_at: policy.applied_at,
                ..PolicyRow::default()
            };
            if !self.editable().contains(policy.group) {
                conceal_spec(catalog, &mut row.spec);
            }
            for summary in agents.get(&policy.id).into_iter().flatten() {
                row.agents += 1;
                if !summary.agent.disabled {
                    *row.agents_by_status.entry(summary.severity).or_default() += 1;
                }
            }
            row.status = RollupStatus::for_group(row.agents_by_status.keys().copied());
            for (_, state, is_overridden, count) in counts.iter().filter(|(id, ..)| *id == policy.id) {
                row.counts.add(state, *is_overridden != 0, u32::try_from(*count).unwrap_or(u32::MAX));
            }
            row
        };
        Ok(policies.iter().map(row).collect())
    }

    /// Returns all policies, sorted by name.
    #[boxed]
    pub async fn policies(&self) -> Result<Vec<PolicyRow>, StoreError> {
        let catalog = self.policy_catalog().await?;
        let visible: Vec<_> =
            catalog.live_policies().filter(|policy| self.scope().contains(policy.group)).collect();
        self.policy_rows(&catalog, &visible).await
    }

    /// Returns the policy with this name, ignoring case.
    #[boxed]
    pub async fn policy(&self, name: &str) -> Result<PolicyRow, StoreError> {
        let catalog = self.policy_catalog().await?;
        let mut rows = self.policy_rows(&catalog, &[catalog.visible_policy(name, self.scope())?]).await?;
        rows.pop().ok_or_else(|| super::catalog::not_found(name))
    }

    /// Returns a policy's agents, the worst first.
    #[boxed]
    pub async fn policy_agents(&self, name: &str, limit: u32) -> Result<Vec<PolicyAgent>, StoreError> {
        let id = self.policy_catalog().await?.visible_policy(name, self.scope())?.id;
        let mut agents = self.agents_by_policy((id, id)).await?.remove(&id).unwrap_or_default();
        agents.sort_by(|a, b| {
            b.severity.cmp(&a.severity).then_with(|| natural_cmp(&a.agent.alias, &b.agent.alias))
        });
        let to_row = |AgentSummary { agent, severity, .. }| PolicyAgent {
            id: agent.id,
            name: agent.name,
            alias: agent.alias,
            status: severity,
        };
        Ok(agents.into_iter().take(limit as usize).map(to_row).collect())
    }

    /// Returns a policy's items, failures and conflicts first. Exceptions are those that are overridden or not active.
    #[boxed]
    pub async fn policy_items(
        &self,
        name: &str,
        exceptions_only: bool,
        limit: u32,
    ) -> Result<Vec<PolicyItem>, StoreError> {
        let catalog = self.policy_catalog().await?;
        let policy = catalog.visible_policy(name, self.scope())?;
        let (id, is_editable) = (policy.id, self.editable().contains(policy.group));
        let rows: Vec<(u32, String, String)> = read!(self, "reading the modules of a policy", |c| {
            let query = sqlx::query_as(ITEMS).bind(id).bind(exceptions_only).bind_scope(self.scope());
            Ok(query.bind(limit).fetch_all(&mut *c).await?)
        })?;
        let to_item = |(agent_id, agent, json): (u32, String, String)| {
            let Item { template, name, module, state, overridden, detail, .. } =
                from_json("tpolicy_item", &json)?;
            Ok(PolicyItem {
                agent_id: AgentId(agent_id),
                agent,
                template,
                name: if is_editable { name } else { secret_names::mask(&name) },
                module,
                state,
                overridden,
                detail,
            })
        };
        rows.into_iter().map(to_item).collect()
    }

    /// Returns where a module's settings come from; `None` = no policy manages it.
    #[boxed]
    pub async fn module_origin(&self, module: ModuleId) -> Result<Option<ModuleOrigin>, StoreError> {
        let mut conn = self.acquire().await?;
        let (found, is_editable) = run!(conn, "reading the policy of a module", |c| {
            let found = read_managed_module(c, module, self.scope()).await?;
            let is_editable = found.is_none()
                || self.editable().covers(self.scope())
                || read_managed_module(c, module, self.editable()).await?.is_some();
            Ok((found, is_editable))
        })?;
        drop(conn);
        let Some((module, item)) = found else { return Ok(None) };
        let catalog = self.policy_catalog().await?;
        let Some(policy) = catalog.live_policies().find(|policy| policy.id == item.policy) else {
            return Ok(None);
        };
        // If the template cannot be read, the policy shows why.
        let template = catalog.template(&item.template).and_then(|stored| stored.parse().ok());
        Ok(Some(ModuleOrigin {
            policy: policy.name.clone(),
            is_policy_visible: self.scope().contains(policy.group),
            reason: template.map(|template| template.reason_for(&item).to_owned()).unwrap_or_default(),
            settings: setting_origins(&module, &item, is_editable),
            template: item.template,
            state: item.state,
            detail: item.detail,
        }))
    }

    /// Returns the checks, settings and rules that policies manage.
    #[boxed]
    pub async fn policy_managed(&self) -> Result<PolicyManaged, StoreError> {
        let (catalog, mut conn) = (self.policy_catalog().await?, self.acquire().await?);
        let rows: Vec<(u32, Option<String>)> = run!(conn, "reading the modules of policies", |c| {
            Ok(sqlx::query_as(MANAGED).bind_scope(self.scope()).fetch_all(&mut *c).await?)
        })?;
        let rules =
            catalog.policies.iter().flat_map(|policy| policy.rules.values()).map(|link| link.id).collect();
        let mut managed = PolicyManaged { rules, ..PolicyManaged::default() };
        for (module, json) in rows {
            match json.map(|json| from_json::<Item>("tpolicy_item", &json)).transpose()? {
                Some(Item { kind: ItemKind::Reported, applied, overridden, .. }) => {
                    let following = applied.into_keys().filter(|name| !overridden.contains(name));
                    managed.settings.insert(ModuleId(module), following.collect());
                }
                _ => drop(managed.checks.insert(ModuleId(module))),
            }
        }
        Ok(managed)
    }
}

impl ScopedStore {
    scoped_reads! {
        Store, |store| store;
        policies() -> Result<Vec<PolicyRow>, StoreError>;
        policy(name: &str) -> Result<PolicyRow, StoreError>;
        policy_agents(name: &str, limit: u32) -> Result<Vec<PolicyAgent>, StoreError>;
        policy_items(name: &str, exceptions_only: bool, limit: u32) -> Result<Vec<PolicyItem>, StoreError>;
        module_origin(module: ModuleId) -> Result<Option<ModuleOrigin>, StoreError>;
        policy_managed() -> Result<PolicyManaged, StoreError>;
    }
}
