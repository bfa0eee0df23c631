//! Inviting a waiting machine with the join code on its screen. Uses real TLS, real Raft, node daemons in one
//! process, and real datagrams on loopback.

use crate::daemon_harness;
use daemon_harness::{Node, TIMEOUT};
use elpis_cluster::daemon::DaemonConfig;
use elpis_cluster::daemon::accounts::AdminCredentials;
use elpis_cluster::daemon::discovery::CandidateHost;
use elpis_cluster::identity::Identity;
use elpis_cluster::{join_code, tls};
use elpis_node_api::{Method, SHARDS};
use futures_util::future::BoxFuture;
use rustls::pki_types::ServerName;
use serde_json::{Value, json};
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use tokio_rustls::{TlsAcceptor, TlsConnector};

/// A mock machine that records the invitation instead of acting on it.
#[derive(Debug, Default)]
struct MockMachine {
    agents: AtomicU64,
    invitation: Mutex<Option<(String, String)>>,
}

impl CandidateHost for MockMachine {
    fn is_live_system(&self) -> bool {
        true
    }

    fn count_agents(&self, _: AdminCredentials) -> BoxFuture<'static, Result<u64, String>> {
        let agents = self.agents.load(Ordering::SeqCst);
        Box::pin(async move { Ok(agents) })
    }

    fn request_join(&self, address: &str, words: &str) -> Result<(), String> {
        *self.invitation.lock().unwrap() = Some((address.to_owned(), words.to_owned()));
        Ok(())
    }
}

/// Returns a multicast address with a port that is unique to this test.
fn group() -> SocketAddrV4 {
    let free = elpis_test_devices::free_port();
    SocketAddrV4::new(Ipv4Addr::new(239, 255, 79, 46), free)
}

/// Starts a single-node cluster. With `machine`, the node waits for an invitation from another cluster.
async fn start_single_node(
    folder: &Path,
    name: &str,
    group: SocketAddrV4,
    machine: Option<Arc<MockMachine>>,
) -> Node {
    let newcomer = machine.map(|machine| -> Arc<dyn CandidateHost> { machine });
    let config = DaemonConfig {
        beacon_group: Some(group),
        candidate_host: newcomer,
        ..daemon_harness::base_config(folder, name)
    };
    let node = Node::start(config);
    node.wait_until("the node responds", |status| status.state == "no-cluster").await;
    let database = json!({"url": "mysql://localhost/x", "user": "u", "password": "p"});
    node.call(Method::POST, "/v1/cluster/init", json!({"name": name, "database": database})).await.unwrap();
    node.wait_until("the node is its own master", |status| status.shards.owned == SHARDS).await;
    node
}

async fn displayed_code(node: &Node) -> Option<String> {
    let own = node.call(Method::GET, "/v1/cluster/words", Value::Null).await.unwrap();
    own["words"].as_str().map(str::to_owned)
}

