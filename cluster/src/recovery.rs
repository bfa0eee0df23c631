//! Recovery from a permanent loss of quorum: one node continues alone, and its stores on disk move from the
//! old generation to a new one.
//!
//! The operator's request is one small file, [`RecoveryRequest`], which is renamed into place. That is the
//! point of no return. On its next start, before anything opens the Raft store, the node daemon executes the
//! request in idempotent steps:
//!
//! | on disk | next step |
//! |---|---|
//! | the request | build `raft.redb.recovered` from the old store, then hard-link the old store under a backup name |
//! | the backup link and the new store | rename the new store over the old one |
//! | the backup link, but no separate new store | write the new generation to `node.json` |
//! | `node.json` has the new generation | pass a restored database to its supervisor, then delete the request |
//!
//! A crash at any point therefore leaves either the old store or the new one, never a partial one. The old
//! store is kept as `raft.redb.before-recovery-N`. A node of the old generation that returns records an
//! [`Eviction`] and serves nothing.

mod evicted;

pub use evicted::GivenUp;

use crate::identity::{Identity, IdentityError, Place, write_whole};
use crate::log_store::LogStore;
use crate::state::{ClusterState, INDEX_JUMP, JUMP, Refused, recovery_audit};
use crate::types::TypeConfig;
use openraft::storage::RaftLogStorage;
use openraft::type_config::alias::{LogIdOf, SnapshotMetaOf, StoredMembershipOf, VoteOf};
use openraft::{BasicNode, EntryPayload, LogId, Membership, RaftLogReader};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};

/// Format version of the request file.
const FILE: u16 = 1;
/// Maximum size of the request file, in bytes.
const LARGEST: u64 = 64 * 1024;

/// Path, within the data directory, of a database that was restored from a backup and is ready to replace the
/// node's own.
pub const RESTORED: &str = "database/restored";
/// Path of the restored database after the point of no return. The database supervisor moves it into place
/// from there.
pub const RESTORE: &str = "database/restore";

/// An operator's request to recover the cluster on this node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Recovery {
    pub version: u16,
    /// UUID of the cluster and ID of the surviving node. They make the file invalid in any other data
    /// directory.
    pub cluster: String,
    pub node: u64,
    /// The generation that the recovery creates.
    pub generation: u64,
    /// For the audit record: the time in Unix milliseconds, the requester, and a description of what is
    /// declared lost.
    pub at_ms: i64,
    pub who: String,
    pub what: String,
    /// Whether the database is restored from a backup.
    #[serde(default)]
    pub restores: bool,
}

/// The result of one recovery step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// The new store was created next to the old one.
    Made,
    /// The new store has replaced the old one.
    Placed,
    /// `node.json` has the new generation.
    Settled,
    /// The recovery is complete.
    Done,
}

