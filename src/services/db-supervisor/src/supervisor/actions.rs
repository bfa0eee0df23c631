//! Executes the database supervisor's actions.

use super::{NodeSet, RestartBackoff, Supervisor, WriteProbe};
use crate::Error;
use crate::probe_writes::WritePurpose;
use crate::seed::SeedTransfer;
use crate::sql::{
    AdminConnection, CREATE_GROUP_TABLES, HAS_FENCE_TABLE, HAS_GROUP_TABLES, SELECT_ACCOUNTS,
    SELECT_DUMP_THREADS, SELECT_REPORTING_GRANTEES, change_master, column_text, create_admin_account,
    create_replication_account, grant_reporting_schema, primary_server_id, quoted, replica_server_id,
};
use elpis_cluster::daemon::database::{SupervisorContext, SupervisorTask};
use elpis_cluster::database::Action;
use elpis_node_api::{DatabaseKind, NodeId, Traffic};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// Time for the proxy to apply a traffic policy. A proxy that takes longer is hung, and the node daemon kills
/// it.
const PROXY_TIMEOUT: Duration = Duration::from_secs(3);
/// How long to wait for the proxy to close the connection to the source. If it does not, stopping replication
/// merely takes longer.
const DISCONNECT_TIMEOUT: Duration = Duration::from_millis(300);
const ACCOUNTS_RETRY_DELAY: Duration = Duration::from_secs(1);

impl Supervisor {
    pub(super) async fn execute_action(
        &mut self,
        action: &Action,
        task: &SupervisorTask,
    ) -> Result<(), Error> {
        if !matches!(action, Action::WriteFence { .. } | Action::Heartbeat { .. }) {
            tracing::info!(?action, "database");
        }
        match action {
            Action::Install => {
                self.events.emit(
                    "database",
                    &format!(
                        "initializing the first copy of the {} on this node",
                        self.folder.kind().display_name()
                    ),
                );
                self.folder.install().await
            }
            Action::Start { master } => {
                self.start_server(*master, replica_server_id(task.context.node)).await
            }
            Action::Convert { series } => self.mark_for_conversion(*series).await,
            Action::Kill => self.server.kill().await,
            Action::StopIo => {
                self.source_blocked = true;
                let number = self.set_replication_policy(None, &BTreeSet::new());
                if self.proxy.wait_applied(number, DISCONNECT_TIMEOUT).await.is_none() {
                    tracing::warn!(
                        "the database proxy did not close the connection to the replication source in time"
                    );
                }
                self.sql.execute("stopping the replication I/O thread", "STOP SLAVE IO_THREAD").await
            }
            Action::Leave => {
                self.source_blocked = true;
                self.set_replication_policy(None, &BTreeSet::new());
                self.sql.execute("removing the replication source", "STOP SLAVE; RESET SLAVE ALL").await?;
                self.source.set(None)
            }
            Action::Follow { primary, acks } => self.start_replication(*primary, *acks, &task.context).await,
            Action::StartSql => {
                self.sql.execute("starting the replication SQL thread", "START SLAVE SQL_THREAD").await
            }
            Action::SetAcks { on } => {
                self.sql.execute("stopping the replication I/O thread", "STOP SLAVE IO_THREAD").await?;
                self.sql
                    .execute(
                        "configuring semi-synchronous replication on the replica",
                        if *on { SEMI_SYNC_REPLICA_ON } else { SEMI_SYNC_REPLICA_OFF },
                    )
                    .await?;
                self.open_source_route(self.source.node()).await?;
                self.sql.execute("starting the replication I/O thread", "START SLAVE IO_THREAD").await
            }
            Action::SetSemiMaster { on } => {
                self.write_round += 1;
                self.writer.clear();
                // The pending probe was abandoned along with the other writes.
                self.probe = WriteProbe::default();
                self.sql
                    .execute(
                        "configuring semi-synchronous replication on the primary",
                        if *on { SEMI_SYNC_PRIMARY_ON } else { SEMI_SYNC_PRIMARY_OFF },
                    )
                    .await
            }
            Action::WriteFence { epoch } => self.write_fence(*epoch, &task.context).await,
            Action::Open { epoch } => {
                self.sql.execute("disabling read-only mode", "SET GLOBAL read_only=0").await?;
                (self.memory.leading, self.writes_paused) = (Some(*epoch), None);
                let what = self.folder.kind().display_name();
                self.events
                    .emit("database", &format!("this node's {what} is now the primary (epoch {epoch})"));
                Ok(())
            }
            Action::Close => {
                let current = self.proxy.current().unwrap_or_default();
                let number = self.proxy.set(&Traffic { serve: None, ..current });
                if self.proxy.wait_applied(number, DISCONNECT_TIMEOUT).await.is_none() {
                    return Err(Error::Other(
                        "this node's database proxy did not close its connections in time".to_owned(),
                    ));
                }
                // This statement blocks behind an unacknowledged commit. Use the short timeout, because the
                // desired state may change.
                self.sql.execute_quick("enabling read-only mode", "SET GLOBAL read_only=1").await?;
                self.memory.leading = None;
                Ok(())
            }
            Action::Block { nodes } => {
                self.write_round += 1;
                let blocked = self.block_replicas(nodes, &task.context).await;
                if blocked.is_err() {
                    self.memory.blocked = None;
                }
                blocked
            }
            Action::Heartbeat { .. } => self.writer.write(WritePurpose::Heartbeat, self.write_round, &[]),
            Action::Rebuild { primary } => {
                self.server.kill().await?;
                self.source.set(None)?;
                self.restart_backoff = RestartBackoff::default();
                self.seed_transfer = Some(SeedTransfer::start(&self.folder, *primary));
                if self.last_seed_error.is_empty() {
                    let what = self.folder.kind().display_name();
                    self.events
                        .emit("database", &format!("fetching a new copy of the {what} from the primary"));
                }
                Ok(())
            }
        }
    }

