//! This node's side of a database group. Forwards the master's commands to the supervisor of the local
//! database server, and the supervisor's reports to the master. This module contains no SQL or process
//! handling; a [`SupervisorLauncher`] supplies the supervisor.
//!
//! Each managed database has its own group, supervisor and supervisor handle.

use super::callback::Outside;
use super::member::Member;
use super::messages::{GroupOrder, GroupReport};
use super::{Agent, accounts, locked};
use crate::database::{Applied, Disks, Order, Report};
use crate::state::{ClusterState, NodeState, Secret};
use elpis_node_api::{ADDRESS_JOB, DatabaseKind, NodeId, Role, Traffic, TrafficDone};
use std::collections::BTreeMap;
use std::fmt;
use std::mem::discriminant;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

/// Name of the admin account of a managed database.
pub const ADMIN: &str = "elpis-admin";
/// Name of the account that consoles and workers use for the managed history database.
pub const HISTORY: &str = "elpis-history";
/// Minimum interval between lease renewals triggered by a changed report.
const NEWS: Duration = Duration::from_millis(10);

/// The state that the supervisor must reach, and the data that it needs to do so.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Task {
    /// Term and round of the command. A supervisor follows the latest command.
    pub newest: (u64, u64),
    pub order: Order,
    /// Positions that the group members have applied; `None` if unknown.
    pub applied: Option<Applied>,
    pub context: Arc<Context>,
}

/// Cluster data that the supervisor's actions need.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Context {
    /// ID of this node.
    pub node: NodeId,
    /// Replication account of each node.
    pub replication: BTreeMap<NodeId, Login>,
    /// The admin account. For the history database, this is the account that all clients share.
    pub admin: Login,
    /// Fence rows according to Raft, as (writer, session).
    pub fence: Vec<(String, u64)>,
}

/// Credentials of a database account.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Login {
    pub user: String,
    pub password: Secret,
}

/// The channels between a supervisor and its node daemon.
#[derive(Debug)]
pub struct Wires {
    /// The database to supervise.
    pub kind: DatabaseKind,
    /// The current task; `None` until the cluster manages this database.
    pub tasks: watch::Receiver<Option<Task>>,
    pub reports: watch::Sender<Option<Told>>,
    pub gate: GateOrders,
    pub events: Events,
    pub stop: CancellationToken,
}

/// A supervisor's report, with the command that was in effect when it was created.
#[derive(Clone, Debug, PartialEq)]
pub struct Told {
    pub term: u64,
    pub order: Order,
    /// The report. Its `echo` field is the round of the command.
    pub report: Report,
    /// Disk usage, for the status only. A changed byte count does not trigger a renewal; `report` contains
    /// the resulting disk space level.
    pub disks: Disks,
}

impl Told {
    /// Returns whether the master must be informed immediately, which is the case for any change except a
    /// position.
    fn is_news(&self, before: &Told) -> bool {
        let still = |told: &Told| {
            let mut report = told.report.clone();
            report.echo = 0;
            (report.local.io_seq, report.local.applied_seq, report.local.binlog_seq) = (0, 0, 0);
            (told.term, report)
        };
        still(self) != still(before) || discriminant(&self.order) != discriminant(&before.order)
    }
}

type Say = dyn Fn(&str, &str) + Send + Sync;

/// Sink for the events that the supervisor reports to operators.
#[derive(Clone)]
pub struct Events(Arc<Say>);

impl Events {
    /// Creates a sink from a function that receives each event's kind and text.
    pub fn new(take: impl Fn(&str, &str) + Send + Sync + 'static) -> Events {
        Events(Arc::new(take))
    }

    /// Records an event.
    pub fn say(&self, kind: &str, text: &str) {
        (self.0)(kind, text);
    }
}

impl fmt::Debug for Events {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("EventSink")
    }
}

/// Runs the supervisor of a node's database server until the token in its channels is cancelled.
pub type Hand = Outside<Wires, ()>;

/// Controls this node's database proxy. Clones share their state.
#[derive(Clone, Debug)]
pub struct GateOrders {
    orders: Arc<watch::Sender<Option<Traffic>>>,
    done: watch::Receiver<TrafficDone>,
}

impl GateOrders {
    /// Sets the traffic that the proxy allows and returns the command's sequence number. Unchanged settings
    /// keep their number.
    pub fn set(&self, wanted: &Traffic) -> u64 {
        let mut number = 0;
        self.orders.send_if_modified(|held| {
            let before = held.get_or_insert_with(Traffic::default);
            let same = before.number > 0 && Traffic { number: before.number, ..wanted.clone() } == *before;
            number = before.number + u64::from(!same);
            if !same {
                // The proxy outlives a daemon restart, so a restarted daemon must not reuse a number.
                number = number.max(crate::types::boot_ms().unsigned_abs());
                *before = Traffic { number, ..wanted.clone() };
            }
            !same
        });
        number
    }

    /// Returns the current settings, or `None` if none have been set.
    #[must_use]
    pub fn now(&self) -> Option<Traffic> {
        self.orders.borrow().clone()
    }

    /// Returns the port on which the proxy forwards the local server to its replication source, as last
    /// reported by the proxy.
    #[must_use]
    pub fn port(&self) -> Option<u16> {
        Some(self.done.borrow().replication_port).filter(|port| *port > 0)
    }

