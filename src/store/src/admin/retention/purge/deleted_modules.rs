//! Deletes the samples of modules that no longer exist. They are found by their gaps in the sequence of module IDs, so
//! that it does not matter when or by which version a module was deleted.

use super::PurgeOutcome;
use super::rows::{Database, SAMPLES};
use crate::db::pool::run;
use crate::db::statements::statements;
use crate::{CommitError, Store, Writer};
use std::ops::RangeInclusive;
use std::time::Duration;
use tokio::time::Instant;

/// Number of consecutive module IDs that are examined together.
const IDS_PER_QUERY: u32 = 5000;
/// Time limit for one run.
const TIME_LIMIT: Duration = Duration::from_secs(180);

statements! {
    HIGHEST_MODULE = "SELECT MAX(id_agent_module) FROM tagent_module";
    EXISTING_MODULES = "SELECT id_agent_module FROM tagent_module WHERE id_agent_module>=? AND id_agent_module<=? \
        ORDER BY id_agent_module";
}

impl Store {
    pub(super) async fn highest_module_id(&self) -> Result<u32, CommitError> {
        let mut conn = self.acquire().await.map_err(CommitError::NotCommitted)?;
        run!(conn, "reading the highest module ID", |c| {
            Ok(sqlx::query_scalar::<_, Option<u32>>(HIGHEST_MODULE).fetch_one(&mut *c).await?.unwrap_or(0))
        })
        .map_err(CommitError::NotCommitted)
    }

    async fn unused_module_ids(&self, ids: RangeInclusive<u32>) -> Result<Vec<u32>, CommitError> {
        let mut conn = self.acquire().await.map_err(CommitError::NotCommitted)?;
        let existing: Vec<u32> = run!(conn, "reading module IDs", |c| {
            Ok(sqlx::query_scalar(EXISTING_MODULES)
                .bind(ids.start())
                .bind(ids.end())
                .fetch_all(&mut *c)
                .await?)
        })
        .map_err(CommitError::NotCommitted)?;
        Ok(ids.filter(|id| existing.binary_search(id).is_err()).collect())
    }

    /// Deletes the samples of deleted modules from the main database, up to the highest ID that this cluster has used.
    pub(super) async fn purge_deleted_modules(
        &self,
        w: &Writer,
        highest_id: u32,
        purged: &mut PurgeOutcome,
    ) -> Result<(), CommitError> {
        let (database, deadline) = (Database::Main(self, w), Instant::now() + TIME_LIMIT);
        for rows in SAMPLES {
            let mut last = 0;
            while let Some(first) = database.next_owner(rows, last).await?.filter(|id| *id <= highest_id) {
                last = first.saturating_add(IDS_PER_QUERY - 1).min(highest_id);
                let unused = self.unused_module_ids(first..=last).await?;
                let mut deleted = database.owners(rows, &unused, i64::MAX).await?;
                if deleted.is_empty() {
                    continue;
                }
                // A module may have been created, and have stored a sample, between the two queries.
                let unused = self.unused_module_ids(first..=last).await?;
                deleted.retain(|id| unused.binary_search(id).is_ok());
                if !database.delete(rows, &deleted, i64::MAX, deadline, purged).await? {
                    purged.has_more = true;
                    return Ok(());
                }
            }
        }
        Ok(())
    }
}
