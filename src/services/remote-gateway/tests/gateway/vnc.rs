//! VNC sessions with TigerVNC and x11vnc.

mod repeater;
mod scripted;
mod viewer;

use crate::support::{Client, Gateway, destination};
use elpis_remote_protocol::{Destination, FailureKind, HostKey, Login, Protocol, Secret};
use elpis_test_devices::{TigerVnc, VNC_PASSWORD, X11vnc};
use std::process::Command;
use viewer::{Viewer, expect_desktop};

fn direct(port: u16) -> Destination {
    destination(Protocol::Vnc, port)
}

fn stored(password: &str) -> Login {
    Login { password: Some(Secret(password.to_owned())), ..Login::default() }
}

async fn open(gateway: &Gateway, port: u16, login: Login) -> Client {
    gateway.open(direct(port), login, None).await
}

#[tokio::test]
async fn tigervnc_shows_its_desktop_after_a_typed_password() {
    let (gateway, server) = (Gateway::start(), TigerVnc::start());
    assert_eq!(gateway.test(direct(server.port())).await.unwrap(), "RFB 003.008");
    let mut client = open(&gateway, server.port(), Login::default()).await;
    let prompt = client.answer(&[VNC_PASSWORD]).await;
    assert_eq!(
        (&*prompt.message, &*prompt.questions[0].label, prompt.questions[0].is_secret),
        ("", "Password", true)
    );
    assert!(!client.expect_connected().await);
    let mut viewer = expect_desktop(client, server.desktop()).await;

    drop(server);
    assert_eq!(viewer.client.expect_closed().await, "the VNC server closed the connection");
}

#[tokio::test]
async fn the_clipboard_passes_in_both_directions() {
    let (gateway, server) = (Gateway::start(), TigerVnc::with_security("None"));
    let mut client = open(&gateway, server.port(), Login::default()).await;
    client.expect_connected().await;
    let mut viewer = Viewer::start(client).await;
    viewer.copy("from the browser").await;
    viewer.read_corner().await;
    server.desktop().wait_for_clipboard("from the browser");
    server.desktop().set_clipboard("from the device");
    viewer.client.read_until("from the device").await;

    drop(viewer);
    gateway.wait_for_sessions(0).await;
}

#[tokio::test]
async fn x11vnc_works_with_every_protocol_version() {
    let gateway = Gateway::start();
    for (version, greeting) in [("3.3", "RFB 003.003"), ("3.7", "RFB 003.007"), ("3.8", "RFB 003.008")] {
        let server = X11vnc::with_arguments(&["-rfbversion", version]);
        assert_eq!(gateway.test(direct(server.port())).await.unwrap(), greeting);
        let mut client = open(&gateway, server.port(), stored("wrong")).await;
        let message = client.answer(&[VNC_PASSWORD]).await.message;
        assert!(message.starts_with("The server rejected the stored password"), "{version}: {message}");
        client.expect_connected().await;
        expect_desktop(client, server.desktop()).await;
    }
}

#[tokio::test]
async fn the_third_wrong_password_fails_with_the_servers_reason() {
    let (gateway, server) = (Gateway::start(), TigerVnc::start());
    let mut client = open(&gateway, server.port(), Login::default()).await;
    client.answer(&["one"]).await;
    assert_eq!(
        client.answer(&[""]).await.message,
        "The server rejected the password: Authentication failure"
    );
    client.answer(&["three"]).await;
    let failure = client.expect_failure().await;
    assert_eq!(failure.kind, FailureKind::Authentication);
    assert_eq!(
        failure.message,
        format!("127.0.0.1:{} rejected the password: Authentication failure", server.port())
    );
}

#[tokio::test]
async fn a_server_that_has_blocked_the_gateway_fails_the_test() {
    let arguments = ["-SecurityTypes", "VncAuth", "-BlacklistThreshold=1", "-BlacklistTimeout=3600"];
    let (gateway, server) = (Gateway::start(), TigerVnc::with_arguments(&arguments));
    gateway.test(direct(server.port())).await.unwrap();
    let failure = gateway.test(direct(server.port())).await.unwrap_err();
    assert_eq!(failure.kind, FailureKind::Authentication);
    assert!(failure.message.ends_with("refused the viewer: Too many security failures"), "{failure}");
}

