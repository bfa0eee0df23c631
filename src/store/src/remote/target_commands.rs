//! Commands that save and delete remote targets.

use super::{RemoteTarget, TARGET_SETTINGS, target_read};
use crate::admin::credentials;
use crate::admin::credentials::Credential;
use crate::db::command::{CommandScope, denied, writable_agent};
use crate::db::statements::statements;
use crate::db::transaction::TxAbort;
use crate::{Applied, AuditAction, AuditChange, Command, GroupTargets, StoreError};
use async_trait::async_trait;
use elpis_monitor::{AgentId, SettingValues};
use elpis_remote_protocol::Protocol;
use sqlx::mysql::MySqlConnection;

pub(super) const KIND: &str = "remote target";

statements! {
    /// Locks the row, even if it did not exist. A row that was never saved has the revision 0.
    CREATE_TARGET = "INSERT INTO tremote_target (id_agent, protocol) VALUES (?,?) ON DUPLICATE KEY UPDATE id=id";
    UPDATE_TARGET = "UPDATE tremote_target SET revision=?, host=?, port=?, repeater_host=?, repeater_port=?, \
        repeater_id=?, user_name=?, id_credential=?, node=? WHERE id=?";
    SET_LEGACY_ALGORITHMS = "UPDATE tremote_target SET legacy_algorithms=? WHERE id=?";
    CLEAR_HOST_KEY = "UPDATE tremote_target SET key_algorithm='', key_fingerprint='', key_pinned=0 WHERE id=?";
    REVISE_TARGETS_OF_CREDENTIAL = "UPDATE tremote_target SET revision=revision+1 WHERE id_credential=?";
    DELETE_TARGET = "DELETE FROM tremote_target WHERE id=?";
    DELETE_TARGETS_OF_AGENT = "DELETE FROM tremote_target WHERE id_agent=?";
}

/// Locks a target that the caller may change. `agent` is a name, an alias or `id:ID`.
pub(super) async fn lock_existing(
    c: &mut MySqlConnection,
    agent: &str,
    protocol: Protocol,
) -> Result<RemoteTarget, TxAbort> {
    let id = writable_agent(c, agent).await?;
    let missing = || {
        let label = protocol.label();
        StoreError::NotFound(format!(
            "{label} target for the agent {agent}; add one on the agent's Connect tab"
        ))
        .into()
    };
    target_read::lock(c, id, protocol).await?.ok_or_else(missing)
}

pub(super) fn audit_change(action: AuditAction, target: &RemoteTarget) -> AuditChange {
    AuditChange::new(action, KIND, target.id, target.protocol.name()).with_agent(&target.agent_name)
}

/// Removes the targets of an agent that is being deleted. Its sessions and recordings remain.
pub(crate) async fn forget_agent(c: &mut MySqlConnection, agent: AgentId) -> Result<(), sqlx::Error> {
    sqlx::query(DELETE_TARGETS_OF_AGENT).bind(agent.0).execute(c).await.map(drop)
}

/// Ends the open sessions, and invalidates the tickets, of the targets that use a credential.
pub(crate) async fn end_sessions_of_credential(c: &mut MySqlConnection, id: u32) -> Result<(), sqlx::Error> {
    sqlx::query(REVISE_TARGETS_OF_CREDENTIAL).bind(id).execute(c).await.map(drop)
}

/// Fails unless the caller may manage a credential. Its allowed targets name only hosts, whereas a remote target also
/// decides on the port, protocol, repeater ID, account and host key.
pub(super) fn require_managed(credential: &Credential) -> Result<(), StoreError> {
    if CommandScope::current().managed_credentials.contains(credential.owner.id) {
        return Ok(());
    }
    Err(denied(&format!(
        "deciding where the credential {} is sent needs the permission manage-credentials in its owner group",
        credential.name
    )))
}

/// Adds or changes a remote target, and returns it. A change of anything but the preferred node ends its open sessions,
/// and a change of the destination also clears the pinned host key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SaveTarget {
    /// The agent's name, alias or `id:ID`.
    pub agent: String,
    /// The protocol.
    pub protocol: Protocol,
    /// Values of [`TARGET_SETTINGS`]. Settings that are left out do not change.
    pub values: SettingValues,
}

#[async_trait]
impl Command for SaveTarget {
    type Output = RemoteTarget;
    const DESCRIPTION: &'static str = "saving a remote target";

    fn group_targets(&self) -> GroupTargets {
        GroupTargets::CheckedByCommand
    }

