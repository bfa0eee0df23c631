//! Model of a host's services: they run checks on a grid of slots while their lease is valid, and store the
//! results under the fence.

use crate::db;
use crate::invariants::{ShardLease, ShardSet, shard_set};
use crate::node::host;
use crate::runtime::{current_pid, sleep_ms, sleep_us, spawn_at, virtual_ms};
use crate::world::{MAX_HOSTS, world};
use elpis_cluster::state::ClusterState;
use elpis_node_api::{Lease, LeaseGuard, NodeId, SHARDS};
use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

/// Only one in this many shards does actual work. For the others, only the ownership is checked.
pub(crate) const SAMPLE_STRIDE: u16 = 128;
const SAMPLED_SHARDS: usize = SHARDS / SAMPLE_STRIDE as usize;
const SLOT_MS: i64 = 200;

/// A lease update from the node daemon, with its arrival time (microseconds on the host's boot clock).
struct Frame {
    at_us: u64,
    lease: Lease,
    state: Arc<ClusterState>,
}

thread_local! {
    static INBOX: RefCell<[VecDeque<Frame>; MAX_HOSTS]> = RefCell::default();
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Loading(u64),
    Owned {
        epoch: u64,
        last_slot: i64,
    },
    /// No new work is started, and pending results are written first. `ack` is the epoch of the planned move.
    Draining {
        epoch: u64,
        ack: Option<u64>,
    },
}

/// Phases of the sampled shards.
#[derive(Default)]
struct Phases([Option<Phase>; SAMPLED_SHARDS]);

impl Phases {
    fn get(&self, shard: u16) -> Option<Phase> {
        self.0.get(usize::from(shard / SAMPLE_STRIDE)).copied().flatten()
    }
}

/// State of a service, which its tasks share through a thread-local (one service per host).
struct ServiceState {
    pid: u64,
    id: NodeId,
    incarnation: u64,
    lease_guard: LeaseGuard,
    map: Option<Arc<ClusterState>>,
    /// The map used for the last full comparison of all shards, the time of that comparison, and whether the
    /// map requests releases.
    compared: Option<(Arc<ClusterState>, u64, bool)>,
    shards: ShardSet,
    session: u64,
    registered: bool,
    registering: bool,
    phases: Phases,
    /// Epoch in which each shard was released, by shard number. 0 if it was not released.
    released: Vec<u64>,
    raised: BTreeMap<NodeId, u64>,
    results: Vec<db::CheckResult>,
    flushing: Vec<db::CheckResult>,
}

thread_local! {
    static SERVICES: RefCell<[Option<ServiceState>; MAX_HOSTS]> = RefCell::default();
}

/// Runs a closure on a host's service state, if the calling task belongs to the current service process.
fn service_state<T>(at: usize, work: impl FnOnce(&mut ServiceState) -> T) -> Option<T> {
    SERVICES.with_borrow_mut(|service_state| {
        service_state[at].as_mut().filter(|service_state| service_state.pid == current_pid()).map(work)
    })
}

pub(crate) struct Service;

impl Service {
    /// Starts the service process of a host.
    pub(crate) fn start(at: usize) {
        let pid = world(|w| {
            w.check.leases[at] = None;
            w.create_process(at)
        });
        let (id, incarnation) = host(at, |host| {
            host.service_pid = pid;
            host.incarnation += 1;
            (host.id, host.incarnation)
        });
        INBOX.with_borrow_mut(|inbox| inbox[at].clear());
        let new = ServiceState {
            pid,
            id,
            incarnation,
            lease_guard: LeaseGuard::with_lease(Lease::default()),
            map: None,
            compared: None,
            shards: [0; 64],
            session: 0,
            registered: false,
            registering: false,
            phases: Phases::default(),
            released: vec![0; SHARDS],
            raised: BTreeMap::new(),
            results: Vec::new(),
            flushing: Vec::new(),
        };
        SERVICES.with_borrow_mut(|services| services[at] = Some(new));
        spawn_at(pid, run(at));
    }

