//! Tests that forward records over real connections, from a fake journalctl.
#![allow(clippy::unwrap_used, clippy::expect_used)] // a failed setup step fails the test

use elpis_log_forwarder::{Config, Server, Timing, run};
use rcgen::CertifiedKey;
use rustls::ServerConfig;
use rustls::pki_types::{PrivateKeyDer, PrivatePkcs8KeyDer};
use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;
use tokio_util::sync::CancellationToken;

const TIMEOUT: Duration = Duration::from_secs(20);
const fn ms(number: u64) -> Duration {
    Duration::from_millis(number)
}
/// Timing under which no position is confirmed by elapsed time alone.
const SLOW_TIMING: Timing = Timing {
    write_timeout: TIMEOUT,
    confirm_after: Duration::from_secs(3600),
    clean_close_after: Duration::from_secs(3600),
    save_interval: ms(50),
    min_backoff: ms(10),
    max_backoff: ms(50),
    show_after: Duration::from_secs(3600),
};
/// Fake journalctl. Like the real one, it starts at the cursor's own entry and then follows forever.
const JOURNALCTL: &str = r#"#!/bin/sh
for option in "$@"; do
  case $option in --cursor=*) from=${option#*=} ;; esac
done
sed -n "/\"__CURSOR\":\"$from/,\$p" "$(dirname "$0")/entries"
exec sleep 1000
"#;

struct Fixture {
    folder: tempfile::TempDir,
    listener: TcpListener,
    acceptor: TlsAcceptor,
    config: Config,
    sha256: String,
    stop: CancellationToken,
}

impl Fixture {
    /// Creates a journal with this many entries, and a log server on the loopback interface.
    async fn new(entries: usize) -> Fixture {
        let folder = tempfile::tempdir().unwrap();
        let mut journal = String::new();
        for number in 0..entries {
            writeln!(
                journal,
                r#"{{"__CURSOR":"c{number};","__REALTIME_TIMESTAMP":"{number}","PRIORITY":"6","MESSAGE":"entry {number}."}}"#
            )
            .unwrap();
        }
        std::fs::write(folder.path().join("entries"), journal).unwrap();
        let journalctl = folder.path().join("journalctl");
        std::fs::write(&journalctl, JOURNALCTL).unwrap();
        std::fs::set_permissions(&journalctl, PermissionsExt::from_mode(0o700)).unwrap();
        let CertifiedKey { cert, signing_key } =
            rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
        let ca_file = folder.path().join("authorities.pem");
        std::fs::write(&ca_file, cert.pem()).unwrap();
        let key = PrivateKeyDer::Pkcs8(PrivatePkcs8KeyDer::from(signing_key.serialize_der()));
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let server = ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(vec![cert.der().clone()], key)
            .unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let digest = aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA256, cert.der());
        let sha256: String = digest.as_ref().iter().map(|byte| format!("{byte:02x}")).collect();
        let port = listener.local_addr().unwrap().port();
        let log_server = Server { host: "localhost".into(), port, sha256: None };
        let mut config = Config::new(log_server, folder.path().to_owned(), folder.path().join("trouble"));
        (config.journalctl, config.ca_file) = (journalctl, ca_file);
        config.timing = SLOW_TIMING;
        Fixture {
            folder,
            listener,
            acceptor: Arc::new(server).into(),
            config,
            sha256,
            stop: CancellationToken::new(),
        }
    }

    fn start_forwarder(&self) -> JoinHandle<Result<(), elpis_log_forwarder::Error>> {
        tokio::spawn(run(self.config.clone(), self.stop.clone()))
    }

    async fn accept(&self) -> std::io::Result<TlsStream<TcpStream>> {
        let (stream, _) =
            timeout(TIMEOUT, self.listener.accept()).await.expect("the forwarder did not connect")?;
        timeout(TIMEOUT, self.acceptor.accept(stream)).await.expect("the TLS handshake timed out")
    }

    async fn wait_until(&self, what: &str, condition: impl Fn(&Fixture) -> bool) {
        let started = Instant::now();
        while !condition(self) {
            assert!(started.elapsed() < TIMEOUT, "timed out waiting until {what}");
            sleep(ms(10)).await;
        }
    }

    fn shown_error(&self) -> Option<String> {
        std::fs::read_to_string(&self.config.error_file).ok()
    }

    async fn stop_forwarder(&self, forwarder: JoinHandle<Result<(), elpis_log_forwarder::Error>>) {
        self.stop.cancel();
        timeout(TIMEOUT, forwarder).await.unwrap().unwrap().unwrap();
    }

    fn saved_position(&self) -> Option<String> {
        std::fs::read_to_string(Path::new(self.folder.path()).join("position")).ok()
    }
}

