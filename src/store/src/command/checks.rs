//! Commands that add network checks, copy them, and run one immediately.

use super::delete::{standing, touch};
use super::{Act, Applied, Command, Touched, lookup};
use crate::batch::Stop;
use crate::create::{COUNT_ROW, add_modules, insert_agent};
use crate::statements::statements;
use crate::{ServerKind, StoreError};
use elpis_monitor::{Agent, AgentId, Check, GroupId, Module, ModuleId};
use sqlx::mysql::MySqlConnection;
use std::collections::BTreeMap;

statements! {
    FORCE = "UPDATE tagent_module SET flag=1 WHERE id_agent_module=? AND delete_pending=0";
    CHECKS_OF = concat!("SELECT ", crate::columns::module_columns!(), " FROM tagent_module m WHERE m.id_agent=? \
        AND m.id_module=2 AND m.delete_pending=0 ORDER BY m.id_agent_module");
}

/// A check to add.
#[derive(Clone, Debug)]
pub struct NewCheck {
    /// Name of the agent, which is created if necessary; `None` = the agent named after the check's target.
    pub agent: Option<String>,
    /// The module, with its name, network type and `check`. The store assigns the agent, ID and position.
    pub module: Module,
}

/// Adds checks. An existing check with the same settings is left unchanged. Fails if a different module
/// already has the name.
#[derive(Clone, Copy, Debug)]
pub struct AddChecks<'a>(pub &'a [NewCheck]);

impl AddChecks<'_> {
    /// Maximum number of checks in one transaction.
    pub const MOST: usize = 500;
}

impl Command for AddChecks<'_> {
    /// The stored modules in request order, each with whether it was created.
    type Done = Vec<(Module, bool)>;
    const DOING: &'static str = "adding checks";

    fn check(&self) -> Result<(), StoreError> {
        for check in self.0 {
            let target = check.module.check.as_ref().map_or("", |c| c.target.as_str());
            let name = check.agent.as_deref().unwrap_or(target);
            let is_check = check.module.module_type.is_network() && check.module.is_check();
            if !is_check || name.is_empty() || name.len() > 255 {
                return Err(StoreError::Invalid(format!(
                    "the check {:?} requires a network module type, and an agent name or a target of \
                     at most 255 bytes",
                    check.module.name
                )));
            }
            if check.module.name.is_empty() || check.module.name.chars().count() > 600 {
                return Err(StoreError::Invalid("a check name must have 1 to 600 characters".to_owned()));
            }
        }
        Ok(())
    }

    async fn apply(&self, c: &mut MySqlConnection, now: i64) -> Result<Applied<Self::Done>, Stop> {
        let checks = self.0;
        // Group by agent, in name order.
        let mut by_agent: BTreeMap<String, Vec<usize>> = BTreeMap::new();
        for (i, check) in checks.iter().enumerate() {
            let target = check.module.check.as_ref().map(|c| c.target.clone()).unwrap_or_default();
            by_agent.entry(check.agent.clone().unwrap_or(target)).or_default().push(i);
        }
        // Lock agents first, then counters and rows in ID order, like every other writer.
        let mut agents: BTreeMap<AgentId, (String, Vec<usize>)> = BTreeMap::new();
        for (name, list) in by_agent {
            let id = insert_agent(c, &named(&name, now), "the console", now).await?;
            agents.entry(id).or_insert_with(|| (name, Vec::new())).1.extend(list);
        }
        // Lock all counters before the first agent's row, in the same order as a batch.
        for id in agents.keys() {
            sqlx::query(COUNT_ROW).bind(id.0).execute(&mut *c).await?;
        }
        let mut added: Vec<Option<(Module, bool)>> = vec![None; checks.len()];
        let mut touched = Vec::new();
        for (id, (agent, list)) in agents {
            let modules: Vec<Module> = list.iter().map(|i| checks[*i].module.clone()).collect();
            for (i, (module, new)) in list.into_iter().zip(add_modules(c, id, &modules, now).await?) {
                if !new && !is_same(&module, &checks[i].module) {
                    return Err(taken(&module).into());
                }
                if new {
                    touched.push(Touched::new(Act::Added, "module", module.id.0, &module.name).of(&agent));
                }
                added[i] = Some((module, new));
            }
        }
        Ok(Applied { done: added.into_iter().flatten().collect(), touched })
    }
}

