//! Assigns imported alert rules to modules.

use crate::db::bulk::{Binder, Bulk};
use crate::db::changes::write::record_change;
use crate::db::command::{Applied, Command, SettingsUpdate, lookup};
use crate::db::entity::Entity;
use crate::db::statements::by_role;
use crate::db::transaction::TxAbort;
use crate::monitoring::agents::create::{agents_by_name, name_key};
use crate::monitoring::alerts::load_alerting;
use crate::monitoring::modules::commands::update_modules;
use crate::{AlertMode, StoreError};
use async_trait::async_trait;
use elpis_monitor::{AgentId, ModuleId, normalize_name};
use serde::Deserialize;
use sqlx::mysql::MySqlConnection;
use std::collections::{BTreeMap, HashMap};

pub(crate) const ENTITY: Entity = Entity { statements: by_role! { Console: ADD_MODES; }, ..Entity::EMPTY };

const ADD_MODES: Bulk = Bulk {
    head: "INSERT IGNORE INTO talert_template_modules (id_agent_module, id_alert_template, id_agent, disabled, standby) VALUES ",
    row: "(?,?,?,?,?)",
    tail: "",
    idempotent: true,
};

/// A rule that should apply to a module.
#[derive(Clone, Debug, Deserialize)]
pub struct Assignment {
    agent: String,
    module: String,
    rule: String,
    /// The tag that the rule selects.
    tag: String,
    /// The name of an [`AlertMode`].
    mode: String,
}

/// Gives modules the tags of their rules. A rule that already has a state for a module keeps its mode.
#[derive(Clone, Debug)]
pub struct AssignRules(pub Vec<Assignment>);

#[async_trait]
impl Command for AssignRules {
    type Output = ();
    const DESCRIPTION: &'static str = "importing alerts";

    async fn apply(&self, c: &mut MySqlConnection, now: i64) -> Result<Applied<()>, TxAbort> {
        let names: Vec<&str> = self.0.iter().map(|one| one.agent.as_str()).collect();
        let agents = agents_by_name(c, &names).await?;
        let ids: Vec<AgentId> = agents.values().map(|agent| agent.id).collect();
        let mut modules = HashMap::new();
        for (agent, list) in lookup::modules_by_agent(c, &ids).await? {
            modules.extend(list.into_iter().map(|(id, name)| ((agent, normalize_name(&name)), id)));
        }
        let rules = load_alerting(c, None).await?.unwrap_or_default().rules;
        let rules: HashMap<_, _> =
            rules.into_iter().map(|rule| (rule.template.name, (rule.id, rule.scope.modules))).collect();
        let (mut tags, mut modes) = (BTreeMap::<u32, String>::new(), Vec::new());
        for Assignment { agent, module, rule, tag, mode } in &self.0 {
            let missing = || StoreError::NotFound(format!("module {module:?} on {agent}"));
            let agent = agents.get(name_key(agent)).ok_or_else(missing)?.id;
            let module = *modules.get(&(agent, normalize_name(module))).ok_or_else(missing)?;
            let Some((rule, _)) = rules.get(rule).filter(|(_, list)| list.contains(tag.as_str())) else {
                let why = format!(
                    "the rule {rule:?} was deleted, or no longer selects the tag {tag}; add the module to a rule"
                );
                return Err(StoreError::invalid(why).into());
            };
            tags.entry(module).or_default().extend([" +", tag.as_str()]);
            match AlertMode::parse(mode)? {
                AlertMode::Enabled => {}
                mode => modes.push([
                    module,
                    *rule,
                    agent.0,
                    u32::from(mode == AlertMode::Disabled),
                    u32::from(mode == AlertMode::Standby),
                ]),
            }
        }
        let updates: Vec<_> = tags
            .into_iter()
            .map(|(id, added)| SettingsUpdate::new(ModuleId(id), [("tags".to_owned(), added)].into()))
            .collect();
        let affected = update_modules(c, &updates, now).await?;
        if !modes.is_empty() {
            let bind = |q: &mut Binder, row: &[u32; 5]| row.iter().for_each(|value| q.add(*value));
            ADD_MODES.run(c, &modes, |_| 40, bind).await?;
            record_change(c, agents.values()).await?;
        }
        Ok(Applied { output: (), affected })
    }
}
