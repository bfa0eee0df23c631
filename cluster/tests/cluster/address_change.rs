//! Nodes reconnect after their addresses have changed.

use crate::daemon_harness;
use daemon_harness::{Node, form_cluster, start_three_nodes};
use elpis_cluster::daemon::addresses::Interfaces;
use elpis_node_api::SHARDS;
use std::net::{IpAddr, TcpListener};
use std::sync::{Arc, Mutex};

/// First one node moves, probably a follower. Then two move at once, including the master, so that both can
/// reach only the third.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_keep_working_after_restart_with_new_addresses() {
    let folder = tempfile::tempdir().unwrap();
    let mut nodes: Vec<Option<Node>> = start_three_nodes(folder.path()).await.into_iter().map(Some).collect();
    for (host, moved) in [("127.0.0.2", &[2][..]), ("127.0.0.3", &[0, 1])] {
        let mut configs = Vec::new();
        for at in moved {
            configs.push((*at, nodes[*at].take().unwrap().shutdown().await));
        }
        for (at, mut config) in configs {
            let listen = TcpListener::bind((host, 0)).unwrap().local_addr().unwrap();
            (config.raft.listen, config.raft.advertise) = (listen, listen.to_string());
            config.raft.spool_address = format!("{host}:7947");
            nodes[at] = Some(Node::start(config));
        }
        let nodes: Vec<&Node> = nodes.iter().flatten().collect();
        let expected: Vec<String> = nodes.iter().map(|node| node.config.raft.advertise.clone()).collect();
        for node in &nodes {
            let status = node.wait_until("all nodes are up at their new addresses", |status| {
                let at = status.nodes.iter().map(|node| &node.address);
                at.eq(&expected)
                    && status.nodes.iter().all(|node| node.state == "up" && node.lease_ms_left > 0)
                    && (status.shards.owned, status.can_lose) == (SHARDS, 1)
            });
            status.await;
        }
        // Joining nodes are given the member's current address.
        let invitation =
            nodes[0].call(elpis_node_api::Method::POST, "/v1/cluster/add-node", serde_json::json!({}));
        assert_eq!(invitation.await.unwrap()["address"], expected[0]);
    }
    for node in nodes.into_iter().flatten() {
        node.shutdown().await;
    }
}

/// A machine's address changes while it runs. Its node daemon is then restarted with its original
/// configuration.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cluster_follows_address_change_of_running_node() {
    let folder = tempfile::tempdir().unwrap();
    let interfaces = Arc::new(Mutex::new(vec![("a".to_owned(), IpAddr::from([127, 0, 0, 2]))]));
    let mut config = Node::new(folder.path(), "n3", &[]).shutdown().await;
    let port = config.raft.listen.port();
    config.raft.listen.set_ip([0, 0, 0, 0].into());
    config.raft.advertise = format!("127.0.0.2:{port}");
    let shared_interfaces = interfaces.clone();
    config.interfaces = Some(Interfaces(Arc::new(move || Ok(shared_interfaces.lock().unwrap().clone()))));
    let third = Node::start(config);
    let mut nodes =
        form_cluster(vec![Node::new(folder.path(), "n1", &[]), Node::new(folder.path(), "n2", &[]), third])
            .await;
    let third = nodes.pop().unwrap();
    let set_address = |last_octet: u8| interfaces.lock().unwrap()[0].1 = [127, 0, 0, last_octet].into();
    let wait_for_address = async |last_octet: u8| {
        let expected = format!("127.0.0.{last_octet}:{port}");
        let status = nodes[0].wait_until("the cluster has the node's current address", |status| {
            status.nodes[2].address == expected && status.nodes[2].state == "up" && status.can_lose == 1
        });
        status.await
    };
    wait_for_address(2).await;
    set_address(4);
    wait_for_address(4).await;
    // After the restart, the node must not report its original address, which it no longer has.
    let config = third.shutdown().await;
    nodes[0].wait_until("the node is down", |status| status.nodes[2].state != "up").await;
    let third = Node::start(config);
    nodes[0]
        .wait_until("the node is back", |status| {
            assert_eq!(status.nodes[2].address, format!("127.0.0.4:{port}"));
            status.nodes[2].state == "up" && status.nodes[2].lease_ms_left > 0
        })
        .await;
    set_address(2);
    wait_for_address(2).await;
    for node in nodes.into_iter().chain([third]) {
        node.shutdown().await;
    }
}