/// An error that interrupts a recovery. Nothing is lost: the next start retries.
#[derive(Debug, thiserror::Error)]
pub enum RecoveryError {
    #[error(
        "the recovery cannot continue: {path}: {source}; free disk space or fix the permissions, then \
         restart the node daemon"
    )]
    File { path: PathBuf, source: io::Error },
    #[error(
        "{path} is not a valid recovery request for this node: {why}; nothing was changed: move that \
         file away to start normally"
    )]
    Odd { path: PathBuf, why: String },
    #[error(
        "the Raft store {path} contains no usable state: {why}; run the recovery on another surviving node"
    )]
    Store { path: PathBuf, why: String },
    #[error(
        "this node cannot continue alone: {0}; move recovery.json out of its data directory to start \
         normally"
    )]
    State(#[source] Refused),
    #[error(transparent)]
    Identity(#[from] IdentityError),
}

/// Paths of the recovery files in a data directory.
struct Files {
    order: PathBuf,
    store: PathBuf,
    new: PathBuf,
}

impl Files {
    fn of(folder: &Path) -> Files {
        let file = |name: &str| folder.join(name);
        Files { order: file("recovery.json"), store: file("raft.redb"), new: file("raft.redb.recovered") }
    }

    fn kept(&self, generation: u64) -> PathBuf {
        self.store.with_file_name(format!("raft.redb.before-recovery-{generation}"))
    }
}

fn at(path: &Path) -> impl Fn(io::Error) -> RecoveryError {
    let path = path.to_owned();
    move |source| RecoveryError::File { path: path.clone(), source }
}

impl Recovery {
    /// Creates a request for the enrolled node to continue in the next generation.
    #[must_use]
    pub fn of(place: &Place, at_ms: i64, who: String, what: String) -> Recovery {
        let (cluster, node) = (place.cluster.clone(), place.node);
        let generation = place.generation + 1;
        Recovery { version: FILE, cluster, node, generation, at_ms, who, what, restores: false }
    }

    /// Writes the request to the data directory. This is the point of no return.
    ///
    /// # Errors
    /// If the file cannot be written, in which case nothing was changed.
    pub fn write(&self, folder: &Path) -> Result<(), RecoveryError> {
        let path = Files::of(folder).order;
        let body = serde_json::to_vec_pretty(self).map_err(io::Error::other).map_err(at(&path))?;
        write_whole(&path, &body).map_err(at(&path))
    }

    /// Reads the request from the data directory, if there is one.
    ///
    /// # Errors
    /// If the file cannot be read, or does not match the node's enrollment.
    pub fn read(folder: &Path, place: &Place) -> Result<Option<Recovery>, RecoveryError> {
        let path = Files::of(folder).order;
        let odd = |why: String| RecoveryError::Odd { path: path.clone(), why };
        let body = match std::fs::metadata(&path) {
            Ok(found) if found.len() > LARGEST => {
                return Err(odd(format!("the file is too large ({} bytes)", found.len())));
            }
            Ok(_) => std::fs::read(&path).map_err(at(&path))?,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(at(&path)(error)),
        };
        let order: Recovery = serde_json::from_slice(&body).map_err(|e| odd(e.to_string()))?;
        if order.version != FILE {
            return Err(odd(format!(
                "the file has format version {}, but this version of Elpis supports {FILE}",
                order.version
            )));
        }
        let follows = order.generation == place.generation || order.generation == place.generation + 1;
        if (&order.cluster, order.node) != (&place.cluster, place.node) || !follows {
            return Err(odd(format!(
                "it is for node {} and generation {}, but this is node {} in generation {}",
                order.node, order.generation, place.node, place.generation
            )));
        }
        Ok(Some(order))
    }
}

/// Runs the remaining steps of the request in the data directory, and returns that request.
///
/// # Errors
/// If a step fails. The next start resumes from that step.
pub async fn roll_forward(identity: &mut Identity) -> Result<Option<Recovery>, RecoveryError> {
    let Some(place) = &identity.place else { return Ok(None) };
    let order = Recovery::read(identity.folder(), place)?;
    while let Some(step) = step(identity).await? {
        tracing::warn!(?step, "recovery");
    }
    Ok(order)
}

/// Runs the next step. Returns `None` if there is nothing to do.
///
/// # Errors
/// If the step fails. Earlier steps remain complete.
pub async fn step(identity: &mut Identity) -> Result<Option<Step>, RecoveryError> {
    let Some(place) = identity.place.clone() else { return Ok(None) };
    let folder = identity.folder().to_owned();
    let Some(order) = Recovery::read(&folder, &place)? else { return Ok(None) };
    let files = Files::of(&folder);
    if place.generation == order.generation {
        let restored = folder.join(RESTORED);
        if order.restores && restored.exists() {
            let restore = folder.join(RESTORE);
            std::fs::rename(&restored, &restore).map_err(at(&restore))?;
            sync(&folder.join("database"))?;
        }
        remove(&files.order)?;
        sync(&folder)?;
        return Ok(Some(Step::Done));
    }
    let kept = files.kept(order.generation);
    let there = |path: &Path| path.try_exists().map_err(at(path));
    let step = match (there(&kept)?, there(&files.new)?) {
        (false, _) => {
            make(&files, &order).await?;
            sync(&folder)?;
            // The backup link to the old store marks the new store as complete.
            std::fs::hard_link(&files.store, &kept).map_err(at(&kept))?;
            Step::Made
        }
        (true, true) => {
            std::fs::rename(&files.new, &files.store).map_err(at(&files.store))?;
            Step::Placed
        }
        (true, false) => {
            identity.settle(Place { generation: order.generation, ..place })?;
            Step::Settled
        }
    };
    sync(&folder)?;
    Ok(Some(step))
}

fn remove(path: &Path) -> Result<(), RecoveryError> {
    match std::fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(at(path)(error)),
        _ => Ok(()),
    }
}

