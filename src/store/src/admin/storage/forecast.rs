//! Predicts the size of the numeric samples for any number of modules. Performs no I/O.

use super::SampleSizes;

/// Samples per day at the default interval of five minutes.
pub(super) const DEFAULT_SAMPLES_PER_DAY: f64 = 288.0;
/// The size of a sample in a block and as a row, used until the table is large enough to measure.
pub(super) const BLOCK_BYTES_PER_SAMPLE: f64 = 4.0;
const ROW_BYTES_PER_SAMPLE: f64 = 55.0;
/// The size of a block with one sample, including its index entry. A module has a block for each day with samples.
const MIN_BLOCK_BYTES: f64 = 120.0;
/// In a smaller partition, the unused space distorts the size of a sample.
const MIN_MEASURED_SAMPLES: i64 = 1_000_000;
const MIN_MEASURED_BYTES: i64 = 32 << 20;
/// A monthly partition is dropped only when all of it has expired.
const PARTITION_DAYS: u32 = 31;

/// The rates from which sizes are predicted.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct GrowthModel {
    /// Samples per module and day.
    pub samples_per_module_day: f64,
    /// The fraction of the samples that are not stored; `None` if not measured yet, in which case all are.
    pub saved: Option<f64>,
    /// Disk space per stored sample, in bytes.
    pub bytes_per_sample: f64,
}

impl GrowthModel {
    /// Takes the rates from the current modules and data, with defaults for those that cannot be measured yet.
    /// `interval_s` replaces the intervals of the current modules.
    pub fn of(sizes: &SampleSizes, interval_s: Option<u32>) -> GrowthModel {
        let current = match sizes.modules {
            0 => DEFAULT_SAMPLES_PER_DAY,
            modules => sizes.expected_per_day / f64::from(modules),
        };
        let samples_per_module_day =
            interval_s.map_or(current, |interval_s| 86_400.0 / f64::from(interval_s));
        let saved = sizes.counts.saved_fraction();
        // Older months may have been downsampled or archived, which removes samples without shrinking their files.
        let newest_large = sizes
            .months
            .iter()
            .rfind(|month| month.rows >= MIN_MEASURED_SAMPLES && month.bytes >= MIN_MEASURED_BYTES);
        let measured = newest_large.map(|month| month.bytes as f64 / month.rows as f64);
        let bytes_per_sample = if sizes.has_row_layout {
            measured.unwrap_or(ROW_BYTES_PER_SAMPLE)
        } else {
            let stored_per_day = samples_per_module_day * (1.0 - saved.unwrap_or(0.0));
            measured.unwrap_or(BLOCK_BYTES_PER_SAMPLE).max(MIN_BLOCK_BYTES / stored_per_day.max(1.0))
        };
        GrowthModel { samples_per_module_day, saved, bytes_per_sample }
    }

    /// Returns the daily growth in bytes.
    pub fn bytes_per_day(&self, modules: u32) -> f64 {
        f64::from(modules)
            * self.samples_per_module_day
            * (1.0 - self.saved.unwrap_or(0.0))
            * self.bytes_per_sample
    }

    /// Returns the largest size in bytes of a database that holds `days` of samples. Downsampling does not lower it,
    /// because the server does not shrink a partition's file.
    pub fn peak_bytes(&self, modules: u32, days: u32) -> f64 {
        self.bytes_per_day(modules) * f64::from(days + PARTITION_DAYS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{PartitionSize, SampleCounts};

    #[test]
    fn uses_measured_rates_where_there_are_any() {
        let assumed = GrowthModel::of(&SampleSizes::default(), None);
        assert_eq!((assumed.saved, assumed.peak_bytes(1000, 45)), (None, 1000.0 * 288.0 * 4.0 * 76.0));
        let per_day =
            |interval_s| GrowthModel::of(&SampleSizes::default(), Some(interval_s)).bytes_per_day(1);
        assert_eq!([60, 86_400].map(per_day), [1440.0 * 4.0, MIN_BLOCK_BYTES]);
        let month = |rows, bytes| PartitionSize { until: 1, rows, bytes };
        let measured = GrowthModel::of(
            &SampleSizes {
                months: vec![month(1_000_000, 900_000_000), month(2_000_000, 80_000_000), month(3, 16_384)],
                modules: 2,
                expected_per_day: 2880.0,
                counts: SampleCounts { received: 400, unchanged: 300 },
                oldest: None,
                has_row_layout: true,
            },
            None,
        );
        assert_eq!(measured.bytes_per_day(10), 10.0 * 1440.0 * 0.25 * 40.0);
    }
}
