//! Executes the supervisor's actions.

use super::{Nodes, Probe, Starts, Supervisor};
use crate::Error;
use crate::probe_writes::Purpose;
use crate::seed::Copying;
use crate::sql::{
    ACCOUNTS, DUMPS, HAS_FENCE, HAS_TABLES, Sql, TABLES, admin_account, change_master, primary_id, quoted,
    replica_id, replication_account, text,
};
use elpis_cluster::daemon::database::{Context, Task};
use elpis_cluster::database::Action;
use elpis_node_api::{DatabaseKind, NodeId, Traffic};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// Time for the proxy to apply a traffic policy. A proxy that takes longer is hung, and the node daemon kills
/// it.
const GATE: Duration = Duration::from_secs(3);
/// How long to wait for the proxy to close the connection to the source. If it does not, stopping replication
/// merely takes longer.
const CUT: Duration = Duration::from_millis(300);

impl Supervisor {
    pub(super) async fn act(&mut self, action: &Action, task: &Task) -> Result<(), Error> {
        if !matches!(action, Action::WriteFence { .. } | Action::Heartbeat { .. }) {
            tracing::info!(?action, "database");
        }
        match action {
            Action::Install => {
                self.events.say(
                    "database",
                    &format!(
                        "initializing the first copy of the {} on this node",
                        self.folder.kind().words()
                    ),
                );
                self.folder.install().await
            }
            Action::Start { master } => {
                self.server.start(&self.config, *master, replica_id(task.context.node))
            }
            Action::Kill => self.server.kill().await,
            Action::StopIo => {
                self.cut = true;
                let number = self.order_gate(None, &BTreeSet::new());
                if self.gate.obeyed(number, CUT).await.is_none() {
                    tracing::warn!(
                        "the database proxy did not close the connection to the replication source in time"
                    );
                }
                self.sql.run("stopping the replication I/O thread", "STOP SLAVE IO_THREAD").await
            }
            Action::Leave => {
                self.cut = true;
                self.order_gate(None, &BTreeSet::new());
                self.sql.run("removing the replication source", "STOP SLAVE; RESET SLAVE ALL").await?;
                self.source.set(None)
            }
            Action::Follow { primary, acks } => self.follow(*primary, *acks, &task.context).await,
            Action::StartSql => {
                self.sql.run("starting the replication SQL thread", "START SLAVE SQL_THREAD").await
            }
            Action::SetAcks { on } => {
                self.sql.run("stopping the replication I/O thread", "STOP SLAVE IO_THREAD").await?;
                self.sql
                    .run(
                        "configuring semi-synchronous replication on the replica",
                        if *on { ACKS_ON } else { ACKS_OFF },
                    )
                    .await?;
                self.reach_source(self.source.node()).await?;
                self.sql.run("starting the replication I/O thread", "START SLAVE IO_THREAD").await
            }
            Action::SetSemiMaster { on } => {
                self.turn += 1;
                self.rows.clear();
                // The pending probe was abandoned along with the other writes.
                self.probe = Probe::default();
                self.sql
                    .run(
                        "configuring semi-synchronous replication on the primary",
                        if *on { WAITS_ON } else { WAITS_OFF },
                    )
                    .await
            }
            Action::WriteFence { epoch } => self.write_fence(*epoch, &task.context).await,
            Action::Open { epoch } => {
                self.sql.run("disabling read-only mode", "SET GLOBAL read_only=0").await?;
                (self.memory.leading, self.spares) = (Some(*epoch), None);
                let what = self.folder.kind().words();
                self.events
                    .say("database", &format!("this node's {what} is now the primary (epoch {epoch})"));
                Ok(())
            }
            Action::Close => {
                let now = self.gate.now().unwrap_or_default();
                let number = self.gate.set(&Traffic { serve: None, ..now });
                if self.gate.obeyed(number, CUT).await.is_none() {
                    return Err(Error::Other(
                        "this node's database proxy did not close its connections in time".to_owned(),
                    ));
                }
                // This statement blocks behind an unacknowledged commit. Use the short timeout, because the
                // desired state may change.
                self.sql.run_soon("enabling read-only mode", "SET GLOBAL read_only=1").await?;
                self.memory.leading = None;
                Ok(())
            }
            Action::Block { nodes } => {
                self.turn += 1;
                let blocked = self.block(nodes, &task.context).await;
                if blocked.is_err() {
                    self.memory.blocked = None;
                }
                blocked
            }
            Action::Heartbeat { .. } => self.rows.write(Purpose::Heartbeat, self.turn, &[]),
            Action::Rebuild { primary } => {
                self.server.kill().await?;
                self.source.set(None)?;
                self.starts = Starts::default();
                self.copying = Some(Copying::begin(&self.folder, *primary));
                if self.copy_failed.is_empty() {
                    let what = self.folder.kind().words();
                    self.events
                        .say("database", &format!("fetching a new copy of the {what} from the primary"));
                }
                Ok(())
            }
        }
    }

