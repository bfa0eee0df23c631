//! Logic for agents that the API and the pages share.

use elpis_console_core::http::error::ApiError;
use elpis_monitor::{AgentId, AgentSettings};
use elpis_store::{AgentRow, ScopedStore};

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
