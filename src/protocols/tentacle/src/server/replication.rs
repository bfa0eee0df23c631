//! Spool replication: stores every accepted file on two nodes and makes sure that it reaches the shard's
//! owner.

use super::Cluster;
use super::group_commit::GroupCommit;
use super::log_limit::LogLimit;
use super::replica_batches::ReplicaBatcher;
use crate::peer::{Peers, Reply, Request};
use crate::spool::{
    Accepted, DirCache, Entry, EntryId, Header, Intake, LARGE_FILE_BYTES, Offer, SpoolError, Stored,
};
use elpis_node_api::{ClusterMap, Node, NodeId, Owner};
use std::collections::{BTreeMap, HashMap, HashSet};
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio_util::sync::CancellationToken;

/// Timeout for a request to another node.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// Interval between reconciliation rounds.
const RECONCILE_INTERVAL: Duration = Duration::from_millis(500);
/// Age after which a pending journal entry may be missing on its owner and is sent again.
const OVERDUE_AFTER: Duration = Duration::from_secs(2);
/// Maximum number of shards per list request, and of spool entries per delete request.
const BATCH_SIZE: usize = 512;

pub(super) struct Replicator {
    cluster: Cluster,
    intake: Arc<Intake>,
    group_commit: GroupCommit<IncomingFile, Accepted>,
    peers: Option<Arc<Peers>>,
    batcher: Option<ReplicaBatcher>,
    local_only: LogLimit<()>,
    failed_replicas: LogLimit<NodeId>,
}

/// A received file that has not been written to the spool yet.
struct IncomingFile {
    name: String,
    content: Arc<Vec<u8>>,
    shard: u16,
    now_ms: i64,
}

impl IncomingFile {
    fn offer(&self) -> Offer<'_> {
        Offer { name: &self.name, content: &self.content, shard: self.shard, now_ms: self.now_ms }
    }
}

/// State carried from one reconciliation round to the next.
#[derive(Default)]
struct ReconcileState {
    ready: HashMap<u16, u64>,
    /// Whether `ready` has changes that have not been published to the data server yet.
    readiness_changed: bool,
    /// The map for which all owned shards are ready and published.
    taken_over: Option<Arc<ClusterMap>>,
    /// Entries with their own file that are known to be stored on the owner.
    delivered: HashMap<u16, (Owner, HashSet<EntryId>)>,
    /// Journal entries that are known to be stored on the owner.
    delivered_from_journal: HashMap<(u16, EntryId), Owner>,
    /// Directories that need no new scan: of committed spool entries, of entries to forward to another shard,
    /// and of entries owned by other nodes.
    done_dirs: DirCache,
    forward_dirs: DirCache,
    work_dirs: DirCache,
    failed_fetches: LogLimit<NodeId>,
    failed_rounds: LogLimit<()>,
}

/// Result of sending a spool entry to its owner.
enum DeliveryOutcome {
    /// The spool entry is pending on the owner.
    Pending,
    /// The spool entry has already been committed.
    Committed,
    Failed,
}

impl Replicator {
    pub(super) fn new(cluster: Cluster, intake: Arc<Intake>, peers: Option<Arc<Peers>>) -> Replicator {
        let commit_intake = intake.clone();
        let group_commit = GroupCommit::new(move |files: &[IncomingFile]| {
            commit_intake.accept_all(&files.iter().map(IncomingFile::offer).collect::<Vec<_>>())
        });
        let batcher = peers.clone().map(|peers| ReplicaBatcher::new(cluster.clone(), peers));
        Replicator {
            cluster,
            intake,
            group_commit,
            peers,
            batcher,
            local_only: LogLimit::default(),
            failed_replicas: LogLimit::default(),
        }
    }

