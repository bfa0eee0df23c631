//! The network server's main loop.

use super::overload::{OverloadDetector, Usage};
use super::stalls::StallDetector;
use super::{NetworkConfig, plugin_server};
use crate::runtime::checks::{AssignedCheck, Checks};
use crate::runtime::connections::Connections;
use crate::runtime::routes::routes_of;
use crate::runtime::scheduler::{DueCheck, Scheduler};
use elpis_monitor::ModuleId;
use elpis_node_api::{ClusterMap, NodeClient, NodeId, RateMeter, boottime_ms};
use elpis_probe::{Outcome, ProbeResult, Prober, batch_requests};
use elpis_source_api::{AgentChecks, CheckResult, Reading, SourceEvent};
use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_util::sync::{CancellationToken, DropGuard};

/// Maximum number of probes started, and of results processed, per loop iteration.
const MAX_PER_ITERATION: usize = 1000;
/// No checks are started while this many probe tasks wait for a thread. A longer queue would delay responses and
/// heartbeats, and its order would not be fair.
const MAX_UNSTARTED_TASKS: usize = 256;
/// Interval at which that queue is polled while it is full.
const UNSTARTED_POLL_MS: u64 = 1;
/// Maximum number of consecutive results of a check that are discarded, so that lasting stalls cannot hide an outage.
const MAX_DISCARDED_RUNS: u8 = 2;
/// Maximum number of uncommitted results. No checks are started while the backlog is this large.
const MAX_BACKLOG: usize = 50_000;
/// Results are delivered at this interval, or as soon as `DELIVERY_THRESHOLD` of them are queued.
const DELIVERY_INTERVAL: Duration = Duration::from_millis(10);
const DELIVERY_THRESHOLD: usize = 500;
/// Time to wait for the running probes of a shard that is moving away.
const HANDOVER_TIMEOUT: Duration = Duration::from_millis(200);
/// Time allowed for delivering the remaining results during shutdown.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum time that the loop sleeps.
const MAX_SLEEP: Duration = Duration::from_millis(250);
/// The loop is considered hung if it does not complete an iteration within this time.
const STALL_TIMEOUT: Duration = Duration::from_secs(5);
const TICK_INTERVAL: Duration = Duration::from_secs(1);
/// Checks that run for longer than this are reported to the data server as in progress.
const LONG_RUNNING_THRESHOLD: Duration = Duration::from_secs(1);
const LOAD_REPORT_INTERVAL: Duration = Duration::from_secs(30);
/// Delay before the load is reported after new shards arrive, instead of waiting for the regular interval.
const EARLY_LOAD_REPORT_DELAY: Duration = Duration::from_secs(1);

/// A finished probe.
#[derive(Debug)]
struct FinishedProbe {
    due: DueCheck,
    assigned: Arc<AssignedCheck>,
    result: ProbeResult,
}

/// Shards that are moving away. The data server is notified once their probes have finished.
#[derive(Debug)]
struct Handover {
    owner: NodeId,
    shards: Vec<u16>,
    abandon_at: Instant,
}

pub(super) struct Engine {
    link: NodeClient,
    connections: Connections,
    prober: Arc<Prober>,
    /// The session in which the checks were assigned. No packet may be sent in any other session.
    session: Arc<AtomicU64>,
    max_in_flight: usize,
    results_tx: mpsc::Sender<FinishedProbe>,
    results_rx: mpsc::Receiver<FinishedProbe>,
    /// Running probes, each with its shard and start time.
    running: HashMap<ModuleId, (u16, Instant)>,
    unstarted_tasks: Arc<AtomicUsize>,
    stalls: Arc<StallDetector>,
    /// The number of consecutive runs without a result, for the checks that have any.
    cancelled_runs: HashMap<ModuleId, u8>,
    overload: OverloadDetector,
    /// The number of results since the start.
    completed: u64,
    completion_rate: RateMeter,
    checks: Checks,
    scheduler: Scheduler,
    /// Forced runs whose results are not committed yet, with their shards. Until the commit, the data server
    /// may request them again.
    forced: HashMap<ModuleId, u16>,
    handovers: Vec<Handover>,
    next_delivery: Instant,
    next_tick: Instant,
    next_load_report: Instant,
    next_plugin_server_ping: Instant,
    shutdown_deadline: Option<Instant>,
    cancel_probes: CancellationToken,
    _cancel_guard: DropGuard,
}

