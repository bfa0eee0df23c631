//! SNMP traps: storing, listing and deleting them, their configuration, and the state of trap rules.

mod clear;
mod commands;
mod config;
mod evaluation;
mod insert;
mod list;
mod retention;

pub use clear::ClearTrapAlert;
pub use commands::{
    AcknowledgeTraps, DeleteTrapFilter, DeleteTrapRule, DeleteTrapUser, DeleteTraps, MAX_SELECTED_TRAPS,
    PutTrapFilter, PutTrapRule, PutTrapUser, SetTrapReceiver,
};
pub use config::TrapRuleRow;
pub use evaluation::{EvaluatedTraps, QueuedUpdate};
pub use insert::{TrapNodeRow, TrapNodeUpdate};
pub use list::{MAX_COUNTED_TRAPS, MAX_TRAP_PAGE, TrapCount, TrapPage, TrapQuery, TrapRow};

use crate::db::grants::TablePrivileges;
use crate::db::schema_state::is_schema_outdated;
use crate::db::scoped::{reads, scoped_reads};
use crate::ingest::batch::TxAbort;
use crate::{ScopedStore, StoreError};
use elpis_monitor::trap::{TrapFilter, TrapReceiverSettings, TrapUser};

/// The name of the job that evaluates trap rules.
pub const TRAPS_JOB: &str = "traps";

pub(crate) const PRIVILEGES: TablePrivileges = &[
    ("talert_snmp", ["", "", "S", "SIUD"]),
    ("tsnmp_filter", ["", "", "S", "SIUD"]),
    ("ttrap", ["", "", "SIUD", "SUD"]),
    ("ttrap_alert", ["", "", "SIUD", ""]),
    ("ttrap_node", ["", "", "SIUD", "S"]),
    ("ttrap_receiver", ["", "", "S", "SIU"]),
    ("ttrap_update", ["", "", "SID", "I"]),
    ("ttrap_user", ["", "", "S", "SIUD"]),
];

/// Returns the name and SQL text of each statement that a role executes.
#[cfg(feature = "testdb")]
pub(crate) fn statements_for(role: crate::DbRole) -> Vec<(String, String)> {
    let (fixed, built) = match role {
        crate::DbRole::Console => (
            [
                config::STATEMENTS,
                clear::STATEMENTS,
                commands::STATEMENTS,
                list::STATEMENTS,
                &[("NODES", insert::NODES)],
            ]
            .concat(),
            list::sql_texts(),
        ),
        crate::DbRole::Worker => (
            [
                config::STATEMENTS,
                evaluation::STATEMENTS,
                insert::STATEMENTS,
                retention::STATEMENTS,
                &[("ID_RANGE", list::ID_RANGE)],
            ]
            .concat(),
            vec![insert::TRAPS.sql(2), evaluation::ALERTS.sql(2), evaluation::UPDATES.sql(2)],
        ),
        crate::DbRole::Data | crate::DbRole::Network => return Vec::new(),
    };
    let fixed = fixed.into_iter().map(|(name, sql)| (name.to_owned(), sql.to_owned()));
    fixed.chain(built.into_iter().map(|sql| (sql.chars().take(60).collect(), sql))).collect()
}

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

fn explain_outdated_schema(abort: TxAbort) -> TxAbort {
    const TEXT: &str = "traps are unavailable until the update has finished and the database is migrated";
    match abort {
        TxAbort::Error(StoreError::Sql(error)) if is_schema_outdated(&error) => {
            StoreError::Conflict(TEXT.to_owned()).into()
        }
        other => other,
    }
}

/// Formats IDs as a JSON array for `JSON_TABLE`. They are sorted, because rows are locked in key order.
fn json_list(ids: impl IntoIterator<Item = u64>) -> String {
    let ids: std::collections::BTreeSet<u64> = ids.into_iter().collect();
    serde_json::json!(ids).to_string()
}

fn to_json(value: &impl serde::Serialize) -> Result<String, StoreError> {
    serde_json::to_string(value).map_err(|error| StoreError::Invalid(error.to_string()))
}

fn from_json<T: serde::de::DeserializeOwned>(text: &str) -> Result<T, sqlx::Error> {
    serde_json::from_str(text).map_err(|error| sqlx::Error::Decode(error.into()))
}
