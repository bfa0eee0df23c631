//! The settings of created and deleted objects, for their audit records.

use crate::db::columns::{self, Reader, agent_columns, module_columns};
use crate::db::command::{AuditAction, AuditChange, json_ids};
use crate::db::encryption::modules::decrypt_modules;
use crate::db::keep_alive::KeepAlive;
use crate::db::statements::statements;
use crate::db::transaction::TxAbort;
use elpis_monitor::AgentSettings;
use elpis_monitor::setting::{AGENT_SETTINGS, FieldType, Setting, module_settings};
use sqlx::mysql::MySqlConnection;
use std::collections::HashMap;

/// What responses contain in place of a value that may be a secret. Submitting it leaves the value unchanged.
pub const HIDDEN_VALUE: &str = "(hidden)";

statements! {
    MODULES = concat!("SELECT ", module_columns!(), " FROM JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$')) v \
        STRAIGHT_JOIN tagent_module m ON m.id_agent_module=v.id");
    AGENTS = concat!("SELECT COALESCE(g.name, ''), COALESCE(p.name, ''), ", agent_columns!(),
        " FROM JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$')) v STRAIGHT_JOIN tagent a ON a.id_agent=v.id \
        LEFT JOIN tgroup g ON g.id_group=a.id_group LEFT JOIN tagent p ON p.id_agent=a.id_parent");
}

/// Setting names and their values.
pub(crate) type Values = Vec<(String, String)>;

/// Returns a value without its secrets.
pub(crate) fn displayed(field_type: FieldType, value: &str) -> String {
    if field_type.hides(value) { HIDDEN_VALUE.to_owned() } else { field_type.mask(value) }
}

/// Returns the settings of `object` that have a value. Secrets are hidden.
pub(crate) fn of<T>(settings: &[Setting<T>], object: &T) -> Values {
    let value = |setting: &Setting<T>| {
        let value = Some((setting.get)(object)).filter(|value| !value.is_empty())?;
        Some((setting.name.to_owned(), displayed(setting.type_for(object), &value)))
    };
    settings.iter().filter(|setting| (setting.applies_to)(object)).filter_map(value).collect()
}

/// Reads the settings of modules, by ID.
pub(crate) async fn of_modules(
    c: &mut MySqlConnection,
    ids: &[u32],
) -> Result<HashMap<u32, Values>, TxAbort> {
    if ids.is_empty() {
        return Ok(HashMap::new());
    }
    let rows = sqlx::query(MODULES).bind(json_ids(ids.iter().copied())).fetch_all(&mut *c).await?;
    let mut modules = columns::modules(c, rows).await?;
    decrypt_modules(c, modules.iter_mut().collect()).await?;
    let (mut all, mut keep_alive) = (HashMap::new(), KeepAlive::start());
    for module in modules {
        keep_alive.tick(c).await?;
        let mut values = of(module_settings(), &module);
        values.insert(0, ("type".to_owned(), module.module_type.name().to_owned()));
        all.insert(module.id.0, values);
    }
    Ok(all)
}

/// Reads the settings of agents, by ID.
pub(crate) async fn of_agents(c: &mut MySqlConnection, ids: &[u32]) -> Result<HashMap<u32, Values>, TxAbort> {
    if ids.is_empty() {
        return Ok(HashMap::new());
    }
    let ids = json_ids(ids.iter().copied());
    let mut overrides = crate::db::agent_overrides::load_by_ids(c, &ids).await?;
    let rows = sqlx::query(AGENTS).bind(&ids).fetch_all(&mut *c).await?;
    let (mut values, mut keep_alive) = (HashMap::new(), KeepAlive::start());
    for row in rows {
        keep_alive.tick(c).await?;
        let mut reader = Reader::new(&row);
        let (group, parent) = (reader.take()?, reader.take()?);
        let (agent, _) = columns::agent(&mut reader)?;
        let settings = AgentSettings {
            group,
            parent,
            overrides: overrides.remove(&agent.id).unwrap_or_default(),
            agent,
        };
        values.insert(settings.agent.id.0, of(AGENT_SETTINGS, &settings));
    }
    Ok(values)
}

/// Adds the settings of the agents and modules that a command created. They are read once the command has been
/// applied, because it may create an object and configure it in separate steps.
pub(super) async fn add_to_created(
    c: &mut MySqlConnection,
    affected: &mut [AuditChange],
) -> Result<(), TxAbort> {
    let is_created =
        |change: &AuditChange, kind: &str| change.action == AuditAction::Added && change.kind == kind;
    let ids = |kind| {
        affected.iter().filter(|change| is_created(change, kind)).map(|change| change.id).collect::<Vec<_>>()
    };
    let (modules, agents) = (ids("module"), ids("agent"));
    for (kind, mut values) in
        [("module", of_modules(c, &modules).await?), ("agent", of_agents(c, &agents).await?)]
    {
        for change in affected.iter_mut().filter(|change| is_created(change, kind)) {
            change.values = values.remove(&change.id).unwrap_or_default();
        }
    }
    Ok(())
}
