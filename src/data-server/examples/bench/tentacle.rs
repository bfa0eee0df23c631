//! Measures how many reports per second the Tentacle server accepts durably, with one connection per report.

#[path = "../../../console/tests/console/support/free_port.rs"]
mod free_port;

use crate::fake::{ME, NodeAgent};
use crate::load::{Load, SENDERS, Way, connector};
use crate::null_server;
use crate::process::Process;
use crate::report::{Report, percentile};
use crate::reports::AGENTS;
use anyhow::{Context, Result, anyhow, ensure};
use aws_lc_rs::digest::{SHA256, digest};
use elpis_store::testdb::TestDb;
pub(crate) use free_port::free_address;
use std::ffi::OsStr;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::net::TcpStream;

pub(crate) const SIZE: usize = 2_048;
const BAR: f64 = 5_000.0;
/// Timeout for a server to open its port.
const PATIENCE: Duration = Duration::from_secs(20);
/// Number of rounds per server. Servers alternate because the machine's speed drifts.
pub(crate) const TURNS: u32 = 3;

/// A Tentacle server with its fake node daemon and data directory.
pub(crate) struct Server {
    pub(crate) process: Process,
    pub(crate) address: SocketAddr,
    pub(crate) spool_address: SocketAddr,
    pub(crate) node: Arc<NodeAgent>,
    pub(crate) folder: tempfile::TempDir,
}

impl Server {
    /// Starts a server with a new fake node daemon. `extra_args` are passed to the server.
    pub(crate) async fn start(program: &Path, db: &TestDb, more: &[&OsStr]) -> Result<Server> {
        Server::of(program, NodeAgent::serve_on(ME, db.endpoint()), more).await
    }

    /// Starts the server of the given node.
    pub(crate) async fn of(program: &Path, node: Arc<NodeAgent>, more: &[&OsStr]) -> Result<Server> {
        let folder = tempfile::Builder::new().prefix("elpis-bench").tempdir()?;
        let made = ["genpkey", "-algorithm", "EC", "-pkeyopt", "ec_paramgen_curve:P-256", "-out", "node.key"];
        openssl(folder.path(), &made)?;
        let [address, spool_address] = [free_address(), free_address()];
        let [listen, spool_listen] = [address.to_string(), spool_address.to_string()];
        let mut arguments: Vec<&OsStr> = vec!["tentacle-server".as_ref(), "--socket".as_ref()];
        arguments.extend([node.socket.as_os_str(), "--data".as_ref(), folder.path().as_os_str()]);
        arguments.extend(["--listen", &listen, "--spool-listen", &spool_listen].map(OsStr::new));
        arguments.extend(more);
        let process = Process::start(program, &arguments)?;
        for address in [address, spool_address] {
            open(address).await?;
        }
        Ok(Server { process, address, spool_address, node, folder })
    }

    /// Returns the CPU time used so far, in seconds.
    pub(crate) fn cpu_s(&self) -> f64 {
        self.process.cpu_s()
    }

    /// Returns the number of bytes that the server has written to files.
    pub(crate) fn written(&self) -> u64 {
        self.process.written()
    }

    /// Returns the SPKI pin of the node's key.
    pub(crate) fn pin(&self) -> Result<String> {
        let key = openssl(self.folder.path(), &["pkey", "-in", "node.key", "-pubout", "-outform", "DER"])?;
        Ok(digest(&SHA256, &key).as_ref().iter().map(|byte| format!("{byte:02x}")).collect())
    }
}

fn openssl(folder: &Path, arguments: &[&str]) -> Result<Vec<u8>> {
    let done = Command::new("openssl").args(arguments).current_dir(folder).output().context("openssl")?;
    ensure!(done.status.success(), "openssl: {}", String::from_utf8_lossy(&done.stderr));
    Ok(done.stdout)
}

/// Waits until `address` accepts connections.
pub(crate) async fn open(address: SocketAddr) -> Result<()> {
    let begin = Instant::now();
    while TcpStream::connect(address).await.is_err() {
        ensure!(
            begin.elapsed() < PATIENCE,
            "nothing is listening on {address} after {} s",
            PATIENCE.as_secs()
        );
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    Ok(())
}

/// Returns a file with dummy content, which the Tentacle server accepts without parsing.
pub(crate) fn plain_file(number: u32) -> (String, Vec<u8>) {
    (format!("agent-{}.{number}.data", number % AGENTS), vec![b'x'; SIZE])
}

pub(crate) async fn run(program: &Path, seconds: u64, report: &mut Report) -> Result<()> {
    let [files, most, p99_ms] = accepted(program, seconds, Way::Plain).await?;
    report.rates.push(("files/s over Tentacle", files));
    report.row(
        format!(
            "Tentacle server, {SIZE}-byte files, one connection each, {SENDERS} concurrent senders, durable"
        ),
        &format!("{BAR:.0} per second, or 80 % of a null server; p99 50 ms"),
        format!("{files:.0} of {most:.0} per second, {:.0} %; p99 {p99_ms:.0} ms", 100.0 * files / most),
        (files >= BAR || files >= 0.8 * most) && p99_ms <= 50.0,
    );
    Ok(())
}

/// Runs the same measurement as [`run`] over TLS.
pub(crate) async fn tls(program: &Path, seconds: u64, report: &mut Report) -> Result<()> {
    let [files, most, p99_ms] = accepted(program, seconds, Way::Tls(connector()?)).await?;
    report.rates.push(("files/s over Tentacle with TLS", files));
    report.row(
        format!("Tentacle server with TLS, one handshake per file, {SENDERS} concurrent senders"),
        "80 % of a null server with TLS",
        format!("{files:.0} of {most:.0} per second, {:.0} %; p99 {p99_ms:.0} ms", 100.0 * files / most),
        files >= 0.8 * most,
    );
    Ok(())
}

/// Measures the real server and the null server alternately. Returns the medians of the real server's files
/// per second, the null server's files per second, and the real server's p99 latency in milliseconds.
async fn accepted(program: &Path, seconds: u64, way: Way) -> Result<[f64; 3]> {
    let db = TestDb::fresh().await.map_err(|e| anyhow!(e))?;
    let is_tls = matches!(way, Way::Tls(_));
    let more: &[&OsStr] = if is_tls { &["--tls".as_ref()] } else { &[] };
    let server = Server::start(program, &db, more).await?;
    let bare = free_address();
    let _bare = null_server::start(bare, is_tls.then_some(server.folder.path()))?;
    open(bare).await?;
    let load = |address| Load { address, way: way.clone(), report: plain_file };
    let (time, mut first) = (Duration::from_secs(seconds) / TURNS, 0);
    let (mut most, mut files, mut p99s) = (Vec::new(), Vec::new(), Vec::new());
    for _ in 0..TURNS {
        let answered = load(bare).run(time, first).await?;
        let before_s = server.cpu_s();
        let sent = load(server.address).run(time, first).await?;
        let cpu_us = (server.cpu_s() - before_s) * 1e6 / f64::from(sent.reports);
        println!(
            "{:.0} files/s accepted, p99 {:.1} ms, {cpu_us:.0} us of CPU per file; null server: {:.0}",
            sent.per_s, sent.p99_ms, answered.per_s
        );
        most.push(answered.per_s);
        files.push(sent.per_s);
        p99s.push(sent.p99_ms);
        first += sent.reports;
    }
    Ok([files, most, p99s].map(|figures| percentile(&figures, 50.0)))
}
