//! A server's demand for a new password, and its distinction from a slow login.

use crate::scripted_sshd::{ScriptedSshd, message};
use crate::support::{Client, Gateway, destination, finish, ssh_login};
use elpis_remote_protocol::{FailureKind, GatewayMessage, Protocol};
use std::time::Duration;
use tokio::net::TcpListener;

const SERVICE_REQUEST: u8 = 5;
const SERVICE_ACCEPT: u8 = 6;
const USERAUTH_FAILURE: u8 = 51;
const USERAUTH_BANNER: u8 = 53;
const USERAUTH_PASSWD_CHANGEREQ: u8 = 60;

fn rejection() -> Vec<u8> {
    [message(USERAUTH_FAILURE, &[b"password"]), vec![0]].concat()
}

/// Opens a session, and returns once the server has received the stored password.
async fn send_password(gateway: &Gateway) -> (Client, ScriptedSshd) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let device = destination(Protocol::Ssh, listener.local_addr().unwrap().port());
    let mut client = gateway.open(device, ssh_login(Some("outdated"), None), None).await;
    let login = async {
        let mut server = Box::pin(ScriptedSshd::exchange_keys(listener.accept().await.unwrap().0)).await;
        client.accept_host_key().await;
        assert_eq!(server.receive().await[0], SERVICE_REQUEST);
        server.send(&[&message(SERVICE_ACCEPT, &[b"ssh-userauth"])]).await;
        assert!(server.receive().await.ends_with(b"none"));
        server.send(&[&rejection()]).await;
        assert!(server.receive().await.ends_with(b"outdated"));
        server
    };
    let server = finish(Box::pin(login)).await;
    (client, server)
}

#[tokio::test]
async fn an_expired_password_is_reported_after_the_banner() {
    let gateway = Gateway::start();
    let (mut client, mut server) = send_password(&gateway).await;
    let banner = message(USERAUTH_BANNER, &[b"Passwords last 30 days.", b""]);
    server.send(&[&banner, &message(USERAUTH_PASSWD_CHANGEREQ, &[b"Enter a new password.", b""])]).await;
    assert_eq!(client.message().await, GatewayMessage::Banner { text: "Passwords last 30 days.".into() });
    let failure = client.expect_failure().await;
    assert!(
        failure.kind == FailureKind::Authentication && failure.message.contains("has expired"),
        "{failure:?}"
    );
}

#[tokio::test]
async fn a_slow_server_is_awaited_with_or_without_a_banner() {
    let gateway = Gateway::start();
    let (mut silent_client, mut silent_server) = send_password(&gateway).await;
    let (mut client, mut server) = send_password(&gateway).await;
    server.send(&[&message(USERAUTH_BANNER, &[b"Approve the request.", b""])]).await;
    // Both servers take longer than the gateway waits after a demand for a new password.
    tokio::time::sleep(Duration::from_secs(7)).await;
    silent_server.send(&[&rejection()]).await;
    server.send(&[&rejection()]).await;
    assert_eq!(client.message().await, GatewayMessage::Banner { text: "Approve the request.".into() });
    for client in [&mut silent_client, &mut client] {
        assert_eq!(
            client.answer(&["another"]).await.message,
            "The server rejected the stored password for user operator."
        );
    }
}
