//! Connects to a VNC server, directly or through a repeater, and reads its protocol version.

use super::connection::{Connection, printable};
use super::repeater;
use crate::dial::dial;
use elpis_remote_protocol::policy::Policy;
use elpis_remote_protocol::{Destination, Failure, FailureKind};
use std::net::SocketAddr;
use std::ops::Range;
use std::time::Duration;
use tokio::io::AsyncReadExt;
use tokio::time::{sleep, timeout};

pub(super) const GREETING_BYTES: usize = 12;
const GREETING_TIMEOUT: Duration = Duration::from_secs(10);
/// The ports on which VNC servers offer a viewer over HTTP. The RFB port of each display is 100 higher.
const WEB_PORTS: Range<u16> = 5800..5900;
const WEB_PROBE_DELAY: Duration = Duration::from_secs(1);

/// The versions of RFB, which differ only in the handshake.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Version {
    V3_3,
    V3_7,
    V3_8,
}

impl Version {
    /// Returns the version to use with a server, or `None` if the greeting is not that of a VNC server. Apple announces
    /// 3.889 and RealVNC 4.x or 5.x, and both accept 3.8. UltraVNC's 3.4 and 3.6 are variants of 3.3.
    fn select(greeting: &[u8]) -> Option<Version> {
        let numbers = std::str::from_utf8(greeting).ok()?.strip_prefix("RFB ")?.strip_suffix('\n')?;
        let (major, minor) = numbers.split_once('.')?;
        match (major.parse::<u16>().ok()?, minor.parse::<u16>().ok()?) {
            (..3, _) => None,
            (3, ..7) => Some(Version::V3_3),
            (3, 7) => Some(Version::V3_7),
            _ => Some(Version::V3_8),
        }
    }

    pub(super) const fn greeting(self) -> &'static [u8; GREETING_BYTES] {
        match self {
            Version::V3_3 => b"RFB 003.003\n",
            Version::V3_7 => b"RFB 003.007\n",
            Version::V3_8 => b"RFB 003.008\n",
        }
    }
}

#[derive(Debug)]
pub(super) struct Greeting {
    pub(super) text: String,
    pub(super) version: Version,
}

/// Returns a connection on which the server waits for the client's version.
pub(super) async fn open(
    destination: &Destination,
    policy: &Policy,
) -> Result<(Connection, Greeting), Failure> {
    let (connection, bytes) = match &destination.repeater {
        Some(repeater) => repeater::open(repeater, destination, policy).await?,
        None => {
            let (stream, address) = dial(&destination.host, destination.port, policy).await?;
            let mut connection = Connection::new(stream, address);
            let bytes = tokio::select! {
                bytes = read(&mut connection) => bytes?,
                Some(bytes) = probe_web_server(address, policy) => bytes,
            };
            (connection, bytes)
        }
    };
    match Version::select(&bytes) {
        Some(version) => Ok((connection, Greeting { text: printable(&bytes), version })),
        None => Err(connection.failure(FailureKind::WrongProtocol, describe_other(&bytes, destination.port))),
    }
}

/// Reads a greeting. If the server speaks another protocol, this returns the beginning of what it sent instead.
pub(super) async fn read(connection: &mut Connection) -> Result<Vec<u8>, Failure> {
    let mut bytes = Vec::new();
    let receive = async {
        while bytes.len() < GREETING_BYTES && bytes.iter().zip(b"RFB ").all(|(a, b)| a == b) {
            let remaining = (GREETING_BYTES - bytes.len()) as u64;
            if (&mut connection.stream).take(remaining).read_buf(&mut bytes).await? == 0 {
                break;
            }
        }
        Ok::<(), std::io::Error>(())
    };
    let (kind, what) = match timeout(GREETING_TIMEOUT, receive).await {
        _ if !bytes.is_empty() => return Ok(bytes),
        Ok(Ok(())) => (FailureKind::ConnectionLost, "closed it without a greeting".to_owned()),
        Ok(Err(error)) => (FailureKind::ConnectionLost, format!("it failed before the greeting: {error}")),
        Err(_) => {
            (FailureKind::WrongProtocol, format!("sent no greeting within {} s", GREETING_TIMEOUT.as_secs()))
        }
    };
    Err(connection.failure(kind, format!("accepted the connection, but {what}")))
}

/// Returns the beginning of the response if a silent server on one of [`WEB_PORTS`] speaks HTTP. The request uses a
/// second connection, because the server may just be a slow VNC server.
async fn probe_web_server(address: SocketAddr, policy: &Policy) -> Option<Vec<u8>> {
    if !WEB_PORTS.contains(&address.port()) {
        return None;
    }
    sleep(WEB_PROBE_DELAY).await;
    let (stream, _) = dial(&address.ip().to_string(), address.port(), policy).await.ok()?;
    let mut connection = Connection::new(stream, address);
    connection.write(b"GET / HTTP/1.0\r\n\r\n").await.ok()?;
    let response = connection.read::<5>().await.ok()?;
    (&response == b"HTTP/").then(|| response.to_vec())
}

/// Describes a server whose greeting is not that of a VNC server.
fn describe_other(bytes: &[u8], port: u16) -> String {
    let text = printable(bytes);
    if text == repeater::GREETING {
        "is a VNC repeater, not a VNC server".to_owned()
    } else if text.starts_with("HTTP/") {
        let vnc_port = if WEB_PORTS.contains(&port) { port + 100 } else { 5900 };
        format!(
            "is a web server, such as that of a VNC server's Java viewer; VNC itself normally uses port {vnc_port}"
        )
    } else if text.starts_with("SSH-") {
        "speaks SSH, not VNC".to_owned()
    } else if bytes.starts_with(&[0xff]) {
        "speaks Telnet, not VNC".to_owned()
    } else {
        format!("is not a VNC server: its greeting begins with {text:?}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unofficial_versions_are_mapped_to_official_ones() {
        let cases = [
            (Some(Version::V3_3), &["003.003", "003.004", "003.005", "003.006"][..]),
            (Some(Version::V3_7), &["003.007"]),
            (Some(Version::V3_8), &["003.008", "003.016", "003.889", "004.001", "005.000"]),
            (None, &["000.000", "002.009", "003,008", "abc.def", ""]),
        ];
        for (expected, numbers) in cases {
            for number in numbers {
                assert_eq!(Version::select(format!("RFB {number}\n").as_bytes()), expected, "{number}");
            }
        }
    }

    #[test]
    fn other_servers_are_identified() {
        assert!(describe_other(b"HTTP/", 5800).ends_with("port 5900"));
        assert!(describe_other(b"HTTP/", 5802).ends_with("port 5902"));
        assert!(describe_other(b"HTTP/1.1 400", 80).ends_with("port 5900"));
        assert_eq!(describe_other(b"SSH-2.0-Open", 22), "speaks SSH, not VNC");
        assert_eq!(describe_other(b"\xff\xfd\x18", 23), "speaks Telnet, not VNC");
        assert!(describe_other(b"220\x1b\r\nmail", 25).ends_with("begins with \"220 mail\""));
    }
}
