//! Reports that wait for approval, and the address changes, logs and inventory that reports carry, as data servers
//! and the purge job use them. The operator's side is in [`crate::collection::agent_review`].

use crate::DbRole::{Console, Data, Worker};
use crate::db::clock::Rewind;
use crate::db::entity::Entity;
use crate::db::statements::by_role;

pub(crate) mod expiry;
mod lookup;
mod write;

pub use lookup::{AdmissionFacts, Approval, GroupAccess, SenderIdentity};
pub use write::{AdmissionChanges, MAX_SECTION_NAME_CHARS, PendingDetails, ReportedAddress, ReportedText};

/// Maximum number of agents that wait for approval.
pub const MAX_PENDING_AGENTS: u64 = 1_000;
/// Maximum number of held reports of one agent.
pub const MAX_HELD_REPORTS_PER_AGENT: u64 = 1_000;
/// Maximum size of one agent's held reports, in bytes.
pub const MAX_HELD_BYTES_PER_AGENT: u64 = 16 << 20;
/// Maximum number of held reports in the cluster.
pub const MAX_HELD_REPORTS: u64 = 50_000;
/// Maximum size of all held reports, in bytes.
pub const MAX_HELD_BYTES: u64 = 256 << 20;
/// Days after its last held report for which an agent stays pending.
pub const PENDING_RETENTION_DAYS: u32 = 30;
/// Retention of log lines, in days.
pub const LOG_RETENTION_DAYS: u32 = 7;
/// Days for which an inventory section is stored after it was last reported.
pub const INVENTORY_RETENTION_DAYS: u32 = 90;
/// Maximum number of inventory sections per agent. The least recently reported ones are deleted.
pub const MAX_INVENTORY_SECTIONS: usize = 64;
/// Number of address changes that are stored per agent.
pub const MAX_ADDRESS_CHANGES: usize = 100;

/// A report that is stored until its agent is approved.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HeldReport {
    /// The agent's name.
    pub agent: String,
    /// The key under which the report was received.
    pub key: [u8; 32],
    /// The file name as sent.
    pub file_name: String,
    /// When the report arrived, in Unix milliseconds.
    pub received_ms: i64,
    /// The file's content.
    pub content: Vec<u8>,
}

/// The number and size of held reports.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HeldUsage {
    /// The number of reports.
    pub reports: u64,
    /// Their total size in bytes.
    pub bytes: u64,
}

pub(crate) const ENTITY: Entity = Entity {
    grants: &[
        ("tagent_address_change", &[(Data, "SID"), (Worker, "SD"), (Console, "S")]),
        ("tagent_inventory", &[(Data, "SIUD"), (Worker, "SUD"), (Console, "S")]),
        ("tagent_log", &[(Data, "I"), (Worker, "SD"), (Console, "S")]),
        ("tagent_pending", &[(Data, "SIUD"), (Worker, "SD"), (Console, "SUD")]),
        ("tgroup_password_required", &[(Data, "S"), (Console, "SID")]),
        ("treport_held", &[(Data, "SID"), (Worker, "SD"), (Console, "SUD")]),
    ],
    statements: by_role! {
        Data: lookup::STATEMENTS, write::STATEMENTS, lookup::sql_texts(), write::sql_texts();
        Worker: expiry::STATEMENTS;
    },
    expiry: &expiry::BY_AGE,
    orphans: &expiry::ORPHANS,
    rewinds: &[Rewind::Records(Worker, "UPDATE tagent_inventory SET utimestamp=? WHERE utimestamp>?+86400")],
    ..Entity::EMPTY
};
