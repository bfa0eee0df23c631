//! Connections to the data servers, local and remote, that own the shards for which checks may run here.

use crate::{DataServerClient, PollerState, Reading, RepeatResult, Route, Routes, SourceEvent};
use elpis_monitor::ModuleId;
use elpis_node_api::{ClusterMap, NodeId};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::task::Poll;
use std::time::Duration;
use tokio::time::Instant;

/// The network server is unhealthy if the local data server is unreachable for longer than this.
const LOCAL_OUTAGE_TIMEOUT: Duration = Duration::from_secs(2);

/// Identifies a connection to a data server. It changes with every reconnection.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct ConnectionId {
    /// The data server's node.
    pub node: NodeId,
    number: u64,
}

#[derive(Debug)]
struct Connection {
    number: u64,
    client: DataServerClient,
    /// Since when and why the data server is unreachable, if it is.
    outage: Option<(Instant, String)>,
}

/// How a source of check results introduces itself.
#[derive(Clone, Debug)]
pub struct Identity {
    /// The type of source.
    pub source: &'static str,
    /// The name of the node or the poller that runs the checks.
    pub name: String,
    /// The names of the check types that it runs.
    pub check_types: Vec<&'static str>,
}

/// A source's connections. Each reading follows its shard to the current owner until it is committed.
#[derive(Debug)]
pub struct Connections {
    node: NodeId,
    identity: Identity,
    poller: Option<PollerState>,
    node_socket: PathBuf,
    by_node: BTreeMap<NodeId, Connection>,
    routes: Routes,
    /// The last known owner of every shard. Results are delivered even if their shard no longer has a route.
    owners: BTreeMap<u16, NodeId>,
    last_number: u64,
}

impl Connections {
    /// Creates the connections of a process on `node`, whose `node.sock` is at `node_socket`.
    pub fn new(node: NodeId, identity: Identity, node_socket: &Path) -> Connections {
        let (by_node, routes, owners, last_number) = Default::default();
        Connections {
            node,
            identity,
            poller: None,
            node_socket: node_socket.to_owned(),
            by_node,
            routes,
            owners,
            last_number,
        }
    }

    /// Announces the state of the poller that these connections represent. Call it before setting the routes, too.
    pub fn set_poller_state(&mut self, state: PollerState) {
        if self.poller.as_ref() != Some(&state) {
            self.by_node.values_mut().for_each(|one| one.client.set_poller_state(state.clone()));
            self.poller = Some(state);
        }
    }

    /// Returns the current routes.
    pub fn routes(&self) -> &Routes {
        &self.routes
    }

    /// Returns whether the data server of `node` may assign checks of this shard. It may have sent them before it
    /// learned that the subscription has ended.
    pub fn accepts_checks(&self, node: NodeId, shard: u16) -> bool {
        self.routes.get(&shard).is_some_and(|route| route.owner == node)
    }

    /// Sets the shards for which checks may run here. Uncommitted readings are rerouted to their shard's new owner.
    pub fn set_routes(&mut self, routes: Routes, map: &ClusterMap) {
        let mut has_changed = routes != self.routes;
        for (shard, owner) in (0u16..).zip(&map.shards).filter(|(_, owner)| owner.node != 0) {
            has_changed |= self.owners.insert(shard, owner.node) != Some(owner.node);
        }
        if has_changed {
            self.routes = routes;
            self.subscribe();
        }
    }

    /// Returns the client for the data server of `node`, and opens it if necessary.
    fn client(&mut self, node: NodeId) -> &mut DataServerClient {
        let route = || Route::between(self.node, node, &self.node_socket);
        let connection = self.by_node.entry(node).or_insert_with(|| {
            let Identity { source, name, check_types } = &self.identity;
            let mut client =
                DataServerClient::open(route(), source, name).with_check_types(check_types.iter().copied());
            if let Some(state) = &self.poller {
                client.set_poller_state(state.clone());
            }
            let outage = Some((Instant::now(), "the data server has not responded yet".to_owned()));
            Connection { number: 0, client, outage }
        });
        &mut connection.client
    }

    fn subscribe(&mut self) {
        let mut subscriptions: BTreeMap<NodeId, (Vec<u16>, Vec<u16>)> =
            self.by_node.keys().map(|node| (*node, Default::default())).collect();
        for (shard, route) in &self.routes {
            let (probed, pinned) = subscriptions.entry(route.owner).or_default();
            probed.extend(route.is_prober.then_some(*shard));
            pinned.extend(route.offers_pinned.then_some(*shard));
        }
        let mut rerouted = Vec::new();
        for (node, connection) in &mut self.by_node {
            let is_owned = |reading: &Reading| self.owners.get(&reading.shard()) == Some(node);
            rerouted.extend(connection.client.extract_unowned(is_owned));
        }
        rerouted.into_iter().for_each(|reading| self.push(reading));
        for (node, (probed, pinned)) in subscriptions {
            self.client(node).subscribe_with_pins(probed, pinned);
        }
        let is_idle = |node: &NodeId, connection: &Connection| {
            connection.client.backlog() == 0 && !self.routes.values().any(|route| route.owner == *node)
        };
        self.by_node.retain(|node, connection| !is_idle(node, connection));
    }

    /// Discards all readings and requests all check assignments again.
    pub fn reset(&mut self) {
        self.by_node.clear();
        self.subscribe();
    }

