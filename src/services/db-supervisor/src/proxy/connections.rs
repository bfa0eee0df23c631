//! Tracks the proxy's open connections and enforces the traffic policy on them.

use elpis_node_api::{NodeId, Traffic};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::future::Future;
use std::io::{Error, ErrorKind, Result};
use std::pin::Pin;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::sync::futures::Notified;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

/// The kind of traffic on a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ConnectionKind {
    /// Statements from this node's services to the primary of an epoch.
    ToPrimary { epoch: u64 },
    /// Statements to this node's server as the primary of an epoch.
    AsPrimary { epoch: u64 },
    /// Replication from `source` to this node's server.
    FromSource { source: NodeId },
    /// Replication from this node's server to `node`.
    ToReplica { node: NodeId },
    /// A seed transfer.
    Seed,
    /// The statements of SQL reports to this node's server as a replica.
    AsReplica,
}

/// Returns whether the traffic policy and current epoch allow a connection of this kind.
fn is_allowed(kind: ConnectionKind, traffic: &Traffic, epoch: u64) -> bool {
    match kind {
        ConnectionKind::ToPrimary { epoch: requested } => requested == epoch,
        ConnectionKind::AsPrimary { epoch: requested } => {
            traffic.serve == Some(requested) && requested == epoch
        }
        ConnectionKind::FromSource { source } => traffic.source == Some(source),
        ConnectionKind::ToReplica { node } => !traffic.refuse.contains(&node),
        ConnectionKind::Seed => true,
        ConnectionKind::AsReplica => traffic.source.is_some() && traffic.serve.is_none(),
    }
}

/// The open connections and the current traffic policy.
#[derive(Debug, Default)]
pub(super) struct ConnectionTable {
    inner: Mutex<Inner>,
    closed: Notify,
    /// Notified when the policy or epoch changes.
    changed: Notify,
}

#[derive(Debug, Default)]
struct Inner {
    traffic: Traffic,
    epoch: u64,
    open: BTreeMap<u64, (ConnectionKind, CancellationToken)>,
    next_id: u64,
}

/// Permit for an open connection. Dropping it marks the connection as closed.
#[derive(Debug)]
pub(super) struct ConnectionPermit<'a> {
    table: &'a ConnectionTable,
    number: u64,
    revoked: CancellationToken,
}

impl ConnectionPermit<'_> {
    /// Runs `work` until it completes or the permit is revoked.
    pub(super) async fn run_until_revoked<T>(&self, work: impl Future<Output = Result<T>>) -> Result<T> {
        let cut = || Error::new(ErrorKind::ConnectionAborted, "the connection is no longer allowed");
        self.revoked.run_until_cancelled(work).await.unwrap_or_else(|| Err(cut()))
    }
}

impl Drop for ConnectionPermit<'_> {
    fn drop(&mut self) {
        self.table.inner.lock().open.remove(&self.number);
        self.table.closed.notify_waiters();
    }
}

