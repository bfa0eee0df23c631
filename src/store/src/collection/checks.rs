//! Commands that add network checks, copy them, and run one immediately, and the reads that prepare them.

use crate::db::bulk::KEYS_PER_QUERY;
use crate::db::command::{
    Applied, AuditAction, AuditChange, Command, CommandScope, GroupTargets, agent_scope, denied, json_ids,
    lookup,
};
use crate::db::pool::read;
use crate::db::statements::statements;
use crate::db::transaction::TxAbort;
use crate::monitoring::agents::commands::default_agent;
use crate::monitoring::agents::create::{add_modules, add_modules_to, agents_by_name, insert_agents};
use crate::monitoring::agents::delete::{existing_module, touch_agent};
use crate::{ScopedStore, ServerKind, StoreError, boxed};
use async_trait::async_trait;
use elpis_monitor::check::http::redirects_url_secret;
use elpis_monitor::check::plugin::redirects_argument_secret;
use elpis_monitor::{Agent, AgentId, Check, Module, ModuleId};
use sqlx::mysql::MySqlConnection;
use std::collections::BTreeMap;

statements! {
    FORCE = "UPDATE tagent_module SET flag=1 WHERE id_agent_module=? AND delete_pending=0";
    AGENT_CHECKS = concat!("SELECT ", crate::db::columns::module_columns!(), " FROM JSON_TABLE(?, '$[*]' \
        COLUMNS (id INT UNSIGNED PATH '$')) v STRAIGHT_JOIN tagent_module m ON m.id_agent=v.id \
        WHERE m.id_module=2 AND m.delete_pending=0");
}

/// Reads the checks of agents, in ID order.
pub(super) async fn read_checks(
    c: &mut MySqlConnection,
    agents: &[Agent],
) -> Result<Vec<Module>, sqlx::Error> {
    let ids = json_ids(agents.iter().map(|agent| agent.id.0));
    let rows = sqlx::query(AGENT_CHECKS).bind(ids).fetch_all(&mut *c).await?;
    let mut checks = crate::db::columns::modules(c, rows).await?;
    crate::db::encryption::modules::decrypt_modules(c, checks.iter_mut().collect()).await?;
    checks.sort_by_key(|module| module.id);
    Ok(checks)
}

impl ScopedStore {
    /// Returns the agents within the scope that have these names.
    #[boxed]
    pub async fn agents_with_names(&self, names: &[String]) -> Result<Vec<Agent>, StoreError> {
        let mut names: Vec<&str> = names.iter().map(String::as_str).collect();
        names.sort_unstable();
        names.dedup();
        let agents = read!(self.store, "reading agents", |c| Ok(agents_by_name(c, &names).await?))?;
        Ok(agents.into_values().filter(|agent| self.scope.contains(agent.group.0)).collect())
    }

    /// Returns the checks of the agents within the scope that have these names, each with its agent's name.
    #[boxed]
    pub async fn checks_of_agents(&self, names: &[String]) -> Result<Vec<(String, Module)>, StoreError> {
        let (agents, mut all) = (self.agents_with_names(names).await?, Vec::new());
        for part in agents.chunks(KEYS_PER_QUERY) {
            let checks = read!(self.store, "reading checks", |c| Ok(read_checks(c, part).await?))?;
            let names: BTreeMap<AgentId, &str> = part.iter().map(|one| (one.id, one.name.as_str())).collect();
            all.extend(
                checks.into_iter().filter_map(|one| Some(((*names.get(&one.agent)?).to_owned(), one))),
            );
        }
        Ok(all)
    }
}

/// A check to add.
#[derive(Clone, Debug)]
pub struct NewCheck {
    /// Name of the agent, which is created if necessary; `None` = the agent named after the check's target.
    pub agent: Option<String>,
    /// The module, with its name, network type and `check`. The store assigns the agent, ID and position.
    pub module: Module,
}

impl NewCheck {
    /// Returns the address of a new agent with these checks: their first target. It is the agent's name if they have
    /// none, or if one of them contacts the agent's address.
    pub fn agent_address<'a>(name: &str, checks: impl Iterator<Item = &'a NewCheck>) -> String {
        let targets = checks.filter_map(|new| Some(new.module.check.as_ref()?.target.as_str()));
        let targets: Vec<&str> = targets.filter(|target| !target.is_empty()).collect();
        targets.first().copied().filter(|_| !targets.contains(&"auto")).unwrap_or(name).to_owned()
    }
}

/// Adds checks. An existing check with the same settings is left unchanged. Fails if a different module
/// already has the name.
#[derive(Clone, Copy, Debug)]
pub struct AddChecks<'a>(pub &'a [NewCheck]);

