//! Fetches backlogs from a collection point: over loopback, over a slow link, and while the polling node is killed.

use crate::dev::{DevCluster, POLL_INTERVAL, all_shards_owned, is_up};
use crate::report::Report;
use anyhow::{Context, Result, ensure};
use elpis_test_devices::free_address;
use sqlx::mysql::MySqlPool;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Stdio;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::process::{Child, Command};
use tokio::task::JoinSet;
use tokio::time::sleep;

const FILES: usize = 10_000;
const SLOW_LINK_FILES: usize = 3_000;
const FILE_BYTES: usize = 2_048;
const AGENTS: usize = 500;
const KILLS: u64 = 10;
/// Number of files that each polling node fetches before it is killed.
const FILES_PER_KILL: usize = 400;
const SLOW_LINK_RTT_MS: u64 = 50;
/// Round-trip delay while the cluster recovers from a kill, which saves the backlog for the remaining kills.
const RECOVERY_RTT_MS: u64 = 1_000;
const TIMEOUT: Duration = Duration::from_secs(120);
/// How long the number of stored samples must stay the same before the missing ones count as lost.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);
/// The same for a complete set of samples, which a duplicate could still follow.
const SETTLE_TIME: Duration = Duration::from_secs(3);

pub(crate) async fn run(program: &Path, report: &mut Report) -> Result<()> {
    let dev = DevCluster::up(program, 3, false)?;
    let pool = dev.database().await?;
    for (name, files, rtt_ms, target) in
        [("near", FILES, 0, 1_000.0), ("far", SLOW_LINK_FILES, SLOW_LINK_RTT_MS, 100.0)]
    {
        let point = CollectionPoint::start(program, name, files).await?;
        let proxy = DelayProxy::start(point.address, rtt_ms).await?;
        point.add_to(&dev, if rtt_ms == 0 { point.address } else { proxy.address })?;
        // Includes the time until the sync job notices the remote, which is up to a second.
        let start = Instant::now();
        point.wait_until_at_most(0).await?;
        let rate = files as f64 / start.elapsed().as_secs_f64();
        let (lost, duplicates) = point.count_errors(&pool).await?;
        report.add_row(
            format!("sync: draining {files} files of 2 KiB with {rtt_ms} ms of added round-trip delay"),
            &format!("≥ {target} files/s"),
            format!("{rate:.0} files/s; {lost} lost, {duplicates} stored twice"),
            rate >= target && lost + duplicates == 0,
        );
        dev.run(&["sync", "delete", name])?;
    }

    let point = CollectionPoint::start(program, "killed", FILES).await?;
    let proxy = DelayProxy::start(point.address, SLOW_LINK_RTT_MS).await?;
    point.add_to(&dev, proxy.address)?;
    for kill in 1..=KILLS {
        kill_polling_node(&dev, &point, &proxy, kill).await.with_context(|| format!("kill {kill}"))?;
    }
    proxy.set_rtt_ms(0);
    point.wait_until_at_most(0).await?;
    let (lost, duplicates) = point.count_errors(&pool).await?;
    report.add_row(
        format!("sync: {FILES} files at a collection point, the polling node killed {KILLS} times"),
        "0 lost, 0 stored twice",
        format!("{lost} lost, {duplicates} stored twice"),
        lost + duplicates == 0,
    );
    pool.close().await;
    Ok(())
}

