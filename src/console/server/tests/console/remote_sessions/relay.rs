//! Sessions through the gateway of another node.

use super::{
    assert_contains, assert_shell_responds, set_target_with_secret, start_with_telnet, wait_for_audit,
};
use crate::support::console_process::wait_until;
use crate::support::node::SecondNode;
use crate::support::remote::{AGENT, Gateway, RemoteSite};
use elpis_test_devices::{Sshd, Telnetd};
use serde_json::{Value, json};
use tokio::io::AsyncReadExt;

async fn test_nodes(site: &RemoteSite, protocol: &str) -> Value {
    site.api("POST", "/remote/test", json!({ "agent": AGENT, "protocol": protocol })).await["attempts"].take()
}

/// Starts the node n2 with a gateway, and waits until n1 reaches the target through it.
async fn add_node(site: &RemoteSite, protocol: &str) -> (SecondNode, Gateway) {
    let node = site.world.start_second_node().await;
    let gateway = Gateway::start(node.dir.path());
    wait_until("n2 reaches the device", async || test_nodes(site, protocol).await[1]["is_success"] == true)
        .await;
    (node, gateway)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_the_node_that_reaches_the_device_gets_the_credential() {
    let (mut site, sshd) = (RemoteSite::start().await, Sshd::start());
    set_target_with_secret(&site, "ssh", sshd.port(), Sshd::PASSWORD).await;
    let _n2 = add_node(&site, "ssh").await;
    // This gateway never responds, as if its packets to the device were dropped.
    site.gateway = None;
    let silent = Gateway::bind(site.world.dir.path());

    let mut client = site.open(&mut site.admin().await, "ssh").await;
    assert_eq!(client.expect("connected").await["node"], "n2");
    client.wait_for_output(Sshd::PROMPT).await;
    client.send_data("seq 100000; echo last-$((1+1)); exit\r").await;
    client.expect("closed").await;
    assert!(String::from_utf8_lossy(&client.output).contains("100000\r\nlast-2"));
    wait_for_audit(&site, "admin|remote connect|0|", "from the node n2").await;

    let mut requests = Vec::new();
    while !String::from_utf8_lossy(&requests).contains(r#""type":"test""#) {
        silent.accept().await.unwrap().0.read_to_end(&mut requests).await.unwrap();
    }
    assert!(!String::from_utf8_lossy(&requests).contains(Sshd::PASSWORD));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn losing_the_preferred_node_is_reported_and_reconnecting_uses_another() {
    let (site, telnetd) = start_with_telnet().await;
    let (node, _gateway) = add_node(&site, "telnet").await;
    site.set_target("telnet", telnetd.port(), json!({ "node": "n2" })).await;
    let mut admin = site.admin().await;
    let mut client = site.open(&mut admin, "telnet").await;
    assert_eq!(client.expect("connecting").await["node"], "n2");
    // On a busy machine, the local gateway can overtake the preferred one.
    wait_until("a session uses n2", async || {
        client = site.open(&mut admin, "telnet").await;
        client.expect("connected").await["node"] == "n2"
    })
    .await;
    client.wait_for_output(Telnetd::PROMPT).await;
    assert_shell_responds(&mut client).await;

    drop(node);
    let failed = client.expect("failed").await;
    assert_eq!(failed["kind"], "gateway_unavailable");
    assert_contains(&failed["message"], "node n2");
    assert_eq!(site.open(&mut admin, "telnet").await.expect("connected").await["node"], "n1");
    let response = admin
        .post("/remote/tickets", json!({ "agent": AGENT, "protocol": "telnet", "avoid_node": "n2" }))
        .await;
    let ticket: Value = serde_json::from_str(&response.text).unwrap();
    let mut client = site.present(&admin, ticket["ticket"].as_str().unwrap()).await;
    assert_eq!(client.expect("connecting").await["node"], "n1");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_console_with_another_key_is_not_used() {
    let (site, _telnetd) = start_with_telnet().await;
    let (node, _gateway) = add_node(&site, "telnet").await;
    {
        let mut map = node.map.lock().unwrap();
        map.wrapping_key = Some(elpis_node_api::KeyBytes([9; 32]));
        map.revision += 1;
    }
    wait_until("n2 refuses", async || {
        test_nodes(&site, "telnet").await[1].to_string().contains("another cluster")
    })
    .await;
}
