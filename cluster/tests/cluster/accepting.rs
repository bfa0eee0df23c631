//! Inviting a waiting machine with the code on its screen. Uses real TLS, real Raft, node daemons in one
//! process, and real datagrams on loopback.

use crate::agents;
use agents::{LIMIT, Node};
use elpis_cluster::daemon::AgentConfig;
use elpis_cluster::daemon::accounts::Admin;
use elpis_cluster::daemon::discovery::Newcomer;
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
struct Machine {
    agents: AtomicU64,
    told: Mutex<Option<(String, String)>>,
}

impl Newcomer for Machine {
    fn live(&self) -> bool {
        true
    }

    fn agents(&self, _: Admin) -> BoxFuture<'static, Result<u64, String>> {
        let agents = self.agents.load(Ordering::SeqCst);
        Box::pin(async move { Ok(agents) })
    }

    fn go(&self, address: &str, words: &str) -> Result<(), String> {
        *self.told.lock().unwrap() = Some((address.to_owned(), words.to_owned()));
        Ok(())
    }
}

/// Returns a multicast address with a port that is unique to this test.
fn group() -> SocketAddrV4 {
    let free = std::net::UdpSocket::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port();
    SocketAddrV4::new(Ipv4Addr::new(239, 255, 79, 46), free)
}

/// Starts a single-node cluster. With `machine`, the node waits for an invitation from another cluster.
async fn alone(folder: &Path, name: &str, group: SocketAddrV4, machine: Option<Arc<Machine>>) -> Node {
    let newcomer = machine.map(|machine| -> Arc<dyn Newcomer> { machine });
    let config = AgentConfig { beacons: Some(group), newcomer, ..agents::plain(folder, name) };
    let node = Node::start(config);
    node.until("the node responds", |status| status.state == "no-cluster").await;
    let database = json!({"url": "mysql://localhost/x", "user": "u", "password": "p"});
    node.ask(Method::POST, "/v1/cluster/init", json!({"name": name, "database": database})).await.unwrap();
    node.until("the node is its own master", |status| status.shards.owned == SHARDS).await;
    node
}

async fn own_words(node: &Node) -> Option<String> {
    let own = node.ask(Method::GET, "/v1/cluster/words", Value::Null).await.unwrap();
    own["words"].as_str().map(str::to_owned)
}

