//! What follows a renamed module within its agent: performance modules, safe mode and cascade protection.

use crate::db::columns::{self, module_columns};
use crate::db::command::json_ids;
use crate::db::statements::statements;
use elpis_monitor::check::CheckType;
use elpis_monitor::plugin::{METRIC_DESCRIPTION, PUSH_DESCRIPTION, metric_module_name};
use elpis_monitor::{Agent, AgentId, AgentOverrides, Module, ModuleId, ModuleType, normalize_name};
use sqlx::mysql::MySqlConnection;
use std::collections::HashMap;

statements! {
    LOCK_SIBLINGS = concat!("SELECT ", module_columns!(), " FROM JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$')) v \
        STRAIGHT_JOIN tagent_module m ON m.id_agent=v.id WHERE m.delete_pending=0 AND m.name LIKE '%: %' FOR UPDATE /*!80000 OF m */");
}

/// The new name of a module.
pub(super) struct ModuleRename {
    /// The module that the user renamed: this one, or the check whose performance data it holds.
    pub(super) cause: ModuleId,
    pub(super) agent: AgentId,
    pub(super) from: String,
    pub(super) to: String,
    feeds_modules: bool,
}

impl ModuleRename {
    pub(super) fn new(before: &Module, name: &str) -> ModuleRename {
        let (from, to) = (before.name.clone(), name.to_owned());
        ModuleRename { cause: before.id, agent: before.agent, from, to, feeds_modules: feeds_modules(before) }
    }
}

fn feeds_modules(module: &Module) -> bool {
    module.check_type().is_some_and(CheckType::feeds_modules)
}

/// Returns the label in a module's name, if that is the name of a performance module of this check.
fn label_in<'a>(name: &'a str, check: &str) -> Option<&'a str> {
    let prefix = metric_module_name(check, "");
    let (start, label) = name.split_at_checked(prefix.len())?;
    (normalize_name(start) == normalize_name(&prefix)).then_some(label)
}

/// Adds the performance modules of the renamed checks to `renamed` and to the `rows` that will be written.
pub(super) async fn rename_metrics(
    c: &mut MySqlConnection,
    renamed: &mut Vec<ModuleRename>,
    rows: &mut Vec<Module>,
    overrides: &HashMap<AgentId, AgentOverrides>,
) -> Result<(), sqlx::Error> {
    let agents: Vec<u32> = renamed.iter().filter(|one| one.feeds_modules).map(|one| one.agent.0).collect();
    if agents.is_empty() {
        return Ok(());
    }
    let siblings = sqlx::query(LOCK_SIBLINGS).bind(json_ids(agents.into_iter())).fetch_all(&mut *c).await?;
    let siblings = columns::modules(c, siblings).await?;
    // A module belongs to the check with the longest matching name, which may be one that keeps its name.
    let mut checks = HashMap::<AgentId, Vec<(&str, Option<&ModuleRename>)>>::new();
    for check in siblings.iter().filter(|one| feeds_modules(one)) {
        checks.entry(check.agent).or_default().push((&check.name, None));
    }
    for check in renamed.iter().filter(|one| one.feeds_modules) {
        checks.entry(check.agent).or_default().push((&check.from, Some(check)));
    }
    let positions: HashMap<ModuleId, usize> = rows.iter().map(|row| row.id).zip(0..).collect();
    let mut metrics = Vec::new();
    for module in siblings.iter().filter(|one| one.is_reported()) {
        // The agent's reports may have a module with such a name too.
        let is_metric = [METRIC_DESCRIPTION, PUSH_DESCRIPTION].contains(&module.description.as_str())
            || module.module_type == ModuleType::SERIES
            || overrides.get(&module.agent).is_some_and(|all| all.is_pinned(module.id, "description"));
        let candidates = checks.get(&module.agent).filter(|_| is_metric).into_iter().flatten();
        let owner = candidates
            .filter_map(|(name, rename)| Some((label_in(&module.name, name)?, *rename)))
            .min_by_key(|(label, rename)| (label.len(), rename.is_none()));
        let Some((label, Some(check))) = owner else { continue };
        let name = metric_module_name(&check.to, label);
        metrics.push(ModuleRename { cause: check.cause, ..ModuleRename::new(module, &name) });
        match positions.get(&module.id).and_then(|at| rows.get_mut(*at)) {
            Some(row) => row.name = name,
            None => rows.push(Module { name, ..module.clone() }),
        }
    }
    renamed.extend(metrics);
    Ok(())
}

/// Updates the settings of agents that name a module, and returns the agents that changed.
pub(super) fn follow_in_overrides(
    renamed: &[ModuleRename],
    agents: &HashMap<AgentId, Agent>,
    overrides: &mut HashMap<AgentId, AgentOverrides>,
) -> Vec<AgentId> {
    let names: HashMap<_, _> =
        renamed.iter().map(|one| ((one.agent, normalize_name(&one.from)), &one.to)).collect();
    let mut changed = Vec::new();
    for agent in agents.values() {
        let Some(settings) = overrides.get_mut(&agent.id) else { continue };
        for (owner, name) in
            [(agent.id, &mut settings.safe_mode), (agent.parent, &mut settings.cascade_module)]
        {
            if let Some(new) = names.get(&(owner, normalize_name(name))) {
                name.clone_from(new);
                changed.push(agent.id);
            }
        }
    }
    changed
}
