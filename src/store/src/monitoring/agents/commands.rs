//! Commands that add agents manually and change their settings.

use crate::StoreError;
use crate::db::agent_overrides;
use crate::db::bulk::KEYS_PER_QUERY;
use crate::db::changes::write::record_change;
use crate::db::columns::{self, Reader};
use crate::db::command::lookup::{self, ensure_no_cycle};
use crate::db::command::{
    Applied, AuditAction, AuditChange, Command, CommandScope, GroupTargets, SettingsUpdate, agent_scope,
    denied, json_ids,
};
use crate::db::keep_alive::KeepAlive;
use crate::db::moves::{Move, Moves};
use crate::db::renames::Renames;
use crate::db::statements::statements;
use crate::db::transaction::TxAbort;
use crate::monitoring::agents::create::{LOCK, agents_by_name, insert_agent};
use crate::monitoring::custom_fields;
use crate::monitoring::modules::commands::AGENTS;
use crate::monitoring::traps::EnteredAddresses;
use async_trait::async_trait;
use elpis_monitor::alert::Rename;
use elpis_monitor::setting::{AGENT_SETTINGS, REPORTED_SETTINGS, ambiguity_warning, apply_changes};
use elpis_monitor::{
    Agent, AgentId, AgentMode, AgentOverrides, AgentSettings, ModuleId, SettingValues, normalize_name,
};
use serde_json::{Value, json};
use sqlx::mysql::MySqlConnection;
use std::collections::{HashMap, HashSet};

/// The setting whose override is stored in a column of its own (`fixed_ip`).
const ADDRESS: &str = "address";
/// Maximum number of agents that one command may change.
const MAX_AGENTS: usize = 10_000;

statements! {
    PARENTS = "SELECT a.id_agent, a.name, a.id_group FROM JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$')) v \
        STRAIGHT_JOIN tagent a ON a.id_agent=v.id";
    UPDATE = "UPDATE JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$.i', al TEXT PATH '$.al', gr INT UNSIGNED PATH \
        '$.gr', pa INT UNSIGNED PATH '$.pa', co TEXT PATH '$.co', ad TEXT PATH '$.ad', fi TINYINT UNSIGNED PATH '$.fi', \
        iv INT UNSIGNED PATH '$.n', mo TINYINT UNSIGNED PATH '$.mo', di TINYINT UNSIGNED PATH '$.d', \
        qu TINYINT UNSIGNED PATH '$.qu', iu TINYINT UNSIGNED PATH '$.iu', ca TINYINT UNSIGNED PATH '$.ca', cu TEXT PATH '$.cu', \
        os SMALLINT UNSIGNED PATH '$.os')) v STRAIGHT_JOIN tagent a ON a.id_agent=v.id \
        SET a.alias=v.al, a.id_group=v.gr, a.id_parent=v.pa, a.comments=v.co, a.address=v.ad, a.fixed_ip=v.fi, \
        a.`interval`=v.iv, a.mode=v.mo, a.disabled=v.di, a.quiet=v.qu, a.ignore_unknown=v.iu, a.cascade_protection=v.ca, \
        a.custom_id=v.cu, a.id_os=v.os";
}

/// Reads an agent and locks its row.
pub(crate) async fn lock_agent(c: &mut MySqlConnection, agent: AgentId) -> Result<Agent, TxAbort> {
    let row = sqlx::query(LOCK).bind(agent.0).fetch_optional(&mut *c).await?;
    let row = row.ok_or_else(|| StoreError::NotFound(format!("agent {agent}")))?;
    Ok(columns::agent(&mut Reader::new(&row))?.0)
}

/// Adds an agent that has no reports or checks yet. An existing agent with this name is left unchanged.
#[derive(Clone, Debug)]
pub struct AddAgent {
    /// Agent name.
    pub name: String,
    /// The agent's other settings.
    pub values: SettingValues,
}

#[async_trait]
impl Command for AddAgent {
    /// The agent's ID, and whether the agent was created.
    type Output = (AgentId, bool);
    const DESCRIPTION: &'static str = "adding an agent";

    fn group_targets(&self) -> GroupTargets {
        GroupTargets::CheckedByCommand
    }

