//! Commands that add agents manually and change their settings.

use super::checks::named;
use super::lookup::{self, no_loop};
use super::modules::AGENTS;
use super::{Act, Applied, Change, Command, Touched, json_ids, tell};
use crate::batch::{Stop, write};
use crate::columns::{self, Reader};
use crate::create::{LOCK, insert_agent};
use crate::statements::statements;
use crate::{StoreError, agent_overrides};
use elpis_monitor::setting::{AGENT, IN_FILES, change};
use elpis_monitor::{Agent, AgentId, AgentOwn, AgentSettings, ModuleId, Wanted, plain_name};
use serde_json::{Value, json};
use sqlx::mysql::MySqlConnection;
use std::collections::HashMap;

/// The setting whose override is stored in a column of its own (`fixed_ip`).
const ADDRESS: &str = "address";
/// Maximum number of agents that one command may change.
const MOST: usize = 10_000;

statements! {
    GROUPS = "SELECT id_group, name FROM tgroup";
    PARENTS = "SELECT a.id_agent, a.name FROM JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$')) v \
        STRAIGHT_JOIN tagent a ON a.id_agent=v.id";
    UPDATE = "UPDATE JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$.i', al TEXT PATH '$.al', gr INT UNSIGNED PATH \
        '$.gr', pa INT UNSIGNED PATH '$.pa', co TEXT PATH '$.co', ad TEXT PATH '$.ad', fi TINYINT UNSIGNED PATH '$.fi', \
        iv INT UNSIGNED PATH '$.n', mo TINYINT UNSIGNED PATH '$.mo', di TINYINT UNSIGNED PATH '$.d', \
        qu TINYINT UNSIGNED PATH '$.qu', iu TINYINT UNSIGNED PATH '$.iu', ca TINYINT UNSIGNED PATH '$.ca', cu TEXT PATH '$.cu')) v STRAIGHT_JOIN tagent a ON a.id_agent=v.id \
        SET a.alias=v.al, a.id_group=v.gr, a.id_parent=v.pa, a.comments=v.co, a.address=v.ad, a.fixed_ip=v.fi, \
        a.`interval`=v.iv, a.mode=v.mo, a.disabled=v.di, a.quiet=v.qu, a.ignore_unknown=v.iu, a.cascade_protection=v.ca, \
        a.custom_id=v.cu";
}

/// Reads an agent and locks its row.
pub(super) async fn locked(c: &mut MySqlConnection, agent: AgentId) -> Result<Agent, Stop> {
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
    pub wanted: Wanted,
}

impl Command for AddAgent {
    /// The agent's ID, and whether the agent was created.
    type Done = (AgentId, bool);
    const DOING: &'static str = "adding an agent";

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
            return Err(StoreError::Invalid(text));
        }
        Ok(())
    }

    async fn apply(&self, c: &mut MySqlConnection, now: i64) -> Result<Applied<Self::Done>, Stop> {
        if let Some(id) = lookup::exact_agent(c, &self.name).await? {
            return Ok(Applied { done: (id, false), touched: Vec::new() });
        }
        // The agent has never reported.
        let agent = Agent { address: String::new(), last_contact: 0, ..named(&self.name, now) };
        let id = insert_agent(c, &agent, "the console", now).await?;
        if !self.wanted.is_empty() {
            set(c, &[Change::new(id, self.wanted.clone())], now).await?;
        }
        Ok(Applied::one((id, true), Touched::new(Act::Added, "agent", id.0, &self.name)))
    }
}

/// Changes the settings of agents atomically.
#[derive(Clone, Debug)]
pub struct SetAgents(pub Vec<Change<AgentId>>);

impl Command for SetAgents {
    type Done = ();
    const DOING: &'static str = "changing agents";

    fn check(&self) -> Result<(), StoreError> {
        match self.0.len() {
            n if n > MOST => {
                let text =
                    format!("cannot change {n} agents at once, the limit is {MOST}; split the request");
                Err(StoreError::Invalid(text))
            }
            _ => Ok(()),
        }
    }

    async fn apply(&self, c: &mut MySqlConnection, now: i64) -> Result<Applied<()>, Stop> {
        Ok(Applied { done: (), touched: set(c, &self.0, now).await? })
    }
}

