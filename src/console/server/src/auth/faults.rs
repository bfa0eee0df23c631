//! Failures of the console's background tasks. They are published as the service's health, which self-monitoring
//! reports. The cluster moves no work because of an unhealthy console.

use elpis_monitor::format::ellipsize;
use elpis_node_api::Progress;
use parking_lot::Mutex;
use std::collections::BTreeMap;

/// The length that all errors share, in characters. The node daemon stores 400.
const MAX_HEALTH_CHARS: usize = 390;

/// The current error of each failing task.
#[derive(Debug)]
pub(crate) struct Faults {
    progress: Progress,
    errors: Mutex<BTreeMap<&'static str, String>>,
}

impl Faults {
    pub(crate) fn new(progress: Progress) -> Faults {
        Faults { progress, errors: Mutex::default() }
    }

    /// Records the result of a task's latest attempt, and logs a change.
    pub(crate) fn record(&self, task: &'static str, result: Result<(), String>) {
        let mut errors = self.errors.lock();
        if errors.get(task) == result.as_ref().err() {
            return;
        }
        match result {
            Err(why) => {
                tracing::warn!(task, why, "a background task is failing");
                errors.insert(task, why);
            }
            Ok(()) => {
                tracing::info!(task, "a background task has recovered");
                errors.remove(task);
            }
        }
        let share = MAX_HEALTH_CHARS / errors.len().max(1);
        let texts: Vec<_> = errors.values().map(|why| ellipsize(why, share)).collect();
        self.progress.set_health_error(texts.join(". "));
    }
}
