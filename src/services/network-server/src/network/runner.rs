//! Runs assigned checks at their slots, for a network server or a poller. All times are cluster time in Unix milliseconds.

use super::repeats::{Repeats, decline};
use super::tasks::{ProbeTasks, Run};
use crate::runtime::checks::Checks;
use crate::runtime::scheduler::{DueCheck, Scheduler};
use elpis_monitor::ModuleId;
use elpis_probe::{Outcome, ProbeResult, Prober};
use elpis_source_api::{
    AgentChecks, CheckResult, ConnectionId, Reading, RepeatRequest, RepeatResult, TimedFailure,
};
use std::collections::hash_map::Entry;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::Instant;

/// Maximum number of probes started, and of results processed, per call.
const MAX_PER_ITERATION: usize = 1000;
/// Interval at which the runtime is polled while it is too busy to start checks.
const UNSTARTED_POLL_MS: u64 = 1;
/// Maximum number of consecutive results of a check that are discarded, so that lasting stalls cannot hide an outage.
const MAX_DISCARDED_RUNS: u8 = 2;
/// Checks start in groups of about this many, because waking the threads costs more than a simple check.
const CHECKS_PER_GROUP: u32 = 8;
/// Maximum time for which a check waits for its group.
const MAX_GROUP_DELAY: Duration = Duration::from_millis(50);
/// Checks that run for longer than this are reported to the data server as in progress.
const LONG_RUNNING_THRESHOLD: Duration = Duration::from_secs(1);

type FinishedProbe = (Run<DueCheck>, ProbeResult);

/// The assigned checks and their running probes. Dropping it cancels them.
pub struct Runner {
    pub(super) tasks: ProbeTasks,
    pub(super) repeats: Repeats,
    pub(super) max_in_flight: usize,
    results_tx: mpsc::Sender<FinishedProbe>,
    results_rx: mpsc::Receiver<FinishedProbe>,
    finished: Vec<FinishedProbe>,
    /// Running probes, each with its shard and start time.
    pub(super) running: HashMap<ModuleId, (u16, Instant)>,
    /// The number of consecutive runs without a result, for the checks that have any.
    cancelled_runs: HashMap<ModuleId, u8>,
    /// The number of results since the start.
    pub(super) completed: u64,
    pub(super) checks: Checks,
    pub(super) scheduler: Scheduler,
    /// Forced runs whose results are not committed yet. Until the commit, the data server may request them again.
    forced: HashSet<ModuleId>,
    /// No due check causes a wake-up before this time.
    next_group: Instant,
}

impl std::fmt::Debug for Runner {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Runner").field("checks", &self.scheduler.len()).finish_non_exhaustive()
    }
}

impl Runner {
    /// Creates a runner that has at most `max_in_flight` probes whose results have not been taken.
    pub fn new(prober: Prober, max_in_flight: usize) -> Runner {
        let (results_tx, results_rx) = mpsc::channel(max_in_flight.max(MAX_PER_ITERATION));
        Runner {
            tasks: ProbeTasks::new(prober),
            repeats: Repeats::new(),
            max_in_flight: max_in_flight.max(1),
            results_tx,
            results_rx,
            finished: Vec::new(),
            running: HashMap::new(),
            cancelled_runs: HashMap::new(),
            completed: 0,
            checks: Checks::default(),
            scheduler: Scheduler::default(),
            forced: HashSet::new(),
            next_group: Instant::now(),
        }
    }

    /// Returns the prober that runs the checks.
    pub fn prober(&self) -> &Arc<Prober> {
        &self.tasks.prober
    }

    /// Returns the number of checks.
    pub fn check_count(&self) -> usize {
        self.scheduler.len()
    }

    /// Returns whether no check is running.
    pub fn is_idle(&self) -> bool {
        self.running.is_empty()
    }

