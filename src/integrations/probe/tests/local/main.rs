//! Tests probes against listeners on 127.0.0.0/8.
#![allow(clippy::unwrap_used, clippy::expect_used)] // test helpers are outside #[test] functions

mod certificate;
mod dns;
mod http;
mod metrics;
mod network_failures;
mod snmp;
mod snmp_agent;
mod snmp_faults;
mod snmp_values;
mod snmpd;
#[path = "../../../../../tests/tests/system/support/snmptrap.rs"]
mod snmptrap;
mod tls;

use elpis_monitor::{Check, ModuleType};
use elpis_probe::{Limits, Outcome, Prober};
use std::{
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    time::{Duration, Instant},
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, UdpSocket},
};

fn prober() -> Prober {
    let limits = Limits {
        tcp_timeout: Duration::from_secs(2),
        icmp_timeout: Duration::from_secs(2),
        snmp_timeout: Duration::from_millis(300),
        ..Limits::default()
    };
    Prober::new(limits, Arc::new(|| true))
}

fn kind(name: &str) -> ModuleType {
    ModuleType::from_name(name).unwrap()
}

/// Starts a server that sends `greeting`, replies to each line with `respond(line)` and keeps the connection
/// open.
async fn start_server(greeting: &'static str, respond: fn(&str) -> &'static str) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            tokio::spawn(async move {
                let _ = stream.write_all(greeting.as_bytes()).await;
                let mut buffer = [0; 1024];
                while let Ok(n @ 1..) = stream.read(&mut buffer).await {
                    let line = String::from_utf8_lossy(&buffer[..n]).into_owned();
                    let text = respond(&line);
                    if text == "close" {
                        return;
                    }
                    let _ = stream.write_all(text.as_bytes()).await;
                }
            });
        }
    });
    address
}

fn smtp(line: &str) -> &'static str {
    match line {
        "HELO x\r\n" => "250 Hello\r\n",
        "QUIT\r\n" => "221 bye\r\n",
        "COUNT\r\n" => "17.5\r\n",
        _ => "500 what\r\n",
    }
}

#[tokio::test]
async fn tcp_boolean_runs_exchanges_and_stops_at_expected_text() {
    let address = start_server("220 ready\r\n", smtp).await;
    let start = Instant::now();
    for (send, expect, expected) in [
        ("", "", "1"),
        ("", "READY", "1"),
        ("HELO x^M|QUIT^M", "^2[25]0|221", "1"),
        ("|HELO x^M|QUIT^M", "220|^250|^221", "1"),
    ] {
        let check =
            Check { port: address.port(), send: send.into(), expect: expect.into(), ..Check::default() };
        let result = prober().run(&check, kind("remote_tcp_proc"), "127.0.0.1").await;
        assert_eq!(result.outcome, Outcome::Data(expected.into()), "{send} {expect}");
    }
    assert!(
        start.elapsed() < Duration::from_secs(2),
        "the server never closes the connection, so the probe must stop when the expected text arrives"
    );
    let check = Check { port: address.port(), expect: "nothing".into(), timeout_s: 1, ..Check::default() };
    let result = prober().run(&check, kind("remote_tcp_proc"), "127.0.0.1").await;
    assert_eq!(result.outcome, Outcome::Data("0".into()));
}

#[tokio::test]
async fn pattern_over_step_limit_is_error_not_down() {
    let address = start_server("xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx", smtp).await;
    let check = Check { port: address.port(), expect: r"(x+x+)+\1y".into(), ..Check::default() };
    let outcome = prober().run(&check, kind("remote_tcp_proc"), "127.0.0.1").await.outcome;
    assert!(matches!(&outcome, Outcome::Error(why) if why.contains("too many steps")), "{outcome:?}");
}

#[tokio::test]
async fn tcp_returns_numeric_and_text_values() {
    let address = start_server("", smtp).await;
    let check =
        Check { port: address.port(), send: "COUNT^M".into(), expect: "\\n".into(), ..Check::default() };
    let number = prober().run(&check, kind("remote_tcp"), "localhost").await;
    assert_eq!(number.outcome, Outcome::Data("17.5\r\n".trim().into()));
    let text = prober().run(&check, kind("remote_tcp_string"), "127.0.0.1").await;
    assert_eq!(text.outcome, Outcome::Data("17.5\r\n".into()));
    let non_numeric = Check { send: "HELO x^M".into(), ..check };
    let bad = prober().run(&non_numeric, kind("remote_tcp"), "127.0.0.1").await;
    assert!(matches!(bad.outcome, Outcome::Error(_)));
}

