//! SNMP traps: storing, listing and deleting them, their configuration, and the state of trap rules.

mod claims;
mod clear;
mod commands;
mod config;
mod evaluation;
mod insert;
mod list;
mod relays;
mod retention;
mod sources;

pub use clear::ClearTrapAlert;
pub use commands::{
    AcknowledgeTraps, DeleteTrapFilter, DeleteTrapRule, DeleteTrapUser, DeleteTraps, MAX_SELECTED_TRAPS,
    PutTrapFilter, PutTrapRule, PutTrapUser, SetTrapReceiver,
};
pub use config::TrapRuleRow;
pub use evaluation::{EvaluatedTraps, QueuedUpdate};
pub use insert::{TrapNodeRow, TrapNodeUpdate};
pub use list::{MAX_COUNTED_TRAPS, MAX_TRAP_PAGE, TrapCount, TrapPage, TrapQuery, TrapRow};
pub use relays::ReportedRelays;
pub(crate) use sources::{AddressIndex, EnteredAddresses};

use crate::DbRole::{Console, Worker};
use crate::db::entity::Entity;
use crate::db::scoped::{reads, scoped_reads};
use crate::db::statements::by_role;
use crate::{ScopedStore, StoreError};
use elpis_monitor::trap::{TrapFilter, TrapReceiverSettings, TrapUser};

/// The name of the job that evaluates trap rules.
pub const TRAPS_JOB: &str = "traps";

pub(crate) const ENTITY: Entity = Entity {
    grants: &[
        ("talert_snmp", &[(Worker, "S"), (Console, "SIUD")]),
        ("tsnmp_filter", &[(Worker, "S"), (Console, "SIUD")]),
        ("ttrap", &[(Worker, "SIUD"), (Console, "SIUD")]),
        ("ttrap_alert", &[(Worker, "SIUD")]),
        ("ttrap_node", &[(Worker, "SIUD"), (Console, "SIU")]),
        ("ttrap_receiver", &[(Worker, "S"), (Console, "SIU")]),
        ("ttrap_source", &[(Worker, "SIUD"), (Console, "SIUD")]),
        ("ttrap_update", &[(Worker, "SID"), (Console, "I")]),
        ("ttrap_user", &[(Worker, "S"), (Console, "SIUD")]),
    ],
    statements: by_role! {
        Worker: config::STATEMENTS, evaluation::STATEMENTS, retention::STATEMENTS,
            list::ID_RANGE, evaluation::ALERTS, evaluation::UPDATES;
        Console: config::STATEMENTS, clear::STATEMENTS, commands::STATEMENTS, list::STATEMENTS, list::sql_texts();
        Worker | Console: sources::STATEMENTS, sources::SAVE, insert::STATEMENTS, insert::TRAPS,
            insert::TRAPS_WITH_BYTES;
    },
    ..Entity::EMPTY
};

impl ScopedStore {
    scoped_reads! {
        Store, |store| store;
        traps(query: &TrapQuery) -> Result<TrapPage, StoreError>;
        count_traps(query: &TrapQuery) -> Result<TrapCount, StoreError>;
        trap(id: u64) -> Result<Option<TrapRow>, StoreError>;
    }

    reads! {
        Store, |store| store;
        trap_rules() -> Result<Vec<TrapRuleRow>, StoreError>;
        trap_filters() -> Result<Vec<TrapFilter>, StoreError>;
        trap_users() -> Result<Vec<TrapUser>, StoreError>;
        trap_receiver_settings() -> Result<TrapReceiverSettings, StoreError>;
        trap_nodes() -> Result<Vec<TrapNodeRow>, StoreError>;
    }
}

/// Formats IDs as a JSON array for `JSON_TABLE`. They are sorted, because rows are locked in key order.
fn json_list(ids: impl IntoIterator<Item = u64>) -> String {
    let ids: std::collections::BTreeSet<u64> = ids.into_iter().collect();
    serde_json::json!(ids).to_string()
}

fn to_json(value: &impl serde::Serialize) -> Result<String, StoreError> {
    serde_json::to_string(value).map_err(|error| StoreError::invalid(error.to_string()))
}

fn from_json<T: serde::de::DeserializeOwned>(text: &str) -> Result<T, sqlx::Error> {
    serde_json::from_str(text).map_err(|error| sqlx::Error::Decode(error.into()))
}
