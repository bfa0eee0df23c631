//! Export targets and their queues (docs/reference/export.md).
//!
//! Data servers append to a queue in the transaction of each batch, and the `export` job deletes the rows that it has
//! sent. Appending touches no other row, so it never waits for the job.

pub(crate) mod commands;
mod limits;
mod pack;
mod queue;
mod renames;
mod selection;
mod target;

pub use pack::ExportRows;
pub use queue::QueueHead;
pub use selection::ExportSelection;
pub(crate) use target::read;
pub use target::{ExportHealth, ExportStatus, ExportTarget, ExportTargetRow, LAG_WARNING_S};

use crate::DbRole::{Console, Data, Worker};
use crate::db::clock::Rewind;
use crate::db::entity::Entity;
use crate::db::statements::by_role;

/// The name of the job that sends the queued samples.
pub const EXPORT_JOB: &str = "export";
/// The maximum number of targets. Data servers have one bit for each.
pub const MAX_EXPORT_TARGETS: usize = 16;

pub(crate) const ENTITY: Entity = Entity {
    grants: &[
        ("texport_target", &[(Data, "S"), (Worker, "S"), (Console, "SIUD")]),
        ("texport_state", &[(Data, "SU"), (Worker, "SU"), (Console, "SIUD")]),
        ("texport_queue", &[(Data, "SID"), (Worker, "SD"), (Console, "S")]),
    ],
    statements: by_role! {
        Data: selection::STATEMENTS, limits::STATEMENTS, pack::INSERT_ROWS;
        Worker: target::STATEMENTS, queue::STATEMENTS, limits::STATEMENTS;
        Console: target::STATEMENTS, commands::STATEMENTS, renames::STATEMENTS;
    },
    group_references: Some(|c, group| Box::pin(target::names_in_group(c, group))),
    rewinds: &[Rewind::State(
        Worker,
        "UPDATE texport_state SET measured_at=0, drop_event_at=0, updated_at=LEAST(updated_at, ?), last_sent=LEAST(last_sent, ?), \
             failing_since=LEAST(failing_since, ?) WHERE GREATEST(measured_at, drop_event_at, updated_at, last_sent, failing_since)>?+60",
    )],
    cascade: Some(|c, change| Box::pin(renames::cascade(c, change))),
    ..Entity::EMPTY
};
