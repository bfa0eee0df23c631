//! Divides a read of many modules into slices that fit in memory. Their size adapts to the density of the samples,
//! which is not known in advance.

use std::ops::Range;

/// Maximum number of modules in one query.
pub(super) const MAX_MODULES: usize = 256;

/// Several modules, by position, for the whole time range, or one module for a part of it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Slice {
    pub(super) modules: Range<usize>,
    pub(super) range: Range<i64>,
}

pub(super) struct Slices {
    /// The modules that have not been read completely.
    modules: Range<usize>,
    range: Range<i64>,
    /// The time up to which the first of `modules` has been read.
    at: i64,
    /// The maximum size of a slice, in modules times seconds.
    size: i64,
}

fn seconds(range: &Range<i64>) -> i64 {
    range.end.saturating_sub(range.start)
}

impl Slices {
    pub(super) fn new(module_count: usize, range: Range<i64>) -> Slices {
        let modules = 0..if range.is_empty() { 0 } else { module_count };
        Slices { modules, at: range.start, range, size: i64::MAX }
    }

    /// Returns the slice to read next; `None` = all have been read.
    pub(super) fn current(&self) -> Option<Slice> {
        let first = self.modules.clone().next()?;
        let fitting = if self.at == self.range.start { self.size / seconds(&self.range) } else { 1 };
        let count = self.modules.len().min(fitting.clamp(1, MAX_MODULES as i64) as usize);
        let end = self.range.end.min(self.at.saturating_add(self.size));
        Some(Slice { modules: first..first + count, range: self.at..end })
    }

    /// Continues after a slice that was read. Slices grow slowly, because one that is too large wastes a query.
    pub(super) fn advance(&mut self, read: &Slice) {
        self.size = self.size.saturating_add(self.size / 8 + 1);
        self.at = read.range.end;
        if self.at == self.range.end {
            self.skip_modules(read);
        }
    }

    /// Continues with the module after those of a slice.
    pub(super) fn skip_modules(&mut self, slice: &Slice) {
        (self.modules.start, self.at) = (slice.modules.end, self.range.start);
    }

    /// Replaces a slice that is too large with a smaller one. Returns false if there is none.
    pub(super) fn shrink(&mut self, slice: &Slice) -> bool {
        let size = seconds(&slice.range).saturating_mul(slice.modules.len() as i64);
        self.size = (size / 4).max(1);
        size > 1
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn covers_each_module_once_and_speeds_up_again_after_a_dense_one() {
        let (range, max_rows) = (1000..101_000, 10_000);
        let rows = |module, range: &Range<i64>| seconds(range) / if module == 70 { 1 } else { 3000 };
        let (mut slices, mut read_until, mut queries) = (Slices::new(5000, range.clone()), [1000; 5000], 0);
        while let Some(slice) = slices.current() {
            queries += 1;
            if slice.modules.clone().map(|module| rows(module, &slice.range)).sum::<i64>() > max_rows {
                assert!(slices.shrink(&slice));
                continue;
            }
            for until in &mut read_until[slice.modules.clone()] {
                assert_eq!(std::mem::replace(until, slice.range.end), slice.range.start);
            }
            slices.advance(&slice);
        }
        assert_eq!(read_until, [range.end; 5000]);
        assert!(queries < 150, "{queries}");
        assert!(!slices.shrink(&Slice { modules: 0..1, range: 5..6 }));
        assert_eq!(Slices::new(3, 5..5).current(), None);
    }
}
