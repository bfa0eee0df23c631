//! Load generator that opens one connection per report. The same generator is used for every server under
//! test.

use anyhow::{Context, Result, ensure};
use elpis_tls::{Verifier, client};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::client::Resumption;
use tokio_rustls::rustls::pki_types::ServerName;

/// Number of concurrent senders.
pub(crate) const SENDERS: usize = 64;
/// Timeout for sending one report.
const SEND_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum size of a Zabbix server's response, in bytes.
const MAX_RESPONSE_BYTES: u64 = 4_096;

/// Function that returns the file name and content of the report with the given number.
pub(crate) type ReportGenerator = fn(u32) -> (String, Vec<u8>);

/// The protocol used to send a report.
#[derive(Clone)]
pub(crate) enum Protocol {
    /// Tentacle without TLS.
    Plain,
    /// Tentacle over TLS.
    Tls(TlsConnector),
    /// The Zabbix protocol, as used by active Zabbix agents.
    Zabbix,
}

/// Returns a TLS connector that performs a full handshake for every connection, because agents start a new
/// client process for each report.
pub(crate) fn connector() -> Result<TlsConnector> {
    let mut config = client::with_verifier(Verifier::accept_any())?.as_ref().clone();
    config.resumption = Resumption::disabled();
    Ok(Arc::new(config).into())
}

/// A workload: the server address, the protocol and the reports to send.
#[derive(Clone)]
pub(crate) struct Load {
    pub(crate) address: SocketAddr,
    pub(crate) protocol: Protocol,
    pub(crate) report: ReportGenerator,
}

/// Statistics of the reports that the server acknowledged.
pub(crate) struct LoadStats {
    pub(crate) reports: u32,
    pub(crate) per_s: f64,
    /// 99th percentile of the time to send one report, in milliseconds.
    pub(crate) p99_ms: f64,
}

impl Load {
    /// Sends reports for `duration`, starting with report number `first`.
    pub(crate) async fn run(&self, duration: Duration, first: u32) -> Result<LoadStats> {
        let next = Arc::new(AtomicU32::new(first));
        let started = Instant::now();
        let senders = (0..SENDERS).map(|_| {
            let (load, next) = (self.clone(), next.clone());
            tokio::spawn(async move {
                let mut latencies = Vec::new();
                while started.elapsed() < duration {
                    let started = Instant::now();
                    load.send(next.fetch_add(1, Ordering::Relaxed)).await?;
                    latencies.push(started.elapsed());
                }
                Ok::<_, anyhow::Error>(latencies)
            })
        });
        let mut latencies = Vec::new();
        for sender in senders.collect::<Vec<_>>() {
            latencies.extend(sender.await??);
        }
        let per_s = latencies.len() as f64 / started.elapsed().as_secs_f64();
        latencies.sort_unstable();
        let p99 = latencies.get(latencies.len() * 99 / 100).context("nothing was sent")?;
        Ok(LoadStats { reports: u32::try_from(latencies.len())?, per_s, p99_ms: p99.as_secs_f64() * 1000.0 })
    }

    /// Sends the reports with the given numbers sequentially.
    pub(crate) async fn send_sequentially(&self, numbers: std::ops::Range<u32>) -> Result<()> {
        for number in numbers {
            self.send(number).await?;
        }
        Ok(())
    }

    async fn send(&self, number: u32) -> Result<()> {
        let report = (self.report)(number);
        timeout(SEND_TIMEOUT, self.transmit(report))
            .await
            .context("the server did not accept a report within 30 s")?
    }

    async fn transmit(&self, (name, content): (String, Vec<u8>)) -> Result<()> {
        let stream = TcpStream::connect(self.address).await?;
        stream.set_nodelay(true)?;
        match &self.protocol {
            Protocol::Plain => send_tentacle(stream, &name, &content).await,
            Protocol::Tls(connector) => {
                let stream = connector.connect(ServerName::try_from("localhost")?, stream).await?;
                send_tentacle(stream, &name, &content).await
            }
            Protocol::Zabbix => send_zabbix(stream, &content).await,
        }
    }
}

pub(crate) async fn send_tentacle(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    name: &str,
    content: &[u8],
) -> Result<()> {
    let request = format!("SEND <{name}> SIZE {}\n", content.len());
    for part in [request.as_bytes(), content] {
        stream.write_all(part).await?;
        stream.flush().await?;
        let mut response = [0; 8];
        stream.read_exact(&mut response).await?;
        ensure!(&response == b"SEND OK\n", "{name}: {}", String::from_utf8_lossy(&response));
    }
    stream.write_all(b"QUIT\n").await?;
    Ok(stream.flush().await?)
}

/// Sends one Zabbix request. Request and response both consist of `ZBXD`, flags, a length and JSON.
async fn send_zabbix(mut stream: TcpStream, content: &[u8]) -> Result<()> {
    let length = u64::try_from(content.len())?.to_le_bytes();
    stream.write_all(&[b"ZBXD\x01", &length[..], content].concat()).await?;
    let mut header = [0; 13];
    stream.read_exact(&mut header).await?;
    let mut response = String::new();
    stream.take(MAX_RESPONSE_BYTES).read_to_string(&mut response).await?;
    ensure!(response.contains("failed: 0"), "Zabbix did not accept all values: {response}");
    Ok(())
}
