//! The `history` job: archives old samples and events to the history database.

use crate::{Job, Needs, Outcome, Run, Schedule};
use elpis_store::Moved;
use futures_util::future::BoxFuture;
use std::time::Duration;

/// Approximate time after which a run stops. The next run continues from there.
const TIME: Duration = Duration::from_secs(1200);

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
        Schedule { every_s: 600, again_s: 60, settle_s: 60 }
    }

    fn needs(&self) -> Needs {
        Needs { connections: 1, limit: Duration::from_secs(3600) }
    }

    fn run(&self, run: Run) -> BoxFuture<'_, Outcome> {
        Box::pin(async move { Ok(said(run.store.move_history(&run.writer, run.now, TIME).await?.as_ref())) })
    }
}

fn said(moved: Option<&Moved>) -> String {
    match moved {
        None => "no history database is in use".to_owned(),
        Some(moved) if moved.waits => {
            "no data is due; archived samples remain in the main database for the overlap period".to_owned()
        }
        Some(Moved { copied, deleted, events_copied, events_deleted, more, .. }) => {
            let events = match (events_copied, events_deleted) {
                (0, 0) => String::new(),
                _ => format!("; events: {events_copied} archived, {events_deleted} deleted"),
            };
            let more = if *more { "; the next run will continue" } else { "" };
            format!(
                "{copied} samples archived, {deleted} previously archived samples deleted from the \
                 main database{events}{more}"
            )
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_operator_reads_what_moved() {
        assert_eq!(said(None), "no history database is in use");
        let moved = Moved { copied: 7, deleted: 5, more: true, ..Moved::default() };
        assert_eq!(
            said(Some(&moved)),
            "7 samples archived, 5 previously archived samples deleted from the main database; the \
             next run will continue"
        );
        let moved = Moved { events_copied: 3, ..Moved::default() };
        assert!(said(Some(&moved)).ends_with("main database; events: 3 archived, 0 deleted"));
    }
}
