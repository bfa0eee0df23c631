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
pub(crate) use versions::identity_changed;
pub use versions::{ConfigVersion, EnableAgentConfig, SaveAgentConfig};

use crate::DbRole::Console;
use crate::StoreError;
use crate::db::entity::{Cascade, Entity};
use crate::db::schema_state::or_default_before_migration;
use crate::db::statements::{by_role, statements};
use crate::db::transaction::TxAbort;
use sqlx::mysql::MySqlConnection;

statements! {
    LOCK = "SELECT approval_required, disable_requested_by FROM tcollection_policy WHERE id=1 FOR UPDATE";
}

pub(crate) const ENTITY: Entity = Entity {
    grants: &[
        ("tagent_collection", &[(Console, "SID")]),
        ("tagent_config", &[(Console, "SIUD")]),
        ("tagent_config_version", &[(Console, "SIUD")]),
        ("tcollection_file", &[(Console, "SIUD")]),
        ("tcollection_policy", &[(Console, "SU")]),
    ],
    statements: by_role! {
        Console: STATEMENTS, approval::STATEMENTS, collections::STATEMENTS, publish::STATEMENTS,
            status::STATEMENTS, versions::STATEMENTS;
    },
    cascade: Some(|c, change| Box::pin(cascade(c, change))),
    ..Entity::EMPTY
};

async fn cascade(c: &mut MySqlConnection, change: Cascade<'_>) -> Result<(), TxAbort> {
    if let Cascade::AgentDeleted { name, now, .. } = change {
        versions::delete_agent(c, name, now).await?;
    }
    Ok(())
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
