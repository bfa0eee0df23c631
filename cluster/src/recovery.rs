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

pub use evicted::Eviction;

use crate::identity::{Enrollment, Identity, IdentityError, write_private_file};
use crate::log_store::LogStore;
use crate::state::{ClusterState, CommandError, RECOVERY_INDEX_JUMP, RECOVERY_JUMP, recovery_audit};
use crate::types::TypeConfig;
use openraft::storage::RaftLogStorage;
use openraft::type_config::alias::{LogIdOf, SnapshotMetaOf, StoredMembershipOf, VoteOf};
use openraft::{BasicNode, EntryPayload, LogId, Membership, RaftLogReader};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};

/// Format version of the request file.
const FILE_VERSION: u16 = 1;
/// Maximum size of the request file, in bytes.
const MAX_REQUEST_BYTES: u64 = 64 * 1024;

/// Path, within the data directory, of a database that was restored from a backup and is ready to replace the
/// node's own.
pub const STAGED_RESTORE_DIR: &str = "database/restored";
/// Path of the restored database after the point of no return. The database supervisor moves it into place
/// from there.
pub const COMMITTED_RESTORE_DIR: &str = "database/restore";

/// An operator's request to recover the cluster on this node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecoveryRequest {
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
    StoreCreated,
    /// The new store has replaced the old one.
    StoreReplaced,
    /// `node.json` has the new generation.
    GenerationSaved,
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
    InvalidRequest { path: PathBuf, why: String },
    #[error(
        "the Raft store {path} contains no usable state: {why}; run the recovery on another surviving node"
    )]
    Store { path: PathBuf, why: String },
    #[error(
        "this node cannot continue alone: {0}; move recovery.json out of its data directory to start \
         normally"
    )]
    State(#[source] CommandError),
    #[error(transparent)]
    Identity(#[from] IdentityError),
}

/// Paths of the recovery files in a data directory.
struct RecoveryPaths {
    request: PathBuf,
    store: PathBuf,
    new_store: PathBuf,
}

impl RecoveryPaths {
    fn in_dir(folder: &Path) -> RecoveryPaths {
        let file = |name: &str| folder.join(name);
        RecoveryPaths {
            request: file("recovery.json"),
            store: file("raft.redb"),
            new_store: file("raft.redb.recovered"),
        }
    }

    fn backup_path(&self, generation: u64) -> PathBuf {
        self.store.with_file_name(format!("raft.redb.before-recovery-{generation}"))
    }
}

fn file_error(path: &Path) -> impl Fn(io::Error) -> RecoveryError {
    let path = path.to_owned();
    move |source| RecoveryError::File { path: path.clone(), source }
}

impl RecoveryRequest {
    /// Creates a request for the enrolled node to continue in the next generation.
    #[must_use]
    pub fn new(enrollment: &Enrollment, at_ms: i64, who: String, what: String) -> RecoveryRequest {
        let (cluster, node) = (enrollment.cluster.clone(), enrollment.node);
        let generation = enrollment.generation + 1;
        RecoveryRequest {
            version: FILE_VERSION,
            cluster,
            node,
            generation,
            at_ms,
            who,
            what,
            restores: false,
        }
    }

    /// Writes the request to the data directory. This is the point of no return.
    ///
    /// # Errors
    /// If the file cannot be written, in which case nothing was changed.
    pub fn write(&self, folder: &Path) -> Result<(), RecoveryError> {
        let path = RecoveryPaths::in_dir(folder).request;
        let body = serde_json::to_vec_pretty(self).map_err(io::Error::other).map_err(file_error(&path))?;
        write_private_file(&path, &body).map_err(file_error(&path))
    }

    /// Reads the request from the data directory, if there is one.
    ///
    /// # Errors
    /// If the file cannot be read, or does not match the node's enrollment.
    pub fn read(folder: &Path, enrollment: &Enrollment) -> Result<Option<RecoveryRequest>, RecoveryError> {
        let path = RecoveryPaths::in_dir(folder).request;
        let invalid = |why: String| RecoveryError::InvalidRequest { path: path.clone(), why };
        let body = match std::fs::metadata(&path) {
            Ok(metadata) if metadata.len() > MAX_REQUEST_BYTES => {
                return Err(invalid(format!("the file is too large ({} bytes)", metadata.len())));
            }
            Ok(_) => std::fs::read(&path).map_err(file_error(&path))?,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(file_error(&path)(error)),
        };
        let request: RecoveryRequest = serde_json::from_slice(&body).map_err(|e| invalid(e.to_string()))?;
        if request.version != FILE_VERSION {
            return Err(invalid(format!(
                "the file has format version {}, but this version of Elpis supports {FILE_VERSION}",
                request.version
            )));
        }
        let generation_matches =
            request.generation == enrollment.generation || request.generation == enrollment.generation + 1;
        if (&request.cluster, request.node) != (&enrollment.cluster, enrollment.node) || !generation_matches {
            return Err(invalid(format!(
                "it is for node {} and generation {}, but this is node {} in generation {}",
                request.node, request.generation, enrollment.node, enrollment.generation
            )));
        }
        Ok(Some(request))
    }
}

/// Runs the remaining steps of the request in the data directory, and returns that request.
///
/// # Errors
/// If a step fails. The next start resumes from that step.
pub async fn roll_forward(identity: &mut Identity) -> Result<Option<RecoveryRequest>, RecoveryError> {
    let Some(enrollment) = &identity.enrollment else { return Ok(None) };
    let request = RecoveryRequest::read(identity.data_dir(), enrollment)?;
    while let Some(step) = step(identity).await? {
        tracing::warn!(?step, "recovery");
    }
    Ok(request)
}

/// Runs the next step. Returns `None` if there is nothing to do.
///
/// # Errors
/// If the step fails. Earlier steps remain complete.
pub async fn step(identity: &mut Identity) -> Result<Option<Step>, RecoveryError> {
    let Some(enrollment) = identity.enrollment.clone() else { return Ok(None) };
    let folder = identity.data_dir().to_owned();
    let Some(request) = RecoveryRequest::read(&folder, &enrollment)? else { return Ok(None) };
    let paths = RecoveryPaths::in_dir(&folder);
    if enrollment.generation == request.generation {
        let restored = folder.join(STAGED_RESTORE_DIR);
        if request.restores && restored.exists() {
            let restore = folder.join(COMMITTED_RESTORE_DIR);
            std::fs::rename(&restored, &restore).map_err(file_error(&restore))?;
            sync_dir(&folder.join("database"))?;
        }
        remove(&paths.request)?;
        sync_dir(&folder)?;
        return Ok(Some(Step::Done));
    }
    let backup_path = paths.backup_path(request.generation);
    let exists = |path: &Path| path.try_exists().map_err(file_error(path));
    let step = match (exists(&backup_path)?, exists(&paths.new_store)?) {
        (false, _) => {
            build_store(&paths, &request).await?;
            sync_dir(&folder)?;
            // The backup link to the old store marks the new store as complete.
            std::fs::hard_link(&paths.store, &backup_path).map_err(file_error(&backup_path))?;
            Step::StoreCreated
        }
        (true, true) => {
            std::fs::rename(&paths.new_store, &paths.store).map_err(file_error(&paths.store))?;
            Step::StoreReplaced
        }
        (true, false) => {
            identity.save_enrollment(Enrollment { generation: request.generation, ..enrollment })?;
            Step::GenerationSaved
        }
    };
    sync_dir(&folder)?;
    Ok(Some(step))
}

fn remove(path: &Path) -> Result<(), RecoveryError> {
    match std::fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(file_error(path)(error)),
        _ => Ok(()),
    }
}