impl AddChecks<'_> {
    /// Maximum number of checks in one transaction.
    pub const MAX_CHECKS: usize = 500;
}

#[async_trait]
impl Command for AddChecks<'_> {
    /// The stored modules in request order, each with whether it was created.
    type Output = Vec<(Module, bool)>;
    const DESCRIPTION: &'static str = "adding checks";

    fn group_targets(&self) -> GroupTargets {
        GroupTargets::CheckedByCommand
    }

    fn check(&self) -> Result<(), StoreError> {
        for check in self.0 {
            let target = check.module.check.as_ref().map_or("", |c| c.target.as_str());
            let name = check.agent.as_deref().unwrap_or(target);
            let is_check = check.module.module_type.is_network() && check.module.is_check();
            if !is_check || name.is_empty() || name.len() > 255 {
                return Err(StoreError::invalid(format!(
                    "the check {:?} requires a network module type, and an agent name or a target of \
                     at most 255 bytes",
                    check.module.name
                )));
            }
            if check.module.name.is_empty() || check.module.name.chars().count() > 600 {
                return Err(StoreError::invalid("a check name must have 1 to 600 characters"));
            }
        }
        Ok(())
    }

    async fn apply(&self, c: &mut MySqlConnection, now: i64) -> Result<Applied<Self::Output>, TxAbort> {
        self.add(c, "", now).await
    }
}

impl AddChecks<'_> {
    /// `group` names the group of new agents; empty = the default.
    pub(super) async fn add(
        &self,
        c: &mut MySqlConnection,
        group: &str,
        now: i64,
    ) -> Result<Applied<Vec<(Module, bool)>>, TxAbort> {
        let checks = self.0;
        // Group by agent, in name order.
        let mut by_agent: BTreeMap<String, Vec<usize>> = BTreeMap::new();
        for (i, check) in checks.iter().enumerate() {
            let target = check.module.check.as_ref().map(|c| c.target.clone()).unwrap_or_default();
            by_agent.entry(check.agent.clone().unwrap_or(target)).or_default().push(i);
        }
        let names: Vec<&str> = by_agent.keys().map(String::as_str).collect();
        let group = match agent_scope::claim_for_checks(c, &names, group).await? {
            Some(claimed) => claimed,
            None if group.is_empty() => lookup::DEFAULT_GROUP,
            None => lookup::writable_group(c, group).await?,
        };
        if let Some(name) = names.iter().find(|name| elpis_monitor::alert::name_list::has_tags(name))
            && lookup::exact_agent(c, name).await?.is_none()
        {
            let text =
                format!("a check belongs to one agent; to add it to all that match {name:?}, use a policy");
            return Err(StoreError::field("agent", text).into());
        }
        // Lock agents first, then counters and rows in ID order, like every other writer.
        let new_agent = |(name, list): (&String, &Vec<usize>)| {
            let address = NewCheck::agent_address(name, list.iter().map(|i| &checks[*i]));
            Agent { group, address, ..default_agent(name, now) }
        };
        let rows: Vec<Agent> = by_agent.iter().map(new_agent).collect();
        let ids = insert_agents(c, &rows, "the console", now).await?;
        let mut agents: BTreeMap<AgentId, (String, Vec<usize>)> = BTreeMap::new();
        for (id, (name, list)) in ids.into_iter().zip(by_agent) {
            agents.entry(id).or_insert_with(|| (name, Vec::new())).1.extend(list);
        }
        // Another writer may have created one of the agents in the meantime.
        agent_scope::require_ids(c, &agents.keys().copied().collect::<Vec<_>>()).await?;
        let modules: Vec<Vec<Module>> = agents
            .values()
            .map(|(_, list)| list.iter().map(|i| checks[*i].module.clone()).collect())
            .collect();
        let requests: Vec<(AgentId, &[Module])> =
            agents.keys().copied().zip(modules.iter().map(Vec::as_slice)).collect();
        let stored = add_modules_to(c, &requests, now).await?;
        let mut added: Vec<Option<(Module, bool)>> = vec![None; checks.len()];
        let mut affected = Vec::new();
        for ((agent, list), stored) in agents.into_values().zip(stored) {
            for (i, (module, new)) in list.into_iter().zip(stored) {
                if !new && !is_same(&module, &checks[i].module) {
                    return Err(name_conflict(&module).into());
                }
                if new {
                    affected.push(
                        AuditChange::new(AuditAction::Added, "module", module.id.0, &module.name)
                            .with_agent(&agent),
                    );
                }
                added[i] = Some((module, new));
            }
        }
        Ok(Applied { output: added.into_iter().flatten().collect(), affected })
    }
}