    fn check(&self) -> Result<(), StoreError> {
        let name = self.name.trim();
        if name.is_empty()
            || name != self.name
            || name.chars().count() > 255
            || name.chars().any(char::is_control)
        {
            let text = format!(
                "{:?} is not a valid agent name: use 1 to 255 characters, with no space at either end",
                self.name
            );
            return Err(StoreError::invalid(text));
        }
        Ok(())
    }

    async fn apply(&self, c: &mut MySqlConnection, now: i64) -> Result<Applied<Self::Output>, TxAbort> {
        let group = self.values.get("group").map_or("", |name| name.trim());
        let group =
            agent_scope::claim_names(c, &[self.name.as_str()], group).await?.unwrap_or(lookup::DEFAULT_GROUP);
        if let Some(id) = lookup::exact_agent(c, &self.name).await? {
            return Ok(Applied { output: (id, false), affected: Vec::new() });
        }
        // The agent has never reported.
        let agent =
            Agent { address: String::new(), last_contact: 0, group, ..default_agent(&self.name, now) };
        let id = insert_agent(c, &agent, "the console", now).await?;
        if !self.values.is_empty() {
            let changes = update_agents(c, &[SettingsUpdate::new(id, self.values.clone())], now).await?;
            custom_fields::validate_values(c, &changes).await?;
        }
        Ok(Applied::single((id, true), AuditChange::new(AuditAction::Added, "agent", id.0, &self.name)))
    }
}

/// Changes the settings of agents atomically.
#[derive(Clone, Debug)]
pub struct SetAgents(pub Vec<SettingsUpdate<AgentId>>);

#[async_trait]
impl Command for SetAgents {
    type Output = ();
    const DESCRIPTION: &'static str = "changing agents";

    fn group_targets(&self) -> GroupTargets {
        GroupTargets::CheckedByCommand
    }

    fn check(&self) -> Result<(), StoreError> {
        match self.0.len() {
            n if n > MAX_AGENTS => {
                let text =
                    format!("cannot change {n} agents at once, the limit is {MAX_AGENTS}; split the request");
                Err(StoreError::invalid(text))
            }
            _ => Ok(()),
        }
    }

    async fn apply(&self, c: &mut MySqlConnection, now: i64) -> Result<Applied<()>, TxAbort> {
        let affected = update_agents(c, &self.0, now).await?;
        custom_fields::validate_values(c, &affected).await?;
        Ok(Applied { output: (), affected })
    }
}