    /// Stores a file on this node and on a second one. Returns `false` if it is stored on this node only.
    pub(super) async fn accept(
        &self,
        name: String,
        content: Vec<u8>,
        shard: u16,
        now_ms: i64,
    ) -> Result<bool, SpoolError> {
        let content = Arc::new(content);
        let is_large = content.len() >= LARGE_FILE_BYTES;
        let accepted = self
            .group_commit
            .submit(IncomingFile { name, content: content.clone(), shard, now_ms }, is_large)
            .await?;
        // A known file may have failed to replicate the first time. Replication is idempotent, so repeat it.
        let (Accepted::New(header) | Accepted::Duplicate(header)) = accepted;
        let replicated = self.replicate(&header, &content).await;
        if !replicated
            && live_peers(&self.cluster.map(), self.cluster.node).next().is_some()
            && let Some(count) = self.local_only.count((), Instant::now())
        {
            tracing::warn!(
                name = header.name,
                shard,
                count,
                "file stored on this node only: no other node accepted a replica"
            );
        }
        Ok(replicated)
    }

    /// Stores files, each given as name, content and shard, in this order. A result is `false` if the file lacks a
    /// replica although other nodes are live.
    pub(super) async fn accept_in_order(
        &self,
        files: Vec<(String, Vec<u8>, u16)>,
        now_ms: i64,
    ) -> io::Result<Vec<Result<bool, SpoolError>>> {
        let incoming =
            |(name, content, shard)| IncomingFile { name, content: Arc::new(content), shard, now_ms };
        let (files, intake) = (files.into_iter().map(incoming).collect::<Vec<_>>(), self.intake.clone());
        let (results, files) = tokio::task::spawn_blocking(move || {
            (intake.accept_all(&files.iter().map(IncomingFile::offer).collect::<Vec<_>>()), files)
        })
        .await?;
        let has_peers = live_peers(&self.cluster.map(), self.cluster.node).next().is_some();
        let replicate = |(accepted, file): (Result<Accepted, SpoolError>, IncomingFile)| async move {
            let (Accepted::New(header) | Accepted::Duplicate(header)) = accepted?;
            Ok(self.replicate(&header, &file.content).await || !has_peers)
        };
        Ok(futures_util::future::join_all(results.into_iter().zip(files).map(replicate)).await)
    }

    /// Stores a replica on the shard's owner or, if that is this node or it fails, on the next live node in
    /// rendezvous hash order. Returns whether a node stored it.
    async fn replicate(&self, header: &Header, content: &Arc<Vec<u8>>) -> bool {
        let Some(batcher) = &self.batcher else { return false };
        let map = self.cluster.map();
        for id in replica_candidates(&map, header.shard, self.cluster.node) {
            let Some(node) = map.nodes.get(&id) else { continue };
            match batcher.put(id, node, header, content).await {
                Ok(()) => return true,
                Err(error) => {
                    if let Some(count) = self.failed_replicas.count(id, Instant::now()) {
                        tracing::info!(node = id, count, %error, "node did not accept a replica");
                    }
                }
            }
        }
        false
    }

    /// Runs reconciliation rounds until `stop` is cancelled.
    pub(super) async fn run_reconciliation(&self, stop: &CancellationToken) {
        let mut state = ReconcileState::default();
        let mut changes = self.cluster.map.clone();
        loop {
            let result = stop.run_until_cancelled(self.reconcile(&mut state)).await;
            if let Some(Err(error)) = result
                && let Some(count) = state.failed_rounds.count((), Instant::now())
            {
                tracing::warn!(count, %error, "spool reconciliation failed");
            }
            let wait = async {
                tokio::select! {
                    () = tokio::time::sleep(RECONCILE_INTERVAL) => {}
                    Ok(()) = changes.changed() => {}
                }
            };
            if stop.run_until_cancelled(wait).await.is_none() {
                return;
            }
        }
    }

    async fn reconcile(&self, state: &mut ReconcileState) -> Result<(), SpoolError> {
        let map = self.cluster.map();
        // Continue after an error: if the takeover failed for lack of space, the remaining steps free some.
        let taken_over = self.take_over(&map, state).await;
        self.delete_done(&map, state).await?;
        self.forward(&map, state).await?;
        self.deliver(&map, state).await?;
        taken_over
    }