    /// Tells the proxy which source this server may replicate from, and which nodes must not replicate from
    /// this server. Statement traffic is set by [`update_traffic_policy`](Supervisor::update_traffic_policy).
    fn order_gate(&self, source: Option<NodeId>, refuse: &Nodes) -> u64 {
        let now = self.gate.now().unwrap_or_default();
        self.gate.set(&Traffic { source, refuse: refuse.clone(), ..now })
    }

    /// Opens the route to a replication source and returns the loopback port on which it can be reached.
    async fn reach_source(&mut self, source: Option<NodeId>) -> Result<u16, Error> {
        self.cut = false;
        let number = self.order_gate(source, &BTreeSet::new());
        let port = self.gate.obeyed(number, GATE).await;
        port.ok_or_else(|| Error::Other("this node's database proxy did not respond".to_owned()))
    }

    async fn follow(&mut self, primary: NodeId, acks: bool, context: &Context) -> Result<(), Error> {
        let login = context.replication.get(&context.node);
        let login = login.ok_or_else(|| Error::Other("this node has no replication account".to_owned()))?;
        // Block the old source first, so that `STOP SLAVE` does not wait for a thread that is waiting for
        // that source.
        self.order_gate(None, &BTreeSet::new());
        self.sql.run("stopping replication", "STOP SLAVE").await?;
        let port = self.reach_source(Some(primary)).await?;
        if self.local.source.is_none() {
            self.sql.run("setting the replication position", FROM_BINLOG).await?;
        }
        let id = replica_id(context.node);
        self.sql.run_made("setting the replica's server_id", format!("SET GLOBAL server_id={id}")).await?;
        self.sql
            .run(
                "configuring semi-synchronous replication on the replica",
                if acks { ACKS_ON } else { ACKS_OFF },
            )
            .await?;
        self.source.set(Some((primary, port)))?;
        self.sql.run_made("setting the replication source", change_master(port, login)?).await?;
        self.sql.run("starting replication", "START SLAVE").await
    }

    async fn write_fence(&mut self, epoch: u64, context: &Arc<Context>) -> Result<(), Error> {
        let id = primary_id(epoch);
        self.sql.run_made("setting the primary's server_id", format!("SET GLOBAL server_id={id}")).await?;
        // Reconnect, because a session keeps the `server_id` that it started with, and a GTID position names
        // the last transaction with the server's current ID.
        self.sql.forget();
        let numbered = Some((self.local.instance, epoch));
        if self.numbered != numbered {
            self.numbered = numbered;
            self.rows.clear();
            self.probe = Probe::default();
        }
        if !self.has(HAS_TABLES).await? {
            self.sql.run("creating the replication group's tables", TABLES).await?;
        }
        let rows = if self.has(HAS_FENCE).await? { context.fence.as_slice() } else { &[] };
        self.rows.write(Purpose::Fence { epoch }, self.turn, rows)
    }

    async fn has(&mut self, question: &'static str) -> Result<bool, Error> {
        let rows = self.sql.ask("checking whether a table exists", question).await?;
        Ok(rows.first().is_some_and(|row| text(row, "n") != "0"))
    }

