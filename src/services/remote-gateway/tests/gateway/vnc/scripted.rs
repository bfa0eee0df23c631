//! Behaviour of VNC servers that TigerVNC and x11vnc cannot show, with the test playing the server.

use super::{direct, open, stored};
use crate::support::{Gateway, finish, start_greeter};
use elpis_remote_protocol::{FailureKind, GatewayMessage, Login};
use rustls::ServerConfig;
use rustls::pki_types::PrivateKeyDer;
use std::sync::Arc;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

const VERSION: &[u8] = b"RFB 003.008\n";
const SUCCESS: &[u8] = &[0; 4];

async fn listen() -> (TcpListener, u16) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    (listener, port)
}

/// For each step, sends the first bytes and expects the second.
async fn play(stream: &mut (impl AsyncRead + AsyncWrite + Unpin), steps: &[(&[u8], &[u8])]) {
    for (output, expected) in steps {
        stream.write_all(output).await.unwrap();
        let mut input = vec![0; expected.len()];
        finish(stream.read_exact(&mut input)).await.unwrap();
        assert_eq!(&input, expected);
    }
}

async fn accept(listener: &TcpListener, steps: &[(&[u8], &[u8])]) -> TcpStream {
    let (mut stream, _) = finish(listener.accept()).await.unwrap();
    play(&mut stream, steps).await;
    stream
}

/// Accepts a connection with X509Plain and a new certificate.
async fn accept_tls(listener: &TcpListener) -> TlsStream<TcpStream> {
    let identity = rcgen::generate_simple_self_signed(["vnc.test".to_owned()]).unwrap();
    let key = PrivateKeyDer::Pkcs8(identity.signing_key.serialize_der().into());
    let builder = ServerConfig::builder_with_provider(elpis_tls::crypto_provider());
    let builder = builder.with_protocol_versions(&[&rustls::version::TLS12]).unwrap().with_no_client_auth();
    let config = builder.with_single_cert(vec![identity.cert.der().clone()], key).unwrap();
    let steps: [(&[u8], &[u8]); 5] = [
        (VERSION, VERSION),
        (&[1, 19], &[19]),
        (&[0, 2], &[0, 2]),
        (&[0, 1, 0, 0, 1, 6], &[0, 0, 1, 6]),
        (&[1], &[]),
    ];
    finish(TlsAcceptor::from(Arc::new(config)).accept(accept(listener, &steps).await)).await.unwrap()
}

#[tokio::test]
async fn servers_without_a_password_work_in_every_version() {
    let (gateway, (listener, port)) = (Gateway::start(), listen().await);
    let scripts: [&[(&[u8], &[u8])]; 4] = [
        &[(b"RFB 003.006\n", b"RFB 003.003\n"), (&[0, 0, 0, 1], &[])],
        &[(b"RFB 003.007\n", b"RFB 003.007\n"), (&[1, 1], &[1])],
        &[(b"RFB 003.889\n", VERSION), (&[2, 30, 1], &[1]), (SUCCESS, &[])],
        &[(b"RFB 0", &[]), (b"05.000\n", VERSION), (&[3, 13, 5, 1], &[1]), (SUCCESS, &[])],
    ];
    for script in scripts {
        let mut client = open(&gateway, port, Login::default()).await;
        let mut server = accept(&listener, script).await;
        client.expect_connected().await;
        client.write(b"RFB 003.008\n\x01input").await;
        play(&mut server, &[(b"output", b"input")]).await;
        assert_eq!(client.read_until("output").await, "RFB 003.008\n\x01\x01\0\0\0\0output");
    }
}

#[tokio::test]
async fn a_user_name_and_password_are_sent_within_tls() {
    let (gateway, (listener, port)) = (Gateway::start(), listen().await);
    let mut client = open(&gateway, port, Login { user: "ana".to_owned(), ..stored("long pässword") }).await;
    let mut server = accept_tls(&listener).await;
    client.accept_host_key().await;
    play(&mut server, &[(&[], "\0\0\0\x03\0\0\0\x0eanalong pässword".as_bytes()), (SUCCESS, &[])]).await;
    assert!(client.expect_connected().await);
}

#[tokio::test]
async fn the_user_cannot_choose_the_account_for_a_stored_password() {
    let (gateway, (listener, port)) = (Gateway::start(), listen().await);
    let mut client = open(&gateway, port, stored("secret")).await;
    let steps: [(&[u8], &[u8]); 4] =
        [(VERSION, VERSION), (&[1, 19], &[19]), (&[0, 2], &[0, 2]), (&[0, 1, 0, 0, 1, 6], &[0, 0, 1, 6])];
    let mut server = accept(&listener, &steps).await;
    let failure = client.expect_failure().await;
    assert_eq!(failure.kind, FailureKind::Authentication);
    assert!(failure.message.contains("requires a user name"), "{failure}");
    finish(server.read_u8()).await.unwrap_err();
}

#[tokio::test]
async fn no_credential_is_sent_if_the_console_rejects_the_key() {
    let (gateway, (listener, port)) = (Gateway::start(), listen().await);
    let mut client = open(&gateway, port, Login { user: "ana".to_owned(), ..stored("secret") }).await;
    let mut server = accept_tls(&listener).await;
    assert!(matches!(client.message().await, GatewayMessage::HostKey(_)));
    drop(client);
    finish(server.read_u8()).await.unwrap_err();
}