/// Kills the polling node in the middle of a transfer, and restarts it after the failover.
async fn kill_polling_node(
    dev: &DevCluster,
    point: &CollectionPoint,
    proxy: &DelayProxy,
    kill: u64,
) -> Result<()> {
    proxy.set_rtt_ms(SLOW_LINK_RTT_MS);
    point.wait_until_at_most(point.waiting()?.saturating_sub(FILES_PER_KILL)).await?;
    // Spreads the kills over the phases of a batch: fetching, storing and removing.
    sleep(Duration::from_millis(kill * 90)).await;
    let node = connected_node(dev, proxy.address).await?;
    dev.run(&["dev", "kill", &node])?;
    proxy.set_rtt_ms(RECOVERY_RTT_MS);
    let waiting = point.waiting()?;
    ensure!(waiting > 0, "the backlog was empty before the kill");
    println!("kill {kill}: {node}, with {waiting} files waiting");
    let has_failed_over = |status: &_| all_shards_owned(status) && !is_up(status, &node);
    dev.wait_until("the node's work has been taken over", &node, Instant::now(), TIMEOUT, has_failed_over)
        .await?;
    dev.run(&["dev", "start", &node])?;
    dev.wait_until("the node is back", "", Instant::now(), TIMEOUT, |status| is_up(status, &node))
        .await
        .map(drop)
}

/// Returns the node that has a connection to this address, according to the kernel.
async fn connected_node(dev: &DevCluster, address: SocketAddr) -> Result<String> {
    let start = Instant::now();
    loop {
        let output = Command::new("ss").args(["-Htnp", "dst", &address.to_string()]).output().await?;
        let sockets = String::from_utf8_lossy(&output.stdout);
        let process = dev.processes()?.into_iter().find(|(_, pid)| sockets.contains(&format!("pid={pid},")));
        let owns =
            |node: &&str| process.as_ref().is_some_and(|(command, _)| command.contains(&format!("/{node}/")));
        if let Some(node) = ["n1", "n2", "n3"].into_iter().find(owns) {
            return Ok(node.to_owned());
        }
        ensure!(start.elapsed() < TIMEOUT, "no node connects to the collection point");
        sleep(POLL_INTERVAL).await;
    }
}

/// A standalone Tentacle server with a backlog. Each report has one sample, whose value is the report's number.
struct CollectionPoint {
    /// The name of the remote, and the prefix of its agents' names.
    name: &'static str,
    files: usize,
    address: SocketAddr,
    _server: Child,
    storage: tempfile::TempDir,
}

impl CollectionPoint {
    async fn start(program: &Path, name: &'static str, files: usize) -> Result<CollectionPoint> {
        let storage = tempfile::Builder::new().prefix("elpis-proof").tempdir()?;
        for number in 0..files {
            let agent = format!("{name}-{}", number % AGENTS);
            let start = format!(
                "<agent_data agent_name='{agent}' interval='300'>\
                 <module><name>number</name><type>generic_data</type><data>{number}</data></module>"
            );
            let end = "</agent_data>\n";
            let content = format!("{start:width$}{end}", width = FILE_BYTES - end.len());
            std::fs::write(storage.path().join(format!("{agent}.{number}.data")), content)?;
        }
        let address = free_address();
        let mut command = Command::new(program);
        command.args([
            "tentacle-server",
            "-q",
            "-I",
            "-o",
            "-a",
            "127.0.0.1",
            "-p",
            &address.port().to_string(),
        ]);
        let server =
            command.arg("-s").arg(storage.path()).stdout(Stdio::null()).kill_on_drop(true).spawn()?;
        let start = Instant::now();
        while TcpStream::connect(address).await.is_err() {
            ensure!(start.elapsed() < STALL_TIMEOUT, "the collection point does not listen on {address}");
            sleep(POLL_INTERVAL).await;
        }
        Ok(CollectionPoint { name, files, address, _server: server, storage })
    }

    fn add_to(&self, dev: &DevCluster, address: SocketAddr) -> Result<()> {
        dev.run(&["sync", "add", self.name, &address.to_string(), "--interval", "1"]).map(drop)
    }

    fn reports(&self) -> Result<impl Iterator<Item = std::fs::DirEntry>> {
        let entries = std::fs::read_dir(self.storage.path())?.flatten();
        Ok(entries.filter(|entry| entry.file_name().as_encoded_bytes().ends_with(b".data")))
    }

