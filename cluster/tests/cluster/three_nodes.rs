//! Three real nodes on loopback, with mTLS, redb on disk and openraft. Committed entries survive a restart
//! and the loss of the leader.

use crate::nodes;
use elpis_cluster::identity::{Enrollment, Identity, Peer};
use elpis_cluster::log_store::LogStore;
use elpis_cluster::raft_node::{Config, MemberChange, RaftNode};
use elpis_cluster::state::{ApplyOutcome, Command};
use elpis_cluster::types::TypeConfig;
use elpis_test_devices::wait_within;
use nodes::config;
use openraft::storage::{RaftLogStorage, RaftLogStorageExt};
use openraft::{BasicNode, Entry, EntryPayload, LogId, Membership};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::{Duration, Instant};

const TIMEOUT: Duration = Duration::from_secs(20);

/// Admits another node through `first` and starts it, as a join would.
async fn add_learner(first: &RaftNode, folder: &Path, name: &str) -> (RaftNode, Config) {
    start_admitted(first, config(folder, name)).await
}

async fn start_admitted(first: &RaftNode, config: Config) -> (RaftNode, Config) {
    let mut identity = Identity::open(&config.data_dir).unwrap();
    let uuid = elpis_cluster::identity::new_uuid().unwrap();
    let admit = Command::AdmitNode {
        uuid: uuid.clone(),
        name: config.name.clone(),
        spki: identity.spki.clone(),
        address: config.advertise.clone(),
        spool_address: String::new(),
        gate_address: String::new(),
        console_address: String::new(),
        version: "0.1.0".to_owned(),
        witness: false,
    };
    let ApplyOutcome::Admitted(node) = first.propose(admit).await.unwrap() else {
        panic!("the node was not admitted")
    };
    let state = first.state().borrow().clone();
    let peers: BTreeMap<u64, Peer> = state
        .nodes
        .iter()
        .map(|(id, n)| (*id, Peer { spki: n.spki.clone(), address: n.address.clone() }))
        .collect();
    identity
        .save_enrollment(Enrollment {
            version: 1,
            node,
            uuid,
            cluster: state.uuid.clone(),
            generation: state.generation,
            peers,
            profile: None,
            witness: false,
        })
        .unwrap();
    let started = RaftNode::start(config.clone(), identity).await.unwrap();
    first.change_members(MemberChange::AddLearner { node, address: config.advertise.clone() }).await.unwrap();
    (started, config)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commit_survives_leader_loss_and_restart() {
    let folder = tempfile::tempdir().unwrap();
    let first_config = config(folder.path(), "n1");
    let mut identity = Identity::open(&first_config.data_dir).unwrap();
    let first = RaftNode::init_cluster(first_config.clone(), &mut identity, "test").await.unwrap();
    let (second, _) = add_learner(&first, folder.path(), "n2").await;
    let (third, _) = add_learner(&first, folder.path(), "n3").await;
    first.change_members(MemberChange::Balance).await.unwrap();
    wait_within(TIMEOUT, "all nodes see three voters", async || {
        [&first, &second, &third].iter().all(|n| n.raft_view().voters.len() == 3)
    })
    .await;

    for node in [&second, &third] {
        first.propose(Command::NodeUp { node: node.id(), session: 1 }).await.unwrap();
    }
    // A follower's proposal reaches the leader.
    second.propose(Command::Assign { shards: vec![(7, second.id())] }).await.unwrap();
    let owner = |node: &RaftNode| node.state().borrow().map().shards[7].node;
    wait_within(TIMEOUT, "all nodes have the assignment", async || {
        [&first, &second, &third].iter().all(|n| owner(n) == second.id())
    })
    .await;

    let dead = first.id();
    first.shutdown().await;
    drop(first);
    let elapsed = wait_within(TIMEOUT, "a new leader", async || {
        second.raft_view().leader.is_some_and(|l| l != dead)
            && third.raft_view().leader.is_some_and(|l| l != dead)
    })
    .await;
    assert!(elapsed < Duration::from_secs(10), "electing a new leader took {elapsed:?}");
    third.propose(Command::Assign { shards: vec![(8, third.id())] }).await.unwrap();

    // The old leader restarts from its disk and catches up.
    let restarted =
        RaftNode::start(first_config.clone(), Identity::open(&first_config.data_dir).unwrap()).await.unwrap();
    wait_within(TIMEOUT, "the restarted node caught up", async || {
        let map = restarted.state().borrow().map();
        map.shards[7].node == second.id() && map.shards[8].node == third.id()
    })
    .await;

    // Without quorum, a proposal fails in bounded time.
    second.shutdown().await;
    third.shutdown().await;
    let proposal = restarted.propose(Command::Assign { shards: vec![(9, second.id())] });
    assert!(tokio::time::timeout(TIMEOUT, proposal).await.unwrap().is_err());
    restarted.shutdown().await;
}

/// The master waits for 30 s before it completes the change.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_interrupted_change_of_voters_is_completed() {
    let folder = tempfile::tempdir().unwrap();
    let first_config = config(folder.path(), "n1");
    let mut identity = Identity::open(&first_config.data_dir).unwrap();
    let first = RaftNode::init_cluster(first_config.clone(), &mut identity, "test").await.unwrap();
    let second = add_learner(&first, folder.path(), "n2").await;
    let third = add_learner(&first, folder.path(), "n3").await;
    first.change_members(MemberChange::Balance).await.unwrap();
    let (first_id, old) = (first.id(), [(first, first_config), second, third]);
    wait_within(TIMEOUT, "all nodes have the same log", async || {
        let views = old.each_ref().map(|(node, _)| node.raft_view());
        views.iter().all(|view| view.voters.len() == 3 && view.applied_index == views[0].applied_index)
    })
    .await;

    // Leave the logs as the first step from one voter to three does.
    let members = BTreeMap::from_iter(
        old.iter().map(|(node, config)| (node.id(), BasicNode::new(config.advertise.clone()))),
    );
    let voters = vec![BTreeSet::from([first_id]), members.keys().copied().collect()];
    let joint = Membership::new(voters, members).unwrap();
    futures_util::future::join_all(old.iter().map(|(node, _)| node.shutdown())).await;
    let mut nodes = Vec::new();
    for config in old.map(|(_, config)| config) {
        let mut log = LogStore::<TypeConfig>::open(&config.data_dir.join("raft.redb")).await.unwrap();
        let last = log.get_log_state().await.unwrap().last_log_id.unwrap();
        let log_id = LogId::new(last.leader_id, last.index + 1);
        log.blocking_append([Entry { log_id, payload: EntryPayload::Membership(joint.clone()) }])
            .await
            .unwrap();
        drop(log);
        let identity = Identity::open(&config.data_dir).unwrap();
        nodes.push(RaftNode::start(config, identity).await.unwrap());
    }

    // Nothing else adds an entry after the first of a term.
    let mut first_entries = BTreeMap::new();
    wait_within(Duration::from_secs(90), "the master leaves the joint configuration", async || {
        let mut views = nodes.iter().map(RaftNode::raft_view).filter(|view| view.first_entry_applied);
        views.any(|view| {
            *first_entries.entry((view.term, view.leader)).or_insert(view.applied_index) < view.applied_index
        })
    })
    .await;
    nodes.remove(0).shutdown().await;
    wait_within(TIMEOUT, "the others work without the first node", async || {
        nodes[0].propose(Command::NodeUp { node: nodes[0].id(), session: 1 }).await.is_ok()
    })
    .await;
    for node in nodes {
        node.shutdown().await;
    }
}