impl Engine {
    pub(super) fn new(config: &NetworkConfig, link: NodeClient) -> Engine {
        let session = Arc::new(AtomicU64::new(0));
        let (lease_guard, assigned_session) = (link.lease_guard(), session.clone());
        let lease_check =
            move || lease_guard.session_if_valid() == Some(assigned_session.load(Ordering::Relaxed));
        let (results_tx, results_rx) = mpsc::channel(config.in_flight.max(MAX_PER_ITERATION));
        let (now, cancel_probes) = (Instant::now(), CancellationToken::new());
        let me = link.welcome();
        Engine {
            connections: Connections::new(me.node, &me.name, &config.socket),
            link,
            prober: Arc::new(
                Prober::new(config.limits.clone(), Arc::new(lease_check))
                    .with_plugin_socket(config.plugin_socket.clone()),
            ),
            session,
            max_in_flight: config.in_flight.max(1),
            results_tx,
            results_rx,
            running: HashMap::new(),
            unstarted_tasks: Arc::default(),
            stalls: Arc::new(StallDetector::new(now)),
            cancelled_runs: HashMap::new(),
            overload: OverloadDetector::default(),
            completed: 0,
            completion_rate: RateMeter::default(),
            checks: Checks::default(),
            scheduler: Scheduler::default(),
            forced: HashMap::new(),
            handovers: Vec::new(),
            next_delivery: now,
            next_tick: now,
            next_load_report: now + LOAD_REPORT_INTERVAL,
            next_plugin_server_ping: now,
            shutdown_deadline: None,
            _cancel_guard: cancel_probes.clone().drop_guard(),
            cancel_probes,
        }
    }

    /// Runs the loop until `stop` is cancelled and the shutdown has finished.
    pub(super) async fn run(&mut self, stop: &CancellationToken) {
        let progress = self.link.progress();
        progress.set_stall_timeout(STALL_TIMEOUT);
        tokio::spawn(self.cancel_probes.clone().run_until_cancelled_owned(self.stalls.clone().run()));
        let mut maps = self.link.map();
        maps.mark_changed();
        let mut results = Vec::with_capacity(MAX_PER_ITERATION);
        loop {
            progress.bump();
            let until = self.next_wakeup();
            tokio::select! {
                // The sender lives as long as the link.
                _ = maps.changed() => {
                    let map = maps.borrow_and_update().clone();
                    self.apply_shard_map(&map);
                }
                (owner, event) = self.connections.next_event() => self.handle_event(owner, event),
                _ = self.results_rx.recv_many(&mut results, MAX_PER_ITERATION) => {}
                () = stop.cancelled(), if self.shutdown_deadline.is_none() => {
                    self.shutdown_deadline = Some(Instant::now() + SHUTDOWN_TIMEOUT);
                    let mut by_owner: BTreeMap<NodeId, Vec<u16>> = BTreeMap::new();
                    for (shard, route) in self.connections.routes() {
                        by_owner.entry(route.owner).or_default().push(*shard);
                    }
                    by_owner.into_iter().for_each(|(owner, shards)| self.start_handover(owner, shards));
                }
                () = tokio::time::sleep_until(until) => {}
            }
            self.handle_session_change();
            for result in results.drain(..) {
                self.handle_result(result);
            }
            self.dispatch();
            self.deliver();
            self.finish_handovers();
            self.tick();
            let is_done = self.handovers.is_empty() && self.connections.backlog() == 0;
            if self.shutdown_deadline.is_some_and(|deadline| is_done || Instant::now() > deadline) {
                return;
            }
        }
    }

