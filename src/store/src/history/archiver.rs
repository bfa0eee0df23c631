//! Archives old samples to the history database in batches. Every step is idempotent: rows have unique keys,
//! and a row is deleted from the main database only after it was found in the history database.

use super::events;
use super::plan::{Course, Progress};
use super::target::There;
use crate::batch::{Stop, fenced};
use crate::bulk::marks;
use crate::columns::Reader;
use crate::late_samples::needless;
use crate::load::fill;
use crate::pool::run;
use crate::purge::partitions;
use crate::{CommitError, History, Store, StoreError, Writer};
use elpis_monitor::Value;
use sqlx::AssertSqlSafe;
use sqlx::mysql::{MySqlConnection, MySqlRow};
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

/// Size of the range of module IDs that is processed together. Not all IDs in the range need be in use.
const MODULES: u32 = 100;
/// Maximum number of rows in one delete, so that they are locked only briefly.
const DELETE: usize = 500;
/// Maximum number of text samples in a batch, because they are large.
const TEXTS: u32 = 300;
const DAY: i64 = 86_400;

/// Returns the table for text or numeric samples, which has the same name in both databases.
pub(super) fn table(texts: bool) -> &'static str {
    if texts { "tagent_data_string" } else { "tagent_data" }
}

/// Builds the query for the next module that has samples, which reads only the index. A query for a list of
/// modules could too, but with stale statistics the optimizer scans all samples for it.
fn with_data(table: &str) -> String {
    format!("SELECT MIN(id_agent_module) FROM {table} WHERE id_agent_module>?")
}

fn old(table: &str) -> String {
    format!(
        "SELECT id_agent_module, utimestamp, n, data FROM {table} WHERE id_agent_module IN ({}) AND utimestamp<? \
         ORDER BY id_agent_module, utimestamp, n LIMIT ?",
        marks(MODULES as usize)
    )
}

/// Builds the query for a module's remaining old samples after a given row.
fn rest(table: &str) -> String {
    format!(
        "SELECT id_agent_module, utimestamp, n, data FROM {table} WHERE id_agent_module=? AND utimestamp<? \
         AND (utimestamp>? OR (utimestamp=? AND n>?)) ORDER BY utimestamp, n LIMIT ?"
    )
}

#[cfg(feature = "testdb")]
pub(crate) fn texts() -> Vec<String> {
    let of = |table| [with_data(table), old(table), rest(table), needless(table)];
    [false, true].into_iter().flat_map(|texts| of(table(texts))).chain(events::texts()).collect()
}

/// Module, time, ordinal.
pub(super) type Key = (u32, i64, u16);
pub(super) type Sample = (Key, Value);

pub(super) fn sample(row: &MySqlRow, texts: bool) -> Result<Sample, sqlx::Error> {
    let mut r = Reader::new(row);
    let key = (r.take()?, r.take()?, r.take()?);
    Ok((key, if texts { Value::Text(r.take()?) } else { Value::Number(r.take()?) }))
}

pub(super) fn keys(rows: &[Key]) -> String {
    serde_json::to_string(rows).unwrap_or_default()
}

/// Statistics of one archiving run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Moved {
    /// Number of samples copied.
    pub copied: u64,
    /// Number of samples deleted from the main database.
    pub deleted: u64,
    /// Number of events copied.
    pub events_copied: u64,
    /// Number of events deleted from the main database.
    pub events_deleted: u64,
    /// Whether the run reached its time limit before the pass was complete.
    pub more: bool,
    /// Whether there was nothing to do, because the copied samples are still within the overlap period.
    pub waits: bool,
}

impl Store {
    /// Archives data that is old enough, for about `time_limit`. `None` = no history database is configured,
    /// or archiving is off.
    pub async fn move_history(
        &self,
        w: &Writer,
        now: i64,
        time: Duration,
    ) -> Result<Option<Moved>, CommitError> {
        let until = Instant::now() + time;
        let history = self.history_settings().await.map_err(CommitError::NotDone)?;
        // Failing makes the pause visible wherever failed jobs are reported.
        if let Some(notice) = history.hold_notice().filter(|_| history.hold.paused) {
            return Err(CommitError::NotDone(StoreError::History(notice)));
        }
        if !history.enabled {
            return Ok(None);
        }
        let mut progress = self.remembered::<Progress>(w).await?.of(&history.id);
        let mut moved = Moved { waits: true, ..Moved::default() };
        let mut there = None;
        if history.is_here() {
            let there = there.insert(There::reach(&history).await?);
            if there.is_short().await? {
                // Purge now instead of at the end of the pass, because the pass cannot finish without free
                // space.
                there.purge(false, now).await?;
                there.purge(true, now).await?;
                there.purge_events(now).await?;
            }
        }
        for (texts, days) in [(false, history.days), (true, history.text_days)] {
            let next = progress.of_kind(texts).go_on(now, days, history.overlap_h);
            let Some(next) = next.filter(|_| days > 0 && !moved.more) else { continue };
            *progress.of_kind_mut(texts) = next;
            let there = match &mut there {
                Some(there) => there,
                none => none.insert(There::reach(&history).await?),
            };
            let mover = Mover { here: self, there, history: &history, w, texts, now, until };
            mover.go(&mut progress, &mut moved).await?;
        }
        let next = progress.events.go_on(now, history.event_days, history.overlap_h);
        if let Some(next) = next.filter(|_| history.event_days > 0 && !moved.more) {
            progress.events = next;
            let there = match &mut there {
                Some(there) => there,
                none => none.insert(There::reach(&history).await?),
            };
            let mover = events::Mover { here: self, there, history: &history, w, now, until };
            mover.go(&mut progress, &mut moved).await?;
        }
        Ok(Some(moved))
    }
}