    /// Kills the service process of a host.
    pub(crate) fn kill(at: usize) {
        let pid = host(at, |host| host.service_pid);
        let wakers = world(|w| {
            w.check.leases[at] = None;
            w.log(|| format!("service of host {at} killed"));
            w.kill(pid)
        });
        wakers.into_iter().for_each(std::task::Waker::wake);
    }

    /// Queues a lease update from the node daemon. Updates of one stream stay in order.
    pub(crate) fn send_frame(at: usize, lease: Lease, state: Arc<ClusterState>) {
        let at_us = world(|w| {
            let late = if w.rng.chance(2) { w.rng.between(5, 60) * 1000 } else { 0 };
            w.local_ns(at) / 1000 + w.rng.between(100, 2000) + late
        });
        INBOX.with_borrow_mut(|inbox| {
            let queue = &mut inbox[at];
            let at_us = queue.back().map_or(at_us, |last| last.at_us.max(at_us));
            queue.push_back(Frame { at_us, lease, state });
            // Bound the buffer of a paused service. Only the last frame that it reads matters.
            if queue.len() > 64 {
                queue.pop_front();
            }
        });
    }
}

async fn run(at: usize) {
    loop {
        take_frames(at);
        if service_state(at, |me| me.apply_lease_and_map(at)).is_none() {
            return;
        }
        run_due_checks(at);
        flush(at);
        sleep_us(10_000).await;
    }
}

fn take_frames(at: usize) {
    let now = world(|w| w.local_ns(at) / 1000);
    while let Some(frame) = INBOX.with_borrow_mut(|inbox| inbox[at].pop_front_if(|frame| frame.at_us <= now))
    {
        service_state(at, |me| {
            me.lease_guard.set(frame.lease);
            // Like the real client, ignore the older map that a restarted node daemon sends until it has caught up.
            if me.map.as_ref().is_none_or(|map| frame.state.revision >= map.revision) {
                me.map = Some(frame.state);
            }
        });
    }
}

impl ServiceState {
    /// Returns the session if the lease is currently valid.
    fn session_if_valid(&self, at: usize) -> Option<u64> {
        let lease = self.lease_guard.lease();
        (world(|w| w.boot_ms(at)) < lease.until_boot_ms).then_some(lease.session)
    }

    /// Applies the current lease and shard map.
    fn apply_lease_and_map(&mut self, at: usize) {
        let lease = self.lease_guard.lease();
        if lease.session != self.session {
            // The session changed, so discard all state of the old one.
            self.session = lease.session;
            self.registered = false;
            self.compared = None;
            self.phases = Phases::default();
            self.released.fill(0);
            self.results.clear();
        }
        let valid = self.session_if_valid(at);
        if !self.registered {
            if valid.is_some() && !self.registering {
                self.registering = true;
                let row = (self.id, self.session, self.incarnation);
                spawn_at(self.pid, register(at, row));
            }
            world(|w| w.check.leases[at] = None);
            return;
        }
        let Some(map) = self.map.clone() else { return };
        // Compare all shards when the map has changed. Repeat this periodically while releases are pending,
        // because a restarted node daemon needs the acknowledgements again.
        let all = self.compared.as_ref().is_none_or(|(last, when, releases)| {
            !last.shards.ptr_eq(&map.shards) || (*releases && virtual_ms() - when >= 200)
        });
        let releases = self.update_phases(at, &map, all);
        if all {
            let owned = map.shards.iter().zip(&self.released).zip(0u16..).filter(|((shard, released), _)| {
                (shard.owner == self.id) & shard.to.is_none() & (**released != shard.epoch)
            });
            self.shards = shard_set(owned.map(|(_, number)| number));
            self.compared = Some((map, virtual_ms(), releases));
        }
        let shard_lease =
            Some(ShardLease { node: self.id, until_boot_ms: lease.until_boot_ms, shards: self.shards });
        world(|w| {
            // An unchanged lease can only expire, so only a new one can create an overlap.
            if w.check.leases[at] != shard_lease {
                w.check.leases[at] = shard_lease;
                w.check_lease_overlap();
            }
        });
    }

