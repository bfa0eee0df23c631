//! Syslog (RFC 5424) over UDP, TCP or TLS: one record for each change.

use crate::body::truncate;
use crate::notification::{Entry, State};
use crate::{Notification, Outcome, Properties, Transport};
use elpis_monitor::alert::{SyslogSnmpProtocol, SyslogSnmpTarget};
use elpis_tls::outbound::Outbound;
use futures_util::future::BoxFuture;
use jiff::Timestamp;
use std::io;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{UdpSocket, lookup_host};
use tokio::time::timeout;

const SEND_TIMEOUT: Duration = Duration::from_secs(20);
/// How long to wait for the server to reset the connection after the last record.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);
const FACILITY_DAEMON: u8 = 3;
/// The sizes that receivers should accept: RFC 5426, 3.2 for UDP and RFC 5425, 4.3.1 for streams.
const MAX_DATAGRAM_BYTES: usize = 2_048;
const MAX_FRAME_BYTES: usize = 8_192;

#[derive(Debug)]
pub(crate) struct SyslogTransport {
    server: SyslogSnmpTarget,
    outbound: Result<Outbound, String>,
}

impl SyslogTransport {
    pub(crate) fn new(server: SyslogSnmpTarget, outbound: Result<Outbound, String>) -> SyslogTransport {
        SyslogTransport { server, outbound }
    }

    async fn send_datagrams(&self, notification: &Notification, name: &str) -> Result<String, Outcome> {
        let unsent = |error: io::Error| Outcome::unsent(format!("{name}: {error}"));
        let address =
            lookup_host((self.server.host.as_str(), self.server.port)).await.map_err(unsent)?.next();
        let address = address.ok_or_else(|| unsent(io::Error::other("the name has no address")))?;
        let socket =
            UdpSocket::bind(if address.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" }).await.map_err(unsent)?;
        socket.connect(address).await.map_err(unsent)?;
        for entry in notification.history() {
            socket.send(record(notification, &entry, MAX_DATAGRAM_BYTES).as_bytes()).await.map_err(unsent)?;
        }
        Ok(format!("sent to {name}, which does not acknowledge"))
    }

    /// Sends records with octet counting (RFC 6587, 3.4.1).
    async fn send_frames(&self, notification: &Notification, name: &str) -> Result<String, Outcome> {
        let outbound = self.outbound.as_ref().map_err(Outcome::unsent)?;
        let stream = outbound
            .connect(
                &self.server.host,
                self.server.port,
                self.server.protocol == SyslogSnmpProtocol::SyslogTls,
            )
            .await;
        let mut stream = stream.map_err(|why| Outcome::unsent(format!("{name}: {why}")))?;
        let records =
            notification.history().into_iter().map(|entry| record(notification, &entry, MAX_FRAME_BYTES));
        let frames: String = records.map(|record| format!("{} {record}", record.len())).collect();
        let unconfirmed = |error: io::Error| Outcome::unconfirmed(format!("{name}: {error}"));
        stream.write_all(frames.as_bytes()).await.map_err(unconfirmed)?;
        stream.shutdown().await.map_err(unconfirmed)?;
        // A server that rejects the client does so now, with a reset or a TLS alert.
        match timeout(CLOSE_TIMEOUT, stream.read(&mut [0; 1])).await {
            Ok(Err(error)) if error.kind() != io::ErrorKind::UnexpectedEof => Err(unconfirmed(error)),
            _ => Ok(format!("sent to {name}")),
        }
    }
}

impl Transport for SyslogTransport {
    fn properties(&self) -> Properties {
        Properties { concurrency: 16, ..Properties::default() }
    }

    fn send<'a>(&'a self, notification: &'a Notification, _: &'a [String]) -> BoxFuture<'a, Outcome> {
        Box::pin(async {
            let name = format!("{}:{}", self.server.host, self.server.port);
            let send = async {
                match self.server.protocol {
                    SyslogSnmpProtocol::SyslogUdp => self.send_datagrams(notification, &name).await,
                    _ => self.send_frames(notification, &name).await,
                }
            };
            match timeout(SEND_TIMEOUT, send).await {
                Ok(result) => result.map_or_else(|failure| failure, Outcome::Sent),
                Err(_) => {
                    Outcome::unconfirmed(format!("{name}: not sent within {} s", SEND_TIMEOUT.as_secs()))
                }
            }
        })
    }
}

fn record(notification: &Notification, entry: &Entry, max_bytes: usize) -> String {
    let severity = match entry.state {
        State::Critical => 2,
        state if state.is_trigger() => 4,
        _ => 5,
    };
    let host: String = notification.cluster.chars().filter(char::is_ascii_graphic).take(255).collect();
    let host = if host.is_empty() { "-" } else { &host };
    let notes: String = entry.notes.iter().map(|note| format!(" {note}.")).collect();
    let text = format!(
        "<{}>1 {:.3} {host} elpis - alert - \u{feff}{}{}: {} ({}){notes}",
        FACILITY_DAEMON * 8 + severity,
        Timestamp::now(),
        notification.repeat_marker(),
        entry.state.label(),
        entry.subject,
        entry.detail
    );
    let link = if entry.link.is_empty() { String::new() } else { format!(" {}", entry.link) };
    truncate(&text, max_bytes.saturating_sub(link.len()), char::len_utf8) + &link
}