    /// Returns for how many milliseconds due checks have had to wait since the last call.
    pub fn take_lag_ms(&mut self, now_ms: i64) -> u64 {
        self.scheduler.take_lag_ms(now_ms)
    }

    /// Discards all assignments.
    pub(super) fn clear(&mut self) {
        (self.checks, self.scheduler) = (Checks::default(), Scheduler::default());
        self.forced.clear();
    }

    /// Replaces the checks of all agents of a shard.
    pub fn set_shard(&mut self, shard: u16, agents: &[AgentChecks], now_ms: i64) {
        for removed in self.checks.set_shard(shard, agents) {
            self.scheduler.remove(removed);
        }
        agents.iter().for_each(|agent| self.schedule(agent, now_ms));
    }

    /// Replaces an agent's checks.
    pub fn set_agent(&mut self, agent: &AgentChecks, now_ms: i64) {
        for removed in self.checks.set_agent(agent) {
            self.scheduler.remove(removed);
        }
        self.schedule(agent, now_ms);
    }

    pub(super) fn remove_shard(&mut self, shard: u16) {
        for module in self.checks.remove_shard(shard) {
            self.scheduler.remove(module);
        }
    }

    fn schedule(&mut self, agent: &AgentChecks, now_ms: i64) {
        for one in &agent.checks {
            let forced = one.check.forced && !self.forced.contains(&one.module);
            self.scheduler.set(one.module, one.interval_s, one.last_slot, forced, now_ms);
        }
    }

    /// Records that the result of a forced run is committed, so that the check can be forced again.
    pub fn end_forced_run(&mut self, module: ModuleId) {
        self.forced.remove(&module);
    }

    /// Starts the repeats that a data server has requested, and returns the responses to those that it declines.
    pub fn repeat(
        &mut self,
        connection: ConnectionId,
        mut requests: Vec<RepeatRequest>,
    ) -> Vec<RepeatResult> {
        self.repeats.start(connection, &mut requests, &self.tasks);
        requests.iter().map(decline).collect()
    }

    /// Returns when [`dispatch`](Self::dispatch) must be called, even if no probe finishes.
    pub fn next_start(&mut self, now_ms: i64) -> Option<Instant> {
        let due_ms = self.scheduler.next_due_ms().filter(|_| self.running.len() < self.max_in_flight)?;
        let wait_ms = u64::try_from(due_ms - now_ms).unwrap_or(0);
        let min_wait_ms = if self.tasks.is_runtime_busy() { UNSTARTED_POLL_MS } else { 0 };
        Some(self.next_group.max(Instant::now() + Duration::from_millis(wait_ms.max(min_wait_ms))))
    }

    /// Starts due checks, as far as there is room.
    pub fn dispatch(&mut self, now_ms: i64) {
        let mut started = Vec::new();
        while started.len() < MAX_PER_ITERATION
            && self.running.len() < self.max_in_flight
            && !self.tasks.is_runtime_busy()
        {
            let Some(due) = self.scheduler.pop(now_ms) else { break };
            let Some(assigned) = self.checks.get(due.module).cloned() else {
                self.scheduler.remove(due.module);
                continue;
            };
            // A check that was withdrawn and assigned again may still be running. Its result schedules the next run.
            let Entry::Vacant(entry) = self.running.entry(due.module) else { continue };
            entry.insert((assigned.shard, Instant::now()));
            let must_report =
                self.cancelled_runs.get(&due.module).is_some_and(|runs| *runs >= MAX_DISCARDED_RUNS);
            started.push(Run { key: due, assigned, must_report });
        }
        if !started.is_empty() && !self.has_due(now_ms) {
            self.next_group = Instant::now() + group_delay(self.scheduler.due_per_s());
        }
        self.tasks.start(started, &self.results_tx);
    }

    /// Returns whether a due check has not been started.
    pub(super) fn has_due(&mut self, now_ms: i64) -> bool {
        self.scheduler.next_due_ms().is_some_and(|due| due <= now_ms)
    }

