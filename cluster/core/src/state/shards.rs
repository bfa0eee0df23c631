//! The shards of the replicated state.

use elpis_node_api::{NodeId, SHARDS};
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::ops::{Deref, DerefMut};
use std::sync::Arc;

/// The ownership of one shard.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Shard {
    /// The owning node, or 0 if there is none.
    pub owner: NodeId,
    /// The epoch of the current ownership.
    pub epoch: u64,
    /// The highest epoch ever assigned to an owner or reserved for a move.
    #[serde(rename = "named")]
    pub max_epoch: u64,
    /// The target of the move in progress, whose epoch is `max_epoch`.
    pub to: Option<NodeId>,
}

/// All shards, indexed by number. There are always [`SHARDS`] of them.
///
/// Clones are copy-on-write, because the state is cloned for every Raft log entry and few entries change a
/// shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Shards(Arc<Vec<Shard>>);

impl Shards {
    /// Returns whether both share the same allocation, which is a fast proof that they are equal.
    #[must_use]
    pub fn ptr_eq(&self, other: &Shards) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Default for Shards {
    fn default() -> Shards {
        Shards(Arc::new(vec![Shard::default(); SHARDS]))
    }
}

impl Deref for Shards {
    type Target = [Shard];
    fn deref(&self) -> &[Shard] {
        &self.0
    }
}

impl DerefMut for Shards {
    fn deref_mut(&mut self) -> &mut [Shard] {
        Arc::<Vec<Shard>>::make_mut(&mut self.0)
    }
}

impl Serialize for Shards {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.0.serialize(serializer)
    }
}

impl<'a> Deserialize<'a> for Shards {
    fn deserialize<D: Deserializer<'a>>(deserializer: D) -> Result<Shards, D::Error> {
        let shards: Vec<Shard> = Vec::deserialize(deserializer)?;
        if shards.len() != SHARDS {
            return Err(D::Error::custom(format!("expected {SHARDS} shards, found {}", shards.len())));
        }
        Ok(Shards(Arc::new(shards)))
    }
}
