//! The run history: compares the recorded check runs with those that were due.

use crate::db::pool::{read, run};
use crate::db::statements::statements;
use crate::{Store, StoreError, boxed};
use elpis_monitor::{ModuleId, schedule};
use std::collections::BTreeMap;

mod pack;
pub(crate) use pack::PackedRuns;

/// Seconds before and after a settings change in which no runs are expected. Servers apply changes within a
/// second or two.
const GRACE_S: i64 = 5;
/// Maximum duration of a run with the default timeout and retries, in seconds. If the check is disabled
/// during the run, its result is dropped.
const IN_FLIGHT_S: i64 = 45;
/// Maximum number of runs that one comparison holds in memory, at 16 bytes each.
const MAX_RUNS: usize = 20_000_000;
/// Number of rows per query.
const PAGE_SIZE: u32 = 2_000;

statements! {
    PAGE_OF_RUNS = "SELECT writer, incarnation, number, packed FROM trun_ledger WHERE last_slot>=? AND first_slot<? \
        AND (writer>? OR (writer=? AND (incarnation>? OR (incarnation=? AND number>?)))) \
        ORDER BY writer, incarnation, number LIMIT ?";
    SEGMENTS = "SELECT id_agent_module, utimestamp, interval_s FROM trun_schedule WHERE utimestamp<? \
        ORDER BY id_agent_module, seq";
    FLUSH_EXISTS = "SELECT COUNT(*) FROM trun_ledger WHERE writer=? AND incarnation=? AND number=?";
}

/// The runs that were due and those recorded in a range of slots. Times are in Unix seconds.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize)]
pub struct RunHistoryReport {
    /// The start of the range, inclusive.
    pub from: i64,
    /// The end of the range, exclusive.
    pub to: i64,
    /// The number of runs that were due: `recorded` plus `missed`. Besides its slots, a check is due when it
    /// is created, enabled or forced.
    pub due: u64,
    /// The number of recorded runs, including forced ones. Each slot counts once.
    pub recorded: u64,
    /// The number of due slots without a recorded run.
    pub missed: u64,
    /// The number of slots that were recorded more than once.
    pub recorded_twice: u64,
    /// The longest time between two recorded runs of a check (or an end of the range) with a missed slot in
    /// between, in milliseconds.
    pub longest_gap_ms: i64,
    /// The number of runs by node.
    pub by_node: BTreeMap<String, u64>,
}

/// Decodes the `packed` column of a run history row into (module, slot) pairs. Returns `None` if the data is
/// truncated or has an unknown version.
#[must_use]
pub fn unpack_runs(packed: &[u8]) -> Option<Vec<(ModuleId, i64)>> {
    pack::unpack(packed)
}

impl Store {
    /// Returns whether this flush of the writer is committed.
    pub(crate) async fn is_recorded(&self, w: &crate::Writer, number: u64) -> Result<bool, StoreError> {
        let rows: i64 = read!(self, "checking whether a batch was committed", |c| {
            let query = sqlx::query_scalar(FLUSH_EXISTS).bind(&w.name).bind(w.incarnation).bind(number);
            Ok(query.fetch_one(&mut *c).await?)
        })?;
        Ok(rows > 0)
    }

    /// Compares the run history with the schedule over `[from, to)`. Runs for slots more recent than the
    /// longest check timeout may still be in progress, so `to` should be at least 30 s in the past.
    #[boxed]
    pub async fn check_run_history(&self, from: i64, to: i64) -> Result<RunHistoryReport, StoreError> {
        let mut by_node = BTreeMap::new();
        let mut runs = Vec::new();
        let mut last = (String::new(), 0u64, 0u64);
        loop {
            let mut conn = self.acquire().await?;
            let rows: Vec<(String, u64, u64, Vec<u8>)> = run!(conn, "reading the run history", |c| {
                let query = sqlx::query_as(PAGE_OF_RUNS).bind(from).bind(to);
                let query =
                    query.bind(&last.0).bind(&last.0).bind(last.1).bind(last.1).bind(last.2).bind(PAGE_SIZE);
                Ok(query.fetch_all(&mut *c).await?)
            })?;
            let Some(end) = rows.last() else { break };
            last = (end.0.clone(), end.1, end.2);
            for (writer, incarnation, number, packed) in rows {
                let list = pack::unpack(&packed).ok_or_else(|| {
                    StoreError::invalid(format!(
                        "cannot read run history row {writer} {incarnation} {number}: it is corrupt or \
                         was written by a newer version"
                    ))
                })?;
                let before = runs.len();
                runs.extend(list.into_iter().filter(|(_, slot)| (from..to).contains(slot)));
                if runs.len() > MAX_RUNS {
                    let text =
                        format!("the time range has more than {MAX_RUNS} check runs; choose a shorter one");
                    return Err(StoreError::invalid(text));
                }
                let node = writer.split_once('/').map_or(writer.as_str(), |(node, _)| node);
                let n = (runs.len() - before) as u64;
                if n > 0 {
                    *by_node.entry(node.to_owned()).or_default() += n;
                }
            }
        }
        let segments: Vec<(u32, i64, u32)> = read!(self, "reading the schedule", |c| {
            Ok(sqlx::query_as(SEGMENTS).bind(to.saturating_add(IN_FLIGHT_S)).fetch_all(&mut *c).await?)
        })?;
        Ok(RunHistoryReport { by_node, ..compare(from, to, runs, &segments) })
    }
}

