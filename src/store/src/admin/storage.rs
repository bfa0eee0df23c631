//! The disk usage of samples, their growth rate and the time until the disk is full. Row counts and sizes are
//! the server's estimates, so the results are approximate.

mod forecast;
pub(crate) mod sample_counts;

pub use forecast::GrowthModel;

use crate::db::pool::read;
use crate::db::samples::{self, Layout};
use crate::db::statements::statements;
use crate::{SampleCounts, Store, StoreError, boxed};
use elpis_monitor::self_monitoring::AGENT_NAME;
use elpis_monitor::{ModuleId, ModuleType, ValueKind};
use sqlx::AssertSqlSafe;
use sqlx::mysql::MySqlConnection;

const DAY_S: i64 = 86_400;
/// Minimum age of a month, in seconds, before it alone gives a reliable growth rate.
const MIN_MONTH_AGE_S: i64 = 3 * DAY_S;
/// Approximate number of modules from whose blocks the samples per block are estimated.
const SAMPLED_MODULES: u32 = 200;

statements! {
    PARTITION_SIZES = "SELECT COALESCE(CAST(NULLIF(partition_description, 'MAXVALUE') AS SIGNED), 0), \
        CAST(table_rows AS SIGNED), CAST(data_length+index_length AS SIGNED) FROM information_schema.partitions \
        WHERE table_schema=DATABASE() AND table_name IN (?, ?) AND partition_name IS NOT NULL \
        ORDER BY partition_ordinal_position";
    OLDEST_BLOCK_OWNER = "SELECT id_agent_module FROM tsample_block FORCE INDEX (PRIMARY) ORDER BY is_open, day LIMIT 1";
    FIRST_LOGGED = "SELECT last_at FROM tsample_log ORDER BY bucket, last_at LIMIT 1";
    LAST_SEALED_DAY = "SELECT MAX(day) FROM tsample_block WHERE is_open=0";
    /// Reads the blocks of every nth module within a range of days.
    SAMPLES_PER_BLOCK = "SELECT CAST(AVG(sample_count) AS DOUBLE) FROM (SELECT b.sample_count FROM tagent_module m \
        STRAIGHT_JOIN tsample_block b FORCE INDEX (module) ON b.id_agent_module=m.id_agent_module \
        WHERE m.id_agent_module % ?=0 AND b.day BETWEEN ? AND ? LIMIT 5000) few";
    /// The number of modules and their expected samples per day, by type, without the named agent.
    EXPECTED_PER_DAY = "SELECT m.id_type_module, COUNT(*), CAST(SUM(86400/GREATEST(1, IF(m.module_interval>0, m.module_interval, a.`interval`))) \
        AS DOUBLE) FROM tagent_module m JOIN tagent a ON a.id_agent=m.id_agent WHERE m.disabled=0 AND m.delete_pending=0 \
        AND m.history_data=1 AND a.disabled=0 AND a.name<>? GROUP BY m.id_type_module";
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
    /// The number of enabled numeric modules that report regularly and store their history, without self-monitoring.
    pub modules: u32,
    /// Whether each sample still takes a row, as in the releases up to 0.3.0.
    pub has_row_layout: bool,
    /// The samples received in recent days.
    pub counts: SampleCounts,
}

/// The size of one monthly partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PartitionSize {
    /// The exclusive end, in Unix seconds; 0 = the catch-all partition for later samples.
    pub until: i64,
    /// The number of samples.
    pub rows: i64,
    /// The size in bytes, including indexes.
    pub bytes: i64,
}

/// The growth per day.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct DailyGrowth {
    /// Stored samples per day.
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

/// Adds the samples that await conversion to the months of the blocks, at the size that they will have there.
fn add_unconverted(months: &mut [PartitionSize], unconverted: &[PartitionSize]) {
    for old in unconverted {
        if let Some(month) =
            months.iter_mut().find(|month| month.until == 0 || (1..=month.until).contains(&old.until))
        {
            month.rows += old.rows;
            month.bytes += (old.rows as f64 * forecast::BLOCK_BYTES_PER_SAMPLE) as i64;
        }
    }
}

