//! SNMP traps, at receivers that verify them.

use crate::support::{channel, item, notification, sent};
use async_snmp::{AuthProtocol, AuthoritativeEngine, Notification, NotificationReceiver, PrivProtocol};
use elpis_notify::{Cause, Sender, Settings};
use elpis_test_devices::{free_address, unpacked_tool};
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::Command;
use tokio::time::timeout;

const RESPONSE: Duration = Duration::from_secs(20);

async fn send(port: u16, options: &str, boots: u32, module: &str) {
    let sender = Sender::new(&Settings::default(), "north", None);
    let sender = sender.with_boot_counter(Arc::new(move || Box::pin(async move { Ok(boots) })));
    let transport = sender.transport(&channel(
        &format!("snmp://elpis@127.0.0.1:{port}{options}"),
        "",
        "secret-1 secret-2",
    ));
    let result = sent(transport.unwrap().send(&notification(vec![item(12, module, "94 %")]), &[]).await);
    assert!(
        result.contains("from the SNMP engine 0x8000000004656c7069732d6e6f727468 to 127.0.0.1:"),
        "{result}"
    );
}

#[tokio::test]
async fn a_v2c_trap_has_strings_of_at_most_255_bytes() {
    let receiver = NotificationReceiver::bind("127.0.0.1:0").await.unwrap();
    let trigger = item(12, &"я".repeat(200), &"я".repeat(200));
    let resolve = elpis_notify::Item { cause: Cause::Recovered, ..trigger.clone() };
    let manager = channel(&format!("snmp://{}", receiver.local_addr()), "", "secret-1");
    sent(crate::support::send(&manager, &notification(vec![trigger, resolve])).await);
    let mut names = Vec::new();
    for trap_oid in ["1.3.6.1.2.1.88.2.0.2", "1.3.6.1.2.1.88.2.0.3"] {
        let trap = timeout(RESPONSE, receiver.recv()).await.unwrap().unwrap().notification;
        assert_eq!(trap.trap_oid().unwrap().to_string(), trap_oid);
        let strings: Vec<&str> =
            trap.varbinds().iter().filter_map(|varbind| varbind.value.as_str()).collect();
        assert!(strings.len() == 3 && strings.iter().all(|text| text.len() <= 255), "{strings:?}");
        names.push(strings[0].to_owned());
    }
    assert_eq!(names[0], names[1]);
}

#[tokio::test]
async fn threshold_is_sent_as_ascii() {
    let receiver = NotificationReceiver::bind("127.0.0.1:0").await.unwrap();
    let mut trigger = item(12, "disk /", "94\u{a0}%");
    trigger.alert.threshold = "critical at ≥ 90\u{a0}%".into();
    let manager = channel(&format!("snmp://{}", receiver.local_addr()), "", "secret-1");
    sent(crate::support::send(&manager, &notification(vec![trigger])).await);
    let trap = timeout(RESPONSE, receiver.recv()).await.unwrap().unwrap().notification;
    let strings: Vec<&str> = trap.varbinds().iter().filter_map(|varbind| varbind.value.as_str()).collect();
    assert!(strings[2].starts_with("critical: 94 %, critical at >= 90 %"), "{strings:?}");
}

#[tokio::test]
async fn a_trap_is_signed_and_encrypted_and_one_of_the_past_is_refused() {
    let own = AuthoritativeEngine::install(b"receiver".to_vec(), |_| Ok::<(), std::io::Error>(())).unwrap();
    let receiver = NotificationReceiver::builder()
        .bind("127.0.0.1:0")
        .authoritative_engine(own)
        .usm_user("elpis", |user| {
            user.auth_priv(AuthProtocol::Sha512, "secret-1", PrivProtocol::Aes256Reeder, "secret-2")
        })
        .unwrap()
        .accept_all_notifications()
        .build()
        .await
        .unwrap();
    let port = receiver.local_addr().port();
    let options = "?auth=sha512&priv=aes256";
    let heard = async || {
        let one = timeout(RESPONSE, receiver.recv()).await.unwrap().unwrap().notification;
        assert!(matches!(one, Notification::TrapV3 { .. }), "{one:?}");
        format!("{:?}", one.varbinds())
    };
    // Started again, and on another node. "past" has an old number, as a node that lost the job: it never arrives.
    for (boots, module) in [(5, "one"), (6, "two"), (9, "three"), (8, "past"), (9, "four")] {
        send(port, options, boots, module).await;
        if module != "past" {
            let heard = heard().await;
            assert!(heard.contains(&format!("{module} on db-2")), "{module}: {heard}");
        }
    }
}

/// The same at `snmptrapd`, with the lines of `docs/reference/notifications.md`.
#[tokio::test]
async fn net_snmp_takes_them() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("snmptrapd.conf");
    let lines = "createUser -e 0x8000000004656c7069732d6e6f727468 elpis SHA-256 secret-1 AES secret-2\n\
                 authUser log elpis priv\n";
    std::fs::write(&file, lines).unwrap();
    let port = free_address().port();
    let libraries = unpacked_tool(&format!("snmptrapd/usr/lib/{}-linux-gnu", std::env::consts::ARCH));
    let mut server = Command::new(unpacked_tool("snmptrapd/usr/sbin/snmptrapd"))
        .env("LD_LIBRARY_PATH", libraries)
        .kill_on_drop(true)
        .args(["-f", "-n", "-Lo", "-On", "-m", "", "-C", "-c"])
        .arg(&file)
        .arg(format!("udp:127.0.0.1:{port}"))
        .env("SNMP_PERSISTENT_DIR", folder.path())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut output = BufReader::new(server.stdout.take().unwrap()).lines();
    let mut until = async |part: &str| loop {
        let line = timeout(RESPONSE, output.next_line()).await.unwrap().unwrap().expect("snmptrapd exited");
        assert!(!line.contains("past on db-2"), "{line}");
        if line.contains(part) {
            break;
        }
    };
    until("NET-SNMP version").await;
    for (boots, module) in [(5, "one"), (6, "two"), (9, "three"), (8, "past"), (9, "four")] {
        send(port, "", boots, module).await;
        if module != "past" {
            until(&format!("{module} on db-2")).await;
        }
    }
    server.kill().await.unwrap();
}
