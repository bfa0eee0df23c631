//! The network server's main loop.

use super::handover::{Handovers, Phase, Remaining};
use super::overload::{OverloadDetector, Usage};
use super::repeats::{Repeats, decline};
use super::tasks::{ProbeTasks, Run};
use super::{NetworkConfig, plugin_server};
use crate::runtime::checks::Checks;
use crate::runtime::connections::{ConnectionId, Connections};
use crate::runtime::routes::routes_of;
use crate::runtime::scheduler::{DueCheck, Scheduler};
use elpis_monitor::ModuleId;
use elpis_node_api::{ClusterMap, NodeClient, RateMeter, boottime_ms};
use elpis_probe::{Outcome, ProbeResult, Prober};
use elpis_source_api::{AgentChecks, CheckResult, Reading, SourceEvent, TimedFailure};
use std::collections::hash_map::Entry;
use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// Maximum number of probes started, and of results processed, per loop iteration.
const MAX_PER_ITERATION: usize = 1000;
/// Interval at which the runtime is polled while it is too busy to start checks.
const UNSTARTED_POLL_MS: u64 = 1;
/// Maximum number of consecutive results of a check that are discarded, so that lasting stalls cannot hide an outage.
const MAX_DISCARDED_RUNS: u8 = 2;
/// Maximum number of uncommitted results. No checks are started while the backlog is this large.
const MAX_BACKLOG: usize = 50_000;
/// Results are delivered at this interval, or as soon as `DELIVERY_THRESHOLD` of them are queued.
const DELIVERY_INTERVAL: Duration = Duration::from_millis(100);
const DELIVERY_THRESHOLD: usize = 500;
/// Takes the place of `DELIVERY_INTERVAL` and `MAX_SLEEP` during a handover or a shutdown.
const HANDOVER_INTERVAL: Duration = Duration::from_millis(10);
/// Checks start in groups of about this many, because waking the threads costs more than a simple check.
const CHECKS_PER_GROUP: u32 = 8;
/// Maximum time for which a check waits for its group.
const MAX_GROUP_DELAY: Duration = Duration::from_millis(50);
/// Maximum time that the loop sleeps.
const MAX_SLEEP: Duration = Duration::from_millis(250);
/// The loop is considered hung if it does not complete an iteration within this time.
const STALL_TIMEOUT: Duration = Duration::from_secs(5);
const TICK_INTERVAL: Duration = Duration::from_secs(1);
/// Checks that run for longer than this are reported to the data server as in progress.
const LONG_RUNNING_THRESHOLD: Duration = Duration::from_secs(1);

type FinishedProbe = (Run<DueCheck>, ProbeResult);

pub(super) struct Engine {
    link: NodeClient,
    connections: Connections,
    tasks: ProbeTasks,
    repeats: Repeats,
    /// The session in which the checks were assigned. No packet may be sent in any other session.
    session: Arc<AtomicU64>,
    max_in_flight: usize,
    results_tx: mpsc::Sender<FinishedProbe>,
    results_rx: mpsc::Receiver<FinishedProbe>,
    /// Running probes, each with its shard and start time.
    running: HashMap<ModuleId, (u16, Instant)>,
    /// The number of consecutive runs without a result, for the checks that have any.
    cancelled_runs: HashMap<ModuleId, u8>,
    overload: OverloadDetector,
    /// The number of results since the start.
    completed: u64,
    completion_rate: RateMeter,
    checks: Checks,
    scheduler: Scheduler,
    /// Forced runs whose results are not committed yet. Until the commit, the data server
    /// may request them again.
    forced: HashSet<ModuleId>,
    handovers: Handovers,
    /// The loop does not wake up for a due check before this time.
    next_group: Instant,
    last_delivery: Instant,
    next_tick: Instant,
    next_plugin_server_ping: Instant,
    phase: Phase,
}

