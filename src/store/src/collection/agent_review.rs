//! Operators' reads and commands for held reports, address changes, logs and inventory.

mod pending;
mod records;
mod refusals;
mod search;

pub use pending::{Decision, PendingAgentRow, ReviewAgents, ReviewState};
pub use records::{AddressChangeRow, InventorySectionRow, LogFilter, LogLineRow, MAX_LOG_LINES_PER_READ};
pub use search::{FoundRecord, MAX_FOUND_RECORDS, SEARCHED_LOG_LINES};

use crate::db::entity::{Cascade, Entity};
use crate::db::scoped::reads;
use crate::db::statements::by_role;
use crate::db::transaction::TxAbort;
use crate::{Endpoint, ScopedStore, StoreError, boxed};
use sqlx::ConnectOptions;
use sqlx::mysql::MySqlConnection;

/// The console creates the first user as soon as the database is ready.
const IS_UNUSED: &str = "SELECT NOT EXISTS (SELECT 1 FROM tuser) AND NOT EXISTS (SELECT 1 FROM tagent)";
const HOLD_NEW_AGENTS: &str = "INSERT IGNORE INTO tconfig (token, value) VALUES ('new_agents', 'hold')";

impl ScopedStore {
    /// Returns the number of agents that wait for a decision. They belong to no group yet, so a limited scope has none.
    #[boxed]
    pub async fn count_undecided_agents(&self) -> Result<u64, StoreError> {
        if self.scope.is_all() { self.store.count_undecided_agents().await } else { Ok(0) }
    }

    reads! {
        Store, |store| store;
        agents_in_review() -> Result<Vec<PendingAgentRow>, StoreError>;
    }
}

/// Makes a database without users and agents hold new agents for approval, unless it has a policy. Call it after every
/// migration, because the first one may have been interrupted.
#[boxed]
pub async fn hold_new_agents_by_default(admin: &Endpoint) -> Result<(), StoreError> {
    let mut conn = admin.options()?.connect().await?;
    if sqlx::query_scalar::<_, bool>(IS_UNUSED).fetch_one(&mut conn).await? {
        sqlx::query(HOLD_NEW_AGENTS).execute(&mut conn).await?;
    }
    crate::db::endpoint::disconnect(conn).await;
    Ok(())
}

pub(crate) const ENTITY: Entity = Entity {
    statements: by_role! {
        Worker: pending::COUNT_PENDING;
        Console: pending::STATEMENTS, records::STATEMENTS, refusals::STATEMENTS, search::STATEMENTS;
    },
    cascade: Some(|c, change| Box::pin(cascade(c, change))),
    ..Entity::EMPTY
};

async fn cascade(c: &mut MySqlConnection, change: Cascade<'_>) -> Result<(), TxAbort> {
    if let Cascade::AgentDeleted { name, .. } = change {
        pending::delete_agent(c, name).await?;
    }
    Ok(())
}
