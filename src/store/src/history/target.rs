//! The archiver's write access to the history database.

use super::archiver::{Key, Sample, keys, sample, table};
use super::told;
use crate::bulk::{Binder, Bulk};
use crate::late_samples::needless;
use crate::pool::run;
use crate::purge::{EVENTS as PURGE_EVENTS, TEXTS as PURGE_TEXTS, partitions};
use crate::{CommitError, History, HistoryKeep, Store, StoreError};
use elpis_monitor::Value;
use sqlx::AssertSqlSafe;
use std::collections::HashMap;
use std::sync::Arc;

const DAY: i64 = 86_400;
/// Number of text samples or events in one delete. `MAX_PURGE_ROUNDS` limits the deletes after one pass.
const BLOCK: u32 = 1000;
const ROUNDS: u32 = 500;

const SETTINGS: &str = "SELECT token, value FROM tconfig WHERE token IN ('history_id', 'cluster', 'days_purge', \
    'string_purge', 'event_purge')";
/// Reads the low disk space flag, which the node with the history database's primary writes.
const IS_SHORT: &str = "SELECT COUNT(*) FROM tconfig WHERE token='disk_is_short' AND value='1'";
const NUMBERS: Bulk = Bulk {
    head: "INSERT INTO tagent_data (id_agent_module, utimestamp, n, data) VALUES ",
    row: "(?,?,?,?)",
    tail: " ON DUPLICATE KEY UPDATE data=VALUES(data)",
    repeatable: true,
};
const TEXTS: Bulk =
    Bulk { head: "INSERT INTO tagent_data_string (id_agent_module, utimestamp, n, data) VALUES ", ..NUMBERS };

/// Builds the query for the samples with the given keys or, without `same_n`, for all samples in the same
/// seconds.
fn found(table: &str, same_n: bool) -> String {
    let n = if same_n { " AND d.n=v.n" } else { "" };
    format!(
        "SELECT d.id_agent_module, d.utimestamp, d.n, d.data FROM JSON_TABLE(?, '$[*]' COLUMNS \
         (id INT UNSIGNED PATH '$[0]', t BIGINT PATH '$[1]', n SMALLINT UNSIGNED PATH '$[2]')) v \
         STRAIGHT_JOIN {table} d ON d.id_agent_module=v.id AND d.utimestamp=v.t{n}"
    )
}

/// Handles late samples whose keys are already used by other samples in the history database. Returns the
/// keys of those that are already archived under another ordinal, and the rest with the next free ordinals.
/// Pure.
fn behind(rows: &[&Sample], there: &[Sample]) -> (Vec<Key>, Vec<Sample>) {
    let mut seconds: HashMap<(u32, i64), (u16, Vec<&Value>)> = HashMap::new();
    for ((module, at, n), value) in there {
        let (last, values) = seconds.entry((*module, *at)).or_default();
        *last = (*last).max(*n);
        values.push(value);
    }
    let (mut found, mut new) = (Vec::new(), Vec::new());
    for (key, value) in rows {
        let (last, values) = seconds.entry((key.0, key.1)).or_default();
        if values.contains(&value) {
            found.push(*key);
        } else if let Some(next) = last.checked_add(1) {
            *last = next;
            new.push(((key.0, key.1, next), value.clone()));
        }
    }
    (found, new)
}

/// A connection to the history database. Its errors name the history database as their source.
pub(super) struct There<'a> {
    pub(super) store: Store,
    pub(super) history: &'a History,
    /// Retention of numeric and text samples, in days; 0 = forever.
    keeps: [i64; 2],
    /// Retention of events, in days; 0 = forever.
    keeps_events: i64,
}

