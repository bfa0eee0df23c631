//! The supervisor of a node's database server. It runs a loop that observes the server, decides on the next
//! action, executes it and reports the state.

mod actions;
mod binlog_purge;
mod disk_guard;
mod fsync;
mod mount_wait;
mod observe;
mod restart_backoff;
mod saved_state;
mod verification;
mod write_probe;

use crate::backup;
use crate::datadir::Folder;
use crate::disk;
use crate::probe_writes::{Rows, Written};
use crate::seed::{self, Copying};
use crate::server::Server;
use crate::sql::{Sql, schema};
use crate::{Config, Error};
use binlog_purge::Purging;
use elpis_cluster::daemon::database::{Context, Events, GateOrders, Login, Task, Told, Wires};
use elpis_cluster::database::{Action, Local, Memory, Order, Report, Room, supervise};
use elpis_node_api::{DatabaseKind, NodeId, Traffic};
use fsync::Settling;
use restart_backoff::Starts;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};
use verification::Verifying;
use write_probe::Probe;

/// Poll interval while nothing is changing. `BUSY_POLL_INTERVAL` applies during a transition.
const CALM: Duration = Duration::from_millis(200);
const BUSY: Duration = Duration::from_millis(20);
/// Capacity of the queue of write results. It exceeds the maximum number of concurrent writes.
const QUEUE: usize = 32;
/// Delay before restarting the SQL thread after a disk-full error.
const APPLY_AGAIN: Duration = Duration::from_secs(5);
/// Delay after a failed action.
const AGAIN: Duration = Duration::from_millis(150);

/// Supervises a node's copy of a database until the stop token is cancelled. The server keeps running
/// afterwards.
pub async fn run(config: Config, mut wires: Wires) {
    // Wait for the first task, which arrives only if the cluster manages this database.
    let first = tokio::select! {
        () = wires.stop.cancelled() => return,
        first = wires.tasks.wait_for(Option::is_some) => first.is_ok(),
    };
    if !first {
        return;
    }
    let (done, rows) = mpsc::channel(QUEUE);
    let folder = Folder::new(&config, wires.kind);
    let config = config.share(wires.kind);
    let socket = folder.socket();
    if wires.stop.run_until_cancelled(mount_wait::wait(&folder, &wires.events)).await.is_none() {
        return;
    }
    if let Err(error) = folder.make() {
        wires.events.say("database", &format!("{error}; this node cannot host a copy of the database"));
        return;
    }
    // Only the main database has backups.
    let restores = wires.kind == DatabaseKind::Main;
    if restores && wires.stop.run_until_cancelled(backup::take(&folder, &wires.events)).await.is_none() {
        return;
    }
    let (given, copies_given) = watch::channel(seed::Given::default());
    let copies = tokio::spawn(seed::serve(config.clone(), folder.clone(), given, wires.stop.clone()));
    let purging = Purging::new(&folder, copies_given);
    let settling = Settling::new(folder.data());
    let disk = disk::Watch::new(&folder, &config.data, config.reserve_bytes, wires.events.clone());
    let mut supervisor = Supervisor {
        server: Server::find(folder.clone()),
        sql: Sql::new(socket.clone()),
        rows: Rows::new(socket, done),
        source: saved_state::Source::read(&folder),
        follows: false,
        kept: saved_state::Kept::new(&folder),
        memory: saved_state::Kept::read(&folder),
        events: wires.events.clone(),
        gate: wires.gate.clone(),
        config,
        folder,
        local: Local::default(),
        known: None,
        numbered: None,
        turn: 0,
        probe: Probe::default(),
        stuck: None,
        starts: Starts::default(),
        copying: None,
        verifying: Verifying::default(),
        purging,
        settling,
        disk,
        applied_again: None,
        accounts: None,
        spares: None,
        seen: false,
        cut: false,
        complained: String::new(),
        copy_failed: String::new(),
    };
    supervisor.work(&mut wires, rows).await;
    copies.abort();
}

