//! Administrative actions on a running cluster.

use super::member::Member;
use super::sock::No;
use super::{Agent, accounts, audit, database, history, status};
use crate::bootstrap;
use crate::database::{Entry, Room};
use crate::state::{Command, MANAGED, Secret};
use elpis_node_api::{NodeId, Role};
use hyper::StatusCode;
use serde::{Deserialize, Serialize};

/// URL and admin credentials of an external database.
#[derive(Deserialize)]
pub(super) struct Endpoint {
    url: String,
    user: String,
    password: String,
    /// False until the schema exists. Services wait until it is true.
    #[serde(default = "yes")]
    ready: bool,
}

/// Options for a managed database, which runs on the nodes.
#[derive(Default, Deserialize)]
pub(super) struct Managed {
    /// Password of the admin account. A random one is generated if it is omitted.
    #[serde(default)]
    password: Option<String>,
}

fn yes() -> bool {
    true
}

impl Endpoint {
    /// Builds the Raft command that sets this database, with the password encrypted.
    fn command(self, member: &Member) -> Result<Command, No> {
        let failed = |why| No(StatusCode::INTERNAL_SERVER_ERROR, why);
        let password = accounts::seal(member, &self.password).map_err(failed)?;
        Ok(Command::SetDatabase {
            url: self.url,
            user: self.user,
            password,
            mode: "endpoint".to_owned(),
            ready: self.ready,
        })
    }
}

/// Body of `POST /v1/node/…`.
#[derive(Debug, Deserialize)]
pub(super) struct Target {
    /// Name or ID of the node.
    node: String,
}

/// Body of `POST /v1/cluster/address`.
#[derive(Debug, Deserialize)]
pub(super) struct Address {
    /// The virtual IP, such as `10.0.0.50`.
    address: String,
    /// True adds the virtual IP; false removes it.
    keep: bool,
}

/// Adds or removes a virtual IP.
pub(super) async fn address(agent: &Agent, member: &Member, order: Address) -> Result<(), No> {
    if order.keep && !agent.config.roles.contains(&Role::AddressKeeper) {
        let why = "the VIP manager is not enabled on this node; start the node daemon with --virtual-addresses \
         and run `elpis address-keeper`";
        return Err(No(StatusCode::UNPROCESSABLE_ENTITY, why.to_owned()));
    }
    let command = Command::Address { address: order.address, keep: order.keep };
    let what = command.to_string();
    member.node.propose(command).await?;
    audit::record(member, &what).await;
    Ok(())
}

/// Response to `POST /v1/cluster/add-node`.
#[derive(Serialize)]
pub(super) struct Words {
    words: String,
    /// Expiry of the join code in cluster time, Unix milliseconds.
    expires_ms: i64,
    address: String,
}

/// Creates a join code.
pub(super) async fn add_node(member: &Member) -> Result<Words, No> {
    let open = bootstrap::add_node(&member.node).await?;
    Ok(Words { words: open.words, expires_ms: open.expires_ms, address: open.address })
}

/// Creates a join code for a machine that replaces a dead node.
pub(super) async fn replace(member: &Member, target: Target) -> Result<Words, No> {
    let state = member.state();
    let Some(node) = bootstrap::find(&state, &target.node) else { return Err(unknown(&target.node)) };
    let reasons = bootstrap::against_replacement(&state, &member.node.raft_view(), node);
    if !reasons.is_empty() {
        return Err(No(StatusCode::UNPROCESSABLE_ENTITY, reasons.join("; ")));
    }
    let open = bootstrap::replace_node(&member.node, node).await?;
    Ok(Words { words: open.words, expires_ms: open.expires_ms, address: open.address })
}

/// Fails if the cluster has a managed database, which rules out an external one.
pub(super) fn may_name(member: &Member) -> Result<(), No> {
    if member.state().group.is_none() {
        return Ok(());
    }
    let why = "this cluster has a managed database and cannot also use an external one";
    Err(No(StatusCode::UNPROCESSABLE_ENTITY, why.to_owned()))
}

/// Tests the admin login to the database, because a wrong URL would stop the whole cluster.
pub(super) async fn try_database(agent: &Agent, endpoint: &Endpoint) -> Result<(), No> {
    if !endpoint.ready {
        return Ok(());
    }
    let (url, user) = (endpoint.url.clone(), endpoint.user.clone());
    let tried = accounts::try_in(agent, url, user, Secret(endpoint.password.clone())).await;
    tried.map_err(|why| No(StatusCode::UNPROCESSABLE_ENTITY, format!("{why}; nothing was changed")))
}

/// Fails unless this node can initialize a managed database.
pub(super) fn may_manage(agent: &Agent, names_another: bool) -> Result<(), No> {
    if names_another {
        return Err(No::bad("specify either a managed database or a database URL, not both"));
    }
    if agent.config.database.is_none() {
        let why = "this node cannot run a managed database; start the node daemon with --gate-address, or \
         specify an external database";
        return Err(No(StatusCode::UNPROCESSABLE_ENTITY, why.to_owned()));
    }
    Ok(())
}

