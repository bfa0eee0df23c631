//! The supervisor of a node's server: looks, asks what to do next, does it, reports.

mod act;
mod kept;
mod looking;
mod mounting;
mod probing;
mod purging;
mod settling;
mod sparing;
mod starting;
mod verifying;

use crate::backup;
use crate::copy::{self, Copying};
use crate::disk;
use crate::folder::Folder;
use crate::rows::{Rows, Written};
use crate::server::Server;
use crate::sql::{Sql, schema};
use crate::{Config, Error};
use elpis_cluster::agent::database::{Context, Events, GateOrders, Login, Task, Told, Wires};
use elpis_cluster::database::{Action, Local, Memory, Order, Report, Room, supervise};
use elpis_node_api::{DatabaseKind, NodeId, Traffic};
use probing::Probe;
use purging::Purging;
use settling::Settling;
use starting::Starts;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};
use verifying::Verifying;

/// How often it looks when nothing happens, and while something is to be brought about.
const CALM: Duration = Duration::from_millis(200);
const BUSY: Duration = Duration::from_millis(20);
/// Rows that ended and are not looked at yet; fewer than this are under way.
const QUEUE: usize = 32;
/// Pause before what was received is applied again, after an error of a full disk.
const APPLY_AGAIN: Duration = Duration::from_secs(5);
/// Pause after a failure.
const AGAIN: Duration = Duration::from_millis(150);

/// Runs a node's copy of a database until the token is cancelled. The server itself goes on.
pub async fn run(config: Config, mut wires: Wires) {
    // Nothing happens here before the cluster runs its database itself.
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
    if wires.stop.run_until_cancelled(mounting::wait(&folder, &wires.events)).await.is_none() {
        return;
    }
    if let Err(error) = folder.make() {
        wires.events.say("database", &format!("{error}; this node has no copy of the database"));
        return;
    }
    // Backups are of the main database.
    let restores = wires.kind == DatabaseKind::Main;
    if restores && wires.stop.run_until_cancelled(backup::take(&folder, &wires.events)).await.is_none() {
        return;
    }
    let (given, copies_given) = watch::channel(copy::Given::default());
    let copies = tokio::spawn(copy::serve(config.clone(), folder.clone(), given, wires.stop.clone()));
    let purging = Purging::new(&folder, copies_given);
    let settling = Settling::new(folder.data());
    let disk = disk::Watch::new(&folder, &config.data, config.reserve_bytes, wires.events.clone());
    let mut supervisor = Supervisor {
        server: Server::find(folder.clone()),
        sql: Sql::new(socket.clone()),
        rows: Rows::new(socket, done),
        source: kept::Source::read(&folder),
        follows: false,
        kept: kept::Kept::new(&folder),
        memory: kept::Kept::read(&folder),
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
    source: kept::Source,
    /// The server showed a source when it was asked last.
    follows: bool,
    kept: kept::Kept,
    events: Events,
    gate: GateOrders,
    local: Local,
    /// The instance that has been looked at: `local` is its.
    known: Option<u64>,
    memory: Memory,
    /// Instance and epoch whose `server_id` the rows' connections have.
    numbered: Option<(u64, u64)>,
    /// Grows when rows that are under way prove nothing any more.
    turn: u64,
    probe: Probe,
    /// When commits were seen that will wait for ever; nothing was acknowledged since.
    stuck: Option<Instant>,
    starts: Starts,
    copying: Option<Copying>,
    /// Whether the copy's rows are the primary's, since it last began to follow.
    verifying: Verifying,
    purging: Purging,
    settling: Settling,
    disk: disk::Watch,
    applied_again: Option<Instant>,
    /// Accounts that are being made, or are there.
    accounts: Option<Accounts>,
    /// Whether this history database takes no more samples, for want of room; `None` = not said there since it leads.
    spares: Option<bool>,
    /// The last look succeeded.
    seen: bool,
    /// The way to the source is cut on purpose.
    cut: bool,
    /// What was complained about last.
    complained: String,
    /// Why the last copy, or its comparison, failed.
    copy_failed: String,
}

/// Accounts on an instance, for what the cluster was then.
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
                () = copy::ended(&mut self.copying) => self.copied(),
            }
            while let Ok((slot, written)) = rows.try_recv() {
                self.take(slot, written);
            }
        }
    }

    /// What to do next. A server that has not answered yet is only killed.
    async fn decide(&mut self, task: &Task) -> Option<Action> {
        if let Some(copying) = &self.copying {
            let is_other = matches!(task.order, Order::Rebuild { primary } if primary != copying.primary);
            if is_other || task.order == Order::Kill {
                // Another one's files are wanted by now, or none.
                self.copying = None;
            }
            return None;
        }
        let follows = matches!(task.order, Order::Follow { verify: true, .. });
        if follows && self.local.connected && self.local.sql && !self.local.broken {
            self.verify(&task.context.admin);
        } else if self.seen || !follows {
            // One look that is not answered says nothing: a comparison has a limit of its own.
            self.verifying.stop();
        }
        if self.server.instance().is_some() && self.known.is_none() && task.order != Order::Kill {
            return None;
        }
        // A server that does not answer now is not looked at with old eyes; only one that led is killed.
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

    /// The gate lets statements in only while this server leads; replication is `act`'s.
    fn direct_traffic(&mut self, task: &Task) {
        let order = &task.order;
        let serve = match order {
            Order::Lead { epoch, .. } if self.local.up && self.memory.leading == Some(*epoch) => Some(*epoch),
            _ => None,
        };
        // A node agent that has just started does not know yet whether it leads: the gate goes on as it was told.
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

    /// The server runs as the primary.
    fn works_as_primary(&self, order: &Order) -> bool {
        matches!(order, Order::Lead { .. }) && self.local.up
    }

    /// Nothing that a full disk brings about is seen.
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

    /// Something is under way that is worth a look soon.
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
        tracing::warn!(%error, ?action, "not done");
        if self.complained != text {
            self.events.say("database", &text);
            self.complained = text;
        }
    }

    /// Compares the copy with the primary, once since it began to follow.
    fn verify(&mut self, admin: &Login) {
        if self.verifying.due() {
            let gate = self.config.data.join(self.folder.kind().socket());
            let schema = schema(self.folder.kind());
            let compared = crate::verify::verify(self.folder.socket(), gate, admin.clone(), schema);
            self.verifying.begin(compared);
        }
    }

    /// Every few seconds, perhaps for days: said once.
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
                self.copy_trouble(format!("the copy failed: {error}; it is tried again"));
            }
            None => {}
        }
    }
}

/// Nodes as a set, for the gate.
type Nodes = BTreeSet<NodeId>;