/// Reads the partitions of the table that has one of these names.
async fn partition_sizes(
    c: &mut MySqlConnection,
    names: [&str; 2],
    samples_per_row: f64,
) -> Result<Vec<PartitionSize>, sqlx::Error> {
    let months: Vec<(i64, i64, i64)> =
        sqlx::query_as(PARTITION_SIZES).bind(names[0]).bind(names[1]).fetch_all(c).await?;
    let month = |(until, rows, bytes): (i64, i64, i64)| PartitionSize {
        until,
        rows: (rows as f64 * samples_per_row) as i64,
        bytes,
    };
    Ok(months.into_iter().map(month).collect())
}

async fn month_sizes(
    c: &mut MySqlConnection,
    layout: Layout,
    modules: u32,
) -> Result<Vec<PartitionSize>, sqlx::Error> {
    let rows = partition_sizes(c, [Layout::Rows, Layout::Blocks].map(Layout::row_table), 1.0).await?;
    if layout == Layout::Rows {
        return Ok(rows);
    }
    let sealed: Option<i64> = sqlx::query_scalar(LAST_SEALED_DAY).fetch_one(&mut *c).await?;
    // Late samples can seal single blocks of the last two days, so include a complete day.
    let (from, to) = sealed.map_or((0, i64::MAX), |day| (day - 2 * DAY_S, day));
    // An odd step is less likely to pick the same module of each agent.
    let query =
        sqlx::query_scalar(SAMPLES_PER_BLOCK).bind((modules / SAMPLED_MODULES) | 1).bind(from).bind(to);
    let per_block: Option<f64> = query.fetch_one(&mut *c).await?;
    let mut months =
        partition_sizes(c, ["tsample_block"; 2], per_block.unwrap_or(forecast::DEFAULT_SAMPLES_PER_DAY))
            .await?;
    add_unconverted(&mut months, &rows);
    Ok(months)
}

/// Estimates the time of the oldest sample from the rows of the first modules created, and from the oldest block.
async fn oldest_sample(c: &mut MySqlConnection, layout: Layout) -> Result<Option<i64>, sqlx::Error> {
    let sql = format!(
        "SELECT MIN((SELECT d.utimestamp FROM {} d WHERE d.id_agent_module=m.id_agent_module ORDER BY d.utimestamp \
         LIMIT 1)) FROM (SELECT id_agent_module FROM tagent_module ORDER BY id_agent_module LIMIT 50) m",
        layout.row_table()
    );
    let row: Option<i64> = sqlx::query_scalar(AssertSqlSafe(sql)).fetch_one(&mut *c).await?;
    if layout == Layout::Rows {
        return Ok(row);
    }
    let other = match sqlx::query_scalar(OLDEST_BLOCK_OWNER).fetch_optional(&mut *c).await? {
        Some(id) => {
            samples::first(c, ModuleId(id), i64::MIN..i64::MAX, 1).await?.first().map(|sample| sample.at)
        }
        None => sqlx::query_scalar(FIRST_LOGGED).fetch_optional(c).await?,
    };
    Ok(row.into_iter().chain(other).min())
}

impl Store {
    /// Returns the size of the stored numeric samples.
    #[boxed]
    pub async fn sample_sizes(&self) -> Result<SampleSizes, StoreError> {
        read!(self, "reading partition sizes", |c| {
            let layout = samples::layout(c).await?;
            let expected: Vec<(u16, i64, f64)> =
                sqlx::query_as(EXPECTED_PER_DAY).bind(AGENT_NAME).fetch_all(&mut *c).await?;
            let is_regular_numeric = |id: u16| {
                ModuleType::from_id(id).is_some_and(|one| one.kind() != ValueKind::Text && !one.is_async())
            };
            let regular = || expected.iter().filter(|row| is_regular_numeric(row.0));
            let modules = u32::try_from(regular().map(|row| row.1).sum::<i64>()).unwrap_or(u32::MAX);
            let months = month_sizes(c, layout, modules).await?;
            Ok(SampleSizes {
                oldest: oldest_sample(c, layout).await?.or_else(|| estimated_start(&months)),
                months,
                expected_per_day: regular().map(|row| row.2).sum(),
                modules,
                has_row_layout: layout == Layout::Rows,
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
    fn unconverted_rows_count_with_their_future_size() {
        let mut sizes = samples(0);
        sizes.months[2] = PartitionSize { until: 90 * DAY_S, rows: 0, bytes: 0 };
        add_unconverted(&mut sizes.months, &samples(0).months);
        assert_eq!(sizes.growth(75 * DAY_S), Some(DailyGrowth { rows: 1000.0, bytes: 4000.0 }));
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
