//! Connections to the data servers, local and remote, that own the shards whose checks run here.

use elpis_monitor::ModuleId;
use elpis_node_api::{NodeId, Role};
use elpis_source_api::{Heard, Judge, Reading, Way, relay_beside, socket_beside};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::task::Poll;
use std::time::Duration;
use tokio::time::Instant;

/// The network server is unhealthy if the local data server is unreachable for longer than this.
const PATIENCE: Duration = Duration::from_secs(2);

#[derive(Debug)]
struct One {
    judge: Judge,
    /// Since when and why the data server is unreachable, if it is.
    away: Option<(Instant, String)>,
}

#[derive(Debug)]
pub(super) struct Judges {
    node: NodeId,
    name: String,
    node_socket: PathBuf,
    all: BTreeMap<NodeId, One>,
    /// The owning node of each shard whose checks run here.
    of: BTreeMap<u16, NodeId>,
}

impl Judges {
    pub(super) fn new(node: NodeId, name: &str, node_socket: &Path) -> Judges {
        let (all, of) = (BTreeMap::new(), BTreeMap::new());
        Judges { node, name: name.to_owned(), node_socket: node_socket.to_owned(), all, of }
    }

    /// Sets the shards whose checks run here, and their owners. Uncommitted readings are rerouted to their
    /// shard's new owner.
    pub(super) fn want(&mut self, of: BTreeMap<u16, NodeId>) {
        let mut wants: BTreeMap<NodeId, Vec<u16>> = self.all.keys().map(|node| (*node, Vec::new())).collect();
        for (shard, node) in &of {
            wants.entry(*node).or_default().push(*shard);
        }
        self.of = of;
        let mut homeless = Vec::new();
        for (node, shards) in wants {
            let way = || match node == self.node {
                true => Way::Here(socket_beside(&self.node_socket)),
                false => Way::Through(relay_beside(&self.node_socket), node),
            };
            let one = self.all.entry(node).or_insert_with(|| One {
                judge: Judge::open(way(), Role::NetworkServer.as_str(), &self.name),
                away: Some((Instant::now(), "the data server has not responded yet".to_owned())),
            });
            homeless.extend(one.judge.take_back(|reading| self.of.get(&reading.shard()) == Some(&node)));
            one.judge.want(shards);
        }
        homeless.into_iter().for_each(|reading| self.push(reading));
        let is_idle =
            |node: &NodeId, one: &One| one.judge.backlog() == 0 && !self.of.values().any(|of| of == node);
        self.all.retain(|node, one| !is_idle(node, one));
    }

    /// Discards all readings and requests all check assignments again.
    pub(super) fn begin_anew(&mut self) {
        let of = std::mem::take(&mut self.of);
        self.want(BTreeMap::new());
        self.want(of);
    }

    /// Waits for the next event from any data server, and returns it with that server's node. This method is
    /// cancel safe.
    pub(super) async fn hear(&mut self) -> (NodeId, Heard) {
        let (node, heard) = std::future::poll_fn(|context| {
            for (node, one) in &mut self.all {
                if let Poll::Ready(heard) = one.judge.poll_hear(context) {
                    return Poll::Ready((*node, heard));
                }
            }
            Poll::Pending
        })
        .await;
        let Some(one) = self.all.get_mut(&node) else { return (node, heard) };
        match &heard {
            Heard::Met => {
                if let Some((since, _)) = one.away.take() {
                    tracing::info!(
                        node,
                        away_ms = since.elapsed().as_millis(),
                        "connected to the data server"
                    );
                }
            }
            Heard::Lost(why) => {
                tracing::warn!(node, %why, waiting = one.judge.waiting(), "the data server is unreachable; queueing results");
                let since = one.away.as_ref().map_or_else(Instant::now, |(since, _)| *since);
                one.away = Some((since, why.clone()));
            }
            _ => {}
        }
        (node, heard)
    }

    /// Returns the reason why the network server is unhealthy, or an empty string if it is healthy. Only the
    /// local data server counts, because an unreachable remote one may be the other node's fault.
    pub(super) fn trouble(&self) -> &str {
        let own = self.all.get(&self.node).and_then(|one| one.away.as_ref());
        own.filter(|(since, _)| since.elapsed() > PATIENCE).map_or("", |(_, why)| why)
    }

    /// Queues a result for the owner of its shard. The result is dropped if the shard's checks now run
    /// elsewhere.
    pub(super) fn push(&mut self, reading: Reading) {
        let judge = self.of.get(&reading.shard()).and_then(|node| self.all.get_mut(node));
        if let Some(one) = judge {
            one.judge.push(reading);
        }
    }

    pub(super) fn send(&mut self) {
        self.all.values_mut().for_each(|one| one.judge.send());
    }

    /// Returns the number of uncommitted results.
    pub(super) fn backlog(&self) -> usize {
        self.all.values().map(|one| one.judge.backlog()).sum()
    }

    /// Returns the number of unsent results for the data servers that are connected.
    pub(super) fn waiting(&self) -> usize {
        self.all.values().filter(|one| one.away.is_none()).map(|one| one.judge.waiting()).sum()
    }

    pub(super) fn under_way(&mut self, checks: &[(u16, ModuleId)]) {
        for (node, one) in &mut self.all {
            let his = checks.iter().copied().filter(|(shard, _)| self.of.get(shard) == Some(node));
            one.judge.under_way(&his.collect::<Vec<_>>());
        }
    }

    /// Notifies the data server that is handing these shards over that no more readings for them will follow.
    pub(super) fn finish(&mut self, node: NodeId, shards: &[u16]) {
        if let Some(one) = self.all.get_mut(&node) {
            one.judge.finish(shards);
        }
    }
}