/// Applies the updates and returns the agents that changed.
pub(crate) async fn update_agents(
    c: &mut MySqlConnection,
    changes: &[SettingsUpdate<AgentId>],
    now: i64,
) -> Result<Vec<AuditChange>, TxAbort> {
    let ids = json_ids(changes.iter().map(|change| change.id.0));
    let rows = sqlx::query(AGENTS).bind(&ids).fetch_all(&mut *c).await?;
    let mut current: Vec<Agent> = rows
        .iter()
        .map(|row| columns::agent(&mut Reader::new(row)).map(|(agent, _)| agent))
        .collect::<Result<_, _>>()?;
    let scope = CommandScope::current();
    current.retain(|agent| scope.view.contains(agent.group.0));
    current.iter().try_for_each(|agent| scope.require_write(agent.group.0))?;
    if let ([only], true) = (changes, current.is_empty()) {
        return Err(
            StoreError::NotFound(format!("agent {}; `elpis agent list` lists all agents", only.id)).into()
        );
    }
    let all_groups = lookup::groups(c).await?;
    let groups: HashMap<u32, String> = all_groups.iter().cloned().collect();
    let parents: Vec<(u32, String, u32)> = sqlx::query_as(PARENTS)
        .bind(json_ids(current.iter().map(|agent| agent.parent.0)))
        .fetch_all(&mut *c)
        .await?;
    let parents: HashMap<u32, (String, u32)> =
        parents.into_iter().map(|(id, name, group)| (id, (name, group))).collect();
    let (mut readdressed, mut moved, mut renames) = (Vec::new(), Vec::new(), Vec::new());
    let (mut moves, mut alert_tags, mut placements) = (HashMap::new(), Vec::new(), Vec::new());
    let mut overrides = agent_overrides::load_by_ids(c, &ids).await?;
    let by_id: HashMap<AgentId, &SettingsUpdate<AgentId>> =
        changes.iter().map(|change| (change.id, change)).collect();
    let (mut agents, mut affected, mut changed_overrides) = (Vec::new(), Vec::new(), Vec::new());
    let (mut toggled, mut entered) = (Vec::new(), EnteredAddresses::default());
    let mut resolved_parents = parents_by_name(c, changes).await?;
    let (mut links, mut references, mut keep_alive) = (Vec::new(), Vec::new(), KeepAlive::start());
    for agent in current {
        keep_alive.tick(c).await?;
        let Some(update) = by_id.get(&agent.id) else { continue };
        let parent = parents.get(&agent.parent.0);
        let is_parent_hidden = parent.is_some_and(|(_, group)| !scope.view.contains(*group));
        let before = AgentSettings {
            group: groups.get(&agent.group.0).cloned().unwrap_or_default(),
            parent: parent.filter(|_| !is_parent_hidden).map(|(name, _)| name.clone()).unwrap_or_default(),
            overrides: overrides.remove(&agent.id).unwrap_or_default(),
            agent,
        };
        let subject = format!("agent {}", before.agent.alias);
        update.ensure_unchanged(&subject, AGENT_SETTINGS, &before)?;
        let (cleared, values) = update.split(&["interval", "parent"]);
        let is_set = |name: &str| values.get(name).is_some_and(|value| !value.trim().is_empty());
        if is_parent_hidden && (is_set("parent") || is_set("cascade_module")) {
            return Err(denied(&format!("{subject} depends on an agent outside your groups")).into());
        }
        let mut after = before.clone();
        let mut changed = apply_changes(AGENT_SETTINGS, &mut after, &values)
            .map_err(|why| StoreError::invalid_in(&subject, why))?;
        if after.parent != before.parent && !after.parent.is_empty() {
            // Record the parent's canonical name instead of the input, because an undo compares against it.
            if !resolved_parents.contains_key(&after.parent) {
                let id = lookup::agent(c, &after.parent).await?;
                let (_, name, _) = sqlx::query_as::<_, (u32, String, u32)>(PARENTS)
                    .bind(json_ids(std::iter::once(id.0)))
                    .fetch_one(&mut *c)
                    .await?;
                resolved_parents.insert(after.parent.clone(), (id, name));
            }
            if let Some((id, name)) = resolved_parents.get(&after.parent) {
                (after.agent.parent, after.parent) = (*id, name.clone());
            }
            changed
                .iter_mut()
                .filter(|one| one.name == "parent")
                .for_each(|one| one.values.1.clone_from(&after.parent));
            changed.retain(|one| one.values.0 != one.values.1);
        }
        // The group's label, or its name in another case, is no change.
        if after.group != before.group
            && lookup::find_group(&all_groups, &after.group).is_ok_and(|id| id == before.agent.group)
        {
            after.group.clone_from(&before.group);
            changed.retain(|one| one.name != "group");
        }
        // Nor are the same tags in another order. The agent's row was read without them.
        if after.overrides.tags == before.overrides.tags {
            after.agent.tags.clone_from(&before.agent.tags);
        }
        let mut new_overrides = update_overrides(&mut after.overrides, &changed, &cleared);
        if cleared.iter().any(|name| name == ADDRESS) {
            after.agent.fixed_ip = false;
        } else if after.agent.fixed_ip && !before.agent.fixed_ip {
            new_overrides.push(ADDRESS.to_owned());
        }
        if after == before {
            continue;
        }
        if after.group != before.group {
            after.agent.group = lookup::find_group(&all_groups, &after.group)?;
            scope.require_write(after.agent.group.0)?;
            scope.require_no_gain(before.agent.group.0, after.agent.group.0)?;
            moved.push(after.agent.id);
            let (from, to) = (before.agent.group, after.agent.group);
            moves.extend(
                (from != to).then_some((after.agent.id, Move { from, to, subject: after.agent.id.0 })),
            );
        }
        alert_tags.push((after.agent.group.0, after.overrides.tags.alerts_added_to(&before.overrides.tags)));
        // An agent that disables itself has stopped reporting, which is unknown time.
        let is_off = |agent: &Agent| agent.disabled && agent.mode != AgentMode::AutoDisable;
        if is_off(&after.agent) != is_off(&before.agent) {
            toggled.push((after.agent.id, ModuleId(0), is_off(&after.agent)));
        }
        entered.add(&before, &after);
        if after.agent.address != before.agent.address {
            readdressed.push(after.agent.id.0);
        }
        if after.parent != before.parent {
            if after.parent.is_empty() {
                after.agent.parent = AgentId(0);
            }
            links.push((after.agent.id.0, after.agent.parent.0, subject.clone()));
        }
        crate::admin::pinning::validate_change(
            &subject,
            &before.overrides.pinned_nodes,
            &after.overrides.pinned_nodes,
        )?;
        let [from, to] = [&before, &after].map(|one| (one.overrides.site.clone(), one.agent.group));
        placements.extend((from != to).then_some((after.agent.id, from, to)));
        if after.overrides.safe_mode != before.overrides.safe_mode {
            references.push(ModuleReference {
                agent: after.agent.id,
                name: after.overrides.safe_mode.clone(),
                owner: subject.clone(),
                hint: "add it first",
            });
        }
        let cascade_source = |a: &AgentSettings| (a.agent.parent, a.overrides.cascade_module.clone());
        if !after.parent.is_empty() && cascade_source(&after) != cascade_source(&before) {
            references.push(ModuleReference {
                agent: after.agent.parent,
                name: after.overrides.cascade_module.clone(),
                owner: format!("{subject}: its parent {}", after.parent),
                hint: "set cascade_module to one of the parent's modules, or leave it empty for any module",
            });
        }
        if after.overrides != before.overrides {
            changed_overrides.push((after.agent.id, after.overrides));
        }
        let audit_change =
            AuditChange::new(AuditAction::Changed, "agent", after.agent.id.0, &before.agent.alias)
                .with_summary(ambiguity_warning(&values, &changed, false).unwrap_or_default())
                .with_changes(changed);
        affected.push(AuditChange { overrides: new_overrides, ..audit_change });
        // An alias that equals the agent's name still matches afterwards.
        if before.agent.alias != after.agent.alias && before.agent.alias != before.agent.name {
            let (from, to) = (before.agent.alias.clone(), after.agent.alias.clone());
            renames.push((
                after.agent.id.0,
                Rename {
                    agent: after.agent.clone(),
                    is_module: false,
                    from,
                    to,
                    hides_secret: false,
                    is_retired: false,
                },
            ));
        }
        agents.push(after.agent);
    }
    ensure_no_cycle(c, lookup::AGENT_PARENTS, links).await?;
    ensure_modules_exist(c, references).await?;
    crate::monitoring::alerts::tag_access::require_assignable(c, alert_tags, now).await?;
    crate::admin::credentials::usage::require_usable_by_agents(c, &readdressed).await?;
    Box::pin(crate::admin::sites::assignment::require_movable(c, &placements)).await?;
    if !agents.is_empty() {
        let json = Value::Array(agents.iter().map(to_json).collect()).to_string();
        // Must run before the update, because it reads the old values.
        sqlx::query(crate::db::changes::write::RESCHEDULE).bind(now).bind(&json).execute(&mut *c).await?;
        let exposed = if moved.is_empty() {
            None
        } else {
            crate::monitoring::alerts::compound::scope::exposed_groups(c).await?
        };
        sqlx::query(UPDATE).bind(&json).execute(&mut *c).await?;
        if !moved.is_empty() {
            crate::monitoring::alerts::compound::scope::require_no_new_exposure(c, exposed).await?;
            agent_scope::copy_groups_to_identities(c, &moved).await?;
        }
        agent_overrides::write(c, &changed_overrides).await?;
        Box::pin(entered.record(c, now)).await?;
        Box::pin(crate::monitoring::availability::record_disabled(c, &toggled, now)).await?;
        Box::pin(Renames::announce(c, renames, &mut affected)).await?;
        Box::pin(Moves::announce(c, moves, &mut affected, now)).await?;
        record_change(c, agents.iter()).await?;
    }
    Ok(affected)
}

