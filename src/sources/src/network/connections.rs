//! Connections to the data servers, local and remote, that own the shards whose checks run here.

use elpis_monitor::ModuleId;
use elpis_node_api::{NodeId, Role};
use elpis_source_api::{
    DataServerClient, Reading, Route, SourceEvent, data_server_socket_path, relay_socket_path,
};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::task::Poll;
use std::time::Duration;
use tokio::time::Instant;

/// The network server is unhealthy if the local data server is unreachable for longer than this.
const LOCAL_OUTAGE_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug)]
struct Connection {
    client: DataServerClient,
    /// Since when and why the data server is unreachable, if it is.
    outage: Option<(Instant, String)>,
}

#[derive(Debug)]
pub(super) struct Connections {
    node: NodeId,
    name: String,
    node_socket: PathBuf,
    by_node: BTreeMap<NodeId, Connection>,
    /// The owning node of each shard whose checks run here.
    owners: BTreeMap<u16, NodeId>,
}

impl Connections {
    pub(super) fn new(node: NodeId, name: &str, node_socket: &Path) -> Connections {
        let (by_node, owners) = (BTreeMap::new(), BTreeMap::new());
        Connections { node, name: name.to_owned(), node_socket: node_socket.to_owned(), by_node, owners }
    }

    /// Sets the shards whose checks run here, and their owners. Uncommitted readings are rerouted to their
    /// shard's new owner.
    pub(super) fn subscribe(&mut self, owners: BTreeMap<u16, NodeId>) {
        let mut subscriptions: BTreeMap<NodeId, Vec<u16>> =
            self.by_node.keys().map(|node| (*node, Vec::new())).collect();
        for (shard, node) in &owners {
            subscriptions.entry(*node).or_default().push(*shard);
        }
        self.owners = owners;
        let mut rerouted = Vec::new();
        for (node, shards) in subscriptions {
            let route = || match node == self.node {
                true => Route::Local(data_server_socket_path(&self.node_socket)),
                false => Route::Relay(relay_socket_path(&self.node_socket), node),
            };
            let connection = self.by_node.entry(node).or_insert_with(|| Connection {
                client: DataServerClient::open(route(), Role::NetworkServer.as_str(), &self.name)
                    .with_check_types(elpis_probe::check_types()),
                outage: Some((Instant::now(), "the data server has not responded yet".to_owned())),
            });
            rerouted.extend(
                connection.client.extract_unowned(|reading| self.owners.get(&reading.shard()) == Some(&node)),
            );
            connection.client.subscribe(shards);
        }
        rerouted.into_iter().for_each(|reading| self.push(reading));
        let is_idle = |node: &NodeId, connection: &Connection| {
            connection.client.backlog() == 0 && !self.owners.values().any(|owners| owners == node)
        };
        self.by_node.retain(|node, connection| !is_idle(node, connection));
    }

    /// Discards all readings and requests all check assignments again.
    pub(super) fn reset(&mut self) {
        let owners = std::mem::take(&mut self.owners);
        self.subscribe(BTreeMap::new());
        self.subscribe(owners);
    }

    /// Waits for the next event from any data server, and returns it with that server's node. This method is
    /// cancel safe.
    pub(super) async fn next_event(&mut self) -> (NodeId, SourceEvent) {
        let (node, event) = std::future::poll_fn(|context| {
            for (node, connection) in &mut self.by_node {
                if let Poll::Ready(event) = connection.client.poll_event(context) {
                    return Poll::Ready((*node, event));
                }
            }
            Poll::Pending
        })
        .await;
        let Some(connection) = self.by_node.get_mut(&node) else { return (node, event) };
        match &event {
            SourceEvent::Connected => {
                if let Some((since, _)) = connection.outage.take() {
                    tracing::info!(
                        node,
                        away_ms = since.elapsed().as_millis(),
                        "connected to the data server"
                    );
                }
            }
            SourceEvent::Disconnected(why) => {
                tracing::warn!(node, %why, waiting = connection.client.queued(), "the data server is unreachable; queueing results");
                let since = connection.outage.as_ref().map_or_else(Instant::now, |(since, _)| *since);
                connection.outage = Some((since, why.clone()));
            }
            _ => {}
        }
        (node, event)
    }

    /// Returns the reason why the network server is unhealthy, or an empty string if it is healthy. Only the
    /// local data server counts, because an unreachable remote one may be the other node's fault.
    pub(super) fn unhealthy_reason(&self) -> &str {
        let local_outage = self.by_node.get(&self.node).and_then(|connection| connection.outage.as_ref());
        local_outage.filter(|(since, _)| since.elapsed() > LOCAL_OUTAGE_TIMEOUT).map_or("", |(_, why)| why)
    }

    /// Queues a result for the owner of its shard. The result is dropped if the shard's checks now run
    /// elsewhere.
    pub(super) fn push(&mut self, reading: Reading) {
        let target = self.owners.get(&reading.shard()).and_then(|node| self.by_node.get_mut(node));
        if let Some(connection) = target {
            connection.client.push(reading);
        }
    }

    pub(super) fn send(&mut self) {
        self.by_node.values_mut().for_each(|connection| connection.client.send());
    }

    /// Returns the number of uncommitted results.
    pub(super) fn backlog(&self) -> usize {
        self.by_node.values().map(|connection| connection.client.backlog()).sum()
    }

    /// Returns the number of unsent results for the data servers that are connected.
    pub(super) fn queued(&self) -> usize {
        self.by_node
            .values()
            .filter(|connection| connection.outage.is_none())
            .map(|connection| connection.client.queued())
            .sum()
    }

    pub(super) fn report_in_progress(&mut self, checks: &[(u16, ModuleId)]) {
        for (node, connection) in &mut self.by_node {
            let owned = checks.iter().copied().filter(|(shard, _)| self.owners.get(shard) == Some(node));
            connection.client.in_progress(&owned.collect::<Vec<_>>());
        }
    }

    /// Notifies the data server that is handing these shards over that no more readings for them will follow.
    pub(super) fn finish(&mut self, node: NodeId, shards: &[u16]) {
        if let Some(connection) = self.by_node.get_mut(&node) {
            connection.client.finish(shards);
        }
    }
}
