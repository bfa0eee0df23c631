//! Commands that create, change and delete compound alerts. Each compound alert has a module, which rules,
//! pages and users treat like any other module.

use super::delete::DeleteModule;
use super::{Act, Applied, Command, Touched, lookup};
use crate::StoreError;
use crate::alerts::{Compound, compounds};
use crate::batch::Stop;
use crate::bulk::{Binder, Bulk};
use crate::create::add_modules;
use crate::statements::statements;
use elpis_monitor::alert::{Named, Operation, elements_typed};
use elpis_monitor::setting::{Setting, Typed, change, line};
use elpis_monitor::{AgentId, Module, ModuleId, ModuleType, Wanted, plain_name};
use sqlx::mysql::MySqlConnection;

statements! {
    INSERT_COMPOUND = "INSERT INTO talert_compound (name, id_agent_module) VALUES (?, ?)";
    COMPOUND_ID = "SELECT id FROM talert_compound WHERE id_agent_module=?";
    DROP_ELEMENTS = "DELETE FROM talert_compound_elements WHERE id_alert_compound=?";
    // Deletes every compound alert whose module was deleted, even if it was deleted like an ordinary module.
    DROP_COMPOUNDS = "DELETE c, e FROM talert_compound c LEFT JOIN talert_compound_elements e ON e.id_alert_compound=c.id \
        LEFT JOIN tagent_module m ON m.id_agent_module=c.id_agent_module AND m.delete_pending=0 WHERE m.id_agent_module IS NULL";
}

pub(super) const ELEMENTS: Bulk = Bulk {
    head: "INSERT INTO talert_compound_elements (id_alert_compound, position, operation, id_agent_module) VALUES ",
    row: "(?,?,?,?)",
    tail: "",
    repeatable: false,
};

/// Settings of compound alerts.
pub static COMPOUND: &[Setting<Compound>] = &[
    setting!(
        "agent",
        "Agent",
        ..=255,
        "The agent that the compound alert belongs to; it cannot be changed later",
        |c| c.agent
    ),
    setting!(
        "when",
        "Condition",
        Typed::Text,
        "Modules that must be critical or have no data, such as \"ping on web-1 and ping on web-2\". \
         Combine them with and, or, xor and not; the condition is evaluated from left to right",
        |c| c.when.clone(),
        |c, typed| {
            elements_typed(typed)?;
            c.when = line(typed, 4_000)?;
        }
    ),
];

/// Creates a compound alert, or updates the existing one with this name.
#[derive(Clone, Debug)]
pub struct PutCompound {
    /// Name of the compound alert.
    pub name: String,
    /// The settings to apply.
    pub wanted: Wanted,
}

fn invalid(text: String) -> Stop {
    StoreError::Invalid(text).into()
}

impl Command for PutCompound {
    /// The compound alert's module.
    type Done = ModuleId;
    const DOING: &'static str = "changing a compound alert";

    fn check(&self) -> Result<(), StoreError> {
        match line(&self.name, 100) {
            Ok(name) if !name.is_empty() => Ok(()),
            _ => Err(StoreError::Invalid(format!(
                "{:?} is not a valid alert name: use 1 to 100 characters",
                self.name
            ))),
        }
    }