#[tokio::test]
async fn refused_connection_is_zero_for_booleans_and_error_for_values() {
    let port = elpis_test_devices::free_port();
    let check = Check { port, ..Check::default() };
    assert_eq!(
        prober().run(&check, kind("remote_tcp_proc"), "127.0.0.1").await.outcome,
        Outcome::Data("0".into())
    );
    assert!(matches!(prober().run(&check, kind("remote_tcp"), "127.0.0.1").await.outcome, Outcome::Error(_)));
    let no_port = Check::default();
    assert!(matches!(
        prober().run(&no_port, kind("remote_tcp_proc"), "127.0.0.1").await.outcome,
        Outcome::Error(_)
    ));
    assert!(matches!(prober().run(&check, kind("remote_tcp_proc"), "").await.outcome, Outcome::Error(_)));
}

#[tokio::test]
async fn sends_nothing_without_lease() {
    let address = start_server("", smtp).await;
    let lease_checks = Arc::new(AtomicUsize::new(0));
    let counter = Arc::clone(&lease_checks);
    let prober =
        Prober::new(Limits::default(), Arc::new(move || counter.fetch_add(1, Ordering::SeqCst) > 100));
    for name in ["remote_tcp_proc", "remote_udp_proc", "remote_snmp"] {
        let check = Check { port: address.port(), oid: "1.3.6.1.2.1.1.3.0".into(), ..Check::default() };
        assert_eq!(prober.run(&check, kind(name), "127.0.0.1").await.outcome, Outcome::Cancelled, "{name}");
    }
    assert_eq!(lease_checks.load(Ordering::SeqCst), 3);
}

#[tokio::test]
async fn checks_lease_before_each_send() {
    let address = start_server("220\r\n", smtp).await;
    let is_valid = Arc::new(AtomicBool::new(true));
    let lease = Arc::clone(&is_valid);
    // The lease is valid for the connection attempt and expires afterwards.
    let prober = Prober::new(Limits::default(), Arc::new(move || lease.swap(false, Ordering::SeqCst)));
    let check =
        Check { port: address.port(), send: "HELO x^M".into(), expect: "250".into(), ..Check::default() };
    assert_eq!(prober.run(&check, kind("remote_tcp_proc"), "127.0.0.1").await.outcome, Outcome::Cancelled);
}

#[tokio::test]
async fn udp_handles_responses_and_timeouts() {
    let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let port = socket.local_addr().unwrap().port();
    tokio::spawn(async move {
        let mut buffer = [0; 512];
        while let Ok((n, from)) = socket.recv_from(&mut buffer).await {
            if &buffer[..n] == b"COUNT" {
                let _ = socket.send_to(b"42", from).await;
            }
        }
    });
    let check = Check { port, send: "COUNT".into(), ..Check::default() };
    assert_eq!(
        prober().run(&check, kind("remote_udp"), "127.0.0.1").await.outcome,
        Outcome::Data("42".into())
    );
    assert_eq!(
        prober().run(&check, kind("remote_udp_proc"), "127.0.0.1").await.outcome,
        Outcome::Data("1".into())
    );
    let silent = Check { send: "other".into(), timeout_s: 1, ..check };
    assert_eq!(
        prober().run(&silent, kind("remote_udp_proc"), "127.0.0.1").await.outcome,
        Outcome::Data("0".into())
    );
}

#[tokio::test]
async fn icmp_pings_two_thousand_local_addresses() {
    let prober = Arc::new(prober());
    let start = Instant::now();
    let tasks: Vec<_> = (0..2000_u32)
        .map(|i| {
            let prober = Arc::clone(&prober);
            tokio::spawn(async move {
                let target = format!("127.1.{}.{}", i / 250, 1 + i % 250);
                prober.run(&Check::default(), kind("remote_icmp_proc"), &target).await.outcome
            })
        })
        .collect();
    let mut answered = 0;
    for task in tasks {
        match task.await.unwrap() {
            Outcome::Data(text) => answered += usize::from(text == "1"),
            Outcome::Error(text) => panic!("{text}"),
            Outcome::Cancelled => panic!("the lease is valid, so the probe must not be cancelled"),
        }
    }
    assert_eq!(answered, 2000, "after {:?}", start.elapsed());
    let rtt = prober.run(&Check::default(), kind("remote_icmp"), "127.0.0.1").await;
    let Outcome::Data(ms) = rtt.outcome else { panic!("{rtt:?}") };
    assert!(ms.parse::<f64>().unwrap() < 1000.0);
}
