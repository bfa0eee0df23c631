//! The archiver's write access to the history database.

use super::archiver::{Sample, SampleKey};
use super::{explain_error, numbers, texts};
use crate::admin::retention::purge::{EVENTS as PURGE_EVENTS, TEXTS as PURGE_TEXTS, partitions};
use crate::db::pool::run;
use crate::{CommitError, HistoryRetention, HistorySettings, Store, StoreError};
use elpis_monitor::Value;
use elpis_monitor::clock::ClockHistory;
use sqlx::mysql::MySqlConnection;
use std::collections::HashMap;
use std::sync::Arc;

/// Number of text samples or events in one delete.
const PURGE_BATCH_SIZE: u32 = 1000;

const SETTINGS: &str = "SELECT token, value FROM tconfig WHERE token IN ('history_id', 'cluster', 'days_purge', \
    'string_purge', 'event_purge')";
/// Reads the low disk space flag, which the node with the history database's primary writes.
const IS_DISK_LOW: &str = "SELECT COUNT(*) FROM tconfig WHERE token='disk_is_short' AND value='1'";

/// `history_transaction!(target, "activity", |c| work)` runs one transaction in the history database, and retries it after
/// a lock conflict. The work is a block that may use `?` and evaluates to `Result<_, StoreError>`.
macro_rules! history_transaction {
    ($target:expr, $activity:expr, |$c:ident| $body:expr) => {{
        let mut conflicts = 0;
        loop {
            let mut conn = match $target.store.acquire().await {
                Ok(conn) => conn,
                Err(error) => break Err($target.commit_error(&error)),
            };
            let result = crate::db::pool::run!(conn, $activity, |c| {
                sqlx::Executor::execute(&mut *c, crate::db::transaction::BEGIN).await?;
                let work = async {
                    let $c: &mut sqlx::mysql::MySqlConnection = c;
                    $body
                };
                let result: Result<_, crate::StoreError> = work.await;
                if result.is_ok() {
                    sqlx::Executor::execute(&mut *c, crate::db::transaction::COMMIT).await?;
                }
                result
            });
            let error = match result {
                Ok(value) => break Ok(value),
                Err(error) => error,
            };
            // Closing the connection rolls the transaction back.
            conn.discard();
            conflicts += 1;
            if !error.is_lock_conflict() || conflicts > crate::db::transaction::MAX_CONFLICT_RETRIES {
                break Err($target.commit_error(&error));
            }
        }
    }};
}
pub(crate) use history_transaction;

/// Returns all samples that have the module and the second of one of these keys.
async fn in_same_seconds(
    c: &mut MySqlConnection,
    is_text: bool,
    keys: &[SampleKey],
) -> Result<Vec<Sample>, StoreError> {
    Ok(if is_text {
        texts::in_same_seconds(c, keys).await?
    } else {
        numbers::in_same_seconds(c, keys).await?
    })
}

/// Handles late samples whose keys are already used by other samples in the history database. Returns the
/// keys of those that are already archived under another ordinal, and the rest with the next free ordinals.
/// Performs no I/O.
fn renumber_late_samples(rows: &[&Sample], archived: &[Sample]) -> (Vec<SampleKey>, Vec<Sample>) {
    let mut seconds: HashMap<(u32, i64), (u16, Vec<&Value>)> = HashMap::new();
    for ((module, at, n), value) in archived {
        let (last, values) = seconds.entry((*module, *at)).or_default();
        *last = (*last).max(*n);
        values.push(value);
    }
    let (mut already_archived, mut new) = (Vec::new(), Vec::new());
    for (key, value) in rows {
        let (last, values) = seconds.entry((key.0, key.1)).or_default();
        if values.contains(&value) {
            already_archived.push(*key);
        } else if let Some(next) = last.checked_add(1) {
            *last = next;
            new.push(((key.0, key.1, next), value.clone()));
        }
    }
    (already_archived, new)
}

/// Returns why this cluster must not write to a history database with this ID and owner. Performs no I/O.
pub(super) fn ownership_problem(history: &HistorySettings, id: &str, owner: &str) -> Option<String> {
    let why = if id != history.id {
        "is not the one that was set up; configure it again with `elpis history set`"
    } else if owner != history.cluster {
        "belongs to another cluster; specify another database with `elpis history set --url`, or add \
         --take-over if this cluster should continue to use it"
    } else {
        return None;
    };
    Some(format!("the database {} on {}:{} {why}", history.name, history.host, history.port))
}