    /// Fetches the spool entries of newly owned shards from every live node, then marks the shards as ready
    /// for the data server.
    async fn take_over(&self, map: &Arc<ClusterMap>, state: &mut ReconcileState) -> Result<(), SpoolError> {
        if state.taken_over.as_ref().is_some_and(|known| Arc::ptr_eq(known, map)) {
            return Ok(());
        }
        state.taken_over = None;
        let owned: BTreeMap<u16, u64> = shards(map)
            .filter(|(_, owner)| owner.node == self.cluster.node)
            .map(|(shard, owner)| (shard, owner.epoch))
            .collect();
        let before = state.ready.len();
        state.ready.retain(|shard, _| owned.contains_key(shard));
        state.readiness_changed |= before != state.ready.len();
        let new: Vec<u16> = owned
            .iter()
            .filter(|(shard, epoch)| state.ready.get(shard) != Some(epoch))
            .map(|item| *item.0)
            .collect();
        for shards in new.chunks(BATCH_SIZE) {
            for (id, node) in live_peers(map, self.cluster.node) {
                if let Err(error) = self.fetch_entries(id, node, shards).await {
                    if let Some(count) = state.failed_fetches.count(id, Instant::now()) {
                        tracing::info!(node = id, count, %error, "shard takeover is waiting for entries from another node");
                    }
                    return Ok(());
                }
            }
            state.ready.extend(shards.iter().map(|shard| (*shard, owned[shard])));
            state.readiness_changed = true;
            self.publish_readiness(state).await?;
        }
        self.publish_readiness(state).await?;
        state.taken_over = Some(map.clone());
        Ok(())
    }

    async fn publish_readiness(&self, state: &mut ReconcileState) -> Result<(), SpoolError> {
        if state.readiness_changed {
            let epochs = state.ready.clone();
            self.blocking(move |intake| intake.spool().set_readiness(&epochs)).await?;
            state.readiness_changed = false;
        }
        Ok(())
    }

    async fn fetch_entries(&self, id: NodeId, node: &Node, shards: &[u16]) -> io::Result<()> {
        let mut after = None;
        loop {
            let request = Request::List { shards: shards.to_vec(), after };
            let (Reply::Listed(items, more), _) =
                self.request(id, node, &request, &[], REQUEST_TIMEOUT).await?
            else {
                return Err(io::Error::other("unexpected reply to a list request"));
            };
            for (shard, entry) in &items {
                if self.intake.contains(*shard, *entry) {
                    continue;
                }
                match self.request(id, node, &Request::Fetch(*shard, *entry), &[], REQUEST_TIMEOUT).await? {
                    (Reply::Content(header), content) => {
                        let stored =
                            self.blocking(move |intake| intake.store_replica(&header, &content)).await;
                        stored.map_err(io::Error::other)?;
                    }
                    (Reply::Gone, _) => {}
                    _ => return Err(io::Error::other("unexpected reply to a fetch request")),
                }
            }
            if !more {
                return Ok(());
            }
            after = items.last().copied();
        }
    }

    /// Deletes the spool entries that the data server has committed, first on all other nodes and then
    /// locally.
    async fn delete_done(&self, map: &ClusterMap, state: &mut ReconcileState) -> Result<(), SpoolError> {
        let mut dir_cache = std::mem::take(&mut state.done_dirs);
        let scan = move |intake: &Intake| Ok((intake.done_entries(&mut dir_cache)?, dir_cache));
        let done;
        (done, state.done_dirs) = self.blocking(scan).await?;
        for batch in done.chunks(BATCH_SIZE) {
            let items: Vec<(u16, EntryId)> = batch.iter().map(|entry| (entry.shard, entry.id)).collect();
            if self.delete_on_peers(map, items).await {
                let batch = batch.to_vec();
                self.blocking(move |intake| intake.delete_all(&batch)).await?;
            }
        }
        Ok(())
    }

    async fn delete_on_peers(&self, map: &ClusterMap, items: Vec<(u16, EntryId)>) -> bool {
        let request = Request::Delete(items);
        let mut all = true;
        for (id, node) in live_peers(map, self.cluster.node) {
            if let Err(error) = self.request(id, node, &request, &[], REQUEST_TIMEOUT).await {
                tracing::debug!(node = id, %error, "deletion on another node postponed");
                all = false;
            }
        }
        all
    }

