//! Rolling update of the cluster to a newer image, one node at a time. Performs no I/O.
//!
//! Every node fetches the image before any node restarts. Then each node in turn writes the image next to the
//! running version, is drained, hands over the primary database and the leadership, restarts, shows for a
//! minute that it works with the cluster, and resumes its work. Followers go first and the master last. Any
//! failure stops the rollout, records the reason, undrains the current node, and leaves the other nodes
//! untouched.

mod plan;
mod rollout;
mod version;

pub use plan::stop_command;
pub use plan::{
    DEFAULT_OBSERVATION_MS, Planner, RolloutPlan, RolloutView, UpdateAction, UpdateCommand, UpdateReport,
    estimate_seconds, rollout_blockers, update_order,
};
pub use rollout::{Image, MAX_REASON_CHARS, NodeUpdate, Rollout, RolloutEntry, RolloutError, UpdateStep};
pub use version::is_newer;
