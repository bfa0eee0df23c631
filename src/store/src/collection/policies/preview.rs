//! Shows what saving a policy or a template would change.

use super::catalog::Catalog;
use super::commands::require_credentials;
use super::rules::pending_rules;
use super::state::{BATCH_AGENTS, PlannedAgent, PolicySet, read_agents};
use super::{PolicySpec, Removal, SavePolicy};
use crate::collection::templates;
use crate::db::pool::run;
use crate::db::transaction::TxAbort;
use crate::{Command, CommitError, ScopedStore, StoreError, boxed};
use elpis_monitor::setting::SettingChange;
use elpis_monitor::setting::compat::current_name;
use elpis_monitor::{AgentId, ModuleId};
use elpis_templates::{Item, ItemState};
use std::collections::{HashMap, HashSet};

const MAX_EXAMPLES: usize = 20;

/// One module in a preview.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PreviewItem {
    /// The agent's alias.
    pub agent: String,
    /// The module's name.
    pub module: String,
    /// What changes, or why the module is skipped.
    pub detail: String,
}

/// The modules that are affected in the same way.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PreviewGroup {
    /// Their number.
    pub count: u32,
    /// The first 20 of them.
    pub examples: Vec<PreviewItem>,
}

/// What a change would do.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Preview {
    /// The number of agents to which the policies would apply.
    pub agents: u32,
    /// New checks.
    pub added: PreviewGroup,
    /// Modules whose settings change.
    pub changed: PreviewGroup,
    /// Checks that are disabled.
    pub retired: PreviewGroup,
    /// Checks that are deleted with their history.
    pub deleted: PreviewGroup,
    /// Modules that do not follow the policy, or not with all their settings.
    pub skipped: PreviewGroup,
    /// The number of tables whose rows are known only after saving.
    pub pending_tables: u32,
}

impl PreviewGroup {
    fn add(&mut self, agent: &PlannedAgent, module: &str, detail: impl FnOnce() -> String) {
        self.count += 1;
        if self.examples.len() < MAX_EXAMPLES {
            let (agent, module) = (agent.state.agent.alias.clone(), module.to_owned());
            self.examples.push(PreviewItem { agent, module, detail: detail() });
        }
    }
}

fn describe(changes: &[SettingChange]) -> String {
    let describe = |change: &SettingChange| match (current_name(change.name), &change.values) {
        (name, (old, new)) if old == new => format!("{name}: changed"),
        (name, (old, new)) if old.is_empty() => format!("{name}: {new}"),
        (name, (old, new)) => format!("{name}: {old} → {}", if new.is_empty() { "empty" } else { new }),
    };
    changes.iter().map(describe).collect::<Vec<_>>().join("; ")
}

impl Preview {
    fn add(&mut self, agent: &PlannedAgent, policies: &HashSet<u32>) {
        let plan = &agent.plan;
        let names: HashMap<ModuleId, &str> =
            agent.state.modules.iter().map(|one| (one.id, one.name.as_str())).collect();
        let name = |id: &ModuleId| names.get(id).copied().unwrap_or_default();
        self.agents += u32::from(plan.policies.iter().any(|id| policies.contains(id)));
        self.pending_tables += plan.pending_tables;
        for (module, item) in &plan.creations {
            self.added.add(agent, &module.name, || format!("from the template {}", item.template));
        }
        for update in &plan.updates {
            let explanation = || plan.items.iter().find(|item| item.module == Some(update.module));
            if update.is_retirement {
                self.retired.add(agent, name(&update.module), || {
                    explanation().map(|item| item.detail.clone()).unwrap_or_default()
                });
            } else if !update.changes.is_empty() {
                self.changed.add(agent, name(&update.module), || describe(&update.changes));
            }
        }
        for module in &plan.deletions {
            self.deleted.add(agent, name(module), || "with its history".to_owned());
        }
        for Item { name, state, overridden, detail, .. } in
            plan.items.iter().filter(|item| policies.contains(&item.policy))
        {
            let settings = || overridden.iter().map(|name| current_name(name)).collect::<Vec<_>>().join(", ");
            match state {
                ItemState::Conflict | ItemState::Deleted | ItemState::Failed => {
                    self.skipped.add(agent, name, || detail.clone());
                }
                ItemState::Active if !overridden.is_empty() => {
                    self.skipped.add(agent, name, || format!("keeps its local value of {}", settings()));
                }
                ItemState::Active | ItemState::Retired => {}
            }
        }
    }
}

fn to_store_error(error: impl Into<CommitError>) -> StoreError {
    match error.into() {
        CommitError::NotCommitted(error) | CommitError::Unknown(error) => error,
        other => StoreError::Conflict(other.to_string()),
    }
}

impl ScopedStore {
    /// Returns what [`SavePolicy`] would change, or the error with which it would fail.
    #[boxed]
    pub async fn preview_policy(
        &self,
        spec: &PolicySpec,
        removal: Option<Removal>,
    ) -> Result<Preview, StoreError> {
        let command = SavePolicy { spec: spec.clone(), removal, create_only: false };
        command.check()?;
        let (scope, mut conn) = (
            self.command_scope(&command.group_targets()).await.map_err(to_store_error)?,
            self.store.acquire().await?,
        );
        let (mut catalog, mut policy) = run!(conn, "previewing a policy", |c| {
            let resolve = async {
                let (catalog, agents) = (Catalog::load(c).await?, read_agents(c).await?);
                let stored = command.resolve(c, &catalog, &agents).await?;
                let policy = catalog.resolve_one(&stored);
                require_credentials(c, &policy.credential_names()).await?;
                pending_rules(&catalog, &stored, &policy)?;
                Ok::<_, TxAbort>((catalog, stored))
            };
            scope.enter(Box::pin(resolve)).await.map_err(to_store_error)
        })?;
        drop(conn);
        // A new policy would be the youngest.
        policy.id = if policy.id == 0 { u32::MAX } else { policy.id };
        let ids = HashSet::from([policy.id]);
        catalog.policies.retain(|other| other.id != policy.id);
        catalog.policies.push(policy);
        Box::pin(self.preview(&catalog, &ids)).await
    }

    /// Returns what saving a template would change through the visible policies that use it.
    #[boxed]
    pub async fn preview_template(&self, source: &str) -> Result<Preview, StoreError> {
        let (template, mut conn) = (templates::parse(source)?, self.store.acquire().await?);
        let mut catalog = run!(conn, "previewing a template", |c| Catalog::load(c).await)?;
        drop(conn);
        let Ok(mut stored) = catalog.visible_template(&template.name, &self.scope).cloned() else {
            return Ok(Preview::default());
        };
        stored.source = template.source;
        catalog.replace_template(stored);
        let users = catalog.policies_using(&template.name).filter(|policy| self.scope.contains(policy.group));
        let ids = users.map(|policy| policy.id).collect();
        Box::pin(self.preview(&catalog, &ids)).await
    }

    async fn preview(&self, catalog: &Catalog, policies: &HashSet<u32>) -> Result<Preview, StoreError> {
        let set = PolicySet::new(catalog.resolve(&catalog.policies));
        let agents: Vec<AgentId> = self.store.agents_concerned(&set, policies).await?.into_iter().collect();
        let mut preview = Preview::default();
        for batch in agents.chunks(BATCH_AGENTS) {
            for agent in self.store.plan_agents(&set, batch).await? {
                if self.scope.contains(agent.state.agent.group.0) {
                    preview.add(&agent, policies);
                }
            }
        }
        Ok(preview)
    }
}