    /// Waits until the proxy has applied command `number` or a later one. Returns the proxy's replication
    /// port, or `None` on timeout.
    pub async fn obeyed(&mut self, number: u64, limit: Duration) -> Option<u16> {
        let done = timeout(limit, self.done.wait_for(|done| done.number >= number)).await;
        done.ok()?.ok().map(|done| done.replication_port)
    }
}

/// The daemon's ends of the [`SupervisorChannels`].
#[derive(Debug)]
pub(super) struct Desk {
    tasks: watch::Sender<Option<Task>>,
    reports: watch::Receiver<Option<Told>>,
    pub(super) traffic: Arc<watch::Sender<Option<Traffic>>>,
    done: watch::Sender<TrafficDone>,
    /// Sender for reports; moved to the supervisor when it starts.
    report_to: Mutex<Option<watch::Sender<Option<Told>>>>,
}

impl Default for Desk {
    fn default() -> Desk {
        let (report_to, reports) = watch::channel(None);
        Desk {
            tasks: watch::Sender::default(),
            reports,
            traffic: Arc::default(),
            done: watch::Sender::default(),
            report_to: Mutex::new(Some(report_to)),
        }
    }
}

impl Desk {
    /// Passes a command from the master to the supervisor, unless the supervisor already has a newer one.
    pub(super) fn obey(&self, term: u64, order: &GroupOrder) {
        self.tasks.send_if_modified(|task| {
            let Some(task) = task.as_mut().filter(|task| (term, order.round) > task.newest) else {
                return false;
            };
            task.newest = (term, order.round);
            task.order.clone_from(&order.order);
            task.applied.clone_from(&order.applied);
            true
        });
    }

    /// Returns the supervisor's latest report for the master of `term`.
    pub(super) fn report(&self, term: u64) -> Option<GroupReport> {
        let told = self.reports.borrow().clone()?;
        let mut report = told.report;
        if told.term != term {
            // Rounds acknowledged to an earlier master are meaningless to the current one.
            report.echo = 0;
        }
        Some(GroupReport { report, disks: told.disks })
    }

    /// Returns the supervisor's latest report.
    pub(super) fn told(&self) -> Option<Told> {
        self.reports.borrow().clone()
    }

    /// Records that the proxy has applied a command.
    pub(super) fn gate_obeys(&self, done: TrafficDone) {
        self.done.send_replace(done);
    }
}

/// Starts the supervisor and forwards state changes to it until the daemon stops.
pub(super) async fn run(agent: Arc<Agent>, member: Arc<Member>, kind: DatabaseKind) {
    let desk = member.desk.of(kind);
    let Some((hand, reports)) = agent.config.database.clone().zip(locked(&desk.report_to).take()) else {
        return;
    };
    let events = {
        let agent = Arc::downgrade(&agent);
        Events::new(move |kind, text| {
            if let Some(agent) = agent.upgrade() {
                agent.note(None, kind, text);
            }
        })
    };
    let wires = Wires {
        kind,
        tasks: desk.tasks.subscribe(),
        reports,
        gate: GateOrders { orders: Arc::clone(&desk.traffic), done: desk.done.subscribe() },
        events,
        stop: agent.stop.clone(),
    };
    agent.tasks.spawn(hand.run(wires));
    let mut states = member.node.state();
    let mut told = desk.reports.clone();
    let mut last = None;
    loop {
        let state = Arc::clone(&states.borrow_and_update());
        if state.group_of(kind).is_some() && state.nodes.contains_key(&member.id()) {
            let context = context(&state, &member, kind);
            desk.tasks.send_if_modified(|task| {
                let task = task.get_or_insert_with(Task::default);
                let new = *task.context != context;
                if new {
                    task.context = Arc::new(context);
                }
                new
            });
        }
        let mut news = false;
        tokio::select! {
            () = agent.stop.cancelled() => return,
            changed = states.changed() => if changed.is_err() { return },
            changed = told.changed() => news = changed.is_ok(),
        }
        if news {
            let now = told.borrow_and_update().clone();
            let urgent =
                now.as_ref().zip(last.as_ref()).is_none_or(|(now, last): (&Told, &Told)| now.is_news(last));
            if urgent {
                member.renew_now.notify_one();
                last = now;
                tokio::time::sleep(NEWS).await;
            }
        }
    }
}

fn context(state: &ClusterState, member: &Member, kind: DatabaseKind) -> Context {
    let mut context = Context { node: member.id(), ..Context::default() };
    let Some(key) = &member.key else { return context };
    for (id, node) in &state.nodes {
        if node.state != NodeState::Removed {
            let user = accounts::replication_user(state, *id);
            let password = Secret(key.replication_password(*id, state.generation));
            context.replication.insert(*id, Login { user, password });
        }
        if kind == DatabaseKind::History {
            // The history database needs no fence, because its writers detect rows that already exist.
            continue;
        }
        for role in Role::with_account() {
            context.fence.push((format!("{}/{}", node.name, role.as_str()), node.session));
        }
    }
    if kind == DatabaseKind::History {
        context.admin = Login { user: HISTORY.to_owned(), password: Secret(key.history_password()) };
        return context;
    }
    // Virtual IP jobs do not write to the database, so they need no fence.
    let writes = state.jobs.iter().filter(|(name, _)| !name.starts_with(ADDRESS_JOB));
    context.fence.extend(writes.map(|(name, job)| (format!("job/{name}"), job.epoch)));
    if let Some(named) = &state.database {
        let password = accounts::open(key, &named.password).unwrap_or_default();
        context.admin = Login { user: named.user.clone(), password: Secret(password) };
    }
    context
}
