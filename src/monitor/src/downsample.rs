//! Downsampling of old samples: a few rows replace all of a module's samples in a step of one or more hours.
//!
//! What a graph shows for each step is preserved: the minimum, the maximum, the time-weighted average, and
//! the last value, which lasts until the next sample. Only the exact times of the minimum and the maximum are
//! lost.

use crate::{Kind, ModuleType};

/// A stored numeric sample: ((time, ordinal), value).
pub type Stored = ((i64, u16), f64);

/// Maximum rows per step after downsampling: minimum, maximum, average and last value.
pub const MOST: usize = 4;

/// The changes that downsampling makes to the table.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Thinned {
    /// Keys of the rows to delete.
    pub gone: Vec<(i64, u16)>,
    /// Rows to insert after the deletions.
    pub new: Vec<Stored>,
}

/// Returns whether old samples of this type can be downsampled. Boolean values have no meaningful average,
/// and asynchronous values are discrete events rather than a continuous series.
pub fn may_thin(module_type: ModuleType) -> bool {
    let is_course = matches!(module_type.kind(), Kind::Numeric | Kind::Rate | Kind::Difference);
    is_course && !module_type.is_async()
}

/// Downsamples a module's rows, which must be in ascending order, in steps of `step_s` seconds.
pub fn thin(rows: &[Stored], step_s: i64) -> Thinned {
    let mut thinned = Thinned::default();
    let step = |row: &Stored| row.0.0.div_euclid(step_s.max(1));
    for rows in rows.chunk_by(|one, next| step(one) == step(next)) {
        let Some(few) = few(rows) else { continue };
        thinned.gone.extend(rows.iter().filter(|row| !few.contains(row)).map(|row| row.0));
        thinned.new.extend(few.into_iter().filter(|row| !rows.contains(row)));
    }
    thinned
}

/// Returns the rows that replace those of one step, or `None` if there are few enough already.
fn few(rows: &[Stored]) -> Option<Vec<Stored>> {
    let (last, held) = rows.split_last().filter(|_| rows.len() > MOST)?;
    let (first_at, first_n) = held.first()?.0;
    let spanned_s = (last.0.0 - first_at) as f64;
    let lowest = held.iter().min_by(|a, b| a.1.total_cmp(&b.1))?;
    let highest = held.iter().max_by(|a, b| a.1.total_cmp(&b.1))?;
    let mean = (spanned_s > 0.0).then(|| {
        // Add weighted shares rather than dividing a sum, which could overflow for extreme values.
        let shares =
            rows.iter().zip(&rows[1..]).map(|(row, next)| row.1 * ((next.0.0 - row.0.0) as f64 / spanned_s));
        shares.sum::<f64>().clamp(lowest.1, highest.1)
    });
    let others = [Some(last.1), mean];
    let says_more = |row: &Stored, beyond: fn(f64, f64) -> bool| {
        others.iter().flatten().all(|other| beyond(row.1, *other))
    };
    let mut ends: Vec<&Stored> = Vec::with_capacity(2);
    ends.extend(Some(lowest).filter(|row| says_more(row, |low, other| low < other)));
    ends.extend(Some(highest).filter(|row| says_more(row, |high, other| high > other)));
    ends.sort_by_key(|row| row.0);
    // The extremes share the first second with the average and replace each other instantly, so only the
    // average has a duration.
    let values = ends.into_iter().map(|row| row.1).chain(mean);
    let mut few: Vec<Stored> = Vec::with_capacity(MOST);
    for (n, value) in (0..).zip(values) {
        few.push(((first_at, first_n.checked_add(n)?), value));
    }
    few.push(*last);
    Some(few)
}

#[cfg(test)]
mod tests;
