//! Archives old samples to the history database in batches. Every step is idempotent: rows have unique keys,
//! and a row is deleted from the main database only after it was found in the history database.

use super::events;
use super::plan::{ArchiveState, Progress};
use super::target::HistoryTarget;
use crate::admin::retention::purge::partitions;
use crate::db::bulk::{delete_samples_sql, pad_keys, placeholders};
use crate::db::columns::Reader;
use crate::db::pool::run;
use crate::db::transaction::{TxAbort, fenced};
use crate::{CommitError, HistorySettings, Store, StoreError, Writer, boxed};
use elpis_monitor::Value;
use elpis_monitor::clock::ClockHistory;
use sqlx::AssertSqlSafe;
use sqlx::mysql::{MySqlConnection, MySqlRow};
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

/// Size of the range of module IDs that is processed together. Not all IDs in the range need be in use.
const MODULE_RANGE: u32 = 100;
/// Maximum number of rows in one delete, so that they are locked only briefly.
const DELETE_BATCH_SIZE: usize = 500;
/// Maximum number of text samples in a batch, because they are large.
const MAX_TEXT_BATCH_SIZE: u32 = 300;

/// Returns the table for text or numeric samples, which has the same name in both databases.
pub(super) fn table(is_text: bool) -> &'static str {
    if is_text { "tagent_data_string" } else { "tagent_data" }
}

/// Builds the query for the next module that has samples, which reads only the index. A query for a list of
/// modules could too, but with stale statistics the optimizer scans all samples for it.
fn next_module_sql(table: &str) -> String {
    format!("SELECT MIN(id_agent_module) FROM {table} WHERE id_agent_module>?")
}

fn old_samples_sql(table: &str) -> String {
    format!(
        "SELECT id_agent_module, utimestamp, n, data FROM {table} WHERE id_agent_module IN ({}) AND utimestamp<? \
         ORDER BY id_agent_module, utimestamp, n LIMIT ?",
        placeholders(MODULE_RANGE as usize)
    )
}

/// Builds the query for a module's remaining old samples after a given row.
fn remaining_samples_sql(table: &str) -> String {
    format!(
        "SELECT id_agent_module, utimestamp, n, data FROM {table} WHERE id_agent_module=? AND utimestamp<? \
         AND (utimestamp>? OR (utimestamp=? AND n>?)) ORDER BY utimestamp, n LIMIT ?"
    )
}

#[cfg(feature = "testdb")]
pub(crate) fn test_statements() -> Vec<String> {
    let for_table = |table| {
        [
            next_module_sql(table),
            old_samples_sql(table),
            remaining_samples_sql(table),
            delete_samples_sql(table),
        ]
    };
    [false, true]
        .into_iter()
        .flat_map(|is_text| for_table(table(is_text)))
        .chain(events::test_statements())
        .collect()
}

/// Module, time, ordinal.
pub(super) type SampleKey = (u32, i64, u16);
pub(super) type Sample = (SampleKey, Value);

pub(super) fn parse_sample(row: &MySqlRow, is_text: bool) -> Result<Sample, sqlx::Error> {
    let mut r = Reader::new(row);
    let key = (r.take()?, r.take()?, r.take()?);
    Ok((key, if is_text { Value::Text(r.take()?) } else { Value::Number(r.take()?) }))
}

pub(super) fn keys_json(rows: &[SampleKey]) -> String {
    serde_json::to_string(rows).unwrap_or_default()
}

/// Statistics of one archiving run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ArchiveStats {
    /// Number of samples copied.
    pub copied: u64,
    /// Number of archived samples deleted from the main database.
    pub deleted: u64,
    /// Number of samples and events deleted from the main database because they were past the history retention.
    pub expired: u64,
    /// Number of events copied.
    pub events_copied: u64,
    /// Number of archived events deleted from the main database.
    pub events_deleted: u64,
    /// Whether the run reached its time limit before the pass was complete.
    pub has_more: bool,
    /// Whether there was nothing to do, because the copied samples are still within the overlap period.
    pub is_idle: bool,
}

