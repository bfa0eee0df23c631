//! Commands that create, change and delete compound alerts. Each compound alert has a module, which rules,
//! pages and users treat like any other module.

use crate::StoreError;
use crate::db::bulk::{Binder, Bulk};
use crate::db::command::{
    Applied, AuditAction, AuditChange, Command, CommandScope, GroupTargets, lookup, name_unavailable, setting,
};
use crate::db::statements::statements;
use crate::db::transaction::TxAbort;
use crate::monitoring::agents::create::add_modules;
use crate::monitoring::agents::delete::DeleteModule;
use crate::monitoring::alerts::{CompoundAlert, compounds};
use async_trait::async_trait;
use elpis_monitor::alert::{CompoundOperator, NamedModule, parse_elements};
use elpis_monitor::setting::{FieldType, Setting, apply_changes, parse_line};
use elpis_monitor::{AgentId, Module, ModuleId, ModuleType, SettingValues, normalize_name};
use sqlx::mysql::MySqlConnection;

statements! {
    INSERT_COMPOUND = "INSERT INTO talert_compound (name, id_agent_module) VALUES (?, ?)";
    COMPOUND_ID = "SELECT id FROM talert_compound WHERE id_agent_module=?";
    DELETE_ELEMENTS = "DELETE FROM talert_compound_elements WHERE id_alert_compound=?";
    // Deletes every compound alert whose module was deleted, even if it was deleted like an ordinary module.
    DELETE_ORPHANED_COMPOUNDS = "DELETE c, e FROM talert_compound c LEFT JOIN talert_compound_elements e ON e.id_alert_compound=c.id \
        LEFT JOIN tagent_module m ON m.id_agent_module=c.id_agent_module AND m.delete_pending=0 WHERE m.id_agent_module IS NULL";
}

pub(crate) const INSERT_ELEMENTS: Bulk = Bulk {
    head: "INSERT INTO talert_compound_elements (id_alert_compound, position, operation, id_agent_module) VALUES ",
    row: "(?,?,?,?)",
    tail: "",
    idempotent: false,
};

/// Settings of compound alerts.
pub static COMPOUND_SETTINGS: &[Setting<CompoundAlert>] = &[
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
        FieldType::Text,
        "Modules that must be critical or have no data, such as \"ping on web-1 and ping on web-2\". \
         Combine them with and, or, xor and not; the condition is evaluated from left to right",
        |c| c.when.clone(),
        |c, input| {
            parse_elements(input)?;
            c.when = parse_line(input, 4_000)?;
        }
    ),
];

/// Creates a compound alert, or updates the existing one with this name.
#[derive(Clone, Debug)]
pub struct PutCompound {
    /// Name of the compound alert.
    pub name: String,
    /// The settings to apply.
    pub values: SettingValues,
}

fn invalid(text: String) -> TxAbort {
    StoreError::invalid(text).into()
}

#[async_trait]
impl Command for PutCompound {
    /// The compound alert's module.
    type Output = ModuleId;
    const DESCRIPTION: &'static str = "changing a compound alert";

    fn group_targets(&self) -> GroupTargets {
        GroupTargets::CheckedByCommand
    }

    fn check(&self) -> Result<(), StoreError> {
        match parse_line(&self.name, 100) {
            Ok(name) if !name.is_empty() => Ok(()),
            _ => Err(StoreError::invalid(format!(
                "{:?} is not a valid alert name: use 1 to 100 characters",
                self.name
            ))),
        }
    }

    async fn apply(&self, c: &mut MySqlConnection, now: i64) -> Result<Applied<ModuleId>, TxAbort> {
        let name = self.name.trim();
        sqlx::query(DELETE_ORPHANED_COMPOUNDS).execute(&mut *c).await?;
        let all = compounds(c).await?;
        let existing = all.iter().find(|one| normalize_name(&one.name) == normalize_name(name));
        let scope = CommandScope::current();
        if existing.is_some_and(|existing| !existing.is_within(&scope.view)) {
            return Err(name_unavailable(name).into());
        }
        existing.iter().flat_map(|one| &one.groups).try_for_each(|group| scope.require_write(*group))?;
        let mut after = existing.cloned().unwrap_or_default();
        let mut changed = apply_changes(COMPOUND_SETTINGS, &mut after, &self.values)
            .map_err(|why| StoreError::invalid_in(&format!("compound alert {name}"), why))?;
        if after.agent.is_empty() || after.when.is_empty() {
            return Err(invalid(format!(
                "compound alert {name}: specify the agent that it belongs to (`agent`) and its \
                 condition (`when`)"
            )));
        }
        if let Some(existing) = existing.filter(|existing| existing.agent != after.agent) {
            if lookup::agent(c, &after.agent).await? != existing.agent_id {
                return Err(invalid(format!(
                    "compound alert {name} belongs to agent {}; to move it, delete it and create it on \
                     the other agent",
                    existing.agent
                )));
            }
            // The same agent, referred to by another name.
            after.agent.clone_from(&existing.agent);
            changed.retain(|one| one.name != "agent");
        }
        if let Some(existing) = existing.filter(|_| changed.is_empty()) {
            return Ok(Applied { output: existing.module, affected: Vec::new() });
        }
        let agent = match existing {
            Some(existing) => existing.agent_id,
            None => lookup::agent(c, &after.agent).await?,
        };
        let mut elements = Vec::new();
        for (operation, reference) in parse_elements(&after.when).map_err(invalid)? {
            elements.push((operation, resolve_module(c, agent, &reference).await?));
        }
        let module = match existing {
            Some(existing) => existing.module,
            None => create_compound(c, agent, name, now).await?,
        };
        if creates_cycle(&all, module, elements.iter().map(|(_, module)| *module).collect()) {
            return Err(invalid(format!("compound alert {name} would depend on itself")));
        }
        let id: u32 = sqlx::query_scalar(COMPOUND_ID).bind(module.0).fetch_one(&mut *c).await?;
        sqlx::query(DELETE_ELEMENTS).bind(id).execute(&mut *c).await?;
        let rows: Vec<_> = (1_u32..).zip(elements).collect();
        let bind = |q: &mut Binder, (position, (operation, module)): &(u32, (CompoundOperator, ModuleId))| {
            q.add(id);
            q.add(*position);
            q.add(format!("{operation:?}").to_uppercase());
            q.add(module.0);
        };
        INSERT_ELEMENTS.run(c, &rows, |_| 32, bind).await?;
        let action = if existing.is_some() { AuditAction::Changed } else { AuditAction::Added };
        Ok(Applied::single(
            module,
            AuditChange::new(action, "compound", module.0, name)
                .with_agent(&after.agent)
                .with_changes(changed),
        ))
    }
}