    /// Tells the proxy which source this server may replicate from, and which nodes must not replicate from
    /// this server. Statement traffic is set by [`update_traffic_policy`](Supervisor::update_traffic_policy).
    fn set_replication_policy(&self, source: Option<NodeId>, refuse: &NodeSet) -> u64 {
        let current = self.proxy.current().unwrap_or_default();
        self.proxy.set(&Traffic { source, refuse: refuse.clone(), ..current })
    }

    /// Opens the route to a replication source and returns the loopback port on which it can be reached.
    async fn open_source_route(&mut self, source: Option<NodeId>) -> Result<u16, Error> {
        self.source_blocked = false;
        let number = self.set_replication_policy(source, &BTreeSet::new());
        let port = self.proxy.wait_applied(number, PROXY_TIMEOUT).await;
        port.ok_or_else(|| Error::Other("this node's database proxy did not respond".to_owned()))
    }

    async fn start_replication(
        &mut self,
        primary: NodeId,
        acks: bool,
        context: &SupervisorContext,
    ) -> Result<(), Error> {
        let login = context.replication.get(&context.node);
        let login = login.ok_or_else(|| Error::Other("this node has no replication account".to_owned()))?;
        // Block the old source first, so that `STOP SLAVE` does not wait for a thread that is waiting for
        // that source.
        self.set_replication_policy(None, &BTreeSet::new());
        self.sql.execute("stopping replication", "STOP SLAVE").await?;
        let port = self.open_source_route(Some(primary)).await?;
        if self.local.source.is_none() && self.local.binlog_seq > self.local.applied_seq {
            self.sql.execute("setting the replication position", SET_POSITION_FROM_BINLOG).await?;
        }
        let id = replica_server_id(context.node);
        self.sql
            .execute_dynamic("setting the replica's server_id", format!("SET GLOBAL server_id={id}"))
            .await?;
        self.sql
            .execute(
                "configuring semi-synchronous replication on the replica",
                if acks { SEMI_SYNC_REPLICA_ON } else { SEMI_SYNC_REPLICA_OFF },
            )
            .await?;
        self.source.set(Some((primary, port)))?;
        self.sql.execute_dynamic("setting the replication source", change_master(port, login)?).await?;
        self.sql.execute("starting replication", "START SLAVE").await
    }

    async fn write_fence(&mut self, epoch: u64, context: &Arc<SupervisorContext>) -> Result<(), Error> {
        let id = primary_server_id(epoch);
        self.sql
            .execute_dynamic("setting the primary's server_id", format!("SET GLOBAL server_id={id}"))
            .await?;
        // Reconnect, because a session keeps the `server_id` that it started with, and a GTID position names
        // the last transaction with the server's current ID.
        self.sql.disconnect();
        let writer_identity = Some((self.local.instance, epoch));
        if self.writer_identity != writer_identity {
            self.writer_identity = writer_identity;
            self.writer.clear();
            self.probe = WriteProbe::default();
        }
        if !self.table_exists(HAS_GROUP_TABLES).await? {
            self.sql.execute("creating the replication group's tables", CREATE_GROUP_TABLES).await?;
        }
        let rows = if self.table_exists(HAS_FENCE_TABLE).await? { context.fence.as_slice() } else { &[] };
        self.writer.write(WritePurpose::Fence { epoch }, self.write_round, rows)
    }

    async fn table_exists(&mut self, query: &'static str) -> Result<bool, Error> {
        let rows = self.sql.query("checking whether a table exists", query).await?;
        Ok(rows.first().is_some_and(|row| column_text(row, "n") != "0"))
    }

