//! Logic for credentials that the API, the pages and configuration files share.

use elpis_api::credentials::{Credential, CredentialTargetUse, CredentialUse};
use elpis_console_core::app::App;
use elpis_console_core::auth::Caller;
use elpis_console_core::http::error::ApiError;
use elpis_node_api::ENCRYPTED_SECRETS_LEVEL;
use elpis_store::CommandResult;
use elpis_store::credentials::{CredentialRow, SaveCredential, SaveMode, find_credential};

pub(super) fn describe(row: &CredentialRow) -> Credential {
    let CredentialRow { credential, check_count, checks, remote_target_count, remote_targets } = row;
    Credential {
        name: credential.name.clone(),
        description: credential.description.clone(),
        user: credential.user.clone(),
        targets: credential.targets.to_string(),
        group: credential.owner.name.clone(),
        state: if credential.is_decryptable() { "ok" } else { "undecryptable" }.to_owned(),
        checks: *check_count,
        used_by: checks
            .iter()
            .map(|one| CredentialUse { id: one.module.0, agent: one.agent.clone(), name: one.name.clone() })
            .collect(),
        is_private_key: credential.is_private_key(),
        remote_targets: *remote_target_count,
        used_by_remote_targets: remote_targets
            .iter()
            .map(|one| CredentialTargetUse {
                agent_id: one.agent.0,
                agent: one.alias.clone(),
                protocol: one.protocol.name().to_owned(),
            })
            .collect(),
    }
}

/// Fails while the cluster has nodes of an earlier version, which would send a reference instead of resolving it.
pub fn ensure_supported(app: &App) -> Result<(), ApiError> {
    if app.link.lease_guard().lease().level < ENCRYPTED_SECRETS_LEVEL {
        return Err(ApiError::unavailable(
            "credentials require the current version on every node. Finish the update, or try again in a minute \
             if the master has just changed",
        ));
    }
    Ok(())
}

pub(super) async fn save(
    caller: &Caller,
    app: &App,
    command: &SaveCredential,
) -> Result<CommandResult<()>, ApiError> {
    if command.mode != SaveMode::Change {
        ensure_supported(app)?;
    }
    caller.execute(app, command).await
}

pub(super) async fn find(caller: &Caller, app: &App, name: &str) -> Result<CredentialRow, ApiError> {
    Ok(find_credential(&caller.store(app)?.credentials().await?, name)?.clone())
}