/// Reads `count` frames and returns their messages.
async fn read_messages(stream: &mut TlsStream<TcpStream>, count: usize) -> Vec<String> {
    let mut found = Vec::new();
    while found.len() < count {
        let mut length = Vec::new();
        loop {
            let byte = timeout(TIMEOUT, stream.read_u8()).await.expect("no record arrived").unwrap();
            match byte {
                b' ' => break,
                digit => length.push(digit),
            }
        }
        let length: usize = String::from_utf8(length).unwrap().parse().unwrap();
        let mut record = vec![0; length];
        timeout(TIMEOUT, stream.read_exact(&mut record)).await.expect("the record is incomplete").unwrap();
        let record = String::from_utf8(record).unwrap();
        found.push(record.split_once('\u{feff}').unwrap().1.to_owned());
    }
    found
}

/// Closes the connection cleanly and accepts the next one, until the forwarder resumes at the last of 100
/// entries. This shows that all earlier entries are confirmed.
async fn wait_until_resumes_at_last_entry(fixture: &Fixture, mut stream: TlsStream<TcpStream>) {
    let mut delay = ms(100);
    loop {
        sleep(delay).await;
        let _ = stream.shutdown().await;
        stream = fixture.accept().await.unwrap();
        if read_messages(&mut stream, 1).await == ["entry 99."] {
            return;
        }
        read_messages(&mut stream, 99).await;
        delay *= 2;
        assert!(delay < TIMEOUT, "the position was never confirmed");
    }
}

#[tokio::test]
async fn sends_journal_in_order_and_resends_after_disconnect() {
    let mut fixture = Fixture::new(5000).await;
    fixture.config.server.sha256 = Some(fixture.sha256.clone());
    let forwarder = fixture.start_forwarder();
    let mut first = fixture.accept().await.unwrap();
    let received = read_messages(&mut first, 1200).await;
    assert!(received.iter().enumerate().all(|(n, text)| *text == format!("entry {n}.")));
    drop(first);
    // Nothing on the broken connection was confirmed, so all entries arrive, including those that were
    // already sent.
    let mut second = fixture.accept().await.unwrap();
    let all: Vec<String> = read_messages(&mut second, 5000).await;
    assert_eq!((all[0].as_str(), all.iter().collect::<BTreeSet<_>>().len()), ("entry 0.", 5000));
    fixture.stop_forwarder(forwarder).await;
    assert_eq!(fixture.saved_position(), None);
}

#[tokio::test]
async fn resumes_at_saved_position_and_verifies_the_server() {
    let mut fixture = Fixture::new(100).await;
    std::fs::write(fixture.folder.path().join("position"), "1 c89;\n").unwrap();
    // The certificate is issued for this host by a trusted CA.
    let forwarder = fixture.start_forwarder();
    let mut stream = fixture.accept().await.unwrap();
    assert_eq!(read_messages(&mut stream, 11).await.first().map(String::as_str), Some("entry 89."));
    fixture.stop_forwarder(forwarder).await;
    assert_eq!(fixture.saved_position().as_deref(), Some("1 c89;\n"));
    // Reject a certificate for another host, and one that does not match the pinned fingerprint.
    for (host, sha256) in [("127.0.0.1", None), ("localhost", Some("00".repeat(32)))] {
        fixture.stop = CancellationToken::new();
        (fixture.config.server.host, fixture.config.server.sha256) = (host.to_owned(), sha256);
        let forwarder = fixture.start_forwarder();
        let refused = match fixture.accept().await {
            // With TLS 1.3, the client's rejection arrives after the handshake.
            Ok(mut stream) => {
                timeout(TIMEOUT, stream.read_u8()).await.expect("the connection stayed open").is_err()
            }
            Err(_) => true,
        };
        assert!(refused, "{host}");
        fixture.stop_forwarder(forwarder).await;
    }
}