    async fn apply(&self, c: &mut MySqlConnection, _: i64) -> Result<Applied<RemoteTarget>, TxAbort> {
        let agent = writable_agent(c, &self.agent).await?;
        sqlx::query(CREATE_TARGET).bind(agent.0).bind(self.protocol.name()).execute(&mut *c).await?;
        let stored = lock_existing(c, &self.agent, self.protocol).await?;
        let is_new = stored.revision == 0;
        let defaults = RemoteTarget::new(self.protocol);
        let before = match is_new {
            true => RemoteTarget { port: defaults.port, repeater_port: defaults.repeater_port, ..stored },
            false => stored,
        };
        let (mut after, mut changes) = before.with_values(&self.values).map_err(StoreError::invalid)?;
        if changes.is_empty() {
            return Ok(Applied { output: after, affected: Vec::new() });
        }
        if after.node != before.node {
            check_node(&after.node)?;
        }
        let credential = use_credential(c, &mut after).await?;
        if changes.iter().any(|change| change.name != "node") {
            after.revision += 1;
        }
        let query = sqlx::query(UPDATE_TARGET).bind(after.revision).bind(&after.host).bind(after.port);
        let query =
            query.bind(&after.repeater_host).bind(after.repeater_port).bind(after.repeater_id.unwrap_or(0));
        query.bind(&after.user).bind(credential).bind(&after.node).bind(after.id).execute(&mut *c).await?;
        if after.legacy_algorithms != before.legacy_algorithms {
            let query = sqlx::query(SET_LEGACY_ALGORITHMS).bind(after.legacy_algorithms).bind(after.id);
            query.execute(&mut *c).await?;
        }
        let is_moved = after.destination() != before.destination();
        if let Some(key) = after.host_key.take_if(|_| is_moved) {
            sqlx::query(CLEAR_HOST_KEY).bind(after.id).execute(&mut *c).await?;
            after.host_key_pinned_at = 0;
            let values = (key.fingerprint, String::new());
            changes.push(elpis_monitor::setting::SettingChange { name: "host_key", values });
        }
        let action = if is_new { AuditAction::Added } else { AuditAction::Changed };
        let change = audit_change(action, &after).with_changes(changes);
        Ok(Applied::single(after, change))
    }
}

fn check_node(node: &str) -> Result<(), StoreError> {
    match CommandScope::current().cluster {
        Some(cluster) if !node.is_empty() && !cluster.names.iter().any(|name| name == node) => {
            let names = cluster.names.join(", ");
            Err(StoreError::field("node", format!("the cluster has no node {node:?}; use {names}")))
        }
        _ => Ok(()),
    }
}

/// Verifies that the caller may use the target's credential for this target, and returns its ID; 0 = there is none.
async fn use_credential(c: &mut MySqlConnection, target: &mut RemoteTarget) -> Result<u32, TxAbort> {
    if target.credential.is_empty() {
        return Ok(0);
    }
    let invalid = |why: String| StoreError::field("credential", why);
    let credential = credentials::lock_for_use(c, &target.credential).await?.ok_or_else(|| {
        invalid(format!(
            "there is no credential {} in your groups; `elpis credential list` shows them",
            target.credential
        ))
    })?;
    require_managed(&credential)?;
    let site = Box::pin(super::tickets::site_of(c, target)).await?;
    super::tickets::login_for(target, &site, Some(&credential)).map_err(invalid)?;
    target.credential = credential.name;
    Ok(credential.id)
}

/// Deletes a remote target, which ends its open sessions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeleteTarget {
    /// The agent's name, alias or `id:ID`.
    pub agent: String,
    /// The protocol.
    pub protocol: Protocol,
}

#[async_trait]
impl Command for DeleteTarget {
    type Output = ();
    const DESCRIPTION: &'static str = "deleting a remote target";

    fn group_targets(&self) -> GroupTargets {
        GroupTargets::CheckedByCommand
    }

    async fn apply(&self, c: &mut MySqlConnection, _: i64) -> Result<Applied<()>, TxAbort> {
        let target = lock_existing(c, &self.agent, self.protocol).await?;
        sqlx::query(DELETE_TARGET).bind(target.id).execute(&mut *c).await?;
        let values = crate::db::audit::values::of(TARGET_SETTINGS, &target);
        Ok(Applied::single((), audit_change(AuditAction::Deleted, &target).with_values(values)))
    }
}
