//! Copies the cluster-wide agent password to a file, because the node's Tentacle server has no database
//! access.

use crate::app::App;
use elpis_node_api::atomic_file::{remove, write_whole};
use elpis_tls::custom_cert::{AGENTS_PASSWORD, GIVEN};
use std::io::ErrorKind;
use std::path::Path;
use std::time::Duration;

const EVERY: Duration = Duration::from_secs(2);

/// Keeps the password file in `dir` in sync with the cluster setting until shutdown.
pub(crate) async fn keep_agents_password(app: &App, folder: &Path) {
    let file = folder.join(AGENTS_PASSWORD);
    let work = async {
        loop {
            tokio::time::sleep(EVERY).await;
            let Ok(store) = app.db.store() else { continue };
            let Ok(general) = store.general().await else { continue };
            let (file, password) = (file.clone(), general.agents_password);
            let kept = tokio::task::spawn_blocking(move || keep(&file, password.expose())).await;
            if let Ok(Err(error)) = kept {
                tracing::warn!(%error, "cannot write the agent password file for the Tentacle server");
            }
        }
    };
    app.stop.run_until_cancelled(work).await;
}

fn keep(file: &Path, password: &str) -> std::io::Result<()> {
    let stands = match std::fs::read_to_string(file) {
        Err(error) if error.kind() == ErrorKind::NotFound => String::new(),
        stands => stands?,
    };
    match password {
        _ if stands == password => Ok(()),
        "" => remove(file),
        _ => {
            if let Some(folder) = file.parent() {
                std::fs::create_dir_all(folder)?;
            }
            write_whole(file, password.as_bytes(), GIVEN)
        }
    }
}
