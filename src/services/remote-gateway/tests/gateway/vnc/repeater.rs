//! Real VNC servers behind a repeater.

use super::viewer::expect_desktop;
use super::{direct, stored};
use crate::support::{Gateway, local_policy, start_greeter};
use elpis_remote_protocol::policy::Policy;
use elpis_remote_protocol::{Destination, FailureKind, Request};
use elpis_test_devices::{Repeater, TigerVnc, VNC_PASSWORD, X11vnc, free_port};

const ID: u32 = 1234;

fn through(repeater_port: u16, port: u16, id: Option<u32>) -> Destination {
    let repeater = elpis_remote_protocol::Repeater { host: "127.0.0.1".to_owned(), port: repeater_port, id };
    Destination { repeater: Some(repeater), ..direct(port) }
}

fn mode_two(repeater: &Repeater) -> Destination {
    Destination { host: String::new(), ..through(repeater.port(), 0, Some(ID)) }
}

#[tokio::test]
async fn mode_one_carries_a_session_with_tls() {
    let (gateway, repeater, server) = (Gateway::start(), Repeater::start(), TigerVnc::with_tls());
    let destination = through(repeater.port(), server.port(), None);
    assert_eq!(gateway.test(destination.clone()).await.unwrap(), "RFB 003.008");
    assert_eq!(repeater.requests(), [format!("127.0.0.1:{}", server.port())]);
    let mut client = gateway.open(destination, stored(VNC_PASSWORD), None).await;
    client.accept_host_key().await;
    assert!(client.expect_connected().await);
    expect_desktop(client, server.desktop()).await;
}

#[tokio::test]
async fn mode_one_reports_an_unreachable_server() {
    let (gateway, repeater, port) = (Gateway::start(), Repeater::start(), free_port());
    let failure = gateway.test(through(repeater.port(), port, None)).await.unwrap_err();
    assert_eq!(failure.kind, FailureKind::Repeater);
    assert!(failure.message.contains(&format!("could not connect to 127.0.0.1:{port}")), "{failure}");
}

#[tokio::test]
async fn mode_one_never_asks_for_a_forbidden_address() {
    let (gateway, repeater) = (Gateway::start(), Repeater::start());
    let port = start_greeter(b"RFB 003.008\n").await;
    let policy = Policy { cluster_ports: vec![port], ..local_policy() };
    let request = Request::Test { destination: through(repeater.port(), port, None), policy };
    assert_eq!(gateway.request(&request).await.expect_failure().await.kind, FailureKind::Forbidden);
    assert!(repeater.requests().is_empty());
}

#[tokio::test]
async fn mode_two_carries_a_session_after_a_connection_test() {
    let (gateway, repeater) = (Gateway::start(), Repeater::start());
    let server = X11vnc::behind_repeater(&repeater, ID);
    let greeting = gateway.test(mode_two(&repeater)).await.unwrap();
    assert!(greeting.starts_with("RFB 000.000") && greeting.contains("not tested"), "{greeting}");
    let mut client = gateway.open(mode_two(&repeater), stored(VNC_PASSWORD), None).await;
    client.expect_connected().await;
    expect_desktop(client, server.desktop()).await;
    assert_eq!(repeater.requests(), ["ID:1234"]);
}

#[tokio::test]
async fn mode_two_retries_a_password_only_if_the_server_reconnects() {
    let (gateway, repeater) = (Gateway::start(), Repeater::start());
    let server = X11vnc::behind_repeater(&repeater, ID);
    let failure = gateway.open(mode_two(&repeater), stored("wrong"), None).await.expect_failure().await;
    assert_eq!(failure.kind, FailureKind::Authentication);
    assert!(failure.message.contains("rejected the stored password"), "{failure}");
    assert!(failure.message.ends_with("has no server waiting under the ID 1234"), "{failure}");

    server.connect_to(&repeater, ID);
    let mut client = gateway.open(mode_two(&repeater), Default::default(), None).await;
    client.answer(&["wrong"]).await;
    let (repeater, server) = tokio::task::spawn_blocking(move || {
        server.connect_to(&repeater, ID);
        (repeater, server)
    })
    .await
    .unwrap();
    client.answer(&[VNC_PASSWORD]).await;
    client.expect_connected().await;
    expect_desktop(client, server.desktop()).await;
    assert_eq!(repeater.requests().len(), 4);
}

#[tokio::test]
async fn a_repeater_and_a_server_are_not_confused() {
    let (gateway, repeater) = (Gateway::start(), Repeater::start());
    let failure = gateway.test(direct(repeater.port())).await.unwrap_err();
    assert!(failure.message.ends_with("is a VNC repeater, not a VNC server"), "{failure}");
    let failure =
        gateway.test(through(start_greeter(b"RFB 003.008\n").await, 0, Some(ID))).await.unwrap_err();
    assert!(failure.message.ends_with("is a VNC server, not a repeater"), "{failure}");
}
