//! The disk usage of samples, their growth rate and the time until the disk is full. Row counts and sizes are
//! the server's estimates, so the results are approximate.

mod forecast;
pub(crate) mod sample_counts;

pub use forecast::GrowthModel;

use crate::db::pool::read;
use crate::db::statements::statements;
use crate::{SampleCounts, Store, StoreError, boxed};
use elpis_monitor::{ModuleType, ValueKind};

const DAY_S: i64 = 86_400;
/// Minimum age of a month, in seconds, before it alone gives a reliable growth rate.
const MIN_MONTH_AGE_S: i64 = 3 * DAY_S;

statements! {
    PARTITION_SIZES = "SELECT COALESCE(CAST(NULLIF(partition_description, 'MAXVALUE') AS SIGNED), 0), \
        CAST(table_rows AS SIGNED), CAST(data_length+index_length AS SIGNED) FROM information_schema.partitions \
        WHERE table_schema=DATABASE() AND table_name='tagent_data' AND partition_name IS NOT NULL \
        ORDER BY partition_ordinal_position";
    /// Estimates the time of the oldest sample by reading one row for each of the first modules created.
    OLDEST_SAMPLE = "SELECT MIN((SELECT d.utimestamp FROM tagent_data d WHERE d.id_agent_module=m.id_agent_module \
        ORDER BY d.utimestamp LIMIT 1)) FROM (SELECT id_agent_module FROM tagent_module ORDER BY id_agent_module LIMIT 50) m";
    /// The number of modules and their expected samples per day, by type.
    EXPECTED_PER_DAY = "SELECT m.id_type_module, COUNT(*), CAST(SUM(86400/GREATEST(1, IF(m.module_interval>0, m.module_interval, a.`interval`))) \
        AS DOUBLE) FROM tagent_module m JOIN tagent a ON a.id_agent=m.id_agent WHERE m.disabled=0 AND m.delete_pending=0 \
        AND m.history_data=1 AND a.disabled=0 GROUP BY m.id_type_module";
}

/// The size of the numeric samples in the main database.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct SampleSizes {
    /// The time of the oldest sample, in Unix seconds; `None` if there are no samples.
    pub oldest: Option<i64>,
    /// The monthly partitions, in order.
    pub months: Vec<PartitionSize>,
    /// The number of values that modules are expected to deliver per day, from their intervals.
    pub expected_per_day: f64,
    /// The number of enabled numeric modules that report regularly and store their history.
    pub modules: u32,
    /// The samples received in recent days.
    pub counts: SampleCounts,
}

/// The size of one monthly partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PartitionSize {
    /// The exclusive end, in Unix seconds; 0 = the catch-all partition for later samples.
    pub until: i64,
    /// The number of rows.
    pub rows: i64,
    /// The size in bytes, including indexes.
    pub bytes: i64,
}

/// The growth per day.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct DailyGrowth {
    /// Rows per day.
    pub rows: f64,
    /// Bytes per day.
    pub bytes: f64,
}

impl SampleSizes {
    /// Estimates the daily growth from the current month, and in its first days also from the previous one.
    /// Older months are ignored because they may be downsampled. Returns `None` with less than a day of data.
    pub fn growth(&self, now: i64) -> Option<DailyGrowth> {
        let current = self.months.iter().position(|month| month.until == 0 || month.until > now)?;
        let is_new_month = current > 0 && now - self.months[current - 1].until < MIN_MONTH_AGE_S;
        let first = current - usize::from(is_new_month);
        let start = if first == 0 { i64::MIN } else { self.months[first - 1].until };
        let days = (now - self.oldest?.max(start)) as f64 / DAY_S as f64;
        let sum = |field: fn(&PartitionSize) -> i64| {
            self.months[first..=current].iter().map(field).sum::<i64>() as f64
        };
        (days >= 1.0).then(|| DailyGrowth {
            rows: sum(|month| month.rows) / days,
            bytes: sum(|month| month.bytes) / days,
        })
    }

