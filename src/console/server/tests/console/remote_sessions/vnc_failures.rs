//! The advice for VNC connections that the gateway refuses.

use super::assert_contains;
use crate::support::remote::{AGENT, RemoteSite};
use elpis_test_devices::{Repeater, TigerVnc};
use serde_json::json;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpListener;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn destination_that_a_repeater_cannot_carry_is_explained() {
    let (site, repeater) = (RemoteSite::start().await, Repeater::start());
    let settings = json!({ "host": "::1", "repeater_host": "127.0.0.1", "repeater_port": repeater.port() });
    site.api("PUT", &format!("/agents/{AGENT}/remote-targets/vnc"), settings).await;
    let result = site.api("POST", "/remote/test", json!({ "agent": AGENT, "protocol": "vnc" })).await;
    assert_contains(&result["attempts"][0]["message"], "cannot carry the IPv6 address");
    assert_contains(&result["attempts"][0]["advice"], "host name or IPv4 address");
    assert_contains(&result["suggestion"], "No node could try");
    assert!(repeater.requests().is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pinned_server_that_drops_tls_is_explained() {
    let (site, server) = (RemoteSite::start().await, TigerVnc::with_security("X509None"));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    site.set_target("vnc", listener.local_addr().unwrap().port(), json!({})).await;
    let mut admin = site.admin().await;

    let mut client = site.open(&mut admin, "vnc").await;
    let (mut first, _) = listener.accept().await.unwrap();
    let mut upstream = tokio::net::TcpStream::connect(("127.0.0.1", server.port())).await.unwrap();
    tokio::spawn(async move { tokio::io::copy_bidirectional(&mut first, &mut upstream).await });
    let pinned = client.expect("host_key_pinned").await;
    drop(client);

    let mut client = site.open(&mut admin, "vnc").await;
    let (mut second, _) = listener.accept().await.unwrap();
    second.write_all(b"RFB 003.008\n\x01\x02").await.unwrap();
    let failed = client.expect("failed").await;
    assert_eq!(failed["kind"], "host_key_changed");
    assert_eq!(failed["pinned_key"]["fingerprint"], pinned["fingerprint"]);
    assert!(failed["presented_key"].is_null());
    assert_contains(&failed["advice"], "TLS was turned off");
}
