//! Decides which samples an import still needs, and derives states and the status history from the source's data.

pub mod notes;
pub mod spans;
mod state;
mod statuses;

pub use state::{state, timeout_s};
pub use statuses::{Happening, Replay};