    /// Updates the shard phases from the map. Returns whether the map requests releases.
    fn update_phases(&mut self, at: usize, map: &Arc<ClusterState>, all: bool) -> bool {
        let mut releases = false;
        let mut acks: Vec<(u16, u64)> = Vec::new();
        let mut load: Vec<(u16, u64)> = Vec::new();
        let step = usize::from(if all { 1 } else { SAMPLE_STRIDE });
        for (shard, number) in map.shards.iter().step_by(step).zip((0u16..).step_by(step)) {
            let mine = shard.owner == self.id;
            let releasing = shard.to.filter(|_| mine).map(|_| shard.max_epoch);
            releases |= releasing.is_some();
            if number % SAMPLE_STRIDE != 0 {
                if let Some(epoch) = releasing {
                    self.released[usize::from(number)] = shard.epoch;
                    acks.push((number, epoch));
                }
                continue;
            }
            let released = &mut self.released[usize::from(number)];
            let phase = &mut self.phases.0[usize::from(number / SAMPLE_STRIDE)];
            let owned = (mine && releasing.is_none()).then_some(shard.epoch);
            match (*phase, owned, releasing) {
                (Some(Phase::Loading(epoch) | Phase::Owned { epoch, .. }), Some(now), _) if epoch == now => {}
                (Some(Phase::Owned { epoch, .. }), Some(_), _) => {
                    *phase = Some(Phase::Draining { epoch, ack: None });
                }
                (Some(Phase::Owned { epoch, .. } | Phase::Draining { epoch, .. }), None, Some(ack)) => {
                    *phase = Some(Phase::Draining { epoch, ack: Some(ack) });
                }
                (Some(Phase::Draining { .. }), Some(_), _) => {}
                (Some(Phase::Loading(epoch)), None, Some(_)) => {
                    *phase = None;
                    *released = epoch;
                }
                (Some(_), _, _) => {
                    *phase = None;
                    self.results.retain(|result| result.shard != number);
                }
                (None, Some(epoch), _) if *released != epoch => {
                    *phase = Some(Phase::Loading(epoch));
                    load.push((number, epoch));
                }
                (None, _, Some(ack)) => {
                    *released = shard.epoch;
                    acks.push((number, ack));
                }
                (None, _, _) => {}
            }
            // The shard is drained once none of its results is queued or being written.
            if let Some(Phase::Draining { epoch, ack }) = *phase
                && !self.results.iter().chain(&self.flushing).any(|result| result.shard == number)
            {
                *phase = None;
                if let Some(ack) = ack {
                    *released = epoch;
                    acks.push((number, ack));
                }
            }
        }
        if !acks.is_empty() {
            world(|w| {
                for (shard, epoch) in acks {
                    let acked = w.acked_releases[at].entry(shard).or_default();
                    *acked = epoch.max(*acked);
                }
            });
        }
        if !load.is_empty() {
            let rows = map.nodes.iter().filter(|(id, _)| **id != self.id);
            let rows = rows
                .filter(|(id, node)| self.raised.get(id).is_none_or(|done| *done < node.session))
                .map(|(id, node)| (*id, node.session, 0))
                .collect();
            spawn_at(self.pid, load_shards(at, self.session, rows, load));
        }
        releases
    }
}

async fn register(at: usize, row: (NodeId, u64, u64)) {
    let done = db::raise_fence(vec![row]).await;
    service_state(at, |me| {
        me.registering = false;
        me.registered = done && me.session == row.1;
    });
}

