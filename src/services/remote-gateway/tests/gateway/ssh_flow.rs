//! Flow control in both directions.

use crate::support::{Client, Gateway, finish};
use elpis_remote_protocol::{Frame, GatewayMessage};
use elpis_test_devices::Sshd;
use std::time::Duration;

const MIB: usize = 1024 * 1024;
/// How long a transfer must make no progress to count as blocked.
const QUIET_PERIOD: Duration = Duration::from_secs(1);

/// Runs `command` with the terminal in raw mode.
async fn run_raw(client: &mut Client, command: &str) {
    client.write(format!("stty raw -echo; echo started-$((1 + 1)); {command}\r")).await;
    client.read_until("started-2\n").await;
}

fn anonymous_memory_bytes() -> usize {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:")).unwrap();
    line.trim_end_matches("kB").trim().parse::<usize>().unwrap() * 1024
}

#[tokio::test]
async fn a_large_paste_arrives_intact_while_the_device_floods_and_rekeys() {
    let (gateway, sshd) = (Gateway::start(), Sshd::start_with(&["ed25519"], "RekeyLimit 1M"));
    let mut client = gateway.open_shell(&sshd).await;
    let paste: Vec<u8> = (0..6 * MIB).map(|index| (index % 251) as u8).collect();
    run_raw(&mut client, &format!("yes & head -c {} > pasted; kill $!; exit 0", paste.len())).await;
    let Client { mut reader, mut writer, .. } = client;
    let read = async {
        loop {
            if let Frame::Message(message) = reader.read::<GatewayMessage>().await.unwrap().unwrap() {
                return message;
            }
        }
    };
    let (written, last) = finish(async { tokio::join!(writer.write_data(&paste), read) }).await;
    written.unwrap();
    assert_eq!(last, GatewayMessage::Closed { reason: "the shell exited with status 0".into() });
    assert!(std::fs::read(sshd.home().join("pasted")).unwrap() == paste);
}

#[tokio::test]
async fn a_stalled_console_blocks_only_its_own_device() {
    let (gateway, sshd) = (Gateway::start(), Sshd::start());
    let mut others = Vec::new();
    for _ in 1..50 {
        others.push(gateway.open_shell(&sshd).await);
    }
    let mut stalled = gateway.open_shell(&sshd).await;
    stalled.write("yes | tee flood\r").await;
    let produced = || std::fs::metadata(sshd.home().join("flood")).map_or(0, |file| file.len() as usize);
    finish(async {
        let mut previous = 0;
        while previous == 0 || produced() > previous {
            previous = produced();
            assert!(previous < 8 * MIB, "the gateway has accepted {previous} bytes that it cannot deliver");
            tokio::time::sleep(QUIET_PERIOD).await;
        }
    })
    .await;
    for client in &mut others {
        client.expect_shell().await;
    }
    assert_eq!(gateway.count_sessions().await, 50);
    // This includes the clients, and any tests that run at the same time.
    let memory = anonymous_memory_bytes();
    println!("device output: {} KiB; process memory: {} KiB", produced() / 1024, memory / 1024);
    assert!(memory < 100 * MIB, "{memory} bytes");

    // Ctrl-C reaches the device, and the session recovers.
    stalled.write("\x03").await;
    stalled.read_until(Sshd::PROMPT).await;
    stalled.expect_shell().await;
}

#[tokio::test]
async fn closing_the_console_ends_a_session_whose_device_accepts_no_input() {
    let (gateway, sshd) = (Gateway::start(), Sshd::start());
    let mut client = gateway.open_shell(&sshd).await;
    run_raw(&mut client, "sleep 600").await;
    let (chunk, mut accepted) = (vec![b'x'; MIB / 16], 0);
    while let Ok(written) = tokio::time::timeout(QUIET_PERIOD, client.writer.write_data(&chunk)).await {
        written.unwrap();
        accepted += chunk.len();
        assert!(accepted < 16 * MIB, "the gateway accepts input that it cannot deliver");
    }
    drop(client);
    gateway.wait_for_sessions(0).await;
    tokio::task::spawn_blocking(move || sshd.wait_for_log("Close session")).await.unwrap();
}
