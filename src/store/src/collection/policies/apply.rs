//! Writes the plans of agents.

use super::catalog::lock_revision;
use super::state::{PlannedAgent, ids};
use crate::admin::secrets::report::system_event;
use crate::db::bulk::{Binder, Bulk};
use crate::db::command::json_ids;
use crate::db::keep_alive::KeepAlive;
use crate::db::statements::statements;
use crate::db::transaction::{TxAbort, fenced};
use crate::monitoring::agents::create::add_modules_to;
use crate::monitoring::agents::delete::delete_modules;
use crate::monitoring::alerts::bump_revision;
use crate::monitoring::modules::commands::{displayed_value, update_modules};
use crate::{CommitError, SettingsUpdate, Store, Writer};
use elpis_monitor::format::{count_of, ellipsize};
use elpis_monitor::setting::module_settings;
use elpis_monitor::{AgentId, Event, Module, ModuleId, Severity};
use elpis_templates::{Item, ItemKind, ItemState, ModuleUpdate, Plan};
use serde_json::json;
use sqlx::mysql::MySqlConnection;
use std::collections::{HashMap, HashSet};

/// The number of modules after which a transaction takes no further agent. It locks their agents, which delays samples.
const MODULES_PER_TRANSACTION: usize = 500;
const MAX_EVENT_NAMES_CHARS: usize = 500;

statements! {
    DELETE_ITEMS = "DELETE i FROM JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$[0]', n INT UNSIGNED PATH '$[1]')) v \
        STRAIGHT_JOIN tpolicy_item i ON i.id_agent=v.id AND i.position=v.n";
    DELETE_MEMBERSHIPS = concat!("DELETE p FROM ", ids!(), "tpolicy_agent p ON p.id_agent=v.id");
    INSERT_MEMBERSHIPS = "INSERT INTO tpolicy_agent (id_agent, id_policy) SELECT v.agent, v.policy FROM JSON_TABLE(?, '$[*]' \
        COLUMNS (agent INT UNSIGNED PATH '$[0]', policy INT UNSIGNED PATH '$[1]')) v";
    DELETE_MEMBERS = concat!("DELETE m FROM ", ids!(), "tpolicy_member m ON m.id_agent=v.id");
    COUNT_POLICY_RULES = "SELECT COUNT(*) FROM talert_templates WHERE agents LIKE 'policy:%'";
}

pub(super) const INSERT_ITEMS: Bulk = Bulk {
    head: "INSERT INTO tpolicy_item (id_agent, position, id_policy, id_agent_module, state, is_overridden, item) VALUES ",
    row: "(?,?,?,?,?,?,?)",
    tail: "",
    idempotent: false,
};

/// A row for [`INSERT_ITEMS`].
pub(super) struct ItemRow {
    pub(super) agent: AgentId,
    pub(super) position: u32,
    pub(super) item: Item,
}

/// Returns an update that fails if a user has changed one of its settings since the plan was made.
fn to_settings_update(update: &ModuleUpdate, module: &Module) -> SettingsUpdate<ModuleId> {
    let changed = module_settings().iter().filter(|setting| update.values.contains_key(setting.name));
    SettingsUpdate {
        id: update.module,
        values: update.values.clone(),
        expected: changed
            .map(|setting| (setting.name.to_owned(), displayed_value(setting, module)))
            .collect(),
        clear_overrides: update.released.clone(),
    }
}

