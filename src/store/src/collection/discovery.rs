//! Discovery tasks and the hosts that their scans found (docs/how-to/discovery.md).
//!
//! A task has at most one scan at a time, which the worker runs ([`scans`]). Each request increments the task's scan number,
//! and every write of the worker names that number, so a cancelled or replaced scan can store nothing.
//!
//! ```text
//! idle → queued → running → completed | failed | cancelled → queued …
//! ```

mod accept;
mod commands;
mod hosts;
mod known_agents;
pub mod scans;
mod settings;
mod snmp_access;
mod tasks;

pub use accept::{AcceptHosts, Accepted, AgentProposal, TemplateProposal};
pub use commands::{CancelScan, DeleteTask, IgnoreHosts, RequestScan, SaveTask};
pub(crate) use commands::{names_in_group, names_using_credential, resume};
pub use hosts::{Host, HostCounts, HostState, HostSummary, MAX_HOSTS};
pub use known_agents::KnownAgent;
pub use settings::{Acceptance, TASK_SETTINGS, TaskSettings};
pub use snmp_access::SnmpAccess;
pub use tasks::{ScanProgress, ScanState, Task, TaskStatus};

use crate::db::grants::TablePrivileges;

/// The name of the worker's job.
pub const DISCOVERY_JOB: &str = "discovery";

pub(crate) const PRIVILEGES: TablePrivileges =
    &[("tdiscovery_task", ["", "", "SU", "SIUD"]), ("tdiscovery_host", ["", "", "SIUD", "SUD"])];

/// Returns the name and SQL text of each statement that a role executes.
#[cfg(feature = "testdb")]
pub(crate) fn statements_for(role: crate::DbRole) -> Vec<(String, String)> {
    let mut lists = vec![tasks::STATEMENTS, hosts::STATEMENTS, known_agents::STATEMENTS, accept::STATEMENTS];
    let mut texts = Vec::new();
    match role {
        crate::DbRole::Console => lists.push(commands::STATEMENTS),
        crate::DbRole::Worker => {
            lists.extend([
                scans::STATEMENTS,
                crate::db::audit::STATEMENTS,
                crate::db::audit::values::STATEMENTS,
            ]);
            texts = crate::monitoring::agents::create::agent_sql_texts();
            texts.push(crate::admin::credentials::SHARE_CREDENTIALS.to_owned());
        }
        _ => return Vec::new(),
    }
    let fixed = lists.concat().into_iter().map(|(name, sql)| (format!("DISCOVERY_{name}"), sql.to_owned()));
    fixed.chain(texts.into_iter().map(|sql| (sql.chars().take(60).collect(), sql))).collect()
}

/// Decodes a column that holds JSON.
fn decode<T: serde::de::DeserializeOwned>(text: &str) -> Result<T, sqlx::Error> {
    serde_json::from_str(text).map_err(|error| sqlx::Error::Decode(error.into()))
}
