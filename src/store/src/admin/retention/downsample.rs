//! Downsamples old numeric samples in place.
//! [`elpis_monitor::downsample`] decides which rows remain.
//!
//! A *pass* visits every module once and processes the samples that have become old enough since the previous
//! pass. It works in batches: one transaction locks and reads samples, replaces them, and saves the progress.
//! Nothing is therefore processed twice after an interruption, and a late sample is written either before or
//! after the batch.

pub(crate) mod settings;

pub use settings::{CompactionSettings, CompactionSkipReason, SetCompaction};

use crate::admin::jobs::SAVE_JOB_STATE;
use crate::admin::lost_samples;
use crate::db::bulk::finite;
use crate::db::pool::read;
use crate::db::samples::{self, Edit, Sample};
use crate::db::statements::statements;
use crate::db::transaction::{TxAbort, fenced};
use crate::{CommitError, Store, StoreError, Writer, boxed};
use elpis_monitor::clock::ClockHistory;
use elpis_monitor::downsample::{DownsampleChanges, NumericRow, can_downsample, downsample_rows};
use elpis_monitor::{Module, ModuleId, ModuleType};
use serde::{Deserialize, Serialize};
use sqlx::mysql::MySqlConnection;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const DAY: i64 = 86_400;
/// Number of modules fetched per query.
const MODULES_PER_QUERY: u32 = 200;
/// Number of rows fetched per query.
const ROWS_PER_QUERY: u32 = 1000;
/// Approximate number of rows that one batch replaces, and the maximum time it spends reading. Other writers
/// may be waiting for its locks.
const ROWS_PER_BATCH: usize = 2000;
const MAX_LOCK_TIME: Duration = Duration::from_millis(30);

statements! {
    /// Without the hint, MariaDB may read the index on `delete_pending` from its start.
    NEXT_MODULES = "SELECT id_agent_module, id_type_module FROM tagent_module FORCE INDEX (PRIMARY) \
        WHERE id_agent_module>=? AND delete_pending=0 ORDER BY id_agent_module LIMIT ?";
}

/// Lets readers find out which samples have been downsampled.
pub(crate) const READ_PROGRESS: &str = "SELECT value FROM tjob_memory WHERE name='compaction'";

/// The progress of downsampling. Stored as JSON: fields may be added, but never changed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
struct Progress {
    /// Samples older than this time have been downsampled.
    #[serde(rename = "done")]
    downsampled_before: i64,
    /// The current pass, if any.
    pass: Option<Pass>,
}

/// A pass in progress.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
struct Pass {
    /// The pass processes samples older than this time.
    #[serde(rename = "cut")]
    cutoff: i64,
    /// The current module. Modules with lower ids are finished.
    module: u32,
    /// The current module's samples older than this time are finished.
    at: i64,
}

impl Progress {
    /// Returns the time before which a module's samples may have been downsampled.
    fn reach(&self, module: ModuleId) -> i64 {
        let current = self.pass.as_ref().filter(|pass| module.0 <= pass.module);
        current.map_or(0, |pass| pass.cutoff).max(self.downsampled_before)
    }

    /// Starts a pass once another day of samples is old enough, or resumes an interrupted one. Performs no
    /// I/O.
    fn start_or_resume(mut self, config: &CompactionSettings, clock: &ClockHistory) -> Progress {
        let step_s = config.step_s();
        let cutoff = clock.cutoff_days(config.days).div_euclid(step_s) * step_s;
        // An earlier version with a clock that was ahead leaves times in the future.
        self.pass.take_if(|pass| pass.cutoff > clock.horizon());
        if self.downsampled_before > clock.horizon() {
            self.downsampled_before = cutoff - DAY;
        }
        let due = self.pass.is_none() && cutoff - self.downsampled_before >= DAY;
        let pass = if due { Some(Pass { cutoff, ..Pass::default() }) } else { self.pass };
        Progress { pass, ..self }
    }
}

/// The result of one downsampling run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CompactionOutcome {
    /// The reason why the run did not start or stopped early.
    pub skip_reason: Option<CompactionSkipReason>,
    /// The number of rows deleted.
    pub deleted: u64,
    /// The number of rows inserted to replace them.
    pub inserted: u64,
    /// Whether the time ran out before the pass finished.
    pub has_more: bool,
    /// Whether no pass was due, because too few samples have aged since the last one.
    pub is_idle: bool,
    /// The duration of the longest transaction, which other writers may have waited for.
    pub longest_transaction: Duration,
}

/// The result of one transaction.
struct BatchOutcome {
    progress: Progress,
    deleted: usize,
    inserted: usize,
}