impl Engine {
    pub(super) fn new(config: &NetworkConfig, link: NodeClient) -> Engine {
        let session = Arc::new(AtomicU64::new(0));
        let (lease_guard, assigned_session) = (link.lease_guard(), session.clone());
        let lease_check =
            move || lease_guard.session_if_valid() == Some(assigned_session.load(Ordering::Relaxed));
        let (results_tx, results_rx) = mpsc::channel(config.in_flight.max(MAX_PER_ITERATION));
        let now = Instant::now();
        let me = link.welcome();
        Engine {
            connections: Connections::new(me.node, &me.name, &config.socket),
            link,
            repeats: Repeats::new(),
            tasks: ProbeTasks::new(
                Prober::new(config.limits.clone(), Arc::new(lease_check))
                    .with_plugin_socket(config.plugin_socket.clone()),
            ),
            session,
            max_in_flight: config.in_flight.max(1),
            results_tx,
            results_rx,
            running: HashMap::new(),
            cancelled_runs: HashMap::new(),
            overload: OverloadDetector::default(),
            completed: 0,
            completion_rate: RateMeter::default(),
            checks: Checks::default(),
            scheduler: Scheduler::default(),
            forced: HashSet::new(),
            handovers: Handovers::default(),
            next_group: now,
            last_delivery: now,
            next_tick: now,
            next_plugin_server_ping: now,
            phase: Phase::Running,
        }
    }

    /// Runs the loop until `stop` is cancelled and the shutdown has finished.
    pub(super) async fn run(&mut self, stop: &CancellationToken) {
        let progress = self.link.progress();
        progress.set_stall_timeout(STALL_TIMEOUT);
        let mut maps = self.link.map();
        maps.mark_changed();
        let mut results = Vec::with_capacity(MAX_PER_ITERATION);
        while self.phase != Phase::Stopped {
            progress.bump();
            let until = self.next_wakeup();
            tokio::select! {
                // The sender lives as long as the link.
                _ = maps.changed() => {
                    let map = maps.borrow_and_update().clone();
                    self.apply_shard_map(&map);
                }
                (connection, event) = self.connections.next_event() => self.handle_event(connection, event),
                _ = self.results_rx.recv_many(&mut results, MAX_PER_ITERATION) => {}
                repeated = self.repeats.next_results() => {
                    for (connection, results) in repeated {
                        self.connections.repeated(connection, results);
                    }
                }
                () = stop.cancelled(), if self.phase == Phase::Running => self.phase = Phase::Finishing(Instant::now()),
                () = tokio::time::sleep_until(until) => {}
            }
            self.handle_session_change();
            for result in results.drain(..) {
                self.handle_result(result);
            }
            self.dispatch();
            self.deliver();
            self.answer_recalls();
            self.tick();
            self.continue_shutdown();
        }
        let (results, probes) = (self.connections.backlog(), self.running.len());
        if results + probes > 0 {
            tracing::warn!(
                results,
                probes,
                "stopping with undelivered results or running probes; the next prober repeats each check's latest run"
            );
        }
    }

    fn continue_shutdown(&mut self) {
        if self.phase == Phase::Running {
            return;
        }
        let remaining = Remaining {
            oldest_probe: self.running.values().map(|(_, started)| *started).min(),
            is_needed: self.has_lease() && (self.handovers.has_departures() || !self.repeats.is_idle()),
            has_backlog: self.connections.backlog() > 0,
        };
        self.phase = self.phase.next(remaining, Instant::now());
    }

    /// Returns the time at which the loop must wake up even if no message arrives.
    fn next_wakeup(&mut self) -> Instant {
        let now = Instant::now();
        let mut until = (now + MAX_SLEEP).min(self.next_tick);
        if self.can_start_probe()
            && let Some(index) = self.scheduler.next_due_ms()
        {
            let wait_ms = u64::try_from(index - self.link.cluster_now_ms()).unwrap_or(0);
            let min_wait_ms = if self.tasks.is_runtime_busy() { UNSTARTED_POLL_MS } else { 0 };
            until = until.min(self.next_group.max(now + Duration::from_millis(wait_ms.max(min_wait_ms))));
        }
        if self.connections.queued() > 0 {
            until = until.min(self.next_delivery());
        }
        if self.is_handing_over() {
            until = until.min(now + HANDOVER_INTERVAL);
        }
        until
    }

    fn is_handing_over(&self) -> bool {
        self.handovers.has_recalls() || self.phase != Phase::Running
    }

    fn next_delivery(&self) -> Instant {
        self.last_delivery + if self.is_handing_over() { HANDOVER_INTERVAL } else { DELIVERY_INTERVAL }
    }

    fn has_lease(&self) -> bool {
        self.link.lease_guard().session_if_valid() == Some(self.session.load(Ordering::Relaxed))
    }

    fn can_start_probe(&self) -> bool {
        self.phase.starts_checks()
            && self.running.len() < self.max_in_flight
            && self.connections.backlog() < MAX_BACKLOG
            && self.has_lease()
    }

