//! Nodes reconnect after their addresses have changed.

use crate::agents;
use agents::{Node, joined, three};
use elpis_cluster::daemon::addresses::Cards;
use elpis_node_api::SHARDS;
use std::net::{IpAddr, TcpListener};
use std::sync::{Arc, Mutex};

/// First one node moves, probably a follower. Then two move at once, including the master, so that both can
/// reach only the third.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_that_have_moved_work_on_under_their_new_addresses() {
    let folder = tempfile::tempdir().unwrap();
    let mut nodes: Vec<Option<Node>> = three(folder.path()).await.into_iter().map(Some).collect();
    for (host, moved) in [("127.0.0.2", &[2][..]), ("127.0.0.3", &[0, 1])] {
        let mut configs = Vec::new();
        for at in moved {
            configs.push((*at, nodes[*at].take().unwrap().end().await));
        }
        for (at, mut config) in configs {
            let listen = TcpListener::bind((host, 0)).unwrap().local_addr().unwrap();
            (config.raft.listen, config.raft.advertise) = (listen, listen.to_string());
            config.raft.spool_address = format!("{host}:7947");
            nodes[at] = Some(Node::start(config));
        }
        let nodes: Vec<&Node> = nodes.iter().flatten().collect();
        let wanted: Vec<String> = nodes.iter().map(|node| node.config.raft.advertise.clone()).collect();
        for node in &nodes {
            let status = node.until("all nodes are up at their new addresses", |status| {
                let at = status.nodes.iter().map(|node| &node.address);
                at.eq(&wanted)
                    && status.nodes.iter().all(|node| node.state == "up" && node.lease_ms_left > 0)
                    && (status.shards.owned, status.can_lose) == (SHARDS, 1)
            });
            status.await;
        }
        // Joining nodes are given the member's current address.
        let words = nodes[0].ask(elpis_node_api::Method::POST, "/v1/cluster/add-node", serde_json::json!({}));
        assert_eq!(words.await.unwrap()["address"], wanted[0]);
    }
    for node in nodes.into_iter().flatten() {
        node.end().await;
    }
}

/// A machine's address changes while it runs. Its node daemon is then restarted with its original
/// configuration.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_whose_machine_gets_another_address_is_followed() {
    let folder = tempfile::tempdir().unwrap();
    let has = Arc::new(Mutex::new(vec![("a".to_owned(), IpAddr::from([127, 0, 0, 2]))]));
    let mut config = Node::new(folder.path(), "n3", &[]).end().await;
    let port = config.raft.listen.port();
    config.raft.listen.set_ip([0, 0, 0, 0].into());
    config.raft.advertise = format!("127.0.0.2:{port}");
    let cards = has.clone();
    config.cards = Some(Cards(Arc::new(move || Ok(cards.lock().unwrap().clone()))));
    let third = Node::start(config);
    let mut nodes =
        joined(vec![Node::new(folder.path(), "n1", &[]), Node::new(folder.path(), "n2", &[]), third]).await;
    let third = nodes.pop().unwrap();
    let gets = |last: u8| has.lock().unwrap()[0].1 = [127, 0, 0, last].into();
    let stands = async |last: u8| {
        let wanted = format!("127.0.0.{last}:{port}");
        let status = nodes[0].until("the cluster has the node's current address", |status| {
            status.nodes[2].address == wanted && status.nodes[2].state == "up" && status.can_lose == 1
        });
        status.await
    };
    stands(2).await;
    gets(4);
    stands(4).await;
    // After the restart, the node must not report its original address, which it no longer has.
    let config = third.end().await;
    nodes[0].until("the node is down", |status| status.nodes[2].state != "up").await;
    let third = Node::start(config);
    nodes[0]
        .until("the node is back", |status| {
            assert_eq!(status.nodes[2].address, format!("127.0.0.4:{port}"));
            status.nodes[2].state == "up" && status.nodes[2].lease_ms_left > 0
        })
        .await;
    gets(2);
    stands(2).await;
    for node in nodes.into_iter().chain([third]) {
        node.end().await;
    }
}
