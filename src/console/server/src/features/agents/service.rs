//! Logic for agents that the API and the pages share.

use crate::http::error::ApiError;
use elpis_monitor::{AgentId, AgentSettings, SettingValues};
use elpis_store::{AgentRow, ScopedStore, SettingsUpdate};

/// Looks up the agent of an optional query parameter.
pub(crate) async fn find_optional(
    store: &ScopedStore,
    key: Option<&str>,
    now: i64,
) -> Result<Option<AgentRow>, ApiError> {
    let Some(key) = key else { return Ok(None) };
    Ok(Some(find_by_key(store, key, now).await?))
}

/// Looks up an agent by name, `id:ID` or alias. A bare ID also matches, so use this only for reads.
pub(crate) async fn find_by_key(store: &ScopedStore, key: &str, now: i64) -> Result<AgentRow, ApiError> {
    let found = store.agent(key, now).await?;
    found.ok_or_else(|| {
        ApiError::not_found(format!("agent {key} not found; `elpis agent list` shows all agents"))
    })
}

/// Returns the agent's configurable settings.
pub(crate) async fn load_settings(
    store: &ScopedStore,
    row: &AgentRow,
    now: i64,
) -> Result<AgentSettings, ApiError> {
    let parent = match row.agent.parent {
        AgentId(0) => None,
        parent => store.resolve_agent(&format!("id:{parent}"), now).await?,
    };
    Ok(AgentSettings {
        agent: row.agent.clone(),
        group: row.group.clone(),
        parent: parent.map(|row| row.agent.name).unwrap_or_default(),
        overrides: store.agent_overrides(row.agent.id).await?,
    })
}

pub(crate) fn changes<Id>(
    ids: impl Iterator<Item = Id>,
    settings: &SettingValues,
) -> Vec<SettingsUpdate<Id>> {
    ids.map(|id| SettingsUpdate::new(id, settings.clone())).collect()
}
