//! `tsample_log`, to which new samples are appended. The modules of a bucket share rows, and therefore pages.

use super::log_row::{self, LogRow, PERIOD_S, SAMPLE_BYTES};
use super::sql::{self, once};
use super::{Layout, Sample, bucket_of};
use crate::db::bulk::Bulk;
use crate::db::columns::Reader;
use elpis_monitor::ModuleId;
use futures_util::TryStreamExt;
use sqlx::mysql::MySqlConnection;
use std::hash::{BuildHasher, RandomState};
use std::ops::Range;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicI64, Ordering};

/// Maximum number of keys in one statement.
const KEYS_PER_DELETE: usize = 10_000;

pub(super) const INSERT: Bulk = Bulk {
    head: "INSERT INTO tsample_log (bucket, last_at, id, samples) VALUES ",
    row: "(?,?,?,?)",
    tail: " ON DUPLICATE KEY UPDATE samples=VALUES(samples)",
    idempotent: true,
};
pub(super) const DELETE: &str = "DELETE l FROM JSON_TABLE(?, '$[*]' COLUMNS (bucket INT UNSIGNED PATH '$[0]', last_at BIGINT PATH '$[1]', \
    id BIGINT PATH '$[2]')) v STRAIGHT_JOIN tsample_log l FORCE INDEX (PRIMARY) \
    ON l.bucket=v.bucket AND l.last_at=v.last_at AND l.id=v.id";

/// Distinguishes the rows of one bucket and second. Each process starts at a random number.
static NEXT_ID: LazyLock<AtomicI64> =
    LazyLock::new(|| AtomicI64::new((RandomState::new().hash_one(0) >> 2) as i64));

pub(super) async fn append(
    c: &mut MySqlConnection,
    layout: Layout,
    samples: Vec<(ModuleId, Sample)>,
) -> Result<(), sqlx::Error> {
    save(c, layout, log_row::arrange(samples, layout, || NEXT_ID.fetch_add(1, Ordering::Relaxed))).await
}

/// Inserts or replaces rows, and deletes those without samples.
pub(super) async fn save(
    c: &mut MySqlConnection,
    layout: Layout,
    rows: Vec<LogRow>,
) -> Result<(), sqlx::Error> {
    let (empty, rows): (Vec<_>, Vec<_>) = rows.into_iter().partition(|row| row.samples.is_empty());
    for empty in empty.chunks(KEYS_PER_DELETE) {
        let keys =
            sql::join(empty.iter().map(|row| format!("[{},{},{}]", row.bucket, row.last_at, row.id)), ",");
        sqlx::query(DELETE).bind(format!("[{keys}]")).execute(&mut *c).await?;
    }
    INSERT
        .run(
            c,
            &rows,
            |row| row.samples.len() * SAMPLE_BYTES + 32,
            |q, row| {
                q.add(row.bucket);
                q.add(row.last_at);
                q.add(row.id);
                q.add(row.encode(layout));
            },
        )
        .await
}

/// Returns the condition for the rows that may have samples of these modules and times.
pub(super) fn within(modules: &[ModuleId], range: &Range<i64>) -> String {
    let (from, to) = sql::bounds(range);
    let end = ((to - 1).div_euclid(PERIOD_S) + 1) * PERIOD_S;
    let buckets = sql::list(modules.iter().copied().map(bucket_of));
    format!("(bucket IN ({buckets}) AND last_at>={from} AND last_at<{end})")
}

pub(super) fn select(condition: &str, limit: usize) -> String {
    format!(
        "SELECT bucket, last_at, id, samples FROM tsample_log FORCE INDEX (PRIMARY) WHERE {condition} \
         ORDER BY bucket, last_at, id LIMIT {limit}"
    )
}

/// Passes up to `limit` rows to `visit`, by bucket and time.
pub(super) async fn scan(
    c: &mut MySqlConnection,
    condition: &str,
    limit: usize,
    visit: &mut (dyn FnMut(LogRow) + Send),
) -> Result<(), sqlx::Error> {
    let mut rows = once(select(condition, limit)).fetch(c);
    while let Some(row) = rows.try_next().await? {
        let mut r = Reader::new(&row);
        let (bucket, last_at, id, bytes): (_, _, _, Vec<u8>) = (r.take()?, r.take()?, r.take()?, r.take()?);
        visit(LogRow::decode(bucket, last_at, id, &bytes).ok_or_else(|| {
            let row = format!("the row of tsample_log with bucket={bucket} and id={id}");
            sql::damaged(format!("{row} is damaged; restore a backup, or delete that row"))
        })?);
    }
    Ok(())
}
