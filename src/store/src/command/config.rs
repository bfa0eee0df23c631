//! Applies a whole configuration file at once: groups, agents, checks and thresholds. Objects that the file
//! does not mention are left unchanged.

mod batches;

use super::checks::named;
use super::{Act, Applied, Change, Command, Touched, agents, groups, json_ids, lookup, modules};
use crate::batch::Stop;
use crate::create::{COUNT_ROWS, add_modules, insert_agent};
use crate::statements::statements;
use crate::{ServerKind, StoreError};
use elpis_monitor::setting::{MODULE, change};
use elpis_monitor::{Agent, AgentId, Module, ModuleId, ModuleType, Wanted, plain_name};
use sqlx::mysql::MySqlConnection;
use std::collections::{HashMap, HashSet};

statements! {
    STAND = "SELECT m.id_agent, m.id_agent_module, m.name, m.id_type_module, m.id_module \
        FROM JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$')) v STRAIGHT_JOIN tagent_module m \
        ON m.id_agent=v.id WHERE m.delete_pending=0";
}

/// Maximum number of modules in one transaction. [`Config::batches`] splits a larger file.
const MOST: usize = 5_000;

/// The desired configuration.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Config {
    /// Groups, with their settings.
    pub groups: Vec<ConfigGroup>,
    /// Agents, with their settings and modules.
    pub agents: Vec<ConfigAgent>,
}

/// A group in a configuration file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConfigGroup {
    /// Group name.
    pub name: String,
    /// The group's other settings.
    pub wanted: Wanted,
}

/// An agent in a configuration file.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ConfigAgent {
    /// Agent name.
    pub name: String,
    /// The agent's settings.
    pub wanted: Wanted,
    /// The agent's modules and checks.
    pub modules: Vec<ConfigModule>,
}

/// A module in a configuration file.
#[derive(Clone, Debug, PartialEq)]
pub struct ConfigModule {
    /// The module's name and type. A missing module is created from this.
    pub base: Module,
    /// Whether the file specifies the type. If so, an existing module must have that type.
    pub is_typed: bool,
    /// The module's settings.
    pub wanted: Wanted,
}

/// Creates missing objects and updates those that differ, atomically. Applying the same configuration again
/// changes nothing.
#[derive(Clone, Copy, Debug)]
pub struct ApplyConfig<'a>(pub &'a Config);