    /// Moves entries that were filed under the wrong shard to the correct owner, keeping their ID and receive
    /// time. The old entries are deleted once the new one is stored on two nodes.
    async fn forward(&self, map: &ClusterMap, state: &mut ReconcileState) -> Result<(), SpoolError> {
        let mut dir_cache = std::mem::take(&mut state.forward_dirs);
        let scan = move |intake: &Intake| Ok((intake.spool().scan_forward(&mut dir_cache)?, dir_cache));
        let forward;
        (forward, state.forward_dirs) = self.blocking(scan).await?;
        for entry in forward {
            let stored = match self.read(&entry).await {
                // The damage is from a power failure. Journal recovery has restored the entry in its original
                // shard, where it will be processed again.
                Err(error @ SpoolError::Corrupt { .. }) => {
                    tracing::warn!(%error, "file to be forwarded to another shard is corrupt");
                    self.blocking(move |intake| intake.spool().delete(&entry)).await?;
                    continue;
                }
                stored => stored?,
            };
            let old = (stored.header.shard, entry.id);
            let header = Header { shard: entry.shard, forwarded: true, ..stored.header };
            let content = Arc::new(stored.content);
            {
                let (header, content) = (header.clone(), content.clone());
                self.blocking(move |intake| intake.store_replica(&header, &content)).await?;
            }
            let alone = live_peers(map, self.cluster.node).next().is_none();
            if !self.replicate(&header, &content).await && !alone {
                continue;
            }
            if self.delete_on_peers(map, vec![old]).await {
                self.blocking(move |intake| {
                    intake.spool().delete(&entry)?;
                    intake.delete(&intake.spool().entry(old.0, old.1))
                })
                .await?;
            }
        }
        Ok(())
    }

    /// Sends entries to their owner if that is another node that may lack them, because replication timed out
    /// or the owner changed.
    async fn deliver(&self, map: &ClusterMap, state: &mut ReconcileState) -> Result<(), SpoolError> {
        let list_shards = |intake: &Intake| {
            let spool = intake.spool();
            let shards = spool.shards_with_files()?.into_iter();
            Ok(shards.map(|shard| (shard, spool.shard_modified(shard))).collect::<Vec<_>>())
        };
        for (shard, changed) in self.blocking(list_shards).await? {
            let Some((owner, _)) = self.remote_owner(map, shard) else { continue };
            let known = state.delivered.entry(shard).or_default();
            let is_same_owner = known.0 == owner;
            if !is_same_owner {
                *known = (owner, HashSet::new());
            }
            let Some(scan) = state.work_dirs.begin_scan(shard, changed.filter(|_| is_same_owner)) else {
                continue;
            };
            let entries = self.blocking(move |intake| intake.spool().files(shard)).await?;
            let mut all_delivered = true;
            known.1.retain(|id| entries.binary_search_by_key(id, |entry| entry.id).is_ok());
            for entry in entries {
                let id = entry.id;
                // The entry was delivered while it was still in the journal.
                if state.delivered_from_journal.get(&(shard, id)) == Some(&owner) {
                    known.1.insert(id);
                }
                if known.1.contains(&id) {
                    continue;
                }
                match self.send_to_owner(map, entry).await? {
                    DeliveryOutcome::Pending => drop(known.1.insert(id)),
                    DeliveryOutcome::Committed => {}
                    DeliveryOutcome::Failed => {
                        all_delivered = false;
                        break;
                    }
                }
            }
            state.work_dirs.finish_scan(&scan, all_delivered);
        }
        self.deliver_overdue(map, state).await
    }

    /// Like `deliver`, for overdue journal entries. Most entries never become overdue, because the owner has
    /// received and committed them by then.
    async fn deliver_overdue(&self, map: &ClusterMap, state: &mut ReconcileState) -> Result<(), SpoolError> {
        let Some(cutoff) = Instant::now().checked_sub(OVERDUE_AFTER) else { return Ok(()) };
        let overdue = self.intake.pending_since(cutoff, |shard| self.remote_owner(map, shard).is_some());
        let before = std::mem::take(&mut state.delivered_from_journal);
        let mut failed_nodes = HashSet::new();
        for entry in overdue {
            let (entry_key, Some((owner, _))) =
                ((entry.shard, entry.id), self.remote_owner(map, entry.shard))
            else {
                continue;
            };
            if before.get(&entry_key) == Some(&owner) {
                state.delivered_from_journal.insert(entry_key, owner);
            } else if !failed_nodes.contains(&owner.node) {
                match self.send_to_owner(map, entry).await? {
                    DeliveryOutcome::Pending => drop(state.delivered_from_journal.insert(entry_key, owner)),
                    DeliveryOutcome::Committed => {}
                    DeliveryOutcome::Failed => drop(failed_nodes.insert(owner.node)),
                }
            }
        }
        Ok(())
    }

