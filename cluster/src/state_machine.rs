//! Applies committed Raft log entries to the in-memory [`ClusterState`] and publishes it to subscribers.
//! Snapshots are stored in the log store's file. After a restart, the state is rebuilt from the last snapshot
//! and the entries committed since.

use crate::log_store::LogStore;
use crate::state::ClusterState;
use crate::types::{Config, Outcome, TypeConfig};
use futures_util::{Stream, StreamExt};
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::type_config::alias::{LogIdOf, SnapshotMetaOf, SnapshotOf, StoredMembershipOf};
use openraft::{EntryPayload, OptionalSend, RaftSnapshotBuilder};
use std::io;
use std::sync::Arc;
use tokio::sync::watch;

/// Maximum size of a snapshot, received or built, in bytes. It bounds what a peer can make a node allocate.
pub const MAX_SNAPSHOT_BYTES: usize = 16 * 1024 * 1024;

/// The Raft state machine.
#[derive(Debug)]
pub struct StateMachine<C: Config = TypeConfig> {
    store: LogStore<C>,
    state: Arc<ClusterState>,
    applied: Option<LogIdOf<C>>,
    membership: StoredMembershipOf<C>,
    published: watch::Sender<Arc<ClusterState>>,
}

impl<C: Config> StateMachine<C> {
    /// Opens the state machine from the snapshot in the store.
    ///
    /// # Errors
    /// If the snapshot cannot be read.
    pub async fn open(store: LogStore<C>) -> io::Result<(Self, watch::Receiver<Arc<ClusterState>>)> {
        let (published, state_rx) = watch::channel(Arc::new(ClusterState::default()));
        let mut machine = StateMachine {
            store: store.clone(),
            state: Arc::default(),
            applied: None,
            membership: Default::default(),
            published,
        };
        if let Some((meta, data)) = store.get_snapshot().await? {
            machine.load(&meta, &data)?;
        }
        Ok((machine, state_rx))
    }

    fn load(&mut self, meta: &SnapshotMetaOf<C>, data: &[u8]) -> io::Result<()> {
        self.state = Arc::new(serde_json::from_slice(data).map_err(io::Error::other)?);
        self.applied = meta.last_log_id;
        self.membership = meta.last_membership.clone();
        self.publish();
        Ok(())
    }

    fn publish(&self) {
        self.published.send_replace(Arc::clone(&self.state));
    }
}

impl<C: Config> RaftStateMachine<C> for StateMachine<C> {
    type SnapshotData = Vec<u8>;
    type SnapshotBuilder = Builder<C>;

    async fn applied_state(&mut self) -> Result<(Option<LogIdOf<C>>, StoredMembershipOf<C>), io::Error> {
        Ok((self.applied, self.membership.clone()))
    }

    async fn apply<Strm>(&mut self, mut entries: Strm) -> Result<(), io::Error>
    where
        Strm: Stream<Item = Result<EntryResponder<C>, io::Error>> + Unpin + OptionalSend,
    {
        // Responses are deferred until the batch is published, so that subscribers see the new state before
        // the proposer gets its result.
        let mut responses = Vec::new();
        while let Some(next) = entries.next().await {
            let (entry, responder) = next?;
            let id = entry.log_id;
            let outcome = match entry.payload {
                EntryPayload::Blank => None,
                EntryPayload::Normal(proposal) => {
                    Some(Arc::make_mut(&mut self.state).apply(id.index, &proposal.0))
                }
                EntryPayload::Membership(membership) => {
                    self.membership = StoredMembershipOf::<C>::new(Some(id), membership);
                    None
                }
            };
            self.applied = Some(id);
            if let Some(responder) = responder {
                responses.push((responder, Outcome(outcome)));
            }
        }
        self.publish();
        for (responder, outcome) in responses {
            responder.send(outcome);
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Self::SnapshotBuilder {
        Builder {
            store: self.store.clone(),
            state: Arc::clone(&self.state),
            meta: SnapshotMetaOf::<C> { last_log_id: self.applied, last_membership: self.membership.clone() },
        }
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMetaOf<C>, data: Vec<u8>) -> Result<(), io::Error> {
        self.store.put_snapshot(meta, data.clone()).await?;
        self.load(meta, &data)
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<SnapshotOf<C, Vec<u8>>>, io::Error> {
        Ok(self.store.get_snapshot().await?.map(|(meta, snapshot)| SnapshotOf::<C, _> { meta, snapshot }))
    }
}

/// Builds a snapshot of the state as it was when the builder was created.
#[derive(Debug)]
pub struct Builder<C: Config = TypeConfig> {
    store: LogStore<C>,
    state: Arc<ClusterState>,
    meta: SnapshotMetaOf<C>,
}

impl<C: Config> RaftSnapshotBuilder<C> for Builder<C> {
    type SnapshotData = Vec<u8>;

    async fn build_snapshot(&mut self) -> Result<SnapshotOf<C, Vec<u8>>, io::Error> {
        let state = Arc::clone(&self.state);
        let data = C::blocking(move || serde_json::to_vec(&*state).map_err(io::Error::other)).await?;
        if data.len() > MAX_SNAPSHOT_BYTES {
            return Err(io::Error::other(format!(
                "the cluster state is {} bytes, which exceeds the maximum of {MAX_SNAPSHOT_BYTES}",
                data.len()
            )));
        }
        self.store.put_snapshot(&self.meta, data.clone()).await?;
        Ok(SnapshotOf::<C, _> { meta: self.meta.clone(), snapshot: data })
    }
}