/// Starts a proxy in front of a node that delays the first response of each connection, like a machine that
/// is slow at cryptography or far away.
async fn start_slow_proxy(to: std::net::SocketAddr, delay: Duration) -> String {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            tokio::spawn(async move {
                let server = tokio::net::TcpStream::connect(to).await?;
                let ((mut from_client, mut to_client), (mut from_server, mut to_server)) =
                    (client.into_split(), server.into_split());
                tokio::spawn(async move { tokio::io::copy(&mut from_client, &mut to_server).await });
                from_server.readable().await?;
                tokio::time::sleep(delay).await;
                tokio::io::copy(&mut from_server, &mut to_client).await
            });
        }
    });
    address
}

/// The handshake outlasts every request timeout, so a request that times out must not discard it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn slow_handshake_completes_despite_request_timeouts() {
    let folder = tempfile::tempdir().unwrap();
    let first_config = config(folder.path(), "n1");
    let mut identity = Identity::open(&first_config.data_dir).unwrap();
    let first = RaftNode::init_cluster(first_config, &mut identity, "test").await.unwrap();
    let mut slow = config(folder.path(), "n2");
    slow.advertise = start_slow_proxy(slow.listen, Duration::from_millis(1_500)).await;
    let (second, _) = start_admitted(&first, slow).await;
    second.on_call(|_, _, body| async move { Ok(body) });
    let (begin, mut timeouts) = (Instant::now(), 0);
    while first.call(second.id(), "echo", b"x".to_vec()).await.is_err() {
        timeouts += 1;
        assert!(begin.elapsed() < TIMEOUT, "no response after {timeouts} requests");
    }
    assert!(timeouts > 0, "the handshake was not slow, so the test proves nothing");
    let state = |node: &RaftNode| node.state().borrow().nodes.len();
    wait_within(TIMEOUT, "the slow node has caught up", async || state(&second) == state(&first)).await;
    first.shutdown().await;
    second.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rejects_node_with_unpinned_key() {
    let folder = tempfile::tempdir().unwrap();
    let first_config = config(folder.path(), "n1");
    let mut identity = Identity::open(&first_config.data_dir).unwrap();
    let first = RaftNode::init_cluster(first_config.clone(), &mut identity, "test").await.unwrap();
    let state = first.state().borrow().clone();
    // A node that has all the cluster's details, but whose key is not pinned.
    let config = config(folder.path(), "stranger");
    let mut stranger = Identity::open(&config.data_dir).unwrap();
    let peers = BTreeMap::from([(
        first.id(),
        Peer { spki: state.nodes[&first.id()].spki.clone(), address: first_config.advertise.clone() },
    )]);
    let enrollment = Enrollment {
        version: 1,
        node: 9,
        uuid: "u".to_owned(),
        cluster: state.uuid.clone(),
        generation: state.generation,
        peers,
        profile: None,
        witness: false,
    };
    stranger.save_enrollment(enrollment).unwrap();
    let node = RaftNode::start(config, stranger).await.unwrap();
    first.on_call(|_, _, _| async { Ok(b"heard".to_vec()) });
    assert!(node.call(first.id(), "renew", Vec::new()).await.is_err());
    // The same call from an admitted node succeeds, which shows that the pin caused the rejection above.
    let (admitted, _) = add_learner(&first, folder.path(), "n2").await;
    assert_eq!(admitted.call(first.id(), "renew", Vec::new()).await.unwrap(), b"heard");
    admitted.shutdown().await;
    node.shutdown().await;
    first.shutdown().await;
}
