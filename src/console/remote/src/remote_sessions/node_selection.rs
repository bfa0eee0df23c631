//! Finds a node whose gateway reaches the device.

use super::advice::failed_attempt;
use super::gateway::{self, GatewayConnection, GatewayNode};
use elpis_api::remote_sessions::RemoteAttempt;
use elpis_console_core::app::App;
use elpis_node_api::{ClusterMap, Role};
use elpis_remote_protocol::policy::Policy;
use elpis_remote_protocol::{
    Destination, Failure, FailureKind, GatewayMessage, HostKey, Login, Request, TerminalSize,
};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use std::time::Duration;
use tokio::time::Instant;

/// The head start of the first and of the second node. After that, all others try at once.
const HEAD_START: Duration = Duration::from_millis(400);

/// Returns the nodes to try, in order: the preferred one, this one, the others, and last the one to avoid. Other nodes
/// are reached through their consoles, so they need that role.
pub(super) fn candidates(
    map: &ClusterMap,
    local: GatewayNode,
    preferred: &str,
    avoided: &str,
) -> Vec<GatewayNode> {
    let mut nodes: Vec<GatewayNode> = (map.nodes.iter())
        .filter(|(id, node)| node.live && node.name != local.name && map.has_role(**id, Role::Console))
        .filter_map(|(id, node)| {
            let console = map.consoles.get(id).filter(|address| !address.is_empty())?;
            Some(GatewayNode { name: node.name.clone(), console: Some(console.clone()) })
        })
        .collect();
    nodes.insert(0, local);
    nodes.sort_by_key(|node| (node.name == avoided, node.name != preferred));
    nodes
}

/// What a gateway needs for opening a session.
pub(super) struct SessionRequest {
    pub(super) destination: Destination,
    pub(super) policy: Policy,
    pub(super) login: Login,
    pub(super) size: TerminalSize,
    pub(super) pinned_key: Option<HostKey>,
}

/// Opens a session through the first of `nodes` that reaches the device, and returns the gateway's first message.
/// Failed attempts are added to `attempts`.
///
/// Only one node may get a secret, or claim the server that waits at a repeater, so in these cases the nodes compete
/// with a connection test. Otherwise they compete with the session itself, which spares the device a second connection.
pub(super) async fn open(
    app: &App,
    nodes: &[GatewayNode],
    request: SessionRequest,
    attempts: &mut Vec<RemoteAttempt>,
) -> Result<(GatewayConnection, GatewayMessage), Failure> {
    let SessionRequest { destination, policy, login, size, pinned_key } = request;
    let has_secret = login.password.is_some() || login.private_key.is_some();
    let mut nodes = nodes;
    let claims_server = destination.repeater.as_ref().is_some_and(|repeater| repeater.id.is_some());
    if (has_secret || claims_server) && nodes.len() > 1 {
        let test = Request::Test { destination: destination.clone(), policy: policy.clone() };
        let (winner, _) =
            race(nodes, &destination, attempts, |node| gateway::request(app, node, &test)).await?;
        nodes = std::slice::from_ref(winner);
    }
    let open = Request::Open { destination: destination.clone(), policy, login, size, pinned_key };
    Ok(race(nodes, &destination, attempts, |node| gateway::request(app, node, &open)).await?.1)
}

/// Runs staggered attempts until one succeeds, or fails in a way that no other node would avoid.
async fn race<'a, T, F: Future<Output = Result<T, Failure>>>(
    nodes: &'a [GatewayNode],
    destination: &Destination,
    attempts: &mut Vec<RemoteAttempt>,
    attempt: impl Fn(&'a GatewayNode) -> F,
) -> Result<(&'a GatewayNode, T), Failure> {
    let (mut waiting, mut running) = (nodes.iter(), FuturesUnordered::new());
    let mut reported = Failure::new(FailureKind::GatewayUnavailable, "no node has a remote gateway");
    let is_about_device = |kind| !matches!(kind, FailureKind::GatewayUnavailable | FailureKind::Busy);
    loop {
        let count = if nodes.len() - waiting.len() < 2 { 1 } else { waiting.len() };
        for node in waiting.by_ref().take(count) {
            let (started, result) = (Instant::now(), attempt(node));
            running.push(async move { (node, started, result.await) });
        }
        let Ok(finished) = tokio::time::timeout(HEAD_START, running.next()).await else { continue };
        let (node, started, failure) = match finished {
            None => return Err(reported),
            Some((node, _, Ok(value))) => return Ok((node, value)),
            Some((node, started, Err(failure))) => (node, started, failure),
        };
        attempts.push(failed_attempt(&node.name, destination, &failure, started.elapsed()));
        if !failure.kind.depends_on_node() {
            return Err(failure);
        }
        if !is_about_device(reported.kind) {
            reported = failure;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use elpis_node_api::Node;
    use elpis_remote_protocol::Protocol;

    fn node(name: &str) -> GatewayNode {
        GatewayNode { name: name.to_owned(), console: None }
    }

    #[test]
    fn orders_the_nodes_that_have_a_console() {
        let mut map = ClusterMap::default();
        for id in 1..=5 {
            let [spool_address, spki, gate_address] = Default::default();
            let entry =
                Node { name: format!("n{id}"), session: 1, live: id != 4, spool_address, spki, gate_address };
            map.nodes.insert(id, entry);
            map.consoles.insert(id, format!("192.0.2.{id}:443"));
        }
        map.off.insert(5, [Role::Console].into());
        let order = |preferred, avoided| -> Vec<String> {
            candidates(&map, node("n2"), preferred, avoided).into_iter().map(|node| node.name).collect()
        };
        assert_eq!(order("", ""), ["n2", "n1", "n3"]);
        assert_eq!(order("n3", ""), ["n3", "n2", "n1"]);
        assert_eq!(order("n2", "n2"), ["n1", "n3", "n2"]);
    }

    /// Runs a race between nodes that behave as they are named, and returns the result and the number of failures.
    async fn run(names: &[&str]) -> (Result<String, FailureKind>, usize) {
        let nodes: Vec<GatewayNode> = names.iter().map(|name| node(name)).collect();
        let destination =
            Destination { protocol: Protocol::Ssh, host: "device".into(), port: 22, repeater: None };
        let mut attempts = Vec::new();
        let result = race(&nodes, &destination, &mut attempts, |node| async move {
            match node.name.as_str() {
                "silent" => std::future::pending().await,
                "down" => Err(Failure::new(FailureKind::GatewayUnavailable, "")),
                "refused" => Err(Failure::new(FailureKind::Refused, "")),
                "forbidden" => Err(Failure::new(FailureKind::Forbidden, "")),
                _ => Ok(()),
            }
        });
        let result = tokio::time::timeout(Duration::from_secs(30), result).await.unwrap();
        (result.map(|(node, ())| node.name.clone()).map_err(|failure| failure.kind), attempts.len())
    }

    #[tokio::test]
    async fn silent_and_failing_nodes_do_not_hold_up_the_others() {
        assert_eq!(run(&["first", "second"]).await, (Ok("first".into()), 0));
        assert_eq!(run(&["silent", "silent", "silent", "silent", "last"]).await, (Ok("last".into()), 0));
        assert_eq!(run(&["down", "refused", "down"]).await, (Err(FailureKind::Refused), 3));
        assert_eq!(run(&["forbidden", "second"]).await, (Err(FailureKind::Forbidden), 1));
    }
}
