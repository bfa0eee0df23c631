//! Spool replication: stores every accepted file on two nodes and makes sure that it reaches the shard's
//! owner.

use super::Cluster;
use super::group_commit::Together;
use super::replica_batches::Groups;
use crate::peer::{Peers, Reply, Request};
use crate::spool::{Accepted, Entry, EntryId, Header, Intake, LARGE, Offer, Quiet, SpoolError, Stored};
use elpis_node_api::{Map, Node, NodeId, Owner};
use std::collections::{BTreeMap, HashMap, HashSet};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};
use tokio_util::sync::CancellationToken;

/// Timeout for a request to another node.
const ASK: Duration = Duration::from_secs(5);
/// Interval between reconciliation rounds.
const ROUND: Duration = Duration::from_millis(500);
/// Age after which a pending journal entry may be missing on its owner and is sent again.
const LATE: Duration = Duration::from_secs(2);
/// Maximum number of shards per list request, and of entries per delete request.
const BATCH: usize = 512;

pub(super) struct Copies {
    cluster: Cluster,
    intake: Arc<Intake>,
    accepted: Together<File, Accepted>,
    peers: Option<Arc<Peers>>,
    groups: Option<Groups>,
    local_only: AtomicU64,
}

/// A received file that has not been written to the spool yet.
struct File {
    name: String,
    content: Arc<Vec<u8>>,
    shard: u16,
    now_ms: i64,
}

impl File {
    fn offer(&self) -> Offer<'_> {
        Offer { name: &self.name, content: &self.content, shard: self.shard, now_ms: self.now_ms }
    }
}

/// State carried from one reconciliation round to the next.
#[derive(Default)]
struct Memory {
    ready: HashMap<u16, u64>,
    /// Whether `ready` has changes that have not been published to the data server yet.
    untold: bool,
    /// Entries with their own file that are known to be stored on the owner.
    delivered: HashMap<u16, (Owner, HashSet<EntryId>)>,
    /// Journal entries that are known to be stored on the owner.
    late: HashMap<(u16, EntryId), Owner>,
    /// Directories that need no new scan: of committed entries, of entries to forward to another shard, and
    /// of entries owned by other nodes.
    done: Quiet,
    forward: Quiet,
    work: Quiet,
}

/// Result of sending an entry to its owner.
enum Handed {
    /// The entry is pending on the owner.
    Kept,
    /// The entry has already been committed.
    Over,
    Refused,
}

impl Copies {
    pub(super) fn new(cluster: Cluster, intake: Arc<Intake>, peers: Option<Arc<Peers>>) -> Copies {
        let accepts = intake.clone();
        let accepted = Together::new(move |files: &[File]| {
            accepts.accept_all(&files.iter().map(File::offer).collect::<Vec<_>>())
        });
        let groups = peers.clone().map(|peers| Groups::new(cluster.clone(), peers));
        Copies { cluster, intake, accepted, peers, groups, local_only: AtomicU64::new(0) }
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
        let is_large = content.len() >= LARGE;
        let accepted =
            self.accepted.take(File { name, content: content.clone(), shard, now_ms }, is_large).await?;
        // A known file may have failed to replicate the first time. Replication is idempotent, so repeat it.
        let (Accepted::New(header) | Accepted::Known(header)) = accepted;
        let copied = self.second_copy(&header, &content).await;
        if !copied && others(&self.cluster.map(), self.cluster.node).next().is_some() {
            let count = self.local_only.fetch_add(1, Ordering::Relaxed) + 1;
            tracing::warn!(
                name = header.name,
                shard,
                count,
                "file stored on this node only: no other node accepted a replica"
            );
        }
        Ok(copied)
    }

    /// Stores a replica on the shard's owner or, if that is this node or it fails, on the next live node in
    /// rendezvous hash order. Returns whether a node stored it.
    async fn second_copy(&self, header: &Header, content: &Arc<Vec<u8>>) -> bool {
        let Some(groups) = &self.groups else { return false };
        let map = self.cluster.map();
        for id in order(&map, header.shard, self.cluster.node) {
            let Some(node) = map.nodes.get(&id) else { continue };
            match groups.put(id, node, header, content).await {
                Ok(()) => return true,
                Err(error) => tracing::info!(node = id, %error, "node did not accept a replica"),
            }
        }
        false
    }

    /// Runs reconciliation rounds until `stop` is cancelled.
    pub(super) async fn keep(&self, stop: &CancellationToken) {
        let mut memory = Memory::default();
        let mut changes = self.cluster.map.clone();
        loop {
            if let Some(Err(error)) = stop.run_until_cancelled(self.round(&mut memory)).await {
                tracing::warn!(%error, "spool reconciliation failed");
            }
            let wait = async {
                tokio::select! {
                    () = tokio::time::sleep(ROUND) => {}
                    Ok(()) = changes.changed() => {}
                }
            };
            if stop.run_until_cancelled(wait).await.is_none() {
                return;
            }
        }
    }

