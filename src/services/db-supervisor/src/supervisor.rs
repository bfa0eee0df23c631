//! The supervisor of a node's database server. It runs a loop that observes the server, decides on the next
//! action, executes it and reports the state.

mod actions;
mod binlog_purge;
mod conversion;
mod disk_guard;
mod fsync;
mod integrity;
mod log_rotation;
mod mount_wait;
mod observe;
mod partial_rename;
mod report_guard;
mod restart_backoff;
mod saved_state;
mod verification;
mod watchdog;
mod write_probe;

use crate::datadir::DatabaseDir;
use crate::probe_writes::{ProbeWriter, WriteResult};
use crate::seed::{self, SeedTransfer};
use crate::server::ServerProcess;
use crate::sql::{AdminConnection, schema};
use crate::{Config, Error, backup, disk};
use binlog_purge::BinlogPurger;
use elpis_cluster::daemon::database::{
    EventSink, Login, ProxyControl, SupervisorChannels, SupervisorContext, SupervisorReport, SupervisorTask,
};
use elpis_cluster::database::{
    Action, DiskLevel, MemberReport, ServerStatus, SupervisorCommand, SupervisorState, supervise,
};
use elpis_node_api::{DatabaseKind, NodeId, Traffic};
use fsync::SchemaSyncer;
use integrity::IntegrityMonitor;
use restart_backoff::RestartBackoff;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep_until};
use tokio_util::task::AbortOnDropHandle;
use verification::Verification;
use watchdog::Watchdog;
use write_probe::WriteProbe;

/// Poll interval while nothing is changing. `BUSY_POLL_INTERVAL` applies during a transition.
const IDLE_POLL_INTERVAL: Duration = Duration::from_millis(200);
const BUSY_POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Capacity of the queue of write results. It exceeds the maximum number of concurrent writes.
const WRITE_RESULT_CAPACITY: usize = 32;
/// Delay before restarting the SQL thread after a disk-full error.
const APPLY_RETRY_DELAY: Duration = Duration::from_secs(5);
/// Consecutive failures of a seed or a comparison after which the status names the cause.
const MAX_QUIET_FAILURES: u32 = 3;
/// Delay after a failed action.
const RETRY_DELAY: Duration = Duration::from_millis(150);

/// Supervises a node's copy of a database until the stop token is cancelled. The server keeps running
/// afterwards.
pub async fn run(config: Config, mut channels: SupervisorChannels) {
    // Wait for the first task, which arrives only if the cluster manages this database.
    let first = tokio::select! {
        () = channels.stop.cancelled() => return,
        first = channels.tasks.wait_for(Option::is_some) => first.is_ok(),
    };
    if !first {
        return;
    }
    let (done, write_results) = mpsc::channel(WRITE_RESULT_CAPACITY);
    let folder = DatabaseDir::new(&config, channels.kind);
    let config = config.for_database(channels.kind);
    let socket = folder.socket();
    if channels.stop.run_until_cancelled(mount_wait::wait(&folder, &channels.events)).await.is_none() {
        return;
    }
    if let Err(error) = folder.create_dirs() {
        channels.events.emit("database", &format!("{error}; this node cannot host a copy of the database"));
        return;
    }
    // Only the main database is restored by replacing its files.
    let restores = channels.kind == DatabaseKind::Main;
    if restores
        && channels
            .stop
            .run_until_cancelled(backup::activate_restored(&folder, &channels.events))
            .await
            .is_none()
    {
        return;
    }
    let (seed_activity_tx, seed_activity) = watch::channel(seed::SeedActivity::default());
    let seed_server =
        tokio::spawn(seed::serve(config.clone(), folder.clone(), seed_activity_tx, channels.stop.clone()));
    let report_guard =
        (channels.kind == DatabaseKind::Main).then(|| tokio::spawn(report_guard::run(socket.clone())));
    let binlog_purger = BinlogPurger::new(&folder, seed_activity);
    let schema_syncer = SchemaSyncer::new(folder.data_dir());
    let disk = disk::DiskMonitor::new(&folder, &config.data, config.reserve_bytes, channels.events.clone());
    let series = conversion::SeriesState::load(&folder).await;
    let mut supervisor = Supervisor {
        series,
        integrity: IntegrityMonitor::new(&folder, config.copy_bytes_per_s, channels.events.clone()),
        server: ServerProcess::find(folder.clone()),
        sql: AdminConnection::new(socket.clone()),
        writer: ProbeWriter::new(socket, done),
        source: saved_state::SavedSource::load(&folder),
        has_source: false,
        saved_state: saved_state::SavedState::new(&folder),
        memory: saved_state::SavedState::load(&folder),
        events: channels.events.clone(),
        proxy: channels.proxy.clone(),
        config,
        folder,
        local: ServerStatus::default(),
        observed_instance: None,
        writer_identity: None,
        write_round: 0,
        probe: WriteProbe::default(),
        stuck_since: None,
        watchdog: None,
        restart_backoff: RestartBackoff::default(),
        seed_transfer: None,
        verification: Verification::default(),
        binlog_purger,
        schema_syncer,
        disk,
        last_apply_retry: None,
        accounts: None,
        writes_paused: None,
        last_poll_ok: false,
        source_blocked: false,
        last_action_error: String::new(),
        last_seed_error: String::new(),
        seed_failures: 0,
    };
    supervisor.run_loop(&mut channels, write_results).await;
    seed_server.abort();
    if let Some(task) = report_guard {
        task.abort();
    }
}