/// Raises the fence, then reads the shards' state.
async fn load_shards(at: usize, session: u64, rows: Vec<(NodeId, u64, u64)>, shards: Vec<(u16, u64)>) {
    if !rows.is_empty() {
        let requested = rows.clone();
        db::raise_fence(rows).await;
        service_state(at, |me| {
            for (id, session, _) in requested {
                let done = me.raised.entry(id).or_default();
                *done = session.max(*done);
            }
        });
    }
    // Read only with a valid lease: a reader whose session has expired must not look like the owner.
    let to_read = service_state(at, |me| {
        let valid = me.session == session && me.session_if_valid(at) == Some(session);
        let loading = |(shard, epoch): &(u16, u64)| me.phases.get(*shard) == Some(Phase::Loading(*epoch));
        if valid { shards.iter().copied().filter(loading).collect() } else { Vec::new() }
    });
    let read = db::read_shards(to_read.unwrap_or_default()).await.unwrap_or_default();
    service_state(at, |me| {
        if me.session != session {
            return;
        }
        for (shard, epoch) in &shards {
            if me.phases.get(*shard) != Some(Phase::Loading(*epoch)) {
                continue;
            }
            // A shard that was not read will be requested again.
            let found = read.iter().find(|(number, ..)| number == shard);
            me.phases.0[usize::from(*shard / SAMPLE_STRIDE)] =
                found.map(|(_, _, last_slot)| Phase::Owned { epoch: *epoch, last_slot: *last_slot });
        }
    });
}

/// Runs the checks that are due.
fn run_due_checks(at: usize) {
    service_state(at, |me| {
        let cluster_now = world(|w| w.boot_ms(at)) + me.lease_guard.lease().cluster_offset_ms;
        if !me.registered {
            return;
        }
        let mut due = Vec::new();
        for (phase, shard) in me.phases.0.iter().zip((0u16..).step_by(SAMPLE_STRIDE.into())) {
            let Some(Phase::Owned { epoch, last_slot }) = phase else { continue };
            let slot = (cluster_now + i64::from(shard % 199)).div_euclid(SLOT_MS);
            if slot > *last_slot {
                due.push(db::CheckResult { shard, epoch: *epoch, slot });
            }
        }
        for result in due {
            // Check the lease right before each probe.
            if me.session_if_valid(at) != Some(me.session) {
                return;
            }
            world(|w| {
                w.record_work(me.id, result.shard, result.epoch);
                w.check_cluster_time(me.id, cluster_now);
            });
            if let Some(Phase::Owned { last_slot, .. }) =
                &mut me.phases.0[usize::from(result.shard / SAMPLE_STRIDE)]
            {
                *last_slot = result.slot;
            }
            me.results.push(result);
        }
    });
}

/// Stores pending results, one batch at a time.
fn flush(at: usize) {
    service_state(at, |me| {
        if !me.flushing.is_empty() || me.results.is_empty() || !me.registered {
            return;
        }
        me.flushing = std::mem::take(&mut me.results);
        spawn_at(me.pid, store(at, me.id, me.session, me.incarnation, me.flushing.clone()));
    });
}

async fn store(at: usize, id: NodeId, session: u64, incarnation: u64, batch: Vec<db::CheckResult>) {
    let valid = || service_state(at, |me| me.session_if_valid(at) == Some(session)).unwrap_or(false);
    let mut fenced = false;
    if valid() {
        match db::begin(id, session, incarnation).await {
            None => fenced = true,
            Some(txn) => {
                let work = world(|w| {
                    let late = if w.rng.chance(3) { w.rng.between(50, 900) } else { 0 };
                    w.rng.between(0, 4) + late
                });
                sleep_ms(work).await;
                // Check the lease right before COMMIT. After this point only the fence can stop the write.
                if valid() {
                    db::commit(txn, batch).await;
                }
            }
        }
    }
    service_state(at, |me| {
        me.flushing.clear();
        if fenced && me.session == session {
            // Raise this writer's fence row and reload the state, provided that the lease and session are
            // still valid.
            me.registered = false;
            me.phases = Phases::default();
            me.results.clear();
        }
    });
}

/// Resets all services and their queued lease updates.
pub(crate) fn stop_all() {
    SERVICES.set(Default::default());
    INBOX.set(Default::default());
}
