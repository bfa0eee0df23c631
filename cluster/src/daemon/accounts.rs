//! Database accounts, one per node and role. The master's daemon creates and drops them using the admin
//! account, and each daemon passes them to its own services.
//!
//! The replicated state records which nodes have accounts, so a new master resumes where the previous one
//! stopped, and repeats any work that was not recorded. This module contains no SQL; a [`Provisioner`]
//! supplies it.

use super::callback::Outside;
use super::member::Member;
use super::{Agent, locked};
use crate::capabilities::Duties;
use crate::database::Group;
use crate::key::ClusterKey;
use crate::state::{ClusterState, Command, MANAGED, NodeState, Secret};
use elpis_node_api::{Database, NodeId, Role};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// Encryption context of the admin password in the replicated state.
const PLACE: &str = "database";
/// Interval between checks of the state. A state change triggers a check immediately.
const LOOK: Duration = Duration::from_secs(1);
/// Delay before retrying after a failure.
const AGAIN: Duration = Duration::from_secs(2);
/// How long errors must persist before an event is recorded.
const LASTS: Duration = Duration::from_secs(10);
/// Interval at which all accounts are recreated, to restore any that were dropped manually.
const RENEW: Duration = Duration::from_secs(300);
/// Timeout for one provisioning request.
const LIMIT: Duration = Duration::from_secs(60);
/// Error message for a node without a cluster key.
const NO_KEY: &str = "this node has no cluster key (cluster.key in its data directory): the cluster was created by a \
 version without database accounts, or the file was lost; recreate the cluster, or remove this node, \
 then reset and rejoin it";

/// A database account to create.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Account {
    pub user: String,
    pub role: Role,
    pub password: Secret,
}

/// Changes to apply using the admin account.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Order {
    pub url: String,
    /// Name of the admin account.
    pub user: String,
    pub password: Secret,
    /// Whether to migrate the schema first.
    pub migrate: bool,
    pub make: Vec<Account>,
    /// Names of the accounts to drop.
    pub drop: Vec<String>,
    /// Accounts of nodes that are already provisioned. Missing privileges and accounts are added, because a
    /// newer version may need more of both.
    pub standing: Vec<Account>,
}

/// URL and credentials of a database's admin account.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Admin {
    pub url: String,
    pub user: String,
    pub password: Secret,
}

/// Executes a [`ProvisionRequest`] in the database. Must be idempotent. The error is shown to operators and
/// should say what happened and what to do.
pub type Maker = Outside<Order, Result<(), String>>;

/// Returns an account name that is short enough for every database server and differs between clusters that
/// share a server.
fn user(state: &ClusterState, node: NodeId, role: Role) -> String {
    let cluster: String = state.uuid.chars().filter(char::is_ascii_alphanumeric).take(6).collect();
    let role = role.duty().account.unwrap_or("none");
    format!("elpis-{cluster}-{node}-{role}")
}

/// Returns the name of a node's replication account. The name differs in each generation, because the
/// password depends on the generation and an existing account is never modified.
pub(super) fn replication_user(state: &ClusterState, node: NodeId) -> String {
    let cluster: String = state.uuid.chars().filter(char::is_ascii_alphanumeric).take(6).collect();
    match state.generation {
        1 => format!("elpis-{cluster}-{node}-replica"),
        generation => format!("elpis-{cluster}-{node}-g{generation}-replica"),
    }
}

/// Decrypts the admin password stored in the replicated state.
pub(super) fn open(key: &ClusterKey, sealed: &str) -> Option<String> {
    key.open(PLACE, sealed)
}

/// Returns the URL `mysql://localhost/elpis?socket=…` for a Unix socket.
#[must_use]
pub fn socket_url(socket: &Path) -> String {
    let mut path = String::new();
    for byte in socket.as_os_str().as_encoded_bytes() {
        match byte {
            b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'/' | b'-' | b'_' | b'.' => {
                path.push(char::from(*byte));
            }
            other => path.push_str(&format!("%{other:02X}")),
        }
    }
    format!("mysql://localhost/elpis?socket={path}")
}