    /// Returns the days until `free_bytes` are used up. `retention_days` is the retention of samples; 0 =
    /// forever. Returns `None` if this is not known yet or the disk never fills.
    pub fn days_left(&self, now: i64, free_bytes: u64, retention_days: u32) -> Option<i64> {
        let growth = self.growth(now).filter(|growth| growth.bytes > 0.0)?;
        let days = (free_bytes as f64 / growth.bytes) as i64;
        // A month is dropped once all of it has expired. From then on, deletions balance the growth.
        let growth_days_left =
            self.oldest.map_or(0, |oldest| i64::from(retention_days) + 31 - (now - oldest) / DAY_S);
        (retention_days == 0 || days < growth_days_left).then_some(days)
    }
}

/// Estimates the start of the first month that has rows. Used when the first modules have no numeric samples.
fn estimated_start(months: &[PartitionSize]) -> Option<i64> {
    months.iter().find(|month| month.rows > 0 && month.until > 0).map(|month| month.until - 31 * DAY_S)
}

impl Store {
    /// Returns the size of the stored numeric samples.
    #[boxed]
    pub async fn sample_sizes(&self) -> Result<SampleSizes, StoreError> {
        read!(self, "reading partition sizes", |c| {
            let months: Vec<(i64, i64, i64)> = sqlx::query_as(PARTITION_SIZES).fetch_all(&mut *c).await?;
            let month = |(until, rows, bytes)| PartitionSize { until, rows, bytes };
            let months: Vec<PartitionSize> = months.into_iter().map(month).collect();
            let expected: Vec<(u16, i64, f64)> = sqlx::query_as(EXPECTED_PER_DAY).fetch_all(&mut *c).await?;
            let is_regular_numeric = |id: u16| {
                ModuleType::from_id(id).is_some_and(|one| one.kind() != ValueKind::Text && !one.is_async())
            };
            let oldest: Option<i64> = sqlx::query_scalar(OLDEST_SAMPLE).fetch_one(&mut *c).await?;
            let regular = || expected.iter().filter(|row| is_regular_numeric(row.0));
            Ok(SampleSizes {
                oldest: oldest.or_else(|| estimated_start(&months)),
                months,
                expected_per_day: regular().map(|row| row.2).sum(),
                modules: u32::try_from(regular().map(|row| row.1).sum::<i64>()).unwrap_or(u32::MAX),
                counts: SampleCounts::read(c).await?,
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GIB: i64 = 1 << 30;

    fn samples(oldest: i64) -> SampleSizes {
        let month = |number: i64, rows| PartitionSize { until: number * 30 * DAY_S, rows, bytes: rows * 50 };
        let months = vec![
            month(1, 999),
            month(2, 30_000),
            month(3, 15_000),
            month(4, 0),
            PartitionSize { until: 0, rows: 0, bytes: 0 },
        ];
        SampleSizes { oldest: Some(oldest), months, ..SampleSizes::default() }
    }

    #[test]
    fn estimates_growth_from_current_month() {
        let now = 75 * DAY_S;
        assert_eq!(samples(0).growth(now), Some(DailyGrowth { rows: 1000.0, bytes: 50_000.0 }));
        // The first sample is from the middle of the current month.
        assert_eq!(samples(65 * DAY_S).growth(now).unwrap().rows, 1500.0);
        assert_eq!(
            samples(0).growth(61 * DAY_S).unwrap().rows,
            45_000.0 / 31.0,
            "the first days of a month must include the previous month"
        );
        assert_eq!(samples(now - 3600).growth(now), None);
        assert_eq!(SampleSizes::default().growth(now), None);
        assert_eq!(estimated_start(&samples(0).months), Some(-DAY_S));
        assert_eq!(estimated_start(&samples(0).months[3..]), None);
    }

    #[test]
    fn disk_never_fills_when_retention_balances_growth() {
        let (now, samples) = (75 * DAY_S, samples(0));
        let free = |gib: i64| u64::try_from(gib * GIB).unwrap();
        assert_eq!(samples.days_left(now, free(1), 0), Some(GIB / 50_000));
        assert_eq!(samples.days_left(now, free(1), 90), None);
        assert_eq!(
            samples.days_left(now, 500_000, 90),
            Some(10),
            "the disk fills before the first month is dropped"
        );
        assert_eq!(SampleSizes::default().days_left(now, 0, 0), None);
    }
}