    /// Returns the time at which the loop must wake up even if no message arrives.
    fn next_wakeup(&mut self) -> Instant {
        let now = Instant::now();
        let mut until = (now + MAX_SLEEP).min(self.next_tick);
        if self.can_start_probe()
            && let Some(index) = self.scheduler.next_due_ms()
        {
            let wait_ms = u64::try_from(index - self.link.cluster_now_ms()).unwrap_or(0);
            let min_wait_ms = if self.is_runtime_busy() { UNSTARTED_POLL_MS } else { 0 };
            until = until.min(now + Duration::from_millis(wait_ms.max(min_wait_ms)));
        }
        if self.connections.queued() > 0 {
            until = until.min(self.next_delivery);
        }
        if !self.handovers.is_empty() {
            until = until.min(now + DELIVERY_INTERVAL);
        }
        until
    }

    fn is_runtime_busy(&self) -> bool {
        self.unstarted_tasks.load(Ordering::Relaxed) >= MAX_UNSTARTED_TASKS
    }

    fn can_start_probe(&self) -> bool {
        self.shutdown_deadline.is_none()
            && self.running.len() < self.max_in_flight
            && self.connections.backlog() < MAX_BACKLOG
            && self.link.lease_guard().session_if_valid() == Some(self.session.load(Ordering::Relaxed))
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
        self.connections.reset();
    }

    fn apply_shard_map(&mut self, map: &ClusterMap) {
        if self.shutdown_deadline.is_some() {
            return;
        }
        let routes = routes_of(map, self.link.welcome().node);
        if routes == *self.connections.routes() {
            return;
        }
        for (shard, before) in self.connections.routes() {
            // A former prober gets the pinned checks of the shard again in response to its new subscription.
            if routes.get(shard).is_none_or(|after| before.is_prober && !after.is_prober) {
                for module in self.checks.remove_shard(*shard) {
                    self.scheduler.remove(module);
                }
                self.forced.retain(|_, forced_shard| forced_shard != shard);
            }
        }
        self.connections.subscribe(routes);
    }

