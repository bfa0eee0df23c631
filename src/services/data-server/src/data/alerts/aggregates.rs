//! Aggregates requested by alert rules. They are read in a background task once all earlier samples are
//! committed.

use super::{Alerts, EvalContext};
use crate::agent_cache::AgentCache;
use crate::batch::BatchBuilder;
use crate::data::evaluation::error_event;
use elpis_monitor::alert::{AggregateRequest, AlertKey, Cause};
use std::collections::{HashMap, VecDeque};

/// Maximum number of requests per read.
const MAX_REQUESTS: usize = 256;
/// The pause after a read, as a multiple of its duration, so that aggregates cannot saturate the database.
const PAUSE_FACTOR: i64 = 3;
/// Delay after a failed read, in milliseconds.
const RETRY_DELAY_MS: i64 = 2_000;
/// Minimum interval between events about failed reads, in milliseconds.
const ERROR_EVENT_INTERVAL_MS: i64 = 3_600_000;

/// Why a request has no result. Its rule keeps its state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum AggregateError {
    Unreadable(String),
    /// The period's samples were discarded, and none has been stored since.
    SamplesLost,
}

impl AggregateError {
    fn event_text(&self) -> String {
        match self {
            AggregateError::Unreadable(error) => format!(
                "an alert rule is not evaluated, because its aggregate could not be read ({error}); if this persists, \
                 give the rule a shorter period"
            ),
            AggregateError::SamplesLost => {
                "an alert rule is not evaluated until the module stores its next sample, \
                because those of the rule's period were damaged and discarded"
                    .to_owned()
            }
        }
    }
}

/// A request with its aggregate value or read error.
pub(crate) type AggregateResult = (AggregateRequest, Result<Option<f64>, AggregateError>);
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
}

impl AggregateQueue {
    pub(super) fn push(&mut self, mut request: AggregateRequest) {
        match self.requests.get(&request.key) {
            Some(earlier) => request.has_new_sample |= earlier.has_new_sample,
            None => self.order.push_back(request.key),
        }
        self.requests.insert(request.key, request);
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
    /// Evaluates the modules whose aggregates were read. A failed request is retried and reported in an
    /// event.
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
            let error = match result {
                Ok(value) => {
                    self.evaluate(
                        agent,
                        index,
                        Cause::Aggregate { rule, value, has_new_sample },
                        eval,
                        batch,
                    );
                    continue;
                }
                Err(error) => error,
            };
            let queue = &mut self.aggregates;
            queue.push(request);
            queue.next_read_ms = queue.next_read_ms.max(now_ms + RETRY_DELAY_MS);
            if now_ms >= queue.next_report_ms {
                queue.next_report_ms = now_ms + ERROR_EVENT_INTERVAL_MS;
                let name = agent.modules.get(index).map_or("", |cached| &cached.settings.name);
                let text = error.event_text();
                batch.add_event(error_event(Some(&agent.agent), Some(module), name, &text, eval.0.now));
            }
        }
    }
}
