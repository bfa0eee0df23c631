//! Node-to-node request/reply protocol over TLS with pinned keys. Each message consists of a length prefix, a
//! line of JSON, and optional content.

use crate::spool::{EntryId, Header, Intake, LARGE, SpoolError, Stored};
use crate::tls::NodeKey;
use elpis_node_api::{Node, NodeId};
use rustls::pki_types::ServerName;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::HashMap;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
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
const MESSAGE_BYTES: usize = 32 << 20;
/// Size of the length prefix in bytes.
const SIZE_BYTES: usize = 4;
/// Number of content bytes that are sent in the same write as the JSON line.
const PIECE: usize = 16 << 10;
/// Maximum number of IDs in the reply to [`Request::List`].
const LIST_MAX: usize = 20_000;
/// Maximum number of connections to one node; each carries one request at a time. Connections are pooled
/// because opening one costs more than sending a file. The total from all nodes must stay below the
/// receiver's limit (`MAX_PEER_CONNECTIONS`).
const CONNECTIONS: usize = 32;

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
    /// List the entries of `shards`, starting after the position `after`.
    List { shards: Vec<u16>, after: Option<(u16, EntryId)> },
    /// Return this entry.
    Fetch(u16, EntryId),
    /// Connect this stream to the receiving node's data server, so that a source can deliver readings to it.
    Judge,
}

/// Reply to a [`Request`].
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Reply {
    /// The replica is stored. `false` means that the entry had already been committed on this node.
    Kept(bool),
    /// One reply per replica of a batch, in request order.
    Each(Vec<Reply>),
    Deleted,
    /// Sorted entry IDs, and whether more are available.
    Listed(Vec<(u16, EntryId)>, bool),
    /// The requested entry; its content follows.
    Content(Header),
    Gone,
    /// The stream is now connected to the data server.
    Judge,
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
    let done = match request {
        Request::Delete(items) => {
            let entries: Vec<_> = items.into_iter().map(|(shard, id)| spool.entry(shard, id)).collect();
            intake.delete_all(&entries).map(|()| (Reply::Deleted, Vec::new()))
        }
        Request::List { shards, after } => list(intake, shards, after),
        Request::Fetch(shard, id) => intake.read(shard, id).map(|stored| match stored {
            Some(Stored { header, content }) => (Reply::Content(header), content),
            None => (Reply::Gone, Vec::new()),
        }),
        Request::Put(_) | Request::PutAll(_) | Request::Judge => {
            Ok((Reply::Refused("this request type is handled elsewhere".to_owned()), Vec::new()))
        }
    };
    done.unwrap_or_else(|error| (Reply::Refused(error.to_string()), Vec::new()))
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
        if ids.len() > LIST_MAX {
            ids.truncate(LIST_MAX);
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
    let mut message = vec![0_u8; SIZE_BYTES];
    serde_json::to_writer(&mut message, &Message { version: VERSION, body })?;
    message.push(b'\n');
    let size = message.len() - SIZE_BYTES + content.len();
    let size = u32::try_from(size).map_err(|_| io::Error::from(io::ErrorKind::FileTooLarge))?;
    message[..SIZE_BYTES].copy_from_slice(&size.to_be_bytes());
    let (begin, rest) = content.split_at(content.len().min(PIECE));
    message.extend_from_slice(begin);
    stream.write_all(&message).await?;
    stream.write_all(rest).await?;
    stream.flush().await
}

pub(crate) async fn read<T: DeserializeOwned>(
    stream: &mut (impl AsyncRead + Unpin),
) -> io::Result<(T, Vec<u8>)> {
    let size = stream.read_u32().await? as usize;
    let invalid = |why: &str| io::Error::new(io::ErrorKind::InvalidData, why.to_owned());
    if size > MESSAGE_BYTES {
        return Err(invalid("message from another node is too large"));
    }
    let mut bytes = Vec::with_capacity(size.min(LARGE));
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
struct Way {
    idle: Vec<TlsStream<TcpStream>>,
    turns: Arc<Semaphore>,
}

impl Default for Way {
    fn default() -> Way {
        Way { idle: Vec::new(), turns: Arc::new(Semaphore::new(CONNECTIONS)) }
    }
}

/// Client for the spool ports of the other nodes.
#[derive(Debug)]
pub(crate) struct Peers {
    key: NodeKey,
    /// Connection pools, keyed by node ID and by the node's address and key pin.
    ways: Mutex<HashMap<(NodeId, String), Way>>,
}

impl Peers {
    pub(crate) fn new(key: NodeKey) -> Peers {
        Peers { key, ways: Mutex::default() }
    }

    /// Sends one request and waits up to `time_limit` for the reply.
    pub(crate) async fn ask(
        &self,
        id: NodeId,
        node: &Node,
        request: &Request,
        content: &[u8],
        within: Duration,
    ) -> io::Result<(Reply, Vec<u8>)> {
        let asked = timeout(within, self.ask_once(id, node, request, content)).await;
        match asked.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))? {
            (Reply::Refused(why), _) => Err(io::Error::other(why)),
            reply => Ok(reply),
        }
    }

    async fn ask_once(
        &self,
        id: NodeId,
        node: &Node,
        request: &Request,
        content: &[u8],
    ) -> io::Result<(Reply, Vec<u8>)> {
        let place = (id, format!("{} {}", node.spool_address, node.spki));
        let turns = self.ways().entry(place.clone()).or_default().turns.clone();
        let _turn = turns.acquire().await.map_err(io::Error::other)?;
        let kept = self.ways().get_mut(&place).and_then(|way| way.idle.pop());
        if let Some(mut stream) = kept {
            // The peer may have closed the pooled connection. All requests are idempotent, so retry on a new
            // one.
            if let Ok(reply) = exchange(&mut stream, request, content).await {
                self.keep(&place, stream);
                return Ok(reply);
            }
        }
        let mut stream = self.connect(node).await?;
        let reply = exchange(&mut stream, request, content).await?;
        self.keep(&place, stream);
        Ok(reply)
    }

    /// Opens a new connection to the node's spool port.
    pub(crate) async fn connect(&self, node: &Node) -> io::Result<TlsStream<TcpStream>> {
        let tcp = TcpStream::connect(&node.spool_address).await?;
        tcp.set_nodelay(true)?;
        let config = self.key.towards(&node.spki).map_err(io::Error::other)?;
        let name = ServerName::try_from("elpis").map_err(io::Error::other)?;
        TlsConnector::from(config).connect(name, tcp).await
    }

    fn keep(&self, place: &(NodeId, String), stream: TlsStream<TcpStream>) {
        if let Some(way) = self.ways().get_mut(place) {
            way.idle.push(stream);
        }
    }

    fn ways(&self) -> MutexGuard<'_, HashMap<(NodeId, String), Way>> {
        self.ways.lock().unwrap_or_else(PoisonError::into_inner)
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
