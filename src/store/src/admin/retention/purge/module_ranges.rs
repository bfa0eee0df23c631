//! Splits the module IDs into ranges, so that no statement of a purge has to examine all modules within its timeout.

use crate::db::pool::run;
use crate::db::statements::statements;
use crate::{CommitError, Store};

/// Number of modules in a range.
const MODULES_PER_RANGE: u32 = 10_000;

statements! {
    NEXT_RANGE_START = "SELECT id_agent_module FROM tagent_module FORCE INDEX (PRIMARY) \
        WHERE delete_pending=0 AND id_agent_module>=? ORDER BY id_agent_module LIMIT 1 OFFSET ?";
}

/// The first and the last ID of a range, for `BETWEEN ? AND ?`.
pub(crate) type ModuleRange = [i64; 2];

impl Store {
    /// Returns ranges that cover every possible module ID, including those of deleted modules.
    pub(super) async fn module_ranges(&self) -> Result<Vec<ModuleRange>, CommitError> {
        let mut conn = self.acquire().await.map_err(CommitError::NotCommitted)?;
        let (mut ranges, mut first) = (Vec::new(), 0);
        loop {
            let next: Option<u32> = run!(conn, "splitting the module IDs", |c| {
                let query = sqlx::query_scalar(NEXT_RANGE_START).bind(first).bind(MODULES_PER_RANGE);
                Ok(query.fetch_optional(&mut *c).await?)
            })
            .map_err(CommitError::NotCommitted)?;
            ranges.push([first, i64::from(next.map_or(u32::MAX, |next| next - 1))]);
            let Some(next) = next else { return Ok(ranges) };
            first = i64::from(next);
        }
    }
}