impl ConnectionTable {
    /// Returns a permit, or `None` if the connection is not currently allowed.
    pub(super) fn try_acquire(&self, kind: ConnectionKind) -> Option<ConnectionPermit<'_>> {
        let mut inner = self.inner.lock();
        if !is_allowed(kind, &inner.traffic, inner.epoch) {
            return None;
        }
        inner.next_id += 1;
        let (number, cut) = (inner.next_id, CancellationToken::new());
        inner.open.insert(number, (kind, cut.clone()));
        Some(ConnectionPermit { table: self, number, revoked: cut })
    }

    /// Waits for a permit. Returns `None` if `limit` elapses or the requested epoch has already ended.
    pub(super) async fn acquire(
        &self,
        kind: ConnectionKind,
        limit: Duration,
    ) -> Option<ConnectionPermit<'_>> {
        let waits = async {
            loop {
                let changed = self.changed();
                if let Some(permit) = self.try_acquire(kind) {
                    return Some(permit);
                }
                if matches!(kind, ConnectionKind::ToPrimary { epoch } | ConnectionKind::AsPrimary { epoch } if epoch < self.inner.lock().epoch)
                {
                    return None;
                }
                changed.await;
            }
        };
        timeout(limit, waits).await.ok().flatten()
    }

    /// Returns a future that resolves at the next policy or epoch change after this call, even if the change
    /// happens before the first poll.
    pub(super) fn changed(&self) -> Pin<Box<Notified<'_>>> {
        let mut changed = Box::pin(self.changed.notified());
        changed.as_mut().enable();
        changed
    }

    /// Returns the throttling delay for statements, in milliseconds.
    pub(super) fn delay_ms(&self) -> u32 {
        self.inner.lock().traffic.slow_ms
    }

    /// Returns the node from which this node's server may replicate.
    pub(super) fn source(&self) -> Option<NodeId> {
        self.inner.lock().traffic.source
    }

    /// Sets the traffic policy. Returns once all connections that it forbids are closed.
    pub(super) async fn set_policy(&self, traffic: Traffic) {
        self.inner.lock().traffic = traffic;
        self.changed.notify_waiters();
        self.close_forbidden().await;
    }

    /// Sets the current database epoch. Returns once all statement connections of other epochs are closed.
    pub(super) async fn set_epoch(&self, epoch: u64) {
        self.inner.lock().epoch = epoch;
        self.changed.notify_waiters();
        self.close_forbidden().await;
    }

    async fn close_forbidden(&self) {
        loop {
            let closed = self.closed.notified();
            tokio::pin!(closed);
            closed.as_mut().enable();
            let remaining = {
                let inner = self.inner.lock();
                let forbidden =
                    inner.open.values().filter(|(kind, _)| !is_allowed(*kind, &inner.traffic, inner.epoch));
                forbidden.map(|(_, cut)| cut.cancel()).count()
            };
            if remaining == 0 {
                return;
            }
            closed.await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;

    #[tokio::test]
    async fn policy_change_waits_for_forbidden_connections_to_close() {
        let table = Arc::new(ConnectionTable::default());
        table.set_epoch(3).await;
        assert!(table.try_acquire(ConnectionKind::AsPrimary { epoch: 3 }).is_none());
        table.set_policy(Traffic { number: 1, serve: Some(3), ..Traffic::default() }).await;
        assert!(table.try_acquire(ConnectionKind::AsPrimary { epoch: 2 }).is_none());
        let theirs = Arc::clone(&table);
        let (release, wait) = tokio::sync::oneshot::channel::<()>();
        let serving = tokio::spawn(async move {
            let permit = theirs.try_acquire(ConnectionKind::AsPrimary { epoch: 3 }).unwrap();
            let cut = permit.run_until_revoked(std::future::pending::<Result<()>>()).await;
            // Simulate a connection that is slow to close.
            wait.await.unwrap();
            cut
        });
        while table.inner.lock().open.is_empty() {
            tokio::task::yield_now().await;
        }
        let mut applying =
            Box::pin(table.set_policy(Traffic { number: 2, serve: Some(4), ..Traffic::default() }));
        assert!(
            timeout(Duration::from_millis(50), &mut applying).await.is_err(),
            "must wait while a connection is still open"
        );
        assert!(
            table.try_acquire(ConnectionKind::AsPrimary { epoch: 3 }).is_none(),
            "new connections must already be rejected"
        );
        release.send(()).unwrap();
        applying.await;
        assert!(serving.await.unwrap().is_err());
        assert!(
            table.try_acquire(ConnectionKind::AsPrimary { epoch: 4 }).is_none(),
            "the cluster map is not at this epoch yet"
        );
        table.set_epoch(4).await;
        assert!(table.try_acquire(ConnectionKind::AsPrimary { epoch: 4 }).is_some());
    }

    #[tokio::test]
    async fn future_epoch_waits_and_past_epoch_is_rejected_immediately() {
        let table = ConnectionTable::default();
        table.set_epoch(3).await;
        let long = Duration::from_secs(3600);
        let acquiring = table.acquire(ConnectionKind::AsPrimary { epoch: 4 }, long);
        let opens = async {
            table.set_epoch(4).await;
            tokio::task::yield_now().await;
            table.set_policy(Traffic { number: 1, serve: Some(4), ..Traffic::default() }).await;
        };
        assert!(tokio::join!(acquiring, opens).0.is_some());
        assert!(
            table.acquire(ConnectionKind::AsPrimary { epoch: 3 }, long).await.is_none(),
            "a past epoch must be rejected"
        );
        assert!(
            table.acquire(ConnectionKind::AsPrimary { epoch: 5 }, Duration::from_millis(20)).await.is_none()
        );
    }

    #[test]
    fn policy_allows_only_matching_connections() {
        let traffic = Traffic { number: 1, serve: None, source: Some(2), refuse: [3].into(), slow_ms: 0 };
        assert!(
            is_allowed(ConnectionKind::FromSource { source: 2 }, &traffic, 0)
                && !is_allowed(ConnectionKind::FromSource { source: 4 }, &traffic, 0)
        );
        assert!(
            is_allowed(ConnectionKind::ToReplica { node: 2 }, &traffic, 0)
                && !is_allowed(ConnectionKind::ToReplica { node: 3 }, &traffic, 0)
        );
        assert!(
            is_allowed(ConnectionKind::ToPrimary { epoch: 5 }, &traffic, 5)
                && !is_allowed(ConnectionKind::ToPrimary { epoch: 5 }, &traffic, 6)
        );
        assert!(!is_allowed(ConnectionKind::AsPrimary { epoch: 5 }, &traffic, 5));
    }
}
