//! Discovery of machines that are waiting to join. While this machine is unused, it has its own join code and
//! announces itself on the local network. As a cluster member, it listens for other machines' announcements.

use super::accounts::{self, Admin};
use super::member::Member;
use super::{Agent, every, locked};
use crate::beacon::{Beacon, LONGEST, PACE_MS, WaitingLine};
use crate::bootstrap::{self, Guest, JoinWords};
use crate::state::ClusterState;
use crate::types::monotonic_ms;
use futures_util::future::BoxFuture;
use serde::Serialize;
use socket2::{Domain, Protocol, Socket, Type};
use std::fmt::Debug;
use std::io;
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::net::UdpSocket;

/// Number of datagrams read before pausing for `BURST_PAUSE`, which bounds the cost of a flood on this port.
const BURST: usize = 32;
const REST: Duration = Duration::from_millis(200);
/// Interval for retrying a failed listen and for noticing a change of address.
const AGAIN: Duration = Duration::from_secs(10);
/// Number of consecutive failed checks after which a warning is logged.
const LASTS: u32 = 24;
/// Check interval for a machine that is in use, since it rarely becomes unused again.
const STAYS: Duration = Duration::from_secs(60);

/// Host operations that allow another cluster to add this machine.
pub trait Newcomer: Send + Sync + Debug {
    /// Returns whether the machine runs from its install media, so that a restart loses its state.
    fn live(&self) -> bool;
    /// Returns the number of agents in the machine's own database.
    fn agents(&self, admin: Admin) -> BoxFuture<'static, Result<u64, String>>;
    /// Asks the machine to abandon its own cluster and join the one at `address` (`host:port`) with the given
    /// join code. May block briefly.
    ///
    /// # Errors
    /// If the request could not be submitted.
    fn go(&self, address: &str, words: &str) -> Result<(), String>;
}

/// Returns the machines that announce that they are waiting to join, excluding members.
pub(super) fn others(agent: &Agent, state: &ClusterState) -> Vec<WaitingLine> {
    let mut waiting = locked(&agent.heard).waiting(monotonic_ms());
    waiting.retain(|line| !state.members().any(|(_, node)| node.address == line.address));
    waiting
}

/// Returns this node's cluster address if it is an IPv4 address.
fn own(member: &Member) -> Option<SocketAddrV4> {
    member.state().nodes.get(&member.id())?.address.parse().ok()
}

/// Opens a socket for the multicast group on the interface that has the given address.
fn open(group: SocketAddrV4, own: Ipv4Addr, listens: bool) -> io::Result<UdpSocket> {
    let socket = Socket::new(Domain::IPV4, Type::DGRAM.nonblocking(), Some(Protocol::UDP))?;
    if listens {
        // Allow several nodes on one machine to receive the same announcements.
        socket.set_reuse_address(true)?;
        socket.join_multicast_v4(group.ip(), &own)?;
        // Binding to the group address excludes unicast datagrams.
        socket.bind(&SocketAddr::from(group).into())?;
    } else {
        socket.bind(&SocketAddr::from((own, 0)).into())?;
        socket.set_multicast_if_v4(&own)?;
        socket.set_multicast_ttl_v4(1)?;
    }
    UdpSocket::from_std(socket.into())
}

/// Listens for announcements of waiting machines until the daemon stops.
pub(super) async fn listen(agent: Arc<Agent>, member: Arc<Member>) {
    let Some(group) = agent.config.beacons else { return };
    let work = async {
        let mut told = false;
        loop {
            if let Some(own) = own(&member) {
                let heard = match open(group, *own.ip(), true) {
                    Ok(socket) => hear(&agent, &member, &socket, own).await,
                    Err(error) => Err(error),
                };
                if let Err(error) = heard.as_ref().map_err(ToString::to_string)
                    && !std::mem::replace(&mut told, true)
                {
                    tracing::warn!(%group, error, "cannot discover waiting machines; they can still be added by address");
                }
            }
            tokio::time::sleep(AGAIN).await;
        }
    };
    agent.stop.run_until_cancelled(work).await;
}

/// Receives announcements until this node's address changes.
async fn hear(agent: &Agent, member: &Member, socket: &UdpSocket, at: SocketAddrV4) -> io::Result<()> {
    // The extra byte makes oversized datagrams detectable.
    let mut bytes = [0; LONGEST + 1];
    while own(member) == Some(at) {
        for _ in 0..BURST {
            let Ok(got) = tokio::time::timeout(AGAIN, socket.recv_from(&mut bytes)).await else { break };
            if let (length, SocketAddr::V4(from)) = got? {
                locked(&agent.heard).take(*from.ip(), &bytes[..length], monotonic_ms());
            }
        }
        tokio::time::sleep(REST).await;
    }
    Ok(())
}