/// Replaces the admin credentials in `database` with the account of this node and role.
pub(super) fn give(database: &mut Database, state: &ClusterState, member: &Member, role: Role) {
    database.user.clear();
    database.password.clear();
    database.ready = database.ready && lacks(state, member).is_none();
    if database.mode == MANAGED {
        database.url.clone_from(&member.gate_url);
    }
    if let (Some(_), Some(key)) = (role.duty().account, &member.key) {
        database.user = user(state, member.id(), role);
        database.password = key.account_password(member.id(), role, state.generation);
    }
}

/// Restricts this node's capabilities if its database accounts are missing, since it cannot store anything
/// without them.
pub(super) fn duties(servers: Duties, member: &Member) -> Duties {
    let Some(why) = lacks(&member.state(), member) else { return servers };
    match servers.cannot_judge.is_empty() {
        true => Duties { cannot_judge: why.to_owned(), ..servers },
        false => servers,
    }
}

/// Returns the reason why this node's services have no accounts although the database is ready.
fn lacks(state: &ClusterState, member: &Member) -> Option<&'static str> {
    let database = state.database.as_ref().filter(|database| database.ready)?;
    if member.key.is_none() {
        return Some(NO_KEY);
    }
    let made = state.accounts.get(&member.id()) == Some(&database.epoch);
    (!made).then_some(
        "its database accounts have not been created yet; see `elpis cluster status` for the reason",
    )
}

/// Encrypts the admin password for storage in the Raft log.
pub(super) fn seal(member: &Member, password: &str) -> Result<Secret, String> {
    let key = member.key.as_ref().ok_or(NO_KEY)?;
    key.seal(PLACE, password).map(Secret).ok_or_else(|| "cannot encrypt the password".to_owned())
}

/// Tests the admin login to a database without changing anything.
pub(super) async fn try_in(agent: &Agent, url: String, user: String, password: Secret) -> Result<(), String> {
    let order = Order {
        url,
        user,
        password,
        migrate: false,
        make: Vec::new(),
        drop: Vec::new(),
        standing: Vec::new(),
    };
    carry_out(agent, order).await
}

async fn carry_out(agent: &Agent, order: Order) -> Result<(), String> {
    let done = timeout(LIMIT, agent.config.accounts.run(order)).await;
    done.map_err(|_| format!("the database operation timed out after {} s", LIMIT.as_secs()))?
}

/// Reconciles the accounts whenever this node is master, until the daemon stops.
pub(super) async fn run(agent: Arc<Agent>, member: Arc<Member>) {
    let mut states = member.node.state();
    let mut led = 0;
    let mut renew_at = Instant::now();
    let mut trouble = Trouble::default();
    loop {
        let view = member.node.raft_view();
        let mut pause = LOOK;
        if view.is_leader {
            // The previous master may have made changes without recording them, so a new term starts with a
            // full pass.
            let all = std::mem::replace(&mut led, view.term) != view.term || Instant::now() >= renew_at;
            let outcome = turn(&agent, &member, view.term, all).await;
            match outcome {
                Ok(()) => {
                    trouble = Trouble::default();
                    if all {
                        renew_at = Instant::now() + RENEW;
                    }
                }
                Err(error) => {
                    (led, pause) = (if all { 0 } else { led }, AGAIN);
                    if trouble.is_news(&error, Instant::now()) {
                        agent.note(None, "accounts", &error);
                    }
                    *locked(&member.accounts_error) = error;
                }
            }
        } else {
            trouble = Trouble::default();
            locked(&member.accounts_error).clear();
        }
        tokio::select! {
            () = agent.stop.cancelled() => return,
            () = tokio::time::sleep(pause) => {}
            changed = states.changed(), if pause == LOOK => if changed.is_err() { return },
        }
        states.borrow_and_update();
    }
}

/// Tracks consecutive errors. The status shows each error immediately, but only persistent errors become
/// events, because a database rejects connections for a while during startup or failover.
#[derive(Default)]
struct Trouble {
    since: Option<Instant>,
    told: String,
}

