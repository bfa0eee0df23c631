//! Exports and imports the local changes to the checks of policies.

use super::Values;
use super::apply::{ItemRow, replace_items};
use super::catalog::{Catalog, from_json};
use super::commands::{require_credentials, writable_policy};
use super::state::{ITEMS, ids, read_agents};
use crate::db::columns::{self, module_columns};
use crate::db::command::{GroupTargets, json_ids};
use crate::db::encryption::modules::decrypt_modules;
use crate::db::keep_alive::KeepAlive;
use crate::db::named_object::invalid;
use crate::db::pool::read;
use crate::db::scoped::scoped_reads;
use crate::db::statements::statements;
use crate::db::transaction::TxAbort;
use crate::monitoring::modules::commands::update_modules;
use crate::{
    Applied, AuditAction, AuditChange, Command, ScopedStore, SettingsUpdate, Store, StoreError, boxed,
};
use async_trait::async_trait;
use elpis_monitor::check::secret_names;
use elpis_monitor::plugin::secrets::{self, Plugin};
use elpis_monitor::setting::compat::current_name;
use elpis_monitor::setting::{module_settings, parse_line};
use elpis_monitor::tags::Tags;
use elpis_monitor::{AgentId, Module, ModuleId, normalize_name};
use elpis_templates::{Item, ItemKind, ItemState, setting_values};
use sqlx::mysql::MySqlConnection;
use std::collections::{HashMap, HashSet};

const MAX_OVERRIDES: usize = 10_000;
const MAX_NAME_CHARS: usize = 1000;
const MAX_SETTINGS_BYTES: usize = 65_536;

statements! {
    CHANGED_ITEMS = "SELECT id_agent, item FROM tpolicy_item WHERE is_overridden=1 OR state='deleted'";
    MODULES = concat!("SELECT ", module_columns!(), " FROM ", ids!(),
        "tagent_module m ON m.id_agent_module=v.id WHERE m.delete_pending=0");
}

/// The local changes to one check of a policy.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CheckOverride {
    /// The agent's name.
    pub agent: String,
    /// The check's name according to its template.
    pub check: String,
    /// The local values, by their released keys.
    pub settings: Values,
    /// Whether a user has deleted the check.
    pub is_deleted: bool,
}

/// A stored override.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExportedOverride {
    /// The policy's ID.
    pub policy: u32,
    /// The changes, without `withheld`.
    pub changes: CheckOverride,
    /// The overridden settings that may contain a secret or refer to a credential.
    pub withheld: Vec<String>,
}

/// Returns whether a value must not be stored with an item. Items are not encrypted, and the worker applies them without
/// checking anybody's access to credentials.
fn is_confidential(name: &str, value: &str) -> bool {
    value.contains("${credential:")
        || module_settings().iter().any(|setting| setting.name == name && setting.field_type.hides(value))
}

/// Such a value is not exported. It can be imported, because the exports of earlier releases contain it.
fn has_url_secret(module: Option<&Module>, name: &str, value: &str) -> bool {
    let mut named = module_settings().iter().filter(|setting| setting.name == name);
    named.any(|setting| {
        module.map_or(setting.field_type, |module| setting.type_for(module)).mask(value) != value
    })
}

