//! Daemon state that exists only while the node is part of a cluster.

use super::{AgentConfig, accounts, locked};
use crate::database::Seen;
use crate::identity::Identity;
use crate::key::ClusterKey;
use crate::lease::{Grant, Holder, LeaseTimings};
use crate::profile::{Kept, Shown};
use crate::raft_node::{RaftNode, RaftView};
use crate::state::ClusterState;
use crate::types::{boot_ms, unix_ms};
use bytes::Bytes;
use elpis_node_api::log::LogOrder;
use elpis_node_api::{Both, DatabaseKind, Lease, NodeId, Role, Traffic, VERSION};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU16, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use tokio::sync::{Notify, Semaphore, watch};

/// Changes of the cluster time offset up to this size are attributed to network jitter and ignored.
const CLOCK_SLACK_MS: i64 = 25;
/// Minimum lease extension that is published to services; slightly less than the renewal interval.
const LONGER_MS: i64 = 150;

/// The Raft node, this node's lease, and the data derived from both for the services.
#[derive(Debug)]
pub(super) struct Member {
    pub(super) node: RaftNode,
    /// UUID of the cluster.
    pub(super) cluster: String,
    pub(super) generation: u64,
    holder: Mutex<Holder>,
    /// Cluster time minus `CLOCK_BOOTTIME`; `None` until the first response from a master.
    offset_ms: Mutex<Option<i64>>,
    /// The lease as published to the services.
    pub(super) lease: watch::Sender<Lease>,
    /// Raft index that this node must apply before its lease is valid; `None` until a master has provided it.
    caught_up_at: Mutex<Option<u64>>,
    /// Compatibility level of the cluster, as reported by the master.
    level: AtomicU16,
    /// Triggers an immediate renewal when there is something to report to the master.
    pub(super) renew_now: Notify,
    /// Signals that the lease may have changed.
    pub(super) republish: Notify,
    maps: Mutex<BTreeMap<Role, (u64, Bytes)>>,
    pub(super) key: Option<ClusterKey>,
    /// URL at which this node's services reach the managed database.
    pub(super) gate_url: String,
    /// The latest account provisioning error while this node is master; empty if there is none.
    pub(super) accounts_error: Mutex<String>,
    /// Last replication position of each node, as reported to the master.
    positions: Mutex<BTreeMap<NodeId, Seen>>,
    /// Raft term of the latest renewal.
    renewed_in: AtomicU64,
    /// When this state was created (`CLOCK_BOOTTIME`).
    pub(super) began_boot_ms: i64,
    /// The latest poll of the other nodes, while there is no master.
    pub(super) look: Mutex<Option<super::quorum_loss::Look>>,
    /// Held while a node's address change is being proposed.
    pub(super) moving: Arc<Semaphore>,
    pub(super) desk: Both<super::database::Desk>,
    pub(super) leading: super::master::Leading,
    /// The timing profile persisted in `node.json`.
    kept: Mutex<Option<Kept>>,
}

impl Member {
    pub(super) fn new(node: RaftNode, config: &AgentConfig, identity: &Identity) -> Member {
        let place = identity.place.as_ref();
        let patience = node.patience();
        Member {
            cluster: place.map(|place| place.cluster.clone()).unwrap_or_default(),
            generation: place.map_or(0, |place| place.generation),
            holder: Mutex::new(Holder::new(LeaseTimings::of(patience))),
            offset_ms: Mutex::default(),
            lease: watch::Sender::new(Lease::default()),
            caught_up_at: Mutex::default(),
            level: AtomicU16::default(),
            renew_now: Notify::new(),
            republish: Notify::new(),
            maps: Mutex::default(),
            key: identity.cluster_key.clone(),
            gate_url: accounts::socket_url(&config.raft.data_dir.join(DatabaseKind::Main.socket())),
            accounts_error: Mutex::default(),
            moving: Arc::new(Semaphore::new(1)),
            positions: Mutex::default(),
            renewed_in: AtomicU64::new(0),
            began_boot_ms: boot_ms(),
            look: Mutex::default(),
            desk: Both::default(),
            leading: super::master::Leading::new(patience),
            kept: Mutex::new(place.and_then(|place| place.profile)),
            node,
        }
    }

    /// Returns whether this node has applied everything that the master had applied when it first granted
    /// this daemon a lease.
    pub(super) fn is_current(&self, view: &RaftView) -> bool {
        view.is_leader || locked(&self.caught_up_at).is_some_and(|at| view.applied_index >= at)
    }

