//! Checkpoints: signed links that explain why a part of the chain is missing or different. Performs no I/O.

use super::finding::Finding;
use super::key::{ChainKey, SignedHead, is_valid_signature};
use super::link::{Link, Position, digest};
use serde::{Deserialize, Serialize};
use std::collections::HashMap;

/// The expired part of the chain.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Expiry {
    /// The last expired link.
    pub through: Position,
    /// All expired records are older than this time, in Unix seconds.
    pub before: i64,
}

/// What a checkpoint records.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "snake_case")]
pub enum CheckpointEvent {
    /// Expired records are deleted with their links.
    Retention(Expiry),
    /// An operator restored the database or forced a failover, which may have removed the end of the chain.
    Recovery {
        /// What the operator did.
        description: String,
        /// The sequence number of the last link that remained.
        follows: u64,
        /// The sequence number of the cluster's head, if the chain no longer contained it.
        lost_head: Option<u64>,
        /// The public key of the other cluster that signed the earlier links.
        previous_key: Option<String>,
        /// When the last head that the chain still contained was signed, if `lost_head` is set.
        surviving_head_at: Option<i64>,
        /// The damage that the recovery does not explain. Verification reports it until it is accepted.
        unexplained: Option<Finding>,
    },
    /// An administrator accepted findings.
    Acceptance {
        /// The administrator's name.
        user: String,
        /// The result of the investigation.
        reason: String,
        /// The accepted findings.
        findings: Vec<Finding>,
    },
}

/// The content of a checkpoint. Stored as JSON, so fields may be added but never changed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Checkpoint {
    /// When it was created, in Unix seconds.
    pub at: i64,
    /// What happened.
    pub event: CheckpointEvent,
    /// Replaces the [`SignedHead::settled_id`] of earlier heads, so that records with lower IDs can be chained.
    pub settled_id: Option<u64>,
}

fn content_hash(text: &str) -> String {
    digest(&[b"checkpoint", text.as_bytes()])
}

impl Checkpoint {
    /// Creates the signed link. The signature covers its place in the chain, so it is valid nowhere else.
    pub(super) fn to_link(&self, key: &ChainKey, previous: &Position, last_used: u64) -> Link {
        let checkpoint = serde_json::json!(self).to_string();
        let link = Link::after(previous, last_used, None, content_hash(&checkpoint));
        Link { checkpoint, public_key: key.public_key(), signature: key.sign(&link.hash), ..link }
    }
}

impl std::fmt::Display for CheckpointEvent {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            CheckpointEvent::Retention(expiry) => {
                write!(f, "retention deleted the expired records up to link {}", expiry.through.sequence)
            }
            CheckpointEvent::Recovery { description, follows, lost_head, previous_key, .. } => {
                write!(f, "{description}; the chain continues after link {follows}")?;
                if let Some(sequence) = lost_head {
                    write!(f, ", and no longer contains the head that was sealed at link {sequence}")?;
                }
                previous_key
                    .iter()
                    .try_for_each(|key| write!(f, "; earlier links were signed with key {key}"))
            }
            CheckpointEvent::Acceptance { user, reason, findings } => {
                write!(f, "{user} accepted a break ({reason})")?;
                findings.first().map_or(Ok(()), |first| write!(f, ": {first}"))?;
                match findings.len() {
                    ..2 => Ok(()),
                    count => write!(f, ", and {} more", count - 1),
                }
            }
        }
    }
}

/// The checkpoints that this cluster trusts: those signed with its key, or with the key of a cluster whose backup it
/// restored.
#[derive(Debug)]
pub(super) struct TrustedCheckpoints {
    /// The last sequence number for which each public key is valid.
    keys: HashMap<String, u64>,
    /// The latest retention checkpoint's time and content.
    pub(super) retention: Option<(i64, Expiry)>,
    pub(super) accepted: Vec<Finding>,
}

impl TrustedCheckpoints {
    pub(super) fn new(key: &ChainKey) -> TrustedCheckpoints {
        TrustedCheckpoints {
            keys: [(key.public_key(), u64::MAX)].into(),
            retention: None,
            accepted: Vec::new(),
        }
    }

    /// Adds a link if it is a trusted checkpoint. Links must be added newest first.
    pub(super) fn add(&mut self, link: &Link) {
        let Some(checkpoint) = self.open(link) else { return };
        match checkpoint.event {
            CheckpointEvent::Retention(expiry) => {
                self.retention.get_or_insert((checkpoint.at, expiry));
            }
            CheckpointEvent::Recovery { previous_key: Some(key), follows, .. } => {
                self.keys.entry(key).or_insert(follows);
            }
            CheckpointEvent::Recovery { .. } => {}
            CheckpointEvent::Acceptance { findings, .. } => self.accepted.extend(findings),
        }
    }

    /// Returns the part of the chain that retention has released.
    pub(super) fn expired(&self) -> Option<&Expiry> {
        self.retention.as_ref().map(|(_, expiry)| expiry)
    }

    fn is_signed(&self, sequence: u64, public_key: &str, hash: &str, signature: &str) -> bool {
        self.keys.get(public_key).is_some_and(|last| sequence <= *last)
            && is_valid_signature(public_key, hash, signature)
    }

    pub(super) fn trusts_head(&self, head: &SignedHead) -> bool {
        self.is_signed(head.sequence, &head.public_key, &head.digest(), &head.signature)
    }

    /// Returns the link's checkpoint if it is intact and has a trusted signature.
    pub(super) fn open(&self, link: &Link) -> Option<Checkpoint> {
        let is_trusted = link.record_id.is_none()
            && link.content_hash == content_hash(&link.checkpoint)
            && link.hash == link.compute_hash()
            && self.is_signed(link.sequence, &link.public_key, &link.hash, &link.signature);
        is_trusted.then(|| serde_json::from_str(&link.checkpoint).ok()).flatten()
    }
}
