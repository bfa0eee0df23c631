//! Copies the cluster-wide agent password and certificate authorities to files, because the node's Tentacle server has no
//! database access.

use super::secret_file::write_if_changed;
use crate::app::App;
use elpis_store::{Store, StoreError};
use elpis_tls::custom_cert::{AGENT_CA_FILE, AGENT_PASSWORD_FILE};
use std::path::Path;
use std::time::Duration;

const SYNC_INTERVAL: Duration = Duration::from_secs(2);

/// Keeps the files in `dir` in sync with the cluster settings until shutdown.
pub(crate) async fn copy_agent_credentials(app: &App, dir: &Path) {
    let work = async {
        loop {
            tokio::time::sleep(SYNC_INTERVAL).await;
            let Ok(store) = app.db.store() else { continue };
            let result = Box::pin(sync_files(&store, dir)).await.map_err(|why| {
                format!("the agent password and certificate authorities may be outdated, because {why}")
            });
            app.faults.record("agent credentials", result);
        }
    };
    app.stop.run_until_cancelled(work).await;
}

async fn sync_files(store: &Store, dir: &Path) -> Result<(), String> {
    let unreadable =
        |error: StoreError| format!("they cannot be read: {error}; check `elpis cluster status`");
    let general = store.general_settings().await.map_err(unreadable)?;
    // Enrolled agents present a certificate from the cluster's own authority. Adding it to an empty setting
    // would require a certificate from every agent.
    let mut authorities = general.agents_ca;
    // What cannot be decrypted is reported only after the files are written, because without them any agent is accepted.
    let mut outcome = Ok(());
    if !authorities.is_empty() {
        match store.agent_authority().await {
            Ok(own) => authorities.extend(own.map(|own| format!("\n{}", own.ca_certificate))),
            Err(StoreError::Conflict(reason)) => outcome = Err(reason),
            Err(error) => return Err(unreadable(error)),
        }
    }
    if elpis_store::secrets::is_unreadable(general.agents_password.expose()) {
        outcome = Err(
            "the password cannot be decrypted, so no agent can sign in with it; see `elpis secret status`"
                .to_owned(),
        );
    }
    let (password_file, ca_file) = (dir.join(AGENT_PASSWORD_FILE), dir.join(AGENT_CA_FILE));
    let write = move || {
        let password = write_if_changed(&password_file, general.agents_password.expose());
        password.and(write_if_changed(&ca_file, &authorities))
    };
    match tokio::task::spawn_blocking(write).await.unwrap_or_else(|error| Err(error.into())) {
        Ok(_) => outcome,
        Err(error) => Err(format!("{} cannot be written: {error}; check its disk", dir.display())),
    }
}
