//! Export targets and their queues (docs/how-to/export.md).
//!
//! Data servers append to a queue in the transaction of each batch, and the `export` job deletes the rows that it has
//! sent. Appending touches no other row, so it never waits for the job.

pub(crate) mod commands;
mod limits;
mod pack;
mod queue;
mod selection;
mod target;

pub use pack::ExportRows;
pub use queue::QueueHead;
pub use selection::ExportSelection;
pub use target::{ExportHealth, ExportStatus, ExportTarget, ExportTargetRow, LAG_WARNING_S};
pub(crate) use target::{names_in_group, read};

use crate::db::grants::TablePrivileges;

/// The name of the job that sends the queued samples.
pub const EXPORT_JOB: &str = "export";
/// The maximum number of targets. Data servers have one bit for each.
pub const MAX_EXPORT_TARGETS: usize = 16;

pub(crate) const PRIVILEGES: TablePrivileges = &[
    ("texport_target", ["S", "", "S", "SIUD"]),
    ("texport_state", ["SU", "", "SU", "SIUD"]),
    ("texport_queue", ["SID", "", "SD", "S"]),
];

/// Returns the statements that a role executes.
#[cfg(feature = "testdb")]
pub(crate) fn statements_for(role: crate::DbRole) -> Vec<(String, String)> {
    use crate::DbRole;
    let fixed = match role {
        DbRole::Data => [selection::STATEMENTS, limits::STATEMENTS].concat(),
        DbRole::Worker => [target::STATEMENTS, queue::STATEMENTS, limits::STATEMENTS].concat(),
        DbRole::Console => target::STATEMENTS.to_vec(),
        DbRole::Network => Vec::new(),
    };
    let insert = (role == DbRole::Data).then(|| ("EXPORT_INSERT".to_owned(), pack::INSERT_ROWS.sql(2)));
    fixed.iter().map(|(name, sql)| (format!("EXPORT_{name}"), (*sql).to_owned())).chain(insert).collect()
}