pub(super) async fn remember(here: &Store, w: &Writer, progress: &Progress) -> Result<(), CommitError> {
    let memory = serde_json::to_string(progress).unwrap_or_default();
    here.record_events(w, &[], &memory).await
}

/// Archives either numeric or text samples.
struct Mover<'a> {
    here: &'a Store,
    there: &'a There<'a>,
    history: &'a History,
    w: &'a Writer,
    texts: bool,
    now: i64,
    /// The approximate time at which the run stops.
    until: Instant,
}

impl Mover<'_> {
    async fn go(&self, progress: &mut Progress, moved: &mut Moved) -> Result<(), CommitError> {
        let began = Instant::now();
        let before = progress.of_kind(self.texts).clone();
        let interrupted_at = before.pass.as_ref().map_or(0, |pass| pass.begun);
        moved.waits = false;
        if !self.texts {
            let mut conn = self.here.acquire().await.map_err(CommitError::NotDone)?;
            let here = run!(conn, "listing monthly partitions", |c| partitions::list(c).await)
                .map_err(CommitError::NotDone)?;
            drop(conn);
            self.there.months_as(&here).await?;
        }
        // Save the progress first: readers must know about it before the first row is deleted.
        self.remember(progress).await?;
        while let Some(pass) = &progress.of_kind(self.texts).pass {
            if Instant::now() >= self.until {
                moved.more = true;
                break;
            }
            if let Some(first) = self.next_with_data(pass.done).await.map_err(CommitError::NotDone)? {
                let modules: Vec<u32> = (first..=first.saturating_add(MODULES - 1)).collect();
                self.modules(progress, &modules, interrupted_at).await?;
            } else {
                let took_s = i64::try_from(began.elapsed().as_secs()).unwrap_or(0);
                progress.of_kind_mut(self.texts).end(self.now + took_s);
            }
            self.remember(progress).await?;
        }
        if !moved.more {
            self.tidy().await?;
        }
        let after = progress.of_kind(self.texts);
        moved.copied += after.rows - before.rows;
        moved.deleted += after.deleted - before.deleted;
        Ok(())
    }

    async fn remember(&self, progress: &Progress) -> Result<(), CommitError> {
        remember(self.here, self.w, progress).await
    }

    /// Cleans up after a pass: deletes expired data from the history database, and merges empty monthly
    /// partitions in the main database.
    async fn tidy(&self) -> Result<(), CommitError> {
        self.there.purge(self.texts, self.now).await?;
        if !self.texts {
            let oldest = self.now - i64::from(self.history.days) * DAY;
            let mut conn = self.here.acquire().await.map_err(CommitError::NotDone)?;
            run!(conn, "merging empty monthly partitions", |c| partitions::join_empty(c, oldest).await)
                .map_err(CommitError::NotDone)?;
        }
        Ok(())
    }

    async fn next_with_data(&self, after: u32) -> Result<Option<u32>, StoreError> {
        let mut conn = self.here.acquire().await?;
        run!(conn, "reading which modules have samples", |c| {
            let query = sqlx::query_scalar(AssertSqlSafe(with_data(table(self.texts))));
            Ok(query.bind(after).fetch_one(&mut *c).await?)
        })
    }

    async fn old_rows(&self, modules: &[u32], cut: i64, most: u32) -> Result<Vec<Sample>, StoreError> {
        let mut conn = self.here.acquire().await?;
        run!(conn, "reading old samples", |c| {
            let mut query = sqlx::query(AssertSqlSafe(old(table(self.texts))));
            for module in fill(modules, MODULES as usize) {
                query = query.bind(*module);
            }
            let rows = query.bind(cut).bind(most).fetch_all(&mut *c).await?;
            Ok(rows.iter().map(|row| sample(row, self.texts)).collect::<Result<_, _>>()?)
        })
    }

    /// Reads a module's remaining old samples after this row.
    async fn rest_of(&self, last: Key, cut: i64, most: u32) -> Result<Vec<Sample>, StoreError> {
        let mut conn = self.here.acquire().await?;
        run!(conn, "reading old samples", |c| {
            let query = sqlx::query(AssertSqlSafe(rest(table(self.texts)))).bind(last.0).bind(cut);
            let query = query.bind(last.1).bind(last.1).bind(last.2).bind(most);
            let rows = query.fetch_all(&mut *c).await?;
            Ok(rows.iter().map(|row| sample(row, self.texts)).collect::<Result<_, _>>()?)
        })
    }

    /// Archives the samples of a range of modules. At least the first module is processed, as far as time
    /// permits.
    async fn modules(
        &self,
        progress: &mut Progress,
        modules: &[u32],
        interrupted_at: u32,
    ) -> Result<(), CommitError> {
        let (cut, at) =
            progress.of_kind(self.texts).pass.as_ref().map_or((0, None), |pass| (pass.cut, pass.at));
        let step = if self.texts { self.history.step.min(TEXTS) } else { self.history.step };
        let is_full = |rows: &[Sample]| rows.len() >= step as usize;
        let failed = CommitError::NotDone;
        let (mut rows, mut done) = match at {
            Some(last) => (self.rest_of(last, cut, step).await.map_err(failed)?, last.0),
            None => {
                let rows = self.old_rows(modules, cut, step).await.map_err(failed)?;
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
        if let (Some(pass), false) = (&mut progress.of_kind_mut(self.texts).pass, rows.is_empty()) {
            pass.begun = done;
            self.remember(progress).await?;
        }
        loop {
            let more = is_full(&rows);
            self.block(progress.of_kind_mut(self.texts), &rows, interrupted_at).await?;
            let (true, Some(last)) = (more, rows.last().map(|row| row.0)) else { break };
            if Instant::now() >= self.until {
                if let Some(pass) = &mut progress.of_kind_mut(self.texts).pass {
                    // This run has not copied any of the remaining rows.
                    (pass.at, pass.begun) = (Some(last), pass.done.max(interrupted_at));
                }
                return Ok(());
            }
            rows = self.rest_of(last, cut, step).await.map_err(failed)?;
        }
        if let Some(pass) = &mut progress.of_kind_mut(self.texts).pass {
            (pass.done, pass.begun, pass.at) = (done, done, None);
        }
        Ok(())
    }

    /// Copies and verifies the samples that the history database does not have yet. Deletes samples from the
    /// main database if they were archived long enough ago, or are already past the history database's
    /// retention.
    async fn block(
        &self,
        course: &mut Course,
        rows: &[Sample],
        interrupted_at: u32,
    ) -> Result<(), CommitError> {
        if rows.is_empty() {
            return Ok(());
        }
        let oldest = self.there.oldest(self.texts, self.now);
        let (too_old, rows): (Vec<&Sample>, Vec<&Sample>) = rows.iter().partition(|row| row.0.1 < oldest);
        let all: Vec<Key> = rows.iter().map(|row| row.0).collect();
        let there = self.there.find(self.texts, &all).await?;
        let (known, new): (Vec<&Sample>, Vec<&Sample>) =
            rows.into_iter().partition(|row| there.contains_key(&row.0));
        let (known, late): (Vec<&Sample>, Vec<&Sample>) =
            known.into_iter().partition(|row| there.get(&row.0) == Some(&row.1));
        let mut known: Vec<Key> = known.into_iter().map(|row| row.0).collect();
        self.there.add(self.texts, &new).await?;
        let mut copied = new.len();
        if !late.is_empty() {
            let (found, behind) = self.there.behind(self.texts, &late).await?;
            self.there.add(self.texts, &behind.iter().collect::<Vec<_>>()).await?;
            copied += behind.len();
            known.extend(found);
        }
        course.rows += copied as u64;
        let leave = known.into_iter().filter(|key| course.may_leave(interrupted_at, key.0, key.1));
        let leave: Vec<Key> = too_old.iter().map(|row| row.0).chain(leave).collect();
        for part in leave.chunks(DELETE) {
            course.deleted += self.delete(part).await?;
        }
        if copied > 0 || !leave.is_empty() {
            let pause = Duration::from_secs(self.history.delay_s.into());
            sleep_until((Instant::now() + pause).min(self.until)).await;
        }
        Ok(())
    }

    async fn delete(&self, rows: &[Key]) -> Result<u64, CommitError> {
        let json = keys(rows);
        let gone: Result<u64, Stop> = fenced!(self.here, self.w, "deleting archived samples", |c| {
            let c: &mut MySqlConnection = c;
            let query = sqlx::query(AssertSqlSafe(needless(table(self.texts)))).bind(&json);
            Ok(query.execute(&mut *c).await?.rows_affected())
        });
        Ok(gone?)
    }
}