async fn read_overrides(
    c: &mut MySqlConnection,
    scope: &crate::Scope,
    editable: &crate::Scope,
) -> Result<Vec<ExportedOverride>, StoreError> {
    let rows: Vec<(u32, String)> = sqlx::query_as(CHANGED_ITEMS).fetch_all(&mut *c).await?;
    let (catalog, agents) = (Catalog::load(c).await?, read_agents(c).await?);
    let policies = catalog.resolve(catalog.live_policies().filter(|policy| scope.contains(policy.group)));
    let policies: HashMap<u32, _> = policies.iter().map(|policy| (policy.id, policy)).collect();
    let mut items = Vec::new();
    for (agent, json) in rows {
        let item: Item = from_json("tpolicy_item", &json)?;
        if let (Some(agent), Some(policy)) = (agents.get(&AgentId(agent)), policies.get(&item.policy))
            && item.kind == ItemKind::Check
            && policy.selects(agent)
        {
            items.push((agent, item));
        }
    }
    items.sort_by(|(a, one), (b, other)| (&a.name, &one.name).cmp(&(&b.name, &other.name)));
    let ids = json_ids(items.iter().filter_map(|(_, item)| Some(item.module?.0)));
    let rows = sqlx::query(MODULES).bind(ids).fetch_all(&mut *c).await?;
    let mut modules = columns::modules(c, rows).await?;
    decrypt_modules(c, modules.iter_mut().collect()).await?;
    let modules: HashMap<ModuleId, Module> = modules.into_iter().map(|one| (one.id, one)).collect();
    let mut exported = Vec::new();
    for (agent, item) in items {
        let module = item.module.and_then(|id| modules.get(&id));
        let mut values = module.map_or(item.imported, |module| setting_values(module_settings(), module));
        values.retain(|name, _| item.overridden.contains(name));
        let is_editable = editable.contains(agent.group.0);
        let plugin = module.and_then(|module| module.check.as_ref()).map_or(Plugin::Unnamed, Plugin::of);
        let check = if is_editable { item.name.clone() } else { secret_names::mask(&item.name) };
        // An override of a masked name would match no check.
        let is_masked = check != item.name;
        let (mut withheld, settings): (Values, Values) = values.into_iter().partition(|(name, value)| {
            is_masked
                || is_confidential(name, value)
                || has_url_secret(module, name, value)
                || (!is_editable && name == "plugin_arguments" && secrets::conceal(plugin, value) != *value)
        });
        let is_deleted = item.state == ItemState::Deleted && !is_masked;
        if is_masked && item.state == ItemState::Deleted {
            withheld.insert("deleted".to_owned(), String::new());
        }
        let changes = CheckOverride { agent: agent.name.clone(), check, settings, is_deleted };
        exported.push(ExportedOverride {
            policy: item.policy,
            changes,
            withheld: withheld.into_keys().collect(),
        });
    }
    Ok(exported)
}

impl Store {
    /// Returns the local changes to the checks of all policies, sorted by agent and check.
    #[boxed]
    pub async fn policy_overrides(&self) -> Result<Vec<ExportedOverride>, StoreError> {
        read!(self, "reading the overrides of policies", |c| {
            Box::pin(read_overrides(c, self.scope(), self.editable())).await
        })
    }
}

impl ScopedStore {
    scoped_reads! {
        Store, |store| store;
        policy_overrides() -> Result<Vec<ExportedOverride>, StoreError>;
    }
}

/// Applies local changes to the checks of a policy. For a check that does not exist yet, they are stored until the policy
/// creates it. No existing check is deleted.
#[derive(Clone, Debug)]
pub struct ImportOverrides {
    /// The policy's name.
    pub policy: String,
    /// The changes.
    pub overrides: Vec<CheckOverride>,
}

impl CheckOverride {
    fn invalid(&self, why: &str) -> StoreError {
        invalid("overrides", &format!("{}, {}: {why}", self.agent, self.check))
    }

    fn validate(&self) -> Result<(), String> {
        parse_line(&self.check, MAX_NAME_CHARS)?;
        if self.is_deleted && !self.settings.is_empty() {
            return Err("a deleted check cannot have settings".to_owned());
        }
        if self.settings.values().map(String::len).sum::<usize>() > MAX_SETTINGS_BYTES {
            return Err(format!("the settings exceed {MAX_SETTINGS_BYTES} bytes"));
        }
        for (name, value) in &self.settings {
            if module_settings().iter().all(|setting| setting.name != name) {
                return Err(format!("unknown setting {name:?}"));
            }
            if is_confidential(name, value) {
                let name = current_name(name);
                return Err(format!("{name} may contain a secret; use a variable, or set it on the module"));
            }
        }
        Ok(())
    }
}

#[async_trait]
impl Command for ImportOverrides {
    type Output = ();
    const DESCRIPTION: &'static str = "overriding a policy's checks";