    /// Blocks replication to these nodes. When this returns, none of them has an open connection or a dump
    /// thread.
    async fn block(&mut self, nodes: &Nodes, context: &Context) -> Result<(), Error> {
        if nodes.is_empty() {
            return Ok(());
        }
        let number = self.order_gate(None, nodes);
        if self.gate.obeyed(number, GATE).await.is_none() {
            return Err(Error::Other("this node's database proxy did not respond".to_owned()));
        }
        let users: Vec<&str> = nodes
            .iter()
            .filter_map(|node| context.replication.get(node))
            .map(|login| login.user.as_str())
            .collect();
        for _ in 0..50 {
            let dumps = self.sql.ask("listing connected replicas", DUMPS).await?;
            let theirs = dumps.iter().filter(|row| users.contains(&text(row, "user").as_str()));
            let ids: Vec<u64> = theirs.filter_map(|row| text(row, "id").parse().ok()).collect();
            if ids.is_empty() {
                return Ok(());
            }
            for id in ids {
                if let Err(error) =
                    self.sql.run_made("killing a replica's dump thread", format!("KILL {id}")).await
                {
                    tracing::debug!(%error, "the dump thread has already exited");
                }
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        Err(Error::Other("a blocked replica still has a dump thread".to_owned()))
    }

    /// Creates any missing accounts that the group needs. Runs again when the membership changes.
    pub(super) async fn provide_accounts(&mut self, context: &Arc<Context>) {
        let Some(instance) = self.known.filter(|_| self.memory.leading.is_some()) else { return };
        let same =
            |held: &&mut super::Accounts| held.instance == instance && Arc::ptr_eq(&held.context, context);
        if let Some(held) = self.accounts.as_mut().filter(same) {
            if !held.made && held.task.is_finished() {
                held.made = (&mut held.task).await.unwrap_or(false);
                if !held.made {
                    self.accounts = None;
                }
            }
            return;
        }
        // Use a background task, because a statement that waits for an acknowledgement would block the
        // supervisor.
        let (socket, wanted, kind) = (self.folder.socket(), Arc::clone(context), self.folder.kind());
        let task = tokio::spawn(async move {
            let done = accounts(Sql::new(socket), &wanted, kind).await;
            if let Err(error) = &done {
                tracing::warn!(%error, "failed to create the database group's accounts; retrying");
            }
            done.is_ok()
        });
        self.accounts = Some(super::Accounts { instance, context: Arc::clone(context), task, made: false });
    }
}

const ACKS_ON: &str = "SET GLOBAL rpl_semi_sync_slave_enabled=ON";
const ACKS_OFF: &str = "SET GLOBAL rpl_semi_sync_slave_enabled=OFF";
const WAITS_ON: &str = "SET GLOBAL rpl_semi_sync_master_enabled=ON";
const WAITS_OFF: &str = "SET GLOBAL rpl_semi_sync_master_enabled=OFF";
/// Sets the replication position from the binary log. A former primary has its position only there, whereas a
/// seeded server or a replica has it in both variables.
const FROM_BINLOG: &str = "SET GLOBAL gtid_slave_pos=@@gtid_binlog_pos";

async fn accounts(mut sql: Sql, context: &Context, kind: DatabaseKind) -> Result<(), Error> {
    let rows = sql.ask("listing accounts", ACCOUNTS).await?;
    let there: BTreeSet<String> = rows.iter().map(|row| text(row, "user")).collect();
    for login in context.replication.values().filter(|login| !there.contains(&login.user)) {
        sql.run_made("creating a replication account", replication_account(login)?).await?;
    }
    // Drop the accounts of removed nodes.
    let known = |user: &str| context.replication.values().any(|login| login.user == user);
    for user in there.iter().filter(|user| user.ends_with("-replica") && !known(user)) {
        sql.run_made("dropping an account", format!("DROP USER IF EXISTS {}@'localhost'", quoted(user)?))
            .await?;
    }
    if !context.admin.user.is_empty() && !there.contains(&context.admin.user) {
        sql.run_made("creating the administrative account", admin_account(&context.admin, kind)?).await?;
    }
    Ok(())
}