/// Changes, deletes and creates modules. Returns the items of each agent's new checks.
async fn write_modules(
    c: &mut MySqlConnection,
    agents: &[PlannedAgent],
    now: i64,
) -> Result<Vec<Vec<Item>>, TxAbort> {
    let modules: HashMap<ModuleId, &Module> =
        agents.iter().flat_map(|agent| &agent.state.modules).map(|module| (module.id, module)).collect();
    let updates = agents.iter().flat_map(|agent| &agent.plan.updates);
    let updates: Vec<_> =
        updates.filter_map(|one| Some(to_settings_update(one, modules.get(&one.module)?))).collect();
    if !updates.is_empty() {
        Box::pin(update_modules(c, &updates, now)).await?;
    }
    let deletions: Vec<ModuleId> = agents.iter().flat_map(|agent| &agent.plan.deletions).copied().collect();
    Box::pin(delete_modules(c, &deletions, now)).await?;
    let checks: Vec<Vec<Module>> = agents
        .iter()
        .map(|agent| agent.plan.creations.iter().map(|(module, _)| module.clone()).collect())
        .collect();
    let requests: Vec<(AgentId, &[Module])> =
        agents.iter().zip(&checks).map(|(agent, checks)| (agent.id, checks.as_slice())).collect();
    let stored = Box::pin(add_modules_to(c, &requests, now)).await?;
    let items = |(agent, stored): (&PlannedAgent, Vec<(Module, bool)>)| {
        // A module that a user has added in the meantime is not the policy's. The agent's next plan shows the conflict.
        let created = agent.plan.creations.iter().zip(stored).filter(|(_, (_, is_new))| *is_new);
        created.map(|((_, item), (module, _))| Item { module: Some(module.id), ..item.clone() }).collect()
    };
    Ok(agents.iter().zip(stored).map(items).collect())
}

async fn write_items(
    c: &mut MySqlConnection,
    agents: &[PlannedAgent],
    created: Vec<Vec<Item>>,
) -> Result<(), sqlx::Error> {
    let (mut deleted, mut rows, mut keep_alive) = (Vec::new(), Vec::new(), KeepAlive::start());
    for (agent, created) in agents.iter().zip(created) {
        keep_alive.tick(c).await?;
        let (stale, new) = agent.item_changes();
        let mut taken: HashSet<u32> = agent.positions.iter().copied().collect();
        for position in stale {
            taken.remove(&position);
            deleted.push((agent.id.0, position));
        }
        let free = (0..).filter(|position| !taken.contains(position));
        let items = new.into_iter().cloned().chain(created);
        rows.extend(items.zip(free).map(|(item, position)| ItemRow { agent: agent.id, position, item }));
    }
    replace_items(c, &deleted, &rows).await
}

/// Deletes items, each given by its agent and position, and inserts others.
pub(super) async fn replace_items(
    c: &mut MySqlConnection,
    deleted: &[(u32, u32)],
    rows: &[ItemRow],
) -> Result<(), sqlx::Error> {
    sqlx::query(DELETE_ITEMS).bind(json!(deleted).to_string()).execute(&mut *c).await?;
    let bind = |q: &mut Binder, ItemRow { agent, position, item }: &ItemRow| {
        q.add(agent.0);
        q.add(*position);
        q.add(item.policy);
        q.add(item.module.map_or(0, |module| module.0));
        q.add(item.state.name());
        q.add(u8::from(!item.overridden.is_empty()));
        q.add(json!(item).to_string());
    };
    let size = |row: &ItemRow| {
        let Item { applied, previous, imported, .. } = &row.item;
        [applied, previous, imported].into_iter().flat_map(|one| one.values()).map(String::len).sum::<usize>()
            + 2000
    };
    INSERT_ITEMS.run(c, rows, size, bind).await
}

/// Returns the event for an agent's vanished rows. Their checks raise no alert, but a lost disk must leave a trace.
fn vanished_rows_event(planned: &PlannedAgent, now: i64) -> Option<Event> {
    let (agent, names) =
        (&planned.state.agent, Some(&planned.plan.vanished).filter(|names| !names.is_empty())?);
    let text = format!(
        "Retired {} of {} whose SNMP rows have vanished or no longer meet the template's conditions: {}",
        count_of(names.len(), "check"),
        agent.alias,
        ellipsize(&names.join(", "), MAX_EVENT_NAMES_CHARS)
    );
    let event = system_event(text, now);
    Some(Event {
        agent: agent.id,
        group: agent.group,
        severity: Severity::Warning,
        validated: false,
        ..event
    })
}

