//! The module for expired data that the purge has not deleted.

use super::report::{Report, capped, numeric};
use elpis_monitor::Status;
use elpis_store::{RetentionLag, Store};

const HOUR_S: i64 = 3600;
/// The lag in hours from which the hourly purge is not keeping up.
const WARNING_HOURS: i64 = 3;
/// Seconds that the purge gets to catch up, because a shortened retention expires old data at once.
const GRACE_S: i64 = 2 * HOUR_S;

/// The lag as of the start of the job's run, which is recent enough for a figure in hours.
#[derive(Default)]
pub(super) struct RetentionMonitor(Option<RetentionLag>);

impl RetentionMonitor {
    pub(super) async fn measure(&mut self, store: &Store, report: &mut Report<'_>) {
        let lag = match self.0.take() {
            Some(lag) => Ok(lag),
            None => store
                .retention_lag(report.now)
                .await
                .map_err(|error| format!("Cannot read this metric: {error}")),
        };
        add(report, &lag);
        self.0 = lag.ok();
    }
}

fn add(report: &mut Report<'_>, lag: &Result<RetentionLag, String>) {
    let description = "How long ago the oldest data that is still stored expired";
    let definition =
        numeric("Retention lag".to_owned(), description, "h", (&format!("{WARNING_HOURS}.."), "24.."));
    let RetentionLag { seconds, table } = match lag {
        Ok(lag) => lag,
        Err(why) => {
            report.keep_timer(&definition.name);
            return report.add_unreadable(definition, why, false);
        }
    };
    let hours = seconds / HOUR_S;
    if hours >= WARNING_HOURS && report.duration_s(&definition.name) >= GRACE_S {
        let note =
            format!("Expired data remains in {table}. `elpis job list` shows the progress of the purge");
        report.add(definition, capped(hours as f64, None), &note);
    } else {
        report.add(definition, capped(hours as f64, Some(Status::Normal)), "");
    }
}

#[cfg(test)]
mod tests {
    use super::super::report::Timers;
    use super::*;

    #[test]
    fn a_lag_is_a_problem_once_the_purge_has_had_its_chance() {
        let (lag, mut timers) =
            (Ok(RetentionLag { seconds: 30 * HOUR_S, table: "tevent".into() }), Timers::new());
        for (now, max_status) in [(0, Some(Status::Normal)), (GRACE_S, None)] {
            let mut report = Report::new(now, &timers);
            add(&mut report, &lag);
            assert_eq!(report.measurements[0].observation, capped(30.0, max_status));
            timers = report.timers;
        }
    }
}