    /// Returns the persisted timing profile.
    pub(super) fn kept(&self) -> Option<Kept> {
        *locked(&self.kept)
    }

    pub(super) fn keeps(&self, next: Kept) {
        *locked(&self.kept) = Some(next);
        self.renew_now.notify_one();
    }

    /// Returns the profile that this node runs with, and the number of the last profile change that it
    /// persisted.
    pub(super) fn shown(&self) -> Shown {
        let step = self.kept().map_or(0, |kept| kept.step);
        Shown { patience: self.node.patience(), step }
    }

    /// Records a node's replication position, unless a newer one is already known.
    pub(super) fn seen(&self, node: NodeId, seen: Seen) {
        let mut positions = locked(&self.positions);
        if positions.get(&node).is_none_or(|before| before.at_ms <= seen.at_ms) {
            positions.insert(node, seen);
        }
    }

    /// Returns the last known replication position of each node.
    pub(super) fn positions(&self, state: &ClusterState) -> BTreeMap<NodeId, Seen> {
        let mut positions = locked(&self.positions);
        positions.retain(|node, _| state.nodes.contains_key(node));
        positions.clone()
    }

    pub(super) fn id(&self) -> NodeId {
        self.node.id()
    }

    /// Returns the current replicated state.
    pub(super) fn state(&self) -> Arc<ClusterState> {
        Arc::clone(&self.node.state().borrow())
    }

    /// Returns cluster time in Unix milliseconds, or the local time until a master has provided cluster time.
    pub(super) fn cluster_now_ms(&self) -> i64 {
        match *locked(&self.offset_ms) {
            Some(offset) => boot_ms().saturating_add(offset),
            None => unix_ms(),
        }
    }

    /// Returns cluster time minus `CLOCK_BOOTTIME`, once a master has provided it.
    pub(super) fn offset_ms(&self) -> Option<i64> {
        *locked(&self.offset_ms)
    }

    /// Returns the time of the last grant from the master (`CLOCK_BOOTTIME`).
    pub(super) fn heard_boot_ms(&self) -> Option<i64> {
        locked(&self.holder).heard_boot_ms()
    }

    /// Returns the planned moves away from this node, as (shard, epoch).
    pub(super) fn moves_from_here(&self) -> Vec<(u16, u64)> {
        let me = self.id();
        self.state().moves().filter(|one| one.from == me).map(|one| (one.shard, one.epoch)).collect()
    }

    /// Records `term` and returns whether this is its first renewal, in which case the master has no data
    /// from this node yet.
    pub(super) fn is_new_term(&self, term: u64) -> bool {
        self.renewed_in.swap(term, Ordering::SeqCst) != term
    }

    /// Processes the response to a renewal that was sent at `sent` (`CLOCK_BOOTTIME`).
    pub(super) fn answered(&self, sent: i64, grant: &Grant, leader_applied: u64) {
        let view = self.node.raft_view();
        if grant.term < view.term {
            return;
        }
        if grant.cluster_now_ms > 0 {
            // Assume that the response was created halfway between sending and now.
            let offset = grant.cluster_now_ms.saturating_sub(sent + (boot_ms() - sent) / 2);
            let mut held = locked(&self.offset_ms);
            if held.is_none_or(|held| (held - offset).abs() > CLOCK_SLACK_MS) {
                *held = Some(offset);
            }
        }
        // A restarted daemon may not yet have applied moves that its services had already acknowledged. It
        // must catch up first, or it could tell a new service that it owns shards that it has released.
        if grant.lease_ms > 0 {
            locked(&self.caught_up_at).get_or_insert(leader_applied);
        }
        if grant.leader > 0 {
            self.level.store(grant.level, Ordering::Relaxed);
        }
        locked(&self.holder).granted(sent, grant, &view);
        self.republish.notify_one();
    }

