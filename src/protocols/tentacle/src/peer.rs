//! Node-to-node request/reply protocol over TLS with pinned keys. Each message consists of a length prefix, a
//! line of JSON, and optional content.

use crate::spool::{EntryId, Header, Intake, LARGE_FILE_BYTES, SpoolError, Stored};
use crate::tls::NodeKey;
use elpis_node_api::{Node, NodeId};
use parking_lot::Mutex;
use rustls::pki_types::ServerName;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::HashMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::sync::Semaphore;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

/// Version of the message format.
const VERSION: u32 = 1;
/// Maximum message size in bytes.
const MAX_MESSAGE_BYTES: usize = 32 << 20;
/// Size of the length prefix in bytes.
const LENGTH_PREFIX_BYTES: usize = 4;
/// Number of content bytes that are sent in the same write as the JSON line.
const FIRST_WRITE_BYTES: usize = 16 << 10;
/// Maximum number of IDs in the reply to [`Request::List`].
const MAX_LISTED_IDS: usize = 20_000;
/// Maximum number of connections to one node; each carries one request at a time. Connections are pooled
/// because opening one costs more than sending a file. The total from all nodes must stay below the
/// receiver's limit (`MAX_PEER_CONNECTIONS`).
const MAX_CONNECTIONS_PER_NODE: usize = 32;

/// Request from one node to another.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Request {
    /// Store a replica; its content follows.
    Put(Header),
    /// Store several replicas; their contents follow in order, with the given lengths. Not supported by
    /// version 0.1.0.
    PutAll(Vec<(Header, usize)>),
    /// Delete these entries, which have been committed.
    Delete(Vec<(u16, EntryId)>),
    /// List the spool entries of `shards`, starting after the position `after`.
    List { shards: Vec<u16>, after: Option<(u16, EntryId)> },
    /// Return this spool entry.
    Fetch(u16, EntryId),
    /// Connect this stream to the receiving node's data server, so that a source can deliver readings to it.
    #[serde(rename = "judge")]
    DataServer,
}

/// Reply to a [`Request`].
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Reply {
    /// The replica is stored. `false` means that the spool entry had already been committed on this node.
    #[serde(rename = "kept")]
    Stored(bool),
    /// One reply per replica of a batch, in request order.
    #[serde(rename = "each")]
    Batch(Vec<Reply>),
    Deleted,
    /// Sorted entry IDs, and whether more are available.
    Listed(Vec<(u16, EntryId)>, bool),
    /// The requested entry; its content follows.
    Content(Header),
    Gone,
    /// The stream is now connected to the data server.
    #[serde(rename = "judge")]
    DataServer,
    Refused(String),
}

#[derive(Serialize, Deserialize)]
struct Message<T> {
    version: u32,
    body: T,
}

/// Handles a request that carries no content. Blocks on disk I/O.
pub(crate) fn serve(intake: &Intake, request: Request) -> (Reply, Vec<u8>) {
    let spool = intake.spool();
    let result = match request {
        Request::Delete(items) => {
            let entries: Vec<_> = items.into_iter().map(|(shard, id)| spool.entry(shard, id)).collect();
            intake.delete_all(&entries).map(|()| (Reply::Deleted, Vec::new()))
        }
        Request::List { shards, after } => list(intake, shards, after),
        Request::Fetch(shard, id) => intake.read(shard, id).map(|stored| match stored {
            Some(Stored { header, content }) => (Reply::Content(header), content),
            None => (Reply::Gone, Vec::new()),
        }),
        Request::Put(_) | Request::PutAll(_) | Request::DataServer => {
            Ok((Reply::Refused("this request type is handled elsewhere".to_owned()), Vec::new()))
        }
    };
    result.unwrap_or_else(|error| (Reply::Refused(error.to_string()), Vec::new()))
}

fn list(
    intake: &Intake,
    mut shards: Vec<u16>,
    after: Option<(u16, EntryId)>,
) -> Result<(Reply, Vec<u8>), SpoolError> {
    shards.sort_unstable();
    let mut ids = Vec::new();
    for shard in shards {
        let entries = intake.entries(shard)?.into_iter().map(|entry| (shard, entry.id));
        ids.extend(entries.filter(|item| after.is_none_or(|after| *item > after)));
        if ids.len() > MAX_LISTED_IDS {
            ids.truncate(MAX_LISTED_IDS);
            return Ok((Reply::Listed(ids, true), Vec::new()));
        }
    }
    Ok((Reply::Listed(ids, false), Vec::new()))
}