/// Compares runs with schedule segments. `segments` holds (module, start, interval), grouped by module and in
/// order; each segment ends the previous one.
fn compare(
    from: i64,
    to: i64,
    mut runs: Vec<(ModuleId, i64)>,
    segments: &[(u32, i64, u32)],
) -> RunHistoryReport {
    let mut report = RunHistoryReport { from, to, ..RunHistoryReport::default() };
    runs.sort_unstable();
    let duplicates = runs.chunk_by(|a, b| a == b).filter(|same| same.len() > 1).count();
    report.recorded_twice = duplicates as u64;
    runs.dedup();
    report.recorded = runs.len() as u64;
    for module_segments in segments.chunk_by(|a, b| a.0 == b.0) {
        let Some(first) = module_segments.first() else { continue };
        let module = ModuleId(first.0);
        let start = runs.partition_point(|run| run.0 < module);
        let end = runs.partition_point(|run| run.0 <= module);
        let slots: Vec<i64> = runs[start..end].iter().map(|run| run.1).collect();
        for (i, (_, begin, interval)) in module_segments.iter().enumerate() {
            if *interval == 0 {
                continue;
            }
            // Apply the grace period: a segment that ends within the range ends early, and one that starts
            // within it starts late.
            let until = match module_segments.get(i + 1) {
                None => to,
                Some((_, stop, 0)) => {
                    let last = schedule::current_slot(module, *interval, stop - GRACE_S - 1);
                    if last >= stop - IN_FLIGHT_S { last } else { stop - GRACE_S }.min(to)
                }
                Some((_, change, _)) => change.saturating_sub(GRACE_S).min(to),
            };
            let begin = begin.saturating_add(GRACE_S).max(from);
            count_missed(module, *interval, begin, until, &slots, &mut report);
        }
    }
    report.due = report.recorded + report.missed;
    report
}

/// Counts the missed slots of one segment, `[begin, until)`: those that fall between recorded runs.
fn count_missed(
    module: ModuleId,
    interval: u32,
    begin: i64,
    until: i64,
    runs: &[i64],
    report: &mut RunHistoryReport,
) {
    if begin >= until {
        return;
    }
    let step = i64::from(interval);
    let first = runs.partition_point(|run| *run < begin);
    let mut previous = first.checked_sub(1).map(|at| runs[at]);
    for next in runs[first..].iter().copied().map(Some).chain([None]) {
        let slot = schedule::next_slot(module, interval, previous.unwrap_or(i64::MIN).max(begin - 1));
        let end = next.unwrap_or(until).min(until);
        if slot < end {
            report.missed =
                report.missed.saturating_add((end - slot).unsigned_abs().div_ceil(interval.into()));
            let left = previous.unwrap_or(begin).max(begin - step);
            let right = next.unwrap_or(until).min(until.saturating_add(step));
            report.longest_gap_ms = report.longest_gap_ms.max((right - left).saturating_mul(1000));
        }
        if end == until {
            break;
        }
        previous = next;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn distinguishes_gaps_duplicates_and_settings_changes() {
        let id = 7;
        let module = ModuleId(id);
        let slots: Vec<i64> =
            std::iter::successors(Some(schedule::next_slot(module, 10, 1000)), |s| Some(s + 10))
                .take(100)
                .collect();
        let to = slots[99] + 1;
        let all: Vec<_> = slots.iter().map(|s| (module, *s)).collect();
        let clean = compare(1001, to, all.clone(), &[(id, 900, 10)]);
        assert_eq!(
            (clean.due, clean.recorded, clean.missed, clean.recorded_twice, clean.longest_gap_ms),
            (100, 100, 0, 0, 0)
        );
        let mut bad = all.clone();
        bad.retain(|(_, s)| *s != slots[10] && *s != slots[11]);
        bad.push((module, slots[50]));
        bad.push((module, slots[50]));
        let bad = compare(1001, to, bad, &[(id, 900, 10)]);
        assert_eq!(
            (bad.due, bad.recorded, bad.missed, bad.recorded_twice, bad.longest_gap_ms),
            (100, 98, 2, 1, 30_000)
        );
        // Disabled halfway: no runs are expected from then on, or immediately before.
        let stopped = compare(1001, to, all[..50].to_vec(), &[(id, 900, 10), (id, slots[49] + 1, 0)]);
        assert_eq!((stopped.due, stopped.missed), (50, 0));
        // Disabled while a slow run was in progress, then enabled: the overdue slot runs immediately.
        let paused: Vec<_> = [&all[..49], &all[59..]].concat();
        let segments = [(id, 900, 10), (id, slots[49] + 9, 0), (id, slots[59] + 2, 10)];
        let paused = compare(1001, to, paused, &segments);
        assert_eq!((paused.due, paused.recorded, paused.missed), (90, 90, 0));
        // The cost does not depend on the length of the range.
        assert_eq!(compare(1001, to + 10_000_000_000_000, all, &[(id, 900, 10)]).missed, 1_000_000_000_000);
        assert_eq!(compare(1001, to, Vec::new(), &[(id, 900, 0)]).due, 0);
    }
}