    fn group_targets(&self) -> GroupTargets {
        GroupTargets::CheckedByCommand
    }

    fn check(&self) -> Result<(), StoreError> {
        super::commands::check_count("overrides", self.overrides.len(), MAX_OVERRIDES)?;
        let mut seen = HashSet::new();
        for one in &self.overrides {
            one.validate().map_err(|why| one.invalid(&why))?;
            if !seen.insert((&one.agent, normalize_name(&one.check))) {
                return Err(one.invalid("it is listed twice"));
            }
        }
        Ok(())
    }

    async fn apply(&self, c: &mut MySqlConnection, now: i64) -> Result<Applied<()>, TxAbort> {
        let (catalog, agents) = (Catalog::lock(c).await?, read_agents(c).await?);
        let policy = catalog.resolve_one(writable_policy(&catalog, &self.policy)?);
        let selected = agents.values().filter(|agent| policy.selects(agent));
        let selected: HashMap<&str, AgentId> =
            selected.map(|agent| (agent.name.as_str(), agent.id)).collect();
        let ids: HashSet<u32> =
            self.overrides.iter().filter_map(|one| Some(selected.get(one.agent.as_str())?.0)).collect();
        let rows: Vec<(u32, u32, String)> =
            sqlx::query_as(ITEMS).bind(json_ids(ids.into_iter())).fetch_all(&mut *c).await?;
        let (mut stored, mut next_position, mut keep_alive) =
            (HashMap::new(), HashMap::new(), KeepAlive::start());
        for (agent, position, json) in rows {
            keep_alive.tick(c).await?;
            let (item, next) =
                (from_json::<Item>("tpolicy_item", &json)?, next_position.entry(agent).or_insert(0));
            *next = (position + 1).max(*next);
            if item.kind == ItemKind::Check {
                stored.insert((agent, normalize_name(&item.name)), (position, item));
            }
        }
        let (mut updates, mut deleted, mut inserted) = (Vec::new(), Vec::new(), Vec::new());
        for one in &self.overrides {
            let agent = *selected
                .get(one.agent.as_str())
                .ok_or_else(|| one.invalid("the policy applies to no agent with this name"))?;
            let item = Item::from_import(policy.id, &one.check, one.settings.clone(), one.is_deleted);
            match stored.get(&(agent.0, normalize_name(&one.check))) {
                Some((_, Item { module: Some(module), .. })) => {
                    updates.push(SettingsUpdate::new(*module, one.settings.clone()));
                    continue;
                }
                Some((_, old)) if (old.state, &old.imported) == (item.state, &item.imported) => continue,
                Some((_, old)) if old.policy != policy.id => {
                    return Err(one.invalid("another policy manages this check").into());
                }
                Some((position, _)) => deleted.push((agent.0, *position)),
                None => {}
            }
            if one.is_deleted || !one.settings.is_empty() {
                let next = next_position.entry(agent.0).or_insert(0);
                inserted.push(ItemRow { agent, position: *next, item });
                *next += 1;
            }
        }
        updates.retain(|update| !update.values.is_empty());
        let mut affected = Vec::new();
        if !updates.is_empty() {
            affected = Box::pin(update_modules(c, &updates, now)).await?;
        }
        if !deleted.is_empty() || !inserted.is_empty() {
            require_credentials(c, &policy.credential_names()).await?;
            let tags = inserted.iter().filter_map(|row| {
                Some((agents.get(&row.agent)?.group.0, Tags::alerts_in(row.item.imported.get("tags")?)))
            });
            let tags = tags.collect();
            crate::monitoring::alerts::tag_access::require_assignable(c, tags, now).await?;
            replace_items(c, &deleted, &inserted).await?;
            catalog.touch(c, &[policy.id]).await?;
            let changes =
                vec![("overrides".to_owned(), deleted.len().to_string(), inserted.len().to_string())];
            let change = AuditChange::new(AuditAction::Changed, "policy", policy.id, &policy.name);
            affected.push(AuditChange { changes, ..change });
        }
        Ok(Applied { output: (), affected })
    }
}