/// Writes a message with a single write, except for the remainder of large content, because each write costs
/// a TLS record and a packet.
pub(crate) async fn write<T: Serialize>(
    stream: &mut (impl AsyncWrite + Unpin),
    body: T,
    content: &[u8],
) -> io::Result<()> {
    let mut message = vec![0_u8; LENGTH_PREFIX_BYTES];
    serde_json::to_writer(&mut message, &Message { version: VERSION, body })?;
    message.push(b'\n');
    let size = message.len() - LENGTH_PREFIX_BYTES + content.len();
    let size = u32::try_from(size).map_err(|_| io::Error::from(io::ErrorKind::FileTooLarge))?;
    message[..LENGTH_PREFIX_BYTES].copy_from_slice(&size.to_be_bytes());
    let (head, rest) = content.split_at(content.len().min(FIRST_WRITE_BYTES));
    message.extend_from_slice(head);
    stream.write_all(&message).await?;
    stream.write_all(rest).await?;
    stream.flush().await
}

pub(crate) async fn read<T: DeserializeOwned>(
    stream: &mut (impl AsyncRead + Unpin),
) -> io::Result<(T, Vec<u8>)> {
    let size = stream.read_u32().await? as usize;
    let invalid = |why: &str| io::Error::new(io::ErrorKind::InvalidData, why.to_owned());
    if size > MAX_MESSAGE_BYTES {
        return Err(invalid("message from another node is too large"));
    }
    let mut bytes = Vec::with_capacity(size.min(LARGE_FILE_BYTES));
    stream.take(size as u64).read_to_end(&mut bytes).await?;
    if bytes.len() < size {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    let end =
        bytes.iter().position(|&byte| byte == b'\n').ok_or_else(|| invalid("message has no header line"))?;
    let message: Message<T> = serde_json::from_slice(&bytes[..end])?;
    if message.version != VERSION {
        return Err(invalid("unsupported message version; update the older node"));
    }
    Ok((message.body, bytes.split_off(end + 1)))
}

/// Connection pool for one node.
#[derive(Debug)]
struct Pool {
    idle: Vec<TlsStream<TcpStream>>,
    permits: Arc<Semaphore>,
}

impl Default for Pool {
    fn default() -> Pool {
        Pool { idle: Vec::new(), permits: Arc::new(Semaphore::new(MAX_CONNECTIONS_PER_NODE)) }
    }
}

/// Client for the spool ports of the other nodes.
#[derive(Debug)]
pub(crate) struct Peers {
    key: NodeKey,
    /// Connection pools, keyed by node ID and by the node's address and key pin.
    pools: Mutex<HashMap<(NodeId, String), Pool>>,
}

impl Peers {
    pub(crate) fn new(key: NodeKey) -> Peers {
        Peers { key, pools: Mutex::default() }
    }

    /// Sends one request and waits up to `time_limit` for the reply.
    pub(crate) async fn request(
        &self,
        id: NodeId,
        node: &Node,
        request: &Request,
        content: &[u8],
        time_limit: Duration,
    ) -> io::Result<(Reply, Vec<u8>)> {
        let result = timeout(time_limit, self.exchange_pooled(id, node, request, content)).await;
        match result.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))? {
            (Reply::Refused(why), _) => Err(io::Error::other(why)),
            reply => Ok(reply),
        }
    }

    async fn exchange_pooled(
        &self,
        id: NodeId,
        node: &Node,
        request: &Request,
        content: &[u8],
    ) -> io::Result<(Reply, Vec<u8>)> {
        let pool_key = (id, format!("{} {}", node.spool_address, node.spki));
        let permits = self.pools.lock().entry(pool_key.clone()).or_default().permits.clone();
        let _permit = permits.acquire().await.map_err(io::Error::other)?;
        let pooled = self.pools.lock().get_mut(&pool_key).and_then(|pool| pool.idle.pop());
        if let Some(mut stream) = pooled {
            // The peer may have closed the pooled connection. All requests are idempotent, so retry on a new
            // one.
            if let Ok(reply) = exchange(&mut stream, request, content).await {
                self.return_to_pool(&pool_key, stream);
                return Ok(reply);
            }
        }
        let mut stream = self.connect(node).await?;
        let reply = exchange(&mut stream, request, content).await?;
        self.return_to_pool(&pool_key, stream);
        Ok(reply)
    }

    /// Opens a new connection to the node's spool port.
    pub(crate) async fn connect(&self, node: &Node) -> io::Result<TlsStream<TcpStream>> {
        let tcp = TcpStream::connect(&node.spool_address).await?;
        tcp.set_nodelay(true)?;
        let config = self.key.client_config(&node.spki).map_err(io::Error::other)?;
        let name = ServerName::try_from("elpis").map_err(io::Error::other)?;
        TlsConnector::from(config).connect(name, tcp).await
    }

    fn return_to_pool(&self, pool_key: &(NodeId, String), stream: TlsStream<TcpStream>) {
        if let Some(pool) = self.pools.lock().get_mut(pool_key) {
            pool.idle.push(stream);
        }
    }
}

async fn exchange(
    stream: &mut TlsStream<TcpStream>,
    request: &Request,
    content: &[u8],
) -> io::Result<(Reply, Vec<u8>)> {
    write(stream, request, content).await?;
    read(stream).await
}