    /// Returns the owner of a shard if it is another node and is live.
    fn remote_owner<'a>(&self, map: &'a ClusterMap, shard: u16) -> Option<(Owner, &'a Node)> {
        let owner = *map.shards.get(usize::from(shard))?;
        let node = map.nodes.get(&owner.node)?;
        (node.live && owner.node != self.cluster.node).then_some((owner, node))
    }

    /// Sends a spool entry to the owner of its shard.
    async fn send_to_owner(&self, map: &ClusterMap, entry: Entry) -> Result<DeliveryOutcome, SpoolError> {
        let Some((owner, node)) = self.remote_owner(map, entry.shard) else {
            return Ok(DeliveryOutcome::Failed);
        };
        let stored = match self.read(&entry).await {
            Ok(stored) => stored,
            Err(error) if error.is_not_found() => return Ok(DeliveryOutcome::Committed),
            Err(error) => return Err(error),
        };
        match self
            .request(owner.node, node, &Request::Put(stored.header), &stored.content, REQUEST_TIMEOUT)
            .await
        {
            Ok((Reply::Stored(true), _)) => Ok(DeliveryOutcome::Pending),
            // The owner has committed the entry, so the local replica is obsolete.
            Ok((Reply::Stored(false), _)) => {
                self.blocking(move |intake| intake.delete(&entry)).await?;
                Ok(DeliveryOutcome::Committed)
            }
            Ok(_) | Err(_) => Ok(DeliveryOutcome::Failed),
        }
    }

    async fn read(&self, entry: &Entry) -> Result<Stored, SpoolError> {
        let entry = entry.clone();
        self.blocking(move |intake| intake.spool().read(&entry)).await
    }

    async fn request(
        &self,
        id: NodeId,
        node: &Node,
        request: &Request,
        content: &[u8],
        time_limit: Duration,
    ) -> io::Result<(Reply, Vec<u8>)> {
        match &self.peers {
            Some(peers) => peers.request(id, node, request, content, time_limit).await,
            None => Err(io::Error::other("this node has no spool port")),
        }
    }

    async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Intake) -> Result<T, SpoolError> + Send + 'static,
    ) -> Result<T, SpoolError> {
        let intake = self.intake.clone();
        match tokio::task::spawn_blocking(move || work(&intake)).await {
            Ok(result) => result,
            Err(_) => Err(SpoolError::Full("the server is shutting down")),
        }
    }
}

fn shards(map: &ClusterMap) -> impl Iterator<Item = (u16, Owner)> + '_ {
    (0u16..).zip(map.shards.iter().copied())
}

fn live_peers(map: &ClusterMap, local_node: NodeId) -> impl Iterator<Item = (NodeId, &Node)> {
    map.nodes
        .iter()
        .filter(move |(id, node)| **id != local_node && node.live && !node.spool_address.is_empty())
        .filter(move |(id, _)| !map.is_witness(**id))
        .map(|(id, node)| (*id, node))
}

/// Returns the candidates for a replica: the owner first, then the others by rendezvous hash, which spreads
/// the load without coordination.
fn replica_candidates(map: &ClusterMap, shard: u16, local_node: NodeId) -> Vec<NodeId> {
    let owner = map.shards.get(usize::from(shard)).map_or(0, |owner| owner.node);
    let mut nodes: Vec<NodeId> = live_peers(map, local_node).map(|(id, _)| id).collect();
    nodes.sort_by_cached_key(|id| {
        let seed = [shard.to_be_bytes().as_slice(), &id.to_be_bytes()].concat();
        let digest = aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA256, &seed);
        (*id != owner, digest.as_ref().to_vec())
    });
    nodes
}
