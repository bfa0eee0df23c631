//! Orders to the cluster must work without the database: their audit is kept in Raft, and copied from there. Every node's
//! console does it; a line counts once.

use crate::app::App;
use aws_lc_rs::digest;
use elpis_node_api::Method;
use elpis_store::By;
use serde::Deserialize;
use std::time::Duration;

const EVERY: Duration = Duration::from_secs(10);

/// A line of the cluster's own audit.
#[derive(Clone, Debug, Deserialize)]
struct Line {
    /// Cluster time, Unix milliseconds.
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

/// Copies until told to stop.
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
                    tracing::debug!(%error, "the cluster's audit is not copied");
                    continue;
                }
            };
            for line in lines.iter().filter(|line| line.at_ms > newest).collect::<Vec<_>>() {
                let (by, at) = (&line.by(), line.at_ms / 1000);
                let copies = app.db.write(|store, writer| async move {
                    store.note_order(&writer, by, &line.what, at).await
                });
                if let Err(refused) = copies.await {
                    tracing::debug!(why = %refused.text, "the cluster's audit is not copied now");
                    break;
                }
                newest = line.at_ms;
            }
        }
    };
    app.stop.run_until_cancelled(work).await;
}