#[tokio::test]
async fn tls_is_preferred_and_its_key_is_verified_once_before_the_password() {
    let (gateway, server) = (Gateway::start(), TigerVnc::with_security("VncAuth,TLSVnc,X509Vnc"));
    let mut client = open(&gateway, server.port(), Login::default()).await;
    let key = client.accept_host_key().await;
    client.answer(&["wrong"]).await;
    client.answer(&[VNC_PASSWORD]).await;
    assert!(client.expect_connected().await);
    let mut viewer = expect_desktop(client, server.desktop()).await;

    // An operator can compute the fingerprint on the device.
    let script = "openssl x509 -in \"$0\" -pubkey -noout | openssl pkey -pubin -outform der \
        | openssl dgst -sha256 -binary | base64 | tr -d '=\\n'";
    let hash = Command::new("sh").args(["-c", script]).arg(server.certificate()).output().unwrap().stdout;
    let fingerprint = format!("SHA256:{}", String::from_utf8(hash).unwrap());
    assert_eq!(key, HostKey { algorithm: "tls".to_owned(), fingerprint });

    drop(server);
    viewer.client.expect_closed().await;
}

#[tokio::test]
async fn tls_works_without_a_password_and_with_a_pinned_key() {
    let (gateway, server) = (Gateway::start(), TigerVnc::with_security("X509None"));
    let key = open(&gateway, server.port(), Login::default()).await.accept_host_key().await;
    let mut client = gateway.open(direct(server.port()), Login::default(), Some(key.clone())).await;
    assert_eq!(client.accept_host_key().await, key);
    assert!(client.expect_connected().await);
    expect_desktop(client, server.desktop()).await;
}

#[tokio::test]
async fn tigervnc_understands_a_user_name_and_password() {
    // No user is allowed, so the machine's accounts are never consulted.
    let (gateway, server) = (Gateway::start(), TigerVnc::with_security("X509Plain"));
    let mut client = open(&gateway, server.port(), Login::default()).await;
    client.accept_host_key().await;
    let prompt = client.answer(&["operator", "secret"]).await;
    let questions: Vec<_> =
        prompt.questions.iter().map(|question| (&*question.label, question.is_secret)).collect();
    assert_eq!(questions, [("User name", false), ("Password", true)]);
    assert!(prompt.message.contains("will be able to read its password"), "{}", prompt.message);
    let message = client.answer(&["operator", "again"]).await.message;
    assert!(message.starts_with("The server rejected the user name or password: "), "{message}");
}

#[tokio::test]
async fn a_pinned_key_forbids_a_session_without_tls() {
    let gateway = Gateway::start();
    for types in ["VncAuth", "TLSVnc,VncAuth,None"] {
        let server = TigerVnc::with_security(types);
        let pinned = HostKey { algorithm: "tls".to_owned(), fingerprint: "SHA256:earlier".to_owned() };
        let mut client = gateway.open(direct(server.port()), stored(VNC_PASSWORD), Some(pinned)).await;
        assert_eq!(client.expect_failure().await.kind, FailureKind::HostKeyChanged, "{types}");
    }
}

#[tokio::test]
async fn a_user_name_forbids_a_session_without_tls() {
    let gateway = Gateway::start();
    for types in ["VncAuth", "TLSVnc,VncAuth,None"] {
        let server = TigerVnc::with_security(types);
        let login = Login { user: "ana".to_owned(), ..stored(VNC_PASSWORD) };
        let failure = open(&gateway, server.port(), login).await.expect_failure().await;
        assert_eq!(failure.kind, FailureKind::Authentication, "{types}");
        assert!(failure.message.ends_with("remove the user name from the target"), "{failure}");
    }
}

#[tokio::test]
async fn anonymous_tls_falls_back_to_the_password_or_is_explained() {
    let (gateway, server) = (Gateway::start(), TigerVnc::with_security("TLSVnc,VncAuth"));
    let mut client = open(&gateway, server.port(), stored(VNC_PASSWORD)).await;
    assert!(!client.expect_connected().await);
    expect_desktop(client, server.desktop()).await;

    let server = TigerVnc::with_security("TLSVnc");
    let failure = open(&gateway, server.port(), stored(VNC_PASSWORD)).await.expect_failure().await;
    assert_eq!(failure.kind, FailureKind::Unsupported);
    assert!(failure.message.contains("(TLSVnc)") && failure.message.contains("X509Vnc"), "{failure}");
    assert_eq!(gateway.test(direct(server.port())).await, Err(failure));
}

#[tokio::test]
async fn a_browser_that_selects_another_security_type_is_refused() {
    let (gateway, server) = (Gateway::start(), TigerVnc::with_security("None"));
    let mut client = open(&gateway, server.port(), Login::default()).await;
    client.expect_connected().await;
    client.write(b"RFB 003.008\n\x02").await;
    assert!(client.expect_failure().await.message.starts_with("the browser did not accept"));
}