impl Trouble {
    fn is_news(&mut self, error: &str, now: Instant) -> bool {
        let lasts = now.duration_since(*self.since.get_or_insert(now)) >= LASTS;
        let news = lasts && self.told != error;
        if news {
            error.clone_into(&mut self.told);
        }
        news
    }
}

/// Returns the admin credentials and the URL at which this node reaches the cluster's database.
pub(super) fn admin(database: &Database, member: &Member) -> Result<Admin, String> {
    let key = member.key.as_ref().ok_or(NO_KEY)?;
    let password = key.open(PLACE, &database.password).ok_or(
        "the stored admin password was encrypted with a different key; set it again with `elpis \
         cluster database`",
    )?;
    let url = if database.mode == MANAGED { member.gate_url.clone() } else { database.url.clone() };
    Ok(Admin { url, user: database.user.clone(), password: Secret(password) })
}

async fn turn(agent: &Agent, member: &Member, term: u64, all: bool) -> Result<(), String> {
    let state = member.state();
    // A managed database has no admin account until its first server is initialized.
    let made =
        |database: &&Database| database.mode == MANAGED && state.group.as_ref().is_some_and(Group::is_made);
    let Some(database) = state.database.as_ref().filter(|database| database.ready || made(database)) else {
        locked(&member.accounts_error).clear();
        return Ok(());
    };
    // Skip the full pass for a managed database, where nothing else drops accounts. Account statements are
    // not transactional: a server that crashes with one at the end of its binary log cannot truncate the
    // unacknowledged tail, and has to be reseeded.
    let todo = todo(&state, database.epoch, all && database.mode != MANAGED);
    // The schema of a managed database is migrated by the master, which may run a newer version.
    let migrate = database.mode == MANAGED && (all || !database.ready);
    if todo.is_empty() && !migrate {
        locked(&member.accounts_error).clear();
        return Ok(());
    }
    let key = member.key.as_ref().ok_or(NO_KEY)?;
    let Admin { url, user: admin, password } = admin(database, member)?;
    let accounts = |node: &NodeId| {
        let node = *node;
        let (state, generation) = (&state, state.generation);
        Role::with_account().map(move |role| Account {
            user: user(state, node, role),
            role,
            password: Secret(key.account_password(node, role, generation)),
        })
    };
    let order = Order {
        url,
        user: admin,
        password,
        migrate,
        make: todo.make.iter().flat_map(accounts).collect(),
        drop: todo
            .drop
            .iter()
            .flat_map(|node| Role::with_account().map(|role| user(&state, *node, role)))
            .collect(),
        standing: match migrate {
            true => standing(&state, &todo, database.epoch).iter().flat_map(accounts).collect(),
            false => Vec::new(),
        },
    };
    let (made, dropped) = (order.make.len(), order.drop.len());
    tokio::select! {
        done = carry_out(agent, order) => done?,
        () = agent.stop.cancelled() => return Ok(()),
    }
    if !database.ready {
        let ready = Command::SetDatabase {
            url: database.url.clone(),
            user: database.user.clone(),
            password: Secret(database.password.clone()),
            mode: database.mode.clone(),
            ready: true,
        };
        let written = member.node.propose_in_term(term, ready).await;
        written.map_err(|error| {
            format!("migrated the schema, but cannot record that in the cluster state: {error}")
        })?;
    }
    let command = todo.command(database.epoch);
    if state.changes(&command) {
        let written = member.node.propose_in_term(term, command).await;
        written.map_err(|error| {
            format!("created the accounts, but cannot record that in the cluster state: {error}")
        })?;
        tracing::info!(made, dropped, epoch = database.epoch, "updated database accounts");
    }
    locked(&member.accounts_error).clear();
    Ok(())
}

/// Nodes whose accounts must be created or dropped.
#[derive(Debug, Default, PartialEq, Eq)]
struct Todo {
    make: Vec<NodeId>,
    drop: Vec<NodeId>,
}

