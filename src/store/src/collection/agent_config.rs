//! Remote configurations of agents, and their file collections.
//!
//! Every change publishes the affected files through [`crate::collection::agent_files`] in its own transaction. All changes lock the
//! single row of `tcollection_policy` first, so the published files always match the committed tables.

mod approval;
mod collections;
mod publish;
mod scoped;
mod status;
mod versions;
mod zip;

pub use approval::{ApprovalPolicy, SetCollectionApproval};
pub use collections::{
    ApproveCollectionFile, DeleteCollectionFile, StoredFile, UploadCollectionFile, is_collection_name,
};
pub(crate) use publish::{enrolled_agents as publish_for_enrolled_agents, md5_hex};
pub use status::{AgentConfigRow, ConfigState, Recipient};
pub use versions::{ConfigVersion, EnableAgentConfig, SaveAgentConfig};
pub(crate) use versions::{delete_agent, identity_changed};

use crate::StoreError;
use crate::db::grants::TablePrivileges;
use crate::db::schema_state::or_default_before_migration;
use crate::db::statements::statements;
use crate::ingest::batch::TxAbort;
use sqlx::mysql::MySqlConnection;

pub(crate) const PRIVILEGES: TablePrivileges = &[
    ("tagent_collection", ["", "", "", "SID"]),
    ("tagent_config", ["", "", "", "SIUD"]),
    ("tagent_config_version", ["", "", "", "SIUD"]),
    ("tcollection_file", ["", "", "", "SIUD"]),
    ("tcollection_policy", ["", "", "", "SU"]),
];

statements! {
    LOCK = "SELECT approval_required, disable_requested_by FROM tcollection_policy WHERE id=1 FOR UPDATE";
}

/// Returns the name and SQL text of each statement that a role executes.
#[cfg(feature = "testdb")]
pub(crate) fn statements_for(role: crate::DbRole) -> Vec<(String, String)> {
    let all = [
        STATEMENTS,
        approval::STATEMENTS,
        collections::STATEMENTS,
        publish::STATEMENTS,
        status::STATEMENTS,
        versions::STATEMENTS,
    ];
    let own = all.into_iter().flatten().filter(|_| role == crate::DbRole::Console);
    own.map(|(name, sql)| (format!("AGENT_CONFIG_{name}"), (*sql).to_owned())).collect()
}

/// Waits for other changes to finish. Returns `None` if the tables do not exist yet.
async fn lock_if_migrated(c: &mut MySqlConnection) -> Result<Option<ApprovalPolicy>, sqlx::Error> {
    let row = or_default_before_migration(sqlx::query_as(LOCK).fetch_optional(c).await)?;
    Ok(row.map(ApprovalPolicy::from_row))
}

pub(crate) async fn lock(c: &mut MySqlConnection) -> Result<ApprovalPolicy, TxAbort> {
    let text = "the database schema has not been updated yet; finish updating all nodes, then try again";
    Ok(lock_if_migrated(c).await?.ok_or_else(|| StoreError::Conflict(text.to_owned()))?)
}
