//! The hash chain that makes the audit log tamper-evident.
//!
//! Each **link** of `taudit_chain` holds the hash of one committed record, or a signed **checkpoint** that explains a
//! discontinuity. A **head** is a signed link hash. All heads are in `taudit_head`, which locates damage and travels
//! with backups. The latest is also stored outside the database, and is the only input that verification trusts.

mod accept;
mod checkpoint;
mod export;
mod finding;
mod job_state;
mod key;
mod link;
mod recovery;
mod stream_server;
pub(crate) mod stream_settings;
mod verifier;
mod verify;
mod write;

pub use accept::AcceptBreak;
pub use checkpoint::{Checkpoint, CheckpointEvent, Expiry};
pub use export::ExportedLink;
pub use finding::{Finding, FindingKind};
pub use job_state::{AUDIT_JOB, AuditJobState};
pub use key::{ChainKey, SignedHead};
pub use link::Position;
pub use verifier::Verification;
pub use verify::Extent;
pub use write::{ChainTip, UnchainedRecords};

use crate::db::grants::TablePrivileges;
use crate::db::scoped::reads;
use crate::{ScopedStore, StoreError};

/// Seconds after which a record expires.
pub const RETENTION_S: i64 = crate::admin::retention::purge::AUDIT_RETENTION_DAYS as i64 * 86_400;

pub(crate) const PRIVILEGES: TablePrivileges =
    &[("taudit_chain", ["", "", "SID", "SI"]), ("taudit_head", ["", "", "SID", "S"])];

/// Returns the name and SQL text of each statement that a role executes.
#[cfg(feature = "testdb")]
pub(crate) fn statements_for(role: crate::DbRole) -> Vec<(String, String)> {
    use crate::db::audit::erase::{LAST_ID, NEXT_WITH_SEND};
    let lists: &[&[(&str, &str)]] = match role {
        crate::DbRole::Worker => &[
            export::STATEMENTS,
            stream_server::STATEMENTS,
            verify::STATEMENTS,
            write::STATEMENTS,
            &[("LAST_ID", LAST_ID), ("NEXT_WITH_SEND", NEXT_WITH_SEND)],
        ],
        crate::DbRole::Console => &[
            verify::STATEMENTS,
            &[("TIP", write::TIP), ("LAST_HEAD", write::LAST_HEAD), ("INSERT_LINKS", write::INSERT_LINKS)],
        ],
        crate::DbRole::Data | crate::DbRole::Network => &[],
    };
    lists.iter().copied().flatten().map(|(name, sql)| (format!("CHAIN_{name}"), (*sql).to_owned())).collect()
}

impl ScopedStore {
    reads! {
        Store, |store| store;
        audit_job_state() -> Result<Option<AuditJobState>, StoreError>;
        audit_stream_settings() -> Result<crate::AuditStreamSettings, StoreError>;
        verify_audit_chain(key: &ChainKey, head: &SignedHead, extent: Extent, now: i64) -> Result<Verification, StoreError>;
    }
}