/// Returns whether an existing check has the requested type and settings.
fn is_same(existing: &Module, requested: &Module) -> bool {
    let unforced = |module: &Module| module.check.clone().map(|check| Check { forced: false, ..check });
    existing.module_type == requested.module_type && unforced(existing) == unforced(requested)
}

fn name_conflict(existing: &Module) -> StoreError {
    let origin = match &existing.check {
        Some(_) if existing.is_push() => "a push check".to_owned(),
        Some(check) => format!("a check of {}", check.target),
        None => "reported by the agent".to_owned(),
    };
    StoreError::Conflict(format!(
        "the check was not added: the agent already has a module {:?} (ID {}, {origin}); choose another \
         name for the check, or delete that module first",
        existing.name, existing.id
    ))
}

/// Copies one agent's checks to another agent. A target that is the source agent's address becomes the
/// destination agent's address.
#[derive(Clone, Debug)]
pub struct CopyChecks {
    /// The source agent: its name, alias or `id:N`.
    pub from: String,
    /// The destination agent: its name, alias or `id:N`.
    pub to: String,
}

#[async_trait]
impl Command for CopyChecks {
    /// Number of checks created.
    type Output = usize;
    const DESCRIPTION: &'static str = "copying checks";

    fn group_targets(&self) -> GroupTargets {
        GroupTargets::CheckedByCommand
    }

    async fn apply(&self, c: &mut MySqlConnection, now: i64) -> Result<Applied<usize>, TxAbort> {
        // The copies contain the source's secrets, so being allowed to view it is not enough.
        let (from, to) = (lookup::agent(c, &self.from).await?, lookup::agent(c, &self.to).await?);
        let from = crate::monitoring::agents::commands::lock_agent(c, from).await?;
        let to = crate::monitoring::agents::commands::lock_agent(c, to).await?;
        let mut checks = read_checks(c, std::slice::from_ref(&from)).await?;
        for module in &mut checks {
            let Some(check) = module.check.as_mut() else { continue };
            check.forced = false;
            let old = check.target.clone();
            if !old.is_empty() && (old == from.address || old == from.name) {
                let new = if to.address.is_empty() { &to.name } else { &to.address };
                let original = check.clone();
                elpis_monitor::check::http::replace_host(check, &old, new);
                check.target.clone_from(new);
                let is_redirected =
                    redirects_url_secret(&original, check) || redirects_argument_secret(&original, check);
                if is_redirected && !CommandScope::current().is_unrestricted() {
                    let why = format!(
                        "a copy of {:?} would send the secret in its URL or arguments to another host",
                        module.name
                    );
                    return Err(denied(&why).into());
                }
                module.name = module.name.replace(&old, new);
            }
        }
        if checks.is_empty() {
            return Err(StoreError::invalid(format!("agent {} has no checks to copy", from.alias)).into());
        }
        let stored = add_modules(c, to.id, &checks, now).await?;
        let new = stored.iter().filter(|(_, new)| *new);
        let affected: Vec<AuditChange> = new
            .map(|(module, _)| {
                AuditChange::new(AuditAction::Added, "module", module.id.0, &module.name)
                    .with_agent(&to.alias)
            })
            .collect();
        Ok(Applied { output: affected.len(), affected })
    }
}

/// Runs a network check once, as soon as the node that owns it reads the change.
#[derive(Clone, Copy, Debug)]
pub struct RunCheck(pub ModuleId);

#[async_trait]
impl Command for RunCheck {
    type Output = ();
    const DESCRIPTION: &'static str = "forcing a check run";

    fn group_targets(&self) -> GroupTargets {
        GroupTargets::CheckedByCommand
    }

    async fn apply(&self, c: &mut MySqlConnection, _: i64) -> Result<Applied<()>, TxAbort> {
        let module = self.0;
        let existing = existing_module(c, module).await?;
        if existing.kind != u16::from(ServerKind::Network.number()) {
            let text =
                format!("module {module} is not a network check: its agent reports it on its own schedule");
            return Err(StoreError::invalid(text).into());
        }
        if existing.is_push {
            let text =
                format!("module {module} is a push check, which Elpis does not run: its job calls its URL");
            return Err(StoreError::invalid(text).into());
        }
        // Every writer locks the agent's row before the rows of its modules.
        let alias = touch_agent(c, existing.agent).await?;
        sqlx::query(FORCE).bind(module.0).execute(&mut *c).await?;
        Ok(Applied::single(
            (),
            AuditChange::new(AuditAction::Run, "module", module.0, &existing.name).with_agent(&alias),
        ))
    }
}