/// Enables the managed database, with this node as its first primary.
pub(super) async fn managed(member: &Member, managed: Managed) -> Result<(), No> {
    let failed = |why: String| No(StatusCode::INTERNAL_SERVER_ERROR, why);
    let plain = |c: char| c.is_ascii_alphanumeric() || c == '-';
    let password = match managed.password {
        Some(password) if password.len() < 16 || !password.chars().all(plain) => {
            return Err(No::bad(
                "the password must be at least 16 characters long and contain only letters, digits and \
                 dashes",
            ));
        }
        Some(password) => password,
        None => crate::key::random_password()
            .ok_or_else(|| failed("the system's random number generator is unavailable".to_owned()))?,
    };
    let password = accounts::seal(member, &password).map_err(failed)?;
    let named = Command::SetDatabase {
        url: String::new(),
        user: database::ADMIN.to_owned(),
        password,
        mode: MANAGED.to_owned(),
        ready: false,
    };
    let formed = Command::Database(Entry::Formed { primary: member.id() });
    member.node.propose(Command::Batch(vec![named, formed])).await?;
    audit::record(member, "managed database enabled").await;
    Ok(())
}

/// Sets the external database. Call [`test_database`] first.
pub(super) async fn set_database(member: &Member, endpoint: Endpoint) -> Result<(), No> {
    member.node.propose(endpoint.command(member)?).await?;
    audit::record(member, "database set").await;
    Ok(())
}

/// Drains, undrains or removes a node.
pub(super) async fn node(agent: &Agent, member: &Member, order: &str, target: Target) -> Result<(), No> {
    let Some(node) = bootstrap::find(&member.state(), &target.node) else {
        return Err(unknown(&target.node));
    };
    if order == "remove" && member.state().group.as_ref().is_some_and(|group| group.primary == node) {
        let why =
            "this node is the database primary; move the primary first with `elpis database switchover`";
        return Err(No(StatusCode::UNPROCESSABLE_ENTITY, why.to_owned()));
    }
    match order {
        "drain" => {
            bootstrap::drain(&member.node, node).await?;
            give_database_away(agent, member, node).await;
            history::give_away(agent, member, node).await;
        }
        "undrain" => bootstrap::undrain(&member.node, node).await?,
        _ => bootstrap::remove(&member.node, node).await?,
    }
    Ok(())
}

/// Moves the database primary off a drained node, provided that another node has every commit.
async fn give_database_away(agent: &Agent, member: &Member, node: NodeId) {
    let state = member.state();
    let Some(group) = state.group.as_ref().filter(|group| group.primary == node) else { return };
    let takes = |id: &NodeId| state.nodes.get(id).filter(|node| node.live() && !node.draining);
    let done = match group.heirs().iter().find_map(takes) {
        Some(heir) => switchover(agent, member, Target { node: heir.name.clone() }).await,
        None => Err(No::bad("no other node has every commit")),
    };
    if let Err(No(_, why)) = done {
        agent.note(None, "database", &format!("the primary remains on a drained node: {why}"));
    }
}

/// Makes another node the database primary.
pub(super) async fn switchover(agent: &Agent, member: &Member, target: Target) -> Result<(), No> {
    let no = |why: String| No(StatusCode::UNPROCESSABLE_ENTITY, why);
    let state = member.state();
    let Some(to) = bootstrap::find(&state, &target.node) else { return Err(unknown(&target.node)) };
    let Some(group) = &state.group else {
        return Err(no("this cluster has no managed database".to_owned()));
    };
    if group.primary == to {
        return Err(no(format!("{} is already the primary", target.node)));
    }
    if !group.heirs().contains(&to) {
        return Err(no(format!(
            "{} may not have every commit; `elpis cluster status` lists the semi-synchronous replicas",
            target.node
        )));
    }
    if let Some(why) = status::one_copy_of(agent, member).await {
        return Err(no(format!("cannot switch over now: {why}")));
    }
    let known = status::ask_leader(agent, member, &member.node.raft_view()).await.unwrap_or_default();
    let room = |node| known.database.get(node).map(|known| known.report.local.room).unwrap_or_default();
    if room(&to) >= Room::Critical && room(&to) > room(&group.primary) {
        return Err(no(format!(
            "the disk of {} is nearly full, so the primary would move away from it again; free up \
             space there first",
            target.node
        )));
    }
    let entry = Entry::FailoverStart { epoch: group.epoch + 1, prefer: Some(to) };
    member.node.propose(Command::Database(entry)).await?;
    audit::record(member, &format!("database switchover to {}", target.node)).await;
    Ok(())
}

pub(super) fn unknown(node: &str) -> No {
    let name: String = node.chars().take(64).collect();
    No(
        StatusCode::NOT_FOUND,
        format!("node {name} does not exist; list the nodes with `elpis cluster status`"),
    )
}
