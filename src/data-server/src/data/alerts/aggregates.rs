//! Aggregates requested by alert rules. They are read in a background task once all earlier samples are
//! committed.

use super::{Alerts, Moment};
use crate::agent_cache::Roster;
use crate::batch::Pack;
use crate::data::reports::trouble;
use elpis_monitor::alert::{AggregateRequest, AlertKey, Cause};
use std::collections::{HashMap, VecDeque};

/// Maximum number of requests per read.
const MAX_REQUESTS: usize = 256;
/// The pause after a read, as a multiple of its duration, so that aggregates cannot saturate the database.
const PAUSE_FACTOR: i64 = 3;
/// Delay after a failed read, in milliseconds.
const RETRY_MS: i64 = 2_000;
/// Minimum interval between events about failed reads, in milliseconds.
const REPORT_MS: i64 = 3_600_000;

/// A request with its aggregate value or read error.
pub(crate) type AggregateResult = (AggregateRequest, Result<Option<f64>, String>);
/// The requests of one read.
pub(crate) type AggregateWork = Vec<AggregateRequest>;

#[derive(Debug, Default)]
enum Phase {
    #[default]
    Idle,
    /// The requests will be read once this many batches have been committed.
    Staged(AggregateWork, u64),
    /// A read has been running since this time, in Unix milliseconds.
    Reading(i64),
}

/// Pending requests, at most one per module and rule.
#[derive(Debug, Default)]
pub(super) struct AggregateQueue {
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
    pub(super) fn next_read(&mut self, (taken, committed): (u64, u64), now_ms: i64) -> Option<AggregateWork> {
        if matches!(self.phase, Phase::Idle) && !self.order.is_empty() && now_ms >= self.next_read_ms {
            let keys = self.order.drain(..self.order.len().min(MAX_REQUESTS));
            self.phase = Phase::Staged(keys.filter_map(|key| self.requests.remove(&key)).collect(), taken);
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
    pub(super) fn take_aggregates(
        &mut self,
        roster: &mut Roster,
        results: Vec<AggregateResult>,
        is_held: impl Fn(u16) -> bool,
        moment: Moment<'_>,
        pack: &mut Pack,
    ) {
        let now_ms = moment.1;
        if let Phase::Reading(since_ms) = std::mem::take(&mut self.aggregates.phase) {
            self.aggregates.next_read_ms = now_ms + PAUSE_FACTOR * (now_ms - since_ms).min(10_000);
        }
        for (request, result) in results {
            let AggregateRequest { key: (module, rule), has_new_sample, .. } = request;
            let Some(agent) = roster.get_mut(request.agent).filter(|agent| is_held(agent.shard)) else {
                continue;
            };
            let Some(at) = agent.position(module) else { continue };
            let error = match result {
                Ok(value) => {
                    self.evaluate(agent, at, Cause::Aggregate { rule, value, has_new_sample }, moment, pack);
                    continue;
                }
                Err(error) => error,
            };
            let queue = &mut self.aggregates;
            queue.push(request);
            queue.next_read_ms = queue.next_read_ms.max(now_ms + RETRY_MS);
            if now_ms >= queue.next_report_ms {
                queue.next_report_ms = now_ms + REPORT_MS;
                let name = agent.modules.get(at).map_or("", |held| &held.settings.name);
                let text = format!(
                    "an alert rule is not evaluated, because its aggregate could not be read ({error}); if this persists, \
                     give the rule a shorter period"
                );
                pack.event(trouble(Some(&agent.agent), Some(module), name, &text, moment.0.now));
            }
        }
    }
}
