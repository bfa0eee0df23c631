//! This area's reads within a scope, where the entity does not declare them itself.

use super::agent_review::{AddressChangeRow, InventorySectionRow, LogFilter, LogLineRow};
use crate::db::scoped::{Result, reads};
use crate::monitoring::scoped::agent_reads;
use crate::{RunHistoryReport, ScopedStore, SyncRemoteRow};
use elpis_monitor::AgentId;

impl ScopedStore {
    reads! {
        Store, |store| store;
        check_run_history(from: i64, to: i64) -> Result<RunHistoryReport>;
        export_targets() -> Result<Vec<super::export::ExportTargetRow>>;
        sync_remotes() -> Result<Vec<SyncRemoteRow>>;
    }

    agent_reads! {
        Store, |store| store;
        address_history(agent: AgentId) of agent => Result<Vec<AddressChangeRow>>;
        agent_log_lines(agent: AgentId, filter: &LogFilter) of agent => Result<(Vec<LogLineRow>, u64)>;
        inventory_sections(agent: AgentId) of agent => Result<Vec<InventorySectionRow>>;
    }
}