struct Supervisor {
    config: Config,
    folder: DatabaseDir,
    server: ServerProcess,
    series: conversion::SeriesState,
    integrity: IntegrityMonitor,
    sql: AdminConnection,
    writer: ProbeWriter,
    source: saved_state::SavedSource,
    /// Whether the server reported a replication source at the last poll.
    has_source: bool,
    saved_state: saved_state::SavedState,
    events: EventSink,
    proxy: ProxyControl,
    local: ServerStatus,
    /// The server instance that has been polled successfully, which `local` describes.
    observed_instance: Option<u64>,
    memory: SupervisorState,
    /// The instance and epoch whose `server_id` the probe writer's connections use.
    writer_identity: Option<(u64, u64)>,
    /// Incremented whenever the writes in progress stop proving anything, so that their results are ignored.
    write_round: u64,
    probe: WriteProbe,
    /// When commits that can never be acknowledged were first seen. Cleared by the next acknowledgement.
    stuck_since: Option<Instant>,
    /// Runs while a server that has responded before fails the polls. Crash recovery has no time limit.
    watchdog: Option<Watchdog>,
    restart_backoff: RestartBackoff,
    seed_transfer: Option<SeedTransfer>,
    /// The comparison of this replica with the primary since replication last started.
    verification: Verification,
    binlog_purger: BinlogPurger,
    schema_syncer: SchemaSyncer,
    disk: disk::DiskMonitor,
    last_apply_retry: Option<Instant>,
    /// The state of account provisioning.
    accounts: Option<AccountProvisioning>,
    /// Whether writes to this history database are paused for lack of disk space. `None` if the flag has not
    /// been written since the server became the primary.
    writes_paused: Option<bool>,
    /// Whether the last poll succeeded.
    last_poll_ok: bool,
    /// Whether the route to the replication source is blocked on purpose.
    source_blocked: bool,
    /// The last action error that was reported, used to suppress duplicate events.
    last_action_error: String,
    /// The reason why the last seed transfer or comparison failed.
    last_seed_error: String,
    /// How many of them have failed since the copy last needed neither.
    seed_failures: u32,
}

/// Account provisioning for one server instance and one cluster context.
struct AccountProvisioning {
    instance: u64,
    context: Arc<SupervisorContext>,
    task: JoinHandle<bool>,
    done: bool,
}

impl Supervisor {
    async fn run_loop(
        &mut self,
        channels: &mut SupervisorChannels,
        mut write_results: mpsc::Receiver<(u16, WriteResult)>,
    ) {
        let (log_error_tx, log_error) = watch::channel(String::new());
        let _rotation =
            AbortOnDropHandle::new(tokio::spawn(log_rotation::run(self.folder.log_file(), log_error_tx)));
        loop {
            let task = channels.tasks.borrow_and_update().clone().unwrap_or_default();
            self.disk.step(self.is_running_as_primary(&task.command), self.is_healthy()).await;
            self.observe(&task).await;
            self.observe_series().await;
            self.observe_integrity(&task.command).await;
            self.local.integrity.log_error.clone_from(&log_error.borrow());
            let mut delay = IDLE_POLL_INTERVAL;
            let action = self.decide(&task).await;
            self.update_traffic_policy(&task);
            self.send_report(channels, &task);
            if let Some(action) = action {
                delay = BUSY_POLL_INTERVAL;
                match self.execute_action(&action, &task).await {
                    Ok(()) => self.last_action_error.clear(),
                    Err(error) => {
                        self.report_action_error(&action, &error);
                        delay = RETRY_DELAY;
                    }
                }
            }
            if self.is_in_transition(&task.command) {
                delay = delay.min(BUSY_POLL_INTERVAL);
            }
            self.run_write_probe();
            self.provision_accounts(&task.context).await;
            self.guard_history_disk().await;
            let low_space = self.disk.level() >= DiskLevel::Critical;
            self.binlog_purger
                .step(task.applied.as_ref(), self.last_poll_ok && self.observed_instance.is_some(), low_space)
                .await;
            self.schema_syncer.step(Instant::now()).await;
            let next_poll = Instant::now() + delay;
            loop {
                tokio::select! {
                    () = channels.stop.cancelled() => return,
                    () = sleep_until(next_poll) => {}
                    changed = channels.tasks.changed() => if changed.is_err() { return },
                    () = self.server.wait_for_exit() => {}
                    () = channels.rebuild_requests.notified() => self.integrity.request_rebuild(),
                    Some((slot, result)) = write_results.recv() => {
                        let is_expected = self.is_expected(&result);
                        self.handle_write_result(slot, result);
                        if is_expected {
                            continue;
                        }
                    }
                    () = seed::wait_for_seed(&mut self.seed_transfer) => self.finish_seed(),
                }
                break;
            }
            while let Ok((slot, result)) = write_results.try_recv() {
                self.handle_write_result(slot, result);
            }
        }
    }

