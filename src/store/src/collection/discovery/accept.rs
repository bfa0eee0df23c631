//! The command that turns discovered hosts into agents.

mod plan;

use super::{Host, Task, decode, hosts, known_agents, tasks};
use crate::admin::credentials;
use crate::admin::sites::assignment::setting_in_group;
use crate::collection::policies::{TemplateGrant, assign_templates};
use crate::db::agent_overrides;
use crate::db::changes::write::record_change;
use crate::db::command::{CommandScope, denied, json_ids};
use crate::db::statements::statements;
use crate::db::transaction::TxAbort;
use crate::monitoring::agents::commands::default_agent;
use crate::monitoring::agents::create::{add_modules_to, insert_agents_in_sites};
use crate::{Applied, AuditAction, AuditChange, Command, GroupTargets, StoreError};
use async_trait::async_trait;
use elpis_monitor::check::definition;
use elpis_monitor::{Agent, AgentId, Module, ModuleId, SettingValues};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use sqlx::mysql::MySqlConnection;
use std::collections::{BTreeSet, HashMap};

statements! {
    /// Serializes acceptance across tasks, whose ranges may overlap.
    LOCK_ALL_TASKS = "SELECT id_task FROM tdiscovery_task ORDER BY id_task FOR UPDATE";
    /// An agent with such a name would receive the reports of a sender that is not the discovered host.
    RESERVED_NAMES = "SELECT agent_name FROM tagent_identity UNION ALL SELECT name FROM tagent_pending";
    PROPOSALS = "SELECT h.id_host, h.proposal FROM JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$')) v \
        STRAIGHT_JOIN tdiscovery_host h ON h.id_host=v.id";
    LINK_AGENTS = "UPDATE JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$[0]', agent INT UNSIGNED PATH '$[1]', \
        created INT UNSIGNED PATH '$[2]')) v STRAIGHT_JOIN tdiscovery_host h ON h.id_host=v.id \
        SET h.id_agent=v.agent, h.id_created_agent=v.created, h.ignored=0";
    SET_PARENTS = "UPDATE JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$[0]', parent INT UNSIGNED PATH '$[1]')) v \
        STRAIGHT_JOIN tagent a ON a.id_agent=v.id SET a.id_parent=v.parent, a.cascade_protection=1 WHERE a.id_parent=0";
}

/// A template that accepting a host assigns.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TemplateProposal {
    /// The template's name.
    pub name: String,
    /// Whether the template belongs to the task's group rather than to all groups.
    pub is_group_owned: bool,
    /// The checks that returned no value.
    pub excluded: Vec<String>,
}

/// The agent that accepting a host creates. Stored as JSON, so fields may be added but never changed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct AgentProposal {
    /// The operating system (`tconfig_os.id_os`).
    pub os: u16,
    /// The system's own description.
    pub os_version: String,
    /// The agent's description.
    pub description: String,
    /// The variables for all templates.
    pub variables: SettingValues,
    /// The credentials that those variables name.
    pub credentials: Vec<String>,
    /// The templates.
    pub templates: Vec<TemplateProposal>,
    /// The ports that get a TCP check outside any template.
    pub port_checks: Vec<u16>,
}

/// The result of [`AcceptHosts`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Accepted {
    /// The number of agents that were created.
    pub created: usize,
    /// The number of hosts that have got an agent in another way since the scan.
    pub existing: usize,
}

/// Creates agents for a task's new or ignored hosts, with their parents, port checks and templates. Other hosts are skipped.
#[derive(Clone, Debug)]
pub struct AcceptHosts {
    /// The task's name.
    pub task: String,
    /// The IDs of at most [`AcceptHosts::BATCH_SIZE`] hosts.
    pub hosts: Vec<u32>,
}

impl AcceptHosts {
    /// The number of hosts in one transaction.
    pub const BATCH_SIZE: usize = 250;
}

/// A host that gets an agent.
struct NewAgent<'a> {
    host: &'a Host,
    proposal: AgentProposal,
    agent: Agent,
}

