//! The handshake between two proxies, which precedes the forwarded bytes. The request consists of a version,
//! a type letter and an epoch, and the response is one byte. Requests for the history database use lower-case
//! type letters.

use elpis_node_api::DatabaseKind;
use std::io::{Error, ErrorKind, Result};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

const VERSION: u8 = 1;
const LENGTH: usize = 10;

/// The kind of connection that a peer requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ask {
    /// A connection to the primary of this epoch.
    Statements { epoch: u64 },
    /// A connection for replicating from this server.
    Replication,
    /// A copy of this server's files.
    Copy,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Answer {
    Welcome,
    Refused,
}

impl Ask {
    fn bytes(self, of: DatabaseKind) -> [u8; LENGTH] {
        let (kind, epoch) = match self {
            Ask::Statements { epoch } => (b'S', epoch),
            Ask::Replication => (b'R', 0),
            Ask::Copy => (b'C', 0),
        };
        let kind = match of {
            DatabaseKind::Main => kind,
            DatabaseKind::History => kind.to_ascii_lowercase(),
        };
        let mut bytes = [0; LENGTH];
        (bytes[0], bytes[1]) = (VERSION, kind);
        bytes[2..].copy_from_slice(&epoch.to_be_bytes());
        bytes
    }

    fn read(bytes: [u8; LENGTH]) -> Option<(DatabaseKind, Ask)> {
        let mut epoch = [0; 8];
        epoch.copy_from_slice(&bytes[2..]);
        let epoch = u64::from_be_bytes(epoch);
        let of = match bytes[1].is_ascii_lowercase() {
            true => DatabaseKind::History,
            false => DatabaseKind::Main,
        };
        let ask = match (bytes[0], bytes[1].to_ascii_uppercase()) {
            (VERSION, b'S') => Ask::Statements { epoch },
            (VERSION, b'R') => Ask::Replication,
            (VERSION, b'C') => Ask::Copy,
            _ => return None,
        };
        Some((of, ask))
    }
}

pub(super) async fn send(to: &mut (impl AsyncWrite + Unpin), of: DatabaseKind, ask: Ask) -> Result<()> {
    to.write_all(&ask.bytes(of)).await?;
    to.flush().await
}

pub(super) async fn asked(from: &mut (impl AsyncRead + Unpin)) -> Result<(DatabaseKind, Ask)> {
    let mut bytes = [0; LENGTH];
    from.read_exact(&mut bytes).await?;
    let odd = || {
        Error::new(
            ErrorKind::InvalidData,
            "invalid handshake: the peer is not a database proxy, or uses a different protocol version",
        )
    };
    Ask::read(bytes).ok_or_else(odd)
}

pub(super) async fn reply(to: &mut (impl AsyncWrite + Unpin), answer: Answer) -> Result<()> {
    to.write_all(&[u8::from(answer == Answer::Refused)]).await?;
    to.flush().await
}

pub(super) async fn answer(from: &mut (impl AsyncRead + Unpin)) -> Result<Answer> {
    let mut byte = [0];
    from.read_exact(&mut byte).await?;
    Ok(if byte == [0] { Answer::Welcome } else { Answer::Refused })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_come_back_and_others_are_refused() {
        for ask in [Ask::Statements { epoch: 7 }, Ask::Replication, Ask::Copy] {
            for of in DatabaseKind::ALL {
                assert_eq!(Ask::read(ask.bytes(of)), Some((of, ask)));
            }
        }
        // The encoding must stay readable by older proxies.
        assert_eq!(Ask::Statements { epoch: 7 }.bytes(DatabaseKind::Main), *b"\x01S\0\0\0\0\0\0\0\x07");
        let mut bytes = Ask::Copy.bytes(DatabaseKind::Main);
        bytes[0] = 2;
        assert_eq!(Ask::read(bytes), None, "an unknown version must be rejected");
        assert_eq!(Ask::read([1, b'x', 0, 0, 0, 0, 0, 0, 0, 0]), None);
    }
}
