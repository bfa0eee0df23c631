//! The state that the receiver's thread shares with the delivery and control tasks.

use crate::counters::Counters;
use crate::decoder::Policy;
use crate::queue::FairQueue;
use crate::socket::{Route, TrapSocket};
use bytes::Bytes;
use elpis_monitor::trap::Trap;
use parking_lot::{Mutex, MutexGuard};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use tokio::sync::Notify;

/// An accepted trap that is not committed yet.
pub(crate) struct PendingTrap {
    pub(crate) trap: Trap,
    pub(crate) acknowledgement: Option<Acknowledgement>,
}

/// The response to an inform, to be sent after the commit.
pub(crate) struct Acknowledgement {
    pub(crate) socket: Arc<TrapSocket>,
    pub(crate) route: Route,
    pub(crate) data: Bytes,
}

pub(crate) struct SharedState {
    queue: Mutex<FairQueue<PendingTrap>>,
    /// Notified when a trap is added to the queue.
    pub(crate) arrival: Notify,
    counters: Mutex<Counters>,
    new_policy: Mutex<Option<Policy>>,
    /// Cluster time minus this machine's time.
    clock_offset_ms: AtomicI64,
}

impl SharedState {
    pub(crate) fn new(queue_bytes: usize) -> SharedState {
        SharedState {
            queue: Mutex::new(FairQueue::new(queue_bytes)),
            arrival: Notify::new(),
            counters: Mutex::new(Counters::new(local_now_ms())),
            new_policy: Mutex::new(None),
            clock_offset_ms: AtomicI64::new(0),
        }
    }

    pub(crate) fn queue(&self) -> MutexGuard<'_, FairQueue<PendingTrap>> {
        self.queue.lock()
    }

    pub(crate) fn counters(&self) -> MutexGuard<'_, Counters> {
        self.counters.lock()
    }

    /// Returns the changed settings that the receiver has not applied yet.
    pub(crate) fn new_policy(&self) -> MutexGuard<'_, Option<Policy>> {
        self.new_policy.lock()
    }

    /// Returns the cluster time in Unix milliseconds.
    pub(crate) fn now_ms(&self) -> i64 {
        local_now_ms() + self.clock_offset_ms.load(Ordering::Relaxed)
    }

    /// Adopts the cluster's time. Small differences are delays of the response, and are ignored so that receive times
    /// stay in order.
    pub(crate) fn set_clock(&self, cluster_now_ms: i64) {
        if cluster_now_ms.abs_diff(self.now_ms()) > 1000 {
            self.clock_offset_ms.store(cluster_now_ms - local_now_ms(), Ordering::Relaxed);
        }
    }
}

fn local_now_ms() -> i64 {
    jiff::Timestamp::now().as_millisecond()
}