    /// Waits for the next event from any data server, and returns it with its connection. This method is
    /// cancel safe.
    pub async fn next_event(&mut self) -> (ConnectionId, SourceEvent) {
        let (node, event) = std::future::poll_fn(|context| {
            for (node, connection) in &mut self.by_node {
                if let Poll::Ready(event) = connection.client.poll_event(context) {
                    return Poll::Ready((*node, event));
                }
            }
            Poll::Pending
        })
        .await;
        let Some(connection) = self.by_node.get_mut(&node) else {
            return (ConnectionId { node, number: 0 }, event);
        };
        match &event {
            SourceEvent::Connected => {
                self.last_number += 1;
                connection.number = self.last_number;
                if let Some((since, _)) = connection.outage.take() {
                    let away_ms = since.elapsed().as_millis();
                    match self.poller {
                        None => tracing::info!(node, away_ms, "connected to the data server"),
                        Some(_) => tracing::debug!(node, away_ms, "connected a poller to the data server"),
                    }
                }
            }
            SourceEvent::Disconnected(why) => {
                let waiting = connection.client.queued();
                // A node may serve hundreds of pollers. Their connections end with the reason if this lasts.
                match self.poller {
                    None => {
                        tracing::warn!(node, %why, waiting, "the data server is unreachable; queueing results");
                    }
                    Some(_) => tracing::debug!(node, %why, waiting, "a poller has lost the data server"),
                }
                let since = connection.outage.as_ref().map_or_else(Instant::now, |(since, _)| *since);
                connection.outage = Some((since, why.clone()));
            }
            _ => {}
        }
        (ConnectionId { node, number: connection.number }, event)
    }

    /// Returns the reason why the network server is unhealthy, or an empty string if it is healthy. Only the
    /// local data server counts, because an unreachable remote one may be the other node's fault, and only if
    /// this node is the prober of one of its shards.
    pub fn unhealthy_reason(&self) -> &str {
        let local_outage = self.by_node.get(&self.node).and_then(|connection| connection.outage.as_ref());
        let is_needed = || self.routes.values().any(|route| route.is_prober && route.owner == self.node);
        let lasting = local_outage.filter(|(since, _)| since.elapsed() > LOCAL_OUTAGE_TIMEOUT && is_needed());
        lasting.map_or("", |(_, why)| why)
    }

    /// Returns the duration and the reason of the longest current outage of a data server.
    pub fn longest_outage(&self) -> Option<(Duration, &str)> {
        let outages = self.by_node.values().filter_map(|connection| connection.outage.as_ref());
        outages.map(|(since, why)| (since.elapsed(), why.as_str())).max()
    }

    /// Returns whether a data server is known to which the readings of this shard can be sent.
    pub fn has_owner(&self, shard: u16) -> bool {
        self.owners.contains_key(&shard)
    }

    /// Responds to a request for a poller that arrived on this connection.
    pub fn respond(&mut self, id: ConnectionId, request: u64, payload: Vec<u8>) {
        if let Some(client) = self.current(id) {
            client.respond(request, payload);
        }
    }

    /// Queues a result for the owner of its shard. Only an owner assigns checks, so one is known.
    pub fn push(&mut self, reading: Reading) {
        if let Some(owner) = self.owners.get(&reading.shard()).copied() {
            self.client(owner).push(reading);
        }
    }

    /// Returns the client of a connection, unless another connection has replaced it.
    fn current(&mut self, id: ConnectionId) -> Option<&mut DataServerClient> {
        self.by_node.get_mut(&id.node).filter(|one| one.number == id.number).map(|one| &mut one.client)
    }

    /// Responds to requests for repeats that arrived on this connection.
    pub fn repeated(&mut self, id: ConnectionId, results: Vec<RepeatResult>) {
        if let Some(client) = self.current(id).filter(|_| !results.is_empty()) {
            client.repeated(results);
        }
    }

    /// Responds to a recall of these shards.
    pub fn recalled(&mut self, node: NodeId, shards: &[u16]) {
        if let Some(connection) = self.by_node.get_mut(&node) {
            connection.client.recalled(shards);
        }
    }

    /// Sends what is queued, as far as the data servers accept it.
    pub fn send(&mut self) {
        self.by_node.values_mut().for_each(|connection| connection.client.send());
    }

    /// Returns the number of uncommitted results.
    pub fn backlog(&self) -> usize {
        self.by_node.values().map(|connection| connection.client.backlog()).sum()
    }

    /// Returns the number of unsent results for the data servers that are connected.
    pub fn queued(&self) -> usize {
        self.by_node
            .values()
            .filter(|connection| connection.outage.is_none())
            .map(|connection| connection.client.queued())
            .sum()
    }

    /// Reports the long-running checks to every data server, which also treats the report as a heartbeat.
    pub fn report_in_progress(&mut self, checks: &[(u16, ModuleId)]) {
        for (node, connection) in &mut self.by_node {
            let owned = checks.iter().copied().filter(|(shard, _)| self.owners.get(shard) == Some(node));
            connection.client.in_progress(&owned.collect::<Vec<_>>());
        }
    }

    /// Notifies the data server that is handing these shards over that no more readings for them will follow.
    pub fn finish(&mut self, node: NodeId, shards: &[u16]) {
        if let Some(connection) = self.by_node.get_mut(&node) {
            connection.client.finish(shards);
        }
    }
}
