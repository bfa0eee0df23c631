//! Copies the cluster-wide agent password and certificate authorities to files, because the node's Tentacle server has no
//! database access.

use super::blocking;
use crate::app::App;
use crate::auth::secret_file::write_if_changed;
use elpis_store::{Secret, Store, StoreError};
use elpis_tasks::Next;
use elpis_tls::custom_cert::{AGENT_CA_FILE, AGENT_PASSWORD_FILE};
use std::path::Path;
use std::time::Duration;

const SYNC_INTERVAL: Duration = Duration::from_millis(1500);

#[derive(Clone)]
struct Credentials {
    password: Secret,
    authorities: String,
    /// What cannot be decrypted. It is reported only after the files are written.
    error: Option<String>,
}

/// Keeps the files in `dir` in sync with the cluster settings. They are checked even if those have not changed, because
/// without them any agent is accepted.
pub(super) async fn run(app: &App, store: &Store, dir: &Path) {
    let mut task =
        app.essential_tasks.start("update the agent password and certificate authorities", SYNC_INTERVAL);
    let mut cache = app.tasks.cached();
    loop {
        let result = match cache.get(read(store)).await {
            Ok(credentials) => write(credentials.clone(), dir).await,
            Err(error) => Err(format!("{error}; check `elpis cluster status`")),
        };
        task.finish_step(result).await;
    }
}

async fn read(store: &Store) -> Result<Credentials, StoreError> {
    let general = store.general_settings().await?;
    let (password, mut authorities, mut error) = (general.agents_password, general.agents_ca, None);
    // Enrolled agents present a certificate from the cluster's own authority. Adding it to an empty setting
    // would require a certificate from every agent.
    if !authorities.is_empty() {
        match store.agent_authorities().await {
            Ok(own) => authorities.extend(own.iter().map(|own| format!("\n{}", own.ca_certificate))),
            Err(StoreError::Conflict(reason)) => error = Some(reason),
            Err(error) => return Err(error),
        }
    }
    if elpis_store::secrets::is_unreadable(password.expose()) {
        let text =
            "the password cannot be decrypted, so no agent can sign in with it; see `elpis secret status`";
        error = Some(text.to_owned());
    }
    Ok(Credentials { password, authorities, error })
}

async fn write(credentials: Credentials, dir: &Path) -> Result<Next, String> {
    let Credentials { password, authorities, error } = credentials;
    let (password_file, ca_file) = (dir.join(AGENT_PASSWORD_FILE), dir.join(AGENT_CA_FILE));
    let write = move || {
        write_if_changed(&password_file, password.expose()).and(write_if_changed(&ca_file, &authorities))
    };
    blocking(write)
        .await
        .map_err(|error| format!("{} cannot be written: {error}; check its disk", dir.display()))?;
    error.map_or(Ok(Next::Interval), Err)
}