impl Store {
    /// Archives data that is old enough, for about `time_limit`. `None` = no history database is configured,
    /// or archiving is off.
    #[boxed]
    pub async fn archive_history(
        &self,
        w: &Writer,
        now: i64,
        time_limit: Duration,
    ) -> Result<Option<ArchiveStats>, CommitError> {
        let deadline = Instant::now() + time_limit;
        let history = self.history_settings().await.map_err(CommitError::NotCommitted)?;
        // Failing makes the pause visible wherever failed jobs are reported.
        if let Some(notice) = history.hold_notice().filter(|_| history.hold.paused) {
            return Err(CommitError::NotCommitted(StoreError::History(notice)));
        }
        if !history.enabled {
            return Ok(None);
        }
        let mut progress = self.saved_state::<Progress>(w).await?.for_database(&history.id);
        let mut stats = ArchiveStats { is_idle: true, ..ArchiveStats::default() };
        let clock = &self.clock(now).await.map_err(CommitError::NotCommitted)?;
        let mut target = None;
        if history.runs_on_nodes() {
            let target = target.insert(HistoryTarget::connect(&history).await?);
            if target.is_disk_low().await? {
                // Purge now instead of at the end of the pass, because the pass cannot finish without free
                // space.
                target.purge(false, clock).await?;
                target.purge(true, clock).await?;
                target.purge_events(clock).await?;
            }
        }
        for (is_text, days) in [(false, history.days), (true, history.text_days)] {
            let next = progress.samples(is_text).start_or_resume_pass(clock, days, history.overlap_h);
            let Some(next) = next.filter(|_| days > 0 && !stats.has_more) else { continue };
            *progress.samples_mut(is_text) = next;
            let target = match &mut target {
                Some(target) => target,
                none => none.insert(HistoryTarget::connect(&history).await?),
            };
            let archiver =
                SampleArchiver { main: self, target, history: &history, w, is_text, clock, deadline };
            archiver.run(&mut progress, &mut stats).await?;
        }
        let next = progress.events.start_or_resume_pass(clock, history.event_days, history.overlap_h);
        if let Some(next) = next.filter(|_| history.event_days > 0 && !stats.has_more) {
            progress.events = next;
            let target = match &mut target {
                Some(target) => target,
                none => none.insert(HistoryTarget::connect(&history).await?),
            };
            let archiver =
                events::EventArchiver { main: self, target, history: &history, w, clock, deadline };
            archiver.run(&mut progress, &mut stats).await?;
        }
        Ok(Some(stats))
    }
}

pub(super) async fn save_progress(main: &Store, w: &Writer, progress: &Progress) -> Result<(), CommitError> {
    let json = serde_json::to_string(progress).unwrap_or_default();
    main.record_events(w, &[], &json).await
}

/// Archives either numeric or text samples.
struct SampleArchiver<'a> {
    main: &'a Store,
    target: &'a HistoryTarget<'a>,
    history: &'a HistorySettings,
    w: &'a Writer,
    is_text: bool,
    clock: &'a ClockHistory,
    /// The approximate time at which the run stops.
    deadline: Instant,
}