    /// Waits until probes finish. Returns the results of repeats, and leaves the others to
    /// [`take_readings`](Self::take_readings). This method is cancel safe.
    pub async fn wait(&mut self) -> BTreeMap<ConnectionId, Vec<RepeatResult>> {
        tokio::select! {
            _ = self.results_rx.recv_many(&mut self.finished, MAX_PER_ITERATION) => BTreeMap::new(),
            repeated = self.repeats.next_results() => repeated,
        }
    }

    /// Passes on the readings of the finished probes, and schedules their next runs.
    pub fn take_readings(&mut self, now_ms: i64, mut take: impl FnMut(Reading)) {
        let mut finished = std::mem::take(&mut self.finished);
        finished.drain(..).filter_map(|probe| self.finish(probe, now_ms)).for_each(&mut take);
        self.finished = finished;
    }

    fn finish(
        &mut self,
        (Run { key: due, assigned, .. }, result): FinishedProbe,
        now_ms: i64,
    ) -> Option<Reading> {
        self.running.remove(&due.module);
        let ProbeResult { outcome, note, details, elapsed, network_failure, .. } = result;
        self.scheduler.finish(due, outcome != Outcome::Cancelled, now_ms);
        let (found, note) = match outcome {
            Outcome::Data(value) => {
                (Ok(value), result_note(note, elapsed.as_secs(), assigned.interval_s.into()))
            }
            Outcome::Error(why) => (Err(why), String::new()),
            Outcome::Cancelled => {
                let runs = self.cancelled_runs.entry(due.module).or_default();
                *runs = runs.saturating_add(1);
                return None;
            }
        };
        self.cancelled_runs.remove(&due.module);
        self.completed += 1;
        if due.forced {
            self.forced.insert(due.module);
        }
        let DueCheck { module, slot, forced } = due;
        let result = CheckResult { module, shard: assigned.shard, slot, forced, found, note };
        let failure = network_failure.map(|kind| TimedFailure { kind, ended_at: now_ms.div_euclid(1000) });
        Some(Reading::of_check(result, details, failure))
    }

    /// Returns the checks that have been running for a long time, each with its shard.
    pub fn long_running(&self, now: Instant) -> Vec<(u16, ModuleId)> {
        let long = self.running.iter().filter(|(_, (_, started))| now - *started > LONG_RUNNING_THRESHOLD);
        long.map(|(module, (shard, _))| (*shard, *module)).collect()
    }
}

/// Returns the time in which a group of checks becomes due. A higher rate shortens it, so that no bursts are sent.
fn group_delay(due_per_s: u32) -> Duration {
    (Duration::from_secs(CHECKS_PER_GROUP.into()) / due_per_s.max(1)).min(MAX_GROUP_DELAY)
}

/// Returns the note shown on the module's page for a check that produced a value. Adds a warning if the check
/// took longer than its interval.
fn result_note(note: String, elapsed_s: u64, interval_s: u64) -> String {
    if elapsed_s <= interval_s {
        return note;
    }
    // Round down to tens of seconds, so that the note does not change with every run.
    let about_s = if elapsed_s < 10 { elapsed_s } else { elapsed_s / 10 * 10 };
    let slow = format!("takes longer than its interval: about {about_s} s, the interval is {interval_s} s");
    if note.is_empty() { slow } else { format!("{note}; {slow}") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn groups_stay_small_and_punctual_at_any_rate() {
        assert_eq!(
            [0, 100, 400, 80_000].map(|rate| group_delay(rate).as_micros()),
            [50_000, 50_000, 20_000, 100]
        );
    }

    #[test]
    fn notes_check_that_exceeds_its_interval() {
        assert_eq!(result_note(String::new(), 5, 5), "");
        assert_eq!(result_note("no answer".into(), 5, 5), "no answer");
        assert!(result_note(String::new(), 47, 5).contains("longer than its interval: about 40 s"));
    }
}
