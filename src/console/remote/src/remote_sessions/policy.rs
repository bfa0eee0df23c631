//! Decides how gateways reach a device: through its site, or else directly, unless it is one of the cluster's own services.

use super::gateway::{self, GatewayNode};
use super::site_relay;
use elpis_console_core::app::App;
use elpis_node_api::{ClusterMap, VIP_JOB_PREFIX};
use elpis_remote_protocol::policy::Policy;
use elpis_remote_protocol::{Destination, Failure};
use futures_util::future::join_all;
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;
use tokio_util::task::AbortOnDropHandle;

/// The ports of the console, the node daemon, the spool, the database proxy, SQL access, status pages and the Tentacle
/// server on an appliance.
const STANDARD_PORTS: [u16; 8] = [80, 443, 7946, 7947, 7948, 7949, 7950, 41121];
const DATABASE_PORT: u16 = 3306;
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(1);

/// The route to a device. Connections to a site end with its `relay`.
pub(super) struct Route {
    /// The nodes to try, in order.
    pub(super) nodes: Vec<GatewayNode>,
    pub(super) policy: Policy,
    pub(super) relay: Option<AbortOnDropHandle<()>>,
}

/// Returns the route to a destination, which `nodes` try unless it is in a site.
pub(super) async fn route(
    app: &App,
    nodes: Vec<GatewayNode>,
    (destination, site): (&Destination, &str),
    allows_local: bool,
) -> Result<Route, Failure> {
    if site.is_empty() {
        return Ok(Route { nodes, policy: build(app, allows_local).await, relay: None });
    }
    let local = GatewayNode::local(app);
    let listening = site_relay::listen(app, site, destination, allows_local).await;
    let (relay, handle) = listening.map_err(|error| gateway::unavailable(&local.name, error))?;
    let policy = Policy { allows_local, relay: Some(relay), ..Policy::default() };
    Ok(Route { nodes: vec![local], policy, relay: Some(handle) })
}

async fn build(app: &App, allows_local: bool) -> Policy {
    // Only the status has the nodes' cluster ports.
    let nodes = match app.node.get().await {
        Ok(status) => status.nodes.clone(),
        Err(_) => app.node.last_known().await.map(|status| status.nodes).unwrap_or_default(),
    };
    let (hosts, mut ports) =
        cluster_endpoints(&app.link.map().borrow(), nodes.iter().map(|node| node.address.as_str()));
    ports.insert(app.remote.console_port);
    let addresses: BTreeSet<IpAddr> =
        join_all(hosts.iter().map(|host| resolve(host))).await.into_iter().flatten().collect();
    Policy {
        allows_local,
        cluster_addresses: addresses.into_iter().collect(),
        cluster_ports: ports.into_iter().collect(),
        relay: None,
    }
}

/// Returns the addresses of a host. A console's public name may be unknown to the nodes, which must not prevent
/// sessions: each node has further addresses in the map.
async fn resolve(host: &str) -> Vec<IpAddr> {
    if let Ok(Ok(found)) = tokio::time::timeout(LOOKUP_TIMEOUT, tokio::net::lookup_host((host, 0))).await {
        return found.map(|address| address.ip()).collect();
    }
    tracing::warn!(
        host,
        "cannot resolve a host name of the cluster, so remote sessions to it are not refused"
    );
    Vec::new()
}

/// Returns the hosts and the ports of the cluster's services. `others` are further `host:port` addresses.
fn cluster_endpoints<'a>(
    map: &'a ClusterMap,
    others: impl Iterator<Item = &'a str>,
) -> (BTreeSet<String>, BTreeSet<u16>) {
    let (mut hosts, mut ports) = (BTreeSet::new(), BTreeSet::from(STANDARD_PORTS));
    let mut add = |host: &str, port: Option<u16>| {
        hosts.insert(host.trim_matches(['[', ']']).to_owned());
        ports.extend(port);
    };
    let services = map.nodes.values().flat_map(|node| [&node.spool_address, &node.gate_address]);
    let addresses = services.chain(map.consoles.values()).map(String::as_str).chain(others);
    for (host, port) in addresses.filter_map(|address| address.rsplit_once(':')) {
        add(host, port.parse().ok());
    }
    for address in map.jobs.keys().filter_map(|job| job.strip_prefix(VIP_JOB_PREFIX)) {
        add(address, None);
    }
    let databases = map.database.iter().chain(&map.history);
    for url in databases.filter_map(|database| reqwest::Url::parse(&database.url).ok()) {
        if !url.query_pairs().any(|(name, _)| name == "socket") {
            add(url.host_str().unwrap_or_default(), Some(url.port().unwrap_or(DATABASE_PORT)));
        }
    }
    hosts.remove("");
    (hosts, ports)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn collects_nodes_virtual_ips_and_the_database() {
        let map = serde_json::from_value(serde_json::json!({
            "revision": 1, "shards": [], "moves": [], "config_revision": 1,
            "nodes": {"1": {"name": "n1", "session": 1, "live": false, "spool_address": "[2001:db8::1]:9001",
                            "spki": "", "gate_address": ""}},
            "consoles": {"1": "n1.example.org:8443"},
            "jobs": {"address/192.0.2.50": {"node": 1, "epoch": 1}, "purge": {"node": 1, "epoch": 1}},
            "database": {"epoch": 1, "url": "mysql://192.0.2.9/elpis", "user": "", "password": "",
                         "mode": "endpoint", "ready": true},
        }));
        let (hosts, ports) = cluster_endpoints(&map.unwrap(), ["192.0.2.1:9000"].into_iter());
        assert_eq!(
            Vec::from_iter(hosts),
            ["192.0.2.1", "192.0.2.50", "192.0.2.9", "2001:db8::1", "n1.example.org"]
        );
        assert_eq!(
            Vec::from_iter(ports),
            [80, 443, 3306, 7946, 7947, 7948, 7949, 7950, 8443, 9000, 9001, 41121]
        );
    }
}
