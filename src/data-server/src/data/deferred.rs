//! Reports that yield to those of other agents: long ones, those of agents whose reports are slow to evaluate, and those that
//! must stay behind such a report. Agents take turns, and each agent's reports keep their order.

use super::parsed::Parsed;
use std::collections::{HashMap, HashSet, VecDeque};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::time::Instant;

/// An agent with a report that takes this long is slow for [`SLOW_FOR`].
const SLOW_REPORT: Duration = Duration::from_millis(50);
const SLOW_FOR: Duration = Duration::from_secs(60);
/// Above this, the shards of deferred reports are not read; above twice as much, no shard is.
const MAX_BYTES: usize = 32 << 20;
/// Memory of a report besides its content.
const OVERHEAD_BYTES: usize = 1_024;

/// Held by the one report of an agent that is being processed. Dropping it lets the next one proceed.
#[derive(Debug, Default)]
pub(super) struct Permit(Arc<()>);

#[derive(Debug, Default)]
struct Queue {
    reports: VecDeque<Parsed>,
    permit: Weak<()>,
    slow_until: Option<Instant>,
}

impl Queue {
    fn is_busy(&self) -> bool {
        self.permit.strong_count() > 0
    }

    fn is_slow(&self, now: Instant) -> bool {
        self.slow_until.is_some_and(|until| now < until)
    }

    fn grant(&mut self, report: &mut Parsed) {
        self.permit = Arc::downgrade(&report.permit.get_or_insert_default().0);
    }
}

#[derive(Debug, Default)]
pub(super) struct Deferred {
    queues: HashMap<String, Queue>,
    /// Agents with queued reports, in the order of their turns.
    turns: VecDeque<String>,
    bytes: usize,
    paused_until: Option<Instant>,
}

fn agent_of(report: &Parsed) -> &str {
    report.agent().unwrap_or_default()
}

fn size(report: &Parsed) -> usize {
    report.bytes + OVERHEAD_BYTES
}

impl Deferred {
    /// Whether the report has to wait for a turn.
    pub(super) fn applies_to(&self, report: &Parsed) -> bool {
        let is_queued = || !self.queues.is_empty() && self.queues.contains_key(agent_of(report));
        report.permit.is_none() && (report.parts.is_some() || is_queued())
    }

    /// Queues a report: first if it has just had a turn, otherwise last.
    pub(super) fn push(&mut self, mut report: Parsed) {
        let agent = agent_of(&report).to_owned();
        let queue = self.queues.entry(agent.clone()).or_default();
        if queue.reports.is_empty() {
            self.turns.push_back(agent);
        }
        self.bytes += size(&report);
        match report.permit.take() {
            Some(_) => queue.reports.push_front(report),
            None => queue.reports.push_back(report),
        }
    }

    /// Keeps the agent's later reports behind this one, which has to wait elsewhere.
    pub(super) fn block_behind(&mut self, report: &mut Parsed) {
        self.queues.entry(agent_of(report).to_owned()).or_default().grant(report);
    }

    /// Records how long a report took. A pause after a slow one lets commits proceed, which share the thread.
    pub(super) fn record_duration(&mut self, report: &Parsed, elapsed: Duration, now: Instant) {
        if elapsed >= SLOW_REPORT {
            self.queues.entry(agent_of(report).to_owned()).or_default().slow_until = Some(now + SLOW_FOR);
            self.paused_until = Some(now + elapsed / 4);
        }
    }

    /// When [`Deferred::next_turn`] will have a report.
    pub(super) fn due_at(&self, now: Instant) -> Option<Instant> {
        self.next_agent().map(|_| self.paused_until.map_or(now, |until| until.max(now)))
    }

    fn next_agent(&self) -> Option<usize> {
        self.turns.iter().position(|agent| self.queues.get(agent).is_some_and(|queue| !queue.is_busy()))
    }

    pub(super) fn next_turn(&mut self) -> Option<Parsed> {
        let agent = self.turns.remove(self.next_agent()?)?;
        let queue = self.queues.get_mut(&agent)?;
        let mut report = queue.reports.pop_front()?;
        queue.grant(&mut report);
        self.bytes -= size(&report);
        if !queue.reports.is_empty() {
            self.turns.push_back(agent);
        }
        Some(report)
    }

    /// After a report that held the permit: unless its agent is slow, the reports behind it need no turns.
    pub(super) fn release_behind(&mut self, report: &Parsed, now: Instant) -> VecDeque<Parsed> {
        let agent = agent_of(report);
        if report.permit.is_none() || self.queues.get(agent).is_none_or(|queue| queue.is_slow(now)) {
            return VecDeque::new();
        }
        let reports = self.queues.remove(agent).map(|queue| queue.reports).unwrap_or_default();
        self.turns.retain(|other| other != agent);
        self.bytes -= reports.iter().map(size).sum::<usize>();
        reports
    }

    /// Forgets agents whose reports no longer need turns.
    pub(super) fn expire(&mut self, now: Instant) {
        self.queues.retain(|_, queue| !queue.reports.is_empty() || queue.is_busy() || queue.is_slow(now));
    }

    /// Shards from which no more files are to be read for now.
    pub(super) fn paused_shards(&self) -> HashSet<u16> {
        if self.bytes < MAX_BYTES {
            return HashSet::new();
        }
        self.queues.values().filter_map(|queue| queue.reports.front()).map(Parsed::shard).collect()
    }

    pub(super) fn is_full(&self) -> bool {
        self.bytes >= 2 * MAX_BYTES
    }
}
