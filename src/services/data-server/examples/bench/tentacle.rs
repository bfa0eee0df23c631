//! Measures how many reports per second the Tentacle server accepts durably, with one connection per report.

use crate::fake::{FakeNodeDaemon, ME};
use crate::load::{Load, Protocol, SENDERS, connector};
use crate::null_server;
use crate::process::Process;
use crate::report::{Report, percentile};
use crate::reports::AGENTS;
use anyhow::{Context, Result, anyhow, ensure};
use aws_lc_rs::digest::{SHA256, digest};
use elpis_store::testdb::TestDb;
use elpis_test_devices::free_address;
use std::ffi::OsStr;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::net::TcpStream;

pub(crate) const FILE_BYTES: usize = 2_048;
const TARGET_RATE: f64 = 5_000.0;
/// Timeout for a server to open its port.
const LISTEN_TIMEOUT: Duration = Duration::from_secs(20);
/// Number of rounds per server. Servers alternate because the machine's speed drifts.
pub(crate) const ROUNDS: u32 = 3;

/// A Tentacle server with its fake node daemon and data directory.
pub(crate) struct Server {
    pub(crate) process: Process,
    pub(crate) address: SocketAddr,
    pub(crate) spool_address: SocketAddr,
    pub(crate) node: Arc<FakeNodeDaemon>,
    pub(crate) dir: tempfile::TempDir,
}

impl Server {
    /// Starts a server with a new fake node daemon. `extra_args` are passed to the server.
    pub(crate) async fn start(program: &Path, db: &TestDb, extra_args: &[&OsStr]) -> Result<Server> {
        Server::start_on(program, FakeNodeDaemon::serve_on(ME, db.endpoint()), extra_args).await
    }

    /// Starts the server of the given node.
    pub(crate) async fn start_on(
        program: &Path,
        node: Arc<FakeNodeDaemon>,
        extra_args: &[&OsStr],
    ) -> Result<Server> {
        let dir = tempfile::Builder::new().prefix("elpis-bench").tempdir()?;
        let genpkey_args =
            ["genpkey", "-algorithm", "EC", "-pkeyopt", "ec_paramgen_curve:P-256", "-out", "node.key"];
        openssl(dir.path(), &genpkey_args)?;
        let [address, spool_address] = [free_address(), free_address()];
        let [listen, spool_listen] = [address.to_string(), spool_address.to_string()];
        let mut arguments: Vec<&OsStr> = vec!["tentacle-server".as_ref(), "--socket".as_ref()];
        arguments.extend([node.socket.as_os_str(), "--data".as_ref(), dir.path().as_os_str()]);
        arguments.extend(["--listen", &listen, "--spool-listen", &spool_listen].map(OsStr::new));
        arguments.extend(extra_args);
        let process = Process::start(program, &arguments)?;
        for address in [address, spool_address] {
            wait_for_listener(address).await?;
        }
        Ok(Server { process, address, spool_address, node, dir })
    }

    /// Returns the CPU time used so far, in seconds.
    pub(crate) fn cpu_s(&self) -> f64 {
        self.process.cpu_s()
    }

    /// Returns the number of bytes that the server has written to files.
    pub(crate) fn bytes_written(&self) -> u64 {
        self.process.bytes_written()
    }

    /// Returns the SPKI pin of the node's key.
    pub(crate) fn pin(&self) -> Result<String> {
        let key = openssl(self.dir.path(), &["pkey", "-in", "node.key", "-pubout", "-outform", "DER"])?;
        Ok(digest(&SHA256, &key).as_ref().iter().map(|byte| format!("{byte:02x}")).collect())
    }
}

fn openssl(dir: &Path, arguments: &[&str]) -> Result<Vec<u8>> {
    let output = Command::new("openssl").args(arguments).current_dir(dir).output().context("openssl")?;
    ensure!(output.status.success(), "openssl: {}", String::from_utf8_lossy(&output.stderr));
    Ok(output.stdout)
}