    /// Discards all check assignments when the session changes. A new session means that this node's shards
    /// were reassigned, so the old assignments are invalid.
    fn handle_session_change(&mut self) {
        let session = self.link.lease_guard().lease().session;
        if self.session.swap(session, Ordering::Relaxed) == session {
            return;
        }
        tracing::info!(session, "new session; requesting the check assignments again");
        (self.checks, self.scheduler) = (Checks::default(), Scheduler::default());
        self.forced.clear();
        self.handovers = Handovers::default();
        self.connections.reset();
    }

    fn apply_shard_map(&mut self, map: &ClusterMap) {
        let routes = routes_of(map, self.link.welcome().node);
        let mut removed = Vec::new();
        for (&shard, before) in self.connections.routes() {
            match routes.get(&shard) {
                None => removed.push(shard),
                Some(after) if after.is_prober => self.handovers.end_departure(shard),
                // Once the owner has loaded the shard, it responds to the new subscription with the checks that stay.
                Some(_) if before.is_prober && self.checks.has_checks_of(shard) => {
                    self.handovers.start_departure(shard, Instant::now());
                }
                Some(_) => {}
            }
        }
        self.remove_shards(removed);
        self.connections.set_routes(routes, map);
    }

    fn remove_shards(&mut self, shards: Vec<u16>) {
        for shard in shards {
            self.handovers.end_departure(shard);
            for module in self.checks.remove_shard(shard) {
                self.scheduler.remove(module);
            }
        }
    }

    fn handle_event(&mut self, connection: ConnectionId, event: SourceEvent) {
        let owner = connection.node;
        match event {
            // The checks continue, and their results are queued for the next owner.
            SourceEvent::Leaving(shards) => self.connections.finish(owner, &shards),
            SourceEvent::Recall(shards) => self.handovers.add_recall(owner, shards, Instant::now()),
            SourceEvent::Repeat(mut requests) => {
                if self.phase.starts_checks() && self.has_lease() {
                    self.repeats.start(connection, &mut requests, &self.tasks);
                }
                self.connections.repeated(connection, requests.iter().map(decline).collect());
            }
            SourceEvent::Shards(shards) => {
                for (shard, agents) in shards {
                    if !self.connections.accepts_checks(owner, shard) {
                        continue;
                    }
                    self.handovers.end_departure(shard);
                    for removed in self.checks.set_shard(shard, &agents) {
                        self.scheduler.remove(removed);
                    }
                    agents.iter().for_each(|agent| self.schedule_checks(agent));
                }
            }
            SourceEvent::Agents(agents) => {
                for agent in agents {
                    if !self.connections.accepts_checks(owner, agent.shard) {
                        continue;
                    }
                    for removed in self.checks.set_agent(&agent) {
                        self.scheduler.remove(removed);
                    }
                    self.schedule_checks(&agent);
                }
            }
            SourceEvent::Committed(readings) => {
                for result in readings.iter().filter_map(Reading::check_result).filter(|result| result.forced)
                {
                    self.forced.remove(&result.module);
                }
            }
            SourceEvent::Connected
            | SourceEvent::Disconnected(_)
            | SourceEvent::Accepting(_)
            | SourceEvent::Requeued => {}
        }
    }

    fn schedule_checks(&mut self, agent: &AgentChecks) {
        let now_ms = self.link.cluster_now_ms();
        for assignment in &agent.checks {
            let forced = assignment.check.forced && !self.forced.contains(&assignment.module);
            self.scheduler.set(
                assignment.module,
                assignment.interval_s,
                assignment.last_slot,
                forced,
                now_ms,
            );
        }
    }

    fn answer_recalls(&mut self) {
        if !self.handovers.has_recalls() {
            return;
        }
        let running: HashSet<u16> = self.running.values().map(|(shard, _)| *shard).collect();
        let is_prober =
            |shard: u16| self.connections.routes().get(&shard).is_some_and(|route| route.is_prober);
        let recalled =
            self.handovers.take_recalled(is_prober, |shard| running.contains(&shard), Instant::now());
        for (owner, shards) in recalled {
            self.connections.recalled(owner, &shards);
        }
    }