    /// Computes the current lease, and publishes it to the watch streams if it changed.
    pub(super) fn publish(&self) -> Lease {
        let view = self.node.raft_view();
        let state = self.state();
        let standing = state.nodes.get(&self.id());
        let session = standing.filter(|node| node.live()).map(|node| node.session);
        let claim = state.profile.claims(self.node.patience());
        let mut held = {
            let mut holder = locked(&self.holder);
            holder.claims(LeaseTimings::of(claim));
            holder.lease(&view, session)
        };
        let offset_ms = self.offset_ms();
        // The lease is invalid until this node has caught up and knows cluster time.
        if !self.is_current(&view) || offset_ms.is_none() {
            held.until_boot_ms = 0;
        }
        let lease = Lease {
            session: standing.map_or(0, |node| node.session),
            until_boot_ms: if session == Some(held.session) { held.until_boot_ms } else { 0 },
            cluster_offset_ms: offset_ms.unwrap_or(0),
            term: view.term,
            master: view.leader,
            level: self.level.load(Ordering::Relaxed),
        };
        self.lease.send_if_modified(|old| {
            let news = is_news(old, &lease);
            if news {
                *old = lease;
            }
            news
        });
        lease
    }

    /// Returns the map's revision and its JSON for services of this role, cached per revision. Each role sees
    /// only its own database account; the Tentacle server sees none.
    pub(super) fn map(&self, role: Role) -> (u64, Bytes) {
        let state = self.state();
        let mut maps = locked(&self.maps);
        if let Some((revision, made)) = maps.get(&role)
            && *revision == state.revision
        {
            return (*revision, made.clone());
        }
        let mut map = state.map();
        if let Some(database) = &mut map.database {
            accounts::give(database, &state, self, role);
        }
        if let (Some(history), Some(key), Role::Console) = (&mut map.history, &self.key, role) {
            // The console stores these credentials in the main database, where the workers read them.
            super::database::HISTORY.clone_into(&mut history.user);
            history.password = key.history_password();
        }
        let made = Bytes::from(serde_json::to_vec(&map).unwrap_or_default());
        maps.insert(role, (state.revision, made.clone()));
        (state.revision, made)
    }

    /// Encodes one line of the watch stream.
    pub(super) fn line(
        lease: Lease,
        map: Option<&[u8]>,
        log: Option<LogOrder>,
        traffic: Both<Option<Traffic>>,
    ) -> Bytes {
        let Both { main: traffic, history: history_traffic } = traffic;
        let frame =
            elpis_node_api::Frame { version: VERSION, lease, map: None, log, traffic, history_traffic };
        let mut line = serde_json::to_vec(&frame).unwrap_or_default();
        if let Some(map) = map {
            line.pop();
            line.reserve(map.len() + 16);
            line.extend_from_slice(b",\"map\":");
            line.extend_from_slice(map);
            line.push(b'}');
        }
        line.push(b'\n');
        line.into()
    }
}

/// Returns whether a lease differs enough to be published. On a master that is its own quorum, the lease
/// grows on every check. Skipping small extensions is safe, because services then only see a shorter lease.
fn is_news(told: &Lease, lease: &Lease) -> bool {
    let longer_ms = lease.until_boot_ms - told.until_boot_ms;
    let same = Lease { until_boot_ms: told.until_boot_ms, ..*lease } == *told;
    !same || !(0..LONGER_MS).contains(&longer_ms)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lease_that_is_hardly_longer_is_no_news() {
        let told = Lease {
            session: 1,
            until_boot_ms: 10_000,
            cluster_offset_ms: 5,
            term: 2,
            master: Some(1),
            level: 1,
        };
        for (until_boot_ms, news) in
            [(10_000, false), (10_011, false), (10_000 + LONGER_MS, true), (9_999, true), (0, true)]
        {
            assert_eq!(is_news(&told, &Lease { until_boot_ms, ..told }), news, "{until_boot_ms}");
        }
        assert!(
            is_news(&told, &Lease { session: 2, ..told }) && is_news(&told, &Lease { master: None, ..told })
        );
    }

    #[test]
    fn a_line_is_a_frame_and_stays_small_at_its_largest() {
        let mut state = ClusterState::default();
        for (shard, number) in state.shards.iter_mut().zip(0u64..) {
            (shard.owner, shard.epoch, shard.named) = (9_999_999, 9_999_999, 9_999_999 + number);
            shard.to = Some(9_999_998);
        }
        let prober = elpis_node_api::Owner { node: 9_999_997, epoch: 9_999_999 };
        state.roles.probers = (0..4096).map(|shard| (shard, prober)).collect();
        let map = state.map();
        let line =
            Member::line(Lease::default(), Some(&serde_json::to_vec(&map).unwrap()), None, Both::default());
        assert!(line.len() < 1 << 20, "{} bytes", line.len());
        let frame: elpis_node_api::Frame = serde_json::from_slice(&line).unwrap();
        assert_eq!(frame.map, Some(map));
    }
}
