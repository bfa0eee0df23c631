//! The module for scheduled reports, which exists while a schedule is enabled. Performs no I/O.

use super::report::{Report, capped, numeric};
use elpis_store::report_schedules::planning::ScheduleHealth;

pub(super) fn measure(report: &mut Report<'_>, schedules: &[ScheduleHealth]) {
    if schedules.is_empty() {
        return;
    }
    let description =
        "Enabled report schedules whose last run failed or was incomplete, or that are overdue or paused";
    let definition = numeric("Failing report schedules".to_owned(), description, "", ("", "1.."));
    // Viewers can read this note, so the names and errors are only on the schedules' pages.
    let describe =
        |schedule: &ScheduleHealth| Some(format!("Schedule {} {}", schedule.id, schedule.problem?));
    let problems: Vec<String> = schedules.iter().filter_map(describe).collect();
    report.add(definition, capped(problems.len() as f64, None), &problems.join("; "));
}

#[cfg(test)]
mod tests {
    use super::super::report::Timers;
    use super::*;
    use elpis_monitor::self_monitoring::Observation;

    #[test]
    fn counts_the_failing_schedules() {
        let timers = Timers::new();
        let mut report = Report::new(0, &timers);
        measure(&mut report, &[]);
        measure(
            &mut report,
            &[(1, None), (2, Some("has failed"))].map(|(id, problem)| ScheduleHealth { id, problem }),
        );
        let [module] = &report.measurements[..] else { panic!("{:?}", report.measurements) };
        assert!(matches!(module.observation, Observation::Value { value, .. } if value == 1.0));
        assert_eq!(module.note, "Schedule 2 has failed");
    }
}
