//! The options that all list commands share.

use clap::Args;

/// The part of a list to show.
#[derive(Args, Clone, Copy, Debug, Default)]
pub(crate) struct PageOptions {
    /// Show at most this many rows; by default all, or 50 events, traps, notifications or audit log entries
    #[arg(long, value_name = "ROWS", value_parser = clap::value_parser!(u32).range(1..=100_000))]
    pub(crate) limit: Option<u32>,
    /// Skip this many rows
    #[arg(long, value_name = "ROWS")]
    pub(crate) offset: Option<u32>,
}