struct Supervisor {
    config: Config,
    folder: Folder,
    server: Server,
    sql: Sql,
    rows: Rows,
    source: saved_state::Source,
    /// Whether the server reported a replication source at the last poll.
    follows: bool,
    kept: saved_state::Kept,
    events: Events,
    gate: GateOrders,
    local: Local,
    /// The server instance that has been polled successfully, which `local` describes.
    known: Option<u64>,
    memory: Memory,
    /// The instance and epoch whose `server_id` the probe writer's connections use.
    numbered: Option<(u64, u64)>,
    /// Incremented whenever the writes in progress stop proving anything, so that their results are ignored.
    turn: u64,
    probe: Probe,
    /// When commits that can never be acknowledged were first seen. Cleared by the next acknowledgement.
    stuck: Option<Instant>,
    starts: Starts,
    copying: Option<Copying>,
    /// The comparison of this replica with the primary since replication last started.
    verifying: Verifying,
    purging: Purging,
    settling: Settling,
    disk: disk::Watch,
    applied_again: Option<Instant>,
    /// The state of account provisioning.
    accounts: Option<Accounts>,
    /// Whether writes to this history database are paused for lack of disk space. `None` if the flag has not
    /// been written since the server became the primary.
    spares: Option<bool>,
    /// Whether the last poll succeeded.
    seen: bool,
    /// Whether the route to the replication source is blocked on purpose.
    cut: bool,
    /// The last action error that was reported, used to suppress duplicate events.
    complained: String,
    /// The reason why the last seed transfer or comparison failed.
    copy_failed: String,
}

/// Account provisioning for one server instance and one cluster context.
struct Accounts {
    instance: u64,
    context: Arc<Context>,
    task: JoinHandle<bool>,
    made: bool,
}

impl Supervisor {
    async fn work(&mut self, wires: &mut Wires, mut rows: mpsc::Receiver<(u16, Written)>) {
        loop {
            let task = wires.tasks.borrow_and_update().clone().unwrap_or_default();
            self.disk.step(self.works_as_primary(&task.order), self.well()).await;
            self.look().await;
            let mut pause = CALM;
            let action = self.decide(&task).await;
            self.direct_traffic(&task);
            self.tell(wires, &task);
            if let Some(action) = action {
                pause = BUSY;
                match self.act(&action, &task).await {
                    Ok(()) => self.complained.clear(),
                    Err(error) => {
                        self.complain(&action, &error);
                        pause = AGAIN;
                    }
                }
            }
            if self.restless(&task.order) {
                pause = pause.min(BUSY);
            }
            self.probe();
            self.provide_accounts(&task.context).await;
            self.spare_disk().await;
            let short = self.disk.room() >= Room::Critical;
            self.purging.step(task.applied.as_ref(), self.seen && self.known.is_some(), short).await;
            self.settling.step(Instant::now()).await;
            tokio::select! {
                () = wires.stop.cancelled() => return,
                () = sleep(pause) => {}
                changed = wires.tasks.changed() => if changed.is_err() { return },
                () = self.server.ended() => {}
                Some((slot, written)) = rows.recv() => self.take(slot, written),
                () = seed::ended(&mut self.copying) => self.copied(),
            }
            while let Ok((slot, written)) = rows.try_recv() {
                self.take(slot, written);
            }
        }
    }

    /// Chooses the next action. The only action for a server that has not responded yet is to kill it.
    async fn decide(&mut self, task: &Task) -> Option<Action> {
        if let Some(copying) = &self.copying {
            let is_other = matches!(task.order, Order::Rebuild { primary } if primary != copying.primary);
            if is_other || task.order == Order::Kill {
                // Cancel the transfer, because the primary has changed or no copy is needed any more.
                self.copying = None;
            }
            return None;
        }
        let follows = matches!(task.order, Order::Follow { verify: true, .. });
        if follows && self.local.connected && self.local.sql && !self.local.broken {
            self.verify(&task.context.admin);
        } else if self.seen || !follows {
            // A single failed poll does not cancel the comparison, which has its own timeout.
            self.verifying.stop();
        }
        if self.server.instance().is_some() && self.known.is_none() && task.order != Order::Kill {
            return None;
        }
        // Do not act on stale state while the server is unresponsive. The exception is a former primary,
        // which must be killed.
        let led =
            matches!(task.order, Order::Follow { .. }) && (self.local.semi_master || !self.local.read_only);
        if self.server.instance().is_some() && !self.seen && task.order != Order::Kill && !led {
            return None;
        }
        let before = self.memory.instance;
        let action = supervise(&task.order, &self.local, &mut self.memory);
        match action {
            Some(Action::Start { master }) => {
                self.disk.look(false);
                if !self.starts.may(!master, self.disk.full_lately()) {
                    return None;
                }
            }
            Some(Action::StartSql) if self.disk.full_lately() => {
                if self.applied_again.is_some_and(|again| again.elapsed() < APPLY_AGAIN) {
                    return None;
                }
                self.applied_again = Some(Instant::now());
            }
            _ => {}
        }
        self.kept.keep(&self.memory);
        if self.memory.instance != before {
            self.turn += 1;
        }
        action
    }