impl Store {
    /// Downsamples the samples that are old enough, running for about `time` at most.
    #[boxed]
    pub async fn compact(
        &self,
        w: &Writer,
        now: i64,
        time: Duration,
    ) -> Result<CompactionOutcome, CommitError> {
        let deadline = Instant::now() + time;
        let config = self.compaction().await.map_err(CommitError::NotCommitted)?;
        let mut outcome =
            CompactionOutcome { skip_reason: config.skip_reason(), ..CompactionOutcome::default() };
        if outcome.skip_reason.is_some() {
            return Ok(outcome);
        }
        let clock = self.clock(now).await.map_err(CommitError::NotCommitted)?;
        let mut progress = self.saved_state::<Progress>(w).await?.start_or_resume(&config, &clock);
        outcome.is_idle = progress.pass.is_none();
        while let Some(pass) = &progress.pass {
            if Instant::now() >= deadline {
                outcome.has_more = true;
                break;
            }
            let modules = self.next_modules(pass.module).await.map_err(CommitError::NotCommitted)?;
            let started = Instant::now();
            let block: Result<Result<BatchOutcome, CompactionSkipReason>, TxAbort> =
                fenced!(self, w, "downsampling old samples", |c| compact_batch(c, w, &progress, &modules)
                    .await);
            match block? {
                Ok(block) => {
                    progress = block.progress;
                    outcome.deleted += block.deleted as u64;
                    outcome.inserted += block.inserted as u64;
                }
                Err(skip_reason) => {
                    outcome.skip_reason = Some(skip_reason);
                    break;
                }
            }
            let elapsed = started.elapsed();
            outcome.longest_transaction = outcome.longest_transaction.max(elapsed);
            // Leave half of the time to other writers.
            sleep(elapsed).await;
        }
        Ok(outcome)
    }

    /// Returns whether the module's samples since `from` may include downsampled ones.
    pub(crate) async fn is_downsampled(&self, module: &Module, from: i64) -> Result<bool, StoreError> {
        if !can_downsample(module.module_type) {
            return Ok(false);
        }
        let json: Option<String> = read!(self, "reading the downsampling progress", |c| {
            Ok(sqlx::query_scalar(READ_PROGRESS).fetch_optional(&mut *c).await?)
        })?;
        let Some(json) = json.filter(|json| !json.is_empty()) else { return Ok(false) };
        // The job reports unreadable progress. Until it is repaired, any sample may be affected.
        Ok(serde_json::from_str::<Progress>(&json).map_or(true, |progress| from < progress.reach(module.id)))
    }

    async fn next_modules(&self, from: u32) -> Result<Vec<(u32, u16)>, StoreError> {
        read!(self, "reading modules", |c| {
            Ok(sqlx::query_as(NEXT_MODULES).bind(from).bind(MODULES_PER_QUERY).fetch_all(&mut *c).await?)
        })
    }
}

/// Continues the pass through some of `modules`, starting at the saved position. An empty list ends the pass.
async fn compact_batch(
    c: &mut MySqlConnection,
    w: &Writer,
    progress: &Progress,
    modules: &[(u32, u16)],
) -> Result<Result<BatchOutcome, CompactionSkipReason>, TxAbort> {
    // Re-read the settings for each batch: once archiving is enabled, samples must stay unchanged.
    let config = settings::read(c).await?;
    if let Some(skip_reason) = config.skip_reason() {
        return Ok(Err(skip_reason));
    }
    let mut progress = progress.clone();
    let (mut edits, mut deleted, mut inserted) = (Vec::<Edit>::new(), 0, 0);
    let Some(pass) = &mut progress.pass else {
        return Ok(Ok(BatchOutcome { progress, deleted: 0, inserted: 0 }));
    };
    let ids: Vec<ModuleId> = modules.iter().map(|module| ModuleId(module.0)).collect();
    samples::lock(c, &ids).await?;
    let discarded = lost_samples::load(c, &ids).await?;
    let started = Instant::now();
    'block: for (module, id_type) in modules {
        if *module != pass.module {
            (pass.module, pass.at) = (*module, 0);
        }
        while ModuleType::from_id(*id_type).is_some_and(can_downsample) {
            if deleted >= ROWS_PER_BATCH || started.elapsed() >= MAX_LOCK_TIME {
                break 'block;
            }
            let from = pass.at.max(progress.downsampled_before).max(config.held_before);
            let module = ModuleId(*module);
            let (old, mut losses) =
                samples::first_with_damage(c, module, from..pass.cutoff, ROWS_PER_QUERY).await?;
            losses.extend(discarded.get(&module).into_iter().flatten());
            let mut rows: Vec<NumericRow> =
                old.into_iter().map(|sample| (sample.key(), sample.value)).collect();
            let resume_at = resume_point(&mut rows, config.step_s());
            for rows in between_losses(&rows, &losses) {
                let changes = downsample_rows(rows, config.step_s());
                deleted += changes.deleted.len();
                inserted += changes.inserted.len();
                add_edit(&mut edits, module, changes);
            }
            match resume_at {
                Some(at) => pass.at = at,
                None => break,
            }
        }
        (pass.module, pass.at) = (module.saturating_add(1), 0);
    }
    if modules.is_empty() {
        progress = Progress { downsampled_before: pass.cutoff, pass: None };
    }
    samples::edit(c, edits).await?;
    let memory = crate::db::json::encode(&progress);
    sqlx::query(SAVE_JOB_STATE).bind(w.job()).bind(memory).execute(&mut *c).await?;
    Ok(Ok(BatchOutcome { progress, deleted, inserted }))
}

