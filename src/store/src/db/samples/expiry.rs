//! Finds expired samples that dropping a partition does not delete.

use super::{BUCKET_MODULES, Layout, layout};
use crate::db::statements::statements;
use sqlx::mysql::MySqlConnection;
use std::collections::BTreeSet;
use std::ops::Range;

statements! {
    BLOCK_OWNERS = "SELECT id_agent_module FROM tsample_block FORCE INDEX (PRIMARY) \
        WHERE is_open IN (0, 1) AND day>=? AND day<? LIMIT 1000";
    LOG_BUCKETS = "SELECT bucket, MIN(last_at) FROM tsample_log WHERE last_at>=? AND last_at<? GROUP BY bucket LIMIT 100";
}

/// Returns some of the modules that may have blocks or logged samples within these whole days; none only if no module has.
pub(crate) async fn modules_within(
    c: &mut MySqlConnection,
    days: &Range<i64>,
) -> Result<Vec<u32>, sqlx::Error> {
    if layout(c).await? == Layout::Rows {
        return Ok(Vec::new());
    }
    let buckets: Vec<(u32, i64)> =
        sqlx::query_as(LOG_BUCKETS).bind(days.start).bind(days.end).fetch_all(&mut *c).await?;
    let owners: Vec<u32> =
        sqlx::query_scalar(BLOCK_OWNERS).bind(days.start).bind(days.end).fetch_all(c).await?;
    let firsts = buckets.into_iter().map(|(bucket, _)| bucket.saturating_mul(BUCKET_MODULES));
    let logged = firsts.flat_map(|first| first..=(first | (BUCKET_MODULES - 1)));
    Ok(Vec::from_iter(logged.chain(owners).collect::<BTreeSet<_>>()))
}
