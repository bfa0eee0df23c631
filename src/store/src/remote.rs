//! Remote sessions (SSH, Telnet, VNC): targets, tickets, sessions, recordings and the status of the gateways.
//!
//! Users' changes are [commands](crate::Command). The console that holds a session calls these methods of
//! [`Store`], which may all be retried: `redeem_remote_ticket`, `verify_remote_host_key`,
//! `mark_remote_session_connected`, `update_remote_sessions`, `append_remote_recording` and `finish_remote_session`.

mod address;
mod gateways;
mod host_keys;
mod housekeeping;
mod lifecycle;
mod recordings;
mod session_list;
mod target;
mod target_commands;
mod target_read;
mod tickets;

pub use gateways::{GATEWAY_STATUS_MAX_AGE_S, GatewayStatus};
pub use host_keys::{HostKeyVerdict, ResetHostKey};
pub use lifecycle::{EndReason, SESSION_STALE_AFTER_S, SessionProgress, SessionStatus};
pub(crate) use recordings::forget_group;
pub use recordings::{GroupRecording, SetRecording};
pub use session_list::{EndSession, RemoteSession, SessionFilter, SessionState};
pub use target::{ConnectionMethod, RemoteTarget, TARGET_SETTINGS};
pub use target_commands::{DeleteTarget, SaveTarget};
pub(crate) use target_commands::{end_sessions_of_credential, forget_agent};
pub(crate) use target_read::credential_uses;
pub use tickets::{IssueTicket, Redemption, StartedSession, TICKET_LIFETIME_S, TicketRefusal};

pub use crate::admin::settings::remote::RemoteSettings;
use crate::db::grants::TablePrivileges;
use crate::db::schema_state::or_default_before_migration;
use crate::db::scoped::{scoped_reads, ungrouped_reads};
use crate::ingest::batch::TxAbort;
use crate::{ScopedStore, Store, StoreError, boxed};
use elpis_access::Permission;
use elpis_monitor::AgentId;
use elpis_remote_protocol::Protocol;
use std::collections::HashMap;

pub(crate) const PRIVILEGES: TablePrivileges = &[
    ("tremote_gateway", ["", "", "SD", "SIU"]),
    ("tremote_recorded_group", ["", "", "", "SID"]),
    ("tremote_recording", ["", "", "SD", "SIU"]),
    ("tremote_session", ["", "", "SUD", "SIU"]),
    ("tremote_target", ["", "", "SD", "SIUD"]),
    ("tremote_ticket", ["", "", "", "SIUD"]),
];

/// Returns the name and SQL text of each statement that a role executes.
#[cfg(feature = "testdb")]
pub(crate) fn statements_for(role: crate::DbRole) -> Vec<(String, String)> {
    let insert_chunks = recordings::INSERT_CHUNKS.sql(2);
    let lists: &[&[(&str, &str)]] = match role {
        crate::DbRole::Console => &[
            gateways::STATEMENTS,
            host_keys::STATEMENTS,
            lifecycle::STATEMENTS,
            recordings::STATEMENTS,
            &[("INSERT_CHUNKS", &insert_chunks)],
            session_list::STATEMENTS,
            crate::admin::settings::remote::STATEMENTS,
            target_commands::STATEMENTS,
            target_read::STATEMENTS,
            tickets::STATEMENTS,
        ],
        crate::DbRole::Worker => &[
            housekeeping::STATEMENTS,
            crate::admin::settings::remote::STATEMENTS,
            &[("GATEWAYS", gateways::GATEWAYS), ("INSERT_AUDIT_ENTRIES", lifecycle::INSERT_AUDIT_ENTRIES)],
        ],
        crate::DbRole::Data | crate::DbRole::Network => &[],
    };
    lists.iter().copied().flatten().map(|(name, sql)| ((*name).to_owned(), (*sql).to_owned())).collect()
}

impl ScopedStore {
    scoped_reads! {
        Store, |store| store;
        remote_targets(agent: AgentId) -> Result<Vec<RemoteTarget>, StoreError>;
        all_remote_targets() -> Result<Vec<RemoteTarget>, StoreError>;
        remote_protocols(agents: &[AgentId]) -> Result<HashMap<AgentId, Vec<Protocol>>, StoreError>;
        group_recordings() -> Result<Vec<GroupRecording>, StoreError>;
    }

    ungrouped_reads! {
        Store, |store| store;
        remote_settings() -> Result<RemoteSettings, StoreError>;
        remote_gateways() -> Result<Vec<GatewayStatus>, StoreError>;
    }

    /// Limits the store to the groups in which the caller may see everybody's sessions.
    fn for_session_manager(&self) -> Store {
        self.store.with_scope(self.scope_of(Permission::ManageRemoteAccess))
    }

    /// Calls [`Store::remote_sessions`] for the groups in which the caller manages remote access.
    #[boxed]
    pub async fn remote_sessions(
        &self,
        filter: &SessionFilter,
    ) -> Result<(Vec<RemoteSession>, u64), StoreError> {
        self.for_session_manager().remote_sessions(filter).await
    }

    /// Calls [`Store::remote_session`] for the groups in which the caller manages remote access.
    #[boxed]
    pub async fn remote_session(&self, id: u64) -> Result<RemoteSession, StoreError> {
        self.for_session_manager().remote_session(id).await
    }

    /// Calls [`Store::remote_recording`] for the groups in which the caller manages remote access.
    #[boxed]
    pub async fn remote_recording(&self, session: u64, offset: u64) -> Result<Vec<u8>, StoreError> {
        self.for_session_manager().remote_recording(session, offset).await
    }
}

/// Explains the failure of a change whose table does not exist yet.
fn require_migrated<T>(result: Result<T, sqlx::Error>) -> Result<T, TxAbort> {
    const TEXT: &str =
        "remote access is unavailable until the update has finished and the database is migrated";
    or_default_before_migration(result.map(Some))?.ok_or_else(|| StoreError::Conflict(TEXT.to_owned()).into())
}

/// Parses a stored protocol name.
fn decode_protocol(name: &str) -> Result<Protocol, sqlx::Error> {
    Protocol::from_name(name).ok_or_else(|| sqlx::Error::ColumnDecode {
        index: "protocol".to_owned(),
        source: format!("unknown protocol {name:?}").into(),
    })
}
