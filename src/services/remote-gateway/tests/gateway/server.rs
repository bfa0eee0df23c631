//! Requests, limits, the policy and shutdown.

use crate::support::{Gateway, SIZE, destination, local_policy, start_greeter};
use elpis_remote_gateway::GatewayConfig;
use elpis_remote_protocol::policy::Policy;
use elpis_remote_protocol::{Destination, FailureKind, GatewayMessage, Login, Protocol, Request, VERSION};
use elpis_test_devices::{Sshd, free_port};

#[tokio::test]
async fn the_session_limit_refuses_further_sessions_but_not_tests() {
    let (gateway, sshd) = (Gateway::start_with(GatewayConfig { max_sessions: 1 }), Sshd::start());
    let first = gateway.open_shell(&sshd).await;
    let status = gateway.request(&Request::Status).await.message().await;
    assert_eq!(status, GatewayMessage::Status { version: VERSION, sessions: 1 });

    let device = destination(Protocol::Ssh, sshd.port());
    let failure = gateway.open(device.clone(), Login::default(), None).await.expect_failure().await;
    assert_eq!(failure.kind, FailureKind::Busy);
    assert!(gateway.test(device).await.unwrap().starts_with("SSH-2.0-OpenSSH"));

    drop(first);

    gateway.wait_for_sessions(0).await;
    sshd.wait_for_log("the session has ended");
    gateway.open_shell(&sshd).await.expect_shell().await;
}

#[tokio::test]
async fn a_forbidden_address_is_never_connected_to() {
    let gateway = Gateway::start();
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    listener.set_nonblocking(true).unwrap();
    let port = listener.local_addr().unwrap().port();
    let own_service = Policy { cluster_ports: vec![port], ..local_policy() };
    for (policy, reason) in
        [(Policy::default(), "a loopback address"), (own_service, "cluster's own services")]
    {
        for (protocol, host) in Protocol::ALL.into_iter().zip(["localhost", "127.0.0.1", "::ffff:127.0.0.1"])
        {
            let (destination, policy) =
                (Destination { host: host.into(), ..destination(protocol, port) }, &policy);
            let test = Request::Test { destination: destination.clone(), policy: policy.clone() };
            let (policy, login) = (policy.clone(), Login::default());
            for request in [test, Request::Open { destination, policy, login, size: SIZE, pinned_key: None }]
            {
                let failure = gateway.request(&request).await.expect_failure().await;
                assert_eq!(failure.kind, FailureKind::Forbidden, "{request:?}");
                assert!(failure.message.contains(reason), "{failure}");
            }
        }
    }
    assert_eq!(listener.accept().unwrap_err().kind(), std::io::ErrorKind::WouldBlock);
}

#[tokio::test]
async fn a_connection_test_reports_what_it_found() {
    let gateway = Gateway::start();
    let port = free_port();
    let failure = gateway.test(destination(Protocol::Ssh, port)).await.unwrap_err();
    assert_eq!(failure.kind, FailureKind::Refused);
    assert_eq!(failure.message, format!("127.0.0.1:{port} refused the connection"));

    // This name is rejected without a DNS query.
    let invalid = Destination { host: "a\0b".into(), ..destination(Protocol::Ssh, port) };
    assert_eq!(gateway.test(invalid).await.unwrap_err().kind, FailureKind::NameNotFound);

    let port = start_greeter(b"Notice\r\nSSH-2.0-Switch\x07 1.0\r\n").await;
    assert_eq!(gateway.test(destination(Protocol::Ssh, port)).await.unwrap(), "SSH-2.0-Switch 1.0");
}

#[tokio::test]
async fn a_server_that_does_not_speak_ssh_is_described() {
    let gateway = &Gateway::start();
    let check = async |greeting, kind, text: &str| {
        let device = destination(Protocol::Ssh, start_greeter(greeting).await);
        let failure = gateway.open(device, Login::default(), None).await.expect_failure().await;
        assert!(failure.kind == kind && failure.message.contains(text), "{failure:?}");
    };
    tokio::join!(
        check(b"RFB 003.008\n", FailureKind::WrongProtocol, "speaks VNC, not SSH"),
        check(b"220 mail ready\r\n", FailureKind::WrongProtocol, "sent \"220 mail ready\" instead"),
        check(&[b'x'; 20_000], FailureKind::WrongProtocol, "instead of an SSH greeting"),
        check(b"SSH-1.5-Old\n", FailureKind::Unsupported, "only SSH version 1"),
        check(b"SSH-2.0-Bad\r\n\xff\xff\xff\xff garbage follows", FailureKind::WrongProtocol, "violated"),
        check(b"", FailureKind::Timeout, "sent no SSH greeting"),
    );
}

#[tokio::test]
async fn invalid_and_missing_requests_are_refused() {
    let gateway = Gateway::start();
    let (mut idle, mut data, mut unknown) =
        (gateway.connect().await, gateway.connect().await, gateway.connect().await);
    data.write("hello").await;
    unknown.writer.write_message(&"hello").await.unwrap();
    assert!(data.expect_failure().await.message.contains("data instead of a request"));
    assert!(unknown.expect_failure().await.message.contains("cannot read the console's request"));
    assert!(idle.expect_failure().await.message.contains("no request within"));
}

#[tokio::test]
async fn stopping_ends_sessions_with_a_reason() {
    let (gateway, sshd) = (Gateway::start(), Sshd::start());
    let mut client = gateway.open_shell(&sshd).await;
    gateway.stop().await;
    assert_eq!(client.expect_failure().await.kind, FailureKind::GatewayUnavailable);
    tokio::task::spawn_blocking(move || sshd.wait_for_log("Close session")).await.unwrap();
}