async fn until_words(node: &Node) -> String {
    let began = Instant::now();
    loop {
        if let Some(words) = own_words(node).await {
            return words;
        }
        assert!(began.elapsed() < LIMIT, "the new machine shows no join code");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// Starts an invitation and waits for it to finish. Returns the error, which is empty on success.
async fn accept(member: &Node, address: &str, words: &str) -> String {
    let order = json!({"address": address, "words": words});
    member.ask(Method::POST, "/v1/cluster/accept", order).await.unwrap();
    let over = |status: &elpis_cluster::daemon::Status| {
        status.accept.as_ref().is_some_and(|one| one.progress.done || !one.progress.error.is_empty())
    };
    member.until("the invitation has finished", over).await.accept.unwrap().progress.error
}

/// A single-node cluster and a machine that waits for an invitation.
struct Two {
    folder: tempfile::TempDir,
    group: SocketAddrV4,
    machine: Arc<Machine>,
    member: Node,
    waits: Node,
    /// Address of the waiting machine.
    address: String,
    words: String,
}

impl Two {
    async fn start() -> Two {
        let (folder, group) = (tempfile::tempdir().unwrap(), group());
        let machine = Arc::new(Machine::default());
        let member = alone(folder.path(), "n1", group, None).await;
        let waits = alone(folder.path(), "wren-1177", group, Some(machine.clone())).await;
        let address = waits.config.raft.advertise.clone();
        let words = until_words(&waits).await;
        Two { folder, group, machine, member, waits, address, words }
    }
}

fn wrong(words: &str) -> String {
    join_code::encode(join_code::decode(words).unwrap() ^ 1)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_machine_that_waits_is_heard_of_and_let_in_by_its_words() {
    let Two { folder: _folder, machine, member, waits, address, words, .. } = Two::start().await;
    assert_eq!(own_words(&member).await, None, "a node that is not an appliance has no code");
    let seen = member.until("the machine is discovered", |status| !status.waiting.is_empty()).await;
    assert_eq!((seen.waiting[0].name.as_str(), &seen.waiting[0].address), ("wren-1177", &address));
    assert!(seen.waiting[0].live, "the machine runs from the install media");
    assert!(
        !serde_json::to_string(&waits.status().await).unwrap().contains(&words),
        "the status must not contain the code"
    );

    // A wrong code is counted and audited, and the machine receives no invitation.
    let error = accept(&member, &address, &wrong(&words)).await;
    assert!(error.contains("join code is wrong"), "{error}");
    let not_words = json!({"address": address, "words": "ba ba"});
    let error = member.ask(Method::POST, "/v1/cluster/accept", not_words).await.unwrap_err();
    assert!(error.contains("six words"), "{error}");
    assert!(machine.told.lock().unwrap().is_none());

    // With the correct code, the machine receives an address and a normal join code, and joins like any other
    // node.
    let order = json!({"address": address, "words": words});
    member.ask(Method::POST, "/v1/cluster/accept", order.clone()).await.unwrap();
    let joins = |status: &elpis_cluster::daemon::Status| {
        status.accept.as_ref().is_some_and(|one| one.progress.step == "join")
    };
    let seen = member.until("the machine is joining", joins).await.accept.unwrap();
    assert_eq!((seen.name.as_str(), seen.progress.steps.len()), ("wren-1177", 4));
    let again = member.ask(Method::POST, "/v1/cluster/accept", order).await.unwrap_err();
    assert!(again.contains("on its way"), "{again}");
    let (host, offered) = machine.told.lock().unwrap().clone().unwrap();
    assert_eq!(host, member.config.raft.advertise);
    // Simulate the reset: an empty data directory, with the same name and address.
    let config = waits.end().await;
    std::fs::remove_dir_all(&config.raft.data_dir).unwrap();
    let joins = Node::start(AgentConfig { newcomer: None, ..config });
    joins.until("the node responds", |status| status.state == "no-cluster").await;
    joins.ask(Method::POST, "/v1/cluster/join", json!({"address": host, "words": offered})).await.unwrap();
    let done = |status: &elpis_cluster::daemon::Status| {
        status.accept.as_ref().is_some_and(|one| one.progress.done) && status.waiting.is_empty()
    };
    let seen = member.until("the machine has joined", done).await;
    assert_eq!(seen.nodes.len(), 2);
    joins.end().await;
    member.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_machine_in_use_is_not_taken() {
    let Two { folder: _folder, machine, member, waits, address, words, .. } = Two::start().await;

    // The machine's first agents have just appeared.
    machine.agents.store(3, Ordering::SeqCst);
    let error = accept(&member, &address, &words).await;
    assert!(error.contains("3 agents of its own") || error.contains("no machine is waiting"), "{error}");
    let began = Instant::now();
    while own_words(&waits).await.is_some() {
        assert!(began.elapsed() < LIMIT, "the machine has agents but is still waiting");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    let error = accept(&member, &address, &words).await;
    assert!(error.contains("no machine is waiting"), "{error}");
    let own = member.config.raft.advertise.clone();
    let error = accept(&member, &own, &words).await;
    assert!(error.contains("this node itself"), "{error}");
    let free = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().to_string();
    let error = accept(&member, &free, &words).await;
    assert!(error.contains("cannot reach"), "{error}");

    assert!(machine.told.lock().unwrap().is_none(), "the machine must not receive an invitation");
    waits.end().await;
    member.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn five_guesses_end_the_words() {
    let Two { folder: _folder, machine, member, waits, address, words, .. } = Two::start().await;
    // After five failed attempts, even the correct code is rejected.
    for left in (0..5).rev() {
        let error = accept(&member, &address, &wrong(&words)).await;
        assert_eq!(error.contains("fifth failed attempt"), left == 0, "{error}");
    }
    let error = accept(&member, &address, &words).await;
    assert!(error.contains("five failed attempts"), "{error}");
    assert_eq!(own_words(&waits).await, None, "a new code appears only after a minute");
    assert!(machine.told.lock().unwrap().is_none(), "the machine must not receive an invitation");
    waits.end().await;
    member.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_sits_between_lets_nobody_in_and_noise_does_no_harm() {
    let Two { folder, group, machine, member, waits, address, words } = Two::start().await;

    // A relay forwards every frame between two connections. A proof for one connection is invalid on the
    // other.
    let between = Identity::open(&folder.path().join("between")).unwrap();
    let relay = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let relay_address = relay.local_addr().unwrap().to_string();
    let to = address.clone();
    let relaying = tokio::spawn(async move {
        let acceptor = TlsAcceptor::from(tls::server(&between).unwrap());
        let connector = TlsConnector::from(tls::client(&between, None, tls::ALPN_ACCEPT).unwrap());
        let (tcp, _) = relay.accept().await.unwrap();
        let mut left = acceptor.accept(tcp).await.unwrap();
        let tcp = tokio::net::TcpStream::connect(to).await.unwrap();
        let mut right = connector.connect(ServerName::try_from("elpis").unwrap(), tcp).await.unwrap();
        let _ = tokio::io::copy_bidirectional(&mut left, &mut right).await;
    });
    let error = accept(&member, &relay_address, &words).await;
    assert!(error.contains("join code is wrong"), "{error}");
    relaying.await.unwrap();
    assert!(machine.told.lock().unwrap().is_none());

    // Under a flood of datagrams, the list stays bounded and keeps the waiting machine.
    member.until("the machine is discovered", |status| !status.waiting.is_empty()).await;
    let flood = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
    socket2::SockRef::from(&flood).set_multicast_if_v4(&Ipv4Addr::LOCALHOST).unwrap();
    for port in 1..200 {
        for body in
            ["{", "\u{1b}[2J", &format!("{{\"elpis\":1,\"name\":\"x\",\"port\":{port}}}"), &"x".repeat(5000)]
        {
            flood.send_to(body.as_bytes(), SocketAddr::from(group)).unwrap();
        }
    }
    let full = member.until("some of the flood is listed", |status| status.waiting.len() > 1).await;
    assert!(full.waiting.len() <= 16 && full.waiting.iter().any(|one| one.address == address), "{full:?}");
    waits.end().await;
    member.end().await;
}
