//! The `purge` job: deletes data that has exceeded its retention period.

use crate::{Job, Needs, Outcome, Run, Schedule};
use elpis_store::Purged;
use futures_util::future::BoxFuture;
use std::time::Duration;

pub(super) struct Purge;

impl Job for Purge {
    fn name(&self) -> &'static str {
        "purge"
    }

    fn description(&self) -> &'static str {
        "Deletes data that is older than its retention period, and the remaining data of deleted agents"
    }

    fn schedule(&self) -> Schedule {
        // Delay the first run after a takeover, when the node is already busy.
        Schedule { every_s: 3600, again_s: 60, settle_s: 60 }
    }

    fn needs(&self) -> Needs {
        Needs { connections: 1, limit: Duration::from_secs(1800) }
    }

    fn run(&self, run: Run) -> BoxFuture<'_, Outcome> {
        Box::pin(async move { Ok(said(&run.store.purge(&run.writer, run.now).await?)) })
    }
}

fn said(purged: &Purged) -> String {
    let rows: u64 = purged.rows.values().sum();
    let mut text = format!("{rows} rows deleted");
    if purged.months > 0 {
        text.push_str(&format!(", and {} monthly partitions of numeric data dropped", purged.months));
    }
    if purged.more {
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
    fn an_operator_reads_what_went() {
        let mut purged = Purged { rows: [("tevent", 1200), ("taudit", 3)].into(), ..Purged::default() };
        assert_eq!(said(&purged), "1203 rows deleted");
        (purged.months, purged.more) = (2, true);
        assert_eq!(
            said(&purged),
            "1203 rows deleted, and 2 monthly partitions of numeric data dropped; the next run will \
             continue"
        );
    }
}
