//! Shares report crashes and limit hits with the other nodes through the database.

use super::crashes::CrashTracker;
use crate::context::ServerContext;
use elpis_monitor::AgentId;
use elpis_store::{LimitHit, Writer};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

const SYNC_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum number of agents with a pending limit hit per sync interval. Further agents are recorded with
/// their next report.
const MAX_PENDING_HITS: usize = 1_000;

/// Crash records and limit hits. They outlive sessions.
#[derive(Debug)]
pub(super) struct IntakeSync {
    pub(super) crashes: Arc<CrashTracker>,
    /// Limit hits that are not in the database yet.
    hits: Mutex<HashMap<AgentId, LimitHit>>,
}

impl IntakeSync {
    pub(super) fn new(crashes: CrashTracker) -> IntakeSync {
        IntakeSync { crashes: Arc::new(crashes), hits: Mutex::default() }
    }

    pub(super) fn record_hit(&self, hit: LimitHit) {
        let mut hits = self.hits.lock();
        if hits.len() < MAX_PENDING_HITS || hit.agent == AgentId(0) {
            hits.insert(hit.agent, hit);
        }
    }

    /// Writes the pending records and reads the crashes of all nodes. Records that cannot be written stay
    /// pending.
    pub(super) async fn sync(&self, server: &ServerContext, writer: &Writer) {
        let now = server.link.cluster_now_ms().div_euclid(1000);
        let crashes = self.crashes.pending();
        let hits: Vec<LimitHit> = self.hits.lock().values().cloned().collect();
        if !crashes.is_empty() || !hits.is_empty() {
            match server.store.record_intake(writer, &crashes, &hits, now).await {
                Ok(()) => {
                    let mut pending = self.hits.lock();
                    pending.retain(|_, hit| !hits.contains(hit));
                }
                // Debug level is enough, because the batch writer reports database failures.
                Err(error) => tracing::debug!(%error, "cannot record crashes and limit hits; will retry"),
            }
        }
        match server.store.report_crashes(now).await.map(|stored| self.crashes.update(&stored)) {
            Ok(Ok(())) => {}
            Ok(Err(error)) => tracing::warn!(%error, "cannot save the crash records"),
            Err(error) => tracing::debug!(%error, "cannot read the crash records of other nodes; will retry"),
        }
    }

    pub(super) async fn sync_forever(self: Arc<Self>, server: Arc<ServerContext>, writer: Writer) {
        loop {
            tokio::time::sleep(SYNC_INTERVAL).await;
            self.sync(&server, &writer).await;
        }
    }
}
