//! Deletes the numeric samples of months that have expired.

use super::rows::Database;
use super::{PurgeOutcome, partitions};
use crate::db::pool::{read, run};
use crate::db::samples::expiry;
use crate::db::transaction::fenced;
use crate::{CommitError, Store, StoreError, Writer};
use std::ops::Range;
use std::time::Duration;
use tokio::time::Instant;

/// Time limit for one run.
const TIME_LIMIT: Duration = Duration::from_secs(180);

impl Store {
    /// Creates the upcoming partitions, and returns how many expired months it has dropped.
    pub(super) async fn maintain_partitions(
        &self,
        w: &Writer,
        now: i64,
        expired: Option<&Range<i64>>,
    ) -> Result<u32, CommitError> {
        // Check the fence, as for any write, because dropping a partition cannot be undone.
        fenced!(self, w, "checking the fence", |_c| Ok(()))?;
        let mut conn = self.acquire().await.map_err(CommitError::NotCommitted)?;
        run!(conn, "maintaining partitions", |c| partitions::maintain(c, now, expired).await)
            .map_err(CommitError::NotCommitted)
    }

    /// Deletes the expired samples that are still in the log, or share a partition with a later month.
    pub(super) async fn purge_stray_samples(
        &self,
        w: &Writer,
        expired: &Range<i64>,
        purged: &mut PurgeOutcome,
    ) -> Result<(), CommitError> {
        let (months, deadline) = (partitions::whole_months(expired), Instant::now() + TIME_LIMIT);
        loop {
            let modules = self.stray_modules(expired, &months).await.map_err(CommitError::NotCommitted)?;
            if modules.is_empty() {
                return Ok(());
            }
            if !Database::Main(self, w).delete_numbers(&modules, &months, deadline, purged).await? {
                purged.has_more = true;
                return Ok(());
            }
        }
    }

    async fn stray_modules(&self, expired: &Range<i64>, months: &Range<i64>) -> Result<Vec<u32>, StoreError> {
        read!(self, "finding expired samples", |c| {
            // Waiting for a postponed drop is much cheaper than deleting its blocks.
            if months.is_empty() || partitions::first_expired(c, expired).await?.is_some() {
                return Ok(Vec::new());
            }
            Ok(expiry::modules_within(c, months).await?)
        })
    }
}
