//! Remote configurations of agents, and their file collections.
//!
//! Every change publishes the affected files through [`crate::collection::agent_files`] in its own transaction. All changes lock the
//! collections' row of `tcollection_policy` first, so the published files always match the committed tables.

mod collections;
mod publish;
mod scoped;
mod status;
mod versions;
mod zip;

pub use collections::{
    ApproveCollectionFile, DeleteCollectionFile, StoredFile, UploadCollectionFile, is_collection_name,
};
pub(crate) use publish::{enrolled_agents as publish_for_enrolled_agents, md5_hex};
pub use status::{AgentConfigRow, Recipient};
pub use versions::{ConfigVersion, EnableAgentConfig, SaveAgentConfig};
pub(crate) use versions::{identity_changed, resume_stock_version, stock_version};

use crate::DbRole::{Console, Worker};
use crate::admin::approval::{ApprovalPolicy, ApprovalSubject};
use crate::db::entity::{Cascade, Entity};
use crate::db::statements::by_role;
use crate::db::transaction::TxAbort;
use sqlx::mysql::MySqlConnection;

pub(crate) const ENTITY: Entity = Entity {
    grants: &[
        ("tagent_collection", &[(Console, "SID")]),
        ("tagent_config", &[(Worker, "S"), (Console, "SIUD")]),
        ("tagent_config_version", &[(Console, "SIUD")]),
        ("tcollection_file", &[(Console, "SIUD")]),
    ],
    statements: by_role! {
        Console: collections::STATEMENTS, publish::STATEMENTS,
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

pub(crate) async fn lock(c: &mut MySqlConnection) -> Result<ApprovalPolicy, TxAbort> {
    ApprovalSubject::Collections.lock(c).await
}
