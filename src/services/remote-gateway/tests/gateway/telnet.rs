//! Telnet sessions with a real `telnetd`, and with scripted servers for what it cannot show.

use crate::support::{Client, Gateway, destination, finish, start_greeter};
use elpis_remote_protocol::{
    ConsoleMessage, FailureKind, Frame, GatewayMessage, Login, Protocol, TerminalSize,
};
use elpis_test_devices::{Telnetd, free_port};
use nix::sys::socket::{MsgFlags, send};
use std::os::fd::AsRawFd;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

const WILL_ECHO: &[u8] = b"\xff\xfb\x01";

async fn open(gateway: &Gateway, port: u16) -> Client {
    let mut client = gateway.open(destination(Protocol::Telnet, port), Login::default(), None).await;
    assert!(!client.expect_connected().await, "Telnet is not encrypted");
    client
}

async fn open_shell(gateway: &Gateway, telnetd: &Telnetd) -> Client {
    let mut client = open(gateway, telnetd.port()).await;
    client.read_until(Telnetd::PROMPT).await;
    client
}

/// Opens a session in which the test plays the device.
async fn open_scripted(gateway: &Gateway) -> (Client, TcpStream) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let client = open(gateway, listener.local_addr().unwrap().port()).await;
    (client, listener.accept().await.unwrap().0)
}

/// Makes the gateway stop its local echo, and reads its negotiation.
async fn enable_echo(device: &mut TcpStream) {
    device.write_all(WILL_ECHO).await.unwrap();
    finish(device.read_exact(&mut [0; 12])).await.unwrap();
}

#[tokio::test]
async fn a_shell_gets_the_terminal_type_its_size_and_utf8() {
    let (gateway, telnetd) = (Gateway::start(), Telnetd::start());
    let mut client = open_shell(&gateway, &telnetd).await;
    client.write("echo $TERM $(stty size) $(printf %s 'é€' | wc -m)\r").await;
    let output = client.read_until(Telnetd::PROMPT).await;
    // The server echoes the command exactly once.
    assert_eq!(
        output,
        "echo $TERM $(stty size) $(printf %s 'é€' | wc -m)\r\nxterm-256color 24 80 2\r\ndevice> "
    );

    client.send(ConsoleMessage::Resize(TerminalSize { columns: 255, rows: 50 })).await;
    client.write("stty size\r").await;
    assert_eq!(client.read_until(Telnetd::PROMPT).await, "stty size\r\n50 255\r\ndevice> ");

    client.write("exit\r").await;
    assert_eq!(client.expect_closed().await, "the device closed the connection");
}

#[tokio::test]
async fn the_command_byte_passes_in_both_directions() {
    let (gateway, telnetd) = (Gateway::start(), Telnetd::start());
    let mut client = open_shell(&gateway, &telnetd).await;
    client.write(b"printf %s 'a\xffb' | od -An -tx1; printf 'c\\377d'\r").await;
    client.read_until("61 ff 62\r\n").await;
    assert_eq!(client.read_until(Telnetd::PROMPT).await, "c\u{fffd}ddevice> ");
}

#[tokio::test]
async fn ctrl_c_stops_a_program_that_prints_without_pause() {
    let (gateway, telnetd) = (Gateway::start(), Telnetd::start());
    let mut client = open_shell(&gateway, &telnetd).await;
    client.write("yes\r").await;
    client.read_until("y\r\ny\r\n").await;
    client.write("\x03").await;
    client.read_until("^C").await;
    client.expect_shell().await;
}

#[tokio::test]
async fn the_connection_test_returns_the_first_text() {
    let (gateway, telnetd) = (Gateway::start(), Telnetd::start());
    let test = |port| gateway.test(destination(Protocol::Telnet, port));
    assert_eq!(test(telnetd.port()).await.unwrap(), Telnetd::GREETING);
    assert_eq!(test(start_greeter(b"\xff\xfb\x01\r\nlogin: ").await).await.unwrap(), "login:");
    assert_eq!(test(start_greeter(b"").await).await.unwrap(), "");
    assert_eq!(test(free_port()).await.unwrap_err().kind, FailureKind::Refused);

    let failure = test(start_greeter(b"SSH-2.0-Test\r\n").await).await.unwrap_err();
    assert_eq!(failure.kind, FailureKind::WrongProtocol);
    assert!(failure.message.contains("speaks SSH"), "{failure}");
}

