//! Derived modules: services, synthetic modules and predictions. Each is an ordinary module with a definition, from which
//! the `derived` job calculates its values.

mod command;
mod inputs;
mod names;
mod view;

pub use command::{DeleteDerived, MODULE_KEYS, SaveDerived};
pub use view::{DerivedModule, ServiceTree, TreeRow};

use crate::StoreError;
use crate::db::grants::TablePrivileges;
use elpis_derived::Kind;

/// Name of the job that calculates derived modules.
pub const DERIVED_JOB: &str = "derived";

pub(crate) const PRIVILEGES: TablePrivileges =
    &[("tderived_module", ["", "", "S", "SIUD"]), ("tderived_revision", ["", "", "S", "SIU"])];

/// Returns the name and SQL text of each statement that a role executes.
#[cfg(feature = "testdb")]
pub(crate) fn statements_for(role: crate::DbRole) -> Vec<(String, String)> {
    let lists: &[&[(&str, &str)]] = match role {
        crate::DbRole::Worker => &[inputs::STATEMENTS],
        crate::DbRole::Console => &[inputs::STATEMENTS, names::STATEMENTS, command::STATEMENTS],
        _ => &[],
    };
    lists.concat().into_iter().map(|(name, sql)| (format!("DERIVED_{name}"), sql.to_owned())).collect()
}

/// Returns the error for an ID that no visible derived module of this type has.
pub fn not_found(kind: Kind, id: &str) -> StoreError {
    let command = kind.noun().trim_end_matches(" module");
    StoreError::NotFound(format!("{} {id}; `elpis {command} list` shows the IDs", kind.noun()))
}