/// Maintains a join code and announces this machine while it is unused, until the daemon stops.
pub(super) async fn wait(agent: Arc<Agent>, member: Arc<Member>) {
    if agent.config.newcomer.is_none() {
        return;
    }
    let guest: Arc<dyn Guest> =
        Arc::new(This { agent: Arc::downgrade(&agent), member: Arc::downgrade(&member) });
    let work = async {
        let mut ticks = every(Duration::from_millis(PACE_MS.unsigned_abs()));
        let mut unknown = 0;
        loop {
            ticks.tick().await;
            let stays = stays(&agent, &member).await;
            unknown = if stays.is_ok() { 0 } else { unknown + 1 };
            match stays {
                Ok(reasons) if reasons.is_empty() => {
                    if let Err(error) = bootstrap::wait(&member.node, Arc::clone(&guest)).await {
                        tracing::warn!(%error, "cannot create a join code for this machine");
                    }
                }
                Ok(_) => {
                    bootstrap::stop_waiting(&member.node);
                    tokio::time::sleep(STAYS).await;
                }
                // Leave everything unchanged: a database that is still starting cannot be queried yet.
                Err(error) if unknown == LASTS => {
                    tracing::warn!(
                        error,
                        "cannot determine whether this machine is unused, so no new join code is shown"
                    );
                }
                Err(_) => {}
            }
            if bootstrap::own_words(&member.node).is_some()
                && let Err(error) = say(&agent, &member).await
            {
                tracing::debug!(%error, "cannot announce this machine on the local network");
            }
        }
    };
    agent.stop.run_until_cancelled(work).await;
}

async fn say(agent: &Agent, member: &Member) -> io::Result<()> {
    let (Some(group), Some(own)) = (agent.config.beacons, own(member)) else { return Ok(()) };
    let live = agent.config.newcomer.as_ref().is_some_and(|newcomer| newcomer.live());
    let beacon = Beacon::new(&agent.config.raft.name, own.port(), live);
    open(group, *own.ip(), false)?.send_to(&beacon.bytes(), SocketAddr::from(group)).await.map(drop)
}

/// Returns the reasons why this machine cannot be added to another cluster; empty if it can.
///
/// # Errors
/// If that cannot be determined at the moment.
async fn stays(agent: &Agent, member: &Member) -> Result<Vec<String>, String> {
    let state = member.state();
    let name = &agent.config.raft.name;
    let nodes = state.members().count();
    if nodes != 1 {
        return Ok(vec![format!(
            "{name} is part of a cluster of {nodes} nodes; remove it from that cluster first (elpis \
             node remove {name})"
        )]);
    }
    let Some(newcomer) = &agent.config.newcomer else { return Err("it is not an appliance".to_owned()) };
    let database = state.database.as_ref().filter(|database| database.ready);
    let database = database.ok_or("its database has not started yet")?;
    let agents = newcomer.agents(accounts::admin(database, member)?).await?;
    Ok(match agents {
        0 => Vec::new(),
        agents => vec![format!(
            "{name} has {agents} agents that would be lost; start the join from its own screen (key j) \
             and confirm by entering its name"
        )],
    })
}

/// This machine as presented to a cluster that has proved knowledge of its join code.
struct This {
    agent: Weak<Agent>,
    member: Weak<Member>,
}

impl Guest for This {
    fn against(&self) -> BoxFuture<'static, Vec<String>> {
        let (agent, member) = (self.agent.upgrade(), self.member.upgrade());
        Box::pin(async move {
            let (Some(agent), Some(member)) = (agent, member) else {
                return vec!["its node daemon is stopping; try again".to_owned()];
            };
            let known = stays(&agent, &member).await;
            known.unwrap_or_else(|why| {
                vec![format!(
                    "cannot determine whether that machine has agents that would be lost: {why}; try again"
                )]
            })
        })
    }

    fn go(&self, offer: JoinWords) -> BoxFuture<'static, Result<(), String>> {
        let agent = self.agent.upgrade();
        Box::pin(async move {
            let agent = agent.ok_or("its node daemon is stopping; try again")?;
            let newcomer = agent.config.newcomer.clone().ok_or("it is not an appliance")?;
            let address = offer.address.clone();
            let told = tokio::task::spawn_blocking(move || newcomer.go(&offer.address, &offer.words)).await;
            told.map_err(|error| error.to_string())??;
            agent.note(None, "cluster", &format!("accepted by the cluster at {address}"));
            Ok(())
        })
    }
}

/// Response to `GET /v1/cluster/words`.
#[derive(Debug, Serialize)]
pub(super) struct OwnWords {
    /// The six-word join code; `None` if this machine is not waiting to join.
    words: Option<String>,
}

/// Returns this machine's join code, which must only be shown on its own screen.
pub(super) fn words(agent: &Agent) -> OwnWords {
    OwnWords { words: agent.member().and_then(|member| bootstrap::own_words(&member.node)) }
}
