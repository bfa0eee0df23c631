//! The part of a lane's loop that evaluates alerts without a sample.

use super::AggregateResult;
use crate::data::lane::Lane;
use elpis_monitor::alert::AlertingConfig;
use elpis_monitor::{Context, GlobalSettings};
use std::time::Duration;
use tokio::time::Instant;

/// Maximum time for which timers and rule changes may delay the lane's other work.
const TIME_SLICE: Duration = Duration::from_millis(20);

impl Lane {
    pub(in crate::data) fn apply_settings(&mut self, settings: GlobalSettings) {
        // These settings determine when the value of an asynchronous module expires.
        let expiry = |settings: &GlobalSettings| (settings.unknown_interval, settings.async_recovery);
        if expiry(&settings) != expiry(&self.settings) {
            self.alerts.recheck_all(&self.cache);
        }
        self.settings = settings;
    }

    pub(in crate::data) fn apply_alerting(&mut self, alerting: AlertingConfig) {
        let now = self.server.link.cluster_now_ms().div_euclid(1000);
        let ctx = Context { now, local_offset_s: self.offset_s, mute: false, settings: &self.settings };
        self.alerts.configure(alerting, &self.cache, &ctx);
    }

    pub(in crate::data) fn apply_aggregates(&mut self, results: Vec<AggregateResult>) {
        let (shards, now_ms) = (&self.shards, self.server.link.cluster_now_ms());
        let now = now_ms.div_euclid(1000);
        let ctx = Context { now, local_offset_s: self.offset_s, mute: false, settings: &self.settings };
        let is_active = |shard| shards.is_active(shard);
        self.alerts.apply_aggregates(
            &mut self.cache,
            results,
            is_active,
            (&ctx, now_ms),
            &mut self.open_batch.builder,
        );
    }

    /// Returns whether [`Lane::evaluate_alerts`] would evaluate a module now.
    pub(in crate::data) fn has_alerts_to_evaluate(&self) -> bool {
        let now = self.server.link.cluster_now_ms().div_euclid(1000);
        self.open_batch.has_room() && !self.is_isolating() && !self.is_stopping() && self.alerts.has_work(now)
    }

    /// Evaluates modules whose timers are due or whose rules or settings have changed, and requests aggregates.
    pub(in crate::data) fn evaluate_alerts(&mut self) {
        let now_ms = self.server.link.cluster_now_ms();
        if self.has_alerts_to_evaluate() {
            let now = now_ms.div_euclid(1000);
            let ctx = Context { now, local_offset_s: self.offset_s, mute: false, settings: &self.settings };
            let (shards, deadline) = (&self.shards, Instant::now() + TIME_SLICE);
            while self.alerts.has_work(now) && self.open_batch.has_room() && Instant::now() < deadline {
                let is_active = |shard| shards.is_active(shard);
                self.alerts.evaluate_next(
                    &mut self.cache,
                    is_active,
                    (&ctx, now_ms),
                    &mut self.open_batch.builder,
                );
            }
        }
        let batches = (self.batches_so_far(), self.committed_batches);
        if let Some(requests) = self.alerts.aggregates.next_read(batches, now_ms) {
            self.loader.load_aggregates(requests, now_ms.div_euclid(1000), elpis_store::zone(&self.settings));
        }
        while let Some(agent) = self.alerts.changed_checks.pop_first() {
            if let Some(cached) = self.cache.get(agent) {
                self.subscriptions.queue_agent_checks(cached, &[]);
            }
        }
        self.subscriptions.send_changes();
    }
}
