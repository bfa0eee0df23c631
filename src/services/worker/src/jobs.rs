//! The cluster-wide jobs, one per module.

mod alerts;
mod audit;
mod backup;
mod compaction;
mod derived;
mod discovery;
mod events;
mod export;
mod heartbeat;
mod history;
mod policies;
mod purge;
mod reports;
mod self_monitoring;
mod source;
mod sync;
mod traps;

pub use sync::is_complete_report;

use crate::Job;
use elpis_command_runner::Runner;
use std::sync::Arc;

/// Returns the jobs that `elpis worker` runs. `runner` executes alert commands on this node, and is `None` if
/// that is not available.
pub fn all(runner: Option<Runner>) -> Vec<Arc<dyn Job>> {
    let mut jobs: Vec<Arc<dyn Job>> = vec![
        Arc::new(alerts::Alerts(runner.clone())),
        Arc::new(backup::Backup),
        Arc::new(compaction::Compaction),
        Arc::new(derived::Derived::default()),
        Arc::new(events::Events),
        Arc::new(heartbeat::Heartbeat),
        Arc::new(history::History),
        Arc::new(policies::Policies),
        Arc::new(purge::Purge),
        Arc::new(traps::Traps),
    ];
    jobs.push(Arc::new(self_monitoring::SelfMonitoring::new(&jobs, runner)));
    // Each remote has its own self-monitoring module, which becomes unknown if this job fails.
    jobs.push(Arc::new(sync::SyncServer));
    // These jobs have their own modules too.
    jobs.push(Arc::new(audit::Audit));
    jobs.push(Arc::new(discovery::Discovery));
    jobs.push(Arc::new(reports::Reports));
    jobs.push(Arc::new(export::Export));
    jobs
}
