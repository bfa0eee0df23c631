//! The network server's main loop.

use super::NetworkConfig;
use super::checks::{Checks, Held};
use super::connections::Judges;
use super::scheduler::{Due, Planner};
use elpis_monitor::ModuleId;
use elpis_node_api::{Link, Map, NodeId};
use elpis_probe::{Outcome, ProbeResult, Prober, together};
use elpis_source_api::{AgentChecks, Checked, Heard, Reading};
use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_util::sync::{CancellationToken, DropGuard};

/// Maximum number of probes started, and of results processed, per loop iteration.
const PER_ROUND: usize = 1000;
/// Maximum number of uncommitted results. No checks are started while the backlog is this large.
const BACKLOG: usize = 50_000;
/// Results are delivered at this interval, or as soon as `DELIVERY_THRESHOLD` of them are queued.
const DELIVER: Duration = Duration::from_millis(10);
const DELIVER_AT: usize = 500;
/// Time to wait for the running probes of a shard that is moving away.
const ABANDON: Duration = Duration::from_millis(200);
/// Time allowed for delivering the remaining results during shutdown.
const STOP_LIMIT: Duration = Duration::from_secs(3);
/// Maximum time that the loop sleeps.
const ROUND: Duration = Duration::from_millis(250);
/// The loop is considered hung if it does not complete an iteration within this time.
const STALL: Duration = Duration::from_secs(5);
const TICK: Duration = Duration::from_secs(1);
/// Checks that run for longer than this are reported to the data server as in progress.
const LONG: Duration = Duration::from_secs(1);
const LOAD_EVERY: Duration = Duration::from_secs(30);
/// Delay before the load is reported after new shards arrive, instead of waiting for the regular interval.
const LOAD_SOON: Duration = Duration::from_secs(1);

/// A finished probe.
#[derive(Debug)]
struct Probed {
    due: Due,
    held: Arc<Held>,
    found: ProbeResult,
}

/// Shards that are moving away. The data server is notified once their probes have finished.
#[derive(Debug)]
struct Leaving {
    judge: NodeId,
    shards: Vec<u16>,
    abandon_at: Instant,
}

pub(super) struct Engine {
    link: Link,
    judges: Judges,
    prober: Arc<Prober>,
    /// The session in which the checks were assigned. No packet may be sent in any other session.
    session: Arc<AtomicU64>,
    in_flight: usize,
    probed_in: mpsc::Sender<Probed>,
    probed: mpsc::Receiver<Probed>,
    /// Running probes, each with its shard and start time.
    running: HashMap<ModuleId, (u16, Instant)>,
    /// The shards whose checks run here, each with the node whose data server owns it.
    wants: BTreeMap<u16, NodeId>,
    checks: Checks,
    planner: Planner,
    /// Forced runs whose results are not committed yet, with their shards. Until the commit, the data server
    /// may request them again.
    forced: HashMap<ModuleId, u16>,
    leaving: Vec<Leaving>,
    next_delivery: Instant,
    next_tick: Instant,
    next_load: Instant,
    stopping: Option<Instant>,
    probes: CancellationToken,
    _probes_end: DropGuard,
}

impl Engine {
    pub(super) fn new(config: &NetworkConfig, link: Link) -> Engine {
        let session = Arc::new(AtomicU64::new(0));
        let (gate, mine) = (link.gate(), session.clone());
        let may = move || gate.session_if_valid() == Some(mine.load(Ordering::Relaxed));
        let (probed_in, probed) = mpsc::channel(config.in_flight.max(PER_ROUND));
        let (now, probes) = (Instant::now(), CancellationToken::new());
        let me = link.welcome();
        Engine {
            judges: Judges::new(me.node, &me.name, &config.socket),
            link,
            prober: Arc::new(Prober::new(config.limits.clone(), Arc::new(may))),
            session,
            in_flight: config.in_flight.max(1),
            probed_in,
            probed,
            running: HashMap::new(),
            wants: BTreeMap::new(),
            checks: Checks::default(),
            planner: Planner::default(),
            forced: HashMap::new(),
            leaving: Vec::new(),
            next_delivery: now,
            next_tick: now,
            next_load: now + LOAD_EVERY,
            stopping: None,
            _probes_end: probes.clone().drop_guard(),
            probes,
        }
    }

