//! The `history` job: archives old samples and events to the history database.

use crate::{Job, JobResult, Requirements, RunContext, Schedule};
use elpis_store::ArchiveStats;
use futures_util::future::BoxFuture;
use std::time::Duration;

/// Approximate time after which a run stops. The next run continues from there.
const TIME_BUDGET: Duration = Duration::from_secs(1200);

pub(super) struct History;

impl Job for History {
    fn name(&self) -> &'static str {
        "history"
    }

    fn description(&self) -> &'static str {
        "Archives old samples and events to the history database, if one is configured"
    }

    fn schedule(&self) -> Schedule {
        // Each run checks whether any data is due for archiving.
        Schedule { interval_s: 600, retry_delay_s: 60, takeover_delay_s: 60 }
    }

    fn requirements(&self) -> Requirements {
        Requirements { connections: 1, timeout: Duration::from_secs(3600) }
    }

    fn run(&self, run: RunContext) -> BoxFuture<'_, JobResult> {
        Box::pin(async move {
            Ok(summarize(run.store.archive_history(&run.writer, run.now, TIME_BUDGET).await?.as_ref()))
        })
    }
}

fn summarize(archived: Option<&ArchiveStats>) -> String {
    match archived {
        None => "no history database is in use".to_owned(),
        Some(archived) if archived.is_idle => {
            "waiting for the next pass, which starts when the overlap period has elapsed".to_owned()
        }
        Some(ArchiveStats {
            copied,
            deleted,
            events_copied,
            events_deleted,
            expired,
            converted,
            has_more: more,
            ..
        }) => {
            let events = match (events_copied, events_deleted) {
                (0, 0) => String::new(),
                _ => format!("; events: {events_copied} archived, {events_deleted} deleted"),
            };
            let expired = match expired {
                0 => String::new(),
                _ => format!(
                    "; {expired} rows were past the history retention and were deleted instead of archived"
                ),
            };
            let converted = match converted {
                0 => String::new(),
                _ => format!("; {converted} archived samples converted to blocks"),
            };
            let more = if *more { "; the next run will continue" } else { "" };
            format!(
                "{copied} samples archived, {deleted} previously archived samples deleted from the \
                 main database{events}{expired}{converted}{more}"
            )
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn summarizes_archiving_result() {
        assert_eq!(summarize(None), "no history database is in use");
        let idle = ArchiveStats { is_idle: true, ..ArchiveStats::default() };
        assert!(summarize(Some(&idle)).starts_with("waiting for the next pass"));
        let archived = ArchiveStats { copied: 7, deleted: 5, has_more: true, ..ArchiveStats::default() };
        assert_eq!(
            summarize(Some(&archived)),
            "7 samples archived, 5 previously archived samples deleted from the main database; the \
             next run will continue"
        );
        let archived = ArchiveStats { events_copied: 3, ..ArchiveStats::default() };
        assert!(summarize(Some(&archived)).ends_with("main database; events: 3 archived, 0 deleted"));
        let archived = ArchiveStats { converted: 9, ..ArchiveStats::default() };
        assert!(summarize(Some(&archived)).ends_with("database; 9 archived samples converted to blocks"));
        assert_eq!(
            summarize(Some(&ArchiveStats { expired: 4, ..ArchiveStats::default() })),
            "0 samples archived, 0 previously archived samples deleted from the main database; 4 rows were past \
             the history retention and were deleted instead of archived"
        );
    }
}
