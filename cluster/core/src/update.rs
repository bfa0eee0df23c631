//! Rolling update of the cluster to a newer image, one node at a time. Pure.
//!
//! Every node fetches the image before any node restarts. Then each node in turn writes the image next to the
//! running version, is drained, hands over the primary database and the leadership, restarts, shows for a
//! minute that it works with the cluster, and resumes its work. Followers go first and the master last. Any
//! failure stops the rollout, records the reason, undrains the current node, and leaves the other nodes
//! untouched.

mod plan;
mod rollout;
mod version;

pub use plan::stop;
pub use plan::{Act, Next, Order, Planner, Seen, Sight, WATCH_MS, against, seconds, turns};
pub use rollout::{Entry, Image, MAX_WORDS, Refused, Rollout, Step, Turn};
pub use version::is_newer;
