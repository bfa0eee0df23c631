//! Finds the object that a request names.

mod names;
mod paths;

pub use names::{resolve, resolve_module};
pub(crate) use paths::accept_names;

use crate::http::error::ApiError;
use crate::ui::ErrorPage;
use elpis_monitor::ModuleId;
use elpis_store::{AgentRow, ModuleRow, ScopedStore};

/// Looks up the agent of an optional query parameter.
pub async fn find_optional_agent(
    store: &ScopedStore,
    key: Option<&str>,
    now: i64,
) -> Result<Option<AgentRow>, ApiError> {
    let Some(key) = key else { return Ok(None) };
    Ok(Some(find_agent(store, key, now).await?))
}

/// Looks up an agent by name, `id:ID` or alias. A bare ID also matches, so use this only for reads.
pub async fn find_agent(store: &ScopedStore, key: &str, now: i64) -> Result<AgentRow, ApiError> {
    let found = store.agent(key, now).await?;
    found.ok_or_else(|| {
        ApiError::not_found(format!("agent {key} not found; `elpis agent list` shows all agents"))
    })
}

/// Looks up the agent to change or delete. A bare ID is rejected, because the change may be irreversible.
/// Deletion also rejects an alias, which may refer to another agent tomorrow.
pub async fn find_agent_for_change(
    store: &ScopedStore,
    key: &str,
    now: i64,
    action: &str,
) -> Result<AgentRow, ApiError> {
    let Some(row) = store.resolve_agent(key, now).await? else {
        let text = match store.agent(key, now).await? {
            Some(row) => format!(
                "there is no agent named {key}, so nothing was {action}. ID {key} belongs to {}; to \
                 select that agent, use id:{key}",
                row.agent.alias
            ),
            None => format!("agent {key} not found; `elpis agent list` shows all agents"),
        };
        return Err(ApiError::not_found(text));
    };
    Ok(row)
}

pub fn parse_module_id(text: &str) -> Result<ModuleId, ApiError> {
    text.parse().map(ModuleId).map_err(|_| {
        ApiError::bad_request(format!(
            "{text:?} is not a valid module ID or AGENT/MODULE; `elpis module list` shows all modules"
        ))
    })
}

pub async fn find_module(store: &ScopedStore, id: ModuleId) -> Result<ModuleRow, ApiError> {
    store.module(id).await?.ok_or_else(|| module_not_found(id))
}

pub fn module_not_found(id: ModuleId) -> ApiError {
    ApiError::not_found(format!("module {id} not found; `elpis module list` shows all modules"))
}

pub fn parse_module_path(text: &str) -> Result<ModuleId, ErrorPage> {
    text.parse()
        .map(ModuleId)
        .map_err(|_| ApiError::not_found(format!("module {text} does not exist")).into())
}
