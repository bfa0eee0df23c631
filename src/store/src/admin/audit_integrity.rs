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

use crate::DbRole::{Console, Worker};
use crate::db::entity::Entity;
use crate::db::scoped::reads;
use crate::db::statements::by_role;
use crate::{ScopedStore, StoreError};

/// Seconds after which a record expires.
pub const RETENTION_S: i64 = crate::admin::retention::purge::AUDIT_RETENTION_DAYS as i64 * 86_400;

pub(crate) const ENTITY: Entity = Entity {
    grants: &[
        ("taudit_chain", &[(Worker, "SID"), (Console, "SI")]),
        ("taudit_head", &[(Worker, "SID"), (Console, "S")]),
    ],
    statements: by_role! {
        Worker: export::STATEMENTS, stream_server::STATEMENTS, verify::STATEMENTS, write::STATEMENTS,
            crate::db::audit::erase::LAST_ID, crate::db::audit::erase::NEXT_WITH_SEND, crate::db::audit::arguments::PLUGINS;
        Console: verify::STATEMENTS, write::TIP, write::LAST_HEAD, write::INSERT_LINKS,
            stream_settings::STATEMENTS;
    },
    ..Entity::EMPTY
};

impl ScopedStore {
    reads! {
        Store, |store| store;
        audit_job_state() -> Result<Option<AuditJobState>, StoreError>;
        audit_stream_settings() -> Result<crate::AuditStreamSettings, StoreError>;
        verify_audit_chain(key: &ChainKey, head: &SignedHead, extent: Extent, now: i64) -> Result<Verification, StoreError>;
    }
}
