//! The module for discovery, which exists while there is a task. Performs no I/O.

use super::report::{Report, capped, numeric};
use elpis_store::discovery::{ScanState, Task, TaskStatus};

pub(super) fn measure(report: &mut Report<'_>, tasks: &[Task], cluster: &str, now: i64) {
    if tasks.is_empty() {
        return;
    }
    let description =
        "Discovery tasks whose last scan failed, that no worker handles, or whose schedule is paused";
    let definition = numeric("Failing discovery tasks".to_owned(), description, "", ("1..", ""));
    // Users outside a task's group can read this note, so it contains no names.
    let describe = |task: &Task| match task.status(cluster, now) {
        TaskStatus::Paused if task.settings.interval_s == 0 => None,
        status @ (TaskStatus::Paused | TaskStatus::Stalled | TaskStatus::Scan(ScanState::Failed)) => {
            Some(format!("Task {}: {}", task.id, status.name()))
        }
        TaskStatus::Scan(_) => None,
    };
    let problems: Vec<String> = tasks.iter().filter_map(describe).collect();
    report.add(definition, capped(problems.len() as f64, None), &problems.join("; "));
}