    fn waiting(&self) -> Result<usize> {
        Ok(self.reports()?.count())
    }

    async fn wait_until_at_most(&self, files: usize) -> Result<()> {
        let start = Instant::now();
        while self.reports()?.nth(files).is_some() {
            ensure!(
                start.elapsed() < TIMEOUT,
                "{} files are still waiting at {}",
                self.waiting()?,
                self.name
            );
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Waits until the database has settled, and returns the numbers of missing and of surplus samples.
    async fn count_errors(&self, pool: &MySqlPool) -> Result<(i64, i64)> {
        const COUNT_SAMPLES: &str = "SELECT COUNT(*), COUNT(DISTINCT d.data) FROM tagent_data d \
            JOIN tagent_module m USING (id_agent_module) JOIN tagent a ON a.id_agent = m.id_agent \
            WHERE a.name LIKE CONCAT(?, '-%')";
        let (mut last, mut since) = ((0, 0), Instant::now());
        loop {
            let counts: (i64, i64) = sqlx::query_as(COUNT_SAMPLES).bind(self.name).fetch_one(pool).await?;
            if counts != last {
                (last, since) = (counts, Instant::now());
            }
            let lost = i64::try_from(self.files)? - counts.1;
            if since.elapsed() > if lost == 0 { SETTLE_TIME } else { STALL_TIMEOUT } {
                return Ok((lost, counts.0 - counts.1));
            }
            sleep(POLL_INTERVAL * 10).await;
        }
    }
}

/// A TCP proxy that adds latency without limiting the bandwidth. It stops on drop.
struct DelayProxy {
    address: SocketAddr,
    rtt_ms: Arc<AtomicU64>,
    _listener: JoinSet<()>,
}

impl DelayProxy {
    async fn start(target: SocketAddr, rtt_ms: u64) -> Result<DelayProxy> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let (address, rtt_ms) = (listener.local_addr()?, Arc::new(AtomicU64::new(rtt_ms)));
        let (mut task, shared_rtt_ms) = (JoinSet::new(), Arc::clone(&rtt_ms));
        task.spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                tokio::spawn(proxy_connection(client, target, Arc::clone(&shared_rtt_ms)));
            }
        });
        Ok(DelayProxy { address, rtt_ms, _listener: task })
    }

    fn set_rtt_ms(&self, rtt_ms: u64) {
        self.rtt_ms.store(rtt_ms, Relaxed);
    }
}

async fn proxy_connection(
    client: TcpStream,
    target: SocketAddr,
    rtt_ms: Arc<AtomicU64>,
) -> std::io::Result<()> {
    // The TCP handshake takes a round trip too.
    sleep(Duration::from_millis(rtt_ms.load(Relaxed))).await;
    let server = TcpStream::connect(target).await?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let ((from_client, to_client), (from_server, to_server)) = (client.into_split(), server.into_split());
    tokio::join!(forward(from_client, to_server, &rtt_ms), forward(from_server, to_client, &rtt_ms));
    Ok(())
}

/// Copies one direction of a connection. Like a network, it still delivers what a killed sender has written.
async fn forward(mut from: OwnedReadHalf, mut to: OwnedWriteHalf, rtt_ms: &AtomicU64) {
    let (sender, mut in_flight) = tokio::sync::mpsc::channel(256);
    let receive = async move {
        let mut buffer = vec![0; 65_536];
        while let Ok(length @ 1..) = from.read(&mut buffer).await {
            let due = tokio::time::Instant::now() + Duration::from_millis(rtt_ms.load(Relaxed)) / 2;
            if sender.send((due, buffer[..length].to_vec())).await.is_err() {
                break;
            }
        }
    };
    let deliver = async move {
        while let Some((due, bytes)) = in_flight.recv().await {
            tokio::time::sleep_until(due).await;
            if to.write_all(&bytes).await.is_err() {
                break;
            }
        }
    };
    tokio::join!(receive, deliver);
}
