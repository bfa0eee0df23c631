//! The terminal, and the ways in which a session ends.

use crate::support::{Gateway, ssh_login};
use elpis_remote_protocol::{ConsoleMessage, FailureKind, Secret, TerminalSize};
use elpis_test_devices::Sshd;

#[tokio::test]
async fn the_terminal_handles_utf8_and_resizing() {
    let (gateway, sshd) = (Gateway::start(), Sshd::start());
    let mut client = gateway.open_shell(&sshd).await;
    client.write("echo $TERM $(stty size) >&2\r").await;
    client.read_until("xterm-256color 24 80").await;

    client.send(ConsoleMessage::Resize(TerminalSize { columns: 132, rows: 43 })).await;
    client.write("stty size\r").await;
    client.read_until("43 132").await;

    // Backspace erases all bytes of the last character.
    client.write("printf '<%s>' 日本語\x7fé\r").await;
    client.read_until("<日本é>").await;
}

#[tokio::test]
async fn a_resize_during_login_applies_to_the_terminal() {
    let (gateway, sshd) = (Gateway::start(), Sshd::start());
    let mut client = gateway.open_ssh(&sshd, ssh_login(None, None)).await;
    client.message().await;
    client.send(ConsoleMessage::Resize(TerminalSize { columns: 100, rows: 30 })).await;
    client.send(ConsoleMessage::Answer { responses: vec![Secret(Sshd::PASSWORD.into())] }).await;
    client.expect_connected().await;
    client.write("stty size\r").await;
    client.read_until("30 100").await;
}

#[tokio::test]
async fn the_last_output_precedes_the_exit_status() {
    let (gateway, sshd) = (Gateway::start(), Sshd::start());
    let mut client = gateway.open_shell(&sshd).await;
    client.write("seq 100000; exit 3\r").await;
    assert_eq!(client.expect_closed().await, "the shell exited with status 3");
    assert!(client.unread.ends_with(b"99999\r\n100000\r\n"));

    let mut client = gateway.open_shell(&sshd).await;
    client.write("kill -KILL $$\r").await;
    assert_eq!(client.expect_closed().await, "the shell was terminated by signal KILL");
}

#[tokio::test]
async fn a_server_that_dies_is_a_failure() {
    let (gateway, mut sshd) = (Gateway::start(), Sshd::start());
    let mut client = gateway.open_shell(&sshd).await;
    sshd.stop();
    assert_eq!(client.expect_failure().await.kind, FailureKind::ConnectionLost);
    assert_eq!(gateway.count_sessions().await, 0);
}

#[tokio::test]
async fn a_refused_terminal_or_session_is_explained() {
    for (config, expected) in [("PermitTTY no", "allocate a terminal"), ("MaxSessions 0", "open a session")] {
        let (gateway, sshd) = (Gateway::start(), Sshd::start_with(&["ed25519"], config));
        let failure =
            gateway.open_ssh(&sshd, ssh_login(Some(Sshd::PASSWORD), None)).await.expect_failure().await;
        assert!(failure.message.ends_with(&format!("refused to {expected}")), "{failure}");
    }
}