    fn handle_event(&mut self, owner: NodeId, event: SourceEvent) {
        match event {
            SourceEvent::Leaving(shards) => self.start_handover(owner, shards),
            SourceEvent::Shards(shards) => {
                for (shard, agents) in shards {
                    if !self.connections.accepts_checks(owner, shard) {
                        continue;
                    }
                    for removed in self.checks.set_shard(shard, &agents) {
                        self.scheduler.remove(removed);
                    }
                    agents.iter().for_each(|agent| self.schedule_checks(agent));
                }
                self.next_load_report = self.next_load_report.min(Instant::now() + EARLY_LOAD_REPORT_DELAY);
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
                for reading in readings {
                    if let Reading::Check(result) | Reading::DetailedCheck(result, _) = reading
                        && result.forced
                    {
                        self.forced.remove(&result.module);
                    }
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
            let forced = assignment.check.forced && !self.forced.contains_key(&assignment.module);
            self.scheduler.set(
                assignment.module,
                assignment.interval_s,
                assignment.last_slot,
                forced,
                now_ms,
            );
        }
    }

    fn start_handover(&mut self, owner: NodeId, shards: Vec<u16>) {
        // Keep the checks of a shard whose new owner may already have sent its assignments.
        for shard in shards.iter().filter(|shard| self.connections.accepts_checks(owner, **shard)) {
            for module in self.checks.remove_shard(*shard) {
                self.scheduler.remove(module);
            }
        }
        self.handovers.push(Handover { owner, shards, abandon_at: Instant::now() + HANDOVER_TIMEOUT });
    }

    fn finish_handovers(&mut self) {
        let now = Instant::now();
        let running: HashSet<u16> = match self.handovers.is_empty() {
            true => return,
            false => self.running.values().map(|(shard, _)| *shard).collect(),
        };
        let connections = &mut self.connections;
        self.handovers.retain(|handover| {
            let is_pending =
                now < handover.abandon_at && handover.shards.iter().any(|shard| running.contains(shard));
            if !is_pending {
                connections.finish(handover.owner, &handover.shards);
            }
            is_pending
        });
    }

    fn dispatch(&mut self) {
        let mut started = Vec::new();
        while started.len() < MAX_PER_ITERATION && self.can_start_probe() && !self.is_runtime_busy() {
            let Some(due) = self.scheduler.pop(self.link.cluster_now_ms()) else { break };
            let Some(assigned) = self.checks.get(due.module).cloned() else {
                self.scheduler.remove(due.module);
                continue;
            };
            self.running.insert(due.module, (assigned.shard, Instant::now()));
            started.push((due, assigned));
        }
        let are_checks_waiting =
            self.scheduler.next_due_ms().is_some_and(|due| due <= self.link.cluster_now_ms());
        self.overload.record_dispatch(are_checks_waiting, Instant::now());
        for batch in batch_requests(started, |(_, assigned)| assigned.probe_request()) {
            let (unstarted_tasks, stalls) = (self.unstarted_tasks.clone(), self.stalls.clone());
            unstarted_tasks.fetch_add(1, Ordering::Relaxed);
            let must_report: Vec<ModuleId> = batch
                .iter()
                .map(|(due, _)| due.module)
                .filter(|module| {
                    self.cancelled_runs.get(module).is_some_and(|runs| *runs >= MAX_DISCARDED_RUNS)
                })
                .collect();
            let (prober, results_tx, cancel) =
                (self.prober.clone(), self.results_tx.clone(), self.cancel_probes.clone());
            tokio::spawn(cancel.run_until_cancelled_owned(async move {
                unstarted_tasks.fetch_sub(1, Ordering::Relaxed);
                // Reserve channel capacity for all results before probing. Otherwise a result that waits for
                // capacity would delay the rest of the batch.
                let Ok(mut permits) = results_tx.reserve_many(batch.len()).await else { return };
                let requests: Vec<_> = batch.iter().map(|(_, assigned)| assigned.probe_request()).collect();
                let on_result = |index: usize, mut result: ProbeResult| {
                    let (due, assigned) = batch[index].clone();
                    if !must_report.contains(&due.module) {
                        stalls.discard_if_stalled(&mut result, assigned.module_type, Instant::now());
                    }
                    if let Some(permit) = permits.next() {
                        permit.send(FinishedProbe { due, assigned, result });
                    }
                };
                prober.run_batch(&requests, on_result).await;
            }));
        }
    }

    fn handle_result(&mut self, FinishedProbe { due, assigned, result }: FinishedProbe) {
        self.running.remove(&due.module);
        let ProbeResult { outcome, note, details, elapsed } = result;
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
        if due.forced && self.connections.routes().contains_key(&assigned.shard) {
            self.forced.insert(due.module, assigned.shard);
        }
        let DueCheck { module, slot, forced } = due;
        let result = CheckResult { module, shard: assigned.shard, slot, forced, found: result, note };
        self.connections.push(match details {
            Some(details) => Reading::DetailedCheck(result, details),
            None => Reading::Check(result),
        });
    }

    fn deliver(&mut self) {
        let now = Instant::now();
        if now >= self.next_delivery || self.connections.queued() >= DELIVERY_THRESHOLD {
            self.connections.send();
            self.next_delivery = now + DELIVERY_INTERVAL;
        }
    }

    fn tick(&mut self) {
        let now = Instant::now();
        if now < self.next_tick {
            return;
        }
        self.next_tick = now + TICK_INTERVAL;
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
            let measurement = plugin_server::measure(self.prober.clone(), self.link.progress(), is_needed);
            tokio::spawn(self.cancel_probes.clone().run_until_cancelled_owned(measurement));
        }
        if now >= self.next_load_report {
            self.next_load_report = now + LOAD_REPORT_INTERVAL;
            let probed = self.connections.routes().iter().filter(|(_, route)| route.is_prober);
            progress.report_load(self.checks.loads(probed.map(|(shard, _)| *shard)));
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
            metrics.completed_per_s = completed_per_s.map(i32::unsigned_abs);
            metrics.discarded = Some(self.stalls.discarded());
        });
    }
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
    fn notes_check_that_exceeds_its_interval() {
        assert_eq!(result_note(String::new(), 5, 5), "");
        assert_eq!(result_note("no answer".into(), 5, 5), "no answer");
        assert!(result_note(String::new(), 47, 5).contains("longer than its interval: about 40 s"));
    }
}
