//! Reads the operators' changes, and the state that alerts need from other shards, once for all lanes.

use super::held;
use crate::context::ServerContext;
use crate::loader::LoadResult;
use elpis_monitor::AgentId;
use elpis_monitor::alert::AlertingConfig;
use elpis_store::StoreError;
use elpis_tasks::Next;
use futures_util::future::join_all;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::{Mutex, mpsc};
use tokio::time::{MissedTickBehavior, interval};

/// Polling interval for changed agents. It is short because a forced check must complete within two seconds.
const AGENT_POLL_INTERVAL: Duration = Duration::from_millis(500);
const SETTINGS_POLL_INTERVAL: Duration = Duration::from_millis(1500);

/// What the lanes have been sent.
struct Position {
    seq: u64,
    /// The changes after `seq` that were sent too.
    delivered: Vec<u64>,
    /// The revision of the alert rules.
    revision: u64,
}

pub(super) struct ChangeFeed {
    pub(super) server: Arc<ServerContext>,
    pub(super) lanes: Vec<mpsc::Sender<LoadResult>>,
}

impl ChangeFeed {
    /// Follows the agents' changes after `seq`, and the alert rules after `revision`, until it is dropped.
    pub(super) async fn run(self, seq: u64, revision: u64, has_cascade: bool) {
        let position = Mutex::new(Position { seq, delivered: Vec::new(), revision });
        tokio::join!(self.follow_agents(&position), self.follow_settings(&position, has_cascade));
    }

    async fn send(&self, result: impl Fn() -> LoadResult) {
        // Sending fails only after a lane has ended, which ends the session.
        join_all(self.lanes.iter().map(|lane| lane.send(result()))).await;
    }

    /// A failure makes the data server unhealthy, so that an idle node without a database loses its shards.
    async fn follow_agents(&self, position: &Mutex<Position>) {
        let mut ticks = interval(AGENT_POLL_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            ticks.tick().await;
            self.server.health.begin("changes");
            match self.send_changes(&mut *position.lock().await, None).await {
                Ok(()) => self.server.health.succeeded("changes"),
                Err(error) => self.server.health.failed("changes", &error),
            }
        }
    }

    /// Sends the changed agents. Rules are sent with all changes that precede them, because a rename changes both.
    async fn send_changes(
        &self,
        position: &mut Position,
        mut alerting: Option<AlertingConfig>,
    ) -> Result<(), StoreError> {
        let store = &self.server.store;
        let mut changes = store.changes_after(position.seq, &position.delivered).await?;
        // If the rules cannot be read, `send_rules` reports that.
        if alerting.is_none()
            && !changes.agents.is_empty()
            && let Ok(Some(newer)) = store.alerting(Some(position.revision)).await
        {
            alerting = Some(newer);
            changes = store.changes_after(position.seq, &position.delivered).await?;
        }
        if changes.has_new_export_target {
            self.server.export_target_added.notify_one();
        }
        let revision = alerting.as_ref().map_or(position.revision, |alerting| alerting.revision);
        *position =
            Position { seq: changes.last_seq.max(position.seq), delivered: changes.delivered, revision };
        let shards: BTreeMap<AgentId, u16> =
            changes.agents.into_iter().map(|(shard, agent)| (agent, shard)).collect();
        if !shards.is_empty() || alerting.is_some() {
            let agents = || shards.iter().map(|(agent, shard)| (*shard, *agent)).collect();
            self.send(|| LoadResult::Changed(agents(), alerting.clone().map(Box::new))).await;
        }
        Ok(())
    }

    async fn follow_settings(&self, position: &Mutex<Position>, mut had_cascade: bool) {
        let task = self.server.tasks.start("read the settings and alert rules", SETTINGS_POLL_INTERVAL);
        // One read that fails must not slow down the others.
        let mut task = task.with_max_backoff(SETTINGS_POLL_INTERVAL);
        // The session has just read them.
        task.wait(Next::After(AGENT_POLL_INTERVAL * 2)).await;
        let mut sent_digest = None;
        loop {
            // Without the summary, everything is read.
            let summary = self.server.store.activity().await;
            let activity = summary.as_ref().ok().copied();
            let (digest, mut results) = (activity.map(|one| one.digest), vec![summary.map(drop)]);
            let has_held_reports = activity.is_none_or(|one| one.has_held_reports);
            self.server.has_held_reports.store(has_held_reports, Ordering::Relaxed);
            if !has_held_reports {
                // The lanes no longer repeat a read that has failed.
                self.server.health.succeeded(held::OPERATION);
            }
            if digest.is_none() || digest != sent_digest {
                let sent = [self.send_settings().await, self.send_rules(position).await];
                sent_digest = digest.filter(|_| sent.iter().all(Result::is_ok));
                results.extend(sent);
            }
            if had_cascade || activity.is_none_or(|one| one.may_have_cascade) {
                results.push(self.send_cascade(&mut had_cascade).await);
            }
            if activity.is_none_or(|one| one.has_compounds) {
                results.push(self.send_compounds().await);
            }
            task.finish_step(results.into_iter().collect::<Result<(), _>>().map(|()| Next::Interval)).await;
        }
    }

    async fn send_settings(&self) -> Result<(), StoreError> {
        let settings = Box::new(self.server.store.settings().await?);
        self.send(|| LoadResult::Settings(settings.clone())).await;
        Ok(())
    }

    async fn send_rules(&self, position: &Mutex<Position>) -> Result<(), StoreError> {
        let mut position = position.lock().await;
        if let Some(alerting) = self.server.store.alerting(Some(position.revision)).await? {
            self.send_changes(&mut position, Some(alerting)).await?;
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
