//! Copies the cluster-wide agent password to a file, because the node's Tentacle server has no database
//! access.

use crate::app::App;
use elpis_node_api::atomic_file::{remove, write_atomic};
use elpis_tls::custom_cert::{AGENT_PASSWORD_FILE, FILE_MODE};
use std::io::ErrorKind;
use std::path::Path;
use std::time::Duration;

const SYNC_INTERVAL: Duration = Duration::from_secs(2);

/// Keeps the password file in `dir` in sync with the cluster setting until shutdown.
pub(crate) async fn sync_agents_password(app: &App, dir: &Path) {
    let file = dir.join(AGENT_PASSWORD_FILE);
    let work = async {
        loop {
            tokio::time::sleep(SYNC_INTERVAL).await;
            let Ok(store) = app.db.store() else { continue };
            let Ok(general) = store.general_settings().await else { continue };
            let (file, password) = (file.clone(), general.agents_password);
            let result =
                tokio::task::spawn_blocking(move || write_if_changed(&file, password.expose())).await;
            if let Ok(Err(error)) = result {
                tracing::warn!(%error, "cannot write the agent password file for the Tentacle server");
            }
        }
    };
    app.stop.run_until_cancelled(work).await;
}

fn write_if_changed(file: &Path, password: &str) -> std::io::Result<()> {
    let current = match std::fs::read_to_string(file) {
        Err(error) if error.kind() == ErrorKind::NotFound => String::new(),
        current => current?,
    };
    match password {
        _ if current == password => Ok(()),
        "" => remove(file),
        _ => {
            if let Some(dir) = file.parent() {
                std::fs::create_dir_all(dir)?;
            }
            write_atomic(file, password.as_bytes(), FILE_MODE)
        }
    }
}