    async fn observe_integrity(&mut self, command: &SupervisorCommand) {
        let is_source = matches!(command, SupervisorCommand::Lead { verify: true, .. });
        self.integrity.step(self.observed_instance.is_some(), is_source).await;
        self.local.integrity = self.integrity.report();
        if matches!(command, SupervisorCommand::Lead { .. } | SupervisorCommand::Follow { verify: false, .. })
        {
            self.seed_failures = 0;
        }
        if self.seed_failures >= MAX_QUIET_FAILURES {
            self.local.integrity.join_error.clone_from(&self.last_seed_error);
        }
    }

    /// Chooses the next action. The only action for a server that has not responded yet is to kill it.
    async fn decide(&mut self, task: &SupervisorTask) -> Option<Action> {
        if self.series.is_converting() {
            return None;
        }
        if let Some(seed_transfer) = &self.seed_transfer {
            let primary_changed = matches!(task.command, SupervisorCommand::Rebuild { primary } if primary != seed_transfer.primary);
            if primary_changed || task.command == SupervisorCommand::Kill {
                // Cancel the transfer, because the primary has changed or no copy is needed any more.
                self.seed_transfer = None;
            }
            return None;
        }
        let needs_verification = matches!(task.command, SupervisorCommand::Follow { verify: true, .. });
        if needs_verification && self.local.connected && self.local.sql && !self.local.broken {
            self.verify(&task.context.admin);
        } else if self.last_poll_ok || !needs_verification {
            // A single failed poll does not cancel the comparison, which has its own timeout.
            self.verification.stop();
        }
        if self.server.instance().is_some()
            && self.observed_instance.is_none()
            && task.command != SupervisorCommand::Kill
        {
            return None;
        }
        if self.may_restart(&task.command) && self.watchdog.take_if(|one| one.has_expired()).is_some() {
            let seconds = watchdog::HANG_TIMEOUT.as_secs();
            let text = format!("restarting MariaDB, because it has not responded for {seconds} s");
            self.events.emit("database", &text);
            return Some(Action::Kill);
        }
        // Do not act on stale state while the server is unresponsive. The exception is a former primary,
        // which must be killed.
        let was_primary = matches!(task.command, SupervisorCommand::Follow { .. })
            && (self.local.semi_master || !self.local.read_only);
        if self.server.instance().is_some()
            && !self.last_poll_ok
            && task.command != SupervisorCommand::Kill
            && !was_primary
        {
            return None;
        }
        let before = self.memory.instance;
        let action = supervise(&task.command, &self.local, &mut self.memory);
        match action {
            Some(Action::Start { master }) => {
                self.disk.check_now(false);
                if !self.restart_backoff.try_start(!master, self.disk.was_recently_full()) {
                    return None;
                }
            }
            Some(Action::StartSql) if self.disk.was_recently_full() => {
                if self.last_apply_retry.is_some_and(|again| again.elapsed() < APPLY_RETRY_DELAY) {
                    return None;
                }
                self.last_apply_retry = Some(Instant::now());
            }
            _ => {}
        }
        self.saved_state.save(&self.memory);
        if self.memory.instance != before {
            self.write_round += 1;
        }
        action
    }

    /// Returns whether a hung server may be restarted. A replica must have left the ack set, because its relay
    /// log may otherwise be the only copy of a commit, and on a full disk the server might not start again.
    fn may_restart(&self, command: &SupervisorCommand) -> bool {
        matches!(command, SupervisorCommand::Lead { .. } | SupervisorCommand::Follow { acks: false, .. })
            && !self.disk.was_recently_full()
    }

