//! The network server's main loop.

use super::handover::{Handovers, Phase, Remaining};
use super::overload::{OverloadDetector, Usage};
use super::repeats::decline;
use super::{NetworkConfig, Runner, plugin_server};
use elpis_node_api::{ClusterMap, NodeClient, RateMeter, Role, boottime_ms};
use elpis_probe::Prober;
use elpis_source_api::{ConnectionId, Connections, Identity, Reading, SourceEvent, routes_of};
use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// Maximum number of uncommitted results. No checks are started while the backlog is this large.
const MAX_BACKLOG: usize = 50_000;
/// Results are delivered at this interval, or as soon as `DELIVERY_THRESHOLD` of them are queued.
const DELIVERY_INTERVAL: Duration = Duration::from_millis(100);
const DELIVERY_THRESHOLD: usize = 500;
/// Takes the place of `DELIVERY_INTERVAL` and `MAX_SLEEP` during a handover or a shutdown.
const HANDOVER_INTERVAL: Duration = Duration::from_millis(10);
/// Maximum time that the loop sleeps.
const MAX_SLEEP: Duration = Duration::from_millis(250);
/// The loop is considered hung if it does not complete an iteration within this time.
const STALL_TIMEOUT: Duration = Duration::from_secs(5);
const TICK_INTERVAL: Duration = Duration::from_secs(1);