impl SampleArchiver<'_> {
    async fn run(&self, progress: &mut Progress, stats: &mut ArchiveStats) -> Result<(), CommitError> {
        let started = Instant::now();
        let before = progress.samples(self.is_text).clone();
        let interrupted_at = before.pass.as_ref().map_or(0, |pass| pass.begun);
        stats.is_idle = false;
        if !self.is_text {
            let mut conn = self.main.acquire().await.map_err(CommitError::NotCommitted)?;
            let partitions = run!(conn, "listing monthly partitions", |c| partitions::list(c).await)
                .map_err(CommitError::NotCommitted)?;
            drop(conn);
            self.target.mirror_partitions(&partitions).await?;
        }
        // Save the progress first: readers must know about it before the first row is deleted.
        self.save_progress(progress).await?;
        while let Some(pass) = &progress.samples(self.is_text).pass {
            if Instant::now() >= self.deadline {
                stats.has_more = true;
                break;
            }
            if let Some(first) =
                self.next_module_with_samples(pass.done).await.map_err(CommitError::NotCommitted)?
            {
                let modules: Vec<u32> = (first..=first.saturating_add(MODULE_RANGE - 1)).collect();
                self.archive_modules(progress, &modules, interrupted_at).await?;
            } else {
                let elapsed_s = i64::try_from(started.elapsed().as_secs()).unwrap_or(0);
                progress.samples_mut(self.is_text).finish_pass(self.clock.now() + elapsed_s);
            }
            self.save_progress(progress).await?;
        }
        if !stats.has_more {
            self.clean_up().await?;
        }
        let after = progress.samples(self.is_text);
        stats.copied += after.rows - before.rows;
        stats.deleted += after.deleted - before.deleted;
        stats.expired += after.expired - before.expired;
        Ok(())
    }

    async fn save_progress(&self, progress: &Progress) -> Result<(), CommitError> {
        save_progress(self.main, self.w, progress).await
    }

    /// Cleans up after a pass: deletes expired data from the history database, and merges empty monthly
    /// partitions in the main database.
    async fn clean_up(&self) -> Result<(), CommitError> {
        self.target.purge(self.is_text, self.clock).await?;
        if !self.is_text {
            let oldest = self.clock.cutoff_days(self.history.days);
            let mut conn = self.main.acquire().await.map_err(CommitError::NotCommitted)?;
            run!(conn, "merging empty monthly partitions", |c| partitions::merge_empty(c, oldest).await)
                .map_err(CommitError::NotCommitted)?;
        }
        Ok(())
    }

    async fn next_module_with_samples(&self, after: u32) -> Result<Option<u32>, StoreError> {
        let mut conn = self.main.acquire().await?;
        run!(conn, "reading which modules have samples", |c| {
            let query = sqlx::query_scalar(AssertSqlSafe(next_module_sql(table(self.is_text))));
            Ok(query.bind(after).fetch_one(&mut *c).await?)
        })
    }

    async fn read_old_samples(
        &self,
        modules: &[u32],
        cutoff: i64,
        max_rows: u32,
    ) -> Result<Vec<Sample>, StoreError> {
        let mut conn = self.main.acquire().await?;
        run!(conn, "reading old samples", |c| {
            let mut query = sqlx::query(AssertSqlSafe(old_samples_sql(table(self.is_text))));
            for module in pad_keys(modules, MODULE_RANGE as usize) {
                query = query.bind(*module);
            }
            let rows = query.bind(cutoff).bind(max_rows).fetch_all(&mut *c).await?;
            Ok(rows.iter().map(|row| parse_sample(row, self.is_text)).collect::<Result<_, _>>()?)
        })
    }

    /// Reads a module's remaining old samples after this row.
    async fn read_remaining_samples(
        &self,
        last: SampleKey,
        cutoff: i64,
        max_rows: u32,
    ) -> Result<Vec<Sample>, StoreError> {
        let mut conn = self.main.acquire().await?;
        run!(conn, "reading old samples", |c| {
            let query = sqlx::query(AssertSqlSafe(remaining_samples_sql(table(self.is_text))))
                .bind(last.0)
                .bind(cutoff);
            let query = query.bind(last.1).bind(last.1).bind(last.2).bind(max_rows);
            let rows = query.fetch_all(&mut *c).await?;
            Ok(rows.iter().map(|row| parse_sample(row, self.is_text)).collect::<Result<_, _>>()?)
        })
    }

    /// Archives the samples of a range of modules. At least the first module is processed, as far as time
    /// permits.
    async fn archive_modules(
        &self,
        progress: &mut Progress,
        modules: &[u32],
        interrupted_at: u32,
    ) -> Result<(), CommitError> {
        let (cutoff, at) =
            progress.samples(self.is_text).pass.as_ref().map_or((0, None), |pass| (pass.cutoff, pass.at));
        let batch_size = if self.is_text {
            self.history.batch_size.min(MAX_TEXT_BATCH_SIZE)
        } else {
            self.history.batch_size
        };
        let is_full = |rows: &[Sample]| rows.len() >= batch_size as usize;
        let failed = CommitError::NotCommitted;
        let (mut rows, mut done) = match at {
            Some(last) => {
                (self.read_remaining_samples(last, cutoff, batch_size).await.map_err(failed)?, last.0)
            }
            None => {
                let rows = self.read_old_samples(modules, cutoff, batch_size).await.map_err(failed)?;
                (rows, modules.last().copied().unwrap_or(u32::MAX))
            }
        };
        if let (None, true, Some(last)) = (at, is_full(&rows), rows.last().map(|row| row.0.0)) {
            // The last module may have more rows, so leave it for the next call unless it is the only one.
            let before = rows.partition_point(|row| row.0.0 < last);
            if before > 0 {
                rows.truncate(before);
                done = rows.last().map_or(done, |row| row.0.0);
            } else {
                done = last;
            }
        }
        if let (Some(pass), false) = (&mut progress.samples_mut(self.is_text).pass, rows.is_empty()) {
            pass.begun = done;
            self.save_progress(progress).await?;
        }
        loop {
            let more = is_full(&rows);
            self.archive_batch(progress.samples_mut(self.is_text), &rows, interrupted_at).await?;
            let (true, Some(last)) = (more, rows.last().map(|row| row.0)) else { break };
            if Instant::now() >= self.deadline {
                if let Some(pass) = &mut progress.samples_mut(self.is_text).pass {
                    // This run has not copied any of the remaining rows.
                    (pass.at, pass.begun) = (Some(last), pass.done.max(interrupted_at));
                }
                return Ok(());
            }
            rows = self.read_remaining_samples(last, cutoff, batch_size).await.map_err(failed)?;
        }
        if let Some(pass) = &mut progress.samples_mut(self.is_text).pass {
            (pass.done, pass.begun, pass.at) = (done, done, None);
        }
        Ok(())
    }

    /// Copies and verifies the samples that the history database does not have yet. Deletes samples from the
    /// main database if they were archived long enough ago, or are already past the history database's
    /// retention.
    async fn archive_batch(
        &self,
        state: &mut ArchiveState,
        rows: &[Sample],
        interrupted_at: u32,
    ) -> Result<(), CommitError> {
        if rows.is_empty() {
            return Ok(());
        }
        let oldest = self.target.sample_cutoff(self.is_text, self.clock);
        let (expired, rows): (Vec<&Sample>, Vec<&Sample>) = rows.iter().partition(|row| row.0.1 < oldest);
        let all: Vec<SampleKey> = rows.iter().map(|row| row.0).collect();
        let archived = self.target.find(self.is_text, &all).await?;
        let (known, new): (Vec<&Sample>, Vec<&Sample>) =
            rows.into_iter().partition(|row| archived.contains_key(&row.0));
        let (known, late): (Vec<&Sample>, Vec<&Sample>) =
            known.into_iter().partition(|row| archived.get(&row.0) == Some(&row.1));
        let mut known: Vec<SampleKey> = known.into_iter().map(|row| row.0).collect();
        self.target.add(self.is_text, &new).await?;
        let mut copied = new.len();
        if !late.is_empty() {
            let (found, renumbered) = self.target.renumber_late_samples(self.is_text, &late).await?;
            self.target.add(self.is_text, &renumbered.iter().collect::<Vec<_>>()).await?;
            copied += renumbered.len();
            known.extend(found);
        }
        state.rows += copied as u64;
        let to_delete = known.into_iter().filter(|key| state.may_delete(interrupted_at, key.0, key.1));
        let to_delete: Vec<SampleKey> = to_delete.collect();
        let expired: Vec<SampleKey> = expired.iter().map(|row| row.0).collect();
        for (keys, count) in [(&expired, &mut state.expired), (&to_delete, &mut state.deleted)] {
            for part in keys.chunks(DELETE_BATCH_SIZE) {
                *count += self.delete(part).await?;
            }
        }
        if copied > 0 || !to_delete.is_empty() || !expired.is_empty() {
            let pause = Duration::from_secs(self.history.delay_s.into());
            sleep_until((Instant::now() + pause).min(self.deadline)).await;
        }
        Ok(())
    }

    async fn delete(&self, rows: &[SampleKey]) -> Result<u64, CommitError> {
        let json = keys_json(rows);
        let deleted: Result<u64, TxAbort> = fenced!(self.main, self.w, "deleting archived samples", |c| {
            let c: &mut MySqlConnection = c;
            let query = sqlx::query(AssertSqlSafe(delete_samples_sql(table(self.is_text)))).bind(&json);
            Ok(query.execute(&mut *c).await?.rows_affected())
        });
        Ok(deleted?)
    }
}
