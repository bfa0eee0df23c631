//! The notifications that a service sends to systemd, received on a test socket in place of systemd's.

use crate::support::dev;
use std::os::unix::net::UnixDatagram;
use std::process::{Child, Command};
use std::time::{Duration, Instant};

struct Service(Child);

impl Drop for Service {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[test]
fn reports_readiness_status_and_watchdog_to_systemd() {
    expect_notifications("address-keeper", "STATUS=waiting for the node daemon");
}

#[test]
fn the_remote_gateway_reports_readiness_and_watchdog() {
    expect_notifications("remote-gateway", "READY=1");
}

/// Starts a service, and waits for its readiness, several watchdog pings and the `expected` line.
fn expect_notifications(service: &str, expected: &str) {
    const TIMEOUT: Duration = Duration::from_secs(60);
    let program = dev::program();
    let library = b"libsystemd.so";
    assert!(
        std::fs::read(&program).unwrap().windows(library.len()).any(|part| part == library),
        "the program has no systemd support; build it with --features elpis/systemd"
    );
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("notify");
    let socket = UnixDatagram::bind(&path).unwrap();
    let command = Command::new(program)
        .arg(service)
        .arg("--socket")
        .arg(folder.path().join("unused.sock"))
        .env("NOTIFY_SOCKET", &path)
        .env("WATCHDOG_USEC", "300000")
        .env_remove("WATCHDOG_PID")
        .spawn();
    let _service = Service(command.unwrap());
    let (started, mut received) = (Instant::now(), Vec::new());
    let enough = |received: &[String]| {
        let beats = received.iter().filter(|line| *line == "WATCHDOG=1").count();
        beats >= 3 && received.iter().any(|line| line == expected)
    };
    while !enough(&received) {
        let remaining = TIMEOUT.saturating_sub(started.elapsed());
        assert!(!remaining.is_zero(), "{received:?}");
        socket.set_read_timeout(Some(remaining)).unwrap();
        let mut buffer = [0; 4096];
        let length = socket.recv(&mut buffer).unwrap_or_else(|error| panic!("{error}: {received:?}"));
        received.extend(String::from_utf8_lossy(&buffer[..length]).lines().map(str::to_owned));
    }
    assert_eq!(received[0], "READY=1", "{received:?}");
}
