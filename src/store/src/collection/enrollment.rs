//! Enrollment tokens and the identities of enrolled agents.

mod authority;
mod commands;
mod identities;
mod identity_list;
mod tokens;

pub use authority::Authority;
pub(crate) use authority::{lock as lock_authority, read_authority, replace as replace_authority};
pub use commands::{DeleteIdentity, EnrollAgent, RevokeIdentity};
pub use identities::Identity;
pub use identity_list::{IdentityFilter, IdentityRow};
pub use tokens::{CreateToken, RevokeToken, Token, TokenState};

use crate::db::grants::TablePrivileges;
use crate::db::schema_state::is_schema_outdated;
use crate::db::scoped::scoped_reads;
use crate::ingest::batch::TxAbort;
use crate::{AuditAction, AuditChange, ScopedStore, StoreError};

pub(crate) const PRIVILEGES: TablePrivileges = &[
    ("tagent_authority", ["", "", "", "SIU"]),
    ("tagent_identity", ["S", "", "S", "SIUD"]),
    ("tenrollment_token", ["", "", "", "SIUD"]),
];

/// Returns the name and SQL text of each statement that a role executes.
#[cfg(feature = "testdb")]
pub(crate) fn statements_for(role: crate::DbRole) -> Vec<(String, String)> {
    let lists: &[&[(&str, &str)]] = match role {
        crate::DbRole::Console => &[
            authority::STATEMENTS,
            commands::STATEMENTS,
            identities::STATEMENTS,
            identity_list::STATEMENTS,
            tokens::STATEMENTS,
        ],
        crate::DbRole::Data | crate::DbRole::Network | crate::DbRole::Worker => &[],
    };
    lists.iter().copied().flatten().map(|(name, sql)| ((*name).to_owned(), (*sql).to_owned())).collect()
}

impl ScopedStore {
    scoped_reads! {
        Store, |store| store;
        enrollment_tokens() -> Result<Vec<Token>, StoreError>;
        identity(name: &str) -> Result<Option<Identity>, StoreError>;
        identity_list(filter: &IdentityFilter) -> Result<(Vec<IdentityRow>, u64), StoreError>;
    }
}

fn explain_outdated_schema(error: sqlx::Error) -> TxAbort {
    const TEXT: &str = "enrollment is unavailable until the update has finished and the database is migrated";
    if is_schema_outdated(&error) { StoreError::Conflict(TEXT.to_owned()).into() } else { error.into() }
}

/// Returns the audit record of a revocation.
fn revocation(kind: &str, id: u32, name: &str) -> AuditChange {
    let changes = vec![("state".to_owned(), "active".to_owned(), "revoked".to_owned())];
    AuditChange { changes, ..AuditChange::new(AuditAction::Changed, kind, id, name) }
}
