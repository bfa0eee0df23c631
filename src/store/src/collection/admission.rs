//! Reports that wait for approval, and the address changes, logs and inventory that reports carry, as data servers
//! and the purge job use them. The operator's side is in [`crate::collection::agent_review`].

use crate::db::grants::TablePrivileges;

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

pub(crate) const PRIVILEGES: TablePrivileges = &[
    ("tagent_address_change", ["SID", "", "SD", "S"]),
    ("tagent_inventory", ["SIUD", "", "SD", "S"]),
    ("tagent_log", ["I", "", "SD", "S"]),
    ("tagent_pending", ["SIUD", "", "SD", "SUD"]),
    ("tgroup_password_required", ["S", "", "", "SID"]),
    ("treport_held", ["SID", "", "SD", "SUD"]),
];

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

/// Returns the name and SQL text of each statement that a role executes.
#[cfg(feature = "testdb")]
pub(crate) fn statements_for(role: crate::DbRole) -> Vec<(String, String)> {
    let (fixed, built) = match role {
        crate::DbRole::Data => (
            [lookup::STATEMENTS, write::STATEMENTS].concat(),
            [lookup::sql_texts(), write::sql_texts()].concat(),
        ),
        crate::DbRole::Worker => (expiry::STATEMENTS.to_vec(), Vec::new()),
        _ => return Vec::new(),
    };
    let fixed = fixed.into_iter().map(|(name, sql)| (name.to_owned(), sql.to_owned()));
    fixed.chain(built.into_iter().map(|sql| (sql.chars().take(60).collect(), sql))).collect()
}
