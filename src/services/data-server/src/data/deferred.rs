//! Low-priority queue for reports that yield to those of other agents: long reports, reports of agents that
//! are slow to evaluate, and reports that must stay behind either. Agents are served round-robin, and each
//! agent's reports keep their order.

use super::incoming::IncomingReport;
use std::collections::{HashMap, HashSet, VecDeque};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::time::Instant;

/// A report that takes this long marks its agent as slow for [`SLOW_AGENT_PERIOD`].
const SLOW_REPORT_THRESHOLD: Duration = Duration::from_millis(50);
const SLOW_AGENT_PERIOD: Duration = Duration::from_secs(60);
/// Queue size above which the shards of deferred reports are not read. At twice this size, no shard is read.
const MAX_BYTES: usize = 32 << 20;
/// Estimated memory use of a report in addition to its content.
const OVERHEAD_BYTES: usize = 1_024;

/// Held by the one report of an agent that is currently being processed. Dropping the permit lets the next
/// report proceed.
#[derive(Debug, Default)]
pub(super) struct Permit(Arc<()>);

#[derive(Debug, Default)]
struct AgentQueue {
    reports: VecDeque<IncomingReport>,
    permit: Weak<()>,
    slow_until: Option<Instant>,
}

impl AgentQueue {
    fn is_busy(&self) -> bool {
        self.permit.strong_count() > 0
    }

    fn is_slow(&self, now: Instant) -> bool {
        self.slow_until.is_some_and(|until| now < until)
    }

    fn grant(&mut self, report: &mut IncomingReport) {
        self.permit = Arc::downgrade(&report.permit.get_or_insert_default().0);
    }
}

#[derive(Debug, Default)]
pub(super) struct DeferredQueue {
    queues: HashMap<String, AgentQueue>,
    /// Agents with queued reports, in round-robin order.
    round_robin: VecDeque<String>,
    bytes: usize,
    paused_until: Option<Instant>,
}

fn agent_name(report: &IncomingReport) -> &str {
    report.agent().unwrap_or_default()
}

fn size(report: &IncomingReport) -> usize {
    report.bytes + OVERHEAD_BYTES
}

impl DeferredQueue {
    /// Returns whether the report must be deferred.
    pub(super) fn applies_to(&self, report: &IncomingReport) -> bool {
        let is_queued = || !self.queues.is_empty() && self.queues.contains_key(agent_name(report));
        report.permit.is_none() && (report.parts.is_some() || is_queued())
    }

    /// Queues a report: at the front of its agent's queue if it holds the permit, otherwise at the back.
    pub(super) fn push(&mut self, mut report: IncomingReport) {
        let agent = agent_name(&report).to_owned();
        let queue = self.queues.entry(agent.clone()).or_default();
        if queue.reports.is_empty() {
            self.round_robin.push_back(agent);
        }
        self.bytes += size(&report);
        match report.permit.take() {
            Some(_) => queue.reports.push_front(report),
            None => queue.reports.push_back(report),
        }
    }

    /// Keeps the agent's later reports behind this one, which is waiting in another queue.
    pub(super) fn block_behind(&mut self, report: &mut IncomingReport) {
        self.queues.entry(agent_name(report).to_owned()).or_default().grant(report);
    }

    /// Records how long a report took. A slow report is followed by a pause, so that commits on the same
    /// thread can proceed.
    pub(super) fn record_duration(&mut self, report: &IncomingReport, elapsed: Duration, now: Instant) {
        if elapsed >= SLOW_REPORT_THRESHOLD {
            self.queues.entry(agent_name(report).to_owned()).or_default().slow_until =
                Some(now + SLOW_AGENT_PERIOD);
            self.paused_until = Some(now + elapsed / 4);
        }
    }

    /// Returns when [`DeferredQueue::pop_next`] should be called next, or `None` if no report is ready.
    pub(super) fn due_at(&self, now: Instant) -> Option<Instant> {
        self.next_agent().map(|_| self.paused_until.map_or(now, |until| until.max(now)))
    }

    fn next_agent(&self) -> Option<usize> {
        self.round_robin.iter().position(|agent| self.queues.get(agent).is_some_and(|queue| !queue.is_busy()))
    }

    pub(super) fn pop_next(&mut self) -> Option<IncomingReport> {
        let agent = self.round_robin.remove(self.next_agent()?)?;
        let queue = self.queues.get_mut(&agent)?;
        let mut report = queue.reports.pop_front()?;
        queue.grant(&mut report);
        self.bytes -= size(&report);
        if !queue.reports.is_empty() {
            self.round_robin.push_back(agent);
        }
        Some(report)
    }

    /// Called after a report that held the permit. Removes and returns the reports queued behind it, unless
    /// its agent is slow.
    pub(super) fn release_behind(
        &mut self,
        report: &IncomingReport,
        now: Instant,
    ) -> VecDeque<IncomingReport> {
        let agent = agent_name(report);
        if report.permit.is_none() || self.queues.get(agent).is_none_or(|queue| queue.is_slow(now)) {
            return VecDeque::new();
        }
        let reports = self.queues.remove(agent).map(|queue| queue.reports).unwrap_or_default();
        self.round_robin.retain(|other| other != agent);
        self.bytes -= reports.iter().map(size).sum::<usize>();
        reports
    }

    /// Removes the agents whose reports no longer need to be deferred.
    pub(super) fn expire(&mut self, now: Instant) {
        self.queues.retain(|_, queue| !queue.reports.is_empty() || queue.is_busy() || queue.is_slow(now));
    }

    /// Returns the shards from which no more reports may be read for now.
    pub(super) fn paused_shards(&self) -> HashSet<u16> {
        if self.bytes < MAX_BYTES {
            return HashSet::new();
        }
        self.queues.values().filter_map(|queue| queue.reports.front()).map(IncomingReport::shard).collect()
    }

    pub(super) fn is_full(&self) -> bool {
        self.bytes >= 2 * MAX_BYTES
    }
}