fn sync_dir(folder: &Path) -> Result<(), RecoveryError> {
    std::fs::File::open(folder).and_then(|folder| folder.sync_all()).map_err(file_error(folder))
}

/// Reads a whole store. Returns the state with every possibly committed Raft log entry applied, the last
/// index and the term.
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
    for (entry, expected_index) in entries.into_iter().zip(from..) {
        if entry.log_id.index != expected_index {
            return Err(failed(format!("entry {expected_index} is missing")));
        }
        // It is unknown whether the lost quorum had committed the last entries, so keep everything that it
        // may have acknowledged.
        if let EntryPayload::Normal(proposal) = entry.payload
            && let Err(why) = state.apply(expected_index, &proposal.0)
        {
            tracing::debug!(index = expected_index, %why, "the entry was rejected, as on every other node");
        }
        last = Some(expected_index);
    }
    let purged = store.get_log_state().await.map_err(io)?.last_purged_log_id.map(|id| id.index);
    if purged > last {
        return Err(failed("there is a gap between its snapshot and its log".to_owned()));
    }
    let vote = store.read_vote().await.map_err(io)?;
    Ok((state, last.unwrap_or(0), vote.map_or(0, |vote| vote.leader_id.term)))
}

/// Builds the new store next to the old one.
async fn build_store(paths: &RecoveryPaths, request: &RecoveryRequest) -> Result<(), RecoveryError> {
    let (old, last, term) = read_all(&paths.store).await?;
    let failed = |why: String| RecoveryError::Store { path: paths.store.clone(), why };
    if old.uuid != request.cluster || old.generation + 1 != request.generation {
        return Err(failed(format!("it belongs to generation {} of cluster {}", old.generation, old.uuid)));
    }
    let (index, term) = (last + RECOVERY_INDEX_JUMP, term + RECOVERY_JUMP);
    let audit = recovery_audit(request.at_ms, request.who.clone(), &request.what);
    let mut state = old.recovered_with(request.node, index, &audit).map_err(RecoveryError::State)?;
    if request.restores {
        state.mark_recovery_as_restore();
    }
    let address = state.nodes.get(&request.node).map(|node| node.address.clone()).unwrap_or_default();
    let vote = VoteOf::<TypeConfig>::new(term, request.node);
    let id: LogIdOf<TypeConfig> = LogId::new(vote.leader_id, index);
    let nodes = BTreeMap::from([(request.node, BasicNode::new(address))]);
    let membership = Membership::new(vec![BTreeSet::from([request.node])], nodes);
    let membership = membership.map_err(|e| failed(e.to_string()))?;
    let meta = SnapshotMetaOf::<TypeConfig> {
        last_log_id: Some(id),
        last_membership: StoredMembershipOf::<TypeConfig>::new(Some(id), membership),
    };
    let data = serde_json::to_vec(&state).map_err(|e| failed(e.to_string()))?;
    // Remove any partial store left by a crash.
    remove(&paths.new_store)?;
    let mut store =
        LogStore::<TypeConfig>::open(&paths.new_store).await.map_err(file_error(&paths.new_store))?;
    store.put_snapshot(&meta, data).await.map_err(file_error(&paths.new_store))?;
    store.save_vote(&vote).await.map_err(file_error(&paths.new_store))?;
    store.purge(id).await.map_err(file_error(&paths.new_store))
}

#[cfg(test)]
mod tests;
