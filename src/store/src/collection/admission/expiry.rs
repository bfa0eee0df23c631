//! The statements with which the purge job deletes expired and orphaned rows. Each takes a row limit last.

use super::{INVENTORY_RETENTION_DAYS, LOG_RETENTION_DAYS, PENDING_RETENTION_DAYS};
use crate::db::statements::statements;

statements! {
    OLD_LOG_LINES = "DELETE FROM tagent_log WHERE utimestamp<? ORDER BY utimestamp LIMIT ?";
    OLD_INVENTORY = "DELETE FROM tagent_inventory WHERE utimestamp<? ORDER BY id_agent, name LIMIT ?";
    /// A rejection stays until an operator removes it.
    SILENT_PENDING = "DELETE FROM tagent_pending WHERE state=0 AND last_seen<? ORDER BY name LIMIT ?";
    ORPHANED_HELD = "DELETE FROM treport_held WHERE NOT EXISTS (SELECT 1 FROM tagent_pending p \
        WHERE p.name=treport_held.agent_name AND p.state<>2) ORDER BY id LIMIT ?";
    ORPHANED_LOG_LINES = "DELETE t FROM (SELECT l.id \
        FROM (SELECT DISTINCT id_agent FROM tagent_log) d LEFT JOIN tagent a ON a.id_agent=d.id_agent \
        JOIN tagent_log l ON l.id_agent=d.id_agent WHERE a.id_agent IS NULL LIMIT ?) gone \
        STRAIGHT_JOIN tagent_log t ON t.id=gone.id";
    ORPHANED_INVENTORY = "DELETE FROM tagent_inventory WHERE NOT EXISTS (SELECT 1 FROM tagent a \
        WHERE a.id_agent=tagent_inventory.id_agent) ORDER BY id_agent, name LIMIT ?";
    ORPHANED_ADDRESSES = "DELETE FROM tagent_address_change WHERE NOT EXISTS (SELECT 1 FROM tagent a \
        WHERE a.id_agent=tagent_address_change.id_agent) ORDER BY id LIMIT ?";
}

/// The table, statement and retention in days of rows that expire. The statement takes the cutoff time first.
pub(crate) const BY_AGE: [(&str, &str, u32); 3] = [
    ("tagent_log", OLD_LOG_LINES, LOG_RETENTION_DAYS),
    ("tagent_inventory", OLD_INVENTORY, INVENTORY_RETENTION_DAYS),
    ("tagent_pending", SILENT_PENDING, PENDING_RETENTION_DAYS),
];

/// The table and statement of rows whose agent no longer exists.
pub(crate) const ORPHANS: [(&str, &str); 4] = [
    ("treport_held", ORPHANED_HELD),
    ("tagent_log", ORPHANED_LOG_LINES),
    ("tagent_inventory", ORPHANED_INVENTORY),
    ("tagent_address_change", ORPHANED_ADDRESSES),
];
