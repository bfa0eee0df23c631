//! The storage of numeric samples, in the main and the history database. See `docs/internals/samples.md`.
//!
//! A sample is in exactly one of three tables: the row table, the log or the blocks. It only ever moves into a block, so a
//! reader that queries the blocks last misses none. A change of stored samples first locks their bucket.

mod bits;
mod block;
mod block_table;
mod change;
mod compact;
pub(crate) mod damage;
mod edit;
pub(crate) mod expiry;
mod layout;
mod log_row;
mod log_table;
mod read;
mod row_table;
mod series;
mod sql;
#[cfg(feature = "testdb")]
pub(crate) mod statements;
pub(crate) mod switch;
#[cfg(test)]
mod tests;

pub use block_table::is_intact_block;
pub(crate) use change::Edit;
pub(crate) use compact::{compact_buckets, convert, next_bucket, seal};
pub(crate) use edit::{backfill, delete, edit, lock, write};
pub use layout::Layout;
pub(crate) use layout::layout;
pub(crate) use read::{
    count, first, first_time_each, first_with_damage, last, last_each, newest_each, next_module, owners, read,
};
pub(crate) use series::{Segment, Series};
pub(crate) use sql::damaged;

use elpis_monitor::ModuleId;
use std::collections::BTreeMap;

const DAY_S: i64 = 86_400;
/// Number of consecutive module IDs that share rows of the log, and a lock.
const BUCKET_MODULES: u32 = 64;

/// Identifies a sample of a module: its time and ordinal.
pub(crate) type Key = (i64, u16);

/// The samples of several modules.
type ByModule = BTreeMap<ModuleId, Vec<Sample>>;

/// A stored numeric sample.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Sample {
    /// Unix seconds.
    pub(crate) at: i64,
    /// The ordinal within the module and second.
    pub(crate) n: u16,
    pub(crate) value: f64,
}

impl Sample {
    pub(crate) fn key(&self) -> Key {
        (self.at, self.n)
    }
}

/// Returns the start of the UTC day.
fn day_of(at: i64) -> i64 {
    at - at.rem_euclid(DAY_S)
}

fn bucket_of(module: ModuleId) -> u32 {
    module.0 / BUCKET_MODULES
}

/// Sorts samples by key. Of several with the same key, the last remains.
fn sort_unique(samples: &mut Vec<Sample>) {
    sort_unique_by(samples, Sample::key);
}

fn sort_unique_by<T: Copy, K: Ord>(items: &mut Vec<T>, key: impl Fn(&T) -> K) {
    items.sort_by_key(&key);
    items.dedup_by(|later, kept| {
        let is_duplicate = key(later) == key(kept);
        if is_duplicate {
            *kept = *later;
        }
        is_duplicate
    });
}

/// Groups samples by module, each in ascending order.
fn by_module(samples: impl IntoIterator<Item = (ModuleId, Sample)>) -> ByModule {
    let mut grouped = ByModule::new();
    for (module, sample) in samples {
        grouped.entry(module).or_default().push(sample);
    }
    grouped.values_mut().for_each(sort_unique);
    grouped
}
