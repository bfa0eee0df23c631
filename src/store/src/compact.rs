//! Downsamples old numeric samples in place, so that years of data fit on a small disk.
//! [`elpis_monitor::compact`] decides which rows remain.
//!
//! A *pass* visits every module once and processes the samples that have become old enough since the previous
//! pass. It works in batches: one transaction reads and locks rows, replaces them, and saves the progress.
//! Nothing is therefore processed twice after an interruption, and a late sample is written either before or
//! after the batch.

mod settings;

pub use settings::{Compaction, CompactionOff, SetCompaction};

use crate::batch::{Stop, fenced};
use crate::bulk::{Bulk, finite};
use crate::jobs::REMEMBER;
use crate::late_samples::needless;
use crate::pool::run;
use crate::statements::statements;
use crate::{CommitError, Store, StoreError, Writer};
use elpis_monitor::ModuleType;
use elpis_monitor::downsample::{Stored, Thinned, may_thin, thin};
use serde::{Deserialize, Serialize};
use sqlx::AssertSqlSafe;
use sqlx::mysql::MySqlConnection;
use std::time::Duration;
use tokio::time::{Instant, sleep};

#[cfg(feature = "testdb")]
pub(crate) use settings::{CHOSEN, STATEMENTS as OF_SETTINGS};

const DAY: i64 = 86_400;
/// Number of modules fetched per query.
const MODULES: u32 = 200;
/// Number of rows fetched per query.
const ROWS: usize = 1000;
/// Approximate number of rows that one batch replaces, and the maximum time it spends reading. Other writers
/// may be waiting for its locks.
const ENOUGH: usize = 500;
const HOLD: Duration = Duration::from_millis(30);

statements! {
    COURSES = "SELECT id_agent_module, id_type_module FROM tagent_module WHERE id_agent_module>=? AND delete_pending=0 \
        ORDER BY id_agent_module LIMIT ?";
    OLD_NUMBERS = "SELECT utimestamp, n, data FROM tagent_data WHERE id_agent_module=? AND utimestamp>=? AND utimestamp<? \
        ORDER BY utimestamp, n LIMIT ? FOR UPDATE";
}

const FEWER: Bulk = Bulk {
    head: "INSERT INTO tagent_data (id_agent_module, utimestamp, n, data) VALUES ",
    row: "(?,?,?,?)",
    tail: "",
    repeatable: false,
};

#[cfg(feature = "testdb")]
pub(crate) fn texts() -> Vec<String> {
    vec![FEWER.text(2), needless("tagent_data")]
}

/// The progress of downsampling. Stored as JSON: fields may be added, but never changed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
struct Progress {
    /// Samples older than this time have been downsampled.
    done: i64,
    /// The current pass, if any.
    pass: Option<Pass>,
}

/// A pass in progress.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
struct Pass {
    /// The pass processes samples older than this time.
    cut: i64,
    /// The current module. Modules with lower ids are finished.
    module: u32,
    /// The current module's samples older than this time are finished.
    at: i64,
}

impl Progress {
    /// Starts a pass once another day of samples is old enough, or resumes an interrupted one. Performs no
    /// I/O.
    fn go_on(self, chosen: &Compaction, now: i64) -> Progress {
        let step_s = chosen.step_s();
        let cut = (now - i64::from(chosen.days) * DAY).div_euclid(step_s) * step_s;
        let due = self.pass.is_none() && cut - self.done >= DAY;
        let pass = if due { Some(Pass { cut, ..Pass::default() }) } else { self.pass };
        Progress { pass, ..self }
    }
}

/// The result of one downsampling run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Compacted {
    /// The reason why the run did not start or stopped early.
    pub off: Option<CompactionOff>,
    /// The number of rows deleted.
    pub gone: u64,
    /// The number of rows inserted to replace them.
    pub new: u64,
    /// Whether the time ran out before the pass finished.
    pub more: bool,
    /// Whether no pass was due, because too few samples have aged since the last one.
    pub waits: bool,
    /// The duration of the longest transaction, which other writers may have waited for.
    pub longest: Duration,
}

/// The result of one transaction.
struct Block {
    progress: Progress,
    gone: usize,
    new: usize,
}

impl Store {
    /// Downsamples the samples that are old enough, running for about `time` at most.
    pub async fn compact(&self, w: &Writer, now: i64, time: Duration) -> Result<Compacted, CommitError> {
        let until = Instant::now() + time;
        let chosen = self.compaction().await.map_err(CommitError::NotDone)?;
        let mut done = Compacted { off: chosen.off(), ..Compacted::default() };
        if done.off.is_some() {
            return Ok(done);
        }
        let mut progress = self.remembered::<Progress>(w).await?.go_on(&chosen, now);
        done.waits = progress.pass.is_none();
        while let Some(pass) = &progress.pass {
            if Instant::now() >= until {
                done.more = true;
                break;
            }
            let modules = self.courses(pass.module).await.map_err(CommitError::NotDone)?;
            let began = Instant::now();
            let block: Result<Result<Block, CompactionOff>, Stop> =
                fenced!(self, w, "downsampling old samples", |c| block(c, w, &progress, &modules).await);
            match block? {
                Ok(block) => {
                    progress = block.progress;
                    done.gone += block.gone as u64;
                    done.new += block.new as u64;
                }
                Err(off) => {
                    done.off = Some(off);
                    break;
                }
            }
            let took = began.elapsed();
            done.longest = done.longest.max(took);
            // Leave half of the time to other writers.
            sleep(took).await;
        }
        Ok(done)
    }