/// Returns the ID and name of the parents that the updates give by name and that the caller may change. All others are
/// left to [`lookup::agent`].
async fn parents_by_name(
    c: &mut MySqlConnection,
    changes: &[SettingsUpdate<AgentId>],
) -> Result<HashMap<String, (AgentId, String)>, sqlx::Error> {
    let mut names: Vec<&str> =
        changes.iter().filter_map(|one| Some(one.values.get("parent")?.trim())).collect();
    names.retain(|name| !name.is_empty() && !name.starts_with("id:"));
    names.sort_unstable();
    names.dedup();
    let (mut parents, scope) = (agents_by_name(c, &names).await?, CommandScope::current());
    parents.retain(|_, parent| scope.view.contains(parent.group.0) && scope.write.contains(parent.group.0));
    Ok(parents.into_iter().map(|(key, parent)| (key, (parent.id, parent.name))).collect())
}

/// A module that a setting names.
struct ModuleReference {
    agent: AgentId,
    name: String,
    /// The agent's description and the advice, for the error.
    owner: String,
    hint: &'static str,
}

/// Fails if one of the modules does not exist. An agent without any modules is accepted, because it gets them later.
async fn ensure_modules_exist(
    c: &mut MySqlConnection,
    mut references: Vec<ModuleReference>,
) -> Result<(), TxAbort> {
    let mut seen = HashSet::new();
    references.retain(|one| !one.name.is_empty() && seen.insert((one.agent, one.name.clone())));
    for part in references.chunks(KEYS_PER_QUERY) {
        let agents: Vec<AgentId> = part.iter().map(|one| one.agent).collect();
        let modules = lookup::modules_by_agent(c, &agents).await?;
        for ModuleReference { agent, name, owner, hint } in part {
            let wanted = normalize_name(name);
            if modules.get(agent).is_some_and(|all| all.iter().all(|(_, one)| normalize_name(one) != wanted))
            {
                return Err(StoreError::invalid(format!("{owner} has no module {name:?}; {hint}")).into());
            }
        }
    }
    Ok(())
}