async fn wait_for_code(node: &Node) -> String {
    let started = Instant::now();
    loop {
        if let Some(words) = displayed_code(node).await {
            return words;
        }
        assert!(started.elapsed() < TIMEOUT, "the new machine shows no join code");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// Starts an invitation and waits for it to finish. Returns the error, which is empty on success.
async fn accept(member: &Node, address: &str, words: &str) -> String {
    let request = json!({"address": address, "words": words});
    member.call(Method::POST, "/v1/cluster/accept", request).await.unwrap();
    let is_finished = |status: &elpis_node_api::cluster_status::Status| {
        status.accept.as_ref().is_some_and(|one| one.progress.done || !one.progress.error.is_empty())
    };
    member.wait_until("the invitation has finished", is_finished).await.accept.unwrap().progress.error
}

/// A single-node cluster and a machine that waits for an invitation.
struct Fixture {
    folder: tempfile::TempDir,
    group: SocketAddrV4,
    machine: Arc<MockMachine>,
    member: Node,
    candidate: Node,
    /// Address of the waiting machine.
    address: String,
    words: String,
}

impl Fixture {
    async fn start() -> Fixture {
        let (folder, group) = (tempfile::tempdir().unwrap(), group());
        let machine = Arc::new(MockMachine::default());
        let member = start_single_node(folder.path(), "n1", group, None).await;
        let candidate = start_single_node(folder.path(), "wren-1177", group, Some(machine.clone())).await;
        let address = candidate.config.raft.advertise.clone();
        let words = wait_for_code(&candidate).await;
        Fixture { folder, group, machine, member, candidate, address, words }
    }
}

fn wrong_code(words: &str) -> String {
    join_code::encode(join_code::decode(words).unwrap() ^ 1)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn waiting_machine_is_discovered_and_added_with_its_code() {
    let Fixture { folder: _folder, machine, member, candidate, address, words, .. } = Fixture::start().await;
    assert_eq!(displayed_code(&member).await, None, "a node that is not an appliance has no code");
    let snapshot = member.wait_until("the machine is discovered", |status| !status.waiting.is_empty()).await;
    assert_eq!((snapshot.waiting[0].name.as_str(), &snapshot.waiting[0].address), ("wren-1177", &address));
    assert!(snapshot.waiting[0].live, "the machine runs from the install media");
    assert!(
        !serde_json::to_string(&candidate.status().await).unwrap().contains(&words),
        "the status must not contain the code"
    );

    // A wrong code is counted and audited, and the machine receives no invitation.
    let error = accept(&member, &address, &wrong_code(&words)).await;
    assert!(error.contains("join code is wrong"), "{error}");
    let malformed = json!({"address": address, "words": "ba ba"});
    let error = member.call(Method::POST, "/v1/cluster/accept", malformed).await.unwrap_err();
    assert!(error.contains("six words"), "{error}");
    assert!(machine.invitation.lock().unwrap().is_none());

    // With the correct code, the machine receives an address and a normal join code, and joins like any other
    // node.
    let request = json!({"address": address, "words": words});
    member.call(Method::POST, "/v1/cluster/accept", request.clone()).await.unwrap();
    let joins = |status: &elpis_node_api::cluster_status::Status| {
        status.accept.as_ref().is_some_and(|one| one.progress.step == "join")
    };
    let snapshot = member.wait_until("the machine is joining", joins).await.accept.unwrap();
    assert_eq!((snapshot.name.as_str(), snapshot.progress.steps.len()), ("wren-1177", 4));
    let again = member.call(Method::POST, "/v1/cluster/accept", request).await.unwrap_err();
    assert!(again.contains("already joining"), "{again}");
    let (host, offered) = machine.invitation.lock().unwrap().clone().unwrap();
    assert_eq!(host, member.config.raft.advertise);
    // Simulate the reset: an empty data directory, with the same name and address.
    let config = candidate.shutdown().await;
    std::fs::remove_dir_all(&config.raft.data_dir).unwrap();
    let joins = Node::start(DaemonConfig { candidate_host: None, ..config });
    joins.wait_until("the node responds", |status| status.state == "no-cluster").await;
    joins.call(Method::POST, "/v1/cluster/join", json!({"address": host, "words": offered})).await.unwrap();
    let done = |status: &elpis_node_api::cluster_status::Status| {
        status.accept.as_ref().is_some_and(|one| one.progress.done) && status.waiting.is_empty()
    };
    let snapshot = member.wait_until("the machine has joined", done).await;
    assert_eq!(snapshot.nodes.len(), 2);
    joins.shutdown().await;
    member.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rejects_machine_that_is_in_use() {
    let Fixture { folder: _folder, machine, member, candidate, address, words, .. } = Fixture::start().await;

    // The machine's first agents have just appeared.
    machine.agents.store(3, Ordering::SeqCst);
    let error = accept(&member, &address, &words).await;
    assert!(
        error.contains("3 agents that would be lost") || error.contains("no machine is waiting"),
        "{error}"
    );
    let started = Instant::now();
    while displayed_code(&candidate).await.is_some() {
        assert!(started.elapsed() < TIMEOUT, "the machine has agents but is still waiting");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    let error = accept(&member, &address, &words).await;
    assert!(error.contains("no machine is waiting"), "{error}");
    let own = member.config.raft.advertise.clone();
    let error = accept(&member, &own, &words).await;
    assert!(error.contains("this node itself"), "{error}");
    let free = elpis_test_devices::free_address().to_string();
    let error = accept(&member, &free, &words).await;
    assert!(error.contains("cannot reach"), "{error}");

    assert!(machine.invitation.lock().unwrap().is_none(), "the machine must not receive an invitation");
    candidate.shutdown().await;
    member.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn five_failed_attempts_revoke_the_code() {
    let Fixture { folder: _folder, machine, member, candidate, address, words, .. } = Fixture::start().await;
    // After five failed attempts, even the correct code is rejected.
    for left in (0..5).rev() {
        let error = accept(&member, &address, &wrong_code(&words)).await;
        assert_eq!(error.contains("fifth failed attempt"), left == 0, "{error}");
    }
    let error = accept(&member, &address, &words).await;
    assert!(error.contains("five failed attempts"), "{error}");
    assert_eq!(displayed_code(&candidate).await, None, "a new code appears only after a minute");
    assert!(machine.invitation.lock().unwrap().is_none(), "the machine must not receive an invitation");
    candidate.shutdown().await;
    member.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rejects_man_in_the_middle_and_tolerates_beacon_flood() {
    let Fixture { folder, group, machine, member, candidate, address, words } = Fixture::start().await;

    // A relay forwards every frame between two connections. A proof for one connection is invalid on the
    // other.
    let relay_identity = Identity::open(&folder.path().join("between")).unwrap();
    let relay = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let relay_address = relay.local_addr().unwrap().to_string();
    let to = address.clone();
    let relaying = tokio::spawn(async move {
        let acceptor = TlsAcceptor::from(tls::server_config(&relay_identity).unwrap());
        let connector =
            TlsConnector::from(tls::client_config(&relay_identity, None, tls::ALPN_ACCEPT).unwrap());
        let (tcp, _) = relay.accept().await.unwrap();
        let mut left = acceptor.accept(tcp).await.unwrap();
        let tcp = tokio::net::TcpStream::connect(to).await.unwrap();
        let mut right = connector.connect(ServerName::try_from("elpis").unwrap(), tcp).await.unwrap();
        let _ = tokio::io::copy_bidirectional(&mut left, &mut right).await;
    });
    let error = accept(&member, &relay_address, &words).await;
    assert!(error.contains("join code is wrong"), "{error}");
    relaying.await.unwrap();
    assert!(machine.invitation.lock().unwrap().is_none());

    // Under a flood of datagrams, the list stays bounded and keeps the waiting machine.
    member.wait_until("the machine is discovered", |status| !status.waiting.is_empty()).await;
    let flood = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
    socket2::SockRef::from(&flood).set_multicast_if_v4(&Ipv4Addr::LOCALHOST).unwrap();
    for port in 1..200 {
        for body in
            ["{", "\u{1b}[2J", &format!("{{\"elpis\":1,\"name\":\"x\",\"port\":{port}}}"), &"x".repeat(5000)]
        {
            flood.send_to(body.as_bytes(), SocketAddr::from(group)).unwrap();
        }
    }
    let full = member.wait_until("some of the flood is listed", |status| status.waiting.len() > 1).await;
    assert!(full.waiting.len() <= 16 && full.waiting.iter().any(|one| one.address == address), "{full:?}");
    candidate.shutdown().await;
    member.shutdown().await;
}