/// Splits rows wherever samples are lost, because an average would give that time the previous value. Performs no I/O.
fn between_losses<'a>(rows: &'a [NumericRow], losses: &BTreeSet<i64>) -> Vec<&'a [NumericRow]> {
    let is_continuous = |row: &NumericRow, next: &NumericRow| {
        losses.range(row.0.0 + 1..).next().is_none_or(|at| *at > next.0.0)
    };
    rows.chunk_by(is_continuous).collect()
}

/// Adds the changes to the module's edit. It names single keys, because a range could remove a sample that was appended
/// after the others were read.
fn add_edit(edits: &mut Vec<Edit>, module: ModuleId, changes: DownsampleChanges) {
    if changes.deleted.is_empty() {
        return;
    }
    let mut edit = edits.pop_if(|edit| edit.module == module).unwrap_or(Edit {
        module,
        remove: Vec::new(),
        insert: Vec::new(),
    });
    edit.remove.extend(changes.deleted.into_iter().map(|key| key..=key));
    edit.insert.extend(changes.inserted.into_iter().map(|((at, n), value)| Sample {
        at,
        n,
        value: finite(value),
    }));
    edits.push(edit);
}

/// Returns the time at which to resume if the module may have more rows. The rows of the last step are left
/// for the next query, unless all rows belong to that step. Performs no I/O.
fn resume_point(rows: &mut Vec<NumericRow>, step_s: i64) -> Option<i64> {
    let last = rows.last().filter(|_| rows.len() >= ROWS_PER_QUERY as usize)?.0.0;
    let step_start = last.div_euclid(step_s) * step_s;
    let complete_rows = rows.partition_point(|row| row.0.0 < step_start);
    if complete_rows == 0 {
        return Some(last + 1);
    }
    rows.truncate(complete_rows);
    Some(step_start)
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: i64 = 1_795_000_000;

    #[test]
    fn pass_covers_samples_aged_since_previous_pass() {
        let config = CompactionSettings { days: 30, step_h: 1, ..CompactionSettings::default() };
        let first = Progress::default().start_or_resume(&config, &ClockHistory::default().observe(NOW));
        let cutoff = first.pass.as_ref().unwrap().cutoff;
        assert!(cutoff % 3600 == 0 && (NOW - 30 * DAY - 3600..=NOW - 30 * DAY).contains(&cutoff));
        assert_eq!(
            first.clone().start_or_resume(&config, &ClockHistory::default().observe(NOW + 9999)),
            first,
            "an interrupted pass must keep its cutoff"
        );
        let ended = Progress { downsampled_before: cutoff, pass: None };
        assert_eq!(
            ended.clone().start_or_resume(&config, &ClockHistory::default().observe(NOW + DAY - 3600)),
            ended
        );
        assert_eq!(
            ended
                .clone()
                .start_or_resume(&config, &ClockHistory::default().observe(NOW + DAY))
                .pass
                .unwrap()
                .cutoff,
            cutoff + DAY
        );
        let later = CompactionSettings { days: 60, ..config };
        assert_eq!(
            ended.clone().start_or_resume(&later, &ClockHistory::default().observe(NOW + DAY)),
            ended,
            "a longer delay must not reset the progress"
        );
    }

    #[test]
    fn full_result_resumes_at_its_last_step() {
        let every =
            |s: i64| (0..i64::from(ROWS_PER_QUERY)).map(|at| ((at * s, 0), 1.0)).collect::<Vec<NumericRow>>();
        let mut rows = every(60);
        assert_eq!((resume_point(&mut rows, 3600), rows.len()), (Some(16 * 3600), 960));
        assert_eq!((resume_point(&mut rows, 3600), rows.len()), (None, 960));
        let mut rows = every(1);
        assert_eq!((resume_point(&mut rows, 3600), rows.len()), (Some(1000), 1000));
    }

    #[test]
    fn no_average_spans_lost_samples() {
        let rows = [0, 10, 10, 50, 60].map(|at| ((at, 0), 1.0));
        assert_eq!(between_losses(&rows, &BTreeSet::from([0, 20, 70])), [&rows[..3], &rows[3..]]);
    }
}