/// Applies the updates and returns the agents that changed.
pub(super) async fn set(
    c: &mut MySqlConnection,
    changes: &[Change<AgentId>],
    now: i64,
) -> Result<Vec<Touched>, Stop> {
    let ids = json_ids(changes.iter().map(|change| change.id.0));
    let rows = sqlx::query(AGENTS).bind(&ids).fetch_all(&mut *c).await?;
    let stand: Vec<Agent> = rows
        .iter()
        .map(|row| columns::agent(&mut Reader::new(row)).map(|(agent, _)| agent))
        .collect::<Result<_, _>>()?;
    if let ([only], true) = (changes, stand.is_empty()) {
        return Err(
            StoreError::NotFound(format!("agent {}; `elpis agent list` lists all agents", only.id)).into()
        );
    }
    let groups: Vec<(u32, String)> = sqlx::query_as(GROUPS).fetch_all(&mut *c).await?;
    let groups: HashMap<u32, String> = groups.into_iter().collect();
    let parents: Vec<(u32, String)> = sqlx::query_as(PARENTS)
        .bind(json_ids(stand.iter().map(|agent| agent.parent.0)))
        .fetch_all(&mut *c)
        .await?;
    let parents: HashMap<u32, String> = parents.into_iter().collect();
    let mut owns = agent_overrides::of(c, &ids).await?;
    let by_id: HashMap<AgentId, &Change<AgentId>> =
        changes.iter().map(|change| (change.id, change)).collect();
    let (mut agents, mut touched, mut owned) = (Vec::new(), Vec::new(), Vec::new());
    let mut named: HashMap<String, (AgentId, String)> = HashMap::new();
    for agent in stand {
        let Some(wanted) = by_id.get(&agent.id) else { continue };
        let before = AgentSettings {
            group: groups.get(&agent.group.0).cloned().unwrap_or_default(),
            parent: parents.get(&agent.parent.0).cloned().unwrap_or_default(),
            own: owns.remove(&agent.id).unwrap_or_default(),
            agent,
        };
        let what = format!("agent {}", before.agent.alias);
        let value = |name: &str| AGENT.iter().find(|one| one.name == name).map(|one| (one.get)(&before));
        wanted.still_stands(&what, value)?;
        let (given_back, typed) = wanted.split(&["interval", "parent"]);
        let mut after = before.clone();
        let mut changed =
            change(AGENT, &mut after, &typed).map_err(|why| StoreError::Invalid(format!("{what}: {why}")))?;
        if after.parent != before.parent && !after.parent.is_empty() {
            // Record the parent's canonical name instead of the input, because an undo compares against it.
            if !named.contains_key(&after.parent) {
                let id = lookup::agent(c, &after.parent).await?;
                let (_, name) = sqlx::query_as::<_, (u32, String)>(PARENTS)
                    .bind(json_ids(std::iter::once(id.0)))
                    .fetch_one(&mut *c)
                    .await?;
                named.insert(after.parent.clone(), (id, name));
            }
            if let Some((id, name)) = named.get(&after.parent) {
                (after.agent.parent, after.parent) = (*id, name.clone());
            }
            changed
                .iter_mut()
                .filter(|one| one.name == "parent")
                .for_each(|one| one.values.1.clone_from(&after.parent));
            changed.retain(|one| one.values.0 != one.values.1);
        }
        let mut kept = keep(&mut after.own, &changed, &given_back);
        if given_back.iter().any(|name| name == ADDRESS) {
            after.agent.fixed_ip = false;
        } else if after.agent.fixed_ip && !before.agent.fixed_ip {
            kept.push(ADDRESS.to_owned());
        }
        if after == before {
            continue;
        }
        if after.group != before.group {
            after.agent.group = lookup::group(c, &after.group).await?;
        }
        if after.parent != before.parent {
            if after.parent.is_empty() {
                after.agent.parent = AgentId(0);
            }
            no_loop(c, lookup::PARENT, (after.agent.id.0, after.agent.parent.0), &what).await?;
        }
        if after.own.safe_mode != before.own.safe_mode {
            let add = "add it first";
            has_module(c, after.agent.id, &after.own.safe_mode, (&what, add)).await?;
        }
        let counts = |a: &AgentSettings| (a.agent.parent, a.own.cascade_module.clone());
        if !after.parent.is_empty() && counts(&after) != counts(&before) {
            let whose = format!("{what}: its parent {}", after.parent);
            let other = "set cascade_module to one of the parent's modules, or leave it empty for any module";
            has_module(c, after.agent.parent, &after.own.cascade_module, (&whose, other)).await?;
        }
        if after.own != before.own {
            owned.push((after.agent.id, after.own));
        }
        let line = Touched::new(Act::Changed, "agent", after.agent.id.0, &before.agent.alias).with(changed);
        touched.push(Touched { kept, ..line });
        agents.push(after.agent);
    }
    if !agents.is_empty() {
        let json = Value::Array(agents.iter().map(row).collect()).to_string();
        // Must run before the update, because it reads the old values.
        sqlx::query(write::RESCHEDULE).bind(now).bind(&json).execute(&mut *c).await?;
        sqlx::query(UPDATE).bind(&json).execute(&mut *c).await?;
        agent_overrides::write(c, &owned).await?;
        tell(c, agents.iter()).await?;
    }
    Ok(touched)
}

/// Fails if the agent has no module with this name. An agent without any modules is accepted, because it gets
/// them later.
async fn has_module(
    c: &mut MySqlConnection,
    agent: AgentId,
    name: &str,
    (whose, what_to_do): (&str, &str),
) -> Result<(), Stop> {
    if name.is_empty() {
        return Ok(());
    }
    let modules = lookup::modules(c, agent).await?;
    let is_there = modules.iter().any(|(_, one)| plain_name(one) == plain_name(name));
    match modules.is_empty() || is_there {
        true => Ok(()),
        false => Err(StoreError::Invalid(format!("{whose} has no module {name:?}; {what_to_do}")).into()),
    }
}

/// Turns changed settings that the next report would overwrite into overrides, and removes the `cleared`
/// ones. Returns the new overrides.
fn keep(
    own: &mut AgentOwn,
    changed: &[elpis_monitor::setting::Changed],
    given_back: &[String],
) -> Vec<String> {
    let itself = ModuleId(0);
    own.kept.retain(|(of, name)| *of != itself || !given_back.contains(name));
    let mut kept = Vec::new();
    for one in changed.iter().filter(|one| IN_FILES.contains(&one.name) && one.name != "description") {
        if !own.keeps(itself, one.name) && !given_back.iter().any(|name| name == one.name) {
            own.keep(itself, one.name);
            kept.push(one.name.to_owned());
        }
    }
    kept
}

/// Serializes an agent for `UPDATE` and for the statement that reschedules slots.
fn row(a: &Agent) -> Value {
    json!({
        "i": a.id.0, "al": a.alias, "gr": a.group.0, "pa": a.parent.0, "co": a.comments, "ad": a.address,
        "fi": u8::from(a.fixed_ip), "n": a.interval_s, "mo": a.mode as u8, "d": u8::from(a.disabled),
        "qu": u8::from(a.quiet), "iu": u8::from(a.ignore_unknown), "ca": u8::from(a.cascade_protection), "cu": a.custom_id,
    })
}
