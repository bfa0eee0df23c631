//! Shares with other nodes, through the database, which reports crashed a data server and which agents exceed a limit.

use super::crashes::Crashes;
use crate::base::Base;
use elpis_monitor::AgentId;
use elpis_store::{LimitHit, Writer};
use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

const SYNC_INTERVAL: Duration = Duration::from_secs(1);
/// Agents with a hit in one interval. Others are recorded with their next report.
const MAX_PENDING_HITS: usize = 1_000;

/// Outlives sessions.
#[derive(Debug)]
pub(super) struct Intake {
    pub(super) crashes: Arc<Crashes>,
    /// Not in the database yet.
    hits: Mutex<HashMap<AgentId, LimitHit>>,
}

impl Intake {
    pub(super) fn new(crashes: Crashes) -> Intake {
        Intake { crashes: Arc::new(crashes), hits: Mutex::default() }
    }

    pub(super) fn record_hit(&self, hit: LimitHit) {
        let mut hits = self.hits.lock().unwrap_or_else(PoisonError::into_inner);
        if hits.len() < MAX_PENDING_HITS || hit.agent == AgentId(0) {
            hits.insert(hit.agent, hit);
        }
    }

    /// Exchanges with the database once. What cannot be written stays pending.
    pub(super) async fn sync(&self, base: &Base, writer: &Writer) {
        let now = base.link.cluster_now_ms().div_euclid(1000);
        let crashes = self.crashes.pending();
        let hits: Vec<LimitHit> =
            self.hits.lock().unwrap_or_else(PoisonError::into_inner).values().cloned().collect();
        if !crashes.is_empty() || !hits.is_empty() {
            match base.store.record_intake(writer, &crashes, &hits, now).await {
                Ok(()) => {
                    let mut pending = self.hits.lock().unwrap_or_else(PoisonError::into_inner);
                    pending.retain(|_, hit| !hits.contains(hit));
                }
                // The writer of batches reports a database that fails.
                Err(error) => tracing::debug!(%error, "crashes and limit hits are recorded later"),
            }
        }
        match base.store.report_crashes(now).await.map(|stored| self.crashes.update(&stored)) {
            Ok(Ok(())) => {}
            Ok(Err(error)) => tracing::warn!(%error, "cannot save the list of crashes"),
            Err(error) => tracing::debug!(%error, "crashes on other nodes are read later"),
        }
    }

    pub(super) async fn sync_forever(self: Arc<Self>, base: Arc<Base>, writer: Writer) {
        loop {
            tokio::time::sleep(SYNC_INTERVAL).await;
            self.sync(&base, &writer).await;
        }
    }
}
