//! The data behind availability figures: status history, disabled periods, earlier versions of downtimes, and the
//! cluster's own outages. It is never archived or downsampled, and has its own retention.

mod consistency;
mod disabled;
mod read;
mod retention;
mod selection;
mod write;

#[cfg(feature = "testdb")]
pub(crate) use disabled::STATEMENTS as DISABLED_STATEMENTS;
pub(crate) use disabled::{read_agent_periods, record_disabled};
pub use read::{AvailabilityData, RecordedHistory};
pub use selection::{ModuleSelection, SelectedModules};
pub use write::StatusHistoryChanges;
pub(crate) use write::{record_monitoring_outage, save_downtime_version};

use crate::db::grants::TablePrivileges;

pub(crate) const PRIVILEGES: TablePrivileges = &[
    ("tdisabled_period", ["", "", "SD", "SIUD"]),
    ("tdowntime_version", ["", "", "SD", "SI"]),
    ("tmonitoring_outage", ["", "", "SID", "S"]),
    ("tstatus_change", ["SID", "", "SID", "S"]),
    ("tstatus_late", ["SIU", "", "SD", "S"]),
];

/// Returns the name and SQL text of each statement that a role executes.
#[cfg(feature = "testdb")]
pub(crate) fn statements_for(role: crate::DbRole) -> Vec<(String, String)> {
    use crate::DbRole;
    let (listed, fixed, built): (&[(&str, &str)], _, _) = match role {
        DbRole::Data => (
            &[],
            vec![write::INSERT_CHANGES, write::EXTEND_LATE, write::INSERT_LATE],
            vec![write::delete_replaced_sql()],
        ),
        DbRole::Network => (&[], Vec::new(), Vec::new()),
        DbRole::Worker => (
            retention::STATEMENTS,
            vec![write::INSERT_OUTAGE, consistency::UNRECORDED],
            vec![retention::OLD_CHANGES.clone()],
        ),
        DbRole::Console => (
            disabled::STATEMENTS,
            vec![write::INSERT_DOWNTIME_VERSION, read::DOWNTIMES, read::OUTAGES, selection::MODULE_NAMES],
            vec![read::changes_sql(), read::late_sql()],
        ),
    };
    let all = listed.iter().map(|(_, sql)| *sql).chain(fixed).map(str::to_owned).chain(built);
    all.map(|sql| (sql.chars().take(60).collect(), sql)).collect()
}
