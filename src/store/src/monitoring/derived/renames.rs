//! Updates the patterns that name a renamed agent or module. All other inputs are stored by ID.

use super::{command, inputs};
use crate::db::command::CommandScope;
use crate::db::entity::Cascade;
use crate::db::renames::Selector;
use crate::db::transaction::TxAbort;
use elpis_derived::Input;
use elpis_monitor::GroupId;
use elpis_monitor::alert::name_list::pattern_for;
use elpis_monitor::alert::{RewriteLimits, Scope};
use sqlx::mysql::MySqlConnection;

/// These patterns have no quoting and are no lists, and their first slash ends the agent.
const LIMITS: RewriteLimits = RewriteLimits {
    may_add: false,
    accepts: |scope| !scope.agents.contains(['"', '/']) && !scope.modules.contains(['"', ',']),
};

pub(super) async fn cascade(c: &mut MySqlConnection, change: Cascade<'_>) -> Result<(), TxAbort> {
    let Cascade::Renamed(renames) = change else { return Ok(()) };
    if inputs::definitions(c).await?.values().all(|one| one.patterns().next().is_none()) {
        return Ok(());
    }
    let mut definitions = command::lock(c).await?;
    let modules = inputs::modules(c, definitions.keys().copied().collect()).await?;
    let (tree, view, mut selectors) = (inputs::groups(c).await?, CommandScope::current().view, Vec::new());
    for (id, definition) in &definitions {
        for (index, input) in definition.inputs.iter().enumerate() {
            let (Input::Pattern(pattern), Some(module)) = (input, modules.get(id)) else { continue };
            let groups = match definition.selector(pattern, &tree).groups {
                Some(groups) if groups.is_empty() => continue,
                groups => groups.into_iter().flatten().map(GroupId).collect(),
            };
            let [agents, modules] =
                [&pattern.agent, &pattern.module].map(|text| pattern_for(&Vec::from_iter(text.split('*'))));
            let scope = Scope { modules, agents, groups, policy_agents: None };
            let mut selector =
                Selector::new(format!("synthetic module {:?}", module.path()), true, module.group, scope);
            if !selector.is_within(&view) {
                selector.visible_label = None;
            }
            selectors.push(((*id, index), selector));
        }
    }
    for ((id, index), scope) in renames.follow(c, selectors, LIMITS).await? {
        let Some(definition) = definitions.get_mut(&id) else { continue };
        if let Some(Input::Pattern(pattern)) = definition.inputs.get_mut(index) {
            (pattern.agent, pattern.module) = (scope.agents, scope.modules);
        }
        let json = serde_json::json!(definition).to_string();
        sqlx::query(command::SAVE).bind(id.0).bind(json).execute(&mut *c).await?;
    }
    Ok(())
}
