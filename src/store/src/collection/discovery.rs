//! Discovery tasks and the hosts that their scans found (docs/reference/discovery.md).
//!
//! A task has at most one scan at a time, which the worker runs ([`scans`]). Each request increments the task's scan number,
//! and every write of the worker names that number, so a cancelled or replaced scan can store nothing.
//!
//! ```text
//! idle → queued → running → completed | failed | cancelled → queued …
//! ```

mod accept;
mod add_host;
mod commands;
mod hosts;
mod known_agents;
pub mod scans;
mod settings;
mod snmp_access;
mod tasks;

pub use accept::{AcceptHosts, Accepted, AgentProposal, TemplateProposal};
pub use add_host::AddHost;
pub(crate) use commands::resume;
pub use commands::{CancelScan, DeleteTask, IgnoreHosts, RequestScan, SaveTask};
pub use hosts::{Host, HostCounts, HostState, HostSummary, MAX_HOSTS};
pub use known_agents::KnownAgent;
pub use settings::{Acceptance, TASK_SETTINGS, TaskSettings};
pub use snmp_access::SnmpAccess;
pub use tasks::{ScanProgress, ScanState, Task, TaskStatus};

use crate::DbRole::{Console, Worker};
use crate::db::clock::Rewind;
use crate::db::entity::{Cascade, Entity, names_in_group};
use crate::db::statements::by_role;
use crate::db::transaction::TxAbort;
use sqlx::mysql::MySqlConnection;

/// The name of the worker's job.
pub const DISCOVERY_JOB: &str = "discovery";

pub(crate) const ENTITY: Entity = Entity {
    grants: &[
        ("tdiscovery_task", &[(Worker, "SU"), (Console, "SIUD")]),
        ("tdiscovery_host", &[(Worker, "SIUD"), (Console, "SUD")]),
    ],
    statements: by_role! {
        Worker | Console: tasks::STATEMENTS, hosts::STATEMENTS, known_agents::STATEMENTS, accept::STATEMENTS;
        Worker: scans::STATEMENTS, crate::db::audit::STATEMENTS, crate::db::audit::values::STATEMENTS,
            crate::monitoring::agents::create::agent_sql_texts(),
            crate::admin::credentials::SHARE_CREDENTIALS;
        Console: commands::STATEMENTS;
    },
    group_references: Some(|c, group| names_in_group(c, commands::NAMES_IN_GROUP, group)),
    cascade: Some(|c, change| Box::pin(cascade(c, change))),
    rewinds: &[Rewind::State(
        Worker,
        "UPDATE tdiscovery_task SET next_scan=? WHERE next_scan>?+scan_interval+60",
    )],
    ..Entity::EMPTY
};

async fn cascade(c: &mut MySqlConnection, change: Cascade<'_>) -> Result<(), TxAbort> {
    if let Cascade::CredentialDeleted(name) = change {
        let tasks = commands::names_using_credential(c, name).await?;
        if !tasks.is_empty() {
            return Err(crate::credentials::in_use(name, tasks.len() as u64, "discovery task", &tasks));
        }
    }
    if let Cascade::SiteDeleted(name) = change
        && let Some(task) = commands::task_in_site(c, name).await?
    {
        let text =
            format!("site {name} was not deleted: the discovery task {task} scans it; delete that first");
        return Err(crate::StoreError::Conflict(text).into());
    }
    Ok(())
}

/// Decodes a column that holds JSON.
fn decode<T: serde::de::DeserializeOwned>(text: &str) -> Result<T, sqlx::Error> {
    serde_json::from_str(text).map_err(|error| sqlx::Error::Decode(error.into()))
}
