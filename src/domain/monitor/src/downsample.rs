//! Downsampling of old samples: a few rows replace all of a module's samples in a step of one or more hours.
//!
//! What a graph shows for each step is preserved: the minimum, the maximum, the time-weighted average, and
//! the last value, which lasts until the next sample. Only the exact times of the minimum and the maximum are
//! lost.

use crate::{ModuleType, ValueKind};

/// A stored numeric sample: ((time, ordinal), value).
pub type NumericRow = ((i64, u16), f64);

/// Maximum rows per step after downsampling: minimum, maximum, average and last value.
pub const MAX_ROWS_PER_STEP: usize = 4;

/// The changes that downsampling makes to the table.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct DownsampleChanges {
    /// Keys of the rows to delete.
    pub deleted: Vec<(i64, u16)>,
    /// Rows to insert after the deletions.
    pub inserted: Vec<NumericRow>,
}

/// Returns whether old samples of this type can be downsampled. Boolean values have no meaningful average,
/// and asynchronous values are discrete events rather than a continuous series.
pub fn can_downsample(module_type: ModuleType) -> bool {
    let is_continuous =
        matches!(module_type.kind(), ValueKind::Numeric | ValueKind::Rate | ValueKind::Difference);
    is_continuous && !module_type.is_async()
}

/// Downsamples a module's rows, which must be in ascending order, in steps of `step_s` seconds.
pub fn downsample_rows(rows: &[NumericRow], step_s: i64) -> DownsampleChanges {
    let mut changes = DownsampleChanges::default();
    let step = |row: &NumericRow| row.0.0.div_euclid(step_s.max(1));
    for rows in rows.chunk_by(|one, next| step(one) == step(next)) {
        let Some(summary) = summary_rows(rows) else { continue };
        changes.deleted.extend(rows.iter().filter(|row| !summary.contains(row)).map(|row| row.0));
        changes.inserted.extend(summary.into_iter().filter(|row| !rows.contains(row)));
    }
    changes
}

/// Returns the rows that replace those of one step, or `None` if there are few enough already.
fn summary_rows(rows: &[NumericRow]) -> Option<Vec<NumericRow>> {
    let (last, earlier) = rows.split_last().filter(|_| rows.len() > MAX_ROWS_PER_STEP)?;
    let (first_at, first_n) = earlier.first()?.0;
    let spanned_s = (last.0.0 - first_at) as f64;
    let lowest = earlier.iter().min_by(|a, b| a.1.total_cmp(&b.1))?;
    let highest = earlier.iter().max_by(|a, b| a.1.total_cmp(&b.1))?;
    let mean = (spanned_s > 0.0).then(|| {
        // Add weighted shares rather than dividing a sum, which could overflow for extreme values.
        let shares =
            rows.iter().zip(&rows[1..]).map(|(row, next)| row.1 * ((next.0.0 - row.0.0) as f64 / spanned_s));
        shares.sum::<f64>().clamp(lowest.1, highest.1)
    });
    let others = [Some(last.1), mean];
    let is_extreme = |row: &NumericRow, beyond: fn(f64, f64) -> bool| {
        others.iter().flatten().all(|other| beyond(row.1, *other))
    };
    let mut extremes: Vec<&NumericRow> = Vec::with_capacity(2);
    extremes.extend(Some(lowest).filter(|row| is_extreme(row, |low, other| low < other)));
    extremes.extend(Some(highest).filter(|row| is_extreme(row, |high, other| high > other)));
    extremes.sort_by_key(|row| row.0);
    // The extremes share the first second with the average and replace each other instantly, so only the
    // average has a duration.
    let values = extremes.into_iter().map(|row| row.1).chain(mean);
    let mut summary_rows: Vec<NumericRow> = Vec::with_capacity(MAX_ROWS_PER_STEP);
    for (n, value) in (0..).zip(values) {
        summary_rows.push(((first_at, first_n.checked_add(n)?), value));
    }
    summary_rows.push(*last);
    Some(summary_rows)
}

#[cfg(test)]
mod tests;
