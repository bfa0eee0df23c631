//! The main loop.

use super::NetworkConfig;
use super::checks::{Checks, Held};
use super::judges::Judges;
use super::planner::{Due, Planner};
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

/// Probes begun in one round, results taken in one round.
const PER_ROUND: usize = 1000;
/// Results that wait for the judge at most: above that no check begins.
const BACKLOG: usize = 50_000;
/// Results are delivered this often, or when so many wait.
const DELIVER: Duration = Duration::from_millis(10);
const DELIVER_AT: usize = 500;
/// How long probes of a shard that leaves may take to end.
const ABANDON: Duration = Duration::from_millis(200);
/// How long a stop may take to deliver what is there.
const STOP_LIMIT: Duration = Duration::from_secs(3);
/// Longest sleep of the loop.
const ROUND: Duration = Duration::from_millis(250);
/// A loop that does not come round for this long is hung.
const STALL: Duration = Duration::from_secs(5);
const TICK: Duration = Duration::from_secs(1);
/// A check that runs for longer is told to the judge.
const LONG: Duration = Duration::from_secs(1);
const LOAD_EVERY: Duration = Duration::from_secs(30);
/// After shards came the load is told without waiting for the rest of that.
const LOAD_SOON: Duration = Duration::from_secs(1);

/// A probe that is over.
#[derive(Debug)]
struct Probed {
    due: Due,
    held: Arc<Held>,
    found: ProbeResult,
}

/// Shards on their way out: their probes end, then the judge is told.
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
    /// The session in which the checks were given: in no other one may a packet leave.
    session: Arc<AtomicU64>,
    in_flight: usize,
    probed_in: mpsc::Sender<Probed>,
    probed: mpsc::Receiver<Probed>,
    /// Probes under way, with the shard and the begin of each.
    running: HashMap<ModuleId, (u16, Instant)>,
    /// Shards whose checks run here, and who judges them.
    wants: BTreeMap<u16, NodeId>,
    checks: Checks,
    planner: Planner,
    /// Forced runs that do not stand yet, and their shards: until then the judge may ask for them again.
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

    /// Works until told to stop.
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

    /// When there is something to do without a message.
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

    /// A new session means that this node's shards were given away: what was told of them is void.
    fn follow_session(&mut self) {
        let session = self.link.gate().lease().session;
        if self.session.swap(session, Ordering::Relaxed) == session {
            return;
        }
        tracing::info!(session, "a new session: its checks are asked for anew");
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
                    // Said before the judge heard that another node runs them.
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
        // The next judge may have given its checks already.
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
                // Room for all results before anything is asked: one that waited for it would hold up the others.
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

/// PURE: what a module's page says of a check that brought a value.
fn remark(note: String, took_s: u64, interval_s: u64) -> String {
    if took_s <= interval_s {
        return note;
    }
    // Whole tens, so that the sentence stays the same.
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
