//! The protocol between the trap server and its node's worker: requests and responses on a Unix socket, one JSON
//! document per line. Both ends are always the same version of the program.

use elpis_monitor::trap::{ReceiverStatistics, StormNotice, Trap, TrapReceiverSettings};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::UnixStream;

const MAX_LINE_BYTES: u64 = 32 << 20;
/// Time in which the worker must respond.
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// Returns the path of the worker's socket, given the path of the node's `node.sock`. Only the worker and the trap
/// server can access its directory.
pub fn socket_path(node_socket: &Path) -> PathBuf {
    node_socket.with_file_name("traps").join("intake.sock")
}

/// A request of the trap server.
#[derive(Debug, Serialize, Deserialize)]
pub enum Request {
    /// Asks for the current settings.
    Settings,
    /// Asks the worker to filter and commit traps. Repeating the request stores nothing twice.
    Store(Vec<Trap>),
    /// Reports the server's state.
    Report(Report),
}

/// The state of a trap server, and the events since its last report.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Report {
    /// The counters since the server started.
    pub statistics: ReceiverStatistics,
    /// Storms that have begun.
    pub storms: Vec<StormNotice>,
    /// Number of lost traps that no event has reported yet.
    pub newly_lost: u64,
}

/// The worker's response.
#[derive(Debug, Serialize, Deserialize)]
pub enum Response {
    /// The current settings.
    Settings {
        /// The settings, with their secrets.
        settings: TrapReceiverSettings,
        /// The cluster's SNMP engine ID.
        engine_id: Vec<u8>,
        /// Cluster time in Unix milliseconds.
        now_ms: i64,
    },
    /// The traps are committed.
    Stored {
        /// Number of traps that a filter discarded.
        filtered: u64,
    },
    /// The report is recorded.
    Reported,
    /// The request failed for this reason, and may be repeated.
    Failed(String),
}

/// One end of a connection.
#[derive(Debug)]
pub struct Connection(BufReader<UnixStream>);

impl Connection {
    /// Wraps a connected stream.
    pub fn new(stream: UnixStream) -> Connection {
        Connection(BufReader::with_capacity(64 << 10, stream))
    }

    /// Sends a message.
    ///
    /// # Errors
    /// If the connection fails.
    pub async fn send(&mut self, message: &(impl Serialize + Sync)) -> io::Result<()> {
        let mut line = serde_json::to_vec(message)?;
        line.push(b'\n');
        self.0.write_all(&line).await
    }

    /// Receives a message, or returns `None` if the peer has closed the connection.
    ///
    /// # Errors
    /// If the connection fails, or the message is invalid or too long.
    pub async fn receive<T: DeserializeOwned>(&mut self) -> io::Result<Option<T>> {
        let mut line = Vec::new();
        if (&mut self.0).take(MAX_LINE_BYTES).read_until(b'\n', &mut line).await? == 0 {
            return Ok(None);
        }
        // The parser's own message may quote the input, which can contain secrets.
        let invalid = |error: serde_json::Error| {
            io::Error::other(format!("a message is invalid or incomplete at byte {}", error.column()))
        };
        serde_json::from_slice(&line).map(Some).map_err(invalid)
    }
}

/// The trap server's end. It reconnects after a failure.
pub(crate) struct WorkerClient {
    socket: PathBuf,
    connection: Option<Connection>,
}

impl WorkerClient {
    pub(crate) fn new(socket: &Path) -> WorkerClient {
        WorkerClient { socket: socket.to_owned(), connection: None }
    }

    /// Sends a request. [`Response::Failed`] is returned as an error.
    pub(crate) async fn call(&mut self, request: &Request) -> Result<Response, String> {
        let exchange = async {
            let mut connection = match self.connection.take() {
                Some(connection) => connection,
                None => Connection::new(UnixStream::connect(&self.socket).await?),
            };
            connection.send(request).await?;
            let response = connection.receive().await?.ok_or(io::ErrorKind::UnexpectedEof)?;
            self.connection = Some(connection);
            Ok::<Response, io::Error>(response)
        };
        match tokio::time::timeout(REQUEST_TIMEOUT, exchange).await {
            Ok(Ok(Response::Failed(reason))) => Err(reason),
            Ok(Ok(response)) => Ok(response),
            Ok(Err(error)) => Err(format!("cannot reach the worker at {}: {error}", self.socket.display())),
            Err(_) => Err(format!("the worker did not respond within {} s", REQUEST_TIMEOUT.as_secs())),
        }
    }
}