    async fn round(&self, memory: &mut Memory) -> Result<(), SpoolError> {
        let map = self.cluster.map();
        // Continue after an error: if the takeover failed for lack of space, the remaining steps free some.
        let taken_over = self.take_over(&map, memory).await;
        self.delete_done(&map, memory).await?;
        self.forward(&map, memory).await?;
        self.deliver(&map, memory).await?;
        taken_over
    }

    /// Fetches the entries of newly owned shards from every live node, then marks the shards as ready for the
    /// data server.
    async fn take_over(&self, map: &Map, memory: &mut Memory) -> Result<(), SpoolError> {
        let owned: BTreeMap<u16, u64> = shards(map)
            .filter(|(_, owner)| owner.node == self.cluster.node)
            .map(|(shard, owner)| (shard, owner.epoch))
            .collect();
        let before = memory.ready.len();
        memory.ready.retain(|shard, _| owned.contains_key(shard));
        memory.untold |= before != memory.ready.len();
        let new: Vec<u16> = owned
            .iter()
            .filter(|(shard, epoch)| memory.ready.get(shard) != Some(epoch))
            .map(|item| *item.0)
            .collect();
        for shards in new.chunks(BATCH) {
            for (id, node) in others(map, self.cluster.node) {
                if let Err(error) = self.collect(id, node, shards).await {
                    tracing::info!(node = id, %error, "shard takeover is waiting for entries from another node");
                    return Ok(());
                }
            }
            memory.ready.extend(shards.iter().map(|shard| (*shard, owned[shard])));
            memory.untold = true;
            self.tell_readiness(memory).await?;
        }
        self.tell_readiness(memory).await
    }

    async fn tell_readiness(&self, memory: &mut Memory) -> Result<(), SpoolError> {
        if memory.untold {
            let marks = memory.ready.clone();
            self.blocking(move |intake| intake.spool().set_readiness(&marks)).await?;
            memory.untold = false;
        }
        Ok(())
    }