/// Returns whether an existing check has the requested type and settings.
fn is_same(stands: &Module, asked: &Module) -> bool {
    let plain = |module: &Module| module.check.clone().map(|check| Check { forced: false, ..check });
    stands.module_type == asked.module_type && plain(stands) == plain(asked)
}

fn taken(stands: &Module) -> StoreError {
    let what = match &stands.check {
        Some(check) => format!("a check of {}", check.target),
        None => "reported by the agent".to_owned(),
    };
    StoreError::Taken(format!(
        "the check was not added: the agent already has a module {:?} (ID {}, {what}); choose another \
         name for the check, or delete that module first",
        stands.name, stands.id
    ))
}

/// Returns a default agent with this name, for agents that are created for a check or by an operator.
pub(super) fn named(name: &str, now: i64) -> Agent {
    Agent {
        name: name.to_owned(),
        alias: name.to_owned(),
        address: name.to_owned(),
        group: GroupId(10),
        interval_s: 300,
        os: 10,
        last_contact: now,
        ..Agent::default()
    }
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

impl Command for CopyChecks {
    /// Number of checks created.
    type Done = usize;
    const DOING: &'static str = "copying checks";

    async fn apply(&self, c: &mut MySqlConnection, now: i64) -> Result<Applied<usize>, Stop> {
        let (from, to) = (lookup::agent(c, &self.from).await?, lookup::agent(c, &self.to).await?);
        let from = super::agents::locked(c, from).await?;
        let to = super::agents::locked(c, to).await?;
        let rows = sqlx::query(CHECKS_OF).bind(from.id.0).fetch_all(&mut *c).await?;
        let mut checks = Vec::new();
        for row in &rows {
            let mut module = crate::columns::module(&mut crate::columns::Reader::new(row))?;
            let Some(check) = module.check.as_mut() else { continue };
            check.forced = false;
            let old = check.target.clone();
            if old == from.address || old == from.name {
                check.target = if to.address.is_empty() { to.name.clone() } else { to.address.clone() };
                module.name = module.name.replace(&old, &check.target);
            }
            checks.push(module);
        }
        if checks.is_empty() {
            return Err(StoreError::Invalid(format!("agent {} has no checks to copy", from.alias)).into());
        }
        let made = add_modules(c, to.id, &checks, now).await?;
        let new = made.iter().filter(|(_, new)| *new);
        let touched: Vec<Touched> = new
            .map(|(module, _)| Touched::new(Act::Added, "module", module.id.0, &module.name).of(&to.alias))
            .collect();
        Ok(Applied { done: touched.len(), touched })
    }
}

/// Runs a network check once, as soon as the node that owns it reads the change.
#[derive(Clone, Copy, Debug)]
pub struct RunCheck(pub ModuleId);

impl Command for RunCheck {
    type Done = ();
    const DOING: &'static str = "forcing a check run";

    async fn apply(&self, c: &mut MySqlConnection, _: i64) -> Result<Applied<()>, Stop> {
        let module = self.0;
        let stands = standing(c, module).await?;
        if stands.kind != u16::from(ServerKind::Network.number()) {
            let text =
                format!("module {module} is not a network check: its agent reports it on its own schedule");
            return Err(StoreError::Invalid(text).into());
        }
        // Every writer locks the agent's row before the rows of its modules.
        let alias = touch(c, stands.agent).await?;
        sqlx::query(FORCE).bind(module.0).execute(&mut *c).await?;
        Ok(Applied::one((), Touched::new(Act::Run, "module", module.0, &stands.name).of(&alias)))
    }
}
