//! Reads the operators' changes, and the state that alerts need from other shards, once for all lanes.

use crate::context::ServerContext;
use crate::loader::LoadResult;
use elpis_monitor::AgentId;
use elpis_store::StoreError;
use elpis_tasks::Next;
use futures_util::future::join_all;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{MissedTickBehavior, interval};

/// Polling interval for changed agents. It is short because a forced check must complete within two seconds.
const AGENT_POLL_INTERVAL: Duration = Duration::from_millis(500);
const SETTINGS_POLL_INTERVAL: Duration = Duration::from_millis(1500);

pub(super) struct ChangeFeed {
    pub(super) server: Arc<ServerContext>,
    pub(super) lanes: Vec<mpsc::Sender<LoadResult>>,
}

impl ChangeFeed {
    /// Follows the agents' changes after `seq`, and the alert rules after `revision`, until it is dropped.
    pub(super) async fn run(self, seq: u64, revision: u64, has_cascade: bool) {
        tokio::join!(self.follow_agents(seq), self.follow_settings(revision, has_cascade));
    }

    async fn send(&self, result: impl Fn() -> LoadResult) {
        // Sending fails only after a lane has ended, which ends the session.
        join_all(self.lanes.iter().map(|lane| lane.send(result()))).await;
    }

    /// A failure makes the data server unhealthy, so that an idle node without a database loses its shards.
    async fn follow_agents(&self, mut seq: u64) {
        let (server, mut delivered) = (&self.server, Vec::new());
        let mut ticks = interval(AGENT_POLL_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            ticks.tick().await;
            server.health.begin("changes");
            let changes = match server.store.changes_after(seq, &delivered).await {
                Ok(changes) => changes,
                Err(error) => {
                    server.health.failed("changes", &error);
                    continue;
                }
            };
            server.health.succeeded("changes");
            if changes.has_new_export_target {
                server.export_target_added.notify_one();
            }
            (seq, delivered) = (changes.last_seq.max(seq), changes.delivered);
            let shards: BTreeMap<AgentId, u16> =
                changes.agents.into_iter().map(|(shard, agent)| (agent, shard)).collect();
            if !shards.is_empty() {
                self.send(|| {
                    LoadResult::Changed(shards.iter().map(|(agent, shard)| (*shard, *agent)).collect())
                })
                .await;
            }
        }
    }

    async fn follow_settings(&self, mut revision: u64, mut had_cascade: bool) {
        let task = self.server.tasks.start("read the settings and alert rules", SETTINGS_POLL_INTERVAL);
        // One read that fails must not slow down the others.
        let mut task = task.with_max_backoff(SETTINGS_POLL_INTERVAL);
        // The session has just read them.
        task.wait(Next::After(AGENT_POLL_INTERVAL * 2)).await;
        loop {
            let results = [
                self.send_settings().await,
                self.send_rules(&mut revision).await,
                self.send_cascade(&mut had_cascade).await,
                self.send_compounds().await,
            ];
            task.finish_step(results.into_iter().collect::<Result<(), _>>().map(|()| Next::Interval)).await;
        }
    }

    async fn send_settings(&self) -> Result<(), StoreError> {
        let settings = Box::new(self.server.store.settings().await?);
        self.send(|| LoadResult::Settings(settings.clone())).await;
        Ok(())
    }

    async fn send_rules(&self, revision: &mut u64) -> Result<(), StoreError> {
        if let Some(alerting) = self.server.store.alerting(Some(*revision)).await? {
            *revision = alerting.revision;
            self.send(|| LoadResult::Alerting(Box::new(alerting.clone()))).await;
        }
        Ok(())
    }

    async fn send_cascade(&self, had_cascade: &mut bool) -> Result<(), StoreError> {
        let cascade = self.server.store.cascade().await?;
        if *had_cascade || !cascade.is_empty() {
            *had_cascade = !cascade.is_empty();
            self.send(|| LoadResult::Cascade(cascade.clone())).await;
        }
        Ok(())
    }

    async fn send_compounds(&self) -> Result<(), StoreError> {
        let compounds = self.server.store.compound_states().await?;
        if !compounds.is_empty() {
            self.send(|| LoadResult::Compounds(compounds.clone())).await;
        }
        Ok(())
    }
}