    async fn collect(&self, id: NodeId, node: &Node, shards: &[u16]) -> io::Result<()> {
        let mut after = None;
        loop {
            let request = Request::List { shards: shards.to_vec(), after };
            let (Reply::Listed(items, more), _) = self.ask(id, node, &request, &[], ASK).await? else {
                return Err(io::Error::other("unexpected reply to a list request"));
            };
            for (shard, entry) in &items {
                if self.intake.stands(*shard, *entry) {
                    continue;
                }
                match self.ask(id, node, &Request::Fetch(*shard, *entry), &[], ASK).await? {
                    (Reply::Content(header), content) => {
                        let taken = self.blocking(move |intake| intake.take_copy(&header, &content)).await;
                        taken.map_err(io::Error::other)?;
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

    /// Deletes the entries that the data server has committed, first on all other nodes and then locally.
    async fn delete_done(&self, map: &Map, memory: &mut Memory) -> Result<(), SpoolError> {
        let mut quiet = std::mem::take(&mut memory.done);
        let look = move |intake: &Intake| Ok((intake.done(&mut quiet)?, quiet));
        let done;
        (done, memory.done) = self.blocking(look).await?;
        for batch in done.chunks(BATCH) {
            let items: Vec<(u16, EntryId)> = batch.iter().map(|entry| (entry.shard, entry.id)).collect();
            if self.delete_elsewhere(map, items).await {
                let batch = batch.to_vec();
                self.blocking(move |intake| intake.delete_all(&batch)).await?;
            }
        }
        Ok(())
    }

    async fn delete_elsewhere(&self, map: &Map, items: Vec<(u16, EntryId)>) -> bool {
        let request = Request::Delete(items);
        let mut all = true;
        for (id, node) in others(map, self.cluster.node) {
            if let Err(error) = self.ask(id, node, &request, &[], ASK).await {
                tracing::debug!(node = id, %error, "deletion on another node postponed");
                all = false;
            }
        }
        all
    }

    /// Moves entries that were filed under the wrong shard to the correct owner, keeping their ID and receive
    /// time. The old entries are deleted once the new one is stored on two nodes.
    async fn forward(&self, map: &Map, memory: &mut Memory) -> Result<(), SpoolError> {
        let mut quiet = std::mem::take(&mut memory.forward);
        let look = move |intake: &Intake| Ok((intake.spool().new_forward(&mut quiet)?, quiet));
        let forward;
        (forward, memory.forward) = self.blocking(look).await?;
        for entry in forward {
            let stored = match self.read(&entry).await {
                // The damage is from a power failure. Journal recovery has restored the entry in its original
                // shard, where it will be processed again.
                Err(error @ SpoolError::Damaged { .. }) => {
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
                self.blocking(move |intake| intake.take_copy(&header, &content)).await?;
            }
            let alone = others(map, self.cluster.node).next().is_none();
            if !self.second_copy(&header, &content).await && !alone {
                continue;
            }
            if self.delete_elsewhere(map, vec![old]).await {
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
    async fn deliver(&self, map: &Map, memory: &mut Memory) -> Result<(), SpoolError> {
        let held = |intake: &Intake| {
            let spool = intake.spool();
            let shards = spool.shards_of_files()?.into_iter();
            Ok(shards.map(|shard| (shard, spool.news_of(shard))).collect::<Vec<_>>())
        };
        for (shard, changed) in self.blocking(held).await? {
            let Some((owner, _)) = self.elsewhere(map, shard) else { continue };
            let known = memory.delivered.entry(shard).or_default();
            let is_same = known.0 == owner;
            if !is_same {
                *known = (owner, HashSet::new());
            }
            let Some(look) = memory.work.look(shard, changed.filter(|_| is_same)) else { continue };
            let entries = self.blocking(move |intake| intake.spool().files(shard)).await?;
            let mut is_over = true;
            known.1.retain(|id| entries.binary_search_by_key(id, |entry| entry.id).is_ok());
            for entry in entries {
                let id = entry.id;
                // The entry was delivered while it was still in the journal.
                if memory.late.get(&(shard, id)) == Some(&owner) {
                    known.1.insert(id);
                }
                if known.1.contains(&id) {
                    continue;
                }
                match self.hand_over(map, entry).await? {
                    Handed::Kept => drop(known.1.insert(id)),
                    Handed::Over => {}
                    Handed::Refused => {
                        is_over = false;
                        break;
                    }
                }
            }
            memory.work.looked(&look, is_over);
        }
        self.deliver_late(map, memory).await
    }

    /// Like `deliver`, for overdue journal entries. Most entries never become overdue, because the owner has
    /// received and committed them by then.
    async fn deliver_late(&self, map: &Map, memory: &mut Memory) -> Result<(), SpoolError> {
        let Some(then) = Instant::now().checked_sub(LATE) else { return Ok(()) };
        let late = self.intake.waiting_since(then, |shard| self.elsewhere(map, shard).is_some());
        let before = std::mem::take(&mut memory.late);
        let mut refused = HashSet::new();
        for entry in late {
            let (place, Some((owner, _))) = ((entry.shard, entry.id), self.elsewhere(map, entry.shard))
            else {
                continue;
            };
            if before.get(&place) == Some(&owner) {
                memory.late.insert(place, owner);
            } else if !refused.contains(&owner.node) {
                match self.hand_over(map, entry).await? {
                    Handed::Kept => drop(memory.late.insert(place, owner)),
                    Handed::Over => {}
                    Handed::Refused => drop(refused.insert(owner.node)),
                }
            }
        }
        Ok(())
    }

    /// Returns the owner of a shard if it is another node and is live.
    fn elsewhere<'a>(&self, map: &'a Map, shard: u16) -> Option<(Owner, &'a Node)> {
        let owner = *map.shards.get(usize::from(shard))?;
        let node = map.nodes.get(&owner.node)?;
        (node.live && owner.node != self.cluster.node).then_some((owner, node))
    }

    /// Sends an entry to the owner of its shard.
    async fn hand_over(&self, map: &Map, entry: Entry) -> Result<Handed, SpoolError> {
        let Some((owner, node)) = self.elsewhere(map, entry.shard) else { return Ok(Handed::Refused) };
        let stored = match self.read(&entry).await {
            Ok(stored) => stored,
            Err(error) if error.is_gone() => return Ok(Handed::Over),
            Err(error) => return Err(error),
        };
        match self.ask(owner.node, node, &Request::Put(stored.header), &stored.content, ASK).await {
            Ok((Reply::Kept(true), _)) => Ok(Handed::Kept),
            // The owner has committed the entry, so the local replica is obsolete.
            Ok((Reply::Kept(false), _)) => {
                self.blocking(move |intake| intake.delete(&entry)).await?;
                Ok(Handed::Over)
            }
            Ok(_) | Err(_) => Ok(Handed::Refused),
        }
    }

    async fn read(&self, entry: &Entry) -> Result<Stored, SpoolError> {
        let entry = entry.clone();
        self.blocking(move |intake| intake.spool().read(&entry)).await
    }

    async fn ask(
        &self,
        id: NodeId,
        node: &Node,
        request: &Request,
        content: &[u8],
        within: Duration,
    ) -> io::Result<(Reply, Vec<u8>)> {
        match &self.peers {
            Some(peers) => peers.ask(id, node, request, content, within).await,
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

fn shards(map: &Map) -> impl Iterator<Item = (u16, Owner)> + '_ {
    (0u16..).zip(map.shards.iter().copied())
}

fn others(map: &Map, own: NodeId) -> impl Iterator<Item = (NodeId, &Node)> {
    map.nodes
        .iter()
        .filter(move |(id, node)| **id != own && node.live && !node.spool_address.is_empty())
        .map(|(id, node)| (*id, node))
}

/// Returns the candidates for a replica: the owner first, then the others by rendezvous hash, which spreads
/// the load without coordination.
fn order(map: &Map, shard: u16, own: NodeId) -> Vec<NodeId> {
    let owner = map.shards.get(usize::from(shard)).map_or(0, |owner| owner.node);
    let mut nodes: Vec<NodeId> = others(map, own).map(|(id, _)| id).collect();
    nodes.sort_by_cached_key(|id| {
        let seed = [shard.to_be_bytes().as_slice(), &id.to_be_bytes()].concat();
        let digest = aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA256, &seed);
        (*id != owner, digest.as_ref().to_vec())
    });
    nodes
}