    async fn courses(&self, from: u32) -> Result<Vec<(u32, u16)>, StoreError> {
        let mut conn = self.acquire().await?;
        run!(conn, "reading modules", |c| {
            Ok(sqlx::query_as(COURSES).bind(from).bind(MODULES).fetch_all(&mut *c).await?)
        })
    }
}

/// Continues the pass through some of `modules`, starting at the saved position. An empty list ends the pass.
async fn block(
    c: &mut MySqlConnection,
    w: &Writer,
    progress: &Progress,
    modules: &[(u32, u16)],
) -> Result<Result<Block, CompactionOff>, Stop> {
    // Re-read the settings for each batch: once archiving is enabled, samples must stay unchanged.
    let chosen = settings::read(c).await?;
    if let Some(off) = chosen.off() {
        return Ok(Err(off));
    }
    let mut progress = progress.clone();
    let mut gone: Vec<(u32, i64, u16)> = Vec::new();
    let mut new: Vec<(u32, Stored)> = Vec::new();
    let Some(pass) = &mut progress.pass else { return Ok(Ok(Block { progress, gone: 0, new: 0 })) };
    let began = Instant::now();
    'block: for (module, id_type) in modules {
        if *module != pass.module {
            (pass.module, pass.at) = (*module, 0);
        }
        while ModuleType::from_id(*id_type).is_some_and(may_thin) {
            if gone.len() >= ENOUGH || began.elapsed() >= HOLD {
                break 'block;
            }
            let from = pass.at.max(progress.done).max(chosen.held_before);
            let query = sqlx::query_as(OLD_NUMBERS).bind(module).bind(from).bind(pass.cut);
            let rows: Vec<(i64, u16, f64)> = query.bind(ROWS as u64).fetch_all(&mut *c).await?;
            let mut rows: Vec<Stored> = rows.into_iter().map(|(at, n, data)| ((at, n), data)).collect();
            let rest = rest(&mut rows, chosen.step_s());
            let Thinned { gone: old, new: few } = thin(&rows, chosen.step_s());
            gone.extend(old.into_iter().map(|(at, n)| (*module, at, n)));
            new.extend(few.into_iter().map(|row| (*module, row)));
            match rest {
                Some(at) => pass.at = at,
                None => break,
            }
        }
        (pass.module, pass.at) = (module.saturating_add(1), 0);
    }
    if modules.is_empty() {
        progress = Progress { done: pass.cut, pass: None };
    }
    if !gone.is_empty() {
        let json = serde_json::to_string(&gone).unwrap_or_default();
        sqlx::query(AssertSqlSafe(needless("tagent_data"))).bind(json).execute(&mut *c).await?;
    }
    let bind = |q: &mut crate::bulk::Binder, (module, ((at, n), value)): &(u32, Stored)| {
        q.add(*module);
        q.add(*at);
        q.add(*n);
        q.add(finite(*value));
    };
    FEWER.run(c, &new, |_| 32, bind).await?;
    let memory = serde_json::to_string(&progress).unwrap_or_default();
    sqlx::query(REMEMBER).bind(w.job()).bind(memory).execute(&mut *c).await?;
    Ok(Ok(Block { progress, gone: gone.len(), new: new.len() }))
}

/// Returns the time at which to resume if the module may have more rows. The rows of the last step are left
/// for the next query, unless all rows belong to that step. Performs no I/O.
fn rest(rows: &mut Vec<Stored>, step_s: i64) -> Option<i64> {
    let last = rows.last().filter(|_| rows.len() >= ROWS)?.0.0;
    let begin = last.div_euclid(step_s) * step_s;
    let whole = rows.partition_point(|row| row.0.0 < begin);
    if whole == 0 {
        return Some(last + 1);
    }
    rows.truncate(whole);
    Some(begin)
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: i64 = 1_795_000_000;

    #[test]
    fn a_pass_takes_what_has_become_old_since_the_last_one() {
        let chosen = Compaction { days: 30, step_h: 1, ..Compaction::default() };
        let first = Progress::default().go_on(&chosen, NOW);
        let cut = first.pass.as_ref().unwrap().cut;
        assert!(cut % 3600 == 0 && (NOW - 30 * DAY - 3600..=NOW - 30 * DAY).contains(&cut));
        assert_eq!(
            first.clone().go_on(&chosen, NOW + 9999),
            first,
            "an interrupted pass must keep its cutoff"
        );
        let ended = Progress { done: cut, pass: None };
        assert_eq!(ended.clone().go_on(&chosen, NOW + DAY - 3600), ended);
        assert_eq!(ended.clone().go_on(&chosen, NOW + DAY).pass.unwrap().cut, cut + DAY);
        let later = Compaction { days: 60, ..chosen };
        assert_eq!(
            ended.clone().go_on(&later, NOW + DAY),
            ended,
            "a longer delay must not reset the progress"
        );
    }

    #[test]
    fn a_full_answer_goes_on_with_its_last_step() {
        let every = |s: i64| (0..ROWS as i64).map(|at| ((at * s, 0), 1.0)).collect::<Vec<Stored>>();
        let mut rows = every(60);
        assert_eq!((rest(&mut rows, 3600), rows.len()), (Some(16 * 3600), 960));
        assert_eq!((rest(&mut rows, 3600), rows.len()), (None, 960));
        let mut rows = every(1);
        assert_eq!((rest(&mut rows, 3600), rows.len()), (Some(1000), ROWS));
    }
}
