//! The reader through which all code gets the stored samples that it displays or calculates with. `list` returns one
//! module's samples, and `scan` streams those of many modules into calculations.
//!
//! Neither lets a value last across a damaged or discarded block (`losses`).
//!
//! Both query the main database first, and only then look up what has been archived. Samples that move to the history
//! database meanwhile are therefore never missed ([`crate::admin::history`]).

pub(crate) mod list;
mod losses;
pub(crate) mod scan;
mod slices;

use crate::Store;
use elpis_monitor::{Module, UNCHANGED_STORE_INTERVAL_S};

/// A reader for the stored samples of modules.
#[derive(Clone, Copy, Debug)]
pub struct SampleReader<'a>(&'a Store);

impl SampleReader<'_> {
    pub(crate) fn store(&self) -> &Store {
        self.0
    }
}

impl Store {
    /// Returns a reader for stored samples.
    pub fn sample_reader(&self) -> SampleReader<'_> {
        SampleReader(self)
    }
}

/// Returns whether an archived sample can still be a module's value at a time. One that reports regularly counts as
/// having no data after a day and two intervals.
fn archived_value_may_last(module: &Module, archived_before: i64, until: i64) -> bool {
    module.module_type.is_async()
        || until < archived_before + UNCHANGED_STORE_INTERVAL_S + 2 * i64::from(module.interval_s)
}