async fn write_memberships(c: &mut MySqlConnection, agents: &[PlannedAgent]) -> Result<(), sqlx::Error> {
    let deleted = json_ids(agents.iter().filter(|agent| agent.is_deleted).map(|agent| agent.id.0));
    sqlx::query(DELETE_MEMBERS).bind(deleted).execute(&mut *c).await?;
    let changed: Vec<&PlannedAgent> = agents.iter().filter(|agent| agent.is_membership_changed()).collect();
    if changed.is_empty() {
        return Ok(());
    }
    let rows: Vec<(u32, u32)> = changed
        .iter()
        .flat_map(|agent| agent.plan.policies.iter().map(|policy| (agent.id.0, *policy)))
        .collect();
    sqlx::query(DELETE_MEMBERSHIPS)
        .bind(json_ids(changed.iter().map(|agent| agent.id.0)))
        .execute(&mut *c)
        .await?;
    sqlx::query(INSERT_MEMBERSHIPS).bind(json!(rows).to_string()).execute(&mut *c).await?;
    if sqlx::query_scalar::<_, i64>(COUNT_POLICY_RULES).fetch_one(&mut *c).await? > 0 {
        bump_revision(c).await?;
    }
    Ok(())
}

/// Writes plans, unless a command has changed the `revision` that they were made for.
async fn write_plans(
    c: &mut MySqlConnection,
    agents: &[PlannedAgent],
    revision: u64,
    now: i64,
) -> Result<bool, TxAbort> {
    if lock_revision(c).await? != revision {
        return Ok(false);
    }
    let created = write_modules(c, agents, now).await?;
    write_items(c, agents, created).await?;
    write_memberships(c, agents).await?;
    let events: Vec<Event> = agents.iter().filter_map(|agent| vanished_rows_event(agent, now)).collect();
    crate::db::events::insert(c, &events).await?;
    let stale = agents.iter().flat_map(|agent| agent.stale_walks().map(|key| (agent.id, key)));
    super::walks::delete(c, &stale.collect::<Vec<_>>()).await?;
    Ok(true)
}

impl PlannedAgent {
    /// Replaces the plan with one that changes no module, and records why.
    fn abandon(&mut self, why: &str) {
        let policies = self.plan.policies.iter().chain(self.state.items.iter().map(|item| &item.policy));
        let notice = |policy: &u32| Item {
            policy: *policy,
            name: "all modules".to_owned(),
            state: ItemState::Failed,
            detail: why.to_owned(),
            ..Item::default()
        };
        let mut items: Vec<Item> = policies.collect::<HashSet<_>>().into_iter().map(notice).collect();
        items.extend(self.state.items.iter().filter(|item| item.kind != ItemKind::Notice).cloned());
        let Plan { policies, walks, .. } = std::mem::take(&mut self.plan);
        self.plan = Plan { policies, items, walks, ..Plan::default() };
    }
}

impl Store {
    /// Writes plans in several transactions. An agent whose plan is rejected gets a failed item, and does not affect the
    /// others. Returns `false` if the plans are outdated; some of them may have been written before that.
    pub(super) async fn apply_plans(
        &self,
        w: &Writer,
        agents: &mut [PlannedAgent],
        revision: u64,
        now: i64,
    ) -> Result<bool, CommitError> {
        let (mut parts, mut start, mut weight) = (Vec::new(), 0, 0);
        for (index, agent) in agents.iter().enumerate() {
            weight += agent.weight();
            if weight >= MODULES_PER_TRANSACTION || index + 1 == agents.len() {
                parts.push((start..index + 1, false));
                (start, weight) = (index + 1, 0);
            }
        }
        while let Some((range, is_abandoned)) = parts.pop() {
            let part = &agents[range.clone()];
            match fenced!(self, w, "applying policies", |c| Box::pin(write_plans(c, part, revision, now))
                .await)
            {
                Ok(true) => {}
                Ok(false) => return Ok(false),
                Err(TxAbort::Error(error)) if super::status::is_rejection(&error) && !is_abandoned => {
                    if range.len() == 1 {
                        agents[range.start].abandon(&error.to_string());
                        parts.push((range, true));
                    } else {
                        let middle = range.start + range.len() / 2;
                        parts.extend([(range.start..middle, false), (middle..range.end, false)]);
                    }
                }
                Err(abort) => return Err(abort.into()),
            }
        }
        Ok(true)
    }
}
