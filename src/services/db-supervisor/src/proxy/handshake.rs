//! The handshake between two proxies, which precedes the forwarded bytes. The request consists of a version,
//! a type letter and an epoch, and the response is one byte. Requests for the history database use lower-case
//! type letters.

use elpis_node_api::DatabaseKind;
use std::io::{Error, ErrorKind, Result};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

const PROTOCOL_VERSION: u8 = 1;
const REQUEST_LEN: usize = 10;

/// The kind of connection that a peer requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PeerRequest {
    /// A connection to the primary of this epoch.
    Statements { epoch: u64 },
    /// A connection for replicating from this server.
    Replication,
    /// A copy of this server's files.
    Seed,
    /// A connection for SQL reports, if this server is a replica.
    Reports,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PeerResponse {
    Accepted,
    Rejected,
}

impl PeerRequest {
    fn encode(self, database: DatabaseKind) -> [u8; REQUEST_LEN] {
        let (kind, epoch) = match self {
            PeerRequest::Statements { epoch } => (b'S', epoch),
            PeerRequest::Replication => (b'R', 0),
            PeerRequest::Seed => (b'C', 0),
            PeerRequest::Reports => (b'Q', 0),
        };
        let kind = match database {
            DatabaseKind::Main => kind,
            DatabaseKind::History => kind.to_ascii_lowercase(),
        };
        let mut bytes = [0; REQUEST_LEN];
        (bytes[0], bytes[1]) = (PROTOCOL_VERSION, kind);
        bytes[2..].copy_from_slice(&epoch.to_be_bytes());
        bytes
    }

    fn decode(bytes: [u8; REQUEST_LEN]) -> Option<(DatabaseKind, PeerRequest)> {
        let mut epoch = [0; 8];
        epoch.copy_from_slice(&bytes[2..]);
        let epoch = u64::from_be_bytes(epoch);
        let database = match bytes[1].is_ascii_lowercase() {
            true => DatabaseKind::History,
            false => DatabaseKind::Main,
        };
        let request = match (bytes[0], bytes[1].to_ascii_uppercase()) {
            (PROTOCOL_VERSION, b'S') => PeerRequest::Statements { epoch },
            (PROTOCOL_VERSION, b'R') => PeerRequest::Replication,
            (PROTOCOL_VERSION, b'C') => PeerRequest::Seed,
            (PROTOCOL_VERSION, b'Q') => PeerRequest::Reports,
            _ => return None,
        };
        Some((database, request))
    }
}

pub(super) async fn send_request(
    to: &mut (impl AsyncWrite + Unpin),
    database: DatabaseKind,
    request: PeerRequest,
) -> Result<()> {
    to.write_all(&request.encode(database)).await?;
    to.flush().await
}

pub(super) async fn read_request(from: &mut (impl AsyncRead + Unpin)) -> Result<(DatabaseKind, PeerRequest)> {
    let mut bytes = [0; REQUEST_LEN];
    from.read_exact(&mut bytes).await?;
    let invalid = || {
        Error::new(
            ErrorKind::InvalidData,
            "invalid handshake: the peer is not a database proxy, or uses a different protocol version",
        )
    };
    PeerRequest::decode(bytes).ok_or_else(invalid)
}

pub(super) async fn send_response(to: &mut (impl AsyncWrite + Unpin), response: PeerResponse) -> Result<()> {
    to.write_all(&[u8::from(response == PeerResponse::Rejected)]).await?;
    to.flush().await
}

pub(super) async fn read_response(from: &mut (impl AsyncRead + Unpin)) -> Result<PeerResponse> {
    let mut byte = [0];
    from.read_exact(&mut byte).await?;
    Ok(if byte == [0] { PeerResponse::Accepted } else { PeerResponse::Rejected })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_round_trip_and_invalid_ones_are_rejected() {
        for request in [PeerRequest::Statements { epoch: 7 }, PeerRequest::Replication, PeerRequest::Seed] {
            for database in DatabaseKind::ALL {
                assert_eq!(PeerRequest::decode(request.encode(database)), Some((database, request)));
            }
        }
        // The encoding must stay readable by older proxies.
        assert_eq!(
            PeerRequest::Statements { epoch: 7 }.encode(DatabaseKind::Main),
            *b"\x01S\0\0\0\0\0\0\0\x07"
        );
        let mut bytes = PeerRequest::Seed.encode(DatabaseKind::Main);
        bytes[0] = 2;
        assert_eq!(PeerRequest::decode(bytes), None, "an unknown version must be rejected");
        assert_eq!(PeerRequest::decode([1, b'x', 0, 0, 0, 0, 0, 0, 0, 0]), None);
    }
}