    /// Runs the loop until `stop` is cancelled and the shutdown has finished.
    pub(super) async fn run(&mut self, stop: &CancellationToken) {
        let progress = self.link.progress();
        progress.expect_bumps(STALL);
        let mut maps = self.link.map();
        maps.mark_changed();
        let mut results = Vec::with_capacity(PER_ROUND);
        loop {
            progress.bump();
            let until = self.next_at();
            tokio::select! {
                // The sender lives as long as the link.
                _ = maps.changed() => {
                    let map = maps.borrow_and_update().clone();
                    self.obey(&map);
                }
                (judge, heard) = self.judges.hear() => self.take(judge, heard),
                _ = self.probed.recv_many(&mut results, PER_ROUND) => {}
                () = stop.cancelled(), if self.stopping.is_none() => {
                    self.stopping = Some(Instant::now() + STOP_LIMIT);
                    let mut all: BTreeMap<NodeId, Vec<u16>> = BTreeMap::new();
                    for (shard, judge) in &self.wants {
                        all.entry(*judge).or_default().push(*shard);
                    }
                    all.into_iter().for_each(|(judge, shards)| self.leave(judge, shards));
                }
                () = tokio::time::sleep_until(until) => {}
            }
            self.follow_session();
            for result in results.drain(..) {
                self.take_result(result);
            }
            self.dispatch();
            self.deliver();
            self.finish_leaving();
            self.tick();
            let is_done = self.leaving.is_empty() && self.judges.backlog() == 0;
            if self.stopping.is_some_and(|limit| is_done || Instant::now() > limit) {
                return;
            }
        }
    }

    /// Returns the time at which the loop must wake up even if no message arrives.
    fn next_at(&mut self) -> Instant {
        let now = Instant::now();
        let mut until = (now + ROUND).min(self.next_tick);
        if self.may_begin()
            && let Some(at) = self.planner.next_at()
        {
            let wait_ms = u64::try_from(at - self.link.cluster_now_ms()).unwrap_or(0);
            until = until.min(now + Duration::from_millis(wait_ms));
        }
        if self.judges.waiting() > 0 {
            until = until.min(self.next_delivery);
        }
        if !self.leaving.is_empty() {
            until = until.min(now + DELIVER);
        }
        until
    }

    fn may_begin(&self) -> bool {
        self.stopping.is_none()
            && self.running.len() < self.in_flight
            && self.judges.backlog() < BACKLOG
            && self.link.gate().session_if_valid() == Some(self.session.load(Ordering::Relaxed))
    }

    /// Discards all check assignments when the session changes. A new session means that this node's shards
    /// were reassigned, so the old assignments are invalid.
    fn follow_session(&mut self) {
        let session = self.link.gate().lease().session;
        if self.session.swap(session, Ordering::Relaxed) == session {
            return;
        }
        tracing::info!(session, "new session; requesting the check assignments again");
        (self.checks, self.planner) = (Checks::default(), Planner::default());
        self.forced.clear();
        self.judges.begin_anew();
    }

    fn obey(&mut self, map: &Map) {
        if self.stopping.is_some() {
            return;
        }
        let mine = map.probed(self.link.welcome().node);
        let wants: BTreeMap<u16, NodeId> =
            mine.into_iter().map(|(shard, owner)| (shard, owner.node)).collect();
        if wants == self.wants {
            return;
        }
        for gone in self.wants.keys().filter(|shard| !wants.contains_key(shard)) {
            for module in self.checks.remove_shard(*gone) {
                self.planner.remove(module);
            }
        }
        self.judges.want(wants.clone());
        self.forced.retain(|_, shard| wants.contains_key(shard));
        self.wants = wants;
    }

    fn take(&mut self, judge: NodeId, heard: Heard) {
        match heard {
            Heard::Leaving(shards) => self.leave(judge, shards),
            Heard::Shards(shards) => {
                for (shard, agents) in shards {
                    // The data server sent these checks before it learned that another node runs them.
                    if !self.wants.contains_key(&shard) {
                        continue;
                    }
                    for gone in self.checks.put_shard(shard, &agents) {
                        self.planner.remove(gone);
                    }
                    agents.iter().for_each(|agent| self.plan(agent));
                }
                self.next_load = self.next_load.min(Instant::now() + LOAD_SOON);
            }
            Heard::Agents(agents) => {
                for agent in agents {
                    if !self.wants.contains_key(&agent.shard) {
                        continue;
                    }
                    for gone in self.checks.put(&agent) {
                        self.planner.remove(gone);
                    }
                    self.plan(&agent);
                }
            }
            Heard::Taken(readings) => {
                for reading in readings {
                    if let Reading::Check(Checked { module, forced: true, .. }) = reading {
                        self.forced.remove(&module);
                    }
                }
            }
            Heard::Met | Heard::Lost(_) | Heard::Judges(_) | Heard::Back => {}
        }
    }

    fn plan(&mut self, agent: &AgentChecks) {
        let now_ms = self.link.cluster_now_ms();
        for order in &agent.checks {
            let forced = order.check.forced && !self.forced.contains_key(&order.module);
            self.planner.set(order.module, order.interval_s, order.last_slot, forced, now_ms);
        }
    }

    fn leave(&mut self, judge: NodeId, shards: Vec<u16>) {
        // Keep the checks of a shard whose new owner may already have sent its assignments.
        for shard in shards.iter().filter(|shard| self.wants.get(shard) == Some(&judge)) {
            for module in self.checks.remove_shard(*shard) {
                self.planner.remove(module);
            }
        }
        self.leaving.push(Leaving { judge, shards, abandon_at: Instant::now() + ABANDON });
    }