    fn dispatch(&mut self) {
        let mut started = Vec::new();
        while started.len() < MAX_PER_ITERATION && self.can_start_probe() && !self.tasks.is_runtime_busy() {
            let Some(due) = self.scheduler.pop(self.link.cluster_now_ms()) else { break };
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
        let are_checks_waiting =
            self.scheduler.next_due_ms().is_some_and(|due| due <= self.link.cluster_now_ms());
        self.overload.record_dispatch(are_checks_waiting, Instant::now());
        if !started.is_empty() && !are_checks_waiting {
            self.next_group = Instant::now() + group_delay(self.scheduler.due_per_s());
        }
        self.tasks.start(started, &self.results_tx);
    }

    fn handle_result(&mut self, (Run { key: due, assigned, .. }, result): FinishedProbe) {
        self.running.remove(&due.module);
        let ProbeResult { outcome, note, details, elapsed, network_failure, .. } = result;
        let now_ms = self.link.cluster_now_ms();
        self.scheduler.finish(due, outcome != Outcome::Cancelled, now_ms);
        let (result, note) = match outcome {
            Outcome::Data(value) => {
                (Ok(value), result_note(note, elapsed.as_secs(), assigned.interval_s.into()))
            }
            Outcome::Error(why) => (Err(why), String::new()),
            Outcome::Cancelled => {
                let runs = self.cancelled_runs.entry(due.module).or_default();
                *runs = runs.saturating_add(1);
                return;
            }
        };
        self.cancelled_runs.remove(&due.module);
        self.completed += 1;
        if due.forced {
            self.forced.insert(due.module);
        }
        let DueCheck { module, slot, forced } = due;
        let result = CheckResult { module, shard: assigned.shard, slot, forced, found: result, note };
        let failure = network_failure.map(|kind| TimedFailure { kind, ended_at: now_ms.div_euclid(1000) });
        self.connections.push(Reading::of_check(result, details, failure));
    }

    fn deliver(&mut self) {
        let now = Instant::now();
        let queued = self.connections.queued();
        if now >= self.next_delivery() || queued >= DELIVERY_THRESHOLD {
            self.connections.send();
            // A result that follows a pause is delivered at once.
            if queued > 0 {
                self.last_delivery = now;
            }
        }
    }

    fn tick(&mut self) {
        let now = Instant::now();
        if now < self.next_tick {
            return;
        }
        self.next_tick = now + TICK_INTERVAL;
        let expired = self.handovers.expired_departures(self.connections.backlog() >= MAX_BACKLOG / 2, now);
        self.remove_shards(expired);
        let long_running =
            self.running.iter().filter(|(_, (_, started))| now - *started > LONG_RUNNING_THRESHOLD);
        let long_running: Vec<(u16, ModuleId)> =
            long_running.map(|(module, (shard, _))| (*shard, *module)).collect();
        self.connections.report_in_progress(&long_running);
        let progress = self.link.progress();
        progress.set_health_error(self.connections.unhealthy_reason());
        self.report_metrics(long_running.len(), now);
        if now >= self.next_plugin_server_ping {
            self.next_plugin_server_ping = now + plugin_server::PING_INTERVAL;
            let is_needed = self.checks.need_plugin_server();
            let measurement =
                plugin_server::measure(self.tasks.prober.clone(), self.link.progress(), is_needed);
            self.tasks.spawn(measurement);
        }
    }

    fn report_metrics(&mut self, long_running: usize, now: Instant) {
        let backlog = self.connections.backlog();
        let usage =
            Usage { backlog: (backlog, MAX_BACKLOG), long_running: (long_running, self.max_in_flight) };
        let bottleneck = self.overload.update(usage, now);
        let lag_ms = self.scheduler.take_lag_ms(self.link.cluster_now_ms());
        let completed_per_s = self.completion_rate.update(boottime_ms(), self.completed);
        self.link.progress().update_metrics(|metrics| {
            metrics.threads = u32::try_from(self.max_in_flight).ok();
            metrics.queued = u64::try_from(self.running.len() + backlog).ok();
            (metrics.lag_ms, metrics.bottleneck) = (Some(lag_ms), bottleneck);
            metrics.due_per_s = Some(self.scheduler.due_per_s());
            metrics.checks = u32::try_from(self.scheduler.len()).ok();
            metrics.work_per_day = Some(self.scheduler.due_per_day());
            metrics.completed_per_s = completed_per_s.map(i32::unsigned_abs);
            metrics.discarded = Some(self.tasks.stalls.discarded());
        });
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