    /// Blocks replication to these nodes. When this returns, none of them has an open connection or a dump
    /// thread.
    async fn block_replicas(&mut self, nodes: &NodeSet, context: &SupervisorContext) -> Result<(), Error> {
        if nodes.is_empty() {
            return Ok(());
        }
        let number = self.set_replication_policy(None, nodes);
        if self.proxy.wait_applied(number, PROXY_TIMEOUT).await.is_none() {
            return Err(Error::Other("this node's database proxy did not respond".to_owned()));
        }
        let users: Vec<&str> = nodes
            .iter()
            .filter_map(|node| context.replication.get(node))
            .map(|login| login.user.as_str())
            .collect();
        for _ in 0..50 {
            let dumps = self.sql.query("listing connected replicas", SELECT_DUMP_THREADS).await?;
            let theirs = dumps.iter().filter(|row| users.contains(&column_text(row, "user").as_str()));
            let ids: Vec<u64> = theirs.filter_map(|row| column_text(row, "id").parse().ok()).collect();
            if ids.is_empty() {
                return Ok(());
            }
            for id in ids {
                if let Err(error) =
                    self.sql.execute_dynamic("killing a replica's dump thread", format!("KILL {id}")).await
                {
                    tracing::debug!(%error, "the dump thread has already exited");
                }
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        Err(Error::Other("a blocked replica still has a dump thread".to_owned()))
    }

    /// Creates any missing accounts that the database replication group needs. Runs again when the membership
    /// changes.
    pub(super) async fn provision_accounts(&mut self, context: &Arc<SupervisorContext>) {
        let Some(instance) = self.observed_instance.filter(|_| self.memory.leading.is_some()) else { return };
        let same = |provisioning: &&mut super::AccountProvisioning| {
            provisioning.instance == instance && Arc::ptr_eq(&provisioning.context, context)
        };
        if let Some(provisioning) = self.accounts.as_mut().filter(same) {
            if !provisioning.done && provisioning.task.is_finished() {
                provisioning.done = (&mut provisioning.task).await.unwrap_or(false);
                if !provisioning.done {
                    self.accounts = None;
                }
            }
            return;
        }
        // Use a background task, because a statement that waits for an acknowledgement would block the
        // supervisor.
        let (socket, task_context, kind) = (self.folder.socket(), Arc::clone(context), self.folder.kind());
        let task = tokio::spawn(async move {
            let done = sync_accounts(AdminConnection::new(socket), &task_context, kind).await;
            if let Err(error) = &done {
                tracing::warn!(%error, "failed to create the database group's accounts; retrying");
                tokio::time::sleep(ACCOUNTS_RETRY_DELAY).await;
            }
            done.is_ok()
        });
        self.accounts =
            Some(super::AccountProvisioning { instance, context: Arc::clone(context), task, done: false });
    }
}

const SEMI_SYNC_REPLICA_ON: &str = "SET GLOBAL rpl_semi_sync_slave_enabled=ON";
const SEMI_SYNC_REPLICA_OFF: &str = "SET GLOBAL rpl_semi_sync_slave_enabled=OFF";
const SEMI_SYNC_PRIMARY_ON: &str = "SET GLOBAL rpl_semi_sync_master_enabled=ON";
const SEMI_SYNC_PRIMARY_OFF: &str = "SET GLOBAL rpl_semi_sync_master_enabled=OFF";
/// Sets the replication position from the binary log. A former primary has its position only there, whereas a
/// seeded server or a replica has it in both variables.
const SET_POSITION_FROM_BINLOG: &str = "SET GLOBAL gtid_slave_pos=@@gtid_binlog_pos";

async fn sync_accounts(
    mut sql: AdminConnection,
    context: &SupervisorContext,
    kind: DatabaseKind,
) -> Result<(), Error> {
    let rows = sql.query("listing accounts", SELECT_ACCOUNTS).await?;
    let existing: BTreeSet<String> = rows.iter().map(|row| column_text(row, "user")).collect();
    for login in context.replication.values().filter(|login| !existing.contains(&login.user)) {
        sql.execute_dynamic("creating a replication account", create_replication_account(login)?).await?;
    }
    // Drop the accounts of removed nodes.
    let is_member = |user: &str| context.replication.values().any(|login| login.user == user);
    for user in existing.iter().filter(|user| user.ends_with("-replica") && !is_member(user)) {
        sql.execute_dynamic(
            "dropping an account",
            format!("DROP USER IF EXISTS {}@'localhost'", quoted(user)?),
        )
        .await?;
    }
    if !context.admin.user.is_empty() && !existing.contains(&context.admin.user) {
        sql.execute_dynamic(
            "creating the administrative account",
            create_admin_account(&context.admin, kind)?,
        )
        .await?;
    }
    // An account that an earlier version created has no privileges on the reporting schema.
    if kind == DatabaseKind::Main && existing.contains(&context.admin.user) {
        let grantees = sql.query("listing privileges", SELECT_REPORTING_GRANTEES).await?;
        if !grantees.iter().any(|row| column_text(row, "user") == context.admin.user) {
            sql.execute_dynamic("granting the reporting schema", grant_reporting_schema(&context.admin)?)
                .await?;
        }
    }
    Ok(())
}