impl Command for ApplyConfig<'_> {
    type Done = ();
    const DOING: &'static str = "applying a configuration";

    fn check(&self) -> Result<(), StoreError> {
        let mut seen = HashSet::new();
        for agent in &self.0.agents {
            let mut names = HashSet::new();
            let twice = agent.modules.iter().find(|module| !names.insert(plain_name(&module.base.name)));
            let text = match twice {
                _ if !seen.insert(agent.name.as_str()) => {
                    format!("agent {} appears twice in the file", agent.name)
                }
                Some(module) => {
                    format!("agent {}: module {} appears twice in the file", agent.name, module.base.name)
                }
                None => continue,
            };
            return Err(StoreError::Invalid(text));
        }
        Ok(())
    }

    async fn apply(&self, c: &mut MySqlConnection, now: i64) -> Result<Applied<()>, Stop> {
        let mut touched = Vec::new();
        // Create all groups first, because a group's parent may appear later in the file.
        let mut ids = Vec::new();
        for group in &self.0.groups {
            match lookup::group(c, &group.name).await {
                Ok(id) => ids.push((id, &group.wanted)),
                Err(Stop::Error(StoreError::NotFound(_))) => {
                    let new = super::AddGroup { name: group.name.clone(), wanted: Wanted::new() };
                    new.check()?;
                    let Applied { done, touched: made } = new.apply(c, now).await?;
                    touched.extend(made);
                    ids.push((done, &group.wanted));
                }
                Err(other) => return Err(other),
            }
        }
        for (id, wanted) in ids {
            touched.extend(groups::set(c, id, wanted).await?);
        }
        // Handle new agents first, because no other writer waits for their rows. Apply settings last, because
        // they may refer to any agent or module in the file.
        let (mut new, mut standing) = (Vec::new(), Vec::new());
        for agent in &self.0.agents {
            if let Some(id) = lookup::exact_agent(c, &agent.name).await? {
                standing.push((id, agent));
                continue;
            }
            let name = &agent.name;
            if name.trim() != name || name.is_empty() || name.chars().count() > 255 {
                let text = format!(
                    "{name:?} is not a valid agent name: use 1 to 255 characters, with no space at either end"
                );
                return Err(StoreError::Invalid(text).into());
            }
            let row = Agent { address: String::new(), last_contact: 0, ..named(&agent.name, now) };
            let id = insert_agent(c, &row, "a configuration", now).await?;
            touched.push(Touched::new(Act::Added, "agent", id.0, &agent.name));
            add_missing(c, id, agent, agent.modules.iter().collect(), now, &mut touched).await?;
            new.push(Change::new(id, agent.wanted.clone()));
        }
        standing.sort_by_key(|(id, _)| *id);
        let stand = Standing::read(c, &standing).await?;
        // Lock all counters before the first agent's row, in the same order as a batch.
        let ids: Vec<u32> = standing.iter().map(|(id, _)| id.0).collect();
        COUNT_ROWS.run(c, &ids, |_| 8, |q, agent| q.add(*agent)).await?;
        for (id, agent) in &standing {
            let missing = agent.modules.iter().filter(|module| stand.find(*id, &module.base.name).is_none());
            add_missing(c, *id, agent, missing.collect(), now, &mut touched).await?;
        }
        agents::set(c, &new, now).await?;
        let changes: Vec<_> =
            standing.iter().map(|(id, agent)| Change::new(*id, agent.wanted.clone())).collect();
        touched.extend(agents::set(c, &changes, now).await?);
        let mut changes = Vec::new();
        for (id, agent) in standing {
            for module in &agent.modules {
                let Some(&(module_id, kind, is_check)) = stand.find(id, &module.base.name) else { continue };
                if module.is_typed && (kind != module.base.module_type || is_check != module.base.is_check())
                {
                    return Err(StoreError::Taken(format!(
                        "agent {} has a module {:?} of type {}, but the file specifies {}; delete the \
                         module first, or use another name",
                        agent.name,
                        module.base.name,
                        kind.name(),
                        module.base.module_type.name()
                    ))
                    .into());
                }
                changes.push(Change::new(module_id, module.wanted.clone()));
            }
        }
        if !changes.is_empty() {
            touched.extend(modules::set(c, &changes, now).await?);
        }
        Ok(Applied { done: (), touched })
    }
}

/// Creates the modules that the agent does not have yet.
async fn add_missing(
    c: &mut MySqlConnection,
    id: AgentId,
    agent: &ConfigAgent,
    missing: Vec<&ConfigModule>,
    now: i64,
    touched: &mut Vec<Touched>,
) -> Result<(), Stop> {
    let wanted = missing.into_iter().map(|module| described(&agent.name, module));
    let wanted = wanted.collect::<Result<Vec<Module>, StoreError>>()?;
    let made = add_modules(c, id, &wanted, now).await?;
    let new = made.iter().filter(|(_, new)| *new);
    touched.extend(
        new.map(|(module, _)| Touched::new(Act::Added, "module", module.id.0, &module.name).of(&agent.name)),
    );
    Ok(())
}

/// Existing modules by agent and name, read in one query without locks.
struct Standing(HashMap<(AgentId, String), (ModuleId, ModuleType, bool)>);

impl Standing {
    async fn read(c: &mut MySqlConnection, agents: &[(AgentId, &ConfigAgent)]) -> Result<Standing, Stop> {
        let ids = json_ids(agents.iter().map(|(id, _)| id.0));
        let rows: Vec<(u32, u32, String, u16, u16)> =
            sqlx::query_as(STAND).bind(ids).fetch_all(&mut *c).await?;
        let network = u16::from(ServerKind::Network.number());
        let known = rows.into_iter().filter_map(|(agent, id, name, kind, server)| {
            let kind = ModuleType::from_id(kind)?;
            Some(((AgentId(agent), plain_name(&name)), (ModuleId(id), kind, server == network)))
        });
        Ok(Standing(known.collect()))
    }

    fn find(&self, agent: AgentId, name: &str) -> Option<&(ModuleId, ModuleType, bool)> {
        self.0.get(&(agent, plain_name(name)))
    }
}

/// Builds a new module from its description in the file.
fn described(agent: &str, module: &ConfigModule) -> Result<Module, StoreError> {
    let mut new = module.base.clone();
    change(MODULE, &mut new, &module.wanted)
        .map_err(|why| StoreError::Invalid(format!("agent {agent}, module {}: {why}", module.base.name)))?;
    Ok(new)
}