/// A connection to the history database. Its errors name the history database as their source.
pub(crate) struct HistoryTarget<'a> {
    pub(crate) store: Store,
    pub(super) history: &'a HistorySettings,
    /// Retention of numeric and text samples, in days; 0 = forever.
    sample_retention_days: [i64; 2],
    /// Retention of events, in days; 0 = forever.
    event_retention_days: i64,
}

impl<'a> HistoryTarget<'a> {
    pub(crate) async fn connect(history: &'a HistorySettings) -> Result<HistoryTarget<'a>, CommitError> {
        let failed = |error| CommitError::NotCommitted(explain_error(history, &error));
        let store = Store::connect(&history.endpoint(), 1, Arc::new(|| Some(1))).await.map_err(failed)?;
        let mut conn = store.acquire().await.map_err(failed)?;
        let rows: Vec<(String, String)> = run!(conn, "identifying the history database", |c| {
            Ok(sqlx::query_as(SETTINGS).fetch_all(&mut *c).await?)
        })
        .map_err(failed)?;
        drop(conn);
        let value = |token: &str| rows.iter().find(|row| row.0 == token).map_or("", |row| row.1.trim());
        if let Some(why) = ownership_problem(history, value("history_id"), value("cluster")) {
            return Err(CommitError::NotCommitted(StoreError::History(why)));
        }
        let [keep, text_keep, event_keep] = ["days_purge", "string_purge", "event_purge"]
            .map(|token| value(token).parse::<u32>().unwrap_or(0));
        HistoryRetention { numeric_days: keep, text_days: text_keep, event_days: event_keep }
            .validate(history)
            .map_err(|why| {
                let why =
                    format!("the history database would lose archived data: {why} (`elpis history set`)");
                CommitError::NotCommitted(StoreError::History(why))
            })?;
        Ok(HistoryTarget {
            store,
            history,
            sample_retention_days: [keep, text_keep].map(i64::from),
            event_retention_days: event_keep.into(),
        })
    }

    /// Returns whether the disk is nearly full, for a history database that runs on the nodes. It then
    /// accepts deletes but no new data.
    pub(super) async fn is_disk_low(&self) -> Result<bool, CommitError> {
        if !self.history.runs_on_nodes() {
            return Ok(false);
        }
        let work = async {
            let mut conn = self.store.acquire().await?;
            run!(conn, "checking free disk space", |c| {
                Ok(sqlx::query_scalar::<_, i64>(IS_DISK_LOW).fetch_one(&mut *c).await?)
            })
        };
        work.await.map(|count| count > 0).map_err(|error| self.commit_error(&error))
    }

    /// Fails if the disk is nearly full. Called before each write.
    pub(super) async fn ensure_free_space(&self) -> Result<(), CommitError> {
        match self.is_disk_low().await? {
            false => Ok(()),
            true => Err(CommitError::NotCommitted(StoreError::History(
                "the history database on the nodes is not accepting samples because its disk is nearly \
                 full; archiving resumes when you free up space or shorten the retention (`elpis \
                 history set --retention DAYS`)"
                    .to_owned(),
            ))),
        }
    }

    pub(crate) fn commit_error(&self, error: &StoreError) -> CommitError {
        CommitError::NotCommitted(explain_error(self.history, error))
    }

    /// Returns the archived values in the seconds of these keys.
    pub(super) async fn find(
        &self,
        is_text: bool,
        rows: &[SampleKey],
    ) -> Result<HashMap<SampleKey, Value>, CommitError> {
        Ok(self.read(is_text, rows).await?.into_iter().collect())
    }

    async fn read(&self, is_text: bool, rows: &[SampleKey]) -> Result<Vec<Sample>, CommitError> {
        if rows.is_empty() {
            return Ok(Vec::new());
        }
        let work = async {
            let mut conn = self.store.acquire().await?;
            run!(conn, "looking up archived samples", |c| in_same_seconds(c, is_text, rows).await)
        };
        work.await.map_err(|error| self.commit_error(&error))
    }

    /// Handles late samples whose keys are already in use. Returns the keys of those that are already
    /// archived, and the rest with new keys.
    pub(super) async fn renumber_late_samples(
        &self,
        is_text: bool,
        rows: &[&Sample],
    ) -> Result<(Vec<SampleKey>, Vec<Sample>), CommitError> {
        let archived = self.read(is_text, &rows.iter().map(|row| row.0).collect::<Vec<_>>()).await?;
        Ok(renumber_late_samples(rows, &archived))
    }

    /// Writes samples, and commits them only if they read back unchanged. Their keys must be unused.
    pub(super) async fn add(&self, is_text: bool, rows: &[&Sample]) -> Result<(), CommitError> {
        if rows.is_empty() {
            return Ok(());
        }
        self.ensure_free_space().await?;
        let keys: Vec<SampleKey> = rows.iter().map(|row| row.0).collect();
        history_transaction!(self, "copying samples", |c| {
            match is_text {
                true => texts::insert(c, rows).await?,
                false => numbers::insert(c, rows).await?,
            }
            let copied: HashMap<SampleKey, Value> =
                in_same_seconds(c, is_text, &keys).await?.into_iter().collect();
            match rows.iter().filter(|row| copied.get(&row.0) != Some(&row.1)).count() {
                0 => Ok(()),
                lost => Err(StoreError::History(format!(
                    "the history database {}:{} accepted {} samples, but {lost} of them are missing or \
                     have other values when read back; they remain in the main database",
                    self.history.host,
                    self.history.port,
                    rows.len()
                ))),
            }
        })
    }

    /// Returns the retention cutoff: older samples are deleted from the history database after the pass,
    /// numeric samples in whole months.
    pub(super) fn sample_cutoff(&self, is_text: bool, clock: &ClockHistory) -> i64 {
        match (self.sample_retention_days[usize::from(is_text)], is_text) {
            (0, _) => 0,
            (days, true) => clock.cutoff_days(days),
            (days, false) => partitions::start_of_month(clock.cutoff_days(days).max(0)),
        }
    }

    /// Returns the retention cutoff for events; `None` = events are kept forever.
    pub(super) fn event_cutoff(&self, clock: &ClockHistory) -> Option<i64> {
        (self.event_retention_days > 0).then(|| clock.cutoff_days(self.event_retention_days))
    }

    /// Creates the main database's monthly partitions in the history database, so that every row has a
    /// partition there.
    pub(super) async fn mirror_partitions(
        &self,
        main_partitions: &[(String, i64)],
    ) -> Result<(), CommitError> {
        let work = async {
            let mut conn = self.store.acquire().await?;
            run!(conn, "creating monthly partitions", |c| partitions::mirror(c, main_partitions).await)
        };
        work.await.map_err(|error| self.commit_error(&error))
    }

    /// Deletes samples that are past the retention period, numeric samples in whole months.
    pub(super) async fn purge(&self, is_text: bool, clock: &ClockHistory) -> Result<(), CommitError> {
        let days = self.sample_retention_days[usize::from(is_text)];
        let oldest = clock.cutoff_days(days);
        let work = async {
            if days <= 0 {
                return Ok(());
            }
            let mut conn = self.store.acquire().await?;
            if !is_text {
                return run!(conn, "dropping monthly partitions", |c| {
                    partitions::maintain(c, clock.now(), Some(&(i64::MIN..oldest))).await.map(|_| ())
                });
            }
            drop(conn);
            self.delete(PURGE_TEXTS, oldest).await
        };
        work.await.map_err(|error: StoreError| self.commit_error(&error))
    }

    /// Deletes events that are past the retention period.
    pub(super) async fn purge_events(&self, clock: &ClockHistory) -> Result<(), CommitError> {
        match self.event_cutoff(clock) {
            Some(oldest) => {
                self.delete(PURGE_EVENTS, oldest).await.map_err(|error: StoreError| self.commit_error(&error))
            }
            None => Ok(()),
        }
    }

    async fn delete(&self, sql: &'static str, oldest: i64) -> Result<(), StoreError> {
        let mut conn = self.store.acquire().await?;
        loop {
            let deleted = run!(conn, "deleting expired data", |c| {
                Ok(sqlx::query(sql)
                    .bind(oldest)
                    .bind(PURGE_BATCH_SIZE)
                    .execute(&mut *c)
                    .await?
                    .rows_affected())
            })?;
            if deleted < u64::from(PURGE_BATCH_SIZE) {
                break;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn late_sample_gets_next_free_ordinal_once() {
        let one = |n, value| ((7, 100, n), Value::Number(value));
        let archived = [one(0, 1.0), one(3, 2.0)];
        let late = [one(0, 5.0), one(3, 1.0), one(1, 5.5)];
        let (already_archived, new) = renumber_late_samples(&late.iter().collect::<Vec<_>>(), &archived);
        assert_eq!((already_archived, &new), (vec![(7, 100, 3)], &vec![one(4, 5.0), one(5, 5.5)]));
        let archived = [archived.to_vec(), new].concat();
        let (already_archived, new) = renumber_late_samples(&late.iter().collect::<Vec<_>>(), &archived);
        assert_eq!((already_archived.len(), new.len()), (3, 0), "a retry adds nothing");
        let full = [one(u16::MAX, 1.0)];
        assert_eq!(
            renumber_late_samples(&[&late[0]], &full),
            (Vec::new(), Vec::new()),
            "the sample remains in the main database"
        );
    }
}
