//! Aggregates requested by alert rules. They are read in a background task once all earlier samples are
//! committed.

use super::{Alerts, EvalContext};
use crate::agent_cache::AgentCache;
use crate::batch::BatchBuilder;
use crate::data::evaluation::error_event;
use elpis_monitor::alert::{AggregateRequest, AggregateValue, AlertKey, Cause};
use std::collections::{HashMap, HashSet, VecDeque};

/// Maximum number of requests per read.
const MAX_REQUESTS: usize = 256;
/// The pause after a read, as a multiple of its duration, so that aggregates cannot saturate the database.
const PAUSE_FACTOR: i64 = 3;
/// Delay after a failed read, in milliseconds.
const RETRY_DELAY_MS: i64 = 2_000;
/// Minimum interval between events about failed reads or lost samples, in milliseconds.
const ERROR_EVENT_INTERVAL_MS: i64 = 3_600_000;

/// A request with its aggregate value or read error.
pub(crate) type AggregateResult = (AggregateRequest, Result<AggregateValue, String>);
/// The requests of one read.
pub(crate) type AggregateRequests = Vec<AggregateRequest>;

#[derive(Debug, Default)]
enum Phase {
    #[default]
    Idle,
    /// The requests will be read once this many batches have been committed.
    Staged(AggregateRequests, u64),
    /// A read has been running since this time, in Unix milliseconds.
    Reading(i64),
}

/// Pending requests, at most one per module and rule.
#[derive(Debug, Default)]
pub(in crate::data) struct AggregateQueue {
    order: VecDeque<AlertKey>,
    requests: HashMap<AlertKey, AggregateRequest>,
    phase: Phase,
    next_read_ms: i64,
    next_report_ms: i64,
    /// The alerts whose periods have lost samples, which an event has reported.
    with_loss: HashSet<AlertKey>,
}

impl AggregateQueue {
    pub(super) fn push(&mut self, mut request: AggregateRequest) {
        match self.requests.get(&request.key) {
            Some(earlier) => request.has_new_sample |= earlier.has_new_sample,
            None => self.order.push_back(request.key),
        }
        self.requests.insert(request.key, request);
    }

    /// Queues a failed request again. Returns whether an event should report that.
    fn retry(&mut self, request: AggregateRequest, now_ms: i64) -> bool {
        self.push(request);
        self.next_read_ms = self.next_read_ms.max(now_ms + RETRY_DELAY_MS);
        self.may_report(now_ms)
    }

    fn may_report(&mut self, now_ms: i64) -> bool {
        let is_due = now_ms >= self.next_report_ms;
        if is_due {
            self.next_report_ms = now_ms + ERROR_EVENT_INTERVAL_MS;
        }
        is_due
    }

    /// Records whether an alert's period has lost samples, and returns whether an event should report that.
    fn is_new_loss(&mut self, key: AlertKey, has_loss: bool, now_ms: i64) -> bool {
        if !has_loss {
            self.with_loss.remove(&key);
        }
        has_loss && !self.with_loss.contains(&key) && self.may_report(now_ms) && self.with_loss.insert(key)
    }

    /// Returns whether requests will be read as soon as the batch with this number is committed.
    pub(in crate::data) fn is_waiting_for(&self, batch: u64) -> bool {
        matches!(self.phase, Phase::Staged(_, required) if required == batch)
    }

    /// Returns the requests to read now. `required` is the number of batches that cover all samples so far,
    /// and `committed` is the number already committed.
    pub(in crate::data) fn next_read(
        &mut self,
        (required, committed): (u64, u64),
        now_ms: i64,
    ) -> Option<AggregateRequests> {
        if matches!(self.phase, Phase::Idle) && !self.order.is_empty() && now_ms >= self.next_read_ms {
            let keys = self.order.drain(..self.order.len().min(MAX_REQUESTS));
            self.phase = Phase::Staged(keys.filter_map(|key| self.requests.remove(&key)).collect(), required);
        }
        let Phase::Staged(requests, batches) = &mut self.phase else { return None };
        let requests = (committed >= *batches).then(|| std::mem::take(requests))?;
        self.phase = Phase::Reading(now_ms);
        Some(requests)
    }
}

impl Alerts {
    /// Evaluates the modules whose aggregates were read. A failed request is retried. Events report failures
    /// and lost samples.
    pub(in crate::data) fn apply_aggregates(
        &mut self,
        cache: &mut AgentCache,
        results: Vec<AggregateResult>,
        is_active: impl Fn(u16) -> bool,
        eval: EvalContext<'_>,
        batch: &mut BatchBuilder,
    ) {
        let now_ms = eval.1;
        if let Phase::Reading(since_ms) = std::mem::take(&mut self.aggregates.phase) {
            self.aggregates.next_read_ms = now_ms + PAUSE_FACTOR * (now_ms - since_ms).min(10_000);
        }
        for (request, result) in results {
            let AggregateRequest { key: (module, rule), has_new_sample, .. } = request;
            let Some(agent) = cache.get_mut(request.agent).filter(|agent| is_active(agent.shard)) else {
                continue;
            };
            let Some(index) = agent.module_index(module) else { continue };
            let queue = &mut self.aggregates;
            let text = match &result {
                Ok(aggregate) => queue.is_new_loss(request.key, aggregate.has_loss, now_ms).then(loss_text),
                Err(error) => queue.retry(request, now_ms).then(|| failure_text(error)),
            };
            if let Some(text) = text {
                let name = agent.modules.get(index).map_or("", |cached| &cached.settings.name);
                batch.add_event(error_event(Some(&agent.agent), Some(module), name, &text, eval.0.now));
            }
            if let Ok(aggregate) = result {
                self.evaluate(
                    agent,
                    index,
                    Cause::Aggregate { rule, aggregate, has_new_sample },
                    eval,
                    batch,
                );
            }
        }
    }
}

fn failure_text(error: &str) -> String {
    format!(
        "an alert rule is not evaluated, because its aggregate could not be read ({error}); if this persists, \
         give the rule a shorter period"
    )
}

fn loss_text() -> String {
    "samples in an alert rule's period were damaged and discarded; the rule uses the others, and an alert that may \
     depend on the lost ones stays open until they have left the period"
        .to_owned()
}
