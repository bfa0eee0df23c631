//! The `purge` job: deletes data that has exceeded its retention period.

use crate::{Job, JobResult, Requirements, RunContext, Schedule};
use elpis_store::PurgeOutcome;
use futures_util::future::BoxFuture;
use std::time::Duration;
use tokio::time::Instant;

pub(super) const NAME: &str = "purge";
const INTERVAL: Duration = Duration::from_secs(3600);

pub(super) struct Purge;

impl Job for Purge {
    fn name(&self) -> &'static str {
        NAME
    }

    fn description(&self) -> &'static str {
        "Deletes data that is older than its retention period, and the remaining data of deleted agents and modules"
    }

    fn schedule(&self) -> Schedule {
        // Delay the first run after a takeover, when the node is already busy.
        Schedule { interval_s: INTERVAL.as_secs().cast_signed(), retry_delay_s: 60, takeover_delay_s: 60 }
    }

    fn requirements(&self) -> Requirements {
        Requirements { connections: 1, timeout: INTERVAL + Duration::from_secs(1800) }
    }

    fn run(&self, run: RunContext) -> BoxFuture<'_, JobResult> {
        Box::pin(purge_all(run))
    }
}

/// Purges until no expired data remains. A run that has to stop before that is followed by the next one at once.
async fn purge_all(run: RunContext) -> JobResult {
    let (started, mut total) = (Instant::now(), PurgeOutcome::default());
    loop {
        let round = run.store.purge(&run.writer, run.now).await?;
        let has_progressed =
            round.rows.values().any(|rows| *rows > 0) || round.archived_rows > 0 || round.recounted > 0;
        for (table, rows) in &round.rows {
            *total.rows.entry(table).or_default() += rows;
        }
        let (archived_rows, months) =
            (total.archived_rows + round.archived_rows, total.months + round.months);
        total = PurgeOutcome { rows: total.rows, archived_rows, months, ..round };
        if !total.has_more || !has_progressed || started.elapsed() >= INTERVAL {
            return Ok(summarize(&total));
        }
    }
}

fn summarize(purged: &PurgeOutcome) -> String {
    let rows: u64 = purged.rows.values().sum();
    let mut text = format!("{rows} rows deleted");
    if purged.months > 0 {
        text.push_str(&format!(", and {} monthly partitions of numeric data dropped", purged.months));
    }
    if purged.archived_rows > 0 {
        text.push_str(&format!("; {} rows deleted from the history database", purged.archived_rows));
    }
    if let Some(why) = &purged.history_problem {
        text.push_str(&format!("; deletions from the history database are postponed: {why}"));
    }
    if purged.has_more {
        text.push_str("; the next run will continue");
    }
    if let Some(notice) = &purged.hold_notice {
        text.push_str(&format!(". {notice}"));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn summarizes_purge_result() {
        let mut purged =
            PurgeOutcome { rows: [("tevent", 1200), ("taudit", 3)].into(), ..PurgeOutcome::default() };
        assert_eq!(summarize(&purged), "1203 rows deleted");
        (purged.months, purged.has_more) = (2, true);
        assert_eq!(
            summarize(&purged),
            "1203 rows deleted, and 2 monthly partitions of numeric data dropped; the next run will \
             continue"
        );
    }
}
