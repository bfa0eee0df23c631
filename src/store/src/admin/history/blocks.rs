//! Switches the history database to blocks, and converts its rows.
//!
//! This is not a migration. Older versions refuse a database with a migration that they do not know, and an account
//! without `CREATE VIEW` keeps the row layout.

use super::archiver::ArchiveStats;
use super::setup::may_create_views;
use super::target::{HistoryTarget, history_transaction};
use crate::admin::retention::purge::partitions;
use crate::db::pool::read;
use crate::db::samples::switch::switch_to;
use crate::db::samples::{self, Layout};
use crate::{CommitError, Store, StoreError, boxed};
use sqlx::mysql::MySqlConnection;
use sqlx::{AssertSqlSafe, Executor};
use tokio::time::{Instant, sleep};

const CREATE_TABLES: &str = include_str!("blocks/tables.sql");
const BLOCK_SAMPLES: &str = include_str!("blocks/samples.sql");
const AND_ROW_SAMPLES: &str = "UNION ALL SELECT id_agent_module, utimestamp, n, data, utimestamp DIV 86400*86400, \
    utimestamp DIV 86400*86400 + 86400 FROM tsample_row";
const LAST_ROW_MODULE: &str = "SELECT MAX(id_agent_module) FROM tsample_row";
const VIEW_KIND: &str = "SELECT value FROM tconfig WHERE token='sample_view' AND EXISTS \
    (SELECT 1 FROM information_schema.tables WHERE table_schema=DATABASE() AND table_name='tsample')";
/// A backup sets this time while it copies the database. The lock makes it wait for the current batch.
const IS_PAUSED: &str = "SELECT CAST(CAST(value AS SIGNED)>UNIX_TIMESTAMP() AS SIGNED) FROM tconfig \
    WHERE token='conversion_paused_until' LOCK IN SHARE MODE";

/// The result of one transaction of the conversion.
enum Step {
    Converted { next: u32, count: u64 },
    Paused,
    Done,
}

/// Creates or replaces the view `tsample`. It includes the row table only while that has rows, because the server
/// materializes a union for all modules when it is joined.
async fn update_view(c: &mut MySqlConnection) -> Result<(), StoreError> {
    let last_module: Option<u32> = sqlx::query_scalar(LAST_ROW_MODULE).fetch_one(&mut *c).await?;
    let (kind, rows) =
        if last_module.is_some() { ("rows and blocks", AND_ROW_SAMPLES) } else { ("blocks", "") };
    let current: Option<String> = sqlx::query_scalar(VIEW_KIND).fetch_optional(&mut *c).await?;
    if current.as_deref() != Some(kind) {
        // To replace a view, MariaDB would change the owner of a file, which its service may not do.
        let sql = format!(
            "DROP VIEW IF EXISTS tsample; CREATE SQL SECURITY INVOKER VIEW tsample AS\n{BLOCK_SAMPLES}{rows}; \
             UPDATE tconfig SET value='{kind}' WHERE token='sample_view'"
        );
        c.execute(AssertSqlSafe(sql)).await?;
    }
    Ok(())
}

async fn layout_of(store: &Store) -> Result<Layout, StoreError> {
    read!(store, "reading the sample layout", |c| Ok(samples::layout(c).await?))
}

impl HistoryTarget<'_> {
    /// Switches to the main database's layout once that has blocks, which rules out a rollback. Also repairs the views.
    #[boxed]
    pub(super) async fn follow_layout(&self, main: &Store) -> Result<(), CommitError> {
        let layout = layout_of(main).await.map_err(CommitError::NotCommitted)?;
        if layout < Layout::Blocks {
            return Ok(());
        }
        self.set_up_blocks(layout).await.map_err(|error| self.commit_error(&error))
    }

    /// Does nothing without the privilege, which the history database's status reports.
    async fn set_up_blocks(&self, layout: Layout) -> Result<(), StoreError> {
        if !read!(self.store, "reading the account's privileges", |c| may_create_views(
            c,
            &self.history.name
        )
        .await)?
        {
            return Ok(());
        }
        read!(self.store, "creating the tables for sample blocks", |c| {
            if samples::layout(c).await? == Layout::Rows {
                c.execute(CREATE_TABLES).await?;
            }
            update_view(c).await
        })?;
        match read!(self.store, "switching to sample blocks", |c| switch_to(c, layout).await) {
            Err(StoreError::Conflict(why)) => {
                tracing::info!(
                    why,
                    "the history database's switch to blocks is postponed until the next run"
                );
                Ok(())
            }
            result => result,
        }
    }

    /// Converts rows to blocks until `deadline`, and frees their space once none are left.
    #[boxed]
    pub(super) async fn convert(
        &self,
        now: i64,
        deadline: Instant,
        stats: &mut ArchiveStats,
    ) -> Result<(), CommitError> {
        let failed = |error: StoreError| self.commit_error(&error);
        let layout = layout_of(&self.store).await.map_err(failed)?;
        if layout < Layout::Blocks {
            return Ok(());
        }
        let prepare = async {
            read!(self.store, "creating monthly partitions", |c| partitions::prepare_conversion(c, now).await)
        };
        let is_done = prepare.await.map_err(failed)? && self.convert_rows(deadline, stats).await?;
        stats.has_more |= !is_done;
        stats.is_idle &= is_done && stats.converted == 0;
        if !is_done {
            return Ok(());
        }
        let shrink = async {
            read!(self.store, "freeing the space of converted rows", |c| partitions::shrink_row_table(c)
                .await)
        };
        shrink.await.map_err(failed)?;
        if stats.converted > 0 {
            self.set_up_blocks(layout).await.map_err(failed)?;
        }
        Ok(())
    }

    /// Returns whether all rows are converted.
    async fn convert_rows(&self, deadline: Instant, stats: &mut ArchiveStats) -> Result<bool, CommitError> {
        let mut after = 0;
        loop {
            let started = Instant::now();
            let step = history_transaction!(self, "converting samples to blocks", |c| {
                if sqlx::query_scalar::<_, i64>(IS_PAUSED).fetch_optional(&mut *c).await? == Some(1) {
                    return Ok(Step::Paused);
                }
                Ok(samples::convert(c, after)
                    .await?
                    .map_or(Step::Done, |(next, count)| Step::Converted { next, count }))
            })?;
            let Step::Converted { next, count } = step else { return Ok(matches!(step, Step::Done)) };
            (after, stats.converted) = (next, stats.converted + count);
            if Instant::now() >= deadline {
                return Ok(false);
            }
            self.ensure_free_space().await?;
            // Leave half of the time to readers and to the replica.
            sleep(started.elapsed()).await;
        }
    }
}