/// Waits until `address` accepts connections.
pub(crate) async fn wait_for_listener(address: SocketAddr) -> Result<()> {
    let started = Instant::now();
    while TcpStream::connect(address).await.is_err() {
        ensure!(
            started.elapsed() < LISTEN_TIMEOUT,
            "nothing is listening on {address} after {} s",
            LISTEN_TIMEOUT.as_secs()
        );
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    Ok(())
}

/// Returns a file with dummy content, which the Tentacle server accepts without parsing.
pub(crate) fn dummy_file(number: u32) -> (String, Vec<u8>) {
    (format!("agent-{}.{number}.data", number % AGENTS), vec![b'x'; FILE_BYTES])
}

pub(crate) async fn run(program: &Path, seconds: u64, report: &mut Report) -> Result<()> {
    let [files, baseline, p99_ms] = measure(program, seconds, Protocol::Plain).await?;
    report.rates.push(("files/s over Tentacle", files));
    report.add_row(
        format!("Tentacle server, {FILE_BYTES}-byte files, one connection each, {SENDERS} concurrent senders, durable"),
        &format!("{TARGET_RATE:.0} per second, or 80 % of a null server; p99 50 ms"),
        format!("{files:.0} of {baseline:.0} per second, {:.0} %; p99 {p99_ms:.0} ms", 100.0 * files / baseline),
        (files >= TARGET_RATE || files >= 0.8 * baseline) && p99_ms <= 50.0,
    );
    Ok(())
}

/// Runs the same measurement as [`run`] over TLS.
pub(crate) async fn run_tls(program: &Path, seconds: u64, report: &mut Report) -> Result<()> {
    let [files, baseline, p99_ms] = measure(program, seconds, Protocol::Tls(connector()?)).await?;
    report.rates.push(("files/s over Tentacle with TLS", files));
    report.add_row(
        format!("Tentacle server with TLS, one handshake per file, {SENDERS} concurrent senders"),
        "80 % of a null server with TLS",
        format!(
            "{files:.0} of {baseline:.0} per second, {:.0} %; p99 {p99_ms:.0} ms",
            100.0 * files / baseline
        ),
        files >= 0.8 * baseline,
    );
    Ok(())
}

/// Measures the real server and the null server alternately. Returns the medians of the real server's files
/// per second, the null server's files per second, and the real server's p99 latency in milliseconds.
async fn measure(program: &Path, seconds: u64, protocol: Protocol) -> Result<[f64; 3]> {
    let db = TestDb::fresh().await.map_err(|e| anyhow!(e))?;
    let is_tls = matches!(protocol, Protocol::Tls(_));
    let extra_args: &[&OsStr] = if is_tls { &["--tls".as_ref()] } else { &[] };
    let server = Server::start(program, &db, extra_args).await?;
    let null_address = free_address();
    let _null_server = null_server::start(null_address, is_tls.then_some(server.dir.path()))?;
    wait_for_listener(null_address).await?;
    let load = |address| Load { address, protocol: protocol.clone(), report: dummy_file };
    let (duration, mut first) = (Duration::from_secs(seconds) / ROUNDS, 0);
    let (mut baseline, mut files, mut p99s) = (Vec::new(), Vec::new(), Vec::new());
    for _ in 0..ROUNDS {
        let null_stats = load(null_address).run(duration, first).await?;
        let before_s = server.cpu_s();
        let sent = load(server.address).run(duration, first).await?;
        let cpu_us = (server.cpu_s() - before_s) * 1e6 / f64::from(sent.reports);
        println!(
            "{:.0} files/s accepted, p99 {:.1} ms, {cpu_us:.0} us of CPU per file; null server: {:.0}",
            sent.per_s, sent.p99_ms, null_stats.per_s
        );
        baseline.push(null_stats.per_s);
        files.push(sent.per_s);
        p99s.push(sent.p99_ms);
        first += sent.reports;
    }
    Ok([files, baseline, p99s].map(|samples| percentile(&samples, 50.0)))
}