async fn create_compound(
    c: &mut MySqlConnection,
    agent: AgentId,
    name: &str,
    now: i64,
) -> Result<ModuleId, TxAbort> {
    let new = Module::with_defaults(agent, name, ModuleType::GENERIC_PROC);
    match add_modules(c, agent, &[new], now).await?.first() {
        Some((module, true)) => {
            sqlx::query(INSERT_COMPOUND).bind(name).bind(module.id.0).execute(&mut *c).await?;
            Ok(module.id)
        }
        _ => Err(StoreError::Conflict(format!(
            "the agent already has a module {name:?}; choose another name for the alert"
        ))
        .into()),
    }
}

async fn resolve_module(
    c: &mut MySqlConnection,
    default_agent_id: AgentId,
    reference: &NamedModule,
) -> Result<ModuleId, TxAbort> {
    let agent = if reference.agent.is_empty() {
        default_agent_id
    } else {
        lookup::agent(c, &reference.agent).await?
    };
    let modules = lookup::modules(c, agent).await?;
    let found = modules.iter().find(|(_, name)| normalize_name(name) == normalize_name(&reference.module));
    found.map(|(id, _)| ModuleId(*id)).ok_or_else(|| {
        let agent_name = if reference.agent.is_empty() { "the alert's agent" } else { &reference.agent };
        StoreError::NotFound(format!(
            "module {:?} on {agent_name}; `elpis module list` lists all modules",
            reference.module
        ))
        .into()
    })
}

/// Returns whether `module` is among the elements in `queue`, directly or through other compound alerts.
fn creates_cycle(all: &[CompoundAlert], module: ModuleId, mut queue: Vec<ModuleId>) -> bool {
    let mut index = 0;
    while let Some(one) = queue.get(index).copied() {
        if one == module {
            return true;
        }
        index += 1;
        let elements =
            all.iter().filter(|compound| compound.module == one).flat_map(|compound| &compound.elements);
        let new: Vec<ModuleId> = elements.filter(|one| !queue.contains(one)).copied().collect();
        queue.extend(new);
    }
    false
}

/// Deletes a compound alert with its module.
#[derive(Clone, Debug)]
pub struct DeleteCompound(pub String);

#[async_trait]
impl Command for DeleteCompound {
    type Output = ();
    const DESCRIPTION: &'static str = "deleting a compound alert";

    fn group_targets(&self) -> GroupTargets {
        GroupTargets::CheckedByCommand
    }

    async fn apply(&self, c: &mut MySqlConnection, now: i64) -> Result<Applied<()>, TxAbort> {
        let all = compounds(c).await?;
        let found = all.iter().find(|one| normalize_name(&one.name) == normalize_name(&self.0));
        let scope = CommandScope::current();
        let found = found.filter(|one| one.is_within(&scope.view)).ok_or_else(|| {
            StoreError::NotFound(format!(
                "compound alert {:?}; `elpis alert compound list` lists them",
                self.0
            ))
        })?;
        found.groups.iter().try_for_each(|group| scope.require_write(*group))?;
        DeleteModule(found.module).apply(c, now).await?;
        sqlx::query(DELETE_ORPHANED_COMPOUNDS).execute(&mut *c).await?;
        Ok(Applied::single(
            (),
            AuditChange::new(AuditAction::Deleted, "compound", found.module.0, &found.name)
                .with_agent(&found.agent)
                .with_values(crate::db::audit::values::of(COMPOUND_SETTINGS, found)),
        ))
    }
}
