//! Minimal database model for fencing: one fence row per writer, transactions that hold a shared lock on that
//! row, and per-shard state. The database is outside the hosts and never fails, but messages to it are
//! delayed.
//!
//! There is deliberately no slot key: a slot that is recorded twice must be reported as a violation, not
//! rejected.

use crate::runtime::{current_pid, sleep_us, spawn_at, virtual_ms};
use crate::world::world;
use elpis_node_api::NodeId;
use std::collections::BTreeMap;
use tokio::sync::oneshot;

/// MariaDB's `idle_transaction_timeout`, in milliseconds.
const IDLE_TIMEOUT_MS: u64 = 1000;

#[derive(Clone, Copy, Debug, Default)]
struct FenceRow {
    session: u64,
    incarnation: u64,
}

#[derive(Clone, Copy, Debug)]
struct OpenTransaction {
    writer: NodeId,
    since_ms: u64,
}

#[derive(Clone, Copy, Debug, Default)]
struct ShardState {
    last_slot: i64,
    /// Highest epoch whose owner has read this state.
    read_epoch: u64,
}

/// A check result for one shard.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CheckResult {
    pub(crate) shard: u16,
    pub(crate) epoch: u64,
    pub(crate) slot: i64,
}

#[derive(Debug, Default)]
pub(crate) struct Db {
    fence: BTreeMap<NodeId, FenceRow>,
    open: BTreeMap<u64, OpenTransaction>,
    shards: BTreeMap<u16, ShardState>,
    last_txn: u64,
    pub(crate) recorded: u64,
    pub(crate) fenced: u64,
}

impl Db {
    fn begin(&mut self, writer: NodeId, session: u64, incarnation: u64) -> Option<u64> {
        let row = self.fence.get(&writer)?;
        if (row.session, row.incarnation) != (session, incarnation) {
            self.fenced += 1;
            return None;
        }
        self.last_txn += 1;
        self.open.insert(self.last_txn, OpenTransaction { writer, since_ms: virtual_ms() });
        Some(self.last_txn)
    }

    /// Applies a transaction. Returns whether it was committed (`false` if it no longer exists) and any
    /// invariant violations.
    fn commit(&mut self, txn: u64, results: &[CheckResult]) -> (bool, Vec<String>) {
        let mut violations = Vec::new();
        let Some(open) = self.open.remove(&txn) else { return (false, violations) };
        if virtual_ms() - open.since_ms > IDLE_TIMEOUT_MS {
            return (false, violations);
        }
        for one in results {
            let state = self.shards.entry(one.shard).or_default();
            if one.epoch < state.read_epoch {
                violations.push(format!(
                    "a result of shard {} from epoch {} (node {}) was stored after epoch {} had read its state",
                    one.shard, one.epoch, open.writer, state.read_epoch
                ));
            }
            if one.slot <= state.last_slot {
                violations.push(format!(
                    "slot {} of shard {} was recorded again by node {} (epoch {})",
                    one.slot, one.shard, open.writer, one.epoch
                ));
            }
            state.last_slot = state.last_slot.max(one.slot);
            self.recorded += 1;
        }
        (true, violations)
    }

    /// Aborts idle transactions, then returns whether any of these writers still has an open one.
    fn has_open_transaction(&mut self, rows: &[(NodeId, u64, u64)]) -> bool {
        let now = virtual_ms();
        self.open.retain(|_, open| now - open.since_ms <= IDLE_TIMEOUT_MS);
        self.open.values().any(|open| rows.iter().any(|(writer, ..)| *writer == open.writer))
    }
}

/// Runs a query after one delay and responds after another. Both steps continue if the caller dies.
async fn query<T: Send + 'static>(work: impl Fn() -> Option<T> + Send + 'static) -> Option<T> {
    let (tx, rx) = oneshot::channel();
    let (request_delay, response_delay) = world(|w| {
        let late = if w.rng.chance(1) { w.rng.between(100_000, 1_800_000) } else { 0 };
        (w.rng.between(300, 6000) + late, w.rng.between(300, 3000))
    });
    spawn_at(0, async move {
        sleep_us(request_delay).await;
        let response = loop {
            match work() {
                Some(response) => break response,
                None => sleep_us(10_000).await,
            }
        };
        sleep_us(response_delay).await;
        drop(tx.send(response));
    });
    assert!(current_pid() != 0, "queries must come from a simulated process");
    rx.await.ok()
}

/// Raises fence rows to at least these sessions and incarnations, once conflicting transactions have ended.
pub(crate) async fn raise_fence(rows: Vec<(NodeId, u64, u64)>) -> bool {
    let raised = query(move || {
        world(|w| {
            if w.db.has_open_transaction(&rows) {
                return None;
            }
            for (writer, session, incarnation) in &rows {
                let row = w.db.fence.entry(*writer).or_default();
                row.session = row.session.max(*session);
                row.incarnation = row.incarnation.max(*incarnation);
            }
            Some(())
        })
    });
    raised.await.is_some()
}

/// Reads the last slots of shards for their new owner.
pub(crate) async fn read_shards(shards: Vec<(u16, u64)>) -> Option<Vec<(u16, u64, i64)>> {
    query(move || {
        world(|w| {
            let read_shards = |(shard, epoch): &(u16, u64)| {
                let state = w.db.shards.entry(*shard).or_default();
                state.read_epoch = state.read_epoch.max(*epoch);
                (*shard, *epoch, state.last_slot)
            };
            Some(shards.iter().map(read_shards).collect())
        })
    })
    .await
}

/// Begins a transaction whose first statement checks the fence. Returns `None` if no fence row matches.
pub(crate) async fn begin(writer: NodeId, session: u64, incarnation: u64) -> Option<u64> {
    query(move || Some(world(|w| w.db.begin(writer, session, incarnation)))).await.flatten()
}

/// Commits a transaction. Returns `false` if nothing was written.
pub(crate) async fn commit(txn: u64, results: Vec<CheckResult>) -> bool {
    let committed = query(move || {
        Some(world(|w| {
            let (committed, violations) = w.db.commit(txn, &results);
            for one in violations {
                w.violation(one);
            }
            committed
        }))
    });
    committed.await.unwrap_or(false)
}
