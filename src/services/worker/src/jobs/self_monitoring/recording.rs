//! Monitors what the data servers record besides samples: the status history and agent contacts. A data server
//! omits both without an error if it runs an earlier version, or its account lacks the tables.

use super::report::{Report, boolean};
use super::status::ClusterStatus;
use crate::RunContext;
use elpis_store::CommitError;

/// Longer than the interval between checks, so that a failure needs two of them.
const GRACE_S: i64 = 90;
/// Older changes are ignored, which bounds the cost of a check. The hourly purge has added them by then.
const MAX_CHANGE_AGE_S: i64 = 2 * 3600;

/// The work that is done once a minute, and its results.
#[derive(Default)]
pub(super) struct RecordingMonitor {
    /// The minute of the last check, and the number of unrecorded changes or the error.
    unrecorded: Option<(i64, Result<i64, String>)>,
    /// The last minute that was marked as recorded.
    marked_minute: i64,
}

impl RecordingMonitor {
    /// Adds the module for the status history.
    pub(super) async fn measure(
        &mut self,
        run: &RunContext,
        report: &mut Report<'_>,
        status: &ClusterStatus,
    ) {
        // Nodes that an update has not reached yet are expected to miss changes, so those never count.
        if status.update.as_ref().is_some_and(|update| update.state == "going") {
            self.unrecorded = None;
            return;
        }
        let since = report.now - report.duration_s("no rolling update").min(MAX_CHANGE_AGE_S);
        let minute = report.now / 60;
        let unrecorded = match self.unrecorded.take() {
            Some((checked, unrecorded)) if checked == minute => unrecorded,
            _ => run.store.count_unrecorded_statuses(since).await.map_err(|error| error.to_string()),
        };
        // The table does not exist until the master has been updated.
        if unrecorded.is_ok() || has_one_version(status) {
            add_module(report, &unrecorded);
        }
        self.unrecorded = Some((minute, unrecorded));
    }

    /// Marks the current minute as one in which contacts are recorded, if all nodes run the same version. Call this only
    /// after a data server has stored a report.
    pub(super) async fn mark_minute(
        &mut self,
        run: &RunContext,
        status: &ClusterStatus,
        now: i64,
    ) -> Result<(), CommitError> {
        if self.marked_minute != now / 60 && has_one_version(status) {
            run.store.mark_contacts_recorded(&run.writer, now).await?;
            self.marked_minute = now / 60;
        }
        Ok(())
    }
}

fn has_one_version(status: &ClusterStatus) -> bool {
    let versions: Vec<_> =
        status.nodes.iter().filter(|node| node.is_online()).map(|node| &node.version).collect();
    versions.windows(2).all(|pair| pair[0] == pair[1])
}

fn add_module(report: &mut Report<'_>, unrecorded: &Result<i64, String>) {
    let definition =
        boolean("Status history".to_owned(), "Whether status changes are recorded for availability reports");
    let error = match unrecorded {
        Ok(0) => None,
        Ok(count) => Some(format!(
            "Status changes were not recorded (modules affected: {count}), so availability reports may be wrong. Check \
             that all nodes run the same version, and see `elpis cluster status`"
        )),
        Err(error) => Some(format!("Cannot read the status history: {error}; see `elpis cluster status`")),
    };
    report.add_check(definition, error, GRACE_S, false);
}

#[cfg(test)]
mod tests {
    use super::super::report::Timers;
    use super::*;
    use elpis_monitor::self_monitoring::Observation;

    #[test]
    fn missing_changes_and_read_errors_are_critical_after_the_grace_period() {
        for (unrecorded, expected) in
            [(Ok(0), [false, false]), (Ok(3), [false, true]), (Err("denied".to_owned()), [false, true])]
        {
            let mut timers = Timers::new();
            let is_critical = [0, GRACE_S].map(|now| {
                let mut report = Report::new(now, &timers);
                add_module(&mut report, &unrecorded);
                let observation = report.measurements[0].observation;
                timers = report.timers;
                matches!(observation, Observation::Value { value, max_status: None, .. } if value == 0.0)
            });
            assert_eq!(is_critical, expected, "{unrecorded:?}");
        }
    }
}