impl Todo {
    fn is_empty(&self) -> bool {
        self.make.is_empty() && self.drop.is_empty()
    }

    fn command(self, epoch: u64) -> Command {
        Command::AccountsMade { epoch, made: self.make, dropped: self.drop }
    }
}

/// Returns the nodes whose accounts exist and are neither recreated nor dropped in this pass.
fn standing(state: &ClusterState, todo: &Todo, epoch: u64) -> Vec<NodeId> {
    let stands = |node: &&NodeId| {
        state.accounts.get(*node) == Some(&epoch) && !todo.make.contains(node) && !todo.drop.contains(node)
    };
    state.nodes.keys().filter(stands).copied().collect()
}

/// Computes the pending account changes. With `full_pass`, includes those already recorded as done.
fn todo(state: &ClusterState, epoch: u64, all: bool) -> Todo {
    let mut todo = Todo::default();
    for (id, node) in &state.nodes {
        let made = state.accounts.get(id);
        if node.state == NodeState::Removed {
            // A full pass also drops unrecorded accounts: a master may have crashed between creating and
            // recording them.
            if all || made.is_some() {
                todo.drop.push(*id);
            }
        } else if all || made != Some(&epoch) {
            todo.make.push(*id);
        }
    }
    todo
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::testing::live;

    #[test]
    fn only_trouble_that_lasts_is_an_event() {
        let (mut trouble, start) = (Trouble::default(), Instant::now());
        assert!(!trouble.is_news("no answer", start) && !trouble.is_news("refused", start + LASTS / 2));
        assert!(trouble.is_news("refused", start + LASTS) && !trouble.is_news("refused", start + LASTS * 2));
        assert!(trouble.is_news("other", start + LASTS * 2));
    }

    #[test]
    fn what_is_to_be_done_follows_from_the_state() {
        let mut state = live(3);
        let todo_now = |state: &ClusterState, all| {
            let todo = todo(state, 1, all);
            (todo.make, todo.drop)
        };
        assert_eq!(todo_now(&state, false), (vec![2, 3, 4], vec![]));
        let set = Command::SetDatabase {
            url: "u".into(),
            user: "u".into(),
            password: Secret::default(),
            mode: "endpoint".into(),
            ready: true,
        };
        state.apply(200, &set).unwrap();
        state.apply(201, &Command::AccountsMade { epoch: 1, made: vec![2, 3], dropped: vec![] }).unwrap();
        assert_eq!(todo_now(&state, false), (vec![4], vec![]));
        assert_eq!(todo_now(&state, true), (vec![2, 3, 4], vec![]));
        assert_eq!(todo(&state, 2, false).make, [2, 3, 4], "a new database needs all accounts");
        state.apply(202, &Command::Remove { node: 3 }).unwrap();
        state.apply(203, &Command::Remove { node: 4 }).unwrap();
        assert_eq!(todo_now(&state, false), (vec![], vec![3]));
        state.apply(204, &Command::AccountsMade { epoch: 1, made: vec![], dropped: vec![3] }).unwrap();
        assert_eq!(todo_now(&state, false), (vec![], vec![]));
        assert_eq!(todo_now(&state, true), (vec![2], vec![3, 4]), "a new master does a full pass");
    }

    #[test]
    fn names_are_short_and_differ_between_clusters() {
        let mut state = live(1);
        state.uuid = "4f1c2a-99".into();
        assert_eq!(user(&state, 2, Role::NetworkServer), "elpis-4f1c2a-2-network");
        assert!(user(&state, 99_999_999, Role::NetworkServer).len() <= 32);
        assert_eq!(replication_user(&state, 2), "elpis-4f1c2a-2-replica");
        state.generation = 2;
        assert_eq!(replication_user(&state, 2), "elpis-4f1c2a-2-g2-replica");
        // After a recovery, node IDs exceed 2^32.
        assert!(user(&state, (5 << 32) + 99_999, Role::NetworkServer).len() <= 32);
    }
}
