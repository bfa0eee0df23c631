//! Syslog over UDP, TCP and TLS.

use crate::support::tls::Identity;
use crate::support::{channel, item, notification, retry, send, sent, transport};
use elpis_monitor::Status;
use elpis_notify::{Cause, Notification, Settings};
use tokio::io::AsyncReadExt;
use tokio::net::{TcpListener, UdpSocket};

/// A module recovers, and then fails again with a long value.
fn two_changes() -> Notification {
    let mut recovered = item(12, "ping\n1", "up");
    (recovered.cause, recovered.alert.status) = (Cause::Recovered, Status::Normal);
    notification(vec![recovered, item(12, "ping\n1", &"я".repeat(2_000))])
}

#[tokio::test]
async fn each_change_is_a_datagram_in_order() {
    let server = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    sent(send(&channel(&format!("syslog://{}", server.local_addr().unwrap()), "", ""), &two_changes()).await);
    let mut packet = [0; 9_000];
    for (priority, text) in
        [("<29>1 20", "normal: ping 1 on db-2 (up)"), ("<26>1 20", "critical: ping 1 on db-2 (я")]
    {
        let length = server.recv(&mut packet).await.unwrap();
        let record = std::str::from_utf8(&packet[..length]).unwrap();
        assert!(
            record.starts_with(priority)
                && record.contains(&format!(" north elpis - alert - \u{feff}{text}")),
            "{record}"
        );
        assert!(length <= 2_048 && record.ends_with("/problems/12-1795000000"), "{length}: {record}");
    }
}

#[tokio::test]
async fn frames_reach_a_server_with_a_private_certificate() {
    let (identity, server) = (Identity::issued(), TcpListener::bind("127.0.0.1:0").await.unwrap());
    let channel = channel(&format!("syslog+tls://localhost:{}", server.local_addr().unwrap().port()), "", "");
    let acceptor = identity.acceptor();
    let received = tokio::spawn(async move {
        assert!(acceptor.accept(server.accept().await.unwrap().0).await.is_err());
        let mut frames = String::new();
        acceptor
            .accept(server.accept().await.unwrap().0)
            .await
            .unwrap()
            .read_to_string(&mut frames)
            .await
            .unwrap();
        frames
    });
    assert!(!retry(send(&channel, &two_changes()).await).maybe_delivered);
    let mut settings = Settings::default();
    settings.outbound.ca_certificates = identity.authority;
    sent(transport(&settings, &channel).send(&two_changes(), &[]).await);
    let frames = received.await.unwrap();
    let (length, rest) = frames.split_once(' ').unwrap();
    let (first, second) = rest.split_at(length.parse().unwrap());
    assert!(first.starts_with("<29>1") && second.contains(" <26>1"), "{frames}");
}