#[tokio::test]
async fn does_not_resend_after_clean_close() {
    let mut fixture = Fixture::new(100).await;
    fixture.config.timing.clean_close_after = ms(100);
    let forwarder = fixture.start_forwarder();
    let mut stream = fixture.accept().await.unwrap();
    read_messages(&mut stream, 100).await;
    wait_until_resumes_at_last_entry(&fixture, stream).await;
    fixture.stop_forwarder(forwarder).await;
    assert_eq!(fixture.saved_position().as_deref(), Some("1 c99;\n"));
}

#[tokio::test]
async fn oversized_entry_does_not_block_others() {
    let fixture = Fixture::new(10).await;
    let entries = fixture.folder.path().join("entries");
    let text = std::fs::read_to_string(&entries).unwrap();
    std::fs::write(&entries, text.replace("entry 4.", &"x".repeat(3 << 20))).unwrap();
    let forwarder = fixture.start_forwarder();
    let mut stream = fixture.accept().await.unwrap();
    let all = read_messages(&mut stream, 9).await;
    assert_eq!((all[3].as_str(), all[4].as_str(), all[8].as_str()), ("entry 3.", "entry 5.", "entry 9."));
    fixture.stop_forwarder(forwarder).await;
}

#[tokio::test]
async fn persistent_error_is_shown_until_delivery_is_confirmed() {
    let mut fixture = Fixture::new(10).await;
    fixture.config.timing = Timing { show_after: ms(200), confirm_after: ms(300), ..SLOW_TIMING };
    let forwarder = fixture.start_forwarder();
    // The server accepts each connection, reads the first record and closes, so no delivery is confirmed.
    let started = Instant::now();
    let mut tries = 0;
    while fixture.shown_error().is_none() {
        assert!(started.elapsed() < TIMEOUT, "no error was shown");
        let mut stream = fixture.accept().await.unwrap();
        read_messages(&mut stream, 1).await;
        tries += 1;
    }
    assert!(tries > 3, "the error was shown after only {tries} attempts");
    let shown = fixture.shown_error().unwrap();
    assert!(
        shown.starts_with("no confirmed log delivery since 2") && shown.contains("localhost:"),
        "{shown}"
    );
    let mut stream = fixture.accept().await.unwrap();
    read_messages(&mut stream, 10).await;
    fixture.wait_until("the error is cleared", |fixture| fixture.shown_error().is_none()).await;
    fixture
        .wait_until("the position is saved", |fixture| fixture.saved_position().as_deref() == Some("1 c9;\n"))
        .await;
    fixture.stop_forwarder(forwarder).await;
}

#[tokio::test]
async fn unwritable_data_directory_does_not_stop_forwarding() {
    let mut fixture = Fixture::new(100).await;
    fixture.config.data_dir = fixture.folder.path().join("none");
    fixture.config.timing.confirm_after = ms(50);
    let forwarder = fixture.start_forwarder();
    let mut stream = fixture.accept().await.unwrap();
    read_messages(&mut stream, 100).await;
    // The position is eventually confirmed, although it cannot be saved.
    wait_until_resumes_at_last_entry(&fixture, stream).await;
    fixture.stop_forwarder(forwarder).await;
}

#[tokio::test]
async fn missing_ca_file_is_reported_and_fatal() {
    let mut fixture = Fixture::new(1).await;
    fixture.config.ca_file = fixture.folder.path().join("none.pem");
    let error = timeout(TIMEOUT, fixture.start_forwarder()).await.unwrap().unwrap().unwrap_err();
    assert!(error.to_string().contains("cannot use"), "{error}");
    assert!(fixture.shown_error().is_some_and(|shown| shown.contains("cannot use")));
}
