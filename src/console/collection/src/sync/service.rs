//! Logic for sync remotes that the API, the pages and configuration files share.

use elpis_api::sync::{self as api, SyncTest};
use elpis_console_core::app::App;
use elpis_console_core::auth::Caller;
use elpis_console_core::http::error::ApiError;
use elpis_monitor::format::count_of;
use elpis_monitor::setting::FieldType;
use elpis_store::{
    CommandResult, SYNC_SETTINGS, SaveSyncRemote, SyncHealth, SyncRemote, SyncRemoteRow, find_sync_remote,
};
use elpis_tentacle::client::{ClientConfig, describe_error};
use elpis_tentacle::sync::inspect;
use elpis_tentacle::tls::ClientTls;
use std::time::Duration;

/// Maximum duration of a test. It is below the command line's timeout.
const TEST_TIMEOUT: Duration = Duration::from_secs(25);

/// Returns a setting's name without the prefix that Pandora FMS gives it.
pub(super) fn without_prefix<V>((name, value): (String, V)) -> (String, V) {
    (name.strip_prefix("sync_").unwrap_or(&name).to_owned(), value)
}

pub(super) fn describe(row: &SyncRemoteRow, now: i64) -> api::SyncRemote {
    let SyncRemoteRow { remote, status, .. } = row;
    let (state, reachable, problem) = match row.health(now) {
        SyncHealth::Disabled => ("disabled", None, ""),
        SyncHealth::Unknown if status.last_contact + status.last_error_at == 0 => {
            ("unknown", None, "it has not been polled yet")
        }
        SyncHealth::Unknown => {
            ("unknown", None, "it has not been polled recently; check the sync job on the Cluster page")
        }
        SyncHealth::Reachable => ("reachable", Some(true), ""),
        SyncHealth::Degraded => ("degraded", Some(true), status.stuck_files.as_str()),
        SyncHealth::Retrying => ("retrying", Some(false), status.last_error.as_str()),
        SyncHealth::Failed => ("failed", Some(false), status.last_error.as_str()),
    };
    let readable = SYNC_SETTINGS.iter().filter(|setting| setting.field_type != FieldType::Secret);
    api::SyncRemote {
        name: remote.name.clone(),
        address: remote.socket_address(),
        encrypted: remote.uses_tls(),
        state: state.to_owned(),
        reachable,
        waiting: (status.last_contact > 0).then_some(status.waiting),
        last_contact: status.last_contact,
        last_fetch: status.last_fetch,
        problem: problem.to_owned(),
        last_error: status.last_error.clone(),
        last_error_at: status.last_error_at,
        node: status.node.clone(),
        version: status.version.clone(),
        settings: readable.map(|setting| (setting.name.to_owned(), (setting.get)(remote))).collect(),
    }
}

fn client_tls(remote: &SyncRemote) -> Result<ClientTls, ApiError> {
    ClientTls::from_pem(&remote.ca, &remote.cert, remote.key.expose(), &remote.server_name)
        .map_err(ApiError::bad_request)
}

/// Fails unless the command is valid and its certificates and key can be used, which the store cannot check.
pub(super) fn validate(command: &SaveSyncRemote, rows: &[SyncRemoteRow]) -> Result<(), ApiError> {
    client_tls(&command.preview(rows)?.0).map(drop)
}

pub(super) async fn save(
    caller: &Caller,
    app: &App,
    command: &SaveSyncRemote,
) -> Result<CommandResult<()>, ApiError> {
    validate(command, &caller.store(app)?.sync_remotes().await?)?;
    caller.execute(app, command).await
}

pub(super) async fn find(caller: &Caller, app: &App, name: &str) -> Result<SyncRemoteRow, ApiError> {
    Ok(find_sync_remote(&caller.store(app)?.sync_remotes().await?, name)?.clone())
}

/// Connects to a remote from this node.
pub(super) async fn test(caller: &Caller, app: &App, name: &str) -> Result<SyncTest, ApiError> {
    let remote = find(caller, app, name).await?.remote;
    remote.require_readable().map_err(elpis_store::StoreError::Conflict)?;
    let config = ClientConfig {
        tls: remote.uses_tls().then(|| client_tls(&remote)).transpose()?,
        password: Some(remote.password.expose().to_owned()).filter(|password| !password.is_empty()),
        ..ClientConfig::new(remote.socket_address(), Duration::from_secs(remote.timeout_s.into()))
    };
    caller
        .audit_local_change(app, &format!("tested the sync remote {} with its credentials", remote.name))
        .await?;
    let (waiting, summary) = match tokio::time::timeout(TEST_TIMEOUT, Box::pin(inspect(&config))).await {
        Ok(Ok(found)) => {
            let reports =
                found.names.iter().filter(|name| elpis_monitor::data_file_prefix(name).is_some()).count();
            let security = match (remote.uses_tls(), remote.ca.is_empty()) {
                (false, _) => "without encryption",
                (true, true) => "with TLS, without verifying its certificate",
                (true, false) => "with TLS and a verified certificate",
            };
            (
                Some(reports as u64),
                format!(
                    "connected to {} {security}; {} waiting",
                    config.address,
                    count_of(reports, "report")
                ),
            )
        }
        Ok(Err(error)) => (None, describe_error(&error)),
        Err(_) => {
            let seconds = TEST_TIMEOUT.as_secs();
            (
                None,
                format!(
                    "{} did not respond within {seconds} s; check the address and the firewall",
                    config.address
                ),
            )
        }
    };
    Ok(SyncTest { reachable: waiting.is_some(), summary, waiting, node: app.link.welcome().name.clone() })
}
