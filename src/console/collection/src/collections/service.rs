//! Logic for collections that the API and the page share.

use elpis_api::collections::FileUsage;
use elpis_console_core::app::App;
use elpis_console_core::auth::Caller;
use elpis_console_core::http::error::ApiError;

const MAX_AGENTS_NAMED: u32 = 10;

/// Returns the agents that use an active file.
pub(super) async fn usage(
    caller: &Caller,
    app: &App,
    collection: &str,
    name: &str,
) -> Result<FileUsage, ApiError> {
    let (agent_names, agents) =
        caller.store(app)?.collection_file_agents(collection, name, MAX_AGENTS_NAMED).await?;
    Ok(FileUsage { agents, agent_names })
}
