//! Predicts the size of the numeric samples for any number of modules. Performs no I/O.

use super::SampleSizes;

/// Samples per day at the default interval of five minutes.
const DEFAULT_SAMPLES_PER_DAY: f64 = 288.0;
/// The size of a row in `schema_bench`, used until the table is large enough to measure.
const DEFAULT_BYTES_PER_ROW: f64 = 55.0;
/// In a smaller table, the fixed size of each partition distorts the size of a row.
const MIN_MEASURED_ROWS: i64 = 1_000_000;
/// A monthly partition is dropped only when all of it has expired.
const PARTITION_DAYS: u32 = 31;

/// The rates from which sizes are predicted.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct GrowthModel {
    /// Samples per module and day.
    pub samples_per_module_day: f64,
    /// The fraction of the samples that need no row; `None` if not measured yet, in which case all need one.
    pub saved: Option<f64>,
    /// Disk space per row, in bytes.
    pub bytes_per_row: f64,
}

impl GrowthModel {
    /// Takes the rates from the current modules and data, with defaults for those that cannot be measured yet.
    pub fn of(sizes: &SampleSizes) -> GrowthModel {
        // Older months may have been downsampled or archived, which removes rows without shrinking their files.
        let newest_large = sizes.months.iter().rfind(|month| month.rows >= MIN_MEASURED_ROWS);
        GrowthModel {
            samples_per_module_day: match sizes.modules {
                0 => DEFAULT_SAMPLES_PER_DAY,
                modules => sizes.expected_per_day / f64::from(modules),
            },
            saved: sizes.counts.saved_fraction(),
            bytes_per_row: newest_large
                .map_or(DEFAULT_BYTES_PER_ROW, |month| month.bytes as f64 / month.rows as f64),
        }
    }

    /// Returns the daily growth in bytes.
    pub fn bytes_per_day(&self, modules: u32) -> f64 {
        f64::from(modules)
            * self.samples_per_module_day
            * (1.0 - self.saved.unwrap_or(0.0))
            * self.bytes_per_row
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
        let assumed = GrowthModel::of(&SampleSizes::default());
        assert_eq!((assumed.saved, assumed.peak_bytes(1000, 45)), (None, 1000.0 * 288.0 * 55.0 * 76.0));
        let month = |rows, bytes| PartitionSize { until: 1, rows, bytes };
        let measured = GrowthModel::of(&SampleSizes {
            months: vec![month(1_000_000, 900_000_000), month(2_000_000, 80_000_000), month(3, 16_384)],
            modules: 2,
            expected_per_day: 2880.0,
            counts: SampleCounts { received: 400, unchanged: 300 },
            oldest: None,
        });
        assert_eq!(measured.bytes_per_day(10), 10.0 * 1440.0 * 0.25 * 40.0);
    }
}
