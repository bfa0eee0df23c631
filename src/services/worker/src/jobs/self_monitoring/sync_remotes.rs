//! The modules for sync remotes. Performs no I/O.

use super::report::{Report, boolean, capped};
use elpis_monitor::Status;
use elpis_monitor::self_monitoring::{Observation, sync_module};
use elpis_store::{SyncHealth, SyncRemoteRow};

/// Adds a module for each enabled remote.
pub(super) fn measure(report: &mut Report<'_>, rows: &[SyncRemoteRow]) {
    for row in rows {
        let definition = boolean(
            sync_module(&row.remote.name),
            "Whether reports can be fetched from this collection point",
        );
        let status = &row.status;
        match row.health(report.now) {
            SyncHealth::Disabled => {}
            SyncHealth::Unknown => report.add_unreadable(
                definition,
                "The sync job has not polled this remote; see `elpis job list`",
                false,
            ),
            SyncHealth::Reachable => report.add(definition, capped(1.0, None), ""),
            SyncHealth::Degraded => {
                let warning = Observation::Value {
                    value: 1.0,
                    default_status: Some(Status::Warning),
                    max_status: None,
                };
                report.add(definition, warning, &status.stuck_files);
            }
            SyncHealth::Retrying => {
                report.add(definition, capped(0.0, Some(Status::Normal)), &status.last_error);
            }
            SyncHealth::Failed => report.add(definition, capped(0.0, None), &status.last_error),
        }
    }
}