    /// Updates the proxy's traffic policy. Statements are allowed only while this server is the primary. The
    /// replication source is chosen by `execute_action`.
    fn update_traffic_policy(&mut self, task: &SupervisorTask) {
        let command = &task.command;
        let serve = match command {
            SupervisorCommand::Lead { epoch, .. } if self.local.up && self.memory.leading == Some(*epoch) => {
                Some(*epoch)
            }
            _ => None,
        };
        // A node daemon that has just started does not know yet whether its server is the primary, so leave
        // the proxy's existing policy in place.
        let no_task_yet = task.term_and_round == (0, 0);
        let undecided = (no_task_yet || matches!(command, SupervisorCommand::Lead { .. }))
            && self.server.instance().is_some();
        if undecided && serve.is_none() && self.proxy.current().is_none() {
            return;
        }
        let frozen = matches!(command, SupervisorCommand::Freeze { .. } | SupervisorCommand::Detach { .. });
        let source = self.source.node().filter(|_| self.local.up && !self.source_blocked && !frozen);
        let (refuse, slow_ms) = match command {
            SupervisorCommand::Lead { slow_ms, .. } => {
                (self.memory.blocked.clone().unwrap_or_default(), *slow_ms)
            }
            _ => (NodeSet::new(), 0),
        };
        self.proxy.set(&Traffic { number: 0, serve, source, refuse, slow_ms });
    }

    /// Returns whether the server is running as the primary.
    fn is_running_as_primary(&self, command: &SupervisorCommand) -> bool {
        matches!(command, SupervisorCommand::Lead { .. }) && self.local.up
    }

    /// Returns whether the server shows none of the symptoms of a full disk.
    fn is_healthy(&self) -> bool {
        let local = &self.local;
        local.up
            && self.last_poll_ok
            && (local.writable || self.memory.leading.is_none())
            && (local.sql || local.source.is_none())
    }

    fn send_report(&self, channels: &SupervisorChannels, task: &SupervisorTask) {
        let same = self.memory.instance == self.local.instance;
        let memory = if same { self.memory.clone() } else { SupervisorState::default() };
        let report = MemberReport { seen_round: task.term_and_round.1, local: self.local.clone(), memory };
        let (term, command) = (task.term_and_round.0, task.command.clone());
        let disks = self.disk.status(&self.binlog_purger.logs);
        channels.reports.send_replace(Some(SupervisorReport { term, command, report, disks }));
    }

    /// Returns whether a transition is in progress, so that the server should be polled again soon.
    fn is_in_transition(&self, command: &SupervisorCommand) -> bool {
        let starting = self.server.instance().is_some() && self.observed_instance.is_none();
        let unfinished = match command {
            SupervisorCommand::Yield => self.memory.leading.is_some(),
            SupervisorCommand::Freeze { epoch } => self.memory.frozen != Some(*epoch),
            SupervisorCommand::Detach { epoch, .. } => self.memory.detached != Some(*epoch),
            SupervisorCommand::Lead { epoch, sync, .. } => {
                self.memory.leading != Some(*epoch) || (*sync && !self.memory.synced)
            }
            SupervisorCommand::Follow { acks, .. } => {
                *acks && !(self.memory.complete && self.local.connected)
            }
            _ => false,
        };
        self.local.up && (starting || unfinished)
    }

    fn report_action_error(&mut self, action: &Action, error: &Error) {
        let text = format!("{action:?}: {error}");
        tracing::warn!(%error, ?action, "database action failed");
        if self.last_action_error != text {
            self.events.emit("database", &text);
            self.last_action_error = text;
        }
    }

    /// Compares the replica with the primary, once each time replication starts.
    fn verify(&mut self, admin: &Login) {
        if self.verification.is_due() {
            let proxy_socket = self.config.data.join(self.folder.kind().socket());
            let schema = schema(self.folder.kind());
            let compared = crate::verify::verify(self.folder.socket(), proxy_socket, admin.clone(), schema);
            self.verification.start(compared);
        }
    }

    /// Logs a seed or comparison failure. It can recur every few seconds for days, so an event is emitted
    /// only when the message changes.
    fn report_seed_error(&mut self, text: String) {
        tracing::warn!("{text}");
        self.seed_failures = self.seed_failures.saturating_add(1);
        if self.last_seed_error != text {
            self.events.emit("database", &text);
            self.last_seed_error = text;
        }
    }

    fn finish_seed(&mut self) {
        match self.seed_transfer.take().and_then(|mut seed_transfer| seed_transfer.outcome()) {
            Some(Ok(summary)) => {
                (self.last_seed_error, self.seed_failures) = (String::new(), 0);
                self.integrity.replace_copy();
                self.events.emit("database", &summary);
            }
            Some(Err(error)) => {
                self.report_seed_error(format!(
                    "failed to copy the database from the primary: {error}; retrying"
                ));
                if matches!(error, Error::SeedNotStarted) {
                    self.seed_failures = 0;
                }
            }
            None => {}
        }
    }
}

/// A set of nodes in the proxy's traffic policy.
type NodeSet = BTreeSet<NodeId>;
