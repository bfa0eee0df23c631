//! Copies the cluster's audit log to the database. Cluster commands must work without the database, so they
//! are audited in Raft first. Every node's console copies the entries; a key derived from each entry prevents
//! duplicates.

use crate::app::App;
use aws_lc_rs::digest;
use elpis_node_api::Method;
use elpis_store::By;
use serde::Deserialize;
use std::time::Duration;

const EVERY: Duration = Duration::from_secs(10);

/// An entry of the cluster's audit log.
#[derive(Clone, Debug, Deserialize)]
struct Line {
    /// Cluster time, in Unix milliseconds.
    at_ms: i64,
    who: String,
    what: String,
}

impl Line {
    fn by(&self) -> By {
        let text = format!("{}\0{}\0{}", self.at_ms, self.who, self.what);
        let hash = digest::digest(&digest::SHA256, text.as_bytes());
        let mut key = [0; 16];
        key.copy_from_slice(&hash.as_ref()[..16]);
        let (user, address) = (self.who.clone(), String::new());
        By { user, means: "cluster", address, operation: "cluster order".to_owned(), key }
    }
}

/// Copies new audit entries to the database until shutdown.
pub(crate) async fn copy_cluster_audit(app: &App) {
    let mut newest = 0;
    let work = async {
        loop {
            tokio::time::sleep(EVERY).await;
            let lines =
                elpis_node_api::request::<Vec<Line>>(&app.node.socket, Method::GET, "/v1/audit", None::<&()>);
            let lines = match lines.await {
                Ok(lines) => lines,
                Err(error) => {
                    tracing::debug!(%error, "cannot read the cluster's audit log");
                    continue;
                }
            };
            for line in lines.iter().filter(|line| line.at_ms > newest).collect::<Vec<_>>() {
                let (by, at) = (&line.by(), line.at_ms / 1000);
                let copies = app.db.write(|store, writer| async move {
                    store.note_order(&writer, by, &line.what, at).await
                });
                if let Err(refused) = copies.await {
                    tracing::debug!(why = %refused.text, "cannot copy the cluster's audit log to the database; will retry");
                    break;
                }
                newest = line.at_ms;
            }
        }
    };
    app.stop.run_until_cancelled(work).await;
}