pub(super) struct Engine {
    link: NodeClient,
    connections: Connections,
    runner: Runner,
    /// The session in which the checks were assigned. No packet may be sent in any other session.
    session: Arc<AtomicU64>,
    overload: OverloadDetector,
    completion_rate: RateMeter,
    handovers: Handovers,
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
        let prober = Prober::new(config.limits.clone(), Arc::new(lease_check))
            .with_plugin_socket(config.plugin_socket.clone());
        let (me, now) = (link.welcome(), Instant::now());
        let identity = Identity {
            source: Role::NetworkServer.as_str(),
            name: me.name.clone(),
            check_types: elpis_probe::check_types().collect(),
        };
        Engine {
            connections: Connections::new(me.node, identity, &config.socket),
            link,
            runner: Runner::new(prober, config.in_flight),
            session,
            overload: OverloadDetector::default(),
            completion_rate: RateMeter::default(),
            handovers: Handovers::default(),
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
                repeated = self.runner.wait() => {
                    for (connection, results) in repeated {
                        self.connections.repeated(connection, results);
                    }
                }
                () = stop.cancelled(), if self.phase == Phase::Running => self.phase = Phase::Finishing(Instant::now()),
                () = tokio::time::sleep_until(until) => {}
            }
            self.handle_session_change();
            self.runner.take_readings(self.link.cluster_now_ms(), |reading| self.connections.push(reading));
            self.dispatch();
            self.deliver();
            self.answer_recalls();
            self.tick();
            self.continue_shutdown();
        }
        let (results, probes) = (self.connections.backlog(), self.runner.running.len());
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
            oldest_probe: self.runner.running.values().map(|(_, started)| *started).min(),
            is_needed: self.has_lease()
                && (self.handovers.has_departures() || !self.runner.repeats.is_idle()),
            has_backlog: self.connections.backlog() > 0,
        };
        self.phase = self.phase.next(remaining, Instant::now());
    }

    /// Returns the time at which the loop must wake up even if no message arrives.
    fn next_wakeup(&mut self) -> Instant {
        let now = Instant::now();
        let mut until = (now + MAX_SLEEP).min(self.next_tick);
        if self.can_start_probe()
            && let Some(start) = self.runner.next_start(self.link.cluster_now_ms())
        {
            until = until.min(start);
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
        self.phase.starts_checks() && self.connections.backlog() < MAX_BACKLOG && self.has_lease()
    }

    /// Discards all check assignments when the session changes. A new session means that this node's shards
    /// were reassigned, so the old assignments are invalid.
    fn handle_session_change(&mut self) {
        let session = self.link.lease_guard().lease().session;
        if self.session.swap(session, Ordering::Relaxed) == session {
            return;
        }
        tracing::info!(session, "new session; requesting the check assignments again");
        self.runner.clear();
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
                Some(_) if before.is_prober && self.runner.checks.has_checks_of(shard) => {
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
            self.runner.remove_shard(shard);
        }
    }

    fn handle_event(&mut self, connection: ConnectionId, event: SourceEvent) {
        let owner = connection.node;
        match event {
            // The checks continue, and their results are queued for the next owner.
            SourceEvent::Leaving(shards) => self.connections.finish(owner, &shards),
            SourceEvent::Recall(shards) => self.handovers.add_recall(owner, shards, Instant::now()),
            SourceEvent::Repeat(requests) => {
                let declined = match self.phase.starts_checks() && self.has_lease() {
                    true => self.runner.repeat(connection, requests),
                    false => requests.iter().map(decline).collect(),
                };
                self.connections.repeated(connection, declined);
            }
            SourceEvent::Shards(shards) => {
                for (shard, agents) in shards {
                    if !self.connections.accepts_checks(owner, shard) {
                        continue;
                    }
                    self.handovers.end_departure(shard);
                    self.runner.set_shard(shard, &agents, self.link.cluster_now_ms());
                }
            }
            SourceEvent::Agents(agents) => {
                for agent in agents {
                    if self.connections.accepts_checks(owner, agent.shard) {
                        self.runner.set_agent(&agent, self.link.cluster_now_ms());
                    }
                }
            }
            SourceEvent::Committed(readings) => {
                for result in readings.iter().filter_map(Reading::check_result).filter(|result| result.forced)
                {
                    self.runner.end_forced_run(result.module);
                }
            }
            SourceEvent::Connected
            | SourceEvent::Disconnected(_)
            | SourceEvent::Accepting(_)
            | SourceEvent::Requeued
            | SourceEvent::Refused(_)
            | SourceEvent::PollerRequest(..)
            | SourceEvent::PollerRequestInput(..)
            | SourceEvent::PollerRequestEnded(_) => {}
        }
    }

    fn answer_recalls(&mut self) {
        if !self.handovers.has_recalls() {
            return;
        }
        let running: HashSet<u16> = self.runner.running.values().map(|(shard, _)| *shard).collect();
        let is_prober =
            |shard: u16| self.connections.routes().get(&shard).is_some_and(|route| route.is_prober);
        let recalled =
            self.handovers.take_recalled(is_prober, |shard| running.contains(&shard), Instant::now());
        for (owner, shards) in recalled {
            self.connections.recalled(owner, &shards);
        }
    }

    fn dispatch(&mut self) {
        let now_ms = self.link.cluster_now_ms();
        if self.can_start_probe() {
            self.runner.dispatch(now_ms);
        }
        self.overload.record_dispatch(self.runner.has_due(now_ms), Instant::now());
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
        let long_running = self.runner.long_running(now);
        self.connections.report_in_progress(&long_running);
        let progress = self.link.progress();
        progress.set_health_error(self.connections.unhealthy_reason());
        self.report_metrics(long_running.len(), now);
        if now >= self.next_plugin_server_ping {
            self.next_plugin_server_ping = now + plugin_server::PING_INTERVAL;
            let is_needed = self.runner.checks.need_plugin_server();
            let measurement =
                plugin_server::measure(self.runner.tasks.prober.clone(), self.link.progress(), is_needed);
            self.runner.tasks.spawn(measurement);
        }
    }

    fn report_metrics(&mut self, long_running: usize, now: Instant) {
        let backlog = self.connections.backlog();
        let usage = Usage {
            backlog: (backlog, MAX_BACKLOG),
            long_running: (long_running, self.runner.max_in_flight),
        };
        let bottleneck = self.overload.update(usage, now);
        let lag_ms = self.runner.scheduler.take_lag_ms(self.link.cluster_now_ms());
        let completed_per_s = self.completion_rate.update(boottime_ms(), self.runner.completed);
        self.link.progress().update_metrics(|metrics| {
            metrics.threads = u32::try_from(self.runner.max_in_flight).ok();
            metrics.queued = u64::try_from(self.runner.running.len() + backlog).ok();
            (metrics.lag_ms, metrics.bottleneck) = (Some(lag_ms), bottleneck);
            metrics.due_per_s = Some(self.runner.scheduler.due_per_s());
            metrics.checks = u32::try_from(self.runner.scheduler.len()).ok();
            metrics.work_per_day = Some(self.runner.scheduler.due_per_day());
            metrics.completed_per_s = completed_per_s.map(i32::unsigned_abs);
            metrics.discarded = Some(self.runner.tasks.stalls.discarded());
        });
    }
}