#[tokio::test]
async fn the_connection_test_fails_if_the_device_closes_without_text() {
    let (gateway, listener) = (Gateway::start(), TcpListener::bind("127.0.0.1:0").await.unwrap());
    let test = gateway.test(destination(Protocol::Telnet, listener.local_addr().unwrap().port()));
    let (result, ()) = tokio::join!(test, async { drop(listener.accept().await.unwrap()) });
    assert_eq!(result.unwrap_err().kind, FailureKind::ConnectionLost);
}

#[tokio::test]
async fn a_device_that_does_not_negotiate_gets_plain_lines_and_local_echo() {
    let gateway = Gateway::start();
    let (mut client, mut device) = open_scripted(&gateway).await;
    client.write("help\r").await;
    assert_eq!(client.read_until("\n").await, "help\r\n");
    drop(client);
    let mut received = Vec::new();
    finish(device.read_to_end(&mut received)).await.unwrap();
    assert_eq!(received, b"help\r\n");
    gateway.wait_for_sessions(0).await;
}

#[tokio::test]
async fn urgent_data_neither_corrupts_nor_delays_the_output() {
    let gateway = Gateway::start();
    let (mut client, device) = open_scripted(&gateway).await;
    device.set_nodelay(true).unwrap();
    // The gateway shares this thread, so everything has arrived before it reads.
    for (bytes, flags) in [(&b"before\xff\xf2"[..], MsgFlags::MSG_OOB), (b"after", MsgFlags::empty())] {
        assert_eq!(send(device.as_raw_fd(), bytes, flags), Ok(bytes.len()));
    }
    assert_eq!(client.read_until("after").await, "beforeafter");
}

#[tokio::test]
async fn a_stalled_browser_stops_the_device_but_not_the_input() {
    const LIMIT: usize = 256 << 20;
    let gateway = Gateway::start();
    let (mut client, mut device) = open_scripted(&gateway).await;
    enable_echo(&mut device).await;
    let (chunk, mut sent) = (vec![b'x'; 64 * 1024], 0);
    while let Ok(length) = tokio::time::timeout(Duration::from_millis(500), device.write(&chunk)).await {
        sent += length.unwrap();
        assert!(sent < LIMIT, "the gateway buffers without a limit");
    }
    client.write("\x03").await;
    assert_eq!(finish(device.read_u8()).await.unwrap(), 3);

    drop(device);
    client.expect_closed().await;
    assert_eq!(client.unread.len(), sent);
}

#[tokio::test]
async fn a_paste_larger_than_all_buffers_is_echoed_completely() {
    const LENGTH: usize = 16 << 20;
    let gateway = Gateway::start();
    let (client, mut device) = open_scripted(&gateway).await;
    enable_echo(&mut device).await;
    tokio::spawn(async move {
        let (mut reader, mut writer) = device.split();
        tokio::io::copy(&mut reader, &mut writer).await
    });
    let Client { mut reader, mut writer, .. } = client;
    let paste: Vec<u8> = (14..=255).cycle().take(LENGTH).collect();
    let receive = async {
        let mut echo = Vec::new();
        while echo.len() < LENGTH {
            match reader.read::<GatewayMessage>().await.unwrap() {
                Some(Frame::Data(data)) => echo.extend_from_slice(&data),
                other => panic!("expected data, got {other:?}"),
            }
        }
        echo
    };
    let (written, echo) = finish(async { tokio::join!(writer.write_data(&paste), receive) }).await;
    written.unwrap();
    assert!(echo == paste, "the echo differs from the paste");
}
