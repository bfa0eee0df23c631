//! The `compaction` job: downsamples old numeric data.

use crate::{Job, Needs, Outcome, Run, Schedule};
use elpis_store::{COMPACTION, Compacted, CompactionOff};
use futures_util::future::BoxFuture;
use std::time::Duration;

/// Approximate time after which a run stops. The next run continues from there.
const TIME: Duration = Duration::from_secs(1200);

pub(super) struct Compaction;

impl Job for Compaction {
    fn name(&self) -> &'static str {
        COMPACTION
    }

    fn description(&self) -> &'static str {
        "Downsamples old numeric data to the minimum, maximum and average of each interval"
    }

    fn schedule(&self) -> Schedule {
        // Start after the purge, so that data it deletes is not downsampled first.
        Schedule { every_s: 3600, again_s: 60, settle_s: 120 }
    }

    fn needs(&self) -> Needs {
        Needs { connections: 1, limit: Duration::from_secs(1800) }
    }

    fn run(&self, run: Run) -> BoxFuture<'_, Outcome> {
        Box::pin(async move { Ok(said(&run.store.compact(&run.writer, run.now, TIME).await?)) })
    }
}

fn said(done: &Compacted) -> String {
    let off = done.off.map(|off| match off {
        CompactionOff::Chosen => "downsampling is disabled",
        CompactionOff::DeletedBefore => "numeric data is deleted before it is old enough to downsample",
        CompactionOff::MoveAway => "numeric data is archived to the history database without downsampling",
    });
    match (off, done) {
        (Some(off), Compacted { gone: 0, .. }) => off.to_owned(),
        (None, Compacted { waits: true, .. }) => "no data is due for downsampling".to_owned(),
        (None, Compacted { gone: 0, more: false, .. }) => "no old samples can be downsampled".to_owned(),
        (off, Compacted { gone, new, more, .. }) => {
            let more = if *more { "; the next run will continue" } else { "" };
            let off = off.map_or_else(String::new, |off| format!("; stopped because {off}"));
            format!("{gone} old samples downsampled to {new}{more}{off}")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_operator_reads_what_was_thinned_out() {
        let done = |gone, off, more, waits| {
            said(&Compacted { off, gone, new: gone / 3, more, waits, ..Compacted::default() })
        };
        assert_eq!(done(0, Some(CompactionOff::Chosen), false, false), "downsampling is disabled");
        assert_eq!(done(0, None, false, true), "no data is due for downsampling");
        assert_eq!(done(0, None, false, false), "no old samples can be downsampled");
        assert_eq!(done(9, None, true, false), "9 old samples downsampled to 3; the next run will continue");
        assert_eq!(
            done(9, Some(CompactionOff::MoveAway), false, false),
            "9 old samples downsampled to 3; stopped because numeric data is archived to the history \
             database without downsampling"
        );
    }
}
