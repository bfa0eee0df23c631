//! A change to the stored samples of one module, and its effect on their blocks. Pure.

use super::block;
use super::block_table::{BlockKey, BlockRow, Stored, key_of};
use super::sql::clamp;
use super::{DAY_S, Key, Layout, Sample, day_of, sort_unique};
use crate::db::bulk::finite;
use elpis_monitor::ModuleId;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Range, RangeInclusive};

/// Removes samples of a module, then inserts others. An inserted sample replaces one with the same key.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Edit {
    pub(crate) module: ModuleId,
    pub(crate) remove: Vec<RangeInclusive<Key>>,
    pub(crate) insert: Vec<Sample>,
}

/// All edits of one module. Both lists are sorted, and the ranges do not overlap.
#[derive(Default)]
pub(super) struct Change {
    pub(super) remove: Vec<RangeInclusive<Key>>,
    pub(super) insert: Vec<Sample>,
}

pub(super) type Changes = BTreeMap<ModuleId, Change>;

/// What changes do to the table of blocks.
#[derive(Default)]
pub(super) struct Rewrite {
    pub(super) delete: Vec<BlockKey>,
    pub(super) upsert: Vec<BlockRow>,
    pub(super) removed_samples: u64,
}

/// Returns the sample with a value that SQL can represent.
pub(super) fn storable(sample: Sample) -> Sample {
    // The addition turns a negative zero into zero.
    Sample { value: finite(sample.value) + 0.0, ..sample }
}

pub(super) fn combine(edits: impl IntoIterator<Item = Edit>) -> Changes {
    let mut changes = Changes::new();
    for edit in edits {
        let change = changes.entry(edit.module).or_default();
        change.remove.extend(edit.remove.into_iter().filter(|range| !range.is_empty()));
        change.insert.extend(edit.insert.into_iter().map(storable));
    }
    changes.retain(|_, change| !change.remove.is_empty() || !change.insert.is_empty());
    for change in changes.values_mut() {
        sort_unique(&mut change.insert);
        change.remove.sort_by_key(|range| *range.start());
        change.remove.dedup_by(|next, kept| {
            let overlaps = next.start() <= kept.end();
            if overlaps {
                *kept = *kept.start()..=*kept.end().max(next.end());
            }
            overlaps
        });
    }
    changes
}

impl Change {
    pub(super) fn removes(&self, key: Key) -> bool {
        let index = self.remove.partition_point(|range| *range.end() < key);
        self.remove.get(index).is_some_and(|range| range.contains(&key))
    }

    pub(super) fn replaces(&self, key: Key) -> bool {
        self.insert.binary_search_by_key(&key, Sample::key).is_ok()
    }

    /// Returns time ranges that cover the change, in ascending order. No two touch the same day.
    pub(super) fn spans(&self) -> Vec<Range<i64>> {
        let removed = self.remove.iter().map(|range| (range.start().0, range.end().0));
        let all = removed.chain(self.insert.iter().map(|sample| (sample.at, sample.at)));
        let mut spans: Vec<Range<i64>> = all.map(|(first, last)| clamp(first)..clamp(last) + 1).collect();
        spans.sort_by_key(|span| span.start);
        spans.dedup_by(|next, kept| {
            let is_adjacent = day_of(next.start) <= day_of(kept.end) + DAY_S;
            if is_adjacent {
                kept.end = kept.end.max(next.end);
            }
            is_adjacent
        });
        spans
    }
}

impl Rewrite {
    /// Applies a change to the module's affected blocks. Open days stay open, and those from `open_from` on become so.
    /// A damaged block stays as it is, beside the new ones.
    pub(super) fn add(
        &mut self,
        module: ModuleId,
        change: &Change,
        stored: Vec<Stored>,
        open_from: i64,
        layout: Layout,
    ) {
        let open_days: BTreeSet<i64> =
            stored.iter().map(key_of).filter(|key| key.0 == 1).map(|key| key.1).collect();
        let stored = Vec::from_iter(stored.into_iter().flatten());
        let mut samples: Vec<Sample> = stored.iter().flat_map(|row| row.block.iter()).collect();
        let count = samples.len();
        samples.retain(|sample| !change.removes(sample.key()));
        self.removed_samples += (count - samples.len()) as u64;
        samples.extend(&change.insert);
        sort_unique(&mut samples);
        let mut stored: BTreeMap<BlockKey, BlockRow> =
            stored.into_iter().map(|row| (row.key(), row)).collect();
        for block in block::encode(&samples) {
            let is_open = block.day >= open_from || open_days.contains(&block.day);
            let row = BlockRow { is_open, has_checksum: layout == Layout::Packed, module, block };
            if stored.remove(&row.key()).as_ref() != Some(&row) {
                self.upsert.push(row);
            }
        }
        self.delete.extend(stored.into_keys());
    }
}