    fn finish_leaving(&mut self) {
        let now = Instant::now();
        let running: HashSet<u16> = match self.leaving.is_empty() {
            true => return,
            false => self.running.values().map(|(shard, _)| *shard).collect(),
        };
        let judges = &mut self.judges;
        self.leaving.retain(|leaving| {
            let stays =
                now < leaving.abandon_at && leaving.shards.iter().any(|shard| running.contains(shard));
            if !stays {
                judges.finish(leaving.judge, &leaving.shards);
            }
            stays
        });
    }

    fn dispatch(&mut self) {
        let mut begun = Vec::new();
        while begun.len() < PER_ROUND && self.may_begin() {
            let Some(due) = self.planner.pop(self.link.cluster_now_ms()) else { break };
            let Some(held) = self.checks.get(due.module).cloned() else {
                self.planner.remove(due.module);
                continue;
            };
            self.running.insert(due.module, (held.shard, Instant::now()));
            begun.push((due, held));
        }
        for group in together(begun, |(_, held)| held.question()) {
            let (prober, out, end) = (self.prober.clone(), self.probed_in.clone(), self.probes.clone());
            tokio::spawn(end.run_until_cancelled_owned(async move {
                // Reserve channel capacity for all results before probing. Otherwise a result that waits for
                // capacity would delay the rest of the batch.
                let Ok(mut places) = out.reserve_many(group.len()).await else { return };
                let questions: Vec<_> = group.iter().map(|(_, held)| held.question()).collect();
                let give = |at: usize, found| {
                    let (due, held) = group[at].clone();
                    if let Some(place) = places.next() {
                        place.send(Probed { due, held, found });
                    }
                };
                prober.run_together(&questions, give).await;
            }));
        }
    }

    fn take_result(&mut self, Probed { due, held, found }: Probed) {
        self.running.remove(&due.module);
        let ProbeResult { outcome, note, elapsed } = found;
        let now_ms = self.link.cluster_now_ms();
        self.planner.finished(due, outcome != Outcome::Withdrawn, now_ms);
        let (found, note) = match outcome {
            Outcome::Data(value) => (Ok(value), remark(note, elapsed.as_secs(), held.interval_s.into())),
            Outcome::Error(why) => (Err(why), String::new()),
            Outcome::Withdrawn => return,
        };
        if due.forced && self.wants.contains_key(&held.shard) {
            self.forced.insert(due.module, held.shard);
        }
        let Due { module, slot, forced } = due;
        self.judges.push(Reading::Check(Checked { module, shard: held.shard, slot, forced, found, note }));
    }

    fn deliver(&mut self) {
        let now = Instant::now();
        if now >= self.next_delivery || self.judges.waiting() >= DELIVER_AT {
            self.judges.send();
            self.next_delivery = now + DELIVER;
        }
    }

    fn tick(&mut self) {
        let now = Instant::now();
        if now < self.next_tick {
            return;
        }
        self.next_tick = now + TICK;
        let long = self.running.iter().filter(|(_, (_, begun))| now - *begun > LONG);
        let long: Vec<(u16, ModuleId)> = long.map(|(module, (shard, _))| (*shard, *module)).collect();
        self.judges.under_way(&long);
        let progress = self.link.progress();
        progress.set_unfit(self.judges.trouble());
        let overdue_ms = self.planner.next_at().map_or(0, |due| self.link.cluster_now_ms() - due);
        progress.update_metrics(|metrics| {
            metrics.threads = u32::try_from(self.in_flight).ok();
            metrics.queued = u64::try_from(self.running.len() + self.judges.backlog()).ok();
            metrics.lag_ms = Some(u64::try_from(overdue_ms).unwrap_or(0));
        });
        if now >= self.next_load {
            self.next_load = now + LOAD_EVERY;
            progress.load(self.checks.loads(self.wants.keys().copied()));
        }
    }
}

/// Returns the note shown on the module's page for a check that produced a value. Adds a warning if the check
/// took longer than its interval.
fn remark(note: String, took_s: u64, interval_s: u64) -> String {
    if took_s <= interval_s {
        return note;
    }
    // Round down to tens of seconds, so that the note does not change with every run.
    let about_s = if took_s < 10 { took_s } else { took_s / 10 * 10 };
    let slow = format!("takes longer than its interval: about {about_s} s, the interval is {interval_s} s");
    if note.is_empty() { slow } else { format!("{note}; {slow}") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_check_says_so() {
        assert_eq!(remark(String::new(), 5, 5), "");
        assert_eq!(remark("no answer".into(), 5, 5), "no answer");
        assert!(remark(String::new(), 47, 5).contains("longer than its interval: about 40 s"));
    }
}