/// Turns changed settings that the next report would overwrite into overrides, and removes the `cleared`
/// ones. Returns the new overrides.
fn update_overrides(
    overrides: &mut AgentOverrides,
    changed: &[elpis_monitor::setting::SettingChange],
    cleared: &[String],
) -> Vec<String> {
    let agent_level = ModuleId(0);
    overrides.pinned.retain(|(module, name)| *module != agent_level || !cleared.contains(name));
    let mut new_overrides = Vec::new();
    for one in changed.iter().filter(|one| REPORTED_SETTINGS.contains(&one.name) && one.name != "description")
    {
        if !overrides.is_pinned(agent_level, one.name) && !cleared.iter().any(|name| name == one.name) {
            overrides.pin(agent_level, one.name);
            new_overrides.push(one.name.to_owned());
        }
    }
    new_overrides
}

/// Serializes an agent for `UPDATE` and for the statement that reschedules slots.
fn to_json(a: &Agent) -> Value {
    json!({
        "i": a.id.0, "al": a.alias, "gr": a.group.0, "pa": a.parent.0, "co": a.comments, "ad": a.address,
        "fi": u8::from(a.fixed_ip), "n": a.interval_s, "mo": a.mode as u8, "d": u8::from(a.disabled),
        "qu": u8::from(a.quiet), "iu": u8::from(a.ignore_unknown), "ca": u8::from(a.cascade_protection), "cu": a.custom_id,
        "os": a.os,
    })
}

/// Returns a default agent with this name, for agents that are created for a check or by an operator.
pub(crate) fn default_agent(name: &str, now: i64) -> Agent {
    Agent {
        name: name.to_owned(),
        alias: name.to_owned(),
        address: name.to_owned(),
        group: lookup::DEFAULT_GROUP,
        interval_s: 300,
        os: 10,
        last_contact: now,
        ..Agent::default()
    }
}
