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
const PATIENCE: Duration = Duration::from_secs(30);
/// Maximum size of a Zabbix server's response, in bytes.
const ANSWER: u64 = 4_096;

/// Function that returns the file name and content of the report with the given number.
pub(crate) type Report = fn(u32) -> (String, Vec<u8>);

/// The protocol used to send a report.
#[derive(Clone)]
pub(crate) enum Way {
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
    let mut config = client::that(Verifier::any())?.as_ref().clone();
    config.resumption = Resumption::disabled();
    Ok(Arc::new(config).into())
}

/// A workload: the server address, the protocol and the reports to send.
#[derive(Clone)]
pub(crate) struct Load {
    pub(crate) address: SocketAddr,
    pub(crate) way: Way,
    pub(crate) report: Report,
}

/// Statistics of the reports that the server acknowledged.
pub(crate) struct Sent {
    pub(crate) reports: u32,
    pub(crate) per_s: f64,
    /// 99th percentile of the time to send one report, in milliseconds.
    pub(crate) p99_ms: f64,
}

impl Load {
    /// Sends reports for `duration`, starting with report number `first`.
    pub(crate) async fn run(&self, time: Duration, first: u32) -> Result<Sent> {
        let next = Arc::new(AtomicU32::new(first));
        let begin = Instant::now();
        let senders = (0..SENDERS).map(|_| {
            let (load, next) = (self.clone(), next.clone());
            tokio::spawn(async move {
                let mut took = Vec::new();
                while begin.elapsed() < time {
                    let begin = Instant::now();
                    load.send(next.fetch_add(1, Ordering::Relaxed)).await?;
                    took.push(begin.elapsed());
                }
                Ok::<_, anyhow::Error>(took)
            })
        });
        let mut took = Vec::new();
        for sender in senders.collect::<Vec<_>>() {
            took.extend(sender.await??);
        }
        let per_s = took.len() as f64 / begin.elapsed().as_secs_f64();
        took.sort_unstable();
        let p99 = took.get(took.len() * 99 / 100).context("nothing was sent")?;
        Ok(Sent { reports: u32::try_from(took.len())?, per_s, p99_ms: p99.as_secs_f64() * 1000.0 })
    }

    /// Sends the reports with the given numbers sequentially.
    pub(crate) async fn each(&self, numbers: std::ops::Range<u32>) -> Result<()> {
        for number in numbers {
            self.send(number).await?;
        }
        Ok(())
    }

    async fn send(&self, number: u32) -> Result<()> {
        let report = (self.report)(number);
        timeout(PATIENCE, self.hand_over(report))
            .await
            .context("the server did not accept a report within 30 s")?
    }

    async fn hand_over(&self, (name, content): (String, Vec<u8>)) -> Result<()> {
        let stream = TcpStream::connect(self.address).await?;
        stream.set_nodelay(true)?;
        match &self.way {
            Way::Plain => tentacle(stream, &name, &content).await,
            Way::Tls(connector) => {
                let stream = connector.connect(ServerName::try_from("localhost")?, stream).await?;
                tentacle(stream, &name, &content).await
            }
            Way::Zabbix => zabbix(stream, &content).await,
        }
    }
}

async fn tentacle(mut stream: impl AsyncRead + AsyncWrite + Unpin, name: &str, content: &[u8]) -> Result<()> {
    let offer = format!("SEND <{name}> SIZE {}\n", content.len());
    for part in [offer.as_bytes(), content] {
        stream.write_all(part).await?;
        stream.flush().await?;
        let mut said = [0; 8];
        stream.read_exact(&mut said).await?;
        ensure!(&said == b"SEND OK\n", "{name}: {}", String::from_utf8_lossy(&said));
    }
    stream.write_all(b"QUIT\n").await?;
    Ok(stream.flush().await?)
}

/// Sends one Zabbix request. Request and response both consist of `ZBXD`, flags, a length and JSON.
async fn zabbix(mut stream: TcpStream, content: &[u8]) -> Result<()> {
    let length = u64::try_from(content.len())?.to_le_bytes();
    stream.write_all(&[b"ZBXD\x01", &length[..], content].concat()).await?;
    let mut header = [0; 13];
    stream.read_exact(&mut header).await?;
    let mut said = String::new();
    stream.take(ANSWER).read_to_string(&mut said).await?;
    ensure!(said.contains("failed: 0"), "Zabbix did not accept all values: {said}");
    Ok(())
}