    /// Updates the proxy's traffic policy. Statements are allowed only while this server is the primary. The
    /// replication source is chosen by `execute_action`.
    fn direct_traffic(&mut self, task: &Task) {
        let order = &task.order;
        let serve = match order {
            Order::Lead { epoch, .. } if self.local.up && self.memory.leading == Some(*epoch) => Some(*epoch),
            _ => None,
        };
        // A node daemon that has just started does not know yet whether its server is the primary, so leave
        // the proxy's existing policy in place.
        let unheard = task.newest == (0, 0);
        let undecided = (unheard || matches!(order, Order::Lead { .. })) && self.server.instance().is_some();
        if undecided && serve.is_none() && self.gate.now().is_none() {
            return;
        }
        let frozen = matches!(order, Order::Freeze { .. } | Order::Detach { .. });
        let source = self.source.node().filter(|_| self.local.up && !self.cut && !frozen);
        let (refuse, slow_ms) = match order {
            Order::Lead { slow_ms, .. } => (self.memory.blocked.clone().unwrap_or_default(), *slow_ms),
            _ => (Nodes::new(), 0),
        };
        self.gate.set(&Traffic { number: 0, serve, source, refuse, slow_ms });
    }

    /// Returns whether the server is running as the primary.
    fn works_as_primary(&self, order: &Order) -> bool {
        matches!(order, Order::Lead { .. }) && self.local.up
    }

    /// Returns whether the server shows none of the symptoms of a full disk.
    fn well(&self) -> bool {
        let local = &self.local;
        local.up
            && self.seen
            && (local.writes || self.memory.leading.is_none())
            && (local.sql || local.source.is_none())
    }

    fn tell(&self, wires: &Wires, task: &Task) {
        let same = self.memory.instance == self.local.instance;
        let memory = if same { self.memory.clone() } else { Memory::default() };
        let report = Report { echo: task.newest.1, local: self.local.clone(), memory };
        let (term, order) = (task.newest.0, task.order.clone());
        let disks = self.disk.known(&self.purging.logs);
        wires.reports.send_replace(Some(Told { term, order, report, disks }));
    }

    /// Returns whether a transition is in progress, so that the server should be polled again soon.
    fn restless(&self, order: &Order) -> bool {
        let starting = self.server.instance().is_some() && self.known.is_none();
        let unfinished = match order {
            Order::Yield => self.memory.leading.is_some(),
            Order::Freeze { epoch } => self.memory.frozen != Some(*epoch),
            Order::Detach { epoch, .. } => self.memory.detached != Some(*epoch),
            Order::Lead { epoch, sync, .. } => {
                self.memory.leading != Some(*epoch) || (*sync && !self.memory.synced)
            }
            Order::Follow { acks, .. } => *acks && !(self.memory.whole && self.local.connected),
            _ => false,
        };
        self.local.up && (starting || unfinished)
    }

    fn complain(&mut self, action: &Action, error: &Error) {
        let text = format!("{action:?}: {error}");
        tracing::warn!(%error, ?action, "database action failed");
        if self.complained != text {
            self.events.say("database", &text);
            self.complained = text;
        }
    }

    /// Compares the replica with the primary, once each time replication starts.
    fn verify(&mut self, admin: &Login) {
        if self.verifying.due() {
            let gate = self.config.data.join(self.folder.kind().socket());
            let schema = schema(self.folder.kind());
            let compared = crate::verify::verify(self.folder.socket(), gate, admin.clone(), schema);
            self.verifying.begin(compared);
        }
    }

    /// Logs a seed or comparison failure. It can recur every few seconds for days, so an event is emitted
    /// only when the message changes.
    fn copy_trouble(&mut self, text: String) {
        tracing::warn!("{text}");
        if self.copy_failed != text {
            self.events.say("database", &text);
            self.copy_failed = text;
        }
    }

    fn copied(&mut self) {
        match self.copying.take().and_then(|mut copying| copying.outcome()) {
            Some(Ok(said)) => {
                self.copy_failed.clear();
                self.events.say("database", &said);
            }
            Some(Err(error)) => {
                self.copy_trouble(format!("failed to copy the database from the primary: {error}; retrying"));
            }
            None => {}
        }
    }
}

/// A set of nodes in the proxy's traffic policy.
type Nodes = BTreeSet<NodeId>;