#[tokio::test]
async fn a_retry_verifies_a_new_key_and_refuses_to_drop_tls() {
    let (gateway, (listener, port)) = (Gateway::start(), listen().await);
    let mut client = open(&gateway, port, Login { user: "a".to_owned(), ..stored("b") }).await;
    let rejection: [(&[u8], &[u8]); 2] = [(&[], b"\0\0\0\x01\0\0\0\x01ab"), (b"\0\0\0\x01\0\0\0\0", &[])];
    let mut server = accept_tls(&listener).await;
    let first_key = client.accept_host_key().await;
    play(&mut server, &rejection).await;

    let mut server = accept_tls(&listener).await;
    assert_ne!(client.accept_host_key().await, first_key);
    client.answer(&["b"]).await;
    play(&mut server, &rejection).await;

    let _server = accept(&listener, &[(VERSION, VERSION), (&[1, 2], &[])]).await;
    assert_eq!(client.expect_failure().await.kind, FailureKind::HostKeyChanged);
}

#[tokio::test]
async fn the_gateway_reconnects_if_vencrypt_is_unusable() {
    let (gateway, (listener, port)) = (Gateway::start(), listen().await);
    let mut client = open(&gateway, port, Login::default()).await;
    let only_anonymous: &[u8] = &[0, 1, 0, 0, 1, 1];
    let _first = accept(
        &listener,
        &[(VERSION, VERSION), (&[2, 19, 1], &[19]), (&[0, 2], &[0, 2]), (only_anonymous, &[])],
    )
    .await;
    let _second = accept(&listener, &[(VERSION, VERSION), (&[2, 19, 1], &[1]), (SUCCESS, &[])]).await;
    assert!(!client.expect_connected().await);
}

#[tokio::test]
async fn the_gateway_reconnects_if_the_server_closes_during_the_prompt() {
    let (gateway, (listener, port)) = (Gateway::start(), listen().await);
    let mut client = open(&gateway, port, Login::default()).await;
    let steps: [(&[u8], &[u8]); 3] = [(VERSION, VERSION), (&[1, 2], &[2]), (&[7; 16], &[])];
    drop(accept(&listener, &steps).await);
    client.answer(&["secret"]).await;
    let mut server = accept(&listener, &steps).await;
    finish(server.read_exact(&mut [0; 16])).await.unwrap();
    server.write_all(SUCCESS).await.unwrap();
    client.expect_connected().await;
}

#[tokio::test]
async fn a_password_that_was_typed_for_a_challenge_is_never_sent_as_it_is() {
    let (gateway, (listener, port)) = (Gateway::start(), listen().await);
    let mut client = open(&gateway, port, Login::default()).await;
    drop(accept(&listener, &[(VERSION, VERSION), (&[1, 2], &[2])]).await);
    client.answer(&["secret"]).await;
    let steps: [(&[u8], &[u8]); 4] =
        [(VERSION, VERSION), (&[1, 19], &[19]), (&[0, 2], &[0, 2]), (&[0, 1, 0, 0, 1, 6], &[0, 0, 1, 6])];
    let mut server = accept(&listener, &steps).await;
    let failure = client.expect_failure().await;
    assert!(failure.message.contains("changed its security type"), "{failure}");
    finish(server.read_u8()).await.unwrap_err();
}

#[tokio::test]
async fn a_reason_is_limited_and_has_no_control_characters() {
    let (gateway, (listener, port)) = (Gateway::start(), listen().await);
    let mut client = open(&gateway, port, Login::default()).await;
    let refusal = [&b"\0\xff\xff\xff\xffgo\x1b\r\naway"[..], &[b'!'; 5000]].concat();
    let _server = accept(&listener, &[(VERSION, VERSION), (&refusal, &[])]).await;
    let message = client.expect_failure().await.message;
    assert!(message.contains("refused the viewer: go away!") && message.len() < 600, "{message}");
}

#[tokio::test]
async fn other_protocols_are_named() {
    let gateway = Gateway::start();
    for (greeting, expected) in [(&b"SSH-2.0-Test\r\n"[..], "speaks SSH"), (b"\xff\xfd\x18", "speaks Telnet")]
    {
        let failure = gateway.test(direct(start_greeter(greeting).await)).await.unwrap_err();
        assert_eq!(failure.kind, FailureKind::WrongProtocol);
        assert!(failure.message.contains(expected), "{failure}");
    }
}

#[tokio::test]
async fn the_port_of_the_java_viewer_leads_to_the_vnc_port() {
    let listener =
        (5800..5900).find_map(|port| std::net::TcpListener::bind(("127.0.0.1", port)).ok()).unwrap();
    listener.set_nonblocking(true).unwrap();
    let (port, listener) = (listener.local_addr().unwrap().port(), TcpListener::from_std(listener).unwrap());
    let gateway = Gateway::start();
    let mut client = open(&gateway, port, Login::default()).await;
    let _silent = accept(&listener, &[]).await;
    let _web =
        accept(&listener, &[(&[], b"GET / HTTP/1.0\r\n\r\n"), (b"HTTP/1.0 200 OK\r\n\r\n", &[])]).await;
    let failure = client.expect_failure().await;
    assert_eq!(failure.kind, FailureKind::WrongProtocol);
    assert!(failure.message.ends_with(&format!("uses port {}", port + 100)), "{failure}");
}