impl<'a> There<'a> {
    pub(super) async fn reach(history: &'a History) -> Result<There<'a>, CommitError> {
        let failed = |error| CommitError::NotDone(told(history, &error));
        let store = Store::connect(&history.endpoint(), 1, Arc::new(|| Some(1))).await.map_err(failed)?;
        let mut conn = store.acquire().await.map_err(failed)?;
        let rows: Vec<(String, String)> = run!(conn, "identifying the history database", |c| {
            Ok(sqlx::query_as(SETTINGS).fetch_all(&mut *c).await?)
        })
        .map_err(failed)?;
        drop(conn);
        let value = |token: &str| rows.iter().find(|row| row.0 == token).map_or("", |row| row.1.trim());
        if value("history_id") != history.id {
            return Err(CommitError::NotDone(StoreError::History(format!(
                "the database {} on {}:{} is not the one that was set up; configure it again with \
                 `elpis history set`",
                history.name, history.host, history.port
            ))));
        }
        if value("cluster") != history.cluster {
            return Err(CommitError::NotDone(StoreError::History(format!(
                "the database {} on {}:{} belongs to another cluster; specify another database with \
                 `elpis history set --url`, or add --take-over if this cluster should continue to use \
                 it",
                history.name, history.host, history.port
            ))));
        }
        let [keep, text_keep, event_keep] = ["days_purge", "string_purge", "event_purge"]
            .map(|token| value(token).parse::<u32>().unwrap_or(0));
        HistoryKeep { keep, text_keep, event_keep }.suits(history).map_err(|why| {
            let why = format!("the history database would lose archived data: {why} (`elpis history set`)");
            CommitError::NotDone(StoreError::History(why))
        })?;
        Ok(There { store, history, keeps: [keep, text_keep].map(i64::from), keeps_events: event_keep.into() })
    }

    /// Returns whether the disk is nearly full, for a history database that runs on the nodes. It then
    /// accepts deletes but no new data.
    pub(super) async fn is_short(&self) -> Result<bool, CommitError> {
        if !self.history.is_here() {
            return Ok(false);
        }
        let work = async {
            let mut conn = self.store.acquire().await?;
            run!(conn, "checking free disk space", |c| {
                Ok(sqlx::query_scalar::<_, i64>(IS_SHORT).fetch_one(&mut *c).await?)
            })
        };
        work.await.map(|found| found > 0).map_err(|error| self.failed(&error))
    }

    /// Fails if the disk is nearly full. Called before each write.
    pub(super) async fn has_room(&self) -> Result<(), CommitError> {
        match self.is_short().await? {
            false => Ok(()),
            true => Err(CommitError::NotDone(StoreError::History(
                "the history database on the nodes is not accepting samples because its disk is nearly \
                 full; archiving resumes when you free up space or shorten the retention (`elpis \
                 history set --retention DAYS`)"
                    .to_owned(),
            ))),
        }
    }

    pub(super) fn failed(&self, error: &StoreError) -> CommitError {
        CommitError::NotDone(told(self.history, error))
    }

    /// Returns the archived values for these keys.
    pub(super) async fn find(&self, texts: bool, rows: &[Key]) -> Result<HashMap<Key, Value>, CommitError> {
        Ok(self.read(texts, rows, true).await?.into_iter().collect())
    }

    async fn read(&self, texts: bool, rows: &[Key], same_n: bool) -> Result<Vec<Sample>, CommitError> {
        if rows.is_empty() {
            return Ok(Vec::new());
        }
        let work = async {
            let mut conn = self.store.acquire().await?;
            run!(conn, "looking up archived samples", |c| {
                let query = sqlx::query(AssertSqlSafe(found(table(texts), same_n))).bind(keys(rows));
                let rows = query.fetch_all(&mut *c).await?;
                Ok(rows.iter().map(|row| sample(row, texts)).collect::<Result<_, _>>()?)
            })
        };
        work.await.map_err(|error| self.failed(&error))
    }

    /// Handles late samples whose keys are already in use. Returns the keys of those that are already
    /// archived, and the rest with new keys.
    pub(super) async fn behind(
        &self,
        texts: bool,
        rows: &[&Sample],
    ) -> Result<(Vec<Key>, Vec<Sample>), CommitError> {
        let there = self.read(texts, &rows.iter().map(|row| row.0).collect::<Vec<_>>(), false).await?;
        Ok(behind(rows, &there))
    }

    /// Writes samples and reads them back to verify them. Their keys must be unused.
    pub(super) async fn add(&self, texts: bool, rows: &[&Sample]) -> Result<(), CommitError> {
        if rows.is_empty() {
            return Ok(());
        }
        self.has_room().await?;
        let work = async {
            let mut conn = self.store.acquire().await?;
            run!(conn, "copying samples", |c| {
                let bind = |q: &mut Binder, (key, value): &&Sample| {
                    q.add(key.0);
                    q.add(key.1);
                    q.add(key.2);
                    match value {
                        Value::Number(number) => q.add(*number),
                        Value::Text(text) => q.add(text.as_str()),
                    }
                };
                let size = |(_, value): &&Sample| match value {
                    Value::Number(_) => 32,
                    Value::Text(text) => 32 + text.len(),
                };
                let bulk = if texts { TEXTS } else { NUMBERS };
                Ok(bulk.run(c, rows, size, bind).await?)
            })
        };
        work.await.map_err(|error| self.failed(&error))?;
        let copied = self.find(texts, &rows.iter().map(|row| row.0).collect::<Vec<_>>()).await?;
        let lost = rows.iter().filter(|row| copied.get(&row.0) != Some(&row.1));
        let lost: Vec<Key> = lost.map(|row| row.0).collect();
        if !lost.is_empty() {
            // Remove the bad copies, because a different value would later be mistaken for a separate sample.
            self.take_back(texts, &lost).await?;
        }
        match lost.len() {
            0 => Ok(()),
            lost => Err(CommitError::NotDone(StoreError::History(format!(
                "the history database {}:{} accepted {} samples, but {lost} of them are missing or \
                 have other values when read back; they remain in the main database",
                self.history.host,
                self.history.port,
                rows.len()
            )))),
        }
    }

    async fn take_back(&self, texts: bool, rows: &[Key]) -> Result<(), CommitError> {
        let work = async {
            let mut conn = self.store.acquire().await?;
            run!(conn, "removing samples that failed verification", |c| {
                let query = sqlx::query(AssertSqlSafe(needless(table(texts)))).bind(keys(rows));
                Ok(query.execute(&mut *c).await.map(|_| ())?)
            })
        };
        work.await.map_err(|error| self.failed(&error))
    }

    /// Returns the retention cutoff: older samples are deleted from the history database after the pass,
    /// numeric samples in whole months.
    pub(super) fn oldest(&self, texts: bool, now: i64) -> i64 {
        match (self.keeps[usize::from(texts)], texts) {
            (0, _) => 0,
            (days, true) => now - days * DAY,
            (days, false) => partitions::begin((now - days * DAY).max(0)),
        }
    }

    /// Returns the retention cutoff for events; `None` = events are kept forever.
    pub(super) fn oldest_event(&self, now: i64) -> Option<i64> {
        (self.keeps_events > 0).then(|| now - self.keeps_events * DAY)
    }

    /// Creates the main database's monthly partitions in the history database, so that every row has a
    /// partition there.
    pub(super) async fn months_as(&self, here: &[(String, i64)]) -> Result<(), CommitError> {
        let work = async {
            let mut conn = self.store.acquire().await?;
            run!(conn, "creating monthly partitions", |c| partitions::as_in(c, here).await)
        };
        work.await.map_err(|error| self.failed(&error))
    }

    /// Deletes samples that are past the retention period, numeric samples in whole months.
    pub(super) async fn purge(&self, texts: bool, now: i64) -> Result<(), CommitError> {
        let days = self.keeps[usize::from(texts)];
        let oldest = now - days * DAY;
        let work = async {
            if days <= 0 {
                return Ok(());
            }
            let mut conn = self.store.acquire().await?;
            if !texts {
                return run!(conn, "dropping monthly partitions", |c| {
                    let list = partitions::list(c).await?;
                    partitions::keep(c, &list, now, Some(&(i64::MIN..oldest))).await.map(|_| ())
                });
            }
            drop(conn);
            self.delete(PURGE_TEXTS, oldest).await
        };
        work.await.map_err(|error: StoreError| self.failed(&error))
    }

    /// Deletes events that are past the retention period.
    pub(super) async fn purge_events(&self, now: i64) -> Result<(), CommitError> {
        match self.oldest_event(now) {
            Some(oldest) => {
                self.delete(PURGE_EVENTS, oldest).await.map_err(|error: StoreError| self.failed(&error))
            }
            None => Ok(()),
        }
    }

    async fn delete(&self, sql: &'static str, oldest: i64) -> Result<(), StoreError> {
        let mut conn = self.store.acquire().await?;
        for _ in 0..ROUNDS {
            let gone = run!(conn, "deleting expired data", |c| {
                Ok(sqlx::query(sql).bind(oldest).bind(BLOCK).execute(&mut *c).await?.rows_affected())
            })?;
            if gone < u64::from(BLOCK) {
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
    fn a_late_sample_goes_behind_those_of_its_second_once() {
        let one = |n, value| ((7, 100, n), Value::Number(value));
        let there = [one(0, 1.0), one(3, 2.0)];
        let late = [one(0, 5.0), one(3, 1.0), one(1, 5.5)];
        let (found, new) = behind(&late.iter().collect::<Vec<_>>(), &there);
        assert_eq!((found, &new), (vec![(7, 100, 3)], &vec![one(4, 5.0), one(5, 5.5)]));
        let there = [there.to_vec(), new].concat();
        let (found, new) = behind(&late.iter().collect::<Vec<_>>(), &there);
        assert_eq!((found.len(), new.len()), (3, 0), "a retry adds nothing");
        let full = [one(u16::MAX, 1.0)];
        assert_eq!(
            behind(&[&late[0]], &full),
            (Vec::new(), Vec::new()),
            "the sample remains in the main database"
        );
    }
}