    async fn apply(&self, c: &mut MySqlConnection, now: i64) -> Result<Applied<ModuleId>, Stop> {
        let name = self.name.trim();
        sqlx::query(DROP_COMPOUNDS).execute(&mut *c).await?;
        let all = compounds(c).await?;
        let stands = all.iter().find(|one| plain_name(&one.name) == plain_name(name));
        let mut after = stands.cloned().unwrap_or_default();
        let mut changed = change(COMPOUND, &mut after, &self.wanted)
            .map_err(|why| invalid(format!("compound alert {name}: {why}")))?;
        if after.agent.is_empty() || after.when.is_empty() {
            return Err(invalid(format!(
                "compound alert {name}: specify the agent that it belongs to (`agent`) and its \
                 condition (`when`)"
            )));
        }
        if let Some(stands) = stands.filter(|stands| stands.agent != after.agent) {
            if lookup::agent(c, &after.agent).await? != stands.owner {
                return Err(invalid(format!(
                    "compound alert {name} belongs to agent {}; to move it, delete it and create it on \
                     the other agent",
                    stands.agent
                )));
            }
            // The same agent, referred to by another name.
            after.agent.clone_from(&stands.agent);
            changed.retain(|one| one.name != "agent");
        }
        if let Some(stands) = stands.filter(|_| changed.is_empty()) {
            return Ok(Applied { done: stands.module, touched: Vec::new() });
        }
        let agent = match stands {
            Some(stands) => stands.owner,
            None => lookup::agent(c, &after.agent).await?,
        };
        let mut elements = Vec::new();
        for (operation, named) in elements_typed(&after.when).map_err(invalid)? {
            elements.push((operation, module_named(c, agent, &named).await?));
        }
        let module = match stands {
            Some(stands) => stands.module,
            None => make(c, agent, name, now).await?,
        };
        if leads_back(&all, module, elements.iter().map(|(_, module)| *module).collect()) {
            return Err(invalid(format!("compound alert {name} would depend on itself")));
        }
        let id: u32 = sqlx::query_scalar(COMPOUND_ID).bind(module.0).fetch_one(&mut *c).await?;
        sqlx::query(DROP_ELEMENTS).bind(id).execute(&mut *c).await?;
        let rows: Vec<_> = (1_u32..).zip(elements).collect();
        let bind = |q: &mut Binder, (position, (operation, module)): &(u32, (Operation, ModuleId))| {
            q.add(id);
            q.add(*position);
            q.add(format!("{operation:?}").to_uppercase());
            q.add(module.0);
        };
        ELEMENTS.run(c, &rows, |_| 32, bind).await?;
        let act = if stands.is_some() { Act::Changed } else { Act::Added };
        Ok(Applied::one(module, Touched::new(act, "compound", module.0, name).of(&after.agent).with(changed)))
    }
}

async fn make(c: &mut MySqlConnection, agent: AgentId, name: &str, now: i64) -> Result<ModuleId, Stop> {
    let new = Module::with_defaults(agent, name, ModuleType::GENERIC_PROC);
    match add_modules(c, agent, &[new], now).await?.first() {
        Some((module, true)) => {
            sqlx::query(INSERT_COMPOUND).bind(name).bind(module.id.0).execute(&mut *c).await?;
            Ok(module.id)
        }
        _ => Err(StoreError::Taken(format!(
            "the agent already has a module {name:?}; choose another name for the alert"
        ))
        .into()),
    }
}

async fn module_named(c: &mut MySqlConnection, own: AgentId, named: &Named) -> Result<ModuleId, Stop> {
    let agent = if named.agent.is_empty() { own } else { lookup::agent(c, &named.agent).await? };
    let modules = lookup::modules(c, agent).await?;
    let found = modules.iter().find(|(_, name)| plain_name(name) == plain_name(&named.module));
    found.map(|(id, _)| ModuleId(*id)).ok_or_else(|| {
        let of = if named.agent.is_empty() { "the alert's agent" } else { &named.agent };
        StoreError::NotFound(format!(
            "module {:?} on {of}; `elpis module list` lists all modules",
            named.module
        ))
        .into()
    })
}

/// Returns whether `module` is among the elements in `queue`, directly or through other compound alerts.
fn leads_back(all: &[Compound], module: ModuleId, mut next: Vec<ModuleId>) -> bool {
    let mut at = 0;
    while let Some(one) = next.get(at).copied() {
        if one == module {
            return true;
        }
        at += 1;
        let below =
            all.iter().filter(|compound| compound.module == one).flat_map(|compound| &compound.elements);
        let new: Vec<ModuleId> = below.filter(|one| !next.contains(one)).copied().collect();
        next.extend(new);
    }
    false
}

/// Deletes a compound alert with its module.
#[derive(Clone, Debug)]
pub struct DeleteCompound(pub String);

impl Command for DeleteCompound {
    type Done = ();
    const DOING: &'static str = "deleting a compound alert";

    async fn apply(&self, c: &mut MySqlConnection, now: i64) -> Result<Applied<()>, Stop> {
        let all = compounds(c).await?;
        let found = all.iter().find(|one| plain_name(&one.name) == plain_name(&self.0));
        let found = found.ok_or_else(|| {
            StoreError::NotFound(format!(
                "compound alert {:?}; `elpis alert compound list` lists them",
                self.0
            ))
        })?;
        DeleteModule(found.module).apply(c, now).await?;
        sqlx::query(DROP_COMPOUNDS).execute(&mut *c).await?;
        Ok(Applied::one(
            (),
            Touched::new(Act::Deleted, "compound", found.module.0, &found.name).of(&found.agent),
        ))
    }
}