fn sync(folder: &Path) -> Result<(), RecoveryError> {
    std::fs::File::open(folder).and_then(|folder| folder.sync_all()).map_err(at(folder))
}

/// Reads a whole store. Returns the state with every possibly committed entry applied, the last index and the
/// term.
async fn read_all(path: &Path) -> Result<(ClusterState, u64, u64), RecoveryError> {
    let failed = |why: String| RecoveryError::Store { path: path.to_owned(), why };
    let io = |error: io::Error| failed(error.to_string());
    let mut store = LogStore::<TypeConfig>::open(path).await.map_err(io)?;
    let snapshot: Option<(SnapshotMetaOf<TypeConfig>, Vec<u8>)> = store.get_snapshot().await.map_err(io)?;
    let (mut state, mut last) = match snapshot {
        Some((meta, data)) => {
            let state = serde_json::from_slice(&data).map_err(|e| failed(e.to_string()))?;
            (state, meta.last_log_id.map(|id| id.index))
        }
        None => (ClusterState::default(), None),
    };
    let from = last.map_or(0, |last| last + 1);
    let entries = store.try_get_log_entries(from..).await.map_err(io)?;
    for (entry, wanted) in entries.into_iter().zip(from..) {
        if entry.log_id.index != wanted {
            return Err(failed(format!("entry {wanted} is missing")));
        }
        // It is unknown whether the lost quorum had committed the last entries, so keep everything that it
        // may have acknowledged.
        if let EntryPayload::Normal(proposal) = entry.payload
            && let Err(why) = state.apply(wanted, &proposal.0)
        {
            tracing::debug!(index = wanted, %why, "the entry was rejected, as on every other node");
        }
        last = Some(wanted);
    }
    let purged = store.get_log_state().await.map_err(io)?.last_purged_log_id.map(|id| id.index);
    if purged > last {
        return Err(failed("there is a gap between its snapshot and its log".to_owned()));
    }
    let vote = store.read_vote().await.map_err(io)?;
    Ok((state, last.unwrap_or(0), vote.map_or(0, |vote| vote.leader_id.term)))
}

/// Builds the new store next to the old one.
async fn make(files: &Files, order: &Recovery) -> Result<(), RecoveryError> {
    let (old, last, term) = read_all(&files.store).await?;
    let failed = |why: String| RecoveryError::Store { path: files.store.clone(), why };
    if old.uuid != order.cluster || old.generation + 1 != order.generation {
        return Err(failed(format!("it belongs to generation {} of cluster {}", old.generation, old.uuid)));
    }
    let (index, term) = (last + INDEX_JUMP, term + JUMP);
    let audit = recovery_audit(order.at_ms, order.who.clone(), &order.what);
    let state = old.recovered(order.node, index, &audit).map_err(RecoveryError::State)?;
    let address = state.nodes.get(&order.node).map(|node| node.address.clone()).unwrap_or_default();
    let vote = VoteOf::<TypeConfig>::new(term, order.node);
    let id: LogIdOf<TypeConfig> = LogId::new(vote.leader_id, index);
    let nodes = BTreeMap::from([(order.node, BasicNode::new(address))]);
    let membership = Membership::new(vec![BTreeSet::from([order.node])], nodes);
    let membership = membership.map_err(|e| failed(e.to_string()))?;
    let meta = SnapshotMetaOf::<TypeConfig> {
        last_log_id: Some(id),
        last_membership: StoredMembershipOf::<TypeConfig>::new(Some(id), membership),
    };
    let data = serde_json::to_vec(&state).map_err(|e| failed(e.to_string()))?;
    // Remove any partial store left by a crash.
    remove(&files.new)?;
    let mut store = LogStore::<TypeConfig>::open(&files.new).await.map_err(at(&files.new))?;
    store.put_snapshot(&meta, data).await.map_err(at(&files.new))?;
    store.save_vote(&vote).await.map_err(at(&files.new))?;
    store.purge(id).await.map_err(at(&files.new))
}

#[cfg(test)]
mod tests;