async fn prepare<'a>(
    c: &mut MySqlConnection,
    task: &Task,
    named: Vec<(&'a Host, String)>,
    now: i64,
) -> Result<Vec<NewAgent<'a>>, TxAbort> {
    let query = sqlx::query_as(PROPOSALS).bind(json_ids(named.iter().map(|(host, _)| host.id)));
    let rows: Vec<(u32, String)> = query.fetch_all(&mut *c).await?;
    let proposals: HashMap<u32, String> = rows.into_iter().collect();
    let mut new = Vec::new();
    for (host, name) in named {
        let proposal: AgentProposal = decode(proposals.get(&host.id).ok_or(sqlx::Error::RowNotFound)?)?;
        let agent = Agent {
            address: host.summary.address(),
            group: task.group,
            tags: task.settings.tags.clone(),
            os: proposal.os,
            os_version: proposal.os_version.clone(),
            comments: proposal.description.clone(),
            ..default_agent(&name, now)
        };
        new.push(NewAgent { host, proposal, agent });
    }
    Ok(new)
}

/// Fails unless the caller may use each credential, and each may be sent to its hosts.
async fn verify_credentials(
    c: &mut MySqlConnection,
    new: &[NewAgent<'_>],
    site: &str,
) -> Result<(), TxAbort> {
    let names: BTreeSet<String> =
        new.iter().flat_map(|one| one.proposal.credentials.iter().cloned()).collect();
    let usable = credentials::lock_shared(c, &names).await?;
    for NewAgent { proposal, agent, .. } in new {
        for name in &proposal.credentials {
            match usable.get(name) {
                Some(credential) if credential.targets.allows_in(&agent.address, Some(site)) => {}
                None if CommandScope::current().is_limited() => {
                    return Err(denied(&format!(
                        "the checks of {} need a credential that is not yours",
                        agent.address
                    ))
                    .into());
                }
                _ => {
                    return Err(StoreError::Conflict(format!(
                        "the credential {name} no longer exists or may not be sent to {}; scan again, then accept the hosts",
                        agent.address
                    ))
                    .into());
                }
            }
        }
    }
    Ok(())
}

/// Sets the parents that the new agents make possible, and returns the changes to agents that existed before.
async fn link_parents(
    c: &mut MySqlConnection,
    task: &Task,
    created: &BTreeSet<AgentId>,
) -> Result<Vec<AuditChange>, TxAbort> {
    let scope = CommandScope::current();
    let hosts = hosts::list(c, task.id, &scope.view).await?;
    let (agents, _) = known_agents::load(c, task.settings.scanned_site()).await?;
    let mut links = plan::parent_links(&hosts, &agents, created);
    let overrides =
        agent_overrides::load_by_ids(c, &json_ids(links.iter().map(|(child, _)| child.id.0))).await?;
    // An override means that a user has removed the agent's parent.
    let is_manual = |id| overrides.get(&id).is_some_and(|one| one.is_pinned(ModuleId(0), "parent"));
    links.retain(|(child, _)| scope.write.contains(child.group) && !is_manual(child.id));
    links.sort_by_key(|(child, _)| child.id);
    let rows: Value = links.iter().map(|(child, parent)| vec![child.id.0, parent.id.0]).collect();
    sqlx::query(SET_PARENTS).bind(rows.to_string()).execute(&mut *c).await?;
    links.retain(|(child, _)| !created.contains(&child.id));
    let (mut changed, mut affected) = (Vec::new(), Vec::new());
    for (child, parent) in links {
        changed.push(Agent { id: child.id, name: child.name.clone(), ..Agent::default() });
        let changes = vec![("parent".to_owned(), String::new(), parent.name.clone())];
        affected.push(AuditChange {
            changes,
            ..AuditChange::new(AuditAction::Changed, "agent", child.id.0, &child.name)
        });
    }
    record_change(c, changed.iter()).await?;
    Ok(affected)
}

/// Returns a check of a TCP port. It uses the agent's address and interval, so it follows changes of them.
fn port_check(port: u16) -> Result<Module, StoreError> {
    definition::parse(&format!("tcp auto:{port}"), Some(&format!("Port {port}")), 0)
        .map_err(StoreError::invalid)
}

async fn add_port_checks(c: &mut MySqlConnection, new: &[NewAgent<'_>], now: i64) -> Result<(), TxAbort> {
    let checks_of = |one: &NewAgent<'_>| -> Result<Vec<Module>, StoreError> {
        one.proposal.port_checks.iter().copied().map(port_check).collect()
    };
    let checks = new.iter().map(checks_of).collect::<Result<Vec<_>, _>>()?;
    let requests: Vec<(AgentId, &[Module])> =
        new.iter().zip(&checks).map(|(one, checks)| (one.agent.id, checks.as_slice())).collect();
    Box::pin(add_modules_to(c, &requests, now)).await.map(drop)
}

async fn assign(
    c: &mut MySqlConnection,
    task: &Task,
    new: &[NewAgent<'_>],
    now: i64,
) -> Result<Vec<AuditChange>, TxAbort> {
    // A policy of all groups is preferred, because it still applies after the agent has been moved to another group.
    let (mut global, mut in_group, is_limited) =
        (Vec::new(), Vec::new(), CommandScope::current().is_limited());
    for NewAgent { proposal, agent, .. } in new {
        for template in &proposal.templates {
            let grants = if is_limited || template.is_group_owned { &mut in_group } else { &mut global };
            grants.push(TemplateGrant {
                agent: agent.id,
                template: template.name.clone(),
                variables: proposal.variables.clone(),
                excluded: template.excluded.clone(),
            });
        }
    }
    let mut affected = Vec::new();
    for (owner, grants) in [(0, global), (task.group.0, in_group)] {
        if !grants.is_empty() {
            affected.extend(Box::pin(assign_templates(c, owner, &grants, now)).await?);
        }
    }
    Ok(affected)
}

#[async_trait]
impl Command for AcceptHosts {
    type Output = Accepted;
    const DESCRIPTION: &'static str = "accepting discovered hosts";

    fn group_targets(&self) -> GroupTargets {
        GroupTargets::CheckedByCommand
    }

    async fn apply(&self, c: &mut MySqlConnection, now: i64) -> Result<Applied<Accepted>, TxAbort> {
        sqlx::query(LOCK_ALL_TASKS).fetch_all(&mut *c).await?;
        let task = tasks::lock(c, &self.task).await?;
        let hosts = hosts::list(c, task.id, &CommandScope::current().view).await?;
        let site = task.settings.scanned_site();
        let (known, mut reserved) = known_agents::load(c, site).await?;
        reserved.extend(sqlx::query_scalar::<_, String>(RESERVED_NAMES).fetch_all(&mut *c).await?);
        let plan::Plan { named, existing } = plan::match_hosts(&hosts, &self.hosts, &known, &reserved);

        let mut new = prepare(c, &task, named, now).await?;
        verify_credentials(c, &new, site).await?;
        let agents: Vec<Agent> = new.iter().map(|one| one.agent.clone()).collect();
        // The agents are checked from where they were found, even if the group has been given another site since.
        let sites = vec![setting_in_group(c, task.group, site).await?; agents.len()];
        for (one, id) in
            new.iter_mut().zip(insert_agents_in_sites(c, &agents, &sites, "discovery", now).await?)
        {
            one.agent.id = id;
        }
        let links = new.iter().map(|one| vec![one.host.id, one.agent.id.0, one.agent.id.0]);
        let links: Value =
            links.chain(existing.iter().map(|(host, agent)| vec![*host, agent.0, 0])).collect();
        sqlx::query(LINK_AGENTS).bind(links.to_string()).execute(&mut *c).await?;

        let added = |one: &NewAgent<'_>| {
            AuditChange::new(AuditAction::Added, "agent", one.agent.id.0, &one.agent.name)
        };
        let mut affected: Vec<AuditChange> = new.iter().map(added).collect();
        if !new.is_empty() {
            let created = new.iter().map(|one| one.agent.id).collect();
            affected.extend(Box::pin(link_parents(c, &task, &created)).await?);
            add_port_checks(c, &new, now).await?;
            affected.extend(assign(c, &task, &new, now).await?);
        }
        Ok(Applied { output: Accepted { created: new.len(), existing: existing.len() }, affected })
    }
}
